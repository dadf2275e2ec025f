//! Prints stored expressions and queries as PostgreSQL does: casts as `(e)::type`, constants with their types, operators by their
//! names, and everything in parentheses. Unrecognised constructs are printed as they were written.

mod aliases;
mod call_forms;
mod conversions;
mod queries;
mod query_forms;
mod relations;
mod table_functions;

pub(crate) use queries::{body_text, policy_text, trigger_text, view_text};

use crate::context::names::quote_ident;
use crate::live_columns;
use datafusion::sql::sqlparser::ast::{
    ArrayElemTypeDef, BinaryOperator, CastKind, DataType, Expr, UnaryOperator, Value,
};
use quiver_base::SqlType;
use quiver_catalog::Table;
use quiver_parser::{folded, is_always_built_in, is_type_of_postgresql, parse_expression, sql_type};
use quiver_types::catalog::{Choice, chosen_operator};
use quiver_types::oids::{type_of_oid, type_oid};
use quiver_types::{is_text, is_vector_like, without_modifier};

/// The text of an expression over a row of the table.
pub(crate) fn expression_text(table: &Table, sql: &str, pretty: bool) -> String {
    Printer { table: Some(table), value: None, scope: None, pretty }.text(sql)
}

/// The text of a check of a domain over the type `base`.
pub(crate) fn condition_of_value(sql: &str, base: &SqlType, pretty: bool) -> String {
    Printer { table: None, value: Some(base), scope: None, pretty }.text(sql)
}

/// The text of a column's default, which reads no row.
pub(crate) fn default_text(sql: &str) -> String {
    Printer { table: None, value: None, scope: None, pretty: false }.text(sql)
}

/// How tightly a printed expression binds, which decides whether it needs parentheses as an operand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shape {
    /// A name, a constant, a call.
    Simple,
    /// `a = b`.
    Operator,
    /// `a + b` and `a - b`.
    Sum,
    /// `a * b`, `a / b` and `a % b`.
    Product,
    /// `a AND b`, `NOT a`, `a IS NULL`.
    Boolean,
    /// `a = ANY (…)`.
    Any,
}

struct Printed {
    text: String,
    /// The type of the expression, if it is known.
    ty: Option<SqlType>,
    shape: Shape,
    constant: bool,
}

struct Printer<'a> {
    /// The table whose columns an expression may read.
    table: Option<&'a Table>,
    /// The type of VALUE in a domain's check.
    value: Option<&'a SqlType>,
    /// The query to which the expression belongs.
    scope: Option<&'a queries::Scope<'a>>,
    pretty: bool,
}

fn is_all(pattern: &Expr) -> bool {
    matches!(pattern, Expr::Function(call) if call.name.to_string().eq_ignore_ascii_case("all"))
}

fn simple(text: String, ty: Option<SqlType>) -> Printed {
    Printed { text, ty, shape: Shape::Simple, constant: false }
}

