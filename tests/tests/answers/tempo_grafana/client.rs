//! Tempo's protobuf messages with the fields that Grafana reads, and a client for `tempopb.StreamingQuerier`.

use prost::Message;
use std::collections::HashMap;
use tests::process::Client;
use tonic::client::Grpc;
use tonic::metadata::{AsciiMetadataKey, MetadataValue};
use tonic::transport::Channel;
use tonic::{Request, Status};
use tonic_prost::ProstCodec;

#[derive(Clone, PartialEq, Message)]
pub struct GrafanaSearchRequest {
    #[prost(uint32, tag = "4")]
    pub limit: u32,
    #[prost(uint32, tag = "5")]
    pub start: u32,
    #[prost(uint32, tag = "6")]
    pub end: u32,
    #[prost(string, tag = "8")]
    pub query: String,
    #[prost(uint32, tag = "9")]
    pub spans_per_span_set: u32,
}

#[derive(Clone, PartialEq, Message)]
pub struct GrafanaSearchResponse {
    #[prost(message, repeated, tag = "1")]
    pub traces: Vec<GrafanaTraceMetadata>,
    #[prost(message, optional, tag = "2")]
    pub metrics: Option<GrafanaSearchMetrics>,
}

#[derive(Clone, PartialEq, Message)]
pub struct GrafanaSearchMetrics {
    #[prost(uint64, tag = "2")]
    pub inspected_bytes: u64,
    #[prost(uint32, tag = "4")]
    pub completed_jobs: u32,
    #[prost(uint32, tag = "5")]
    pub total_jobs: u32,
    #[prost(map = "string, int64", tag = "10")]
    pub additional: HashMap<String, i64>,
}

#[derive(Clone, PartialEq, Message)]
pub struct GrafanaTraceMetadata {
    #[prost(string, tag = "1")]
    pub trace_id: String,
    #[prost(string, tag = "2")]
    pub root_service_name: String,
    #[prost(string, tag = "3")]
    pub root_trace_name: String,
    #[prost(uint64, tag = "4")]
    pub start: u64,
    #[prost(uint32, tag = "5")]
    pub duration_ms: u32,
    #[prost(message, repeated, tag = "7")]
    pub span_sets: Vec<SpanSet>,
    #[prost(map = "string, message", tag = "8")]
    pub service_stats: HashMap<String, ServiceStats>,
}

#[derive(Clone, PartialEq, Message)]
pub struct ServiceStats {
    #[prost(uint32, tag = "1")]
    pub span_count: u32,
    #[prost(uint32, tag = "2")]
    pub error_count: u32,
}

#[derive(Clone, PartialEq, Message)]
pub struct SpanSet {
    #[prost(message, repeated, tag = "1")]
    pub spans: Vec<Span>,
    #[prost(uint32, tag = "2")]
    pub matched: u32,
    #[prost(message, repeated, tag = "3")]
    pub attributes: Vec<KeyValue>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Span {
    #[prost(string, tag = "1")]
    pub span_id: String,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(uint64, tag = "3")]
    pub start: u64,
    #[prost(uint64, tag = "4")]
    pub duration: u64,
    #[prost(message, repeated, tag = "5")]
    pub attributes: Vec<KeyValue>,
}

#[derive(Clone, PartialEq, Message)]
pub struct KeyValue {
    #[prost(string, tag = "1")]
    pub key: String,
    #[prost(message, optional, tag = "2")]
    pub value: Option<AnyValue>,
}

#[derive(Clone, PartialEq, Message)]
pub struct AnyValue {
    #[prost(string, optional, tag = "1")]
    pub string: Option<String>,
    #[prost(int64, optional, tag = "3")]
    pub int: Option<i64>,
    #[prost(double, optional, tag = "4")]
    pub double: Option<f64>,
}

#[derive(Clone, PartialEq, Message)]
pub struct SearchTags {
    #[prost(string, tag = "1")]
    pub scope: String,
    #[prost(string, tag = "2")]
    pub query: String,
}

