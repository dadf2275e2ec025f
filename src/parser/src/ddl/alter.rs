//! The syntax trees of ALTER TABLE, ALTER VIEW and ALTER INDEX, which share their actions.

use super::{ColumnDefinition, PartitionBound, RowSecurity, SequenceOption, TableConstraint};
use crate::StorageChange;
use crate::admin::RoleSpec;
use datafusion::sql::sqlparser::ast::{DataType, Expr, Ident, ObjectName, ReplicaIdentity};

/// ALTER TABLE, ALTER VIEW or ALTER INDEX.
#[derive(Clone, Debug)]
pub struct AlterRelation {
    /// The word after ALTER. ALTER TABLE may name a relation of any kind.
    pub kind: RelationKind,
    /// The relation's name.
    pub name: ObjectName,
    /// IF EXISTS.
    pub if_exists: bool,
    /// ONLY.
    pub only: bool,
    /// The actions. SET SCHEMA, ATTACH and DETACH are always the only action of their statement.
    pub actions: Vec<TableAction>,
}

/// The word after ALTER.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // PostgreSQL's words
pub enum RelationKind {
    Table,
    View,
    MaterializedView,
    Index,
}

/// An action of ALTER TABLE.
#[derive(Clone, Debug)]
#[allow(missing_docs)] // the variants and fields are named after the clauses
pub enum TableAction {
    AddColumn {
        definition: ColumnDefinition,
        if_not_exists: bool,
    },
    DropColumn {
        name: Ident,
        if_exists: bool,
        cascade: bool,
    },
    AlterColumn(Ident, ColumnAction),
    RenameColumn {
        old: Ident,
        new: Ident,
    },
    AddConstraint(TableConstraint),
    DropConstraint {
        name: Ident,
        if_exists: bool,
        cascade: bool,
    },
    /// ALTER CONSTRAINT of a foreign key.
    AlterConstraint {
        name: Ident,
        deferrable: bool,
        deferred: bool,
    },
    ValidateConstraint(Ident),
    RenameConstraint {
        old: Ident,
        new: Ident,
    },
    /// RENAME TO.
    Rename(Ident),
    SetSchema(Ident),
    /// OWNER TO.
    Owner(RoleSpec),
    ReplicaIdentity(ReplicaIdentity),
    /// `SET (…)` or `RESET (…)` of the relation, or a storage setting of a column.
    Storage(StorageChange),
    RowSecurity(RowSecurity),
    AttachPartition {
        partition: ObjectName,
        bound: PartitionBound,
    },
    DetachPartition {
        partition: ObjectName,
        mode: DetachMode,
    },
    /// `ALTER INDEX … ATTACH PARTITION`.
    AttachIndex(ObjectName),
    /// An action that asks for a state which every table has, such as SET WITHOUT OIDS. It holds the action's name.
    AlreadySo(&'static str),
    /// SET LOGGED, or SET UNLOGGED.
    SetLogged(bool),
    /// `OF type`, or NOT OF.
    Of(Option<ObjectName>),
    /// ENABLE or DISABLE TRIGGER, of the named trigger or of all.
    TriggerFiring(TriggerChoice, quiver_catalog::TriggerFiring),
}

/// The triggers that ENABLE TRIGGER or DISABLE TRIGGER names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TriggerChoice {
    /// One trigger.
    Named(String),
    /// USER.
    User,
    /// ALL, which includes the checks and actions of foreign keys.
    All,
}

/// The word after `DETACH PARTITION name`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // PostgreSQL's words
pub enum DetachMode {
    Plain,
    Concurrently,
    Finalize,
}

/// The action of ALTER COLUMN.
#[derive(Clone, Debug)]
#[allow(missing_docs)] // the variants and fields are named after the clauses
pub enum ColumnAction {
    SetNotNull,
    DropNotNull,
    SetDefault(Box<Expr>),
    DropDefault,
    SetType {
        data_type: DataType,
        collation: Option<ObjectName>,
        using: Option<Box<Expr>>,
    },
    AddIdentity {
        always: bool,
        options: Vec<SequenceOption>,
    },
    /// SET GENERATED, SET of a sequence option, and RESTART.
    SetIdentity {
        always: Option<bool>,
        options: Vec<SequenceOption>,
    },
    DropIdentity {
        if_exists: bool,
    },
    DropExpression {
        if_exists: bool,
    },
}

impl TableAction {
    /// The action's name in PostgreSQL's error messages.
    pub fn name(&self) -> &'static str {
        match self {
            TableAction::AddColumn { .. } => "ADD COLUMN",
            TableAction::DropColumn { .. } => "DROP COLUMN",
            TableAction::AlterColumn(_, action) => match action {
                ColumnAction::SetNotNull => "ALTER COLUMN ... SET NOT NULL",
                ColumnAction::DropNotNull => "ALTER COLUMN ... DROP NOT NULL",
                ColumnAction::SetDefault(_) | ColumnAction::DropDefault => "ALTER COLUMN ... SET DEFAULT",
                ColumnAction::SetType { .. } => "ALTER COLUMN ... SET DATA TYPE",
                ColumnAction::AddIdentity { .. } => "ALTER COLUMN ... ADD IDENTITY",
                ColumnAction::SetIdentity { .. } => "ALTER COLUMN ... SET",
                ColumnAction::DropIdentity { .. } => "ALTER COLUMN ... DROP IDENTITY",
                ColumnAction::DropExpression { .. } => "ALTER COLUMN ... DROP EXPRESSION",
            },
            TableAction::RenameColumn { .. } => "RENAME COLUMN",
            TableAction::AddConstraint(_) => "ADD CONSTRAINT",
            TableAction::DropConstraint { .. } => "DROP CONSTRAINT",
            TableAction::AlterConstraint { .. } => "ALTER CONSTRAINT",
            TableAction::ValidateConstraint(_) => "VALIDATE CONSTRAINT",
            TableAction::RenameConstraint { .. } => "RENAME CONSTRAINT",
            TableAction::Rename(_) => "RENAME TO",
            TableAction::SetSchema(_) => "SET SCHEMA",
            TableAction::Owner(_) => "OWNER TO",
            TableAction::ReplicaIdentity(_) => "REPLICA IDENTITY",
            TableAction::Storage(change) => change.action(),
            TableAction::RowSecurity(RowSecurity::Enable) => "ENABLE ROW SECURITY",
            TableAction::RowSecurity(RowSecurity::Disable) => "DISABLE ROW SECURITY",
            TableAction::RowSecurity(RowSecurity::Force) => "FORCE ROW SECURITY",
            TableAction::RowSecurity(RowSecurity::NoForce) => "NO FORCE ROW SECURITY",
            TableAction::AttachPartition { .. } | TableAction::AttachIndex(_) => "ATTACH PARTITION",
            TableAction::DetachPartition { .. } => "DETACH PARTITION",
            TableAction::AlreadySo(name) => name,
            TableAction::Of(Some(_)) => "OF",
            TableAction::Of(None) => "NOT OF",
            TableAction::SetLogged(true) => "SET LOGGED",
            TableAction::SetLogged(false) => "SET UNLOGGED",
            TableAction::TriggerFiring(_, quiver_catalog::TriggerFiring::Disabled) => "DISABLE TRIGGER",
            TableAction::TriggerFiring(..) => "ENABLE TRIGGER",
        }
    }
}
