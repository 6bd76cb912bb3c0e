//! Version 2 in JSON (openzipkin's `zipkin2-api.yaml`).

use super::convention::{id, ids};
use super::json::{self, number, text, texts};
use super::shared::SharedIds;
use super::span::Draft;
use super::v2::{Endpoint, Span};
use crate::otlp::validate::Reason;
use crate::translate::{RequestBuilder, Tag, TagValue, Translator};
use common::ids::IdError;
use common::span::SpanKind;
use serde::Deserialize;
use serde_json::value::RawValue;

pub(super) const JSON: Translator = Translator {
    name: "a list of Zipkin spans in JSON",
    translate: |bytes, _| json::translate(bytes, shared_ids, add),
};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[derive(Default)]
struct JsonSpan {
    #[serde(deserialize_with = "text")]
    trace_id: String,
    #[serde(deserialize_with = "text")]
    id: String,
    #[serde(deserialize_with = "text")]
    parent_id: String,
    #[serde(deserialize_with = "text")]
    kind: String,
    #[serde(deserialize_with = "text")]
    name: String,
    #[serde(deserialize_with = "number")]
    timestamp: u64,
    #[serde(deserialize_with = "number")]
    duration: u64,
    local_endpoint: Option<JsonEndpoint>,
    remote_endpoint: Option<JsonEndpoint>,
    annotations: Option<Vec<JsonAnnotation>>,
    #[serde(deserialize_with = "texts")]
    tags: Vec<(String, String)>,
    shared: Option<bool>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct JsonEndpoint {
    #[serde(deserialize_with = "text")]
    pub(super) service_name: String,
    #[serde(deserialize_with = "text")]
    pub(super) ipv4: String,
    #[serde(deserialize_with = "text")]
    pub(super) ipv6: String,
    #[serde(deserialize_with = "number")]
    pub(super) port: u64,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct JsonAnnotation {
    #[serde(deserialize_with = "number")]
    timestamp: u64,
    #[serde(deserialize_with = "text")]
    value: String,
}

/// The ids that client and server share.
fn shared_ids(spans: &[&RawValue]) -> SharedIds {
    // Few have any: the others are read once.
    let may_share = spans
        .iter()
        .filter(|span| json::is_readable(span) && span.get().contains("\"shared\""));
    let read = may_share.filter_map(|span| serde_json::from_str::<JsonShared>(span.get()).ok());
    read.filter(|span| span.shared == Some(true))
        .filter_map(|span| Some((id(&span.trace_id).ok()?, id(&span.id).ok()?)))
        .collect()
}

/// As much of a span as says whether it shares its id.
#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct JsonShared {
    #[serde(deserialize_with = "text")]
    trace_id: String,
    #[serde(deserialize_with = "text")]
    id: String,
    shared: Option<bool>,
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
    let annotations = span.annotations.iter().flatten();
    let draft = Draft {
        trace_id,
        id,
        parent,
        kind: SpanKind::from_name(&span.kind.to_ascii_lowercase()).unwrap_or_default(),
        name: span.name.as_bytes(),
        start: Some(span.timestamp),
        duration: span.duration,
        tags: span
            .tags
            .iter()
            .map(|(key, value)| Tag {
                key: key.as_bytes(),
                value: TagValue::Text(value.as_bytes()),
            })
            .collect(),
        annotations: annotations.map(|of| (of.timestamp, of.value.as_bytes())).collect(),
        ..Draft::default()
    };
    Ok(Span {
        draft,
        local: endpoint(span.local_endpoint.as_ref()),
        remote: endpoint(span.remote_endpoint.as_ref()),
        shared: span.shared == Some(true),
    })
}

fn endpoint(of: Option<&JsonEndpoint>) -> Endpoint<'_> {
    of.map(JsonEndpoint::read).unwrap_or_default()
}

impl JsonEndpoint {
    pub(super) fn read(&self) -> Endpoint<'_> {
        Endpoint {
            service: self.service_name.as_bytes(),
            address: self.ipv6.parse().or_else(|_| self.ipv4.parse()).ok(),
            port: i64::try_from(self.port).unwrap_or_default(),
        }
    }
}
