//! The syntax trees of statements about text search configurations and dictionaries.

use crate::admin::RoleSpec;
use datafusion::sql::sqlparser::ast::{Ident, ObjectName};

/// `name [= value]` in the definition of a configuration or a dictionary.
#[derive(Clone, Debug)]
pub struct DefinitionOption {
    /// The option's name.
    pub name: String,
    /// The value, if the statement gives one.
    pub value: Option<OptionValue>,
}

/// The value of a [`DefinitionOption`].
#[derive(Clone, Debug)]
pub enum OptionValue {
    /// A name or a keyword. A string constant counts as a quoted name.
    Name(ObjectName),
    /// A number with its sign.
    Number(String),
}

/// The action of ALTER TEXT SEARCH CONFIGURATION or DICTIONARY.
#[derive(Clone, Debug)]
pub enum TextSearchChange {
    /// RENAME TO.
    Rename(Ident),
    /// SET SCHEMA.
    SetSchema(Ident),
    /// OWNER TO.
    Owner(RoleSpec),
    /// New options of a dictionary. One without a value is removed.
    Options(Vec<DefinitionOption>),
    /// A change of the mappings of a configuration, for the named types of tokens. REPLACE without FOR names none.
    Mapping(Vec<String>, MappingChange),
}

/// A change to the mappings of some token types.
#[derive(Clone, Debug)]
#[allow(missing_docs)] // the variants and fields are named after the clauses
pub enum MappingChange {
    Add(Vec<ObjectName>),
    Alter(Vec<ObjectName>),
    Replace { old: ObjectName, new: ObjectName },
    Drop { if_exists: bool },
}
