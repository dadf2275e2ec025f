//! The input and output of the reg types: converts the names of relations, types, functions, operators, schemas, roles and text
//! search objects to oids and back.

use crate::context::CatalogContext;
use crate::context::names::{
    format_type, quote_ident, regclass, regclass_name, regproc, regproc_name, regtype, regtype_name,
    split_name, type_list,
};
use crate::definitions::schema_objects::shown_name;
use crate::definitions::text_search;
use crate::definitions::user_routines;
use quiver_base::TextSearchKind;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_types::catalog::{FixedTable, PG_CATALOG, fixed};

/// `text::ty` of a reg type: an oid in digits, `-` for none, or a name; an error if there is no such object.
pub(crate) fn object_oid(context: &CatalogContext, ty: &SqlType, name: &str) -> Result<i64> {
    if name.trim() == "-" {
        return Ok(0);
    }
    if let Some(oid) = find(context, ty, name)? {
        return Ok(oid.into());
    }
    let (state, kind) = match ty {
        SqlType::Regnamespace | SqlType::Regrole if split_name(name)?.len() > 1 => {
            return Err(Error::new(SqlState::INVALID_NAME, "invalid name syntax"));
        }
        SqlType::Regclass => (SqlState::UNDEFINED_TABLE, "relation"),
        SqlType::Regtype => (SqlState::UNDEFINED_OBJECT, "type"),
        SqlType::Regnamespace => (SqlState::INVALID_SCHEMA_NAME, "schema"),
        SqlType::Regrole => (SqlState::UNDEFINED_OBJECT, "role"),
        SqlType::Regoper | SqlType::Regoperator => {
            let message = format!("operator does not exist: {name}");
            return Err(Error::new(SqlState::UNDEFINED_FUNCTION, message));
        }
        _ => (SqlState::UNDEFINED_FUNCTION, "function"),
    };
    Err(Error::new(state, format!("{kind} \"{name}\" does not exist")))
}

/// The object's oid, if there is one.
pub(crate) fn find(context: &CatalogContext, ty: &SqlType, name: &str) -> Result<Option<u32>> {
    if let Ok(oid) = name.trim().parse() {
        return Ok(Some(oid));
    }
    if let Some(oid) = user_routines::find(context, ty, name)? {
        return Ok(Some(oid));
    }
    // Built-in functions and operators are in these schemas only.
    let is_known = |name: &String| {
        matches!(name.as_str(), "pg_catalog" | "public" | "information_schema")
            || crate::context::vector_schema::schema(&context.database)
                .is_some_and(|schema| schema.name == *name)
    };
    let path = name.split('(').next().and_then(|path| path.rsplit_once('.'));
    if matches!(ty, SqlType::Regproc | SqlType::Regprocedure | SqlType::Regoper | SqlType::Regoperator)
        && let Some((schema, _)) = path
        && !split_name(schema)?.last().is_some_and(is_known)
    {
        return Ok(None);
    }
    match ty {
        SqlType::Regclass => regclass(context, name),
        SqlType::Regtype => regtype(context, name),
        SqlType::Regnamespace => {
            let parts = split_name(name)?;
            let found = parts.last().and_then(|name| context.database.schema_named(name));
            Ok(found.map(|schema| schema.id))
        }
        SqlType::Regrole => {
            let parts = split_name(name)?;
            if let Some(role) = context.catalog.roles.values().find(|it| parts.last() == Some(&it.name)) {
                return Ok(Some(role.id));
            }
            let Some(table) = fixed().tables.get("pg_authid") else { return Ok(None) };
            let known =
                |row: &&Vec<Option<String>>| table.value(row, "rolname") == parts.last().map(String::as_str);
            Ok(table.rows.iter().find(known).and_then(|row| number(table, row, "oid")))
        }
        SqlType::Regconfig => text_search::oid(context, TextSearchKind::Configuration, name).map(Some),
        SqlType::Regdictionary => text_search::oid(context, TextSearchKind::Dictionary, name).map(Some),
        SqlType::Regprocedure => function_with_arguments(&|name| regtype(context, name), name),
        SqlType::Regoper => Ok(operator_named(name)?.or(defined_operator(context, name, None))),
        SqlType::Regoperator => {
            let type_named = |name: &str| regtype(context, name);
            let (own, types) = signature(&type_named, name, "operator")?;
            Ok(operator_with_arguments(&type_named, name)?.or(defined_operator(context, &own, Some(&types))))
        }
        _ => regproc(name),
    }
}

