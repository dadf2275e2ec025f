//! Determines the SQL type of an expression, and gives types to untyped literals and parameters.

use super::casts::{cast_expr, literal};
use super::collations::Derivation;
use super::params::Params;
use crate::bind::clause::Clause;
use crate::bind::context::Binder;
use datafusion::common::{ExprSchema, ScalarValue};
use datafusion::logical_expr::expr::{Alias, Cast, Placeholder, ScalarFunction};
use datafusion::logical_expr::{Expr, ExprSchemable, Operator};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_functions::fixed_type;
use quiver_parser::{is_lost_in_choice, needs_label};
use quiver_types::catalog::{Choice, chosen_operator};
use quiver_types::decode::value_from_text;
use quiver_types::oids::{shows_name, type_oid};
use quiver_types::{
    CastContext, CastStyle, from_datafusion, is_number, is_oid, is_text, rounds_by_modifier, without_modifier,
};
use std::sync::Arc;

/// Whether an expression is a literal or a parameter that has no type yet.
pub(in crate::bind) fn is_untyped(expr: &Expr) -> bool {
    match expr {
        Expr::Literal(ScalarValue::Null | ScalarValue::Utf8(_), None) => true,
        Expr::Placeholder(placeholder) => placeholder.field.is_none(),
        _ => false,
    }
}

/// Types expressions over one schema.
pub(crate) struct Typing<'a> {
    /// Columns in scope.
    pub schema: &'a dyn ExprSchema,
    /// The statement's parameters.
    pub params: &'a Params,
    /// The settings for converting values to and from text.
    pub style: &'a Arc<CastStyle>,
    /// The binder, which looks up functions.
    pub binder: &'a Binder,
    /// The combined collation of the operands.
    pub collation: &'a Derivation,
    /// Whether the expression is part of a definition that the catalog stores already.
    pub is_stored: bool,
    /// The clause in which the expression appears.
    pub clause: Clause,
}

impl Binder {
    /// Returns the typing rules over the columns of a schema.
    pub(in crate::bind) fn typing<'a>(&'a self, schema: &'a dyn ExprSchema) -> Typing<'a> {
        let collation = &Derivation::Default;
        Typing {
            schema,
            params: &self.params,
            style: &self.style,
            binder: self,
            collation,
            is_stored: false,
            clause: Clause::Select,
        }
    }
}

