//! Helpers for sqlparser's tree: they build synthetic nodes, and attach the source positions of nodes to errors.

use datafusion::sql::sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentClause, FunctionArgumentList,
    FunctionArguments, GroupByExpr, Ident, ObjectName, Query, Select, SelectFlavor, SelectItem, SetExpr,
    Spanned, TableFactor, TableWithJoins, WildcardAdditionalOptions, helpers,
};
use datafusion::sql::sqlparser::tokenizer::Span;
use quiver_base::Error;

/// The parts of a name.
pub fn idents(name: &ObjectName) -> Vec<Ident> {
    name.0.iter().filter_map(|part| part.as_ident().cloned()).collect()
}

/// Attaches a source position to an error. Synthetic nodes have no position, and leave the error unchanged.
pub fn at_span(error: Error, span: Span) -> Error {
    if span.start.line == 0 { error } else { error.with_place(span.start.line, span.start.column) }
}

/// The error at the place where an expression ends.
pub fn at_end_of(error: Error, expr: &Expr) -> Error {
    let end = expr.span().end;
    at_span(error, Span::new(end, end))
}

/// The error at the place of a name.
pub fn at_name(error: Error, name: &ObjectName) -> Error {
    match name.0.first().and_then(|part| part.as_ident()) {
        Some(ident) => at_span(error, ident.span),
        None => error,
    }
}

/// A relation in FROM, by its name.
pub fn table_factor(name: ObjectName) -> TableFactor {
    TableFactor::Table {
        name,
        alias: None,
        args: None,
        with_hints: Vec::new(),
        version: None,
        with_ordinality: false,
        partitions: Vec::new(),
        json_path: None,
        sample: None,
        index_hints: Vec::new(),
    }
}

/// The call `function(relation.*)`, for which the path `relation.function` can stand.
pub fn row_call(path: &[Ident]) -> Function {
    let (relation, function) = path.split_at(path.len().saturating_sub(1));
    let row = FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(relation.to_vec().into()));
    call_of(function.to_vec().into(), vec![row], Vec::new())
}

/// A plain call.
pub(crate) fn call_of(
    name: ObjectName,
    args: Vec<FunctionArg>,
    clauses: Vec<FunctionArgumentClause>,
) -> Function {
    Function {
        name,
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        args: FunctionArguments::List(FunctionArgumentList { duplicate_treatment: None, args, clauses }),
        filter: None,
        null_treatment: None,
        over: None,
        within_group: Vec::new(),
    }
}

/// `SELECT * FROM …`.
pub fn select_all(from: Vec<TableWithJoins>) -> Select {
    Select {
        projection: vec![SelectItem::Wildcard(WildcardAdditionalOptions::default())],
        from,
        ..bare_select()
    }
}

/// A SELECT with nothing in it.
pub fn bare_select() -> Select {
    Select {
        select_token: helpers::attached_token::AttachedToken::empty(),
        optimizer_hints: Vec::new(),
        distinct: None,
        select_modifiers: None,
        top: None,
        top_before_distinct: false,
        projection: Vec::new(),
        exclude: None,
        into: None,
        from: Vec::new(),
        lateral_views: Vec::new(),
        prewhere: None,
        selection: None,
        connect_by: Vec::new(),
        group_by: GroupByExpr::Expressions(Vec::new(), Vec::new()),
        cluster_by: Vec::new(),
        distribute_by: Vec::new(),
        sort_by: Vec::new(),
        having: None,
        named_window: Vec::new(),
        qualify: None,
        window_before_qualify: false,
        value_table_mode: None,
        flavor: SelectFlavor::Standard,
    }
}

/// A query of one SELECT.
pub fn query_of(select: Select) -> Query {
    Query {
        with: None,
        body: Box::new(SetExpr::Select(Box::new(select))),
        order_by: None,
        limit_clause: None,
        fetch: None,
        locks: Vec::new(),
        for_clause: None,
        settings: None,
        format_clause: None,
        pipe_operators: Vec::new(),
    }
}

/// Whether the name of a call is a keyword of SQL's syntax, such as COALESCE. No user-defined function can take over such a call.
pub fn is_call_syntax(name: &ObjectName) -> bool {
    const WORDS: [&str; 11] = [
        "array",
        "coalesce",
        "current_time",
        "current_timestamp",
        "greatest",
        "grouping",
        "least",
        "localtime",
        "localtimestamp",
        "nullif",
        "row",
    ];
    matches!(&idents(name)[..], [word] if word.quote_style.is_none() && WORDS.contains(&crate::folded(word).as_str()))
}
