//! Spans as a table in Parquet. Every file has the same columns, whatever attributes its spans have, so that files of many days are one table.

use super::SpanFile;
use common::span::{Span, StatusCode};
use common::value::{AttrValue, Attribute};
use hyper::body::Bytes;
use parquet::basic::{Compression, ZstdLevel};
use parquet::data_type::{BoolType, ByteArray, ByteArrayType, DataType, DoubleType, Int64Type};
use parquet::errors::{ParquetError, Result};
use parquet::file::properties::WriterProperties;
use parquet::file::writer::{SerializedFileWriter, SerializedRowGroupWriter};
use parquet::schema::parser::parse_message_type;
use std::collections::HashSet;
use std::fs::File;
use std::io;
use std::sync::Arc;

/// [`Columns::write`] fills them in this order. Times are in microseconds, as Spark reads no finer ones.
const OF_SPAN: &str = "
    required binary trace_id (STRING);
    required binary span_id (STRING);
    optional binary parent_span_id (STRING);
    required int64 start_time (TIMESTAMP(MICROS,true));
    required int64 start_time_unix_nano;
    required int64 duration_nano;
    required binary service (STRING);
    required binary name (STRING);
    required binary kind (STRING);
    required binary status (STRING);
    required binary status_message (STRING);
    required binary trace_state (STRING);
    required int64 flags;
    required int64 stands_for;
    required binary scope_name (STRING);
    required binary scope_version (STRING);
    required binary scope_attributes (STRING);
    required group events (LIST) { repeated group list { required group element {
        required int64 time_unix_nano; required binary name (STRING); required binary attributes (STRING);
    } } }
    required group links (LIST) { repeated group list { required group element {
        required binary trace_id (STRING); required binary span_id (STRING); required binary attributes (STRING);
    } } }
";

/// The maps of attributes that spans and resources have, with the types of their values. [`Columns::attributes`] fills them in this order.
const BY_TYPE: [(&str, &str); 5] = [
    ("string", "binary value (STRING)"),
    ("int", "int64 value"),
    ("double", "double value"),
    ("bool", "boolean value"),
    ("json", "binary value (STRING)"),
];

/// Small pieces are gathered until a row group has about so many bytes of values: readers are slow with tiny ones.
const GROUP_BYTES: usize = 16 << 20;

/// A column is handed to the writer in batches of about so many values, which stay in the CPU's cache.
const BATCH_VALUES: usize = 4_096;

/// Up to so many attributes, comparing their keys with each other is cheaper than hashing them.
const FEW_ATTRIBUTES: usize = 64;

pub(super) struct ParquetFile {
    writer: SerializedFileWriter<File>,
    waiting: Vec<Span>,
    waiting_bytes: usize,
}

impl ParquetFile {
    pub(super) fn new(file: File) -> io::Result<Self> {
        let compression = Compression::ZSTD(ZstdLevel::default());
        let properties = WriterProperties::builder().set_compression(compression).build();
        let schema = parse_message_type(&schema())?;
        Ok(Self {
            writer: SerializedFileWriter::new(file, Arc::new(schema), Arc::new(properties))?,
            waiting: Vec::new(),
            waiting_bytes: 0,
        })
    }

    fn write_group(&mut self) -> Result<()> {
        let mut spans = std::mem::take(&mut self.waiting);
        self.waiting_bytes = 0;
        if spans.is_empty() {
            return Ok(());
        }
        // Pieces come in the order of time, and so the whole file has it.
        spans.sort_by_key(|span| span.start);
        let group = self.writer.next_row_group()?;
        Columns { group, spans: &spans }.write()
    }
}

impl SpanFile for ParquetFile {
    fn add(&mut self, spans: Vec<Span>) -> io::Result<()> {
        self.waiting_bytes += spans.iter().map(bytes_of).sum::<usize>();
        self.waiting.extend(spans);
        if self.waiting_bytes >= GROUP_BYTES {
            self.write_group()?;
        }
        Ok(())
    }

    fn finish(mut self: Box<Self>) -> io::Result<File> {
        self.write_group()?;
        Ok(self.writer.into_inner()?)
    }
}

fn schema() -> String {
    let maps = ["attributes", "resource"].into_iter().flat_map(|holder| {
        BY_TYPE.map(|(name, value)| {
            let pairs = format!("repeated group key_value {{ required binary key (STRING); required {value}; }}");
            format!("required group {holder}_{name} (MAP) {{ {pairs} }}")
        })
    });
    format!("message span {{ {OF_SPAN} {} }}", maps.collect::<String>())
}

/// Roughly, in memory.
fn bytes_of(span: &Span) -> usize {
    let of_events = span.events.iter().flat_map(|event| &event.attributes);
    let attributes = span.attributes.iter().chain(of_events);
    size_of::<Span>() + attributes.map(Attribute::memory_bytes).sum::<usize>()
}

/// A row group, whose columns are written one after the other.
struct Columns<'a> {
    group: SerializedRowGroupWriter<'a, File>,
    spans: &'a [Span],
}