impl Printer<'_> {
    fn text(&self, sql: &str) -> String {
        // The catalog stores only text that parses.
        parse_expression(sql).map_or_else(|_| sql.to_owned(), |expr| self.print(&expr).text)
    }

    fn print(&self, expr: &Expr) -> Printed {
        match expr {
            Expr::Nested(inner) => self.print(inner),
            Expr::Identifier(word)
                if word.quote_style.is_none()
                    && matches!(
                        folded(word).as_str(),
                        "current_role" | "current_schema" | "current_catalog"
                    ) =>
            {
                simple(word.value.to_uppercase(), None)
            }
            _ if let Some(printed) = self.query_form(expr) => printed,
            Expr::InSubquery { .. } | Expr::Exists { .. } => self.boolean(quiver_parser::text_of(expr)),
            Expr::Identifier(name) => self.column(&folded(name)),
            Expr::CompoundIdentifier(parts) => self.column(&parts.last().map(folded).unwrap_or_default()),
            Expr::Value(value) => constant(&value.value),
            Expr::Cast { kind: CastKind::Cast | CastKind::DoubleColon, expr, data_type, .. } => {
                self.cast(expr, data_type)
            }
            Expr::Function(call) => self.call(call),
            Expr::Array(array) => self.array(&array.elem, None),
            Expr::BinaryOp { left, op, right } => self.binary(left, op, right),
            Expr::UnaryOp { op: UnaryOperator::Not, expr } => {
                let inner = self.print(expr);
                let text = if inner.shape == Shape::Operator { inner.text } else { self.operand(&inner) };
                self.boolean(format!("NOT {text}"))
            }
            Expr::UnaryOp { op: UnaryOperator::Minus, expr } => match self.print(expr) {
                inner if inner.constant && inner.text.starts_with(|first: char| first.is_ascii_digit()) => {
                    Printed { text: format!("'-{}'::{}", inner.text, shown(&inner.ty)), ..inner }
                }
                inner => {
                    self.wrapped(format!("- {}", self.operand(&inner)), inner.ty.clone(), Shape::Operator)
                }
            },
            Expr::IsNull(inner) => self.test(inner, "IS NULL"),
            Expr::IsNotNull(inner) => self.test(inner, "IS NOT NULL"),
            Expr::IsTrue(inner) => self.test(inner, "IS TRUE"),
            Expr::IsNotTrue(inner) => self.test(inner, "IS NOT TRUE"),
            Expr::IsFalse(inner) => self.test(inner, "IS FALSE"),
            Expr::IsNotFalse(inner) => self.test(inner, "IS NOT FALSE"),
            // The parser reads `ALL (…)` as a function call.
            Expr::Like { pattern, .. } | Expr::ILike { pattern, .. } if is_all(pattern) => {
                self.as_written(expr)
            }
            Expr::Like { negated, expr, pattern, escape_char: None, any: false } => {
                self.operator(expr, if *negated { "!~~" } else { "~~" }, pattern)
            }
            Expr::ILike { negated, expr, pattern, escape_char: None, any: false } => {
                self.operator(expr, if *negated { "!~~*" } else { "~~*" }, pattern)
            }
            Expr::Between { expr, negated, low, high } => self.between(expr, *negated, low, high),
            Expr::InList { expr: left, list, negated } => {
                self.in_list(left, list, *negated, list.len() > 1).unwrap_or_else(|| self.as_written(expr))
            }
            Expr::AnyOp { left, compare_op: BinaryOperator::Eq, right, .. } => array_of(right)
                .and_then(|list| self.in_list(left, list, false, false))
                .unwrap_or_else(|| self.as_written(expr)),
            Expr::IsDistinctFrom(left, right) => self.operator(left, "IS DISTINCT FROM", right),
            Expr::IsNotDistinctFrom(..)
            | Expr::IsNormalized { .. }
            | Expr::IsUnknown(_)
            | Expr::IsNotUnknown(_)
            | Expr::AnyOp { .. }
            | Expr::AllOp { .. }
            | Expr::Like { .. }
            | Expr::ILike { .. }
            | Expr::SimilarTo { .. }
            | Expr::UnaryOp { .. }
            | Expr::AtTimeZone { .. } => self.as_written(expr),
            Expr::Collate { expr, collation } => {
                let inner = self.print(expr);
                self.wrapped(
                    format!("{} COLLATE {collation}", self.operand(&inner)),
                    inner.ty,
                    Shape::Operator,
                )
            }
            other => simple(quiver_parser::text_of(other), None),
        }
    }

    /// An operator whose operands are printed as they were written. It needs parentheses inside another, like any operator.
    fn as_written(&self, expr: &Expr) -> Printed {
        self.wrapped(quiver_parser::text_of(expr), None, Shape::Operator)
    }

    fn column(&self, name: &str) -> Printed {
        if let Some(ty) = self.value.filter(|_| name == "value") {
            return simple("VALUE".to_owned(), Some(ty.clone()));
        }
        let columns = self.table.map(live_columns).unwrap_or_default();
        let column = columns.into_iter().find(|column| column.name == name);
        simple(quote_ident(name), column.map(|column| column.ty.clone()))
    }

    /// Wraps a text in parentheses, unless `pretty` is set.
    fn wrapped(&self, text: String, ty: Option<SqlType>, shape: Shape) -> Printed {
        let text = if self.pretty { text } else { format!("({text})") };
        Printed { text, ty, shape, constant: false }
    }

    fn boolean(&self, text: String) -> Printed {
        self.wrapped(text, Some(SqlType::Bool), Shape::Boolean)
    }

    /// An operand of an operator.
    fn operand(&self, inner: &Printed) -> String {
        match inner.shape {
            Shape::Simple => inner.text.clone(),
            _ if self.pretty => format!("({})", inner.text),
            _ => inner.text.clone(),
        }
    }

    /// An operand of AND, OR and NOT, which bind looser than every operator.
    fn conjunct(&self, inner: &Printed) -> String {
        match inner.shape {
            Shape::Any => self.operand(inner),
            _ => inner.text.clone(),
        }
    }

    /// The printed name of a type, and the type if it is built in.
    fn type_name(&self, data_type: &DataType) -> (String, Option<SqlType>) {
        // A user's type may have the name of a built-in one, but the types of the extension `vector` have a schema too.
        let ty = sql_type(data_type).ok().filter(|ty| is_always_built_in(data_type) || is_vector_like(ty));
        let name = match (&ty, data_type) {
            // The bare names would mean one bit and one character.
            (Some(SqlType::Bit(None)), _) => "\"bit\"".to_owned(),
            (Some(SqlType::Bpchar(None)), _) => "bpchar".to_owned(),
            // A query has only the schemas that the session needs.
            (_, DataType::Custom(name, _)) if self.scope.is_some() && name.0.len() > 1 => {
                data_type.to_string()
            }
            (None, _) if self.scope.is_some() => data_type.to_string(),
            (Some(ty), _) => ty.to_string(),
            // A user-defined type.
            (None, DataType::Custom(..) | DataType::Array(_)) => type_text(data_type),
            (None, _) => data_type.to_string().to_lowercase(),
        };
        (name, ty)
    }

    fn cast(&self, inner: &Expr, data_type: &DataType) -> Printed {
        let (name, ty) = self.type_name(data_type);
        if let Expr::Value(value) = inner
            && let Some(text) = untyped(&value.value)
        {
            return Printed { text: format!("{text}::{name}"), ty, shape: Shape::Simple, constant: true };
        }
        if let (Expr::Array(array), Some(SqlType::Array(item))) = (inner, &ty)
            && array.elem.iter().all(|it| self.is_known_scalar(it))
        {
            return self.array(&array.elem, Some(item));
        }
        let inner = self.print(inner);
        simple(self.cast_text(&inner, &name), ty)
    }

    fn is_known_scalar(&self, item: &Expr) -> bool {
        // The items of nested arrays are not printed twice, which would take exponential time.
        matches!(item, Expr::Value(_))
            || matches!(item, Expr::Identifier(_) | Expr::CompoundIdentifier(_))
                && self.print(item).ty.is_some_and(|ty| !ty.is_array())
    }

    /// Prints `ARRAY[…]`. Each item has the item type of the cast around the array, or else the common type of the items.
    fn array(&self, items: &[Expr], item_type: Option<&SqlType>) -> Printed {
        let items: Vec<Printed> = items.iter().map(|item| self.print(item)).collect();
        let known = || items.iter().filter_map(|item| item.ty.as_ref()).filter(|ty| **ty != SqlType::Unknown);
        let met = known().find(|ty| matches!(ty, SqlType::Numeric(_))).or_else(|| known().next());
        let widens = |ty: &SqlType| {
            Some(ty) == met
                || met == Some(&SqlType::Numeric(None))
                    && matches!(ty, SqlType::Int2 | SqlType::Int4 | SqlType::Int8)
        };
        let is_uncertain =
            !known().all(widens) || items.iter().any(|item| item.ty.is_none() && item.text != "NULL");
        if item_type.is_none() && is_uncertain {
            let items: Vec<String> = items.into_iter().map(|item| item.text).collect();
            return simple(format!("ARRAY[{}]", items.join(", ")), None);
        }
        let ty = item_type.cloned().or(met.map(without_modifier)).unwrap_or(SqlType::Text);
        let item = |item: &Printed| match &item.ty {
            _ if item.text == "NULL" || item.ty == Some(SqlType::Unknown) => format!("{}::{ty}", item.text),
            Some(own) if *own != ty && without_modifier(own) != ty && !matches!(own, SqlType::Array(_)) => {
                self.cast_text(item, &ty.to_string())
            }
            _ => item.text.clone(),
        };
        let text = match items.is_empty() {
            true => format!("ARRAY[]::{ty}[]"),
            false => format!("ARRAY[{}]", items.iter().map(item).collect::<Vec<_>>().join(", ")),
        };
        simple(text, Some(SqlType::Array(Box::new(ty))))
    }

    fn cast_text(&self, inner: &Printed, ty: &str) -> String {
        match (self.pretty, inner.shape) {
            (true, Shape::Simple) => format!("{}::{ty}", inner.text),
            _ => format!("({})::{ty}", inner.text),
        }
    }

    fn binary(&self, left: &Expr, op: &BinaryOperator, right: &Expr) -> Printed {
        match op {
            BinaryOperator::And | BinaryOperator::Or => {
                let mut parts = Vec::new();
                self.flatten(left, op, &mut parts);
                parts.push(self.part(right));
                let word = if *op == BinaryOperator::And { " AND " } else { " OR " };
                self.boolean(parts.join(word))
            }
            _ if quiver_parser::JsonTest::of(op, right).is_some() => self.wrapped(
                format!("{} {op} {right}", self.operand(&self.print(left))),
                Some(SqlType::Bool),
                Shape::Operator,
            ),
            _ if quiver_parser::JsonSuffix::of(op, right).is_some() => {
                simple(format!("{} {op} {right}", self.print(left).text), None)
            }
            BinaryOperator::NotEq => self.operator(left, "<>", right),
            other => self.operator(left, &other.to_string(), right),
        }
    }

    /// `a AND b AND c` is one list; `a AND (b AND c)` is not.
    fn flatten(&self, expr: &Expr, op: &BinaryOperator, parts: &mut Vec<String>) {
        match expr {
            Expr::Nested(inner) => self.flatten(inner, op, parts),
            Expr::BinaryOp { left, op: own, right } if own == op => {
                self.flatten(left, op, parts);
                parts.push(self.part(right));
            }
            other => parts.push(self.part(other)),
        }
    }

    /// One part of such a list. AND binds tighter than OR without parentheses.
    fn part(&self, expr: &Expr) -> String {
        let printed = self.print(expr);
        let mut inner = expr;
        while let Expr::Nested(nested) = inner {
            inner = nested;
        }
        match inner {
            Expr::BinaryOp { op: BinaryOperator::Or, .. } | Expr::Between { negated: true, .. } => {
                self.operand(&printed)
            }
            _ => self.conjunct(&printed),
        }
    }

    fn operator(&self, left: &Expr, op: &str, right: &Expr) -> Printed {
        let operands = [self.print(left), self.print(right)];
        let shape = match op {
            "+" | "-" => Shape::Sum,
            "*" | "/" | "%" => Shape::Product,
            _ => Shape::Operator,
        };
        let symbol = if op == "IS DISTINCT FROM" { "=" } else { op };
        let (parameters, result) = resolved(&operands, |oids| chosen_operator(symbol, oids));
        let is_comparison = matches!(op, "=" | "<>" | "<" | "<=" | ">" | ">=" | "IS DISTINCT FROM");
        let side = |at: usize| match (&operands[at], &operands[1 - at]) {
            (own, _) if let Some(cast) = self.implicit_cast(own, parameters[at].as_ref()) => cast,
            (own, other) if own.ty != Some(SqlType::Unknown) => {
                let binds_first = (own.shape, shape) == (Shape::Product, Shape::Sum)
                    || at == 0 && own.shape == shape && shape != Shape::Operator;
                self.side(own, other, binds_first)
            }
            (own, Printed { ty: Some(ty), .. })
                if is_comparison && !matches!(ty, SqlType::Varchar(_))
                    || matches!(ty, SqlType::Vector(_) | SqlType::Halfvec(_) | SqlType::Sparsevec(_)) =>
            {
                typed(own, Some(ty), self.pretty)
            }
            (own, _) => typed(own, parameters[at].as_ref(), self.pretty),
        };
        let result = if is_comparison { Some(SqlType::Bool) } else { result };
        self.wrapped(format!("{} {op} {}", side(0), side(1)), result, shape)
    }

    /// Prints one operand of an operator, with the implicit cast that the other operand causes.
    fn side(&self, own: &Printed, other: &Printed, binds_first: bool) -> String {
        let own_type = own.ty.as_ref();
        if own.constant {
            return typed(own, other.ty.as_ref(), self.pretty);
        }
        match own_type {
            // varchar uses the operators of text.
            Some(SqlType::Varchar(_)) => self.cast_text(own, "text"),
            Some(SqlType::Int2 | SqlType::Int4 | SqlType::Int8)
                if matches!(other.ty, Some(SqlType::Numeric(_))) =>
            {
                self.cast_text(own, "numeric")
            }
            _ if binds_first => own.text.clone(),
            _ => self.operand(own),
        }
    }

    fn test(&self, inner: &Expr, test: &str) -> Printed {
        let inner = self.print(inner);
        self.boolean(format!("{} {test}", self.operand(&inner)))
    }

    fn between(&self, expr: &Expr, negated: bool, low: &Expr, high: &Expr) -> Printed {
        let (first, second, word) = if negated { ("<", ">", " OR ") } else { (">=", "<=", " AND ") };
        let parts = [self.operator(expr, first, low).text, self.operator(expr, second, high).text];
        self.boolean(parts.join(word))
    }

    /// A list as an array. Without the type of the left side, its strings would become `text`. With `takes_type`, as in an IN
    /// with several items, its numbers get that type too.
    fn in_list(&self, expr: &Expr, list: &[Expr], negated: bool, takes_type: bool) -> Option<Printed> {
        let left = self.print(expr);
        if list.is_empty() || matches!(left.ty, None | Some(SqlType::Array(_) | SqlType::Record(_))) {
            return None;
        }
        let is_exact = |ty: &SqlType| matches!(ty, SqlType::Int4 | SqlType::Int8 | SqlType::Numeric(_));
        let item = |item: &Expr| {
            let printed = self.print(item);
            match (&left.ty, printed.constant) {
                (Some(SqlType::Varchar(_)), true) => {
                    typed(&printed, Some(&SqlType::Varchar(None)), self.pretty)
                }
                (Some(SqlType::Float4), true) if takes_type && printed.ty.as_ref().is_some_and(is_exact) => {
                    self.cast_text(&printed, "real")
                }
                (ty, _) => typed(&printed, ty.as_ref(), self.pretty),
            }
        };
        let items: Vec<String> = list.iter().map(item).collect();
        let (op, word) = if negated { ("<>", "ALL") } else { ("=", "ANY") };
        let (side, array) = match left.ty {
            Some(SqlType::Varchar(_)) => {
                (self.cast_text(&left, "text"), format!("(ARRAY[{}])::text[]", items.join(", ")))
            }
            _ => (self.operand(&left), format!("ARRAY[{}]", items.join(", "))),
        };
        Some(self.wrapped(format!("{side} {op} {word} ({array})"), Some(SqlType::Bool), Shape::Any))
    }
}

