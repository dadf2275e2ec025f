//! The optimizer rule that finds the operators which need only the first rows by a distance, and plans searches below them.

use super::keys::{computed, is_fixed, sorts_looked_up_rows};
use super::pattern::{NearestOrder, Pipeline};
use super::row_ids::{breaks_ties_by_row_id, with_ties_by_row_id};
use super::shards::Wanted;
use super::tie_breakers::{RepeatedSorts, with_total_order};
use super::{Goal, SearchExec, branches, fusion, words};
use crate::expressions::columns::{outputs_of, substitute};
use crate::index_plans::first_rows::rank_bound;
use crate::plan_nodes::{Expression, LOCK_ROWS, Plan, SCALAR_SUBQUERIES, windows_of};
use crate::scan::CollectionScanExec;
use arrow::compute::SortOptions;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result;
use datafusion::physical_expr::PhysicalSortExpr;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::output_requirements::OutputRequirementExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::replace_children_if_necessary;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{Distribution, ExecutionPlan};
use std::sync::Arc;

/// The rows that the first stage of a cursor finds.
const CURSOR_ROWS: usize = 128;

/// The rule.
#[derive(Debug)]
pub(crate) struct VectorTopK;

impl PhysicalOptimizerRule for VectorTopK {
    fn optimize(&self, plan: Plan, _config: &ConfigOptions) -> Result<Plan> {
        let plan = searched(plan, Demand { is_result: true, ..Demand::default() }, None)?.data;
        // A scan that a sort has not claimed may still have a bound on a score.
        plan.transform_up(|plan| Ok(replaced(words::matching_rows(&plan)?, plan))).data()
    }

