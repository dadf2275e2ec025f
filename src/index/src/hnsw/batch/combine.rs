//! The second pass over the nodes: each one combines its outgoing links, its incoming links and those of its upper levels.

use super::groups::Groups;
use super::points::Points;
use super::select::select;
use crate::BuildControl;
use crate::hnsw::grow::{Distances, Level};
use crate::hnsw::walk::{Candidate, Links};
use crate::hnsw::workers::{TASK_NODES, run_tasks};
use quiver_base::Result;

/// Replaces the outgoing links in `level` with the final ones. `order` lists the nodes cluster by cluster.
///
/// The distances of the links are computed again, because keeping them would double the memory of the links.
pub(super) fn combine(
    level: &Level,
    distant: &Groups<u32>,
    points: &Points,
    order: &[u32],
    control: &BuildControl,
) -> Result<()> {
    let reversed = order.iter().flat_map(|node| level.neighbours(*node).map(|link| (link, *node)));
    let (incoming, degree) = (Groups::new(order.len(), reversed), level.degree());
    run_tasks(control, order.chunks(TASK_NODES), |nodes| {
        let (mut others, mut candidates) = (Vec::new(), Vec::new());
        for node in nodes {
            others.clear();
            others.extend(level.neighbours(*node));
            others.extend(incoming.get(*node));
            others.extend(distant.get(*node));
            others.iter().take(2 * degree).for_each(|other| points.prefetch(*other));
            others.sort_unstable();
            others.dedup();
            candidates.clear();
            for some in others.chunks(4) {
                let scores = points.four(std::array::from_fn(|at| some[at.min(some.len() - 1)]), *node);
                candidates
                    .extend(some.iter().zip(scores).map(|(other, score)| Candidate::new(score, *other)));
            }
            candidates.sort_unstable();
            if candidates.len() > degree {
                // The few slots that this leaves free can take routes.
                let count = select(points, &mut candidates, 0, 0, degree).max(degree - degree / 8);
                candidates.truncate(count);
            }
            level.write(*node, &candidates);
        }
    })?;
    Ok(())
}
