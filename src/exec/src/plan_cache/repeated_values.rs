//! Finds the outer values that a batched query copies for each item of a list, as it does with `b` in
//! `SELECT count(*) FROM unnest(a) x WHERE x = ANY (b)`. For long values that takes quadratic time. A run for a single outer row has them
//! as parameters, which are not copied.

use crate::scan::value_widths::{VARYING_BYTES, fixed_width};
use arrow::array::ArrayRef;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::LogicalPlan;
use quiver_functions::RowSizes;

/// Copying this many bytes takes about as long as a run for a single outer row.
const RUN_BYTES: usize = 128 << 10;
/// A value is assumed to expand to one item for this many of its bytes.
const ITEM_BYTES: usize = 8;

/// What a batched query repeats.
#[derive(Debug, Default)]
pub(super) struct Repeats {
    /// The positions of the outer values that are copied for each item, unless runs for single rows are no alternative.
    copied: Vec<usize>,
    /// The positions of those from which the lists are made.
    expanded: Vec<usize>,
    /// Whether the query may repeat a long value, including one that it has computed.
    pub(super) may_be_long: bool,
}

impl Repeats {
    /// Examines the optimised queries for many outer rows and for one. `names` are those of the outer values.
    pub(super) fn of(for_many: &LogicalPlan, for_one: &LogicalPlan, names: &[String]) -> Result<Repeats> {
        let position = |name: &String| names.iter().position(|it| it == name);
        let mut repeats = Repeats::default();
        let has_join = for_one.exists(|node| Ok(matches!(node, LogicalPlan::Join(_))))?;
        for_many.apply(|node| {
            match node {
                LogicalPlan::Unnest(unnest) => {
                    let is_list = |name: &&String| unnest.exec_columns.iter().any(|it| it.name == **name);
                    let mut is_constant = false;
                    if let LogicalPlan::Projection(below) = unnest.input.as_ref() {
                        let lists = unnest.list_type_columns.iter().filter_map(|(at, _)| below.expr.get(*at));
                        let read: Vec<_> = lists.flat_map(|list| list.column_refs()).collect();
                        is_constant = read.is_empty();
                        repeats.expanded.extend(read.iter().filter_map(|column| position(&column.name)));
                    }
                    for name in long_columns(&unnest.schema).filter(|name| !is_list(name)) {
                        repeats.may_be_long = true;
                        // The number of copies for a constant list does not grow with the value.
                        repeats.copied.extend(position(name).filter(|_| !is_constant));
                    }
                }
                LogicalPlan::Join(join) => {
                    // The query's own joins repeat items too. The others attach one result to each outer row.
                    repeats.may_be_long |=
                        long_columns(&join.schema).any(|name| has_join || names.contains(name));
                }
                _ => {}
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        // A join may return its pairs in another order than the batched query does.
        if has_join {
            repeats.copied.clear();
        }
        Ok(repeats)
    }

    /// Whether the copies for so many outer rows with these values would take longer than a run for each row.
    pub(super) fn are_costly(&self, values: &[ArrayRef], rows: usize) -> bool {
        if self.copied.is_empty() {
            return false;
        }
        let sizes = |chosen: &[usize]| -> Vec<RowSizes> {
            let is_long =
                |at: &usize| chosen.contains(at) && values[*at].data_type().primitive_width().is_none();
            (0..values.len()).filter(is_long).map(|at| RowSizes::of(values[at].as_ref())).collect()
        };
        let (copied, expanded) = (sizes(&self.copied), sizes(&self.expanded));
        // A series between numbers usually goes through the positions in the copied value.
        let expanded = if expanded.is_empty() { &copied } else { &expanded };
        let bytes = |sizes: &[RowSizes], row: usize| -> usize {
            sizes.iter().map(|it| it.bytes(&(row..row + 1))).sum()
        };
        let copies =
            (0..rows).map(|row| bytes(&copied, row).saturating_mul(bytes(expanded, row) / ITEM_BYTES));
        copies.fold(0, usize::saturating_add) > rows * RUN_BYTES
    }
}

/// The names of the columns whose values may be long.
fn long_columns(schema: &DFSchema) -> impl Iterator<Item = &String> {
    let fields = schema.fields().iter();
    let long = fields.filter(|it| fixed_width(it.data_type()).is_none_or(|bytes| bytes > VARYING_BYTES));
    long.map(|it| it.name())
}
