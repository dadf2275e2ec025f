//! RaBitQ: codes of one to eight bits a dimension that give unbiased estimates of inner products, each with an error bound.
//! The caller stores the codes, together with the parameters of their [`Coder`].
//!
//! The method follows Gao and Long, "RaBitQ: Quantizing High-Dimensional Vectors with a Theoretical Error Bound" (SIGMOD 2024),
//! and Gao et al., "Practical and Asymptotically Optimal Quantization of High-Dimensional Vectors" (SIGMOD 2025). A vector's
//! difference `r` from a centre is rotated at random, and encoded as the nearest direction `x` in a grid of half-integers.
//! `r · y` is then estimated as `x · y` times `|r|² / (x · r)`. The estimate is unbiased over rotations, because the rest of `x`
//! is orthogonal to `r` and has a random direction.
//!
//! A code stores `bits` bits of every dimension in planes of eight, four, two and one bits. The widest plane comes first and has
//! the most significant bits. Four factors follow as little-endian f32.

mod grid;
mod planes;
mod rotation;

use crate::{Metric, distance};
use grid::choose;
use planes::Planes;
use quiver_base::{Error, Result, SqlState};
use rotation::Rotation;
use std::borrow::Cow;

/// Bytes of the factors behind the planes.
const FACTOR_BYTES: usize = 16;
/// The maximum number of bits for each dimension.
pub const BITS_MAX: u8 = 8;

/// Encodes vectors and prepares queries. It is fully determined by the arguments of [`new`](Self::new), so a file has to store
/// only those.
#[derive(Clone, Debug)]
pub struct Coder {
    metric: Metric,
    planes: Planes,
    rotation: Rotation,
    origin: Vec<f32>,
}

/// A point relative to which nearby vectors are encoded.
#[derive(Clone, Debug)]
pub struct Centre {
    point: Vec<f32>,
    /// The point's difference from the origin, rotated.
    rotated: Vec<f32>,
}

/// A query, rotated and rounded to one byte a dimension.
#[derive(Clone, Debug)]
pub struct Query {
    prepared: Vec<f32>,
    planes: Planes,
    rounded: Vec<i8>,
    metric: Metric,
    unit: f32,
    /// Half of the highest level times the sum of `rounded`. It corrects for codes counting from zero instead of the grid's
    /// middle.
    middle: f32,
    /// The length of the query's rounding error.
    lost: f32,
    /// The factor that turns the length of an error into its standard deviation along a random direction.
    spread: f32,
    /// The maximum error of a sum in f32, relative to its largest term.
    relative: f32,
    /// The length of the query, which scales the floating-point error of its product with a code.
    length: f32,
}

/// The terms of a query's scores that all codes of one centre share.
#[derive(Clone, Copy, Debug)]
pub struct Aim {
    base: f32,
    distance: f32,
    rounding: f32,
}

/// An estimate of [`Metric::score`] from a code.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Estimate {
    /// The estimated score. A lower score is nearer.
    pub score: f32,
    /// The standard deviation of the estimate. The error is within it in about two of three cases, and within twice as much in 95
    /// %. It never exceeds [`Query::certain`] times this plus [`rounding`](Self::rounding).
    pub deviation: f32,
    /// A bound of the floating-point error in this estimate and in the true score.
    pub rounding: f32,
}

/// The factors of a vector's code, with `score = base + term - scale * (x · y)`, and the lengths that determine its two errors.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Factors {
    term: f32,
    scale: f32,
    /// The length of the part of the scaled code that is orthogonal to the vector.
    error: f32,
    /// The length of the scaled code, which multiplies the query's rounding error.
    reach: f32,
}

