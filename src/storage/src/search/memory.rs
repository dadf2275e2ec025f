//! Exact search over memtable rows, with the same kernels as for segments. The rows' quantized codes rule out rows that need no
//! full comparison.

use super::source::Source;
use super::{Hit, Search, VectorQuery, compare_hits, different_dimensions};
use crate::VectorForm;
use crate::chunk::code_cache::ColumnCodes;
use crate::chunk::computed_cache::CachedVectors;
use crate::snapshot::Locator;
use crate::snapshot::part::Part;
use crate::vectors::{Vectors, sparse_vector, vector_lists};
use crate::visibility::Alive;
use arrow::array::{Array, ArrayRef, AsArray};
use quiver_base::{Error, Result, RowId};
use quiver_index::{CodedQuery, MaxSim, Metric, RowScorer, SparseVector, TopK};
use std::sync::Arc;

impl Search<'_> {
    /// The k nearest rows of a chunk, among those from position `from` on.
    pub(super) fn in_memory(
        &mut self,
        part: u32,
        chunk: &Part,
        from: u32,
        allowed: &Alive,
    ) -> Result<Vec<Hit>> {
        let mut all = Vec::new();
        if from == chunk.rows() {
            return Ok(all);
        }
        if let Some(cached) = self.source.cached_vectors(chunk, self.layout)? {
            let rows = Rows { part, first: 0, skipped: from, ids: &chunk.row_id_range(0..chunk.rows())? };
            let (hits, compared) = self.exact_in_cache(&cached, &rows, allowed);
            self.stats.memtable_rows += compared;
            return Ok(hits);
        }
        for range in self.source.pieces(0..chunk.rows()) {
            let column = self.source.vectors(chunk, self.layout, range.clone())?;
            let ids = chunk.row_id_range(range.clone())?;
            let rows =
                Rows { part, first: range.start, skipped: from.saturating_sub(range.start), ids: &ids };
            let (hits, compared) = match self.codes(chunk) {
                Some((codes, asked)) => self.exact_by_codes(&column, &codes, asked, &rows, allowed)?,
                None => self.exact(&column, &rows, allowed)?,
            };
            self.stats.memtable_rows += compared;
            all.extend(hits);
        }
        Ok(all)
    }

    /// The codes of a chunk's rows and the query prepared for them, if codes exist and can be used for this query.
    fn codes(&self, chunk: &Part) -> Option<(Arc<ColumnCodes>, &CodedQuery)> {
        let (Part::Memory(own), Source::Column(column)) = (chunk, self.source) else { return None };
        let asked = self.coded_query()?;
        let found = own.chunk.codes(column)?;
        (found.codes.dim() == self.query.query.len()).then_some((found, asked))
    }

    /// The query prepared for comparison with codes. Returns `None` if codes cannot be used for it.
    pub(super) fn coded_query(&self) -> Option<&CodedQuery> {
        let asked = || CodedQuery::new(self.query.metric, &self.query.query);
        self.coded_query.get_or_init(asked).as_ref()
    }

    /// As [`exact`](Self::exact), but uses the rows' codes to skip those that cannot be among the nearest.
    fn exact_by_codes(
        &self,
        column: &ArrayRef,
        codes: &ColumnCodes,
        asked: &CodedQuery,
        rows: &Rows<'_>,
        allowed: &Alive,
    ) -> Result<(Vec<Hit>, u64)> {
        let vectors = Vectors::new(column)?;
        let mut nearest = self.nearest();
        let waiting = (rows.skipped..column.len() as u32).filter(|at| allowed.contains(rows.first + at));
        let looked_at = codes.codes.sift(asked, waiting, nearest.bound(), |at| {
            if let Some(vector) = vectors.get(at as usize) {
                nearest.push(vector, (rows.ids[at as usize], at));
            }
            nearest.bound()
        });
        Ok((nearest.into_hits(&vectors, rows), looked_at))
    }

    /// As [`exact`](Self::exact), for all rows of a chunk or a segment whose computed vectors are cached.
    pub(super) fn exact_in_cache(
        &self,
        cached: &CachedVectors,
        rows: &Rows<'_>,
        allowed: &Alive,
    ) -> (Vec<Hit>, u64) {
        let (vectors, mut nearest) = (&cached.vectors, self.nearest());
        let scorer = RowScorer::new(vectors, nearest.metric, nearest.query);
        let waiting =
            (rows.skipped..vectors.rows()).filter(|at| allowed.contains(*at) && vectors.is_present(*at));
        let bound = nearest.bound();
        let mut compare = |at: u32| {
            nearest.push_score(scorer.score(at), (rows.ids[at as usize], at));
            nearest.bound()
        };
        let compared = match cached.codes.as_ref().zip(self.coded_query()) {
            Some((codes, asked)) => codes.codes.sift(asked, waiting, bound, compare),
            None => waiting.map(&mut compare).fold(0, |count, _| count + 1),
        };
        let (metric, query, mut buffer) = (nearest.metric, nearest.query, Vec::new());
        let distance = |at| Some(metric.distance_between(query, vectors.get(at, &mut buffer)?));
        (nearest.hits_by(distance, rows), compared)
    }

    /// The k nearest rows of an array of vectors, and how many were compared.
    pub(super) fn exact(
        &self,
        column: &ArrayRef,
        rows: &Rows<'_>,
        allowed: &Alive,
    ) -> Result<(Vec<Hit>, u64)> {
        if let Some(query) = &self.query.sparse {
            return self.exact_sparse(query, column, rows, allowed);
        }
        if let Source::Computed(_, computed) = self.source
            && computed.form() == VectorForm::Several
        {
            return self.exact_maxsim(computed.dim() as usize, column, rows, allowed);
        }
        let query = self.query.query.as_slice();
        let vectors = Vectors::new(column)?;
        let (mut nearest, mut compared) = (self.nearest(), 0);
        for at in (rows.skipped as usize..column.len()).filter(|at| allowed.contains(rows.first + *at as u32))
        {
            let Some(vector) = vectors.get(at) else { continue };
            if vector.len() != query.len() {
                return Err(different_dimensions(vector.len(), query.len()));
            }
            compared += 1;
            nearest.push(vector, (rows.ids[at], at as u32));
        }
        Ok((nearest.into_hits(&vectors, rows), compared))
    }

    /// An empty collector for the nearest rows of one chunk.
    fn nearest(&self) -> Nearest<'_> {
        let VectorQuery { metric, query, k, .. } = self.query;
        let bound = self.cutoff_score().unwrap_or(f32::INFINITY);
        Nearest { metric: *metric, query, top: TopK::new(*k), bound }
    }
}

