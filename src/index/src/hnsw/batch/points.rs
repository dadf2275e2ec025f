//! Vectors as [short codes](crate::distance::tile), with squared Euclidean distances between them.
//!
//! A distance is exact for the rounded vectors, so its error shrinks with the distance, down to one unit of the codes.

use crate::BuildControl;
use crate::distance::tile::{BIAS, COMPONENT_MAX};
use crate::distance::{self, prefetch};
use crate::hnsw::grow::Distances;
use crate::hnsw::pages::zeroed_pages;
use crate::hnsw::workers::{TASK_NODES, run_tasks};
use memmap2::MmapMut;
use quiver_base::Result;

/// The numbers that belong to a code.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Terms {
    /// The value of one unit of the code.
    pub(super) scale: f32,
    /// The squared length of the rounded vector.
    pub(super) square: f32,
    /// The part of a product with this code that comes from the bias of the other code.
    pub(super) bias: i32,
}

pub(in crate::hnsw) struct Points {
    codes: MmapMut,
    terms: Vec<Terms>,
    stride: usize,
}

impl Points {
    /// Encodes `count` vectors of up to `stride` components. `vector` replaces the contents of its buffer with one of them.
    pub(super) fn encode(
        count: u32,
        stride: usize,
        control: &BuildControl,
        vector: impl Fn(u32, &mut Vec<f32>) + Sync,
    ) -> Result<Points> {
        let mut codes = zeroed_pages(count as usize * stride)?;
        let mut terms = vec![Terms::default(); count as usize];
        let tasks = codes.chunks_mut(TASK_NODES * stride).zip(terms.chunks_mut(TASK_NODES)).enumerate();
        run_tasks(control, tasks, |(task, (codes, terms))| {
            let mut buffer = Vec::new();
            for (at, (code, terms)) in codes.chunks_exact_mut(stride).zip(terms).enumerate() {
                vector((task * TASK_NODES + at) as u32, &mut buffer);
                *terms = encode(&buffer, code);
            }
        })?;
        Ok(Points { codes, terms, stride })
    }

    pub(super) fn count(&self) -> u32 {
        self.terms.len() as u32
    }

    pub(super) fn stride(&self) -> usize {
        self.stride
    }

    #[inline(always)]
    pub(super) fn code(&self, point: u32) -> &[u8] {
        &self.codes[point as usize * self.stride..][..self.stride]
    }

    #[inline(always)]
    pub(super) fn terms(&self, point: u32) -> Terms {
        self.terms[point as usize]
    }

    /// Adds an amount to all squared distances from a point.
    pub(super) fn add_penalty(&mut self, point: u32, amount: f32) {
        self.terms[point as usize].square += amount;
    }

    /// Leaves the squared lengths out of all distances, which then are negative inner products, doubled.
    pub(super) fn ignore_lengths(&mut self) {
        self.terms.iter_mut().for_each(|terms| terms.square = 0.0);
    }

    /// Replaces the contents of `mean` with the mean of some points.
    pub(super) fn mean(&self, points: &[u32], mean: &mut Vec<f32>) {
        mean.clear();
        mean.resize(self.stride, 0.0);
        for point in points {
            let weight = self.terms(*point).scale / points.len() as f32;
            for (sum, code) in mean.iter_mut().zip(self.code(*point)) {
                *sum += weight * f32::from((code ^ BIAS) as i8);
            }
        }
    }
}

impl Distances for Points {
    fn between(&self, node: u32, from: u32) -> f32 {
        self.four([node; 4], from)[0]
    }

    #[inline(always)]
    fn four(&self, nodes: [u32; 4], from: u32) -> [f32; 4] {
        let [a, b, c, d] = nodes;
        let products =
            distance::dot4_short([self.code(a), self.code(b), self.code(c), self.code(d)], self.code(from));
        let from = self.terms(from);
        let score = |at: usize| {
            let (terms, product) = (self.terms(nodes[at]), products[at].wrapping_sub(from.bias as i16));
            from.square + (terms.square - 2.0 * from.scale * (terms.scale * f32::from(product)))
        };
        [score(0), score(1), score(2), score(3)]
    }

    #[inline(always)]
    fn prefetch(&self, node: u32) {
        prefetch(self.code(node));
        prefetch(std::slice::from_ref(&self.terms[node as usize]));
    }
}

/// Rounds a vector as finely as a short code allows. A vector whose length is out of the range of `f32` becomes zero.
fn encode(vector: &[f32], code: &mut [u8]) -> Terms {
    code.fill(BIAS);
    let largest = vector.iter().map(|value| value.abs().to_bits() as i32).fold(0, i32::max);
    // Rounding adds a twelfth for each component to the squared length, on average.
    let length = (0.98 * f32::from(i16::MAX) - vector.len() as f32 / 12.0).sqrt();
    let mut scale = (distance::norm(vector) / length).max(f32::from_bits(largest as u32) / COMPONENT_MAX);
    if !scale.is_normal() {
        return Terms::default();
    }
    loop {
        let inverse = scale.recip();
        code.iter_mut()
            .zip(vector)
            .for_each(|(code, value)| *code = distance::whole_byte(value * inverse) ^ BIAS);
        let components = || code.iter().map(|code| i32::from((code ^ BIAS) as i8));
        let square = components().map(|value| value.wrapping_mul(value)).fold(0, i32::wrapping_add);
        if square <= i16::MAX.into() {
            let bias = components().fold(0, i32::wrapping_add) * i32::from(BIAS);
            return Terms { scale, square: scale * (scale * square as f32), bias };
        }
        scale *= 1.03;
    }
}
