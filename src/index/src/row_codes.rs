//! One-byte codes for rows that are added incrementally. They give guaranteed bounds that exclude most rows from an exact search.
//! Each row has its own scale, so no ranges have to be learned from other rows first.
//!
//! A row `v` is `scale * code + error` with codes from -127 to 127, and a query `q` is `unit * rounded + rest`. The product
//! `v . q` is therefore `scale * unit * (code . rounded)`, with an error of at most `|scale * code| * |rest| + |error| * |q|`.
//! The high nibbles form a coarser code with a larger error. They are read first, because they usually exclude most rows.

use crate::{Metric, distance};
use std::ops::Range;

/// The offset that is added to a code to make it unsigned.
pub(crate) const MIDDLE: u8 = 128;
/// The largest absolute value of a code.
const FARTHEST: f32 = 127.0;
/// A high nibble `h` stands for the middle of sixteen codes, which lies between two of them. It is `32 * h - UPPER_MIDDLE` steps
/// from zero, where a step is half of a code's step.
const UPPER_STEP: f32 = 0.5;
const UPPER_MIDDLE: i32 = 241;
/// The range of squared lengths in which sums of products neither overflow nor underflow.
const SQUARES: Range<f32> = 1e-30..1e30;

/// The number of separate sums while a row is rounded.
const LANES: usize = 8;
/// For up to this many dimensions, the squares of the codes add up exactly in each lane's f32.
const EXACT_NUMBERS: usize = LANES * 1024;
/// The number of rows that are processed together.
const BLOCK: usize = 32;
/// A bound of the error from a dozen f32 operations and from lengths that are rounded up, relative to the largest operand.
const LOST: f32 = 8e-6;

/// The codes of rows with the same number of dimensions, by position.
#[derive(Clone, Debug)]
pub struct RowCodes {
    dim: usize,
    upper: Nibbles,
    lower: Nibbles,
}

/// The high or the low nibbles of all codes. Each byte of a plane holds two dimensions that are half a row apart, as
/// [`distance::dot4_u4_i8`] expects.
#[derive(Clone, Debug, Default)]
struct Nibbles {
    planes: Vec<u8>,
    /// The measurements of the high nibbles alone or, in the struct of the low nibbles, of the whole codes.
    measures: Vec<Measures>,
}

/// The measurements of one row's code. An infinite error means that the code is unusable.
#[derive(Clone, Copy, Debug)]
struct Measures {
    scale: f32,
    /// The length of the decoded vector, rounded up.
    length: f32,
    /// The distance between the decoded and the original vector, rounded up.
    error: f32,
    /// One divided by the length of the row.
    inverse: f32,
}

impl Measures {
    const UNKNOWN: Measures = Measures { scale: 0.0, length: 0.0, error: f32::INFINITY, inverse: 0.0 };
}

impl Nibbles {
    fn plane(&self, row: u32, len: usize) -> &[u8] {
        let start = row as usize * len;
        self.planes.get(start..start + len).unwrap_or(&self.planes[..len.min(self.planes.len())])
    }

    fn products(&self, rows: [u32; 4], asked: &CodedQuery) -> [i32; 4] {
        distance::dot4_u4_i8(rows.map(|row| self.plane(row, asked.rounded.len() / 2)), &asked.rounded)
    }

    fn measures(&self, row: u32) -> &Measures {
        self.measures.get(row as usize).unwrap_or(&Measures::UNKNOWN)
    }

    fn extend(&mut self, other: &Nibbles, rows: Range<usize>, len: usize) {
        self.planes.extend_from_slice(&other.planes[rows.start * len..rows.end * len]);
        self.measures.extend_from_slice(&other.measures[rows]);
    }
}

impl RowCodes {
    /// Creates an empty set of codes for rows with `dim` dimensions.
    pub fn new(dim: usize) -> RowCodes {
        RowCodes { dim, upper: Nibbles::default(), lower: Nibbles::default() }
    }

