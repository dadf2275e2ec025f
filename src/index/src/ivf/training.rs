//! Finds the centres of the lists from a sample, and decides whether rows are clustered by position or by direction.
//!
//! Long vectors have the greatest inner products. Clusters by position put them under long centres, which a query ranks first,
//! but they separate directions less well. Which effect prevails depends on the data, so both are tried if the lengths differ.

use super::kmeans::{Centres, Space, assign, centres, spread};
use crate::{BuildControl, Metric, TopK, VectorColumn, distance};
use quiver_base::Result;

/// Lengths count as equal if their standard deviation is at most this share of their mean, as it is for normalised vectors. Among
/// vectors that all point in nearly the same direction, a difference of one percent in length already decides the order.
const LENGTH_DEVIATION_MAX: f64 = 0.001;
/// Two clusterings are compared by searching the sample for this many of its own vectors, and for this many neighbours of each.
const QUERIES: usize = 64;
const NEIGHBOURS: usize = 10;

/// The space in which a query is compared with the centres.
pub(super) fn space(metric: Metric) -> Space {
    match metric {
        Metric::L2 | Metric::L1 | Metric::Jaccard => Space::Flat,
        Metric::InnerProduct | Metric::Cosine => Space::Sphere,
    }
}

/// The result of training.
pub(super) struct Clusters {
    /// The space in which rows are assigned to the centres.
    pub(super) space: Space,
    pub(super) centres: Vec<f32>,
    /// The factor that gives a centre the length of its vectors, for their codes.
    pub(super) length: f32,
}

/// The inputs of training.
pub(super) struct Training<'a> {
    pub(super) vectors: &'a VectorColumn,
    pub(super) sample: &'a [u32],
    pub(super) lists: usize,
    pub(super) seeds: usize,
    pub(super) rounds: usize,
    pub(super) control: &'a BuildControl,
}

impl Training<'_> {
    pub(super) fn clusters(&self, metric: Metric) -> Result<Clusters> {
        if self.lists == 0 {
            return Ok(Clusters { space: space(metric), centres: Vec::new(), length: 1.0 });
        }
        let usual = self.in_space(space(metric))?;
        if metric != Metric::InnerProduct {
            return Ok(usual);
        }
        let (mean, deviation) = self.lengths();
        let by_direction = Clusters { length: mean as f32, ..usual };
        if deviation <= LENGTH_DEVIATION_MAX * mean {
            return Ok(by_direction);
        }
        let by_position = self.in_space(Space::Flat)?;
        let is_better = self.search_cost(&by_position)? < self.search_cost(&by_direction)?;
        Ok(if is_better { by_position } else { by_direction })
    }

    pub(super) fn in_space(&self, space: Space) -> Result<Clusters> {
        let (sample, control) = (Prepared::of(space, self.vectors, self.sample), self.control);
        let centres = centres(
            space,
            &sample.rows(),
            self.lists,
            self.seeds,
            self.rounds,
            control.threads,
            &control.cancel,
        )?;
        Ok(Clusters { space, centres, length: 1.0 })
    }

    /// The mean and the standard deviation of the sample's lengths.
    fn lengths(&self) -> (f64, f64) {
        let mut buffer = Vec::new();
        let length = |row: &u32| f64::from(distance::norm(self.vectors.widened(*row, &mut buffer)));
        let (lengths, count): (Vec<f64>, _) =
            (self.sample.iter().map(length).collect(), self.sample.len() as f64);
        let mean = lengths.iter().sum::<f64>() / count;
        (mean, (lengths.iter().map(|length| (length - mean).powi(2)).sum::<f64>() / count).sqrt())
    }

    /// The rows that searches by inner product read until they have the list of each neighbour, summed over all neighbours.
    fn search_cost(&self, clusters: &Clusters) -> Result<usize> {
        let (dim, control) = (usize::from(self.vectors.dim()), self.control);
        let (mut owners, mut sizes) = (vec![0; self.sample.len()], vec![0; self.lists]);
        let centres = Centres::new(clusters.space, &clusters.centres, dim);
        let prepared = Prepared::of(clusters.space, self.vectors, self.sample);
        assign(&prepared.rows(), &centres, control.threads, &mut owners, &control.cancel)?;
        owners.iter().for_each(|owner| sizes[*owner as usize] += 1);
        let (mut cost, mut buffers) = (0, (Vec::new(), Vec::new()));
        for asking in spread(self.sample, QUERIES) {
            let (query, mut nearest) = (self.vectors.widened(asking, &mut buffers.0), TopK::new(NEIGHBOURS));
            for (row, at) in self.sample.iter().zip(0..).filter(|(row, _)| **row != asking) {
                nearest.push(-distance::dot(query, self.vectors.widened(*row, &mut buffers.1)), at);
            }
            let scores: Vec<f32> =
                clusters.centres.chunks_exact(dim).map(|it| distance::dot(it, query)).collect();
            for (_, at) in nearest.into_sorted() {
                let own = scores[owners[at as usize] as usize];
                cost += scores
                    .iter()
                    .zip(&sizes)
                    .filter(|(it, _)| **it >= own)
                    .map(|(_, size)| size)
                    .sum::<usize>();
            }
        }
        Ok(cost)
    }
}

/// Vectors prepared for comparison with the centres. On the sphere, they are normalised.
pub(super) struct Prepared {
    dim: usize,
    values: Vec<f32>,
}

impl Prepared {
    pub(super) fn of(space: Space, vectors: &VectorColumn, rows: &[u32]) -> Prepared {
        let dim = usize::from(vectors.dim());
        let mut values = Vec::with_capacity(rows.len() * dim);
        let mut buffer = Vec::new();
        for row in rows {
            let vector = vectors.widened(*row, &mut buffer);
            let norm = if space == Space::Sphere { distance::norm(vector) } else { 1.0 };
            let scale = if norm > 0.0 { 1.0 / norm } else { 1.0 };
            values.extend(vector.iter().map(|value| value * scale));
        }
        Prepared { dim, values }
    }

    pub(super) fn rows(&self) -> Vec<&[f32]> {
        self.values.chunks_exact(self.dim).collect()
    }
}
