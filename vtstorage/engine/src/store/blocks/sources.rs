//! The inputs of new blocks: the batches of a head, or other blocks, without their superseded rows. Encoding is slow
//! and holds no lock, so more rows may be superseded in the meantime. The new blocks contain those rows, and must mark
//! them as superseded before they become visible.

use crate::store::disk::blocks::{NewBlock, TraceIndexEntries};
use crate::store::memory::view::HeadBatch;
use common_cluster::SlotSet;
use std::ops::Range;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::batch::SpanBatch;
use vtstorage_format::block::{BlockOptions, EncodedBlock, SourceRow, StoredBlock, encode_excluding};
use vtstorage_format::rows::{DedupRevision, RowSet, SupersededRows};

/// Batches to be encoded.
#[derive(Default)]
pub(crate) struct BlockSources {
    batches: Vec<Arc<SpanBatch>>,
    /// The rows to exclude from each batch.
    excluded_rows: Vec<Option<RowSet>>,
    lineage: RowLineage,
    /// `None` if any row may be dropped or modified.
    pub(super) dropped_slots: Option<SlotSet>,
}

/// The origin of each batch that went into new blocks.
#[derive(Default)]
pub(crate) struct RowLineage(Vec<BatchLineage>);

/// The head batch or block from which all rows of a batch come.
struct BatchLineage {
    superseded: Arc<SupersededRows>,
    /// Number of superseded rows when the origin was read.
    superseded_when_read: usize,
    /// The origin's rows that the batch contains.
    rows: Range<u32>,
    /// If set, the batch contains only these rows, in ascending order.
    selected_rows: Option<Vec<u32>>,
}

impl BatchLineage {
    /// The superseded rows of the batch.
    fn superseded_rows(&self) -> Option<RowSet> {
        self.to_batch_rows(&self.superseded.as_of(DedupRevision::LATEST, self.rows.end)?)
    }

    /// Converts row numbers of the origin to row numbers of the batch.
    fn to_batch_rows(&self, rows: &RowSet) -> Option<RowSet> {
        if let Some(selected) = &self.selected_rows {
            let mut batch_rows = RowSet::empty(selected.len() as u32);
            let within = (0..).zip(selected).filter(|(_, row)| rows.contains(**row));
            within.for_each(|(index, _)| batch_rows.insert(index));
            return Some(batch_rows).filter(|batch_rows| !batch_rows.is_empty());
        }
        let mut batch_rows = RowSet::empty(self.rows.len() as u32);
        let within = rows.iter().filter(|row| self.rows.contains(row));
        within.for_each(|row| batch_rows.insert(row - self.rows.start));
        Some(batch_rows).filter(|batch_rows| !batch_rows.is_empty())
    }
}

impl BlockSources {
    pub(crate) fn add_head(&mut self, head: &HeadBatch) {
        self.add(head.batch.clone(), &head.superseded, 0, None);
    }

    /// Reads a block that will be replaced by one without the `dropped` rows. Returns its index entries.
    pub(crate) fn add_block(
        &mut self,
        block: &StoredBlock,
        dropped: Option<&RowSet>,
    ) -> Result<TraceIndexEntries, StorageError> {
        let open = block.open()?;
        let mut traces = TraceIndexEntries::new();
        for (batch, tenant_rows) in open.to_batches()?.into_iter().zip(&open.header.tenants) {
            traces.extend(batch.rows.iter().map(|row| (batch.tenant, row.hash)));
            self.add(batch.into(), &block.superseded, tenant_rows.first_row, dropped);
        }
        traces.dedup();
        // The commit deletes the stored header, but queries with older views continue to read the block.
        block.pin_header(open.header);
        Ok(traces)
    }

    /// Adds replacements for dropped `rows` of a block, one batch row for each. A replacement is superseded if its
    /// original is.
    pub(crate) fn add_replacements(
        &mut self,
        block: &StoredBlock,
        rows: Vec<u32>,
        batch: SpanBatch,
    ) -> Result<(), StorageError> {
        if batch.rows.len() != rows.len() {
            return Err(StorageError::corrupt("batch", "spans were lost during a rewrite"));
        }
        let origin = BatchLineage {
            superseded: block.superseded.clone(),
            superseded_when_read: block.superseded.len(),
            rows: 0..block.summary.rows,
            selected_rows: Some(rows),
        };
        self.excluded_rows.push(origin.superseded_rows());
        self.batches.push(batch.into());
        self.lineage.0.push(origin);
        Ok(())
    }

