//! Splits a block into items for storage usage accounting. Each item has a category and a set of rows that it is
//! charged to. Every stream in the header belongs to exactly one item, and the text pool is divided among the items
//! that added bytes to it, so the items cover the whole block.

use super::header::{BlockHeader, ColumnData, ColumnField, ColumnMeta, TableMeta};
use crate::codec::strings::StringEncoding;
use crate::codec::{IntStream, StreamSegments, StringStream};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use xxhash_rust::xxh3::xxh3_64;

/// The tables of a block.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum BlockTable {
    Spans,
    Events,
    Links,
}

impl BlockTable {
    pub(super) const ALL: [Self; 3] = [Self::Spans, Self::Events, Self::Links];

    pub(super) fn meta(self, header: &BlockHeader) -> &TableMeta {
        match self {
            Self::Spans => &header.columns.spans,
            Self::Events => &header.columns.events,
            Self::Links => &header.columns.links,
        }
    }
}

/// The kind of data that some bytes of a block store. It contains no strings from spans: attribute keys are looked up
/// in the header.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum UsageCategory {
    /// The attribute column with this index.
    Attribute(BlockTable, u16),
    /// Attributes without a dedicated column.
    Spill,
    Ids,
    Times,
    Names,
    Status,
    Resources,
    Scopes,
    Events,
    Links,
    /// Span kinds, flags, trace states, counts and row shapes.
    Other,
}

