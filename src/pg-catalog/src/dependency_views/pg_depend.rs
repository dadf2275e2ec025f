//! Generates `pg_depend`. pg_dump orders the objects of a dump by it, and a parallel pg_restore restores objects concurrently
//! unless a dependency connects them.

use super::needs_of;
use crate::context::CatalogContext;
use crate::context::oids::{PG_ATTRDEF, PG_CLASS, PG_CONSTRAINT};
use crate::context::rows::Rows;
use crate::definitions::relations::default_oid;
use crate::dependencies::{Dependent, Holder, Object};
use crate::live_columns;
use quiver_base::{ColumnId, SqlType, TableId};
use quiver_catalog::{ConstraintKind, FIRST_USER_OID, Routine, SchemaObjectKind, Table, Trigger};
use quiver_types::catalog::Collation;
use quiver_types::oids::told_oid;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const PG_TYPE: u32 = 1247;
const PG_NAMESPACE: u32 = 2615;
pub(crate) const PG_REWRITE: u32 = 2618;
pub(crate) const PG_TRIGGER: u32 = 2620;
pub(crate) const PG_POLICY: u32 = 3256;

// The values of `deptype`.
const NORMAL: &str = "n";
const AUTOMATIC: &str = "a";
const INTERNAL: &str = "i";
const PARTITION: &str = "P";
const PARTITION_TABLE: &str = "S";

/// Adds the rows of one object.
struct Entry<'r, 'a> {
    rows: &'r mut Rows<'a>,
    class: u32,
    oid: i64,
    column: ColumnId,
}

impl<'r, 'a> Entry<'r, 'a> {
    fn new(rows: &'r mut Rows<'a>, class: u32, oid: impl Into<i64>) -> Self {
        Entry { rows, class, oid: oid.into(), column: ColumnId(0) }
    }

    fn push(&mut self, class: u32, oid: u32, column: ColumnId, kind: &str) {
        self.rows.push([
            ("classid", self.class.into()),
            ("objid", self.oid.into()),
            ("objsubid", i64::from(self.column.0).into()),
            ("refclassid", class.into()),
            ("refobjid", oid.into()),
            ("refobjsubid", i64::from(column.0).into()),
            ("deptype", kind.into()),
        ]);
    }

    fn on(&mut self, class: u32, oid: u32, kind: &str) {
        self.push(class, oid, ColumnId(0), kind);
    }

    fn on_columns(&mut self, table: TableId, columns: &[ColumnId], kind: &str) {
        if columns.is_empty() {
            self.on(PG_CLASS, table.0, kind);
        }
        columns.iter().for_each(|column| self.push(PG_CLASS, table.0, *column, kind));
    }

    /// Adds a row for a user-defined collation, operator or cast.
    fn on_object(&mut self, context: &CatalogContext, oid: u32) {
        if let Some(object) = context.database.objects.get(&oid) {
            self.on(object.kind().class(), oid, NORMAL);
        }
    }

    /// Adds a row for a user-defined type.
    fn on_type(&mut self, ty: u32) {
        if ty >= FIRST_USER_OID {
            self.on(PG_TYPE, ty, NORMAL);
        }
    }
}

