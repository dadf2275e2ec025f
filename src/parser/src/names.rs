//! Names of output columns, as PostgreSQL's FigureColname gives them.

use datafusion::sql::sqlparser::ast::{
    AccessExpr, ArrayElemTypeDef, BinaryOperator, DataType, Expr, Function, Ident, ObjectName, Query,
    SelectItem, SetExpr, TrimWhereField,
};
use quiver_base::{Error, Result};

/// The most bytes of a name.
pub const NAME_BYTES_MAX: usize = 63;

/// Truncates a name to the maximum length of an identifier.
pub fn cut(name: &str) -> &str {
    &name[..name.floor_char_boundary(NAME_BYTES_MAX)]
}

/// An identifier as it is looked up: folded unless quoted.
pub fn folded(ident: &Ident) -> String {
    match ident.quote_style {
        Some(_) => ident.value.clone(),
        None => ident.value.to_lowercase(),
    }
}

/// Whether a word is the whole target of an assignment, such as `a[1].b`. The lexer makes no such word.
pub(crate) fn is_path(word: &str, quote_style: Option<char>) -> bool {
    quote_style.is_none() && word.contains(['[', '.'])
}

/// Splits the target of an assignment into its first name and the fields and subscripts after it.
pub fn assigned_path(target: &ObjectName) -> Result<(Ident, Vec<AccessExpr>)> {
    let names = crate::idents(target);
    let whole = match names.as_slice() {
        [word] if is_path(&word.value, word.quote_style) => crate::parse_expression(&word.value)?,
        _ => Expr::CompoundIdentifier(names),
    };
    match whole {
        Expr::CompoundIdentifier(mut names) if !names.is_empty() => Ok((
            names.remove(0),
            names.into_iter().map(|name| AccessExpr::Dot(Expr::Identifier(name))).collect(),
        )),
        Expr::CompoundFieldAccess { ref root, ref access_chain } if let Expr::Identifier(name) = &**root => {
            Ok((name.clone(), access_chain.clone()))
        }
        _ => Err(Error::unsupported(format!("assignment to {target}"))),
    }
}

/// The name that PostgreSQL gives an unnamed output column.
pub fn column_name(expr: &Expr) -> String {
    figure(expr).map_or_else(|| "?column?".to_owned(), |(name, _)| name)
}

/// A name and whether it is a strong one (2) or a type's (1), which CASE and casts replace.
fn figure(expr: &Expr) -> Option<(String, u8)> {
    let strong = |name: &str| Some((name.to_owned(), 2));
    match expr {
        Expr::Identifier(ident) => Some((folded(ident), 2)),
        Expr::CompoundIdentifier(parts) => parts.last().map(|ident| (folded(ident), 2)),
        Expr::Function(function) => function_name(function),
        Expr::Nested(inner) | Expr::Collate { expr: inner, .. } => figure(inner),
        Expr::Cast { expr, data_type, .. } => match figure(expr) {
            Some((name, 2)) => Some((name, 2)),
            _ => Some((type_name(data_type), 1)),
        },
        Expr::TypedString(typed) => Some((type_name(&typed.data_type), 1)),
        Expr::Interval(_) => Some(("interval".to_owned(), 1)),
        Expr::CompoundFieldAccess { root, access_chain } => {
            let field = access_chain.iter().rev().find_map(|step| match step {
                AccessExpr::Dot(Expr::Identifier(field)) => Some((folded(field), 2)),
                _ => None,
            });
            field.or_else(|| figure(root))
        }
        Expr::Case { else_result, .. } => match else_result.as_ref().and_then(|result| figure(result)) {
            Some((name, 2)) => Some((name, 2)),
            _ => Some(("case".to_owned(), 1)),
        },
        Expr::Array(_) => strong("array"),
        Expr::Exists { negated: false, .. } => strong("exists"),
        Expr::Subquery(query) => subquery_name(query),
        Expr::Extract { .. } => strong("extract"),
        Expr::Position { .. } => strong("position"),
        Expr::Substring { shorthand: true, .. } => strong("substr"),
        Expr::Substring { .. } => strong("substring"),
        Expr::BinaryOp { op: BinaryOperator::Overlaps, .. } => strong("overlaps"),
        Expr::Overlay { .. } => strong("overlay"),
        Expr::Trim { trim_where, .. } => strong(match trim_where {
            Some(TrimWhereField::Leading) => "ltrim",
            Some(TrimWhereField::Trailing) => "rtrim",
            _ => "btrim",
        }),
        Expr::AtTimeZone { .. } => strong("timezone"),
        Expr::Tuple(_) => strong("row"),
        Expr::QualifiedWildcard(name, _) => Some((folded(name.0.last()?.as_ident()?), 2)),
        _ => None,
    }
}

fn function_name(function: &Function) -> Option<(String, u8)> {
    let ident = function.name.0.last()?.as_ident()?;
    Some((folded(ident), 2))
}

fn subquery_name(query: &Query) -> Option<(String, u8)> {
    let SetExpr::Select(select) = query.body.as_ref() else { return None };
    match select.projection.first()? {
        SelectItem::UnnamedExpr(expr) => figure(expr),
        SelectItem::ExprWithAlias { alias, .. } => Some((folded(alias), 2)),
        _ => None,
    }
}

/// A type's internal name.
fn type_name(ty: &DataType) -> String {
    if let DataType::Array(ArrayElemTypeDef::SquareBracket(item, _)) = ty {
        return type_name(item);
    }
    if let DataType::Custom(name, _) = ty {
        return name.0.last().and_then(|part| part.as_ident()).map(folded).unwrap_or_default();
    }
    use quiver_base::SqlType;
    let Ok(ty) = super::types::sql_type(ty) else { return "?column?".to_owned() };
    match ty {
        SqlType::Bool => "bool",
        SqlType::Int2 => "int2",
        SqlType::Int4 => "int4",
        SqlType::Int8 => "int8",
        SqlType::Float4 => "float4",
        SqlType::Float8 => "float8",
        SqlType::Numeric(_) => "numeric",
        SqlType::Varchar(_) => "varchar",
        SqlType::Bpchar(_) => "bpchar",
        SqlType::Bit(_) => "bit",
        SqlType::Varbit(_) => "varbit",
        SqlType::Time(_) => "time",
        SqlType::Timetz(_) => "timetz",
        SqlType::Timestamp(_) => "timestamp",
        SqlType::Timestamptz(_) => "timestamptz",
        SqlType::Interval(_) => "interval",
        other => return other.to_string(),
    }
    .to_owned()
}
