//! Forms of queries that PostgreSQL refuses and released versions accept. Programs and stored views may have them.

use super::analyzer::{AnalyzedQuery, Analyzer, Untyped};
use super::build::{UniqueNames, column, null, project};
use super::clause::Clause;
use super::context::Binder;
use super::names::scope::{Item, Match, Reference};
use super::types::typing::{Typing, is_untyped};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast::{self, SetQuantifier};
use quiver_base::numeric::Fixed;
use quiver_base::{Result, SqlState, SqlType};
use quiver_functions::numeric_function;
use quiver_types::{holds_numerics, is_float, is_integer, is_number, is_text, without_modifier};

impl Binder {
    /// Runs `bind`. A subquery's column of bare NULLs or parameters is text; if that fails, its use gives it a type.
    pub fn or_with_untyped_columns<T>(&self, bind: impl Fn(&Binder) -> Result<T>) -> Result<T> {
        let declared = self.params.known();
        let error = match bind(self) {
            Err(error)
                if [SqlState::UNDEFINED_FUNCTION, SqlState::DATATYPE_MISMATCH].contains(&error.state()) =>
            {
                error
            }
            other => return other,
        };
        self.params.reset(declared);
        let mut binder = self.clone();
        binder.keeps_untyped_columns = true;
        // A plan in which a parameter stands for a column serves only to find the parameter's type.
        let bound = bind(&binder)
            .and_then(|bound| if self.params.settle_deferred() { bind(&binder) } else { Ok(bound) });
        bound.map_err(|_| error)
    }

    /// The NULL or parameter that represents a column, if all its values are NULLs or parameters and the column is to stay
    /// untyped.
    pub(super) fn stand_in<'e>(&self, mut values: impl Iterator<Item = &'e Expr> + Clone) -> Option<Expr> {
        let is_open =
            |value: &Expr| is_untyped(value) && !matches!(value, Expr::Literal(ScalarValue::Utf8(_), _));
        let is_kept = self.keeps_untyped_columns && values.clone().all(is_open);
        is_kept
            .then(|| values.find(|value| matches!(value, Expr::Placeholder(_))).cloned().unwrap_or_else(null))
    }
}

impl Analyzer<'_> {
    /// Analyses a query of FROM or WITH.
    pub(super) fn relation_query(&mut self, query: &ast::Query) -> Result<AnalyzedQuery> {
        if !self.binder.keeps_untyped_columns {
            return self.query(query, Untyped::AsText);
        }
        let mut rows = self.query(query, Untyped::Kept)?;
        let is_kept = |(_, value): &mut (usize, Expr)| self.binder.stand_in([&*value].into_iter()).is_some();
        let (untyped, names): (Vec<_>, _) =
            (rows.untyped.extract_if(.., is_kept).collect(), rows.names.clone());
        for (_, value) in &untyped {
            if let Expr::Placeholder(parameter) = value {
                self.binder.params.defer(&parameter.id);
            }
        }
        let (collations, domains) = (std::mem::take(&mut rows.collations), std::mem::take(&mut rows.domains));
        Ok(AnalyzedQuery { plan: rows.typed_as(&[], self.binder)?, names, untyped, collations, domains })
    }

    /// The condition of QUALIFY, which may call window functions and name output columns.
    pub(super) fn qualify(
        &mut self,
        condition: &ast::Expr,
        names: &[String],
        outputs: &[Expr],
    ) -> Result<Expr> {
        let known = self.scope.visible.columns.len();
        for (name, output) in names.iter().zip(outputs) {
            if matches!(self.scope.column(name), Match::None) {
                let output = Reference::Merged(Box::new((name.clone(), output.clone(), None)));
                self.scope.visible.columns.push(Item::One(output));
            }
        }
        let condition = self.expression(condition, Clause::Select)?;
        self.scope.visible.columns.truncate(known);
        self.typing().boolean(condition, "QUALIFY")
    }
}

/// The recursive term of a union, and the union's quantifier without `BY NAME`. A term that has exactly the names of the first
/// term is put in their order. Any other term is matched by position, as in released versions: `n + 1` continues the column `n`.
pub(super) fn recursive_term_by_name(
    quantifier: SetQuantifier,
    names: &[String],
    term: AnalyzedQuery,
) -> Result<(SetQuantifier, AnalyzedQuery)> {
    let plain = match quantifier {
        SetQuantifier::AllByName => SetQuantifier::All,
        SetQuantifier::ByName | SetQuantifier::DistinctByName => SetQuantifier::None,
        other => return Ok((other, term)),
    };
    let is_once_in_term = |name: &String| term.names.iter().filter(|own| *own == name).count() == 1;
    let has_same_names = names.len() == term.names.len()
        && names.iter().all(is_once_in_term)
        && term.names.iter().all(|name| names.contains(name));
    Ok((plain, if has_same_names { with_columns(term, names)? } else { term }))
}

