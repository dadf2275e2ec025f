//! Recognises the statements about kinds of objects that Quiver does not have by their first words. The rest of such a statement is not checked.

use crate::Statement;
use crate::cursor::Cursor;
use crate::ddl::Ddl;
use quiver_base::{Error, Result};

/// A kind comes before any other kind whose name begins its own.
const KINDS: [&str; 23] = [
    "access method",
    "aggregate",
    "assertion",
    "cast",
    "collation",
    "conversion",
    "event trigger",
    "foreign data wrapper",
    "foreign table",
    "language",
    "large object",
    "operator class",
    "operator family",
    "operator",
    "publication",
    "rule",
    "server",
    "statistics",
    "system",
    "tablespace",
    "text search parser",
    "text search template",
    "transform",
];

/// Words between the verb and one of the kinds.
const MODIFIERS: [&str; 5] = ["or replace", "constraint", "default", "trusted", "procedural"];

/// The kinds whose objects can be told from the built-in ones by their names.
const NAMED_KINDS: [&str; 9] = [
    "aggregate",
    "collation",
    "event trigger",
    "foreign data wrapper",
    "foreign table",
    "publication",
    "rule",
    "server",
    "statistics",
];

impl Cursor<'_> {
    /// DROP … IF EXISTS of such a kind, which migrations use to clean up after their earlier versions.
    pub(super) fn drop_absent(&mut self) -> Result<Option<Ddl>> {
        let start = self.at;
        let Some(kind) = self.take_any(&NAMED_KINDS).filter(|_| self.take("if exists")) else {
            self.at = start;
            return Ok(None);
        };
        let names = self.list(|cursor| {
            let name = cursor.object_name()?;
            match kind {
                "aggregate" => cursor.skip_parentheses()?,
                "rule" => drop(cursor.expect("on").and_then(|()| cursor.object_name())?),
                _ => {}
            }
            Ok(name)
        })?;
        self.cascade();
        Ok(Some(Ddl::DropAbsent { kind, names }))
    }

    /// Fails with 0A000 if a kind of object that Quiver lacks comes next.
    pub(super) fn refuse_missing_kind(&mut self, verb: &str) -> Result<()> {
        if self.is_any(&["user mapping for", "user mapping if"]) {
            return Err(Error::unsupported(format!("{verb} USER MAPPING")));
        }
        if verb == "COMMENT ON" && self.is("subscription") {
            return Err(Error::unsupported("COMMENT ON SUBSCRIPTION"));
        }
        let start = self.at;
        // After COMMENT ON, CONSTRAINT is itself a kind.
        while (verb == "CREATE" || self.is("procedural")) && self.take_any(&MODIFIERS).is_some() {}
        if let Some(kind) = self.take_any(&KINDS) {
            return Err(Error::unsupported(format!("{verb} {}", kind.to_uppercase())));
        }
        self.at = start;
        Ok(())
    }

    /// 0A000 for a statement whose first word has been taken, or 42601 if its other words do not follow.
    pub(super) fn missing_statement(&mut self, first: &str, others: &str) -> Result<Statement> {
        self.expect(others)?;
        Err(Error::unsupported(format!("{first} {others}").to_uppercase()))
    }

    /// Fails with 0A000 if one of the clauses of a statement comes next.
    pub(super) fn refuse_clauses(&mut self, statement: &str, clauses: &[&'static str]) -> Result<()> {
        let Some(clause) = self.take_any(clauses) else { return Ok(()) };
        Err(Error::unsupported(format!("{statement} ... {}", clause.trim_end_matches(" (").to_uppercase())))
    }
}
