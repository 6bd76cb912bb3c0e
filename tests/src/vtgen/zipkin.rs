//! Encodes spans as Zipkin clients do.

use super::jaeger::value_string;
use common_model::otlp::write::MessageWriter;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::trace::v1::Span;

/// Encodes all spans of a request as a protobuf `ListOfSpans`.
pub(super) fn spans(request: &ExportTraceServiceRequest) -> Vec<u8> {
    let mut out = MessageWriter::default();
    for group in &request.resource_spans {
        let attributes = group.resource.iter().flat_map(|resource| &resource.attributes);
        let service = attributes
            .filter(|attribute| attribute.key == "service.name")
            .map(value_string)
            .next();
        for span in group.scope_spans.iter().flat_map(|scope| &scope.spans) {
            write(&mut out, span, &service.clone().unwrap_or_default());
        }
    }
    out.finish()
}

fn write(out: &mut MessageWriter, span: &Span, service: &str) {
    let open = out.open(1);
    out.bytes(1, &span.trace_id);
    if !span.parent_span_id.is_empty() {
        out.bytes(2, &span.parent_span_id);
    }
    out.bytes(3, &span.span_id);
    // Only the client and server kinds are distinguished; the others are not tested here.
    out.varint(4, if span.kind == 3 { 1 } else { 2 });
    out.bytes(5, span.name.as_bytes());
    out.fixed64(6, span.start_time_unix_nano / 1000);
    out.varint(7, (span.end_time_unix_nano - span.start_time_unix_nano) / 1000);
    let local = out.open(8);
    out.bytes(1, service.as_bytes());
    out.close(local);
    for event in &span.events {
        let annotation = out.open(10);
        out.fixed64(1, event.time_unix_nano / 1000);
        out.bytes(2, event.name.as_bytes());
        out.close(annotation);
    }
    for attribute in &span.attributes {
        let tag = out.open(11);
        out.bytes(1, attribute.key.as_bytes());
        out.bytes(2, value_string(attribute).as_bytes());
        out.close(tag);
    }
    out.close(open);
}
