//! Reads the spans of a trace file that a user has uploaded through a UI.

use crate::api_error::{PlainTextFormat, QueryApiError};
use axum::body::Body;
use bytes::Bytes;
use common_model::otlp::IgnoredFields;
use common_model::span::Span;
use common_plan::contract::{QueryContext, QueryError};
use common_trace_file::{RecordError, TraceFileLimits, TraceFileReader, TraceRecord, with_memory_budget};
use vtselect_runner::http::read_body;
use vtselect_runner::query::QuerySession;

type ApiError = QueryApiError<PlainTextFormat>;

/// Maximum body size, before and after decompression.
const MAX_BODY_BYTES: usize = 32 << 20;

/// The spans of a file, and descriptions of what was left out.
pub(crate) struct FileContents {
    pub(crate) spans: Vec<Span>,
    /// The first part that cannot be read.
    pub(crate) problem: Option<String>,
    /// Fields and records that have no place in a span.
    pub(crate) warning: Option<String>,
}

impl FileContents {
    /// Parses a file within the memory limit of the session. Fails if no span of a damaged file can be read.
    pub(crate) async fn parse(body: Bytes, session: &QuerySession) -> Result<Self, ApiError> {
        let context = session.context().clone();
        let file = tokio::task::spawn_blocking(move || read_within_budget(&body, &context)).await;
        file.map_err(|error| ApiError::internal(error.to_string()))?
    }
}

/// Receives the bytes of a file.
pub(crate) async fn read_upload(body: Body) -> Result<Bytes, QueryError> {
    read_body(body, MAX_BODY_BYTES, "body").await
}

fn read_within_budget(body: &[u8], context: &QueryContext) -> Result<FileContents, ApiError> {
    // Afterwards, the buffers of the parser are gone, and the response accounts for the spans.
    let memory = context.scoped();
    let reserve = move |bytes| memory.check().and_then(|()| memory.reserve(bytes, "converting a file"));
    with_memory_budget(reserve, || read_file(body))?
}

fn read_file(body: &[u8]) -> Result<FileContents, ApiError> {
    let limits = TraceFileLimits {
        max_record_bytes: MAX_BODY_BYTES,
        max_file_bytes: MAX_BODY_BYTES as u64,
    };
    let reader = TraceFileReader::new(body, limits).map_err(|error| ApiError::bad_request(error.to_string()))?;
    let mut spans = Vec::new();
    let mut first_problem = None;
    let mut first_warning = None;
    let mut ignored = IgnoredFields::default();
    for record in reader {
        match record {
            Ok(TraceRecord { location, parsed }) => {
                if parsed.unreadable > 0 {
                    first_problem.get_or_insert_with(|| format!("{location}: {}", parsed.warnings));
                } else if !parsed.warnings.is_empty() {
                    first_warning.get_or_insert_with(|| format!("{location}: {}", parsed.warnings));
                }
                ignored.merge(parsed.ignored);
                spans.extend(parsed.spans);
            }
            Err(error) if matches!(error.cause, RecordError::FileTooLarge | RecordError::TooLarge(_)) => {
                let limit = MAX_BODY_BYTES >> 20;
                let message = format!(
                    "{}: the file is larger than {limit} MiB after decompression",
                    error.location
                );
                return Err(ApiError::bad_request(message));
            }
            Err(error) => {
                first_problem.get_or_insert_with(|| error.to_string());
            }
        }
    }
    match first_problem {
        Some(problem) if spans.is_empty() => Err(ApiError::bad_request(problem)),
        problem => {
            let ignored = (!ignored.is_empty()).then(|| ignored.to_string());
            let parts: Vec<String> = [first_warning, ignored].into_iter().flatten().collect();
            let warning = (!parts.is_empty()).then(|| parts.join("; "));
            Ok(FileContents {
                spans,
                problem,
                warning,
            })
        }
    }
}
