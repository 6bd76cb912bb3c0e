//! What others have to do with the thread that deletes spans which their tenant no longer keeps.

use super::signal::Signal;
use parking_lot::Mutex;
use std::sync::atomic::AtomicBool;

#[derive(Debug, Default)]
pub(crate) struct ExpiryControl {
    pub(crate) signal: Signal,
    /// Held throughout a pass, before any other lock
    pub(crate) pass: Mutex<()>,
    /// The last pass has: who needs room does not wait for the next one
    pub(crate) has_failed: AtomicBool,
}