    /// Dimensions of each row.
    pub fn dim(&self) -> usize {
        self.dim
    }

    /// The number of rows.
    pub fn len(&self) -> usize {
        self.upper.measures.len()
    }

    /// Whether there are no rows.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the memory for the codes of `rows` rows, in bytes.
    pub fn bytes_of(dim: usize, rows: usize) -> usize {
        2 * rows * (dim.div_ceil(2) + size_of::<Measures>())
    }

    /// Reserves space for `rows` more rows.
    pub fn reserve(&mut self, rows: usize) {
        for halves in [&mut self.upper, &mut self.lower] {
            halves.planes.reserve_exact(rows * self.dim.div_ceil(2));
            halves.measures.reserve_exact(rows);
        }
    }

    /// Adds a row. A row with the wrong dimensions or with numbers that are not finite is never excluded.
    pub fn push(&mut self, vector: &[f32]) {
        let (start, len) = (self.upper.planes.len(), self.dim.div_ceil(2));
        self.upper.planes.resize(start + len, 0);
        self.lower.planes.resize(start + len, 0);
        let planes = (&mut self.upper.planes[start..], &mut self.lower.planes[start..]);
        let measures = (vector.len() == self.dim).then(|| encode(vector, planes)).flatten();
        let (upper, whole) = measures.unwrap_or((Measures::UNKNOWN, Measures::UNKNOWN));
        self.upper.measures.push(upper);
        self.lower.measures.push(whole);
    }

    /// Appends a range of rows from other codes.
    pub fn extend(&mut self, other: &RowCodes, rows: Range<usize>) {
        let len = other.dim.div_ceil(2);
        self.upper.extend(&other.upper, rows.clone(), len);
        self.lower.extend(&other.lower, rows, len);
    }

    /// Calls `look` with each of `rows` that may be within a bound, which is a score as [`Metric::score`] computes it. `look`
    /// returns the updated bound. A row without a code is never excluded. Returns the total number of rows.
    pub fn sift(
        &self,
        asked: &CodedQuery,
        rows: impl Iterator<Item = u32>,
        bound: f32,
        mut look: impl FnMut(u32) -> f32,
    ) -> u64 {
        let (mut block, mut count, mut total) = ([0; BLOCK], 0, 0);
        let mut limit = asked.limit(bound);
        let mut look_at = |block: &mut [u32]| {
            total += block.len() as u64;
            let left = self.left(block, asked, &limit, false);
            let left = self.left(&mut block[..left], asked, &limit, true);
            for row in &block[..left] {
                let bound = look(*row);
                if bound < limit.given {
                    limit = asked.limit(bound);
                }
            }
        };
        // Internal iteration is faster than calling `next` for each row.
        rows.for_each(|row| {
            block[count] = row;
            count += 1;
            if count == BLOCK {
                look_at(&mut block);
                count = 0;
            }
        });
        look_at(&mut block[..count]);
        total
    }

    /// Moves the rows that the codes do not exclude to the front of the block, and returns their number. Unless `whole` is set,
    /// only the high nibbles are read.
    fn left(&self, block: &mut [u32], asked: &CodedQuery, limit: &Limit, whole: bool) -> usize {
        let mut products = [[0.0; 4]; BLOCK / 4];
        for (products, rows) in products.iter_mut().zip(block.chunks(4)) {
            let rows = std::array::from_fn(|at| rows[at.min(rows.len() - 1)]);
            let upper = self.upper.products(rows, asked);
            *products = if whole {
                let lower = self.lower.products(rows, asked);
                std::array::from_fn(|at| asked.by_whole(upper[at], lower[at]))
            } else {
                upper.map(|upper| asked.by_upper(upper))
            };
        }
        let halves = if whole { &self.lower } else { &self.upper };
        let mut left = 0;
        for (at, product) in (0..block.len()).zip(products.as_flattened()) {
            let row = block[at];
            block[left] = row;
            left += usize::from(!asked.is_beyond(*product, halves.measures(row), limit));
        }
        left
    }
}

