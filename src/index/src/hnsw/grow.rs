//! Builds a graph by inserting nodes in parallel into flat arrays of links. It needs only the distances between nodes.

use super::format::{LEVELS_MAX, NO_LINK};
use super::kept::Kept;
use super::reconnect::reconnected;
use super::scorers::Scorer;
use super::scratch::Scratch;
use super::walk::{Candidate, Ending, Links, beam, greedy};
use super::workers::{TASK_NODES, check_cancel, run_tasks};
use super::{BuildControl, HnswParams};
use parking_lot::Mutex;
use quiver_base::Result;
use std::sync::atomic::{AtomicU32, Ordering};

/// This many nodes are inserted serially before the parallel phase. In a small graph, concurrent insertions that do not see each
/// other would give worse links.
const SERIAL_NODES: usize = 512;

/// An insertion that starts from known neighbours divides its number of candidates by this.
const AROUND: usize = 2;

/// The distances between nodes.
pub(super) trait Distances: Sync {
    /// Returns the score of `node` with `from` as the query. A lower score is nearer.
    fn between(&self, node: u32, from: u32) -> f32;
    /// Returns the scores of four nodes with `from` as the query, which may be faster than four separate calls.
    fn four(&self, nodes: [u32; 4], from: u32) -> [f32; 4] {
        nodes.map(|node| self.between(node, from))
    }
    /// Prefetches the memory that `between` reads for its first node.
    fn prefetch(&self, node: u32);
}

/// One level of a graph under construction. Slots are filled from the front. Readers take no lock and may see a list that is
/// being rewritten, but every link that they find is, or was, a valid one.
pub(super) struct Level {
    links: Vec<AtomicU32>,
    locks: Vec<Mutex<()>>,
    degree: usize,
    /// The node of each point. It is empty at the lowest level, where both have the same number.
    nodes: Vec<u32>,
}

impl Level {
    pub(super) fn new(points: usize, degree: usize, nodes: Vec<u32>) -> Level {
        Level::with_links(vec![NO_LINK; points * degree], points, degree, nodes)
    }

    fn with_links(links: Vec<u32>, points: usize, degree: usize, nodes: Vec<u32>) -> Level {
        Level {
            links: links.into_iter().map(AtomicU32::new).collect(),
            locks: (0..points).map(|_| Mutex::new(())).collect(),
            degree,
            nodes,
        }
    }

    pub(super) fn node(&self, point: u32) -> u32 {
        self.nodes.get(point as usize).copied().unwrap_or(point)
    }

    fn is_linked(&self, point: u32) -> bool {
        self.slots(point).first().is_some_and(|slot| slot.load(Ordering::Relaxed) != NO_LINK)
    }

    fn slots(&self, point: u32) -> &[AtomicU32] {
        let start = point as usize * self.degree;
        &self.links[start..start + self.degree]
    }

    pub(super) fn neighbours(&self, point: u32) -> impl Iterator<Item = u32> + Clone {
        self.slots(point).iter().map(|slot| slot.load(Ordering::Relaxed)).take_while(|link| *link != NO_LINK)
    }

    pub(super) fn write(&self, point: u32, links: &[Candidate]) {
        let links = links.iter().map(|link| link.point()).chain(std::iter::repeat(NO_LINK));
        for (slot, link) in self.slots(point).iter().zip(links) {
            slot.store(link, Ordering::Relaxed);
        }
    }

    /// Returns a copy of the links of the first `points` points.
    pub(super) fn links_of(&self, points: u32) -> Vec<u32> {
        let links = &self.links[..points as usize * self.degree];
        links.iter().map(|link| link.load(Ordering::Relaxed)).collect()
    }

    pub(super) fn into_links(self) -> Vec<u32> {
        self.links.into_iter().map(AtomicU32::into_inner).collect()
    }
}

impl Links for Level {
    fn points(&self) -> u32 {
        self.locks.len() as u32
    }

    fn degree(&self) -> usize {
        self.degree
    }

    #[inline(always)]
    fn each(&self, point: u32, mut visit: impl FnMut(u32)) {
        for slot in self.slots(point) {
            let link = slot.load(Ordering::Relaxed);
            if link == NO_LINK {
                break;
            }
            visit(link);
        }
    }

    #[inline(always)]
    fn prefetch(&self, point: u32) {
        crate::distance::prefetch(self.slots(point));
    }
}

/// Scores the points of a level against one node.
struct NodeScorer<'a, D> {
    distances: &'a D,
    level: &'a Level,
    node: u32,
}

