//! The tables that the nodes of a plan read, as EXPLAIN names them.

use crate::plan_nodes::Plan;
use crate::scan::CollectionScanExec;
use crate::search::SearchExec;

/// The table that a node reads. For a partitioned one, the partitions that remain come with it, if planning has chosen them.
pub fn relation_read(node: &Plan) -> Option<(String, Option<Vec<String>>)> {
    let of_scan = node.downcast_ref().map(|scan: &CollectionScanExec| (scan.table.as_ref(), scan.pruned()));
    let (table, pruned) = of_scan.or_else(|| node.downcast_ref().map(SearchExec::pruned))?;
    let partitions =
        pruned.and_then(|it| it.selected).map(|all| all.iter().map(|it| it.table.name.clone()).collect());
    Some((table.name.clone(), partitions))
}
