//! Span counts of a block by slot and minute of the day. The header only has the totals over all slots. The per-slot
//! counts are computed from the start times on first use, and cached.

use super::{BlockRows, slots};
use crate::block::pages::cache::{PageCacheEntry, PageCacheKey};
use crate::block::slot_rows::{SlotMinutes, SlotRows};
use crate::compact_ints::CompactInts;
use crate::rows::RowSet;
use common_cluster::SlotSet;
use common_model::ids::TenantId;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

const NANOS_PER_MINUTE: u64 = 60_000_000_000;

impl BlockRows<'_> {
    /// Counts the spans of `tenant` whose slot is in `set` (of `slot_count` slots in total) by start minute of the day,
    /// in ascending order. Returns `None` if the table of counts would have more entries than there are spans.
    pub fn slot_minute_counts(
        &mut self,
        tenant: TenantId,
        slot_count: u16,
        set: &SlotSet,
    ) -> Result<Option<Vec<(u16, u32)>>, StorageError> {
        let Some(rows) = self.header().tenants.iter().find(|rows| rows.tenant == tenant.0) else {
            return Ok(Some(Vec::new()));
        };
        let slot_rows = slots::load_slot_rows(self.block(), self.pages(), tenant, slot_count)?;
        if slot_rows.ends().len() * rows.minutes.len() > rows.rows as usize {
            return Ok(None);
        }
        let minutes: Vec<u16> = rows.minutes.iter().map(|(minute, _)| *minute).collect();
        let cached = self.slot_minutes(tenant, rows.first_row, &slot_rows, &minutes)?;
        let mut totals: Vec<(u16, u32)> = minutes.iter().map(|minute| (*minute, 0)).collect();
        let by_slot = cached.counts.chunks(minutes.len().max(1));
        for ((slot, _), counts) in slot_rows.ends().iter().zip(by_slot) {
            if set.contains(*slot) {
                totals
                    .iter_mut()
                    .zip(counts)
                    .for_each(|((_, total), count)| *total += count);
            }
        }
        totals.retain(|(_, count)| *count > 0);
        Ok(Some(totals))
    }

    /// Returns the minute of the day for each span of `tenant` that starts exactly on a minute boundary. Callers that
    /// count such spans in the previous minute need this to correct the header's counts.
    pub fn minute_boundary_starts(&mut self, tenant: TenantId) -> Result<CompactInts, StorageError> {
        let range = self.header().tenant_rows(tenant);
        let block = self.block();
        let cache = self.block().chunks.page_cache();
        let key = PageCacheKey::MinuteBoundaryStarts { first_row: range.start };
        if let Some(PageCacheEntry::AllInts(cached)) = cache.and_then(|cache| cache.get(block.id, key)) {
            return Ok(cached);
        }
        let (rows, starts) = self.load_start_times(&RowSet::from_range(self.header().rows, range.clone()))?;
        let midnight = block.day.start().0;
        let row_starts = rows.row_numbers(starts.len()).zip(starts.iter());
        let since_midnight = row_starts.filter_map(|(row, start)| {
            let since = start.checked_sub(midnight)?;
            range.contains(&row).then_some(since)
        });
        let on_boundary = since_midnight.filter(|since| since % NANOS_PER_MINUTE == 0);
        let found = CompactInts::from(on_boundary.map(|since| since / NANOS_PER_MINUTE).collect::<Vec<u64>>());
        if let Some(cache) = cache {
            cache.insert(block.id, key, PageCacheEntry::AllInts(found.clone()));
        }
        Ok(found)
    }

    fn slot_minutes(
        &mut self,
        tenant: TenantId,
        first_row: u32,
        slot_rows: &SlotRows,
        minutes: &[u16],
    ) -> Result<Arc<SlotMinutes>, StorageError> {
        let block = self.block();
        let key = PageCacheKey::Minutes { first_row };
        let cache = block.chunks.page_cache();
        if let Some(PageCacheEntry::Minutes(cached)) = cache.and_then(|cache| cache.get(block.id, key))
            && cached.slot_count == slot_rows.slot_count()
        {
            return Ok(cached);
        }
        let counts = self.count_minutes(tenant, slot_rows, minutes)?;
        let found = Arc::new(SlotMinutes {
            slot_count: slot_rows.slot_count(),
            counts,
        });
        if let Some(cache) = cache {
            cache.insert(block.id, key, PageCacheEntry::Minutes(found.clone()));
        }
        Ok(found)
    }

    fn count_minutes(
        &mut self,
        tenant: TenantId,
        slot_rows: &SlotRows,
        minutes: &[u16],
    ) -> Result<Box<[u32]>, StorageError> {
        let range = self.header().tenant_rows(tenant);
        let (rows, starts) = self.load_start_times(&RowSet::from_range(self.header().rows, range.clone()))?;
        let midnight = self.block().day.start().0;
        let mut counts = vec![0; slot_rows.ends().len() * minutes.len()];
        let mut by_slot = counts.chunks_mut(minutes.len().max(1)).zip(slot_rows.ends());
        let mut slot = by_slot.next();
        let in_range = rows.row_numbers(starts.len()).zip(starts.iter());
        for (row, start) in in_range.filter(|(row, _)| range.contains(row)) {
            while slot.as_ref().is_some_and(|(_, (_, end))| *end <= row) {
                slot = by_slot.next();
            }
            let minute = start.saturating_sub(midnight) / NANOS_PER_MINUTE;
            let index = minutes.binary_search_by(|candidate| u64::from(*candidate).cmp(&minute));
            if let (Some((counts, _)), Ok(index)) = (&mut slot, index)
                && let Some(count) = counts.get_mut(index)
            {
                *count += 1;
            }
        }
        Ok(counts.into())
    }
}
