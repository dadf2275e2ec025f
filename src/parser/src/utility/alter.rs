//! Parses ALTER TABLE, ALTER VIEW and ALTER INDEX.

use super::constraints::Attributes;
use crate::cursor::{Cursor, Kind};
use crate::ddl::{
    AlterRelation, ColumnAction, ColumnConstraint, Ddl, DetachMode, RelationKind, RowSecurity, TableAction,
};
use crate::{ColumnSetting, StorageChange};
use datafusion::sql::sqlparser::ast::{ObjectName, ReplicaIdentity};
use quiver_base::{Error, Result, SqlState};

/// The actions that need a feature which Quiver lacks, by their first words.
const MISSING: [&str; 9] = [
    "depends on extension",
    "no depends on extension",
    "disable rule",
    "enable always rule",
    "enable replica rule",
    "enable rule",
    "inherit",
    "no inherit",
    "options (",
];

const ROW_SECURITY: [(&str, RowSecurity); 4] = [
    ("enable", RowSecurity::Enable),
    ("disable", RowSecurity::Disable),
    ("force", RowSecurity::Force),
    ("no force", RowSecurity::NoForce),
];

impl Cursor<'_> {
    pub(super) fn alter_relation(&mut self, kind: RelationKind) -> Result<Ddl> {
        self.refuse_clauses("ALTER", &["all in tablespace"])?;
        let if_exists = self.take("if exists");
        let (name, only) = self.relation()?;
        let actions = match self.sole_action(kind)? {
            Some(action) => vec![action],
            None => self.list(Self::table_action)?,
        };
        Ok(Ddl::AlterRelation(AlterRelation { kind, name, if_exists, only, actions }))
    }

    /// A table's name, and whether ONLY precedes it.
    pub(super) fn relation(&mut self) -> Result<(ObjectName, bool)> {
        if self.take("only (") {
            let name = self.object_name()?;
            return self.expect(")").map(|()| (name, true));
        }
        let only = self.take("only");
        let name = self.object_name()?;
        if !only {
            self.take("*");
        }
        Ok((name, only))
    }

    /// An action that cannot be combined with others, if one comes next.
    fn sole_action(&mut self, kind: RelationKind) -> Result<Option<TableAction>> {
        Ok(Some(if self.take("set schema") {
            TableAction::SetSchema(self.ident()?)
        } else if kind != RelationKind::View && self.take("attach") {
            self.expect("partition")?;
            let partition = self.object_name()?;
            match kind {
                RelationKind::Index => TableAction::AttachIndex(partition),
                _ => TableAction::AttachPartition { partition, bound: self.partition_bound()? },
            }
        } else if kind == RelationKind::Table && self.take("detach") {
            self.expect("partition")?;
            let partition = self.object_name()?;
            let mode = self
                .choose(&[("concurrently", DetachMode::Concurrently), ("finalize", DetachMode::Finalize)]);
            TableAction::DetachPartition { partition, mode: mode.unwrap_or(DetachMode::Plain) }
        } else {
            return Ok(None);
        }))
    }

    pub(super) fn table_action(&mut self) -> Result<TableAction> {
        if let Some(is_logged) = self.choose(&[("set logged", true), ("set unlogged", false)]) {
            return Ok(TableAction::SetLogged(is_logged));
        }
        if self.take("set without oids") {
            return Ok(TableAction::AlreadySo("SET WITHOUT OIDS"));
        }
        if self.is("cluster on") {
            return Ok(TableAction::Storage(StorageChange::Cluster(self.clause("cluster on", Self::ident)?)));
        }
        if self.take("set without cluster") {
            return Ok(TableAction::Storage(StorageChange::Cluster(None)));
        }
        if let Some(has_type) = self.choose(&[("of", true), ("not of", false)]) {
            return has_type.then(|| self.object_name()).transpose().map(TableAction::Of);
        }
        self.refuse_clauses("ALTER TABLE", &MISSING)?;
        if let Some(action) = self.trigger_firing()? {
            return Ok(action);
        }
        if let Some(change) = self.parameter_change()? {
            return Ok(TableAction::Storage(StorageChange::Table(change)));
        }
        if let Some(change) = self.choose(&ROW_SECURITY) {
            return self.expect("row level security").map(|()| TableAction::RowSecurity(change));
        }
        match self.expect_any(&["add", "drop", "alter", "rename", "validate", "owner", "replica", "set"])? {
            "add" if self.begins_table_constraint() => {
                self.table_constraint().map(TableAction::AddConstraint)
            }
            "add" => {
                self.take("column");
                let if_not_exists = self.take("if not exists");
                Ok(TableAction::AddColumn { definition: self.column_definition()?, if_not_exists })
            }
            "drop" => {
                let is_constraint = self.take_any(&["constraint", "column"]) == Some("constraint");
                let (if_exists, name, cascade) = (self.take("if exists"), self.ident()?, self.cascade());
                Ok(match is_constraint {
                    true => TableAction::DropConstraint { name, if_exists, cascade },
                    false => TableAction::DropColumn { name, if_exists, cascade },
                })
            }
            "alter" if self.take("constraint") => {
                let name = self.ident()?;
                self.refuse_clauses("ALTER CONSTRAINT", &["inherit", "no inherit", "not valid"])?;
                let Attributes { deferrable, deferred, .. } = self.constraint_attributes()?;
                Ok(TableAction::AlterConstraint { name, deferrable, deferred })
            }
            "alter" => self.alter_column(),
            "rename" => self.rename(),
            "validate" => {
                self.expect("constraint").and_then(|()| self.ident()).map(TableAction::ValidateConstraint)
            }
            "owner" => self.expect("to").and_then(|()| self.role_spec()).map(TableAction::Owner),
            "replica" => self.replica_identity().map(TableAction::ReplicaIdentity),
            _ if self.take("tablespace") => {
                self.tablespace().map(|()| TableAction::AlreadySo("SET TABLESPACE"))
            }
            _ => {
                self.expect("access method")?;
                self.table_access_method().map(|()| TableAction::AlreadySo("SET ACCESS METHOD"))
            }
        }
    }

    fn rename(&mut self) -> Result<TableAction> {
        if self.take("to") {
            return self.ident().map(TableAction::Rename);
        }
        let is_constraint = self.take_any(&["constraint", "column"]) == Some("constraint");
        let old = self.ident()?;
        self.expect("to")?;
        let new = self.ident()?;
        Ok(if is_constraint {
            TableAction::RenameConstraint { old, new }
        } else {
            TableAction::RenameColumn { old, new }
        })
    }

    fn replica_identity(&mut self) -> Result<ReplicaIdentity> {
        self.expect("identity")?;
        Ok(match self.expect_any(&["default", "full", "nothing", "using index"])? {
            "default" => ReplicaIdentity::Default,
            "full" => ReplicaIdentity::Full,
            "nothing" => ReplicaIdentity::Nothing,
            _ => ReplicaIdentity::Index(self.ident()?),
        })
    }

    fn alter_column(&mut self) -> Result<TableAction> {
        self.take("column");
        if self.is_kind(0, Kind::Number) && self.is_ahead(1, "set statistics") {
            let number = self.integer()?;
            if !(1..=32_767).contains(&number) {
                let message = "column number must be in range from 1 to 32767";
                return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
            }
            self.expect("set statistics")?;
            return Ok(TableAction::Storage(StorageChange::KeyStatistics(number, self.integer()?)));
        }
        let column = self.ident()?;
        self.refuse_clauses("ALTER COLUMN", &["options (", "set expression"])?;
        let setting = match self.take_any(&["set storage", "set compression", "set statistics"]) {
            Some("set storage") => Some(ColumnSetting::Storage(self.name()?)),
            Some("set compression") => Some(ColumnSetting::Compression(self.name()?)),
            Some(_) if self.take("default") => Some(ColumnSetting::Statistics(-1)),
            Some(_) => Some(ColumnSetting::Statistics(self.integer()?)),
            None => self.parameter_change()?.map(ColumnSetting::Parameters),
        };
        Ok(match setting {
            Some(setting) => TableAction::Storage(StorageChange::Column(column, setting)),
            None => TableAction::AlterColumn(column, self.column_action()?),
        })
    }

    fn column_action(&mut self) -> Result<ColumnAction> {
        if self.take("drop") {
            return Ok(match self.expect_any(&["default", "not", "identity", "expression"])? {
                "default" => ColumnAction::DropDefault,
                "not" => self.expect("null").map(|()| ColumnAction::DropNotNull)?,
                "identity" => ColumnAction::DropIdentity { if_exists: self.take("if exists") },
                _ => ColumnAction::DropExpression { if_exists: self.take("if exists") },
            });
        }
        match self.take_any(&["set default", "set not", "set data type", "type", "add"]) {
            Some("set default") => Ok(ColumnAction::SetDefault(Box::new(self.expression()?))),
            Some("set not") => self.expect("null").map(|()| ColumnAction::SetNotNull),
            Some("add") => {
                self.expect("generated")?;
                let start = self.at;
                match self.generated()? {
                    ColumnConstraint::Identity { always, options } => {
                        Ok(ColumnAction::AddIdentity { always, options })
                    }
                    _ => Err(self.invalid_at(start, "only an identity can be added to an existing column")),
                }
            }
            Some(_) => {
                let data_type = self.data_type()?;
                Ok(ColumnAction::SetType {
                    data_type,
                    collation: self.clause("collate", Self::object_name)?,
                    using: self.clause("using", Self::expression)?.map(Box::new),
                })
            }
            None => self.identity_changes(),
        }
    }

    fn identity_changes(&mut self) -> Result<ColumnAction> {
        let (start, mut always, mut options) = (self.at, None, Vec::new());
        loop {
            if self.take("set generated") {
                always = Some(self.generated_always()?);
            } else if self.is("restart") || self.take("set") {
                if self.previous() == "set" && self.is_any(&["as", "restart", "owned"]) {
                    let option = self.keyword(0).replace("owned", "owned_by");
                    return Err(
                        self.invalid_at(self.at, format!("sequence option \"{option}\" not supported here"))
                    );
                }
                options.push(self.sequence_option()?.ok_or_else(|| self.syntax_error())?);
            } else if self.at == start {
                return Err(self.syntax_error());
            } else {
                return Ok(ColumnAction::SetIdentity { always, options });
            }
        }
    }
}
