//! Turns the options of CREATE TEXT SEARCH, and the changes of ALTER TEXT SEARCH, into definitions.

use super::{duplicate_key, find};
use crate::ddl::constraint::skipping;
use crate::ddl::names::split;
use datafusion::sql::sqlparser::ast::ObjectName;
use quiver_analyzer::context::StatementContext;
use quiver_base::TextSearchKind;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::{TextSearchDefinition, TextSearchObject, TokenMappings};
use quiver_parser::ddl::{DefinitionOption, MappingChange, OptionValue};
use quiver_parser::{folded, idents};
use quiver_text::{Dictionary, Template, TokenType};
use std::collections::BTreeSet;

/// The most dictionaries for one type of token. PostgreSQL accepts more, but then cannot use the configuration.
const DICTIONARIES_MAX: usize = 100;

fn invalid(message: impl Into<String>) -> Error {
    Error::new(SqlState::SYNTAX_ERROR, message)
}

fn value_of(option: &DefinitionOption) -> Result<&OptionValue> {
    option.value.as_ref().ok_or_else(|| invalid(format!("{} requires a parameter", option.name)))
}

fn name_of(option: &DefinitionOption) -> Result<&ObjectName> {
    match value_of(option)? {
        OptionValue::Name(name) => Ok(name),
        OptionValue::Number(_) => Err(invalid(format!("argument of {} must be a name", option.name))),
    }
}

fn text_of(option: &DefinitionOption) -> Result<(String, String)> {
    let text = match value_of(option)? {
        OptionValue::Name(name) => idents(name).iter().map(folded).collect::<Vec<_>>().join("."),
        OptionValue::Number(number) => number.clone(),
    };
    Ok((option.name.clone(), text))
}

/// The options of CREATE TEXT SEARCH CONFIGURATION.
pub(super) fn configuration(
    ctx: &StatementContext<'_>,
    options: &[DefinitionOption],
) -> Result<TextSearchDefinition> {
    let (mut has_parser, mut source) = (false, None);
    for option in options {
        match option.name.as_str() {
            "copy" => source = Some(find(ctx, TextSearchKind::Configuration, name_of(option)?)?),
            "parser" => {
                let name = split(ctx, name_of(option)?)?;
                if name.name != "default" || name.schema.as_ref().is_some_and(|schema| schema != "pg_catalog")
                {
                    let message = format!("text search parser \"{name}\" does not exist");
                    return Err(Error::new(SqlState::UNDEFINED_OBJECT, message));
                }
                has_parser = true;
            }
            other => {
                return Err(invalid(format!(
                    "text search configuration parameter \"{other}\" not recognized"
                )));
            }
        }
    }
    match (source, has_parser) {
        (Some(_), true) => Err(invalid("cannot specify both PARSER and COPY options")),
        (Some(source), false)
            if ctx.txn.database().text_search.configuration(source)?.parser() != quiver_text::PARSER_OID =>
        {
            Err(Error::unsupported("COPY of a configuration for technical text"))
        }
        (Some(source), false) => {
            ctx.txn.database().text_search.mappings(source).map(TextSearchDefinition::Configuration)
        }
        (None, _) => Ok(TextSearchDefinition::Configuration(TokenMappings::new())),
    }
}

/// The options of CREATE TEXT SEARCH DICTIONARY.
pub(super) fn dictionary(
    ctx: &StatementContext<'_>,
    name: &str,
    given: &[DefinitionOption],
) -> Result<TextSearchDefinition> {
    let (templates, others): (Vec<_>, Vec<_>) = given.iter().partition(|option| option.name == "template");
    let required = || Error::new(SqlState::INVALID_OBJECT_DEFINITION, "text search template is required");
    let template = template(ctx, name_of(templates.last().ok_or_else(required)?)?)?;
    let options = others.into_iter().map(text_of).collect::<Result<Vec<_>>>()?;
    Dictionary::new(name, template, &options)?;
    Ok(TextSearchDefinition::Dictionary { template, options })
}