impl<D: Distances> Scorer for NodeScorer<'_, D> {
    #[inline(always)]
    fn score(&self, point: u32) -> f32 {
        self.distances.between(self.level.node(point), self.node)
    }

    #[inline(always)]
    fn scores(&self, points: [u32; 4]) -> [f32; 4] {
        self.distances.four(points.map(|point| self.level.node(point)), self.node)
    }

    #[inline(always)]
    fn prefetch(&self, point: u32) {
        self.distances.prefetch(self.level.node(point));
    }
}

/// The links of a finished graph, in the file's numbering.
pub(super) struct Graph {
    /// Links of the lowest level.
    pub(super) links: Vec<u32>,
    /// Node of each slot.
    pub(super) upper_nodes: Vec<u32>,
    /// Links of the upper levels, the lowest of them first.
    pub(super) upper_links: Vec<u32>,
    /// Points on each upper level, the lowest of them first.
    pub(super) level_counts: Vec<u32>,
}

impl Graph {
    /// The entry node, from which a traversal of the lowest level starts if it does not descend from an upper level.
    pub(super) fn entry(&self) -> u32 {
        self.upper_nodes.first().copied().unwrap_or(0)
    }
}

/// Builds a graph of `nodes` nodes by inserting those that have no links to keep.
pub(super) fn grow(
    nodes: u32,
    params: HnswParams,
    distances: &impl Distances,
    mut kept: Option<Kept<'_>>,
    control: &BuildControl,
) -> Result<Graph> {
    let (slots, level_counts) = draw_levels(nodes, params.m);
    let m = usize::from(params.m);
    let lowest = match &mut kept {
        Some(kept) => {
            Level::with_links(reconnected(kept, distances, control)?, nodes as usize, 2 * m, Vec::new())
        }
        None => Level::new(nodes as usize, 2 * m, Vec::new()),
    };
    let mut levels = vec![lowest];
    levels.extend(upper_levels(&slots, &level_counts, m));
    let grower = Grower::new(&levels, params, distances, kept, control);
    let upper: std::collections::HashSet<u32> = slots.iter().copied().collect();
    // Nodes with upper levels come first, beginning with the highest, so that the entry point never moves.
    let order: Vec<(u32, Option<u32>)> = (slots.iter().enumerate())
        .map(|(slot, node)| (*node, Some(slot as u32)))
        .chain(
            (0..nodes).filter(|node| !upper.contains(node) && !grower.keeps(*node)).map(|node| (node, None)),
        )
        .collect();
    // The first node has no other to be linked with, unless links are kept.
    let lonely = if grower.kept.is_none() { order.len().min(1) } else { 0 };
    let done = lonely + nodes as usize - order.len();
    control.done_rows.fetch_add(done as u64, Ordering::Relaxed);
    grower.link_all(&order[lonely..])?;
    drop(grower);
    let mut levels = levels.into_iter().map(Level::into_links);
    let links = levels.next().unwrap_or_default();
    Ok(Graph { links, upper_nodes: slots, upper_links: levels.flatten().collect(), level_counts })
}

/// Links the upper levels of a graph, and leaves the lowest level empty.
pub(super) fn grow_upper_levels(
    nodes: u32,
    params: HnswParams,
    distances: &impl Distances,
    control: &BuildControl,
) -> Result<Graph> {
    let (slots, level_counts) = draw_levels(nodes, params.m);
    let mut levels = vec![Level::new(0, 0, Vec::new())];
    levels.extend(upper_levels(&slots, &level_counts, params.m.into()));
    // A node counts as done when it has its links at the lowest level.
    let control = BuildControl { done_rows: Default::default(), ..control.clone() };
    let order: Vec<_> = slots.iter().copied().zip((0..).map(Some)).skip(1).collect();
    Grower::new(&levels, params, distances, None, &control).link_all(&order)?;
    let upper_links = levels.into_iter().flat_map(Level::into_links).collect();
    Ok(Graph { links: Vec::new(), upper_nodes: slots, upper_links, level_counts })
}

/// Selects the links of some nodes at the lowest level again, from their present links and a search around each node.
pub(super) fn relink(
    links: Vec<u32>,
    nodes: &[u32],
    params: HnswParams,
    distances: &impl Distances,
    control: &BuildControl,
) -> Result<Vec<u32>> {
    let degree = 2 * usize::from(params.m);
    let points = links.len() / degree;
    let levels = [Level::with_links(links, points, degree, Vec::new())];
    let (grower, level) = (Grower::new(&levels, params, distances, None, control), &levels[0]);
    run_tasks(control, nodes.chunks(TASK_NODES / 4), |nodes| {
        let (mut scratch, mut known) = (Scratch::take(), Vec::new());
        for node in nodes {
            known.clear();
            level.each(*node, |link| known.push(link));
            let chosen = grower.look_around(*node, &known, grower.ef, &mut scratch);
            let lock = level.locks[*node as usize].lock();
            level.write(*node, &chosen);
            drop(lock);
            chosen
                .iter()
                .for_each(|it| grower.link_back(level, it.point(), Candidate::new(it.score(), *node)));
        }
    })?;
    let [level] = levels;
    Ok(level.into_links())
}

