//! Scalar quantization: encodes vectors with one byte a dimension, and scores the codes against a rounded query.
//!
//! A code stands for `low[d] + step[d] * code`. A query is rounded to i8 after its dimensions are multiplied
//! by the steps, so that one integer inner product gives `query · vector` for every metric but L1, which needs
//! one step for all dimensions. For L2, vectors and queries are first centred on the middle of the ranges. That changes no
//! distance, and keeps a large common offset from drowning the differences between near rows in rounding errors.

use crate::distance::{self, prefetch_at};
use crate::{Metric, VectorColumn};

/// The number of rows that are sampled to find the range of each dimension.
const SAMPLE_ROWS: usize = 2_000;
/// Beyond this share of the sample at either end, values may be clipped.
const TAIL_SHARE: f64 = 0.005;
/// The middle of a byte. The effect of rounding a query is computed relative to this code.
pub(super) const MIDDLE: f64 = 127.5;

/// The range of every dimension.
#[derive(Clone, Debug)]
pub(super) struct Quantizer {
    metric: Metric,
    /// The offset that is first subtracted from each vector. It is empty for metrics whose scores it would change.
    origin: Vec<f32>,
    low: Vec<f32>,
    step: Vec<f32>,
    /// The length of the decoded vector whose code is [`MIDDLE`] in every dimension, and the largest step.
    middle_length: f64,
    widest: f64,
    /// The mean squared length of a vector's rounding error.
    lost: f64,
    /// The middle of the range of code values.
    middle: f32,
}

/// The number of dimensions that are measured in one step.
const LANES: usize = 8;

/// The measurements of one vector's code.
pub(super) struct Measured {
    /// The squared norm of the decoded vector, which is the part of an L2 score that does not depend on the query.
    pub(super) term: f32,
    /// The distance between the decoded and the original vector, rounded up.
    pub(super) error: f32,
    /// The distance between the code and the middle code, rounded up.
    pub(super) reach: f32,
}

/// The coefficients that turn the integer inner product with a rounded query into a score.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Form {
    pub(super) offset: f32,
    pub(super) factor: f32,
}

impl Quantizer {
    /// Learns the ranges from the nodes' vectors. Returns the lowest values of all dimensions and then their steps, as in a file.
    pub(super) fn train(metric: Metric, vectors: &VectorColumn, rows: &[u32]) -> Vec<f32> {
        let dim = usize::from(vectors.dim());
        let stride = rows.len().div_ceil(SAMPLE_ROWS).max(1);
        let mut sample: Vec<Vec<f32>> = vec![Vec::with_capacity(rows.len() / stride + 1); dim];
        let (mut least, mut most) = (vec![f32::INFINITY; dim], vec![f32::NEG_INFINITY; dim]);
        let (mut buffer, mut vector) = (Vec::new(), Vec::new());
        for (at, row) in rows.iter().enumerate() {
            prepare(metric, vectors.widened(*row, &mut buffer), &mut vector);
            for ((least, most), value) in least.iter_mut().zip(&mut most).zip(&vector) {
                (*least, *most) = (least.min(*value), most.max(*value));
            }
            if at % stride == 0 {
                sample.iter_mut().zip(&vector).for_each(|(values, value)| values.push(*value));
            }
        }
        let mut step = Vec::with_capacity(dim);
        for (d, values) in sample.iter_mut().enumerate() {
            let (low, high) = range(values, least[d], most[d]);
            least[d] = low;
            step.push((high - low) / 255.0);
        }
        if metric == Metric::L1 {
            let widest = step.iter().copied().fold(0.0, f32::max);
            step.fill(widest);
        }
        [least, step].concat()
    }