impl Typing<'_> {
    /// Returns the SQL type, or `Unknown` for untyped strings, NULL and parameters. Time types lose their precision, because
    /// operators and functions take them without it.
    pub(crate) fn of(&self, expr: &Expr) -> Result<SqlType> {
        Ok(self.carried(expr)?.with_precision(None))
    }

    fn carried(&self, expr: &Expr) -> Result<SqlType> {
        match expr {
            Expr::Alias(Alias { expr, .. }) => self.of(expr),
            Expr::Literal(ScalarValue::Utf8(_), None) | Expr::Literal(ScalarValue::Null, _) => {
                Ok(SqlType::Unknown)
            }
            Expr::Placeholder(Placeholder { field: Some(field), .. }) => {
                Ok(SqlType::of_field(field).unwrap_or(SqlType::Unknown))
            }
            Expr::Placeholder(Placeholder { id, field: None }) => {
                Ok(self.params.get(id).unwrap_or(SqlType::Unknown))
            }
            Expr::Not(_)
            | Expr::IsNull(_)
            | Expr::IsNotNull(_)
            | Expr::Like(_)
            | Expr::InList(_)
            | Expr::Between(_)
            | Expr::Exists(_)
            | Expr::InSubquery(_) => Ok(SqlType::Bool),
            Expr::Cast(Cast { field, .. }) => Ok(SqlType::of_field(field).unwrap_or(SqlType::Unknown)),
            // These are fast paths: DataFusion's type inference walks the whole tree and prints it at each level.
            Expr::ScalarFunction(call) => match fixed_type(&call.func) {
                Some(ty) => Ok(ty.clone()),
                None if call.func.name() == "coalesce" => self.of_choice(expr, self.all_of(&call.args)?),
                None if call.func.name() == "make_array" => self.of_items(expr, &call.args),
                None if matches!(call.func.name(), "nullif" | "array_element") => {
                    match self.of_first(call)? {
                        Some(ty) => Ok(ty),
                        None => self.of_field(expr),
                    }
                }
                None => self.of_field(expr),
            },
            Expr::BinaryExpr(binary) => match binary.op {
                Operator::And
                | Operator::Or
                | Operator::Eq
                | Operator::NotEq
                | Operator::Lt
                | Operator::LtEq
                | Operator::Gt
                | Operator::GtEq => Ok(SqlType::Bool),
                Operator::StringConcat => Ok(SqlType::Text),
                _ => self.of_field(expr),
            },
            // DataFusion's CASE does not record the SQL type of its result.
            Expr::Case(case) => {
                let results = case.when_then_expr.iter().map(|(_, then)| then).chain(&case.else_expr);
                let types = results.map(|result| self.of(result)).collect::<Result<Vec<_>>>()?;
                match types.iter().find(|ty| **ty != SqlType::Unknown) {
                    Some(ty) if is_lost_in_choice(ty) => Ok(ty.clone()),
                    _ => self.of_choice(expr, types),
                }
            }
            _ => self.of_field(expr),
        }
    }

    /// The type of a choice among several values. Until they are unified, DataFusion reports the type of the first.
    fn of_choice(&self, expr: &Expr, types: Vec<SqlType>) -> Result<SqlType> {
        let is_untyped = |ty: &SqlType| *ty == SqlType::Unknown;
        let numbers = types.iter().all(|ty| is_number(ty) || is_untyped(ty));
        let differ = types.iter().any(|ty| *ty != types[0]);
        if numbers && differ && !types.iter().all(is_untyped) {
            return Ok(types.into_iter().fold(SqlType::Unknown, wider));
        }
        // An untyped literal takes the type of the other values, although DataFusion gives it a type of its own.
        match types.iter().find(|ty| !is_untyped(ty)) {
            Some(known) if types.iter().any(is_untyped) => Ok(known.clone()),
            // DataFusion does not record these SQL types either.
            Some(known) if is_lost_in_choice(known) && types.iter().all(|ty| ty == known) => {
                Ok(known.clone())
            }
            _ => self.of_field(expr),
        }
    }

    /// The type of a call that returns its first argument or an item of it, if DataFusion does not record that type.
    fn of_first(&self, call: &ScalarFunction) -> Result<Option<SqlType>> {
        let Some(first) = call.args.first() else { return Ok(None) };
        let ty = match (call.func.name(), self.of(first)?) {
            ("nullif", ty) => ty,
            ("array_element", SqlType::Array(item)) => *item,
            _ => return Ok(None),
        };
        Ok(Some(ty).filter(is_lost_in_choice))
    }

    /// The type of an array of these items. DataFusion reports only the Arrow type.
    fn of_items(&self, expr: &Expr, items: &[Expr]) -> Result<SqlType> {
        let types = self.all_of(items)?;
        match types.into_iter().find(|ty| *ty != SqlType::Unknown) {
            Some(ty) if needs_label(&ty) => Ok(SqlType::Array(Box::new(without_modifier(&ty)))),
            _ => self.of_field(expr),
        }
    }

    fn of_field(&self, expr: &Expr) -> Result<SqlType> {
        let (_, field) = expr.to_field(self.schema).map_err(from_datafusion)?;
        SqlType::of_field(&field)
            .ok_or_else(|| Error::internal(format!("no SQL type is carried by {}", field.data_type())))
    }

    /// Gives an untyped operand a type; others stay as they are.
    pub(crate) fn adapt(&self, expr: Expr, to: &SqlType) -> Result<Expr> {
        match expr {
            Expr::Literal(ScalarValue::Utf8(Some(text)), None) => {
                let text = self.binder.note_constant(text, to);
                self.literal(&text, to)
                    .map_err(|error| super::casts::about_literal(error, &text, to, self.style))
            }
            Expr::Literal(ScalarValue::Null | ScalarValue::Utf8(None), None) => {
                Ok(literal(ScalarValue::try_from(&to.arrow_type()).map_err(from_datafusion)?, to))
            }
            Expr::Placeholder(Placeholder { id, field: None }) => {
                self.note_fields(to);
                let ty = self.params.infer(&id, to);
                let field = Arc::new(ty.field(&id, true));
                Ok(Expr::Placeholder(Placeholder::new_with_field(id, Some(field))))
            }
            Expr::Alias(alias) => {
                let inner = self.adapt(*alias.expr, to)?;
                Ok(Expr::Alias(Alias { expr: Box::new(inner), ..alias }))
            }
            other => Ok(other),
        }
    }

    /// A type such as `interval day` reads a literal by its fields, and a parameter as any interval.
    fn note_fields(&self, to: &SqlType) {
        if to.leaf().interval_fields().is_some() {
            self.params.note_difference();
        }
    }

    fn literal(&self, text: &str, to: &SqlType) -> Result<Expr> {
        if is_oid(to) || is_text(to) || shows_name(to) {
            let value = ScalarValue::Utf8(Some(text.to_owned()));
            return cast_expr(
                Expr::Literal(value, None),
                &SqlType::Unknown,
                &without_modifier(to),
                CastContext::Explicit,
                self.style,
            );
        }
        Ok(literal(value_from_text(to, text, &self.literal_style().input)?, to))
    }

    fn literal_style(&self) -> &Arc<CastStyle> {
        self.binder.literal_style.as_ref().unwrap_or(self.style)
    }

    /// Casts to a type as an implicit or explicit cast would.
    pub(crate) fn cast(&self, mut expr: Expr, to: &SqlType) -> Result<Expr> {
        if let Expr::Placeholder(Placeholder { id, field: None }) = &expr {
            self.note_fields(to);
            let had = self.params.get(id);
            let ty = self.params.infer(id, &without_modifier(to));
            let field = Arc::new(ty.field(id, true));
            let expr = Expr::Placeholder(Placeholder::new_with_field(id.clone(), Some(field)));
            if had.is_none() && ty == *to {
                return Ok(expr);
            }
            return cast_expr(expr, &ty, to, CastContext::Explicit, self.style);
        }
        let from = self.of(&expr)?;
        if from == SqlType::Unknown && matches!(&expr, Expr::Literal(ScalarValue::Null, _)) {
            return self.adapt(expr, to);
        }
        // The relation that a text names is looked up at each use, so a definition does not depend on it.
        if *to == SqlType::Regclass
            && is_text(&from)
            && matches!(expr, Expr::Literal(..))
            && self.binder.is_resolving()
        {
            return self.adapt(Expr::Literal(ScalarValue::Null, None), to);
        }
        if let Expr::Literal(ScalarValue::Utf8(Some(text)), None) = &mut expr {
            *text = self.binder.note_constant(std::mem::take(text), to);
        }
        let style = if is_untyped(&expr) { self.literal_style() } else { self.style };
        cast_expr(expr, &from, to, CastContext::Explicit, style)
    }

    /// Numerics, arrays of them and arrays of times, in the type in which each value has its own scale. Other values stay as they
    /// are.
    pub(crate) fn with_own_scales(&self, expr: Expr) -> Result<Expr> {
        match self.of(&expr)? {
            ty if rounds_by_modifier(&ty) => self.cast(expr, &without_modifier(&ty)),
            _ => Ok(expr),
        }
    }

    /// A parameter with the type that another use has given it meanwhile; any other expression as it is.
    pub(crate) fn settle(&self, expr: Expr) -> Expr {
        match expr {
            Expr::Placeholder(Placeholder { id, field: None }) => {
                let field = self.params.get(&id).map(|ty| Arc::new(ty.field(&id, true)));
                Expr::Placeholder(Placeholder::new_with_field(id, field))
            }
            other => other,
        }
    }

    /// The types of several expressions.
    pub(crate) fn all_of(&self, exprs: &[Expr]) -> Result<Vec<SqlType>> {
        exprs.iter().map(|expr| self.of(expr)).collect()
    }

    /// Coerces an operand of `construct` to boolean, or raises 42804.
    pub(crate) fn boolean(&self, expr: Expr, construct: &str) -> Result<Expr> {
        let expr = self.adapt(expr, &SqlType::Bool)?;
        match without_modifier(&self.of(&expr)?) {
            SqlType::Bool => Ok(expr),
            ty => {
                let message = format!("argument of {construct} must be type boolean, not type {ty}");
                Err(Error::new(SqlState::DATATYPE_MISMATCH, message))
            }
        }
    }

    /// Converts `char(n)` to text, which removes the trailing blanks that operators must ignore.
    pub(crate) fn without_padding(&self, expr: Expr, ty: SqlType) -> Result<(Expr, SqlType)> {
        match ty {
            SqlType::Bpchar(_) => Ok((self.cast(expr, &SqlType::Text)?, SqlType::Text)),
            ty => Ok((expr, ty)),
        }
    }

    /// Casts a `citext` to `text`, and returns whether it was one.
    pub(crate) fn case_sensitive(&self, expr: Expr) -> Result<(Expr, bool)> {
        match self.binder.database.extensions.contains_key("citext") && self.of(&expr)? == SqlType::Citext {
            true => Ok((self.cast(expr, &SqlType::Text)?, true)),
            false => Ok((expr, false)),
        }
    }

    /// The operands of a pattern match without `citext`, and whether the match ignores case because of that type.
    pub(crate) fn pattern_operands(&self, value: Expr, pattern: Expr) -> Result<(Expr, Expr, bool)> {
        let ((value, of_value), (pattern, of_pattern)) =
            (self.case_sensitive(value)?, self.case_sensitive(pattern)?);
        let ignores_case = of_value || of_pattern && is_untyped(&value);
        Ok((value, pattern, ignores_case))
    }

    /// Removes the trailing blanks from `char` without a length, so that equal values are identical when rows are compared.
    pub(crate) fn in_one_form(&self, expr: Expr) -> Result<Expr> {
        match self.of(&expr) {
            Ok(ty @ SqlType::Bpchar(None)) => self.cast(self.cast(expr, &SqlType::Text)?, &ty),
            _ => Ok(expr),
        }
    }
}

