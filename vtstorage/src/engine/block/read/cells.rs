//! The sparse columns of some rows back into cells: of spans, events and links alike.

use super::copied::CopiedTexts;
use crate::engine::batch::{Cell, CellKind, Scalar, Text};
use crate::engine::block::header::{ColumnData, ColumnMeta, Field, TableMeta};
use crate::engine::block::layout::ColumnCounts;
use crate::engine::block::pages::{Pages, prefetch};
use crate::engine::codec::PAGE_VALUES;
use crate::engine::codec::texts::TextEncoding;
use crate::engine::error::StorageError;
use common::ids::{SpanId, TraceId};
use hashbrown::HashMap;
use std::ops::Range;

/// Reads columns as cells; their texts lie in one arena.
pub(super) struct CellReader<'p, 'b> {
    pub(super) pages: &'p mut Pages<'b>,
    pub(super) arena: Vec<u8>,
    /// By the stream of their dictionary
    copied: HashMap<u16, CopiedTexts>,
}

/// Values of one column for a run of rows, and how many were taken.
#[derive(Default)]
struct Run {
    values: Vec<Scalar>,
    taken: usize,
    /// Whether they say something else than cells do: see [`References`]
    are_references: bool,
}

impl Run {
    fn take(&mut self) -> Result<Scalar, StorageError> {
        self.taken += 1;
        let value = self.values.get(self.taken - 1).copied();
        value.ok_or_else(|| StorageError::corrupt("block", "a column is too short"))
    }

    /// The value before the one that was taken last.
    fn before(&self) -> Option<Scalar> {
        self.values.get(self.taken.checked_sub(2)?).copied()
    }
}

/// What a row's cells say beyond attributes and sparse fields.
#[derive(Default)]
pub(super) struct References {
    pub(super) outer_parent: Option<SpanId>,
    pub(super) events: Option<Range<u32>>,
    pub(super) links: Option<Range<u32>>,
    pub(super) link_trace: Option<TraceId>,
    pub(super) link_span: Option<SpanId>,
}

impl References {
    /// Whether values of a field belong here.
    fn have(field: &Field) -> bool {
        matches!(
            field,
            Field::OuterParent | Field::LinkSpan | Field::LinkTrace | Field::EventsEnd | Field::LinksEnd
        )
    }
}

impl<'p, 'b> CellReader<'p, 'b> {
    pub(super) fn new(pages: &'p mut Pages<'b>) -> Self {
        Self {
            pages,
            arena: Vec::new(),
            copied: HashMap::new(),
        }
    }

    /// Appends the cells of `rows` to `cells`; for each row what else they say, and where its cells end.
    pub(super) fn table(
        &mut self,
        table: &TableMeta,
        rows: Range<u32>,
        cells: &mut Vec<Cell>,
    ) -> Result<Vec<(References, u32)>, StorageError> {
        let layout = self.pages.layout(table)?;
        let page = rows.start as usize / PAGE_VALUES;
        let page_start = (page * PAGE_VALUES) as u32;
        let mut codes = Vec::with_capacity((rows.end - page_start) as usize);
        self.pages.ints(&table.shapes, page_start..rows.end, &mut codes)?;
        let (before, codes) = codes.split_at(((rows.start - page_start) as usize).min(codes.len()));
        let counts = ColumnCounts::new(table.columns.len(), &layout, before, codes);
        let mut runs: Vec<Run> = Vec::new();
        runs.resize_with(table.columns.len(), Run::default);
        let needed = |number: usize| {
            let (before, here) = counts.of(number);
            (here > 0).then(|| (number, layout.rank(number as u16, page) + before, here))
        };
        let needed = (0..table.columns.len()).filter_map(needed).collect::<Vec<_>>();
        prefetch::columns(self.pages, table, &needed)?;
        for (number, first, here) in needed {
            if let (Some(run), Some(column)) = (runs.get_mut(number), table.columns.get(number)) {
                *run = self.run(column, first, here)?;
            }
        }
        cells.reserve(runs.iter().map(|run| run.values.len()).sum());
        let mut out = Vec::with_capacity(codes.len());
        for code in codes {
            let mut references = References::default();
            for column in layout.shape(*code) {
                let run = runs.get_mut(usize::from(*column));
                let run = run.ok_or_else(|| StorageError::corrupt("block", "a shape refers to an unknown column"))?;
                let value = run.take()?;
                match table.columns.get(usize::from(*column)) {
                    Some(meta) if run.are_references => {
                        self.note_reference(&meta.field, value, run.before(), &mut references)
                    }
                    _ => cells.push(Cell::new(*column, value)),
                }
            }
            out.push((references, cells.len() as u32));
        }
        Ok(out)
    }

