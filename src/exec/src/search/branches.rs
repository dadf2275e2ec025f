//! Plans the searches below a sort by distance. The sort key is traced down through projections, filters, joins and UNION ALL to
//! the tables whose vectors it measures. Each such table starts a branch, and the operators above it are copied for each branch.
//!
//! ```text
//! Sort: distance fetch=k          Sort: distance fetch=k
//!   Join                     =>     Union
//!     Union                           TopKRounds
//!       docs                            Join: VectorTopK of docs, tenants
//!       archive                         Join: docs, tenants
//!     tenants                         TopKRounds, likewise for archive
//! ```

use super::candidates::CANDIDATES_MAX;
use super::carried_distance::with_carried_distances;
use super::groups::Grouped;
use super::members::{Members, expected_rows};
use super::sequence::Resumption;
use super::shards::Wanted;
use super::words::WeightedWords;
use super::{Goal, Pipeline, SearchExec, fusion};
use crate::operators::rounds::{
    Resumable, Round, Rounds, SortedRoundsExec, Step, TopKRoundsExec, candidates_for, has_volatile,
    is_repeatable,
};
use crate::plan_nodes::{Expression, Plan, windows_of};
use crate::scan::table::ROW_COLUMN;
use datafusion::common::JoinType;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::physical_expr::expressions::{CastExpr, is_not_null};
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::execution_plan::reset_plan_states;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::union::UnionExec;
use std::sync::Arc;

/// A search reads this many values of a subquery in less time than it takes to join its candidates with the subquery.
const MEMBERS_MAX: usize = 500;
/// A join above a union is repeated for at most this many branches.
const JOINED_BRANCHES_MAX: usize = 32;
/// Joining one candidate takes about as long as reading this many rows of a table or values of a subquery.
const ROWS_PER_CANDIDATE: usize = 16;
/// Rounds of up to this many candidates are tried, however cheap the alternative seems.
const CANDIDATES_MIN: usize = 256;
/// More rows than a table has. Only the rounds of a join that never asks for a candidate, because its other side is empty, get this far.
const VOLATILE_CANDIDATES_MAX: usize = 1 << 40;

/// The rows of a plan that stem from one table, in up to three forms.
struct Branch {
    /// All rows.
    all: Plan,
    /// A search whose rows include the first k.
    first: Option<Plan>,
    /// The rows that stem from the nearest rows of the table, which may be fewer than k.
    candidates: Option<Plan>,
    /// The state of the search in `candidates`.
    resumption: Option<Arc<Resumption>>,
    /// The number of rows that are read if the candidates are not enough, where an operator above the search rejects rows.
    fallback_rows: Option<usize>,
    /// Whether the rounds are expected to end before they have filled a page.
    is_selective: bool,
}

impl Branch {
    fn of(all: &Plan) -> Branch {
        Branch {
            all: all.clone(),
            first: None,
            candidates: None,
            resumption: None,
            fallback_rows: None,
            is_selective: false,
        }
    }

    /// Makes all operators of the branch a part of one search, if they are filters, projections and a join with a subquery.
    fn searched(self, key: &Expression, goal: Goal) -> Result<Branch> {
        let Some(pipeline) = Pipeline::below(&self.all)? else { return Ok(self) };
        // A subquery with many values becomes a filter only if the candidates are not enough.
        let large = pipeline.members.as_ref().filter(|it| it.expected() > MEMBERS_MAX && finds_by_index(it));
        let fallback_rows = large.map(Members::expected);
        let Some(search) = goal.search(pipeline.clone(), key, self.all.schema())? else {
            return self.by_weighted_words(pipeline, key, goal);
        };
        let (candidates, resumption) = match fallback_rows {
            Some(_) => (self.candidates, self.resumption),
            None => {
                let first_round = search.has_index().then(|| search.for_first_round());
                first_round.map(|(search, resumption)| (Arc::new(search) as Plan, resumption)).unzip()
            }
        };
        Ok(Branch { first: Some(Arc::new(search)), candidates, resumption, fallback_rows, ..self })
    }

