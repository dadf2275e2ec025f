//! The objects and the parts of objects that can depend on another object, and the SQL texts that they have.

use quiver_analyzer::bind::{Object, Site, catalog_context, type_of_routine};
use quiver_analyzer::context::StatementContext;
use quiver_base::{ColumnId, IndexId, TableId};
use quiver_catalog::{ConstraintKind, Database, Domain, EXPIRATION_OPTION, Routine, Table, View};
use quiver_pg_catalog::routine_signature;
use std::sync::Arc;

/// Something that is dropped with an object that it needs. Dependents are dropped in the order of the variants, so that a table has no
/// broken expression left when one of its columns goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Dependent {
    View(TableId),
    /// A table, through its partition key.
    Table(TableId),
    /// The time to live of a table.
    Expiry(TableId),
    Policy(TableId, u32),
    Trigger(TableId, u32),
    Default(TableId, ColumnId),
    Check(TableId, u32),
    Index(TableId, IndexId),
    /// A column, through its type or its generation expression.
    Column(TableId, ColumnId),
    DomainCheck(u32, u32),
    /// A domain, through its base type or its default.
    Domain(u32),
    /// The attribute at a position of a composite type.
    Attribute(u32, usize),
    Routine(u32),
    TextSearch(u32),
}

/// A dependent, and the object that it has lost as messages name it.
pub(super) type Lost = (Dependent, String);

