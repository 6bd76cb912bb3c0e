//! Converts stored values into the form that queries use.

use crate::batch::{CellKind, decode_byte_string};
use crate::block::header::{ColumnData, ColumnMeta};
use crate::block::pages::PageReader;
use crate::codec::StringStream;
use crate::codec::ints::IntEncoding;
use crate::codec::strings::StringEncoding;
use crate::compact_ints::CompactInts;
use crate::rows::{LoadedColumn, LoadedRows, LoadedValues, RowSet, StringList};
use common_model::otlp::wire::ProtobufError;
use common_model::value::{AttrValue, Attribute};
use std::ops::Range;
use vtstorage_disk::error::StorageError;

/// Reads the values of one column, range by range.
pub(super) struct ColumnValueReader<'m> {
    meta: &'m ColumnMeta,
    bits: Vec<u64>,
    texts: StringList,
    count: usize,
}

impl<'m> ColumnValueReader<'m> {
    pub(super) fn new(meta: &'m ColumnMeta) -> Self {
        Self {
            meta,
            bits: Vec::new(),
            texts: StringList::default(),
            count: 0,
        }
    }

    /// Returns the column's value if it is constant.
    fn constant(&self) -> Option<Result<AttrValue, ProtobufError>> {
        match (&self.meta.data, self.meta.kind) {
            (ColumnData::Empty, _) => Some(Ok(AttrValue::Empty)),
            (ColumnData::Numbers(stream), Some(kind)) => match stream.encoding {
                IntEncoding::Const(bits) => Some(Ok(value_from_bits(kind, bits))),
                _ => None,
            },
            (ColumnData::Texts(stream), Some(kind)) => constant_string(stream, kind),
            (ColumnData::Dict { dict, .. }, Some(kind)) => constant_string(dict, kind),
            _ => None,
        }
    }

    /// Reads and appends the values of `range`.
    pub(super) fn read(&mut self, pages: &mut PageReader<'_>, range: Range<u32>) -> Result<(), StorageError> {
        self.count += range.len();
        if self.constant().is_some() {
            return Ok(());
        }
        match &self.meta.data {
            ColumnData::Empty => Ok(()),
            ColumnData::Numbers(stream) => pages.read_ints(stream, range, &mut self.bits),
            ColumnData::Texts(stream) => {
                let previous_bytes = self.texts.memory_bytes();
                pages.for_each_string(stream, range, |text| self.texts.push(text))?;
                Ok(self.texts.charge_growth_since(previous_bytes)?)
            }
            ColumnData::Dict { codes, .. } => pages.read_ints(codes, range, &mut self.bits),
            ColumnData::Fixed(stream) => {
                let ids = pages.read_fixed(stream, range)?;
                ids.chunks(usize::from(stream.width.max(1)))
                    .for_each(|id| self.texts.push(id));
                Ok(())
            }
        }
    }

    /// Returns all values of the column, shared with the cache if possible. Returns `None` for columns that must be
    /// read with [`Self::read`].
    pub(super) fn read_whole(
        meta: &'m ColumnMeta,
        pages: &mut PageReader<'_>,
    ) -> Result<Option<LoadedValues>, StorageError> {
        if let Some(value) = Self::new(meta).constant() {
            let count = meta.count as usize;
            return Ok(Some(LoadedValues::Const { value: value?, count }));
        }
        Ok(match (&meta.data, meta.kind) {
            (ColumnData::Dict { dict, codes }, Some(CellKind::Str)) => Some(LoadedValues::Dict {
                dict: pages.whole_strings(dict)?,
                codes: pages.whole_ints(codes)?,
            }),
            (ColumnData::Texts(stream), Some(CellKind::Str)) => Some(LoadedValues::Str(pages.whole_strings(stream)?)),
            (ColumnData::Numbers(stream), Some(CellKind::Int)) => Some(LoadedValues::Int(pages.whole_ints(stream)?)),
            _ => None,
        })
    }

