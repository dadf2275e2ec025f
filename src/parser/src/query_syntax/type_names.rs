//! The syntax of type names.

use super::words;
use crate::cursor::{Cursor, Kind};
use datafusion::sql::sqlparser::tokenizer::Token;
use quiver_base::Result;

/// Released versions accept a modifier after the integer types, too.
const WITH_MODIFIERS: [&str; 9] =
    ["int", "integer", "smallint", "bigint", "float", "decimal", "dec", "numeric", "varchar"];
const NATIONAL: [&str; 3] = ["national character", "national char", "nchar"];

/// The types after whose names sqlparser reads no modifiers, and which have none in PostgreSQL. Released versions accept and
/// ignore a modifier after `text`.
const WITHOUT_MODIFIERS: [&str; 9] =
    ["bool", "bytea", "date", "float4", "float8", "json", "jsonb", "regclass", "uuid"];

impl Cursor<'_> {
    /// A type name with its modifiers and array bounds.
    pub(crate) fn skip_type(&mut self) -> Result<()> {
        self.take_lacking("setof", "SETOF");
        if self.is("interval") {
            self.at += 1;
            self.skip_modifiers()?;
            self.skip_interval_fields()?;
        } else if !self.skip_keyword_type()? {
            if !self.is_function_name() {
                return Err(self.syntax_error());
            }
            if self.is_ahead(1, "(") && WITHOUT_MODIFIERS.contains(&self.keyword(0)) {
                let message = format!("type modifier is not allowed for type \"{}\"", self.keyword(0));
                return Err(self.invalid_at(self.at, message));
            }
            self.object_name()?;
            self.skip_modifiers()?;
        }
        let start = self.at;
        if self.take("array") {
            let brackets = if self.is("[") { Vec::new() } else { vec![Token::LBracket, Token::RBracket] };
            self.respell(start, brackets);
        }
        while self.take("[") {
            self.take_kind(Kind::Number);
            self.expect("]")?;
        }
        Ok(())
    }

    /// A type that the SQL standard names with keywords, other than `interval`. Returns false if no such type comes next.
    pub(super) fn skip_keyword_type(&mut self) -> Result<bool> {
        let start = self.at;
        if self.take_any(&NATIONAL).is_some() {
            self.respell(start, words("CHARACTER"));
            self.take("varying");
        } else if self.take_any(&["bit", "character", "char"]).is_some() {
            self.take("varying");
        } else if self.take_any(&["timestamp", "time"]).is_some() {
            self.skip_modifiers()?;
            if self.take_any(&["with time", "without time"]).is_some() {
                self.expect("zone")?;
            }
            return Ok(true);
        } else if self.take_any(&["boolean", "real", "double precision"]).is_some() {
            return Ok(true);
        } else if self.take_any(&WITH_MODIFIERS).is_none() {
            return Ok(false);
        }
        self.skip_modifiers()?;
        Ok(true)
    }

    pub(super) fn skip_modifiers(&mut self) -> Result<()> {
        if self.is("(") { self.parenthesized(Self::skip_modifier).map(drop) } else { Ok(()) }
    }

    /// sqlparser reads no parentheses around a modifier.
    fn skip_modifier(&mut self) -> Result<()> {
        if !(self.is("(") && self.is_kind(1, Kind::Number) && self.is_ahead(2, ")")) {
            return self.skip_expression();
        }
        let (start, number) = (self.at, self.peek(1).map(|it| Token::Number(it.value.clone(), false)));
        self.at += 3;
        self.respell(start, number.into_iter().collect());
        Ok(())
    }

    /// `DAY TO SECOND(3)` and the like, if they come next.
    pub(crate) fn skip_interval_fields(&mut self) -> Result<()> {
        let Some(mut last) = self.take_any(&["year", "month", "day", "hour", "minute", "second"]) else {
            return Ok(());
        };
        let smaller: &[&str] = match last {
            "year" => &["month"],
            "day" => &["hour", "minute", "second"],
            "hour" => &["minute", "second"],
            "minute" => &["second"],
            _ => &[],
        };
        if !smaller.is_empty() && self.take("to") {
            last = self.expect_any(smaller)?;
        }
        if last == "second" { self.skip_modifiers() } else { Ok(()) }
    }
}
