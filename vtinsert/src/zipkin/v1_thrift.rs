//! Version 1 in Thrift (openzipkin's `zipkinCore.thrift`): a list of spans.

use super::shared::SharedIds;
use super::span::Draft;
use super::v1::{Annotation, Binary, Host, Span};
use crate::otlp::validate::Reason;
use crate::thrift::{Form, List, Reader, ThriftError, Value};
use crate::translate::{RequestBuilder, Tag, TagValue, Translated, Translator, span_id_of, trace_id_of};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use std::net::{Ipv4Addr, Ipv6Addr};

pub(super) const THRIFT: Translator = Translator {
    name: "a list of Zipkin v1 spans in Thrift",
    translate: |bytes, max_attributes| translate(bytes, max_attributes).map_err(|error| error.to_string()),
};

/// An annotation with texts of its own, which those of the span borrow.
struct Owned<'a> {
    time: u64,
    key: &'a [u8],
    value: OwnedValue<'a>,
    host: Option<OwnedHost<'a>>,
}

enum OwnedValue<'a> {
    Borrowed(TagValue<'a>),
    Base64(String),
}

struct OwnedHost<'a> {
    service: &'a [u8],
    ipv4: String,
    ipv6: String,
    port: String,
}

fn translate(bytes: &[u8], max_attributes: usize) -> Result<Translated, ThriftError> {
    let mut request = RequestBuilder::of_body(bytes.len());
    if bytes.is_empty() {
        // As Zipkin's own server has it.
        return Ok(request.finish());
    }
    let spans = Reader::new(bytes, Form::Binary).list()?;
    let mut shared = SharedIds::default();
    for item in spans {
        if let Value::Struct(reader) = item? {
            read_span(reader, max_attributes, |span| shared.extend(span.shared_id()))?;
        }
    }
    for item in spans {
        match item? {
            Value::Struct(reader) => read_span(reader, max_attributes, |span| span.add_to(&shared, &mut request))?,
            _ => request.leave_out(Reason::Unreadable, &"a span is not a Thrift struct"),
        }
    }
    Ok(request.finish())
}

/// Reads a span and has `then` take it, which borrows what is read.
fn read_span(reader: Reader<'_>, max_attributes: usize, then: impl FnOnce(Span<'_>)) -> Result<(), ThriftError> {
    let mut draft = Draft::default();
    let (mut high, mut low) = (0, 0);
    let (mut annotations, mut binary) = (Vec::new(), Vec::new());
    reader.fields(|number, value| {
        match (number, value) {
            (1, Value::Int(id)) => low = id,
            (3, Value::Bytes(name)) => draft.name = name,
            (4, Value::Int(id)) => draft.id = span_id_of(id),
            (5, Value::Int(id)) => draft.parent = span_id_of(id),
            (6, Value::List(list)) => {
                draft.is_cut |= list.has_more_than(max_attributes);
                annotations = read_all(list, max_attributes, annotation)?;
            }
            (8, Value::List(list)) => {
                draft.is_cut |= list.has_more_than(max_attributes);
                binary = read_all(list, max_attributes, binary_annotation)?;
            }
            (10, Value::Int(time)) => draft.start = u64::try_from(time).ok(),
            (11, Value::Int(duration)) => draft.duration = u64::try_from(duration).unwrap_or_default(),
            (12, Value::Int(id)) => high = id,
            _ => {}
        }
        Ok::<_, ThriftError>(())
    })?;
    draft.trace_id = trace_id_of(high, low);
    then(Span {
        draft,
        annotations: annotations.iter().map(Owned::annotation).collect(),
        binary: binary.iter().map(Owned::binary).collect(),
    });
    Ok(())
}

fn read_all<'a>(
    list: List<'a>,
    max_attributes: usize,
    read: impl Fn(Reader<'a>) -> Result<Owned<'a>, ThriftError>,
) -> Result<Vec<Owned<'a>>, ThriftError> {
    let mut all = Vec::new();
    for item in list.take(max_attributes) {
        if let Value::Struct(reader) = item? {
            all.push(read(reader)?);
        }
    }
    Ok(all)
}

