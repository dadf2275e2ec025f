//! CREATE, ALTER and DROP of functions, procedures and aggregates. Only its real owner may change a routine, even in a database with open access,
//! because its body runs with the privileges of other roles.

mod aggregate;
mod standard_body;

use super::constraint::skipping;
use super::done;
use super::names::{creation_schema, new_owner, split, stored_text};
use crate::outcome::Outcome;
use crate::privileges::{access, denied, existing_routine};
use datafusion::common::DFSchema;
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast;
use quiver_analyzer::bind::{Analyzer, Binder, Clause, RelationName, catalog_context};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_catalog::{
    CatalogEdit, Language, ParameterMode, Privileges, Routine, RoutineParameter, Securable,
};
use quiver_parser::admin::SettingChange;
use quiver_parser::ddl::{self, CreateRoutine, GrantKind, RoutineOption, RoutineStatement};
use quiver_pg_catalog::dependencies::Site;
use quiver_pg_catalog::{routine_signature, variadic_item};
use quiver_settings::NestedSettings;
use quiver_types::catalog::{is_determined, is_open};
use quiver_types::{CastContext, without_modifier};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The most input parameters, as in PostgreSQL.
const INPUTS_MAX: usize = 100;

fn invalid<T>(message: impl Into<String>) -> Result<T> {
    Err(Error::new(SqlState::INVALID_FUNCTION_DEFINITION, message))
}

fn keyword(kind: GrantKind) -> &'static str {
    match kind {
        GrantKind::Function => "FUNCTION",
        GrantKind::Procedure => "PROCEDURE",
        GrantKind::Aggregate => "AGGREGATE",
        _ => "ROUTINE",
    }
}

pub(super) async fn execute(ctx: &mut StatementContext<'_>, statement: &RoutineStatement) -> Result<Outcome> {
    match statement {
        RoutineStatement::Create(create) => create_routine(ctx, create).await,
        RoutineStatement::Alter { kind, routine, options } => {
            let mut changed = Routine::clone(&*owned(ctx, *kind, routine)?);
            options.iter().try_for_each(|option| apply(ctx, &mut changed, option))?;
            if namesake(ctx, &changed).is_some() {
                return Err(duplicate(&changed));
            }
            ctx.txn.edit(vec![CatalogEdit::PutRoutine(ctx.session.database_id, Arc::new(changed))]).await?;
            done(&format!("ALTER {}", keyword(*kind)))
        }
        RoutineStatement::Drop { kind, routines, if_exists, .. } => {
            // All names are resolved first, because a second name of a dropped routine could find another one.
            let mut oids = BTreeSet::new();
            for routine in routines {
                oids.extend(routine_to_drop(ctx, *kind, routine, *if_exists)?);
            }
            for oid in oids {
                ctx.txn.edit(vec![CatalogEdit::DropRoutine(ctx.session.database_id, oid)]).await?;
            }
            done(&format!("DROP {}", keyword(*kind)))
        }
    }
}

/// The routine that a statement names, if the current role owns it.
pub(super) fn owned(
    ctx: &StatementContext<'_>,
    kind: GrantKind,
    name: &ddl::Routine,
) -> Result<Arc<Routine>> {
    let found = existing_routine(ctx, kind, name)?;
    require_owner(ctx, &found).map(|()| found)
}

fn require_owner(ctx: &StatementContext<'_>, routine: &Routine) -> Result<()> {
    match access(ctx).has_privileges_of(routine.owner) {
        true => Ok(()),
        false => Err(denied(format!("must be owner of {} {}", routine.noun(), routine.name))),
    }
}

/// The oid of a routine that the current role may drop, or `None` if IF EXISTS skips it.
fn routine_to_drop(
    ctx: &mut StatementContext<'_>,
    kind: GrantKind,
    name: &ddl::Routine,
    if_exists: bool,
) -> Result<Option<u32>> {
    let missing = [SqlState::UNDEFINED_FUNCTION, SqlState::UNDEFINED_OBJECT, SqlState::INVALID_SCHEMA_NAME];
    let found = match existing_routine(ctx, kind, name) {
        Err(error) if if_exists && missing.contains(&error.state()) => {
            skipping(ctx, error.state(), format!("{}, skipping", error.message()));
            return Ok(None);
        }
        found => found?,
    };
    if kind == GrantKind::Function && found.aggregate.is_some() {
        return Err(is_aggregate(&found).with_hint("Use DROP AGGREGATE to drop aggregate functions."));
    }
    let schema = ctx.txn.database().protected(Securable::Schema(found.schema));
    if !schema.is_some_and(|it| access(ctx).has_privileges_of(it.owner)) {
        require_owner(ctx, &found)?;
    }
    Ok(Some(found.oid))
}

