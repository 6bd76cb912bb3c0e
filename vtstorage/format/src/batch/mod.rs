//! Row-oriented, in-memory storage for the spans of one request, or for rows read back from a block. Strings are slices
//! of the batch's arena. The data of a span is contiguous, so appending is cheap and sorting only moves row numbers.
//! Rows are converted to columns when a block is written.

mod arena;
mod cell;
mod cell_fields;
mod collector;
mod concat;
mod decode;
mod export;
mod intern;
mod key_index;
mod keys;
mod lookup;
mod nested;
mod origin_cache;
mod presence;
mod record;
mod search;
mod source;
mod span_encoder;
mod spans;
mod spill;
mod table_builder;

pub use crate::rows::CellKind;
pub(crate) use arena::bytes_equal;
pub use cell::{ArenaSlice, BatchCell, CellValue};
pub use keys::list_origin_keys;
pub use origin_cache::OriginCache;
pub use source::BatchRows;
pub use span_encoder::SpanEncoder;
pub use spans::{SpanReader, decode_byte_string, read_attributes, read_resource, read_scope};
pub use spill::{SpilledAttribute, spilled_attributes};
pub use table_builder::DecodeLimits;

use bytes::Bytes;
use common_model::ids::{Epoch, SpanId, TenantId, TraceId};
use common_model::invariant::DebugUnwrap;
use common_model::span::dedup::{MISSING_START_KEY, SpanEnding};
use common_model::span::{StatusCode, duration_nanos};

/// The meaning of a cell's column: an attribute, or an intrinsic field that most rows do not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CellColumn {
    /// The attribute with this key.
    Attr(ArenaSlice),
    /// Attributes without a dedicated column (the column limit was reached, or the key is repeated within the span),
    /// encoded as a `KeyValueList`.
    Spill,
    StatusMessage,
    TraceState,
    Flags,
    DroppedAttributes,
    DroppedEvents,
    DroppedLinks,
}

/// The cells of all spans, events or links of a batch, and the columns that they refer to.
#[derive(Clone, Debug, Default)]
pub struct CellTable {
    pub columns: Vec<CellColumn>,
    pub cells: Vec<BatchCell>,
}

/// The fields that every span has, and the end offsets of its cells, events and links. Each of these ranges starts
/// where the previous row's range ends.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct SpanRow {
    pub trace_id: TraceId,
    /// Cached result of [`TraceId::hash`].
    pub hash: u64,
    pub span_id: SpanId,
    /// All zeros for a root span.
    pub parent: SpanId,
    pub start: u64,
    pub end: u64,
    pub kind: i32,
    pub status: i32,
    pub name: ArenaSlice,
    pub resource: u32,
    pub scope: u32,
    pub cells_end: u32,
    pub events_end: u32,
    pub links_end: u32,
}

impl SpanRow {
    pub fn ending(&self) -> SpanEnding {
        SpanEnding {
            duration: duration_nanos(self.start, self.end),
            status: StatusCode(self.status),
        }
    }
}

/// One event of a span.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct EventRow {
    pub time: u64,
    pub name: ArenaSlice,
    pub cells_end: u32,
}

/// One link of a span.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct LinkRow {
    pub trace_id: TraceId,
    pub span_id: SpanId,
    pub cells_end: u32,
}

/// An origin is a resource or a scope together with its schema URL, encoded as a `ResourceSpans` or `ScopeSpans`
/// message without spans. Two origins are the same if their bytes are equal.
pub type EncodedOrigin = Bytes;

/// Decoded spans of one tenant, written under one epoch.
#[derive(Clone, Debug, Default)]
pub struct SpanBatch {
    pub tenant: TenantId,
    pub epoch: Epoch,
    /// Backing storage for the strings of all cells and rows.
    pub arena: Vec<u8>,
    pub rows: Vec<SpanRow>,
    pub spans: CellTable,
    pub events: Vec<EventRow>,
    pub event_cells: CellTable,
    pub links: Vec<LinkRow>,
    pub link_cells: CellTable,
    pub resources: Vec<EncodedOrigin>,
    pub scopes: Vec<EncodedOrigin>,
}

