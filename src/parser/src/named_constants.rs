//! Finds the string constants in a syntax tree that name relations, types, routines or text search objects. The catalog keeps
//! expressions as text, so these names have to be qualified when they are stored, and rewritten when their objects are renamed.

use crate::folded;
use datafusion::sql::sqlparser::ast::{
    CastKind, DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, ObjectName,
    TypedString, Value, ValueWithSpan, VisitMut, visit_expressions_mut,
};
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use quiver_base::{SqlType, TextSearchKind, split_name};
use std::ops::ControlFlow;

/// Calls `visit` with each name, which it may change, and gives a name without a cast its cast. Returns whether the tree also
/// computes a configuration or a dictionary in some other way.
pub fn visit_text_search_names<T: VisitMut>(
    tree: &mut T,
    mut visit: impl FnMut(TextSearchKind, &mut String),
) -> bool {
    let mut is_computed = false;
    let _ = visit_expressions_mut(tree, |expr| {
        is_computed |= match expr {
            Expr::Function(call) => {
                object_argument(call).is_some_and(|(kind, value)| !cast_name(kind, value))
            }
            Expr::Cast { expr, data_type, .. } => kind_of(data_type).is_some() && string_of(expr).is_none(),
            _ => false,
        };
        ControlFlow::<()>::Continue(())
    });
    let _ = visit_expressions_mut(tree, |expr| {
        if let Some((data_type, name)) = typed_constant(expr)
            && let Some(kind) = kind_of(data_type)
        {
            visit(kind, name);
        }
        ControlFlow::<()>::Continue(())
    });
    is_computed
}

/// Calls `visit` with each constant that is cast to `regclass` or names the sequence of a call. It may change the text.
pub fn visit_relation_constants<T: VisitMut>(tree: &mut T, mut visit: impl FnMut(&mut String)) {
    let _ = visit_expressions_mut(tree, |expr| {
        let constant = match expr {
            Expr::Function(call) => match last_part(&call.name).as_deref() {
                Some("nextval" | "currval" | "setval") => {
                    arguments(call).into_iter().next().and_then(string_of)
                }
                _ => None,
            },
            _ => typed_constant(expr)
                .filter(|(ty, _)| matches!(crate::sql_type(ty), Ok(SqlType::Regclass)))
                .map(|(_, text)| text),
        };
        constant.into_iter().for_each(&mut visit);
        ControlFlow::<()>::Continue(())
    });
}

/// Calls `visit` with the type and the text of each string constant that has a cast. It may change the text.
pub fn visit_typed_constants<T: VisitMut>(tree: &mut T, mut visit: impl FnMut(&DataType, &mut String)) {
    let _ = visit_expressions_mut(tree, |expr| {
        if let Some((data_type, text)) = typed_constant(expr) {
            visit(data_type, text);
        }
        ControlFlow::<()>::Continue(())
    });
}

/// The name in a constant of the type `regtype`, `regproc` or `regprocedure`.
#[derive(Debug)]
pub enum NamedConstant<'a> {
    /// A type.
    Type(&'a mut DataType),
    /// A routine, with the types of its arguments if the constant lists them. Each of these types is also visited by itself,
    /// afterwards.
    Routine(&'a mut ObjectName, Option<&'a [DataType]>),
}

