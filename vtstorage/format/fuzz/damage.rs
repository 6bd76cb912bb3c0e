//! Invariants of the block reader that must hold for arbitrary damage. Shared by the fuzz target and by the test that
//! runs its corpus. In both, `crate` has the items of `vtstorage_format`.
//!
//! Random bytes are never a block, so an input is a list of edits to a valid one. An edit has four bytes:
//!
//! | Bytes | Meaning |
//! |---|---|
//! | 0 | The part: 0 is the uncompressed header, and the chunks follow |
//! | 1, 2 | The offset in that part, little-endian |
//! | 3 | The bits to flip there. Zero truncates the part there instead |
//!
//! Checksums belong to RocksDB and to object storage, so this damage reaches the decoders. It also means that flipped
//! bits can give other spans, and only truncation must be detected.

use crate::batch::{DecodeLimits, SpanBatch, SpanReader};
use crate::block::{Block, BlockHeader, BlockId, BlockOptions, CachePolicy, EncodedBlock, MemoryChunks, encode};
use crate::codec::{compress_page, decompress_page};
use crate::rows::{RowSet, RowSource};
use crate::testing::{NOON, fixed_request, to_memory_block};
use common_model::ids::{Epoch, SpanId, TenantId, TraceId};
use common_model::otlp::encode::protobuf;
use common_model::span::Span;
use common_model::time::UnixNanos;
use common_model::value::Attribute;
use common_plan::query::{AttrLevel, Column, SpanField};
use prost::Message as _;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

/// Length of the format version that precedes the compressed fields of a header.
const VERSION_BYTES: usize = 4;
/// Low enough that some attributes are spilled.
const MAX_COLUMNS: usize = 6;
/// More than one page of rows, so that every stream encoding occurs.
const PLAIN_SPANS: u64 = 1_100;

pub(crate) struct BlockChecker {
    encoded: EncodedBlock,
    version: Vec<u8>,
    header_fields: Vec<u8>,
    spans: Vec<Span>,
}

impl BlockChecker {
    pub(crate) fn new() -> Self {
        let limits = DecodeLimits {
            max_columns: MAX_COLUMNS,
        };
        let batch =
            |tenant: u64, otlp: Vec<u8>| Arc::new(SpanBatch::decode(TenantId(tenant), Epoch(0), otlp, limits).unwrap());
        let batches = [
            batch(0, fixed_request(PLAIN_SPANS).encode_to_vec()),
            batch(1, protobuf(&conversation())),
        ];
        let options = BlockOptions {
            max_columns: MAX_COLUMNS,
            ..BlockOptions::default()
        };
        let encoded = encode(&batches, &options).unwrap().remove(0);
        assert!(encoded.header.pool.is_some(), "the block should have a text pool");
        let header = encoded.header.to_bytes().unwrap();
        let (version, fields) = header.split_at(VERSION_BYTES);
        Self {
            version: version.to_vec(),
            header_fields: decompress_page(fields, usize::MAX).unwrap(),
            spans: read_spans(&to_memory_block(encoded.clone())).unwrap(),
            encoded,
        }
    }

    /// Applies `edits` to the block and reads it. A block that is only truncated must give an error or its original
    /// spans.
    pub(crate) fn check(&self, edits: &[u8]) {
        let mut header_fields = self.header_fields.clone();
        let mut chunks = self.encoded.chunks.clone();
        let mut has_flipped_bits = false;
        for &[part, low, high, bits] in edits.as_chunks::<4>().0 {
            let bytes = match usize::from(part) % (chunks.len() + 1) {
                0 => &mut header_fields,
                number => &mut chunks[number - 1].1,
            };
            let offset = usize::from(u16::from_le_bytes([low, high])) % bytes.len().max(1);
            if bits == 0 {
                bytes.truncate(offset);
            } else if let Some(byte) = bytes.get_mut(offset) {
                *byte ^= bits;
                has_flipped_bits = true;
            }
        }
        let mut header = self.version.clone();
        compress_page(&header_fields, &mut header).unwrap();
        let Ok(header) = BlockHeader::from_bytes(&header) else {
            assert!(header_fields != self.header_fields, "an intact header is rejected");
            return;
        };
        let block = Block {
            id: BlockId(1),
            day: self.encoded.day,
            header: Arc::new(header),
            chunks: Arc::new(MemoryChunks::new(chunks)),
        };
        if let Ok(spans) = read_spans(&block) {
            assert!(has_flipped_bits || spans == self.spans, "truncation changed the spans");
        }
        read_columns(&block);
    }
}

/// Returns spans that each repeat and extend the long string of the previous one, which the text pool deduplicates.
fn conversation() -> Vec<Span> {
    let span = |turn: u8| {
        let words = (0..u32::from(turn) * 200).map(|word| format!("word {word} "));
        Span {
            trace_id: TraceId([9; 16]),
            span_id: SpanId([turn; 8]),
            parent_span_id: (turn > 1).then_some(SpanId([1; 8])),
            start: UnixNanos(NOON),
            end: UnixNanos(NOON + 1),
            attributes: vec![Attribute::new("prompt", words.collect::<String>())],
            ..Span::default()
        }
    };
    (1..=8).map(span).collect()
}

/// Reads all rows, as merges and trace lookups do.
fn read_spans(block: &Block) -> Result<Vec<Span>, StorageError> {
    let mut spans = Vec::new();
    for batch in block.to_batches()? {
        let mut reader = SpanReader::new(&batch);
        for row in 0..batch.rows.len() {
            spans.push(reader.span(row)?);
        }
    }
    Ok(spans)
}

/// Reads single columns, as filters and aggregates do. Each read may fail, but must not panic.
fn read_columns(block: &Block) {
    let columns = [
        Column::Field(SpanField::TraceId),
        Column::Field(SpanField::ParentSpanId),
        Column::Field(SpanField::Name),
        Column::Field(SpanField::Start),
        Column::Field(SpanField::Duration),
        Column::span("size"),
        Column::span("map"),
        Column::span("prompt"),
        Column::service(),
        Column::scope("text"),
        Column::event("text"),
        Column::link("int"),
    ];
    let mut rows = block.rows(CachePolicy::NoFill);
    let row_count = rows.row_count();
    // Few rows are read by page, and many as a whole column.
    for range in [0..row_count.min(3), 0..row_count] {
        let selection = RowSet::from_range(row_count, range);
        for column in &columns {
            let _ = rows.load(column, &selection);
        }
        let _ = rows.root_rows(&selection);
        let _ = rows.trace_runs(TenantId(0), &selection);
        let _ = rows.origins(AttrLevel::Resource, &selection);
    }
    for column in &columns {
        let _ = rows.may_contain(column, "read");
    }
    let _ = rows.trace_rows(TenantId(0), TraceId([1; 16]));
}
