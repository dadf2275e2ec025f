//! The distance kernels. The best implementation for the CPU is chosen once, at first use.
//!
//! Both slices of a pair should have the same length. The excess of a longer one is ignored.

mod portable;
pub(crate) mod tile;

#[cfg(target_arch = "aarch64")]
mod neon;
#[cfg(target_arch = "x86_64")]
mod x86;

use std::sync::OnceLock;
use tile::{ColumnTerms, TileRows, TileScores};

pub(crate) use portable::widen;

type F32Kernel = unsafe fn(&[f32], &[f32]) -> f32;
type IntegerKernel = unsafe fn(&[u8], &[i8]) -> i32;
/// A kernel for one query and four vectors of the same length.
type FourKernel = unsafe fn([&[u8]; 4], &[i8]) -> [i32; 4];
type ShortKernel = unsafe fn([&[u8]; 4], &[u8]) -> [i16; 4];
type CosineKernel = unsafe fn(&[f32], &[f32]) -> (f32, f32, f32);
/// A kernel for rows of f16, given as their bits.
type F16Kernel = unsafe fn(&[f32], &[u16]) -> f32;
type F16CosineKernel = unsafe fn(&[f32], &[u16]) -> (f32, f32, f32);

/// One implementation of every kernel. They are `unsafe fn` because each may need CPU features. A value of
/// this type is only used after those features have been detected.
struct Kernels {
    name: &'static str,
    l2_squared: F32Kernel,
    dot: F32Kernel,
    l1: F32Kernel,
    dot_and_norms: CosineKernel,
    l2_squared_f16: F16Kernel,
    dot_f16: F16Kernel,
    l1_f16: F16Kernel,
    dot_and_norms_f16: F16CosineKernel,
    hamming: unsafe fn(&[u8], &[u8]) -> u32,
    common_bits: unsafe fn(&[u8], &[u8]) -> (u32, u32),
    dot_u8_i8: IntegerKernel,
    dot4_u8_i8: FourKernel,
    dot_u1_i8: IntegerKernel,
    dot_u2_i8: IntegerKernel,
    dot_u4_i8: IntegerKernel,
    dot4_u4_i8: FourKernel,
    dot4_nibbles_i8: FourKernel,
    l1_u8: unsafe fn(&[u8], &[u8]) -> i32,
    score_tile: unsafe fn(&TileRows<'_>, &[u8], &ColumnTerms, &mut TileScores) -> u64,
    dot4_short: ShortKernel,
    insert_sorted: unsafe fn(&mut [u64], u64) -> usize,
}

const PORTABLE: Kernels = Kernels {
    name: "portable",
    l2_squared: portable::l2_squared,
    dot: portable::dot,
    l1: portable::l1,
    dot_and_norms: portable::dot_and_norms,
    l2_squared_f16: portable::l2_squared_f16,
    dot_f16: portable::dot_f16,
    l1_f16: portable::l1_f16,
    dot_and_norms_f16: portable::dot_and_norms_f16,
    hamming: portable::hamming,
    common_bits: portable::common_bits,
    dot_u8_i8: portable::dot_u8_i8,
    dot4_u8_i8: portable::dot4_u8_i8,
    dot_u1_i8: portable::dot_packed::<1>,
    dot_u2_i8: portable::dot_packed::<2>,
    dot_u4_i8: portable::dot_packed::<4>,
    dot4_u4_i8: portable::dot4_u4_i8,
    dot4_nibbles_i8: portable::dot4_nibbles_i8,
    l1_u8: portable::l1_u8,
    score_tile: tile::score_tile,
    dot4_short: tile::dot4_short,
    insert_sorted: portable::insert_sorted,
};

fn kernels() -> &'static Kernels {
    static CHOSEN: OnceLock<&'static Kernels> = OnceLock::new();
    CHOSEN.get_or_init(|| available().last().copied().unwrap_or(&PORTABLE))
}

/// Returns the implementations that this CPU can run, the best last.
fn available() -> Vec<&'static Kernels> {
    #[cfg(target_arch = "x86_64")]
    return [&PORTABLE].into_iter().chain(x86::available()).collect();
    #[cfg(target_arch = "aarch64")]
    return [&PORTABLE].into_iter().chain(neon::available()).collect();
    #[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
    return vec![&PORTABLE];
}