impl<'a> Columns<'a> {
    fn write(mut self) -> Result<()> {
        self.texts(|span| span.trace_id.to_string())?;
        self.texts(|span| span.span_id.to_string())?;
        self.text_lists(|span| span.parent_span_id.map(|id| id.to_string()))?;
        self.numbers(|span| span.start.0 / 1_000)?;
        self.numbers(|span| span.start.0)?;
        self.numbers(Span::duration_nanos)?;
        self.texts(Span::service_name)?;
        self.texts(|span| &*span.name)?;
        self.texts(|span| {
            Some(span.kind.name())
                .filter(|name| !name.is_empty())
                .unwrap_or("unspecified")
        })?;
        self.texts(|span| status_name(span.status_code))?;
        self.texts(|span| &*span.status_message)?;
        self.texts(|span| &*span.trace_state)?;
        self.numbers(|span| span.flags.into())?;
        self.numbers(|span| span.weight().into())?;
        self.texts(|span| &*span.scope.name)?;
        self.texts(|span| &*span.scope.version)?;
        self.texts(|span| json(&span.scope.attributes))?;
        let event_times = |span: &'a Span| span.events.iter().map(|event| event.time.0.cast_signed());
        self.column::<Int64Type, _>(self.spans.iter().map(event_times), <[_]>::to_vec)?;
        self.text_lists(|span| span.events.iter().map(|event| &*event.name))?;
        self.text_lists(|span| span.events.iter().map(|event| json(&event.attributes)))?;
        self.text_lists(|span| span.links.iter().map(|link| link.trace_id.to_string()))?;
        self.text_lists(|span| span.links.iter().map(|link| link.span_id.to_string()))?;
        self.text_lists(|span| span.links.iter().map(|link| json(&link.attributes)))?;
        self.attributes(|span| &span.attributes)?;
        self.attributes(|span| &span.resource.attributes)?;
        self.group.close().map(drop)
    }

    fn attributes(&mut self, attributes_of: fn(&Span) -> &[Attribute]) -> Result<()> {
        let mut strings = MapColumn::default();
        let mut ints = MapColumn::default();
        let mut doubles = MapColumn::default();
        let mut bools = MapColumn::default();
        let mut others = MapColumn::default();
        for span in self.spans {
            for attribute in each_key_once(attributes_of(span)) {
                let key = &*attribute.key;
                match &attribute.value {
                    AttrValue::Str(text) => strings.push(key, &**text),
                    AttrValue::Int(number) => ints.push(key, *number),
                    AttrValue::Double(number) => doubles.push(key, *number),
                    AttrValue::Bool(truth) => bools.push(key, *truth),
                    AttrValue::Empty | AttrValue::Bytes(_) | AttrValue::Array(_) | AttrValue::Map(_) => {
                        others.push(key, attribute.value.to_json().to_string());
                    }
                }
            }
            strings.end_row();
            ints.end_row();
            doubles.end_row();
            bools.end_row();
            others.end_row();
        }
        self.map::<ByteArrayType, _>(&strings, byte_arrays)?;
        self.map::<Int64Type, _>(&ints, <[_]>::to_vec)?;
        self.map::<DoubleType, _>(&doubles, <[_]>::to_vec)?;
        self.map::<BoolType, _>(&bools, <[_]>::to_vec)?;
        self.map::<ByteArrayType, _>(&others, byte_arrays)
    }

    fn map<T: DataType, V: Clone>(&mut self, map: &MapColumn<'_, V>, convert: fn(&[V]) -> Vec<T::T>) -> Result<()> {
        let keys = map.rows().map(|row| row.iter().map(|(key, _)| *key));
        self.column::<ByteArrayType, _>(keys, byte_arrays)?;
        let values = map.rows().map(|row| row.iter().map(|(_, value)| value.clone()));
        self.column::<T, _>(values, convert)
    }

    fn texts<S: AsRef<str>>(&mut self, text: impl Fn(&'a Span) -> S) -> Result<()> {
        self.text_lists(|span| [text(span)])
    }

    fn text_lists<L: IntoIterator<Item: AsRef<str>>>(&mut self, list: impl Fn(&'a Span) -> L) -> Result<()> {
        self.column::<ByteArrayType, _>(self.spans.iter().map(list), byte_arrays)
    }

    fn numbers(&mut self, number: impl Fn(&Span) -> u64) -> Result<()> {
        let rows = self.spans.iter().map(|span| [number(span).cast_signed()]);
        self.column::<Int64Type, _>(rows, <[_]>::to_vec)
    }

    /// Writes the next column, of which each row has any number of values that its type allows. No column nests deeper than one list, so
    /// two levels say all: whether there is a value, and whether it goes on a row. The writer leaves out those that a column does not need.
    fn column<T: DataType, V>(
        &mut self,
        rows: impl Iterator<Item: IntoIterator<Item = V>>,
        convert: fn(&[V]) -> Vec<T::T>,
    ) -> Result<()> {
        let too_many = || ParquetError::General("more columns are written than there are".to_owned());
        let mut column = self.group.next_column()?.ok_or_else(too_many)?;
        let mut values = Vec::new();
        let mut defined = Vec::new();
        let mut repeated = Vec::new();
        let mut rows = rows.peekable();
        while let Some(row) = rows.next() {
            let before = values.len();
            values.extend(row);
            let count = values.len() - before;
            for at in 0..count.max(1) {
                defined.push(i16::from(count > 0));
                repeated.push(i16::from(at > 0));
            }
            if defined.len() >= BATCH_VALUES || rows.peek().is_none() {
                let writer = column.typed::<T>();
                writer.write_batch(&convert(&values), Some(&defined), Some(&repeated))?;
                values.clear();
                defined.clear();
                repeated.clear();
            }
        }
        column.close()
    }
}

/// The entries of one map column, for all rows of a row group.
struct MapColumn<'a, V> {
    entries: Vec<(&'a str, V)>,
    /// Where the entries of each row end
    row_ends: Vec<usize>,
}

impl<V> Default for MapColumn<'_, V> {
    fn default() -> Self {
        Self {
            entries: Vec::new(),
            row_ends: Vec::new(),
        }
    }
}

impl<'a, V> MapColumn<'a, V> {
    fn push(&mut self, key: &'a str, value: V) {
        self.entries.push((key, value));
    }