impl UsageCategory {
    /// Returns the level and key of an attribute, or `None` and a label for the other categories.
    pub fn name(self, header: &BlockHeader) -> (Option<&'static str>, &str) {
        let name = match self {
            Self::Attribute(table, number) => {
                let level = match table {
                    BlockTable::Spans => "span",
                    BlockTable::Events => "event",
                    BlockTable::Links => "link",
                };
                match table
                    .meta(header)
                    .columns
                    .get(usize::from(number))
                    .map(|meta| &meta.field)
                {
                    Some(ColumnField::Attr(key)) => return (Some(level), key),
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

/// The traces or rows for which an item stores values.
#[derive(Clone, Copy, Debug)]
pub(super) enum ItemOwners {
    Traces,
    /// Every row of a table.
    Rows(BlockTable),
    /// The rows that have a value in the column with this index.
    Column(BlockTable, u16),
}

/// How the size of each value of an item is determined.
#[derive(Clone, Copy, Debug)]
pub(super) enum ValueSizes<'h> {
    Equal,
    Strings(&'h StringStream),
    /// The size of a dictionary entry is divided among the values that refer to it.
    Dict(&'h StringStream, &'h IntStream),
}

/// A group of streams whose bytes are attributed together.
#[derive(Debug)]
pub(super) struct UsageItem<'h> {
    pub(super) category: UsageCategory,
    pub(super) owners: ItemOwners,
    pub(super) sizes: ValueSizes<'h>,
    pub(super) streams: Vec<&'h StreamSegments>,
    /// The item's string stream, which may have added bytes to the block's text pool.
    pub(super) pooled_stream: Option<u16>,
    /// Bytes in the header that are not part of a stream: the attribute key and a constant value.
    constant_bytes: usize,
}

impl<'h> UsageItem<'h> {
    fn new(category: UsageCategory, owners: ItemOwners, streams: &[&'h StreamSegments]) -> Self {
        Self {
            category,
            owners,
            sizes: ValueSizes::Equal,
            streams: streams.to_vec(),
            pooled_stream: None,
            constant_bytes: 0,
        }
    }

    fn for_strings(
        category: UsageCategory,
        owners: ItemOwners,
        texts: &'h StringStream,
        sizes: ValueSizes<'h>,
    ) -> Self {
        let item = Self::new(category, owners, &[&texts.segments]);
        match &texts.encoding {
            StringEncoding::Const(value) => Self {
                constant_bytes: value.len(),
                ..item
            },
            _ => Self {
                sizes,
                pooled_stream: Some(texts.segments.stream),
                ..item
            },
        }
    }

    /// Returns the item's bytes that are stored in the header instead of a chunk.
    pub(super) fn header_bytes(&self) -> usize {
        self.constant_bytes + self.streams.iter().map(|stream| stream.header_bytes()).sum::<usize>()
    }
}

/// Returns the total size of a block's columns: its chunks plus the column data that is inlined in the header.
pub(super) fn column_bytes(header: &BlockHeader) -> u64 {
    let pool_header_bytes = header
        .pool
        .as_ref()
        .map_or(0, |pool| pool.pieces.segments.header_bytes());
    header.bytes + (pool_header_bytes + usage_items(header).iter().map(UsageItem::header_bytes).sum::<usize>()) as u64
}

/// Maps each stream number to a hash that identifies its column across blocks, in which stream numbers differ. All
/// streams of an attribute have the same hash.
pub fn stream_column_hashes(header: &BlockHeader) -> HashMap<u16, u32> {
    let hash = |label: String| xxh3_64(label.as_bytes()) as u32;
    let mut columns = HashMap::new();
    let mut counts = HashMap::new();
    for item in usage_items(header) {
        let (level, name) = item.category.name(header);
        for segments in item.streams {
            let count: &mut u32 = counts.entry(name).or_default();
            *count += u32::from(level.is_none());
            let label = level.map_or_else(|| format!("{name} {count}"), |level| format!("{level} {name}"));
            columns.insert(segments.stream, hash(label));
        }
    }
    let pool = header.pool.iter().map(|pool| pool.pieces.segments.stream);
    columns.extend(pool.map(|stream| (stream, hash("(pool)".to_owned()))));
    columns
}

/// Returns the items of a block. Stored usage records depend on their order.
pub(super) fn usage_items(header: &BlockHeader) -> Vec<UsageItem<'_>> {
    let columns = &header.columns;
    let spans = ItemOwners::Rows(BlockTable::Spans);
    let events = ItemOwners::Rows(BlockTable::Events);
    let trace = &columns.trace;
    let span = &columns.span;
    let mut items = vec![
        UsageItem::new(
            UsageCategory::Ids,
            ItemOwners::Traces,
            &[&trace.trace_id.segments, &trace.rows_end.segments],
        ),
        UsageItem::new(
            UsageCategory::Times,
            ItemOwners::Traces,
            &[&trace.start.segments, &trace.duration.segments],
        ),
        UsageItem::new(
            UsageCategory::Ids,
            spans,
            &[&span.span_id.segments, &span.parent.segments],
        ),
        UsageItem::new(
            UsageCategory::Times,
            spans,
            &[&span.start.segments, &span.duration.segments],
        ),
        UsageItem::new(UsageCategory::Other, spans, &[&span.kind.segments]),
        UsageItem::new(UsageCategory::Status, spans, &[&span.status.segments]),
        UsageItem::new(UsageCategory::Events, events, &[&columns.event.time.segments]),
    ];
    items.extend(dictionary_items(
        UsageCategory::Resources,
        spans,
        &columns.resources,
        &span.resource,
    ));
    items.extend(dictionary_items(
        UsageCategory::Scopes,
        spans,
        &columns.scopes,
        &span.scope,
    ));
    items.extend(column_items(UsageCategory::Names, spans, &span.name));
    items.extend(column_items(UsageCategory::Events, events, &columns.event.name));
    for (table, category) in
        BlockTable::ALL
            .into_iter()
            .zip([UsageCategory::Other, UsageCategory::Events, UsageCategory::Links])
    {
        let meta = table.meta(header);
        let streams = [&meta.shapes.segments, &meta.layout];
        items.push(match meta.rows {
            // An empty table still has a layout, which is charged to the spans.
            0 => UsageItem::new(UsageCategory::Other, spans, &streams),
            _ => UsageItem::new(category, ItemOwners::Rows(table), &streams),
        });
        for (column, number) in meta.columns.iter().zip(0..) {
            let category = field_category(&column.field, UsageCategory::Attribute(table, number), category);
            items.extend(column_items(category, ItemOwners::Column(table, number), column));
        }
    }
    items
}

fn field_category(
    field: &ColumnField,
    attribute_category: UsageCategory,
    table_category: UsageCategory,
) -> UsageCategory {
    match field {
        ColumnField::Attr(_) => attribute_category,
        ColumnField::Spill => UsageCategory::Spill,
        ColumnField::StatusMessage => UsageCategory::Status,
        ColumnField::ExternalParent => UsageCategory::Ids,
        ColumnField::EventsEnd => UsageCategory::Events,
        ColumnField::LinksEnd => UsageCategory::Links,
        _ => table_category,
    }
}

fn dictionary_items<'h>(
    category: UsageCategory,
    owners: ItemOwners,
    dict: &'h StringStream,
    codes: &'h IntStream,
) -> [UsageItem<'h>; 2] {
    [
        UsageItem::for_strings(category, owners, dict, ValueSizes::Dict(dict, codes)),
        UsageItem::new(category, owners, &[&codes.segments]),
    ]
}

fn column_items(category: UsageCategory, owners: ItemOwners, column: &ColumnMeta) -> Vec<UsageItem<'_>> {
    let mut items = match &column.data {
        ColumnData::Empty => vec![UsageItem::new(category, owners, &[])],
        ColumnData::Numbers(numbers) => vec![UsageItem::new(category, owners, &[&numbers.segments])],
        ColumnData::Fixed(ids) => vec![UsageItem::new(category, owners, &[&ids.segments])],
        ColumnData::Texts(texts) => vec![UsageItem::for_strings(
            category,
            owners,
            texts,
            ValueSizes::Strings(texts),
        )],
        ColumnData::Dict { dict, codes } => dictionary_items(category, owners, dict, codes).into(),
    };
    if let Some(values) = items.first_mut() {
        values.streams.extend(&column.filter);
        if let ColumnField::Attr(key) = &column.field {
            values.constant_bytes += key.len();
        }
    }
    items
}