/// The text form of an oid. With `None`, the number is printed.
pub(crate) fn object_name(context: &CatalogContext, ty: &SqlType, oid: i64) -> Option<String> {
    let oid = u32::try_from(oid).ok()?;
    if oid == 0 {
        return Some(
            if matches!(ty, SqlType::Regoper | SqlType::Regoperator) { "0" } else { "-" }.to_owned(),
        );
    }
    match ty {
        SqlType::Regoper | SqlType::Regoperator if let Some(it) = context.database.objects.get(&oid) => {
            let shown = shown_name(context, it);
            Some(if *ty == SqlType::Regoper { shown.split_once('(')?.0.to_owned() } else { shown })
        }
        SqlType::Regclass => Some(regclass_name(context, oid)),
        SqlType::Regtype => Some(regtype_name(context, oid)),
        SqlType::Regproc if let Some(it) = user_routines::listed(context, oid) => {
            Some(user_routines::shown_name(context, &it))
        }
        SqlType::Regprocedure if let Some(it) = user_routines::listed(context, oid) => {
            Some(crate::routine_signature(context, &it))
        }
        SqlType::Regproc => Some(regproc_name(oid)),
        SqlType::Regconfig => text_search::name(context, TextSearchKind::Configuration, oid),
        SqlType::Regdictionary => text_search::name(context, TextSearchKind::Dictionary, oid),
        SqlType::Regnamespace => context.schema(oid).map(|schema| quote_ident(&schema.name)),
        SqlType::Regrole => match context.catalog.roles.get(&oid) {
            Some(role) => Some(quote_ident(&role.name)),
            None => {
                let table = fixed().tables.get("pg_authid")?;
                Some(quote_ident(table.value(row_of(table, oid)?, "rolname")?))
            }
        },
        SqlType::Regprocedure => {
            let table = fixed().tables.get("pg_proc")?;
            let row = row_of(table, oid)?;
            let types = table.value(row, "proargtypes")?.split_ascii_whitespace().map(type_name);
            let types = types.collect::<Vec<_>>().join(",");
            Some(format!("{}({types})", quote_ident(table.value(row, "proname")?)))
        }
        SqlType::Regoper | SqlType::Regoperator => {
            let table = fixed().tables.get("pg_operator")?;
            let row = row_of(table, oid)?;
            let name = table.value(row, "oprname")?;
            if *ty == SqlType::Regoper {
                return Some(name.to_owned());
            }
            let side = |column| match table.value(row, column) {
                None | Some("0") => "NONE".to_owned(),
                Some(oid) => type_name(oid),
            };
            Some(format!("{name}({},{})", side("oprleft"), side("oprright")))
        }
        _ => None,
    }
}

fn type_name(oid: &str) -> String {
    format_type(oid.parse().unwrap_or(0), None)
}

fn number(table: &FixedTable, row: &[Option<String>], column: &str) -> Option<u32> {
    table.value(row, column)?.parse().ok()
}