    /// Creates a quantizer from the result of [`train`](Self::train). For L2, it centres vectors on the middle of the ranges.
    pub(super) fn from_numbers(metric: Metric, numbers: &[f32]) -> Quantizer {
        let (low, step) = numbers.split_at(numbers.len() / 2);
        let below = |step: &f32| (f64::from(*step) * -MIDDLE) as f32;
        if metric != Metric::L2 {
            return Quantizer::of(metric, Vec::new(), low.to_vec(), step.to_vec(), MIDDLE);
        }
        let origin = low.iter().zip(step).map(|(low, step)| low - below(step)).collect();
        Quantizer::of(metric, origin, step.iter().map(below).collect(), step.to_vec(), MIDDLE)
    }

    fn of(metric: Metric, origin: Vec<f32>, low: Vec<f32>, step: Vec<f32>, middle: f64) -> Quantizer {
        let ranges = || low.iter().zip(&step).map(|(low, step)| (f64::from(*low), f64::from(*step)));
        let middle_length = ranges().map(|(low, step)| (low + step * middle).powi(2)).sum::<f64>().sqrt();
        let widest = ranges().map(|(_, step)| step).fold(0.0, f64::max);
        let lost = ranges().map(|(_, step)| step * step / 12.0).sum();
        Quantizer { metric, origin, low, step, middle_length, widest, lost, middle: middle as f32 }
    }

    /// Returns the quantizer for the high nibbles. Each nibble, from 0 to 15, stands for the middle of sixteen codes.
    pub(super) fn upper(&self) -> Quantizer {
        let low = self.ranges().map(|(low, step)| low + 7.5 * step).collect();
        Quantizer::of(
            self.metric,
            self.origin.clone(),
            low,
            self.step.iter().map(|step| 16.0 * step).collect(),
            7.5,
        )
    }

    /// Returns the mean squared length of a vector's rounding error, and the number of dimensions.
    pub(super) fn lost(&self) -> (f64, usize) {
        (self.lost, self.step.len())
    }

    /// Returns the [term](Measured) of a code's high nibbles, for the quantizer of [`upper`](Self::upper).
    pub(super) fn term_of_high_nibbles(&self, code: &[u8], decoded: &mut Vec<f32>) -> f32 {
        decoded.clear();
        decoded.extend(self.ranges().zip(code).map(|((low, step), code)| low + step * f32::from(code >> 4)));
        distance::dot(decoded, decoded)
    }

    /// The length of the vector that the middle code stands for.
    pub(super) fn middle_length(&self) -> f64 {
        self.middle_length
    }

    /// The largest step.
    pub(super) fn widest(&self) -> f64 {
        self.widest
    }

    /// Prepares a vector for encoding, or a query for rounding.
    pub(super) fn prepare(&self, vector: &[f32], out: &mut Vec<f32>) {
        prepare(self.metric, vector, out);
        out.iter_mut().zip(&self.origin).for_each(|(x, origin)| *x -= origin);
    }

    /// Encodes a prepared vector.
    pub(super) fn encode(&self, vector: &[f32], codes: &mut [u8]) {
        for ((code, value), (low, step)) in codes.iter_mut().zip(vector).zip(self.ranges()) {
            let divisor = if step > 0.0 { step } else { f32::INFINITY };
            *code = distance::whole_byte(((value - low) / divisor).clamp(0.0, 255.0));
        }
    }

    /// Computes [`Measured`] for the code of a prepared vector. The sums use lanes so that the compiler vectorises them.
    pub(super) fn measure(&self, vector: &[f32], codes: &[u8]) -> Measured {
        let mut sums = [[0.0f64; LANES]; 3];
        let mut add = |value: &[f32; LANES], code: &[u8; LANES], low: &[f32; LANES], step: &[f32; LANES]| {
            for lane in 0..LANES {
                let code = f64::from(code[lane]);
                let meant = f64::from(low[lane]) + f64::from(step[lane]) * code;
                sums[0][lane] += meant * meant;
                sums[1][lane] += (f64::from(value[lane]) - meant).powi(2);
                sums[2][lane] += (code - MIDDLE).powi(2);
            }
        };
        let ((values, last_values), (codes, last_codes)) =
            (vector.as_chunks(), codes[..vector.len()].as_chunks());
        let ((lows, last_lows), (steps, last_steps)) = (self.low.as_chunks(), self.step.as_chunks());
        for (((value, code), low), step) in values.iter().zip(codes).zip(lows).zip(steps) {
            add(value, code, low, step);
        }
        // The zero padding adds nothing to the first two sums. It inflates the third, which is only an upper bound.
        if !last_values.is_empty() {
            add(&padded(last_values), &padded(last_codes), &padded(last_lows), &padded(last_steps));
        }
        let [norm, lost, reach] = sums.map(|lanes| lanes.iter().sum::<f64>());
        let above = |square: f64| (square.sqrt() as f32).next_up();
        Measured { term: norm as f32, error: above(lost), reach: above(reach) }
    }

