//! User-defined routines and the functions of extensions in the system catalogs: pg_proc, `regproc` names, and the functions that
//! print their definitions.

use crate::context::CatalogContext;
use crate::context::call::{Arguments, Value, int, oid};
use crate::context::names::{quote_ident, regtype, split_name, type_text};
use crate::context::rows::{Cell, Rows};
use crate::extensions::functions::{self as of_extensions, Member};
use crate::privileges::acl_of;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_catalog::{
    Language, ParameterMode, Routine, RoutineParameter, RoutineVolatility, Securable, Support,
};
use quiver_functions::quote_literal;
use quiver_types::oids::{type_of_oid, type_oid};
use std::sync::Arc;

/// The user-defined routine or the function of an extension with this oid.
pub(crate) fn listed(context: &CatalogContext, oid: u32) -> Option<Arc<Routine>> {
    context.database.routines.get(oid).cloned().or_else(|| Member::of(oid)?.listed(&context.database))
}

/// The listed routines with this name in `schemas`, in the order of these schemas.
fn listed_along(context: &CatalogContext, schemas: &[u32], name: &str) -> Vec<Arc<Routine>> {
    let named = context
        .database
        .routines
        .named(name)
        .cloned()
        .chain(of_extensions::listed_as(&context.database, name));
    let mut found: Vec<_> = named.filter(|it| schemas.contains(&it.schema)).collect();
    found.sort_by_key(|it| schemas.iter().position(|schema| *schema == it.schema));
    found
}

/// The letter of a mode in pg_proc, and its keyword.
pub(crate) fn mode_names(mode: ParameterMode) -> (&'static str, &'static str) {
    match mode {
        ParameterMode::In => ("i", "IN"),
        ParameterMode::Out => ("o", "OUT"),
        ParameterMode::InOut => ("b", "INOUT"),
        ParameterMode::Variadic => ("v", "VARIADIC"),
        ParameterMode::Table => ("t", "OUT"),
    }
}

pub(crate) fn language_name(routine: &Routine) -> &'static str {
    match routine.language {
        _ if routine.aggregate.is_some() => "internal",
        _ if Member::of(routine.oid).is_some() => "c",
        Language::Sql => "sql",
        Language::Plpgsql => "plpgsql",
    }
}

/// The oid of the type of each argument that a VARIADIC parameter of this type takes. `None` unless the type is an array.
pub fn variadic_item(array: u32) -> Option<u32> {
    let named = crate::context::names::fixed_type;
    match type_of_oid(array) {
        Some(SqlType::Array(item)) => Some(type_oid(&item)),
        _ if named("anyarray") == Some(array) => named("anyelement"),
        _ if named("anycompatiblearray") == Some(array) => named("anycompatible"),
        _ => quiver_types::oids::enum_of(array).filter(|(_, is_array)| *is_array).map(|_| array - 1),
    }
}

