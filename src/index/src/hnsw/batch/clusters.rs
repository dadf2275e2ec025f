//! Divides points into clusters, and chooses the clusters in which each point looks for its neighbours.

use super::groups::Groups;
use super::nearest::Nearest;
use super::panels::Panels;
use super::points::Points;
use crate::BuildControl;
use crate::hnsw::grow::split_mix;
use crate::hnsw::workers::run_tasks;
use quiver_base::Result;

/// A cluster holds at most this multiple of the average, which bounds the work for any data.
pub(super) const SIZE_MAX: usize = 4;
/// The rounds of k-means, and the size of their samples.
const ROUNDS: u64 = 2;
const SAMPLE_PER_CLUSTER: usize = 24;
/// The points that one task compares with all centroids.
const TASK_POINTS: usize = 256;

pub(super) struct Clusters {
    pub(super) members: Groups<u32>,
    /// For each point, its `probes` nearest clusters, the nearest first.
    probed: Vec<u16>,
    probes: usize,
}

/// Returns the number of clusters that balances the comparisons with centroids and those with members.
pub(super) fn cluster_count(points: usize) -> usize {
    (3 * points.isqrt()).min(points / 64).clamp(1, u16::MAX.into())
}

impl Clusters {
    pub(super) fn new(points: &Points, probes: usize, control: &BuildControl) -> Result<Clusters> {
        let all: Vec<u32> = (0..points.count()).collect();
        let count = cluster_count(all.len());
        let probes = probes.min(count);
        let probed = nearest_centroids(points, &all, &centroids(points, count, control)?, probes, control)?;
        let mut room = vec![SIZE_MAX * all.len().div_ceil(count); count];
        let mut spare = 0;
        let home = |probed: &[u16]| {
            while room[spare] == 0 {
                spare += 1;
            }
            let home =
                probed.iter().map(|near| usize::from(*near)).find(|near| room[*near] > 0).unwrap_or(spare);
            room[home] -= 1;
            home as u32
        };
        let homes: Vec<u32> = probed.chunks_exact(probes).map(home).collect();
        Ok(Clusters { members: Groups::new(count, homes.iter().copied().zip(0..)), probed, probes })
    }

    pub(super) fn probed(&self, point: u32) -> &[u16] {
        &self.probed[point as usize * self.probes..][..self.probes]
    }
}

/// Runs a few rounds of k-means, each over a new sample.
fn centroids(points: &Points, count: usize, control: &BuildControl) -> Result<Points> {
    let seeds = sample(points.count(), count, 0);
    let encode = |groups: &Groups<u32>| {
        let mut centroids = Points::encode(count as u32, points.stride(), control, |cluster, mean| {
            match groups.get(cluster) {
                [] => points.mean(&[seeds[cluster as usize]], mean),
                members => points.mean(members, mean),
            }
        })?;
        // In many dimensions, the mean of a large cluster is nearer to all points than that of a small one, and would take them
        // over. With the variance added, a distance is the mean distance from the members, which does not depend on their number.
        for (members, cluster) in groups.iter().zip(0..).filter(|(members, _)| !members.is_empty()) {
            let square =
                members.iter().map(|member| points.terms(*member).square).sum::<f32>() / members.len() as f32;
            centroids.add_penalty(cluster, square - centroids.terms(cluster).square);
        }
        Result::<Points>::Ok(centroids)
    };
    let mut centroids = encode(&Groups::new(count, std::iter::empty()))?;
    for round in 1..=ROUNDS {
        let sample = sample(points.count(), count * SAMPLE_PER_CLUSTER, round);
        let homes = nearest_centroids(points, &sample, &centroids, 1, control)?;
        centroids = encode(&Groups::new(
            count,
            homes.iter().map(|home| u32::from(*home)).zip(sample.iter().copied()),
        ))?;
    }
    Ok(centroids)
}

/// Draws one point from each of `wanted` equal ranges.
fn sample(points: u32, wanted: usize, seed: u64) -> Vec<u32> {
    let (points, wanted) = (u64::from(points), wanted.min(points as usize) as u64);
    (0..wanted)
        .map(|at| (at * points / wanted + split_mix(seed << 32 | at) % (points / wanted)) as u32)
        .collect()
}

/// Returns the `k` nearest centroids of each query. A query whose distances overflow gets the first centroid.
fn nearest_centroids(
    points: &Points,
    queries: &[u32],
    centroids: &Points,
    k: usize,
    control: &BuildControl,
) -> Result<Vec<u16>> {
    let mut panels = Panels::default();
    panels.pack(centroids, &Vec::from_iter(0..centroids.count()));
    let positions: Vec<u32> = (0..TASK_POINTS as u32).collect();
    let mut found = vec![0; queries.len() * k];
    run_tasks(
        control,
        queries.chunks(TASK_POINTS).zip(found.chunks_mut(TASK_POINTS * k)),
        |(queries, found)| {
            let mut nearest = Nearest::new(points, queries, k);
            panels.compare(&positions[..queries.len()], &mut nearest);
            for (position, found) in found.chunks_exact_mut(k).enumerate() {
                found
                    .iter_mut()
                    .zip(nearest.sorted(position))
                    .for_each(|(slot, near)| *slot = near.point() as u16);
            }
        },
    )?;
    Ok(found)
}