/// Another routine with the same schema, name and input types.
fn namesake(ctx: &StatementContext<'_>, routine: &Routine) -> Option<Arc<Routine>> {
    ctx.txn
        .database()
        .routines
        .named(&routine.name)
        .find(|it| {
            it.oid != routine.oid && it.schema == routine.schema && it.input_types() == routine.input_types()
        })
        .cloned()
}

fn is_aggregate(routine: &Routine) -> Error {
    Error::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is an aggregate function", routine.name))
}

fn duplicate(routine: &Routine) -> Error {
    Error::new(
        SqlState::DUPLICATE_FUNCTION,
        format!("function \"{}\" already exists with same argument types", routine.name),
    )
}

async fn create_routine(ctx: &mut StatementContext<'_>, create: &CreateRoutine) -> Result<Outcome> {
    let name = split(ctx, &create.name)?;
    let schema = creation_schema(ctx, &name)?.id;
    access(ctx).require(Securable::Schema(schema), Privileges::CREATE)?;
    let mut routine = Routine {
        oid: ctx.txn.new_oid(),
        schema,
        name: name.name,
        owner: ctx.current_role(),
        is_procedure: create.is_procedure,
        parameters: parameters(ctx, create)?,
        returns_set: create.returns_set,
        language: Language::Sql,
        ..Routine::default()
    };
    create.options.iter().try_for_each(|option| apply(ctx, &mut routine, option))?;
    let has = |test: fn(&RoutineOption) -> bool| create.options.iter().any(test);
    match (
        has(|it| matches!(it, RoutineOption::Body(_))),
        has(|it| matches!(it, RoutineOption::StandardBody(_))),
    ) {
        _ if routine.aggregate.is_some() => {}
        (true, true) => return invalid("duplicate function body specified"),
        (false, false) => return invalid("no function body specified"),
        (true, false) if !has(|it| matches!(it, RoutineOption::Language(_))) => {
            return invalid("no language specified");
        }
        (false, true) if routine.inputs().any(|it| it.ty != Routine::RECORD && is_open(it.ty)) => {
            return invalid("SQL function with unquoted function body cannot have polymorphic arguments");
        }
        (false, true) if routine.language != Language::Sql => {
            return invalid("inline SQL function body only valid for language SQL");
        }
        _ => {}
    }
    if routine.aggregate.is_none() {
        routine.result = result_type(ctx, create, &routine)?;
    }
    check_types(&routine)?;
    if let Some(old) = namesake(ctx, &routine) {
        if !create.or_replace {
            return Err(duplicate(&routine));
        }
        require_owner(ctx, &old)?;
        let hint = format!(
            "Use DROP {} {} first.",
            old.noun().to_uppercase(),
            routine_signature(&catalog_context(ctx), &old)
        );
        check_replacement(&old, &routine).map_err(|error| error.with_hint(hint))?;
        (routine.oid, routine.owner) = (old.oid, old.owner);
    }
    let routine = Arc::new(routine);
    ctx.txn.edit(vec![CatalogEdit::PutRoutine(ctx.session.database_id, routine.clone())]).await?;
    // The body is checked afterwards, because it may call its own routine.
    if routine.aggregate.is_none() && ctx.settings.is_on("check_function_bodies") {
        ctx.calls.interpreter.validate(ctx, &routine).await?;
    }
    done(&format!("CREATE {}", routine.noun().to_uppercase()))
}

