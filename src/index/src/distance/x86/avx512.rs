//! Kernels for AVX-512 with BW; some need VNNI or VPOPCNTDQ, too.

use super::*;

const LANES: usize = 16;

/// Selects the first `count` of 16 lanes.
fn first_lanes(count: usize) -> __mmask16 {
    ((1u32 << count.min(LANES)) - 1) as __mmask16
}

/// Loads 16 lanes at `at`, padded with zeros at the end of the slice.
#[target_feature(enable = "avx512f,avx512bw")]
fn load(v: &[f32], at: usize) -> __m512 {
    // SAFETY: a masked load touches only the lanes selected, which end at the slice's end.
    unsafe { _mm512_maskz_loadu_ps(first_lanes(v.len().saturating_sub(at)), v.as_ptr().wrapping_add(at)) }
}

/// As `load`, for f16.
#[target_feature(enable = "avx512f,avx512bw")]
fn load_f16(v: &[u16], at: usize) -> __m512 {
    let mut lanes = [0u16; LANES];
    let left = v.get(at..).unwrap_or_default();
    let left = &left[..left.len().min(LANES)];
    lanes[..left.len()].copy_from_slice(left);
    // SAFETY: the array has `LANES` numbers.
    unsafe { whole_f16(lanes.as_ptr()) }
}

/// # Safety
/// `from` must point to sixteen readable numbers. No alignment is needed.
#[target_feature(enable = "avx512f,avx512bw")]
unsafe fn whole(from: *const f32) -> __m512 {
    // SAFETY: the caller guarantees that sixteen numbers are readable.
    unsafe { _mm512_loadu_ps(from) }
}

/// # Safety
/// As for `whole`.
#[target_feature(enable = "avx512f,avx512bw")]
unsafe fn whole_f16(from: *const u16) -> __m512 {
    // SAFETY: the caller guarantees that sixteen numbers are readable.
    _mm512_cvtph_ps(unsafe { _mm256_loadu_si256(from.cast()) })
}

/// Sums `step` over 64 lanes an iteration in four independent chains, and then over 16 lanes an iteration. The last load is
/// masked, and its zeros add nothing to any of these sums.
macro_rules! kernel {
    ($name:ident, $number:ty, $whole:ident, $load:ident, |$acc:ident, $x:ident, $y:ident| $step:expr) => {
        #[target_feature(enable = "avx512f,avx512bw")]
        pub(super) fn $name(a: &[f32], b: &[$number]) -> f32 {
            let len = a.len().min(b.len());
            let (a, b) = (&a[..len], &b[..len]);
            let mut sums = [_mm512_setzero_ps(); 4];
            let mut at = 0;
            while at + 4 * LANES <= len {
                for (chain, sum) in sums.iter_mut().enumerate() {
                    let at = at + chain * LANES;
                    // SAFETY: the last of four chains ends at len.
                    let ($x, $y) = unsafe { (whole(a.as_ptr().add(at)), $whole(b.as_ptr().add(at))) };
                    let $acc = *sum;
                    *sum = $step;
                }
                at += 4 * LANES;
            }
            while at < len {
                let ($x, $y) = (load(a, at), $load(b, at));
                let $acc = sums[0];
                sums[0] = $step;
                at += LANES;
            }
            let sum = _mm512_add_ps(_mm512_add_ps(sums[0], sums[1]), _mm512_add_ps(sums[2], sums[3]));
            _mm512_reduce_add_ps(sum)
        }
    };
}

/// Defines a kernel twice: for rows of f32 and for rows of f16.
macro_rules! kernels {
    ($name:ident, $f16:ident, |$acc:ident, $x:ident, $y:ident| $step:expr) => {
        kernel!($name, f32, whole, load, |$acc, $x, $y| $step);
        kernel!($f16, u16, whole_f16, load_f16, |$acc, $x, $y| $step);
    };
}

kernels!(l2_squared, l2_squared_f16, |acc, x, y| {
    let difference = _mm512_sub_ps(x, y);
    _mm512_fmadd_ps(difference, difference, acc)
});
kernels!(dot, dot_f16, |acc, x, y| _mm512_fmadd_ps(x, y, acc));
kernels!(l1, l1_f16, |acc, x, y| _mm512_add_ps(acc, _mm512_abs_ps(_mm512_sub_ps(x, y))));

