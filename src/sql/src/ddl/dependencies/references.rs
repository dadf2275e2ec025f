//! Finds the dependents that refer to a dropped object by its id, and not by a name in an SQL text.

use super::altered::Altered;
use super::descriptions::{Descriptions, Lost};
use crate::ddl::text_search::bm25_configuration;
use quiver_analyzer::bind::Binder;
use quiver_analyzer::context::StatementContext;
use quiver_base::TextSearchKind;
use quiver_base::{Error, Result, SqlType, TableId};
use quiver_catalog::{
    Column, Database, Index, IndexMethod, KeyColumn, Routine, Table, TextSearchDefinition, Trigger,
};
use quiver_pg_catalog::dependencies::Dependent;
use quiver_pg_catalog::dependencies::{Change, Object, Site, type_of_routine};
use quiver_pg_catalog::live_columns;
use quiver_text::Template;
use quiver_types::catalog::Collation;
use quiver_types::oids::{told_oid, type_oid};
use std::sync::Arc;

pub(super) fn lost(
    ctx: &StatementContext<'_>,
    before: &Arc<Database>,
    change: &Change<'_>,
    altered: &Altered,
) -> Result<Vec<Lost>> {
    let now = change.now;
    let mut finder =
        Finder { descriptions: Descriptions { ctx, database: before }, change, lost: Vec::new() };
    for routine in now.routines.iter().filter(|it| altered.has_drops || it.is_standard) {
        finder.routine(routine)?;
    }
    if !altered.has_drops {
        return Ok(finder.lost);
    }
    now.tables.values().filter(|it| !it.is_materialized()).for_each(|table| finder.columns(table));
    for table in now.tables.values() {
        finder.triggers(table.id, &table.triggers);
        for index in &table.indexes {
            finder.add(Dependent::Index(table.id, index.id), finder.of_index(table, index));
        }
    }
    for composite in now.composites.values() {
        for (at, (name, ty)) in composite.row.fields.iter().enumerate() {
            finder.add(
                Dependent::Attribute(composite.oid, at),
                finder.of_declared(composite.domains.get(name).copied(), ty),
            );
        }
    }
    for domain in now.domains.values() {
        finder.add(
            Dependent::Domain(domain.oid),
            finder
                .of_declared(domain.parent, &domain.base)
                .or_else(|| finder.of_collation(domain.collation.as_deref())),
        );
    }
    for (oid, it) in &now.types {
        let pair = quiver_base::ranges::DefinedRange::pair(*oid).into_iter().flatten().map(Object::Type);
        let difference = it.range.as_ref().and_then(|it| it.difference).map(Object::Routine);
        finder.add(Dependent::Range(*oid), pair.chain(difference).find_map(|it| finder.gone(it)));
    }
    for object in now.objects.values() {
        let gone = (finder.gone(Object::InSchema(object.oid)))
            .or_else(|| object.needed_types().find_map(|oid| finder.of_type_oid(oid)))
            .or_else(|| finder.gone(Object::Routine(object.function()?)));
        finder.add(Dependent::InSchema(object.oid), gone);
    }
    for object in now.text_search.iter() {
        let of_template = match object.definition {
            TextSearchDefinition::Dictionary { template: Template::Unaccent, .. } => {
                finder.extension("unaccent")
            }
            _ => None,
        };
        let of_mappings = object.dictionaries().find_map(|oid| finder.gone(Object::TextSearch(oid)));
        finder.add(Dependent::TextSearch(object.oid), of_template.or(of_mappings));
    }
    for view in now.views.values() {
        let read = view.reads.iter().find_map(|id| finder.gone(Object::Relation(*id)));
        let of_types = || view.columns.iter().find_map(|(_, ty)| finder.of_type(ty));
        // A materialized view keeps the domains of its columns if a leader of an earlier release replaces a view below it.
        let of_stored =
            || now.tables.get(&view.id)?.columns.iter().find_map(|it| finder.of_declared(it.domain, &it.ty));
        finder.add(Dependent::View(view.id), read.or_else(of_types).or_else(of_stored));
        finder.triggers(view.id, &view.triggers);
    }
    Ok(finder.lost)
}

