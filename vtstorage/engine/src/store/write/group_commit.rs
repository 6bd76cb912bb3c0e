//! Group commit of small requests. A thread switch, a decoder, a compression frame and a write to RocksDB cost the same
//! for five spans as for a thousand, so concurrent small requests of a tenant share them: they become one batch and one
//! WAL record.
//!
//! The record and the ids of all its requests are written atomically, and no request is acknowledged before that. A
//! crash therefore leaves each request either stored and known as a duplicate, or absent, as it does without a group.

use super::SpanWriter;
use super::append::{LogResult, STANDALONE_EPOCH};
use crate::store::control::commit_queue::QueuedWrite;
use crate::store::memory::view::HeadBatch;
use crate::store::wal::dedup::DedupTicket;
use common_model::otlp::view::resource_spans;
use common_model::span::detached_events::DETACHED_EVENT_KIND;
use common_model::time::UnixNanos;
use common_plan::contract::{BatchWrite, WriteError};
use std::sync::Arc;
use tokio::sync::oneshot;
use vtstorage_disk::error::StorageError;

/// Requests up to this size are committed in groups. That is about 100 spans.
pub(super) const MAX_GROUPED_BYTES: usize = 64 << 10;

impl SpanWriter {
    /// Stores a small request together with those that arrive at about the same time.
    pub(super) async fn write_in_group(
        self: &Arc<Self>,
        batch: BatchWrite,
        ticket: DedupTicket,
    ) -> Result<(), WriteError> {
        // Wait before queuing, so that the requests of clients that give up do not pile up while the heads are full.
        self.wait_for_head_memory().await?;
        let (response, result) = oneshot::channel();
        let bytes = batch.otlp.len();
        let write = QueuedWrite {
            batch,
            ticket,
            response,
        };
        if self.commit_queue.push(write, bytes) {
            // Spawned, so that the other requests of the group do not depend on this client staying connected.
            tokio::spawn(self.clone().commit_group());
        }
        result.await.map_err(|_| StorageError::Closed)?
    }

    async fn commit_group(self: Arc<Self>) {
        let mut group = self.commit_queue.close_group().await;
        // Stable, so that the requests of a tenant stay in their order of arrival.
        group.sort_by_key(|write| write.batch.tenant);
        let size = group.len();
        let (requests, responses): (Vec<_>, Vec<_>) = group
            .into_iter()
            .map(|write| ((write.batch, write.ticket), write.response))
            .unzip();
        let results = self.store_group(requests).await;
        let results = results.unwrap_or_else(|error| vec![Err(error); size]);
        self.commit_queue.finish_group(size);
        // A caller that has its response may close the store and expect the directory to be unlocked.
        drop(self);
        for (response, result) in responses.into_iter().zip(results) {
            // The client may be gone.
            let _ = response.send(result);
        }
    }

    /// Returns a result for each request, or one error for all of them.
    async fn store_group(
        self: &Arc<Self>,
        requests: Vec<(BatchWrite, DedupTicket)>,
    ) -> Result<Vec<Result<(), WriteError>>, WriteError> {
        let permit = self.acquire_cpu(None).await?;
        // The groups ahead of this one may have filled the heads.
        self.wait_for_head_memory().await?;
        // The store may have been shut down while the group was open.
        self.admission.ensure_writable()?;
        let (batches, tickets): (Vec<_>, Vec<_>) = requests.into_iter().unzip();
        let writer = self.clone();
        let work = tokio::task::spawn_blocking(move || {
            let logged = writer.log_group(&batches, &tickets);
            drop(permit);
            (logged, tickets)
        });
        let (logged, tickets) = work.await.map_err(|e| WriteError::Storage(e.to_string()))?;
        let mut results = Vec::with_capacity(tickets.len());
        for (logged, ticket) in logged.into_iter().zip(tickets) {
            results.push(self.acknowledge(logged, ticket).await);
        }
        Ok(results)
    }

    /// Logs requests that are sorted by tenant, in one record per tenant where possible. Returns a result for each.
    fn log_group(&self, batches: &[BatchWrite], mut tickets: &[DedupTicket]) -> Vec<LogResult> {
        let mut results = Vec::with_capacity(batches.len());
        for batches in batches.chunk_by(|a, b| a.tenant == b.tenant) {
            let (own_tickets, rest) = tickets.split_at(batches.len());
            tickets = rest;
            if let Some((first, combined)) = batches.first().zip(self.combine_requests(batches)) {
                let result = self.log_decoded(combined, first.request_id, own_tickets);
                results.extend(std::iter::repeat_n(result, batches.len()));
            } else {
                let requests = batches.iter().zip(own_tickets);
                results.extend(requests.map(|(batch, ticket)| self.decode_and_log(batch, ticket)));
            }
        }
        results
    }

    /// Decodes several requests of one tenant as one batch. Returns `None` if they have to be logged one by one,
    /// because they might not all have the same outcome: one is invalid, is rejected, or has spans that are not stored
    /// as they are.
    fn combine_requests(&self, batches: &[BatchWrite]) -> Option<HeadBatch> {
        let [first, _, ..] = batches else { return None };
        let messages: Vec<&[u8]> = batches.iter().map(|batch| &*batch.otlp).collect();
        if !messages.iter().all(|message| is_complete(message)) {
            return None;
        }
        // Concatenated protobuf messages are one message with the repeated fields of all.
        let decoded = self.codec.decode(first.tenant, STANDALONE_EPOCH, messages.concat());
        let combined = HeadBatch::new(decoded.ok()?);
        let in_window = self.admission.is_in_window(&combined);
        let closed_before = self.admission.read_only_before(STANDALONE_EPOCH);
        let tombstones = self.admission.erasures().lock_tombstones();
        let mut rows = combined.batch.rows.iter();
        let is_plain = in_window
            && UnixNanos(combined.min_start).day() >= closed_before
            && rows.all(|row| row.kind != DETACHED_EVENT_KIND.0 && !tombstones.may_contain(row.hash));
        is_plain.then_some(combined)
    }
}

/// True if the last field of a message is complete. A truncated field would swallow the start of the next request.
fn is_complete(message: &[u8]) -> bool {
    resource_spans(message).all(|group| group.is_ok())
}
