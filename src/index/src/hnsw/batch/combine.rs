//! The second pass over the nodes: each one combines its outgoing links, its incoming links and those of its upper levels.

use super::groups::Groups;
use super::outgoing::Outgoing;
use super::points::Points;
use super::select::select;
use crate::BuildControl;
use crate::hnsw::format::NO_LINK;
use crate::hnsw::grow::Distances;
use crate::hnsw::walk::Candidate;
use crate::hnsw::workers::{TASK_NODES, run_tasks};
use quiver_base::Result;

/// Returns the links of the lowest level. `order` lists the nodes as `outgoing` has them.
pub(super) fn combine(
    distant: &Groups<u32>,
    degree: usize,
    points: &Points,
    order: &[u32],
    outgoing: Outgoing,
    control: &BuildControl,
) -> Result<Vec<u32>> {
    let reversed = order.iter().enumerate().flat_map(|(position, node)| {
        outgoing.at(position).map(|link| (link.point(), Candidate::new(link.score(), *node)))
    });
    let incoming = Groups::new(order.len(), reversed);
    let parts = run_tasks(control, order.chunks(TASK_NODES).enumerate(), |(task, nodes)| {
        let (mut links, mut candidates) = (vec![NO_LINK; nodes.len() * degree], Vec::new());
        for (at, (node, links)) in nodes.iter().zip(links.chunks_exact_mut(degree)).enumerate() {
            candidates.clear();
            candidates.extend(outgoing.at(task * TASK_NODES + at));
            candidates.extend(incoming.get(*node));
            candidates.extend(
                distant.get(*node).iter().map(|other| Candidate::new(points.between(*other, *node), *other)),
            );
            // The two directions of a link can differ in the last bits of their scores.
            candidates.sort_unstable_by_key(|link| link.point());
            candidates.dedup_by_key(|link| link.point());
            candidates.sort_unstable();
            if candidates.len() > degree {
                // The few slots that this leaves free can take routes.
                let count = select(points, &mut candidates, 0, 0, degree).max(degree - degree / 8);
                candidates.truncate(count);
            }
            links.iter_mut().zip(&candidates).for_each(|(slot, link)| *slot = link.point());
        }
        links
    })?;
    drop((outgoing, incoming));
    let mut level = vec![NO_LINK; order.len() * degree];
    for (node, links) in order.iter().zip(parts.iter().flat_map(|part| part.chunks_exact(degree))) {
        level[*node as usize * degree..][..degree].copy_from_slice(links);
    }
    Ok(level)
}