pub(crate) fn pg_proc(context: &CatalogContext, rows: &mut Rows<'_>) {
    let database = &context.database;
    for it in of_extensions::listed(database).map(|(_, it)| it).chain(database.routines.iter().cloned()) {
        let it = &*it;
        let all = || it.parameters.iter();
        let language = crate::context::fixed_rows::rows_with("pg_language", "lanname", language_name(it))
            .find_map(|row| row.first()?.as_deref()?.parse::<u32>().ok());
        let has_modes = all().any(|it| it.mode != ParameterMode::In);
        let variadic =
            all().find(|it| it.mode == ParameterMode::Variadic).and_then(|it| variadic_item(it.ty));
        let defaults: Vec<&str> = all().filter_map(|it| it.default.as_deref()).collect();
        let settings: Vec<String> =
            it.settings.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let volatility = match it.volatility {
            RoutineVolatility::Immutable => "i",
            RoutineVolatility::Stable => "s",
            RoutineVolatility::Volatile => "v",
        };
        let names: Vec<String> = all().map(|it| it.name.clone()).collect();
        let modes: Vec<String> = all().map(|it| mode_names(it.mode).0.to_owned()).collect();
        let member = Member::of(it.oid);
        let acl = database.acls.get(&Securable::Function(it.oid)).cloned();
        let acl = acl.or_else(|| member?.initial_acl().map(Arc::new));
        rows.push([
            ("oid", it.oid.into()),
            ("proname", it.name.as_str().into()),
            ("pronamespace", it.schema.into()),
            ("proowner", it.owner.into()),
            ("prolang", language.into()),
            ("procost", Cell::Float(it.cost.unwrap_or(100.0))),
            ("prorows", Cell::Float(if it.returns_set { it.rows.unwrap_or(1000.0) } else { 0.0 })),
            ("provariadic", variadic.unwrap_or(0).into()),
            ("prosupport", 0.into()),
            ("prokind", it.noun()[..1].into()),
            ("prosecdef", it.is_definer.into()),
            ("proleakproof", it.is_leakproof.into()),
            ("proisstrict", it.is_strict.into()),
            ("proretset", it.returns_set.into()),
            ("provolatile", volatility.into()),
            ("proparallel", it.parallel.as_deref().unwrap_or("unsafe")[..1].into()),
            ("pronargs", it.inputs().count().into()),
            ("pronargdefaults", defaults.len().into()),
            ("prorettype", it.result.into()),
            ("proargtypes", Cell::Ints(it.inputs().map(|it| it.ty.into()).collect())),
            ("proallargtypes", has_modes.then(|| Cell::Ints(all().map(|it| it.ty.into()).collect())).into()),
            ("proargmodes", has_modes.then_some(modes).into()),
            ("proargnames", all().any(|it| !it.name.is_empty()).then_some(names).into()),
            ("proargdefaults", (!defaults.is_empty()).then(|| defaults.join(", ")).into()),
            ("prosrc", if it.aggregate.is_some() { "aggregate_dummy" } else { &it.body }.into()),
            ("probin", member.map(Member::library).into()),
            // PostgreSQL has no SQL text in this column, so a scan of pg_proc need not pay for the layout.
            ("prosqlbody", standard_body(context, it, false).into()),
            ("proconfig", (!settings.is_empty()).then_some(settings).into()),
            ("proacl", acl_of(context, acl.as_deref())),
        ]);
    }
}

/// The answer of the catalog function `name`, if it is about functions and its first argument is a user-defined one.
pub(crate) fn answer(context: &CatalogContext, name: &str, args: Arguments<'_>) -> Option<Value> {
    let routine = &*listed(context, oid(args, 0)?)?;
    let text = match name {
        "pg_function_is_visible" => return Some(Value::Bool(is_visible(context, routine))),
        "pg_get_function_arguments" => arguments(context, routine, true),
        "pg_get_function_identity_arguments" => arguments(context, routine, false),
        "pg_get_function_result" if !routine.is_procedure => result(context, routine),
        "pg_get_functiondef" if routine.aggregate.is_none() => definition(context, routine),
        "pg_get_function_sqlbody" => standard_body(context, routine, true)?,
        "pg_get_function_arg_default" => {
            let parameter = routine.parameters.get(usize::try_from(int(args, 1)? - 1).ok()?)?;
            crate::deparse::qualified::text_or(context, None, parameter.default.as_ref()?, str::to_owned)
        }
        _ => return None,
    };
    Some(Value::Text(text))
}

/// A body in the form of the SQL standard. A dump needs this form, because the names in a string are resolved only when it runs.
fn standard_body(context: &CatalogContext, routine: &Routine, lays_out: bool) -> Option<String> {
    if !routine.has_standard_body() {
        return None;
    }
    let body = crate::deparse::qualified::body(context, routine).unwrap_or_else(|| routine.body.clone());
    let is_shown = lays_out && !crate::deparse::qualified::is_wanted(context);
    let laid_out = is_shown.then(|| crate::deparse::index_text::body_text(context, routine, &body)).flatten();
    let statements =
        laid_out.unwrap_or_else(|| if body.is_empty() { String::new() } else { format!(" {body};\n") });
    Some(format!("BEGIN ATOMIC\n{statements}END"))
}