/// An entry of the catalog that has SQL texts.
#[derive(Clone, Copy)]
pub(super) enum Holder<'a> {
    Table(&'a Arc<Table>),
    View(&'a Arc<View>),
    Domain(&'a Arc<Domain>),
    Routine(&'a Arc<Routine>),
}

impl<'a> Holder<'a> {
    pub(super) fn all(database: &'a Database) -> impl Iterator<Item = Holder<'a>> {
        (database.tables.values().map(Holder::Table))
            .chain(database.views.values().map(Holder::View))
            .chain(database.domains.values().map(Holder::Domain))
            .chain(database.routines.iter().map(Holder::Routine))
    }

    /// The same entry in another version of the database.
    pub(super) fn within(self, database: &Database) -> Option<Holder<'_>> {
        match self {
            Holder::Table(it) => database.tables.get(&it.id).map(Holder::Table),
            Holder::View(it) => database.views.get(&it.id).map(Holder::View),
            Holder::Domain(it) => database.domains.get(&it.oid).map(Holder::Domain),
            Holder::Routine(it) => database.routines.get(it.oid).map(Holder::Routine),
        }
    }

    /// Its texts, each with the dependent that has it. The `…_texts` functions below list them in the same order.
    pub(super) fn texts(self) -> Vec<(Dependent, &'a String)> {
        let mut texts = Vec::new();
        let (id, triggers) = match self {
            Holder::Domain(domain) => {
                texts.extend(domain.default.iter().map(|sql| (Dependent::Domain(domain.oid), sql)));
                texts.extend(
                    domain.checks.iter().map(|it| (Dependent::DomainCheck(domain.oid, it.id), &it.sql)),
                );
                return texts;
            }
            Holder::Routine(routine) => {
                let defaults = routine.parameters.iter().flat_map(|it| &it.default);
                let body = has_standard_body(routine).then_some(&routine.body);
                return defaults.chain(body).map(|sql| (Dependent::Routine(routine.oid), sql)).collect();
            }
            Holder::View(view) => {
                texts.push((Dependent::View(view.id), &view.sql));
                (view.id, &view.triggers)
            }
            Holder::Table(table) => {
                add_texts(table, &mut texts);
                (table.id, &table.triggers)
            }
        };
        texts.extend(
            triggers.iter().filter_map(|it| Some((Dependent::Trigger(id, it.oid), it.condition.as_ref()?))),
        );
        texts
    }

    /// The site of the text at a position of [`Self::texts`], which belongs to `dependent`.
    pub(super) fn site(self, database: &Database, dependent: Dependent, at: usize) -> Site {
        let column_type = |table: &Table, id: ColumnId| Some(table.columns[usize::from(id.0) - 1].ty.clone());
        match (self, dependent) {
            (Holder::Table(table), Dependent::Default(_, id)) => Site::Default(column_type(table, id)),
            (Holder::Table(table), Dependent::Column(_, id)) => {
                Site::Row(table.clone(), column_type(table, id))
            }
            (Holder::Table(table), Dependent::Policy(..)) => Site::Policy(table.clone()),
            (Holder::Table(table), Dependent::Trigger(..)) => Site::Trigger(table.clone()),
            (Holder::Table(table), _) => Site::Row(table.clone(), None),
            (Holder::View(view), Dependent::Trigger(..)) => Site::Trigger(Arc::new(view.as_table())),
            (Holder::View(view), _) => Site::View(view.search_path.clone(), view.reads.clone()),
            (Holder::Domain(domain), Dependent::DomainCheck(..)) => Site::Domain(domain.base.clone()),
            (Holder::Domain(_), _) => Site::Default(None),
            (Holder::Routine(routine), _) => {
                match routine.parameters.iter().filter(|it| it.default.is_some()).nth(at) {
                    Some(parameter) => Site::Default(type_of_routine(database, parameter.ty)),
                    None => Site::Body(routine.clone()),
                }
            }
        }
    }
}

fn add_texts<'a>(table: &'a Table, texts: &mut Vec<(Dependent, &'a String)>) {
    let id = table.id;
    for column in &table.columns {
        texts.extend(column.default.iter().map(|it| (Dependent::Default(id, column.id), &it.sql)));
        texts.extend(column.generated.iter().map(|sql| (Dependent::Column(id, column.id), sql)));
    }
    for constraint in &table.constraints {
        if let ConstraintKind::Check { sql, .. } = &constraint.kind {
            texts.push((Dependent::Check(id, constraint.id), sql));
        }
    }
    for index in &table.indexes {
        texts.extend(index.texts().map(|it| (Dependent::Index(id, index.id), &it.sql)));
    }
    let keys = table.partition_keys().iter().flat_map(|key| &key.expression);
    texts.extend(keys.map(|it| (Dependent::Table(id), &it.sql)));
    let expiry = table.options.iter().filter(|(name, _)| name == EXPIRATION_OPTION);
    texts.extend(expiry.map(|(_, sql)| (Dependent::Expiry(id), sql)));
    for policy in &table.row_security.policies {
        texts.extend(policy.conditions().map(|it| (Dependent::Policy(id, policy.id), &it.sql)));
    }
}

pub(super) fn table_texts(table: &mut Table) -> Vec<&mut String> {
    let mut texts = Vec::new();
    for column in &mut table.columns {
        texts.extend(column.default.iter_mut().map(|it| &mut it.sql).chain(&mut column.generated));
    }
    for constraint in &mut table.constraints {
        if let ConstraintKind::Check { sql, .. } = &mut constraint.kind {
            texts.push(sql);
        }
    }
    for index in &mut table.indexes {
        let keys = index.columns.iter_mut().flat_map(|key| &mut key.expression);
        texts.extend(keys.chain(&mut index.predicate).map(|it| &mut it.sql));
    }
    let keys = table.partitioning.iter_mut().flat_map(|it| &mut it.keys).flat_map(|key| &mut key.expression);
    texts.extend(keys.map(|it| &mut it.sql));
    texts.extend(table.options.iter_mut().filter(|(name, _)| name == EXPIRATION_OPTION).map(|(_, sql)| sql));
    for policy in &mut table.row_security.policies {
        texts.extend(policy.using.iter_mut().chain(&mut policy.check).map(|it| &mut it.sql));
    }
    texts.extend(table.triggers.iter_mut().flat_map(|it| &mut Arc::make_mut(it).condition));
    texts
}

pub(super) fn view_texts(view: &mut View) -> Vec<&mut String> {
    let conditions = view.triggers.iter_mut().flat_map(|it| &mut Arc::make_mut(it).condition);
    std::iter::once(&mut view.sql).chain(conditions).collect()
}

pub(super) fn domain_texts(domain: &mut Domain) -> Vec<&mut String> {
    domain.default.iter_mut().chain(domain.checks.iter_mut().map(|it| &mut it.sql)).collect()
}

pub(super) fn routine_texts(routine: &mut Routine) -> Vec<&mut String> {
    let body = has_standard_body(routine).then_some(&mut routine.body);
    routine.parameters.iter_mut().flat_map(|it| &mut it.default).chain(body).collect()
}

/// Whether the body has the form of the SQL standard, and names a relation or a function.
fn has_standard_body(routine: &Routine) -> bool {
    !routine.reads.is_empty() || !routine.calls.is_empty()
}

/// Gives objects the names that messages have for them.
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
            Object::Type(_) => format!("type {}", crate::ddl::types::spelled(schema, name)),
            Object::Routine(oid) => {
                let mut context = catalog_context(self.ctx);
                Arc::make_mut(&mut context).database = database.clone();
                let signature = database.routines.get(oid).map(|it| routine_signature(&context, it));
                format!("function {}", signature.unwrap_or_default())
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
            Dependent::Domain(oid) => self.object(Object::Type(oid)),
            Dependent::Attribute(oid, _) => {
                let [name, of] =
                    [dependent.part_name(database), Object::Type(oid).name(database).map(|it| it.1)];
                format!("column {} of composite type {}", name.unwrap_or_default(), of.unwrap_or_default())
            }
            Dependent::Routine(oid) => self.object(Object::Routine(oid)),
            Dependent::TextSearch(oid) => self.object(Object::TextSearch(oid)),
        }
    }
}

impl Dependent {
    /// The name of a part that is not an [`Object`], if it exists.
    pub(super) fn part_name(self, database: &Database) -> Option<&str> {
        let table = |id| database.tables.get(&id);
        Some(match self {
            Dependent::Policy(id, oid) => {
                &table(id)?.row_security.policies.iter().find(|it| it.id == oid)?.name
            }
            Dependent::Trigger(id, oid) => {
                let triggers =
                    table(id).map(|it| &it.triggers).or_else(|| Some(&database.views.get(&id)?.triggers))?;
                &triggers.iter().find(|it| it.oid == oid)?.name
            }
            Dependent::Check(id, oid) => &table(id)?.constraints.iter().find(|it| it.id == oid)?.name,
            Dependent::Index(id, index) => &table(id)?.constraint_of(index)?.name,
            Dependent::DomainCheck(domain, oid) => {
                &database.domains.get(&domain)?.checks.iter().find(|it| it.id == oid)?.name
            }
            Dependent::Attribute(oid, at) => &database.composites.get(&oid)?.row.fields.get(at)?.0,
            _ => return None,
        })
    }

    /// Whether a partition has this part from its parent, and therefore loses it with the parent.
    pub(super) fn is_inherited(self, database: &Database) -> bool {
        let partition = |id| database.tables.get(&id).filter(|it| it.partition_of.is_some());
        match self {
            Dependent::Column(id, _) => partition(id).is_some(),
            Dependent::Check(id, oid) => partition(id).is_some_and(|it| it.parent_constraint(oid).is_some()),
            Dependent::Index(id, index) => partition(id).is_some_and(|it| it.parent_index(index).is_some()),
            _ => false,
        }
    }
}