/// Rounds a row into the planes of its high and low nibbles. Returns the measurements of the high nibbles and of the whole code,
/// or `None` if the row's squared length is out of range.
fn encode(vector: &[f32], planes: (&mut [u8], &mut [u8])) -> Option<(Measures, Measures)> {
    let square = distance::dot(vector, vector);
    // The largest absolute value is found by comparing bits, which puts NaN and infinity above all other numbers.
    let bits = vector.iter().map(|x| (x.to_bits() & i32::MAX as u32) as i32).fold(0, i32::max);
    let largest = f32::from_bits(bits as u32);
    if largest == 0.0 {
        let zero = Measures { scale: 0.0, length: 0.0, error: 0.0, inverse: f32::INFINITY };
        return Some((zero, zero));
    }
    if !SQUARES.contains(&square) {
        return None;
    }
    let (scale, inverse) = (largest / FARTHEST, FARTHEST / largest);
    let mut codes = vec![MIDDLE; 2 * planes.0.len()];
    let (mut lost, mut length, mut upper_lost, mut upper_length) = (0.0, 0.0, 0.0, 0.0);
    for (codes, numbers) in codes.chunks_mut(EXACT_NUMBERS).zip(vector.chunks(EXACT_NUMBERS)) {
        let codes = &mut codes[..numbers.len()];
        let (block_lost, block_length) = encode_block(numbers, scale, inverse, codes);
        (lost, length) = (lost + block_lost, length + block_length);
        let (block_lost, block_length) = halve(codes);
        (upper_lost, upper_length) = (upper_lost + block_lost, upper_length + block_length);
    }
    distance::split_halves(&codes, planes.0, planes.1);
    // Margins for the floating-point errors of each difference and of their sum.
    let rounding = 2e-5 * scale * (vector.len() as f32).sqrt();
    let error = (lost.sqrt() as f32 + rounding) * (1.0 + 3e-4);
    let long = |steps: f64, scale: f32| (steps.sqrt() * f64::from(scale)) as f32 * (1.0 + 1e-6);
    let whole = Measures { scale, length: long(length, scale), error, inverse: 1.0 / square.sqrt() };
    let upper_scale = scale * UPPER_STEP;
    let length = long(upper_length, upper_scale);
    // The error of the high nibbles is at most that of the code plus their distance from the code.
    let upper =
        Measures { scale: upper_scale, length, error: error + long(upper_lost, upper_scale), ..whole };
    Some((upper, whole))
}

/// Rounds a row to multiples of its own scale, and adds 128 to each code. Returns the scale and the approximate length of the
/// rounding error, or `None` if the row's squared length is out of range.
pub(crate) fn round_row(vector: &[f32], codes: &mut [u8]) -> Option<(f32, f32)> {
    let largest = vector.iter().fold(0.0f32, |largest, x| largest.max(x.abs()));
    if !SQUARES.contains(&distance::dot(vector, vector)) {
        return None;
    }
    let (scale, inverse) = (largest / FARTHEST, FARTHEST / largest);
    let blocks = vector.chunks(EXACT_NUMBERS).zip(codes.chunks_mut(EXACT_NUMBERS));
    let lost =
        blocks.map(|(numbers, codes)| encode_block(numbers, scale, inverse, &mut codes[..numbers.len()]).0);
    Some((scale, lost.sum::<f64>().sqrt() as f32))
}

