//! Maps earlier graphs to the node numbers of a new one, so that a build can reuse them. The largest graph supplies its links
//! among the remaining vectors, and the others supply the neighbours from which an insertion starts.

use super::format::{NO_LINK, Section};
use super::nodes::Nodes;
use super::rows::NodeRows;
use super::{HnswGraph, HnswParams};
use crate::{Metric, RowSet, VectorColumn};
use quiver_base::{Error, MemoryBudget, Result};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// An existing graph over some of the rows of a graph that is to be built.
#[derive(Clone, Copy, Debug)]
pub struct Earlier<'a> {
    /// The graph.
    pub graph: EarlierGraph<'a>,
    /// For each row of the earlier graph, the new row that has the same vector, or [`NO_ROW`](Self::NO_ROW) if there is none.
    pub rows: &'a [u32],
}

/// The graph of a segment, or the links of a memtable's graph.
#[derive(Clone, Copy, Debug)]
pub enum EarlierGraph<'a> {
    /// The graph of a segment.
    Frozen(&'a HnswGraph),
    /// The links of a memtable's graph.
    Memtable(&'a MemtableLinks),
}

/// A snapshot of the links of a memtable's graph. Each of its rows is a node.
#[derive(Debug)]
pub struct MemtableLinks {
    pub(super) metric: Metric,
    pub(super) params: HnswParams,
    pub(super) dim: u16,
    pub(super) rows: u32,
    pub(super) links: Vec<u32>,
}

impl MemtableLinks {
    /// The number of rows at the time of the snapshot.
    pub fn rows(&self) -> u32 {
        self.rows
    }
}

impl<'a> EarlierGraph<'a> {
    pub(super) fn metric(self) -> Metric {
        match self {
            EarlierGraph::Frozen(graph) => graph.metric(),
            EarlierGraph::Memtable(grown) => grown.metric,
        }
    }

    pub(super) fn params(self) -> HnswParams {
        match self {
            EarlierGraph::Frozen(graph) => graph.params(),
            EarlierGraph::Memtable(grown) => grown.params,
        }
    }

    fn dim(self) -> u16 {
        match self {
            EarlierGraph::Frozen(graph) => graph.dim(),
            EarlierGraph::Memtable(grown) => grown.dim,
        }
    }

    fn rows(self) -> u32 {
        match self {
            EarlierGraph::Frozen(graph) => graph.rows(),
            EarlierGraph::Memtable(grown) => grown.rows,
        }
    }

    fn nodes(self) -> u32 {
        match self {
            EarlierGraph::Frozen(graph) => graph.nodes(),
            EarlierGraph::Memtable(grown) => grown.rows,
        }
    }

    /// Links of the lowest level, and how many each node may have.
    fn links(self) -> (&'a [u32], usize) {
        match self {
            EarlierGraph::Frozen(graph) => (graph.file.numbers(Section::Links), graph.file.header.degree()),
            EarlierGraph::Memtable(grown) => (&grown.links, 2 * usize::from(grown.params.m)),
        }
    }

    fn node_rows(self) -> NodeRows<'a> {
        match self {
            EarlierGraph::Frozen(graph) => NodeRows::of(&graph.file),
            EarlierGraph::Memtable(_) => NodeRows::SAME,
        }
    }
}

impl Earlier<'_> {
    /// Stands for a row that is gone.
    pub const NO_ROW: u32 = u32::MAX;
}

/// Completes [`Earlier::rows`]: a row that is gone passes its place on to a new row with the same vector, such as its updated
/// version. Without enough memory, `rows` stays as it is.
pub fn follow_vectors(old: &VectorColumn, new: &VectorColumn, rows: &mut [u32], memory: &Arc<MemoryBudget>) {
    let hash = |vectors: &VectorColumn, row: u32| xxhash_rust::xxh3::xxh3_64(vectors.row_bytes(row));
    let gone = || (0..).zip(rows.iter()).filter(|(at, row)| **row == Earlier::NO_ROW && old.is_present(*at));
    let count = gone().count();
    let memory = memory.try_reserve("Building an hnsw index", count * size_of::<(u64, u32)>());
    if count == 0 || rows.len() - count == new.rows() as usize || memory.is_err() {
        return;
    }
    let mut hashed = Vec::with_capacity(count);
    hashed.extend(gone().map(|(at, _)| (hash(old, at), at)));
    hashed.sort_unstable();
    let mut placed = RowSet::new(new.rows());
    for row in rows.iter().filter(|row| **row < new.rows()) {
        placed.insert(*row);
    }
    for row in (0..new.rows()).filter(|row| !placed.contains(*row) && new.is_present(*row)) {
        // Equal vectors share a node, so any one of their rows is enough.
        let wanted = hash(new, row);
        if let Some((found, at)) = hashed.get(hashed.partition_point(|(other, _)| *other < wanted))
            && *found == wanted
            && old.row_bytes(*at) == new.row_bytes(row)
        {
            rows[*at as usize] = row;
        }
    }
}

/// The links of the lowest level that a build inherits before it inserts any node.
pub(super) struct Kept<'a> {
    /// The link slots of all nodes, laid out as in the lowest level.
    pub(super) links: Vec<u32>,
    /// A node to start from.
    pub(super) entry: u32,
    /// How many nodes have their links.
    pub(super) nodes: u32,
    linked: Vec<AtomicBool>,
    /// The graph whose links are kept, and the other ones.
    pub(super) first: RenumberedLinks<'a>,
    others: Vec<RenumberedLinks<'a>>,
    /// For each node, its position in `others` and its old number in that graph. It is empty if there are no other graphs.
    places: Vec<(u32, u32)>,
}

