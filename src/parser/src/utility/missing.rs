//! Recognises the statements about kinds of objects that Quiver does not have by their first words. The rest of such a statement
//! is not checked.

use crate::Statement;
use crate::cursor::Cursor;
use crate::ddl::{AbsentObject, Ddl};
use quiver_base::{Error, Result};

/// The unsupported kinds of objects. If one name is a prefix of another, the longer one comes first.
const KINDS: [&str; 18] = [
    "access method",
    "assertion",
    "conversion",
    "event trigger",
    "foreign data wrapper",
    "foreign table",
    "language",
    "large object",
    "operator class",
    "operator family",
    "publication",
    "rule",
    "server",
    "system",
    "tablespace",
    "text search parser",
    "text search template",
    "transform",
];

/// Words between the verb and one of the kinds.
const MODIFIERS: [&str; 5] = ["or replace", "constraint", "default", "trusted", "procedural"];

impl Cursor<'_> {
    /// DROP of such a kind, which migrations use to clean up after their earlier versions.
    pub(super) fn drop_absent(&mut self) -> Result<Option<Ddl>> {
        let start = self.at;
        self.take("procedural");
        let is_mapping = self.is_any(&["user mapping for", "user mapping if"]);
        let kind = self.take_any(if is_mapping { &["user mapping"] } else { &KINDS });
        let is_object = |kind: &&str| !["assertion", "large object", "system"].contains(kind);
        let Some(kind) = kind.filter(is_object) else {
            self.at = start;
            return Ok(None);
        };
        let if_exists = self.take("if exists");
        let objects = self.list(|cursor| cursor.absent_object(kind))?;
        self.cascade();
        Ok(Some(Ddl::DropAbsent { kind, objects, if_exists }))
    }

    fn absent_object(&mut self, kind: &str) -> Result<AbsentObject> {
        let ty =
            (kind == "transform").then(|| self.expect("for").and_then(|()| self.data_type())).transpose()?;
        match kind {
            "transform" => self.expect("language")?,
            "user mapping" => {
                self.expect("for").and_then(|()| self.name()).and_then(|_| self.expect("server"))?
            }
            _ => {}
        }
        let name = self.object_name()?;
        let relation =
            (kind == "rule").then(|| self.expect("on").and_then(|()| self.object_name())).transpose()?;
        let method = kind
            .starts_with("operator")
            .then(|| self.expect("using").and_then(|()| self.name()))
            .transpose()?;
        Ok(AbsentObject { name, ty, relation, method })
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
