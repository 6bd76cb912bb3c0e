//! What new blocks are made of: the batches of a head, or other blocks, without their superseded rows. Encoding takes long and holds no
//! lock, so more rows may be superseded meanwhile. The new blocks have these, and must know them as superseded before anybody sees them.

use crate::engine::batch::SpanBatch;
use crate::engine::block::{BlockOptions, EncodedBlock, SourceRow, StoredBlock, encode_without};
use crate::engine::error::StorageError;
use crate::engine::rows::{Revision, RowSet, SupersededRows};
use crate::engine::store::disk::blocks::{NewBlock, Traces};
use crate::engine::store::memory::view::HeadBatch;
use std::ops::Range;
use std::sync::Arc;

/// Batches to be encoded.
#[derive(Default)]
pub(super) struct Sources {
    batches: Vec<Arc<SpanBatch>>,
    /// Of each batch
    left_out: Vec<Option<RowSet>>,
    lineage: Lineage,
}

/// Where the batches of new blocks came from.
#[derive(Default)]
pub(super) struct Lineage(Vec<Origin>);

/// The head batch or the block that a batch is all or a part of.
struct Origin {
    superseded: Arc<SupersededRows>,
    /// How many were superseded when it was read
    known: usize,
    /// Which of its rows the batch has
    rows: Range<u32>,
    /// Where it has only these of them, ascending
    picked: Option<Vec<u32>>,
}

impl Origin {
    /// The superseded rows of the batch.
    fn superseded_rows(&self) -> Option<RowSet> {
        self.of_batch(&self.superseded.at(Revision::LATEST, self.rows.end)?)
    }

    /// Some of its rows as rows of the batch.
    fn of_batch(&self, rows: &RowSet) -> Option<RowSet> {
        if let Some(picked) = &self.picked {
            let mut own = RowSet::empty(picked.len() as u32);
            let within = (0..).zip(picked).filter(|(_, row)| rows.contains(**row));
            within.for_each(|(place, _)| own.insert(place));
            return Some(own).filter(|own| !own.is_empty());
        }
        let mut own = RowSet::empty(self.rows.len() as u32);
        let within = rows.iter().filter(|row| self.rows.contains(row));
        within.for_each(|row| own.insert(row - self.rows.start));
        Some(own).filter(|own| !own.is_empty())
    }
}

impl Sources {
    pub(super) fn add_head(&mut self, head: &HeadBatch) {
        self.add(head.batch.clone(), &head.superseded, 0, None);
    }

    /// Reads a block that is to be replaced by one without the rows that are `dropped`. Gives its index entries.
    pub(super) fn add_block(&mut self, block: &StoredBlock, dropped: Option<&RowSet>) -> Result<Traces, StorageError> {
        let open = block.open()?;
        let mut traces = Traces::new();
        for (batch, of_tenant) in open.to_batches()?.into_iter().zip(&open.header.tenants) {
            traces.extend(batch.rows.iter().map(|row| (batch.tenant, row.hash)));
            self.add(batch.into(), &block.superseded, of_tenant.first_row, dropped);
        }
        traces.dedup();
        // The stored header goes with the commit; queries with older views go on reading the block.
        block.hold(open.header);
        Ok(traces)
    }

    /// Adds what takes the place of some `rows` of a block, which were dropped: a row of the batch for each. It is superseded if they
    /// are.
    pub(super) fn add_changed(
        &mut self,
        block: &StoredBlock,
        rows: Vec<u32>,
        batch: SpanBatch,
    ) -> Result<(), StorageError> {
        if batch.rows.len() != rows.len() {
            return Err(StorageError::corrupt("batch", "spans were lost during a rewrite"));
        }
        let origin = Origin {
            superseded: block.superseded.clone(),
            known: block.superseded.len(),
            rows: 0..block.summary.rows,
            picked: Some(rows),
        };
        self.left_out.push(origin.superseded_rows());
        self.batches.push(batch.into());
        self.lineage.0.push(origin);
        Ok(())
    }

    fn add(&mut self, batch: Arc<SpanBatch>, superseded: &Arc<SupersededRows>, first: u32, dropped: Option<&RowSet>) {
        let origin = Origin {
            superseded: superseded.clone(),
            known: superseded.len(),
            rows: first..first + batch.rows.len() as u32,
            picked: None,
        };
        let left_out = [origin.superseded_rows(), dropped.and_then(|rows| origin.of_batch(rows))];
        self.left_out
            .push(left_out.into_iter().flatten().reduce(|mut all, more| {
                all.union(&more);
                all
            }));
        self.batches.push(batch);
        self.lineage.0.push(origin);
    }

    pub(super) fn encode(self, options: &BlockOptions) -> Result<(Vec<EncodedBlock>, Lineage), StorageError> {
        Ok((encode_without(&self.batches, &self.left_out, options)?, self.lineage))
    }
}

impl Lineage {
    /// Tells new blocks which of their rows were superseded since their sources were read.
    pub(super) fn hand_on(&self, new: &[NewBlock]) {
        if self.0.iter().all(|origin| origin.superseded.len() == origin.known) {
            return;
        }
        let superseded: Vec<Option<RowSet>> = self.0.iter().map(Origin::superseded_rows).collect();
        let is_superseded = |source: &SourceRow| {
            let rows = superseded.get(source.batch as usize).and_then(Option::as_ref);
            rows.is_some_and(|rows| rows.contains(source.row))
        };
        for block in new {
            let known = block.superseded.at(Revision::LATEST, block.header.rows);
            // A row that was joined of several stays while any of these does.
            let rows = block.sources.chunk_by(|a, b| a.becomes == b.becomes);
            let rows = rows.filter(|sources| sources.iter().all(is_superseded));
            let rows = rows.filter_map(|sources| Some(sources.first()?.becomes));
            let more = rows.filter(|row| known.as_ref().is_none_or(|known| !known.contains(*row)));
            block.superseded.add(Revision::FIRST, more);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::store::testing::*;

    #[tokio::test]
    async fn a_row_that_is_superseded_while_its_block_is_written_anew_stays_so() {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), &[]);
        let mut spans: Vec<_> = (0..400).map(|number| parts_and_whole(number)[0].clone()).collect();
        write_spans(&engine, &spans).await;
        engine.force_flush().await.unwrap();
        let block = engine.view().blocks().next().unwrap().clone();
        let mut sources = Sources::default();
        let traces = sources.add_block(&block, None).unwrap();

        // With so many other traces that the two blocks are not merged for the one that they share.
        let more = [7].into_iter().chain(400..800);
        let more: Vec<_> = more.map(|number| parts_and_whole(number)[2].clone()).collect();
        write_spans(&engine, &more).await;
        engine.force_flush().await.unwrap();
        assert!(engine.inner.replace_blocks(TODAY, &[(block, traces)], sources).unwrap());
        spans.remove(7);
        let expected = in_order([spans, more].concat());
        assert_eq!(in_sight(&engine.view()), expected);
        drop(engine);
        assert_eq!(in_sight(&open(dir.path(), &[]).view()), expected);
    }
}
