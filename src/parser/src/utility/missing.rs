//! Recognises the statements about kinds of objects that Quiver does not have by their first words. The rest of such a statement is not checked.

use crate::Statement;
use crate::cursor::Cursor;
use crate::ddl::Ddl;
use datafusion::sql::sqlparser::ast::{DataType, Ident, ObjectName};
use quiver_base::{Error, Result};

/// A kind comes before any other kind whose name begins its own.
const KINDS: [&str; 22] = [
    "access method",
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

impl Cursor<'_> {
    /// DROP … IF EXISTS of such a kind, which migrations use to clean up after their earlier versions.
    pub(super) fn drop_absent(&mut self) -> Result<Option<Ddl>> {
        let start = self.at;
        self.take("procedural");
        let kind = self.take_any(&KINDS).or_else(|| self.take_any(&["user mapping"]));
        let is_object = |kind: &&str| !["assertion", "large object", "system"].contains(kind);
        let Some(kind) = kind.filter(is_object).filter(|_| self.take("if exists")) else {
            self.at = start;
            return Ok(None);
        };
        let objects = self.list(|cursor| cursor.absent_object(kind))?;
        self.cascade();
        Ok(Some(Ddl::DropAbsent { kind, objects }))
    }

    /// The name of an object, and the types that belong to it.
    fn absent_object(&mut self, kind: &str) -> Result<(ObjectName, Vec<DataType>)> {
        let word = |text: &str| ObjectName::from(vec![Ident::new(text)]);
        match kind {
            "cast" => {
                let from = self.expect("(").and_then(|()| self.data_type())?;
                let to = self.expect("as").and_then(|()| self.data_type())?;
                self.expect(")").map(|()| (word(&format!("from type {from} to type {to}")), vec![from, to]))
            }
            "operator" => {
                while self.is_ahead(1, ".") {
                    self.at += 2;
                }
                let start = self.at;
                while !self.at_end() && !self.is("(") {
                    self.at += 1;
                }
                let symbol = word(self.since(start).sql().1.trim());
                let operands =
                    self.parenthesized(|it| (!it.take("none")).then(|| it.data_type()).transpose())?;
                Ok((symbol, operands.into_iter().flatten().collect()))
            }
            "transform" => {
                self.expect("for").and_then(|()| self.data_type())?;
                Ok((self.expect("language").and_then(|()| self.object_name())?, Vec::new()))
            }
            "user mapping" => {
                self.expect("for")?;
                self.at += 1;
                Ok((self.expect("server").and_then(|()| self.object_name())?, Vec::new()))
            }
            _ => {
                let name = self.object_name()?;
                match kind {
                    "rule" => drop(self.expect("on").and_then(|()| self.object_name())?),
                    "operator class" | "operator family" => {
                        drop(self.expect("using").and_then(|()| self.name())?)
                    }
                    _ => {}
                }
                Ok((name, Vec::new()))
            }
        }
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
