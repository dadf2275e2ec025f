//! Finds the collation, the statistics object or the operator that a statement names.

use crate::ddl::names::{schema, split};
use crate::privileges::access;
use datafusion::sql::sqlparser::ast::ObjectName;
use quiver_analyzer::bind::{Binder, RelationName, catalog_context};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::SchemaObjectKind::{Collation, Operator, Statistics};
use quiver_catalog::{Privileges, SchemaObject, Securable};
use quiver_parser::ddl::ObjectReference;
use quiver_pg_catalog::schema_objects::{built_in_operator, operand_names};
use std::sync::Arc;

/// A name, and the schemas in which it is looked up. A qualified name needs USAGE on its schema.
pub(super) fn with_path(
    ctx: &StatementContext<'_>,
    name: &ObjectName,
) -> Result<(RelationName, Vec<String>)> {
    let name = split(ctx, name)?;
    let Some(own) = name.schema.clone() else { return Ok((name, ctx.settings.search_path())) };
    access(ctx).require(Securable::Schema(schema(&ctx.txn.database(), &own)?.id), Privileges::USAGE)?;
    Ok((name, vec![own]))
}

pub(super) fn may_be_built_in(name: &RelationName) -> bool {
    name.schema.as_ref().is_none_or(|it| it == "pg_catalog")
}

/// The oids of the types of a cast or of an operator's operands, with 0 for NONE.
pub(super) fn operands(ctx: &StatementContext<'_>, operator: &ObjectReference) -> Result<[u32; 2]> {
    let binder = Binder::new(ctx, &[]);
    let oid = |side: usize| {
        operator.operands[side].as_ref().map_or(Ok(0), |ty| binder.referenced_type(ty).map(|it| it.0))
    };
    Ok([oid(0)?, oid(1)?])
}

/// Returns `None` for a built-in object. With `if_exists`, the error for a missing object is worded for a notice.
pub(super) fn find(
    ctx: &StatementContext<'_>,
    object: &ObjectReference,
    if_exists: bool,
) -> Result<Option<Arc<SchemaObject>>> {
    let (name, path) = with_path(ctx, &object.name)?;
    let operands = (object.kind == Operator).then(|| operands(ctx, object)).transpose()?;
    let is_built_in = match operands {
        Some(operands) => built_in_operator(&name.name, operands).is_some(),
        None => object.kind == Collation && quiver_types::catalog::Collation::named(&name.name).is_some(),
    };
    if is_built_in && may_be_built_in(&name) {
        return Ok(None);
    }
    if let Some(found) = ctx.txn.database().find_object(&path, (object.kind, &name.name, operands)) {
        return Ok(Some(found.clone()));
    }
    let (state, message) = match operands {
        Some(_) if if_exists => (SqlState::UNDEFINED_FUNCTION, format!("operator {name} does not exist")),
        Some([_, 0]) => (SqlState::SYNTAX_ERROR, "postfix operators are not supported".to_owned()),
        Some(operands) => {
            let mut words = operand_names(&catalog_context(ctx), operands);
            words.insert(words.len() - 1, name.to_string());
            (SqlState::UNDEFINED_FUNCTION, format!("operator does not exist: {}", words.join(" ")))
        }
        None => {
            let encoding = if if_exists || object.kind == Statistics { "" } else { " for encoding \"UTF8\"" };
            (
                SqlState::UNDEFINED_OBJECT,
                format!("{} \"{name}\"{encoding} does not exist", object.kind.noun()),
            )
        }
    };
    Err(Error::new(state, message))
}
