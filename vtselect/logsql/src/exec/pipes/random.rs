//! A fast random number generator for sampling. It is seeded differently for every query and is not cryptographically
//! secure.

use std::hash::{BuildHasher, RandomState};

pub(super) struct SamplingRng(u64);

impl SamplingRng {
    pub(super) fn new() -> Self {
        Self(RandomState::new().hash_one(0))
    }

    /// Returns the next number of the SplitMix64 sequence.
    pub(super) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ mixed >> 31
    }

    /// Returns a number in `[0, 1)`.
    pub(super) fn next_f64(&mut self) -> f64 {
        (self.next() >> 11) as f64 / (1u64 << 53) as f64
    }
}
