//! Reads the records of some span ids from single blocks, in the bucket or on disk.

use crate::error::BucketError;
use crate::format::{ManifestBlockEntry, ObjectEntry, RunManifest, open_block};
use crate::write::{BucketWorker, rows_to_upload};
use common_cluster::Extent;
use common_model::date::Date;
use common_model::ids::{SpanId, TenantId, TraceId};
use common_model::span::Span;
use std::collections::BTreeMap;
use vtstorage_engine::leaf::identity_hashes;
use vtstorage_engine::store::StoreView;
use vtstorage_format::batch::{SpanBatch, SpanReader, SpanRow};
use vtstorage_format::block::StoredBlock;
use xxhash_rust::xxh3::xxh3_64_with_seed;

pub(super) enum SourceBlock<'b> {
    /// It is downloaded without the rest of its object.
    Cold {
        day: Date,
        object: &'b str,
        entry: &'b ManifestBlockEntry,
    },
    /// The rows that an upload of `extent` would have.
    Local {
        view: &'b StoreView,
        block: &'b StoredBlock,
        extent: &'b Extent,
    },
}

impl SourceBlock<'_> {
    pub(super) fn max_rows(&self) -> usize {
        match *self {
            Self::Cold { entry, .. } => entry.rows() as usize,
            Self::Local { block, .. } => block.summary.rows as usize,
        }
    }

    pub(super) fn read(&self, worker: &BucketWorker) -> Result<Vec<SpanBatch>, BucketError> {
        match *self {
            Self::Cold { day, object, entry } => {
                let download = |piece| worker.wait(worker.client.get_piece(object, piece));
                let header = download(entry.header)?;
                let streams = download(entry.streams)?;
                let chunks = download(entry.chunks)?;
                Ok(open_block(day, &header, &streams, &chunks)?.to_batches()?)
            }
            Self::Local { view, block, extent } => {
                worker.checkpoint()?;
                Ok(rows_to_upload(view, block, extent)?)
            }
        }
    }
}

pub(super) fn list_blocks(day: Date, objects: &[ObjectEntry]) -> impl Iterator<Item = SourceBlock<'_>> {
    objects.iter().flat_map(move |object| {
        object.blocks.iter().map(move |entry| SourceBlock::Cold {
            day,
            object: &object.name,
            entry,
        })
    })
}

pub(super) fn list_run_blocks(runs: &[RunManifest]) -> Vec<SourceBlock<'_>> {
    runs.iter().flat_map(|run| list_blocks(run.day, &run.objects)).collect()
}

/// A collision only causes a record to be read, because the merge compares the ids themselves.
pub(super) fn id_hash(tenant: TenantId, row: &SpanRow) -> u64 {
    xxh3_64_with_seed(&row.span_id.0, row.hash ^ tenant.0)
}

/// The records of one side that have the same span id.
#[derive(Default)]
pub(super) struct IdRecords {
    pub(super) spans: Vec<Span>,
    pub(super) identity_hashes: Vec<u64>,
}

/// Returns the records of `blocks` whose [`id_hash`] is wanted.
pub(super) fn read_records<'a, 'b: 'a>(
    worker: &BucketWorker,
    blocks: impl IntoIterator<Item = &'a SourceBlock<'b>>,
    is_wanted: impl Fn(u64) -> bool,
) -> Result<BTreeMap<(TenantId, TraceId, SpanId), IdRecords>, BucketError> {
    let mut by_id: BTreeMap<_, IdRecords> = BTreeMap::new();
    for block in blocks {
        for batch in block.read(worker)? {
            let mut reader = SpanReader::new(&batch);
            for (index, (row, hash)) in batch.rows.iter().zip(identity_hashes(&batch)).enumerate() {
                if is_wanted(id_hash(batch.tenant, row)) {
                    let records = by_id.entry((batch.tenant, row.trace_id, row.span_id)).or_default();
                    records.spans.push(reader.span(index)?);
                    records.identity_hashes.push(hash);
                }
            }
        }
    }
    Ok(by_id)
}
