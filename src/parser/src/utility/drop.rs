//! Parses DROP, TRUNCATE and COMMENT, which name objects of any kind.

use super::TABLE;
use crate::cursor::Cursor;
use crate::ddl::{CommentTarget, Ddl, DropObjects, ObjectKind, Truncate};
use crate::idents;
use datafusion::sql::sqlparser::ast::{DataType, ObjectName};
use quiver_base::{Error, Result, SqlState, TextSearchKind};

const KINDS: [(&str, ObjectKind); 12] = [
    ("table", ObjectKind::Table),
    ("collection", ObjectKind::Table),
    ("view", ObjectKind::View),
    ("materialized view", ObjectKind::MaterializedView),
    ("index", ObjectKind::Index),
    ("sequence", ObjectKind::Sequence),
    ("schema", ObjectKind::Schema),
    ("type", ObjectKind::Type),
    ("domain", ObjectKind::Domain),
    ("extension", ObjectKind::Extension),
    ("text search configuration", ObjectKind::TextSearch(TextSearchKind::Configuration)),
    ("text search dictionary", ObjectKind::TextSearch(TextSearchKind::Dictionary)),
];

impl Cursor<'_> {
    pub(super) fn drop_objects(&mut self) -> Result<Ddl> {
        let kind = self.choose(&KINDS).ok_or_else(|| self.syntax_error())?;
        let concurrently = kind == ObjectKind::Index && self.take("concurrently");
        let if_exists = self.take("if exists");
        let names = self.list(|cursor| cursor.name_of(kind))?;
        Ok(Ddl::Drop(DropObjects { kind, names, if_exists, cascade: self.cascade(), concurrently }))
    }

    fn name_of(&mut self, kind: ObjectKind) -> Result<ObjectName> {
        if matches!(kind, ObjectKind::Schema | ObjectKind::Extension) {
            return Ok(ObjectName::from(vec![self.ident()?]));
        }
        let start = self.at;
        let name = self.object_name()?;
        let is_whole = self.at_end() || self.is_any(&[",", "cascade", "restrict", "is"]);
        if is_whole || !matches!(kind, ObjectKind::Type | ObjectKind::Domain) {
            return Ok(name);
        }
        self.at = start;
        match self.data_type()? {
            DataType::Custom(name, _) => Ok(name),
            other => Err(Error::unsupported(format!("dropping or commenting on the type {other}"))),
        }
    }

    pub(super) fn truncate(&mut self) -> Result<Ddl> {
        // A table may be named "collection".
        if self.is_name(1) || self.is("table") {
            self.take_any(&TABLE);
        }
        let tables = self.list(Self::relation)?;
        let identity = self.take_any(&["restart", "continue"]);
        if identity.is_some() {
            self.expect("identity")?;
        }
        Ok(Ddl::Truncate(Truncate {
            tables,
            restart_identity: identity == Some("restart"),
            cascade: self.cascade(),
        }))
    }

    pub(super) fn comment(&mut self) -> Result<Ddl> {
        self.expect("on")?;
        if let Some(statement) = self.schema_object("comment")? {
            return Ok(statement);
        }
        self.refuse_missing_kind("COMMENT ON")?;
        let target = match self.choose(&KINDS) {
            Some(kind) => CommentTarget::Object(kind, self.name_of(kind)?),
            None if let Some(kind) = self.routine_kind() => CommentTarget::Routine(kind, self.routine()?),
            None if self.take("trigger") => {
                let (name, table) = self.trigger_on_table()?;
                CommentTarget::Trigger { name, table }
            }
            None => match self.expect_any(&["column", "constraint", "policy", "database", "role"])? {
                "column" => column_target(&self.object_name()?)?,
                "database" => CommentTarget::Database(self.ident()?),
                "role" => CommentTarget::Role(self.ident()?),
                kind => {
                    let name = self.ident()?;
                    self.expect("on")?;
                    if kind == "policy" {
                        CommentTarget::Policy { name, table: self.object_name()? }
                    } else if !self.is_any(&["domain is", "domain ."]) && self.take("domain") {
                        CommentTarget::DomainConstraint { name, domain: self.object_name()? }
                    } else {
                        CommentTarget::Constraint { name, table: self.object_name()? }
                    }
                }
            },
        };
        self.expect("is")?;
        Ok(Ddl::Comment(target, (!self.take("null")).then(|| self.string()).transpose()?))
    }
}

/// Splits the name after COMMENT ON COLUMN.
pub(super) fn column_target(name: &ObjectName) -> Result<CommentTarget> {
    let mut parts = idents(name);
    match parts.pop() {
        Some(column) if !parts.is_empty() => {
            Ok(CommentTarget::Column { relation: ObjectName::from(parts), column })
        }
        _ => Err(Error::new(SqlState::SYNTAX_ERROR, "column name must be qualified")),
    }
}
