//! pg_depend. pg_dump sorts the objects of a dump by it, and a parallel pg_restore runs at once whatever it does not connect.

use super::relations::default_oid;
use crate::context::CatalogContext;
use crate::context::oids::{PG_ATTRDEF, PG_CLASS, PG_CONSTRAINT};
use crate::context::rows::Rows;
use crate::deparse::qualified;
use crate::live_columns;
use quiver_base::{ColumnId, TableId};
use quiver_catalog::{ConstraintKind, FIRST_USER_OID, Routine, Table, Trigger};
use std::sync::Arc;

const PG_TYPE: u32 = 1247;
const PG_NAMESPACE: u32 = 2615;
const PG_REWRITE: u32 = 2618;
const PG_TRIGGER: u32 = 2620;
const PG_POLICY: u32 = 3256;

// The values of `deptype`.
const NORMAL: &str = "n";
const AUTOMATIC: &str = "a";
const INTERNAL: &str = "i";
const PARTITION: &str = "P";

/// Adds the rows of one object.
struct Dependent<'r, 'a> {
    rows: &'r mut Rows<'a>,
    class: u32,
    oid: i64,
}

impl<'r, 'a> Dependent<'r, 'a> {
    fn new(rows: &'r mut Rows<'a>, class: u32, oid: impl Into<i64>) -> Self {
        Dependent { rows, class, oid: oid.into() }
    }

