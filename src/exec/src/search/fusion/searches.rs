//! Fuses searches of one table. The ranks come from the hits alone, so only the rows of the result are fetched.

use super::function::{Parameters, ranks};
use crate::expressions::resolve::without_rows;
use crate::plan_nodes::Expression;
use crate::search::hits::Hits;
use crate::search::ranking::Ranking;
use crate::search::run::Execution;
use crate::search::shards::Wanted;
use arrow::record_batch::RecordBatch;
use quiver_base::{Error, Result, interrupt_flag, interruptible};
use quiver_storage::side_by_side;
use quiver_types::from_datafusion;
use std::collections::{HashMap, HashSet};

/// The order of `rrf` over keys that searches can rank.
#[derive(Clone, Debug)]
pub(in crate::search) struct Fusion {
    pub(in crate::search) rankings: Vec<Ranking>,
    /// The arguments before the keys. They read no column.
    pub(in crate::search) parameters: Vec<Expression>,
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
        let search = |key: usize| match parameters.weights[key] > 0.0 {
            true => interruptible(flag.clone(), || ranked(&self.rankings[key], run, parameters.depth)),
            false => Ok(Hits::default()),
        };
        // The threads of the search pool must not wait for other machines.
        let lists = match run.groups.iter().all(|group| group.is_local(run.statement)) {
            true => side_by_side(self.rankings.len(), search)?,
            false => (0..self.rankings.len()).map(search).collect::<Result<_>>()?,
        };
        let mut fused = fused(&lists, &parameters);
        if fused.len() < wanted.k {
            fill(&mut fused, run, if wanted.ties { usize::MAX } else { wanted.k })?;
        }
        fused.keep_first(wanted.k, wanted.ties);
        Ok(fused)
    }
}

/// The rows whose rank is at most `depth`, in order.
fn ranked(ranking: &Ranking, run: &Execution<'_>, depth: usize) -> Result<Hits> {
    let has_rank = |distance: Option<f64>| distance.is_some_and(|distance| !distance.is_nan());
    match ranking {
        Ranking::Words(words) => {
            let mut hits = words.hits(run, Wanted::first(depth, true))?.unwrap_or_default();
            hits.retain(has_rank);
            Ok(hits)
        }
        Ranking::Vectors(vectors) => {
            let Some(query) = vectors.query()? else { return Ok(Hits::default()) };
            let groups = run.search.groups_for(run.statement, Some(vectors))?;
            let run = Execution { groups: &groups, ..*run };
            let search = |k: usize| {
                let mut hits = vectors.hits(&run, &query, Wanted::first(k, false))?;
                hits.retain(has_rank);
                Ok(hits)
            };
            // Distances are seldom equal, and each further row widens a graph search.
            Hits::with_ties(depth, 1, |_| false, search)
        }
        Ranking::Fusion(_) => Err(Error::internal("calls of rrf are nested")),
    }
}

/// Each row of the lists once, with its negated score.
fn fused(lists: &[Hits], parameters: &Parameters) -> Hits {
    let (mut fused, mut places) = (Hits::default(), HashMap::new());
    for (key, list) in lists.iter().enumerate() {
        let ranks = ranks(list.len(), |at| list.distance(at - 1) == list.distance(at));
        for (at, rank) in ranks.enumerate() {
            let place = *places.entry(list.identity(at)).or_insert(fused.len());
            if place == fused.len() {
                fused.push_from(list, at);
                fused.set_distance(place, 0.0);
            }
            fused.set_distance(place, fused.distance(place).unwrap_or(0.0) - parameters.share(key, rank));
        }
    }
    fused
}

/// Adds rows without a rank, whose score is zero, until there are `count` rows or no more.
fn fill(fused: &mut Hits, run: &Execution<'_>, count: usize) -> Result<()> {
    let ranked: HashSet<_> = (0..fused.len()).map(|at| fused.identity(at)).collect();
    let mut any = Hits::default();
    let zeros = |rows: &RecordBatch| Ok(vec![Some(0.0); rows.num_rows()]);
    run.scan(&mut any, &[], &zeros, |any| any.len() < count)?;
    for at in (0..any.len()).filter(|at| !ranked.contains(&any.identity(*at))) {
        fused.push_from(&any, at);
    }
    Ok(())
}