macro_rules! cosine_kernel {
    ($name:ident, $number:ty, $whole:ident, $load:ident) => {
        #[target_feature(enable = "avx512f,avx512bw")]
        pub(super) fn $name(a: &[f32], b: &[$number]) -> (f32, f32, f32) {
            let len = a.len().min(b.len());
            let (a, b) = (&a[..len], &b[..len]);
            let [mut ab, mut aa, mut bb] = [_mm512_setzero_ps(); 3];
            for at in (0..len).step_by(LANES) {
                let (x, y) = match at + LANES <= len {
                    // SAFETY: at + LANES <= len, which is the length of both slices.
                    true => unsafe { (whole(a.as_ptr().add(at)), $whole(b.as_ptr().add(at))) },
                    false => (load(a, at), $load(b, at)),
                };
                ab = _mm512_fmadd_ps(x, y, ab);
                aa = _mm512_fmadd_ps(x, x, aa);
                bb = _mm512_fmadd_ps(y, y, bb);
            }
            (_mm512_reduce_add_ps(ab), _mm512_reduce_add_ps(aa), _mm512_reduce_add_ps(bb))
        }
    };
}

cosine_kernel!(dot_and_norms, f32, whole, load);
cosine_kernel!(dot_and_norms_f16, u16, whole_f16, load_f16);

#[target_feature(enable = "avx512f,avx512bw,avx512vpopcntdq")]
pub(super) fn hamming(a: &[u8], b: &[u8]) -> u32 {
    let len = a.len().min(b.len());
    let (a, b) = (&a[..len], &b[..len]);
    let mut sum = _mm512_setzero_si512();
    for at in (0..len).step_by(64) {
        let differ = _mm512_xor_si512(load_bytes(a, at), load_bytes(b, at));
        sum = _mm512_add_epi64(sum, _mm512_popcnt_epi64(differ));
    }
    _mm512_reduce_add_epi64(sum) as u32
}

#[target_feature(enable = "avx512f,avx512bw,avx512vpopcntdq")]
pub(super) fn common_bits(a: &[u8], b: &[u8]) -> (u32, u32) {
    let len = a.len().min(b.len());
    let (a, b) = (&a[..len], &b[..len]);
    let [mut both, mut either] = [_mm512_setzero_si512(); 2];
    for at in (0..len).step_by(64) {
        let (x, y) = (load_bytes(a, at), load_bytes(b, at));
        both = _mm512_add_epi64(both, _mm512_popcnt_epi64(_mm512_and_si512(x, y)));
        either = _mm512_add_epi64(either, _mm512_popcnt_epi64(_mm512_or_si512(x, y)));
    }
    (_mm512_reduce_add_epi64(both) as u32, _mm512_reduce_add_epi64(either) as u32)
}

/// Loads 64 bytes at `at`, padded with zeros at the end of the slice.
#[target_feature(enable = "avx512f,avx512bw")]
fn load_bytes<T>(v: &[T], at: usize) -> __m512i {
    const { assert!(size_of::<T>() == 1) };
    let left = v.len().saturating_sub(at);
    let mask: __mmask64 = if left >= 64 { !0 } else { (1u64 << left) - 1 };
    // SAFETY: a masked load touches only the bytes selected, which end at the slice's end.
    unsafe { _mm512_maskz_loadu_epi8(mask, v.as_ptr().wrapping_add(at).cast()) }
}

#[target_feature(enable = "avx512f,avx512bw")]
pub(super) fn dot_u8_i8(a: &[u8], b: &[i8]) -> i32 {
    let len = a.len().min(b.len());
    let (a, b) = (&a[..len], &b[..len]);
    let mut sum = _mm512_setzero_si512();
    for at in (0..len).step_by(64) {
        let (x, y) = (load_bytes(a, at), load_bytes(b, at));
        let low = _mm512_madd_epi16(
            _mm512_cvtepu8_epi16(_mm512_castsi512_si256(x)),
            _mm512_cvtepi8_epi16(_mm512_castsi512_si256(y)),
        );
        let high = _mm512_madd_epi16(
            _mm512_cvtepu8_epi16(_mm512_extracti64x4_epi64::<1>(x)),
            _mm512_cvtepi8_epi16(_mm512_extracti64x4_epi64::<1>(y)),
        );
        sum = _mm512_add_epi32(sum, _mm512_add_epi32(low, high));
    }
    _mm512_reduce_add_epi32(sum)
}

