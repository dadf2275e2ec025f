//! How stored definitions refer to text search objects. Each object has one spelling there, which does not depend on the search path, so
//! references are compared as strings.

use datafusion::sql::sqlparser::ast::VisitMut;
use quiver_analyzer::context::StatementContext;
use quiver_base::TextSearchKind;
use quiver_base::{ColumnId, Result, SqlType};
use quiver_catalog::{Column, Database, Index, TextSearchCopy};
use quiver_functions::quote_ident;
use quiver_parser::{parse_expression, visit_text_search_names};

/// The option of a bm25 index that names its configuration.
pub(super) const BM25_OPTION: &str = "text_config";

/// The spelling of an object in stored definitions. A built-in one needs no schema, because pg_catalog is always searched first.
pub(in crate::ddl) fn stored_name(database: &Database, kind: TextSearchKind, oid: u32) -> Option<String> {
    let (schema, name) = database.text_search_name(kind, oid)?;
    Some(match database.text_search.get(oid) {
        Some(_) => format!("{}.{}", quote_ident(schema), quote_ident(name)),
        None => quote_ident(name),
    })
}

/// Respells the names in an expression or a query that is about to be stored. A name that matches nothing is left for the binder to report.
pub(in crate::ddl) fn qualify_names<T: VisitMut>(ctx: &StatementContext<'_>, tree: &mut T) {
    let (database, path) = (ctx.txn.database(), ctx.settings.search_path());
    visit_text_search_names(tree, |kind, name| {
        let oid = database.text_search_oid(kind, &path, name).ok();
        if let Some(stored) = oid.and_then(|oid| stored_name(&database, kind, oid)) {
            *name = stored;
        }
    });
}

/// The name of the configuration of a bm25 index.
pub(in crate::ddl) fn bm25_configuration(index: &Index) -> Option<&String> {
    index.text_index()?;
    index.options.iter().find(|(name, _)| name == BM25_OPTION).map(|(_, value)| value)
}

/// The copy of text search objects for a stored index expression that reads some of `columns`. An expression that computes its
/// configuration needs all objects. Fails with 42704 if it names one that does not exist.
pub(in crate::ddl) fn copy_for(
    database: &Database,
    columns: &[Column],
    sql: &str,
    reads: &[ColumnId],
) -> Result<Option<Box<TextSearchCopy>>> {
    let mut oids = Vec::new();
    let is_computed = visit_text_search_names(&mut parse_expression(sql)?, |kind, name| {
        oids.push(database.text_search_oid(kind, &[], name));
    });
    let oids = oids.into_iter().collect::<Result<Vec<u32>>>()?;
    let holds_oids = |column: &Column| matches!(column.ty, SqlType::Regconfig | SqlType::Regdictionary);
    if is_computed || columns.iter().any(|column| reads.contains(&column.id) && holds_oids(column)) {
        return Ok(Some(Box::new(database.text_search_copy(database.text_search.iter().map(|it| it.oid)))));
    }
    Ok(Some(database.text_search_copy(oids)).filter(|copy| !copy.is_empty()).map(Box::new))
}
