//! What a block stores, item by item: what each is for, and which rows it is of. Every stream of a header is in one item, and the pool
//! in those that have brought its bytes: so the items are all of the block.

use super::header::{BlockHeader, ColumnData, ColumnMeta, Field, TableMeta};
use crate::engine::codec::texts::TextEncoding;
use crate::engine::codec::{IntStream, Segments, TextStream};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use xxhash_rust::xxh3::xxh3_64;

/// The tables of a block.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum Table {
    Spans,
    Events,
    Links,
}

impl Table {
    pub(super) const ALL: [Self; 3] = [Self::Spans, Self::Events, Self::Links];

    pub(super) fn of(self, header: &BlockHeader) -> &TableMeta {
        match self {
            Self::Spans => &header.columns.spans,
            Self::Events => &header.columns.events,
            Self::Links => &header.columns.links,
        }
    }
}

/// What bytes are spent on. It names no text of a span: only the header has those.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum Purpose {
    /// The column with this number
    Attribute(Table, u16),
    /// Attributes without a column of their own
    Spill,
    Ids,
    Times,
    Names,
    Status,
    Resources,
    Scopes,
    Events,
    Links,
    /// Kinds, flags, trace states, counts, and which columns rows have
    Other,
}

impl Purpose {
    /// The level and the key of an attribute, or no level and a name.
    pub fn name(self, header: &BlockHeader) -> (Option<&'static str>, &str) {
        let name = match self {
            Self::Attribute(table, number) => {
                let level = match table {
                    Table::Spans => "span",
                    Table::Events => "event",
                    Table::Links => "link",
                };
                match table
                    .of(header)
                    .columns
                    .get(usize::from(number))
                    .map(|meta| &meta.field)
                {
                    Some(Field::Attr(key)) => return (Some(level), key),
                    _ => "(other fields)",
                }
            }
            Self::Spill => "(attributes without a column)",
            Self::Ids => "(ids)",
            Self::Times => "(times)",
            Self::Names => "(span names)",
            Self::Status => "(status)",
            Self::Resources => "(resources)",
            Self::Scopes => "(scopes)",
            Self::Events => "(events)",
            Self::Links => "(links)",
            Self::Other => "(other fields)",
        };
        (None, name)
    }
}

/// What an item has a value for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Owners {
    Traces,
    /// Each row of a table
    Rows(Table),
    /// The rows that have the column with this number
    Column(Table, u16),
}

/// What tells how large each value is.
#[derive(Clone, Copy, Debug)]
pub(super) enum Sizes<'h> {
    Equal,
    Texts(&'h TextStream),
    /// Values share the entry that their code names
    Dict(&'h TextStream, &'h IntStream),
}

/// Streams that are paid for together.
#[derive(Debug)]
pub(super) struct Item<'h> {
    pub(super) purpose: Purpose,
    pub(super) owners: Owners,
    pub(super) sizes: Sizes<'h>,
    pub(super) streams: Vec<&'h Segments>,
    /// The stream of its texts, which may have brought a part of the block's pool
    pub(super) pooling: Option<u16>,
    /// Bytes in the header beside its streams: a key, a value that all rows have
    constant: usize,
}

