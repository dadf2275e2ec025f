//! Makes every node reachable from the entry point at the lowest level. Pruning can leave nodes without incoming
//! links, which a search would never find.

use super::BuildControl;
use super::format::NO_LINK;
use super::grow::{Distances, Graph};
use super::scorers::Scorer;
use super::scratch::Scratch;
use super::walk::{Ending, FrozenLinks, beam};
use super::workers::check_cancel;
use quiver_base::Result;

/// The number of nearby nodes that are tried for a slot.
const NEAREST: usize = 64;

/// Adds a link to each unreachable node, and returns the number of added links.
pub(super) fn repair(
    graph: &mut Graph,
    nodes: u32,
    degree: usize,
    distances: &impl Distances,
    control: &BuildControl,
) -> Result<u32> {
    let entry = graph.entry();
    let mut reach = Reach { parent: vec![NO_LINK; nodes as usize], degree };
    if nodes == 0 {
        return Ok(0);
    }
    reach.parent[entry as usize] = entry;
    reach.spread(&graph.links, entry);
    let (mut repaired, mut exhausted) = (0, 0);
    let (mut has_given, mut previous) = (vec![false; nodes as usize], None);
    let mut scratch = Scratch::take();
    for node in 0..nodes {
        if reach.has(node) {
            continue;
        }
        check_cancel(control)?;
        let scorer = Seen { distances, from: node };
        let links = FrozenLinks { links: &graph.links, degree, points: nodes };
        let near = beam(&links, &scorer, &[entry], NEAREST, Ending::LAST, &mut scratch)
            .iter()
            .map(|near| near.point());
        // A node whose links the tree all needs stays that way. Skipping it keeps the work linear among many equal distances.
        while exhausted < node && reach.free_slot(&graph.links, exhausted).is_none() {
            exhausted += 1;
        }
        // Each near node gives up one link at most. Under the inner product, the same few long vectors are near all unreachable
        // nodes, and every search depends on the links among them.
        let spare = near.clone().chain(previous).find_map(|giver| {
            let slot = reach.free_slot(&graph.links, giver)?;
            (!has_given[giver as usize] || Some(giver) == previous).then_some((giver, slot))
        });
        // This always succeeds, because some reachable nodes are leaves of the tree and can give up any slot.
        let giver = spare.or_else(|| {
            let mut reachable = (exhausted..nodes).filter(|other| reach.has(*other));
            reachable.find_map(|giver| Some((giver, reach.free_slot(&graph.links, giver)?)))
        });
        if let Some((giver, slot)) = giver {
            (has_given[giver as usize], previous) = (true, Some(node));
            graph.links[slot] = node;
            reach.parent[node as usize] = giver;
            reach.spread(&graph.links, node);
            repaired += 1;
        }
    }
    Ok(repaired)
}

/// Scores all nodes with one node as the query.
pub(super) struct Seen<'a, D> {
    pub(super) distances: &'a D,
    pub(super) from: u32,
}

impl<D: Distances> Scorer for Seen<'_, D> {
    fn score(&self, node: u32) -> f32 {
        self.distances.between(node, self.from)
    }

    fn scores(&self, nodes: [u32; 4]) -> [f32; 4] {
        self.distances.four(nodes, self.from)
    }

    fn prefetch(&self, node: u32) {
        self.distances.prefetch(node);
    }
}

/// A tree of links that reaches every node that can be reached.
struct Reach {
    /// The node from which each node was first reached. The entry point is its own parent.
    parent: Vec<u32>,
    degree: usize,
}

impl Reach {
    fn has(&self, node: u32) -> bool {
        self.parent[node as usize] != NO_LINK
    }

    fn spread(&mut self, links: &[u32], from: u32) {
        let mut waiting = vec![from];
        while let Some(node) = waiting.pop() {
            let start = node as usize * self.degree;
            for link in links[start..start + self.degree].iter().take_while(|link| **link != NO_LINK) {
                if !self.has(*link) {
                    self.parent[*link as usize] = node;
                    waiting.push(*link);
                }
            }
        }
    }

    /// Returns a free slot of a node, or else its last slot whose link the tree does not need.
    fn free_slot(&self, links: &[u32], node: u32) -> Option<usize> {
        let start = node as usize * self.degree;
        let slots = &links[start..start + self.degree];
        let free = slots.iter().position(|link| *link == NO_LINK);
        let slot = free.or_else(|| slots.iter().rposition(|link| self.parent[*link as usize] != node))?;
        Some(start + slot)
    }
}