/// The lowest level of an earlier graph, and the numbers that its nodes have in the new one.
#[derive(Default)]
pub(super) struct RenumberedLinks<'a> {
    links: &'a [u32],
    pub(super) degree: usize,
    /// See [`new_numbers`].
    pub(super) numbers: Vec<u32>,
}

impl RenumberedLinks<'_> {
    /// The old and the new number of each neighbour of an old node. The new one is `NO_LINK` if the neighbour is gone.
    pub(super) fn of(&self, old: u32) -> impl Iterator<Item = (u32, u32)> {
        let start = old as usize * self.degree;
        let links = self.links.get(start..start + self.degree).unwrap_or_default();
        links.iter().map_while(|link| Some((*link, *self.numbers.get(*link as usize)?)))
    }
}

impl<'a> Kept<'a> {
    /// Keeps the links of the first graph. Returns `None` if no node keeps its links.
    pub(super) fn new(
        earlier: &[Earlier<'a>],
        nodes: &Nodes,
        vectors: &VectorColumn,
    ) -> Result<Option<Kept<'a>>> {
        let Some((first, others)) = earlier.split_first() else { return Ok(None) };
        let is_other = |earlier: &Earlier<'_>| {
            earlier.rows.len() != earlier.graph.rows() as usize || vectors.dim() != earlier.graph.dim()
        };
        if earlier.iter().any(is_other) {
            return Err(Error::internal("the hnsw graph to be reused belongs to another segment"));
        }
        let ((links, degree), numbers) = (first.graph.links(), new_numbers(first, nodes, vectors.rows()));
        let mut kept = Kept {
            links: vec![NO_LINK; nodes.count() as usize * degree],
            entry: NO_LINK,
            nodes: 0,
            linked: (0..nodes.count()).map(|_| AtomicBool::new(false)).collect(),
            first: RenumberedLinks::default(),
            others: Vec::new(),
            places: Vec::new(),
        };
        for (links, node) in links.chunks_exact(degree).zip(&numbers) {
            if *node != NO_LINK {
                kept.take(links, *node, &numbers);
            }
        }
        if kept.entry == NO_LINK {
            return Ok(None);
        }
        kept.first = RenumberedLinks { links, degree, numbers };
        if !others.is_empty() {
            kept.places = vec![(NO_LINK, 0); nodes.count() as usize];
        }
        others.iter().for_each(|other| kept.note(other, nodes, vectors.rows()));
        Ok(Some(kept))
    }

    /// Whether a node has its links.
    pub(super) fn has(&self, node: u32) -> bool {
        self.linked[node as usize].load(Ordering::Relaxed)
    }

    /// Records that a node now has its links.
    pub(super) fn add(&self, node: u32) {
        self.linked[node as usize].store(true, Ordering::Relaxed);
    }

    /// A node's neighbours in its earlier graph that already have their links.
    pub(super) fn neighbours(&self, node: u32) -> impl Iterator<Item = u32> {
        let place = self.places.get(node as usize);
        let found = place.and_then(|(other, old)| Some((self.others.get(*other as usize)?, *old)));
        let neighbours = found.into_iter().flat_map(|(other, old)| other.of(old));
        neighbours.map(|(_, new)| new).filter(|link| *link != NO_LINK && self.has(*link))
    }

    fn note(&mut self, earlier: &Earlier<'a>, nodes: &Nodes, rows: u32) {
        let ((links, degree), number) = (earlier.graph.links(), self.others.len() as u32);
        let numbers = new_numbers(earlier, nodes, rows);
        for (old, node) in (0..).zip(&numbers) {
            if let Some(place) = self.places.get_mut(*node as usize) {
                *place = (number, old);
            }
        }
        self.others.push(RenumberedLinks { links, degree, numbers });
    }

    /// Copies a node's links, unless it has lost too many in this merge or over several. Such a node is inserted like a new one.
    fn take(&mut self, old: &[u32], node: u32, numbers: &[u32]) {
        let old = old.iter().take_while(|link| **link != NO_LINK);
        let before = old.clone().count();
        let left = old.filter_map(|link| numbers.get(*link as usize)).filter(|link| **link != NO_LINK);
        let (degree, left_over) = (self.links.len() / self.linked.len(), left.clone().count());
        if left_over == 0 || left_over * 2 < before || (left_over < before && left_over * 4 < degree) {
            return;
        }
        let start = node as usize * degree;
        self.links[start..].iter_mut().zip(left).for_each(|(slot, link)| *slot = *link);
        self.add(node);
        self.nodes += 1;
        self.entry = self.entry.min(node);
    }
}

/// The new number of each node of the earlier graph.
fn new_numbers(earlier: &Earlier<'_>, nodes: &Nodes, rows: u32) -> Vec<u32> {
    let mut node_of_row = vec![NO_LINK; rows as usize];
    for (node, bounds) in nodes.starts.windows(2).enumerate() {
        for row in &nodes.rows[bounds[0] as usize..bounds[1] as usize] {
            node_of_row[*row as usize] = node as u32;
        }
    }
    let own = earlier.graph.node_rows();
    let new_row = |row: u32| earlier.rows.get(row as usize).copied();
    let new_node =
        |row: u32| node_of_row.get(new_row(row)? as usize).copied().filter(|node| *node != NO_LINK);
    (0..earlier.graph.nodes())
        .map(|node| own.of_node(node).iter().find_map(new_node).unwrap_or(NO_LINK))
        .collect()
}