/// The kernels in use, for logs: "avx512vnni, vpopcntdq", "avx512vnni", "avx512", "avx2", "neon" or "portable".
pub fn kernel_name() -> &'static str {
    kernels().name
}

fn same_length<'a, 'b, A, B>(a: &'a [A], b: &'b [B]) -> (&'a [A], &'b [B]) {
    let len = a.len().min(b.len());
    (&a[..len], &b[..len])
}

/// The sum of squared differences.
#[inline]
pub fn l2_squared(a: &[f32], b: &[f32]) -> f32 {
    let (a, b) = same_length(a, b);
    // SAFETY: `kernels` only holds kernels whose CPU features were detected; the lengths are equal.
    unsafe { (kernels().l2_squared)(a, b) }
}

/// The inner product.
#[inline]
pub fn dot(a: &[f32], b: &[f32]) -> f32 {
    let (a, b) = same_length(a, b);
    // SAFETY: as in `l2_squared`.
    unsafe { (kernels().dot)(a, b) }
}

/// The sum of absolute differences.
#[inline]
pub fn l1(a: &[f32], b: &[f32]) -> f32 {
    let (a, b) = same_length(a, b);
    // SAFETY: as in `l2_squared`.
    unsafe { (kernels().l1)(a, b) }
}

/// Computes `(a·b, a·a, b·b)` in one pass, for a cosine.
#[inline]
pub fn dot_and_norms(a: &[f32], b: &[f32]) -> (f32, f32, f32) {
    let (a, b) = same_length(a, b);
    // SAFETY: as in `l2_squared`.
    unsafe { (kernels().dot_and_norms)(a, b) }
}

/// [`l2_squared`] of a vector of f16, given as their bits.
#[inline]
pub fn l2_squared_f16(a: &[f32], b: &[u16]) -> f32 {
    let (a, b) = same_length(a, b);
    // SAFETY: as in `l2_squared`.
    unsafe { (kernels().l2_squared_f16)(a, b) }
}

/// [`dot`] of a vector of f16, given as their bits.
#[inline]
pub fn dot_f16(a: &[f32], b: &[u16]) -> f32 {
    let (a, b) = same_length(a, b);
    // SAFETY: as in `l2_squared`.
    unsafe { (kernels().dot_f16)(a, b) }
}

/// [`l1`] of a vector of f16, given as their bits.
#[inline]
pub fn l1_f16(a: &[f32], b: &[u16]) -> f32 {
    let (a, b) = same_length(a, b);
    // SAFETY: as in `l2_squared`.
    unsafe { (kernels().l1_f16)(a, b) }
}

/// [`dot_and_norms`] of a vector of f16, given as their bits.
#[inline]
pub fn dot_and_norms_f16(a: &[f32], b: &[u16]) -> (f32, f32, f32) {
    let (a, b) = same_length(a, b);
    // SAFETY: as in `l2_squared`.
    unsafe { (kernels().dot_and_norms_f16)(a, b) }
}

/// How many bits differ.
#[inline]
pub fn hamming(a: &[u8], b: &[u8]) -> u32 {
    let (a, b) = same_length(a, b);
    // SAFETY: as in `l2_squared`.
    unsafe { (kernels().hamming)(a, b) }
}

/// Counts the bits that are set in both vectors and those set in at least one, for a Jaccard distance.
#[inline]
pub fn common_bits(a: &[u8], b: &[u8]) -> (u32, u32) {
    let (a, b) = same_length(a, b);
    // SAFETY: as in `l2_squared`.
    unsafe { (kernels().common_bits)(a, b) }
}

/// The cosine of the angle between two vectors; NaN when either is zero.
pub fn cosine(a: &[f32], b: &[f32]) -> f32 {
    let (dot, norm_a, norm_b) = dot_and_norms(a, b);
    (f64::from(dot) / (f64::from(norm_a) * f64::from(norm_b)).sqrt()).clamp(-1.0, 1.0) as f32
}