pub(crate) fn pg_aggregate(context: &CatalogContext, rows: &mut Rows<'_>) {
    let oid_of = |support: &Support| match support {
        Support::Defined(oid) => Some(*oid),
        Support::BuiltIn { name, .. } => crate::context::fixed_rows::rows_with("pg_proc", "proname", name)
            .find_map(|row| row.first()?.as_deref()?.parse::<u32>().ok()),
    };
    for (routine, it) in context.database.routines.iter().filter_map(|it| Some((it, it.aggregate.as_ref()?)))
    {
        rows.push([
            ("aggfnoid", routine.oid.into()),
            ("aggkind", "n".into()),
            ("aggtransfn", oid_of(&it.transition).unwrap_or(0).into()),
            ("aggfinalfn", it.finish.as_ref().and_then(oid_of).unwrap_or(0).into()),
            ("aggfinalextra", it.finish_takes_inputs.into()),
            ("aggfinalmodify", "r".into()),
            ("aggmfinalmodify", "r".into()),
            ("aggtranstype", it.state.into()),
            ("agginitval", it.initial.as_deref().into()),
            ("aggminitval", Cell::Null),
        ]);
    }
}

fn is_visible(context: &CatalogContext, routine: &Routine) -> bool {
    let found = listed_along(context, &context.search_path(), &routine.name);
    found.iter().find(|it| it.input_types() == routine.input_types()).is_some_and(|it| it.oid == routine.oid)
        && !Member::of(routine.oid).is_some_and(Member::is_hidden)
}

fn qualified_name(context: &CatalogContext, routine: &Routine) -> String {
    format!("{}.{}", quote_ident(&context.schema_name(routine.schema)), quote_ident(&routine.name))
}

/// A routine's name, with its schema unless the search path finds it.
pub(crate) fn shown_name(context: &CatalogContext, routine: &Routine) -> String {
    if is_visible(context, routine) { quote_ident(&routine.name) } else { qualified_name(context, routine) }
}

/// A routine as `regprocedure` and messages show it.
pub fn routine_signature(context: &CatalogContext, routine: &Routine) -> String {
    let types: Vec<String> = routine.inputs().map(|it| type_text(context, it.ty, None)).collect();
    format!("{}({})", shown_name(context, routine), types.join(","))
}

/// The routine that the text of a `regproc` or a `regprocedure` names.
pub(crate) fn find(context: &CatalogContext, ty: &SqlType, text: &str) -> Result<Option<u32>> {
    let (name, types) = match (ty, text.trim().strip_suffix(')').and_then(|it| it.split_once('('))) {
        (SqlType::Regproc, _) => (text, None),
        (SqlType::Regprocedure, Some((name, types))) => (name, Some(types)),
        _ => return Ok(None),
    };
    let mut path = split_name(name)?;
    let name = path.pop().unwrap_or_default();
    let is_bare = path.is_empty();
    let schemas = path.pop().map_or_else(
        || context.search_path(),
        |it| Vec::from_iter(context.database.schema_named(&it).map(|it| it.id)),
    );
    let mut found = listed_along(context, &schemas, &name);
    found.retain(|it| !(is_bare && Member::of(it.oid).is_some_and(Member::is_hidden)));
    if let Some(types) = types.filter(|_| !found.is_empty()) {
        let types = crate::context::names::type_list(types).map(|it| regtype(context, it));
        let types = types.collect::<Result<Option<Vec<u32>>>>()?;
        return Ok(found.iter().find(|it| Some(it.input_types()) == types).map(|it| it.oid));
    }
    // The name of a built-in or user-defined function keeps the meaning that it had before the extensions' functions were listed.
    let is_built_in = crate::context::fixed_rows::rows_with("pg_proc", "proname", &name).next().is_some();
    if is_bare && is_built_in || found.iter().any(|it| Member::of(it.oid).is_none()) {
        found.retain(|it| Member::of(it.oid).is_none());
    }
    if found.iter().any(|it| it.input_types() != found[0].input_types()) {
        return Err(Error::new(
            SqlState::AMBIGUOUS_FUNCTION,
            format!("more than one function named \"{text}\""),
        ));
    }
    Ok(found.first().map(|it| it.oid))
}

