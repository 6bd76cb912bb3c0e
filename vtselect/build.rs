//! Generates the messages and services in `proto/` without requiring `protoc`. The generated types also serialize to
//! protobuf's canonical JSON mapping.

use std::error::Error;

/// Filter expression messages, which are also accepted as JSON.
const FILTER_MESSAGES: [&str; 6] = ["Call", "Attribute", "Field", "Nested", "Scalar", "List"];

/// 64-bit integer fields, which are encoded as strings in JSON.
const INT64_FIELDS: [&str; 10] = [
    "rank",
    "startTimeUnixNano",
    "durationNanos",
    "inspectedBytes",
    "inspectedSpans",
    "totalBlockBytes",
    "backendReads",
    "backendBytes",
    "timestamp_ms",
    "QueryRangeResponse.step",
];

/// Messages whose JSON omits all fields that have their default value.
const OMIT_DEFAULTS_MESSAGES: [&str; 9] = [
    "TraceSearchMetadata",
    "ServiceStats",
    "SpanSet",
    "Span",
    "KeyValue",
    "SearchMetrics",
    "TimeSeries",
    "Sample",
    "Exemplar",
];

/// Fields of other messages that are omitted when they have their default value. Tag responses keep `inspectedBytes`,
/// which is 0 when the names come from headers or a cache.
const OMIT_DEFAULTS_FIELDS: [&str; 11] = [
    "MetadataMetrics.totalJobs",
    "MetadataMetrics.completedJobs",
    "MetadataMetrics.totalBlocks",
    "MetadataMetrics.totalBlockBytes",
    "MetadataMetrics.backendReads",
    "MetadataMetrics.backendBytes",
    "QueryRangeResponse.status",
    "QueryRangeResponse.message",
    "QueryInstantResponse.status",
    "QueryInstantResponse.message",
    "InstantSeries.value",
];

/// Extra serde attributes for fields and variants that need a custom JSON representation.
const SERDE_OVERRIDES: [(&str, &str); 12] = [
    ("traceID", "rename = \"traceID\""),
    ("spanID", "rename = \"spanID\""),
    // Except in range queries, Grafana rejects JSON with fields that were added after May 2025. In protobuf it ignores
    // them.
    ("SearchMetrics.additionalMetrics", "skip_serializing"),
    ("MetadataMetrics.additionalMetrics", "skip_serializing"),
    ("QueryRangeResponse.status", "serialize_with = \"json::status\""),
    ("QueryInstantResponse.status", "serialize_with = \"json::status\""),
    ("AnyValue.value.int_value", "serialize_with = \"super::json::text\""),
    (
        "AnyValue.value.double_value",
        "serialize_with = \"super::json::double\"",
    ),
    ("AnyValue.value.bytes_value", "serialize_with = \"super::json::bytes\""),
    ("Sample.value", "serialize_with = \"json::double\""),
    ("Exemplar.value", "serialize_with = \"json::double\""),
    ("InstantSeries.value", "serialize_with = \"json::double\""),
];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=proto");
    // Re-embed the web UI when a file is added or removed. The compiler only tracks files that it already includes.
    println!("cargo:rerun-if-changed=ui");
    let descriptors = protox::compile(["proto/tempo.proto"], ["proto"])?;
    let mut messages = generator()
        .type_attribute(".", "#[derive(serde::Serialize)]")
        .message_attribute(".", "#[serde(rename_all = \"camelCase\")]")
        .message_attribute(".tempopb.AnyValue", "#[serde(transparent)]")
        .enum_attribute(".tempopb.AnyValue.value", "#[serde(rename_all = \"camelCase\")]");
    for field in INT64_FIELDS {
        messages = messages.field_attribute(field, "#[serde(serialize_with = \"json::text\")]");
    }
    for path in OMIT_DEFAULTS_MESSAGES.iter().chain(&OMIT_DEFAULTS_FIELDS) {
        let skip_default = "#[serde(skip_serializing_if = \"json::is_default\")]";
        messages = messages.field_attribute(format!(".tempopb.{path}"), skip_default);
    }
    for (field, attribute) in SERDE_OVERRIDES {
        messages = messages.field_attribute(field, format!("#[serde({attribute})]"));
    }
    messages.compile_fds(descriptors)?;
    let jaeger = ["expression", "storage", "api_v2", "api_v3"].map(|name| format!("proto/jaeger_{name}.proto"));
    let descriptors = protox::compile(jaeger, ["proto"])?;
    let expression = ".jaeger.expression.v1.Expression";
    let mut messages = generator()
        .type_attribute(".jaeger.expression", "#[derive(serde::Deserialize)]")
        .message_attribute(expression, "#[serde(transparent)]")
        .enum_attribute(format!("{expression}.term"), "#[serde(rename_all = \"lowercase\")]");
    for message in FILTER_MESSAGES {
        let path = format!(".jaeger.expression.v1.{message}");
        messages = messages.message_attribute(path, "#[serde(default, deny_unknown_fields)]");
    }
    messages.compile_fds(descriptors)?;
    Ok(())
}

/// With `boxed_async`, the implementations of the services compile faster.
fn generator() -> tonic_prost_build::Builder {
    tonic_prost_build::configure()
        .btree_map(".")
        .trait_attribute(".", "#[common_macros::boxed_async]")
}