/// The Euclidean norm.
pub fn norm(a: &[f32]) -> f32 {
    f64::from(dot(a, a)).sqrt() as f32
}

/// The inner product of a quantised vector and a quantised query.
#[inline]
pub fn dot_u8_i8(codes: &[u8], query: &[i8]) -> i32 {
    let (codes, query) = same_length(codes, query);
    // SAFETY: as in `l2_squared`.
    unsafe { (kernels().dot_u8_i8)(codes, query) }
}

/// [`dot_u8_i8`] of four vectors and one query, which is faster than four separate calls. All slices are cut to the length of the
/// shortest.
#[inline]
pub fn dot4_u8_i8(codes: [&[u8]; 4], query: &[i8]) -> [i32; 4] {
    let len = codes.iter().fold(query.len(), |len, codes| len.min(codes.len()));
    // SAFETY: as in `l2_squared`.
    unsafe { (kernels().dot4_u8_i8)(codes.map(|codes| &codes[..len]), &query[..len]) }
}

/// Cuts a plane and a query to the same number of values. Each byte of the plane holds `in_byte` values.
fn same_values<'a, 'b>(plane: &'a [u8], query: &'b [i8], in_byte: usize) -> (&'a [u8], &'b [i8]) {
    let len = plane.len().min(query.len() / in_byte);
    (&plane[..len], &query[..len * in_byte])
}

/// The inner product of a plane of one-bit numbers and a quantised query. In a plane of `n` bytes, bit `i` of byte `j` is
/// dimension `i * n + j`. A shifted and masked register of the plane therefore lines up with a contiguous part of the query.
#[inline]
pub fn dot_u1_i8(plane: &[u8], query: &[i8]) -> i32 {
    let (plane, query) = same_values(plane, query, 8);
    // SAFETY: as in `l2_squared`; the query has eight values for each byte.
    unsafe { (kernels().dot_u1_i8)(plane, query) }
}

/// As [`dot_u1_i8`], for two-bit numbers. In a plane of `n` bytes, the `i`th lowest number of byte `j` is dimension `i * n + j`.
#[inline]
pub fn dot_u2_i8(plane: &[u8], query: &[i8]) -> i32 {
    let (plane, query) = same_values(plane, query, 4);
    // SAFETY: as in `l2_squared`; the query has four values for each byte.
    unsafe { (kernels().dot_u2_i8)(plane, query) }
}

/// As [`dot_u1_i8`], for four-bit numbers. In a plane of `n` bytes, the low nibble of byte `j` is dimension `j`, and its high
/// nibble is dimension `n + j`.
#[inline]
pub fn dot_u4_i8(plane: &[u8], query: &[i8]) -> i32 {
    let (plane, query) = same_values(plane, query, 2);
    // SAFETY: as in `l2_squared`; the query has two values for each byte.
    unsafe { (kernels().dot_u4_i8)(plane, query) }
}

/// [`dot_u4_i8`] of four planes and one query. All slices are cut to the length of the shortest.
#[inline]
pub fn dot4_u4_i8(planes: [&[u8]; 4], query: &[i8]) -> [i32; 4] {
    let len = planes.iter().fold(query.len() / 2, |len, plane| len.min(plane.len()));
    // SAFETY: as in `l2_squared`; the query has two values for each byte.
    unsafe { (kernels().dot4_u4_i8)(planes.map(|plane| &plane[..len]), &query[..2 * len]) }
}

/// The inner products of one query with four byte vectors that are stored as two planes in the layout of [`dot_u4_i8`], first the
/// high nibbles and then the low nibbles. All slices are cut to the length of the shortest, which must be even.
#[inline]
pub fn dot4_nibbles_i8(codes: [&[u8]; 4], query: &[i8]) -> [i32; 4] {
    let len = codes.iter().fold(query.len(), |len, codes| len.min(codes.len())) / 2 * 2;
    // SAFETY: as in `l2_squared`; all lengths are equal and even.
    unsafe { (kernels().dot4_nibbles_i8)(codes.map(|codes| &codes[..len]), &query[..len]) }
}