/// Rounds some numbers, and returns the squared lengths of the rounding error and of the codes. The loop uses lanes and avoids
/// conversions, so that the compiler vectorises it.
fn encode_block(numbers: &[f32], scale: f32, inverse: f32, codes: &mut [u8]) -> (f64, f64) {
    let (mut lost, mut length) = ([0.0f32; LANES], [0.0f32; LANES]);
    let mut eight = |numbers: &[f32; LANES]| {
        let rounded = numbers.map(|x| distance::round_even(x * inverse));
        for at in 0..LANES {
            let rest = numbers[at] - scale * rounded[at];
            lost[at] += rest * rest;
            length[at] += rounded[at] * rounded[at];
        }
        rounded.map(|whole| distance::whole_byte(whole).wrapping_add(MIDDLE))
    };
    let (whole, rest) = numbers.as_chunks();
    let (whole_codes, rest_codes) = codes.as_chunks_mut();
    whole.iter().zip(whole_codes).for_each(|(numbers, codes)| *codes = eight(numbers));
    // Zeros add nothing.
    let mut last = [0.0; LANES];
    last[..rest.len()].copy_from_slice(rest);
    rest_codes.copy_from_slice(&eight(&last)[..rest.len()]);
    let sum = |lanes: [f32; LANES]| lanes.into_iter().map(f64::from).sum();
    (sum(lost), sum(length))
}

/// Returns the squared error from dropping the low nibbles and the squared length of the high nibbles, both in half steps.
fn halve(codes: &[u8]) -> (f64, f64) {
    let square = |steps: i16| i32::from(steps) * i32::from(steps);
    let (mut lost, mut length) = (0, 0);
    for code in codes {
        lost += square(2 * i16::from(code & 15) - 15);
        length += square(2 * i16::from(code & 0xf0) - UPPER_MIDDLE as i16);
    }
    (lost.into(), length.into())
}

/// A query that is compared with codes.
#[derive(Clone, Debug)]
pub struct CodedQuery {
    metric: Metric,
    /// The rounded query, padded with a zero to an even length.
    rounded: Vec<i8>,
    /// The sum of `rounded`.
    sum: i32,
    unit: f32,
    /// The lengths of the query and of its rounding error, both rounded up, and the inverse of the query's length.
    length: f32,
    rest: f32,
    inverse: f32,
    /// The maximum error of a sum in f32, relative to itself or, for an inner product, to the product of both lengths.
    relative: f32,
}

/// A bound of the score, prepared for comparison with codes.
#[derive(Clone, Copy, Debug)]
struct Limit {
    given: f32,
    /// For L2, the square root of the bound with a small margin.
    root: f32,
}

impl CodedQuery {
    /// Rounds a query. Returns `None` if the codes cannot bound its scores, because the metric does not follow from an inner
    /// product or the query's squared length is out of range.
    pub fn new(metric: Metric, query: &[f32]) -> Option<CodedQuery> {
        let square = distance::dot(query, query);
        let follows = matches!(metric, Metric::L2 | Metric::InnerProduct | Metric::Cosine);
        if !follows || !SQUARES.contains(&square) {
            return None;
        }
        let largest = query.iter().fold(0.0f32, |largest, x| largest.max(x.abs()));
        let (unit, inverse) = (largest / FARTHEST, FARTHEST / largest);
        let mut rounded: Vec<i8> = Vec::with_capacity(query.len() + 1);
        rounded.extend(query.iter().map(|x| distance::round_even(x * inverse) as i8));
        let (mut length, mut rest) = (0.0f64, 0.0f64);
        for (x, rounded) in query.iter().zip(&rounded) {
            length += f64::from(*x).powi(2);
            rest += (f64::from(*x) - f64::from(unit) * f64::from(*rounded)).powi(2);
        }
        rounded.resize(query.len().next_multiple_of(2), 0);
        Some(CodedQuery {
            metric,
            sum: rounded.iter().map(|x| i32::from(*x)).sum(),
            rounded,
            unit,
            length: length.sqrt() as f32 * (1.0 + f32::EPSILON),
            rest: rest.sqrt() as f32 * (1.0 + f32::EPSILON),
            inverse: (1.0 / length.sqrt()) as f32,
            // All kernels add in at least eight lanes, and each addition loses at most half an epsilon.
            relative: (query.len() as f32 / 16.0 + 16.0) * f32::EPSILON,
        })
    }