    /// The lowest value and the step of every dimension.
    pub(super) fn ranges(&self) -> impl Iterator<Item = (f32, f32)> {
        self.low.iter().copied().zip(self.step.iter().copied())
    }

    /// Rounds a prepared query, and returns the value of one unit. `out` is as long as a code with its padding.
    pub(super) fn round(&self, query: &[f32], out: &mut [i8]) -> f32 {
        let scaled = || query.iter().zip(&self.step).map(|(value, step)| value * step);
        // Non-negative floats sort as their bits do, and the integer maximum can be vectorised.
        let largest = f32::from_bits(scaled().map(|value| value.abs().to_bits()).fold(0, u32::max));
        let unit = largest / 127.0;
        // This divides instead of multiplying, because the inverse of a tiny unit overflows.
        let divisor = if unit > 0.0 && unit.is_finite() { unit } else { f32::INFINITY };
        for (out, value) in out.iter_mut().zip(scaled()) {
            *out = distance::whole_byte(value / divisor) as i8;
        }
        unit
    }

    /// Rounds a prepared query, and returns the coefficients of its scores.
    pub(super) fn form(&self, query: &[f32], out: &mut [i8]) -> Form {
        let unit = self.round(query, out);
        self.form_of(query, unit, 0.0)
    }

    /// `lost` is a correction that is added to every inner product.
    fn form_of(&self, query: &[f32], unit: f32, lost: f32) -> Form {
        let constant = distance::dot(query, &self.low) + lost;
        match self.metric {
            Metric::L2 => Form { offset: distance::dot(query, query) - 2.0 * constant, factor: 2.0 * unit },
            Metric::Cosine => Form { offset: 1.0 - constant, factor: unit },
            _ => Form { offset: -constant, factor: unit },
        }
    }

    /// Returns the coefficients for a rounded query whose scores are only compared with one another. The offset that all scores
    /// share is returned separately, because for a distant query it would use up their precision.
    pub(super) fn search_form(&self, query: &[f32], rounded: &[i8], unit: f32) -> (Form, f32) {
        // Corrects for the query's rounding error against the middle code, because scores are compared across segments.
        let rounded = unit * rounded.iter().map(|x| i32::from(*x)).sum::<i32>() as f32;
        let form = self.form_of(query, unit, (distance::dot(query, &self.step) - rounded) * self.middle);
        (Form { offset: 0.0, ..form }, form.offset)
    }

    /// The step that all dimensions share under L1.
    pub(super) fn l1_step(&self) -> f32 {
        self.step.first().copied().unwrap_or(0.0)
    }
}

fn padded<T: Copy + Default>(rest: &[T]) -> [T; LANES] {
    let mut all = [T::default(); LANES];
    all[..rest.len()].copy_from_slice(rest);
    all
}

/// Returns the range to encode. It covers all values, but at most three times the range without the tails, so that one outlier
/// does not cost all other vectors their resolution.
fn range(values: &mut [f32], least: f32, most: f32) -> (f32, f32) {
    if values.is_empty() {
        return (0.0, 0.0);
    }
    let tail = ((values.len() - 1) as f64 * TAIL_SHARE) as usize;
    let last = values.len() - 1;
    let low = *values.select_nth_unstable_by(tail, f32::total_cmp).1;
    let high = *values.select_nth_unstable_by(last - tail, f32::total_cmp).1;
    let spread = high - low;
    if spread > 0.0 { (least.max(low - spread), most.min(high + spread)) } else { (least, most) }
}