impl SpanBatch {
    /// Returns the bytes of an arena slice.
    #[inline]
    pub fn bytes(&self, slice: ArenaSlice) -> &[u8] {
        self.arena
            .get(slice.offset as usize..slice.offset as usize + slice.len as usize)
            .unwrap_or_default()
    }

    /// Returns an arena slice as a string. All strings were validated as UTF-8 on ingestion.
    pub fn string(&self, text: ArenaSlice) -> &str {
        std::str::from_utf8(self.bytes(text)).unwrap_or_default()
    }

    /// Returns the cells of a span.
    #[inline]
    pub fn row_cells(&self, row: usize) -> &[BatchCell] {
        let start = row
            .checked_sub(1)
            .and_then(|r| self.rows.get(r))
            .map_or(0, |r| r.cells_end);
        let end = self.rows.get(row).map(|r| r.cells_end).debug_unwrap_or_default();
        self.spans
            .cells
            .get(start as usize..end as usize)
            .debug_unwrap_or_default()
    }

    /// Returns the range of `events` that belongs to a span.
    pub fn row_events(&self, row: usize) -> std::ops::Range<usize> {
        let start = row
            .checked_sub(1)
            .and_then(|r| self.rows.get(r))
            .map_or(0, |r| r.events_end);
        start as usize..self.rows.get(row).map(|r| r.events_end).debug_unwrap_or_default() as usize
    }

    /// Returns the range of `links` that belongs to a span.
    pub fn row_links(&self, row: usize) -> std::ops::Range<usize> {
        let start = row
            .checked_sub(1)
            .and_then(|r| self.rows.get(r))
            .map_or(0, |r| r.links_end);
        start as usize..self.rows.get(row).map(|r| r.links_end).debug_unwrap_or_default() as usize
    }

    /// Returns the cells of an event.
    pub fn event_cells(&self, event: usize) -> &[BatchCell] {
        let start = event
            .checked_sub(1)
            .and_then(|e| self.events.get(e))
            .map_or(0, |e| e.cells_end);
        let end = self.events.get(event).map(|e| e.cells_end).debug_unwrap_or_default();
        self.event_cells
            .cells
            .get(start as usize..end as usize)
            .debug_unwrap_or_default()
    }

    /// Returns the cells of a link.
    pub fn link_cells(&self, link: usize) -> &[BatchCell] {
        let start = link
            .checked_sub(1)
            .and_then(|l| self.links.get(l))
            .map_or(0, |l| l.cells_end);
        let end = self.links.get(link).map(|l| l.cells_end).debug_unwrap_or_default();
        self.link_cells
            .cells
            .get(start as usize..end as usize)
            .debug_unwrap_or_default()
    }

    /// Returns the column that flags spans received without a start time, or `None` if the batch has no such span.
    pub fn no_start_column(&self) -> Option<u16> {
        let is_no_start_flag = |column: &CellColumn| matches!(column, CellColumn::Attr(key) if self.bytes(*key) == MISSING_START_KEY.as_bytes());
        self.spans
            .columns
            .iter()
            .position(is_no_start_flag)
            .map(|column| column as u16)
    }

    /// Approximate memory usage in bytes.
    pub fn memory_bytes(&self) -> usize {
        let cells = self.spans.cells.len() + self.event_cells.cells.len() + self.link_cells.cells.len();
        self.arena.len()
            + self.rows.len() * size_of::<SpanRow>()
            + self.events.len() * size_of::<EventRow>()
            + self.links.len() * size_of::<LinkRow>()
            + cells * size_of::<BatchCell>()
            + self
                .resources
                .iter()
                .chain(&self.scopes)
                .map(|o| o.len() + 32)
                .sum::<usize>()
            + size_of::<Self>()
    }

    /// Returns the earliest and latest span start time in nanoseconds, or `(u64::MAX, 0)` if the batch is empty.
    pub fn start_range(&self) -> (u64, u64) {
        self.rows.iter().fold((u64::MAX, 0), |(min, max), row| {
            (min.min(row.start), max.max(row.start))
        })
    }
}
