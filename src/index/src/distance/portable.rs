//! Kernels in plain Rust. They serve CPUs without SIMD kernels, and are the reference in the tests of those.

/// Independent sums, so that the compiler may use whatever vector registers the target has.
const LANES: usize = 16;

/// Converts an f16, given as its bits, to f32.
#[inline(always)]
pub(crate) fn widen(half: u16) -> f32 {
    half::f16::from_bits(half).to_f32_const()
}

#[inline(always)]
fn fold<T: Copy>(a: &[f32], b: &[T], to_f32: impl Fn(T) -> f32, term: impl Fn(f32, f32) -> f32) -> f32 {
    let mut sums = [0.0f32; LANES];
    let ((blocks_a, rest_a), (blocks_b, rest_b)) = (a.as_chunks::<LANES>(), b.as_chunks::<LANES>());
    let rest: f32 = rest_a.iter().zip(rest_b).map(|(x, y)| term(*x, to_f32(*y))).sum();
    for (block_a, block_b) in blocks_a.iter().zip(blocks_b) {
        for lane in 0..LANES {
            sums[lane] += term(block_a[lane], to_f32(block_b[lane]));
        }
    }
    rest + sums.iter().sum::<f32>()
}

pub(crate) fn l2_squared(a: &[f32], b: &[f32]) -> f32 {
    fold(a, b, f32::from, |x, y| (x - y) * (x - y))
}

pub(crate) fn dot(a: &[f32], b: &[f32]) -> f32 {
    fold(a, b, f32::from, |x, y| x * y)
}

pub(crate) fn l1(a: &[f32], b: &[f32]) -> f32 {
    fold(a, b, f32::from, |x, y| (x - y).abs())
}

pub(crate) fn dot_and_norms(a: &[f32], b: &[f32]) -> (f32, f32, f32) {
    (dot(a, b), dot(a, a), dot(b, b))
}

pub(crate) fn l2_squared_f16(a: &[f32], b: &[u16]) -> f32 {
    fold(a, b, widen, |x, y| (x - y) * (x - y))
}

pub(crate) fn dot_f16(a: &[f32], b: &[u16]) -> f32 {
    fold(a, b, widen, |x, y| x * y)
}

pub(crate) fn l1_f16(a: &[f32], b: &[u16]) -> f32 {
    fold(a, b, widen, |x, y| (x - y).abs())
}

pub(crate) fn dot_and_norms_f16(a: &[f32], b: &[u16]) -> (f32, f32, f32) {
    (dot_f16(a, b), dot(a, a), fold(a, b, widen, |_, y| y * y))
}

/// Calls `count` with each pair of 64-bit words, and then with each pair of remaining bytes.
#[inline(always)]
fn fold_words(a: &[u8], b: &[u8], mut count: impl FnMut(u64, u64)) {
    let ((words_a, rest_a), (words_b, rest_b)) = (a.as_chunks::<8>(), b.as_chunks::<8>());
    for (x, y) in words_a.iter().zip(words_b) {
        count(u64::from_le_bytes(*x), u64::from_le_bytes(*y));
    }
    for (x, y) in rest_a.iter().zip(rest_b) {
        count((*x).into(), (*y).into());
    }
}

#[inline(always)]
pub(crate) fn hamming(a: &[u8], b: &[u8]) -> u32 {
    let mut differ = 0;
    fold_words(a, b, |x, y| differ += (x ^ y).count_ones());
    differ
}

#[inline(always)]
pub(crate) fn common_bits(a: &[u8], b: &[u8]) -> (u32, u32) {
    let (mut both, mut either) = (0, 0);
    fold_words(a, b, |x, y| {
        both += (x & y).count_ones();
        either += (x | y).count_ones();
    });
    (both, either)
}

pub(crate) fn dot_u8_i8(a: &[u8], b: &[i8]) -> i32 {
    a.iter().zip(b).map(|(x, y)| i32::from(*x) * i32::from(*y)).sum()
}

pub(crate) fn dot4_u8_i8(codes: [&[u8]; 4], query: &[i8]) -> [i32; 4] {
    codes.map(|codes| dot_u8_i8(codes, query))
}

pub(crate) fn l1_u8(a: &[u8], b: &[u8]) -> i32 {
    a.iter().zip(b).map(|(x, y)| i32::from(x.abs_diff(*y))).sum()
}

/// Numbers of `WIDTH` bits, `8 / WIDTH` to a byte: the `i`th lowest of byte `j` belongs to `query[i * plane.len() + j]`.
pub(crate) fn dot_packed<const WIDTH: i32>(plane: &[u8], query: &[i8]) -> i32 {
    dot_packed_from::<WIDTH>(plane, query, 0)
}

pub(crate) fn dot4_u4_i8(planes: [&[u8]; 4], query: &[i8]) -> [i32; 4] {
    planes.map(|plane| dot_packed::<4>(plane, query))
}

/// Computes the products of whole codes by applying the kernel `four` to their planes of high and low nibbles.
#[inline(always)]
pub(crate) fn of_halves(
    codes: [&[u8]; 4],
    query: &[i8],
    four: impl Fn([&[u8]; 4], &[i8]) -> [i32; 4],
) -> [i32; 4] {
    let halves = codes.map(|codes| codes.split_at(codes.len() / 2));
    let (upper, lower) =
        (four(halves.map(|(upper, _)| upper), query), four(halves.map(|(_, lower)| lower), query));
    std::array::from_fn(|at| 16 * upper[at] + lower[at])
}

pub(crate) fn dot4_nibbles_i8(codes: [&[u8]; 4], query: &[i8]) -> [i32; 4] {
    of_halves(codes, query, dot4_u4_i8)
}

/// [`dot_packed`] of the bytes from `start` on, for the tail that a SIMD kernel leaves.
#[inline]
pub(crate) fn dot_packed_from<const WIDTH: i32>(plane: &[u8], query: &[i8], start: usize) -> i32 {
    if start == plane.len() {
        return 0;
    }
    let stretches = query.chunks_exact(plane.len().max(1));
    let stretch = |(at, stretch): (usize, &[i8])| -> i32 {
        let value = |byte: u8| i32::from(byte >> (at as i32 * WIDTH)) & ((1 << WIDTH) - 1);
        plane[start..].iter().zip(&stretch[start..]).map(|(byte, y)| value(*byte) * i32::from(*y)).sum()
    };
    stretches.enumerate().map(stretch).sum()
}

pub(super) fn insert_sorted(sorted: &mut [u64], number: u64) -> usize {
    let place = sorted.partition_point(|other| *other < number);
    if place < sorted.len() {
        sorted.copy_within(place..sorted.len() - 1, place + 1);
        sorted[place] = number;
    }
    place
}
