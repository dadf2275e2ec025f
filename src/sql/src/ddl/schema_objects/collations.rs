//! The options of CREATE COLLATION, and the collations of a table that comes from a backup or from the past.

use super::lookup;
use crate::ddl::names::last_part;
use datafusion::sql::sqlparser::ast::{Ident, ObjectName};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::{Column, Database, SchemaObjectKind, UserCollation};
use quiver_parser::ddl::{ObjectOption, ObjectReference};
use quiver_parser::{folded, idents};
use quiver_pg_catalog::schema_objects::{collation_of, fixed_value};
use quiver_types::catalog::Collation;
use quiver_wire::notice::Notice;
use std::collections::BTreeMap;

const OPTIONS: [&str; 8] =
    ["from", "locale", "lc_collate", "lc_ctype", "provider", "deterministic", "rules", "version"];

fn invalid(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_OBJECT_DEFINITION, message)
}

/// The values of the options by their names; 42601 for options that exclude each other.
fn values(options: &[ObjectOption]) -> Result<BTreeMap<&str, String>> {
    let (mut values, syntax) =
        (BTreeMap::new(), |message: String| Err(Error::new(SqlState::SYNTAX_ERROR, message)));
    for (name, value) in options {
        let value = match value {
            _ if !OPTIONS.contains(&name.as_str()) => {
                return syntax(format!("collation attribute \"{name}\" not recognized"));
            }
            Some(value) => {
                let part = |it: &Ident| if it.quote_style.is_some() { it.value.clone() } else { folded(it) };
                idents(value).iter().map(part).collect::<Vec<_>>().join(".")
            }
            None if name == "deterministic" => "true".to_owned(),
            None => return syntax(format!("{name} requires a parameter")),
        };
        values.insert(name.as_str(), value);
    }
    let has = |name: &str| values.contains_key(name);
    if values.len() < options.len()
        || has("from") && values.len() > 1
        || has("locale") && (has("lc_collate") || has("lc_ctype"))
    {
        return syntax("conflicting or redundant options".to_owned());
    }
    Ok(values)
}

pub(super) fn define(ctx: &mut StatementContext<'_>, options: &[ObjectOption]) -> Result<UserCollation> {
    let values = values(options)?;
    if let ([(_, Some(source))], true) = (options, values.contains_key("from")) {
        return copy(ctx, source);
    }
    let keyword = |name: &str| values.get(name).map(|it| it.to_ascii_lowercase());
    let locale = |name: &str| {
        values
            .get(name)
            .or(values.get("locale"))
            .ok_or_else(|| invalid(format!("parameter \"{name}\" must be specified")))
    };
    let is_deterministic = match keyword("deterministic").as_deref() {
        None | Some("true" | "on" | "1") => true,
        Some("false" | "off" | "0") => false,
        Some(_) => return Err(Error::new(SqlState::SYNTAX_ERROR, "deterministic requires a Boolean value")),
    };
    match keyword("provider").as_deref() {
        _ if values.contains_key("rules") => Err(Error::unsupported("a collation with RULES")),
        Some("icu") => {
            let written = locale("locale")?;
            let tag = quiver_functions::language_tag(written)?;
            if tag != *written {
                let message = format!("using standard form \"{tag}\" for ICU locale \"{written}\"");
                ctx.notices.push(Notice::new(SqlState::SUCCESSFUL_COMPLETION, message));
            }
            Ok(UserCollation { libc: None, language_tag: Some(tag), is_deterministic })
        }
        None | Some("libc") => {
            let names = [locale("lc_collate")?.clone(), locale("lc_ctype")?.clone()];
            if !is_deterministic {
                let message = "nondeterministic collations not supported with this provider";
                return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            libc_order(&names[1])?;
            Ok(UserCollation { language_tag: libc_order(&names[0])?, libc: Some(names), is_deterministic })
        }
        Some(other) => Err(invalid(format!("unrecognized collation provider: {other}"))),
    }
}

/// The locale of a built-in collation, if its provider is the C library.
fn libc_locale(collation: &Collation) -> Option<&'static str> {
    fixed_value("pg_collation", &[("collname", collation.name())], "collcollate")
}

/// The language tag for a locale of the C library.
fn libc_order(locale: &str) -> Result<Option<String>> {
    match Collation::named(locale).filter(|it| libc_locale(it).is_some()) {
        Some(found) => Ok(found.language_tag().map(str::to_owned)),
        None => Err(Error::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("could not create locale \"{locale}\""),
        )
        .with_hint("pg_collation lists the available locales.")),
    }
}

fn copy(ctx: &StatementContext<'_>, source: &ObjectName) -> Result<UserCollation> {
    let reference =
        ObjectReference { kind: SchemaObjectKind::Collation, name: source.clone(), operands: [None, None] };
    if let Some(found) = lookup::find(ctx, &reference, false)?.and_then(|it| it.collation().cloned()) {
        return Ok(found);
    }
    let built_in = Collation::named(&last_part(source)).filter(|it| !it.is_default());
    let built_in = built_in.ok_or_else(|| invalid("collation \"default\" cannot be copied"))?;
    let libc = libc_locale(&built_in).map(|locale| [locale; 2].map(str::to_owned));
    Ok(UserCollation {
        libc,
        language_tag: built_in.language_tag().map(str::to_owned),
        is_deterministic: true,
    })
}

/// Gives a column of the database `origin` the collation of `database` that has the same rules, and the same oid or name.
pub(crate) fn adopt_collation(column: &mut Column, origin: &Database, database: &Database) -> Result<()> {
    let Some(old) = origin.objects.get(&Collation::oid_of(column.collation.as_deref())) else {
        return Ok(());
    };
    let mut candidates = database
        .objects
        .get(&old.oid)
        .into_iter()
        .chain(database.objects.values().filter(|it| it.name == old.name));
    let Some(found) = candidates.find(|it| it.definition == old.definition).and_then(|it| collation_of(it))
    else {
        let message =
            format!("collation \"{}\" of column \"{}\" has changed or does not exist", old.name, column.name);
        return Err(Error::new(SqlState::UNDEFINED_OBJECT, message));
    };
    column.collation = Some(found.stored_form());
    Ok(())
}