impl Coder {
    /// Creates a coder for vectors with the dimensions of `origin`, which is a point in their middle, such as their
    /// [`mean`](Self::mean). For cosine, it is in the middle of the normalised vectors. Fails with 0A000 for a metric that does
    /// not follow from an inner product, and with 22023 if `bits` is not 1 to 8.
    pub fn new(metric: Metric, bits: u8, seed: u64, origin: Vec<f32>) -> Result<Coder> {
        if !matches!(metric, Metric::L2 | Metric::InnerProduct | Metric::Cosine) {
            return Err(Error::unsupported(format!("rabitq codes for {metric} distance")));
        }
        if !(1..=BITS_MAX).contains(&bits) {
            return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("rabitq with {bits} bits")));
        }
        let rotation = Rotation::new(origin.len(), seed);
        Ok(Coder { metric, planes: Planes::new(rotation.dims(), bits), rotation, origin })
    }

    /// Returns the mean of some vectors, which are normalised first for cosine. It is all zeros if there are no vectors.
    pub fn mean(metric: Metric, dim: usize, vectors: impl Iterator<Item = impl AsRef<[f32]>>) -> Vec<f32> {
        let mut sums = vec![0.0f64; dim];
        let mut count = 0.0f64;
        for vector in vectors {
            let prepared = prepare(metric, vector.as_ref());
            sums.iter_mut().zip(&*prepared).for_each(|(sum, value)| *sum += f64::from(*value));
            count += 1.0;
        }
        sums.into_iter().map(|sum| (sum / count.max(1.0)) as f32).collect()
    }

    /// Returns the size in bytes of one code with these dimensions and bits.
    pub fn bytes_of(dim: usize, bits: u8) -> usize {
        Planes::new(Rotation::dims_of(dim), bits).bytes() + FACTOR_BYTES
    }

    /// Bytes of one code.
    pub fn code_bytes(&self) -> usize {
        self.planes.bytes() + FACTOR_BYTES
    }

    /// The number of bits for each dimension.
    pub fn bits(&self) -> u8 {
        self.planes.bits()
    }

    /// Creates a centre at a point. For cosine, the point should lie among the normalised vectors.
    pub fn centre(&self, point: &[f32]) -> Centre {
        let difference: Vec<f32> = point.iter().zip(&self.origin).map(|(a, b)| a - b).collect();
        Centre { point: point.to_vec(), rotated: self.rotation.apply(&difference) }
    }

    /// Returns the origin as a centre, for callers that need only one centre.
    pub fn origin(&self) -> Centre {
        self.centre(&self.origin)
    }

    /// Encodes a vector as its difference from a centre. `code` has a length of [`code_bytes`](Self::code_bytes). The vector's
    /// norm must be finite and, for cosine, not zero. Otherwise the estimates are meaningless.
    pub fn encode(&self, vector: &[f32], centre: &Centre, code: &mut [u8]) {
        let prepared = prepare(self.metric, vector);
        let difference: Vec<f32> = prepared.iter().zip(&centre.point).map(|(a, b)| a - b).collect();
        let rotated = self.rotation.apply(&difference);
        let mut levels = vec![0u8; rotated.len()];
        choose(&rotated, self.planes.bits(), &mut levels);
        let factors = self.factors(&difference, &rotated, &levels, centre);
        let (planes, rest) = code.split_at_mut(self.planes.bytes());
        self.planes.pack(&levels, planes);
        factors.write(rest);
    }

    fn factors(&self, difference: &[f32], rotated: &[f32], levels: &[u8], centre: &Centre) -> Factors {
        let middle = f64::from(self.planes.middle());
        let (mut own, mut square, mut length, mut with_centre) = (0.0f64, 0.0f64, 0.0f64, 0.0f64);
        for ((level, value), centre) in levels.iter().zip(rotated).zip(&centre.rotated) {
            let (x, value) = (f64::from(*level) - middle, f64::from(*value));
            own += x * value;
            square += x * x;
            length += value * value;
            with_centre += x * f64::from(*centre);
        }
        let scale = if own > 0.0 { length / own } else { 0.0 };
        let reach = scale * square.sqrt();
        // A query is scored as `x · (query - origin)`, and this shift turns that into `x · (query - centre)`.
        let shift = scale * with_centre;
        let (term, factor) = match self.metric {
            Metric::L2 => (length + 2.0 * shift, 2.0),
            _ => (shift - dot_f64(difference, &centre.point), 1.0),
        };
        Factors {
            term: term as f32,
            scale: (factor * scale) as f32,
            error: (factor * (reach * reach - length).max(0.0).sqrt()) as f32,
            reach: (factor * reach) as f32,
        }
    }

    /// Rotates and rounds a query. Its norm must be finite and, for cosine, not zero.
    pub fn query(&self, query: &[f32]) -> Query {
        let prepared = prepare(self.metric, query).into_owned();
        let difference: Vec<f32> = prepared.iter().zip(&self.origin).map(|(a, b)| a - b).collect();
        let rotated = self.rotation.apply(&difference);
        let largest = rotated.iter().fold(0.0f32, |largest, value| largest.max(value.abs()));
        let unit = largest / 127.0;
        let inverse = if unit > 0.0 && unit.is_finite() { 1.0 / unit } else { 0.0 };
        let rounded: Vec<i8> =
            rotated.iter().map(|value| distance::round_even(value * inverse) as i8).collect();
        let sum: i32 = rounded.iter().map(|value| i32::from(*value)).sum();
        let lost = rotated.iter().zip(&rounded).map(|(value, rounded)| value - f32::from(*rounded) * unit);
        let own_length = if self.metric == Metric::L2 { 0.0 } else { distance::norm(&prepared) };
        Query {
            // Kernels add in at least eight lanes, and lose half an epsilon a step. The constant covers the rotation and small
            // terms.
            relative: (rotated.len() as f32 / 16.0 + 24.0) * f32::EPSILON,
            length: distance::norm(&rotated).max(own_length),
            prepared,
            planes: self.planes,
            metric: self.metric,
            unit,
            middle: self.planes.middle() * sum as f32,
            lost: lost.map(|lost| lost * lost).sum::<f32>().sqrt(),
            spread: 1.0 / (rotated.len().max(2) as f32 - 1.0).sqrt(),
            rounded,
        }
    }
}

