//! Checks the types and the function of CREATE CAST, and finds the cast that another statement names.

use super::lookup::operands;
use crate::privileges::{access, denied, existing_routine};
use quiver_analyzer::bind::catalog_context;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_catalog::{
    BOOTSTRAP_ROLE, CastUse, CatalogEdit, Database, ObjectDefinition, PG_CATALOG_SCHEMA, Privileges,
    SchemaObject, Securable, TEMPORARY_SCHEMA, TEMPORARY_SCHEMA_NAME, UserCast, domain_of,
};
use quiver_parser::ddl::{self, GrantKind, ObjectReference};
use quiver_pg_catalog::dependencies::{Object, type_of_routine};
use quiver_pg_catalog::schema_objects::{fixed_value, operand_names};
use quiver_types::is_text;
use quiver_types::oids::told_oid;
use quiver_wire::notice::Notice;
use std::sync::Arc;

fn invalid<T>(message: &str) -> Result<T> {
    Err(Error::new(SqlState::INVALID_OBJECT_DEFINITION, message))
}

/// The edit that stores a new cast. Without a function, the cast converts through text.
pub(super) fn create(
    ctx: &mut StatementContext<'_>,
    cast: &ObjectReference,
    function: Option<&ddl::Routine>,
    context: CastUse,
) -> Result<CatalogEdit> {
    let (types, database) = (operands(ctx, cast)?, ctx.txn.database());
    let names = operand_names(&catalog_context(ctx), types);
    let mut has_domain = false;
    for ((ty, name), side) in types.into_iter().zip(&names).zip(["source", "target"]) {
        if type_of_routine(&database, ty).is_none_or(|it| matches!(it, SqlType::Void | SqlType::Unknown)) {
            return Err(Error::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("{side} data type {name} is a pseudo-type"),
            ));
        }
        match Object::of_type(&database, ty) {
            Some(Object::Relation(_)) => {
                return Err(Error::unsupported("a cast of the row type of a relation"));
            }
            Some(it) if it.name(&database).is_some_and(|(schema, _)| schema == TEMPORARY_SCHEMA_NAME) => {
                return Err(depends_on_temporary());
            }
            _ => {}
        }
        if !has_domain && database.domains.contains_key(&ty) {
            has_domain = true;
            let message = format!("cast will be ignored because the {side} data type is a domain");
            ctx.notices.push(Notice::warning(SqlState::WRONG_OBJECT_TYPE, message));
        }
    }
    require_owner(ctx, types)?;
    for ty in types.into_iter().filter_map(|ty| database.protected(Securable::Type(domain_of(ty)))) {
        access(ctx).require(ty.securable, Privileges::USAGE)?;
    }
    let function = function.map(|name| checked_function(ctx, name, types)).transpose()?;
    if types[0] == types[1] {
        return invalid("source data type and target data type are the same");
    }
    if is_built_in(types) || defined(&database, types).is_some() {
        let message = format!("cast from type {} to type {} already exists", names[0], names[1]);
        return Err(Error::new(SqlState::DUPLICATE_OBJECT, message));
    }
    // PostgreSQL's `to_json` and its relatives would call the function for such values.
    let is_user_defined = Object::of_type(&database, types[0]).is_some() && !has_domain;
    if function.is_some() && is_user_defined && types[1] == told_oid(&SqlType::Json) {
        return Err(Error::unsupported("a cast from a user-defined type to json with a function"));
    }
    // Many rules for built-in types convert a value to text, and they would bypass the function.
    let is_to_string = type_of_routine(&database, types[1]).is_some_and(|it| is_text(&it)) && !has_domain;
    if function.is_some() && is_to_string {
        return Err(Error::unsupported("a cast to a string type with a function")
            .with_hint("Use WITH INOUT, or call the function."));
    }
    let object = SchemaObject {
        oid: ctx.txn.new_oid(),
        schema: PG_CATALOG_SCHEMA,
        name: String::new(),
        owner: BOOTSTRAP_ROLE,
        definition: ObjectDefinition::Cast(UserCast { types, function, context }),
        resolved: Default::default(),
    };
    Ok(CatalogEdit::PutSchemaObject(database.id, Arc::new(object)))
}

fn depends_on_temporary() -> Error {
    Error::unsupported("a permanent object that depends on a temporary one")
}

/// The oid of a function that converts between two types.
fn checked_function(ctx: &StatementContext<'_>, name: &ddl::Routine, [from, to]: [u32; 2]) -> Result<u32> {
    let (routine, database) = (existing_routine(ctx, GrantKind::Function, name)?, ctx.txn.database());
    let base = |ty: u32| type_of_routine(&database, ty).map_or(ty, |it| told_oid(&it));
    let is_string =
        |ty: u32| [SqlType::Text, SqlType::Varchar(None)].iter().any(|it| told_oid(it) == base(ty));
    let is_alike =
        |given: u32, taken: u32| base(given) == base(taken) || is_string(given) && is_string(taken);
    match routine.input_types()[..] {
        [] | [_, _, _, _, ..] => invalid("cast function must take one to three arguments"),
        [first, ..] if !is_alike(from, first) => {
            invalid("argument of cast function must match or be binary-coercible from source data type")
        }
        [_, _, ..] => Err(Error::unsupported("a cast function with more than one argument")),
        _ if !is_alike(routine.result, to) => {
            invalid("return data type of cast function must match or be binary-coercible to target data type")
        }
        _ if routine.aggregate.is_some() => invalid("cast function must be a normal function"),
        _ if routine.returns_set => invalid("cast function must not return a set"),
        _ if routine.outputs().next().is_some() => {
            Err(Error::unsupported("a cast function with an output parameter"))
        }
        _ if routine.schema == TEMPORARY_SCHEMA => Err(depends_on_temporary()),
        _ => Ok(routine.oid),
    }
}

/// Fails with 42501 unless the current role owns one of the types of a cast.
fn require_owner(ctx: &StatementContext<'_>, types: [u32; 2]) -> Result<()> {
    let (access, database) = (access(ctx), ctx.txn.database());
    let owner =
        |ty: u32| database.protected(Securable::Type(domain_of(ty))).map_or(BOOTSTRAP_ROLE, |it| it.owner);
    if types.into_iter().any(|ty| access.has_privileges_of(owner(ty))) {
        return Ok(());
    }
    let names = operand_names(&catalog_context(ctx), types);
    Err(denied(format!("must be owner of type {} or type {}", names[0], names[1])))
}

fn is_built_in(types: [u32; 2]) -> bool {
    let [from, to] = types.map(|ty| ty.to_string());
    fixed_value("pg_cast", &[("castsource", &from), ("casttarget", &to)], "oid").is_some()
}

fn defined(database: &Database, types: [u32; 2]) -> Option<&Arc<SchemaObject>> {
    database.objects.values().find(|it| it.cast().is_some_and(|it| it.types == types))
}

/// The cast that a statement names, or `None` for a built-in one.
pub(super) fn find(ctx: &StatementContext<'_>, cast: &ObjectReference) -> Result<Option<Arc<SchemaObject>>> {
    let types = operands(ctx, cast)?;
    match defined(&ctx.txn.database(), types) {
        None if !is_built_in(types) => {
            let names = operand_names(&catalog_context(ctx), types);
            let message = format!("cast from type {} to type {} does not exist", names[0], names[1]);
            Err(Error::new(SqlState::UNDEFINED_OBJECT, message))
        }
        found => require_owner(ctx, types).map(|()| found.cloned()),
    }
}
