//! A fast hash of short words, for tables that live in memory only.

use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;

/// Random for each process, so that no fixed set of words collides.
static SEEDS: LazyLock<[u64; 2]> = LazyLock::new(|| [0u8, 1].map(|it| RandomState::new().hash_one(it)));

fn fold(a: u64, b: u64) -> u64 {
    let product = u128::from(a) * u128::from(b);
    product as u64 ^ (product >> 64) as u64
}

/// Hashes a word.
pub(crate) fn hash(word: &[u8]) -> usize {
    let [mut state, multiplier] = *SEEDS;
    let (chunks, rest) = word.as_chunks::<8>();
    for chunk in chunks {
        state = fold(state ^ u64::from_le_bytes(*chunk), multiplier);
    }
    let last = rest.iter().fold(1, |last, byte| last << 8 | u64::from(*byte));
    fold(fold(state ^ last, multiplier), 0x9e37_79b9_7f4a_7c15) as usize
}
