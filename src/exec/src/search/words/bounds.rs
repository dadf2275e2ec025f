//! Turns a scan with a bound on a score, as in `WHERE body <@> 'words' < 0`, into a search for all rows within the bound. The scan would
//! parse every text.

use crate::plan_nodes::Plan;
use crate::scan::CollectionScanExec;
use crate::search::Goal;
use crate::search::pattern::{NearestOrder, Pipeline};
use crate::search::shards::Wanted;
use arrow::compute::SortOptions;
use datafusion::error::Result;
use std::sync::Arc;

/// The search in the place of a scan; `None` for any other plan.
pub(in crate::search) fn matching_rows(plan: &Plan) -> Result<Option<Plan>> {
    let has_index = |scan: &CollectionScanExec| scan.table.indexes.iter().any(|it| it.text_index().is_some());
    let Some(scan) = plan.downcast_ref().filter(|scan| has_index(scan)) else { return Ok(None) };
    let k = scan.limit().unwrap_or(usize::MAX);
    let Some(pipeline) = Pipeline::of_scan(scan).filter(|_| k > 0) else { return Ok(None) };
    let mut bounded = pipeline.filters.iter().filter_map(NearestOrder::of_bound);
    let Some(order) = bounded.find(NearestOrder::is_score) else {
        return Ok(None);
    };
    let Some((order, ranking)) = pipeline.ranking(order, false)? else { return Ok(None) };
    let options = SortOptions { descending: false, nulls_first: false };
    let goal = Goal { options, wanted: Wanted::first(k, false), matches_only: false };
    Ok(Some(Arc::new(goal.planned(pipeline, ranking, Some(&order), plan.schema())?)))
}
