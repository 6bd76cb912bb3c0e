//! Jaeger's protobuf messages, with the field numbers that its own clients use. The three services mostly share them:
//! where one has a string and another has bytes or a message, the wire format is the same.

use prost::Message;

/// Serves as both `google.protobuf.Timestamp` and `Duration`.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct ProtoTime {
    #[prost(int64, tag = "1")]
    pub seconds: i64,
    #[prost(int32, tag = "2")]
    pub nanos: i32,
}

impl ProtoTime {
    pub fn from_nanos(nanos: i64) -> Self {
        Self {
            seconds: nanos / 1_000_000_000,
            nanos: (nanos % 1_000_000_000) as i32,
        }
    }

    pub fn as_nanos(self) -> u64 {
        u64::try_from(self.seconds * 1_000_000_000 + i64::from(self.nanos)).expect("a time after 1970")
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct EmptyRequest {}

/// An entry of a string map, or a key with an `AnyValue`.
#[derive(Clone, PartialEq, Message)]
pub struct QueryAttribute {
    #[prost(string, tag = "1")]
    pub key: String,
    #[prost(bytes, tag = "2")]
    pub value: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
pub struct JaegerQueryParameters {
    #[prost(string, tag = "1")]
    pub service_name: String,
    #[prost(string, tag = "2")]
    pub operation_name: String,
    #[prost(message, repeated, tag = "3")]
    pub attributes: Vec<QueryAttribute>,
    #[prost(message, optional, tag = "4")]
    pub start_time_min: Option<ProtoTime>,
    #[prost(message, optional, tag = "5")]
    pub start_time_max: Option<ProtoTime>,
    #[prost(message, optional, tag = "6")]
    pub duration_min: Option<ProtoTime>,
    #[prost(message, optional, tag = "7")]
    pub duration_max: Option<ProtoTime>,
    #[prost(int32, tag = "8")]
    pub search_depth: i32,
    #[prost(bool, tag = "9")]
    pub raw_traces: bool,
}

#[derive(Clone, PartialEq, Message)]
pub struct JaegerFindRequest {
    #[prost(message, optional, tag = "1")]
    pub query: Option<JaegerQueryParameters>,
}

#[derive(Clone, PartialEq, Message)]
pub struct GetTrace {
    #[prost(bytes, tag = "1")]
    pub trace_id: Vec<u8>,
    #[prost(message, optional, tag = "2")]
    pub start_time: Option<ProtoTime>,
    #[prost(message, optional, tag = "3")]
    pub end_time: Option<ProtoTime>,
    #[prost(bool, tag = "4")]
    pub raw_traces: bool,
}

#[derive(Clone, PartialEq, Message)]
pub struct GetTraces {
    #[prost(message, repeated, tag = "1")]
    pub query: Vec<GetTrace>,
}

#[derive(Clone, PartialEq, Message)]
pub struct ServiceListResponse {
    #[prost(string, repeated, tag = "1")]
    pub services: Vec<String>,
}

#[derive(Clone, PartialEq, Message)]
pub struct GetOperations {
    #[prost(string, tag = "1")]
    pub service: String,
    #[prost(string, tag = "2")]
    pub span_kind: String,
}

#[derive(Clone, PartialEq, Message)]
pub struct Operation {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub span_kind: String,
}

#[derive(Clone, PartialEq, Message)]
pub struct OperationListResponse {
    #[prost(message, repeated, tag = "1")]
    pub operations: Vec<Operation>,
}

/// The operations response of API v2.
#[derive(Clone, PartialEq, Message)]
pub struct V2OperationListResponse {
    #[prost(string, repeated, tag = "1")]
    pub names: Vec<String>,
    #[prost(message, repeated, tag = "2")]
    pub operations: Vec<Operation>,
}

#[derive(Clone, PartialEq, Message)]
pub struct GetDependencies {
    #[prost(message, optional, tag = "1")]
    pub start_time: Option<ProtoTime>,
    #[prost(message, optional, tag = "2")]
    pub end_time: Option<ProtoTime>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Dependency {
    #[prost(string, tag = "1")]
    pub parent: String,
    #[prost(string, tag = "2")]
    pub child: String,
    #[prost(uint64, tag = "3")]
    pub call_count: u64,
}

#[derive(Clone, PartialEq, Message)]
pub struct DependencyListResponse {
    #[prost(message, repeated, tag = "1")]
    pub dependencies: Vec<Dependency>,
}

#[derive(Clone, PartialEq, Message)]
pub struct ServiceSummary {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(int32, tag = "2")]
    pub span_count: i32,
    #[prost(int32, tag = "3")]
    pub error_span_count: i32,
}

#[derive(Clone, PartialEq, Message)]
pub struct JaegerTraceSummary {
    #[prost(bytes, tag = "1")]
    pub trace_id: Vec<u8>,
    #[prost(string, tag = "2")]
    pub root_service_name: String,
    #[prost(string, tag = "3")]
    pub root_operation_name: String,
    #[prost(fixed64, tag = "4")]
    pub min_start_time_unix_nano: u64,
    #[prost(fixed64, tag = "5")]
    pub max_end_time_unix_nano: u64,
    #[prost(int32, tag = "6")]
    pub span_count: i32,
    #[prost(int32, tag = "7")]
    pub error_span_count: i32,
    #[prost(int32, tag = "8")]
    pub orphan_span_count: i32,
    #[prost(message, repeated, tag = "9")]
    pub services: Vec<ServiceSummary>,
}

#[derive(Clone, PartialEq, Message)]
pub struct SummaryListResponse {
    #[prost(message, repeated, tag = "1")]
    pub summaries: Vec<JaegerTraceSummary>,
}

#[derive(Clone, PartialEq, Message)]
pub struct FoundTrace {
    #[prost(bytes, tag = "1")]
    pub trace_id: Vec<u8>,
    #[prost(message, optional, tag = "2")]
    pub start: Option<ProtoTime>,
    #[prost(message, optional, tag = "3")]
    pub end: Option<ProtoTime>,
}

#[derive(Clone, PartialEq, Message)]
pub struct FoundTraces {
    #[prost(message, repeated, tag = "1")]
    pub trace_ids: Vec<FoundTrace>,
}

/// An API v2 span, with only the fields that the cases check.
#[derive(Clone, PartialEq, Message)]
pub struct V2Span {
    #[prost(bytes, tag = "1")]
    pub trace_id: Vec<u8>,
    #[prost(bytes, tag = "2")]
    pub span_id: Vec<u8>,
    #[prost(string, tag = "3")]
    pub operation_name: String,
    #[prost(message, optional, tag = "6")]
    pub start_time: Option<ProtoTime>,
    #[prost(message, optional, tag = "7")]
    pub duration: Option<ProtoTime>,
}

#[derive(Clone, PartialEq, Message)]
pub struct V2SpanChunk {
    #[prost(message, repeated, tag = "1")]
    pub spans: Vec<V2Span>,
}
