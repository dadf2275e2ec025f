//! The syntax trees of storage parameters, and of the storage settings of columns.

use datafusion::sql::sqlparser::ast::Ident;

/// `[namespace.]name [= value]`.
#[derive(Clone, Debug)]
pub struct Parameter {
    /// The qualifier, such as `toast`.
    pub namespace: Option<String>,
    /// The parameter's name.
    pub name: String,
    /// The value, if the statement gives one.
    pub value: Option<String>,
}

impl Parameter {
    /// The value that the parameter is set to: `true` if the statement gives none.
    pub fn text(&self) -> &str {
        self.value.as_deref().unwrap_or("true")
    }
}

/// `SET (…)` or `RESET (…)`.
#[derive(Clone, Debug)]
pub struct ParameterChange {
    /// True for RESET, and false for SET.
    pub resets: bool,
    /// The parameters in parentheses.
    pub parameters: Vec<Parameter>,
}

/// A change of how a column is stored or sampled.
#[derive(Clone, Debug)]
pub enum ColumnSetting {
    /// SET STORAGE.
    Storage(String),
    /// SET COMPRESSION.
    Compression(String),
    /// SET STATISTICS.
    Statistics(i32),
    /// SET or RESET of the column's options.
    Parameters(ParameterChange),
}

/// An action of ALTER TABLE that changes parameters or storage settings.
#[derive(Clone, Debug)]
pub enum StorageChange {
    /// SET or RESET of the table's storage parameters.
    Table(ParameterChange),
    /// ALTER COLUMN.
    Column(Ident, ColumnSetting),
    /// SET STATISTICS of an index: the number of a column, from 1, and the target.
    KeyStatistics(usize, i32),
    /// CLUSTER ON an index, or SET WITHOUT CLUSTER.
    Cluster(Option<Ident>),
}

impl StorageChange {
    /// The action's name in PostgreSQL's error messages.
    pub fn action(&self) -> &'static str {
        match self {
            StorageChange::Table(ParameterChange { resets: false, .. }) => "SET",
            StorageChange::Table(_) => "RESET",
            StorageChange::KeyStatistics(..) => "ALTER COLUMN ... SET STATISTICS",
            StorageChange::Cluster(Some(_)) => "CLUSTER ON",
            StorageChange::Cluster(None) => "SET WITHOUT CLUSTER",
            StorageChange::Column(_, setting) => match setting {
                ColumnSetting::Storage(_) => "ALTER COLUMN ... SET STORAGE",
                ColumnSetting::Compression(_) => "ALTER COLUMN ... SET COMPRESSION",
                ColumnSetting::Statistics(_) => "ALTER COLUMN ... SET STATISTICS",
                ColumnSetting::Parameters(ParameterChange { resets: false, .. }) => "ALTER COLUMN ... SET",
                ColumnSetting::Parameters(_) => "ALTER COLUMN ... RESET",
            },
        }
    }
}
