//! Resolves a function call by the types of its analysed arguments, and casts the arguments to the types of the parameters.

use super::{nesting, resolve, text_search, vectors};
use crate::bind::build::{boxed, call, contains, null, subquery_of};
use crate::bind::legacy::{as_released_decimal, numerics_by_value, of_released_decimal, with_varchar_arrays};
use crate::bind::operators::choices;
use crate::bind::types::casts::{labelled, relabelled};
use crate::bind::types::keys;
use crate::bind::types::typing::{Typing, comparable, is_untyped};
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Cast;
use datafusion::logical_expr::expr::{Case, Placeholder, ScalarFunction};
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, ScalarUDF, lit};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_functions::{extreme, has_key, matching_arrays, nullif_by, numeric_function};
use quiver_parser::{is_lost_in_choice, needs_label};
use quiver_types::catalog::is_function;
use quiver_types::{holds_numerics, is_integer, is_number, is_text, is_vector_like, without_modifier};
use std::sync::Arc;

/// Returns the call that a name and its arguments stand for, or `None` if the function is not one of the module's.
type Resolver = fn(&str, &[Expr], &Typing<'_>) -> Result<Option<Expr>>;

/// The modules that resolve their own functions, before the general rules apply.
#[rustfmt::skip]
const RESOLVERS: &[Resolver] = &[
    super::hstore::function,
    super::send::function,
    super::arrays::function,
    super::current_time::function,
    text_search::function,
    super::bm25::function,
    super::snapshots::function,
    super::extensions::function,
    super::trigram::function,
    super::citext::function,
    super::overloads::function,
    super::populate::function,
    super::valid_input::function,
    super::models::function,
    crate::bind::types::collations::function,
];

/// Builds `greatest` or `least` for values that a function compares, by comparing the best value so far with each following one.
fn extreme_of_vectors(name: &str, args: Vec<Expr>, typing: &Typing<'_>) -> Result<Expr> {
    let op = if name == "greatest" { Operator::Gt } else { Operator::Lt };
    let ty = chosen_type(&args, typing)?;
    let chosen = args.into_iter().map(Ok).reduce(|best, item| {
        let (best, item): (Expr, Expr) = (best?, item?);
        let is_null = |expr: &Expr| Expr::IsNull(boxed(expr.clone()));
        let better = vectors::comparison(op, item.clone(), best.clone(), typing)?;
        let case = Case {
            expr: None,
            when_then_expr: vec![
                (boxed(is_null(&item)), boxed(best.clone())),
                (boxed(is_null(&best)), boxed(item.clone())),
                (boxed(better), boxed(item)),
            ],
            else_expr: Some(boxed(best)),
        };
        let case = Expr::Case(case);
        Ok(match &ty {
            Some(ty) => labelled(case, ty),
            None => case,
        })
    });
    chosen.unwrap_or_else(|| Err(Error::internal("a choice among nothing")))
}

/// The type of a choice among these values, where DataFusion's own function does not record it.
fn chosen_type(args: &[Expr], typing: &Typing<'_>) -> Result<Option<SqlType>> {
    let types = typing.all_of(args)?;
    let Some(first) = types.first().filter(|ty| is_lost_in_choice(ty)) else { return Ok(None) };
    Ok(Some(if types.iter().all(|ty| ty == first) { first.clone() } else { without_modifier(first) }))
}

/// The variant of a function for the type of its argument, where DataFusion's function would give a different result.
fn exact_form(
    func: Arc<ScalarUDF>,
    args: Vec<Expr>,
    typing: &Typing<'_>,
) -> Result<(Arc<ScalarUDF>, Vec<Expr>)> {
    let [arg] = args.as_slice() else { return Ok((func, args)) };
    let exact = match (func.name(), typing.of(arg)?) {
        ("round", SqlType::Numeric(_)) => None,
        ("round", ty) if is_number(&ty) || ty == SqlType::Unknown => Some("round_even"),
        ("to_hex", SqlType::Int2 | SqlType::Int4) => Some("to_hex_int4"),
        _ => None,
    };
    match exact.and_then(quiver_functions::exact) {
        Some(func) => Ok((func, placeholders_as(args, typing, &SqlType::Float8)?)),
        None => Ok((func, args)),
    }
}

impl Typing<'_> {
    /// A call of the function that a name means for these arguments; 42883 if there is none.
    pub(in crate::bind) fn call(&self, name: &str, args: Vec<Expr>) -> Result<Expr> {
        if let Some(call) = RESOLVERS.iter().find_map(|resolver| resolver(name, &args, self).transpose()) {
            return call;
        }
        let Some(func) = self.binder.function(name) else {
            let types: Vec<SqlType> = self.all_of(&args)?.iter().map(without_modifier).collect();
            return super::support::function(name, &args, self)?
                .ok_or_else(|| resolve::no_function(name, &types));
        };
        let func = self.binder.functions.stable_form(&func, &args).unwrap_or(func);
        let (func, args) = exact_form(func, args, self)?;
        let args = numerics_by_value(func.name(), args, self)?;
        match func.name() {
            "nullif" => nullif(args, self),
            "greatest" | "least" => greatest_or_least(func, args, self),
            "coalesce" => coalesce(func, args, self),
            "nvl" if args.len() == 2 && self.all_of(&args)?.iter().any(holds_numerics) => {
                self.call("coalesce", args)
            }
            "make_array" => make_array(func, args, self),
            "array_replace" => {
                let args = args.into_iter().map(|arg| self.with_own_scales(arg)).collect::<Result<_>>()?;
                resolved("array_replace", func, args, self)
            }
            "age" if args.len() == 1 => {
                let today = self.cast(self.call("current_date", Vec::new())?, &SqlType::Timestamp(None))?;
                Ok(called(func, [vec![today], resolve::arguments("age", args, self)?.args].concat()))
            }
            "pg_typeof" if args.first().is_some_and(is_untyped) => Ok(called(func, vec![null()])),
            // `substring` and `substr` share one engine function, but PostgreSQL accepts patterns only in `substring`.
            _ if name == "substring" => resolved(name, func, args, self),
            own => resolved(own, func.clone(), args, self),
        }
    }
}

