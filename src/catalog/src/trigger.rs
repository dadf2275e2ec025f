//! Triggers. They are part of their table, so creating one waits for the table's writers and invalidates their plans.

use quiver_base::ColumnId;
use serde::{Deserialize, Serialize};

/// A trigger. A row trigger of a partitioned table also applies to the partitions, which hold no copy of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trigger {
    /// Its oid in pg_trigger.
    pub oid: u32,
    /// Its name. Triggers fire in the order of their names.
    pub name: String,
    /// The oid of its function.
    pub function: u32,
    /// The values of `TG_ARGV`.
    pub arguments: Vec<String>,
    /// BEFORE or INSTEAD OF, or else AFTER.
    pub is_before: bool,
    /// INSTEAD OF. Such a trigger fires as a BEFORE trigger does, for a relation that stores nothing.
    pub is_instead: bool,
    /// When it fires, if it is a constraint trigger.
    pub constraint: Option<super::Deferral>,
    /// FOR EACH ROW, or else FOR EACH STATEMENT.
    pub is_per_row: bool,
    /// The statements that fire it.
    pub events: Vec<TriggerEvent>,
    /// UPDATE OF. Without any column, every UPDATE fires it.
    pub columns: Vec<ColumnId>,
    /// The expression after WHEN.
    pub condition: Option<String>,
    /// The names after REFERENCING OLD TABLE and NEW TABLE.
    pub transition_tables: [Option<String>; 2],
    /// The sessions in which it fires.
    pub firing: TriggerFiring,
}

impl Trigger {
    /// The oid of pg_trigger, which is the class of comments on triggers.
    pub const CLASS: u32 = 2620;

    /// `INSTEAD OF`, `BEFORE` or `AFTER`.
    pub fn timing(&self) -> &'static str {
        if self.is_instead {
            "INSTEAD OF"
        } else if self.is_before {
            "BEFORE"
        } else {
            "AFTER"
        }
    }

    /// `ROW` or `STATEMENT`.
    pub fn level(&self) -> &'static str {
        if self.is_per_row { "ROW" } else { "STATEMENT" }
    }
}

/// A kind of statement that fires triggers. The order is that of the bits of `pg_trigger.tgtype`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[allow(missing_docs)] // PostgreSQL's words
pub enum TriggerEvent {
    Insert,
    Delete,
    Update,
    Truncate,
}

impl TriggerEvent {
    /// The statement's keyword.
    pub fn keyword(self) -> &'static str {
        match self {
            Self::Insert => "INSERT",
            Self::Delete => "DELETE",
            Self::Update => "UPDATE",
            Self::Truncate => "TRUNCATE",
        }
    }
}

/// The values of `session_replication_role` under which a trigger fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)] // PostgreSQL's words
pub enum TriggerFiring {
    Origin,
    Replica,
    Always,
    Disabled,
}
