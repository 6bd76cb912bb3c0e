//! From a record to a batch. All that others rely on is checked: numbers of columns, places of texts, their encoding.

use super::super::origin_cache::{Kind, OriginCache};
use super::super::{
    Cell, CellColumn, CellKind, CellTable, EventRow, LinkRow, Origin, Scalar, SpanBatch, SpanRow, Text,
};
use super::number::{Input, unfold, wrong};
use super::{Before, FIELDS, Recent, SLOTS, TextCursor, span_bits};
use crate::engine::error::StorageError;
use common::ids::{SpanId, TraceId};
use common::otlp::fast_path;
use common::otlp::view::{GroupView, MAX_VALUE_DEPTH, ValueView};

impl SpanBatch {
    /// The batch that [`Self::write_record`] wrote; tenant and epoch are for the caller to set. It shares `known` resources
    /// and scopes.
    pub fn from_record(known: &OriginCache, texts: &[u8], rows: &[u8]) -> Result<Self, StorageError> {
        let (mut texts, mut input) = (Input(texts), Input(rows));
        let arena = texts.bytes(input.small()?)?;
        let mut reader = Reader { arena, texts, input };
        let mut batch = Self {
            arena: reader.arena.to_vec(),
            resources: reader.origins(known, Kind::Resource)?,
            scopes: reader.origins(known, Kind::Scope)?,
            ..Self::default()
        };
        let mut cursor = TextCursor::default();
        batch.spans = reader.table(&mut cursor)?;
        batch.event_cells = reader.table(&mut cursor)?;
        batch.link_cells = reader.table(&mut cursor)?;
        batch.events = reader.events(batch.event_cells.cells.len())?;
        batch.links = reader.links(batch.link_cells.cells.len())?;
        batch.rows = reader.rows(&batch)?;
        match reader.input.0.is_empty() && reader.texts.0.is_empty() {
            true => Ok(batch),
            false => Err(wrong("unexpected trailing bytes")),
        }
    }
}

/// No span takes fewer bytes.
const LEAST_ROW: usize = 12;

struct Reader<'a> {
    arena: &'a [u8],
    /// Behind the arena
    texts: Input<'a>,
    input: Input<'a>,
}

/// Where the last row's cells, events or links end, and where the table does.
struct Ends {
    at: u32,
    all: usize,
}

impl Ends {
    fn new(all: usize) -> Self {
        Self { at: 0, all }
    }

    /// The end for a row that has so many.
    #[inline]
    fn after(&mut self, count: u32) -> Result<u32, StorageError> {
        let end = self.at.checked_add(count).filter(|end| *end as usize <= self.all);
        self.at = end.ok_or_else(|| wrong("a row exceeds the available data"))?;
        Ok(self.at)
    }
}