/// Prepares a vector for encoding. It is normalised for cosine, which depends only on directions.
pub(super) fn prepare(metric: Metric, vector: &[f32], out: &mut Vec<f32>) {
    out.clear();
    if metric == Metric::Cosine {
        let norm = distance::norm(vector);
        out.extend(vector.iter().map(|x| x / norm));
    } else {
        out.extend_from_slice(vector);
    }
}

/// How the bytes of a code are arranged, and which of them are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    /// One whole byte for each dimension, in order.
    Bytes,
    /// High nibbles first: see [`high_nibbles`](super::high_nibbles).
    NibblesApart,
    /// High nibbles first, and only the high nibbles count.
    UpperHalves,
}

/// The codes of all nodes in one layout.
#[derive(Clone, Copy)]
pub(super) struct Codes<'a> {
    pub(super) bytes: &'a [u8],
    /// The bytes from one code to the next.
    pub(super) stride: usize,
    pub(super) layout: Layout,
    /// The squared norm that L2 adds to each node's score. It is empty for other metrics.
    pub(super) terms: &'a [f32],
}

impl Codes<'_> {
    #[inline(always)]
    pub(super) fn get(&self, node: u32) -> &[u8] {
        let start = node as usize * self.stride;
        self.bytes.get(start..start + self.bytes_read()).unwrap_or_default()
    }

    #[inline(always)]
    fn bytes_read(&self) -> usize {
        if self.layout == Layout::UpperHalves { self.stride / 2 } else { self.stride }
    }

    #[inline(always)]
    pub(super) fn term(&self, node: u32) -> f32 {
        self.terms.get(node as usize).copied().unwrap_or(0.0)
    }

    #[inline(always)]
    pub(super) fn prefetch(&self, node: u32) {
        prefetch_at(self.bytes, node as usize * self.stride, self.bytes_read());
        if !self.terms.is_empty() {
            prefetch_at(self.terms, node as usize, 1);
        }
    }

    /// The inner products of four codes and a rounded query.
    #[inline(always)]
    pub(super) fn products(&self, nodes: [u32; 4], query: &[i8]) -> [i32; 4] {
        // One bounds check serves all four codes.
        let (starts, len) = (nodes.map(|node| node as usize * self.stride), self.bytes_read());
        if starts.into_iter().fold(0, usize::max) + len > self.bytes.len() {
            return [0; 4];
        }
        // SAFETY: the last of the codes ends within the bytes.
        let codes = starts.map(|start| unsafe { self.bytes.get_unchecked(start..start + len) });
        match self.layout {
            Layout::Bytes => distance::dot4_u8_i8(codes, query),
            Layout::NibblesApart => distance::dot4_nibbles_i8(codes, query),
            Layout::UpperHalves => distance::dot4_u4_i8(codes, query),
        }
    }

    /// The inner product of one code and a rounded query.
    #[inline(always)]
    pub(super) fn product(&self, node: u32, query: &[i8]) -> i32 {
        match self.layout {
            Layout::Bytes => distance::dot_u8_i8(self.get(node), query),
            Layout::NibblesApart => distance::dot4_nibbles_i8([self.get(node); 4], query)[0],
            Layout::UpperHalves => distance::dot_u4_i8(self.get(node), query),
        }
    }

    /// The scores of four nodes for a rounded query.
    #[inline(always)]
    pub(super) fn scores(&self, nodes: [u32; 4], query: &[i8], form: Form) -> [f32; 4] {
        let products = self.products(nodes, query);
        let score = |at: usize| form.offset + self.term(nodes[at]) - form.factor * products[at] as f32;
        [score(0), score(1), score(2), score(3)]
    }

    /// The score of a node for a rounded query.
    #[inline(always)]
    pub(super) fn score(&self, node: u32, query: &[i8], form: Form) -> f32 {
        form.offset + self.term(node) - form.factor * self.product(node, query) as f32
    }
}
