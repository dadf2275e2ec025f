//! The mappings between the nodes of a graph and the rows of its segment.

use super::HnswGraph;
use super::format::{GraphFile, NO_LINK, Section};
use crate::RowSet;
use std::cell::RefCell;
use std::collections::HashMap;

/// The filter's result is cached for a node with more rows than this.
const CROWD: usize = 32;

/// Maps each node to its rows.
#[derive(Clone, Copy)]
pub(super) struct NodeRows<'a> {
    /// Empty when node and row are the same number.
    starts: &'a [u32],
    rows: &'a [u32],
}

impl<'a> NodeRows<'a> {
    /// The mapping for a graph whose nodes have the same numbers as its rows.
    pub(super) const SAME: NodeRows<'static> = NodeRows { starts: &[], rows: &[] };

    pub(super) fn of(file: &'a GraphFile) -> NodeRows<'a> {
        NodeRows { starts: file.numbers(Section::RowStarts), rows: file.numbers(Section::Rows) }
    }

    #[inline(always)]
    pub(super) fn of_node(&self, node: u32) -> RowsOfNode<'a> {
        if self.starts.is_empty() {
            return RowsOfNode::Same(node);
        }
        let bounds = self.starts.get(node as usize..node as usize + 2);
        let rows = bounds.and_then(|b| self.rows.get(b[0] as usize..b[1] as usize));
        RowsOfNode::Listed(rows.unwrap_or_default())
    }
}

#[derive(Clone, Copy)]
pub(super) enum RowsOfNode<'a> {
    Same(u32),
    Listed(&'a [u32]),
}

impl<'a> RowsOfNode<'a> {
    #[inline(always)]
    pub(super) fn first(self) -> Option<u32> {
        match self {
            RowsOfNode::Same(row) => Some(row),
            RowsOfNode::Listed(rows) => rows.first().copied(),
        }
    }

    #[inline(always)]
    pub(super) fn iter(self) -> impl Iterator<Item = u32> + 'a {
        let (same, listed) = match self {
            RowsOfNode::Same(row) => (Some(row), [].as_slice()),
            RowsOfNode::Listed(rows) => (None, rows),
        };
        same.into_iter().chain(listed.iter().copied())
    }
}

/// The nodes that have a row which a filter allows.
pub(super) struct AllowedNodes<'a> {
    allowed: &'a RowSet,
    rows: NodeRows<'a>,
    /// The answers for nodes with many rows, which a traversal meets again and again.
    crowds: RefCell<HashMap<u32, bool>>,
}

impl<'a> AllowedNodes<'a> {
    pub(super) fn new(allowed: &'a RowSet, rows: NodeRows<'a>) -> AllowedNodes<'a> {
        AllowedNodes { allowed, rows, crowds: RefCell::default() }
    }

    #[inline(always)]
    pub(super) fn contains(&self, node: u32) -> bool {
        match self.rows.of_node(node) {
            RowsOfNode::Same(row) | RowsOfNode::Listed(&[row]) => self.allowed.contains(row),
            RowsOfNode::Listed(rows) => self.contains_any(node, rows),
        }
    }

    /// Writes the allowed ones of `nodes` to the start of `out`, and returns their number. No branch depends on the filter,
    /// because a CPU cannot predict it.
    #[inline(always)]
    pub(super) fn select(&self, nodes: impl Iterator<Item = u32>, out: &mut [u32]) -> usize {
        #[inline(always)]
        fn select(nodes: impl Iterator<Item = u32>, out: &mut [u32], keep: impl Fn(u32) -> bool) -> usize {
            let mut count = 0;
            for node in nodes {
                out[count] = node;
                count += usize::from(keep(node));
            }
            count
        }
        if self.rows.starts.is_empty() {
            select(nodes, out, |node| self.allowed.contains(node))
        } else {
            select(nodes, out, |node| self.contains(node))
        }
    }

    #[inline(never)]
    fn contains_any(&self, node: u32, rows: &[u32]) -> bool {
        let any = || rows.iter().any(|row| self.allowed.contains(*row));
        if rows.len() > CROWD { *self.crowds.borrow_mut().entry(node).or_insert_with(any) } else { any() }
    }
}

/// Maps each row to its node.
#[derive(Clone, Copy)]
pub(super) struct RowNodes<'a> {
    /// `NO_LINK` for a row that no node stands for. Empty when node and row are the same number.
    nodes: &'a [u32],
}

impl<'a> RowNodes<'a> {
    pub(super) fn of(graph: &'a HnswGraph) -> RowNodes<'a> {
        let header = &graph.file.header;
        if header.identity {
            return RowNodes { nodes: &[] };
        }
        let nodes = graph.node_of_row.get_or_init(|| {
            let mut nodes = vec![NO_LINK; header.rows as usize];
            let rows = NodeRows::of(&graph.file);
            for node in 0..header.nodes {
                for row in rows.of_node(node).iter() {
                    // A damaged file may name a row that does not exist.
                    if let Some(place) = nodes.get_mut(row as usize) {
                        *place = node;
                    }
                }
            }
            nodes
        });
        RowNodes { nodes }
    }

    #[inline(always)]
    pub(super) fn of_row(self, row: u32) -> Option<u32> {
        if self.nodes.is_empty() {
            return Some(row);
        }
        self.nodes.get(row as usize).copied().filter(|node| *node != NO_LINK)
    }
}