fn called(func: Arc<ScalarUDF>, args: Vec<Expr>) -> Expr {
    Expr::ScalarFunction(ScalarFunction { func, args })
}

/// A call with its arguments brought to the types that PostgreSQL's function of this name takes.
fn resolved(name: &str, func: Arc<ScalarUDF>, args: Vec<Expr>, typing: &Typing<'_>) -> Result<Expr> {
    let resolved = resolve::arguments(quiver_backends::functions::postgresql_name(name), args, typing)?;
    if let Some(function) = resolved.function {
        return resolve::strict(vectors::called(function, resolved.args)?, None, typing);
    }
    // A function that gives the rows of a set as a list has a type of its own.
    let result = resolved.result.filter(|_| !name.ends_with("_list"));
    let args = placeholders_as(resolved.args, typing, &SqlType::Text)?;
    let func = match numeric_function(name).zip(args.first()) {
        Some((own, first)) if matches!(typing.of(first)?, SqlType::Numeric(_)) => own,
        _ => func,
    };
    let func = resolve::of_bytes_or_pattern(name, &args, typing)?.unwrap_or(func);
    let unchecked = result.is_none().then(|| typing.all_of(&args)).transpose()?;
    let is_engines = !is_function(quiver_backends::functions::postgresql_name(name))
        && typing.binder.engine.functions().scalar_functions().get(name) == Some(&func);
    let mut call = over_plain_arrays(func, args, typing)?;
    // DataFusion's own functions refuse variable-length numerics, or misread them as byte strings.
    let types = unchecked.as_deref().unwrap_or_default();
    let is_misread = is_engines && types.iter().any(SqlType::is_variable_numeric);
    if (is_misread || types.iter().any(holds_numerics) && typing.of(&call).is_err())
        && let Expr::ScalarFunction(ScalarFunction { func, args }) = call
    {
        let args = args.into_iter().map(|arg| as_released_decimal(arg, typing)).collect::<Result<_>>()?;
        call = of_released_decimal(called(func, args), typing)?;
    }
    unchecked.map_or(Ok(()), |types| resolve::check_taken(name, &call, &types, typing))?;
    let call = declared(call, result.clone(), typing)?;
    if resolved.strict { resolve::strict(call, result, typing) } else { Ok(call) }
}