    /// Prepares a bound of the score. A bound of NaN excludes nothing.
    fn limit(&self, given: f32) -> Limit {
        // `max` would turn NaN into zero.
        let square = if given < 0.0 { 0.0 } else { given };
        Limit { given, root: (square / (1.0 - self.relative)).sqrt() * (1.0 + LOST) }
    }

    /// The product of a code's high nibbles and the rounded query, in steps of both.
    fn by_upper(&self, product: i32) -> f32 {
        // With many dimensions both terms are large, so they are subtracted before the result is doubled.
        (2 * (16 * product - UPPER_MIDDLE / 2 * self.sum) - self.sum) as f32
    }

    /// The product of a code and the rounded query, in steps of both, from the products of the high and the low nibbles.
    fn by_whole(&self, upper: i32, lower: i32) -> f32 {
        (16 * upper + lower - i32::from(MIDDLE) * self.sum) as f32
    }

    /// Whether a row's score is certainly above the limit, given the product of its code and the rounded query. A NaN gives
    /// false.
    #[inline(always)]
    fn is_beyond(&self, product: f32, row: &Measures, limit: &Limit) -> bool {
        let product = row.scale * self.unit * product;
        if self.metric == Metric::L2 {
            // `coded` is a lower bound of the squared distance to the code. The row is within `error` of its code.
            let squares = row.length * row.length + self.length * self.length;
            let coded = squares * (1.0 - LOST) - 2.0 * (product + row.length * self.rest);
            let needed = limit.root + row.error;
            return coded > needed * needed;
        }
        let lost = (self.relative + LOST) * (row.length + row.error) * self.length;
        let most = product + row.length * self.rest + row.error * self.length + lost;
        match self.metric {
            Metric::InnerProduct => -most - f32::MIN_POSITIVE > limit.given,
            _ => 1.0 - most * self.inverse * row.inverse - (6.0 * self.relative + LOST) > limit.given,
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use proptest::prelude::*;

    const METRICS: [Metric; 3] = [Metric::L2, Metric::InnerProduct, Metric::Cosine];

    fn coded(dim: usize, rows: &[Vec<f32>]) -> RowCodes {
        let mut codes = RowCodes::new(dim);
        rows.iter().for_each(|row| codes.push(row));
        codes
    }

    /// Rows that high nibbles do not rule out, or whole codes.
    fn left(codes: &RowCodes, rows: &[u32], asked: &CodedQuery, limit: f32, whole: bool) -> Vec<u32> {
        let limit = asked.limit(limit);
        let block = |rows: &[u32]| {
            let mut rows = rows.to_vec();
            let left = codes.left(&mut rows, asked, &limit, whole);
            rows[..left].to_vec()
        };
        rows.chunks(BLOCK).flat_map(block).collect()
    }

    fn numbers() -> impl Strategy<Value = f32> {
        prop_oneof![
            8 => -1.0f32..1.0,
            1 => Just(0.0),
            1 => prop_oneof![Just(1e-12f32), Just(-3e9), Just(1e-25), Just(f32::MAX), Just(f32::NAN), Just(f32::INFINITY)],
        ]
    }

    proptest! {
        #[test]
        fn no_row_is_ruled_out_that_is_no_farther(
            rows in (1usize..70).prop_flat_map(|dim| {
                proptest::collection::vec(proptest::collection::vec(numbers(), dim), 2..12)
            }),
            shift in prop_oneof![3 => Just(0.0f32), 1 => -100.0f32..100.0],
        ) {
            let dim = rows[0].len();
            let rows: Vec<Vec<f32>> = rows.iter().map(|row| row.iter().map(|x| x + shift).collect()).collect();
            let codes = coded(dim, &rows[1..]);
            let all: Vec<u32> = (0..codes.len() as u32).collect();
            for metric in METRICS {
                let Some(asked) = CodedQuery::new(metric, &rows[0]) else { continue };
                let scores: Vec<f32> = rows[1..].iter().map(|row| metric.score(&rows[0], row)).collect();
                for limit in scores.iter().flat_map(|score| [score.next_up(), *score]).chain([f32::INFINITY, f32::NAN]) {
                    for whole in [false, true] {
                        let left = left(&codes, &all, &asked, limit, whole);
                        for (score, row) in scores.iter().zip(&all) {
                            prop_assert!(left.contains(row) || *score > limit, "{metric} {whole}: {score} against {limit}");
                        }
                    }
                }
            }
        }
    }

    /// Rows at random around some centres, as embeddings lie.
    fn clustered(rows: usize, dim: usize) -> Vec<Vec<f32>> {
        let mut state = 7u64;
        let mut next = || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 40) as f32 / (1u64 << 24) as f32 - 0.5
        };
        let centres: Vec<Vec<f32>> = (0..20).map(|_| (0..dim).map(|_| next()).collect()).collect();
        (0..rows).map(|row| centres[row % 20].iter().map(|x| x + 0.5 * next()).collect()).collect()
    }