/// The type that an untyped operand takes when the other operand has type `ty`.
pub(crate) fn operand_type(ty: &SqlType) -> SqlType {
    match ty {
        SqlType::Varchar(_) | SqlType::Char => SqlType::Text,
        SqlType::Cidr => SqlType::Inet,
        other => without_modifier(other),
    }
}

/// The type of the two that holds the other's values.
pub(crate) fn wider(a: SqlType, b: SqlType) -> SqlType {
    let rank = |ty: &SqlType| match ty {
        SqlType::Int2 => 1,
        SqlType::Int4 => 2,
        SqlType::Int8 => 3,
        SqlType::Numeric(_) => 4,
        SqlType::Float4 => 5,
        SqlType::Float8 => 6,
        SqlType::Timestamp(_) => 1,
        SqlType::Timestamptz(_) => 2,
        _ => 0,
    };
    if rank(&b) > rank(&a) { b } else { a }
}

/// A vector value of a column's dimension.
pub fn fixed_size(value: ScalarValue, dim: u16) -> Result<ScalarValue> {
    let array = value.to_array().map_err(from_datafusion)?;
    let found = match &value {
        ScalarValue::List(list) => usize::try_from(list.value_length(0)).unwrap_or(0),
        ScalarValue::FixedSizeList(list) => usize::try_from(list.value_length()).unwrap_or(0),
        _ => usize::from(dim),
    };
    if value.is_null() {
        return ScalarValue::try_from(&SqlType::Vector(Some(dim)).arrow_type()).map_err(from_datafusion);
    }
    if found != usize::from(dim) {
        return Err(Error::new(
            SqlState::DATA_EXCEPTION,
            format!("different vector dimensions {dim} and {found}"),
        ));
    }
    let array = arrow::compute::cast(&array, &SqlType::Vector(Some(dim)).arrow_type())?;
    quiver_types::only_value(&array).map_err(from_datafusion)
}

