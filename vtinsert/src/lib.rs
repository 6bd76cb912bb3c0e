//! Span receivers for OTLP over HTTP and gRPC, and for the Jaeger and Zipkin protocols. They convert each request to
//! OTLP protobuf bytes, validate every span once ([`validate`](otlp::validate)) and pass the batch to a
//! [`common_plan::contract::SpanSink`]. They are independent of how spans are stored and queried.
//!
//! A binary builds one [`SpanReceiver`] and serves its routes ([`SpanReceiver::routes`]). The [`node`] module does this
//! for the `vtinsert` binary, whose sink writes to a cluster.

mod admission;
mod body;
pub mod cluster;
mod config;
mod decompress;
mod error;
mod failure_log;
mod field_edits;
mod grpc;
mod http_endpoint;
mod ingest_policy;
mod jaeger;
mod listeners;
mod loss_log;
mod masking;
mod metrics;
pub mod node;
pub mod otlp;
mod partition_limit;
mod prepare;
mod rate_sharing;
mod receiver;
mod recent_rejections;
mod report;
mod sampling;
mod slices;
mod thrift;
mod translate;
mod zipkin;

pub use config::{InsertConfig, RetentionWindow};
pub use error::InsertError;
pub use ingest_policy::IngestPolicy;
pub use listeners::OtherProtocolsConfig;
pub use masking::{MaskConfig, SpanMasker};
pub use otlp::REQUIRED_PERMISSIONS;
pub use otlp::import::openapi;
pub use receiver::SpanReceiver;

// Public only for the fuzz targets.
#[doc(hidden)]
pub use {
    jaeger::protobuf::PROTOBUF as JAEGER_PROTOBUF,
    jaeger::thrift::{BINARY_CALL as JAEGER_BINARY_CALL, COMPACT_CALL as JAEGER_COMPACT_CALL, THRIFT as JAEGER_BATCH},
    translate::{OtlpTranslator, TranslatedRequest},
    zipkin::v1_json::JSON as ZIPKIN_V1_JSON,
    zipkin::v1_thrift::THRIFT as ZIPKIN_THRIFT,
    zipkin::v2_json::JSON as ZIPKIN_V2_JSON,
    zipkin::v2_protobuf::PROTOBUF as ZIPKIN_PROTOBUF,
};
