//! Estimates the rows and the cost of plans, for the planning of joins and for EXPLAIN. The unit of cost is the time to scan one row.

use super::Join;
use super::index_join::{Access, IndexJoinExec};
use crate::known_rows::{series_rows, unnested_rows};
use crate::plan_nodes::{Expression, INDEX_OFFSET, Plan, Role, WHOLE_GROUPS, role};
use crate::scan::CollectionScanExec;
use crate::scan::parameterized::{ENTRY_COST, SEARCH_COST};
use crate::scan::sample::is_gate;
use crate::settings::RuleSet;
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{JoinSide, JoinType, Statistics};
use datafusion::error::Result;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::utils::build_join_schema;
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::statistics::StatisticsArgs;
use datafusion::physical_plan::unnest::UnnestExec;
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;

/// If no table of a plan has this many rows, every plan is fast and no sample is read.
const SAMPLED_ROWS_MIN: u64 = 2_000;
/// The rows of a function or a recursion, as PostgreSQL assumes them.
const GUESSED_ROWS: f64 = 100.0;
/// A side whose rows are a guess counts as at least this large when a join has to keep one side in memory.
const GUESSED_ROWS_IN_MEMORY: f64 = 131_072.0;
/// The assumed selectivity of a condition about which nothing is known.
const PASSING_SHARE: f64 = 0.25;

/// The rows that an index is expected to find for one outer row of a join without an equality.
const RANGE_ROWS: f64 = 10.0;

/// The estimated rows and cost of a plan.
#[derive(Clone)]
pub(super) struct Estimate {
    pub(super) rows: f64,
    pub(super) cost: f64,
    /// Whether the rows may be off by any factor.
    is_guess: bool,
    /// For each column, the scan and the column of its table that it stems from.
    origins: Rc<[Option<(Plan, usize)>]>,
}

/// Estimates each operator once.
pub(super) struct Estimator {
    /// The entries keep their plans, so that no other plan gets the same address.
    known: HashMap<*const (), (Plan, Estimate)>,
    reads_samples: bool,
    uses_indexes: bool,
}

/// The rows that each operator of some finished plans is expected to return.
#[derive(Default)]
pub struct RowEstimates(HashMap<usize, (Plan, usize)>);

impl RowEstimates {
    /// Adds the operators of a plan. Samples are of no use once the plan's statement has changed the rows.
    pub fn add(&mut self, plan: &Plan, reads_samples: bool) {
        let mut estimator = Estimator { known: HashMap::new(), reads_samples, uses_indexes: true };
        let mut left = vec![plan];
        while let Some(node) = left.pop() {
            left.extend(node.children());
            let rows = if node.is::<EmptyExec>() { 0 } else { estimator.of(node).rows.round() as usize };
            self.0.insert(Arc::as_ptr(node).addr(), (node.clone(), rows));
        }
    }

    /// The rows of an operator, if its plan has been added.
    pub fn of(&self, node: &Plan) -> Option<usize> {
        self.0.get(&Arc::as_ptr(node).addr()).map(|(_, rows)| *rows)
    }
}

impl Estimate {
    fn origin(&self, expr: &Expression) -> Option<(Plan, usize)> {
        let columns = collect_columns(expr);
        self.origins.get(columns.iter().next().filter(|_| columns.len() == 1)?.index())?.clone()
    }

    /// The rows of the table that a key stems from, and whether the key is unique there.
    fn table_of(&self, key: &Expression) -> (f64, bool) {
        let known = self.origin(key).and_then(|(scan, column)| {
            let scan = scan.downcast_ref::<CollectionScanExec>()?;
            Some((scan.table_rows()? as f64, scan.stored_key(column)?.1))
        });
        known.unwrap_or((self.rows, false))
    }

    fn size(&self) -> f64 {
        if self.is_guess { self.rows.max(GUESSED_ROWS_IN_MEMORY) } else { self.rows }
    }
}

impl Estimator {
    pub(super) fn new(plan: &Plan, rules: RuleSet) -> Result<Estimator> {
        let is_large = |scan: &CollectionScanExec| scan.table_rows() >= Some(SAMPLED_ROWS_MIN);
        let uses_indexes = rules == RuleSet::All;
        let reads_samples =
            uses_indexes && plan.exists(|node| Ok(node.downcast_ref().is_some_and(is_large)))?;
        Ok(Estimator { known: HashMap::new(), reads_samples, uses_indexes })
    }

