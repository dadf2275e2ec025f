//! Fuses searches of one table. The ranks come from the hits alone, so only the rows of the result are fetched.

use super::function::{Parameters, ranks};
use super::wants_unranked;
use crate::expressions::resolve::without_rows;
use crate::plan_nodes::Expression;
use crate::search::hits::Hits;
use crate::search::ranking::Ranking;
use crate::search::run::Execution;
use crate::search::sequence::Sequence;
use crate::search::shards::Wanted;
use quiver_base::{Error, Result, RowId, ShardId, interrupt_flag, interruptible};
use quiver_storage::side_by_side;
use quiver_types::from_datafusion;
use std::collections::{HashMap, HashSet};

/// The order of `rrf` over keys that searches can rank.
#[derive(Clone, Debug)]
pub(in crate::search) struct Fusion {
    /// A key that is always NULL has no ranking.
    pub(in crate::search) rankings: Vec<Option<Ranking>>,
    /// The arguments before the keys. They read no column.
    pub(in crate::search) parameters: Vec<Expression>,
    /// Whether rows without a rank are wanted too. It reads no column.
    pub(in crate::search) wants_all: Expression,
}

impl Fusion {
    fn evaluated(&self) -> Result<Parameters> {
        let values = self.parameters.iter().map(|it| without_rows(it).map_err(from_datafusion));
        Parameters::new(&values.collect::<Result<Vec<_>>>()?, self.rankings.len())
    }

    /// The depth, unless it is known only when the plan runs.
    pub(in crate::search) fn known_depth(&self) -> Option<usize> {
        self.evaluated().ok().map(|parameters| parameters.depth)
    }

    /// The best rows, each with its value of `rrf` as its distance.
    pub(in crate::search) fn hits(&self, run: &Execution<'_>, wanted: Wanted) -> Result<Hits> {
        let (parameters, flag) = (self.evaluated()?, interrupt_flag());
        let search = |key: usize| match self.rankings[key].as_ref().filter(|_| parameters.weights[key] > 0.0)
        {
            Some(ranking) => interruptible(flag.clone(), || ranked(ranking, run, &parameters)),
            None => Ok(Hits::default()),
        };
        // The threads of the search pool must not wait for the network.
        let lists = match run.groups.iter().all(|group| group.is_local(run.statement)) {
            true => side_by_side(self.rankings.len(), search)?,
            false => (0..self.rankings.len()).map(search).collect::<Result<_>>()?,
        };
        let mut ranked = fused(&lists, &parameters);
        if wants_unranked(&self.wants_all) {
            return fill(ranked, run, wanted);
        }
        ranked.keep_best_scores(wanted);
        Ok(ranked)
    }
}

/// The rows whose rank counts, in order.
fn ranked(ranking: &Ranking, run: &Execution<'_>, parameters: &Parameters) -> Result<Hits> {
    let has_rank = |distance: Option<f64>| distance.is_some_and(|distance| !distance.is_nan());
    let wanted = Wanted::paged(parameters.reach, parameters.depth, true);
    let mut hits = match ranking {
        Ranking::Words(words) => words.hits(run, wanted)?.unwrap_or_default(),
        Ranking::Vectors(vectors) => {
            let Some(query) = run.query_vector(vectors)? else { return Ok(Hits::default()) };
            let groups = run.search.groups_for(run.statement, Some(vectors))?;
            let run = Execution { groups: &groups, ..*run };
            let search = |stage| {
                let mut hits = vectors.hits(&run, &query, wanted.page, stage)?;
                hits.retain(has_rank);
                Ok(hits)
            };
            let mut sequence = Sequence::default();
            sequence.reach(wanted, &search)?;
            sequence.hits.truncate(sequence.count(wanted));
            sequence.hits
        }
        _ => return Err(Error::internal("a key of rrf is no single search")),
    };
    hits.retain(has_rank);
    Ok(hits)
}

/// Each row of the lists once, with its negated score.
fn fused(lists: &[Hits], parameters: &Parameters) -> Hits {
    let shares = |key: usize, list: &Hits| -> Vec<(bool, f64)> {
        let ranks = ranks(list.len(), |at| list.distance(at - 1) == list.distance(at));
        ranks.map(|rank| (rank <= parameters.depth, -parameters.share(key, rank))).collect()
    };
    let shares: Vec<_> = lists.iter().enumerate().map(|(key, list)| shares(key, list)).collect();
    let mut sums = Sums::default();
    for (list, shares) in lists.iter().zip(&shares) {
        sums.add(list, shares.iter().map(|(is_added, share)| if *is_added { *share } else { 0.0 }));
    }
    for (list, shares) in lists.iter().zip(&shares).filter(|_| parameters.reach > parameters.depth) {
        sums.combine(list, shares.iter().map(|(_, share)| *share), f64::min);
    }
    sums.into_hits()
}

/// The rows of several lists, each once and with a score as its distance.
#[derive(Default)]
pub(in crate::search) struct Sums {
    hits: Hits,
    places: HashMap<(ShardId, RowId), usize>,
    scores: Vec<f64>,
}

impl Sums {
    /// Adds a value to the score of each row of a list.
    pub(in crate::search) fn add(&mut self, list: &Hits, values: impl Iterator<Item = f64>) {
        self.combine(list, values, |score, value| score + value);
    }

    fn combine(&mut self, list: &Hits, values: impl Iterator<Item = f64>, combine: fn(f64, f64) -> f64) {
        let mut new = Vec::new();
        for (at, value) in values.enumerate() {
            let place = *self.places.entry(list.identity(at)).or_insert(self.scores.len());
            if place == self.scores.len() {
                new.push(at);
                self.scores.push(0.0);
            }
            self.scores[place] = combine(self.scores[place], value);
        }
        self.hits.append(list, new);
    }

    pub(in crate::search) fn into_hits(mut self) -> Hits {
        self.scores.iter().enumerate().for_each(|(at, score)| self.hits.set_distance(at, *score));
        self.hits
    }
}

/// The wanted rows among `scored`, followed by other rows with a score of zero if those are too few.
pub(in crate::search) fn fill(mut scored: Hits, run: &Execution<'_>, wanted: Wanted) -> Result<Hits> {
    if scored.len() < wanted.k {
        let known: HashSet<_> = (0..scored.len()).map(|at| scored.identity(at)).collect();
        let first =
            run.first_by_id(|group| group.predicate.as_ref(), wanted.rows_if_unranked(), Some(0.0))?;
        scored.append(&first, (0..first.len()).filter(|at| !known.contains(&first.identity(*at))));
    }
    scored.keep_best_scores(wanted);
    Ok(scored)
}