/// Calls one of DataFusion's array functions. They see only Arrow types, so they fail if the items of two arrays have different
/// labels, and they lose the label of the result.
fn over_plain_arrays(func: Arc<ScalarUDF>, args: Vec<Expr>, typing: &Typing<'_>) -> Result<Expr> {
    let gives_array = match func.name() {
        "array_append" | "array_prepend" | "array_concat" | "array_replace_all" => true,
        "array_has_all" | "array_has_any" => false,
        _ => return Ok(called(func, args)),
    };
    let args = args.into_iter().map(|arg| typing.with_own_scales(arg)).collect::<Result<Vec<_>>>()?;
    let types = typing.all_of(&args)?;
    // The label of `varchar(3)` or `timestamp(0)` is lost where the engine adds an item to a single array. Two arrays of
    // `varchar` are joined to a `text[]`, as in released versions.
    let adds_item = gives_array && func.name() != "array_concat";
    let is_labelled = |ty: &SqlType| {
        needs_label(ty)
            || adds_item && (is_text(ty.leaf()) && *ty.leaf() != SqlType::Text || *ty != without_modifier(ty))
    };
    let Some(array) = types.iter().find(|ty| matches!(ty, SqlType::Array(_)) && is_labelled(ty)) else {
        return Ok(called(func, args));
    };
    let plain = |(arg, ty): (Expr, &SqlType)| match ty.arrow_type() {
        DataType::List(item) => {
            let list = DataType::new_list(item.data_type().clone(), true);
            Expr::Cast(Cast::new(boxed(arg), list))
        }
        _ => arg,
    };
    let call = called(func, args.into_iter().zip(&types).map(plain).collect());
    Ok(if gives_array { relabelled(call, &without_modifier(array), typing.style) } else { call })
}

/// Builds a call that returns one of its arguments, with the type of the arguments.
fn choice(func: Arc<ScalarUDF>, args: Vec<Expr>, typing: &Typing<'_>) -> Result<Expr> {
    Ok(match chosen_type(&args, typing)? {
        Some(ty) => labelled(called(func, args), &ty),
        None => called(func, args),
    })
}

fn greatest_or_least(func: Arc<ScalarUDF>, args: Vec<Expr>, typing: &Typing<'_>) -> Result<Expr> {
    let args = typing.unify(args, &func.name().to_uppercase())?;
    let types = typing.all_of(&args)?;
    types.iter().try_for_each(|ty| keys::check_comparable(ty, "a comparison function"))?;
    if types.iter().any(is_vector_like) {
        return extreme_of_vectors(func.name(), args, typing);
    }
    match types.first().filter(|ty| has_key(ty)) {
        Some(ty) => Ok(call(extreme(func.name() == "greatest", ty), args)),
        None => choice(func, args, typing),
    }
}

fn coalesce(func: Arc<ScalarUDF>, args: Vec<Expr>, typing: &Typing<'_>) -> Result<Expr> {
    match choices::coalesced(args, typing)? {
        (_, Some(constant)) => Ok(constant),
        (args, None) if args.iter().rev().skip(1).any(Expr::is_volatile) => {
            choice(quiver_exec::coalesce_once(), args, typing)
        }
        (args, None) => choice(func, nesting::flat_coalesce(args)?, typing),
    }
}

fn make_array(func: Arc<ScalarUDF>, args: Vec<Expr>, typing: &Typing<'_>) -> Result<Expr> {
    let args = vectors::alike(typing.unify(args, "ARRAY")?, typing)?;
    let array_of = |item: &SqlType| SqlType::Array(Box::new(without_modifier(item)));
    Ok(match args.first().map(|arg| typing.of(arg)).transpose()? {
        Some(ty @ SqlType::MultiArray(_)) => typing.stacked(called(func, args), &ty)?,
        Some(ty @ SqlType::Array(_)) => {
            labelled(call(matching_arrays(), vec![called(func, args)]), &array_of(&ty))
        }
        // As an array of text, the items of type char(n) would compare with their padding.
        Some(ty) if needs_label(&ty) || matches!(ty, SqlType::Bpchar(_)) => {
            labelled(called(func, args), &array_of(&ty))
        }
        _ => called(func, args),
    })
}

