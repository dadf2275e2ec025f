//! Replaces the links of a reused graph that led to deleted nodes. Without this, each rewrite would leave a sparser graph, which
//! lowers the recall of filtered searches most.

use super::BuildControl;
use super::format::NO_LINK;
use super::grow::Distances;
use super::kept::{Kept, RenumberedLinks};
use super::walk::Candidate;
use super::workers::{TASK_NODES, run_tasks};
use quiver_base::Result;

/// Returns the kept links. In place of each deleted neighbour, a node gets the nearest one among that neighbour's own.
pub(super) fn reconnected(
    kept: &mut Kept<'_>,
    distances: &impl Distances,
    control: &BuildControl,
) -> Result<Vec<u32>> {
    let (mut links, old) = (std::mem::take(&mut kept.links), std::mem::take(&mut kept.first));
    if !old.numbers.contains(&NO_LINK) {
        return Ok(links);
    }
    let mut old_numbers = vec![NO_LINK; links.len() / old.degree];
    for (number, node) in (0..).zip(&old.numbers).filter(|(_, node)| **node != NO_LINK && kept.has(**node)) {
        old_numbers[*node as usize] = number;
    }
    run_tasks(control, links.chunks_mut(TASK_NODES * old.degree).enumerate(), |(task, links)| {
        let mut candidates = Vec::new();
        for (node, slots) in (task * TASK_NODES..).zip(links.chunks_exact_mut(old.degree)) {
            if old_numbers[node] != NO_LINK {
                reconnect((node as u32, old_numbers[node]), slots, &old, distances, &mut candidates);
            }
        }
    })?;
    Ok(links)
}

/// Fills the free slots of one node, which is given by its new and its old number.
fn reconnect(
    (node, old_number): (u32, u32),
    slots: &mut [u32],
    old: &RenumberedLinks<'_>,
    distances: &impl Distances,
    candidates: &mut Vec<u32>,
) {
    let mut count = slots.iter().take_while(|link| **link != NO_LINK).count();
    for (deleted, _) in old.of(old_number).filter(|(_, new)| *new == NO_LINK) {
        let is_new = |other: &u32| ![NO_LINK, node].contains(other) && !slots[..count].contains(other);
        candidates.clear();
        candidates.extend(old.of(deleted).map(|(_, new)| new).filter(is_new));
        candidates.iter().for_each(|other| distances.prefetch(*other));
        let nearest =
            candidates.iter().map(|other| Candidate::new(distances.between(*other, node), *other)).min();
        if let Some((slot, nearest)) = slots.get_mut(count).zip(nearest) {
            (*slot, count) = (nearest.point(), count + 1);
        }
    }
}
