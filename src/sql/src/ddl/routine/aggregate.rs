//! CREATE AGGREGATE: finds the transition function and the final function, and the type of the result.

use super::invalid;
use crate::ddl::names::split;
use crate::privileges::access;
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast::ObjectName;
use quiver_analyzer::bind::{Binder, cast_scalar};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_catalog::{Aggregate, Privileges, Routine, RoutineVolatility, Securable, Support};
use quiver_parser::ddl::AggregateClauses;
use quiver_pg_catalog::dependencies::type_of_routine;
use quiver_types::CastContext;
use quiver_types::catalog::{
    Choice, Signature, best_candidates, chosen_function, instantiated, is_determined, witness,
};
use quiver_types::oids::told_oid;

/// Makes an aggregate of a routine that has its parameters.
pub(super) fn define(
    ctx: &StatementContext<'_>,
    routine: &mut Routine,
    clauses: &AggregateClauses,
) -> Result<()> {
    let Some(state) = &clauses.state else { return invalid("aggregate stype must be specified") };
    let Some(transition) = &clauses.transition else { return invalid("aggregate sfunc must be specified") };
    if routine.parameters.iter().any(|it| it.mode.is_output() || it.default.is_some()) {
        return invalid("aggregates cannot have output arguments or defaults");
    }
    let (binder, inputs) = (Binder::new(ctx, &[]), routine.input_types());
    let (state, state_type) = binder.referenced_type(state)?;
    if !is_determined(state, &inputs) {
        return invalid("cannot determine transition data type");
    }
    if let Some((text, ty)) = clauses.initial.as_deref().zip(state_type.as_ref()) {
        cast_scalar(&ScalarValue::from(text), &SqlType::Unknown, ty, CastContext::Explicit, &binder.style)?;
    }
    let all: Vec<u32> = std::iter::once(state).chain(inputs.iter().copied()).collect();
    let step = find(ctx, transition, &all)?;
    if step.result != concrete(ctx, state) {
        let message = format!("return type of transition function {transition} is not the type of the state");
        return Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
    }
    if step.is_strict
        && clauses.initial.is_none()
        && inputs.first().map(|it| concrete(ctx, *it)) != Some(step.result)
    {
        return invalid(
            "must not omit initial value when transition function is strict and transition type is not compatible with input type",
        );
    }
    let taken = if clauses.finish_takes_inputs { &all[..] } else { &all[..1] };
    let finish = clauses.finish.as_ref().map(|name| find(ctx, name, taken)).transpose()?;
    if finish.as_ref().is_some_and(|it| it.is_strict && clauses.finish_takes_inputs) {
        return invalid("final function with extra arguments must not be declared STRICT");
    }
    routine.result = finish.as_ref().map_or(state, |it| witness::generalized(it.result, &all));
    routine.volatility = RoutineVolatility::Immutable;
    routine.parallel.clone_from(&clauses.parallel);
    routine.aggregate = Some(Box::new(Aggregate {
        transition: step.support,
        state,
        initial: clauses.initial.clone(),
        finish: finish.map(|it| it.support),
        finish_takes_inputs: clauses.finish_takes_inputs,
    }));
    Ok(())
}

/// The type that stands for a declared one while functions are chosen: a witness of a polymorphic type, or the base of a domain.
fn concrete(ctx: &StatementContext<'_>, ty: u32) -> u32 {
    type_of_routine(&ctx.txn.database(), ty).map_or_else(|| witness::of(ty), |it| told_oid(&it))
}

struct Found {
    support: Support,
    result: u32,
    is_strict: bool,
}

/// The function that a name means for arguments of some declared types.
fn find(ctx: &StatementContext<'_>, written: &ObjectName, declared: &[u32]) -> Result<Found> {
    let (name, database) = (split(ctx, written)?, ctx.txn.database());
    let args: Vec<u32> = declared.iter().map(|ty| concrete(ctx, *ty)).collect();
    let path = name.schema.clone().map_or_else(|| ctx.settings.search_path(), |schema| vec![schema]);
    let schemas: Vec<u32> = path.iter().filter_map(|it| Some(database.schema_named(it)?.id)).collect();
    let mut routines = database.routines.along(&schemas, &name.name);
    routines.retain(|it| !it.is_procedure && !it.returns_set && it.aggregate.is_none());
    let plain = |ty: u32| type_of_routine(&database, ty).map_or(ty, |it| told_oid(&it));
    let signature = |it: &Routine| Signature {
        args: it.inputs().map(|it| plain(it.ty)).collect(),
        result: plain(it.result),
        strict: it.is_strict,
    };
    let signatures: Vec<Signature> = routines.iter().map(|it| signature(it)).collect();
    let best = best_candidates(&signatures, &args);
    if let Some(at) = signatures.iter().position(|it| best.first() == Some(&it))
        && let Some(Signature { result, strict, .. }) = instantiated(&signatures[at], &args)
    {
        access(ctx).require(Securable::Function(routines[at].oid), Privileges::EXECUTE)?;
        return Ok(Found { support: Support::Defined(routines[at].oid), result, is_strict: strict });
    }
    let is_built_in = name.schema.as_ref().is_none_or(|it| it == "pg_catalog");
    let Some(Choice::One(Signature { result, strict, .. })) =
        chosen_function(&name.name, &args).filter(|_| is_built_in)
    else {
        return Err(Error::new(
            SqlState::UNDEFINED_FUNCTION,
            format!("function {name} with these arguments does not exist"),
        ));
    };
    // PostgreSQL has many functions for its own aggregates that Quiver lacks.
    let types: Vec<SqlType> = args.iter().filter_map(|ty| type_of_routine(&database, *ty)).collect();
    Binder::new(ctx, &[]).check_call(&name.name, &types)?;
    Ok(Found { support: Support::BuiltIn { name: name.name, is_strict: strict }, result, is_strict: strict })
}
