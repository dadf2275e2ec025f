//! The logical node that locks the rows which are pulled through it, as PostgreSQL's LockRows does.
//!
//! ```text
//! Limit: 1
//!   Projection: the select list, or the new values of an UPDATE
//!     LockRows
//!       Sort
//!         the FROM and WHERE clauses
//! ```

use super::recheck::Recheck;
use crate::plan_nodes::{LOCK_ROWS, LOCK_ROWS_IN_ORDER};
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchemaRef, TableReference, internal_err};
use datafusion::error::Result;
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::{Expr, Extension, LogicalPlan, UserDefinedLogicalNodeCore};
use quiver_base::{LockWait, RowLock};
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// A scan whose rows are locked. It must give the places of its rows, and may stand below joins, filters, projections, aliases, windows
/// and sorts.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LockedScan {
    /// The name of the scan in the plan.
    pub name: TableReference,
    /// The mode of the locks.
    pub lock: RowLock,
    /// What happens if another transaction holds a row.
    pub wait: LockWait,
    /// If set, a row is locked only where this column of the input is not NULL.
    pub only_where: Option<Column>,
}

/// What becomes of the locked rows.
#[derive(Clone, Copy, Debug, Default)]
pub struct LockReader {
    /// Whether only a select list and a LIMIT without OFFSET stand above, so that the operator knows the current row of a cursor.
    pub is_outermost: bool,
    /// Whether their order matters, or only the first may be wanted. No join may then stand between the locks and the select list.
    pub takes_in_order: bool,
}

/// The node.
#[derive(Clone, Debug)]
pub(crate) struct LockRows {
    pub(super) input: LogicalPlan,
    pub(super) scans: Arc<[LockedScan]>,
    pub(super) reader: LockReader,
    /// Set by the first rule of the optimizer.
    pub(super) recheck: Option<Recheck>,
    /// The columns of the input that the operator needs itself.
    pub(super) reads: Vec<Column>,
    /// The number of rows that a LIMIT above takes.
    pub(super) wanted: Option<usize>,
    pub(super) rounds: Option<Rounds>,
    /// The parameters of `recheck` and `rounds`, whose plans no rule sees, each with the expression that gives its value.
    pub(super) parameters: Vec<(Placeholder, Expr)>,
}

/// Present if the input has a LIMIT of its own, so that an index can find its rows. If too few of them can be locked, the operator runs
/// the input again with larger limits.
#[derive(Clone, Debug)]
pub(super) struct Rounds {
    pub(super) first_limit: usize,
    pub(super) unlimited: Arc<LogicalPlan>,
}

/// The rows of a plan, locked.
pub fn lock_rows(input: LogicalPlan, scans: Vec<LockedScan>, reader: LockReader) -> LogicalPlan {
    let (recheck, reads, wanted, rounds, parameters) = Default::default();
    LockRows { input, scans: scans.into(), reader, recheck, reads, wanted, rounds, parameters }.into_plan()
}

impl LockRows {
    pub(crate) fn of(plan: &LogicalPlan) -> Option<&LockRows> {
        let LogicalPlan::Extension(Extension { node }) = plan else { return None };
        node.as_any().downcast_ref()
    }

    pub(super) fn into_plan(self) -> LogicalPlan {
        LogicalPlan::Extension(Extension { node: Arc::new(self) })
    }

    /// Adds the parameters of an expression that becomes part of a hidden plan.
    pub(super) fn add_parameters(&mut self, expr: &Expr) -> Result<TreeNodeRecursion> {
        expr.apply(|part| {
            if let Expr::Placeholder(parameter) = part
                && self.parameters.iter().all(|(known, _)| known != parameter)
            {
                self.parameters.push((parameter.clone(), part.clone()));
            }
            Ok(TreeNodeRecursion::Continue)
        })
    }

    /// All that rules can see or change. The hidden plans follow from an earlier state of these.
    fn identity(&self) -> impl Eq + Hash + '_ {
        (&self.input, &self.scans, &self.reads, self.wanted, &self.parameters)
    }
}

impl PartialEq for LockRows {
    fn eq(&self, other: &Self) -> bool {
        self.identity() == other.identity()
    }
}

impl Eq for LockRows {}

impl Hash for LockRows {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.identity().hash(state);
    }
}

impl PartialOrd for LockRows {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        (self == other).then_some(Ordering::Equal)
    }
}

impl UserDefinedLogicalNodeCore for LockRows {
    fn name(&self) -> &str {
        if self.reader.takes_in_order { LOCK_ROWS_IN_ORDER } else { LOCK_ROWS }
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.input]
    }

    fn schema(&self) -> &DFSchemaRef {
        self.input.schema()
    }

    fn expressions(&self) -> Vec<Expr> {
        let values = self.parameters.iter().map(|(_, value)| value.clone());
        values.chain(self.reads.iter().cloned().map(Expr::Column)).collect()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scans: Vec<String> =
            self.scans.iter().map(|it| format!("{} {}", it.name, it.lock.clause())).collect();
        write!(f, "LockRows: {}", scans.join(", "))
    }

    fn with_exprs_and_inputs(&self, exprs: Vec<Expr>, inputs: Vec<LogicalPlan>) -> Result<Self> {
        let Ok([input]) = <[LogicalPlan; 1]>::try_from(inputs) else {
            return internal_err!("LockRows has one input");
        };
        let parameters =
            self.parameters.iter().zip(exprs).map(|((name, _), value)| (name.clone(), value.unalias()));
        // Every rule calls this, so it does not copy the input that it replaces.
        Ok(LockRows {
            input,
            parameters: parameters.collect(),
            scans: self.scans.clone(),
            recheck: self.recheck.clone(),
            reads: self.reads.clone(),
            rounds: self.rounds.clone(),
            ..*self
        })
    }

    fn necessary_children_exprs(&self, output_columns: &[usize]) -> Option<Vec<Vec<usize>>> {
        Some(vec![output_columns.to_vec()])
    }
}
