//! Converts the sparse columns of a range of span, event or link rows back into cells.

use super::copied_strings::CopiedStringCache;
use crate::batch::{ArenaSlice, BatchCell, CellKind, CellValue};
use crate::block::header::{ColumnData, ColumnField, ColumnMeta, TableMeta};
use crate::block::layout::ColumnCounts;
use crate::block::pages::{PageReader, prefetch};
use crate::codec::PAGE_VALUES;
use crate::codec::strings::StringEncoding;
use common_model::ids::{SpanId, TraceId};
use hashbrown::HashMap;
use std::ops::Range;
use vtstorage_disk::error::StorageError;

/// Reads columns as cells, copying their strings into one arena.
pub(super) struct CellReader<'p, 'b> {
    pub(super) pages: &'p mut PageReader<'b>,
    pub(super) arena: Vec<u8>,
    /// The dictionary entries already copied into the arena, keyed by the dictionary's stream.
    copied: HashMap<u16, CopiedStringCache>,
}

/// The values of one column for a range of rows, with a read position.
#[derive(Default)]
struct ColumnCursor {
    values: Vec<CellValue>,
    position: usize,
    /// True if the values belong in [`RowReferences`] instead of cells.
    are_references: bool,
}

impl ColumnCursor {
    fn next_value(&mut self) -> Result<CellValue, StorageError> {
        self.position += 1;
        let value = self.values.get(self.position - 1).copied();
        value.ok_or_else(|| StorageError::corrupt("block", "a column is too short"))
    }

    /// Returns the value before the one that was read last.
    fn previous_value(&self) -> Option<CellValue> {
        self.values.get(self.position.checked_sub(2)?).copied()
    }
}

/// The sparse values of a row that do not become cells: ids, and the ranges of its events and links.
#[derive(Default)]
pub(super) struct RowReferences {
    pub(super) external_parent: Option<SpanId>,
    pub(super) events: Option<Range<u32>>,
    pub(super) links: Option<Range<u32>>,
    pub(super) link_trace: Option<TraceId>,
    pub(super) link_span: Option<SpanId>,
}

impl RowReferences {
    /// True if values of `field` are stored in this struct.
    fn holds_field(field: &ColumnField) -> bool {
        matches!(
            field,
            ColumnField::ExternalParent
                | ColumnField::LinkSpan
                | ColumnField::LinkTrace
                | ColumnField::EventsEnd
                | ColumnField::LinksEnd
        )
    }
}

impl<'p, 'b> CellReader<'p, 'b> {
    pub(super) fn new(pages: &'p mut PageReader<'b>) -> Self {
        Self {
            pages,
            arena: Vec::new(),
            copied: HashMap::new(),
        }
    }

    /// Appends the cells of `rows` to `cells`. Returns the references and the end offset of the cells of each row.
    pub(super) fn read_table(
        &mut self,
        table: &TableMeta,
        rows: Range<u32>,
        cells: &mut Vec<BatchCell>,
    ) -> Result<Vec<(RowReferences, u32)>, StorageError> {
        let layout = self.pages.layout(table)?;
        let page = rows.start as usize / PAGE_VALUES;
        let page_start = (page * PAGE_VALUES) as u32;
        let mut codes = Vec::with_capacity((rows.end - page_start) as usize);
        self.pages.read_ints(&table.shapes, page_start..rows.end, &mut codes)?;
        let (before, codes) = codes.split_at(((rows.start - page_start) as usize).min(codes.len()));
        let counts = ColumnCounts::new(table.columns.len(), &layout, before, codes);
        let mut cursors: Vec<ColumnCursor> = Vec::new();
        cursors.resize_with(table.columns.len(), ColumnCursor::default);
        let needed = |number: usize| {
            let (before, count) = counts.get(number);
            (count > 0).then(|| (number, layout.rank(number as u16, page) + before, count))
        };
        let needed = (0..table.columns.len()).filter_map(needed).collect::<Vec<_>>();
        prefetch::columns(self.pages, table, &needed)?;
        for (number, first, count) in needed {
            if let (Some(cursor), Some(column)) = (cursors.get_mut(number), table.columns.get(number)) {
                *cursor = self.read_cursor(column, first, count)?;
            }
        }
        cells.reserve(cursors.iter().map(|cursor| cursor.values.len()).sum());
        let mut out = Vec::with_capacity(codes.len());
        for code in codes {
            let mut references = RowReferences::default();
            for column in layout.shape(*code) {
                let cursor = cursors.get_mut(usize::from(*column));
                let cursor =
                    cursor.ok_or_else(|| StorageError::corrupt("block", "a shape refers to an unknown column"))?;
                let value = cursor.next_value()?;
                match table.columns.get(usize::from(*column)) {
                    Some(meta) if cursor.are_references => {
                        self.set_reference(&meta.field, value, cursor.previous_value(), &mut references)
                    }
                    _ => cells.push(BatchCell::new(*column, value)),
                }
            }
            out.push((references, cells.len() as u32));
        }
        Ok(out)
    }

    /// Reads the values `first..first + count` of a column. For end offsets, the preceding value is included too,
    /// because it is the start of the first range.
    fn read_cursor(&mut self, column: &ColumnMeta, first: u32, count: u32) -> Result<ColumnCursor, StorageError> {
        let (values, position) = match column.field {
            ColumnField::EventsEnd | ColumnField::LinksEnd if first == 0 => {
                let mut values = vec![CellValue::Int(0)];
                values.extend(self.read_values(column, 0..count)?);
                (values, 1)
            }
            ColumnField::EventsEnd | ColumnField::LinksEnd => (self.read_values(column, first - 1..first + count)?, 1),
            _ => (self.read_values(column, first..first + count)?, 0),
        };
        Ok(ColumnCursor {
            values,
            position,
            are_references: RowReferences::holds_field(&column.field),
        })
    }

