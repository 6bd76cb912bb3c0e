//! Deserializes a batch from a WAL record. Validates everything that other code relies on: column indexes, string
//! bounds and string encoding.

use super::varint::{RecordInput, corrupt_record, zigzag_decode};
use super::{ArenaCursor, FIELDS_BY_TAG, PreviousSpan, RECENT_CACHE_SLOTS, RecentSliceCache, span_bits};
use crate::batch::origin_cache::{OriginCache, OriginKind};
use crate::batch::{
    ArenaSlice, BatchCell, CellColumn, CellKind, CellTable, CellValue, EncodedOrigin, EventRow, LinkRow, SpanBatch,
    SpanRow,
};
use common_model::ids::{SpanId, TraceId};
use common_model::otlp::fast_path;
use common_model::otlp::view::{GroupView, MAX_VALUE_DEPTH, ValueView};
use vtstorage_disk::error::StorageError;

impl SpanBatch {
    /// Reads a batch written by [`Self::write_record`]. The caller must set the tenant and epoch. Resources and scopes
    /// are shared through `origin_cache`.
    pub fn from_record(origin_cache: &OriginCache, strings: &[u8], rows: &[u8]) -> Result<Self, StorageError> {
        let mut strings = RecordInput(strings);
        let mut input = RecordInput(rows);
        let arena = strings.read_bytes(input.read_varint_as()?)?;
        let mut reader = BatchRecordReader { arena, strings, input };
        let mut batch = Self {
            arena: reader.arena.to_vec(),
            resources: reader.read_origins(origin_cache, OriginKind::Resource)?,
            scopes: reader.read_origins(origin_cache, OriginKind::Scope)?,
            ..Self::default()
        };
        let mut cursor = ArenaCursor::default();
        batch.spans = reader.read_table(&mut cursor)?;
        batch.event_cells = reader.read_table(&mut cursor)?;
        batch.link_cells = reader.read_table(&mut cursor)?;
        batch.events = reader.read_events(batch.event_cells.cells.len())?;
        batch.links = reader.read_links(batch.link_cells.cells.len())?;
        batch.rows = reader.read_rows(&batch)?;
        if reader.input.0.is_empty() && reader.strings.0.is_empty() {
            Ok(batch)
        } else {
            Err(corrupt_record("unexpected trailing bytes"))
        }
    }
}

/// Minimum encoded size of a span row.
const MIN_ROW_BYTES: usize = 12;

struct BatchRecordReader<'a> {
    arena: &'a [u8],
    /// The part of the string section after the arena.
    strings: RecordInput<'a>,
    input: RecordInput<'a>,
}

/// Converts per-row counts of cells, events or links into end offsets, and checks them against the table's length.
struct EndOffsetTracker {
    end: u32,
    table_len: usize,
}

impl EndOffsetTracker {
    fn new(table_len: usize) -> Self {
        Self { end: 0, table_len }
    }

    /// Advances by a row with `count` elements and returns its end offset.
    #[inline]
    fn advance(&mut self, count: u32) -> Result<u32, StorageError> {
        let end = self
            .end
            .checked_add(count)
            .filter(|end| *end as usize <= self.table_len);
        self.end = end.ok_or_else(|| corrupt_record("a row exceeds the available data"))?;
        Ok(self.end)
    }
}