/// The types of the parameters and of the result of the built-in function or operator that takes these operands. They stay
/// unknown where the choice is not certain.
fn resolved(
    operands: &[Printed],
    choose: impl FnOnce(&[u32]) -> Option<Choice>,
) -> (Vec<Option<SqlType>>, Option<SqlType>) {
    // The extension citext has overloads that the built-in catalog does not list.
    let oid = |it: &Printed| it.ty.as_ref().filter(|ty| **ty != SqlType::Citext).map(type_oid);
    let known = |oid: u32| type_of_oid(oid).filter(|ty| *ty != SqlType::Unknown);
    match operands.iter().map(oid).collect::<Option<Vec<u32>>>().and_then(|oids| choose(&oids)) {
        Some(Choice::One(chosen)) => (chosen.args.into_iter().map(known).collect(), known(chosen.result)),
        _ => (vec![None; operands.len()], None),
    }
}

/// The type of some values, if all that are not strings have the same.
fn only_type(values: &[Printed]) -> Option<SqlType> {
    let typed = values.iter().filter(|it| it.ty != Some(SqlType::Unknown) && it.text != "NULL");
    let mut types = typed.map(|it| it.ty.as_ref().map(without_modifier));
    let first = types.next().unwrap_or(Some(SqlType::Text))?;
    types.all(|ty| ty.as_ref() == Some(&first)).then_some(first)
}

