//! Reconstructs the SQL text of catalog objects, for `pg_get_indexdef` and `pg_get_constraintdef`.

pub(crate) mod index_text;
pub(crate) mod qualified;
pub(crate) mod visible;

use super::context::CatalogContext;
use crate::context::names::quote_ident;
use index_text::expression_text;

use datafusion::sql::sqlparser::ast::Expr;
use quiver_base::ColumnId;
use quiver_catalog::{
    Constraint, ConstraintKind, Deferral, ForeignKey, Index, IndexMethod, KeyColumn, ReferentialAction, Table,
};
use quiver_index::VectorIndexKind;
use quiver_parser::{for_quiver_only, parse_expression};

/// A live or dropped column's name.
pub(super) fn column_name(table: &Table, column: ColumnId) -> &str {
    table.columns.iter().find(|it| it.id == column).map_or("", |it| it.name.as_str())
}

/// The access method's name.
pub(super) fn access_method(index: &Index) -> &'static str {
    match index.method {
        IndexMethod::BTree => "btree",
        IndexMethod::Hash => "hash",
        IndexMethod::Brin => "brin",
        IndexMethod::Bm25(_) => "bm25",
        IndexMethod::Gin => "gin",
        IndexMethod::Gist => "gist",
        IndexMethod::SpGist => "spgist",
        IndexMethod::Vector { kind: VectorIndexKind::Hnsw(_), .. } => "hnsw",
        IndexMethod::Vector { kind: VectorIndexKind::IvfFlat(_), .. } => "ivfflat",
    }
}

/// `pg_get_indexdef(oid)`: the whole statement. `pretty` leaves the schema out where the search path finds the table.
pub(super) fn index_definition(
    context: &CatalogContext,
    table: &Table,
    index: &Index,
    pretty: bool,
) -> String {
    let columns: Vec<String> =
        index.columns.iter().map(|key| key_column(context, table, index, key, pretty)).collect();
    let unique = if index.unique { "UNIQUE " } else { "" };
    let table_name = match pretty && context.is_visible(table.schema, &table.name) {
        true => quote_ident(&table.name),
        false => format!("{}.{}", quote_ident(&context.schema_name(table.schema)), quote_ident(&table.name)),
    };
    let predicate = predicate_text(context, table, index, pretty).map(|text| format!(" WHERE {text}"));
    let only = if table.is_partitioned() { "ONLY " } else { "" };
    let nulls = if index.nulls_equal { " NULLS NOT DISTINCT" } else { "" };
    format!(
        "CREATE {unique}INDEX {} ON {only}{table_name} USING {} ({}){}{nulls}{}{}",
        quote_ident(&index.name),
        access_method(index),
        columns.join(", "),
        include_clause(table, index),
        with_clause(context, index),
        predicate.unwrap_or_default()
    )
}

fn exclusion_definition(context: &CatalogContext, table: &Table, index: &Index, pretty: bool) -> String {
    let element = |key: &KeyColumn| {
        Some(format!("{} WITH {}", key_column(context, table, index, key, pretty), key.exclusion?.symbol()))
    };
    let predicate = predicate_text(context, table, index, pretty).map(|text| format!(" WHERE ({text})"));
    format!(
        "EXCLUDE USING {} ({}){}{}{}",
        access_method(index),
        index.columns.iter().filter_map(element).collect::<Vec<_>>().join(", "),
        include_clause(table, index),
        with_clause(context, index),
        predicate.unwrap_or_default()
    )
}

/// A value that reads as a name stays as it is, as in PostgreSQL.
fn option((name, value): &(String, String)) -> String {
    match quote_ident(value) == *value {
        true => format!("{name}={value}"),
        false => format!("{name}='{}'", value.replace('\'', "''")),
    }
}

fn with_clause(context: &CatalogContext, index: &Index) -> String {
    let (commented, options): (Vec<_>, Vec<_>) =
        index.options.iter().partition(|(name, _)| super::table_options::is_commented(context, name));
    let options: Vec<String> = options.into_iter().map(option).collect();
    match options.is_empty() {
        true => for_quiver_only("WITH (", commented.into_iter(), ")"),
        false => {
            format!(" WITH ({}{})", options.join(", "), for_quiver_only(", ", commented.into_iter(), ""))
        }
    }
}

