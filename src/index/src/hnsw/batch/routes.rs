//! Adds links where searches get stuck.
//!
//! Links between near neighbours do not connect separate clusters. Insertion corrects that by itself, because a node whose search
//! ends in the wrong cluster is linked from there. This pass does the same for samples of nodes, until few searches fail.

use super::points::Points;
use crate::BuildControl;
use crate::hnsw::format::NO_LINK;
use crate::hnsw::grow::{Distances, Graph};
use crate::hnsw::repair::Seen;
use crate::hnsw::scratch::Scratch;
use crate::hnsw::walk::{Ending, FrozenLinks, Links, beam, greedy};
use crate::hnsw::workers::run_tasks;
use quiver_base::Result;

/// A round searches for one of this many nodes.
const SAMPLE_EVERY: usize = 64;
const ROUNDS_MAX: usize = 32;
/// The pass ends with the first round in which a smaller share of the searches fails.
const FAILURES_MAX: f32 = 0.005;
/// A search succeeds if it comes within this multiple of the squared distance of the node's nearest neighbour.
const REACH: f32 = 1.2;
/// The candidates of a search, and how many of them are linked to the node if it fails.
const CANDIDATES: usize = 10;
const ROUTES: usize = 4;
const TASK_SEARCHES: usize = 128;

/// `order` lists the nodes cluster by cluster, so that each round covers all clusters.
pub(super) fn add_routes(
    graph: &mut Graph,
    degree: usize,
    points: &Points,
    order: &[u32],
    control: &BuildControl,
) -> Result<()> {
    for round in 0..ROUNDS_MAX {
        let sample: Vec<u32> = order.iter().copied().skip(round).step_by(SAMPLE_EVERY).collect();
        let failed = run_tasks(control, sample.chunks(TASK_SEARCHES), |nodes| {
            let mut scratch = Scratch::take();
            let search = |node: &u32| Some((*node, dead_end(graph, degree, points, *node, &mut scratch)?));
            nodes.iter().filter_map(search).collect::<Vec<_>>()
        })?
        .concat();
        for (node, ends) in &failed {
            let mut added = 0;
            for end in ends {
                if added < ROUTES && add_link(&mut graph.links, degree, *end, *node) {
                    add_link(&mut graph.links, degree, *node, *end);
                    added += 1;
                }
            }
        }
        if (failed.len() as f32) < FAILURES_MAX * sample.len() as f32 {
            break;
        }
    }
    Ok(())
}

/// Searches for a node. Returns the nodes among which the search ends, unless it reaches the node's neighbourhood.
fn dead_end(
    graph: &Graph,
    degree: usize,
    points: &Points,
    node: u32,
    scratch: &mut Scratch,
) -> Option<Vec<u32>> {
    let by_slot = BySlot { points, nodes: &graph.upper_nodes };
    let (mut slot, mut below) = (0, graph.upper_links.as_slice());
    for count in graph.level_counts.iter().rev() {
        let links;
        (below, links) = below.split_at(below.len() - *count as usize * (degree / 2));
        let level = FrozenLinks { links, degree: degree / 2, points: *count };
        slot = greedy(&level, &Seen { distances: &by_slot, from: node }, slot, &mut 0);
    }
    let start = graph.upper_nodes.get(slot as usize).copied().unwrap_or(0);
    let links = FrozenLinks { links: &graph.links, degree, points: points.count() };
    let mut nearest = f32::INFINITY;
    links.each(node, |link| nearest = nearest.min(points.between(link, node)));
    let reach = nearest * REACH;
    if points.between(start, node) <= reach {
        return None;
    }
    let found =
        beam(&links, &Seen { distances: points, from: node }, &[start], CANDIDATES, Ending::LAST, scratch);
    let is_reached = found.iter().any(|end| end.point() == node || end.score() <= reach);
    (!is_reached).then(|| found.iter().map(|end| end.point()).collect())
}

/// Returns false if the node has no free slot.
fn add_link(links: &mut [u32], degree: usize, from: u32, to: u32) -> bool {
    let slots = &mut links[from as usize * degree..][..degree];
    slots.iter_mut().find(|slot| **slot == NO_LINK || **slot == to).map(|slot| *slot = to).is_some()
}

/// The distances from a node to the slots of the upper levels.
struct BySlot<'a> {
    points: &'a Points,
    nodes: &'a [u32],
}

impl Distances for BySlot<'_> {
    fn between(&self, slot: u32, from: u32) -> f32 {
        self.points.between(self.nodes[slot as usize], from)
    }

    fn four(&self, slots: [u32; 4], from: u32) -> [f32; 4] {
        self.points.four(slots.map(|slot| self.nodes[slot as usize]), from)
    }

    fn prefetch(&self, slot: u32) {
        self.points.prefetch(self.nodes[slot as usize]);
    }
}