/// Adds the rows for the objects that the definitions of a catalog entry name.
fn of_definitions(context: &CatalogContext, rows: &mut Rows<'_>, holder: Holder<'_>) {
    let mut merged: BTreeMap<Dependent, BTreeSet<Object>> = BTreeMap::new();
    for (dependent, needs) in needs_of(context, holder) {
        merged.entry(dependent).or_default().extend(needs);
    }
    for (dependent, needs) in merged {
        let (class, oid) = match dependent {
            // The rule of a view has the oid of the view.
            Dependent::View(id) => (PG_REWRITE, id.0.into()),
            Dependent::Policy(_, oid) => (PG_POLICY, oid.into()),
            Dependent::Trigger(_, oid) => (PG_TRIGGER, oid.into()),
            Dependent::Default(id, column) | Dependent::Column(id, column) => {
                (PG_ATTRDEF, default_oid(id.0, column.0))
            }
            Dependent::Check(_, oid) | Dependent::DomainCheck(_, oid) => (PG_CONSTRAINT, oid.into()),
            Dependent::Index(_, index) => (PG_CLASS, index.0.into()),
            Dependent::Table(id) | Dependent::Expiry(id) => (PG_CLASS, id.0.into()),
            Dependent::Domain(oid) | Dependent::Range(oid) => (PG_TYPE, oid.into()),
            Dependent::Routine(oid) => (Routine::CLASS, oid.into()),
            Dependent::InSchema(oid) => (SchemaObjectKind::Statistics.class(), oid.into()),
            Dependent::Attribute(..) | Dependent::TextSearch(_) => continue,
        };
        let mut entry = Entry::new(rows, class, oid);
        let has_column_of = |id| {
            needs
                .range(Object::Column(id, ColumnId(0))..=Object::Column(id, ColumnId(u16::MAX)))
                .next()
                .is_some()
        };
        // The row of its own table is in scope for an expression, whether or not it reads a column.
        let own = match holder {
            Holder::Table(table) => Some(table.id),
            Holder::View(view) => Some(view.id),
            _ => None,
        };
        for object in &needs {
            match (*object, dependent) {
                (Object::Relation(id), _) if has_column_of(id) || own == Some(id) => {}
                (Object::Relation(id), _) => entry.on(PG_CLASS, id.0, NORMAL),
                (Object::Column(..), Dependent::Table(_) | Dependent::Expiry(_)) => {}
                (Object::Column(id, column), Dependent::Index(..)) => {
                    entry.push(PG_CLASS, id.0, column, AUTOMATIC)
                }
                (Object::Column(id, column), _) => entry.push(PG_CLASS, id.0, column, NORMAL),
                (Object::InSchema(oid), _) => entry.on_object(context, oid),
                (Object::Type(oid), _) => entry.on_type(oid),
                (Object::Routine(oid), _) => entry.on(Routine::CLASS, oid, NORMAL),
                (Object::Constraint(_, oid), _) => entry.on(PG_CONSTRAINT, oid, NORMAL),
                (Object::TextSearch(oid), _) if let Some(it) = context.database.text_search.get(oid) => {
                    entry.on(it.kind().class(), oid, NORMAL);
                }
                (Object::TextSearch(_), _) => {}
            }
        }
    }
}

/// Adds the rows for the types of a relation's columns.
fn of_columns(rows: &mut Rows<'_>, relation: u32, types: impl Iterator<Item = (ColumnId, u32)>) {
    for (column, ty) in types {
        Entry { column, ..Entry::new(rows, PG_CLASS, relation) }.on_type(ty);
    }
}

fn field_types(fields: &[(String, SqlType)]) -> impl Iterator<Item = (ColumnId, u32)> {
    (1..).map(ColumnId).zip(fields.iter().map(|(_, ty)| told_oid(ty)))
}