fn name_and_type(context: &CatalogContext, parameter: &RoutineParameter) -> String {
    let ty = type_text(context, parameter.ty, None);
    if parameter.name.is_empty() { ty } else { format!("{} {ty}", quote_ident(&parameter.name)) }
}

fn arguments(context: &CatalogContext, routine: &Routine, with_defaults: bool) -> String {
    let shown = routine.parameters.iter().filter(|it| it.mode != ParameterMode::Table).map(|it| {
        let mode = (routine.is_procedure || it.mode != ParameterMode::In)
            .then(|| format!("{} ", mode_names(it.mode).1));
        let default = it.default.as_ref().filter(|_| with_defaults).map(|sql| {
            format!(" DEFAULT {}", crate::deparse::qualified::text_or(context, None, sql, str::to_owned))
        });
        mode.unwrap_or_default() + &name_and_type(context, it) + &default.unwrap_or_default()
    });
    shown.collect::<Vec<_>>().join(", ")
}

fn result(context: &CatalogContext, routine: &Routine) -> String {
    let columns: Vec<String> = routine
        .outputs()
        .filter(|it| it.mode == ParameterMode::Table)
        .map(|it| name_and_type(context, it))
        .collect();
    match type_text(context, routine.result, None) {
        _ if !columns.is_empty() => format!("TABLE({})", columns.join(", ")),
        ty if routine.returns_set => format!("SETOF {ty}"),
        ty => ty,
    }
}

fn definition(context: &CatalogContext, it: &Routine) -> String {
    let (kind, name) = (it.noun().to_uppercase(), qualified_name(context, it));
    let mut lines = vec![format!("CREATE OR REPLACE {kind} {name}({})", arguments(context, it, true))];
    lines.extend((!it.is_procedure).then(|| format!(" RETURNS {}", result(context, it))));
    lines.push(format!(" LANGUAGE {}", language_name(it)));
    let flag = |is_set: bool, word: &str| is_set.then(|| format!(" {word}"));
    let traits = [
        flag(it.volatility == RoutineVolatility::Immutable, "IMMUTABLE"),
        flag(it.volatility == RoutineVolatility::Stable, "STABLE"),
        it.parallel.as_ref().map(|word| format!(" PARALLEL {}", word.to_uppercase())),
        flag(it.is_strict, "STRICT"),
        flag(it.is_definer, "SECURITY DEFINER"),
        flag(it.is_leakproof, "LEAKPROOF"),
        it.cost.filter(|cost| *cost != 100.0).map(|cost| format!(" COST {cost}")),
        it.rows.filter(|rows| *rows != 1000.0).map(|rows| format!(" ROWS {rows}")),
    ];
    lines.extend(traits.into_iter().flatten().reduce(|all, next| all + &next));
    for (name, value) in &it.settings {
        let items: Vec<String> = match name.as_str() {
            "search_path" => value.split(',').map(|it| quote_literal(it.trim().trim_matches('"'))).collect(),
            _ => vec![quote_literal(value)],
        };
        lines.push(format!(" SET {} TO {}", quote_ident(name), items.join(", ")));
    }
    if let Some(body) = standard_body(context, it, true) {
        return format!("{}\n{body}\n", lines.join("\n"));
    }
    let mut tag = format!("${}", it.noun());
    while it.body.contains(&tag) {
        tag.push('x');
    }
    let library = Member::of(it.oid).map_or(String::new(), |it| format!("'{}', ", it.library()));
    format!("{}\nAS {library}{tag}${}{tag}$\n", lines.join("\n"), it.body)
}