impl BatchRecordReader<'_> {
    fn read_origins(
        &mut self,
        origin_cache: &OriginCache,
        kind: OriginKind,
    ) -> Result<Vec<EncodedOrigin>, StorageError> {
        let count = self.input.read_count()?;
        let mut scratch = Vec::new();
        let mut origins: Vec<EncodedOrigin> = Vec::with_capacity(count);
        for index in 0..count {
            let distance: usize = self.input.read_varint_as()?;
            origins.push(if distance == 0 {
                let length = self.input.read_varint_as()?;
                let group = GroupView::read(self.strings.read_bytes(length)?)?;
                origin_cache.intern(&group, kind, &mut scratch)?
            } else {
                let earlier = index.checked_sub(distance).and_then(|earlier| origins.get(earlier));
                earlier
                    .cloned()
                    .ok_or_else(|| corrupt_record("invalid resource reference"))?
            });
        }
        Ok(origins)
    }

    fn read_table(&mut self, cursor: &mut ArenaCursor) -> Result<CellTable, StorageError> {
        let count = self.input.read_count()?;
        let columns = (0..count)
            .map(|_| self.read_column(cursor))
            .collect::<Result<Vec<_>, _>>()?;
        let mut recent = vec![RecentSliceCache::default(); columns.len()];
        let count = self.input.read_count()?;
        let mut cells = Vec::with_capacity(count);
        for _ in 0..count {
            cells.push(self.read_cell(&mut recent, cursor)?);
        }
        Ok(CellTable { columns, cells })
    }

    fn read_column(&mut self, cursor: &mut ArenaCursor) -> Result<CellColumn, StorageError> {
        let tag: usize = self.input.read_varint_as()?;
        match FIELDS_BY_TAG.get(tag) {
            Some(field) => Ok(*field),
            None if tag == FIELDS_BY_TAG.len() => {
                let key = self.read_slice(&mut RecentSliceCache::default(), cursor, CellKind::Str)?;
                Ok(CellColumn::Attr(key))
            }
            None => Err(corrupt_record("an unknown field")),
        }
    }

    #[inline]
    fn read_cell(
        &mut self,
        recent: &mut [RecentSliceCache],
        cursor: &mut ArenaCursor,
    ) -> Result<BatchCell, StorageError> {
        let tag = self.input.read_varint()?;
        let kind = CellKind::from_number((tag & 7) as u8).ok_or_else(|| corrupt_record("an unknown type"))?;
        let column = u16::try_from(tag >> 3).map_err(|_| corrupt_record("a number is too large"))?;
        let recent = recent.get_mut(usize::from(column));
        let recent = recent.ok_or_else(|| corrupt_record("a cell has no column"))?;
        let value = if kind.is_byte_string() {
            CellValue::ByteString(kind, self.read_slice(recent, cursor, kind)?)
        } else {
            let bits = zigzag_decode(self.input.read_varint()?);
            match kind {
                CellKind::Bool => CellValue::Bool(bits != 0),
                CellKind::Int => CellValue::Int(bits.cast_signed()),
                CellKind::Double => CellValue::Double(f64::from_bits(bits)),
                _ => CellValue::Empty,
            }
        };
        Ok(BatchCell::new(column, value))
    }

    /// Reads a string reference written by [`ArenaCursor::write`].
    #[inline]
    fn read_slice(
        &mut self,
        recent: &mut RecentSliceCache,
        cursor: &mut ArenaCursor,
        kind: CellKind,
    ) -> Result<ArenaSlice, StorageError> {
        let tag = self.input.read_varint()?;
        let Some(new) = tag.checked_sub(RECENT_CACHE_SLOTS as u64) else {
            let text = recent.0.get(tag as usize);
            return text.copied().ok_or_else(|| corrupt_record("invalid string reference"));
        };
        let offset = match new % 2 {
            0 => cursor.next,
            _ => {
                let back = zigzag_decode(self.input.read_varint()?);
                u32::try_from(u64::from(cursor.next).wrapping_sub(back))
                    .map_err(|_| corrupt_record("a number is too large"))?
            }
        };
        let len = u32::try_from(new / 2).map_err(|_| corrupt_record("a number is too large"))?;
        let text = ArenaSlice { offset, len };
        self.validate_slice(text, kind)?;
        recent.put(text);
        cursor.next = offset + len;
        Ok(text)
    }

    fn validate_slice(&self, slice: ArenaSlice, kind: CellKind) -> Result<(), StorageError> {
        let bytes = self
            .arena
            .get(slice.offset as usize..)
            .and_then(|rest| rest.get(..slice.len as usize));
        let bytes = bytes.ok_or_else(|| corrupt_record("a string is out of bounds"))?;
        match kind {
            CellKind::Array => Ok(ValueView::Array(bytes).check(MAX_VALUE_DEPTH)?),
            // This may be a spill list, which adds one level around values that can have the maximum depth themselves.
            CellKind::Map => Ok(ValueView::Map(bytes).check(MAX_VALUE_DEPTH + 1)?),
            CellKind::Str if !fast_path::is_utf8(bytes) => Err(corrupt_record("a string is not UTF-8")),
            _ => Ok(()),
        }
    }

    fn read_events(&mut self, cells: usize) -> Result<Vec<EventRow>, StorageError> {
        let count = self.input.read_count()?;
        let mut cursor = ArenaCursor::default();
        let mut names = RecentSliceCache::default();
        let mut time = 0_u64;
        let mut ends = EndOffsetTracker::new(cells);
        let mut event = || {
            time = time.wrapping_add(zigzag_decode(self.input.read_varint()?));
            Ok(EventRow {
                time,
                name: self.read_slice(&mut names, &mut cursor, CellKind::Str)?,
                cells_end: ends.advance(self.input.read_varint_as()?)?,
            })
        };
        (0..count).map(|_| event()).collect()
    }

    fn read_links(&mut self, cells: usize) -> Result<Vec<LinkRow>, StorageError> {
        let count = self.input.read_count()?;
        let mut ends = EndOffsetTracker::new(cells);
        let mut link = || {
            Ok(LinkRow {
                trace_id: TraceId(self.input.read_array()?),
                span_id: SpanId(self.input.read_array()?),
                cells_end: ends.advance(self.input.read_varint_as()?)?,
            })
        };
        (0..count).map(|_| link()).collect()
    }

    fn read_rows(&mut self, batch: &SpanBatch) -> Result<Vec<SpanRow>, StorageError> {
        let count = self.input.read_count()?;
        let mut previous = PreviousSpan::default();
        let mut cursor = ArenaCursor::default();
        let mut names = RecentSliceCache::default();
        let mut ends = [
            EndOffsetTracker::new(batch.spans.cells.len()),
            EndOffsetTracker::new(batch.events.len()),
            EndOffsetTracker::new(batch.links.len()),
        ];
        let mut rows = Vec::with_capacity(count.min(self.input.0.len() / MIN_ROW_BYTES));
        for _ in 0..count {
            let name = self.read_slice(&mut names, &mut cursor, CellKind::Str)?;
            let row = self.read_row(&previous, name, &mut ends)?;
            if row.resource as usize >= batch.resources.len() || row.scope as usize >= batch.scopes.len() {
                return Err(corrupt_record("a span has no resource or scope"));
            }
            previous = PreviousSpan::from_row(&row);
            rows.push(row);
        }
        Ok(rows)
    }

    fn read_row(
        &mut self,
        previous: &PreviousSpan,
        name: ArenaSlice,
        [cells, events, links]: &mut [EndOffsetTracker; 3],
    ) -> Result<SpanRow, StorageError> {
        let bits = self.input.read_varint()?;
        let has = |bit: u64| bits & bit != 0;
        let (kind, status) = if has(span_bits::UNKNOWN_ENUM) {
            (self.input.read_varint_as()?, self.input.read_varint_as()?)
        } else {
            (
                (bits >> span_bits::KIND_SHIFT & 7) as u32,
                (bits >> span_bits::STATUS_SHIFT & 3) as u32,
            )
        };
        let trace_id = if has(span_bits::NEW_TRACE) {
            TraceId(self.input.read_array()?)
        } else {
            previous.trace
        };
        let span_id = SpanId(self.input.read_array()?);
        let parent = if has(span_bits::HAS_PARENT) {
            SpanId(self.input.read_array()?)
        } else {
            SpanId::default()
        };
        let (resource, scope) = if has(span_bits::NEW_ORIGIN) {
            (self.input.read_varint_as()?, self.input.read_varint_as()?)
        } else {
            (previous.resource, previous.scope)
        };
        let start = previous.start.wrapping_add(zigzag_decode(self.input.read_varint()?));
        let end = start.wrapping_add(zigzag_decode(self.input.read_varint()?));
        let cells_end = cells.advance(self.input.read_varint_as()?)?;
        let (event_count, link_count) = if has(span_bits::HAS_EVENTS_OR_LINKS) {
            (self.input.read_varint_as()?, self.input.read_varint_as()?)
        } else {
            (0, 0)
        };
        Ok(SpanRow {
            trace_id,
            hash: trace_id.hash(),
            span_id,
            parent,
            start,
            end,
            kind: kind.cast_signed(),
            status: status.cast_signed(),
            name,
            resource,
            scope,
            cells_end,
            events_end: events.advance(event_count)?,
            links_end: links.advance(link_count)?,
        })
    }
}
