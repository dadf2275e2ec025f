//! UNION, INTERSECT, EXCEPT and DISTINCT. Each column of a set operation has the common type of its two arms.

use super::windows::lift_windows;
use crate::bind::analyzer::{AnalyzedQuery, Analyzer, Untyped};
use crate::bind::build::{UniqueNames, alias, column, columns, in_place_of, null, project, union};
use crate::bind::context::Binder;
use crate::bind::expressions::declared_domains::common_domain;
use crate::bind::legacy::aligned_by_name;
use crate::bind::operators::choices::meeting;
use crate::bind::types::casts::labelled;
use crate::bind::types::collations::Derivation;
use crate::bind::types::keys;
use datafusion::common::{JoinType, NullEquality, ScalarValue};
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::{
    Aggregate, Distinct, Expr, ExprFunctionExt, Join, JoinConstraint, LogicalPlan,
};
use datafusion::sql::sqlparser::ast::{SetOperator, SetQuantifier};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_functions::{equality_key, group_value, grouping_key};
use quiver_types::{from_datafusion, is_vector_like, literal_type, without_modifier};
use std::sync::Arc;

impl AnalyzedQuery {
    pub(in crate::bind) fn untyped_at(&self, at: usize) -> Option<&Expr> {
        self.untyped.iter().find(|(position, _)| *position == at).map(|(_, value)| value)
    }

    fn is_null_at(&self, at: usize) -> bool {
        matches!(self.untyped_at(at), Some(Expr::Literal(ScalarValue::Null, _)))
    }

    /// The type of a column; `Unknown` if it was left without one.
    pub(in crate::bind) fn type_at(&self, at: usize) -> SqlType {
        let own = SqlType::of_field(self.plan.schema().field(at)).filter(|_| self.untyped_at(at).is_none());
        own.unwrap_or(SqlType::Unknown)
    }

    /// Casts the plan's columns to `types`. `None` leaves a column unchanged, or makes it text if it is untyped.
    pub(in crate::bind) fn typed_as(self, types: &[Option<SqlType>], binder: &Binder) -> Result<LogicalPlan> {
        let typing = binder.typing(self.plan.schema().as_ref());
        let (mut outputs, mut is_changed) = (columns(&self.plan), false);
        for (at, output) in outputs.iter_mut().enumerate() {
            let value = match (self.untyped_at(at), types.get(at).and_then(Option::as_ref)) {
                (Some(value), None) => typing.adapt(value.clone(), &SqlType::Text)?,
                (Some(value), Some(to)) => typing.cast(typing.adapt(value.clone(), to)?, to)?,
                (None, Some(to)) if *to != self.type_at(at) => {
                    match typing.cast(column(&self.plan, at), to)? {
                        cast if is_vector_like(to) => labelled(cast, to),
                        cast => cast,
                    }
                }
                (None, _) => continue,
            };
            (*output, is_changed) = (in_place_of(value, &self.plan, at), true);
        }
        if is_changed { project(self.plan, outputs) } else { Ok(self.plan) }
    }

    /// Gives untyped columns the types of the columns in which they will be stored.
    pub(in crate::bind) fn stored_in(self, columns: &[SqlType], binder: &Binder) -> Result<LogicalPlan> {
        let wanted = |(at, ty): (usize, &SqlType)| {
            self.untyped_at(at).map(|value| match value {
                Expr::Literal(..) => literal_type(ty),
                _ => without_modifier(ty),
            })
        };
        let types: Vec<_> = columns.iter().enumerate().map(wanted).collect();
        self.typed_as(&types, binder)
    }
}

/// The common column types of two arms. Raises 42601 if the arms have different numbers of columns.
pub(super) fn common_types(
    op: SetOperator,
    left: &AnalyzedQuery,
    right: &AnalyzedQuery,
) -> Result<Vec<Option<SqlType>>> {
    if left.names.len() != right.names.len() {
        return Err(Error::new(
            SqlState::SYNTAX_ERROR,
            format!("each {op} query must have the same number of columns"),
        ));
    }
    let construct = op.to_string();
    let common = |at: usize| {
        let types = [left.type_at(at), right.type_at(at)];
        let target = meeting(&types, &construct)?;
        // A NULL fits any length and any dimensions.
        let fits = [left, right].into_iter().zip(&types).all(|(arm, ty)| *ty == target || arm.is_null_at(at));
        Ok(Some(if fits { target } else { without_modifier(&target) }))
    };
    (0..left.names.len()).map(common).collect()
}

/// Whether a set operation keeps equal rows.
pub(super) fn keeps_duplicates(quantifier: SetQuantifier) -> Result<bool> {
    match quantifier {
        SetQuantifier::All => Ok(true),
        SetQuantifier::None | SetQuantifier::Distinct => Ok(false),
        other => Err(Error::unsupported(format!("a set operation {other}"))),
    }
}

