//! Parses the statements that create or alter text search configurations and dictionaries.

use crate::cursor::{Cursor, Kind};
use crate::ddl::{Ddl, DefinitionOption, MappingChange, OptionValue, TextSearchChange};
use datafusion::sql::sqlparser::ast::{Ident, ObjectName};
use quiver_base::{Result, TextSearchKind};

impl Cursor<'_> {
    /// The words after TEXT.
    fn text_search_kind(&mut self) -> Result<TextSearchKind> {
        self.expect("search")?;
        let kinds =
            [("configuration", TextSearchKind::Configuration), ("dictionary", TextSearchKind::Dictionary)];
        self.choose(&kinds).ok_or_else(|| self.syntax_error())
    }

    pub(super) fn create_text_search(&mut self) -> Result<Ddl> {
        let (kind, name) = (self.text_search_kind()?, self.object_name()?);
        Ok(Ddl::CreateTextSearch { kind, name, options: self.parenthesized(Self::definition_option)? })
    }

    pub(super) fn alter_text_search(&mut self) -> Result<Ddl> {
        let (kind, name) = (self.text_search_kind()?, self.object_name()?);
        let change = match self.take_any(&["rename", "set", "owner"]) {
            Some("rename") => TextSearchChange::Rename(self.expect("to").and_then(|()| self.ident())?),
            Some("set") => TextSearchChange::SetSchema(self.expect("schema").and_then(|()| self.ident())?),
            Some(_) => TextSearchChange::Owner(self.expect("to").and_then(|()| self.role_spec())?),
            None if kind == TextSearchKind::Dictionary => {
                TextSearchChange::Options(self.parenthesized(Self::definition_option)?)
            }
            None => self.mapping_change()?,
        };
        Ok(Ddl::AlterTextSearch { kind, name, change })
    }

    fn mapping_change(&mut self) -> Result<TextSearchChange> {
        let verb = self.expect_any(&["add", "alter", "drop"])?;
        self.expect("mapping")?;
        let if_exists = verb == "drop" && self.take("if exists");
        let tokens = match verb == "alter" && self.is("replace") {
            true => Vec::new(),
            false => self.expect("for").and_then(|()| self.list(Self::name))?,
        };
        let change = match verb {
            "drop" => MappingChange::Drop { if_exists },
            "alter" if self.take("replace") => {
                let old = self.object_name()?;
                MappingChange::Replace { old, new: self.expect("with").and_then(|()| self.object_name())? }
            }
            verb => {
                let dictionaries = self.expect("with").and_then(|()| self.list(Self::object_name))?;
                if verb == "add" {
                    MappingChange::Add(dictionaries)
                } else {
                    MappingChange::Alter(dictionaries)
                }
            }
        };
        Ok(TextSearchChange::Mapping(tokens, change))
    }

    fn definition_option(&mut self) -> Result<DefinitionOption> {
        let name = self.name()?;
        let value = self.clause("=", |cursor| match cursor.take_kind(Kind::String) {
            Some(text) => Ok(OptionValue::Name(ObjectName::from(vec![Ident::with_quote('"', text)]))),
            None if cursor.is_number() => cursor.number().map(OptionValue::Number),
            None => cursor.object_name().map(OptionValue::Name),
        })?;
        Ok(DefinitionOption { name, value })
    }
}
