//! Sizes at which work is divided or takes another way, and that must never change a result. A test shrinks them, so
//! that a few hundred spans cross them all.

use std::sync::atomic::{AtomicBool, Ordering};

static ARE_SHRUNK: AtomicBool = AtomicBool::new(false);

/// A constant with a smaller value for tests.
#[derive(Clone, Copy, Debug)]
pub struct Threshold<T = usize> {
    usual: T,
    shrunk: T,
}

impl<T: Copy> Threshold<T> {
    pub const fn new(usual: T, shrunk: T) -> Self {
        Self { usual, shrunk }
    }

    pub fn get(self) -> T {
        if cfg!(debug_assertions) && ARE_SHRUNK.load(Ordering::Relaxed) {
            self.shrunk
        } else {
            self.usual
        }
    }
}

/// Shrinks the thresholds for the rest of the process. It has no effect in a release build.
pub fn shrink_thresholds() {
    ARE_SHRUNK.store(true, Ordering::Relaxed);
}