    pub(super) fn of(&mut self, plan: &Plan) -> Estimate {
        let address = Arc::as_ptr(plan).cast::<()>();
        if let Some((_, known)) = self.known.get(&address) {
            return known.clone();
        }
        let plain = plan.downcast_ref::<IndexJoinExec>().map_or(plan, |indexed| &indexed.join);
        let mut estimate = match Join::of(plain) {
            Some(join) => self.of_join(&join),
            None => self.of_operator(plan),
        };
        estimate.rows -= plan.downcast_ref::<GlobalLimitExec>().map_or(0.0, |limit| limit.skip() as f64);
        let limit = plan.fetch().map_or(f64::MAX, |rows| rows as f64);
        estimate.is_guess &= limit > GUESSED_ROWS_IN_MEMORY;
        estimate.rows = estimate.rows.min(limit).max(1.0);
        self.known.insert(address, (plan.clone(), estimate.clone()));
        estimate
    }

    fn of_operator(&mut self, plan: &Plan) -> Estimate {
        let inputs: Vec<Estimate> = plan.children().into_iter().map(|input| self.of(input)).collect();
        let mut estimate = Estimate {
            rows: inputs.iter().map(|input| input.rows).fold(0.0, f64::max),
            cost: inputs.iter().map(|input| input.cost).sum(),
            is_guess: inputs.iter().any(|input| input.is_guess),
            origins: vec![None; plan.schema().fields().len()].into(),
        };
        if let Some(scan) = plan.downcast_ref::<CollectionScanExec>() {
            if self.reads_samples {
                scan.sample_filter();
            }
            estimate.origins = scan.projection.iter().map(|column| Some((plan.clone(), *column))).collect();
            estimate.cost = scan.cost(scan.table_rows().unwrap_or(0)) as f64;
        }
        if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
            estimate.origins =
                projection.expr().iter().map(|output| inputs[0].origin(&output.expr)).collect();
        } else if let Some(filter) = plan.downcast_ref::<FilterExec>() {
            estimate.rows *= if is_gate(filter.predicate()) { 1.0 } else { PASSING_SHARE };
            estimate.origins = projected(&inputs[0].origins, filter.projection().as_deref());
        } else if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
            let keys = aggregate.group_expr().expr().iter().map(|(key, _)| key);
            let groups: f64 = keys.clone().map(|key| self.distinct(&inputs[0], key)).product();
            let origins = keys.map(|key| inputs[0].origin(key)).chain(std::iter::repeat(None));
            estimate.origins = origins.take(estimate.origins.len()).collect();
            estimate.is_guess &= !aggregate.group_expr().expr().is_empty();
            (estimate.cost, estimate.rows) = (estimate.cost + estimate.rows, estimate.rows.min(groups));
        } else if matches!(role(plan), Role::Passes | Role::Moves | Role::Sorts | Role::Limits)
            || [WHOLE_GROUPS, INDEX_OFFSET].contains(&plan.name())
        {
            estimate.origins = inputs[0].origins.clone();
        } else if role(plan) == Role::Unites {
            estimate.rows = inputs.iter().map(|input| input.rows).sum();
        } else if let Some(each) = unnested_rows(plan) {
            estimate.rows *= each as f64;
        } else if let Some(rows) = series_rows(plan).map(|rows| rows as f64).or_else(|| own_rows(plan)) {
            (estimate.rows, estimate.is_guess) = (rows, false);
        } else if inputs.is_empty() || plan.is::<UnnestExec>() || plan.name() == "RecursionExec" {
            (estimate.rows, estimate.is_guess) = (GUESSED_ROWS.max(estimate.rows * 10.0), true);
        }
        estimate
    }

    fn of_join(&mut self, join: &Join) -> Estimate {
        let (left, right) = (self.of(&join.left), self.of(&join.right));
        let (_, columns) = build_join_schema(&join.left.schema(), &join.right.schema(), &join.kind);
        let origins = columns.iter().map(|column| match column.side {
            JoinSide::Left => left.origins[column.index].clone(),
            JoinSide::Right => right.origins[column.index].clone(),
            JoinSide::None => None,
        });
        let is_guess = match join.kind {
            JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => left.is_guess,
            JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark => right.is_guess,
            _ => left.is_guess || right.is_guess || join.on.is_empty() && join.filter.is_some(),
        };
        let rows = self.rows_of(join);
        let origins = projected(&origins.collect::<Vec<_>>(), join.projection.as_deref());
        Estimate { rows, cost: self.best_sides(join).1 + rows, is_guess, origins }
    }

    /// The rows of a join.
    pub(super) fn rows_of(&mut self, join: &Join) -> f64 {
        let (left, right, pairs) = (self.of(&join.left).rows, self.of(&join.right).rows, self.pairs(join));
        match join.kind {
            JoinType::Inner => pairs,
            JoinType::Left => pairs.max(left),
            JoinType::Right => pairs.max(right),
            JoinType::Full => pairs.max(left).max(right),
            JoinType::LeftSemi => pairs.min(left),
            JoinType::RightSemi => pairs.min(right),
            JoinType::LeftAnti => (left - pairs).max(left * PASSING_SHARE),
            JoinType::RightAnti => (right - pairs).max(right * PASSING_SHARE),
            JoinType::LeftMark => left,
            JoinType::RightMark => right,
        }
    }

    /// The pairs of rows that meet a join's condition. Each value of the key with fewer values is assumed to occur in the other.
    fn pairs(&mut self, join: &Join) -> f64 {
        let (left, right) = (self.of(&join.left), self.of(&join.right));
        if join.on.is_empty() {
            let all = left.rows * right.rows;
            if join.filter.is_none() {
                return all;
            }
            let share = self.reads_samples.then(|| Access::matching_share(join)).flatten();
            return all * share.map_or(PASSING_SHARE, |share| share.min(PASSING_SHARE));
        }
        let (mut product, mut least) = (1.0, 1.0_f64);
        for (of_left, of_right) in &join.on {
            let tables = [left.table_of(of_left), right.table_of(of_right)];
            // A column that is joined to a unique key usually refers to it, so it needs no sample.
            let unique =
                tables.iter().filter(|(_, is_unique)| *is_unique).map(|(rows, _)| *rows).reduce(f64::max);
            let values =
                unique.unwrap_or_else(|| self.distinct(&left, of_left).max(self.distinct(&right, of_right)));
            product *= values.max(1.0);
            least = least.max(values).max(tables[0].0.min(tables[1].0));
        }
        // The columns of a composite key are rarely independent.
        left.rows * right.rows / f64::min(product, least)
    }

    /// The distinct values of a key in the table that it stems from.
    fn distinct(&self, input: &Estimate, key: &Expression) -> f64 {
        let (rows, is_unique) = input.table_of(key);
        let sampled =
            input.origin(key).filter(|_| self.reads_samples && !is_unique).and_then(|(scan, column)| {
                let scan = scan.downcast_ref::<CollectionScanExec>()?;
                scan.distinct_values(scan.stored_key(column)?.0)
            });
        sampled.unwrap_or(rows)
    }

    /// Whether a join is cheaper with its sides exchanged, and the lower of the two costs.
    pub(super) fn best_sides(&mut self, join: &Join) -> (bool, f64) {
        let own = self.cost(join);
        let swapped = (join.kind.supports_swap() && !join.is_null_aware).then(|| self.cost(&join.swapped()));
        swapped.filter(|cost| *cost < own).map_or((false, own), |cost| (true, cost))
    }

    /// The cost of a join that reads its left side first.
    fn cost(&mut self, join: &Join) -> f64 {
        let (outer, inner) = (self.of(&join.left), self.of(&join.right));
        let comparisons = if join.on.is_empty() { outer.rows * inner.rows / 4.0 } else { 0.0 };
        let whole = (outer.cost + inner.cost + comparisons) + (2.0 * outer.size() + inner.size());
        if !self.uses_indexes || !Access::of(join).is_some_and(|access| access.has_index) {
            return whole;
        }
        let entries = match join.kind {
            JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => self.pairs(join).min(outer.rows),
            // A range may be narrow, and the join falls back to a nested loop if it is not.
            _ if join.on.is_empty() => self.pairs(join).min(outer.rows * RANGE_ROWS),
            _ => self.pairs(join),
        };
        whole.min(outer.cost + outer.rows * SEARCH_COST as f64 + entries * ENTRY_COST as f64)
    }
}

fn projected<T: Clone>(columns: &[T], projection: Option<&[usize]>) -> Rc<[T]> {
    projection.map_or_else(|| columns.into(), |kept| kept.iter().map(|at| columns[*at].clone()).collect())
}

/// An operator's own row estimate, if it has one that does not depend on its inputs.
fn own_rows(plan: &Plan) -> Option<f64> {
    let unknown = |input: &Plan| Arc::new(Statistics::new_unknown(&input.schema()));
    let inputs: Vec<_> = plan.children().into_iter().map(unknown).collect();
    Some(*plan.statistics_from_inputs(&inputs, &StatisticsArgs::new()).ok()?.num_rows.get_value()? as f64)
}
