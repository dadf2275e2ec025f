//! Brings several values to a common type, as CASE, COALESCE, VALUES and UNION require. If the chosen value is known in advance,
//! it replaces the whole expression and keeps its own length.

use crate::bind::build::{boxed, contains};
use crate::bind::functions::vectors::alike;
use crate::bind::types::casts::{labelled, literal, relabelled};
use crate::bind::types::dimensions::{differ_in_dimensions, is_multi};
use crate::bind::types::typing::Typing;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::Case;
use datafusion::logical_expr::{Expr, ExprSchemable, lit};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_functions::{one_zero, vector_key};
use quiver_parser::{is_lost_in_choice, needs_label};
use quiver_types::catalog::{Reach, can_coerce, common};
use quiver_types::oids::{type_of_oid, type_oid};
use quiver_types::{
    from_datafusion, is_float, is_number, is_vector_like, rounds_by_modifier, without_modifier,
};

impl Typing<'_> {
    /// Brings several expressions to a common type, as CASE, COALESCE, VALUES and UNION do. The error 42804 names `construct`.
    pub(crate) fn unify(&self, exprs: Vec<Expr>, construct: &str) -> Result<Vec<Expr>> {
        let exprs = exprs.into_iter().map(|expr| self.settle(expr)).collect::<Vec<_>>();
        let types = self.all_of(&exprs)?;
        let mut target = meeting(&types, construct)?;
        if is_multi(&target) {
            let to = if types.iter().all(|ty| *ty == target) { target } else { without_modifier(&target) };
            return exprs.into_iter().map(|expr| self.cast(expr, &to)).collect();
        }
        // The common type of strings of different lengths has no length limit.
        let strings = |ty: &SqlType| matches!(ty, SqlType::Varchar(_) | SqlType::Bpchar(_));
        let null = |expr: &Expr| matches!(expr, Expr::Literal(ScalarValue::Null, _));
        let may_be_null = construct == "COALESCE";
        let one_length =
            exprs.iter().zip(&types).all(|(expr, ty)| *ty == target || (may_be_null && null(expr)));
        if strings(&target) && !one_length {
            target = without_modifier(&target);
        }
        // The common type of different numerics is the one in which each value keeps its scale.
        if rounds_by_modifier(&target)
            && !exprs.iter().zip(&types).all(|(expr, ty)| *ty == target || null(expr))
        {
            target = without_modifier(&target);
        }
        let typed = exprs
            .into_iter()
            .map(|expr| {
                let ty = self.of(&expr)?;
                if ty == SqlType::Unknown {
                    let as_it_is = rounds_by_modifier(&target) || (strings(&target) && null(&expr));
                    let to = if as_it_is { target.clone() } else { without_modifier(&target) };
                    return self.adapt(expr, &to);
                }
                let has_any_size =
                    (strings(&target) || rounds_by_modifier(&target)) && without_modifier(&target) == target;
                let open = has_any_size && ty != target;
                match open || without_modifier(&ty) != without_modifier(&target) {
                    true => self.cast(expr, &without_modifier(&target)),
                    false => Ok(expr),
                }
            })
            .collect::<Result<Vec<_>>>()?;
        if is_vector_like(&target) { alike(typed, self) } else { Ok(typed) }
    }
}

/// The common type of these types, with the modifier of its first occurrence.
pub(in crate::bind) fn meeting(types: &[SqlType], construct: &str) -> Result<SqlType> {
    let oids: Vec<u32> = types.iter().map(type_oid).collect();
    let named = |oid: u32| types[oids.iter().position(|it| *it == oid).unwrap_or(0)].clone();
    let target = common(&oids).map_err(|(a, b)| {
        let (a, b) = (without_modifier(&named(a)), without_modifier(&named(b)));
        Error::new(SqlState::DATATYPE_MISMATCH, format!("{construct} types {a} and {b} cannot be matched"))
    })?;
    for (ty, oid) in types.iter().zip(&oids) {
        if !can_coerce(*oid, target, Reach::Implicit) {
            let (from, to) = (without_modifier(ty), without_modifier(&named(target)));
            return Err(Error::new(
                SqlState::CANNOT_COERCE,
                format!("{construct} could not convert type {from} to {to}"),
            ));
        }
    }
    if differ_in_dimensions(types)
        && let Some(multi) = named(target).with_any_dimensions()
    {
        return Ok(multi);
    }
    // An anonymous row takes the composite type of the others.
    let composite = types.iter().position(|ty| quiver_catalog::row_within(ty).is_some());
    Ok(match composite.or(oids.iter().position(|oid| *oid == target)) {
        Some(at) => types[at].clone(),
        None => type_of_oid(target).unwrap_or(SqlType::Text),
    })
}

pub(in crate::bind) fn is_null(expr: &Expr) -> bool {
    matches!(expr, Expr::Literal(value, _) if value.is_null())
}