/// Builds NULLIF: NULL if the arguments are equal, otherwise the first. DataFusion's own function loses rows of outer joins.
fn nullif(args: Vec<Expr>, typing: &Typing<'_>) -> Result<Expr> {
    let Ok([mut value, other]) = <[Expr; 2]>::try_from(args) else {
        return Err(Error::new(SqlState::SYNTAX_ERROR, "NULLIF takes two arguments"));
    };
    nesting::check_nullif(&value)?;
    let (mut own, others) = (typing.of(&value)?, typing.of(&other)?);
    if matches!(others, SqlType::Numeric(_)) && (own == SqlType::Unknown || is_integer(&own)) {
        own = SqlType::Numeric(None);
        value = typing.cast(value, &own)?;
    }
    if matches!(own, SqlType::Numeric(_))
        && (matches!(others, SqlType::Numeric(_) | SqlType::Unknown) || is_integer(&others))
        && let Some(by_value) = numeric_function("nullif")
    {
        return Ok(called(by_value, vec![value, typing.adapt(other, &SqlType::Numeric(None))?]));
    }
    // A CASE would contain the value twice, but a volatile value must be computed only once.
    let is_volatile_query =
        |part: &Expr| subquery_of(part).is_some_and(|it| !quiver_exec::is_repeatable(&it.subquery));
    if (value.is_volatile() || contains(&value, is_volatile_query))
        // A user-defined cast has to stay in the plan, where the engine sees that it calls a routine.
        && (comparable("=", &own, &others) || typing.converted_operands("=", &value, &other)?.is_none())
    {
        const VALUE: &str = "value";
        let (value, other) = with_varchar_arrays(value, other, typing)?;
        let ty = typing.of(&value)?;
        let stand_in = Placeholder::new_with_field(VALUE.to_owned(), Some(Arc::new(ty.field(VALUE, true))));
        let (form, other, ..) = typing.pair(Expr::Placeholder(stand_in), other, "=")?;
        let function = nullif_by(vectors::equality_operand(form, typing)?, VALUE, ty)?;
        return Ok(call(function, vec![value, vectors::equality_operand(other, typing)?]));
    }
    let (left, right, ty, _) = typing.pair(value.clone(), other, "=")?;
    // The result is the original value, not the form in which it was compared.
    let (value, ty) = if own == SqlType::Unknown { (keys::bare(left.clone()), ty) } else { (value, own) };
    let (left, right) = (vectors::equality_operand(left, typing)?, vectors::equality_operand(right, typing)?);
    let equal = Expr::BinaryExpr(BinaryExpr::new(Box::new(left), Operator::Eq, Box::new(right)));
    let null = typing.adapt(Expr::Literal(ScalarValue::Null, None), &ty)?;
    let case = Expr::Case(Case {
        // The operand keeps DataFusion from evaluating the condition during planning; see `choices::case`.
        expr: quiver_exec::varies_in_statement(&equal).then(|| boxed(lit(true))),
        when_then_expr: vec![(Box::new(Expr::IsTrue(Box::new(equal))), Box::new(null))],
        else_expr: Some(Box::new(value)),
    });
    Ok(if keys::is_lost(&ty) { labelled(case, &ty) } else { case })
}

fn placeholders_as(args: Vec<Expr>, typing: &Typing<'_>, ty: &SqlType) -> Result<Vec<Expr>> {
    args.into_iter()
        .map(|arg| match arg {
            Expr::Placeholder(_) => typing.adapt(arg, ty),
            other => Ok(other),
        })
        .collect()
}

/// Gives a call the result type that the catalog declares.
fn declared(call: Expr, result: Option<SqlType>, typing: &Typing<'_>) -> Result<Expr> {
    let Some(result) = result else { return Ok(call) };
    let ty = typing.of(&call)?;
    let numbers = |ty: &SqlType| match ty {
        SqlType::Array(item) => is_number(item),
        ty => is_number(ty),
    };
    let other_number = numbers(&ty) && numbers(&result) && without_modifier(&ty) != result;
    if other_number { typing.cast(call, &result) } else { Ok(call) }
}
