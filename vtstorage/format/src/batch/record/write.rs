//! Serializes a batch as a WAL record.

use super::varint::{write as write_varint, zigzag_encode};
use super::{ArenaCursor, FIELDS_BY_TAG, PreviousSpan, RECENT_CACHE_SLOTS, RecentSliceCache, span_bits};
use crate::batch::{ArenaSlice, BatchCell, CellColumn, CellTable, EncodedOrigin, SpanBatch, SpanRow};

/// Number of preceding resources or scopes that each one is compared with for deduplication.
const RECENT_ORIGINS: usize = 64;

impl SpanBatch {
    /// Serializes the batch without its tenant and epoch, in the format that [`Self::from_record`] reads.
    pub fn write_record(&self, strings: &mut Vec<u8>, rows: &mut Vec<u8>) {
        rows.reserve(self.estimate_rows_size());
        write_varint(self.arena.len() as u64, rows);
        strings.extend_from_slice(&self.arena);
        write_origins(&self.resources, strings, rows);
        write_origins(&self.scopes, strings, rows);
        let mut cursor = ArenaCursor::default();
        for table in [&self.spans, &self.event_cells, &self.link_cells] {
            write_table(table, &mut cursor, rows);
        }
        self.write_events(rows);
        self.write_links(rows);
        self.write_rows(rows);
    }

    /// Returns a generous estimate of the size of the row section.
    fn estimate_rows_size(&self) -> usize {
        let cells = self.spans.cells.len() + self.event_cells.cells.len() + self.link_cells.cells.len();
        64 * self.rows.len() + 4 * cells + 1_024
    }

    fn write_events(&self, out: &mut Vec<u8>) {
        write_varint(self.events.len() as u64, out);
        let mut cursor = ArenaCursor::default();
        let mut names = RecentSliceCache::default();
        let mut time = 0;
        let mut cells = 0;
        for event in &self.events {
            write_varint(zigzag_encode(event.time.wrapping_sub(time)), out);
            cursor.write(event.name, &mut names, out);
            write_varint(u64::from(event.cells_end - cells), out);
            (time, cells) = (event.time, event.cells_end);
        }
    }

    fn write_links(&self, out: &mut Vec<u8>) {
        write_varint(self.links.len() as u64, out);
        let mut cells = 0;
        for link in &self.links {
            out.extend_from_slice(&link.trace_id.0);
            out.extend_from_slice(&link.span_id.0);
            write_varint(u64::from(link.cells_end - cells), out);
            cells = link.cells_end;
        }
    }

    fn write_rows(&self, out: &mut Vec<u8>) {
        write_varint(self.rows.len() as u64, out);
        let mut previous = PreviousSpan::default();
        let mut cursor = ArenaCursor::default();
        let mut names = RecentSliceCache::default();
        let mut cells = 0;
        let mut events = 0;
        let mut links = 0;
        for row in &self.rows {
            let counts = [row.cells_end - cells, row.events_end - events, row.links_end - links];
            cursor.write(row.name, &mut names, out);
            write_row(row, &previous, counts, out);
            previous = PreviousSpan::from_row(row);
            (cells, events, links) = (row.cells_end, row.events_end, row.links_end);
        }
    }
}

/// Writes each origin either as the distance to an identical earlier one, or as a zero followed by its size.
fn write_origins(origins: &[EncodedOrigin], strings: &mut Vec<u8>, out: &mut Vec<u8>) {
    write_varint(origins.len() as u64, out);
    for (index, origin) in origins.iter().enumerate() {
        let mut preceding = origins.iter().take(index).rev().take(RECENT_ORIGINS);
        // Identical origins share their bytes, so comparing pointers is enough.
        let duplicate =
            preceding.position(|earlier| earlier.as_ptr() == origin.as_ptr() && earlier.len() == origin.len());
        write_varint(duplicate.map_or(0, |distance| distance as u64 + 1), out);
        if duplicate.is_none() {
            write_varint(origin.len() as u64, out);
            strings.extend_from_slice(origin);
        }
    }
}

