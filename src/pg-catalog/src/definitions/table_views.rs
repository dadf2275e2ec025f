//! The system views pg_tables and pg_indexes.

use crate::context::CatalogContext;
use crate::context::fixed_rows::rows_with;
use crate::context::rows::Rows;
use quiver_base::INFORMATION_SCHEMA;
use quiver_types::catalog::fixed;

/// pg_indexes.
pub(crate) fn pg_indexes(context: &CatalogContext, rows: &mut Rows<'_>) {
    for table in rows.selection().tables(context) {
        for index in &table.indexes {
            rows.push([
                ("schemaname", context.schema_name(table.schema).into()),
                ("tablename", table.name.as_str().into()),
                ("indexname", index.name.as_str().into()),
                rows.if_wanted("indexdef", || crate::deparse::index_definition(context, table, index, false)),
            ]);
        }
    }
}

/// pg_tables.
pub(crate) fn pg_tables(context: &CatalogContext, rows: &mut Rows<'_>) {
    let owner = context.role_name(10);
    for (schema, name) in fixed().relations.keys() {
        let is_table =
            name.starts_with("pg_") && rows.selection().contains_name(name) && is_fixed_table(*schema, name);
        if is_table {
            rows.push([
                ("schemaname", "pg_catalog".into()),
                ("tablename", name.as_str().into()),
                ("tableowner", owner.as_str().into()),
                ("hasindexes", true.into()),
            ]);
        }
    }
    for table in rows.selection().tables(context).into_iter().filter(|it| !it.is_materialized()) {
        rows.push([
            ("schemaname", context.schema_name(table.schema).into()),
            ("tablename", table.name.as_str().into()),
            ("tableowner", context.role_name(table.owner).into()),
            ("rowsecurity", table.row_security.enabled.into()),
            ("hasindexes", (!table.indexes.is_empty()).into()),
            ("hastriggers", super::relations::has_triggers(context, table).into()),
        ]);
    }
}

/// Whether a system relation is a table of `pg_catalog`, and not a view.
pub(crate) fn is_fixed_table(schema: u32, name: &str) -> bool {
    let Some(classes) = fixed().tables.get("pg_class") else { return false };
    schema != INFORMATION_SCHEMA
        && rows_with("pg_class", "relname", name).any(|row| classes.value(row, "relkind") == Some("r"))
}