fn predicate_text(context: &CatalogContext, table: &Table, index: &Index, pretty: bool) -> Option<String> {
    let usual = |sql: &str| expression_text(table, sql, pretty);
    Some(qualified::text_or(context, Some(table), &index.predicate.as_ref()?.sql, usual))
}

fn include_clause(table: &Table, index: &Index) -> String {
    let names: Vec<String> =
        index.include.iter().map(|column| quote_ident(column_name(table, *column))).collect();
    if names.is_empty() { String::new() } else { format!(" INCLUDE ({})", names.join(", ")) }
}

fn key_column(
    context: &CatalogContext,
    table: &Table,
    index: &Index,
    key: &KeyColumn,
    pretty: bool,
) -> String {
    let expression = key.expression.as_ref().filter(|_| qualified::is_wanted(context));
    let expression = expression.and_then(|it| qualified::expression(context, Some(table), &it.sql));
    let mut text = expression.map_or_else(|| collated_key(table, key, pretty), |it| format!("({it})"));
    if let Some(class) = key.declared_class() {
        text.push(' ');
        let schema = crate::extensions::operator_classes::extension_schema(context, class);
        if let Some(schema) = schema.filter(|schema| !context.search_path().contains(schema)) {
            text.push_str(&format!("{}.", quote_ident(&context.schema_name(schema))));
        }
        text.push_str(&quote_ident(class));
    }
    if let Some((_, parameters)) = &key.class_parameters {
        text.push_str(&format!(" ({})", parameters.iter().map(option).collect::<Vec<_>>().join(", ")));
    }
    if index.method == IndexMethod::BTree {
        if key.descending {
            text.push_str(" DESC");
        }
        if key.nulls_first != key.descending {
            text.push_str(if key.nulls_first { " NULLS FIRST" } else { " NULLS LAST" });
        }
    }
    text
}

/// As [`key_name`], but a collation of the whole key stands after the parentheses.
fn collated_key(table: &Table, key: &KeyColumn, pretty: bool) -> String {
    let Some(Ok(Expr::Collate { mut expr, collation })) =
        key.expression.as_ref().map(|it| parse_expression(&it.sql))
    else {
        return key_name(table, key, pretty);
    };
    while let Expr::Nested(inner) = *expr {
        expr = inner;
    }
    let text = expression_text(table, &quiver_parser::text_of(&expr), pretty);
    match *expr {
        Expr::Identifier(_) | Expr::Function(_) => format!("{text} COLLATE {collation}"),
        _ => format!("({text}) COLLATE {collation}"),
    }
}

/// A column's name, or an expression: in parentheses, unless it is a call.
pub fn key_name(table: &Table, key: &KeyColumn, pretty: bool) -> String {
    let Some(expression) = &key.expression else { return quote_ident(column_name(table, key.column)) };
    let text = expression_text(table, &expression.sql, pretty);
    let is_call = parse_expression(&expression.sql).is_ok_and(|expr| matches!(expr, Expr::Function(_)));
    if is_call { text } else { format!("({text})") }
}

/// `pg_get_indexdef(oid, column, pretty)`: one key or included column, counted from 1.
pub(super) fn index_column_definition(
    table: &Table,
    index: &Index,
    column: usize,
    pretty: bool,
) -> Option<String> {
    let keys = index.columns.iter().map(|key| key_name(table, key, pretty));
    keys.chain(index.include.iter().map(|id| quote_ident(column_name(table, *id))))
        .nth(column.checked_sub(1)?)
}

/// The text of an expression key, as `pg_index` shows it.
pub(super) fn index_key_text(table: &Table, key: &KeyColumn) -> Option<String> {
    key.expression.as_ref().map(|expression| expression_text(table, &expression.sql, false))
}

/// The condition of a partial index, as pg_index has it.
pub(super) fn index_predicate_text(table: &Table, index: &Index) -> Option<String> {
    index.predicate.as_ref().map(|predicate| expression_text(table, &predicate.sql, false))
}