    fn add(
        &mut self,
        batch: Arc<SpanBatch>,
        superseded: &Arc<SupersededRows>,
        first_row: u32,
        dropped: Option<&RowSet>,
    ) {
        let origin = BatchLineage {
            superseded: superseded.clone(),
            superseded_when_read: superseded.len(),
            rows: first_row..first_row + batch.rows.len() as u32,
            selected_rows: None,
        };
        let excluded_rows = [
            origin.superseded_rows(),
            dropped.and_then(|rows| origin.to_batch_rows(rows)),
        ];
        self.excluded_rows
            .push(excluded_rows.into_iter().flatten().reduce(|mut all, more| {
                all.union(&more);
                all
            }));
        self.batches.push(batch);
        self.lineage.0.push(origin);
    }

    /// Declares that the visible rows of the replaced blocks stay as they are, except in these slots. Rollups of other
    /// slots then remain valid.
    pub(crate) fn set_dropped_slots(&mut self, slots: SlotSet) {
        self.dropped_slots = Some(slots);
    }

    /// Returns the number of rows to encode.
    pub(super) fn row_count(&self) -> u64 {
        let rows: u64 = self.batches.iter().map(|batch| batch.rows.len() as u64).sum();
        let excluded: u64 = self
            .excluded_rows
            .iter()
            .flatten()
            .map(|rows| u64::from(rows.count()))
            .sum();
        rows.saturating_sub(excluded)
    }

    pub(crate) fn encode(self, options: &BlockOptions) -> Result<(Vec<EncodedBlock>, RowLineage), StorageError> {
        Ok((
            encode_excluding(&self.batches, &self.excluded_rows, options)?,
            self.lineage,
        ))
    }
}

impl RowLineage {
    /// Marks the rows of new blocks that were superseded since their sources were read.
    pub(crate) fn propagate_superseded(&self, new: &[NewBlock]) {
        if self
            .0
            .iter()
            .all(|origin| origin.superseded.len() == origin.superseded_when_read)
        {
            return;
        }
        let superseded: Vec<Option<RowSet>> = self.0.iter().map(BatchLineage::superseded_rows).collect();
        let is_superseded = |source: &SourceRow| {
            let rows = superseded.get(source.batch as usize).and_then(Option::as_ref);
            rows.is_some_and(|rows| rows.contains(source.row))
        };
        for block in new {
            let known = block.superseded.as_of(DedupRevision::LATEST, block.header.rows);
            // A row that was joined from several rows stays visible as long as any of them does.
            let rows = block.sources.chunk_by(|a, b| a.block_row == b.block_row);
            let rows = rows.filter(|sources| sources.iter().all(is_superseded));
            let rows = rows.filter_map(|sources| Some(sources.first()?.block_row));
            let newly_superseded = rows.filter(|row| known.as_ref().is_none_or(|known| !known.contains(*row)));
            block.superseded.add(DedupRevision::FIRST, newly_superseded);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::testing::*;

    #[tokio::test]
    async fn a_row_superseded_during_a_block_rewrite_stays_superseded() {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), &[]);
        let mut spans: Vec<_> = (0..400).map(|number| parts_and_whole(number)[0].clone()).collect();
        write_spans(&engine, &spans).await;
        engine.force_flush().await.unwrap();
        let block = engine.view().blocks().next().unwrap().clone();
        let mut sources = BlockSources::default();
        let traces = sources.add_block(&block, None).unwrap();

        // Add enough other traces that the two blocks are not merged because of the one that they share.
        let more = [7].into_iter().chain(400..800);
        let more: Vec<_> = more.map(|number| parts_and_whole(number)[2].clone()).collect();
        write_spans(&engine, &more).await;
        engine.force_flush().await.unwrap();
        assert!(
            engine
                .inner
                .blocks
                .replace_blocks(TODAY, &[(block, traces)], sources)
                .unwrap()
        );
        spans.remove(7);
        let expected = sorted_spans([spans, more].concat());
        assert_eq!(visible_spans(&engine.view()), expected);
        drop(engine);
        assert_eq!(visible_spans(&open(dir.path(), &[]).view()), expected);
    }
}
