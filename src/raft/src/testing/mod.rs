//! Fault injection for tests of Raft clusters, also in other crates: a file system that loses unsynced writes, an unreliable
//! network, and a deterministic single-threaded simulation of both.
#![allow(clippy::unwrap_used)] // a poisoned test is a failed test

mod lossy_fs;
mod network;
mod simulation;
mod stepped;
mod waiting;

pub use crate::group::Bug;
pub use lossy_fs::{LossyFs, Residue};
pub use network::Network;
pub use simulation::{Links, Nemesis, SimulatedClock, Simulation, find_failure, run_seeds};
pub use stepped::Stepped;
pub use waiting::{PATIENCE, eventually};

/// A small seeded pseudo-random generator (splitmix64).
pub struct Dice(u64);

impl Dice {
    /// A generator whose output is determined by `seed`.
    pub fn new(seed: u64) -> Self {
        Dice(seed)
    }

    /// A number below `n`.
    pub fn below(&mut self, n: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (z ^ (z >> 31)) % n.max(1)
    }

    /// True with a probability of `percent` percent.
    pub fn chance(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }
}
