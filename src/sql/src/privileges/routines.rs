//! Finds the user-defined routine that a utility statement names.

use super::names::Names;
use quiver_analyzer::bind::Binder;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::Routine;
use quiver_parser::ddl::{self, GrantKind, TypeReference};
use std::sync::Arc;

/// Whether the word FUNCTION, PROCEDURE, AGGREGATE or ROUTINE covers a routine.
pub(super) fn is_of_kind(routine: &Routine, kind: GrantKind) -> bool {
    match kind {
        GrantKind::Routine => true,
        GrantKind::Aggregate => routine.aggregate.is_some(),
        _ => routine.is_procedure == (kind == GrantKind::Procedure),
    }
}

/// The routine with this name and these arguments, if there is one. A qualified name needs USAGE on its schema.
pub(crate) fn find_routine(
    ctx: &StatementContext<'_>,
    kind: GrantKind,
    written: &ddl::Routine,
) -> Result<Option<Arc<Routine>>> {
    let access = super::access(ctx);
    let names = Names::new(ctx, &access);
    let name = names.usable(&written.name)?;
    let mut found = access.database().routines.along(&names.schemas(&name), &name.name);
    if let Some(arguments) = written.arguments.as_ref().filter(|_| !found.is_empty()) {
        let binder = Binder::new(ctx, &[]);
        let types = arguments
            .iter()
            .map(|ty| Ok(binder.referenced_type(&TypeReference::Named(ty.clone()))?.0))
            .collect::<Result<Vec<u32>>>()?;
        found.retain(|it| {
            it.input_types() == types || (it.is_procedure && it.parameters.iter().map(|it| &it.ty).eq(&types))
        });
    } else {
        found.retain(|it| is_of_kind(it, kind));
    }
    let Some(first) = found.first().copied() else { return Ok(None) };
    if found.iter().any(|it| it.input_types() != first.input_types()) {
        return Err(Error::new(
            SqlState::AMBIGUOUS_FUNCTION,
            format!("{} name \"{name}\" is not unique", first.noun()),
        )
        .with_hint("Specify the argument list to select the function unambiguously."));
    }
    if !is_of_kind(first, kind) {
        return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("{name} is a {}", first.noun())));
    }
    Ok(Some(first.clone()))
}

/// As [`find_routine`], with 42883 if there is none, and 0A000 for a built-in function.
pub(crate) fn existing_routine(
    ctx: &StatementContext<'_>,
    kind: GrantKind,
    written: &ddl::Routine,
) -> Result<Arc<Routine>> {
    if let Some(found) = find_routine(ctx, kind, written)? {
        return Ok(found);
    }
    // No built-in function takes a row type, or any other type that the look-up does not support.
    let built_in =
        Names::new(ctx, &super::access(ctx)).function(written).map_err(|error| match error.state() {
            SqlState::FEATURE_NOT_SUPPORTED => Error::new(
                SqlState::UNDEFINED_FUNCTION,
                format!("function {} with these arguments does not exist", written.name),
            ),
            _ => error,
        })?;
    Err(Error::unsupported(format!("the built-in function {} in this statement", built_in.name)))
}
