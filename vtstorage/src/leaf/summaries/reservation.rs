//! Query memory that is released on every path, including errors.

use common::contract::{QueryContext, QueryError};
use std::sync::atomic::{AtomicUsize, Ordering};

/// Bytes that count against a query's limit until this is dropped.
pub(super) struct Reservation {
    context: QueryContext,
    /// Names the work in the error
    purpose: &'static str,
    bytes: AtomicUsize,
}

impl Reservation {
    pub(super) fn new(context: &QueryContext, purpose: &'static str) -> Self {
        Self {
            context: context.clone(),
            purpose,
            bytes: AtomicUsize::new(0),
        }
    }

    pub(super) fn add(&self, bytes: usize) -> Result<(), QueryError> {
        // The context counts rejected bytes, too.
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.context.reserve(bytes, self.purpose)
    }

    /// Reserves the difference if `total` is more than is reserved.
    pub(super) fn grow_to(&mut self, total: usize) -> Result<(), QueryError> {
        let reserved = *self.bytes.get_mut();
        if total > reserved {
            self.add(total - reserved)?;
        }
        Ok(())
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.context.release(*self.bytes.get_mut());
    }
}
