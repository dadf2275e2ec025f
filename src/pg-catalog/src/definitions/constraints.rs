//! pg_constraint: the keys, exclusion constraints, foreign keys and checks of tables.

use super::class_types::class_type_oid;
use super::relations::numbers;
use crate::context::CatalogContext;
use crate::context::fixed_rows::rows_with;
use crate::context::rows::Rows;
use crate::deparse::{check_condition, key_deferral};
use quiver_base::ColumnId;
use quiver_catalog::{Constraint, ConstraintKind, Deferral, ForeignKey, ReferentialAction, Table};
use quiver_types::catalog::fixed;
use quiver_types::oids;

/// Generates the rows of `pg_constraint`.
pub(crate) fn pg_constraint(context: &CatalogContext, rows: &mut Rows<'_>) {
    for table in rows.selection().tables(context) {
        for constraint in &table.constraints {
            push_constraint(context, rows, table, constraint);
        }
    }
    super::domains::pg_constraint(context, rows);
}

fn push_constraint(context: &CatalogContext, rows: &mut Rows<'_>, table: &Table, constraint: &Constraint) {
    let (kind, index, keys) = match &constraint.kind {
        ConstraintKind::PrimaryKey { index } => ("p", index.0, index_keys(table, index.0)),
        ConstraintKind::Unique { index } => ("u", index.0, index_keys(table, index.0)),
        ConstraintKind::Exclusion { index } => ("x", index.0, index_keys(table, index.0)),
        ConstraintKind::Check { columns, .. } => ("c", 0, numbers(columns)),
        ConstraintKind::ForeignKey(key) => ("f", key.index.0, numbers(&key.columns)),
    };
    let expression = || match &constraint.kind {
        ConstraintKind::Check { sql, .. } => Some(check_condition(context, table, sql, false)),
        _ => None,
    };
    if let ConstraintKind::ForeignKey(key) = &constraint.kind {
        return push_foreign_key(context, rows, table, constraint, key);
    }
    let is_own = matches!(constraint.kind, ConstraintKind::Check { no_inherit: true, .. });
    let (parent, deferral) = (table.parent_constraint(constraint.id), key_deferral(table, constraint));
    rows.push([
        ("oid", constraint.id.into()),
        ("conname", constraint.name.as_str().into()),
        ("connamespace", table.schema.into()),
        ("contype", kind.into()),
        ("condeferrable", (!deferral.is_never()).into()),
        ("condeferred", (deferral == Deferral::Initially).into()),
        ("convalidated", (!matches!(constraint.kind, ConstraintKind::Check { not_valid: true, .. })).into()),
        ("conrelid", table.id.0.into()),
        ("conindid", index.into()),
        ("confupdtype", " ".into()),
        ("confdeltype", " ".into()),
        ("confmatchtype", " ".into()),
        ("conparentid", parent.filter(|_| kind != "c").unwrap_or(0).into()),
        ("conislocal", parent.is_none().into()),
        ("coninhcount", i32::from(parent.is_some()).into()),
        ("connoinherit", (is_own || kind != "c" && parent.is_none()).into()),
        ("conkey", keys.into()),
        rows.if_wanted("conexclop", || exclusion_operators(table, index)),
        rows.if_wanted("conbin", expression),
    ]);
}

/// The oids of the operators of an index, if it is that of an exclusion constraint.
fn exclusion_operators(table: &Table, index: u32) -> Option<Vec<i64>> {
    let keys = table.exclusions().find(|it| it.id.0 == index)?.columns.iter();
    keys.map(|key| {
        let ty = class_type_oid(&table.type_of_key(key));
        Some(operator_oid(key.exclusion?.symbol(), ty, ty).into())
    })
    .collect()
}

fn push_foreign_key(
    context: &CatalogContext,
    rows: &mut Rows<'_>,
    table: &Table,
    constraint: &Constraint,
    key: &ForeignKey,
) {
    let parent = context.database.tables.get(&key.table);
    let type_of = |table: Option<&Table>, column: &ColumnId| {
        let found = table.and_then(|table| table.columns.iter().find(|it| it.id == *column));
        found.map_or(0, |column| oids::type_oid(&column.ty))
    };
    let operators = |sides: [(Option<&Table>, &[ColumnId]); 2]| -> Vec<i64> {
        let [(one, columns), (other, others)] = sides;
        let operator = |(a, b)| i64::from(operator_oid("=", type_of(one, a), type_of(other, b)));
        columns.iter().zip(others).map(operator).collect()
    };
    let (own, other) = ((Some(table), &*key.columns), (parent.map(AsRef::as_ref), &*key.referenced));
    let inherited = table.parent_constraint(constraint.id);
    let set = (!key.set_columns.is_empty()).then(|| numbers(&key.set_columns));
    rows.push([
        ("oid", constraint.id.into()),
        ("conname", constraint.name.as_str().into()),
        ("connamespace", table.schema.into()),
        ("contype", "f".into()),
        ("condeferrable", key.deferrable.into()),
        ("condeferred", key.deferred.into()),
        ("convalidated", key.validated.into()),
        ("conrelid", table.id.0.into()),
        ("conindid", key.index.0.into()),
        ("confrelid", key.table.0.into()),
        ("confupdtype", action_letter(key.on_update).into()),
        ("confdeltype", action_letter(key.on_delete).into()),
        ("confmatchtype", if key.match_full { "f" } else { "s" }.into()),
        ("conparentid", inherited.unwrap_or(0).into()),
        ("conislocal", inherited.is_none().into()),
        ("coninhcount", i32::from(inherited.is_some()).into()),
        ("connoinherit", (inherited.is_none() && !table.is_partitioned()).into()),
        ("conkey", numbers(&key.columns).into()),
        ("confkey", numbers(&key.referenced).into()),
        rows.if_wanted("conpfeqop", || operators([other, own])),
        rows.if_wanted("conppeqop", || operators([other, other])),
        rows.if_wanted("conffeqop", || operators([own, own])),
        ("confdelsetcols", set.into()),
    ]);
}

/// The letter that represents a referential action in `pg_constraint`.
fn action_letter(action: ReferentialAction) -> &'static str {
    match action {
        ReferentialAction::NoAction => "a",
        ReferentialAction::Restrict => "r",
        ReferentialAction::Cascade => "c",
        ReferentialAction::SetNull => "n",
        ReferentialAction::SetDefault => "d",
    }
}

/// The oid of an operator for two types.
fn operator_oid(symbol: &str, one: u32, other: u32) -> u32 {
    let Some(table) = fixed().tables.get("pg_operator") else { return 0 };
    let number = |row: &Vec<Option<String>>, column| {
        table.value(row, column).and_then(|text| text.parse::<u32>().ok())
    };
    let is_it = |row: &&Vec<Option<String>>| {
        table.value(row, "oprname") == Some(symbol) && number(row, "oprright") == Some(other)
    };
    rows_with("pg_operator", "oprleft", &one.to_string())
        .find(is_it)
        .and_then(|row| number(row, "oid"))
        .unwrap_or(0)
}

fn index_keys(table: &Table, index: u32) -> Vec<i64> {
    let index = table.indexes.iter().find(|it| it.id.0 == index);
    index.map_or_else(Vec::new, |it| it.columns.iter().map(|key| i64::from(key.column.0)).collect())
}