#[target_feature(enable = "avx512f,avx512bw,avx512vnni")]
pub(super) fn dot_u8_i8_vnni(a: &[u8], b: &[i8]) -> i32 {
    let len = a.len().min(b.len());
    let (a, b) = (&a[..len], &b[..len]);
    let [mut even, mut odd] = [_mm512_setzero_si512(); 2];
    let mut at = 0;
    while at + 128 <= len {
        // SAFETY: at + 128 <= len; the loads need no alignment.
        unsafe {
            let (x, y) = (a.as_ptr().add(at), b.as_ptr().add(at));
            even = _mm512_dpbusd_epi32(even, _mm512_loadu_si512(x.cast()), _mm512_loadu_si512(y.cast()));
            odd = _mm512_dpbusd_epi32(
                odd,
                _mm512_loadu_si512(x.add(64).cast()),
                _mm512_loadu_si512(y.add(64).cast()),
            );
        }
        at += 128;
    }
    while at < len {
        even = _mm512_dpbusd_epi32(even, load_bytes(a, at), load_bytes(b, at));
        at += 64;
    }
    _mm512_reduce_add_epi32(_mm512_add_epi32(even, odd))
}

#[target_feature(enable = "avx2,fma,avx512f,avx512bw,avx512vnni")]
pub(super) fn dot4_u8_i8_vnni(codes: [&[u8]; 4], query: &[i8]) -> [i32; 4] {
    let len = codes.iter().fold(query.len(), |len, codes| len.min(codes.len()));
    let mut sums = [_mm512_setzero_si512(); 4];
    let mut at = 0;
    while at + 64 <= len {
        // SAFETY: at + 64 <= len <= all lengths; the loads need no alignment.
        let y = unsafe { _mm512_loadu_si512(query.as_ptr().add(at).cast()) };
        for (codes, sum) in codes.iter().zip(&mut sums) {
            // SAFETY: as above.
            let x = unsafe { _mm512_loadu_si512(codes.as_ptr().add(at).cast()) };
            *sum = _mm512_dpbusd_epi32(*sum, x, y);
        }
        at += 64;
    }
    if at < len {
        let y = load_bytes(&query[..len], at);
        for (codes, sum) in codes.iter().zip(&mut sums) {
            *sum = _mm512_dpbusd_epi32(*sum, load_bytes(&codes[..len], at), y);
        }
    }
    let [a, b, c, d] = sums;
    avx2::sums_i32([halved(a), halved(b), halved(c), halved(d)])
}

/// Defines a kernel over planes of nibbles. It processes whole registers first, and then the tail of each plane.
macro_rules! planes_kernel {
    ($name:ident, $feature:literal, $planes:literal, |$sum:ident, $plane:ident, $y:ident, $z:ident| $step:expr) => {
        #[target_feature(enable = "avx2,fma,avx512f,avx512bw", enable = $feature)]
        pub(super) fn $name(codes: [&[u8]; 4], query: &[i8]) -> [i32; 4] {
            let len = codes.iter().fold(query.len() / 2, |len, codes| len.min(codes.len() / $planes));
            let mut sums = [_mm512_setzero_si512(); 4];
            let mut at = 0;
            while at + 64 <= len {
                // SAFETY: at + 64 <= len. The query has `2 * len` bytes, and each plane of a code has `len`. The loads need no
                // alignment.
                let load = |from: *const u8| unsafe { _mm512_loadu_si512(from.add(at).cast()) };
                let from = query.as_ptr().cast::<u8>();
                let ($y, $z) = (load(from), load(from.wrapping_add(len)));
                for (codes, $sum) in codes.iter().zip(&mut sums) {
                    let $plane = |plane: usize| load(codes.as_ptr().wrapping_add(plane * len));
                    *$sum = $step;
                }
                at += 64;
            }
            if at < len {
                let ($y, $z) = (load_bytes(&query[..len], at), load_bytes(&query[len..2 * len], at));
                for (codes, $sum) in codes.iter().zip(&mut sums) {
                    let $plane = |plane: usize| load_bytes(&codes[plane * len..][..len], at);
                    *$sum = $step;
                }
            }
            let [a, b, c, d] = sums;
            avx2::sums_i32([halved(a), halved(b), halved(c), halved(d)])
        }
    };
}

// Four products of a nibble and an i8 fit in 16 bits.
planes_kernel!(dot4_u4_i8, "avx512bw", 1, |sum, plane, y, z| {
    let (both, mask) = (plane(0), _mm512_set1_epi8(15));
    let lower = _mm512_maddubs_epi16(_mm512_and_si512(both, mask), y);
    let upper = _mm512_maddubs_epi16(_mm512_and_si512(_mm512_srli_epi16::<4>(both), mask), z);
    _mm512_add_epi32(*sum, _mm512_madd_epi16(_mm512_add_epi16(lower, upper), _mm512_set1_epi16(1)))
});

