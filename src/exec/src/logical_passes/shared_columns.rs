//! Removes the columns that no reader uses from a materialized WITH query, so that `SELECT *` does not read and store vectors and
//! long texts in vain. All copies of the query share their rows, so they lose the same columns.

use super::passed_columns::{columns, source};
use crate::QueryContext;
use crate::correlated::{applied, is_volatile};
use crate::effects::shared_query::{shared_in_plan, shared_query};
use crate::expressions::subqueries::subquery_of;
use crate::plan_nodes::locks_rows;
use crate::settings::RuleSet;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection};
use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

/// The positions of the columns that each shared query has to keep, by its id.
type Kept = HashMap<u64, BTreeSet<usize>>;

/// Rewrites the optimised plan of a whole statement.
pub(crate) fn without_unread_columns(state: &SessionState, mut plan: LogicalPlan) -> Result<LogicalPlan> {
    let statement = state.config().get_extension::<QueryContext>();
    let is_enabled = statement.is_some_and(|it| it.methods.rules == RuleSet::All);
    let pruning = state.optimizers().iter().find(|rule| rule.name() == "optimize_projections");
    let Some(pruning) = pruning.filter(|_| is_enabled) else { return Ok(plan) };
    // A narrower query may in turn need fewer columns of the shared queries that it reads.
    loop {
        let mut kept = Kept::new();
        add_readers(&plan, false, &mut kept)?;
        // The recheck of a locked row has its own copies of the queries.
        if kept.is_empty() || locks_rows(&plan) {
            return Ok(plan);
        }
        let narrower = plan.transform_up_with_subqueries(|node| narrowed(node, &kept))?;
        if !narrower.transformed {
            return Ok(narrower.data);
        }
        plan = pruning.rewrite(narrower.data, state)?.data;
    }
}

/// Records the columns that the shared queries in a plan have to keep. A query that runs for each outer row is planned
/// separately, so its copies keep all columns.
fn add_readers(plan: &LogicalPlan, is_separate: bool, kept: &mut Kept) -> Result<()> {
    add_reader(None, plan, kept);
    plan.apply_with_subqueries(|node| {
        if let Some(apply) = applied(node) {
            add_readers(&apply.inner, true, kept)?;
        }
        match node {
            // The node above a limit decides which columns are read.
            LogicalPlan::Limit(_) => {}
            LogicalPlan::Projection(list) if !is_separate => add_reader(Some(list), &list.input, kept),
            _ => node.inputs().into_iter().for_each(|input| add_reader(None, input, kept)),
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(())
}

/// Records the columns that a select list reads, if its input is a shared query. A reader without a list reads all columns.
fn add_reader(list: Option<&Projection>, mut input: &LogicalPlan, kept: &mut Kept) {
    while let LogicalPlan::Limit(limit) = input {
        input = limit.input.as_ref();
    }
    let Some((id, query)) = shared_in_plan(input) else { return };
    let is_correlated =
        |part: &Expr| Ok(subquery_of(part).is_some_and(|it| !it.outer_ref_columns.is_empty()));
    let (kept, all) = (kept.entry(id).or_default(), 0..query.schema().fields().len());
    match list.filter(|it| !it.expr.iter().any(|expr| expr.exists(is_correlated).unwrap_or(true))) {
        Some(list) => {
            let read = list.expr.iter().flat_map(|expr| expr.column_refs());
            kept.extend(read.filter_map(|column| query.schema().maybe_index_of_column(column)));
            // PostgreSQL computes every column, so the error of an unread one must still be raised.
            kept.extend(all.filter(|at| !is_stored(query, *at)));
        }
        None => kept.extend(all),
    }
}

/// Whether a column comes unchanged from a table.
fn is_stored(plan: &LogicalPlan, at: usize) -> bool {
    match plan {
        LogicalPlan::TableScan(_) => true,
        LogicalPlan::Window(window) => {
            at < window.input.schema().fields().len() && is_stored(&window.input, at)
        }
        LogicalPlan::Sort(_) | LogicalPlan::Limit(_) | LogicalPlan::Union(_) => {
            plan.inputs().into_iter().all(|input| is_stored(input, at))
        }
        _ if let Some((_, query)) = shared_in_plan(plan) => is_stored(query, at),
        _ => source(plan, at).is_some_and(|(side, at)| is_stored(plan.inputs()[side], at)),
    }
}

/// A shared query with only the columns that it has to keep. Other nodes stay as they are.
fn narrowed(node: LogicalPlan, kept: &Kept) -> Result<Transformed<LogicalPlan>> {
    let Some((id, query)) = shared_in_plan(&node) else { return Ok(Transformed::no(node)) };
    let all = columns(query.schema());
    let mut positions: Vec<usize> = kept.get(&id).into_iter().flatten().copied().collect();
    // Stored rows need a column, even if they are only counted.
    if positions.is_empty() {
        positions.push(0);
    }
    if positions.len() >= all.len() || is_volatile(query) {
        return Ok(Transformed::no(node));
    }
    // Rows with other columns must never be found under the same id.
    let id = BuildHasherDefault::<DefaultHasher>::default().hash_one((id, &positions));
    let list: Vec<Expr> = positions.into_iter().map(|at| all[at].clone()).collect();
    let query = LogicalPlan::Projection(Projection::try_new(list, Arc::new(query.clone()))?);
    Ok(Transformed::yes(shared_query(id, false, query)))
}
