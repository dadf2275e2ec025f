//! Holds the rows that a search has found, in any number of partitions, until their columns are fetched.

use super::shards::{Source, TableView, Wanted, compare_distances};
use arrow::array::UInt32Array;
use arrow::compute::concat_batches;
use arrow::record_batch::RecordBatch;
use quiver_base::{Result, RowId, ShardId};
use quiver_storage::ShardHit;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// The number of rows requested beyond k if ties with the k-th are wanted. It is doubled until a farther row is found.
pub(super) const TIES_GUESS: usize = 16;

/// Hits, with the snapshots that they refer to.
#[derive(Debug, Default)]
pub(super) struct Hits {
    parts: Vec<(Source, TableView)>,
    /// The hits, each with its position in `parts`.
    hits: Vec<(usize, ShardHit)>,
}

impl Hits {
    /// The rows with the best k scores and their wanted ties. `search` finds a given number of first rows, and `guess` is how many
    /// are asked for beyond k at first.
    pub(super) fn with_tied_scores(
        wanted: Wanted,
        guess: usize,
        search: impl Fn(usize) -> Result<Hits>,
    ) -> Result<Hits> {
        let mut asked = wanted.k.saturating_add(guess);
        loop {
            let mut hits = search(asked)?;
            let found = hits.len();
            hits.keep_best_scores(wanted);
            if found < asked || hits.len() < found {
                return Ok(hits);
            }
            asked = if hits.ends_unranked() { usize::MAX } else { asked.saturating_mul(4) };
        }
    }

    /// Sorts the rows by their scores and keeps the wanted ones.
    pub(super) fn keep_best_scores(&mut self, wanted: Wanted) {
        self.keep_first(wanted.k, wanted.ties);
        if self.ends_unranked() {
            self.truncate(wanted.rows_if_unranked());
        }
    }

    /// Whether the last row has a score of zero or NULL, which all remaining rows may share.
    fn ends_unranked(&self) -> bool {
        self.len().checked_sub(1).is_some_and(|last| self.distance(last).is_none_or(|score| score == 0.0))
    }

    pub(super) fn len(&self) -> usize {
        self.hits.len()
    }

    pub(super) fn distance(&self, at: usize) -> Option<f64> {
        self.hits[at].1.hit.distance
    }

    pub(super) fn set_distance(&mut self, at: usize, distance: f64) {
        self.hits[at].1.hit.distance = Some(distance);
    }

    /// The shard and row id that identify a hit within its table.
    pub(super) fn identity(&self, at: usize) -> (ShardId, RowId) {
        let (part, ShardHit { shard, hit }) = self.hits[at];
        (self.parts[part].1.shards[shard].0, hit.row_id)
    }

    /// Adds hits that refer to `view`.
    pub(super) fn extend(
        &mut self,
        source: &Source,
        view: &TableView,
        hits: impl IntoIterator<Item = ShardHit>,
    ) {
        let part = self.part_of(source, view);
        self.hits.extend(hits.into_iter().map(|hit| (part, hit)));
    }

    /// Adds the hits at some positions of another list.
    pub(super) fn append(&mut self, other: &Hits, positions: impl IntoIterator<Item = usize>) {
        let parts: Vec<usize> = other.parts.iter().map(|(source, view)| self.part_of(source, view)).collect();
        self.hits.extend(positions.into_iter().map(|at| (parts[other.hits[at].0], other.hits[at].1)));
    }

    /// The number of the part with a view, which is added if it is new.
    fn part_of(&mut self, source: &Source, view: &TableView) -> usize {
        let is_same = |(_, known): &(Source, TableView)| {
            known.shards.len() == view.shards.len()
                && known.shards.iter().zip(&view.shards).all(|(a, b)| a.0 == b.0 && Arc::ptr_eq(&a.1, &b.1))
        };
        self.parts.iter().rposition(is_same).unwrap_or_else(|| {
            self.parts.push((source.clone(), view.clone()));
            self.parts.len() - 1
        })
    }

    /// Keeps the hits whose distance passes a test.
    pub(super) fn retain(&mut self, test: impl Fn(Option<f64>) -> bool) {
        self.hits.retain(|(_, hit)| test(hit.hit.distance));
    }

    /// Sorts the hits, and keeps the first k. With `ties`, those that equal the last of them stay too.
    pub(super) fn keep_first(&mut self, k: usize, ties: bool) {
        self.sort_range(0..self.len());
        self.truncate(if ties { self.count_with_ties(k) } else { k });
    }

    /// Sorts some of the hits. Equal distances are ordered by shard and row, so that their order is the same for every k.
    pub(super) fn sort_range(&mut self, range: Range<usize>) {
        let identity =
            |(part, it): &(usize, ShardHit)| (self.parts[*part].1.shards[it.shard].0, it.hit.row_id);
        self.hits[range].sort_by(|a, b| {
            compare_distances(a.1.hit.distance, b.1.hit.distance).then_with(|| identity(a).cmp(&identity(b)))
        });
    }

    /// The number of the first k hits and of those that tie with the last of them.
    pub(super) fn count_with_ties(&self, k: usize) -> usize {
        let ties = |at: &usize| compare_distances(self.distance(*at), self.distance(k - 1)).is_eq();
        k.min(self.len()) + (k..self.len()).take_while(ties).count()
    }

    pub(super) fn truncate(&mut self, count: usize) {
        self.hits.truncate(count);
    }

    /// Columns `projection` of some hits, in their order. `table` is the one that the statement names.
    pub(super) fn fetch(
        &self,
        table: &Source,
        range: Range<usize>,
        projection: &[usize],
    ) -> Result<RecordBatch> {
        let hits = &self.hits[range];
        if let [(source, view)] = self.parts.as_slice() {
            return source.fetch(view, &hits.iter().map(|(_, hit)| *hit).collect::<Vec<_>>(), projection);
        }
        let mut by_part: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        for (at, (part, _)) in hits.iter().enumerate() {
            by_part.entry(*part).or_default().push(at);
        }
        let (mut batches, mut places) = (Vec::new(), vec![0; hits.len()]);
        for (place, at) in by_part.values().flatten().enumerate() {
            places[*at] = place as u32;
        }
        for (part, own) in &by_part {
            let (source, view) = &self.parts[*part];
            batches.push(source.fetch(
                view,
                &own.iter().map(|at| hits[*at].1).collect::<Vec<_>>(),
                projection,
            )?);
        }
        let rows = concat_batches(&Arc::new(table.row_schema.project(projection)?), &batches)?;
        Ok(if projection.is_empty() {
            rows
        } else {
            quiver_storage::take_batch(&rows, &UInt32Array::from(places))?
        })
    }
}
