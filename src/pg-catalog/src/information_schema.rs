//! The views of `information_schema` that describe tables, columns, constraints and sequences.

pub(crate) mod elements;
pub(crate) mod functions;
pub(crate) mod routines;
pub(crate) mod types;

use super::context::CatalogContext;
use super::deparse::column_name;
use super::privileges::Visibility;
use crate::context::rows::{Cell, Rows};
use crate::definitions::simple_views::updatable_columns;
use crate::definitions::table_views::is_fixed_table;
use crate::deparse::index_text::default_text;
use crate::deparse::index_text::expression_text;
use quiver_base::{IndexId, SqlType};
use quiver_catalog::{Column, Constraint, ConstraintKind, Deferral, ReferentialAction, Table};
use quiver_types::oids;
use std::sync::Arc;

/// information_schema.schemata.
pub(super) fn schemata(context: &CatalogContext, rows: &mut Rows<'_>) {
    let visible = Visibility::of(context);
    for schema in rows.selection().schemas(context).into_iter().filter(|it| visible.shows_schema(it.id)) {
        rows.push([
            ("catalog_name", context.database.name.as_str().into()),
            ("schema_name", schema.name.as_str().into()),
            ("schema_owner", context.role_name(context.database.schema_owner(schema)).into()),
        ]);
    }
}

/// information_schema.tables: user tables, and the system's as PostgreSQL lists them.
pub(super) fn tables(context: &CatalogContext, rows: &mut Rows<'_>) {
    let (selection, visible) = (rows.selection(), Visibility::of(context));
    let mut push = |schema: String, name: &str, kind: &str, insertable: bool, of_type: Option<u32>| {
        let of_type = of_type.and_then(|oid| context.database.composites.get(&oid));
        rows.push([
            ("table_catalog", context.database.name.as_str().into()),
            ("table_schema", schema.into()),
            ("table_name", name.into()),
            ("table_type", kind.into()),
            ("is_insertable_into", if insertable { "YES" } else { "NO" }.into()),
            ("is_typed", if of_type.is_some() { "YES" } else { "NO" }.into()),
            ("user_defined_type_catalog", of_type.map(|_| context.database.name.clone()).into()),
            ("user_defined_type_schema", of_type.map(|it| context.schema_name(it.schema)).into()),
            ("user_defined_type_name", of_type.map(|it| it.name.clone()).into()),
        ]);
    };
    for (schema, name) in quiver_types::catalog::fixed().relations.keys().filter(|(schema, name)| {
        selection.contains_name(name) && visible.shows_system_relation(*schema, name)
    }) {
        let is_table = is_fixed_table(*schema, name);
        let schema =
            if *schema == quiver_types::catalog::PG_CATALOG { "pg_catalog" } else { "information_schema" };
        push(schema.to_owned(), name, if is_table { "BASE TABLE" } else { "VIEW" }, is_table, None);
    }
    for table in selection
        .tables(context)
        .into_iter()
        .filter(|it| !it.is_materialized() && visible.shows_relation(it.id))
    {
        push(
            context.schema_name(table.schema),
            &table.name,
            if table.is_temporary() { "LOCAL TEMPORARY" } else { "BASE TABLE" },
            true,
            table.of_type(),
        );
    }
    for view in selection.views(context).into_iter().filter(|it| visible.shows_relation(it.id)) {
        push(
            context.schema_name(view.schema),
            &view.name,
            "VIEW",
            updatable_columns(&context.database, view).contains(&true),
            None,
        );
    }
}

/// information_schema.columns, of user tables and views.
pub(super) fn columns(context: &CatalogContext, rows: &mut Rows<'_>) {
    let visible = Visibility::of(context);
    for table in rows.selection().tables(context).into_iter().filter(|it| !it.is_materialized()) {
        for column in table.columns.iter().filter(|it| !it.dropped && visible.shows_column(table.id, it.id)) {
            push_column(context, rows, (table.schema, &table.name, true), column);
        }
    }
    for view in rows.selection().views(context) {
        for (column, is_updatable) in super::described_columns(&context.database, view)
            .into_iter()
            .zip(updatable_columns(&context.database, view))
        {
            if visible.shows_column(view.id, column.id) {
                push_column(context, rows, (view.schema, &view.name, is_updatable), &column);
            }
        }
    }
}