    pub(super) fn finish(self, pages: &mut PageReader<'_>) -> Result<LoadedValues, StorageError> {
        if let Some(value) = self.constant() {
            return Ok(LoadedValues::Const {
                value: value?,
                count: self.count,
            });
        }
        let kind = self.meta.kind;
        Ok(match (&self.meta.data, kind) {
            (ColumnData::Dict { dict, .. }, Some(CellKind::Str)) => LoadedValues::Dict {
                dict: pages.whole_strings(dict)?,
                codes: self.bits.into(),
            },
            (ColumnData::Dict { dict, .. }, kind) => {
                let dict = pages.whole_strings(dict)?;
                let value = |code: u64| decode_byte_string(kind.unwrap_or(CellKind::Bytes), dict.get(code as usize));
                LoadedValues::Mixed(self.bits.into_iter().map(value).collect::<Result<_, _>>()?)
            }
            (ColumnData::Numbers(_), Some(CellKind::Double)) => {
                LoadedValues::Double(self.bits.into_iter().map(f64::from_bits).collect())
            }
            (ColumnData::Numbers(_), Some(CellKind::Bool)) => {
                LoadedValues::Bool(self.bits.into_iter().map(|bits| bits != 0).collect())
            }
            (ColumnData::Numbers(_), _) => LoadedValues::Int(self.bits.into()),
            (_, Some(CellKind::Str)) => LoadedValues::Str(self.texts.into()),
            (_, Some(kind)) => LoadedValues::Mixed(
                self.texts
                    .iter()
                    .map(|bytes| decode_byte_string(kind, bytes))
                    .collect::<Result<_, _>>()?,
            ),
            (_, None) => LoadedValues::Mixed(self.texts.iter().map(decode_mixed).collect::<Result<_, _>>()?),
        })
    }
}

fn constant_string(stream: &StringStream, kind: CellKind) -> Option<Result<AttrValue, ProtobufError>> {
    match &stream.encoding {
        StringEncoding::Const(bytes) => Some(decode_byte_string(kind, bytes)),
        StringEncoding::Paged => None,
    }
}

pub(super) fn value_from_bits(kind: CellKind, bits: u64) -> AttrValue {
    match kind {
        CellKind::Bool => AttrValue::Bool(bits != 0),
        CellKind::Double => AttrValue::Double(f64::from_bits(bits)),
        _ => AttrValue::Int(bits.cast_signed()),
    }
}

/// Decodes a value of a mixed-type column. See [`ColumnMeta::kind`].
pub(super) fn decode_mixed(value: &[u8]) -> Result<AttrValue, ProtobufError> {
    let Some((kind, body)) = value.split_first() else {
        return Ok(AttrValue::Empty);
    };
    match CellKind::from_number(*kind) {
        None | Some(CellKind::Empty) => Ok(AttrValue::Empty),
        Some(kind) if kind.is_byte_string() => decode_byte_string(kind, body),
        Some(kind) => Ok(value_from_bits(
            kind,
            body.first_chunk::<8>().map_or(0, |bits| u64::from_le_bytes(*bits)),
        )),
    }
}

fn string_value(bytes: &[u8]) -> AttrValue {
    AttrValue::from(String::from_utf8_lossy(bytes).as_ref())
}

/// Converts values of any type into a list of `AttrValue`s.
pub(in crate::block) fn into_attr_values(values: LoadedValues) -> Vec<AttrValue> {
    match values {
        LoadedValues::Const { value, count } => vec![value; count],
        LoadedValues::Dict { dict, codes } => {
            let dict: Vec<AttrValue> = dict.iter().map(string_value).collect();
            codes
                .iter()
                .map(|code| dict.get(code as usize).cloned().unwrap_or_default())
                .collect()
        }
        LoadedValues::Str(texts) => texts.iter().map(string_value).collect(),
        LoadedValues::Int(values) | LoadedValues::UInt(values) => values.iter_signed().map(AttrValue::Int).collect(),
        LoadedValues::Double(values) => values.into_iter().map(AttrValue::Double).collect(),
        LoadedValues::Bool(values) => values.into_iter().map(AttrValue::Bool).collect(),
        LoadedValues::TraceIds(ids) => ids.into_iter().map(|id| id.to_string().into()).collect(),
        LoadedValues::SpanIds(ids) => ids.into_iter().map(|id| id.to_string().into()).collect(),
        LoadedValues::Mixed(values) => values,
    }
}

