//! Invariants of the trace file reader that must hold for arbitrary input. Shared by the fuzz target and by the test
//! that runs its corpus. In both, `crate` has the items of `common_trace_file`.

use crate::{TraceFileLimits, TraceFileReader, parse_json, with_memory_budget};
use common_model::otlp::encode::protobuf;
use std::hint::black_box;

const LIMITS: TraceFileLimits = TraceFileLimits {
    max_record_bytes: 64 << 10,
    max_file_bytes: 256 << 10,
};

/// Small inputs can exceed these.
const TIGHT_LIMITS: TraceFileLimits = TraceFileLimits {
    max_record_bytes: 1 << 10,
    max_file_bytes: 2 << 10,
};
const TIGHT_BUDGET_BYTES: usize = 16 << 10;

/// Reading must end without a panic, also when it reaches a limit. Returns whether the file has a span.
pub(crate) fn check(data: &[u8]) -> bool {
    let _ = parse_json(data);
    let mut reserved = 0;
    let reserve = move |bytes: usize| {
        reserved += bytes;
        if reserved <= TIGHT_BUDGET_BYTES {
            Ok(())
        } else {
            Err(())
        }
    };
    let _ = with_memory_budget(reserve, || count_spans(data, TIGHT_LIMITS));
    count_spans(data, LIMITS) > 0
}

/// Also encodes the spans and prints the errors, as an import does.
fn count_spans(data: &[u8], limits: TraceFileLimits) -> usize {
    let Ok(reader) = TraceFileReader::new(data, limits) else {
        return 0;
    };
    let mut count = 0;
    for record in reader {
        match record {
            Ok(record) => {
                black_box(protobuf(&record.parsed.spans));
                count += record.parsed.spans.len();
            }
            Err(error) => assert!(!error.to_string().is_empty()),
        }
    }
    count
}
