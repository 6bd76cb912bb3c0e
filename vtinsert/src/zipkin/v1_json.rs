//! Version 1 in JSON.

use super::convention::ids;
use super::json::{self, number, text};
use super::shared::SharedIds;
use super::span::Draft;
use super::v1::{Annotation, Binary, Host, Span};
use crate::otlp::validate::Reason;
use crate::translate::{RequestBuilder, Tag, TagValue, Translator};
use common::ids::IdError;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

pub(super) const JSON: Translator = Translator {
    name: "a list of Zipkin v1 spans in JSON",
    translate: |bytes, _| json::translate(bytes, shared_ids, add),
};

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct JsonSpan {
    #[serde(deserialize_with = "text")]
    trace_id: String,
    #[serde(deserialize_with = "text")]
    id: String,
    #[serde(deserialize_with = "text")]
    parent_id: String,
    #[serde(deserialize_with = "text")]
    name: String,
    #[serde(deserialize_with = "number")]
    timestamp: u64,
    #[serde(deserialize_with = "number")]
    duration: u64,
    annotations: Option<Vec<JsonAnnotation>>,
    binary_annotations: Option<Vec<JsonAnnotation>>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct JsonAnnotation {
    #[serde(deserialize_with = "number")]
    timestamp: u64,
    #[serde(deserialize_with = "text")]
    key: String,
    value: Value,
    endpoint: Option<JsonHost>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct JsonHost {
    #[serde(deserialize_with = "text")]
    service_name: String,
    #[serde(deserialize_with = "text")]
    ipv4: String,
    #[serde(deserialize_with = "text")]
    ipv6: String,
    #[serde(deserialize_with = "text")]
    port: String,
}

/// The ids that client and server share.
fn shared_ids(spans: &[&RawValue]) -> SharedIds {
    // Only spans of servers do: the others are read once.
    let of_servers = spans
        .iter()
        .filter(|span| json::is_readable(span) && span.get().contains("\"sr\""));
    let read = of_servers.filter_map(|span| serde_json::from_str::<JsonSpan>(span.get()).ok());
    read.filter_map(|span| self::read(&span).ok()?.shared_id()).collect()
}

fn add(spans: &[JsonSpan], shared: &SharedIds, request: &mut RequestBuilder) {
    for span in spans {
        match read(span) {
            Ok(span) => span.add_to(shared, request),
            Err((reason, why)) => request.leave_out(reason, &format_args!("span {:?}: {why}", span.name)),
        }
    }
}

fn read(span: &JsonSpan) -> Result<Span<'_>, (Reason, IdError)> {
    let (trace_id, id, parent) = ids(&span.trace_id, &span.id, &span.parent_id)?;
    let annotations = span.annotations.iter().flatten().map(|of| Annotation {
        time: of.timestamp,
        value: of.value.as_str().unwrap_or_default().as_bytes(),
        host: of.endpoint.as_ref().map(JsonHost::read),
    });
    let binary = span.binary_annotations.iter().flatten().map(|of| Binary {
        tag: Tag {
            key: of.key.as_bytes(),
            value: value(&of.value),
        },
        host: of.endpoint.as_ref().map(JsonHost::read),
    });
    Ok(Span {
        draft: Draft {
            trace_id,
            id,
            parent,
            name: span.name.as_bytes(),
            start: Some(span.timestamp),
            duration: span.duration,
            ..Draft::default()
        },
        annotations: annotations.collect(),
        binary: binary.collect(),
    })
}

/// Most values are texts; of objects and lists there is nothing to keep.
fn value(value: &Value) -> TagValue<'_> {
    match value {
        Value::Bool(bool) => TagValue::Bool(*bool),
        Value::Number(number) => match number.as_i64() {
            Some(int) => TagValue::Int(int),
            None => TagValue::Double(number.as_f64().unwrap_or_default()),
        },
        other => TagValue::Text(other.as_str().unwrap_or_default().as_bytes()),
    }
}

impl JsonHost {
    fn read(&self) -> Host<'_> {
        Host {
            service: self.service_name.as_bytes(),
            ipv4: self.ipv4.as_bytes(),
            ipv6: self.ipv6.as_bytes(),
            port: if self.port == "0" { &[] } else { self.port.as_bytes() },
        }
    }
}
