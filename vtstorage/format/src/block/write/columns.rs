//! Column builders. They buffer values in row order and choose the encoding at the end.

use super::dictionary::StringDictionary;
use crate::batch::CellKind;
use crate::block::header::{ColumnData, ColumnField, ColumnMeta};
use crate::block::spilled_keys::SpilledKeysBuilder;
use crate::block::{ChunkId, membership};
use crate::codec::ints::IntRole;
use crate::codec::{
    FixedStream, IntKind, IntStream, SegmentWriter, StreamSegments, StringStream, TextPool, TextPoolWriter,
};
use vtstorage_disk::error::StorageError;

/// Assigns stream numbers, encodes streams and collects the chunks of a block.
#[derive(Default)]
pub(super) struct BlockStreamWriter {
    next_stream: u16,
    pub(super) chunks: Vec<(ChunkId, Vec<u8>)>,
    pool: TextPoolWriter,
}

impl BlockStreamWriter {
    pub(super) fn allocate_stream(&mut self) -> u16 {
        self.next_stream += 1;
        self.next_stream - 1
    }

    pub(super) fn write_ints(
        &mut self,
        kind: IntKind,
        role: IntRole,
        values: &[u64],
    ) -> Result<IntStream, StorageError> {
        let stream = self.allocate_stream();
        IntStream::encode(kind, role, values, stream, &mut self.chunks)
    }

    pub(super) fn write_strings<T: AsRef<[u8]>>(&mut self, values: &[T]) -> Result<StringStream, StorageError> {
        let stream = self.allocate_stream();
        StringStream::encode(values, stream, Some(&mut self.pool), &mut self.chunks)
    }

    /// Writes strings without using the text pool, regardless of their length.
    pub(super) fn write_unpooled_strings<T: AsRef<[u8]>>(
        &mut self,
        values: &[T],
    ) -> Result<StringStream, StorageError> {
        let stream = self.allocate_stream();
        StringStream::encode(values, stream, None, &mut self.chunks)
    }

    /// Writes the text pool. Must be called after all strings are written.
    pub(super) fn write_pool(&mut self) -> Result<Option<TextPool>, StorageError> {
        std::mem::take(&mut self.pool).finish(|pieces| self.write_unpooled_strings(pieces))
    }

    pub(super) fn write_fixed(&mut self, width: u8, values: &[u8]) -> FixedStream {
        let stream = self.allocate_stream();
        FixedStream::encode(width, values, stream, &mut self.chunks)
    }

    /// Writes `bytes` as a stream with a single page.
    pub(super) fn write_blob(&mut self, bytes: &[u8]) -> StreamSegments {
        let stream = self.allocate_stream();
        let mut writer = SegmentWriter::new(stream, &mut self.chunks);
        writer.push_page(1, bytes);
        writer.finish()
    }
}

/// The values buffered so far. They stay in a typed vector as long as they all have the same type.
enum BufferedValues<'a> {
    Empty,
    Numbers(Vec<u64>),
    Strings(Vec<&'a [u8]>),
    Owned(Vec<Vec<u8>>),
    Mixed(Vec<(CellKind, u64, &'a [u8])>),
}

/// Builds one column of a block.
pub(super) struct ColumnBuilder<'a> {
    pub(super) field: ColumnField,
    kind: Option<CellKind>,
    count: u32,
    values: BufferedValues<'a>,
}

impl<'a> ColumnBuilder<'a> {
    pub(super) fn new(field: ColumnField) -> Self {
        Self {
            field,
            kind: None,
            count: 0,
            values: BufferedValues::Empty,
        }
    }

    /// Adds a value: `bits` for a number, `bytes` for a byte string.
    #[inline]
    pub(super) fn push(&mut self, kind: CellKind, bits: u64, bytes: &'a [u8]) {
        self.count += 1;
        match &mut self.values {
            BufferedValues::Numbers(values) if self.kind == Some(kind) => values.push(bits),
            BufferedValues::Strings(values) if self.kind == Some(kind) => values.push(bytes),
            BufferedValues::Mixed(values) => values.push((kind, bits, bytes)),
            _ => self.push_slow(kind, bits, bytes),
        }
    }

    /// Slow path for the first value, and for the first value of a different type.
    fn push_slow(&mut self, kind: CellKind, bits: u64, bytes: &'a [u8]) {
        let previous = std::mem::replace(&mut self.values, BufferedValues::Empty);
        let previous_kind = self.kind.replace(kind);
        self.values = match (previous, previous_kind) {
            (BufferedValues::Empty, Some(previous_kind)) if previous_kind == kind => BufferedValues::Empty,
            (BufferedValues::Empty, None) if kind.is_byte_string() => BufferedValues::Strings(vec![bytes]),
            (BufferedValues::Empty, None) if kind == CellKind::Empty => BufferedValues::Empty,
            (BufferedValues::Empty, None) => BufferedValues::Numbers(vec![bits]),
            (previous, previous_kind) => {
                self.kind = None;
                let previous_kind = previous_kind.unwrap_or(CellKind::Empty);
                let mut values = match previous {
                    BufferedValues::Numbers(values) => {
                        values.into_iter().map(|v| (previous_kind, v, [].as_slice())).collect()
                    }
                    BufferedValues::Strings(values) => values.into_iter().map(|v| (previous_kind, 0, v)).collect(),
                    _ => vec![(previous_kind, 0, [].as_slice()); self.count as usize - 1],
                };
                values.push((kind, bits, bytes));
                BufferedValues::Mixed(values)
            }
        };
    }

    /// Adds an owned byte string. A column must not mix owned and borrowed values.
    pub(super) fn push_owned(&mut self, kind: CellKind, bytes: Vec<u8>) {
        self.count += 1;
        self.kind = Some(kind);
        match &mut self.values {
            BufferedValues::Owned(values) => values.push(bytes),
            values => *values = BufferedValues::Owned(vec![bytes]),
        }
    }

    /// Encodes the column. Also returns its dictionary if it is dictionary-encoded.
    pub(super) fn encode(self, streams: &mut BlockStreamWriter) -> Result<EncodedColumn<'a>, StorageError> {
        let mut meta = ColumnMeta {
            field: self.field,
            kind: self.kind,
            count: self.count,
            bounds: None,
            data: ColumnData::Empty,
            filter: None,
        };
        let mut dictionary = None;
        match self.values {
            BufferedValues::Empty => {}
            BufferedValues::Numbers(values) => {
                let kind = self.kind.unwrap_or(CellKind::Int);
                meta.bounds = bounds(kind, &values);
                meta.data = ColumnData::Numbers(streams.write_ints(int_kind(kind), IntRole::Quantities, &values)?);
            }
            BufferedValues::Strings(values) => {
                let needs_filter = meta.kind == Some(CellKind::Str);
                dictionary = encode_strings(values, needs_filter, &mut meta, streams)?;
            }
            BufferedValues::Owned(values) => {
                meta.data = ColumnData::Texts(streams.write_strings(&values)?);
                if meta.field == ColumnField::Spill {
                    meta.filter = encode_spilled_keys(&values, streams)?;
                }
            }
            BufferedValues::Mixed(values) => {
                let values: Vec<Vec<u8>> = values.iter().map(encode_mixed).collect();
                meta.data = ColumnData::Texts(streams.write_strings(&values)?);
            }
        }
        Ok(EncodedColumn { meta, dictionary })
    }

    /// Encodes the column as ids of `width` bytes.
    pub(super) fn encode_fixed(self, width: u8, streams: &mut BlockStreamWriter) -> ColumnMeta {
        let bytes = match self.values {
            BufferedValues::Strings(values) => values.concat(),
            _ => Vec::new(),
        };
        let data = ColumnData::Fixed(streams.write_fixed(width, &bytes));
        ColumnMeta {
            field: self.field,
            kind: self.kind,
            count: self.count,
            bounds: None,
            data,
            filter: None,
        }
    }
}