pub(crate) fn pg_depend(context: &CatalogContext, rows: &mut Rows<'_>) {
    crate::definitions::row_types::pg_depend(context, rows);
    crate::extensions::pg_depend(context, rows);
    crate::extensions::operator_classes::pg_depend(context, rows);
    crate::definitions::text_search::pg_depend(context, rows);
    crate::extensions::types::pg_depend(context, rows);
    crate::extensions::functions::pg_depend(context, rows);
    for composite in context.database.composites.values() {
        let declared =
            |(name, ty): &(String, SqlType)| composite.domains.get(name).copied().unwrap_or(told_oid(ty));
        of_columns(
            rows,
            composite.relation,
            (1..).map(ColumnId).zip(composite.row.fields.iter().map(declared)),
        );
    }
    for oid in context.database.types.keys().chain(context.database.domains.keys()) {
        Entry::new(rows, PG_TYPE, oid + 1).on(PG_TYPE, *oid, INTERNAL);
    }
    for (oid, it) in &context.database.types {
        let mut entry = Entry::new(rows, PG_TYPE, *oid);
        match (quiver_base::ranges::DefinedRange::pair(*oid), it.range.as_ref().and_then(|it| it.difference))
        {
            (Some([range, _]), _) if range != *oid => entry.on(PG_TYPE, range, INTERNAL),
            (_, Some(function)) if function >= FIRST_USER_OID => entry.on(Routine::CLASS, function, NORMAL),
            _ => {}
        }
    }
    for sequence in rows.selection().sequences(context) {
        Entry::new(rows, PG_CLASS, sequence.id.0).on(PG_NAMESPACE, sequence.schema, NORMAL);
        let Some((table, column)) = sequence.owned_by else { continue };
        let mut columns = context.database.tables.get(&table).into_iter().flat_map(|it| &it.columns);
        let kind =
            if columns.any(|it| it.id == column && it.identity.is_some()) { INTERNAL } else { AUTOMATIC };
        Entry::new(rows, PG_CLASS, sequence.id.0).on_columns(table, &[column], kind);
    }
    for table in rows.selection().tables(context) {
        let types =
            live_columns(table).into_iter().map(|it| (it.id, it.domain.unwrap_or_else(|| told_oid(&it.ty))));
        of_columns(rows, table.id.0, types);
        for it in table.columns.iter().filter(|it| !it.dropped) {
            Entry { column: it.id, ..Entry::new(rows, PG_CLASS, table.id.0) }
                .on_object(context, Collation::oid_of(it.collation.as_deref()));
        }
        of_definitions(context, rows, Holder::Table(table));
        of_defaults(rows, table);
        if let Some(ty) = table.of_type() {
            Entry::new(rows, PG_CLASS, table.id.0).on_type(ty);
        }
        of_keys_and_checks(rows, table);
        // pg_dump orders only the refreshes of those materialized views that have a dependency of their own.
        Entry::new(rows, PG_CLASS, table.id.0).on(PG_NAMESPACE, table.schema, NORMAL);
        let keys = table.partition_keys().iter();
        for column in
            keys.flat_map(|key| key.expression.as_ref().map_or(vec![key.column], |it| it.columns.clone()))
        {
            Entry { column, ..Entry::new(rows, PG_CLASS, table.id.0) }.on(PG_CLASS, table.id.0, INTERNAL);
        }
        if let Some(link) = &table.partition_of {
            Entry::new(rows, PG_CLASS, table.id.0).on(PG_CLASS, link.parent.0, AUTOMATIC);
            for (parent, own) in &link.indexes {
                Entry::new(rows, PG_CLASS, own.0).on(PG_CLASS, parent.0, PARTITION);
                Entry::new(rows, PG_CLASS, own.0).on(PG_CLASS, table.id.0, PARTITION_TABLE);
            }
            for (parent, own) in &link.constraints {
                let is_check = table
                    .constraints
                    .iter()
                    .any(|it| it.id == *own && matches!(it.kind, ConstraintKind::Check { .. }));
                if !is_check {
                    Entry::new(rows, PG_CONSTRAINT, *own).on(PG_CONSTRAINT, *parent, PARTITION);
                    Entry::new(rows, PG_CONSTRAINT, *own).on(PG_CLASS, table.id.0, PARTITION_TABLE);
                }
            }
        }
        of_triggers(rows, table.id, &table.triggers);
        for policy in &table.row_security.policies {
            Entry::new(rows, PG_POLICY, policy.id).on(PG_CLASS, table.id.0, AUTOMATIC);
        }
    }
    for view in rows.selection().stored_queries(context) {
        of_triggers(rows, view.id, &view.triggers);
        of_defaults(rows, &view.as_table());
        if !context.database.tables.contains_key(&view.id) {
            Entry::new(rows, PG_CLASS, view.id.0).on(PG_NAMESPACE, view.schema, NORMAL);
            of_columns(rows, view.id.0, field_types(&view.columns));
        }
        Entry::new(rows, PG_REWRITE, view.id.0).on(PG_CLASS, view.id.0, INTERNAL);
        of_definitions(context, rows, Holder::View(view));
    }
    for domain in context.database.domains.values() {
        Entry::new(rows, PG_TYPE, domain.oid)
            .on_type(domain.parent.unwrap_or_else(|| told_oid(&domain.base)));
        domain
            .checks
            .iter()
            .for_each(|it| Entry::new(rows, PG_CONSTRAINT, it.id).on(PG_TYPE, domain.oid, AUTOMATIC));
        Entry::new(rows, PG_TYPE, domain.oid)
            .on_object(context, Collation::oid_of(domain.collation.as_deref()));
        of_definitions(context, rows, Holder::Domain(domain));
    }
    of_schema_objects(context, rows);
    for routine in context.database.routines.iter() {
        let mut entry = Entry::new(rows, Routine::CLASS, routine.oid);
        routine.needed_types().collect::<BTreeSet<_>>().into_iter().for_each(|ty| entry.on_type(ty));
        routine.supports().for_each(|oid| entry.on(Routine::CLASS, oid, NORMAL));
        of_definitions(context, rows, Holder::Routine(routine));
    }
}

