//! HNSW graphs over memtable rows, which grow while rows arrive slowly, so that searches need not scan those rows. The graphs are
//! derived from the rows and never replicated, and the versions of a shard share them. Rows are identified by their sequence
//! numbers.

use crate::memtable::Memtable;
use crate::vectors::Vectors;
use crate::{JobControl, Segment, StorageEnv, TableLayout, VectorIndexDef};
use arrow::datatypes::DataType;
use parking_lot::Mutex;
use quiver_base::{ColumnId, IndexId, Reservation, Result, SqlState};
use quiver_index::{
    BuildControl, Earlier, EarlierGraph, HnswParams, MemtableGraph, MemtableLinks, Metric, VectorIndexKind,
};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The maximum number of rows in one graph. Further rows get no graph until these have been flushed.
const ROWS_MAX: usize = if cfg!(test) { 128 } else { 65_536 };
/// The number of rows that are linked into a graph at a time. Until a batch is complete, searches scan its rows.
const BATCH_ROWS: u32 = if cfg!(test) { 16 } else { 256 };
/// Up to this many rows are still linked although they are being flushed. Searches use a graph only if all earlier rows have one
/// too.
const LEAVING_MAX: u64 = 4 * BATCH_ROWS as u64;
/// The maximum number of graphs in one shard. An index has more than one while a flush runs, and after failed flushes.
const GRAPHS_MAX: usize = 8;

/// A graph over consecutive memtable rows.
#[derive(Debug)]
pub(crate) struct MemtableIndex {
    /// The vector index that this graph belongs to.
    pub(crate) index: IndexId,
    /// The indexed column.
    pub(crate) column: ColumnId,
    pub(crate) metric: Metric,
    /// The sequence number of the graph's first row.
    pub(crate) first: u64,
    /// The sequence number at which the next graph begins, or `u64::MAX` while this graph is open for more rows.
    end: AtomicU64,
    pub(crate) graph: MemtableGraph,
}

impl MemtableIndex {
    /// The sequence numbers of the graph's rows.
    pub(crate) fn numbers(&self) -> Range<u64> {
        let linked = self.first + u64::from(self.graph.rows());
        self.first..linked.min(self.end.load(Ordering::Acquire))
    }

    fn is_open(&self) -> bool {
        self.end.load(Ordering::Acquire) == u64::MAX
    }
}

/// The graphs of a shard, in the order of their rows.
#[derive(Debug, Default)]
pub(crate) struct MemtableIndexes {
    graphs: Mutex<Arc<Vec<Arc<MemtableIndex>>>>,
    /// Set if the graphs cannot grow, for example for lack of memory or because rows lack the vector column. Each flush clears
    /// it.
    is_stuck: AtomicBool,
    /// Rows before this sequence number are being flushed or have been flushed.
    sealed: AtomicU64,
    /// Rows before this sequence number have left the memtable.
    left: AtomicU64,
}

impl MemtableIndexes {
    /// The memtable's current indexes.
    pub(crate) fn now(&self) -> Arc<Vec<Arc<MemtableIndex>>> {
        self.graphs.lock().clone()
    }

    /// Closes the open graphs at `end`, because the rows before it are being flushed. Later rows go to new graphs.
    pub(crate) fn seal(&self, end: u64) {
        self.is_stuck.store(false, Ordering::Relaxed);
        self.sealed.fetch_max(end, Ordering::AcqRel);
        for memtable_index in
            self.now().iter().filter(|memtable_index| memtable_index.is_open() && memtable_index.first < end)
        {
            memtable_index.end.store(end, Ordering::Release);
        }
    }

    /// Drops the graphs whose rows are all before `before` and so have left the memtable. An open graph is dropped once half of
    /// its rows have left, because searches would have to skip too many.
    pub(crate) fn forget(&self, before: u64) {
        self.is_stuck.store(false, Ordering::Relaxed);
        self.left.fetch_max(before, Ordering::AcqRel);
        let mut graphs = self.graphs.lock();
        drop_if(&mut graphs, |memtable_index| {
            let gone = before.saturating_sub(memtable_index.first);
            let is_hollow =
                memtable_index.is_open() && gone > 0 && 2 * gone >= u64::from(memtable_index.graph.rows());
            memtable_index.end.load(Ordering::Acquire) <= before || is_hollow
        });
    }

    /// Drops the graphs of indexes that no longer exist.
    pub(crate) fn keep(&self, layout: &TableLayout) {
        drop_if(&mut self.graphs.lock(), |memtable_index| {
            layout.vector_index(memtable_index.index).is_none()
        });
    }

    /// The sequence number up to which the graphs of an index cover all rows, starting at `from`.
    fn linked_to(&self, index: IndexId, from: u64) -> u64 {
        let graphs = self.now();
        let own = graphs
            .iter()
            .filter(|memtable_index| memtable_index.index == index && !memtable_index.graph.is_vague());
        let own = own.map(|memtable_index| memtable_index.numbers());
        own.fold(from, |to, own| if own.start <= to { to.max(own.end) } else { to })
    }

