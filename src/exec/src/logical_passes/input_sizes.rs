//! Estimates whether the values of a logical plan fit in memory, for the choice between a quick form of a query and one that can spill.
//! It has only the sizes of whole tables, so it gives no answer for a large table behind a filter that may leave few rows.

use crate::context::{BATCH_ROWS, Statement, statement};
use crate::memory::budget_of;
use crate::scan::table::CollectionTable;
use crate::scan::value_widths::{VARYING_BYTES, fixed_width};
use crate::short_circuit::is_policy_mark;
use arrow::datatypes::DataType;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::datasource::source_as_provider;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, FetchType, LogicalPlan, Operator};
use std::collections::HashSet;

/// A set of values may take this share of the memory limit. It is copied while it is built.
const SET_SHARE: usize = 8;
/// The bytes of an entry of a set besides its value.
const ENTRY_BYTES: usize = 32;

/// Whether a set with one `value` for each row of `input` is likely to be too large for memory. The answer is false only if
/// the set is sure to fit, and `None` if it is open.
pub(super) fn exceeds_memory(
    state: &SessionState,
    input: &LogicalPlan,
    value: &Expr,
    ty: &DataType,
) -> Option<bool> {
    let statement = statement(state.config())?;
    let mut read: HashSet<String> = value.column_refs().into_iter().map(|it| it.name.clone()).collect();
    let mut is_stored = matches!(value, Expr::Column(_));
    let visited = input.apply(|node| {
        node.apply_expressions(|expr| {
            read.extend(expr.column_refs().into_iter().map(|it| it.name.clone()));
            is_stored &= matches!(expr, Expr::Column(_))
                || matches!(node, LogicalPlan::Filter(_) | LogicalPlan::TableScan(_));
            Ok(TreeNodeRecursion::Continue)
        })
    });
    let size = visited.ok().and_then(|_| size(statement.as_ref(), input, &read))?;
    let value_bytes = fixed_width(ty).unwrap_or(size.long_bytes.max(VARYING_BYTES));
    let limit_bytes = budget_of(&state.runtime_env().memory_pool).spill_limit_bytes();
    let rows_max = limit_bytes / SET_SHARE / (value_bytes + ENTRY_BYTES);
    if size.likely_rows > rows_max {
        return Some(true);
    }
    (size.most_rows <= rows_max && (is_stored || fixed_width(ty).is_some())).then_some(false)
}

/// Whether a plan probably has more rows than one batch.
pub(super) fn has_many_rows(state: &SessionState, plan: &LogicalPlan) -> bool {
    let size = statement(state.config()).and_then(|it| size(it.as_ref(), plan, &HashSet::new()));
    size.is_some_and(|size| size.likely_rows > BATCH_ROWS)
}

/// What is known about the result of a plan.
#[derive(Clone, Copy)]
struct Size {
    /// The rows that it probably has. This is 0 if they may be few.
    likely_rows: usize,
    most_rows: usize,
    /// The average bytes of the long values among the columns that are read.
    long_bytes: usize,
}

impl Size {
    /// The size after a filter. Only inequalities are assumed to leave many rows.
    fn filtered(self, condition: &Expr) -> Size {
        use Operator::{Gt, GtEq, Lt, LtEq, NotEq};
        let leaves_many = |part: &Expr| match part {
            Expr::BinaryExpr(comparison) => matches!(comparison.op, Gt | GtEq | Lt | LtEq | NotEq),
            other => matches!(other, Expr::IsNotNull(_) | Expr::Literal(..)) || is_policy_mark(other),
        };
        if split_conjunction(condition).into_iter().all(leaves_many) {
            self
        } else {
            Size { likely_rows: 0, ..self }
        }
    }
}

/// The size of a plan's result, of which the columns with these names are `read`. `None` if a source has an unknown size.
fn size(statement: &dyn Statement, plan: &LogicalPlan, read: &HashSet<String>) -> Option<Size> {
    use LogicalPlan as P;
    if let P::TableScan(scan) = plan {
        let provider = source_as_provider(&scan.source).ok()?;
        let (rows, long_bytes) =
            provider.downcast_ref::<CollectionTable>()?.size(statement, |name| read.contains(name))?;
        return Some(
            scan.filters.iter().fold(Size { likely_rows: rows, most_rows: rows, long_bytes }, Size::filtered),
        );
    }
    let inputs =
        plan.inputs().into_iter().map(|input| size(statement, input, read)).collect::<Option<Vec<_>>>()?;
    let all = inputs.iter().copied().reduce(|a, b| Size {
        likely_rows: a.likely_rows.saturating_add(b.likely_rows),
        most_rows: a.most_rows.saturating_add(b.most_rows),
        long_bytes: a.long_bytes.max(b.long_bytes),
    })?;
    Some(match plan {
        P::Projection(_) | P::Sort(_) | P::SubqueryAlias(_) | P::Union(_) | P::Window(_) => all,
        P::Filter(filter) => all.filtered(&filter.predicate),
        P::Limit(limit) if let Ok(FetchType::Literal(Some(most))) = limit.get_fetch_type() => {
            Size { likely_rows: 0, most_rows: all.most_rows.min(most), ..all }
        }
        P::Aggregate(_) | P::Distinct(_) | P::Limit(_) => Size { likely_rows: 0, ..all },
        P::Join(_) => {
            Size { likely_rows: inputs.iter().map(|it| it.likely_rows).min()?, most_rows: usize::MAX, ..all }
        }
        _ => return None,
    })
}
