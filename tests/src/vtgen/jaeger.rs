//! Sends spans with the Jaeger collector's gRPC protocol, in one call per process.

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, Span};
use prost::Message;
use tokio::runtime::{self, Runtime};
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic_prost::ProstCodec;

const POST_SPANS_PATH: PathAndQuery = PathAndQuery::from_static("/jaeger.api_v2.CollectorService/PostSpans");

#[derive(Clone, PartialEq, Message)]
struct PostSpans {
    #[prost(message, optional, tag = "1")]
    batch: Option<Batch>,
}

#[derive(Clone, PartialEq, Message)]
struct Batch {
    #[prost(message, repeated, tag = "1")]
    spans: Vec<JaegerSpan>,
    #[prost(message, optional, tag = "2")]
    process: Option<Process>,
}

#[derive(Clone, PartialEq, Message)]
struct Process {
    #[prost(string, tag = "1")]
    service_name: String,
    #[prost(message, repeated, tag = "2")]
    tags: Vec<Tag>,
}

#[derive(Clone, PartialEq, Message)]
struct JaegerSpan {
    #[prost(bytes = "vec", tag = "1")]
    trace_id: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    span_id: Vec<u8>,
    #[prost(string, tag = "3")]
    operation_name: String,
    #[prost(message, repeated, tag = "4")]
    references: Vec<Reference>,
    #[prost(uint32, tag = "5")]
    flags: u32,
    #[prost(message, optional, tag = "6")]
    start_time: Option<ProtoTime>,
    #[prost(message, optional, tag = "7")]
    duration: Option<ProtoTime>,
    #[prost(message, repeated, tag = "8")]
    tags: Vec<Tag>,
    #[prost(message, repeated, tag = "9")]
    logs: Vec<Log>,
}

#[derive(Clone, PartialEq, Message)]
struct Reference {
    #[prost(bytes = "vec", tag = "1")]
    trace_id: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    span_id: Vec<u8>,
}

/// A timestamp since the Unix epoch, or a duration.
#[derive(Clone, Copy, PartialEq, Message)]
struct ProtoTime {
    #[prost(int64, tag = "1")]
    seconds: i64,
    #[prost(int32, tag = "2")]
    nanos: i32,
}

#[derive(Clone, PartialEq, Message)]
struct Log {
    #[prost(message, optional, tag = "1")]
    timestamp: Option<ProtoTime>,
    #[prost(message, repeated, tag = "2")]
    fields: Vec<Tag>,
}

/// A key and a typed value.
#[derive(Clone, PartialEq, Message)]
struct Tag {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(int32, tag = "2")]
    kind: i32,
    #[prost(string, tag = "3")]
    text: String,
    #[prost(bool, tag = "4")]
    bool: bool,
    #[prost(int64, tag = "5")]
    int: i64,
    #[prost(double, tag = "6")]
    double: f64,
}

/// The span flag for "sampled".
const SAMPLED: u32 = 1;

/// A gRPC connection to one collector.
pub(super) struct JaegerClient {
    channel: Channel,
    runtime: Runtime,
}

impl JaegerClient {
    /// Creates a client that connects on its first call.
    pub(super) fn new(url: &str) -> Self {
        let runtime = runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("a runtime");
        let endpoint = Endpoint::from_shared(url.to_owned()).expect("a URL");
        let channel = runtime.block_on(async { endpoint.connect_lazy() });
        Self { channel, runtime }
    }

    /// Returns true if all spans were accepted.
    pub(super) fn post_spans(&self, request: &ExportTraceServiceRequest) -> bool {
        let mut client = Grpc::new(self.channel.clone());
        let calls = async {
            for group in &request.resource_spans {
                client.ready().await.ok()?;
                let batch = Some(batch(group));
                let call = client.unary(
                    tonic::Request::new(PostSpans { batch }),
                    POST_SPANS_PATH,
                    ProstCodec::<PostSpans, ()>::default(),
                );
                call.await.ok()?;
            }
            Some(())
        };
        self.runtime.block_on(calls).is_some()
    }
}