/// The items of `ARRAY[…]`, which may be cast to an array of texts.
fn array_of(expr: &Expr) -> Option<&[Expr]> {
    match expr {
        Expr::Array(array) => Some(&array.elem),
        Expr::Nested(inner) => array_of(inner),
        Expr::Cast { expr, data_type, .. } if sql_type(data_type).is_ok_and(|ty| is_text(ty.leaf())) => {
            array_of(expr)
        }
        _ => None,
    }
}

fn shown(ty: &Option<SqlType>) -> String {
    ty.as_ref().map_or_else(|| "integer".to_owned(), ToString::to_string)
}

fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// A type's name, without a schema that is always searched.
fn type_text(ty: &DataType) -> String {
    match ty {
        DataType::Array(ArrayElemTypeDef::SquareBracket(item, _)) => format!("{}[]", type_text(item)),
        DataType::Custom(name, _) => {
            let parts: Vec<String> = name.0.iter().filter_map(|part| part.as_ident()).map(folded).collect();
            match parts.as_slice() {
                [schema, name] if schema == "public" && !is_type_of_postgresql(name) => quote_ident(name),
                parts => parts.iter().map(|part| quote_ident(part)).collect::<Vec<_>>().join("."),
            }
        }
        ty => ty.to_string().to_lowercase(),
    }
}

