//! The variables that a statement of a user-defined function can name. The analyser turns each one that it meets into a
//! parameter.

use datafusion::logical_expr::Expr;
use parking_lot::Mutex;
use quiver_base::SqlType;
use quiver_catalog::Routine;
use quiver_exec::WorkTable;
use quiver_parser::plpgsql::{Program, Slot};
use std::sync::Arc;

/// The variables of one statement.
#[derive(Debug, Default)]
pub struct Variables {
    /// The body that declares them.
    pub program: Arc<Program>,
    /// The last of the program's names that is in scope.
    pub scope: Option<usize>,
    /// The type of each variable. A `record` has none before it is assigned.
    pub types: Vec<Option<Arc<SqlType>>>,
    /// The expression that stands for each variable, if the statement takes no parameters.
    pub values: Option<Vec<Expr>>,
    /// Whether the statement is a definition from the catalog, which names user-defined functions only with their schemas.
    pub is_stored: bool,
    /// The routine's owner, if its body has the standard form. Such a body names built-in functions without their schema.
    pub standard_owner: Option<u32>,
    /// The aggregate for which the body was generated. Its calls mean that aggregate's functions, whatever overloads they have
    /// now.
    pub aggregate: Option<Arc<Routine>>,
    /// The transition tables that are no variables.
    pub scanned: Vec<ScannedTable>,
    /// Whether EXECUTE runs the statement, so that `$1` is a value of its USING and no variable.
    pub is_dynamic: bool,
    /// The type of `$1`, if the statement runs for many calls at once. That array holds the rows of [`ARGUMENTS_TABLE`], which
    /// has a column for each used variable.
    pub arguments: Option<SqlType>,
    /// The meaning of `$1`, `$2` and so on in the plan.
    pub used: Mutex<Vec<VariableUse>>,
}

/// A variable, or a field of one, that has become a parameter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VariableUse {
    /// The variable.
    pub slot: Slot,
    /// The position of the field.
    pub field: Option<usize>,
}

/// A large transition table of a trigger.
#[derive(Clone, Debug)]
pub struct ScannedTable {
    /// The name that the trigger gives it.
    pub name: String,
    /// Its rows.
    pub rows: Arc<WorkTable>,
}

impl PartialEq for ScannedTable {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.rows, &other.rows)
    }
}

/// The relation that has a row for each call, in a statement that runs for many calls at once.
pub const ARGUMENTS_TABLE: &str = "$calls";

/// The name of a column of [`ARGUMENTS_TABLE`]. The last one is the number of the call, counted from 1.
pub fn argument_column(at: usize) -> String {
    format!("$argument_{at}")
}

/// The name of the variable that holds the rows of a small transition table as an array.
pub fn transition_variable(table: &str) -> String {
    format!("transition table {table}")
}
