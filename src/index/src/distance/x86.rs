//! Kernels for x86-64: AVX2 with FMA and F16C, AVX-512, AVX-512 with VNNI for the quantised inner product, and with VPOPCNTDQ for
//! bits.
//!
//! Every function must be called on a CPU that has the features it is compiled for, with slices of equal or corresponding
//! lengths. The loops stay within those lengths.

use super::Kernels;
use std::arch::x86_64::*;

mod avx2;
mod avx2_tile;
mod avx512;

const AVX2: Kernels = Kernels {
    name: "avx2",
    l2_squared: avx2::l2_squared,
    dot: avx2::dot,
    l1: avx2::l1,
    dot_and_norms: avx2::dot_and_norms,
    l2_squared_f16: avx2::l2_squared_f16,
    dot_f16: avx2::dot_f16,
    l1_f16: avx2::l1_f16,
    dot_and_norms_f16: avx2::dot_and_norms_f16,
    hamming: avx2::hamming,
    common_bits: avx2::common_bits,
    dot_u8_i8: avx2::dot_u8_i8,
    dot4_u8_i8: avx2::dot4_u8_i8,
    dot_u1_i8: avx2::dot_packed::<1>,
    dot_u2_i8: avx2::dot_packed::<2>,
    dot_u4_i8: avx2::dot_packed::<4>,
    dot4_u4_i8: avx2::dot4_u4_i8,
    dot4_nibbles_i8: avx2::dot4_nibbles_i8,
    l1_u8: avx2::l1_u8,
    insert_sorted: super::portable::insert_sorted,
    score_tile: avx2_tile::score_tile,
    dot4_short: avx2_tile::dot4_short,
};

const AVX512: Kernels = Kernels {
    name: "avx512",
    l2_squared: avx512::l2_squared,
    dot: avx512::dot,
    l1: avx512::l1,
    dot_and_norms: avx512::dot_and_norms,
    l2_squared_f16: avx512::l2_squared_f16,
    dot_f16: avx512::dot_f16,
    l1_f16: avx512::l1_f16,
    dot_and_norms_f16: avx512::dot_and_norms_f16,
    hamming: avx2::hamming,
    common_bits: avx2::common_bits,
    dot_u8_i8: avx512::dot_u8_i8,
    dot4_u8_i8: avx2::dot4_u8_i8,
    dot_u1_i8: avx512::dot_packed::<1>,
    dot_u2_i8: avx512::dot_packed::<2>,
    dot_u4_i8: avx512::dot_packed::<4>,
    dot4_u4_i8: avx512::dot4_u4_i8,
    dot4_nibbles_i8: avx2::dot4_nibbles_i8,
    l1_u8: avx512::l1_u8,
    insert_sorted: avx512::insert_sorted,
    score_tile: avx2_tile::score_tile,
    dot4_short: avx2_tile::dot4_short,
};

const AVX512_VNNI: Kernels = Kernels {
    name: "avx512vnni",
    dot_u8_i8: avx512::dot_u8_i8_vnni,
    dot4_u8_i8: avx512::dot4_u8_i8_vnni,
    dot4_u4_i8: avx512::dot4_u4_i8_vnni,
    dot4_nibbles_i8: avx512::dot4_nibbles_i8_vnni,
    ..AVX512
};

const AVX512_BITS: Kernels = Kernels {
    name: "avx512vnni, vpopcntdq",
    hamming: avx512::hamming,
    common_bits: avx512::common_bits,
    ..AVX512_VNNI
};

/// Returns the implementations that this CPU can run, the best last.
pub(super) fn available() -> Vec<&'static Kernels> {
    let mut found: Vec<&'static Kernels> = Vec::new();
    // In practice, every CPU with AVX2 also has these features.
    let has_more = || is_x86_feature_detected!("f16c") && is_x86_feature_detected!("popcnt");
    if is_x86_feature_detected!("avx2") && is_x86_feature_detected!("fma") && has_more() {
        found.push(&AVX2);
    }
    // The AVX-512 sets include AVX2 kernels. In practice, every CPU with AVX-512 has AVX2.
    if !found.is_empty() && is_x86_feature_detected!("avx512f") && is_x86_feature_detected!("avx512bw") {
        found.push(&AVX512);
        if is_x86_feature_detected!("avx512vnni") {
            found.push(&AVX512_VNNI);
            if is_x86_feature_detected!("avx512vpopcntdq") {
                found.push(&AVX512_BITS);
            }
        }
    }
    found
}
