//! A limit on the nesting depth of decoded values, so that untrusted input cannot overflow the stack.

use serde::de::{Deserialize, Deserializer, Error};
use std::cell::Cell;

/// Valid filters and attribute values are shallower than this, because their own parsers enforce lower limits.
pub const MAX_DEPTH: u32 = 512;

thread_local! {
    /// Current nesting depth of the value that this thread is decoding. Decoding never moves to another thread.
    static CURRENT_DEPTH: Cell<u32> = const { Cell::new(0) };
}

/// Represents one nesting level until it is dropped.
struct NestingGuard;

impl NestingGuard {
    fn enter() -> Option<Self> {
        let depth = CURRENT_DEPTH.get();
        (depth < MAX_DEPTH).then(|| {
            CURRENT_DEPTH.set(depth + 1);
            Self
        })
    }
}

impl Drop for NestingGuard {
    fn drop(&mut self) {
        CURRENT_DEPTH.set(CURRENT_DEPTH.get().saturating_sub(1));
    }
}

/// Decodes a value one nesting level deeper. Use it with `deserialize_with` on the recursive fields of a type.
pub fn bounded<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<T, D::Error> {
    let _guard = NestingGuard::enter().ok_or_else(|| D::Error::custom("nested too deeply"))?;
    T::deserialize(deserializer)
}
