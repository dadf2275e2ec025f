//! Parses storage parameters, tablespaces and table access methods.

use crate::cursor::Cursor;
use crate::{Parameter, ParameterChange};
use quiver_base::{Error, Result};

impl Cursor<'_> {
    /// `WITH (…)`, if it comes next.
    pub(super) fn with_parameters(&mut self) -> Result<Vec<Parameter>> {
        Ok(self.clause("with", |cursor| cursor.parenthesized(Self::parameter))?.unwrap_or_default())
    }

    /// `SET (…)` or `RESET (…)`, if one comes next.
    pub(super) fn parameter_change(&mut self) -> Result<Option<ParameterChange>> {
        if !self.is_any(&["set (", "reset ("]) {
            return Ok(None);
        }
        let resets = self.expect_any(&["set", "reset"])? == "reset";
        Ok(Some(ParameterChange { resets, parameters: self.parenthesized(Self::parameter)? }))
    }

    pub(super) fn parameter(&mut self) -> Result<Parameter> {
        let first = self.name()?;
        let (namespace, name) = match self.clause(".", Self::name)? {
            Some(name) => (Some(first), name),
            None => (None, first),
        };
        Ok(Parameter { namespace, name, value: self.clause("=", Self::parameter_value)? })
    }

    /// An integer loses its leading zeros. Any other number stays as it is written.
    fn parameter_value(&mut self) -> Result<String> {
        if self.is_number() {
            let text = self.number()?;
            return Ok(text.parse::<i32>().map_or(text, |integer| integer.to_string()));
        }
        let start = self.at;
        let value = self.name_or_string()?;
        if !matches!(self.keyword(0), "." | "(" | "[") {
            return Ok(value);
        }
        // PostgreSQL's grammar takes any type name here.
        self.at = start;
        self.skip_type()?;
        Ok(self.since(start).sql().1.to_lowercase())
    }

    /// The name after TABLESPACE, which must be that of the default tablespace.
    pub(super) fn tablespace(&mut self) -> Result<()> {
        match self.name()?.as_str() {
            "pg_default" => Ok(()),
            _ => Err(Error::unsupported("a tablespace other than pg_default")),
        }
    }

    /// The name of a table's access method, which must be that of PostgreSQL's default.
    pub(super) fn table_access_method(&mut self) -> Result<()> {
        match self.take("default") || self.name()? == "heap" {
            true => Ok(()),
            false => Err(Error::unsupported("a table access method other than heap")),
        }
    }
}