/// Whether PostgreSQL has such an operator for two types.
pub(in crate::bind) fn comparable(operator: &str, a: &SqlType, b: &SqlType) -> bool {
    let (a, b) = (without_modifier(a), without_modifier(b));
    // Queries on the system catalogs may compare an `int2vector` or an `oidvector` with an array.
    let list = |ty: &SqlType| matches!(ty, SqlType::Int2Vector | SqlType::OidVector);
    if list(&a) || list(&b) {
        return true;
    }
    matches!(chosen_operator(operator, &[type_oid(&a), type_oid(&b)]), None | Some(Choice::One(_)))
}

/// The error 42883 with PostgreSQL's hint, or 0A000 if PostgreSQL has such an operator.
pub(crate) fn no_operator(operator: &str, a: &SqlType, b: &SqlType) -> Error {
    let (a, b) = (without_modifier(a), without_modifier(b));
    if matches!(chosen_operator(operator, &[type_oid(&a), type_oid(&b)]), Some(Choice::One(_))) {
        return Error::unsupported(format!("operator {a} {operator} {b}"));
    }
    Error::new(SqlState::UNDEFINED_FUNCTION, format!("operator does not exist: {a} {operator} {b}")).with_hint(
        "No operator matches the given name and argument types. You might need to add explicit type casts.",
    )
}