    /// The graph of an index that rows are added to.
    fn open(&self, index: IndexId) -> Option<Arc<MemtableIndex>> {
        let last = self.now().iter().rfind(|memtable_index| memtable_index.index == index).cloned();
        last.filter(|memtable_index| memtable_index.is_open())
    }

    /// The sequence number at which the next batch of an index begins. `from` is the first row in the memtable.
    fn next_row(&self, index: IndexId, from: u64) -> u64 {
        if let Some(open) = self.open(index) {
            return open.first + u64::from(open.graph.next_batch());
        }
        let linked_to = self.linked_to(index, from.max(self.left.load(Ordering::Acquire)));
        let sealed = self.sealed.load(Ordering::Acquire);
        if sealed > linked_to + LEAVING_MAX { sealed } else { linked_to }
    }

    /// The graph for the batch that begins at `first`, which is created if necessary. Returns `None` if the batch has to wait.
    fn next(
        &self,
        index: &Growable,
        first: u64,
        memtable: &Memtable,
        env: &StorageEnv,
    ) -> Result<Option<Arc<MemtableIndex>>> {
        if let Some(open) = self.open(index.id) {
            return Ok((!open.graph.is_full() && !open.graph.is_vague()).then_some(open));
        }
        if self.now().len() >= GRAPHS_MAX {
            return Ok(None);
        }
        let bytes_max = env.options.memtable_bytes_max;
        let row_bytes = memtable.bytes() / memtable.rows().max(1) + 1;
        let rows_max = (2 * bytes_max / row_bytes).min(ROWS_MAX) as u32;
        let graph =
            MemtableGraph::new(index.metric, index.params, index.dim, rows_max, BATCH_ROWS, &env.memory)?;
        let Some(graph) = graph else { return Ok(None) };
        let (column, metric) = (index.column, index.metric);
        let memtable_index =
            MemtableIndex { index: index.id, column, metric, first, end: u64::MAX.into(), graph };
        let (mut graphs, memtable_index) = (self.graphs.lock(), Arc::new(memtable_index));
        *graphs = Arc::new(graphs.iter().cloned().chain([memtable_index.clone()]).collect());
        Ok(Some(memtable_index))
    }
}

fn drop_if(graphs: &mut Arc<Vec<Arc<MemtableIndex>>>, is_gone: impl Fn(&MemtableIndex) -> bool) {
    if graphs.iter().any(|memtable_index| is_gone(memtable_index)) {
        let left = graphs.iter().filter(|memtable_index| !is_gone(memtable_index)).cloned().collect();
        *graphs = Arc::new(left);
    }
}

/// The links of a memtable graph, which are reused to build the index of the segment that its rows are flushed to.
pub(crate) struct LeftLinks {
    links: MemtableLinks,
    /// The position in the segment of each of the graph's rows.
    rows: Vec<u32>,
    _memory: Reservation,
}

impl LeftLinks {
    pub(crate) fn earlier(&self) -> Earlier<'_> {
        Earlier { graph: EarlierGraph::Memtable(&self.links), rows: &self.rows }
    }
}

/// A vector index for which the memtable can build a graph.
struct Growable {
    id: IndexId,
    column: ColumnId,
    dim: u16,
    metric: Metric,
    params: HnswParams,
}

impl Growable {
    fn of(index: &VectorIndexDef, layout: &TableLayout) -> Option<Growable> {
        let (column, VectorIndexKind::Hnsw(params)) = (index.whole_column()?, index.kind) else {
            return None;
        };
        let metric = index.metric;
        let follows = matches!(metric, Metric::L2 | Metric::InnerProduct | Metric::Cosine);
        let of = layout.column(column)?.field.data_type();
        let DataType::FixedSizeList(_, dim) = of else { return None };
        let dim = u16::try_from(*dim).ok()?;
        (follows && has_dim(of, dim)).then_some(Growable { id: index.id, column, dim, metric, params })
    }
}

/// The memtable rows that have no graph, which searches have to scan.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Bare {
    pub(crate) bytes: usize,
    /// Whether a graph can take some of them.
    pub(crate) is_growable: bool,
}

impl Memtable {
    /// Rows that lack a graph for one of the indexes.
    pub(crate) fn bare(&self, layout: &TableLayout) -> Bare {
        let numbers = self.numbers();
        let linked = |index: &VectorIndexDef| self.memtable_indexes.linked_to(index.id, numbers.start);
        let from = layout.vector_indexes.iter().map(linked).min().unwrap_or(numbers.start);
        let bytes = self.chunks().iter().map(|entry| {
            let (own, bytes) = (entry.numbers(), entry.chunk.bytes());
            let left = own.end.saturating_sub(from.max(own.start));
            (bytes as u64 * left / (own.end - own.start).max(1)) as usize
        });
        let next =
            layout.vector_indexes.iter().map(|index| self.memtable_indexes.next_row(index.id, numbers.start));
        let next = next.min().unwrap_or(numbers.end);
        let can_grow = |index: &VectorIndexDef| Growable::of(index, layout).is_some();
        Bare {
            bytes: bytes.sum(),
            // Newer versions of the shard may have linked more.
            is_growable: numbers.end.saturating_sub(next) >= BATCH_ROWS.into()
                && !self.memtable_indexes.is_stuck.load(Ordering::Relaxed)
                && layout.vector_indexes.iter().all(can_grow),
        }
    }