/// Calls `visit` with the names in each such constant, and writes the constant again if it has changed them.
pub fn visit_named_constants<T: VisitMut>(tree: &mut T, mut visit: impl FnMut(NamedConstant<'_>)) {
    let _ = visit_expressions_mut(tree, |expr| {
        if let Some((data_type, text)) = typed_constant(expr) {
            let new = match crate::sql_type(data_type) {
                Ok(SqlType::Regtype) => visit_type(text, &mut visit),
                Ok(SqlType::Regproc | SqlType::Regprocedure) => visit_routine(text, &mut visit),
                _ => None,
            };
            new.into_iter().for_each(|new| *text = new);
        }
        ControlFlow::<()>::Continue(())
    });
}

/// The types of a list that has commas between them.
fn parse_types(text: &str) -> Option<Vec<DataType>> {
    let mut parser = Parser::new(&PostgreSqlDialect {}).try_with_sql(text).ok()?;
    let types = parser.parse_comma_separated0(Parser::parse_data_type, Token::EOF).ok()?;
    (parser.peek_token().token == Token::EOF).then_some(types)
}

/// Returns the new text, if it differs.
fn visit_type(text: &str, visit: &mut impl FnMut(NamedConstant<'_>)) -> Option<String> {
    let [old] = <[DataType; 1]>::try_from(parse_types(text)?).ok()?;
    let mut new = old.clone();
    visit(NamedConstant::Type(&mut new));
    (new != old).then(|| new.to_string())
}

/// Returns the new text, if it differs.
fn visit_routine(text: &str, visit: &mut impl FnMut(NamedConstant<'_>)) -> Option<String> {
    let is_unquoted = |at: &usize| text[..*at].matches('"').count().is_multiple_of(2);
    let (name, arguments) = match text.match_indices('(').map(|(at, _)| at).find(is_unquoted) {
        Some(at) => (&text[..at], Some(parse_types(text[at + 1..].trim_end().strip_suffix(')')?)?)),
        None => (text, None),
    };
    let part = |part: String| {
        let is_plain = part.bytes().all(|it| it.is_ascii_lowercase() || it.is_ascii_digit() || it == b'_');
        if is_plain { Ident::new(part) } else { Ident::with_quote('"', part) }
    };
    let old = (ObjectName::from(split_name(name).ok()?.into_iter().map(part).collect::<Vec<_>>()), arguments);
    let (mut name, mut arguments) = old.clone();
    visit(NamedConstant::Routine(&mut name, arguments.as_deref()));
    arguments.iter_mut().flatten().for_each(|ty| visit(NamedConstant::Type(ty)));
    let list = |types: &Vec<DataType>| types.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    let new = format!("{name}{}", arguments.as_ref().map(|it| format!("({})", list(it))).unwrap_or_default());
    ((name, arguments) != old).then_some(new)
}

fn last_part(name: &ObjectName) -> Option<String> {
    name.0.last()?.as_ident().map(folded)
}

fn kind_of(ty: &DataType) -> Option<TextSearchKind> {
    let DataType::Custom(name, _) = ty else { return None };
    match last_part(name)?.as_str() {
        "regconfig" => Some(TextSearchKind::Configuration),
        "regdictionary" => Some(TextSearchKind::Dictionary),
        _ => None,
    }
}

/// The type and the text of `'text'::type` or `type 'text'`.
fn typed_constant(expr: &mut Expr) -> Option<(&DataType, &mut String)> {
    match expr {
        Expr::Cast { expr, data_type, .. } => Some((data_type, string_of(expr)?)),
        Expr::TypedString(TypedString {
            data_type,
            value: ValueWithSpan { value: Value::SingleQuotedString(text), .. },
            ..
        }) => Some((data_type, text)),
        _ => None,
    }
}

fn string_of(mut expr: &mut Expr) -> Option<&mut String> {
    while let Expr::Nested(inner) = expr {
        expr = inner;
    }
    match expr {
        Expr::Value(ValueWithSpan { value: Value::SingleQuotedString(text), .. }) => Some(text),
        _ => None,
    }
}

fn arguments(call: &mut Function) -> Vec<&mut Expr> {
    let FunctionArguments::List(list) = &mut call.args else { return Vec::new() };
    let positional = list.args.iter_mut().filter_map(|argument| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
        _ => None,
    });
    positional.collect()
}

/// The first argument of a call, if the function takes a configuration or a dictionary there.
fn object_argument(call: &mut Function) -> Option<(TextSearchKind, &mut Expr)> {
    let name = last_part(&call.name)?;
    let mut arguments = arguments(call);
    let kind = match (name.as_str(), arguments.as_mut_slice()) {
        ("ts_lexize" | "unaccent", [_, _]) => TextSearchKind::Dictionary,
        (
            "to_tsvector"
            | "to_tsquery"
            | "plainto_tsquery"
            | "phraseto_tsquery"
            | "websearch_to_tsquery"
            | "ts_debug",
            [_, _],
        )
        | ("json_to_tsvector" | "jsonb_to_tsvector", [_, _, _])
        | ("ts_headline", [_, _, _, _]) => TextSearchKind::Configuration,
        // The other form with three arguments has a document, a query and options.
        ("ts_headline", [first, second, third]) => {
            let has_options = is_query(second) || string_of(third).is_some();
            let begins_with_name = string_of(first).is_some() || is_query(third);
            (!has_options && begins_with_name).then_some(TextSearchKind::Configuration)?
        }
        _ => return None,
    };
    Some((kind, arguments.swap_remove(0)))
}

/// Whether the syntax alone shows that an expression is a `tsquery`.
fn is_query(expr: &Expr) -> bool {
    match expr {
        Expr::Nested(inner) | Expr::UnaryOp { expr: inner, .. } => is_query(inner),
        Expr::BinaryOp { left, right, .. } => is_query(left) || is_query(right),
        Expr::Cast { data_type, .. } => data_type.to_string().to_lowercase().ends_with("tsquery"),
        Expr::Function(call) => last_part(&call.name).is_some_and(|name| name.contains("tsquery")),
        _ => false,
    }
}

/// Casts the string constants that an argument can evaluate to. Returns whether it can evaluate to nothing but names.
fn cast_name(kind: TextSearchKind, expr: &mut Expr) -> bool {
    if string_of(expr).is_some() {
        let name = match kind {
            TextSearchKind::Configuration => "regconfig",
            TextSearchKind::Dictionary => "regdictionary",
        };
        *expr = Expr::Cast {
            kind: CastKind::DoubleColon,
            expr: Box::new(expr.clone()),
            data_type: DataType::Custom(ObjectName::from(vec![Ident::new(name)]), Vec::new()),
            array: false,
            format: None,
        };
        return true;
    }
    let results: Vec<&mut Expr> = match expr {
        Expr::Nested(inner) => vec![&mut **inner],
        // A cast is visited in its own right.
        Expr::Cast { data_type, .. } => return kind_of(data_type).is_some(),
        Expr::Case { conditions, else_result, .. } => {
            conditions.iter_mut().map(|when| &mut when.result).chain(else_result.as_deref_mut()).collect()
        }
        Expr::Function(call) => match last_part(&call.name).as_deref() {
            Some("coalesce") => arguments(call),
            _ => return false,
        },
        _ => return false,
    };
    let are_names: Vec<bool> = results.into_iter().map(|result| cast_name(kind, result)).collect();
    !are_names.contains(&false)
}