impl Analyzer<'_> {
    pub(super) fn set_operation(
        &mut self,
        op: SetOperator,
        quantifier: SetQuantifier,
        left: AnalyzedQuery,
        right: AnalyzedQuery,
        untyped: Untyped,
    ) -> Result<AnalyzedQuery> {
        if op == SetOperator::Minus {
            return Err(Error::new(SqlState::SYNTAX_ERROR, "syntax error at or near \"MINUS\""));
        }
        let (quantifier, [mut left, mut right]) = match (op, quantifier) {
            (SetOperator::Union, SetQuantifier::AllByName) => {
                (SetQuantifier::All, aligned_by_name([left, right])?)
            }
            (SetOperator::Union, SetQuantifier::ByName | SetQuantifier::DistinctByName) => {
                (SetQuantifier::None, aligned_by_name([left, right])?)
            }
            _ => (quantifier, [left, right]),
        };
        // A column that has only NULLs fits the type of any later arm. PostgreSQL makes it text; released versions did not.
        let kept = |at: usize| {
            let stand_in = self.binder.stand_in([left.untyped_at(at)?, right.untyped_at(at)?].into_iter());
            Some((at, stand_in.or_else(|| (left.is_null_at(at) && right.is_null_at(at)).then(null))?))
        };
        let untyped: Vec<_> =
            (0..left.names.len()).filter(|_| untyped == Untyped::Kept).filter_map(kept).collect();
        let values = left.untyped.iter_mut().chain(&mut right.untyped);
        values.filter(|(at, _)| untyped.iter().any(|it| it.0 == *at)).for_each(|(_, value)| *value = null());
        let (types, names) = (common_types(op, &left, &right)?, left.names.clone());
        let is_compared = op != SetOperator::Union || !keeps_duplicates(quantifier)?;
        let collation = |at: usize| -> Result<Derivation> {
            let both = left.collation_at(at).clone().merge(right.collation_at(at).clone(), self.is_stored)?;
            if is_compared {
                both.check_conflict()?;
            }
            Ok(both.seen_from_outside())
        };
        let collations = (0..names.len()).map(collation).collect::<Result<_>>()?;
        let domains = (0..left.domains.len())
            .map(|at| common_domain([left.domain_at(at), right.domain_at(at)]))
            .collect();
        let (left, right) = (left.typed_as(&types, self.binder)?, right.typed_as(&types, self.binder)?);
        let plan = match (op, keeps_duplicates(quantifier)?) {
            (SetOperator::Union, true) => union(vec![left, right])?,
            (SetOperator::Union, false) => distinct(union(vec![left, right])?, self.binder)?,
            (_, is_all) => {
                let kind = if op == SetOperator::Intersect { JoinType::LeftSemi } else { JoinType::LeftAnti };
                let (left, right) = match is_all {
                    true => (numbered(left, self.binder)?, numbered(right, self.binder)?),
                    false => (distinct(left, self.binder)?, right),
                };
                let (left, right) =
                    (alias(left, self.qualifier("left"))?, alias(right, self.qualifier("right"))?);
                let outputs = columns(&left)[..names.len()].to_vec();
                let keys_of = |plan: &LogicalPlan| row_keys(plan, equality_key, self.binder);
                let on = keys_of(&left)?.into_iter().zip(keys_of(&right)?).collect();
                let (left, right, nulls) = (Arc::new(left), Arc::new(right), NullEquality::NullEqualsNull);
                let join = Join::try_new(left, right, on, None, kind, JoinConstraint::On, nulls, false);
                let join = LogicalPlan::Join(join.map_err(from_datafusion)?);
                if is_all { project(join, outputs)? } else { join }
            }
        };
        Ok(AnalyzedQuery { plan, names, untyped, collations, domains })
    }
}

fn check_equality(plan: &LogicalPlan) -> Result<()> {
    plan.schema()
        .fields()
        .iter()
        .filter_map(|field| SqlType::of_field(field))
        .try_for_each(|ty| keys::check_equality(&ty))
}

/// The rows of a plan, each with its number among the rows that equal it. No two of these are equal.
fn numbered(input: LogicalPlan, binder: &Binder) -> Result<LogicalPlan> {
    check_equality(&input)?;
    let typing = binder.typing(input.schema().as_ref());
    let partitions =
        row_keys(&input, equality_key, binder)?.into_iter().map(|key| keys::with_one_zero(key, &typing));
    let number =
        row_number().partition_by(partitions.collect::<Result<_>>()?).build().map_err(from_datafusion)?;
    let mut outputs = columns(&input);
    outputs.push(number.alias(UniqueNames::beside(&input).claim("occurrence")));
    project(lift_windows(input, &mut outputs)?, outputs)
}

/// Removes duplicate rows from a plan.
pub(super) fn distinct(input: LogicalPlan, binder: &Binder) -> Result<LogicalPlan> {
    check_equality(&input)?;
    let input = Arc::new(input);
    let (keys, outputs) = (row_keys(&input, grouping_key, binder)?, columns(&input));
    if keys == outputs {
        return Ok(LogicalPlan::Distinct(Distinct::All(input)));
    }
    // A column that is grouped by a key shows the first value of each group.
    let (mut names, mut groups, mut values) = (UniqueNames::beside(&input), Vec::new(), Vec::new());
    for (at, (key, output)) in keys.into_iter().zip(&outputs).enumerate() {
        if key == *output {
            groups.push(key);
        } else {
            groups.push(key.alias(names.claim("group key")));
            values.push(in_place_of(group_value().call(vec![output.clone()]), &input, at));
        }
    }
    project(
        LogicalPlan::Aggregate(Aggregate::try_new(input, groups, values).map_err(from_datafusion)?),
        outputs,
    )
}

/// The expressions by which the rows of a plan are compared, one for each column.
fn row_keys(plan: &LogicalPlan, key_of: keys::KeyOf, binder: &Binder) -> Result<Vec<Expr>> {
    let typing = binder.typing(plan.schema().as_ref());
    let key = |(at, column): (usize, Expr)| match SqlType::of_field(plan.schema().field(at)) {
        Some(ty) => Ok(keys::of_group(&column, &ty, key_of, &typing)?.unwrap_or(column)),
        None => Ok(column),
    };
    columns(plan).into_iter().enumerate().map(key).collect()
}
