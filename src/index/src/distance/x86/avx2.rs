//! Kernels for AVX2 with FMA and F16C, and some for POPCNT.

use super::super::portable::widen;
use super::*;

const LANES: usize = 8;

#[target_feature(enable = "avx2,fma")]
fn sum_f32(v: __m256) -> f32 {
    let half = _mm_add_ps(_mm256_castps256_ps128(v), _mm256_extractf128_ps::<1>(v));
    let pair = _mm_add_ps(half, _mm_movehl_ps(half, half));
    _mm_cvtss_f32(_mm_add_ss(pair, _mm_shuffle_ps::<1>(pair, pair)))
}

#[target_feature(enable = "avx2,fma")]
fn sum_i32(v: __m256i) -> i32 {
    let half = _mm_add_epi32(_mm256_castsi256_si128(v), _mm256_extracti128_si256::<1>(v));
    let pair = _mm_add_epi32(half, _mm_shuffle_epi32::<0b01_00_11_10>(half));
    _mm_cvtsi128_si32(_mm_add_epi32(pair, _mm_shuffle_epi32::<0b10_11_00_01>(pair)))
}

/// # Safety
/// `from` must point to eight readable numbers. No alignment is needed.
#[target_feature(enable = "avx2,fma,f16c")]
unsafe fn load(from: *const f32) -> __m256 {
    // SAFETY: the caller guarantees that eight numbers are readable.
    unsafe { _mm256_loadu_ps(from) }
}

/// # Safety
/// As for `load`.
#[target_feature(enable = "avx2,fma,f16c")]
unsafe fn load_f16(from: *const u16) -> __m256 {
    // SAFETY: the caller guarantees that eight numbers are readable.
    _mm256_cvtph_ps(unsafe { _mm_loadu_si128(from.cast()) })
}

/// Sums `step` over whole registers in four independent chains, then `rest` over the tail.
macro_rules! kernel {
    ($name:ident, $number:ty, $load:ident, $widen:path, |$acc:ident, $x:ident, $y:ident| $step:expr, |$p:ident, $q:ident| $rest:expr) => {
        #[target_feature(enable = "avx2,fma,f16c")]
        pub(super) fn $name(a: &[f32], b: &[$number]) -> f32 {
            let len = a.len().min(b.len());
            let mut sums = [_mm256_setzero_ps(); 4];
            let whole = len - len % LANES;
            let step = |$acc, at: usize| {
                // SAFETY: at + LANES <= whole <= both lengths.
                let ($x, $y) = unsafe { (load(a.as_ptr().add(at)), $load(b.as_ptr().add(at))) };
                $step
            };
            // The sums stay in registers only if their indexes are constants.
            let rounds = len - len % (4 * LANES);
            for at in (0..rounds).step_by(4 * LANES) {
                for (chain, sum) in sums.iter_mut().enumerate() {
                    *sum = step(*sum, at + chain * LANES);
                }
            }
            for (chain, sum) in sums.iter_mut().enumerate() {
                if rounds + chain * LANES < whole {
                    *sum = step(*sum, rounds + chain * LANES);
                }
            }
            let sum = _mm256_add_ps(_mm256_add_ps(sums[0], sums[1]), _mm256_add_ps(sums[2], sums[3]));
            let rest = |($p, $q): (&f32, &$number)| {
                let ($p, $q) = (*$p, $widen(*$q));
                $rest
            };
            let tail: f32 = a[whole..len].iter().zip(&b[whole..len]).map(rest).sum();
            sum_f32(sum) + tail
        }
    };
}

/// Defines a kernel twice: for rows of f32 and for rows of f16.
macro_rules! kernels {
    ($name:ident, $f16:ident, |$acc:ident, $x:ident, $y:ident| $step:expr, |$p:ident, $q:ident| $rest:expr) => {
        kernel!($name, f32, load, f32::from, |$acc, $x, $y| $step, |$p, $q| $rest);
        kernel!($f16, u16, load_f16, widen, |$acc, $x, $y| $step, |$p, $q| $rest);
    };
}

kernels!(
    l2_squared,
    l2_squared_f16,
    |acc, x, y| {
        let difference = _mm256_sub_ps(x, y);
        _mm256_fmadd_ps(difference, difference, acc)
    },
    |p, q| (p - q) * (p - q)
);
kernels!(dot, dot_f16, |acc, x, y| _mm256_fmadd_ps(x, y, acc), |p, q| p * q);
kernels!(
    l1,
    l1_f16,
    |acc, x, y| _mm256_add_ps(acc, _mm256_andnot_ps(_mm256_set1_ps(-0.0), _mm256_sub_ps(x, y))),
    |p, q| (p - q).abs()
);

