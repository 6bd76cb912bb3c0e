mod consoles;
mod damage;
mod formats;
mod framing;
mod fuzz_corpus;
mod logs;
mod memory;
mod recognition;
mod samples;

use crate::{TraceFileLimits, TraceFileReader};
use common_model::span::Span;

const LIMITS: TraceFileLimits = TraceFileLimits {
    max_record_bytes: 1 << 16,
    max_file_bytes: 1 << 20,
};

/// Returns the spans of a file, and its errors and warnings.
fn read(file: impl AsRef<[u8]>) -> (Vec<Span>, Vec<String>) {
    let reader = match TraceFileReader::new(file.as_ref(), LIMITS) {
        Ok(reader) => reader,
        Err(error) => return (Vec::new(), vec![error.to_string()]),
    };
    let mut spans = Vec::new();
    let mut problems = Vec::new();
    for record in reader {
        match record {
            Ok(record) => {
                let warnings = record.parsed.warnings;
                problems.extend((!warnings.is_empty()).then(|| format!("{}: {warnings}", record.location)));
                let ignored = record.parsed.ignored;
                problems.extend((!ignored.is_empty()).then(|| ignored.to_string()));
                spans.extend(record.parsed.spans);
            }
            Err(error) => problems.push(error.to_string()),
        }
    }
    (spans, problems)
}

/// Asserts the names of the spans of a file, separated by spaces, and its problems.
#[track_caller]
fn assert_reads(file: impl AsRef<[u8]>, names: &str, problems: &[&str]) {
    let (spans, found_problems) = read(file);
    let found_names: Vec<&str> = spans.iter().map(|span| &*span.name).collect();
    assert_eq!(found_problems, problems);
    assert_eq!(found_names.join(" "), names);
}

/// Returns an OTLP/JSON request with one span, on one line.
fn otlp_line(name: &str) -> String {
    let span = format!(
        r#"{{"traceId":"{}","spanId":"{}","name":"{name}"}}"#,
        "1a".repeat(16),
        "2b".repeat(8)
    );
    format!(r#"{{"resourceSpans":[{{"scopeSpans":[{{"spans":[{span}]}}]}}]}}"#)
}