fn upper_levels(slots: &[u32], level_counts: &[u32], m: usize) -> impl Iterator<Item = Level> {
    level_counts.iter().map(move |count| Level::new(*count as usize, m, slots[..*count as usize].to_vec()))
}

/// Draws each node's level from a geometric distribution with ratio 1/m. The node's number is the seed, so levels are repeatable.
/// Returns the nodes of level 1 and above, the highest first, and the number of nodes on each upper level.
pub(super) fn draw_levels(nodes: u32, m: u16) -> (Vec<u32>, Vec<u32>) {
    let scale = 1.0 / f64::from(m.max(2)).ln();
    let mut drawn: Vec<(usize, u32)> = (0..nodes)
        .filter_map(|node| {
            let uniform = (split_mix(u64::from(node)) >> 11) as f64 / (1u64 << 53) as f64;
            let level = (-(1.0 - uniform).ln() * scale) as usize;
            (level > 0).then_some((level.min(LEVELS_MAX), node))
        })
        .collect();
    drawn.sort_unstable_by_key(|(level, node)| (std::cmp::Reverse(*level), *node));
    let highest = drawn.first().map_or(0, |(level, _)| *level);
    let counts = (1..=highest).map(|level| drawn.partition_point(|(own, _)| *own >= level) as u32).collect();
    (drawn.into_iter().map(|(_, node)| node).collect(), counts)
}

pub(super) fn split_mix(seed: u64) -> u64 {
    let mut z = seed.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    z = (z ^ z >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ z >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ z >> 31
}

/// Inserts nodes into levels that are already allocated.
pub(super) struct Grower<'a, D> {
    /// The lowest level first.
    levels: &'a [Level],
    ef: usize,
    distances: &'a D,
    /// The data reused from earlier graphs. The kept links are already in the lowest level.
    kept: Option<Kept<'a>>,
    control: &'a BuildControl,
}