    fn name(&self) -> &str {
        "VectorTopK"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// What the operators above a plan do with its rows.
#[derive(Clone, Copy, Debug, Default)]
struct Demand {
    /// The OFFSET and LIMIT of the nearest limit above.
    skip: usize,
    fetch: Option<usize>,
    /// Whether the rows reach that limit unchanged.
    is_limited: bool,
    /// Whether they reach the client unchanged.
    is_result: bool,
    /// Whether a window between them and that limit reads a few rows more than the limit needs.
    has_rows_ahead: bool,
}

impl Demand {
    fn below(self, plan: &Plan) -> Demand {
        match plan.downcast_ref::<GlobalLimitExec>() {
            Some(limit) if self.is_cut_after_window(limit) => Demand { has_rows_ahead: true, ..self },
            Some(limit) => Demand {
                skip: limit.skip(),
                fetch: limit.fetch(),
                is_limited: true,
                has_rows_ahead: false,
                ..self
            },
            None if plan.is::<ProjectionExec>() || plan.is::<OutputRequirementExec>() => self,
            // Its other inputs are subqueries, whose sorts have no more use for a search than any other.
            None if plan.name() == SCALAR_SUBQUERIES => Demand { is_limited: false, ..self },
            None if plan.name() == LOCK_ROWS => Demand { is_limited: false, ..self },
            None => Demand { is_limited: false, is_result: false, ..self },
        }
    }

    /// Whether a limit only removes the rows that a window has read ahead.
    fn is_cut_after_window(self, limit: &GlobalLimitExec) -> bool {
        let rows = self.fetch.and_then(|fetch| fetch.checked_add(self.skip));
        limit.skip() == 0 && rows.is_some() && limit.fetch() == rows && windows_of(limit.input()).is_some()
    }

    /// The first k rows, which end with the limit's page if they are the ones that it needs.
    fn wanted(self, k: usize, ties: bool) -> Wanted {
        if let Some(page) = self.fetch.filter(|page| self.has_rows_ahead && (1..=k).contains(page)) {
            return Wanted::paged(k, page, ties);
        }
        let is_paged = self.fetch.map_or(k > self.skip, |fetch| self.skip.checked_add(fetch) == Some(k));
        Wanted::paged(k, if is_paged && k > self.skip { k - self.skip } else { k }, ties)
    }
}

fn replaced(better: Option<Plan>, plan: Plan) -> Transformed<Plan> {
    better.map_or(Transformed::no(plan), Transformed::yes)
}

fn searched(plan: Plan, demand: Demand, above: Option<&RepeatedSorts>) -> Result<Transformed<Plan>> {
    let is_known = above.is_some_and(|sorts| sorts.shared_columns(&plan).is_some());
    let is_top_k = plan.fetch().is_some() || demand.is_limited && demand.fetch.is_some();
    // A repetition of a sort above must break ties as that sort does.
    if is_top_k
        && !is_known
        && let Some(by_id) = with_ties_by_row_id(&plan)?
    {
        let by_id = searched(by_id, demand, above)?.data;
        // Without a search, the ids would only keep query nodes from sharing the scan.
        if by_id.exists(|node| Ok(node.is::<SearchExec>()))? {
            return Ok(Transformed::yes(by_id));
        }
    }
    let own = if is_known { None } else { RepeatedSorts::starting_at(&plan)? };
    let (sorts, below) = (own.as_ref().or(above), demand.below(&plan));
    let shared = sorts.and_then(|sorts| sorts.shared_columns(&plan)).unwrap_or_default();
    plan.map_children(|input| searched(input, below, sorts))?.transform_data(|plan| {
        let better = match (plan.downcast_ref::<SortExec>(), plan.downcast_ref::<FilterExec>()) {
            (Some(sort), _) if !sort.preserve_partitioning() => below_sort(sort, demand, shared)?,
            (_, Some(filter)) => match fusion::within_bound(filter)? {
                Some(input) => Some(replace_children_if_necessary(plan.clone(), vec![input])?),
                None => below_rank(&plan, filter, demand)?,
            },
            _ => without_required_order(&plan)?,
        };
        Ok(replaced(better, plan))
    })
}

/// Drops the requirement for the order of a search that has replaced the query's sort, if DataFusion cannot tell that it is met.
/// DataFusion fails to analyse a key with a constant array of vectors, and its new sort would order ties differently on each page.
fn without_required_order(plan: &Plan) -> Result<Option<Plan>> {
    let Some(required) = plan.downcast_ref::<OutputRequirementExec>() else { return Ok(None) };
    let search = required.input();
    let properties = search.properties();
    if search.is::<SearchExec>()
        && let Some(order) = properties.output_ordering()
        && !properties.equivalence_properties().ordering_satisfy(order.clone())?
    {
        let (input, fetch) = (search.clone(), required.fetch());
        return Ok(Some(Arc::new(OutputRequirementExec::new(
            input,
            None,
            Distribution::SinglePartition,
            fetch,
        ))));
    }
    Ok(None)
}

/// A plan whose rows include the first ones by a key.
fn first_rows(input: &Plan, key: &PhysicalSortExpr, wanted: Wanted) -> Result<Option<Plan>> {
    let goal = Goal { options: key.options, wanted, matches_only: false };
    match fusion::fused(input, &key.expr, goal)? {
        None => branches::searched(input, &key.expr, goal),
        fused => Ok(fused),
    }
}

/// As [`first_rows`], for a sort that stays above the plan, unless that is a single search and the sort is not repeated. Such a sort
/// decides among equal distances by other columns than a search does, so all pages must give it the same rows of a group of duplicates.
fn first_rows_of_sort(
    input: &Plan,
    key: &PhysicalSortExpr,
    wanted: Wanted,
    is_repeated: bool,
) -> Result<Option<Plan>> {
    match first_rows(input, key, wanted)? {
        Some(plan) if !wanted.ties && (is_repeated || !plan.is::<SearchExec>()) => {
            first_rows(input, key, Wanted { ties: true, unranked_rows_tie: false, ..wanted })
        }
        plan => Ok(plan),
    }
}

/// `shared` has the first tie-breakers of a [repeated sort](RepeatedSorts).
fn below_sort(sort: &SortExec, demand: Demand, shared: &[Expression]) -> Result<Option<Plan>> {
    // A count that was evaluated after the logical optimizer has not reached its sort.
    let limit = demand.fetch.filter(|_| demand.is_limited).and_then(|fetch| fetch.checked_add(demand.skip));
    let (mut first, ties) = (sort.expr().first(), sort.expr().len() > 1 && !breaks_ties_by_row_id(sort));
    let Some(k) = sort.fetch().or(limit) else {
        return if demand.is_result { for_cursor(sort) } else { Ok(None) };
    };
    for next in sort.expr().iter().skip(1) {
        if !is_fixed(&first.expr, sort.input())? {
            break;
        }
        first = next;
    }
    if k == 0 {
        return Ok(None);
    }
    let wanted = demand.wanted(k, ties);
    let pulled = match ties {
        true => None,
        false => below_volatile_filter(sort.input(), first.expr.clone(), first.options, wanted)?,
    };
    let is_repeated = !shared.is_empty();
    let input = match pulled {
        None => first_rows_of_sort(sort.input(), first, wanted, is_repeated)?,
        pulled => pulled,
    };
    let input = match input {
        Some(input) => match input.downcast_ref::<SearchExec>().filter(|_| ties) {
            Some(search) => Arc::new(search.for_sort(sort.expr())?) as Plan,
            None => input,
        },
        // The search is below the lowest of the repeated sorts.
        None if is_repeated && sort.input().exists(|node| Ok(node.is::<SearchExec>()))? => {
            sort.input().clone()
        }
        // A bound has asked for the fusion, whose equal scores need the same order on every page.
        None if sort.input().exists(|node| Ok(fusion::searches_for_fusion(node)))? => sort.input().clone(),
        // Without a total order, the inline executor and the pages would each order equal distances in their own way.
        None if sorts_looked_up_rows(sort) || breaks_ties_by_row_id(sort) => sort.input().clone(),
        None => return Ok(None),
    };
    Ok(Some(match input.downcast_ref::<SearchExec>().filter(|_| !ties && !is_repeated) {
        Some(search) => Arc::new(search.in_order(sort.expr().clone())),
        None => with_total_order(sort, input, k, shared),
    }))
}

/// `rank() OVER (ORDER BY distance) <= k`, which is also the plan of WITH TIES, needs the first k rows and their ties.
fn below_rank(plan: &Plan, filter: &FilterExec, demand: Demand) -> Result<Option<Plan>> {
    fn ranking(plan: &Plan, wanted: Wanted) -> Result<Option<Plan>> {
        let [input] = plan.children()[..] else { return Ok(None) };
        let input = match windows_of(plan) {
            Some([window]) if let Some(key) = window.order_by().first() => first_rows(input, key, wanted)?,
            Some(_) => None,
            None => ranking(input, wanted)?,
        };
        input.map(|input| replace_children_if_necessary(plan.clone(), vec![input])).transpose()
    }
    match rank_bound(filter) {
        Some(k @ 1..) => ranking(plan, demand.wanted(k, true)),
        _ => Ok(None),
    }
}

/// The first rows that pass a volatile filter. The filter pulls rows from a search until it has enough, so that it is evaluated once
/// for each row, and in the order of the distance.
fn below_volatile_filter(
    plan: &Plan,
    key: Expression,
    options: SortOptions,
    wanted: Wanted,
) -> Result<Option<Plan>> {
    let [input] = plan.children()[..] else { return Ok(None) };
    if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        let key = substitute(key, &outputs_of(projection))?;
        let input = below_volatile_filter(input, key, options, wanted)?;
        return input.map(|input| replace_children_if_necessary(plan.clone(), vec![input])).transpose();
    }
    let filter = plan.downcast_ref::<FilterExec>().filter(|it| is_volatile(it.predicate()));
    if filter.is_none_or(|it| it.projection().is_some() || it.fetch().is_some()) {
        return Ok(None);
    }
    let Some(pipeline) = Pipeline::below(input)? else { return Ok(None) };
    let Some(search) = on_demand(pipeline, input, &key, options, Wanted::on_demand(wanted.page))? else {
        return Ok(None);
    };
    Ok(replace_children_if_necessary(plan.clone(), vec![Arc::new(search)])?.with_fetch(Some(wanted.k)))
}

/// A cursor may be read to its end, so its search must find every row and in the exact order.
fn for_cursor(sort: &SortExec) -> Result<Option<Plan>> {
    let is_cursor = |scan: &CollectionScanExec| scan.settings.is_some_and(|settings| settings.is_for_cursor);
    if !sort.input().exists(|node| Ok(node.downcast_ref().is_some_and(is_cursor)))? {
        return Ok(None);
    }
    let (key, options) = (&sort.expr().first().expr, sort.expr().first().options);
    if let Some(pipeline) = Pipeline::below(sort.input())?.filter(|_| sort.expr().len() == 1) {
        let wanted = Wanted { is_exhaustive: true, ..Wanted::on_demand(CURSOR_ROWS) };
        let search = on_demand(pipeline, sort.input(), key, options, wanted)?;
        return Ok(search.map(|search| Arc::new(search.in_order(sort.expr().clone())) as Plan));
    }
    // Rounds rely on the sort and the search to put NaN in the same place, which a negated distance would not.
    if options.descending || NearestOrder::of_call(&computed(key, sort.input()), false).is_none() {
        return Ok(None);
    }
    let wanted = Wanted { is_exhaustive: true, ..Wanted::first(CURSOR_ROWS, false) };
    branches::sorted(sort, Goal { options, wanted, matches_only: false })
}

/// A search through an index that goes on for as long as its rows are read. `plan` is the one that `pipeline` describes.
fn on_demand(
    pipeline: Pipeline,
    plan: &Plan,
    key: &Expression,
    options: SortOptions,
    wanted: Wanted,
) -> Result<Option<SearchExec>> {
    if options.nulls_first {
        return Ok(None);
    }
    let search = Goal { options, wanted, matches_only: false }.search(pipeline, key, plan.schema())?;
    Ok(search.filter(SearchExec::has_index))
}