/// Whether a recursive term is cast to the type of the first term, where PostgreSQL demands the same type. A cast that would drop
/// the fraction of every number or the end of a string is not made.
pub(super) fn casts_recursive_term(from: &SqlType, to: &SqlType) -> bool {
    match to {
        _ if is_integer(to) => is_integer(from),
        _ if is_float(to) => is_number(from),
        SqlType::Numeric(_) => is_number(from),
        SqlType::Varchar(None) => is_text(from),
        SqlType::Date | SqlType::Timestamp(_) | SqlType::Timestamptz(_) => {
            matches!(from, SqlType::Timestamp(_) | SqlType::Timestamptz(_))
        }
        SqlType::Interval(_) => matches!(from, SqlType::Interval(_)),
        SqlType::Array(to) => matches!(from, SqlType::Array(from) if casts_recursive_term(from, to)),
        _ => false,
    }
}

/// The arms of `UNION BY NAME`, each with the columns of both in one order. A column that an arm lacks is NULL.
pub(super) fn aligned_by_name(arms: [AnalyzedQuery; 2]) -> Result<[AnalyzedQuery; 2]> {
    let mut names = arms[0].names.clone();
    names.extend(arms[1].names.iter().filter(|name| !arms[0].names.contains(name)).cloned());
    let [left, right] = arms.map(|arm| with_columns(arm, &names));
    Ok([left?, right?])
}

/// An arm with the columns of these names, in their order.
fn with_columns(arm: AnalyzedQuery, names: &[String]) -> Result<AnalyzedQuery> {
    if let Some((_, name)) = arm.names.iter().enumerate().find(|(at, name)| arm.names[..*at].contains(name)) {
        let message = format!("column \"{name}\" specified more than once");
        return Err(quiver_base::Error::new(SqlState::DUPLICATE_COLUMN, message));
    }
    let (mut outputs, mut untyped, mut taken) = (Vec::new(), Vec::new(), UniqueNames::beside(&arm.plan));
    let mut collations = Vec::new();
    for (at, name) in names.iter().enumerate() {
        let own = arm.names.iter().position(|own| own == name);
        collations.push(own.map(|own| arm.collation_at(own).clone()).unwrap_or_default());
        untyped.extend(own.map_or(Some(null()), |own| arm.untyped_at(own).cloned()).map(|value| (at, value)));
        outputs.push(own.map_or_else(|| null().alias(taken.claim(name)), |own| column(&arm.plan, own)));
    }
    Ok(AnalyzedQuery {
        untyped,
        collations,
        ..AnalyzedQuery::new(project(arm.plan, outputs)?, names.to_vec())
    })
}

/// Gives a computed array of `varchar` values the type `varchar[]` if the other operand has that type. As in released versions,
/// such an array is `text[]` elsewhere, and so can also be compared with a `text[]`.
pub(super) fn with_varchar_arrays(left: Expr, right: Expr, typing: &Typing<'_>) -> Result<(Expr, Expr)> {
    let beside = |own: Expr, other: &Expr| {
        let varchars = SqlType::Array(Box::new(SqlType::Varchar(None)));
        match is_made_of_varchars(&own, typing) && without_modifier(&typing.of(other)?) == varchars {
            true => typing.cast(own, &varchars),
            false => Ok(own),
        }
    };
    let left = beside(left, &right)?;
    let right = beside(right, &left)?;
    Ok((left, right))
}

fn is_made_of_varchars(array: &Expr, typing: &Typing<'_>) -> bool {
    let Expr::ScalarFunction(call) = array else { return false };
    let is_varchar = |part: &Expr| {
        is_made_of_varchars(part, typing)
            || typing.of(part).is_ok_and(|ty| matches!(ty.leaf(), SqlType::Varchar(_)))
    };
    matches!(call.name(), "make_array" | "array_append" | "array_concat" | "array_prepend")
        && call.args.iter().any(is_varchar)
}

/// Adapts the arguments of a DataFusion function that would compare numerics by their bytes, or treat NaN as a number.
pub(super) fn numerics_by_value(name: &str, args: Vec<Expr>, typing: &Typing<'_>) -> Result<Vec<Expr>> {
    let trim = match name {
        "isnan" | "nanvl" => None,
        "array_has_all" | "array_has_any" | "array_distinct" | "array_union" | "array_intersect"
        | "array_except" => numeric_function("trim_scales"),
        _ => return Ok(args),
    };
    let by_value = |arg: Expr| match &trim {
        _ if !holds_numerics(&typing.of(&arg)?) => Ok(arg),
        Some(trim) => Ok(trim.call(vec![typing.with_own_scales(arg)?])),
        None => typing.cast(arg, &SqlType::Float8),
    };
    args.into_iter().map(by_value).collect()
}

/// An argument for one of DataFusion's own functions that cannot read the variable-length form of numerics, as the decimal
/// that released versions passed to it.
pub(super) fn as_released_decimal(arg: Expr, typing: &Typing<'_>) -> Result<Expr> {
    match typing.of(&arg)? {
        ty if ty.is_variable_numeric() => typing.cast(arg, &Fixed::RELEASED.into()),
        SqlType::Array(item) if item.is_variable_numeric() => {
            typing.cast(arg, &SqlType::Array(Box::new(Fixed::RELEASED.into())))
        }
        _ => Ok(arg),
    }
}

/// The result of such a function without the zeros that the decimal has added.
pub(super) fn of_released_decimal(result: Expr, typing: &Typing<'_>) -> Result<Expr> {
    match typing.of(&result) {
        Ok(ty) if ty.fixed() == Some(Fixed::RELEASED) => typing.call("trim_scale", vec![result]),
        _ => Ok(result),
    }
}