impl Reader<'_> {
    fn origins(&mut self, known: &OriginCache, kind: Kind) -> Result<Vec<Origin>, StorageError> {
        let (count, mut scratch) = (self.input.count()?, Vec::new());
        let mut origins: Vec<Origin> = Vec::with_capacity(count);
        for place in 0..count {
            let distance: usize = self.input.small()?;
            origins.push(if distance == 0 {
                let length = self.input.small()?;
                let group = GroupView::read(self.texts.bytes(length)?)?;
                known.read(&group, kind, &mut scratch)?
            } else {
                let same = place.checked_sub(distance).and_then(|same| origins.get(same));
                same.cloned().ok_or_else(|| wrong("invalid resource reference"))?
            });
        }
        Ok(origins)
    }

    fn table(&mut self, cursor: &mut TextCursor) -> Result<CellTable, StorageError> {
        let count = self.input.count()?;
        let columns = (0..count).map(|_| self.column(cursor)).collect::<Result<Vec<_>, _>>()?;
        let mut recent = vec![Recent::default(); columns.len()];
        let count = self.input.count()?;
        let mut cells = Vec::with_capacity(count);
        for _ in 0..count {
            cells.push(self.cell(&mut recent, cursor)?);
        }
        Ok(CellTable { columns, cells })
    }

    fn column(&mut self, cursor: &mut TextCursor) -> Result<CellColumn, StorageError> {
        let number: usize = self.input.small()?;
        match FIELDS.get(number) {
            Some(field) => Ok(*field),
            None if number == FIELDS.len() => {
                let key = self.text(&mut Recent::default(), cursor, CellKind::Str)?;
                Ok(CellColumn::Attr(key))
            }
            None => Err(wrong("an unknown field")),
        }
    }

    #[inline]
    fn cell(&mut self, recent: &mut [Recent], cursor: &mut TextCursor) -> Result<Cell, StorageError> {
        let number = self.input.number()?;
        let kind = CellKind::from_number((number & 7) as u8).ok_or_else(|| wrong("an unknown type"))?;
        let column = u16::try_from(number >> 3).map_err(|_| wrong("a number is too large"))?;
        let recent = recent.get_mut(usize::from(column));
        let recent = recent.ok_or_else(|| wrong("a cell has no column"))?;
        let value = if kind.is_text() {
            Scalar::Text(kind, self.text(recent, cursor, kind)?)
        } else {
            let bits = unfold(self.input.number()?);
            match kind {
                CellKind::Bool => Scalar::Bool(bits != 0),
                CellKind::Int => Scalar::Int(bits.cast_signed()),
                CellKind::Double => Scalar::Double(f64::from_bits(bits)),
                _ => Scalar::Empty,
            }
        };
        Ok(Cell::new(column, value))
    }

    /// See [`TextCursor::write`].
    #[inline]
    fn text(&mut self, recent: &mut Recent, cursor: &mut TextCursor, kind: CellKind) -> Result<Text, StorageError> {
        let number = self.input.number()?;
        let Some(new) = number.checked_sub(SLOTS as u64) else {
            let text = recent.0.get(number as usize);
            return text.copied().ok_or_else(|| wrong("invalid string reference"));
        };
        let at = match new % 2 {
            0 => cursor.next,
            _ => {
                let back = unfold(self.input.number()?);
                u32::try_from(u64::from(cursor.next).wrapping_sub(back)).map_err(|_| wrong("a number is too large"))?
            }
        };
        let len = u32::try_from(new / 2).map_err(|_| wrong("a number is too large"))?;
        let text = Text { at, len };
        self.check(text, kind)?;
        recent.put(text);
        cursor.next = at + len;
        Ok(text)
    }

    fn check(&self, text: Text, kind: CellKind) -> Result<(), StorageError> {
        let bytes = self
            .arena
            .get(text.at as usize..)
            .and_then(|rest| rest.get(..text.len as usize));
        let bytes = bytes.ok_or_else(|| wrong("a string is out of bounds"))?;
        match kind {
            CellKind::Array => Ok(ValueView::Array(bytes).check(MAX_VALUE_DEPTH)?),
            // It may be a list of attributes that have no column: these may be as deep as any.
            CellKind::Map => Ok(ValueView::Map(bytes).check(MAX_VALUE_DEPTH + 1)?),
            CellKind::Str if !fast_path::is_text(bytes) => Err(wrong("a string is not UTF-8")),
            _ => Ok(()),
        }
    }

    fn events(&mut self, cells: usize) -> Result<Vec<EventRow>, StorageError> {
        let count = self.input.count()?;
        let (mut cursor, mut names, mut time, mut ends) =
            (TextCursor::default(), Recent::default(), 0_u64, Ends::new(cells));
        let mut event = || {
            time = time.wrapping_add(unfold(self.input.number()?));
            Ok(EventRow {
                time,
                name: self.text(&mut names, &mut cursor, CellKind::Str)?,
                cells_end: ends.after(self.input.small()?)?,
            })
        };
        (0..count).map(|_| event()).collect()
    }

    fn links(&mut self, cells: usize) -> Result<Vec<LinkRow>, StorageError> {
        let (count, mut ends) = (self.input.count()?, Ends::new(cells));
        let mut link = || {
            Ok(LinkRow {
                trace_id: TraceId(self.input.array()?),
                span_id: SpanId(self.input.array()?),
                cells_end: ends.after(self.input.small()?)?,
            })
        };
        (0..count).map(|_| link()).collect()
    }

    fn rows(&mut self, batch: &SpanBatch) -> Result<Vec<SpanRow>, StorageError> {
        let count = self.input.count()?;
        let (mut before, mut cursor, mut names) = (Before::default(), TextCursor::default(), Recent::default());
        let mut ends = [
            Ends::new(batch.spans.cells.len()),
            Ends::new(batch.events.len()),
            Ends::new(batch.links.len()),
        ];
        let mut rows = Vec::with_capacity(count.min(self.input.0.len() / LEAST_ROW));
        for _ in 0..count {
            let name = self.text(&mut names, &mut cursor, CellKind::Str)?;
            let row = self.row(&before, name, &mut ends)?;
            if row.resource as usize >= batch.resources.len() || row.scope as usize >= batch.scopes.len() {
                return Err(wrong("a span has no resource or scope"));
            }
            before = Before::of(&row);
            rows.push(row);
        }
        Ok(rows)
    }

    fn row(
        &mut self,
        before: &Before,
        name: Text,
        [cells, events, links]: &mut [Ends; 3],
    ) -> Result<SpanRow, StorageError> {
        let bits = self.input.number()?;
        let has = |bit: u64| bits & bit != 0;
        let (kind, status) = match has(span_bits::UNKNOWN_ENUM) {
            true => (self.input.small()?, self.input.small()?),
            false => (
                (bits >> span_bits::KIND_SHIFT & 7) as u32,
                (bits >> span_bits::STATUS_SHIFT & 3) as u32,
            ),
        };
        let trace_id = match has(span_bits::TRACE) {
            true => TraceId(self.input.array()?),
            false => before.trace,
        };
        let span_id = SpanId(self.input.array()?);
        let parent = match has(span_bits::PARENT) {
            true => SpanId(self.input.array()?),
            false => SpanId::default(),
        };
        let (resource, scope) = match has(span_bits::ORIGIN) {
            true => (self.input.small()?, self.input.small()?),
            false => (before.resource, before.scope),
        };
        let start = before.start.wrapping_add(unfold(self.input.number()?));
        let end = start.wrapping_add(unfold(self.input.number()?));
        let cells_end = cells.after(self.input.small()?)?;
        let (more_events, more_links) = match has(span_bits::EVENTS_OR_LINKS) {
            true => (self.input.small()?, self.input.small()?),
            false => (0, 0),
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
            events_end: events.after(more_events)?,
            links_end: links.after(more_links)?,
        })
    }
}
