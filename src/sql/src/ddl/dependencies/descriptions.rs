//! Gives objects and their dependents the names that messages have for them.

use quiver_analyzer::bind::catalog_context;
use quiver_analyzer::context::StatementContext;
use quiver_base::{IndexId, TableId};
use quiver_catalog::Database;
use quiver_pg_catalog::dependencies::{Dependent, Object};
use quiver_pg_catalog::routine_signature;
use quiver_pg_catalog::schema_objects::shown_name;
use std::sync::Arc;

/// A dependent, and the object that it has lost as messages name it.
pub(super) type Lost = (Dependent, String);

/// The names of the objects of one version of the database.
pub(super) struct Descriptions<'a, 'c> {
    pub ctx: &'a StatementContext<'c>,
    /// A version of the database in which the objects exist.
    pub database: &'a Arc<Database>,
}

impl Descriptions<'_, '_> {
    pub(super) fn object(&self, object: Object) -> String {
        let database = self.database;
        let (schema, name) = object.name(database).unwrap_or_default();
        match object {
            Object::Relation(id) => {
                let kind = match (database.tables.contains_key(&id), database.views.contains_key(&id)) {
                    (true, true) => "materialized view",
                    (true, false) => "table",
                    (false, true) => "view",
                    _ if database.sequences.contains_key(&id) => "sequence",
                    _ if database.index(IndexId(id.0)).is_some() => "index",
                    _ => "composite type",
                };
                format!("{kind} {name}")
            }
            Object::Column(id, _) => format!("column {name} of {}", self.object(Object::Relation(id))),
            Object::Constraint(id, _) => {
                format!("constraint {name} on {}", self.object(Object::Relation(id)))
            }
            Object::Type(_) => format!("type {}", crate::ddl::types::spelled(schema, name)),
            Object::Routine(oid) => {
                let mut context = catalog_context(self.ctx);
                Arc::make_mut(&mut context).database = database.clone();
                let signature = database.routines.get(oid).map(|it| routine_signature(&context, it));
                format!("function {}", signature.unwrap_or_default())
            }
            Object::InSchema(oid) => {
                let mut context = catalog_context(self.ctx);
                Arc::make_mut(&mut context).database = database.clone();
                let found = database.objects.get(&oid);
                found
                    .map(|it| format!("{} {}", it.kind().noun(), shown_name(&context, it)))
                    .unwrap_or_default()
            }
            Object::TextSearch(oid) => {
                let noun = database.text_search.get(oid).map_or("", |it| it.kind().noun());
                format!("{noun} {}", crate::ddl::types::spelled(schema, name))
            }
        }
    }

    pub(super) fn dependent(&self, dependent: Dependent) -> String {
        let database = self.database;
        let part = |kind: &str, id: TableId| {
            let name = dependent.part_name(database).unwrap_or_default();
            format!("{kind} {name} on {}", self.object(Object::Relation(id)))
        };
        match dependent {
            Dependent::View(id) | Dependent::Table(id) => self.object(Object::Relation(id)),
            Dependent::Expiry(id) => format!("time to live of {}", self.object(Object::Relation(id))),
            Dependent::Policy(id, _) => part("policy", id),
            Dependent::Trigger(id, _) => part("trigger", id),
            Dependent::Check(id, _) => part("constraint", id),
            Dependent::Index(id, _) if dependent.part_name(database).is_some() => part("constraint", id),
            Dependent::Default(id, column) => {
                format!("default value for {}", self.object(Object::Column(id, column)))
            }
            Dependent::Index(_, index) => self.object(Object::Relation(TableId(index.0))),
            Dependent::Column(id, column) => self.object(Object::Column(id, column)),
            Dependent::DomainCheck(..) => {
                format!("constraint {}", dependent.part_name(database).unwrap_or_default())
            }
            Dependent::Domain(oid) | Dependent::Range(oid) => self.object(Object::Type(oid)),
            Dependent::Attribute(oid, _) => {
                let [name, of] =
                    [dependent.part_name(database), Object::Type(oid).name(database).map(|it| it.1)];
                format!("column {} of composite type {}", name.unwrap_or_default(), of.unwrap_or_default())
            }
            Dependent::Routine(oid) => self.object(Object::Routine(oid)),
            Dependent::InSchema(oid) => self.object(Object::InSchema(oid)),
            Dependent::TextSearch(oid) => self.object(Object::TextSearch(oid)),
        }
    }
}
