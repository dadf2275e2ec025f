//! Checks a graph that was linked by codes, and relinks by full vectors the regions in which the codes hide the order of
//! neighbours.
//!
//! The check begins with a sample of the nodes, and spreads from each node that fails to its neighbours. It therefore costs
//! little on ordinary embeddings, and still covers every group of near-duplicates that is too large for a search to visit whole.

use super::BuildControl;
use super::format::Header;
use super::grow::split_mix;
use super::grow::{Distances, Graph, grow_upper_levels, relink};
use super::repair::Seen;
use super::scratch::Scratch;
use super::walk::{Candidate, Ending, FrozenLinks, Links, beam};
use super::workers::run_tasks;
use quiver_base::Result;

/// The sample has one of this many nodes.
const SAMPLE_EVERY: u64 = 64;
/// A node passes if the codes rank more than `AGREEING_MIN` of its `NEAREST` neighbours first, among `CANDIDATES`. A random order
/// would rank a quarter of them first.
const CANDIDATES: usize = 40;
const NEAREST: usize = 10;
const AGREEING_MIN: usize = 6;
const TASK_CHECKS: usize = 64;
/// Fewer nodes than these fail by chance, and a search visits all of them anyway.
const REGION_MIN: usize = 32;

/// Returns the number of nodes that were relinked.
pub(super) fn refine(
    graph: &mut Graph,
    header: &Header,
    (coded, exact): (&impl Distances, &impl Distances),
    control: &BuildControl,
) -> Result<usize> {
    let links = FrozenLinks { links: &graph.links, degree: header.degree(), points: header.nodes };
    let blurred = blurred_nodes(&links, coded, exact, control)?;
    if blurred.len() < REGION_MIN {
        return Ok(0);
    }
    let links = relink(std::mem::take(&mut graph.links), &blurred, header.params, exact, control)?;
    *graph = Graph { links, ..grow_upper_levels(header.nodes, header.params, exact, control)? };
    Ok(blurred.len())
}

/// Returns the nodes around which the codes misorder the neighbours, in a random order.
fn blurred_nodes(
    links: &FrozenLinks<'_>,
    coded: &impl Distances,
    exact: &impl Distances,
    control: &BuildControl,
) -> Result<Vec<u32>> {
    // A fixed stride could miss groups whose rows alternate.
    let mut is_seen: Vec<bool> =
        (0..links.points).map(|node| split_mix(!u64::from(node)).is_multiple_of(SAMPLE_EVERY)).collect();
    let mut waiting: Vec<u32> = (0..links.points).filter(|node| is_seen[*node as usize]).collect();
    let mut blurred = Vec::new();
    while !waiting.is_empty() {
        let failed = run_tasks(control, waiting.chunks(TASK_CHECKS), |nodes| {
            let mut scratch = Scratch::take();
            let fails = |node: &u32| is_blurred(links, coded, exact, *node, &mut scratch);
            nodes.iter().copied().filter(fails).collect::<Vec<_>>()
        })?;
        let (failed, mut is_next) = (failed.concat(), vec![false; is_seen.len()]);
        if failed.is_empty() {
            break;
        }
        // Links are followed in both directions, because misleading codes often link a whole region to the same few nodes.
        let mut has_failed = vec![false; is_seen.len()];
        for node in &failed {
            has_failed[*node as usize] = true;
            links.each(*node, |link| is_next[link as usize] = true);
        }
        waiting.clear();
        for node in (0..links.points).filter(|node| !is_seen[*node as usize]) {
            let mut is_near = is_next[node as usize];
            links.each(node, |link| is_near |= has_failed[link as usize]);
            waiting.extend(is_near.then_some(node));
        }
        waiting.iter().for_each(|node| is_seen[*node as usize] = true);
        blurred.extend(failed);
    }
    blurred.sort_unstable_by_key(|node| split_mix(u64::from(*node)));
    Ok(blurred)
}

fn is_blurred(
    links: &FrozenLinks<'_>,
    coded: &impl Distances,
    exact: &impl Distances,
    node: u32,
    scratch: &mut Scratch,
) -> bool {
    let found =
        beam(links, &Seen { distances: coded, from: node }, &[node], CANDIDATES + 1, Ending::LAST, scratch);
    let others = found.iter().map(|it| it.point()).filter(|other| *other != node);
    let mut places: Vec<Candidate> =
        others.zip(0..).map(|(other, place)| Candidate::new(exact.between(other, node), place)).collect();
    places.sort_unstable();
    let agreeing = places.iter().take(NEAREST).filter(|it| (it.point() as usize) < NEAREST).count();
    places.len() > NEAREST && agreeing <= AGREEING_MIN
}
