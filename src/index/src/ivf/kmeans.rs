//! K-means clustering of a sample of vectors. The first centres are chosen far apart (k-means++), and each round then moves every
//! centre to the mean of its nearest vectors.

use super::shortlist::{CodedCentres, Scratch};
use crate::distance;
use quiver_base::{Error, Result, SqlState};
use std::sync::atomic::{AtomicBool, Ordering};

/// How the distance from a centre is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Space {
    /// Euclidean.
    Flat,
    /// Directions only: centres have length one.
    Sphere,
}

impl Space {
    /// Scores a vector against a centre. A lower score is nearer.
    pub(super) fn score(self, centre: &[f32], vector: &[f32]) -> f32 {
        match self {
            Space::Flat => distance::l2_squared(centre, vector),
            Space::Sphere => -distance::dot(centre, vector),
        }
    }
}

/// Centres that vectors are assigned to.
pub(super) struct Centres<'a> {
    space: Space,
    values: &'a [f32],
    coded: Option<CodedCentres>,
}

impl Centres<'_> {
    pub(super) fn new(space: Space, values: &[f32], dim: usize) -> Centres<'_> {
        Centres { space, values, coded: CodedCentres::new(values, dim) }
    }

    fn nearest(&self, vector: &[f32], scratch: &mut Scratch) -> u32 {
        let (dim, mut best) = (vector.len(), (0, f32::INFINITY));
        let offer = |at: usize| {
            let score = self.space.score(&self.values[at * dim..][..dim], vector);
            if score < best.1 {
                best = (at as u32, score);
            }
        };
        match &self.coded {
            Some(coded) => coded.shortlist(vector, scratch).for_each(offer),
            None => (0..self.values.len() / dim).for_each(offer),
        }
        best.0
    }
}

/// The centres in an order in which each is followed by the nearest of the remaining ones. The lists that a search reads are then
/// often adjacent in the file, and share a request.
pub(super) fn chained(space: Space, centres: &[f32], dim: usize) -> Vec<f32> {
    let mut order: Vec<&[f32]> = centres.chunks_exact(dim).collect();
    for next in 1..order.len() {
        let scores = (next..order.len()).map(|at| (at, space.score(order[at], order[next - 1])));
        let nearest = scores.min_by(|a, b| a.1.total_cmp(&b.1)).map_or(next, |(at, _)| at);
        order.swap(next, nearest);
    }
    order.concat()
}

/// A sequence of numbers that is the same in every build.
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    fn unit(&mut self) -> f64 {
        (self.next() >> 11) as f64 / (1u64 << 53) as f64
    }
}

/// Draws one item from each of `count` equal ranges. A fixed stride would miss most kinds of rows in a table where they recur
/// periodically.
pub(super) fn spread<T: Copy>(items: &[T], count: usize) -> Vec<T> {
    let (mut random, len, count) = (Random(0), items.len() as u64, count.min(items.len()) as u64);
    let draw = |at: u64| {
        let (start, end) = (at * len / count, (at + 1) * len / count);
        items[(start + random.next() % (end - start)) as usize]
    };
    (0..count).map(draw).collect()
}

/// `count` centres of the sample, one after the other. The sample is not empty. The first centres are chosen among about
/// `seeds` of its vectors.
pub(super) fn centres(
    space: Space,
    sample: &[&[f32]],
    count: usize,
    seeds: usize,
    rounds: usize,
    threads: usize,
    cancel: &AtomicBool,
) -> Result<Vec<f32>> {
    let dim = sample[0].len();
    let seeds = spread(sample, seeds);
    let mut centres = first_centres(space, &seeds, count, cancel)?;
    let mut owners = vec![u32::MAX; sample.len()];
    for _ in 0..rounds {
        let moved = assign(sample, &Centres::new(space, &centres, dim), threads, &mut owners, cancel)?;
        if moved == 0 {
            break;
        }
        recentre(space, sample, &owners, dim, &mut centres);
    }
    Ok(centres)
}