    /// Takes the candidates from several BM25 indexes, if the key is a weighted sum of their scores.
    fn by_weighted_words(self, pipeline: Pipeline, key: &Expression, goal: Goal) -> Result<Branch> {
        let Some(search) = WeightedWords::search(pipeline, &self.all, key, goal)? else { return Ok(self) };
        let (search, resumption) = search.for_first_round();
        let known: Plan = Arc::new(FilterExec::try_new(is_not_null(key.clone())?, Arc::new(search))?);
        let (candidates, resumption) = (Some(known), Some(resumption));
        Ok(Branch { first: None, candidates, resumption, fallback_rows: Some(usize::MAX), ..self })
    }

    /// The branch of a plan that computes the key by `rrf`. Its candidates are the rows that have a rank.
    fn fused(plan: &Plan, key: &Expression, goal: Goal) -> Result<Option<Branch>> {
        // The sort above decides among equal scores, and must do so alike for every page. Unless it has their ids, it needs all rows
        // without a rank for that.
        let has_ids = plan.schema().fields().last().is_some_and(|field| field.name() == ROW_COLUMN);
        let wanted = if has_ids { Wanted { ties: true, ..goal.wanted } } else { goal.wanted.with_all_ties() };
        let goal = Goal { wanted, ..goal };
        let Some(first) = fusion::fused(plan, key, goal)? else { return Ok(None) };
        let [all, candidates] = fusion::all_and_ranked(plan, key, goal)?;
        Ok(Some(Branch {
            first: Some(first),
            candidates,
            ..Branch::of(&all.unwrap_or_else(|| plan.clone()))
        }))
    }

    /// Prepares the branch for an operator above it that rejects rows.
    fn loses_rows(&mut self) {
        let rows = expected_rows(self.all.as_ref());
        (self.first, self.fallback_rows) = (None, self.fallback_rows.max(rows).or(Some(usize::MAX)));
    }

    /// Puts an operator on top of each of the branch's plans.
    fn below(self, over: impl Fn(Plan) -> Result<Plan>) -> Result<Branch> {
        let (first, candidates) =
            (self.first.map(&over).transpose()?, self.candidates.map(&over).transpose()?);
        Ok(Branch { all: over(self.all)?, first, candidates, ..self })
    }

    fn has_search(&self) -> bool {
        self.first.is_some() || self.candidates.is_some()
    }
}

/// A plan whose rows include the first k of `plan` by `key`; `None` if no search can find them.
pub(super) fn searched(plan: &Plan, key: &Expression, goal: Goal) -> Result<Option<Plan>> {
    let (branches, Wanted { k, page, .. }) = (branches(plan, key, goal)?, goal.wanted);
    if !branches.iter().any(Branch::has_search) {
        return Ok(None);
    }
    let best = |Branch { all, first, candidates, resumption, fallback_rows, is_selective }| {
        let complete = first.unwrap_or(all);
        // A volatile function may see each row only once, so its rounds must be incremental, and go on to the table's last row.
        let is_incremental = resumption.as_deref().is_some_and(Resumption::is_incremental);
        let is_volatile = is_incremental && candidates.as_ref().is_some_and(has_volatile);
        let rounds =
            Option::zip(candidates, fallback_rows).filter(|(it, _)| is_incremental || is_repeatable(it));
        let plan = match rounds {
            Some((candidates, rows)) => {
                let limit = match (is_volatile, is_selective) {
                    (true, _) => VOLATILE_CANDIDATES_MAX,
                    // A cached plan also runs with other parameters, so it still finds out whether many rows pass.
                    (_, true) => candidates_for(page, 1, 4),
                    _ => candidates_max(rows, page),
                };
                let rounds =
                    TopKRoundsExec::new([candidates, complete], k, limit, widened, crate::spill::execute);
                Arc::new(rounds.resuming(page, resumption.map(|it| it as _)))
            }
            None => complete,
        };
        // The copies of an operator must not share its state.
        reset_plan_states(with_carried_distances(plan)?)
    };
    UnionExec::try_new(branches.into_iter().map(best).collect::<Result<_>>()?).map(Some)
}