    fn push(&mut self, class: u32, oid: u32, column: ColumnId, kind: &str) {
        self.rows.push([
            ("classid", self.class.into()),
            ("objid", self.oid.into()),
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

    /// The functions, sequences and text search objects of an expression. Only a call or a qualified name can refer to one.
    fn on_names_in(&mut self, context: &CatalogContext, table: &Table, sql: &str) {
        let found =
            sql.contains(['(', '.']).then(|| qualified::expression(context, Some(table), sql)).flatten();
        for (class, oid) in found.into_iter().flat_map(|it| it.needs) {
            if class != PG_CLASS || context.database.sequences.contains_key(&TableId(oid)) {
                self.on(class, oid, NORMAL);
            }
        }
    }
}

pub(crate) fn pg_depend(context: &CatalogContext, rows: &mut Rows<'_>) {
    super::row_types::pg_depend(context, rows);
    crate::extensions::pg_depend(context, rows);
    crate::extensions::operator_classes::pg_depend(context, rows);
    super::text_search::pg_depend(context, rows);
    crate::extensions::types::pg_depend(context, rows);
    for composite in context.database.composites.values() {
        let mut dependent = Dependent::new(rows, PG_CLASS, composite.relation);
        let types = composite.row.fields.iter().map(|(_, ty)| quiver_types::oids::told_oid(ty.leaf()));
        types.filter(|ty| *ty >= FIRST_USER_OID).for_each(|ty| dependent.on(PG_TYPE, ty, NORMAL));
    }
    for sequence in rows.selection().sequences(context) {
        let Some((table, column)) = sequence.owned_by else { continue };
        let mut columns = context.database.tables.get(&table).into_iter().flat_map(|it| &it.columns);
        let kind =
            if columns.any(|it| it.id == column && it.identity.is_some()) { INTERNAL } else { AUTOMATIC };
        Dependent::new(rows, PG_CLASS, sequence.id.0).on_columns(table, &[column], kind);
    }
    for table in rows.selection().tables(context) {
        of_defaults(context, rows, table);
        of_keys_and_checks(context, rows, table);
        if let Some(link) = &table.partition_of {
            Dependent::new(rows, PG_CLASS, table.id.0).on(PG_CLASS, link.parent.0, AUTOMATIC);
            for (parent, own) in &link.indexes {
                Dependent::new(rows, PG_CLASS, own.0).on(PG_CLASS, parent.0, PARTITION);
            }
            for (parent, own) in &link.constraints {
                let is_check = table
                    .constraints
                    .iter()
                    .any(|it| it.id == *own && matches!(it.kind, ConstraintKind::Check { .. }));
                if !is_check {
                    Dependent::new(rows, PG_CONSTRAINT, *own).on(PG_CONSTRAINT, *parent, PARTITION);
                }
            }
        }
        of_triggers(rows, table.id, &table.triggers);
        for policy in &table.row_security.policies {
            let mut dependent = Dependent::new(rows, PG_POLICY, policy.id);
            dependent.on(PG_CLASS, table.id.0, AUTOMATIC);
            table
                .calls
                .iter()
                .filter(|it| it.caller == policy.id)
                .for_each(|it| dependent.on(Routine::CLASS, it.routine, NORMAL));
        }
    }
    for view in rows.selection().stored_queries(context) {
        of_triggers(rows, view.id, &view.triggers);
        // pg_dump orders only the refreshes of those materialized views that have a dependency of their own.
        if context.database.tables.contains_key(&view.id) {
            Dependent::new(rows, PG_CLASS, view.id.0).on(PG_NAMESPACE, view.schema, NORMAL);
        }
        // The rule of a view has the oid of the view.
        let mut rule = Dependent::new(rows, PG_REWRITE, view.id.0);
        rule.on(PG_CLASS, view.id.0, INTERNAL);
        for (class, oid) in qualified::view(context, view).into_iter().flat_map(|it| it.needs) {
            rule.on(class, oid, NORMAL);
        }
    }
    for domain in context.database.domains.values() {
        for call in &domain.calls {
            let class = if call.caller == domain.oid { PG_TYPE } else { PG_CONSTRAINT };
            Dependent::new(rows, class, call.caller).on(Routine::CLASS, call.routine, NORMAL);
        }
    }
    for routine in context.database.routines.iter() {
        let mut dependent = Dependent::new(rows, Routine::CLASS, routine.oid);
        routine.types().filter(|ty| *ty >= FIRST_USER_OID).for_each(|ty| dependent.on(PG_TYPE, ty, NORMAL));
        routine.reads.iter().for_each(|id| dependent.on(PG_CLASS, id.0, NORMAL));
        routine.calls.iter().for_each(|oid| dependent.on(Routine::CLASS, *oid, NORMAL));
        let defaults = routine
            .parameters
            .iter()
            .filter_map(|it| qualified::expression(context, None, it.default.as_ref()?));
        defaults.flat_map(|it| it.needs).for_each(|(class, oid)| dependent.on(class, oid, NORMAL));
    }
}

fn of_triggers(rows: &mut Rows<'_>, relation: TableId, triggers: &[Arc<Trigger>]) {
    for trigger in triggers {
        let mut dependent = Dependent::new(rows, PG_TRIGGER, trigger.oid);
        dependent.on(PG_CLASS, relation.0, AUTOMATIC);
        dependent.on(Routine::CLASS, trigger.function, NORMAL);
    }
}

fn of_defaults(context: &CatalogContext, rows: &mut Rows<'_>, table: &Table) {
    for column in live_columns(table) {
        let Some(sql) = column.generated.as_ref().or(column.default.as_ref().map(|it| &it.sql)) else {
            continue;
        };
        let mut default = Dependent::new(rows, PG_ATTRDEF, default_oid(table.id.0, column.id.0));
        default.on_columns(
            table.id,
            &[column.id],
            if column.generated.is_some() { INTERNAL } else { AUTOMATIC },
        );
        match column.default.as_ref().and_then(|it| it.sequence) {
            Some(sequence) => default.on(PG_CLASS, sequence.0, NORMAL),
            None => default.on_names_in(context, table, sql),
        }
    }
}

fn of_keys_and_checks(context: &CatalogContext, rows: &mut Rows<'_>, table: &Table) {
    for index in &table.indexes {
        let columns: Vec<ColumnId> = index.columns.iter().map(|key| key.column).collect();
        let mut dependent = Dependent::new(rows, PG_CLASS, index.id.0);
        let called = index.texts().filter_map(|it| it.routines.as_ref()).flat_map(|it| &it.routines);
        called.for_each(|it| dependent.on(Routine::CLASS, it.oid, NORMAL));
        if let Some(constraint) = table.constraint_of(index.id).map(|it| it.id) {
            dependent.on(PG_CONSTRAINT, constraint, INTERNAL);
            dependent = Dependent::new(rows, PG_CONSTRAINT, constraint);
        }
        dependent.on_columns(table.id, &columns, AUTOMATIC);
    }
    for constraint in &table.constraints {
        let mut dependent = Dependent::new(rows, PG_CONSTRAINT, constraint.id);
        match &constraint.kind {
            ConstraintKind::Check { sql, columns, .. } => {
                dependent.on_columns(table.id, columns, AUTOMATIC);
                dependent.on_names_in(context, table, sql);
            }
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
