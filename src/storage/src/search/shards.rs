//! The shards that one search covers, and the hits of all of them. They may belong to several partitions, whose columns have the
//! same ids while each has indexes of its own.

use super::parallel::{side_by_side, side_by_side_if_long};
use super::table::TableSearch;
use super::{Hit, SearchResult, SearchStats, SharedQuery, VectorQuery, WholeSearch, compare_distances};
use crate::io_threads::overlapped;
use crate::{Snapshot, TableLayout};
use quiver_base::{IndexId, Result};
use std::sync::Arc;

/// The layout of a shard's partition, and the index through which that partition is searched.
#[derive(Clone, Debug)]
pub struct PartitionLayout {
    /// The partition's layout.
    pub layout: Arc<TableLayout>,
    /// The partition's index.
    pub index: Option<IndexId>,
}

/// A shard that a search covers.
#[derive(Clone, Copy, Debug)]
pub struct SearchedShard<'a> {
    /// The statement's snapshot.
    pub snapshot: &'a Snapshot,
    /// The layout of its table or partition.
    pub layout: &'a TableLayout,
    /// Takes the place of the query's index.
    pub index: Option<IndexId>,
}

/// A hit and its shard.
#[derive(Clone, Copy, Debug)]
pub struct ShardHit {
    /// The shard's position among those of the search.
    pub shard: usize,
    /// The row.
    pub hit: Hit,
}

/// The best rows of several shards.
#[derive(Clone, Debug, Default)]
pub struct ShardHits {
    /// At most k, in ascending order of distance with NULLs last. Equal distances are ordered by shard and row id.
    pub hits: Vec<ShardHit>,
    /// The work that the search has done.
    pub stats: SearchStats,
}

impl ShardHits {
    /// The first k hits among the results of each shard.
    pub(super) fn merged(found: Vec<SearchResult>, k: usize) -> ShardHits {
        let mut all = ShardHits::default();
        for (shard, SearchResult { hits, stats }) in found.into_iter().enumerate() {
            all.add(shard, hits);
            all.stats.add(&stats);
        }
        all.keep_first(k);
        all
    }

    pub(super) fn add(&mut self, shard: usize, hits: Vec<Hit>) {
        self.hits.extend(hits.into_iter().map(|hit| ShardHit { shard, hit }));
    }

    /// Sorts the hits and keeps the first k.
    pub(super) fn keep_first(&mut self, k: usize) {
        let identity = |it: &ShardHit| (it.shard, it.hit.row_id);
        // This sort merges the runs that are in order already.
        self.hits
            .sort_by(|a, b| compare_distances(&a.hit, &b.hit).then_with(|| identity(a).cmp(&identity(b))));
        self.hits.truncate(k);
    }
}

impl SharedQuery<'_> {
    /// Finds the k best rows of all shards of a search. Blocks.
    pub fn search(self, shards: &[SearchedShard<'_>]) -> Result<ShardHits> {
        match self {
            SharedQuery::Vector(query) => match table_search(shards, query)? {
                search if shards.len() == 1 || search.uses_bounds() && search.cold_shards() < 2 => {
                    search.run()
                }
                _ => self.search_separately(shards),
            },
            SharedQuery::Text(_) => self.search_separately(shards),
        }
    }

    /// As [`Self::search`], but the shards do not share a bound. The rows of each are then the same whichever other shards this
    /// node has to search, which the pages of a search on query nodes rely on.
    pub fn search_separately(self, shards: &[SearchedShard<'_>]) -> Result<ShardHits> {
        let found = match self {
            SharedQuery::Vector(query) => {
                let search = |at: usize| shards[at].nearest_rows(query, whole_search(&shards[at], query));
                match table_search(shards, query)?.cold_shards() {
                    0 | 1 => side_by_side(shards.len(), search)?,
                    _ => overlapped(shards.len(), search)?,
                }
            }
            SharedQuery::Text(query) => {
                side_by_side_if_long(shards.len(), |at| shards[at].best_texts(query))?
            }
        };
        Ok(ShardHits::merged(found, self.k()))
    }
}

fn whole_search(shard: &SearchedShard<'_>, query: &VectorQuery) -> WholeSearch {
    shard.snapshot.whole_search(query.filter.is_some())
}

fn table_search<'a>(shards: &'a [SearchedShard<'a>], query: &'a VectorQuery) -> Result<TableSearch<'a>> {
    TableSearch::new(shards, |at| whole_search(&shards[at], query), query)
}