fn write_table(table: &CellTable, cursor: &mut ArenaCursor, out: &mut Vec<u8>) {
    write_varint(table.columns.len() as u64, out);
    for column in &table.columns {
        match column {
            CellColumn::Attr(key) => {
                write_varint(FIELDS_BY_TAG.len() as u64, out);
                cursor.write(*key, &mut RecentSliceCache::default(), out);
            }
            field => write_varint(
                FIELDS_BY_TAG
                    .iter()
                    .position(|candidate| candidate == field)
                    .unwrap_or_default() as u64,
                out,
            ),
        }
    }
    write_varint(table.cells.len() as u64, out);
    let mut recent = vec![RecentSliceCache::default(); table.columns.len()];
    for cell in &table.cells {
        write_cell(cell, &mut recent, cursor, out);
    }
}

#[inline]
fn write_cell(cell: &BatchCell, recent: &mut [RecentSliceCache], cursor: &mut ArenaCursor, out: &mut Vec<u8>) {
    write_varint(u64::from(cell.column) << 3 | cell.kind as u64, out);
    if !cell.kind.is_byte_string() {
        write_varint(zigzag_encode(cell.bits()), out);
    } else if let Some(recent) = recent.get_mut(usize::from(cell.column)) {
        cursor.write(cell.slice(), recent, out);
    }
}

#[inline]
fn write_row(row: &SpanRow, previous: &PreviousSpan, counts: [u32; 3], out: &mut Vec<u8>) {
    let [cells, events, links] = counts;
    let enums_fit_in_header = (0..8).contains(&row.kind) && (0..4).contains(&row.status);
    let flag = |is_set: bool, bit: u64| if is_set { bit } else { 0 };
    let bits = flag(row.trace_id != previous.trace, span_bits::NEW_TRACE)
        | flag(!row.parent.is_zero(), span_bits::HAS_PARENT)
        | flag(
            (row.resource, row.scope) != (previous.resource, previous.scope),
            span_bits::NEW_ORIGIN,
        )
        | flag(events + links > 0, span_bits::HAS_EVENTS_OR_LINKS);
    if enums_fit_in_header {
        let kind = row.kind.cast_unsigned();
        let status = row.status.cast_unsigned();
        let enums = u64::from(kind) << span_bits::KIND_SHIFT | u64::from(status) << span_bits::STATUS_SHIFT;
        write_varint(bits | enums, out);
    } else {
        write_varint(bits | span_bits::UNKNOWN_ENUM, out);
        write_varint(u64::from(row.kind.cast_unsigned()), out);
        write_varint(u64::from(row.status.cast_unsigned()), out);
    }
    if bits & span_bits::NEW_TRACE != 0 {
        out.extend_from_slice(&row.trace_id.0);
    }
    out.extend_from_slice(&row.span_id.0);
    if bits & span_bits::HAS_PARENT != 0 {
        out.extend_from_slice(&row.parent.0);
    }
    if bits & span_bits::NEW_ORIGIN != 0 {
        write_varint(u64::from(row.resource), out);
        write_varint(u64::from(row.scope), out);
    }
    write_varint(zigzag_encode(row.start.wrapping_sub(previous.start)), out);
    write_varint(zigzag_encode(row.end.wrapping_sub(row.start)), out);
    write_varint(u64::from(cells), out);
    if bits & span_bits::HAS_EVENTS_OR_LINKS != 0 {
        write_varint(u64::from(events), out);
        write_varint(u64::from(links), out);
    }
}

impl ArenaCursor {
    /// Writes a string reference. For a recently seen slice, this is its cache slot. Otherwise it is the length,
    /// followed by the offset if the slice is not at the expected position.
    #[inline]
    fn write(&mut self, slice: ArenaSlice, recent: &mut RecentSliceCache, out: &mut Vec<u8>) {
        if recent.put(slice) {
            return write_varint(RecentSliceCache::slot(slice) as u64, out);
        }
        let needs_offset = slice.offset != self.next;
        write_varint(
            RECENT_CACHE_SLOTS as u64 + u64::from(slice.len) * 2 + u64::from(needs_offset),
            out,
        );
        if needs_offset {
            write_varint(
                zigzag_encode(u64::from(self.next).wrapping_sub(u64::from(slice.offset))),
                out,
            );
        }
        self.next = slice.offset + slice.len;
    }
}
