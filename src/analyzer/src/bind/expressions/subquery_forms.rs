//! The forms in which the engine takes subqueries. It joins IN and EXISTS where they are conditions on the rows of a filter;
//! anywhere else IN is a comparison with an array, and EXISTS a count.

use crate::bind::build::{
    UniqueNames, boxed, call, column, contains, filter, has_subquery, native, project, subquery,
};
use crate::bind::names::columns::seen_from_within;
use crate::bind::operators::comparison::is_moment;
use crate::bind::operators::numeric_comparison;
use crate::bind::operators::quantified::is_one_of;
use crate::bind::types::casts::{cast_expr, is_untold, labelled};
use crate::bind::types::dimensions::differ_in_dimensions;
use crate::bind::types::typing::{Typing, comparable, no_operator, operand_type, wider};
use arrow::datatypes::DataType;
use datafusion::common::ExprSchema;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::functions_aggregate::expr_fn::count;
use datafusion::logical_expr::expr::{Exists, InSubquery};
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{Aggregate, Expr, Limit, LogicalPlan, Operator, lit};
use quiver_base::{Error, Result, SqlType};
use quiver_exec::{is_correlated, is_volatile};
use quiver_functions::{
    Neighbour, Quantifier, array_agg, array_of_nothing, compare_array, equality_key, first_instant, one_zero,
    typed_as,
};
use quiver_types::{
    CastContext, from_datafusion, is_float, is_number, is_text, rounds_by_modifier, to_datafusion,
    without_modifier,
};
use std::sync::Arc;

/// The value of a scalar subquery. It is NULL if there is no row, even if the column is not nullable.
pub(super) fn value(plan: LogicalPlan) -> Expr {
    let field = plan.schema().field(0).clone();
    // The optimiser may find that a computed or joined column is never NULL.
    let computes = |node: &LogicalPlan| match node {
        LogicalPlan::Projection(list) => Ok(list.expr.iter().any(|it| it.try_as_col().is_none())),
        other => Ok(other.inputs().len() > 1 || matches!(other, LogicalPlan::Values(_))),
    };
    let may_lack = !is_one_row(&plan) && (!field.is_nullable() || plan.exists(computes).unwrap_or(true));
    let value = Expr::ScalarSubquery(subquery(plan));
    let Some(ty) = SqlType::of_field(&field).filter(|ty| *ty != SqlType::Unknown) else { return value };
    let has_labelled_items = matches!(field.data_type(), DataType::List(item) if !item.metadata().is_empty());
    // DataFusion keeps only the Arrow type of the value, without labels.
    let is_lost = has_labelled_items || SqlType::from_arrow(field.data_type()).as_ref() != Some(&ty);
    let value = if is_lost || is_untold(&ty) { call(typed_as(&ty), vec![value]) } else { value };
    if may_lack { labelled(value, &ty) } else { value }
}

/// Whether a query always returns one row: an aggregate without GROUP BY and without HAVING.
fn is_one_row(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(projection) => is_one_row(&projection.input),
        LogicalPlan::SubqueryAlias(alias) => is_one_row(&alias.input),
        LogicalPlan::Sort(sort) => sort.fetch.is_none() && is_one_row(&sort.input),
        LogicalPlan::Aggregate(aggregate) => aggregate.group_expr.is_empty(),
        _ => false,
    }
}

/// Builds EXISTS. It is constant over an aggregate that always returns a row.
pub(super) fn existence(plan: LogicalPlan, negated: bool) -> Expr {
    if is_one_row(&plan) { lit(!negated) } else { Expr::Exists(Exists::new(subquery(plan), negated)) }
}