fn parameters(ctx: &StatementContext<'_>, create: &CreateRoutine) -> Result<Vec<RoutineParameter>> {
    let (binder, mut all) = (Binder::new(ctx, &[]), Vec::<RoutineParameter>::new());
    for written in &create.parameters {
        quiver_base::check_interrupts()?;
        let ((oid, ty), name, mode) =
            (binder.referenced_type(&written.ty)?, written.name.clone(), written.mode);
        let shares_direction = |other: ParameterMode| {
            (mode.is_input() && other.is_input()) || (mode.is_output() && other.is_output())
        };
        if !name.is_empty() && all.iter().any(|it| it.name == name && shares_direction(it.mode)) {
            return invalid(format!("parameter name \"{name}\" used more than once"));
        }
        if mode == ParameterMode::Variadic && variadic_item(oid).is_none() {
            return invalid("VARIADIC parameter must be an array");
        }
        let is_passed = mode.is_input() || create.is_procedure;
        if is_passed && all.iter().any(|it| it.mode == ParameterMode::Variadic) {
            return invalid("VARIADIC parameter must be the last input parameter");
        }
        let default = match &written.default {
            Some(_) if !mode.is_input() => return invalid("only input parameters can have default values"),
            Some(default) => Some(default_text(ctx, &binder, default, ty.as_ref(), &name)?),
            None if is_passed && all.iter().any(|it| it.default.is_some()) => {
                return invalid("input parameters after one with a default value must also have defaults");
            }
            None => None,
        };
        all.push(RoutineParameter { name, mode, ty: oid, default });
    }
    Ok(all)
}

/// Checks the default of a parameter, and returns it as PostgreSQL shows it: an untyped literal gets a cast.
fn default_text(
    ctx: &StatementContext<'_>,
    binder: &Binder,
    default: &ast::Expr,
    ty: Option<&SqlType>,
    name: &str,
) -> Result<String> {
    let (value, text, row): (Expr, _, _) = (
        Analyzer::new(binder).expression(default, Clause::Default)?,
        stored_text(ctx, &Site::Default(ty.cloned()), default)?,
        DFSchema::empty(),
    );
    let Some(ty) = ty.map(without_modifier) else { return Ok(text) };
    let needs_cast = binder.type_of(&value, &row)? == SqlType::Unknown
        && quiver_types::oids::told_oid(&ty) < quiver_catalog::FIRST_USER_OID
        && !matches!(ty, SqlType::Bpchar(_) | SqlType::Bit(_));
    binder.assigned(value, &row, &ty, name, CastContext::Assignment)?;
    Ok(if needs_cast {
        format!("{text}::{}", quiver_analyzer::bind::TypeNames::stable_name(&ty))
    } else {
        text
    })
}

fn result_type(ctx: &StatementContext<'_>, create: &CreateRoutine, routine: &Routine) -> Result<u32> {
    let of_outputs = match routine.outputs().collect::<Vec<_>>()[..] {
        [] => routine.is_procedure.then_some(Routine::VOID),
        [only] if !routine.is_procedure => Some(only.ty),
        _ => Some(Routine::RECORD),
    };
    let written = create.result.as_ref().map(|ty| Binder::new(ctx, &[]).referenced_type(ty)).transpose()?;
    match (written, of_outputs) {
        (Some((written, _)), Some(implied)) if written != implied => {
            invalid("function result type must match the OUT parameters")
        }
        (Some((oid, _)), _) | (None, Some(oid)) => Ok(oid),
        (None, None) => invalid("function result type must be specified"),
    }
}

fn check_types(routine: &Routine) -> Result<()> {
    if routine.inputs().count() > INPUTS_MAX {
        return Err(Error::new(
            SqlState::TOO_MANY_ARGUMENTS,
            format!("functions cannot have more than {INPUTS_MAX} arguments"),
        ));
    }
    let clashes = |output: &RoutineParameter| {
        !output.name.is_empty()
            && !output.mode.is_input()
            && routine.inputs().any(|it| it.name == output.name)
    };
    match (routine.result, routine.language) {
        (Routine::TRIGGER, Language::Sql) => invalid("SQL functions cannot return type trigger"),
        (Routine::TRIGGER, _) if !routine.parameters.is_empty() || routine.returns_set => {
            invalid("trigger functions cannot have declared arguments or return a set")
        }
        (_, Language::Plpgsql) if let Some(it) = routine.outputs().find(|it| clashes(it)) => {
            invalid(format!("parameter name \"{}\" used more than once", it.name))
        }
        _ if !routine.types().all(|ty| is_determined(ty, &routine.input_types())) => {
            invalid("cannot determine result data type")
        }
        _ => Ok(()),
    }
}