    #[test]
    fn most_rows_that_are_farther_are_ruled_out() {
        let rows = clustered(2_000, 96);
        let codes = coded(96, &rows);
        for metric in METRICS {
            let asked = CodedQuery::new(metric, &rows[5]).unwrap();
            let scores: Vec<f32> = rows.iter().map(|row| metric.score(&rows[5], row)).collect();
            let mut sorted = scores.clone();
            sorted.sort_by(f32::total_cmp);
            let all: Vec<u32> = (0..2_000).collect();
            let [upper, whole] =
                [false, true].map(|whole| left(&codes, &all, &asked, sorted[10], whole).len());
            assert!((11..=100).contains(&whole), "{metric}: {whole}");
            assert!((whole..500).contains(&upper), "{metric}: {upper}");
        }
    }

    #[test]
    fn the_nearest_rows_are_looked_at_and_few_others() {
        let rows = clustered(2_001, 96);
        let codes = coded(96, &rows);
        for metric in METRICS {
            let asked = CodedQuery::new(metric, &rows[7]).unwrap();
            for k in [1, 10, 3_000] {
                let (mut top, mut looked) = (crate::TopK::new(k), 0);
                let sifted = codes.sift(&asked, 0..2_001, f32::INFINITY, |row| {
                    looked += 1;
                    top.push(metric.score(&rows[7], &rows[row as usize]), row);
                    top.bound().unwrap_or(f32::INFINITY)
                });
                let mut all = crate::TopK::new(k);
                rows.iter().zip(0..).for_each(|(row, at)| {
                    all.push(metric.score(&rows[7], row), at);
                });
                assert_eq!(top.into_neighbors(), all.into_neighbors(), "{metric} {k}");
                assert_eq!(sifted, 2_001);
                assert!(looked < 400 || k > 10, "{metric} {k}: {looked}");
            }
        }
    }

    #[test]
    fn rows_are_added_and_taken_over() {
        let rows = clustered(50, 33);
        let mut codes = coded(33, &rows[..20]);
        let rest = coded(33, &rows);
        codes.extend(&rest, 20..50);
        assert_eq!((codes.len(), &codes.upper.planes), (50, &rest.upper.planes));
        assert_eq!(codes.lower.planes, rest.lower.planes);
        // A row with the wrong dimensions, and rows that do not exist.
        codes.push(&[1.0]);
        let asked = CodedQuery::new(Metric::L2, &rows[0]).unwrap();
        for whole in [false, true] {
            assert_eq!(left(&codes, &[50, 51, 1, 0, u32::MAX], &asked, 0.0, whole), [50, 51, 0, u32::MAX]);
        }
        assert!(CodedQuery::new(Metric::L1, &rows[0]).is_none());
        assert!(CodedQuery::new(Metric::L2, &[0.0; 33]).is_none());
    }
}
