//! Repairs a partition: stores those spans exported by a replica that are missing locally.

use super::export::encode_write;
use super::identity::{SpanIdentityVisitor, UnreadableBlockCallback};
use crate::leaf::Leaf;
use crate::leaf::extent::ExtentFilter;
use crate::store::{StoreView, background};
use common_cluster::{Extent, ReplicaWrite};
use common_model::date::Date;
use common_model::ids::RequestId;
use common_plan::contract::WriteError;
use hashbrown::HashMap;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::StoredBlock;
use xxhash_rust::xxh3::xxh3_128;

/// Target number of spans compared at a time, which bounds memory usage. A single larger slot exceeds it.
const MAX_SPANS_PER_PASS: u64 = 4 << 20;

/// The set of spans stored for some slots and epochs, usually of one partition.
#[derive(Debug, Default)]
pub struct KnownSpans {
    /// Span duration by identity hash.
    spans: HashMap<u128, u64>,
    /// Likewise, for spans that are stored under other epochs and must not be stored again.
    skipped: HashMap<u128, u64>,
    /// Number of writes issued so far, used to derive their request ids.
    write_count: u64,
}

impl KnownSpans {
    /// Returns the number of spans.
    pub fn len(&self) -> usize {
        self.spans.len()
    }

    pub fn is_empty(&self) -> bool {
        self.spans.is_empty()
    }

    /// Treats the spans of `other` as stored, without making them members of this set.
    pub fn skip(&mut self, other: Self) {
        self.skipped = other.spans;
    }

    /// Adds a record and returns true if it is new. A longer record of a known span is new, because the lost data may
    /// be the end of a span whose beginning is stored.
    pub(super) fn add(&mut self, identity: &[u8], duration: u64) -> bool {
        let is_new = !self.contains(identity, duration);
        if is_new {
            self.spans.insert(xxh3_128(identity), duration);
        }
        is_new
    }

    pub(super) fn contains(&self, identity: &[u8], duration: u64) -> bool {
        let hash = xxh3_128(identity);
        let known = self.spans.get(&hash).max(self.skipped.get(&hash));
        known.is_some_and(|known| *known >= duration)
    }

    /// True if this set contains every span of `other`.
    pub fn contains_all(&self, other: &Self) -> bool {
        other.spans.keys().all(|span| self.spans.contains_key(span))
    }
}

impl Leaf<'_> {
    /// Returns the number of groups to split the slots into, so that one group's span identities for `day` fit in
    /// memory.
    pub fn repair_pass_count(self, day: Date, slots: u16) -> u16 {
        let view = self.0.stored_view();
        pass_count(&view, view.blocks().filter(|block| block.day == day), slots)
    }

    /// Returns the readable spans that are stored in the extent for `day`.
    ///
    /// # Errors
    /// Fails on an unreadable block that was not already known to be corrupt.
    pub async fn known_spans(self, day: Date, extent: Extent) -> Result<KnownSpans, StorageError> {
        let view = self.0.stored_view();
        let finder = self.0.block_finder();
        background::run(move || {
            collect_known_spans(&view, day, extent, &|block, error| {
                finder.report_unreadable(block, error)
            })
        })
        .await
    }

    /// Stores the spans of a write that are not in `known`, adds them to it, and returns their number. `attempt_id`
    /// must be unique to this repair attempt.
    ///
    /// # Errors
    /// Fails like any other write.
    pub async fn store_missing(
        self,
        write: ReplicaWrite,
        slots: u16,
        attempt_id: u64,
        known: &mut KnownSpans,
    ) -> Result<u64, WriteError> {
        let batch = self.0.decode_write(&write)?;
        let mut is_new = Vec::with_capacity(batch.rows.len());
        let mut identities = SpanIdentityVisitor::new(None, |_, identity: &[u8], duration| {
            is_new.push(known.add(identity, duration));
        })
        .with_distinct_variants();
        (0..batch.rows.len()).for_each(|row| identities.visit_row(&batch, row));
        let rows = is_new.iter().enumerate().filter(|(_, new)| **new);
        let missing: Vec<usize> = rows.map(|(row, _)| row).collect();
        if missing.is_empty() {
            return Ok(0);
        }
        let spans = missing.len() as u64;
        known.write_count += 1;
        let mut write = encode_write(&batch, &missing, slots)?;
        let id = [attempt_id, known.write_count].map(u64::to_be_bytes).concat();
        write
            .parts
            .iter_mut()
            .for_each(|part| part.id = RequestId(xxh3_128(&id)));
        loop {
            match self.0.write_transferred(write.clone(), slots).await {
                // Client writes take priority.
                Err(WriteError::Overloaded { retry_after, .. }) => tokio::time::sleep(retry_after).await,
                outcome => return outcome.map(|()| spans),
            }
        }
    }
}

/// Returns the number of passes needed for the spans in all heads and in `blocks`.
pub(super) fn pass_count<'v>(view: &StoreView, blocks: impl Iterator<Item = &'v Arc<StoredBlock>>, slots: u16) -> u16 {
    let head_rows = view.batches().map(|head| head.batch.rows.len() as u64).sum::<u64>();
    let rows = head_rows + blocks.map(|block| u64::from(block.summary.rows)).sum::<u64>();
    u16::try_from(rows / MAX_SPANS_PER_PASS + 1)
        .unwrap_or(slots)
        .min(slots.max(1))
}

fn collect_known_spans(
    view: &StoreView,
    day: Date,
    extent: Extent,
    on_unreadable: &UnreadableBlockCallback<'_>,
) -> Result<KnownSpans, StorageError> {
    let mut known = KnownSpans::default();
    let mut identities = SpanIdentityVisitor::new(Some(day), |_, identity: &[u8], duration| {
        known.add(identity, duration);
    })
    .with_distinct_variants();
    identities.visit_view(view, &ExtentFilter::new(extent), on_unreadable)?;
    Ok(known)
}