/// A dropped object as messages name it. A function of a dropped schema has not been dropped itself yet, so the schema is named.
pub(super) fn cause(descriptions: &Descriptions<'_, '_>, object: Object, now: &Database) -> String {
    match (object, object.name(descriptions.database)) {
        (Object::Routine(_) | Object::InSchema(_), Some((schema, _)))
            if now.schema_named(schema).is_none() =>
        {
            format!("schema {schema}")
        }
        _ => descriptions.object(object),
    }
}

struct Finder<'a, 'c> {
    descriptions: Descriptions<'a, 'c>,
    change: &'a Change<'a>,
    lost: Vec<Lost>,
}

impl Finder<'_, '_> {
    fn add(&mut self, dependent: Dependent, object: Option<String>) {
        self.lost
            .extend(object.filter(|_| !dependent.is_inherited(self.change.now)).map(|it| (dependent, it)));
    }

    /// The name of an object if the statement has dropped it. The following methods return such names too.
    fn gone(&self, object: Object) -> Option<String> {
        let is_gone = self.change.successor(object).is_none() && object.name(self.change.before).is_some();
        is_gone.then(|| cause(&self.descriptions, object, self.change.now))
    }

    fn extension(&self, name: &str) -> Option<String> {
        let Change { before, now, .. } = self.change;
        (before.extensions.contains_key(name) && !now.extensions.contains_key(name))
            .then(|| format!("extension {name}"))
    }

    fn of_type(&self, ty: &SqlType) -> Option<String> {
        match ty.leaf() {
            SqlType::Citext => self.extension("citext"),
            SqlType::Hstore => self.extension("hstore"),
            leaf @ (SqlType::Enum(_) | SqlType::Record(_) | SqlType::Range(_) | SqlType::Multirange(_)) => {
                let name = self.gone(Object::of_type(self.change.before, told_oid(leaf))?)?;
                Some(if leaf != ty && name.starts_with("type ") { name + "[]" } else { name })
            }
            _ => None,
        }
    }

    fn of_collation(&self, stored: Option<&str>) -> Option<String> {
        self.gone(Object::InSchema(Collation::stored(stored?)?.oid()))
    }

    fn of_column(&self, column: &Column) -> Option<String> {
        self.of_declared(column.domain, &column.ty).or_else(|| self.of_collation(column.collation.as_deref()))
    }

    fn of_declared(&self, domain: Option<u32>, ty: &SqlType) -> Option<String> {
        domain
            .and_then(|oid| self.gone(Object::Type(quiver_catalog::domain_of(oid))))
            .or_else(|| self.of_type(ty))
    }

    fn columns(&mut self, table: &Table) {
        let mut keys = crate::ddl::partitions::key_columns(table);
        if let Some(object) = keys.find_map(|id| self.of_column(&table.columns[usize::from(id.0) - 1])) {
            return self.add(Dependent::Table(table.id), Some(object));
        }
        // A typed table loses a column together with the attribute of its type.
        if let Some(oid) = table.of_type() {
            return self.add(Dependent::Table(table.id), self.gone(Object::Type(oid)));
        }
        for column in table.columns.iter().filter(|it| !it.dropped) {
            self.add(Dependent::Column(table.id, column.id), self.of_column(column));
            let sequence = column.default.as_ref().and_then(|it| it.sequence);
            self.add(
                Dependent::Default(table.id, column.id),
                sequence.and_then(|id| self.gone(Object::Relation(id))),
            );
        }
    }

    fn triggers(&mut self, id: TableId, triggers: &[Arc<Trigger>]) {
        for trigger in triggers {
            let columns = trigger.columns.iter().map(|column| Object::Column(id, *column));
            let gone = columns.chain([Object::Routine(trigger.function)]).find_map(|it| self.gone(it));
            self.add(Dependent::Trigger(id, trigger.oid), gone);
        }
    }

