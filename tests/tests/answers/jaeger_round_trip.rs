//! Reads spans in Jaeger's span model and writes them back through the Jaeger receiver. They must lose only data that
//! the model cannot represent.

use common_model::ids::{SpanId, TraceId};
use common_model::otlp::decode;
use common_model::otlp::encode::protobuf;
use common_model::span::{
    InstrumentationScope, Resource, SERVICE_NAME, Span, SpanEvent, SpanKind, SpanLink, StatusCode, Trace,
};
use common_model::time::UnixNanos;
use common_model::value::{AttrValue, Attribute};
use futures::TryStreamExt as _;
use prost::Message;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use tests::contract_suite::{SpanGenerator, assert_same_spans};
use tests::process::ServerOptions;
use tonic::Request;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic_prost::ProstCodec;

const SPAN_COUNT: u64 = 1_000;

/// The accounts for the original spans, and for the spans that made the round trip.
const ORIGINAL_ACCOUNT: u32 = 0;
const ROUND_TRIP_ACCOUNT: u32 = 1;

/// Any message whose only field is a list: a chunk of a trace in either model, a batch, or the request that contains a
/// batch.
#[derive(Clone, PartialEq, Message)]
struct ListMessage {
    #[prost(bytes = "vec", repeated, tag = "1")]
    items: Vec<Vec<u8>>,
}

#[derive(Clone, PartialEq, Message)]
struct GetTrace {
    #[prost(bytes = "vec", tag = "1")]
    trace_id: Vec<u8>,
    #[prost(bool, tag = "4")]
    raw_traces: bool,
}

fn channel(address: SocketAddr) -> Channel {
    Endpoint::from_shared(format!("http://{address}"))
        .unwrap()
        .connect_lazy()
}

async fn call(
    connection: &Channel,
    account: u32,
    method: &'static str,
    message: impl Message + 'static,
) -> Vec<ListMessage> {
    let mut client = Grpc::new(connection.clone());
    client.ready().await.unwrap();
    let mut request = Request::new(message);
    request.metadata_mut().insert("accountid", account.into());
    let method = PathAndQuery::from_static(method);
    let responses = client.server_streaming(request, method, ProstCodec::default()).await;
    responses.unwrap().into_inner().try_collect().await.unwrap()
}

async fn read_stored_spans(select: &Channel, account: u32, trace: TraceId) -> Vec<Span> {
    let trace_query = ListMessage {
        items: vec![trace.0.to_vec()],
    };
    let items = vec![trace_query.encode_to_vec()];
    let method = "/jaeger.storage.v2.TraceReader/GetTraces";
    let parts = call(select, account, method, ListMessage { items }).await;
    let spans = parts
        .iter()
        .flat_map(|part| decode::spans(&part.encode_to_vec()).unwrap());
    Trace::new(trace, spans.collect()).spans
}

fn has_status(span: &Span) -> bool {
    matches!(span.status_code, StatusCode::OK | StatusCode::ERROR)
}

/// Converts attributes as Jaeger's tags do: lists and maps become strings, negative zero loses its sign, and the last
/// value of a repeated key wins.
fn tags<'a>(attributes: impl IntoIterator<Item = &'a Attribute>) -> Vec<Attribute> {
    let flat = |value: &AttrValue| match value {
        AttrValue::Array(_) | AttrValue::Map(_) | AttrValue::Empty => value.to_text().into(),
        AttrValue::Double(number) => (number + 0.0).into(),
        other => other.clone(),
    };
    let last: BTreeMap<&str, AttrValue> = attributes
        .into_iter()
        .map(|attribute| (&*attribute.key, flat(&attribute.value)))
        .collect();
    last.into_iter()
        .map(|(key, value)| Attribute::new(key, value))
        .collect()
}

/// Only the target of a link is preserved. A root span's link into its own trace becomes its parent.
fn references(span: &Span) -> (Option<SpanId>, Vec<SpanLink>) {
    let is_parent = |link: &&SpanLink| link.trace_id == span.trace_id && Some(link.span_id) == span.parent_span_id;
    let (to_parent, others): (Vec<&SpanLink>, Vec<&SpanLink>) = span.links.iter().partition(is_parent);
    let links = to_parent.into_iter().take(1).chain(others).map(|link| SpanLink {
        trace_id: link.trace_id,
        span_id: link.span_id,
        attributes: vec![Attribute::new("opentracing.ref_type", "follows_from")],
        ..SpanLink::default()
    });
    let links: Vec<SpanLink> = links.collect();
    let within = links.iter().find(|link| link.trace_id == span.trace_id);
    let parent = span.parent_span_id.or(within.map(|link| link.span_id));
    (parent.filter(|id| !id.is_zero()), links)
}

