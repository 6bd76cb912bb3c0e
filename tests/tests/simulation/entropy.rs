//! Replaces the system's source of randomness, so that a seed determines it. Hash map order and the order in which
//! `select!` polls its branches derive from random values that the standard library draws once per thread. Every
//! request for randomness to the C library in this binary gets these numbers; nothing here needs secure randomness.
//!
//! `unsafe` is required to define a function with the C library's name and signature.

#![allow(unsafe_code)]

use std::cell::Cell;

thread_local! {
    /// The generator state of this thread.
    static STATE: Cell<u64> = const { Cell::new(1) };
}

/// Seeds all random numbers that this thread draws from now on.
pub fn set_seed(seed: u64) {
    STATE.set(seed);
}

fn next() -> u64 {
    let state = STATE.get().wrapping_add(0x9E37_79B9_7F4A_7C15);
    STATE.set(state);
    let mixed = (state ^ (state >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    mixed ^ (mixed >> 31)
}

/// Overrides getrandom(3).
///
/// # Safety
/// `buffer` must be valid for writes of `length` bytes.
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut u8, length: usize, _flags: u32) -> isize {
    for index in 0..length {
        // SAFETY: `index` is less than `length`.
        unsafe { buffer.add(index).write(next() as u8) };
    }
    length.cast_signed()
}