macro_rules! cosine_kernel {
    ($name:ident, $number:ty, $load:ident, $widen:path) => {
        #[target_feature(enable = "avx2,fma,f16c")]
        pub(super) fn $name(a: &[f32], b: &[$number]) -> (f32, f32, f32) {
            let len = a.len().min(b.len());
            let whole = len - len % LANES;
            let [mut ab, mut aa, mut bb] = [_mm256_setzero_ps(); 3];
            for at in (0..whole).step_by(LANES) {
                // SAFETY: at + LANES <= whole <= both lengths.
                let (x, y) = unsafe { (load(a.as_ptr().add(at)), $load(b.as_ptr().add(at))) };
                ab = _mm256_fmadd_ps(x, y, ab);
                aa = _mm256_fmadd_ps(x, x, aa);
                bb = _mm256_fmadd_ps(y, y, bb);
            }
            let mut sums = (sum_f32(ab), sum_f32(aa), sum_f32(bb));
            for (x, y) in a[whole..len].iter().zip(&b[whole..len]) {
                let (x, y) = (*x, $widen(*y));
                sums = (sums.0 + x * y, sums.1 + x * x, sums.2 + y * y);
            }
            sums
        }
    };
}

cosine_kernel!(dot_and_norms, f32, load, f32::from);
cosine_kernel!(dot_and_norms_f16, u16, load_f16, widen);

#[target_feature(enable = "popcnt")]
pub(super) fn hamming(a: &[u8], b: &[u8]) -> u32 {
    // The portable code is inlined here, where it compiles to the POPCNT instruction.
    super::super::portable::hamming(a, b)
}

#[target_feature(enable = "popcnt")]
pub(super) fn common_bits(a: &[u8], b: &[u8]) -> (u32, u32) {
    super::super::portable::common_bits(a, b)
}

#[target_feature(enable = "avx2,fma")]
pub(super) fn dot_u8_i8(a: &[u8], b: &[i8]) -> i32 {
    const STEP: usize = 16;
    let len = a.len().min(b.len());
    let whole = len - len % STEP;
    let mut sum = _mm256_setzero_si256();
    for at in (0..whole).step_by(STEP) {
        // SAFETY: at + STEP <= whole <= both lengths; the loads need no alignment.
        let (x, y) = unsafe {
            (_mm_loadu_si128(a.as_ptr().add(at).cast()), _mm_loadu_si128(b.as_ptr().add(at).cast()))
        };
        // Widened first: the one-instruction form adds pairs in 16 bits and would saturate.
        let products = _mm256_madd_epi16(_mm256_cvtepu8_epi16(x), _mm256_cvtepi8_epi16(y));
        sum = _mm256_add_epi32(sum, products);
    }
    sum_i32(sum) + super::super::portable::dot_u8_i8(&a[whole..len], &b[whole..len])
}

/// The sums of four registers.
#[target_feature(enable = "avx2,fma")]
pub(super) fn sums_i32(v: [__m256i; 4]) -> [i32; 4] {
    let pairs = _mm256_hadd_epi32(_mm256_hadd_epi32(v[0], v[1]), _mm256_hadd_epi32(v[2], v[3]));
    let sums = _mm_add_epi32(_mm256_castsi256_si128(pairs), _mm256_extracti128_si256::<1>(pairs));
    [
        _mm_extract_epi32::<0>(sums),
        _mm_extract_epi32::<1>(sums),
        _mm_extract_epi32::<2>(sums),
        _mm_extract_epi32::<3>(sums),
    ]
}

#[target_feature(enable = "avx2,fma")]
pub(super) fn dot4_u8_i8(codes: [&[u8]; 4], query: &[i8]) -> [i32; 4] {
    const STEP: usize = 16;
    let len = codes.iter().fold(query.len(), |len, codes| len.min(codes.len()));
    let whole = len - len % STEP;
    let mut sums = [_mm256_setzero_si256(); 4];
    for at in (0..whole).step_by(STEP) {
        // SAFETY: at + STEP <= whole <= all lengths; the loads need no alignment.
        let y = _mm256_cvtepi8_epi16(unsafe { _mm_loadu_si128(query.as_ptr().add(at).cast()) });
        for (codes, sum) in codes.iter().zip(&mut sums) {
            // SAFETY: as above.
            let x = _mm256_cvtepu8_epi16(unsafe { _mm_loadu_si128(codes.as_ptr().add(at).cast()) });
            *sum = _mm256_add_epi32(*sum, _mm256_madd_epi16(x, y));
        }
    }
    let mut sums = sums_i32(sums);
    if whole == len {
        return sums;
    }
    for (codes, sum) in codes.iter().zip(&mut sums) {
        *sum += super::super::portable::dot_u8_i8(&codes[whole..len], &query[whole..len]);
    }
    sums
}

