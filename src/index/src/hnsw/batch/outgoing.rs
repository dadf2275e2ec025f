//! The first pass over the nodes: each one finds its nearest neighbours in nearby clusters, and selects links among them.

use super::clusters::Clusters;
use super::groups::Groups;
use super::nearest::Nearest;
use super::panels::Panels;
use super::points::Points;
use super::select::select;
use crate::hnsw::grow::{Distances, Level, split_mix};
use crate::hnsw::walk::{Candidate, Links};
use crate::hnsw::workers::{check_cancel, run_tasks};
use crate::{BuildControl, HnswParams};
use quiver_base::Result;
use std::sync::atomic::Ordering;

/// The candidates of all nodes of one task. A large task fills the kernel's tiles, and a small one stays in the CPU cache.
const TASK_CANDIDATES: usize = 1 << 18;
/// In a large graph, the running tasks together have this many candidates for each node of the graph, because every task packs
/// the clusters that it probes.
const CANDIDATES_PER_NODE: usize = 4;
/// A node's nearest cluster is compared first, so that its limit rejects most members of the others.
const FIRST_PROBES: usize = 1;

/// A neighbour within this share of the farthest candidate's squared distance is a near-duplicate, and leads in no direction.
const DUPLICATE: f32 = 0.05;
/// A node with few links also considers the upper levels of this many of its candidates.
const UPPER_NODES: usize = 2;

/// Returns the most links that a node selects. A quarter of its slots is left for incoming links.
pub(super) fn width(params: HnswParams) -> usize {
    usize::from(params.m) * 3 / 2
}

/// Returns the candidates that a node keeps. It also finds itself.
pub(super) fn wanted(params: HnswParams) -> usize {
    usize::from(params.ef_construction).max(width(params)) + 1
}

/// Returns the number of nodes in one task.
pub(super) fn task_nodes(nodes: usize, params: HnswParams, threads: usize) -> usize {
    let threads = threads.max(1);
    let tasks = (nodes * wanted(params)).div_ceil(TASK_CANDIDATES.max(nodes * CANDIDATES_PER_NODE / threads));
    nodes.div_ceil(tasks.next_multiple_of(threads))
}

/// Returns a level with the links that each node has selected.
pub(super) fn find(
    points: &Points,
    clusters: &Clusters,
    distant: &Groups<u32>,
    params: HnswParams,
    control: &BuildControl,
) -> Result<Level> {
    let order = clusters.members.items();
    let level = Level::new(order.len(), 2 * usize::from(params.m), Vec::new());
    let done = run_tasks(control, order.chunks(task_nodes(order.len(), params, control.threads)), |nodes| {
        let mut nearest = Nearest::new(points, nodes, wanted(params));
        probe(clusters, &mut nearest, control)?;
        let mut candidates = Vec::new();
        for (position, node) in nodes.iter().enumerate() {
            check_cancel(control)?;
            level.prefetch(*node);
            candidates.clear();
            candidates.extend(nearest.sorted(position).filter(|found| found.point() != *node));
            let count = choose(points, distant, *node, &mut candidates, width(params));
            level.write(*node, &candidates[..count]);
        }
        control.done_rows.fetch_add(nodes.len() as u64, Ordering::Relaxed);
        Ok(())
    })?;
    done.into_iter().collect::<Result<()>>()?;
    Ok(level)
}

/// Moves a node's links to the front of its candidates, and returns their number.
fn choose(
    points: &Points,
    distant: &Groups<u32>,
    node: u32,
    candidates: &mut Vec<Candidate>,
    width: usize,
) -> usize {
    let (least, known) = (width / 2, candidates.len());
    let farthest = candidates.last().copied();
    let mut count = select(points, candidates, 0, 0, width);
    // Candidates that lead in few directions are often near-duplicates. The upper levels of nearby nodes reach beyond them.
    let duplicates = candidates[..count]
        .iter()
        .filter(|link| Some(link.score() / DUPLICATE) < farthest.map(Candidate::score));
    let duplicates = duplicates.count();
    if count - duplicates < least {
        let lists = candidates.iter().map(|near| distant.get(near.point())).filter(|links| !links.is_empty());
        let mut others: Vec<u32> =
            lists.take(UPPER_NODES).flatten().copied().filter(|other| *other != node).collect();
        others.iter().for_each(|other| points.prefetch(*other));
        others.sort_unstable();
        others.dedup();
        let scored = others.iter().map(|other| Candidate::new(points.between(*other, node), *other));
        candidates.extend(scored.filter(|other| Some(*other) > farthest));
        candidates[known..].sort_unstable();
        count = select(points, candidates, count, known, width);
        if duplicates > 0 {
            // The nearest of the other candidates are probably copies of selected ones. Each copy of this node takes different
            // ones.
            candidates[count..]
                .sort_unstable_by_key(|other| split_mix(u64::from(node) << 32 | u64::from(other.point())));
        }
    }
    // Two-hop traversals need more links than the selection leaves in dense regions.
    count.max(least + duplicates).min(width).min(candidates.len())
}

/// Compares each cluster with all queries that probe it.
fn probe(clusters: &Clusters, nearest: &mut Nearest<'_>, control: &BuildControl) -> Result<()> {
    let mut panels = Panels::default();
    for (skipped, taken) in [(0, FIRST_PROBES), (FIRST_PROBES, usize::MAX)] {
        let probes = nearest.queries.iter().zip(0..).flat_map(|(query, position)| {
            let probed = clusters.probed(*query).iter().skip(skipped).take(taken);
            probed.map(move |cluster| (u32::from(*cluster), position))
        });
        let queries = Groups::new(clusters.members.iter().len(), probes);
        for (members, positions) in
            clusters.members.iter().zip(queries.iter()).filter(|(_, it)| !it.is_empty())
        {
            check_cancel(control)?;
            panels.pack(nearest.points, members);
            panels.compare(positions, nearest);
        }
    }
    Ok(())
}