/// A plan with the rows of a sort without a limit, which searches for them as they are read. `None` if no single search can.
pub(super) fn sorted(sort: &SortExec, goal: Goal) -> Result<Option<Plan>> {
    let Ok([branch]) = <[Branch; 1]>::try_from(branches(sort.input(), &sort.expr().first().expr, goal)?)
    else {
        return Ok(None);
    };
    // Each round runs the operators above the search again, and must find the rows of the earlier rounds unchanged.
    let is_stable = !has_volatile(sort.input()) && !sort.input().exists(|node| Ok(has_limit(node)))?;
    let Some((candidates, search)) = branch.candidates.zip(branch.resumption).filter(|_| is_stable) else {
        return Ok(None);
    };
    search.repeat_earlier_rows();
    let rounds = Rounds {
        first: candidates_for(goal.wanted.page, 1, 1),
        limit: candidates_max(branch.fallback_rows.unwrap_or(usize::MAX), goal.wanted.page),
        search: Some(search),
        widen: widened,
        execute: crate::spill::execute,
    };
    let inputs = [with_carried_distances(candidates)?, branch.all];
    let inputs = inputs.map(|input| Arc::new(SortExec::new(sort.expr().clone(), input)) as Plan);
    reset_plan_states(Arc::new(SortedRoundsExec::new(inputs, sort.expr().clone(), rounds))).map(Some)
}

/// The most candidates that cost less than a complete plan which reads so many rows.
fn candidates_max(rows: usize, page: usize) -> usize {
    (rows / ROWS_PER_CANDIDATE).max(CANDIDATES_MIN).max(page.saturating_mul(16)).min(CANDIDATES_MAX)
}

/// Divides a plan into branches, which together have its rows.
fn branches(plan: &Plan, key: &Expression, goal: Goal) -> Result<Vec<Branch>> {
    if plan.is::<UnionExec>() {
        let inputs = plan.children().into_iter().map(|input| branches(input, key, goal));
        return Ok(inputs.collect::<Result<Vec<_>>>()?.into_iter().flatten().collect());
    }
    if let Some(fused) = Branch::fused(plan, key, goal)? {
        return Ok(vec![fused]);
    }
    let whole = Branch::of(plan).searched(key, goal)?;
    if let Some(grouped) = Grouped::of(plan, key, goal)? {
        return Ok(vec![grouped.branch()?.unwrap_or(whole)]);
    }
    let is_done = whole.first.is_some() && whole.fallback_rows.is_none();
    let Some(step) = Step::of(plan, std::slice::from_ref(key))?.filter(|_| !is_done) else {
        return Ok(vec![whole]);
    };
    let inputs = plan.children();
    let below = branches(step.input(), &step.keys[0], goal)?;
    if !below.iter().any(Branch::has_search) {
        return Ok(vec![whole]);
    }
    // The copies of a recursion would share its work table while they run at the same time, and those of rounds their search.
    let may_copy = inputs.get(1 - step.side).is_none_or(|other| {
        let is_shared =
            |node: &Plan| node.name() == "RecursionExec" || below.len() > 1 && node.is::<TopKRoundsExec>();
        !other.exists(|node| Ok(is_shared(node))).unwrap_or(true)
            && !has_volatile(other)
            && below.len() <= JOINED_BRANCHES_MAX
    });
    if below.len() > 1 && !may_copy {
        return Ok(vec![whole]);
    }
    below.into_iter().map(|branch| step.above(branch, goal, may_copy)?.searched(key, goal)).collect()
}

impl Grouped<'_> {
    /// The input's only branch with this operator on top. `None` if there are several, because a group may have rows in each.
    fn branch(&self) -> Result<Option<Branch>> {
        let Ok([mut branch]) = <[Branch; 1]>::try_from(branches(self.input, &self.key, self.goal)?) else {
            return Ok(None);
        };
        if !self.keeps_rows {
            branch.loses_rows();
        }
        branch.resumption.iter().for_each(|search| search.repeat_earlier_rows());
        branch.below(|input| self.over(input)).map(Some)
    }
}