/// Returns a value that is always chosen. If the conversion to the common type changed only its length, the original is used.
pub(in crate::bind) fn chosen(own: Expr, met: Expr, typing: &Typing<'_>) -> Result<Expr> {
    let same = without_modifier(&typing.of(&own)?) == without_modifier(&typing.of(&met)?);
    Ok(if same { own } else { met })
}

/// A branch of a CASE.
struct Branch {
    when: Expr,
    then: Expr,
    /// The result before it was brought to the type of all.
    own: Expr,
}

/// Removes the branches that are never taken. If the first remaining branch is always taken, it is returned alone as `Err`.
fn reachable(branches: Vec<Branch>) -> std::result::Result<Vec<Branch>, Box<Branch>> {
    let never = |when: &Expr| match when {
        Expr::Literal(ScalarValue::Boolean(value), _) => !value.unwrap_or(false),
        when => is_null(when),
    };
    let mut kept: Vec<Branch> = branches.into_iter().filter(|branch| !never(&branch.when)).collect();
    match kept.first() {
        Some(Branch { when: Expr::Literal(ScalarValue::Boolean(Some(true)), _), .. }) => {
            Err(Box::new(kept.swap_remove(0)))
        }
        _ => Ok(kept),
    }
}

/// Brings the arguments of COALESCE to a common type. Also returns the result, if it is a known constant.
pub(in crate::bind) fn coalesced(args: Vec<Expr>, typing: &Typing<'_>) -> Result<(Vec<Expr>, Option<Expr>)> {
    let first = args.iter().position(|arg| !is_null(arg));
    let own = first.map(|at| typing.settle(args[at].clone()));
    let args = alike_arrays(typing.unify(args, "COALESCE")?, typing)?;
    let met = first.and_then(|at| args.get(at)).filter(|met| matches!(met, Expr::Literal(..))).cloned();
    let constant = own.zip(met).map(|(own, met)| chosen(own, met, typing)).transpose()?;
    Ok((args, constant))
}

pub(in crate::bind) fn case(case: Case, typing: &Typing<'_>) -> Result<Expr> {
    let Case { expr, mut when_then_expr, else_expr } = case;
    let expr = match expr {
        Some(operand) => compared_operand(*operand, &mut when_then_expr, typing)?.map(boxed),
        None => None,
    };
    let mut whens = Vec::with_capacity(when_then_expr.len());
    let mut results = Vec::with_capacity(when_then_expr.len() + 1);
    for (when, then) in when_then_expr {
        let when = match expr {
            Some(_) => *when,
            // A NULL condition is not true, which DataFusion overlooks in nested expressions.
            None => match typing.adapt(*when, &SqlType::Bool)? {
                when @ (Expr::Case(_) | Expr::ScalarFunction(_)) => Expr::IsTrue(boxed(when)),
                when => when,
            },
        };
        whens.push(when);
        results.push(*then);
    }
    // The ELSE result comes first when the common type is chosen.
    let has_else = else_expr.is_some();
    results.splice(..0, else_expr.map(|result| *result));
    let mut own = results.iter().map(|it| typing.settle(it.clone())).collect::<Vec<_>>();
    let mut results = alike_arrays(typing.unify(results, "CASE")?, typing)?;
    let first_type = results.first().map(|result| typing.of(result)).transpose()?;
    let otherwise = if has_else { Some((own.remove(0), results.remove(0))) } else { None };
    let branches = whens.into_iter().zip(results).zip(own);
    let mut branches: Vec<Branch> = branches.map(|((when, then), own)| Branch { when, then, own }).collect();
    if expr.is_none() {
        let first = branches.first().map(|branch| branch.then.clone());
        branches = match (reachable(branches), &otherwise) {
            (Err(branch), _) => return chosen(branch.own, branch.then, typing),
            (Ok(branches), Some((own, met))) if branches.is_empty() => {
                return chosen(own.clone(), met.clone(), typing);
            }
            (Ok(branches), None) if branches.is_empty() => {
                let ty = first.map_or(Ok(SqlType::Text), |then| typing.of(&then))?;
                return typing.adapt(Expr::Literal(ScalarValue::Null, None), &ty);
            }
            (Ok(branches), _) => branches,
        };
    }
    // DataFusion evaluates the conditions of a searched CASE during planning, to find out whether its result can be NULL. It does
    // not evaluate those of `CASE true WHEN …`.
    let is_volatile = branches.iter().any(|it| quiver_exec::varies_in_statement(&it.when))
        && branches.iter().all(|it| matches!(typing.of(&it.when), Ok(SqlType::Bool)));
    let expr = expr.or_else(|| is_volatile.then(|| boxed(lit(true))));
    let when_then_expr = branches.into_iter().map(|it| (boxed(it.when), boxed(it.then))).collect();
    let else_expr = otherwise.map(|(_, met)| boxed(met));
    let case = Expr::Case(Case { expr, when_then_expr, else_expr });
    if first_type == Some(SqlType::Char) {
        return Ok(labelled(case, &SqlType::Char));
    }
    let ty = typing.of(&case)?;
    Ok(if is_lost_in_choice(&ty) { labelled(case, &ty) } else { case })
}

