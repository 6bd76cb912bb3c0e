//! Generates the messages and the service of `proto/`, without a protobuf compiler on the machine. The same types are written as
//! the JSON that protobuf defines for them.

use std::error::Error;

/// Messages of filters, which also come as JSON.
const OF_FILTERS: [&str; 6] = ["Call", "Attribute", "Field", "Nested", "Scalar", "List"];

/// Numbers of 64 bits are texts in JSON.
const LONG: [&str; 8] = [
    "startTimeUnixNano",
    "durationNanos",
    "inspectedBytes",
    "inspectedSpans",
    "totalBlockBytes",
    "backendReads",
    "backendBytes",
    "timestamp_ms",
];

/// Messages of which JSON has only the fields that say something.
const SPARSE: [&str; 9] = [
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

/// Such fields of other messages. Tag responses keep `inspectedBytes`, which is 0 when the names come from headers or a cache.
const SPARSE_FIELDS: [&str; 11] = [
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

/// Fields and variants with other forms in JSON.
const FORMS: [(&str, &str); 12] = [
    ("traceID", "rename = \"traceID\""),
    ("spanID", "rename = \"spanID\""),
    // Grafana refuses JSON with fields that came after May 2025. In protobuf it passes over them.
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
    // Has the web interface's files embedded anew when one comes or goes: the compiler sees changes only of those it knows.
    println!("cargo:rerun-if-changed=ui");
    let descriptors = protox::compile(["proto/tempo.proto"], ["proto"])?;
    let mut messages = tonic_prost_build::configure()
        .btree_map(".")
        .type_attribute(".", "#[derive(serde::Serialize)]")
        .message_attribute(".", "#[serde(rename_all = \"camelCase\")]")
        .message_attribute(".tempopb.AnyValue", "#[serde(transparent)]")
        .enum_attribute(".tempopb.AnyValue.value", "#[serde(rename_all = \"camelCase\")]");
    for field in LONG {
        messages = messages.field_attribute(field, "#[serde(serialize_with = \"json::text\")]");
    }
    for path in SPARSE.iter().chain(&SPARSE_FIELDS) {
        let leave_out = "#[serde(skip_serializing_if = \"json::is_default\")]";
        messages = messages.field_attribute(format!(".tempopb.{path}"), leave_out);
    }
    for (field, form) in FORMS {
        messages = messages.field_attribute(field, format!("#[serde({form})]"));
    }
    messages.compile_fds(descriptors)?;
    let jaeger = ["expression", "storage", "api_v2", "api_v3"].map(|name| format!("proto/jaeger_{name}.proto"));
    let descriptors = protox::compile(jaeger, ["proto"])?;
    let expression = ".jaeger.expression.v1.Expression";
    let mut messages = tonic_prost_build::configure()
        .btree_map(".")
        .type_attribute(".jaeger.expression", "#[derive(serde::Deserialize)]")
        .message_attribute(expression, "#[serde(transparent)]")
        .enum_attribute(format!("{expression}.term"), "#[serde(rename_all = \"lowercase\")]");
    for message in OF_FILTERS {
        let path = format!(".jaeger.expression.v1.{message}");
        messages = messages.message_attribute(path, "#[serde(default, deny_unknown_fields)]");
    }
    messages.compile_fds(descriptors)?;
    Ok(())
}
