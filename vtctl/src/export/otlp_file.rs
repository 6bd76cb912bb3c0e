//! Spans as lines of OTLP/JSON, which is what OpenTelemetry calls its file format.

use super::SpanFile;
use common::otlp::encode::{JsonForm, by_origin, protobuf, resource_spans_json};
use common::span::Span;
use std::fs::File;
use std::io::{self, Write};

/// The Collector's receiver of such files cuts longer lines, unless it is told otherwise.
const LINE_BYTES: usize = 1 << 20;
/// So many usual spans fit into a line.
const SPANS_PER_LINE: usize = 512;

pub(super) struct OtlpFile(pub(super) File);

impl SpanFile for OtlpFile {
    fn add(&mut self, spans: Vec<Span>) -> io::Result<()> {
        let mut lines = spans.chunks(SPANS_PER_LINE);
        lines.try_for_each(|spans| write_lines(&mut self.0, spans))
    }

    fn finish(self: Box<Self>) -> io::Result<File> {
        Ok(self.0)
    }
}

/// One line, or more where it would be too long. A span is never cut.
fn write_lines(out: &mut impl Write, spans: &[Span]) -> io::Result<()> {
    let list = resource_spans_json(&protobuf(by_origin(spans)), JsonForm::Otlp).map_err(io::Error::other)?;
    let line = format!("{{\"resourceSpans\":{list}}}\n");
    if line.len() <= LINE_BYTES || spans.len() == 1 {
        return out.write_all(line.as_bytes());
    }
    let (first, second) = spans.split_at(spans.len() / 2);
    write_lines(out, first).and_then(|()| write_lines(out, second))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_span_that_is_too_long_by_itself_makes_a_line_too_long() {
        let named = |bytes| Span {
            name: "n".repeat(bytes).into(),
            ..Span::default()
        };
        let mut out = Vec::new();
        write_lines(&mut out, &[600_000, 600_000, 2_000_000, 1].map(named)).unwrap();
        let lines = out.split_inclusive(|byte| *byte == b'\n');
        let too_long: Vec<bool> = lines.map(|line| line.len() > LINE_BYTES).collect();
        assert_eq!(too_long, [false, false, true, false]);
    }
}