impl<'a, D: Distances> Grower<'a, D> {
    pub(super) fn new(
        levels: &'a [Level],
        params: HnswParams,
        distances: &'a D,
        kept: Option<Kept<'a>>,
        control: &'a BuildControl,
    ) -> Grower<'a, D> {
        let ef = usize::from(params.ef_construction).max(params.m.into());
        Grower { levels, ef, distances, kept, control }
    }

    /// Whether a node already has its links at the lowest level.
    fn keeps(&self, node: u32) -> bool {
        self.kept.as_ref().is_some_and(|kept| kept.has(node))
    }

    /// Links nodes, which are given with their slots.
    fn link_all(&self, order: &[(u32, Option<u32>)]) -> Result<()> {
        let link = |nodes: &[(u32, Option<u32>)]| {
            let mut scratch = Scratch::take();
            nodes.iter().try_for_each(|(node, slot)| self.link(*node, *slot, &mut scratch))
        };
        let (first, rest) = order.split_at(order.len().min(SERIAL_NODES));
        link(first)?;
        run_tasks(self.control, rest.chunks(TASK_NODES / 4), link)?.into_iter().collect()
    }

    /// Links one node into every level it has.
    pub(super) fn link(&self, node: u32, slot: Option<u32>, scratch: &mut Scratch) -> Result<()> {
        check_cancel(self.control)?;
        let known = self.kept.iter().filter(|_| slot.is_none()).flat_map(|kept| kept.neighbours(node));
        let known: Vec<u32> = known.collect();
        let chosen = if known.is_empty() {
            self.look_for(node, slot, scratch)
        } else {
            vec![(0, node, self.look_around(node, &known, self.ef / AROUND, scratch))]
        };
        for (number, point, links) in &chosen {
            self.levels[*number].write(*point, links);
        }
        for (number, point, links) in &chosen {
            for link in links {
                self.link_back(&self.levels[*number], link.point(), Candidate::new(link.score(), *point));
            }
        }
        if let Some(kept) = &self.kept {
            kept.add(node);
        }
        self.control.done_rows.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// Selects a node's links on each of its levels, and returns them with the level and the node's point on it. All levels are
    /// searched before any link leads to the node, so a traversal that finds the node also finds its links.
    fn look_for(
        &self,
        node: u32,
        slot: Option<u32>,
        scratch: &mut Scratch,
    ) -> Vec<(usize, u32, Vec<Candidate>)> {
        let mut chosen = Vec::with_capacity(2);
        let mut start = 0;
        for (number, level) in self.levels.iter().enumerate().rev() {
            let point = if number == 0 { Some(node) } else { slot.filter(|slot| *slot < level.points()) };
            if number == 0 && (self.keeps(node) || level.points() == 0) {
                break;
            }
            if number == 0 {
                start = self.levels.get(1).map_or(0, |upper| upper.node(start));
                if let Some(kept) = self.kept.as_ref().filter(|_| !level.is_linked(start)) {
                    start = kept.entry;
                }
            }
            let scorer = NodeScorer { distances: self.distances, level, node };
            match point {
                None => start = greedy(level, &scorer, start, &mut 0),
                Some(point) => {
                    let found = beam(level, &scorer, &[start], self.ef, Ending::LAST, scratch);
                    start = found.first().map_or(start, |nearest| nearest.point());
                    chosen.push((number, point, self.choose(level, found, point)));
                }
            }
        }
        chosen
    }

    /// Selects a node's links at the lowest level, starting from known neighbours. These are candidates however far away they
    /// are, because searches depend on the long links of an earlier graph.
    fn look_around(&self, node: u32, known: &[u32], ef: usize, scratch: &mut Scratch) -> Vec<Candidate> {
        let level = &self.levels[0];
        let scorer = NodeScorer { distances: self.distances, level, node };
        let found = beam(level, &scorer, known, ef, Ending::LAST, scratch);
        let mut found: Vec<Candidate> = found.iter().map(|found| found.unmarked()).collect();
        let farthest = found.last().copied();
        let known = known.iter().map(|known| Candidate::new(scorer.score(*known), *known));
        found.extend(known.filter(|known| Some(*known) > farthest));
        found.sort_unstable();
        self.choose(level, &found, node)
    }

    /// Selects links from candidates that are sorted nearest first. A candidate is selected if it is nearer to the point than to
    /// any candidate selected before, so that links lead in all directions instead of into one cluster.
    ///
    /// Half of the free slots then go to the nearest of the others. Filling none lowers the recall. Filling all displaces the
    /// long links that connect clusters, and makes every insertion select its neighbours' links again, which is almost three
    /// times slower.
    fn choose(&self, level: &Level, candidates: &[Candidate], point: u32) -> Vec<Candidate> {
        let mut chosen: Vec<Candidate> = Vec::with_capacity(level.degree);
        let mut others: Vec<Candidate> = Vec::new();
        for candidate in candidates.iter().filter(|candidate| candidate.point() != point) {
            if chosen.len() == level.degree {
                break;
            }
            let node = level.node(candidate.point());
            let crowded = chosen
                .iter()
                .any(|other| self.distances.between(node, level.node(other.point())) < candidate.score());
            if crowded { others.push(*candidate) } else { chosen.push(*candidate) }
        }
        let free = level.degree - chosen.len();
        chosen.extend(others.into_iter().take(free / 2));
        chosen
    }

    /// Adds a reverse link to a point of the graph. If the point has no free slot, its links are selected again.
    fn link_back(&self, level: &Level, point: u32, newcomer: Candidate) {
        let _lock = level.locks[point as usize].lock();
        let slots = level.slots(point);
        let takes = |slot: &&AtomicU32| [NO_LINK, newcomer.point()].contains(&slot.load(Ordering::Relaxed));
        if let Some(free) = slots.iter().find(takes) {
            free.store(newcomer.point(), Ordering::Relaxed);
            return;
        }
        let scorer = NodeScorer { distances: self.distances, level, node: level.node(point) };
        level.each(point, |linked| scorer.prefetch(linked));
        let (fours, rest) = slots.as_chunks::<4>();
        let mut candidates: Vec<Candidate> = Vec::with_capacity(level.degree + 1);
        for four in fours {
            let points = four.each_ref().map(|slot| slot.load(Ordering::Relaxed));
            candidates.extend(
                points
                    .iter()
                    .zip(scorer.scores(points))
                    .map(|(linked, score)| Candidate::new(score, *linked)),
            );
        }
        candidates.extend(
            rest.iter()
                .map(|slot| slot.load(Ordering::Relaxed))
                .map(|linked| Candidate::new(scorer.score(linked), linked)),
        );
        candidates.push(newcomer);
        candidates.sort_unstable();
        let chosen = self.choose(level, &candidates, point);
        level.write(point, &chosen);
    }
}