/// Reduces a span to what Jaeger's model can represent. The model has no schema URLs, scope attributes or dropped
/// counts.
fn expected_after_round_trip(span: &Span) -> Span {
    let (parent_span_id, links) = references(span);
    let mut attributes = tags(&span.attributes);
    // A status message without a status, or a scope version without a scope name, stays a tag.
    let mut scope = InstrumentationScope::default();
    let mut status_message = "".into();
    if has_status(span) {
        status_message = span.status_message.clone();
    } else if !span.status_message.is_empty() {
        attributes.push(Attribute::new("otel.status_description", &*span.status_message));
    }
    if !span.scope.name.is_empty() {
        (scope.name, scope.version) = (span.scope.name.clone(), span.scope.version.clone());
    } else if !span.scope.version.is_empty() {
        attributes.push(Attribute::new("otel.scope.version", &*span.scope.version));
    }
    let service = match &*span.service_name() {
        "" => Attribute::new(SERVICE_NAME, "unknown_service"),
        name => Attribute::new(SERVICE_NAME, name),
    };
    let process_attributes = span
        .resource
        .attributes
        .iter()
        .filter(|attribute| &*attribute.key != SERVICE_NAME);
    let resource = Resource {
        attributes: tags(process_attributes.chain([&service])),
        ..Resource::default()
    };
    let events = span.events.iter().map(|event| SpanEvent {
        attributes: tags(&event.attributes),
        dropped_attributes_count: 0,
        ..event.clone()
    });
    Span {
        trace_id: span.trace_id,
        span_id: span.span_id,
        parent_span_id,
        trace_state: span.trace_state.clone(),
        flags: span.flags & 1,
        name: span.name.clone(),
        kind: SpanKind::from_name(span.kind.name()).unwrap(),
        start: span.start,
        end: UnixNanos(span.start.0 + span.duration_nanos()),
        attributes,
        events: events.collect(),
        links,
        status_code: if has_status(span) {
            span.status_code
        } else {
            StatusCode::UNSET
        },
        status_message,
        resource: resource.into(),
        scope: scope.into(),
        ..Span::default()
    }
}

#[tokio::test]
async fn round_trip_loses_only_what_the_jaeger_model_cannot_represent() {
    let server = ServerOptions::default()
        .flag("--jaeger.grpcListenAddr=127.0.0.1:0")
        .start();
    let select = channel(server.http_addr());
    let insert = channel(server.listener("jaeger-grpc"));
    let mut spans = SpanGenerator::new(11).spans(SPAN_COUNT);
    // The receiver derives the status from this attribute if the span has no other status.
    for span in spans.iter_mut().filter(|span| !has_status(span)) {
        span.attributes
            .retain(|attribute| &*attribute.key != "http.status_code");
    }
    let (status, text) = server.post("/v1/traces", "application/x-protobuf", &protobuf(&spans));
    assert_eq!((status, &*text), (200, ""));
    let traces: BTreeSet<TraceId> = spans.iter().map(|span| span.trace_id).collect();
    for trace in traces {
        let request = GetTrace {
            trace_id: trace.0.to_vec(),
            raw_traces: true,
        };
        for part in call(
            &select,
            ORIGINAL_ACCOUNT,
            "/jaeger.api_v2.QueryService/GetTrace",
            request,
        )
        .await
        {
            let items = vec![part.encode_to_vec()];
            let method = "/jaeger.api_v2.CollectorService/PostSpans";
            call(&insert, ROUND_TRIP_ACCOUNT, method, ListMessage { items }).await;
        }
        let expected: Vec<Span> = read_stored_spans(&select, ORIGINAL_ACCOUNT, trace)
            .await
            .iter()
            .map(expected_after_round_trip)
            .collect();
        assert_same_spans(&read_stored_spans(&select, ROUND_TRIP_ACCOUNT, trace).await, &expected);
    }
}