fn push_column(
    context: &CatalogContext,
    rows: &mut Rows<'_>,
    (schema, relation, updatable): (u32, &str, bool),
    column: &Column,
) {
    let (_, udt_schema, udt_name) = type_names(context, &column.ty);
    let yes_no = |it: bool| if it { "YES" } else { "NO" };
    let table = context.database.table_named(schema, relation);
    let generated = column.generated.as_ref().zip(table);
    let generated = generated.map(|(sql, table)| {
        expression_text(table, &crate::deparse::visible::expression(context, sql), false)
    });
    let domain = column.domain.and_then(|domain| context.database.domains.get(&domain));
    let sequence = column.identity.and_then(|it| context.database.sequences.get(&it.sequence));
    rows.push_all(
        type_cells(context, &column.ty, column.collation.as_deref()).into_iter().chain([
            ("table_catalog", context.database.name.as_str().into()),
            ("table_schema", context.schema_name(schema).into()),
            ("table_name", relation.into()),
            ("column_name", column.name.as_str().into()),
            ("ordinal_position", i64::from(column.id.0).into()),
            (
                "column_default",
                column
                    .default
                    .as_ref()
                    .map(|it| default_text(&crate::deparse::visible::expression(context, &it.sql)))
                    .into(),
            ),
            ("is_nullable", yes_no(!column.not_null && !domain.is_some_and(|it| it.not_null)).into()),
            ("domain_catalog", domain.map(|_| context.database.name.clone()).into()),
            ("domain_schema", domain.map(|it| context.schema_name(it.schema)).into()),
            ("domain_name", domain.map(|it| it.name.clone()).into()),
            ("udt_catalog", context.database.name.as_str().into()),
            ("udt_schema", udt_schema.into()),
            ("udt_name", udt_name.into()),
            ("dtd_identifier", column.id.0.to_string().into()),
            ("is_self_referencing", "NO".into()),
            ("is_identity", yes_no(column.identity.is_some()).into()),
            (
                "identity_generation",
                column.identity.map(|it| if it.always { "ALWAYS" } else { "BY DEFAULT" }).into(),
            ),
            ("identity_start", sequence.map(|it| it.start.to_string()).into()),
            ("identity_increment", sequence.map(|it| it.increment.to_string()).into()),
            ("identity_maximum", sequence.map(|it| it.max.to_string()).into()),
            ("identity_minimum", sequence.map(|it| it.min.to_string()).into()),
            ("identity_cycle", yes_no(sequence.is_some_and(|it| it.cycle)).into()),
            ("is_generated", if column.generated.is_some() { "ALWAYS" } else { "NEVER" }.into()),
            ("generation_expression", generated.into()),
            ("is_updatable", yes_no(updatable).into()),
        ]),
    );
}