/// `operand IN (plan)`, both sides in the form in which a join can compare them.
pub(super) fn within(operand: Expr, plan: LogicalPlan, negated: bool, typing: &Typing<'_>) -> Result<Expr> {
    if is_one_row(&plan) && is_correlated(&plan) {
        // A join would produce no row where the aggregate has no input.
        let (left, right, ..) = typing.pair(operand, value(plan), "=")?;
        return Ok(native(left, if negated { Operator::NotEq } else { Operator::Eq }, right));
    }
    let ty = SqlType::of_field(plan.schema().field(0)).unwrap_or(SqlType::Text);
    let operand = typing.adapt(operand, &operand_type(&ty))?;
    let own = typing.of(&operand)?;
    if !comparable("=", &own, &ty) {
        let (operand, plan) =
            typing.converted_with_items(&operand, plan, &ty)?.ok_or_else(|| no_operator("=", &own, &ty))?;
        return within(operand, plan, negated, typing);
    }
    let cast =
        |expr, from: &SqlType, to: &SqlType| cast_expr(expr, from, to, CastContext::Explicit, typing.style);
    // Trailing blanks are insignificant in a `char(n)`, and in a varchar that is compared with one.
    let unpadded = |expr, from: &SqlType| match from {
        SqlType::Varchar(_) => {
            cast(cast(expr, from, &SqlType::Bpchar(None))?, &SqlType::Bpchar(None), &SqlType::Text)
        }
        _ => cast(expr, from, &SqlType::Text),
    };
    // Joins treat positive and negative zero as different values.
    let double =
        |expr, from: &SqlType| Ok(Expr::ScalarFunction(one_zero(cast(expr, from, &SqlType::Float8)?)));
    // The engine would convert a date or a timestamp without the session's time zone.
    let instant = |expr, from: &SqlType| {
        let both = without_modifier(&wider(own.clone(), ty.clone()));
        match from {
            SqlType::Date => Ok(call(first_instant(&both, typing.style), vec![expr])),
            _ => cast(expr, &without_modifier(from), &both),
        }
    };
    // In a comparison of numerics, the operand is the anchor, which keeps its form.
    let exact = |expr, from: &SqlType| match *from == own {
        true => Ok(numeric_comparison::anchor(expr, &own, Neighbour::Equal)),
        false => numeric_comparison::neighbour(expr, Neighbour::Equal, &own),
    };
    let differ_in_scale = |of: &SqlType| rounds_by_modifier(of) && own != ty;
    let has_key = |of: &&SqlType| equality_key(&operand, of).is_some() || differ_in_scale(of);
    let with_key = [&own, &ty].into_iter().find(has_key).map(without_modifier);
    // Against another string type, citext compares as text.
    let with_key = with_key.map(|it| if it == SqlType::Citext && own != ty { SqlType::Text } else { it });
    let with_key = [&own, &ty]
        .into_iter()
        .find(|it| matches!(it, SqlType::Timetz(_)) && own != ty)
        .map(without_modifier)
        .or(with_key);
    let multi = own.with_any_dimensions().filter(|_| differ_in_dimensions(&[own.clone(), ty.clone()]));
    let with_key = multi.map(|it| without_modifier(&it)).or(with_key);
    let keyed = |expr: Expr, from: &SqlType| {
        let to = with_key.as_ref().unwrap_or(from);
        let value = cast(expr, from, to)?;
        Ok(equality_key(&value, to).unwrap_or(value))
    };
    let both = [&own, &ty];
    let form: &dyn Fn(Expr, &SqlType) -> Result<Expr> =
        if both.into_iter().all(is_text) && both.iter().any(|ty| matches!(ty, SqlType::Bpchar(_))) {
            &unpadded
        } else if both.into_iter().all(is_number) && both.into_iter().any(is_float) {
            &double
        } else if both.into_iter().all(is_moment) && own != without_modifier(&ty) {
            &instant
        } else if numeric_comparison::applies(&own, &ty) {
            &exact
        } else if with_key.is_some() {
            &keyed
        } else {
            // `as_value` converts the items to the operand's type, so that must hold them all.
            let is_narrower = matches!(
                (&own, &ty),
                (SqlType::Int2, SqlType::Int4) | (SqlType::Int2 | SqlType::Int4, SqlType::Int8)
            );
            let operand = if is_narrower { cast(operand, &own, &ty)? } else { operand };
            // DataFusion finds no output expression in a VALUES list.
            let has_output = plan.head_output_expr().is_ok_and(|output| output.is_some());
            let item = column(&plan, 0);
            let plan = if has_output { plan } else { project(plan, vec![item])? };
            return Ok(Expr::InSubquery(InSubquery::new(boxed(operand), subquery(plan), negated)));
        };
    let item = form(column(&plan, 0), &ty)?.alias(UniqueNames::beside(&plan).claim("compared value"));
    Ok(Expr::InSubquery(InSubquery::new(
        boxed(form(operand, &own)?),
        subquery(project(plan, vec![item])?),
        negated,
    )))
}