    fn end_row(&mut self) {
        self.row_ends.push(self.entries.len());
    }

    fn rows(&self) -> impl Iterator<Item = &[(&'a str, V)]> {
        let starts = std::iter::once(&0).chain(&self.row_ends);
        starts
            .zip(&self.row_ends)
            .map(|(start, end)| &self.entries[*start..*end])
    }
}

/// Copies strings into one shared buffer. An allocation for each would cost more than the rest of the export.
fn byte_arrays<S: AsRef<str>>(texts: &[S]) -> Vec<ByteArray> {
    let mut buffer = Vec::with_capacity(texts.iter().map(|text| text.as_ref().len()).sum());
    for text in texts {
        buffer.extend_from_slice(text.as_ref().as_bytes());
    }
    let mut rest = Bytes::from(buffer);
    texts
        .iter()
        .map(|text| rest.split_to(text.as_ref().len()).into())
        .collect()
}

fn status_name(code: StatusCode) -> &'static str {
    match code {
        StatusCode::OK => "ok",
        StatusCode::ERROR => "error",
        _ => "unset",
    }
}

/// The first attribute of each key, which is the one that queries see. Readers refuse a map with a key twice.
fn each_key_once(attributes: &[Attribute]) -> impl Iterator<Item = &Attribute> {
    let mut seen = HashSet::new();
    let is_first = move |(index, attribute): &(usize, &Attribute)| {
        if attributes.len() <= FEW_ATTRIBUTES {
            attributes[..*index].iter().all(|earlier| earlier.key != attribute.key)
        } else {
            seen.insert(attribute.key.clone())
        }
    };
    attributes
        .iter()
        .enumerate()
        .filter(is_first)
        .map(|(_, attribute)| attribute)
}

fn json(attributes: &[Attribute]) -> String {
    let pair = |attribute: &Attribute| (attribute.key.to_string(), attribute.value.to_json());
    serde_json::Value::Object(each_key_once(attributes).map(pair).collect()).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use parquet::file::reader::{FileReader as _, SerializedFileReader};

    #[test]
    fn rows_keep_their_attributes_across_write_batches() {
        // Rows have no attributes, a few, or more than are compared one by one. Each key comes again with another type.
        let keys_in_row = |row: u64| [0, 3, FEW_ATTRIBUTES as u64][row as usize % 3];
        let span = |row: u64| {
            let keys = || (0..keys_in_row(row)).map(|key| format!("k{key}"));
            let strings = keys().map(|key| Attribute::new(key, format!("v{row}").as_str()));
            let repeated = keys().map(|key| Attribute::new(key, true));
            let number = Attribute::new("row", AttrValue::Int(row.cast_signed()));
            Span {
                attributes: strings.chain(repeated).chain([number]).collect(),
                ..Span::default()
            }
        };
        let rows = 3 * (BATCH_VALUES / FEW_ATTRIBUTES) as u64;
        let mut file = Box::new(ParquetFile::new(tempfile::tempfile().unwrap()).unwrap());
        file.add((0..rows).map(span).collect()).unwrap();

        let reader = SerializedFileReader::new(file.finish().unwrap()).unwrap();
        assert_eq!(reader.metadata().file_metadata().num_rows(), rows.cast_signed());
        for (row, record) in (0..).zip(reader.get_row_iter(None).unwrap()) {
            let record = record.unwrap();
            let column = |wanted: &str| {
                let (_, field) = record.get_column_iter().find(|(name, _)| *name == wanted).unwrap();
                field.to_string()
            };
            let strings: Vec<_> = (0..keys_in_row(row))
                .map(|key| format!(r#""k{key}" -> "v{row}""#))
                .collect();
            assert_eq!(column("attributes_string"), format!("{{{}}}", strings.join(", ")));
            assert_eq!(column("attributes_int"), format!(r#"{{"row" -> {row}}}"#));
            assert_eq!(column("attributes_bool"), "{}");
        }
    }
}
