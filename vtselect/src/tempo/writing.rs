//! Long answers, as bytes. They are written piece by piece, so that others go on in between, and a call whose client has gone ends. Their
//! memory is that of the call.

use super::session::TempoSession;
use crate::http::mark_partial;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use common::contract::{QueryContext, QueryError};
use common::schedule::give_way;
use prost::Message;
use serde::Serialize;
use std::io::{self, Write};

/// Bytes of a piece.
const PIECE: usize = 1 << 16;
/// What memory is held for.
const WRITING: &str = "writing the response";

/// A message as protobuf, or as JSON.
pub(super) fn bytes<M: Message + Serialize>(
    message: &M,
    is_protobuf: bool,
    query: &QueryContext,
) -> Result<Vec<u8>, QueryError> {
    if is_protobuf {
        query.reserve(message.encoded_len(), WRITING)?;
        return Ok(message.encode_to_vec());
    }
    let mut json = Json {
        text: Vec::new(),
        reserved: 0,
        query,
    };
    match serde_json::to_writer(&mut json, message) {
        Ok(()) => Ok(json.text),
        Err(error) => Err(match io::Error::from(error).downcast() {
            Ok(ended) => ended,
            Err(error) => QueryError::Storage(error.to_string()),
        }),
    }
}

/// The answer of a call, which ends.
pub(super) fn response(asking: TempoSession, is_protobuf: bool, body: Vec<u8>) -> Response {
    let content_type = match is_protobuf {
        true => "application/protobuf",
        false => "application/json",
    };
    let partial = asking.is_partial();
    asking.end();
    mark_partial(([(CONTENT_TYPE, content_type)], body).into_response(), partial)
}

/// A text under way.
struct Json<'q> {
    text: Vec<u8>,
    reserved: usize,
    query: &'q QueryContext,
}

impl Write for Json<'_> {
    fn write(&mut self, part: &[u8]) -> io::Result<usize> {
        if self.text.len() + part.len() > self.reserved {
            let more = PIECE.max(part.len());
            give_way()
                .and_then(|()| self.query.reserve(more, WRITING))
                .map_err(io::Error::other)?;
            self.reserved += more;
        }
        self.text.extend_from_slice(part);
        Ok(part.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::message::{QueryRangeResponse, Sample, TimeSeries};
    use super::*;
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
    fn answers_take_no_more_memory_than_their_query_has() {
        let query = QueryContext::new(Duration::from_secs(60), 4 * PIECE);
        for is_protobuf in [false, true] {
            assert!(bytes(&message(10), is_protobuf, &query).is_ok());
            let refused = bytes(&message(100_000), is_protobuf, &query);
            assert!(matches!(refused, Err(QueryError::OverBudget { .. })), "{refused:?}");
            query.release(usize::MAX);
        }
    }

    #[test]
    fn the_text_is_that_of_the_message() {
        let message = message(10_000);
        let text = bytes(&message, false, &QueryContext::unlimited()).unwrap();
        assert_eq!(text, serde_json::to_vec(&message).unwrap());
    }
}