/// Fills the rows that have no value in `column` with the value that `find` returns for the row's map.
pub(super) fn with_nested_values(
    column: Option<LoadedColumn>,
    maps: Option<&LoadedColumn>,
    find: impl Fn(&[Attribute]) -> Option<&AttrValue>,
) -> Option<LoadedColumn> {
    let mut found: Vec<(u32, AttrValue)> = Vec::new();
    for (row, entries) in maps.into_iter().flat_map(map_values) {
        found.extend(find(entries).map(|value| (row, value.clone())));
    }
    with_fallback(column, found)
}

/// Fills the rows that have no value in `column` with their value in `fallback`.
pub(super) fn with_fallback(column: Option<LoadedColumn>, fallback: Vec<(u32, AttrValue)>) -> Option<LoadedColumn> {
    if fallback.is_empty() {
        return column;
    }
    let mut all: Vec<(u32, AttrValue)> = Vec::new();
    if let Some(LoadedColumn { rows, values }) = column {
        let values = into_attr_values(values);
        all.extend(rows.row_numbers(values.len()).zip(values));
    }
    all.extend(fallback);
    all.sort_by_key(|(row, _)| *row);
    all.dedup_by_key(|(row, _)| *row);
    from_pairs(all)
}

/// Iterates over the map values and their rows.
pub(super) fn map_values(loaded: &LoadedColumn) -> impl Iterator<Item = (u32, &[Attribute])> {
    let (value, count) = match &loaded.values {
        LoadedValues::Const { value, count } => (Some(value), *count),
        LoadedValues::Mixed(values) => (None, values.len()),
        _ => (None, 0),
    };
    let value = move |i: usize| match (&loaded.values, value) {
        (LoadedValues::Mixed(values), _) => values.get(i),
        (_, value) => value,
    };
    (0..count).filter_map(move |i| match value(i)? {
        AttrValue::Map(entries) => Some((loaded.rows.row(i), entries.as_slice())),
        _ => None,
    })
}

/// Builds a column of `Mixed` values from (row, value) pairs. Returns `None` if there are no pairs.
fn from_pairs(pairs: Vec<(u32, AttrValue)>) -> Option<LoadedColumn> {
    if pairs.is_empty() {
        return None;
    }
    let (rows, values) = pairs.into_iter().unzip();
    Some(LoadedColumn {
        rows: LoadedRows::Sparse(rows),
        values: LoadedValues::Mixed(values),
    })
}

/// Extracts an optional value from each resource or scope of the block.
pub(super) fn extract_from_origins(
    pages: &mut PageReader<'_>,
    origins: &StringStream,
    mut value: impl FnMut(&[u8]) -> Result<Option<AttrValue>, ProtobufError>,
) -> Result<Vec<Option<AttrValue>>, StorageError> {
    let mut out = Vec::with_capacity(origins.count as usize);
    pages.for_each_string(origins, 0..origins.count, |origin| out.push(value(origin)))?;
    Ok(out.into_iter().collect::<Result<_, _>>()?)
}