/// An encoded column, and its dictionary if it has one.
pub(super) struct EncodedColumn<'a> {
    pub(super) meta: ColumnMeta,
    pub(super) dictionary: Option<StringDictionary<'a>>,
}

fn int_kind(kind: CellKind) -> IntKind {
    match kind {
        CellKind::Double => IntKind::Double,
        CellKind::Bool => IntKind::Unsigned,
        _ => IntKind::Signed,
    }
}

/// Returns the minimum and maximum integer or double as bit patterns. Returns `None` if any double is NaN.
fn bounds(kind: CellKind, values: &[u64]) -> Option<(u64, u64)> {
    match kind {
        CellKind::Int => {
            let ints = values.iter().map(|v| v.cast_signed());
            Some((ints.clone().min()?.cast_unsigned(), ints.max()?.cast_unsigned()))
        }
        CellKind::Double => {
            let doubles = values.iter().map(|v| f64::from_bits(*v));
            if doubles.clone().any(f64::is_nan) {
                return None;
            }
            Some((
                doubles.clone().reduce(f64::min)?.to_bits(),
                doubles.reduce(f64::max)?.to_bits(),
            ))
        }
        _ => None,
    }
}

/// Encodes a value of a mixed-type column.
fn encode_mixed((kind, bits, bytes): &(CellKind, u64, &[u8])) -> Vec<u8> {
    let mut out = vec![*kind as u8];
    match kind {
        CellKind::Empty => {}
        kind if kind.is_byte_string() => out.extend_from_slice(bytes),
        _ => out.extend_from_slice(&bits.to_le_bytes()),
    }
    out
}

/// A column with at most this many distinct strings gets no membership filter, because scanning its dictionary is just
/// as fast. Likewise, a spill column with at most this many keys stores no key list.
const MAX_DISTINCT_WITHOUT_FILTER: usize = 64;

fn encode_spilled_keys(
    lists: &[Vec<u8>],
    streams: &mut BlockStreamWriter,
) -> Result<Option<StreamSegments>, StorageError> {
    let mut keys = SpilledKeysBuilder::default();
    lists.iter().try_for_each(|list| keys.add(list))?;
    let keys = keys.finish();
    if keys.count() <= MAX_DISTINCT_WITHOUT_FILTER {
        return Ok(None);
    }
    let bytes = keys.to_bytes()?;
    Ok(Some(streams.write_blob(&bytes)))
}

fn encode_strings<'a>(
    values: Vec<&'a [u8]>,
    needs_filter: bool,
    meta: &mut ColumnMeta,
    streams: &mut BlockStreamWriter,
) -> Result<Option<StringDictionary<'a>>, StorageError> {
    let dictionary = StringDictionary::build(&values);
    match &dictionary {
        Some(dictionary) => {
            let dict = streams.write_strings(&dictionary.strings)?;
            let codes = streams.write_ints(IntKind::Unsigned, IntRole::Codes, &dictionary.codes)?;
            meta.data = ColumnData::Dict { dict, codes };
        }
        None => meta.data = ColumnData::Texts(streams.write_strings(&values)?),
    }
    let filter_values = dictionary.as_ref().map_or(&values, |dictionary| &dictionary.strings);
    if needs_filter && filter_values.len() > MAX_DISTINCT_WITHOUT_FILTER {
        let hashes = filter_values.iter().map(|text| membership::hash(text)).collect();
        meta.filter = membership::build(hashes).map(|filter| streams.write_blob(&filter));
    }
    Ok(dictionary)
}
