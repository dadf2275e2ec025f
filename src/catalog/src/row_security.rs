//! Row-level security as the catalog stores it: the policies of a table, and the options of a view that decide whose policies
//! apply.

use super::{Access, Table, View};
use quiver_base::{ColumnId, TableId};
use serde::{Deserialize, Serialize};

/// The row-level security of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowSecurity {
    /// Whether the policies apply. Without any policy, a table then shows no rows.
    pub enabled: bool,
    /// Whether they apply to the table's owner too.
    pub forced: bool,
    /// The policies, in the order of their names.
    pub policies: Vec<Policy>,
}

/// A policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    /// The policy's oid in pg_policy.
    pub id: u32,
    /// The policy's name, unique in its table.
    pub name: String,
    /// The statements to which it applies.
    pub command: PolicyCommand,
    /// A row has to pass at least one permissive policy and all restrictive ones.
    pub permissive: bool,
    /// The oids of the roles to which it applies; 0 stands for PUBLIC.
    pub roles: Vec<u32>,
    /// USING: the existing rows that a statement sees.
    pub using: Option<PolicyCondition>,
    /// WITH CHECK: the rows that a statement may write.
    pub check: Option<PolicyCondition>,
}

/// The statements to which a policy applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)] // SQL's words
pub enum PolicyCommand {
    All,
    Select,
    Insert,
    Update,
    Delete,
}

/// The condition of a policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyCondition {
    /// SQL text that the binder parses again. Relations are qualified, and so are the columns in subqueries, so that objects
    /// which are created later cannot change its meaning.
    pub sql: String,
    /// The tables and views that it reads, each with a column, or with column 0 for the relation itself.
    pub reads: Vec<(TableId, ColumnId)>,
}

impl RowSecurity {
    /// Whether the table uses nothing of row-level security.
    pub fn is_unused(&self) -> bool {
        !self.enabled && !self.forced && self.policies.is_empty()
    }
}

impl Policy {
    /// USING and WITH CHECK, as far as the policy has them.
    pub fn conditions(&self) -> impl Iterator<Item = &PolicyCondition> {
        self.using.iter().chain(&self.check)
    }
}

impl View {
    /// The role whose privileges and policies apply to the relations that the view reads; `None` for the current role.
    pub fn reads_as(&self) -> Option<u32> {
        (self.options.security_invoker != Some(true)).then_some(self.owner)
    }
}

impl Access {
    /// Whether the policies of a table restrict the role. They do not if it bypasses them, or owns a table without FORCE.
    pub fn is_restricted_on(&self, table: &Table) -> bool {
        let security = &table.row_security;
        security.enabled
            && !self.bypasses_row_security()
            && (security.forced || !self.has_privileges_of(table.owner))
    }
}