fn annotation(reader: Reader<'_>) -> Result<Owned<'_>, ThriftError> {
    let mut read = Owned::new();
    reader.fields(|number, value| {
        match (number, value) {
            (1, Value::Int(time)) => read.time = u64::try_from(time).unwrap_or_default(),
            (2, Value::Bytes(text)) => read.value = OwnedValue::Borrowed(TagValue::Text(text)),
            (3, Value::Struct(host)) => read.host = Some(self::host(host)?),
            _ => {}
        }
        Ok::<_, ThriftError>(())
    })?;
    Ok(read)
}

fn binary_annotation(reader: Reader<'_>) -> Result<Owned<'_>, ThriftError> {
    let (mut read, mut bytes, mut kind): (_, &[u8], _) = (Owned::new(), &[], 6);
    reader.fields(|number, value| {
        match (number, value) {
            (1, Value::Bytes(key)) => read.key = key,
            (2, Value::Bytes(value)) => bytes = value,
            (3, Value::Int(number)) => kind = number,
            (4, Value::Struct(host)) => read.host = Some(self::host(host)?),
            _ => {}
        }
        Ok::<_, ThriftError>(())
    })?;
    read.value = typed(kind, bytes);
    Ok(read)
}

/// The value in the bytes of a type; of a wrong length, they are kept as they are.
fn typed(kind: i64, bytes: &[u8]) -> OwnedValue<'_> {
    let read = match (kind, bytes) {
        (0, [bool]) => TagValue::Bool(*bool != 0),
        (2, [a, b]) => TagValue::Int(i16::from_be_bytes([*a, *b]).into()),
        (3, [a, b, c, d]) => TagValue::Int(i32::from_be_bytes([*a, *b, *c, *d]).into()),
        (4 | 5, bytes) => match <[u8; 8]>::try_from(bytes) {
            Ok(bytes) if kind == 4 => TagValue::Int(i64::from_be_bytes(bytes)),
            Ok(bytes) => TagValue::Double(f64::from_be_bytes(bytes)),
            Err(_) => return OwnedValue::Base64(STANDARD.encode(bytes)),
        },
        (6, text) => TagValue::Text(text),
        (_, bytes) => return OwnedValue::Base64(STANDARD.encode(bytes)),
    };
    OwnedValue::Borrowed(read)
}

fn host(reader: Reader<'_>) -> Result<OwnedHost<'_>, ThriftError> {
    let mut host = OwnedHost {
        service: &[],
        ipv4: String::new(),
        ipv6: String::new(),
        port: String::new(),
    };
    reader.fields(|number, value| {
        match (number, value) {
            (1, Value::Int(ip)) if ip != 0 => {
                // Signed, as all numbers of Thrift.
                let bits = (ip & 0xffff_ffff) as u32;
                host.ipv4 = Ipv4Addr::from_bits(bits).to_string();
            }
            (2, Value::Int(port)) if port != 0 => host.port = (port & 0xffff).to_string(),
            (3, Value::Bytes(name)) => host.service = name,
            (4, Value::Bytes(ip)) => {
                let ip = <[u8; 16]>::try_from(ip).ok().map(Ipv6Addr::from);
                host.ipv6 = ip.map(|ip| ip.to_string()).unwrap_or_default();
            }
            _ => {}
        }
        Ok::<_, ThriftError>(())
    })?;
    Ok(host)
}

impl<'a> Owned<'a> {
    fn new() -> Self {
        Self {
            time: 0,
            key: &[],
            value: OwnedValue::Borrowed(TagValue::Text(&[])),
            host: None,
        }
    }

    fn value(&self) -> TagValue<'_> {
        match &self.value {
            OwnedValue::Borrowed(value) => *value,
            OwnedValue::Base64(text) => TagValue::Text(text.as_bytes()),
        }
    }

    fn host(&self) -> Option<Host<'_>> {
        self.host.as_ref().map(|host| Host {
            service: host.service,
            ipv4: host.ipv4.as_bytes(),
            ipv6: host.ipv6.as_bytes(),
            port: host.port.as_bytes(),
        })
    }

    fn annotation(&self) -> Annotation<'_> {
        Annotation {
            time: self.time,
            value: self.value().text().unwrap_or_default(),
            host: self.host(),
        }
    }

    fn binary(&self) -> Binary<'_> {
        Binary {
            tag: Tag {
                key: self.key,
                value: self.value(),
            },
            host: self.host(),
        }
    }
}
