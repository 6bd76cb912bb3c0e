//! Encodes large responses. JSON is written in chunks, so that other queries can run in between and encoding stops if
//! the client disconnects. The output counts against the memory budget of the call.

use super::session::TempoSession;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use common_plan::contract::{QueryContext, QueryError};
use common_plan::schedule::maybe_yield;
use prost::Message;
use serde::Serialize;
use std::io::{self, Write};
use vtselect_runner::http::mark_partial;

/// Number of bytes written between yields and memory reservations.
const CHUNK_BYTES: usize = 1 << 16;
/// Describes the memory reservation in errors.
const MEMORY_PURPOSE: &str = "writing the response";

/// Encodes a message as protobuf or JSON.
pub(super) fn encode_message<M: Message + Serialize>(
    message: &M,
    is_protobuf: bool,
    context: &QueryContext,
) -> Result<Vec<u8>, QueryError> {
    if is_protobuf {
        context.reserve(message.encoded_len(), MEMORY_PURPOSE)?;
        return Ok(message.encode_to_vec());
    }
    let mut json = BudgetedJsonWriter {
        buffer: Vec::new(),
        reserved: 0,
        context,
    };
    match serde_json::to_writer(&mut json, message) {
        Ok(()) => Ok(json.buffer),
        Err(error) => Err(match io::Error::from(error).downcast() {
            Ok(query_error) => query_error,
            Err(error) => QueryError::Storage(error.to_string()),
        }),
    }
}

/// Finishes the session and returns the HTTP response.
pub(super) fn finish_response(session: TempoSession, is_protobuf: bool, body: Vec<u8>) -> Response {
    let content_type = if is_protobuf {
        "application/protobuf"
    } else {
        "application/json"
    };
    let partial = session.is_partial();
    session.finish();
    mark_partial(([(CONTENT_TYPE, content_type)], body).into_response(), partial)
}

/// An output buffer that yields and reserves memory as it grows.
struct BudgetedJsonWriter<'q> {
    buffer: Vec<u8>,
    reserved: usize,
    context: &'q QueryContext,
}

impl Write for BudgetedJsonWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.buffer.len() + bytes.len() > self.reserved {
            let additional = CHUNK_BYTES.max(bytes.len());
            maybe_yield()
                .and_then(|()| self.context.reserve(additional, MEMORY_PURPOSE))
                .map_err(io::Error::other)?;
            self.reserved += additional;
        }
        self.buffer.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tempo::message::{QueryRangeResponse, Sample, TimeSeries};
    use std::time::Duration;

    fn message(samples: usize) -> QueryRangeResponse {
        let sample = |number: usize| Sample {
            value: number as f64,
            timestamp_ms: number as i64,
        };
        let series = TimeSeries {
            samples: (0..samples).map(sample).collect(),
            ..TimeSeries::default()
        };
        QueryRangeResponse {
            series: vec![series],
            ..QueryRangeResponse::default()
        }
    }

    #[test]
    fn encoding_respects_the_memory_budget() {
        let context = QueryContext::new(Duration::from_secs(60), 4 * CHUNK_BYTES);
        for is_protobuf in [false, true] {
            assert!(encode_message(&message(10), is_protobuf, &context).is_ok());
            let result = encode_message(&message(100_000), is_protobuf, &context);
            assert!(matches!(result, Err(QueryError::OverBudget { .. })), "{result:?}");
            context.release(usize::MAX);
        }
    }

    #[test]
    fn chunked_json_equals_serde_output() {
        let message = message(10_000);
        let buffer = encode_message(&message, false, &QueryContext::unlimited()).unwrap();
        assert_eq!(buffer, serde_json::to_vec(&message).unwrap());
    }
}