/// Expands per-origin values into a column for the rows that refer to those origins.
pub(super) fn expand_origin_values(
    rows: LoadedRows,
    codes: &CompactInts,
    values: &[Option<AttrValue>],
) -> Option<LoadedColumn> {
    if values.iter().all(|v| matches!(v, None | Some(AttrValue::Str(_)))) {
        let mut names: Vec<&str> = values.iter().flatten().filter_map(AttrValue::as_str).collect();
        names.sort_unstable();
        names.dedup();
        let name_index = |value: &Option<AttrValue>| {
            let value = value.as_ref().and_then(AttrValue::as_str)?;
            names.binary_search(&value).ok().map(|i| i as u32)
        };
        let name_indexes: Vec<Option<u32>> = values.iter().map(name_index).collect();
        let (rows, codes) = match name_indexes.iter().copied().collect::<Option<Vec<u32>>>() {
            Some(name_indexes) => (rows, codes.remap(&name_indexes)),
            None => {
                let found = codes
                    .iter()
                    .map(|code| name_indexes.get(code as usize).copied().flatten());
                let (rows, codes) = drop_missing(&rows, found);
                (rows, codes.into())
            }
        };
        return dictionary_column(rows, codes, &names);
    }
    let found = codes.iter().map(|code| values.get(code as usize).cloned().flatten());
    let (rows, values) = drop_missing(&rows, found);
    (!values.is_empty()).then_some(LoadedColumn {
        rows,
        values: LoadedValues::Mixed(values),
    })
}

/// Builds a dictionary column from codes into `names`. The empty name means no value, and must come first if it is
/// present.
pub(super) fn dictionary_without_empty(rows: LoadedRows, codes: CompactInts, names: &[String]) -> Option<LoadedColumn> {
    if names.first().is_some_and(String::is_empty) {
        let named = codes.iter().map(|code| (code != 0).then_some(code));
        let (rows, codes) = drop_missing(&rows, named);
        return dictionary_column(rows, codes.into(), names);
    }
    dictionary_column(rows, codes, names)
}

fn dictionary_column<N: AsRef<str>>(rows: LoadedRows, codes: CompactInts, names: &[N]) -> Option<LoadedColumn> {
    let mut dict = StringList::default();
    names.iter().for_each(|name| dict.push(name.as_ref().as_bytes()));
    let values = LoadedValues::Dict {
        dict: dict.into(),
        codes,
    };
    (!values.is_empty()).then_some(LoadedColumn { rows, values })
}

/// Drops the rows without a value.
fn drop_missing<T>(rows: &LoadedRows, values: impl ExactSizeIterator<Item = Option<T>>) -> (LoadedRows, Vec<T>) {
    let kept = rows.row_numbers(values.len()).zip(values);
    let (rows, values) = kept.filter_map(|(row, value)| Some((row, value?))).unzip();
    (LoadedRows::Sparse(rows), values)
}

/// Maps event or link values to the rows of their spans. If `index` is set, keeps only the event or link at that index
/// in each span.
pub(super) fn map_to_span_rows(
    loaded: LoadedColumn,
    owners: &[(u32, u32)],
    index: Option<u32>,
    selection: &RowSet,
) -> Option<LoadedColumn> {
    let owner = |item: u32| {
        let (row, child_index) = *owners.get(item as usize)?;
        (index.is_none_or(|index| index == child_index) && selection.contains(row)).then_some(row)
    };
    let rows = loaded.rows.row_numbers(loaded.values.len()).map(owner);
    if let LoadedValues::Str(strings) = &loaded.values {
        let pairs = rows.zip(strings.iter());
        return from_pairs(
            pairs
                .filter_map(|(row, text)| Some((row?, string_value(text))))
                .collect(),
        );
    }
    let LoadedValues::Dict { dict, codes } = loaded.values else {
        let pairs = rows.zip(into_attr_values(loaded.values));
        return from_pairs(pairs.filter_map(|(row, value)| Some((row?, value))).collect());
    };
    let pairs = rows.zip(codes.iter()).filter_map(|(row, code)| Some((row?, code)));
    let (rows, codes): (Vec<u32>, Vec<u64>) = pairs.unzip();
    let codes = codes.into();
    (!rows.is_empty()).then_some(LoadedColumn {
        rows: LoadedRows::Sparse(rows),
        values: LoadedValues::Dict { dict, codes },
    })
}
