//! Reads the table options that change how rows are stored and which rows are visible: the partition key and the time to live.

use crate::Table;
use quiver_base::ColumnId;

/// The option that names the column by which flushes and merges group a table's rows.
pub const PARTITION_KEY_OPTION: &str = "partition_key";
/// The option that holds the SQL expression for the time at which a row expires.
pub const EXPIRATION_OPTION: &str = "ttl_expiration_expression";

impl Table {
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
}