fn template(ctx: &StatementContext<'_>, name: &ObjectName) -> Result<Template> {
    let (name, database) = (split(ctx, name)?, ctx.txn.database());
    let path = ctx.settings.search_path();
    let is_searched = |schema: &String| match &name.schema {
        Some(named) => named == schema,
        None => schema == "pg_catalog" || path.contains(schema),
    };
    let exists = quiver_pg_catalog::templates(&database).any(|(known, _, schema)| {
        known == name.name && database.schemas.get(&schema).is_some_and(|schema| is_searched(&schema.name))
    });
    if !exists {
        let message = format!("text search template \"{name}\" does not exist");
        return Err(Error::new(SqlState::UNDEFINED_OBJECT, message));
    }
    Template::from_name(&name.name).ok_or_else(|| {
        Error::unsupported(format!("the text search template \"{}\"", name.name))
            .with_detail("Its dictionaries are read from files on the server.")
    })
}

/// The options of ALTER TEXT SEARCH DICTIONARY.
pub(super) fn change_options(object: &mut TextSearchObject, changes: &[DefinitionOption]) -> Result<()> {
    let TextSearchDefinition::Dictionary { template, options } = &mut object.definition else {
        return Err(Error::internal("a configuration has no options"));
    };
    for change in changes {
        options.retain(|(name, _)| *name != change.name);
        if change.value.is_some() {
            options.push(text_of(change)?);
        }
    }
    Dictionary::new(&object.name, *template, options).map(drop)
}

/// ADD MAPPING, ALTER MAPPING and DROP MAPPING.
pub(super) fn change_mappings(
    ctx: &mut StatementContext<'_>,
    object: &mut TextSearchObject,
    names: &[String],
    change: &MappingChange,
) -> Result<()> {
    let TextSearchDefinition::Configuration(mappings) = &mut object.definition else {
        return Err(Error::internal("a dictionary has no mappings"));
    };
    let token = |name: &String| {
        let missing =
            || Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("token type \"{name}\" does not exist"));
        TokenType::from_alias(name).ok_or_else(missing)
    };
    let tokens = names.iter().map(token).collect::<Result<BTreeSet<_>>>()?;
    match change {
        MappingChange::Add(names) | MappingChange::Alter(names) => {
            let dictionaries = dictionaries(ctx, names)?;
            for token in tokens {
                if mappings.insert(token, dictionaries.clone()).is_some()
                    && matches!(change, MappingChange::Add(_))
                {
                    let values = format!("{}, {}, 1", object.oid, token.id());
                    return Err(duplicate_key(
                        "pg_ts_config_map_index",
                        "mapcfg, maptokentype, mapseqno",
                        &values,
                    ));
                }
            }
        }
        MappingChange::Replace { old, new } => {
            let old = find(ctx, TextSearchKind::Dictionary, old)?;
            let new = find(ctx, TextSearchKind::Dictionary, new)?;
            let named = mappings.iter_mut().filter(|(token, _)| tokens.is_empty() || tokens.contains(token));
            named
                .flat_map(|(_, dictionaries)| dictionaries)
                .filter(|oid| **oid == old)
                .for_each(|oid| *oid = new);
        }
        MappingChange::Drop { if_exists } => {
            for token in tokens.into_iter().filter(|token| mappings.remove(token).is_none()) {
                let message = format!("mapping for token type \"{}\" does not exist", token.alias());
                if !if_exists {
                    return Err(Error::new(SqlState::UNDEFINED_OBJECT, message));
                }
                skipping(ctx, SqlState::UNDEFINED_OBJECT, format!("{message}, skipping"));
            }
        }
    }
    Ok(())
}

fn dictionaries(ctx: &StatementContext<'_>, names: &[ObjectName]) -> Result<Vec<u32>> {
    if names.len() > DICTIONARIES_MAX {
        let message = format!("a token type cannot have more than {DICTIONARIES_MAX} dictionaries");
        return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    names.iter().map(|name| find(ctx, TextSearchKind::Dictionary, name)).collect()
}
