//! The options of CREATE OPERATOR and ALTER OPERATOR.

use super::lookup::{may_be_built_in, operands, with_path};
use crate::ddl::names::last_part;
use crate::privileges::access;
use datafusion::sql::sqlparser::ast::ObjectName;
use quiver_analyzer::bind::{Binder, catalog_context};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_catalog::{Privileges, Securable, UserOperator};
use quiver_parser::ddl::{ObjectOption, ObjectReference};
use quiver_pg_catalog::dependencies::type_of_routine;
use quiver_pg_catalog::schema_objects::{fixed_value, operand_names};
use quiver_types::catalog::{Choice, chosen_operator};
use quiver_types::oids::type_oid;
use quiver_wire::notice::Notice;

/// The options that name an estimator, with the types of its parameters as oids and as names.
const ESTIMATORS: [(&str, &str, &str); 2] = [
    ("restrict", "2281 26 2281 23", "internal, oid, internal, integer"),
    ("join", "2281 26 2281 21 2281", "internal, oid, internal, smallint, internal"),
];

fn invalid<T>(message: &str) -> Result<T> {
    Err(Error::new(SqlState::INVALID_FUNCTION_DEFINITION, message))
}

pub(super) fn define(
    ctx: &mut StatementContext<'_>,
    operator: &ObjectReference,
    options: &[ObjectOption],
) -> Result<UserOperator> {
    let (mut function, mut commutator, mut negator) = (None, None, None);
    let (mut hashes, mut merges, mut estimators) = (false, false, Vec::new());
    for option @ (name, value) in options {
        let word = value.as_ref().map(last_part);
        let is_on = !matches!(word.as_deref(), Some("false" | "off" | "0"));
        match name.as_str() {
            "function" | "procedure" => function = value.as_ref(),
            "commutator" => commutator = word,
            "negator" => negator = word,
            "hashes" => hashes = is_on,
            "merges" | "sort1" | "sort2" | "ltcmp" | "gtcmp" => merges = is_on,
            "restrict" | "join" => estimators.push(option.clone()),
            _ => ctx.notices.push(Notice::warning(
                SqlState::SYNTAX_ERROR,
                format!("operator attribute \"{name}\" not recognized"),
            )),
        }
    }
    let Some(function) = function else { return invalid("operator function must be specified") };
    let operands = match operands(ctx, operator)? {
        [0, 0] => return invalid("operator argument types must be specified"),
        [_, 0] => return invalid("operator right argument type must be specified"),
        [0, _] => return Err(Error::unsupported("a user-defined prefix operator")),
        both => both,
    };
    let (access, database) = (access(ctx), ctx.txn.database());
    let require_usage = |ty: u32| match database.protected(Securable::Type(ty)) {
        Some(ty) => access.require(ty.securable, Privileges::USAGE),
        None => Ok(()),
    };
    operands.into_iter().try_for_each(require_usage)?;
    let (function, result) = find_function(ctx, function, operands)?;
    require_usage(result)?;
    if matches!(chosen_operator(&last_part(&operator.name), &operands), Some(Choice::One(it)) if it.args != operands)
    {
        return Err(Error::unsupported("a user-defined operator that overrides a built-in one"));
    }
    if negator == Some(last_part(&operator.name)) {
        return invalid("operator cannot be its own negator or sort operator");
    }
    let mut made =
        UserOperator { operands, result, function, commutator, negator, estimators: [0; 2], hashes, merges };
    alter(&mut made, &estimators).map(|()| made)
}

fn built_in(name: &str, types: &str, column: &str) -> Option<u32> {
    fixed_value("pg_proc", &[("proname", name), ("proargtypes", types), ("prokind", "f")], column)?
        .parse()
        .ok()
}

fn no_function(name: &str, types: &str) -> Error {
    Error::new(SqlState::UNDEFINED_FUNCTION, format!("function {name}({types}) does not exist"))
}

/// The oids of the function that takes exactly these types, and of its result type.
fn find_function(ctx: &StatementContext<'_>, name: &ObjectName, operands: [u32; 2]) -> Result<(u32, u32)> {
    let ((name, path), database) = (with_path(ctx, name)?, ctx.txn.database());
    let fixed = |column| built_in(&name.name, &format!("{} {}", operands[0], operands[1]), column);
    let is_of_extension = quiver_functions::extension_function(&name.name).is_some();
    if let Some(found) =
        fixed("oid").zip(fixed("prorettype")).filter(|_| may_be_built_in(&name) || is_of_extension)
    {
        // The catalog also lists the functions that Quiver lacks.
        if let [Some(left), Some(right)] = operands.map(|ty| type_of_routine(&database, ty)) {
            Binder::new(ctx, &[]).check_call(&name.name, &[left, right])?;
        }
        return Ok(found);
    }
    let schemas: Vec<u32> = path.iter().filter_map(|it| Some(database.schema_named(it)?.id)).collect();
    let mut candidates = database.routines.along(&schemas, &name.name).into_iter();
    let Some(found) =
        candidates.find(|it| it.input_types() == operands && !it.is_procedure && it.aggregate.is_none())
    else {
        return Err(no_function(
            &name.to_string(),
            &operand_names(&catalog_context(ctx), operands).join(", "),
        ));
    };
    access(ctx).require(Securable::Function(found.oid), Privileges::EXECUTE)?;
    Ok((found.oid, found.result))
}

/// Sets the estimators, which are the only options that can change.
pub(super) fn alter(operator: &mut UserOperator, options: &[ObjectOption]) -> Result<()> {
    for (name, value) in options {
        let Some(at) = ESTIMATORS.iter().position(|it| it.0 == name) else {
            return Err(Error::new(
                SqlState::SYNTAX_ERROR,
                format!("operator attribute \"{name}\" cannot be changed"),
            ));
        };
        let (_, oids, types) = ESTIMATORS[at];
        operator.estimators[at] = match value.as_ref().map(last_part).filter(|it| it != "none") {
            Some(function) => {
                built_in(&function, oids, "oid").ok_or_else(|| no_function(&function, types))?
            }
            None => 0,
        };
    }
    let is_condition =
        operator.negator.is_some() || operator.estimators != [0; 2] || operator.hashes || operator.merges;
    if is_condition && operator.result != type_oid(&SqlType::Bool) {
        return invalid("only boolean operators can have NEGATOR, RESTRICT, JOIN, HASHES or MERGES");
    }
    Ok(())
}