    /// An index also needs the functions that its functions call, and the extension of its access method or operator class.
    fn of_index(&self, table: &Table, index: &Index) -> Option<String> {
        let is_scalar = |key: &KeyColumn| {
            let ty = table.type_of_key(key);
            key.class.is_none()
                && !matches!(
                    ty,
                    SqlType::Tsvector
                        | SqlType::Jsonb
                        | SqlType::Hstore
                        | SqlType::Range(_)
                        | SqlType::Multirange(_)
                        | SqlType::Geometry(_)
                )
                && !ty.is_array()
        };
        let mut classes = index.columns.iter().filter_map(|key| key.class.as_deref());
        let extension = match index.method {
            IndexMethod::Bm25(_) => self.extension("pg_textsearch"),
            IndexMethod::Gin if index.columns.iter().any(is_scalar) => self.extension("btree_gin"),
            IndexMethod::Gist if index.columns.iter().any(is_scalar) => self.extension("btree_gist"),
            _ => None,
        };
        let of_class = || self.extension("pg_trgm").filter(|_| classes.any(|it| it.ends_with("_trgm_ops")));
        let configuration = || {
            let oid = self.change.before.text_search_oid(
                TextSearchKind::Configuration,
                &[],
                bm25_configuration(index)?,
            );
            self.gone(Object::TextSearch(oid.ok()?))
        };
        let mut called = index.texts().flat_map(|it| &it.routines).flat_map(|it| &it.routines);
        extension
            .or_else(of_class)
            .or_else(configuration)
            .or_else(|| called.find_map(|it| self.gone(Object::Routine(it.oid))))
    }

    fn of_type_oid(&self, oid: u32) -> Option<String> {
        let before = self.change.before;
        match Object::of_type(before, oid) {
            Some(object) => self.gone(object),
            None => self
                .extension(quiver_types::oids::extension_of(oid)?)
                .and_then(|_| self.of_type(&type_of_routine(before, oid)?)),
        }
    }

    fn routine(&mut self, routine: &Routine) -> Result<()> {
        let body = routine.calls.iter().map(|oid| Object::Routine(*oid));
        let body: Vec<Object> = body.chain(routine.reads.iter().map(|id| Object::Relation(*id))).collect();
        let gone = (self.gone(Object::Routine(routine.oid)))
            .or_else(|| routine.needed_types().find_map(|oid| self.of_type_oid(oid)))
            .or_else(|| routine.supports().find_map(|oid| self.gone(Object::Routine(oid))))
            .or_else(|| body.iter().find_map(|it| self.gone(*it)));
        if gone.is_none()
            && let Err(outdated) = body.iter().try_for_each(|object| self.check_body(routine, *object))
            && !self.is_resolved(routine)
        {
            return Err(outdated);
        }
        self.add(Dependent::Routine(routine.oid), gone);
        Ok(())
    }

    /// Whether the body that a routine had before the statement can be resolved, and is therefore rewritten like any definition.
    fn is_resolved(&self, routine: &Routine) -> bool {
        let Descriptions { ctx, database } = self.descriptions;
        database.routines.get(routine.oid).is_some_and(|old| {
            let binder = Binder::new(ctx, &[]).with_database(database.clone());
            binder.resolve(&Site::Body(old.clone()), &old.body).is_ok()
        })
    }

    /// 0A000 if a name in a body of the SQL standard's form is out of date.
    fn check_body(&self, routine: &Routine, object: Object) -> Result<()> {
        let Change { before, now, .. } = self.change;
        let outdated = |what: String| {
            let routine = self.descriptions.object(Object::Routine(routine.oid));
            Err(Error::unsupported(format!("changing {what}, which the body of {routine} names,")))
        };
        if object.name(before).is_some_and(|old| Some(old) != object.name(now)) {
            return outdated(self.descriptions.object(object));
        }
        let Object::Relation(id) = object else { return Ok(()) };
        // An added column could take over the name of a parameter or of an outer column.
        let (old, new) = (columns_of(before, id), columns_of(now, id));
        for (column, _) in old.iter().chain(&new).filter(|it| !old.contains(it) || !new.contains(it)) {
            if quiver_parser::plpgsql::words(&routine.body)?.iter().any(|word| word == column) {
                return outdated(format!("column {column} of {}", self.descriptions.object(object)));
            }
        }
        Ok(())
    }
}

/// The names and type oids of the columns of a table or a view.
fn columns_of(database: &Database, id: TableId) -> Vec<(&str, u32)> {
    if let Some(table) = database.tables.get(&id) {
        return live_columns(table).into_iter().map(|it| (it.name.as_str(), type_oid(&it.ty))).collect();
    }
    let columns = database.views.get(&id).into_iter().flat_map(|view| &view.columns);
    columns.map(|(name, ty)| (name.as_str(), type_oid(ty))).collect()
}