    /// Stores a value that does not become a cell in `references`.
    fn set_reference(
        &self,
        field: &ColumnField,
        value: CellValue,
        previous: Option<CellValue>,
        references: &mut RowReferences,
    ) {
        let bytes = |value: CellValue| match value {
            CellValue::ByteString(_, text) => self
                .arena
                .get(text.offset as usize..(text.offset + text.len) as usize)
                .unwrap_or_default(),
            _ => &[],
        };
        let span_id = |value| bytes(value).first_chunk::<8>().map(|id| SpanId(*id));
        match field {
            ColumnField::ExternalParent => references.external_parent = span_id(value),
            ColumnField::LinkSpan => references.link_span = span_id(value),
            ColumnField::LinkTrace => references.link_trace = bytes(value).first_chunk::<16>().map(|id| TraceId(*id)),
            ColumnField::EventsEnd => references.events = Some(to_offset(previous)..to_offset(Some(value))),
            ColumnField::LinksEnd => references.links = Some(to_offset(previous)..to_offset(Some(value))),
            _ => {}
        }
    }

    /// Reads a range of values of a column, copying strings into the arena.
    pub(super) fn read_values(
        &mut self,
        column: &ColumnMeta,
        range: Range<u32>,
    ) -> Result<Vec<CellValue>, StorageError> {
        let arena = &mut self.arena;
        let mut out = Vec::with_capacity(range.len());
        let kind = column.kind;
        match &column.data {
            ColumnData::Empty => out.resize(range.len(), CellValue::Empty),
            ColumnData::Numbers(stream) => {
                let mut bits = Vec::with_capacity(range.len());
                self.pages.read_ints(stream, range, &mut bits)?;
                out.extend(
                    bits.iter()
                        .map(|bits| value_from_bits(kind.unwrap_or(CellKind::Int), *bits)),
                );
            }
            ColumnData::Texts(stream) => match kind {
                Some(kind) => {
                    self.pages.for_each_string(stream, range, |text| {
                        out.push(CellValue::ByteString(kind, append_to_arena(arena, text)))
                    })?;
                }
                None => self
                    .pages
                    .for_each_string(stream, range, |value| out.push(decode_mixed(value, arena)))?,
            },
            ColumnData::Dict { dict, codes } => {
                let kind = kind.unwrap_or(CellKind::Str);
                let mut value_codes: Vec<u64> = Vec::with_capacity(range.len());
                self.pages.read_ints(codes, range, &mut value_codes)?;
                // A dictionary with a single entry has no stream number to use as a key.
                let mut single_entry;
                let copied = match dict.encoding {
                    StringEncoding::Const(_) => {
                        single_entry = CopiedStringCache::new(1);
                        &mut single_entry
                    }
                    StringEncoding::Paged => {
                        let entry = self.copied.entry(dict.segments.stream);
                        entry.or_insert_with(|| CopiedStringCache::new(dict.count))
                    }
                };
                for code in value_codes {
                    let code = code as u32;
                    let text = copied.get_or_copy(code, || {
                        let mut text = ArenaSlice::default();
                        let copy = |bytes: &[u8]| text = append_to_arena(arena, bytes);
                        self.pages
                            .for_each_string(dict, code..code.saturating_add(1), copy)
                            .map(|()| text)
                    })?;
                    out.push(CellValue::ByteString(kind, text));
                }
            }
            ColumnData::Fixed(stream) => {
                let ids = self.pages.read_fixed(stream, range)?;
                let ids = ids.chunks(usize::from(stream.width.max(1)));
                out.extend(ids.map(|id| CellValue::ByteString(CellKind::Bytes, append_to_arena(arena, id))));
            }
        }
        Ok(out)
    }
}

/// Appends a string to the arena and returns its location.
pub(super) fn append_to_arena(arena: &mut Vec<u8>, text: &[u8]) -> ArenaSlice {
    let offset = arena.len() as u32;
    arena.extend_from_slice(text);
    ArenaSlice {
        offset,
        len: text.len() as u32,
    }
}

fn to_offset(value: Option<CellValue>) -> u32 {
    match value {
        Some(CellValue::Int(i)) => i as u32,
        _ => 0,
    }
}

fn value_from_bits(kind: CellKind, bits: u64) -> CellValue {
    match kind {
        CellKind::Bool => CellValue::Bool(bits != 0),
        CellKind::Double => CellValue::Double(f64::from_bits(bits)),
        _ => CellValue::Int(bits.cast_signed()),
    }
}

/// Decodes a value of a mixed-type column. See [`ColumnMeta::kind`].
fn decode_mixed(value: &[u8], arena: &mut Vec<u8>) -> CellValue {
    let Some((kind, body)) = value.split_first() else {
        return CellValue::Empty;
    };
    match CellKind::from_number(*kind) {
        None | Some(CellKind::Empty) => CellValue::Empty,
        Some(kind) if kind.is_byte_string() => CellValue::ByteString(kind, append_to_arena(arena, body)),
        Some(kind) => value_from_bits(
            kind,
            body.first_chunk::<8>().map_or(0, |bits| u64::from_le_bytes(*bits)),
        ),
    }
}