/// The nearest rows of a chunk so far. It leaves out rows that are farther than the k-th row found in other parts.
struct Nearest<'a> {
    metric: Metric,
    query: &'a [f32],
    top: TopK<(RowId, u32)>,
    bound: f32,
}

impl Nearest<'_> {
    /// Compares a row, and returns whether it is among the nearest so far.
    fn push(&mut self, vector: &[f32], id: (RowId, u32)) -> bool {
        self.push_score(self.metric.score(self.query, vector), id)
    }

    fn push_score(&mut self, score: f32, id: (RowId, u32)) -> bool {
        // This is false for NaN as well as for an equal score. The order of the rows decides in both cases.
        let is_farther = score > self.bound;
        !is_farther && self.top.push(score, id)
    }

    /// The highest score that a row can have and still be among the nearest.
    fn bound(&self) -> f32 {
        // `min` ignores a NaN.
        self.top.bound().map_or(self.bound, |farthest| farthest.min(self.bound))
    }

    fn into_hits(self, vectors: &Vectors<'_>, rows: &Rows<'_>) -> Vec<Hit> {
        let (metric, query) = (self.metric, self.query);
        self.hits_by(|at| Some(metric.distance_between(query, vectors.get(at as usize)?)), rows)
    }

    fn hits_by(self, mut distance: impl FnMut(u32) -> Option<f64>, rows: &Rows<'_>) -> Vec<Hit> {
        let hit = |(_, (row_id, at)): (f32, (RowId, u32))| Hit {
            distance: distance(at),
            row_id,
            locator: Locator { part: rows.part, row: rows.first + at },
        };
        let mut hits: Vec<Hit> = self.top.into_sorted().into_iter().map(hit).collect();
        hits.sort_unstable_by(compare_hits);
        hits
    }
}

impl Search<'_> {
    fn exact_sparse(
        &self,
        query: &SparseVector,
        column: &ArrayRef,
        rows: &Rows<'_>,
        allowed: &Alive,
    ) -> Result<(Vec<Hit>, u64)> {
        let stored = column.as_binary_opt::<i32>();
        let stored =
            stored.ok_or_else(|| Error::internal("sparse vectors are not stored as binary values"))?;
        let mut top = TopK::new(self.query.k);
        let mut compared = 0;
        for at in (0..stored.len()).filter(|at| allowed.contains(rows.first + *at as u32)) {
            if stored.is_valid(at) {
                let vector = sparse_vector(stored.value(at))?;
                top.push(query.score(self.query.metric, &vector) as f32, (rows.ids[at], at as u32));
                compared += 1;
            }
        }
        Ok((self.scored_hits(top, rows), compared))
    }

    fn exact_maxsim(
        &self,
        dim: usize,
        column: &ArrayRef,
        rows: &Rows<'_>,
        allowed: &Alive,
    ) -> Result<(Vec<Hit>, u64)> {
        let lists = vector_lists(column)?;
        let (items, offsets) = (Vectors::new(lists.values())?, lists.value_offsets());
        let mut distance = MaxSim::new(self.query.query.chunks_exact(dim));
        let (mut top, mut compared) = (TopK::new(self.query.k), 0);
        for at in
            (0..lists.len()).filter(|at| lists.is_valid(*at) && allowed.contains(rows.first + *at as u32))
        {
            for item in (offsets[at]..offsets[at + 1]).filter_map(|item| items.get(item as usize)) {
                distance.add(item)?;
            }
            top.push(distance.finish_row(), (rows.ids[at], at as u32));
            compared += 1;
        }
        Ok((self.scored_hits(top, rows), compared))
    }

    fn scored_hits(&self, top: TopK<(RowId, u32)>, rows: &Rows<'_>) -> Vec<Hit> {
        let hit = |(score, (row_id, at)): (f32, (RowId, u32))| Hit {
            distance: Some(self.query.metric.distance(score)),
            row_id,
            locator: Locator { part: rows.part, row: rows.first + at },
        };
        top.into_sorted().into_iter().map(hit).collect()
    }
}

/// Identifies the rows of a snapshot that an array holds.
pub(super) struct Rows<'a> {
    pub(super) part: u32,
    pub(super) first: u32,
    /// The number of leading rows that have already been searched.
    pub(super) skipped: u32,
    pub(super) ids: &'a [RowId],
}