#[derive(Clone, PartialEq, Message)]
pub struct GrafanaTagsResponse {
    #[prost(message, repeated, tag = "1")]
    pub scopes: Vec<GrafanaTagScope>,
}

#[derive(Clone, PartialEq, Message)]
pub struct GrafanaTagScope {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, repeated, tag = "2")]
    pub tags: Vec<String>,
}

#[derive(Clone, PartialEq, Message)]
pub struct GrafanaTagValuesRequest {
    #[prost(string, tag = "1")]
    pub tag_name: String,
    #[prost(string, tag = "2")]
    pub query: String,
    #[prost(uint32, tag = "4")]
    pub start: u32,
}

#[derive(Clone, PartialEq, Message)]
pub struct GrafanaTagValuesResponse {
    #[prost(message, repeated, tag = "1")]
    pub tag_values: Vec<TagValue>,
}

#[derive(Clone, PartialEq, Message)]
pub struct TagValue {
    #[prost(string, tag = "1")]
    pub kind: String,
    #[prost(string, tag = "2")]
    pub value: String,
}

#[derive(Clone, PartialEq, Message)]
pub struct GrafanaRangeRequest {
    #[prost(string, tag = "1")]
    pub query: String,
    /// In nanoseconds, like all times in a metrics request.
    #[prost(uint64, tag = "2")]
    pub start: u64,
    #[prost(uint64, tag = "3")]
    pub end: u64,
    #[prost(uint64, tag = "4")]
    pub step: u64,
    #[prost(uint32, tag = "16")]
    pub exemplars: u32,
}

#[derive(Clone, PartialEq, Message)]
pub struct GrafanaRangeResponse {
    #[prost(message, repeated, tag = "1")]
    pub series: Vec<Series>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Series {
    #[prost(message, repeated, tag = "1")]
    pub labels: Vec<KeyValue>,
    #[prost(message, repeated, tag = "2")]
    pub samples: Vec<Sample>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Sample {
    #[prost(double, tag = "1")]
    pub value: f64,
    #[prost(int64, tag = "2")]
    pub millis: i64,
}

/// Makes a streaming call with the headers of a data source, and returns all response messages.
pub async fn call_streaming<Q, A>(
    server: &Client,
    headers: &[(&str, &str)],
    method: &str,
    message: Q,
) -> Result<Vec<A>, Status>
where
    Q: Message + 'static,
    A: Message + Default + 'static,
{
    let channel = Channel::from_shared(server.url("")).unwrap().connect().await.unwrap();
    let mut client = Grpc::new(channel);
    client.ready().await.unwrap();
    let mut request = Request::new(message);
    for (name, value) in headers {
        let name: AsciiMetadataKey = name.parse().unwrap();
        let value: MetadataValue<_> = value.parse().unwrap();
        request.metadata_mut().insert(name, value);
    }
    let path = format!("/tempopb.StreamingQuerier/{method}").parse().unwrap();
    let stream = client
        .server_streaming(request, path, ProstCodec::<Q, A>::default())
        .await?;
    let mut stream = stream.into_inner();
    let mut responses = Vec::new();
    while let Some(response) = stream.message().await? {
        responses.push(response);
    }
    Ok(responses)
}

/// Searches the last three hours.
pub async fn search(
    server: &Client,
    headers: &[(&str, &str)],
    query: &str,
    limit: u32,
) -> Result<Vec<GrafanaSearchResponse>, Status> {
    let now = std::time::SystemTime::now()
        .duration_since(std::time::UNIX_EPOCH)
        .unwrap();
    let end = now.as_secs() as u32 + 1;
    let request = GrafanaSearchRequest {
        limit,
        start: end - 3 * 3_600,
        end,
        query: query.to_owned(),
        spans_per_span_set: 20,
    };
    call_streaming(server, headers, "Search", request).await
}