/// A string or NULL, which has the type that it is cast to.
fn untyped(value: &Value) -> Option<String> {
    match value {
        Value::SingleQuotedString(text) => Some(quoted(text)),
        Value::Null => Some("NULL".to_owned()),
        _ => None,
    }
}

fn constant(value: &Value) -> Printed {
    let (text, ty) = match value {
        Value::SingleQuotedByteStringLiteral(bits) => {
            (format!("{}::\"bit\"", quoted(bits)), Some(SqlType::Bit(None)))
        }
        Value::SingleQuotedString(text) => (quoted(text), Some(SqlType::Unknown)),
        Value::Number(text, _) if text.contains(['.', 'e', 'E']) => {
            (text.clone(), Some(SqlType::Numeric(None)))
        }
        Value::Number(text, _) if text.parse::<i32>().is_err() && text.parse::<i64>().is_ok() => {
            (format!("'{text}'::bigint"), Some(SqlType::Int8))
        }
        Value::Number(text, _) if text.parse::<i32>().is_err() => {
            (text.clone(), Some(SqlType::Numeric(None)))
        }
        Value::Number(text, _) => (text.clone(), Some(SqlType::Int4)),
        Value::Boolean(value) => (value.to_string(), Some(SqlType::Bool)),
        other => (other.to_string(), None),
    };
    Printed { text, ty, shape: Shape::Simple, constant: true }
}

