//! Reads the table options that change how rows are stored and which rows are visible.

use crate::{Index, Table};
use quiver_base::ColumnId;

/// The option that names the column by which flushes and merges group a table's rows.
pub const PARTITION_KEY_OPTION: &str = "partition_key";
/// The option that holds the SQL expression for the time at which a row expires.
pub const EXPIRATION_OPTION: &str = "ttl_expiration_expression";
/// The option that, if it is `true`, keeps the rows of a table with a time to live from expiring.
pub const SUSPENDED_OPTION: &str = "ttl_suspended";

/// The option that a materialized view has. Its value says whether the view is populated. No statement can set a key with a
/// space.
pub const MATERIALIZED_OPTION: &str = "materialized view";
/// The option that an unlogged table has. Such a table is stored like any other.
pub const UNLOGGED_OPTION: &str = "unlogged table";
/// The option of a temporary table that holds `drop` or `delete rows`.
pub const ON_COMMIT_OPTION: &str = "on commit";
/// The option that holds the oid of the index by which CLUSTER sorts the table. It means nothing once that index is dropped.
pub const CLUSTERED_OPTION: &str = "clustered index";
/// The option of a typed table that holds the oid of its composite type.
pub const OF_TYPE_OPTION: &str = "of type";

impl Table {
    /// The index by which CLUSTER sorts the table unless it names another.
    pub fn clustered_index(&self) -> Option<&Index> {
        let oid: u32 = self.option(CLUSTERED_OPTION)?.parse().ok()?;
        self.indexes.iter().find(|index| index.id.0 == oid)
    }

    /// The oid of the composite type whose attributes are the columns of a typed table.
    pub fn of_type(&self) -> Option<u32> {
        self.option(OF_TYPE_OPTION)?.parse().ok()
    }

    /// Whether it holds the rows of a materialized view.
    pub fn is_materialized(&self) -> bool {
        self.option(MATERIALIZED_OPTION).is_some()
    }

    /// False for a materialized view that was created or refreshed WITH NO DATA.
    pub fn is_populated(&self) -> bool {
        self.option(MATERIALIZED_OPTION) != Some("false")
    }

    /// The value of an option.
    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// The column of the partition key.
    pub fn partition_key(&self) -> Option<ColumnId> {
        let name = self.option(PARTITION_KEY_OPTION)?;
        self.columns.iter().find(|column| !column.dropped && column.name == name).map(|column| column.id)
    }

    /// The expression for the time at which a row expires, if the table has a time to live.
    pub fn expiration(&self) -> Option<&str> {
        self.option(EXPIRATION_OPTION)
    }

    /// Whether the table has a time to live that is not suspended.
    pub fn is_expiring(&self) -> bool {
        self.expiration().is_some() && self.option(SUSPENDED_OPTION) != Some("true")
    }

    /// Suspends the time to live, if the table has one.
    pub fn suspend_expiry(&mut self) {
        if self.is_expiring() {
            self.options.retain(|(name, _)| name != SUSPENDED_OPTION);
            self.options.push((SUSPENDED_OPTION.to_owned(), "true".to_owned()));
        }
    }
}