impl Step<'_> {
    /// A branch of the input with this operator on top.
    fn above(&self, mut branch: Branch, goal: Goal, may_copy: bool) -> Result<Branch> {
        if self
            .plan
            .children()
            .get(1 - self.side)
            .is_some_and(|other| may_choose_rows(other) || has_volatile(other))
        {
            branch.resumption.iter().for_each(|search| search.repeat_earlier_rows());
        }
        if !self.keeps_rows {
            branch.loses_rows();
            if may_copy && let Some((search, members)) = self.among_partners(&branch.all, goal)? {
                branch.candidates = branch.candidates.filter(|_| finds_by_index(&members));
                branch.is_selective |= is_selective(&members, goal.wanted.page);
                (branch.first, branch.fallback_rows) = (Some(search), Some(members.expected()));
            }
        }
        branch.below(|input| self.over(input))
    }

    /// A search among the rows of `input` that have a partner in an inner join. Each of them is in the result at least once.
    fn among_partners(&self, input: &Plan, goal: Goal) -> Result<Option<(Plan, Members)>> {
        let join = self.plan.downcast_ref::<HashJoinExec>().filter(|it| *it.join_type() == JoinType::Inner);
        let Some(members) = join.and_then(|join| Members::of(join, self.side)) else { return Ok(None) };
        let Some(pipeline) = Pipeline::below(input)? else { return Ok(None) };
        let Some(pipeline) = pipeline.joined(members.clone(), JoinType::LeftSemi)? else { return Ok(None) };
        Ok(goal
            .search(pipeline, &self.keys[0], input.schema())?
            .map(|search| (Arc::new(search) as Plan, members)))
    }
}

/// Whether a plan may choose among its rows, and so return other ones in the next round, as a LIMIT without an order does.
fn may_choose_rows(plan: &Plan) -> bool {
    let chooses =
        |node: &Plan| Ok(has_limit(node) || node.is::<AggregateExec>() || windows_of(node).is_some());
    plan.exists(chooses).unwrap_or(true)
}

fn has_limit(node: &Plan) -> bool {
    node.fetch().is_some() || node.is::<GlobalLimitExec>()
}

/// Whether a join may find the partners of a few candidates without reading a whole table in each round.
fn finds_by_index(members: &Members) -> bool {
    let Ok(Some(table)) = Pipeline::below(&members.plan) else { return true };
    table.over_table(members.value.clone()).is_ok_and(|value| {
        let uncast = value.downcast_ref::<CastExpr>().map(CastExpr::expr);
        table.scan.is_indexed(&value) || uncast.is_some_and(|value| table.scan.is_indexed(value))
    })
}

/// Whether so few rows of a joined table pass its filter that the rounds would end before they have filled a page.
fn is_selective(members: &Members, page: usize) -> bool {
    let Ok(Some(table)) = Pipeline::below(&members.plan) else { return false };
    table.scan.sample_filter();
    let (passing, all) = (members.expected().max(1), table.scan.table_rows().unwrap_or(0));
    candidates_for(page, passing, all as usize) > candidates_max(passing, page)
}

/// The plan of a later round. A fusion has none, because its first round has all rows with a rank.
fn widened([first_round, _]: [&Plan; 2], round: Round) -> Result<Option<Plan>> {
    let widen = |node: Plan| {
        Ok(match node.downcast_ref().and_then(|search: &SearchExec| search.for_round(round)) {
            Some(search) => Transformed::yes(Arc::new(search) as Plan),
            // The other side of a join may have rounds of its own.
            None if node.is::<TopKRoundsExec>() => Transformed::new(node, false, TreeNodeRecursion::Jump),
            None => Transformed::no(node),
        })
    };
    let later = first_round.clone().transform_down(widen)?;
    Ok(later.transformed.then_some(later.data))
}