/// Splits a vector of bytes into the planes of its high and low nibbles. Each is half as long, in the layout of [`dot_u4_i8`].
pub(crate) fn split_halves(bytes: &[u8], upper: &mut [u8], lower: &mut [u8]) {
    let (first, second) = bytes.split_at(bytes.len() / 2);
    for (((upper, lower), a), b) in upper.iter_mut().zip(lower).zip(first).zip(second) {
        *upper = a >> 4 | b & 0xf0;
        *lower = a & 0x0f | b << 4;
    }
}

/// The sum of absolute differences of two quantised vectors.
#[inline]
pub fn l1_u8(a: &[u8], b: &[u8]) -> i32 {
    let (a, b) = same_length(a, b);
    // SAFETY: as in `l2_squared`.
    unsafe { (kernels().l1_u8)(a, b) }
}

/// Scores the rows of a tile against the columns of a panel. Returns one bit for each score, which is set if it is below its
/// limit.
#[inline]
pub(crate) fn score_tile(
    rows: &TileRows<'_>,
    panel: &[u8],
    terms: &ColumnTerms,
    scores: &mut TileScores,
) -> u64 {
    // SAFETY: the CPU features were detected, and the kernel checks the lengths.
    unsafe { (kernels().score_tile)(rows, panel, terms, scores) }
}

/// The wrapped products of four [short codes](tile) with another one, from which the bias is removed. The length is a multiple of
/// 32.
#[inline]
pub(crate) fn dot4_short(codes: [&[u8]; 4], other: &[u8]) -> [i16; 4] {
    // SAFETY: as in `score_tile`.
    unsafe { (kernels().dot4_short)(codes, other) }
}

/// Inserts a number among ascending ones, and drops the greatest of all. Returns how many are smaller than the new one.
#[inline]
pub(crate) fn insert_sorted(sorted: &mut [u64], number: u64) -> usize {
    // SAFETY: the CPU features were detected.
    unsafe { (kernels().insert_sorted)(sorted, number) }
}

/// Rounds to the nearest whole number, with ties to even. It is valid up to four million, beyond which the sum leaves the range
/// that `WHOLE` relies on. The standard library's function compiles to a call without SSE 4.1, which not every x86 CPU has.
#[inline(always)]
pub(crate) fn round_even(value: f32) -> f32 {
    (value + WHOLE) - WHOLE
}

/// Returns the lowest byte of a whole number from -128 to 255, without the range checks of a cast.
#[inline(always)]
pub(crate) fn whole_byte(whole: f32) -> u8 {
    (whole + WHOLE).to_bits() as u8
}

/// 1.5 * 2^23. A number that is added to it loses its fraction, and ends up in the lowest bits of the sum.
const WHOLE: f32 = 12_582_912.0;

/// Prefetches the first 2 KiB of `data` into the L2 cache, which allows more outstanding requests than the L1 cache.
#[inline(always)]
pub(crate) fn prefetch<T>(data: &[T]) {
    prefetch_at(data, 0, data.len());
}

/// As [`prefetch`], for `len` items from `start` on. They need not exist, which spares a traversal the bounds checks.
#[inline(always)]
pub(crate) fn prefetch_at<T>(data: &[T], start: usize, len: usize) {
    #[cfg(target_arch = "x86_64")]
    {
        use std::arch::x86_64::{_MM_HINT_T1, _mm_prefetch};
        let mut line = data.as_ptr().wrapping_add(start).cast::<i8>();
        let lines = (len * size_of::<T>()).div_ceil(64).min(32);
        // A chain of tests is cheaper for a few lines than the unrolled loop with a remainder that the compiler would make.
        for number in 0..8 {
            if number == lines {
                return;
            }
            // SAFETY: a prefetch reads nothing that the program sees, whatever the address.
            unsafe { _mm_prefetch(line, _MM_HINT_T1) };
            line = line.wrapping_add(64);
        }
        for number in 0..lines - 8 {
            // SAFETY: as above.
            unsafe { _mm_prefetch(line.wrapping_add(64 * number), _MM_HINT_T1) };
        }
    }
    #[cfg(not(target_arch = "x86_64"))]
    let _ = (data, start, len);
}

#[cfg(test)]
mod tests;
