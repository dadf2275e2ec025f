//! Finds the extension to which a type, function or operator in stored SQL belongs.
//!
//! Extensions share some names with pg_catalog, such as `avg` and `%`. The analyser is not available here, so the type of an
//! operand is taken from columns, casts and calls. Where that fails, PostgreSQL refuses the dumped statement with 42883.

use crate::context::fixed_rows::rows_with;
use datafusion::sql::sqlparser::ast::{
    Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, ObjectName,
};
use quiver_base::SqlType;
use quiver_catalog::Database;
use quiver_parser::{column_name, folded, sql_type};
use quiver_types::catalog::{PG_CATALOG, fixed};
use quiver_types::is_text;

/// The kind of an operand's type. Of two operands, the greater kind decides.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Operand {
    Other,
    Citext,
    Text,
    Tsquery,
    Vector,
    Hstore,
}

impl Operand {
    /// The kinds for which extensions have operators.
    pub(crate) const OF_EXTENSIONS: [Operand; 4] =
        [Operand::Citext, Operand::Text, Operand::Vector, Operand::Hstore];

    pub(crate) fn of(expr: &Expr, column: &dyn Fn(&str) -> Option<SqlType>) -> Operand {
        let of_type = |ty: Option<SqlType>| match ty {
            Some(SqlType::Vector(_) | SqlType::Halfvec(_) | SqlType::Sparsevec(_)) => Operand::Vector,
            Some(SqlType::Citext) => Operand::Citext,
            Some(SqlType::Hstore) => Operand::Hstore,
            Some(SqlType::Tsquery) => Operand::Tsquery,
            Some(ty) if is_text(&ty) => Operand::Text,
            _ => Operand::Other,
        };
        match expr {
            Expr::Nested(inner) => Operand::of(inner, column),
            Expr::Identifier(_) | Expr::CompoundIdentifier(_) => of_type(column(&column_name(expr))),
            Expr::Cast { data_type, .. } => match data_type.to_string().to_lowercase().rsplit('.').next() {
                Some("citext") => Operand::Citext,
                Some("hstore") => Operand::Hstore,
                _ => of_type(sql_type(data_type).ok()),
            },
            Expr::BinaryOp { left, op, right }
                if matches!(op.to_string().as_str(), "+" | "-" | "*" | "||" | "&&") =>
            {
                match Operand::of(left, column).max(Operand::of(right, column)) {
                    Operand::Citext => Operand::Text,
                    other => other,
                }
            }
            Expr::Function(call) => match (column_name(expr).as_str(), &call.args) {
                ("hstore" | "delete" | "slice", _) => Operand::Hstore,
                ("l2_normalize" | "subvector", _) => Operand::Vector,
                ("lower" | "upper" | "unaccent", _) => Operand::Text,
                (name, _) if name.ends_with("to_tsquery") => Operand::Tsquery,
                ("avg" | "sum" | "coalesce", FunctionArguments::List(list)) => match list.args.first() {
                    Some(FunctionArg::Unnamed(FunctionArgExpr::Expr(first))) => Operand::of(first, column),
                    _ => Operand::Other,
                },
                _ => Operand::Other,
            },
            _ => Operand::Other,
        }
    }
}

pub(crate) fn of_type(name: &str) -> Option<&'static str> {
    match name {
        "vector" | "halfvec" | "sparsevec" => Some("vector"),
        "citext" => Some("citext"),
        "hstore" => Some("hstore"),
        _ => None,
    }
}

/// The functions of pg_catalog that the extension `citext` has too.
const CITEXT_FUNCTIONS: [&str; 11] = [
    "min",
    "max",
    "regexp_match",
    "regexp_matches",
    "regexp_replace",
    "regexp_split_to_array",
    "regexp_split_to_table",
    "replace",
    "split_part",
    "strpos",
    "translate",
];

/// The last part of a name that is a function of `citext`, qualified by that extension's schema.
pub fn citext_function<'n>(database: &Database, name: &'n ObjectName) -> Option<&'n Ident> {
    let [qualifier, function] = name.0.as_slice() else { return None };
    let (qualifier, function) = (qualifier.as_ident()?, function.as_ident()?);
    let home = database.schemas.get(database.extensions.get("citext")?)?;
    (home.name == folded(qualifier) && CITEXT_FUNCTIONS.contains(&folded(function).as_str()))
        .then_some(function)
}

/// As [`of_function`], for a name that is written with a schema, and therefore is not one of pg_catalog.
pub(crate) fn of_qualified_function(name: &str, first: Operand) -> Option<&'static str> {
    match name {
        "avg" | "sum" => Some("vector"),
        _ if first == Operand::Other && CITEXT_FUNCTIONS.contains(&name) => Some("citext"),
        _ => of_function(name, first)
            .filter(|it| *it != "vector" || quiver_functions::extension_function(name).is_some()),
    }
}

pub(crate) fn of_function(name: &str, first: Operand) -> Option<&'static str> {
    match name {
        "avg" | "sum" => (first == Operand::Vector).then_some("vector"),
        "similarity" | "word_similarity" | "strict_word_similarity" | "show_trgm" => Some("pg_trgm"),
        _ if CITEXT_FUNCTIONS.contains(&name) => (first == Operand::Citext).then_some("citext"),
        "unaccent" => Some("unaccent"),
        "pg_prewarm" => Some("pg_prewarm"),
        "each" | "skeys" | "svals" | "populate_record" => Some("hstore"),
        _ if !quiver_functions::hstore_signatures(name).is_empty() => Some("hstore"),
        _ if quiver_functions::fuzzystrmatch::has_function(name) => Some("fuzzystrmatch"),
        _ if quiver_functions::pgcrypto::has_function(name) => Some("pgcrypto"),
        _ if quiver_functions::uuid_ossp::function(name).is_some() => Some("uuid-ossp"),
        _ => {
            let row = rows_with("pg_proc", "proname", name).next()?;
            let schema = fixed().tables.get("pg_proc")?.value(row, "pronamespace")?;
            (schema.parse() != Ok(PG_CATALOG)).then_some("vector")
        }
    }
}

pub(crate) fn of_operator(symbol: &str, operands: impl Fn() -> Operand) -> Option<&'static str> {
    let hstore_has = matches!(symbol, "=" | "<>") || !quiver_functions::hstore_signatures(symbol).is_empty();
    match symbol {
        "#=" => Some("hstore"),
        _ if hstore_has && operands() == Operand::Hstore => Some("hstore"),
        "<=>" | "<#>" | "<+>" | "<~>" | "<%>" => Some("vector"),
        "<%" | "%>" | "<<%" | "%>>" | "<<->" | "<->>" | "<<<->" | "<->>>" => Some("pg_trgm"),
        "<->" => match operands() {
            Operand::Citext | Operand::Text => Some("pg_trgm"),
            Operand::Tsquery => None,
            Operand::Vector | Operand::Hstore | Operand::Other => Some("vector"),
        },
        "%" => (operands() == Operand::Text).then_some("pg_trgm"),
        "=" | "<>" | "<" | "<=" | ">" | ">=" | "~" | "!~" | "~~" | "!~~" => match operands() {
            Operand::Vector => Some("vector"),
            Operand::Citext => Some("citext"),
            _ => None,
        },
        "+" | "-" | "*" | "||" => (operands() == Operand::Vector).then_some("vector"),
        _ => None,
    }
}