impl<'h> Item<'h> {
    fn new(purpose: Purpose, owners: Owners, streams: &[&'h Segments]) -> Self {
        Self {
            purpose,
            owners,
            sizes: Sizes::Equal,
            streams: streams.to_vec(),
            pooling: None,
            constant: 0,
        }
    }

    fn of_texts(purpose: Purpose, owners: Owners, texts: &'h TextStream, sizes: Sizes<'h>) -> Self {
        let item = Self::new(purpose, owners, &[&texts.segments]);
        match &texts.encoding {
            TextEncoding::Const(value) => Self {
                constant: value.len(),
                ..item
            },
            _ => Self {
                sizes,
                pooling: Some(texts.segments.stream),
                ..item
            },
        }
    }

    /// Those of its bytes that lie in the header, and in no chunk.
    pub(super) fn header_bytes(&self) -> usize {
        self.constant + self.streams.iter().map(|stream| stream.header_bytes()).sum::<usize>()
    }
}

/// The bytes of all columns of a block: its chunks, and what of them lies in the header.
pub(super) fn column_bytes(header: &BlockHeader) -> u64 {
    let of_pool = header
        .pool
        .as_ref()
        .map_or(0, |pool| pool.pieces.segments.header_bytes());
    header.bytes + (of_pool + items(header).iter().map(Item::header_bytes).sum::<usize>()) as u64
}

/// By the number of each stream, a hash of what it holds: streams have other numbers in other blocks. Those of an attribute have the same.
pub fn columns_of_streams(header: &BlockHeader) -> HashMap<u16, u32> {
    let hash = |what: String| xxh3_64(what.as_bytes()) as u32;
    let (mut columns, mut counts) = (HashMap::new(), HashMap::new());
    for item in items(header) {
        let (level, name) = item.purpose.name(header);
        for segments in item.streams {
            let count: &mut u32 = counts.entry(name).or_default();
            *count += u32::from(level.is_none());
            let what = level.map_or_else(|| format!("{name} {count}"), |level| format!("{level} {name}"));
            columns.insert(segments.stream, hash(what));
        }
    }
    let pool = header.pool.iter().map(|pool| pool.pieces.segments.stream);
    columns.extend(pool.map(|stream| (stream, hash("(pool)".to_owned()))));
    columns
}

/// The items of a block. Records of weights go by their order.
pub(super) fn items(header: &BlockHeader) -> Vec<Item<'_>> {
    let (columns, spans, events) = (&header.columns, Owners::Rows(Table::Spans), Owners::Rows(Table::Events));
    let (trace, span) = (&columns.trace, &columns.span);
    let mut items = vec![
        Item::new(
            Purpose::Ids,
            Owners::Traces,
            &[&trace.trace_id.segments, &trace.rows_end.segments],
        ),
        Item::new(
            Purpose::Times,
            Owners::Traces,
            &[&trace.start.segments, &trace.duration.segments],
        ),
        Item::new(Purpose::Ids, spans, &[&span.span_id.segments, &span.parent.segments]),
        Item::new(Purpose::Times, spans, &[&span.start.segments, &span.duration.segments]),
        Item::new(Purpose::Other, spans, &[&span.kind.segments]),
        Item::new(Purpose::Status, spans, &[&span.status.segments]),
        Item::new(Purpose::Events, events, &[&columns.event.time.segments]),
    ];
    items.extend(of_dictionary(
        Purpose::Resources,
        spans,
        &columns.resources,
        &span.resource,
    ));
    items.extend(of_dictionary(Purpose::Scopes, spans, &columns.scopes, &span.scope));
    items.extend(of_column(Purpose::Names, spans, &span.name));
    items.extend(of_column(Purpose::Events, events, &columns.event.name));
    for (table, purpose) in Table::ALL
        .into_iter()
        .zip([Purpose::Other, Purpose::Events, Purpose::Links])
    {
        let meta = table.of(header);
        let streams = [&meta.shapes.segments, &meta.layout];
        items.push(match meta.rows {
            // It has a layout all the same, which somebody has to pay.
            0 => Item::new(Purpose::Other, spans, &streams),
            _ => Item::new(purpose, Owners::Rows(table), &streams),
        });
        for (column, number) in meta.columns.iter().zip(0..) {
            let purpose = purpose_of(&column.field, Purpose::Attribute(table, number), purpose);
            items.extend(of_column(purpose, Owners::Column(table, number), column));
        }
    }
    items
}

fn purpose_of(field: &Field, of_attribute: Purpose, of_table: Purpose) -> Purpose {
    match field {
        Field::Attr(_) => of_attribute,
        Field::Spill => Purpose::Spill,
        Field::StatusMessage => Purpose::Status,
        Field::OuterParent => Purpose::Ids,
        Field::EventsEnd => Purpose::Events,
        Field::LinksEnd => Purpose::Links,
        _ => of_table,
    }
}

fn of_dictionary<'h>(purpose: Purpose, owners: Owners, dict: &'h TextStream, codes: &'h IntStream) -> [Item<'h>; 2] {
    [
        Item::of_texts(purpose, owners, dict, Sizes::Dict(dict, codes)),
        Item::new(purpose, owners, &[&codes.segments]),
    ]
}

fn of_column(purpose: Purpose, owners: Owners, column: &ColumnMeta) -> Vec<Item<'_>> {
    let mut items = match &column.data {
        ColumnData::Empty => vec![Item::new(purpose, owners, &[])],
        ColumnData::Numbers(numbers) => vec![Item::new(purpose, owners, &[&numbers.segments])],
        ColumnData::Fixed(ids) => vec![Item::new(purpose, owners, &[&ids.segments])],
        ColumnData::Texts(texts) => vec![Item::of_texts(purpose, owners, texts, Sizes::Texts(texts))],
        ColumnData::Dict { dict, codes } => of_dictionary(purpose, owners, dict, codes).into(),
    };
    if let Some(values) = items.first_mut() {
        values.streams.extend(&column.filter);
        if let Field::Attr(key) = &column.field {
            values.constant += key.len();
        }
    }
    items
}