fn foreign_key_definition(context: &CatalogContext, table: &Table, key: &ForeignKey) -> String {
    let names = |table: &Table, columns: &[ColumnId]| {
        let names = columns.iter().map(|column| quote_ident(column_name(table, *column)));
        names.collect::<Vec<_>>().join(", ")
    };
    let Some(parent) = context.database.tables.get(&key.table) else { return String::new() };
    let action = |action| match action {
        ReferentialAction::NoAction => "",
        ReferentialAction::Restrict => "RESTRICT",
        ReferentialAction::Cascade => "CASCADE",
        ReferentialAction::SetNull => "SET NULL",
        ReferentialAction::SetDefault => "SET DEFAULT",
    };
    let mut text = format!(
        "FOREIGN KEY ({}) REFERENCES {}({})",
        names(table, &key.columns),
        context.shown_relation(parent.schema, &parent.name),
        names(parent, &key.referenced)
    );
    if key.match_full {
        text.push_str(" MATCH FULL");
    }
    for (event, action) in [("UPDATE", action(key.on_update)), ("DELETE", action(key.on_delete))] {
        if !action.is_empty() {
            text.push_str(&format!(" ON {event} {action}"));
        }
    }
    if !key.set_columns.is_empty() {
        text.push_str(&format!(" ({})", names(table, &key.set_columns)));
    }
    for (said, words) in [
        (key.deferrable, " DEFERRABLE"),
        (key.deferred, " INITIALLY DEFERRED"),
        (!key.validated, " NOT VALID"),
    ] {
        if said {
            text.push_str(words);
        }
    }
    text
}

/// `pg_get_constraintdef(oid, pretty)`.
pub(super) fn constraint_definition(
    context: &CatalogContext,
    table: &Table,
    constraint: &Constraint,
    pretty: bool,
) -> String {
    let keys = |index| {
        let index = table.indexes.iter().find(|it| it.id == index);
        let names = index.map(|it| it.columns.iter().map(|key| quote_ident(column_name(table, key.column))));
        names.map_or_else(String::new, |names| names.collect::<Vec<_>>().join(", "))
    };
    let deferral = match key_deferral(table, constraint) {
        Deferral::Never => "",
        Deferral::OnRequest => " DEFERRABLE",
        Deferral::Initially => " DEFERRABLE INITIALLY DEFERRED",
    };
    let own = |index| table.indexes.iter().find(|it| it.id == index);
    let included = |index| own(index).map(|it| include_clause(table, it)).unwrap_or_default() + deferral;
    match &constraint.kind {
        ConstraintKind::PrimaryKey { index } => format!("PRIMARY KEY ({}){}", keys(*index), included(*index)),
        ConstraintKind::Unique { index } => {
            let equal = table.indexes.iter().any(|it| it.id == *index && it.nulls_equal);
            format!(
                "UNIQUE{} ({}){}",
                if equal { " NULLS NOT DISTINCT" } else { "" },
                keys(*index),
                included(*index)
            )
        }
        ConstraintKind::Check { sql, not_valid, no_inherit, .. } => {
            let own = if *no_inherit { " NO INHERIT" } else { "" };
            let left = if *not_valid { " NOT VALID" } else { "" };
            format!("CHECK ({}){own}{left}", check_condition(context, table, sql, pretty))
        }
        ConstraintKind::Exclusion { index } => {
            own(*index).map(|it| exclusion_definition(context, table, it, pretty)).unwrap_or_default()
                + deferral
        }
        ConstraintKind::ForeignKey(key) => foreign_key_definition(context, table, key),
    }
}

/// The condition of a check constraint, as `pg_constraint.conbin` shows it.
pub(super) fn check_condition(context: &CatalogContext, table: &Table, sql: &str, pretty: bool) -> String {
    qualified::text_or(context, Some(table), sql, |sql| expression_text(table, sql, pretty))
}

/// When a constraint is checked, if it has an index.
pub(super) fn key_deferral(table: &Table, constraint: &Constraint) -> Deferral {
    let index = constraint.kind.own_index();
    table.indexes.iter().find(|it| Some(it.id) == index).map_or(Deferral::Never, |it| it.deferral)
}