fn row_of(table: &'static FixedTable, oid: u32) -> Option<&'static [Option<String>]> {
    let oid = oid.to_string();
    let row = table.rows.iter().find(|row| table.value(row, "oid") == Some(&oid))?;
    Some(row)
}

/// Finds a type by its name.
type Types<'a> = &'a dyn Fn(&str) -> Result<Option<u32>>;

/// A name and the types in the parentheses after it.
fn signature(types_named: Types<'_>, text: &str, kind: &str) -> Result<(String, Vec<Option<u32>>)> {
    let bad = |message: String| Error::new(SqlState::INVALID_TEXT_REPRESENTATION, message);
    let open = text.find('(').ok_or_else(|| bad("expected a left parenthesis".to_owned()))?;
    let inner = text[open + 1..].trim_end().strip_suffix(')');
    let inner = inner.ok_or_else(|| bad("expected a right parenthesis".to_owned()))?;
    let mut types = Vec::new();
    for name in type_list(inner).map(str::trim) {
        if kind == "operator" && name.eq_ignore_ascii_case("none") {
            types.push(None);
            continue;
        }
        let found = types_named(name)?;
        let missing = || Error::new(SqlState::UNDEFINED_OBJECT, format!("type \"{name}\" does not exist"));
        types.push(Some(found.ok_or_else(missing)?));
    }
    Ok((text[..open].trim().to_owned(), types))
}

fn function_with_arguments(types_named: Types<'_>, text: &str) -> Result<Option<u32>> {
    let (name, types) = signature(types_named, text, "function")?;
    let parts = split_name(&name)?;
    let wanted = types.iter().flatten().map(u32::to_string).collect::<Vec<_>>().join(" ");
    let Some(table) = fixed().tables.get("pg_proc") else { return Ok(None) };
    let found = table.rows.iter().find(|row| {
        table.value(row, "proname") == parts.last().map(String::as_str)
            && table.value(row, "proargtypes") == Some(&wanted)
    });
    Ok(found.and_then(|row| number(table, row, "oid")))
}

/// The bare symbol of `pg_catalog.=`.
fn symbol(name: &str) -> &str {
    name.rsplit_once('.').map_or(name, |(_, symbol)| symbol).trim()
}

/// The user-defined operator with a name that may have a schema, and with these operands if they are given.
fn defined_operator(context: &CatalogContext, name: &str, operands: Option<&[Option<u32>]>) -> Option<u32> {
    let path = match name.rsplit_once('.') {
        Some((schema, _)) => split_name(schema).ok()?,
        None => context.settings.search_path(),
    };
    let fits = |own: [u32; 2]| operands.is_none_or(|it| it == own.map(Some));
    let mut named = context
        .database
        .objects
        .values()
        .filter(|it| it.name == symbol(name) && it.operator().is_some_and(|it| fits(it.operands)));
    named.find_map(|it| Some(context.database.find_object(&path, it.key())?.oid))
}

fn operator_named(name: &str) -> Result<Option<u32>> {
    let Some(table) = fixed().tables.get("pg_operator") else { return Ok(None) };
    let mut found = table.rows.iter().filter(|row| table.value(row, "oprname") == Some(symbol(name)));
    match (found.next(), found.next()) {
        (Some(_), Some(_)) => {
            let message = format!("more than one operator named {name}");
            Err(Error::new(SqlState::AMBIGUOUS_FUNCTION, message))
        }
        (one, _) => Ok(one.and_then(|row| number(table, row, "oid"))),
    }
}

fn operator_with_arguments(types_named: Types<'_>, text: &str) -> Result<Option<u32>> {
    let (name, types) = signature(types_named, text, "operator")?;
    let [left, right] = types.as_slice() else {
        let message = if types.len() > 2 { "too many arguments" } else { "missing argument" };
        return Err(
            Error::new(SqlState::SYNTAX_ERROR, message).with_hint("Provide two argument types for operator.")
        );
    };
    let Some(table) = fixed().tables.get("pg_operator") else { return Ok(None) };
    let is = |row: &[Option<String>], column, wanted: &Option<u32>| {
        number(table, row, column).unwrap_or(0) == wanted.unwrap_or(0)
    };
    let fits = |row: &&Vec<Option<String>>| {
        table.value(row, "oprname") == Some(symbol(&name))
            && is(row, "oprleft", left)
            && is(row, "oprright", right)
    };
    let mut found: Vec<_> = table.rows.iter().filter(fits).collect();
    // Built-in operators come first, because `pg_catalog` is searched first.
    found.sort_by_key(|row| number(table, row, "oprnamespace") != Some(PG_CATALOG));
    Ok(found.first().and_then(|row| number(table, row, "oid")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signatures_are_found() {
        let known = |name: &str| Ok(crate::context::names::fixed_type(name));
        assert_eq!(function_with_arguments(&known, "upper(text)").expect("valid"), Some(871));
        assert_eq!(operator_with_arguments(&known, "=(int4,int4)").expect("valid"), Some(96));
        assert_eq!(operator_with_arguments(&known, "pg_catalog.-(NONE,integer)").expect("valid"), Some(558));
        assert_eq!(operator_with_arguments(&known, "=(int4,vector)").expect("valid"), None);
        assert!(operator_with_arguments(&known, "=(int4)").is_err());
        assert!(operator_named("=").is_err());
        assert!(function_with_arguments(&known, "upper").is_err());
    }
}