/// The columns with which the standard describes a type.
fn type_cells(context: &CatalogContext, ty: &SqlType, collation: Option<&str>) -> [(&'static str, Cell); 11] {
    let (data_type, ..) = type_names(context, ty);
    let (precision, radix, scale) = numeric_limits(ty);
    let length = match ty {
        SqlType::Varchar(Some(n))
        | SqlType::Bpchar(Some(n))
        | SqlType::Bit(Some(n))
        | SqlType::Varbit(Some(n)) => Cell::from(*n),
        _ => Cell::Null,
    };
    let is_time = matches!(
        ty,
        SqlType::Time(_)
            | SqlType::Timetz(_)
            | SqlType::Timestamp(_)
            | SqlType::Timestamptz(_)
            | SqlType::Interval(_)
    );
    let (schema, name) =
        collation.map(|it| crate::definitions::schema_objects::collation_name(context, it)).unzip();
    let datetime = match ty {
        SqlType::Date => Cell::Int(0),
        _ if is_time => Cell::Int(ty.precision().map_or(6, i64::from)),
        _ => Cell::Null,
    };
    [
        ("data_type", data_type.into()),
        ("character_maximum_length", length),
        ("character_octet_length", octet_length(ty)),
        ("numeric_precision", precision),
        ("numeric_precision_radix", radix),
        ("numeric_scale", scale),
        ("datetime_precision", datetime),
        ("interval_type", interval_type(ty).into()),
        ("collation_catalog", collation.map(|_| context.database.name.clone()).into()),
        ("collation_schema", schema.into()),
        ("collation_name", name.into()),
    ]
}

/// The fields of an interval type with their precision, such as `DAY TO SECOND(2)`.
fn interval_type(ty: &SqlType) -> Option<String> {
    ty.interval_fields()?;
    ty.to_string().strip_prefix("interval ").map(str::to_uppercase)
}

/// The maximum length of a string type in bytes of UTF-8.
fn octet_length(ty: &SqlType) -> Cell {
    match ty {
        SqlType::Varchar(Some(n)) | SqlType::Bpchar(Some(n)) => Cell::Int(i64::from(*n) * 4),
        SqlType::Text | SqlType::Varchar(None) | SqlType::Bpchar(None) => Cell::Int(1 << 30),
        _ => Cell::Null,
    }
}

/// data_type, udt_schema and udt_name.
fn type_names(context: &CatalogContext, ty: &SqlType) -> (String, String, String) {
    if let Some((schema, name, is_array)) = crate::context::names::made_type(context, oids::told_oid(ty)) {
        let (kind, name) = if is_array { ("ARRAY", format!("_{name}")) } else { ("USER-DEFINED", name) };
        return (kind.to_owned(), context.schema_name(schema), name);
    }
    let udt = crate::context::names::types()
        .get(&oids::type_oid(ty))
        .map_or_else(String::new, |it| it.name.clone());
    match ty {
        SqlType::Array(item) | SqlType::MultiArray(item) => {
            let (_, schema, _) = type_names(context, item);
            ("ARRAY".to_owned(), schema, udt)
        }
        SqlType::Vector(_) | SqlType::Halfvec(_) | SqlType::Sparsevec(_) => {
            let schema = crate::context::vector_schema::of_type(&context.database, oids::type_oid(ty));
            ("USER-DEFINED".to_owned(), schema.map_or("public", |schema| &schema.name).to_owned(), udt)
        }
        other => {
            (crate::context::names::format_type(oids::type_oid(other), None), "pg_catalog".to_owned(), udt)
        }
    }
}

fn numeric_limits(ty: &SqlType) -> (Cell, Cell, Cell) {
    let binary = |bits: i64, scale: Cell| (Cell::Int(bits), Cell::Int(2), scale);
    match ty {
        SqlType::Int2 => binary(16, Cell::Int(0)),
        SqlType::Int4 => binary(32, Cell::Int(0)),
        SqlType::Int8 => binary(64, Cell::Int(0)),
        SqlType::Float4 => binary(24, Cell::Null),
        SqlType::Float8 => binary(53, Cell::Null),
        SqlType::Numeric(Some((precision, scale))) => {
            (Cell::Int(i64::from(*precision)), Cell::Int(10), Cell::Int(i64::from(*scale)))
        }
        SqlType::Numeric(None) => (Cell::Null, Cell::Int(10), Cell::Null),
        _ => (Cell::Null, Cell::Null, Cell::Null),
    }
}

/// information_schema.table_constraints.
pub(super) fn table_constraints(context: &CatalogContext, rows: &mut Rows<'_>) {
    for table in Visibility::of(context).constrained_tables(context, rows.selection()) {
        for constraint in &table.constraints {
            let kind = match constraint.kind {
                ConstraintKind::PrimaryKey { .. } => "PRIMARY KEY",
                ConstraintKind::Unique { .. } => "UNIQUE",
                ConstraintKind::Check { .. } => "CHECK",
                ConstraintKind::ForeignKey(_) => "FOREIGN KEY",
                ConstraintKind::Exclusion { .. } => continue,
            };
            let (deferrable, deferred) = match &constraint.kind {
                ConstraintKind::ForeignKey(key) => (key.deferrable, key.deferred),
                _ => {
                    let deferral = super::deparse::key_deferral(table, constraint);
                    (!deferral.is_never(), deferral == Deferral::Initially)
                }
            };
            let word = |is: bool| if is { "YES" } else { "NO" };
            let unique = table
                .indexes
                .iter()
                .find(|it| kind == "UNIQUE" && Some(it.id) == constraint.kind.own_index());
            rows.push([
                ("nulls_distinct", unique.map(|index| word(!index.nulls_equal).to_owned()).into()),
                ("constraint_catalog", context.database.name.as_str().into()),
                ("constraint_schema", context.schema_name(table.schema).into()),
                ("constraint_name", constraint.name.as_str().into()),
                ("table_catalog", context.database.name.as_str().into()),
                ("table_schema", context.schema_name(table.schema).into()),
                ("table_name", table.name.as_str().into()),
                ("constraint_type", kind.into()),
                ("is_deferrable", word(deferrable).into()),
                ("initially_deferred", word(deferred).into()),
                ("enforced", "YES".into()),
            ]);
        }
        // The SQL standard treats NOT NULL as a check constraint.
        for column in table.columns.iter().filter(|column| column.not_null && !column.dropped) {
            let name = format!("{}_{}_{}_not_null", table.schema, table.id.0, column.id.0);
            rows.push([
                ("constraint_catalog", context.database.name.as_str().into()),
                ("constraint_schema", context.schema_name(table.schema).into()),
                ("constraint_name", name.into()),
                ("table_catalog", context.database.name.as_str().into()),
                ("table_schema", context.schema_name(table.schema).into()),
                ("table_name", table.name.as_str().into()),
                ("constraint_type", "CHECK".into()),
                ("is_deferrable", "NO".into()),
                ("initially_deferred", "NO".into()),
                ("enforced", "YES".into()),
            ]);
        }
    }
}

/// information_schema.key_column_usage.
pub(super) fn key_column_usage(context: &CatalogContext, rows: &mut Rows<'_>) {
    let (selection, visible) = (rows.selection(), Visibility::of(context));
    let mut push = |table: &Table, name: &str, position: usize, column: &str, of_key: Option<usize>| {
        if !table.columns.iter().any(|it| it.name == column && visible.shows_column(table.id, it.id)) {
            return;
        }
        rows.push([
            ("constraint_catalog", context.database.name.as_str().into()),
            ("constraint_schema", context.schema_name(table.schema).into()),
            ("constraint_name", name.into()),
            ("table_catalog", context.database.name.as_str().into()),
            ("table_schema", context.schema_name(table.schema).into()),
            ("table_name", table.name.as_str().into()),
            ("column_name", column.into()),
            ("ordinal_position", position.into()),
            ("position_in_unique_constraint", of_key.into()),
        ]);
    };
    for_each_key_column(&selection.tables(context), |table, name, position, column| {
        push(table, name, position, column, None)
    });
    for table in selection.tables(context) {
        for (constraint, key) in table.foreign_keys() {
            let index = context.database.tables.get(&key.table);
            let index = index.and_then(|parent| parent.indexes.iter().find(|index| index.id == key.index));
            for (at, (column, referenced)) in key.columns.iter().zip(&key.referenced).enumerate() {
                let place = index.and_then(|it| it.columns.iter().position(|key| key.column == *referenced));
                let column = column_name(table, *column);
                push(table, &constraint.name, at + 1, column, place.map(|place| place + 1));
            }
        }
    }
}

/// information_schema.referential_constraints.
pub(super) fn referential_constraints(context: &CatalogContext, rows: &mut Rows<'_>) {
    let rule = |action| match action {
        ReferentialAction::NoAction => "NO ACTION",
        ReferentialAction::Restrict => "RESTRICT",
        ReferentialAction::Cascade => "CASCADE",
        ReferentialAction::SetNull => "SET NULL",
        ReferentialAction::SetDefault => "SET DEFAULT",
    };
    for table in Visibility::of(context).constrained_tables(context, rows.selection()) {
        for (constraint, key) in table.foreign_keys() {
            let parent = context.database.tables.get(&key.table);
            let is_index = |constraint: &&Constraint| matches!(constraint.kind, ConstraintKind::PrimaryKey { index } | ConstraintKind::Unique { index } if index == key.index);
            // A unique index without a constraint is not a constraint in the SQL standard.
            let unique = parent.and_then(|parent| Some((parent, parent.constraints.iter().find(is_index)?)));
            let database = context.database.name.as_str();
            rows.push([
                ("constraint_catalog", database.into()),
                ("constraint_schema", context.schema_name(table.schema).into()),
                ("constraint_name", constraint.name.as_str().into()),
                ("unique_constraint_catalog", unique.map(|_| database.to_owned()).into()),
                (
                    "unique_constraint_schema",
                    unique.map(|(parent, _)| context.schema_name(parent.schema)).into(),
                ),
                ("unique_constraint_name", unique.map(|(_, constraint)| constraint.name.clone()).into()),
                ("match_option", if key.match_full { "FULL" } else { "NONE" }.into()),
                ("update_rule", rule(key.on_update).into()),
                ("delete_rule", rule(key.on_delete).into()),
            ]);
        }
    }
}

/// information_schema.constraint_column_usage: columns of keys and of checks, and those that foreign keys refer to.
pub(super) fn constraint_column_usage(context: &CatalogContext, rows: &mut Rows<'_>) {
    let (selection, visible) = (rows.selection(), Visibility::of(context));
    let mut push = |(table, schema): (&Table, u32), name: &str, column: &str| {
        if !visible.owns(table.id) {
            return;
        }
        rows.push([
            ("table_catalog", context.database.name.as_str().into()),
            ("table_schema", context.schema_name(table.schema).into()),
            ("table_name", table.name.as_str().into()),
            ("column_name", column.into()),
            ("constraint_catalog", context.database.name.as_str().into()),
            ("constraint_schema", context.schema_name(schema).into()),
            ("constraint_name", name.into()),
        ]);
    };
    for_each_key_column(&selection.tables(context), |table, name, _, column| {
        push((table, table.schema), name, column)
    });
    for table in selection.tables(context) {
        for constraint in &table.constraints {
            match &constraint.kind {
                ConstraintKind::Check { columns, .. } => columns.iter().for_each(|column| {
                    push((table, table.schema), &constraint.name, column_name(table, *column))
                }),
                ConstraintKind::ForeignKey(key) => {
                    if let Some(parent) = context.database.tables.get(&key.table) {
                        let names = key.referenced.iter().map(|column| column_name(parent, *column));
                        names.for_each(|column| push((parent, table.schema), &constraint.name, column));
                    }
                }
                _ => {}
            }
        }
    }
}

/// information_schema.constraint_table_usage: the table of each key, and the one that each foreign key refers to.
pub(super) fn constraint_table_usage(context: &CatalogContext, rows: &mut Rows<'_>) {
    let visible = Visibility::of(context);
    for table in rows.selection().tables(context) {
        for constraint in &table.constraints {
            let used = match &constraint.kind {
                ConstraintKind::PrimaryKey { .. } | ConstraintKind::Unique { .. } => Some(table),
                ConstraintKind::ForeignKey(key) => context.database.tables.get(&key.table),
                _ => None,
            };
            let Some(used) = used.filter(|it| visible.owns(it.id)) else { continue };
            rows.push([
                ("table_catalog", context.database.name.as_str().into()),
                ("table_schema", context.schema_name(used.schema).into()),
                ("table_name", used.name.as_str().into()),
                ("constraint_catalog", context.database.name.as_str().into()),
                ("constraint_schema", context.schema_name(table.schema).into()),
                ("constraint_name", constraint.name.as_str().into()),
            ]);
        }
    }
}

fn for_each_key_column(tables: &[&Arc<Table>], mut visit: impl FnMut(&Table, &str, usize, &str)) {
    for table in tables {
        for constraint in &table.constraints {
            if let ConstraintKind::PrimaryKey { index } | ConstraintKind::Unique { index } = constraint.kind {
                for (position, column) in key_columns(table, index).enumerate() {
                    visit(table, &constraint.name, position + 1, column);
                }
            }
        }
    }
}

fn key_columns(table: &Table, index: IndexId) -> impl Iterator<Item = &str> {
    let index = table.indexes.iter().find(move |it| it.id == index);
    index.into_iter().flat_map(|it| &it.columns).map(|key| column_name(table, key.column))
}

/// information_schema.sequences: those that belong to no identity column, as in PostgreSQL.
pub(super) fn sequences(context: &CatalogContext, rows: &mut Rows<'_>) {
    let visible = Visibility::of(context);
    for sequence in rows.selection().sequences(context) {
        let table = sequence.owned_by.and_then(|(table, _)| context.database.tables.get(&table));
        let mut identities = table.into_iter().flat_map(|table| &table.columns).filter_map(|it| it.identity);
        if identities.any(|identity| identity.sequence == sequence.id) || !visible.shows_relation(sequence.id)
        {
            continue;
        }
        let bits = match sequence.ty {
            SqlType::Int2 => 16,
            SqlType::Int4 => 32,
            _ => 64,
        };
        rows.push([
            ("sequence_catalog", context.database.name.as_str().into()),
            ("sequence_schema", context.schema_name(sequence.schema).into()),
            ("sequence_name", sequence.name.as_str().into()),
            ("data_type", sequence.ty.to_string().into()),
            ("numeric_precision", bits.into()),
            ("numeric_precision_radix", 2.into()),
            ("numeric_scale", 0.into()),
            ("start_value", sequence.start.to_string().into()),
            ("minimum_value", sequence.min.to_string().into()),
            ("maximum_value", sequence.max.to_string().into()),
            ("increment", sequence.increment.to_string().into()),
            ("cycle_option", if sequence.cycle { "YES" } else { "NO" }.into()),
        ]);
    }
}