planes_kernel!(dot4_u4_i8_vnni, "avx512vnni", 1, |sum, plane, y, z| {
    let (both, mask) = (plane(0), _mm512_set1_epi8(15));
    let upper = _mm512_and_si512(_mm512_srli_epi16::<4>(both), mask);
    _mm512_dpbusd_epi32(_mm512_dpbusd_epi32(*sum, _mm512_and_si512(both, mask), y), upper, z)
});

// Reassembles the bytes from both planes: the first half of the dimensions from their low nibbles, the second from their high
// ones.
planes_kernel!(dot4_nibbles_i8_vnni, "avx512vnni", 2, |sum, plane, y, z| {
    /// The truth table that takes a bit from the second operand where the first is set, and from the third otherwise.
    const CHOOSE: i32 = 0xca;
    let (upper, lower, mask) = (plane(0), plane(1), _mm512_set1_epi8(15));
    let a = _mm512_ternarylogic_epi64::<CHOOSE>(mask, lower, _mm512_slli_epi16::<4>(upper));
    let b = _mm512_ternarylogic_epi64::<CHOOSE>(mask, _mm512_srli_epi16::<4>(lower), upper);
    _mm512_dpbusd_epi32(_mm512_dpbusd_epi32(*sum, a, y), b, z)
});

/// The sums of lanes that are half a register apart.
#[target_feature(enable = "avx512f,avx512bw")]
fn halved(v: __m512i) -> __m256i {
    _mm256_add_epi32(_mm512_castsi512_si256(v), _mm512_extracti64x4_epi64::<1>(v))
}

/// Works like the AVX2 kernel of the same name.
#[target_feature(enable = "avx512f,avx512bw")]
pub(super) fn dot_packed<const WIDTH: i32>(plane: &[u8], query: &[i8]) -> i32 {
    let stretches = 8 / WIDTH as usize;
    let len = plane.len().min(query.len() / stretches);
    let mask = _mm512_set1_epi8((1 << WIDTH) - 1);
    let mut sum = _mm512_setzero_si512();
    for at in (0..len).step_by(64) {
        let mut bytes = load_bytes(&plane[..len], at);
        let mut pairs = _mm512_setzero_si512();
        for stretch in query.chunks_exact(len).take(stretches) {
            let values = load_bytes(stretch, at);
            pairs = _mm512_add_epi16(pairs, _mm512_maddubs_epi16(_mm512_and_si512(bytes, mask), values));
            bytes = _mm512_srl_epi16(bytes, _mm_cvtsi32_si128(WIDTH));
        }
        sum = _mm512_add_epi32(sum, _mm512_madd_epi16(pairs, _mm512_set1_epi16(1)));
    }
    _mm512_reduce_add_epi32(sum)
}

#[target_feature(enable = "avx512f,avx512bw")]
pub(super) fn l1_u8(a: &[u8], b: &[u8]) -> i32 {
    let len = a.len().min(b.len());
    let (a, b) = (&a[..len], &b[..len]);
    let mut sum = _mm512_setzero_si512();
    for at in (0..len).step_by(64) {
        sum = _mm512_add_epi64(sum, _mm512_sad_epu8(load_bytes(a, at), load_bytes(b, at)));
    }
    _mm512_reduce_add_epi64(sum) as i32
}

/// Each place gets the median of its number, the one before it and the new one, which needs no search and no unpredictable
/// branch.
#[target_feature(enable = "avx512f,popcnt")]
pub(super) fn insert_sorted(sorted: &mut [u64], number: u64) -> usize {
    const SHORT_MAX: usize = 192;
    if sorted.len() > SHORT_MAX {
        return super::super::portable::insert_sorted(sorted, number);
    }
    let (new, mut before, mut place) = (_mm512_set1_epi64(number as i64), _mm512_setzero_si512(), 0);
    for chunk in sorted.chunks_mut(8) {
        let lanes = ((1u32 << chunk.len()) - 1) as __mmask8;
        // SAFETY: a masked load or store touches only the selected lanes, which are those of the chunk.
        unsafe {
            let own = _mm512_mask_loadu_epi64(new, lanes, chunk.as_ptr().cast());
            let shifted = _mm512_max_epu64(_mm512_alignr_epi64::<7>(own, before), new);
            _mm512_mask_storeu_epi64(chunk.as_mut_ptr().cast(), lanes, _mm512_min_epu64(shifted, own));
            place += _mm512_cmplt_epu64_mask(own, new).count_ones() as usize;
            before = own;
        }
    }
    place
}
