//! Writes spans as lines of OTLP/JSON, the OpenTelemetry file format.

use super::SpanFileWriter;
use common_model::otlp::encode::{OtlpJsonStyle, group_by_origin, protobuf_for_export, resource_spans_json};
use common_model::span::Span;
use std::fs::File;
use std::io::{self, Write};

/// By default, the Collector's file receiver truncates longer lines.
const MAX_LINE_BYTES: usize = 1 << 20;
/// Number of typical spans that fit into a line.
const SPANS_PER_LINE: usize = 512;

pub(super) struct OtlpFileWriter(pub(super) File);

impl SpanFileWriter for OtlpFileWriter {
    fn add(&mut self, spans: Vec<Span>) -> io::Result<()> {
        let mut lines = spans.chunks(SPANS_PER_LINE);
        lines.try_for_each(|spans| write_lines(&mut self.0, spans))
    }

    fn finish(self: Box<Self>) -> io::Result<File> {
        Ok(self.0)
    }
}

/// Writes the spans as one line, or as several if one would be too long. A span is never split.
fn write_lines(out: &mut impl Write, spans: &[Span]) -> io::Result<()> {
    let message = protobuf_for_export(group_by_origin(spans));
    let list = resource_spans_json(&message, OtlpJsonStyle::Otlp).map_err(io::Error::other)?;
    let line = format!("{{\"resourceSpans\":{list}}}\n");
    if line.len() <= MAX_LINE_BYTES || spans.len() == 1 {
        return out.write_all(line.as_bytes());
    }
    let (first, second) = spans.split_at(spans.len() / 2);
    write_lines(out, first).and_then(|()| write_lines(out, second))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_oversized_span_exceeds_the_line_limit() {
        let span_with_name_length = |bytes| Span {
            name: "n".repeat(bytes).into(),
            ..Span::default()
        };
        let mut out = Vec::new();
        write_lines(&mut out, &[600_000, 600_000, 2_000_000, 1].map(span_with_name_length)).unwrap();
        let lines = out.split_inclusive(|byte| *byte == b'\n');
        let too_long: Vec<bool> = lines.map(|line| line.len() > MAX_LINE_BYTES).collect();
        assert_eq!(too_long, [false, false, true, false]);
    }
}