fn batch(group: &ResourceSpans) -> Batch {
    let mut tags = tags(group.resource.as_ref().map_or(&[], |resource| &resource.attributes));
    let service = tags.iter().position(|tag| tag.key == "service.name");
    let service_name = service.map(|index| tags.remove(index).text).unwrap_or_default();
    Batch {
        spans: group
            .scope_spans
            .iter()
            .flat_map(|scope| &scope.spans)
            .map(span)
            .collect(),
        process: Some(Process { service_name, tags }),
    }
}

fn span(span: &Span) -> JaegerSpan {
    let parent = (!span.parent_span_id.is_empty()).then(|| Reference {
        trace_id: span.trace_id.clone(),
        span_id: span.parent_span_id.clone(),
    });
    let log = |time, name: &str, attributes: &[KeyValue]| Log {
        timestamp: Some(ProtoTime::from_nanos(time)),
        fields: [vec![Tag::text("event", name)], tags(attributes)].concat(),
    };
    let is_client = span.kind() == SpanKind::Client;
    let has_failed = span.status.as_ref().map(|status| status.code()) == Some(StatusCode::Error);
    let mut span_tags = tags(&span.attributes);
    span_tags.push(Tag::text("span.kind", if is_client { "client" } else { "server" }));
    span_tags.extend(has_failed.then(|| Tag::new("error", Some(&Value::BoolValue(true)))));
    JaegerSpan {
        trace_id: span.trace_id.clone(),
        span_id: span.span_id.clone(),
        operation_name: span.name.clone(),
        references: parent.into_iter().collect(),
        flags: SAMPLED,
        start_time: Some(ProtoTime::from_nanos(span.start_time_unix_nano)),
        duration: Some(ProtoTime::from_nanos(
            span.end_time_unix_nano - span.start_time_unix_nano,
        )),
        tags: span_tags,
        logs: span
            .events
            .iter()
            .map(|event| log(event.time_unix_nano, &event.name, &event.attributes))
            .collect(),
    }
}

fn tags(attributes: &[KeyValue]) -> Vec<Tag> {
    let tag = |attribute: &KeyValue| {
        let value = attribute.value.as_ref().and_then(|value| value.value.as_ref());
        Tag::new(&attribute.key, value)
    };
    attributes.iter().map(tag).collect()
}

impl Tag {
    fn text(key: &str, text: &str) -> Self {
        Self::new(key, Some(&Value::StringValue(text.to_owned())))
    }

    fn new(key: &str, value: Option<&Value>) -> Self {
        let mut tag = Self {
            key: key.to_owned(),
            ..Self::default()
        };
        match value {
            Some(Value::StringValue(text)) => tag.text.clone_from(text),
            Some(Value::BoolValue(bool)) => (tag.kind, tag.bool) = (1, *bool),
            Some(Value::IntValue(int)) => (tag.kind, tag.int) = (2, *int),
            Some(Value::DoubleValue(double)) => (tag.kind, tag.double) = (3, *double),
            _ => {}
        }
        tag
    }
}

/// Formats the value of an attribute as a string.
pub(super) fn value_string(attribute: &KeyValue) -> String {
    match attribute.value.as_ref().and_then(|value| value.value.as_ref()) {
        Some(Value::StringValue(text)) => text.clone(),
        Some(Value::BoolValue(bool)) => bool.to_string(),
        Some(Value::IntValue(int)) => int.to_string(),
        Some(Value::DoubleValue(double)) => double.to_string(),
        _ => String::new(),
    }
}

impl ProtoTime {
    fn from_nanos(nanos: u64) -> Self {
        Self {
            seconds: i64::try_from(nanos / 1_000_000_000).unwrap_or(i64::MAX),
            nanos: i32::try_from(nanos % 1_000_000_000).unwrap_or_default(),
        }
    }
}