/// Rewrites a filter's condition so that joins preserve the meaning of NULL. An IN that is a conjunct stays an IN, or becomes
/// EXISTS if it reads the outer row or tests a constant. IN and EXISTS nested in anything else become values.
pub(in crate::bind) fn in_condition(condition: Expr, schema: &dyn ExprSchema) -> Result<Expr> {
    let conjunct = |part| match part {
        Expr::InSubquery(within) => joined(within, schema),
        Expr::Not(inner) => match *inner {
            Expr::InSubquery(within) => joined(InSubquery { negated: !within.negated, ..within }, schema),
            Expr::Exists(exists) => as_value(Expr::Exists(Exists { negated: !exists.negated, ..exists })),
            other => Ok(!values_within(other)?),
        },
        // An uncorrelated EXISTS becomes a value, which a scan or a search can test.
        test @ Expr::Exists(_) => as_value(test),
        other => values_within(other),
    };
    let parts = split_conjunction_owned(condition).into_iter().map(conjunct).collect::<Result<Vec<_>>>()?;
    Ok(parts.into_iter().reduce(Expr::and).unwrap_or_else(|| lit(true)))
}

fn values_within(expr: Expr) -> Result<Expr> {
    let replaced = expr.transform_up(|expr| match expr {
        Expr::InSubquery(_) | Expr::Exists(_) => as_value(expr).map(Transformed::yes).map_err(to_datafusion),
        other => Ok(Transformed::no(other)),
    });
    Ok(replaced.map_err(from_datafusion)?.data)
}

fn joined(mut within: InSubquery, schema: &dyn ExprSchema) -> Result<Expr> {
    *within.expr = values_within(*within.expr)?;
    // Within EXISTS a volatile operand would be computed for each row of the subquery.
    let stays_outside = within.expr.is_volatile()
        || has_subquery(&within.expr)
        || contains(&within.expr, |part| matches!(part, Expr::AggregateFunction(_)));
    // With any other operand and subquery, the test has one result, for which the first match suffices.
    let may_vary = stays_outside || within.expr.contains_outer() || is_volatile(&within.subquery.subquery);
    // Without a column at its left, the engine has no join for NOT IN, and computes the operand of IN for each pair of rows.
    let is_joined =
        within.expr.any_column_refs() || may_vary && !within.negated && !within.expr.is_volatile();
    if is_joined && !is_correlated(&within.subquery.subquery) {
        return Ok(Expr::InSubquery(within));
    }
    if stays_outside {
        return values_within(Expr::InSubquery(within));
    }
    let plan = Arc::unwrap_or_clone(within.subquery.subquery);
    let equal = seen_from_within(*within.expr, schema)?.eq(column(&plan, 0));
    // A row that is equal or may be: either keeps NOT IN from being true.
    let hit = if within.negated { equal.is_not_false() } else { equal };
    as_value(Expr::Exists(Exists::new(subquery(filter(plan, hit)?), within.negated)))
}

/// A plan that has a row exactly if `plan` has one, without the sorts and the DISTINCT at its top.
fn any_rows(plan: Arc<LogicalPlan>) -> Arc<LogicalPlan> {
    match plan.as_ref() {
        _ if is_volatile(&plan) => plan,
        LogicalPlan::Projection(projection) => any_rows(projection.input.clone()),
        LogicalPlan::Distinct(distinct) => any_rows(distinct.input().clone()),
        LogicalPlan::Sort(sort) if sort.fetch.is_none() => any_rows(sort.input.clone()),
        _ => plan,
    }
}

/// IN as a comparison with an array of the subquery's rows, and EXISTS that reads no outer row as a count.
pub(super) fn as_value(test: Expr) -> Result<Expr> {
    let total = |input: Arc<LogicalPlan>, aggregate: Expr| {
        let plan = Aggregate::try_new(input, Vec::new(), vec![aggregate]).map_err(from_datafusion)?;
        Ok::<_, Error>(Expr::ScalarSubquery(subquery(LogicalPlan::Aggregate(plan))))
    };
    Ok(match test {
        Expr::Exists(Exists { subquery, negated }) if !is_correlated(&subquery.subquery) => {
            let first =
                Limit { skip: None, fetch: Some(boxed(lit(1_i64))), input: any_rows(subquery.subquery) };
            let rows = total(Arc::new(LogicalPlan::Limit(first)), count(lit(1)))?;
            if negated { rows.eq(lit(0_i64)) } else { rows.gt(lit(0_i64)) }
        }
        Expr::InSubquery(InSubquery { expr, subquery, negated }) => {
            let is_nested = subquery.subquery.schema().field(0).data_type().is_nested();
            let items = array_agg().call(vec![column(&subquery.subquery, 0)]);
            let items = call(array_of_nothing(), vec![total(subquery.subquery, items)?]);
            if !is_nested {
                return Ok(is_one_of(*expr, items, negated));
            }
            // Arrays and rows make no set.
            let (operator, quantifier) =
                if negated { ("<>", Quantifier::All) } else { ("=", Quantifier::Any) };
            call(compare_array(operator, quantifier), vec![*expr, items])
        }
        other => other,
    })
}
