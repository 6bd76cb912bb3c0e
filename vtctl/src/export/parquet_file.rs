//! Spans as a table in Parquet. Every file has the same columns, whatever attributes its spans have, so that files of many days are one table.

use super::SpanFile;
use common::span::{Span, StatusCode};
use common::value::{AttrValue, Attribute};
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
        self.lists::<ByteArrayType, _>(|span| span.parent_span_id.map(|id| text(id.to_string())))?;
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
        self.lists::<Int64Type, _>(|span| span.events.iter().map(|event| event.time.0.cast_signed()))?;
        self.lists::<ByteArrayType, _>(|span| span.events.iter().map(|event| text(&*event.name)))?;
        self.lists::<ByteArrayType, _>(|span| span.events.iter().map(|event| text(json(&event.attributes))))?;
        self.lists::<ByteArrayType, _>(|span| span.links.iter().map(|link| text(link.trace_id.to_string())))?;
        self.lists::<ByteArrayType, _>(|span| span.links.iter().map(|link| text(link.span_id.to_string())))?;
        self.lists::<ByteArrayType, _>(|span| span.links.iter().map(|link| text(json(&link.attributes))))?;
        self.attributes(|span| &span.attributes)?;
        self.attributes(|span| &span.resource.attributes)?;
        self.group.close().map(drop)
    }

    fn attributes(&mut self, of: fn(&Span) -> &[Attribute]) -> Result<()> {
        let rows: Vec<Vec<&Attribute>> = self.spans.iter().map(|span| each_key_once(of(span))).collect();
        self.map::<ByteArrayType>(&rows, |value| value.as_str().map(text))?;
        self.map::<Int64Type>(&rows, |value| match value {
            AttrValue::Int(number) => Some(*number),
            _ => None,
        })?;
        self.map::<DoubleType>(&rows, |value| match value {
            AttrValue::Double(number) => Some(*number),
            _ => None,
        })?;
        self.map::<BoolType>(&rows, |value| match value {
            AttrValue::Bool(truth) => Some(*truth),
            _ => None,
        })?;
        self.map::<ByteArrayType>(&rows, |value| match value {
            AttrValue::Str(_) | AttrValue::Int(_) | AttrValue::Double(_) | AttrValue::Bool(_) => None,
            AttrValue::Empty | AttrValue::Bytes(_) | AttrValue::Array(_) | AttrValue::Map(_) => {
                Some(text(value.to_json().to_string()))
            }
        })
    }

    /// Keys and values of the attributes that `typed` has a value for.
    fn map<T: DataType>(&mut self, rows: &[Vec<&Attribute>], typed: fn(&AttrValue) -> Option<T::T>) -> Result<()> {
        let pair = |attribute: &&Attribute| Some((text(&*attribute.key), typed(&attribute.value)?));
        let (keys, values): (Vec<Vec<_>>, Vec<Vec<_>>) =
            rows.iter().map(|row| row.iter().filter_map(pair).unzip()).unzip();
        self.column::<ByteArrayType>(keys)?;
        self.column::<T>(values)
    }

    fn texts<S: AsRef<str>>(&mut self, of: impl Fn(&'a Span) -> S) -> Result<()> {
        self.lists::<ByteArrayType, _>(|span| [text(of(span))])
    }

    fn numbers(&mut self, of: impl Fn(&Span) -> u64) -> Result<()> {
        self.lists::<Int64Type, _>(|span| [of(span).cast_signed()])
    }

    fn lists<T: DataType, L: IntoIterator<Item = T::T>>(&mut self, of: impl Fn(&'a Span) -> L) -> Result<()> {
        self.column::<T>(self.spans.iter().map(of))
    }

    /// Writes the next column, of which each row has any number of values that its type allows. No column nests deeper than one list, so
    /// two levels say all: whether there is a value, and whether it goes on a row. The writer leaves out those that a column does not need.
    fn column<T: DataType>(&mut self, rows: impl IntoIterator<Item: IntoIterator<Item = T::T>>) -> Result<()> {
        let (mut values, mut defined, mut repeated) = (Vec::new(), Vec::new(), Vec::new());
        for row in rows {
            let before = values.len();
            values.extend(row);
            let count = values.len() - before;
            for at in 0..count.max(1) {
                defined.push(i16::from(count > 0));
                repeated.push(i16::from(at > 0));
            }
        }
        let too_many = || ParquetError::General("more columns are written than there are".to_owned());
        let mut column = self.group.next_column()?.ok_or_else(too_many)?;
        column
            .typed::<T>()
            .write_batch(&values, Some(&defined), Some(&repeated))?;
        column.close()
    }
}

fn text(text: impl AsRef<str>) -> ByteArray {
    text.as_ref().into()
}

fn status_name(code: StatusCode) -> &'static str {
    match code {
        StatusCode::OK => "ok",
        StatusCode::ERROR => "error",
        _ => "unset",
    }
}

/// The first of each key, which is the one that queries see. Readers refuse a map with a key twice.
fn each_key_once(attributes: &[Attribute]) -> Vec<&Attribute> {
    let mut seen = HashSet::new();
    attributes
        .iter()
        .filter(|attribute| seen.insert(&attribute.key))
        .collect()
}

fn json(attributes: &[Attribute]) -> String {
    let pair = |attribute: &Attribute| (attribute.key.to_string(), attribute.value.to_json());
    serde_json::Value::Object(each_key_once(attributes).into_iter().map(pair).collect()).to_string()
}