    /// Links one batch of new rows into the graph of each index, if there are enough rows and enough memory. Returns whether any
    /// were linked.
    pub(crate) fn link(&self, layout: &TableLayout, env: &StorageEnv, control: &JobControl) -> Result<bool> {
        let mut linked = false;
        for index in layout.vector_indexes.iter().filter_map(|index| Growable::of(index, layout)) {
            linked |= match self.link_for(&index, env, control) {
                Err(error) if error.state() == SqlState::OUT_OF_MEMORY => {
                    tracing::debug!(%error, index = %index.id, "rows in memory stay without a graph");
                    self.memtable_indexes.is_stuck.store(true, Ordering::Relaxed);
                    false
                }
                other => other?,
            };
        }
        Ok(linked)
    }

    /// The graphs of an index over rows of a new segment, the largest first.
    pub(crate) fn memtable_index(
        &self,
        index: &VectorIndexDef,
        segment: &Segment,
        env: &StorageEnv,
    ) -> Result<Vec<LeftLinks>> {
        let graphs = self.memtable_indexes.now();
        let is_alike = |memtable_index: &&Arc<MemtableIndex>| {
            let kind = VectorIndexKind::Hnsw(memtable_index.graph.params());
            (memtable_index.index, memtable_index.metric, kind) == (index.id, index.metric, index.kind)
                && !memtable_index.graph.is_vague()
        };
        let own = graphs.iter().filter(is_alike);
        let mut left = own
            .map(|memtable_index| self.left_by(memtable_index, segment, env))
            .collect::<Result<Vec<_>>>()?;
        left.sort_by_key(|left| std::cmp::Reverse(left.rows.len()));
        Ok(left)
    }

    fn left_by(
        &self,
        memtable_index: &MemtableIndex,
        segment: &Segment,
        env: &StorageEnv,
    ) -> Result<LeftLinks> {
        let graph = &memtable_index.graph;
        let bytes = graph.link_bytes() + graph.rows() as usize * size_of::<u32>();
        let memory = env.memory.try_reserve("Building an hnsw index", bytes)?;
        let links = graph.links();
        let mut rows = vec![Earlier::NO_ROW; links.rows() as usize];
        for entry in self.chunks() {
            let positions = segment.positions(entry.chunk.row_ids().iter().copied(), Earlier::NO_ROW)?;
            for (number, position) in entry.numbers().zip(positions) {
                let row = number.checked_sub(memtable_index.first).and_then(|row| rows.get_mut(row as usize));
                if let Some(row) = row {
                    *row = position;
                }
            }
        }
        Ok(LeftLinks { links, rows, _memory: memory })
    }

    fn link_for(&self, index: &Growable, env: &StorageEnv, control: &JobControl) -> Result<bool> {
        let control = BuildControl {
            cancel: control.cancel.clone(),
            done_rows: control.done_rows.clone(),
            threads: 1,
            memory: env.memory.clone(),
        };
        let from = self.memtable_indexes.next_row(index.id, self.numbers().start);
        let batch = from..from + u64::from(BATCH_ROWS);
        if batch.end > self.numbers().end {
            return Ok(false);
        }
        let Some(memtable_index) = self.memtable_indexes.next(index, from, self, env)? else {
            self.memtable_indexes.is_stuck.store(true, Ordering::Relaxed);
            return Ok(false);
        };
        let Some(vectors) = self.vectors(index, batch)? else {
            self.memtable_indexes.is_stuck.store(true, Ordering::Relaxed);
            return Ok(false);
        };
        memtable_index.graph.extend(&vectors, &control)?;
        Ok(true)
    }

    /// The vectors of a range of rows, with `None` for a NULL and for a row that has left the memtable. Returns `None` altogether
    /// if some rows were written before the column was added or got its current type.
    fn vectors(&self, index: &Growable, numbers: Range<u64>) -> Result<Option<Vec<Option<&[f32]>>>> {
        let gone = self.numbers().start.clamp(numbers.start, numbers.end) - numbers.start;
        let mut vectors = Vec::with_capacity((numbers.end - numbers.start) as usize);
        vectors.resize(gone as usize, None);
        for entry in self.chunks() {
            let own = entry.numbers();
            let (start, end) = (own.start.max(numbers.start), own.end.min(numbers.end));
            if start >= end {
                continue;
            }
            let stored = entry.chunk.stored(index.column)?;
            let Some(stored) = stored.filter(|stored| has_dim(stored.data_type(), index.dim)) else {
                return Ok(None);
            };
            let column = Vectors::new(stored)?;
            vectors.extend((start..end).map(|number| column.get((number - own.start) as usize)));
        }
        Ok(Some(vectors))
    }
}

fn has_dim(of: &DataType, dim: u16) -> bool {
    matches!(of, DataType::FixedSizeList(of, len) if *of.data_type() == DataType::Float32 && *len == i32::from(dim))
}