/// Checks that OR REPLACE preserves everything that existing calls rely on.
fn check_replacement(old: &Routine, new: &Routine) -> Result<()> {
    if old.noun() != new.noun() {
        return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, "cannot change routine kind"));
    }
    let has_same_columns = old.result != Routine::RECORD
        || old.outputs().map(|it| (&it.name, it.ty)).eq(new.outputs().map(|it| (&it.name, it.ty)));
    if (old.result, old.returns_set) != (new.result, new.returns_set) || !has_same_columns {
        return invalid("cannot change return type of existing function");
    }
    for (old, new) in old.inputs().zip(new.inputs()) {
        if !old.name.is_empty() && old.name != new.name {
            return invalid(format!("cannot change name of input parameter \"{}\"", old.name));
        }
        if old.default.is_some() && new.default.is_none() {
            return invalid("cannot remove parameter defaults from existing function");
        }
    }
    Ok(())
}

fn apply(ctx: &StatementContext<'_>, routine: &mut Routine, option: &RoutineOption) -> Result<()> {
    use RoutineOption as O;
    match option {
        O::Volatility(_) | O::Strict(_) | O::Leakproof(_) | O::Parallel(_) | O::Cost(_) | O::Rows(_)
            if routine.is_procedure =>
        {
            return invalid("invalid attribute in procedure definition");
        }
        O::Volatility(_)
        | O::Strict(_)
        | O::Definer(_)
        | O::Leakproof(_)
        | O::Parallel(_)
        | O::Cost(_)
        | O::Setting(_)
            if routine.aggregate.is_some() =>
        {
            return Err(is_aggregate(routine));
        }
        O::Aggregate(clauses) => aggregate::define(ctx, routine, clauses)?,
        O::Language(language) => routine.language = *language,
        O::Body(body) => routine.body.clone_from(body),
        O::StandardBody(statements) => standard_body::define(ctx, routine, statements)?,
        O::Volatility(volatility) => routine.volatility = *volatility,
        O::Strict(is_strict) => routine.is_strict = *is_strict,
        O::Definer(is_definer) => routine.is_definer = *is_definer,
        O::Leakproof(true) if !access(ctx).is_superuser() => {
            return Err(denied("only superuser can define a leakproof function"));
        }
        O::Leakproof(is_leakproof) => routine.is_leakproof = *is_leakproof,
        O::Parallel(word) => routine.parallel = (*word != "unsafe").then(|| (*word).to_owned()),
        O::Cost(cost) => routine.cost = Some(*cost),
        O::Rows(_) if !routine.returns_set => {
            return Err(Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                "ROWS is not applicable when function does not return a set",
            ));
        }
        O::Rows(rows) => routine.rows = Some(*rows),
        O::Setting(change) => change_setting(ctx, &mut routine.settings, change)?,
        O::Rename(name) => routine.name.clone_from(name),
        O::Owner(owner) => routine.owner = new_owner(ctx, owner)?,
        O::Schema(schema) => {
            routine.schema = creation_schema(
                ctx,
                &RelationName { schema: Some(schema.clone()), name: routine.name.clone() },
            )?
            .id
        }
    }
    Ok(())
}

fn change_setting(
    ctx: &StatementContext<'_>,
    clauses: &mut Vec<(String, String)>,
    change: &SettingChange,
) -> Result<()> {
    let (name, value) = match change {
        SettingChange::Set(name, value) => (name, value.clone()),
        SettingChange::FromCurrent(name) => (name, Some(ctx.settings.show(name)?)),
        SettingChange::Reset(name) => (name, None),
        SettingChange::ResetAll => {
            clauses.clear();
            return Ok(());
        }
    };
    if matches!(
        name.to_lowercase().as_str(),
        "role" | "session_authorization" | "transaction_isolation" | "transaction_read_only"
    ) {
        return Err(Error::unsupported(format!("SET {name} as a clause of a function")));
    }
    clauses.retain(|(it, _)| !it.eq_ignore_ascii_case(name));
    let clause = value.map(|value| (name.clone(), value));
    NestedSettings::default().enter(ctx.settings, clause.as_slice(), None)?;
    clauses.extend(clause);
    Ok(())
}
