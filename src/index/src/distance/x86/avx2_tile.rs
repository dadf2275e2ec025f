//! The AVX2 kernels for [short codes](super::super::tile).

use super::super::tile::{BIAS, COLUMNS, ColumnTerms, GROUP, ROWS, TileRows, TileScores};
use super::avx2::sums_i32;
use std::arch::x86_64::*;

const LANES: usize = 8;
const REGISTER_BYTES: usize = 32;

#[target_feature(enable = "avx2,fma")]
pub(super) fn score_tile(
    rows: &TileRows<'_>,
    panel: &[u8],
    terms: &ColumnTerms,
    scores: &mut TileScores,
) -> u64 {
    let len = rows.codes.iter().fold(panel.len() / COLUMNS, |len, code| len.min(code.len()));
    let mut sums = [[_mm256_setzero_si256(); COLUMNS / LANES]; ROWS];
    for group in 0..len / GROUP {
        let at = group.wrapping_mul(GROUP);
        // SAFETY: each row has `at + GROUP` bytes, and the panel has `COLUMNS` times as many. The loads need no alignment.
        unsafe {
            let line = panel.as_ptr().add(at.wrapping_mul(COLUMNS)).cast::<__m256i>();
            let (left, right) = (_mm256_loadu_si256(line), _mm256_loadu_si256(line.add(1)));
            for (code, sums) in rows.codes.iter().zip(&mut sums) {
                let row = _mm256_set1_epi32(code.as_ptr().add(at).cast::<i32>().read_unaligned());
                sums[0] = _mm256_add_epi16(sums[0], _mm256_maddubs_epi16(row, left));
                sums[1] = _mm256_add_epi16(sums[1], _mm256_maddubs_epi16(row, right));
            }
        }
    }
    let mut below = 0;
    for (row, sums) in sums.into_iter().enumerate() {
        for (half, sum) in sums.into_iter().enumerate() {
            let (column, at) = (half * LANES, row * COLUMNS + half * LANES);
            // SAFETY: `column + LANES <= COLUMNS` and `at + LANES <= ROWS * COLUMNS`.
            unsafe {
                let biased = _mm256_madd_epi16(sum, _mm256_set1_epi16(1));
                let wrapped =
                    _mm256_sub_epi32(biased, _mm256_loadu_si256(terms.biases.as_ptr().add(column).cast()));
                let product = _mm256_cvtepi32_ps(_mm256_srai_epi32::<16>(_mm256_slli_epi32::<16>(wrapped)));
                let scaled = _mm256_mul_ps(product, _mm256_loadu_ps(terms.scales.as_ptr().add(column)));
                let squares = _mm256_loadu_ps(terms.squares.as_ptr().add(column));
                let score = _mm256_fnmadd_ps(_mm256_set1_ps(rows.factors[row]), scaled, squares);
                _mm256_storeu_ps(scores.as_mut_ptr().add(at), score);
                let is_below = _mm256_cmp_ps::<_CMP_LT_OQ>(score, _mm256_set1_ps(rows.limits[row]));
                below |= (_mm256_movemask_ps(is_below) as u64) << at;
            }
        }
    }
    below
}

#[target_feature(enable = "avx2,fma")]
pub(super) fn dot4_short(codes: [&[u8]; 4], other: &[u8]) -> [i16; 4] {
    let len = codes.iter().fold(other.len(), |len, code| len.min(code.len()));
    let mut sums = [_mm256_setzero_si256(); 4];
    for at in 0..len / REGISTER_BYTES {
        // SAFETY: all slices hold `at + 1` registers. The loads need no alignment.
        let load = |code: &[u8]| unsafe { _mm256_loadu_si256(code.as_ptr().cast::<__m256i>().add(at)) };
        let signed = _mm256_xor_si256(load(other), _mm256_set1_epi8(BIAS as i8));
        for (code, sum) in codes.iter().zip(&mut sums) {
            *sum = _mm256_add_epi16(*sum, _mm256_maddubs_epi16(load(code), signed));
        }
    }
    for sum in &mut sums {
        *sum = _mm256_madd_epi16(*sum, _mm256_set1_epi16(1));
    }
    let [a, b, c, d] = sums_i32(sums);
    [a as i16, b as i16, c as i16, d as i16]
}