fn of_schema_objects(context: &CatalogContext, rows: &mut Rows<'_>) {
    for object in context.database.objects.values() {
        let mut entry = Entry::new(rows, object.kind().class(), object.oid);
        if object.cast().is_none() {
            entry.on(PG_NAMESPACE, object.schema, NORMAL);
        }
        object.needed_types().for_each(|ty| entry.on_type(ty));
        if let Some(it) = object.statistics() {
            entry.on_columns(it.table, &it.columns, AUTOMATIC);
        }
        if let Some(function) = object.function().filter(|it| *it >= FIRST_USER_OID) {
            entry.on(Routine::CLASS, function, NORMAL);
        }
        of_definitions(context, rows, Holder::Object(object));
    }
}

fn of_triggers(rows: &mut Rows<'_>, relation: TableId, triggers: &[Arc<Trigger>]) {
    for trigger in triggers {
        let mut dependent = Entry::new(rows, PG_TRIGGER, trigger.oid);
        dependent.on(PG_CLASS, relation.0, AUTOMATIC);
        dependent.on(Routine::CLASS, trigger.function, NORMAL);
        trigger.columns.iter().for_each(|column| dependent.push(PG_CLASS, relation.0, *column, NORMAL));
    }
}

fn of_defaults(rows: &mut Rows<'_>, table: &Table) {
    for column in live_columns(table).into_iter().filter(|it| it.generated.is_some() || it.default.is_some())
    {
        let kind = if column.generated.is_some() { INTERNAL } else { AUTOMATIC };
        Entry::new(rows, PG_ATTRDEF, default_oid(table.id.0, column.id.0)).on_columns(
            table.id,
            &[column.id],
            kind,
        );
    }
}

fn of_keys_and_checks(rows: &mut Rows<'_>, table: &Table) {
    for index in &table.indexes {
        let keys = index.columns.iter().filter(|key| key.expression.is_none()).map(|key| &key.column);
        let columns = Vec::from_iter(keys.chain(&index.include).copied().collect::<BTreeSet<_>>());
        let mut dependent = Entry::new(rows, PG_CLASS, index.id.0);
        // The functions that its functions call must exist before an index is built.
        let called = index
            .texts()
            .filter_map(|it| it.routines.as_ref())
            .flat_map(|it| it.routines.iter().filter(|_| it.routines.len() > 1));
        called.for_each(|it| dependent.on(Routine::CLASS, it.oid, NORMAL));
        if let Some(constraint) = table.constraint_of(index.id).map(|it| it.id) {
            dependent.on(PG_CONSTRAINT, constraint, INTERNAL);
            dependent = Entry::new(rows, PG_CONSTRAINT, constraint);
        }
        dependent.on_columns(table.id, &columns, AUTOMATIC);
    }
    for constraint in &table.constraints {
        let mut dependent = Entry::new(rows, PG_CONSTRAINT, constraint.id);
        match &constraint.kind {
            ConstraintKind::Check { columns, .. } => dependent.on_columns(table.id, columns, AUTOMATIC),
            ConstraintKind::ForeignKey(key) => {
                dependent.on_columns(table.id, &key.columns, AUTOMATIC);
                dependent.on_columns(key.table, &key.referenced, NORMAL);
                dependent.on(PG_CLASS, key.index.0, NORMAL);
            }
            ConstraintKind::PrimaryKey { .. }
            | ConstraintKind::Unique { .. }
            | ConstraintKind::Exclusion { .. } => {}
        }
    }
}