/// Four products of numbers below 16 and of an i8 are summed in 16 bits, which they fit into.
#[target_feature(enable = "avx2,fma")]
pub(super) fn dot4_u4_i8(planes: [&[u8]; 4], query: &[i8]) -> [i32; 4] {
    const STEP: usize = 32;
    let len = planes.iter().fold(query.len() / 2, |len, plane| len.min(plane.len()));
    let whole = len - len % STEP;
    let (mask, ones) = (_mm256_set1_epi8(15), _mm256_set1_epi16(1));
    let mut sums = [_mm256_setzero_si256(); 4];
    for at in (0..whole).step_by(STEP) {
        // SAFETY: at + STEP <= whole <= len, and the query has twice as many; the loads need no alignment.
        let (y, z) = unsafe {
            let from = query.as_ptr().add(at);
            (_mm256_loadu_si256(from.cast()), _mm256_loadu_si256(from.add(len).cast()))
        };
        for (plane, sum) in planes.iter().zip(&mut sums) {
            // SAFETY: as above.
            let x = unsafe { _mm256_loadu_si256(plane.as_ptr().add(at).cast()) };
            let lower = _mm256_maddubs_epi16(_mm256_and_si256(x, mask), y);
            let upper = _mm256_maddubs_epi16(_mm256_and_si256(_mm256_srli_epi16::<4>(x), mask), z);
            *sum = _mm256_add_epi32(*sum, _mm256_madd_epi16(_mm256_add_epi16(lower, upper), ones));
        }
    }
    let mut sums = sums_i32(sums);
    if whole == len {
        return sums;
    }
    for (plane, sum) in planes.iter().zip(&mut sums) {
        *sum += super::super::portable::dot_packed_from::<4>(&plane[..len], query, whole);
    }
    sums
}

#[target_feature(enable = "avx2,fma")]
pub(super) fn dot4_nibbles_i8(codes: [&[u8]; 4], query: &[i8]) -> [i32; 4] {
    super::super::portable::of_halves(codes, query, |planes, query| dot4_u4_i8(planes, query))
}

/// Products of numbers below 16 and of an i8 are summed in 16 bits over one register of plane bytes: at most
/// 8 / WIDTH pairs of products, which stay below 7,681.
#[target_feature(enable = "avx2,fma")]
pub(super) fn dot_packed<const WIDTH: i32>(plane: &[u8], query: &[i8]) -> i32 {
    const STEP: usize = 32;
    let stretches = 8 / WIDTH as usize;
    let len = plane.len().min(query.len() / stretches);
    let mask = _mm256_set1_epi8((1 << WIDTH) - 1);
    let mut sum = _mm256_setzero_si256();
    let mut at = 0;
    while at + STEP / 2 <= len {
        // The last 16 bytes, if there are so many: half a register.
        let half = at + STEP > len;
        let load = |from: *const u8| {
            // SAFETY: `from` points to offset `at` of the plane or of a stretch, which has at least the loaded bytes left.
            unsafe {
                if half {
                    _mm256_zextsi128_si256(_mm_loadu_si128(from.cast()))
                } else {
                    _mm256_loadu_si256(from.cast())
                }
            }
        };
        let mut bytes = load(plane[at..].as_ptr());
        let mut pairs = _mm256_setzero_si256();
        for stretch in 0..stretches {
            let values = load(query[stretch * len + at..].as_ptr().cast());
            pairs = _mm256_add_epi16(pairs, _mm256_maddubs_epi16(_mm256_and_si256(bytes, mask), values));
            bytes = _mm256_srli_epi16::<WIDTH>(bytes);
        }
        sum = _mm256_add_epi32(sum, _mm256_madd_epi16(pairs, _mm256_set1_epi16(1)));
        at += if half { STEP / 2 } else { STEP };
    }
    sum_i32(sum) + super::super::portable::dot_packed_from::<WIDTH>(&plane[..len], query, at)
}

#[target_feature(enable = "avx2,fma")]
pub(super) fn l1_u8(a: &[u8], b: &[u8]) -> i32 {
    const STEP: usize = 32;
    let len = a.len().min(b.len());
    let whole = len - len % STEP;
    let mut sum = _mm256_setzero_si256();
    for at in (0..whole).step_by(STEP) {
        // SAFETY: at + STEP <= whole <= both lengths; the loads need no alignment.
        let (x, y) = unsafe {
            (_mm256_loadu_si256(a.as_ptr().add(at).cast()), _mm256_loadu_si256(b.as_ptr().add(at).cast()))
        };
        // Four sums of 64 bits; the odd 32-bit halves stay zero for any length a u16 can hold.
        sum = _mm256_add_epi64(sum, _mm256_sad_epu8(x, y));
    }
    sum_i32(sum) + super::super::portable::l1_u8(&a[whole..len], &b[whole..len])
}
