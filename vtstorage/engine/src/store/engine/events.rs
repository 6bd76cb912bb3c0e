//! Engine methods with which a cluster node forwards the detached events that wait for their span.

use super::Engine;
use crate::store::control::background::blocking;
use crate::store::control::pending_events::PendingEventEntry;
use common_model::span::Span;
use vtstorage_disk::error::StorageError;

impl Engine {
    /// Returns the waiting events that meet a condition, in no particular order.
    pub fn pending_events(&self, condition: impl Fn(&PendingEventEntry) -> bool) -> Vec<PendingEventEntry> {
        self.inner.writer.events().pending_events(condition)
    }

    /// Reads the events of those entries that are still waiting.
    ///
    /// # Errors
    /// On a disk error.
    pub async fn read_pending_events(&self, entries: Vec<PendingEventEntry>) -> Result<Vec<Span>, StorageError> {
        let events = self.inner.writer.events().clone();
        blocking(move || {
            let read = entries.iter().map(|entry| events.read_pending_events(entry));
            read.filter_map(Result::transpose).collect()
        })
        .await
    }

    /// Deletes waiting events.
    ///
    /// # Errors
    /// On a disk error.
    pub async fn remove_pending_events(&self, entries: Vec<PendingEventEntry>) -> Result<(), StorageError> {
        let events = self.inner.writer.events().clone();
        blocking(move || events.remove_pending_events(&entries).map(drop)).await
    }
}
