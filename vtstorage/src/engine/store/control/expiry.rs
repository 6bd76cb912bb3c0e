//! Shared state of the expiry thread, which deletes spans that are past their tenant's retention.

use super::signal::WorkerSignal;
use parking_lot::Mutex;
use std::sync::atomic::AtomicBool;

/// Wakes the expiry thread, serializes its passes and reports failures.
#[derive(Debug, Default)]
pub(crate) struct ExpiryControl {
    pub(crate) signal: WorkerSignal,
    /// Held for a whole pass; acquired before any other lock.
    pub(crate) pass_lock: Mutex<()>,
    /// True if the last pass failed. Retention then frees space without waiting for the next pass.
    pub(crate) has_failed: AtomicBool,
}