    /// The values `first..first + count` of a column; running ends have the one before them in front.
    fn run(&mut self, column: &ColumnMeta, first: u32, count: u32) -> Result<Run, StorageError> {
        let (values, taken) = match column.field {
            Field::EventsEnd | Field::LinksEnd if first == 0 => {
                let mut values = vec![Scalar::Int(0)];
                values.extend(self.values(column, 0..count)?);
                (values, 1)
            }
            Field::EventsEnd | Field::LinksEnd => (self.values(column, first - 1..first + count)?, 1),
            _ => (self.values(column, first..first + count)?, 0),
        };
        Ok(Run {
            values,
            taken,
            are_references: References::have(&column.field),
        })
    }

    /// Notes a value that is no cell.
    fn note_reference(&self, field: &Field, value: Scalar, before: Option<Scalar>, references: &mut References) {
        let bytes = |value: Scalar| match value {
            Scalar::Text(_, text) => self
                .arena
                .get(text.at as usize..(text.at + text.len) as usize)
                .unwrap_or_default(),
            _ => &[],
        };
        let span_id = |value| bytes(value).first_chunk::<8>().map(|id| SpanId(*id));
        match field {
            Field::OuterParent => references.outer_parent = span_id(value),
            Field::LinkSpan => references.link_span = span_id(value),
            Field::LinkTrace => references.link_trace = bytes(value).first_chunk::<16>().map(|id| TraceId(*id)),
            Field::EventsEnd => references.events = Some(number(before)..number(Some(value))),
            Field::LinksEnd => references.links = Some(number(before)..number(Some(value))),
            _ => {}
        }
    }

    /// Values of a column; texts go to the arena.
    pub(super) fn values(&mut self, column: &ColumnMeta, range: Range<u32>) -> Result<Vec<Scalar>, StorageError> {
        let arena = &mut self.arena;
        let mut out = Vec::with_capacity(range.len());
        let kind = column.kind;
        match &column.data {
            ColumnData::Empty => out.resize(range.len(), Scalar::Empty),
            ColumnData::Numbers(stream) => {
                let mut bits = Vec::with_capacity(range.len());
                self.pages.ints(stream, range, &mut bits)?;
                out.extend(bits.iter().map(|bits| scalar_of(kind.unwrap_or(CellKind::Int), *bits)));
            }
            ColumnData::Texts(stream) => match kind {
                Some(kind) => {
                    self.pages
                        .each_text(stream, range, |text| out.push(Scalar::Text(kind, append(arena, text))))?;
                }
                None => self
                    .pages
                    .each_text(stream, range, |value| out.push(mixed(value, arena)))?,
            },
            ColumnData::Dict { dict, codes } => {
                let kind = kind.unwrap_or(CellKind::Str);
                let mut wanted: Vec<u64> = Vec::with_capacity(range.len());
                self.pages.ints(codes, range, &mut wanted)?;
                // A dictionary of one text has no stream.
                let mut alone;
                let copied = match dict.encoding {
                    TextEncoding::Const(_) => {
                        alone = CopiedTexts::new(1);
                        &mut alone
                    }
                    TextEncoding::Paged => {
                        let known = self.copied.entry(dict.segments.stream);
                        known.or_insert_with(|| CopiedTexts::new(dict.count))
                    }
                };
                for code in wanted {
                    let code = code as u32;
                    let text = copied.get(code, || {
                        let mut text = Text::default();
                        let copy = |bytes: &[u8]| text = append(arena, bytes);
                        self.pages.each_text(dict, code..code + 1, copy).map(|()| text)
                    })?;
                    out.push(Scalar::Text(kind, text));
                }
            }
            ColumnData::Fixed(stream) => {
                let ids = self.pages.fixed(stream, range)?;
                let ids = ids.chunks(usize::from(stream.width.max(1)));
                out.extend(ids.map(|id| Scalar::Text(CellKind::Bytes, append(arena, id))));
            }
        }
        Ok(out)
    }
}

/// Puts a text behind others.
pub(super) fn append(arena: &mut Vec<u8>, text: &[u8]) -> Text {
    let at = arena.len() as u32;
    arena.extend_from_slice(text);
    Text {
        at,
        len: text.len() as u32,
    }
}

fn number(value: Option<Scalar>) -> u32 {
    match value {
        Some(Scalar::Int(i)) => i as u32,
        _ => 0,
    }
}

fn scalar_of(kind: CellKind, bits: u64) -> Scalar {
    match kind {
        CellKind::Bool => Scalar::Bool(bits != 0),
        CellKind::Double => Scalar::Double(f64::from_bits(bits)),
        _ => Scalar::Int(bits.cast_signed()),
    }
}

/// A value of a column of mixed types: see [`ColumnMeta::kind`].
fn mixed(value: &[u8], arena: &mut Vec<u8>) -> Scalar {
    let Some((kind, body)) = value.split_first() else {
        return Scalar::Empty;
    };
    match CellKind::from_number(*kind) {
        None | Some(CellKind::Empty) => Scalar::Empty,
        Some(kind) if kind.is_text() => Scalar::Text(kind, append(arena, body)),
        Some(kind) => scalar_of(
            kind,
            body.first_chunk::<8>().map_or(0, |bits| u64::from_le_bytes(*bits)),
        ),
    }
}