/// Gives the numbers that a simple CASE compares one type. Otherwise each branch would need a copy of the operand, with a cast of
/// its own.
fn with_type_of_numbers(
    operand: Expr,
    branches: &mut [(Box<Expr>, Box<Expr>)],
    typing: &Typing<'_>,
) -> Result<Expr> {
    let values = std::iter::once(&operand).chain(branches.iter().map(|(when, _)| &**when));
    let types = values.map(|value| typing.of(value)).collect::<Result<Vec<_>>>()?;
    if !is_number(&types[0])
        || !types.iter().all(|ty| is_number(ty) || *ty == SqlType::Unknown)
        || types.iter().all(|ty| *ty == types[0])
    {
        return Ok(operand);
    }
    let common = match (types.iter().any(is_float), types.iter().any(|ty| matches!(ty, SqlType::Numeric(_))))
    {
        (true, _) if is_float(&types[0]) => SqlType::Float8,
        // The other branches would lose digits.
        (true, _) => return Ok(operand),
        (false, true) => SqlType::Numeric(None),
        (false, false) => SqlType::Int8,
    };
    for (when, _) in branches {
        **when = typing.cast(typing.adapt(std::mem::take(when), &types[0])?, &common)?;
    }
    typing.cast(operand, &common)
}

/// Makes the operand of a simple CASE comparable with the value of each branch, and returns it. Returns `None` if the branches
/// had to become comparisons of their own.
fn compared_operand(
    operand: Expr,
    branches: &mut [(Box<Expr>, Box<Expr>)],
    typing: &Typing<'_>,
) -> Result<Option<Expr>> {
    let mut forms = Vec::with_capacity(branches.len());
    let operand =
        if operand.is_volatile() { with_type_of_numbers(operand, branches, typing)? } else { operand };
    for (when, _) in branches.iter_mut() {
        let (mut form, mut value, ..) = typing.pair(operand.clone(), std::mem::take(when), "=")?;
        // DataFusion looks floats up by their bits, and zero has two bit patterns.
        match typing.of(&form)? {
            SqlType::Float4 | SqlType::Float8 => {
                [form, value] = [form, value].map(|it| Expr::ScalarFunction(one_zero(it)));
            }
            SqlType::Vector(_) | SqlType::Halfvec(_) => {
                [form, value] = [form, value].map(|it| vector_key().call(vec![it]));
            }
            _ => {}
        }
        **when = value;
        forms.push(form);
    }
    // DataFusion looks constant branches up in a table that does not support fixed-size keys.
    let has_fixed_size = !operand.is_volatile() && typing.of(&operand)? == SqlType::Uuid;
    if !has_fixed_size && forms.iter().all(|form| *form == forms[0]) {
        return Ok(forms.pop());
    }
    for ((when, _), form) in branches.iter_mut().zip(forms) {
        **when = form.eq(std::mem::take(when));
    }
    Ok(None)
}

/// Gives arrays the same Arrow type when only some of them have labelled items.
fn alike_arrays(exprs: Vec<Expr>, typing: &Typing<'_>) -> Result<Vec<Expr>> {
    let types = exprs.iter().map(|expr| typing.of(expr)).collect::<Result<Vec<_>>>()?;
    let Some(array) = types.iter().find(|ty| matches!(ty, SqlType::Array(_)) && needs_label(ty)) else {
        return Ok(exprs);
    };
    let is_null = |expr: &Expr| matches!(expr, Expr::Literal(value, _) if value.is_null());
    let arrow_type = |expr: &Expr| {
        let field = expr.to_field(typing.schema).map(|(_, field)| field).map_err(from_datafusion)?;
        Ok(field.data_type().clone())
    };
    let found = exprs.iter().filter(|expr| !is_null(expr)).map(arrow_type).collect::<Result<Vec<_>>>()?;
    let one = found.first().filter(|first| found.iter().all(|ty| ty == *first));
    let label = |(expr, ty): (Expr, &SqlType)| -> Result<Expr> {
        match one {
            Some(one) if is_null(&expr) => {
                Ok(literal(ScalarValue::try_from(one).map_err(from_datafusion)?, array))
            }
            None if ty == array => Ok(relabelled(expr, array, typing.style)),
            _ => Ok(expr),
        }
    };
    exprs.into_iter().zip(&types).map(label).collect()
}

/// Raises 0A000 for a set-returning function in a construct that evaluates only some of its operands.
pub(in crate::bind) fn refuse_sets(operand: &Expr, construct: &str) -> Result<()> {
    if !contains(operand, |part| matches!(part, Expr::Unnest(_))) {
        return Ok(());
    }
    let message = format!("set-returning functions are not allowed in {construct}");
    Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message)
        .with_hint("You might be able to move the set-returning function into a LATERAL FROM item."))
}