/// A constant with its type, or with the one that its neighbour gives it.
fn typed(printed: &Printed, neighbour: Option<&SqlType>, pretty: bool) -> String {
    if !printed.constant {
        return printed.text.clone();
    }
    match (&printed.ty, neighbour) {
        // A string without a cast is read back with the type that it had. One with a guessed cast may not be.
        (_, None) => printed.text.clone(),
        (_, Some(ty)) if matches!(ty.leaf(), SqlType::Record(_)) => printed.text.clone(),
        (Some(SqlType::Unknown), Some(SqlType::Char)) => format!("{}::\"char\"", printed.text),
        (Some(SqlType::Unknown), Some(SqlType::Name)) => format!("{}::name", printed.text),
        (Some(SqlType::Unknown), Some(SqlType::Bit(_))) => format!("{}::\"bit\"", printed.text),
        (Some(SqlType::Unknown), Some(ty)) if !is_text(ty) && *ty != SqlType::Unknown => {
            format!("{}::{}", printed.text, without_modifier(ty))
        }
        (Some(SqlType::Unknown), Some(SqlType::Varchar(None))) => {
            format!("{}::character varying", printed.text)
        }
        (Some(SqlType::Unknown), Some(SqlType::Bpchar(_))) => format!("{}::bpchar", printed.text),
        (Some(SqlType::Unknown), _) => format!("{}::text", printed.text),
        (Some(SqlType::Int4 | SqlType::Numeric(_)), Some(ty @ (SqlType::Float4 | SqlType::Float8))) => {
            let ty = if *ty == SqlType::Float4 { SqlType::Float8 } else { ty.clone() };
            number_cast(&printed.text, &ty.to_string(), pretty)
        }
        (Some(SqlType::Int4), Some(SqlType::Numeric(_))) => number_cast(&printed.text, "numeric", pretty),
        _ => printed.text.clone(),
    }
}

fn number_cast(number: &str, ty: &str, pretty: bool) -> String {
    if pretty { format!("{number}::{ty}") } else { format!("({number})::{ty}") }
}