/// Chooses the first centres, each with a probability that grows with its distance from those chosen before.
fn first_centres(space: Space, sample: &[&[f32]], count: usize, cancel: &AtomicBool) -> Result<Vec<f32>> {
    let mut random = Random(0x51_7e_c7_0a);
    let mut centres = sample[(random.next() % sample.len() as u64) as usize].to_vec();
    let mut far = vec![f32::INFINITY; sample.len()];
    for chosen in 1..count {
        check(cancel)?;
        let last = &centres[(chosen - 1) * sample[0].len()..];
        let mut total = 0.0;
        for (far, vector) in far.iter_mut().zip(sample) {
            let apart = match space {
                Space::Flat => distance::l2_squared(last, vector),
                Space::Sphere => (1.0 - distance::dot(last, vector)).max(0.0),
            };
            *far = far.min(if apart.is_finite() { apart } else { f32::MAX });
            total += f64::from(*far);
        }
        let mut wanted = random.unit() * total;
        let picked = far.iter().position(|far| {
            wanted -= f64::from(*far);
            wanted < 0.0
        });
        let picked = picked.unwrap_or_else(|| (random.next() % sample.len() as u64) as usize);
        centres.extend_from_slice(sample[picked]);
    }
    Ok(centres)
}

/// Assigns each vector to its nearest centre, and returns the number of vectors whose centre has changed.
pub(super) fn assign(
    vectors: &[&[f32]],
    centres: &Centres<'_>,
    threads: usize,
    owners: &mut [u32],
    cancel: &AtomicBool,
) -> Result<usize> {
    check(cancel)?;
    let share = vectors.len().div_ceil(threads.max(1)).max(1);
    let moved = std::thread::scope(|scope| {
        let workers: Vec<_> = vectors
            .chunks(share)
            .zip(owners.chunks_mut(share))
            .map(|(vectors, owners)| scope.spawn(move || assign_some(vectors, centres, owners, cancel)))
            .collect();
        let joined = workers.into_iter().map(|worker| worker.join());
        joined.map(|moved| moved.unwrap_or_else(|panic| std::panic::resume_unwind(panic))).sum()
    });
    check(cancel)?;
    Ok(moved)
}

fn assign_some(vectors: &[&[f32]], centres: &Centres<'_>, owners: &mut [u32], cancel: &AtomicBool) -> usize {
    let (mut moved, mut scratch) = (0, Scratch::default());
    for (vector, owner) in vectors.iter().zip(owners) {
        if cancel.load(Ordering::Relaxed) {
            return moved;
        }
        let centre = centres.nearest(vector, &mut scratch);
        moved += usize::from(*owner != centre);
        *owner = centre;
    }
    moved
}

/// Moves each centre to the mean of its vectors. A centre without vectors stays where it is.
fn recentre(space: Space, sample: &[&[f32]], owners: &[u32], dim: usize, centres: &mut [f32]) {
    let lists = centres.len() / dim;
    let mut sums = vec![0.0f64; centres.len()];
    let mut counts = vec![0u32; lists];
    for (vector, owner) in sample.iter().zip(owners) {
        let owner = *owner as usize;
        counts[owner] += 1;
        let sum = &mut sums[owner * dim..(owner + 1) * dim];
        sum.iter_mut().zip(*vector).for_each(|(sum, value)| *sum += f64::from(*value));
    }
    for list in (0..lists).filter(|list| counts[*list] > 0) {
        let (sum, centre) = (&sums[list * dim..(list + 1) * dim], &mut centres[list * dim..(list + 1) * dim]);
        let scale = match space {
            Space::Flat => 1.0 / f64::from(counts[list]),
            Space::Sphere => {
                let norm = sum.iter().map(|value| value * value).sum::<f64>().sqrt();
                if norm == 0.0 {
                    continue;
                }
                1.0 / norm
            }
        };
        centre.iter_mut().zip(sum).for_each(|(centre, sum)| *centre = (sum * scale) as f32);
    }
}

pub(super) fn check(cancel: &AtomicBool) -> Result<()> {
    if cancel.load(Ordering::Relaxed) {
        return Err(Error::new(SqlState::QUERY_CANCELED, "index build was cancelled"));
    }
    Ok(())
}
