//! Encodes owned spans as OTLP; the inverse of [`decode`](super::decode).
//!
//! [`protobuf()`] builds a `TracesData` message (equivalent to an `ExportTraceServiceRequest`), and
//! [`resource_spans_json`] converts such a message to JSON. [`decode::spans`](super::decode::spans) and
//! [`json::to_protobuf`](super::json::to_protobuf) read them back.

mod complete;
mod json;
pub mod protobuf;
#[cfg(test)]
mod tests;

pub use json::{OtlpJsonStyle, resource_spans_json};
pub use protobuf::{group_by_origin, protobuf, protobuf_for_export};