impl Query {
    /// Computes the terms that the codes of one centre share.
    pub fn aim(&self, centre: &Centre) -> Aim {
        self.aim_at(&centre.point)
    }

    /// As [`Query::aim`], without the rotation that making a [`Centre`] costs.
    pub(crate) fn aim_at(&self, point: &[f32]) -> Aim {
        let square = distance::l2_squared(&self.prepared, point);
        let product = || distance::dot(&self.prepared, point);
        let (base, size) = match self.metric {
            Metric::L2 => (square, square),
            Metric::Cosine => (1.0 - product(), 2.0),
            _ => (-product(), self.length * distance::norm(point)),
        };
        Aim { base, distance: square.sqrt(), rounding: self.relative * size }
    }

    /// Estimates the score of a code. `aim` must be that of the code's centre.
    #[inline]
    pub fn score(&self, aim: Aim, code: &[u8]) -> Estimate {
        let (planes, factors) = code.split_at_checked(self.planes.bytes()).unwrap_or_default();
        let factors = Factors::read(factors);
        let product = self.unit * (self.planes.dot(planes, &self.rounded) as f32 - self.middle);
        Estimate {
            score: aim.base + factors.term - factors.scale * product,
            deviation: self.spread * (factors.error * aim.distance + factors.reach * self.lost),
            rounding: aim.rounding + self.relative * (factors.term.abs() + factors.reach * self.length),
        }
    }

    /// The number of standard deviations that no error exceeds. A query that is parallel to the code's error reaches it.
    pub fn certain(&self) -> f32 {
        1.0 / self.spread
    }
}

impl Factors {
    fn write(self, out: &mut [u8]) {
        for (place, factor) in
            out.as_chunks_mut::<4>().0.iter_mut().zip([self.term, self.scale, self.error, self.reach])
        {
            place.copy_from_slice(&factor.to_le_bytes());
        }
    }

    #[inline(always)]
    fn read(bytes: &[u8]) -> Factors {
        let [term, scale, error, reach] = match bytes.as_chunks::<4>().0 {
            [term, scale, error, reach, ..] => [*term, *scale, *error, *reach].map(f32::from_le_bytes),
            _ => [f32::NAN; 4],
        };
        Factors { term, scale, error, reach }
    }
}

/// Normalises a vector for cosine, which depends only on directions.
fn prepare(metric: Metric, vector: &[f32]) -> Cow<'_, [f32]> {
    if metric != Metric::Cosine {
        return Cow::Borrowed(vector);
    }
    let norm = distance::norm(vector);
    Cow::Owned(vector.iter().map(|value| value / norm).collect())
}

fn dot_f64(a: &[f32], b: &[f32]) -> f64 {
    a.iter().zip(b).map(|(x, y)| f64::from(*x) * f64::from(*y)).sum()
}

#[cfg(test)]
mod tests;
