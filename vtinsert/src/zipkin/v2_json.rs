//! Decodes Zipkin v2 spans from JSON (openzipkin's `zipkin2-api.yaml`).

use super::convention::parse_ids;
use super::json::{self, number, text, texts};
use super::shared_ids::SharedSpanIds;
use super::span::ZipkinSpanDraft;
use super::v2::{V2Endpoint, ZipkinV2Span};
use crate::otlp::validate::SpanRejectReason;
use crate::translate::{BorrowedTag, BorrowedTagValue, OtlpRequestBuilder, OtlpTranslator};
use common_model::ids::IdError;
use common_model::span::SpanKind;
use serde::Deserialize;
use serde_json::value::RawValue;

pub const JSON: OtlpTranslator = OtlpTranslator {
    name: "a list of Zipkin spans in JSON",
    translate: |bytes, _| json::translate(bytes, collect_shared_ids, add_spans),
};

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct V2JsonSpan {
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
    local_endpoint: Option<V2JsonEndpoint>,
    remote_endpoint: Option<V2JsonEndpoint>,
    annotations: Option<Vec<V2JsonAnnotation>>,
    #[serde(deserialize_with = "texts")]
    tags: Vec<(String, String)>,
    shared: Option<bool>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct V2JsonEndpoint {
    #[serde(deserialize_with = "text")]
    service_name: String,
    #[serde(deserialize_with = "text")]
    ipv4: String,
    #[serde(deserialize_with = "text")]
    ipv6: String,
    #[serde(deserialize_with = "number")]
    port: u64,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct V2JsonAnnotation {
    #[serde(deserialize_with = "number")]
    timestamp: u64,
    #[serde(deserialize_with = "text")]
    value: String,
}

/// Collects the IDs that client and server spans share.
fn collect_shared_ids(spans: &[&RawValue]) -> SharedSpanIds {
    let parse = |span: &&RawValue| {
        if !json::is_within_value_limit(span) {
            return None;
        }
        let fields = serde_json::from_str::<V2JsonSharedFields>(span.get()).ok()?;
        let ids = parse_ids(&fields.trace_id, &fields.id, &fields.parent_id).ok()?;
        Some((fields, ids))
    };
    let mut shared = SharedSpanIds::default();
    // Few spans have a `shared` field, so most requests are parsed only once.
    let may_share = spans.iter().filter(|span| span.get().contains("\"shared\""));
    for (fields, (trace_id, id, parent)) in may_share.filter_map(parse) {
        if fields.shared == Some(true) {
            shared.add_server(trace_id, id, parent);
        }
    }
    if shared.needs_clients() {
        for (fields, (trace_id, id, _)) in spans.iter().filter_map(parse) {
            if fields.shared != Some(true) && fields.kind.eq_ignore_ascii_case("client") {
                shared.add_client(trace_id, id);
            }
        }
    }
    shared
}

/// The fields of a span that are needed to detect a shared ID.
#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct V2JsonSharedFields {
    #[serde(deserialize_with = "text")]
    trace_id: String,
    #[serde(deserialize_with = "text")]
    id: String,
    #[serde(deserialize_with = "text")]
    parent_id: String,
    #[serde(deserialize_with = "text")]
    kind: String,
    shared: Option<bool>,
}

fn add_spans(spans: &[V2JsonSpan], shared: &SharedSpanIds, request: &mut OtlpRequestBuilder) {
    for span in spans {
        match convert_span(span) {
            Ok(span) => span.add_to(shared, request),
            Err((reason, error)) => request.reject_span(reason, &format_args!("span {:?}: {error}", span.name)),
        }
    }
}

fn convert_span(span: &V2JsonSpan) -> Result<ZipkinV2Span<'_>, (SpanRejectReason, IdError)> {
    let (trace_id, id, parent) = parse_ids(&span.trace_id, &span.id, &span.parent_id)?;
    let annotations = span.annotations.iter().flatten();
    let draft = ZipkinSpanDraft {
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
            .map(|(key, value)| BorrowedTag {
                key: key.as_bytes(),
                value: BorrowedTagValue::Text(value.as_bytes()),
            })
            .collect(),
        annotations: annotations
            .map(|annotation| (annotation.timestamp, annotation.value.as_bytes()))
            .collect(),
        ..ZipkinSpanDraft::default()
    };
    Ok(ZipkinV2Span {
        draft,
        local: span.local_endpoint.as_ref().map(convert_endpoint).unwrap_or_default(),
        remote: span.remote_endpoint.as_ref().map(convert_endpoint).unwrap_or_default(),
        shared: span.shared == Some(true),
    })
}

fn convert_endpoint(endpoint: &V2JsonEndpoint) -> V2Endpoint<'_> {
    V2Endpoint {
        service: endpoint.service_name.as_bytes(),
        address: endpoint.ipv6.parse().or_else(|_| endpoint.ipv4.parse()).ok(),
        port: i64::try_from(endpoint.port).unwrap_or_default(),
    }
}
