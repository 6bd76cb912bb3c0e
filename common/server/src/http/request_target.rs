//! Percent-encodes characters that users and clients leave unencoded in URLs: quotes, angle brackets, and non-ASCII
//! letters. Go servers accept `/select/logsql/query?query={name="x"}`, but the HTTP parser used here rejects it without
//! explanation.
//!
//! Only the request line of an HTTP/1 request is changed, and only where a request certainly starts: adding a byte to a
//! body would make the end of that body parse as another request. The server therefore reports the body length of each
//! request that it parses.

use bytes::{BufMut as _, BytesMut};
use parking_lot::Mutex;
use std::sync::Arc;

/// The position of the next byte within the client's stream of requests.
#[derive(Clone, Copy, PartialEq, Debug)]
enum RequestPosition {
    /// In the request line. `has_begun` is true once part of it has arrived.
    RequestLine { has_begun: bool },
    /// In the header lines. `is_empty` is true if the current line has no content yet.
    Headers { is_empty: bool },
    /// This many bytes after the end of the headers.
    Body(u64),
    /// The position can no longer be determined.
    Unknown,
}

/// Encodes the request targets (URLs) in the byte stream of one client.
pub(super) struct RequestTargetEncoder {
    position: RequestPosition,
    /// Number of request lines received.
    request_lines: u64,
    requests: ParsedRequestTracker,
}

/// Tracks the requests that the server has parsed.
#[derive(Clone, Default)]
pub(super) struct ParsedRequestTracker(Arc<Mutex<ParsedRequests>>);

#[derive(Clone, Copy, Default)]
struct ParsedRequests {
    count: u64,
    /// The body length of the last request, if the client declared it in advance.
    body_length: Option<u64>,
}

impl ParsedRequestTracker {
    /// Records that the server parsed the head of a request with this body length.
    pub(super) fn record(&self, body_length: Option<u64>) {
        let mut parsed = self.0.lock();
        *parsed = ParsedRequests {
            count: parsed.count + 1,
            body_length,
        };
    }
}

impl RequestTargetEncoder {
    /// Creates an encoder for a client that has not sent anything yet.
    pub(super) fn new(requests: ParsedRequestTracker) -> Self {
        Self {
            position: RequestPosition::RequestLine { has_begun: false },
            request_lines: 0,
            requests,
        }
    }

    /// True if the next bytes belong to a request line and may need encoding.
    pub(super) fn expects_request_line(&mut self) -> bool {
        if let RequestPosition::Body(received) = self.position {
            let parsed = *self.requests.0.lock();
            self.position = match parsed.body_length {
                // The server has not parsed this request's head yet.
                _ if parsed.count < self.request_lines => self.position,
                Some(length) if parsed.count == self.request_lines && received == length => {
                    RequestPosition::RequestLine { has_begun: false }
                }
                Some(length) if parsed.count == self.request_lines && received < length => self.position,
                // Another request was pipelined directly after it.
                _ => RequestPosition::Unknown,
            };
        }
        matches!(self.position, RequestPosition::RequestLine { .. })
    }

    /// Appends the client's bytes to `out`, with the request target encoded.
    pub(super) fn encode(&mut self, bytes: &[u8], out: &mut BytesMut) {
        let (line, rest) = self.split_request_line(bytes);
        for byte in line {
            if needs_escape(byte) {
                out.put_slice(format!("%{byte:02X}").as_bytes());
            } else {
                out.put_u8(*byte);
            }
        }
        out.put_slice(rest);
        self.advance(bytes);
    }

    /// True if [`Self::encode`] would change these bytes.
    pub(super) fn needs_encoding(&self, bytes: &[u8]) -> bool {
        let (line, _) = self.split_request_line(bytes);
        line.iter().any(needs_escape)
    }

    /// Splits the next bytes into those that belong to a request line and the rest.
    fn split_request_line<'b>(&self, bytes: &'b [u8]) -> (&'b [u8], &'b [u8]) {
        let RequestPosition::RequestLine { mut has_begun } = self.position else {
            return (&[], bytes);
        };
        let end = bytes.iter().position(|byte| {
            has_begun |= !matches!(byte, b'\r' | b'\n');
            has_begun && *byte == b'\n'
        });
        bytes.split_at(end.unwrap_or(bytes.len()))
    }

    /// Advances the position over bytes that are passed on unchanged.
    pub(super) fn advance(&mut self, bytes: &[u8]) {
        let mut rest = bytes.iter();
        while let RequestPosition::RequestLine { has_begun } = self.position {
            self.position = match rest.next() {
                None => return,
                Some(b'\n') if has_begun => {
                    self.request_lines += 1;
                    RequestPosition::Headers { is_empty: true }
                }
                // Some clients send an empty line after a body.
                Some(b'\r' | b'\n') => self.position,
                Some(_) => RequestPosition::RequestLine { has_begun: true },
            };
        }
        while let RequestPosition::Headers { is_empty } = self.position {
            self.position = match rest.next() {
                None => return,
                Some(b'\n') if is_empty => RequestPosition::Body(0),
                Some(b'\n') => RequestPosition::Headers { is_empty: true },
                Some(b'\r') => self.position,
                Some(_) => RequestPosition::Headers { is_empty: false },
            };
        }
        if let RequestPosition::Body(received) = &mut self.position {
            *received += rest.len() as u64;
        }
    }
}

fn needs_escape(byte: &u8) -> bool {
    matches!(byte, b'"' | b'#' | b'<' | b'>' | 0x80..)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the encoder's output for input that arrives in pieces. Each piece arrives after the previous ones were
    /// parsed, and comes with the body length to record if a request starts in it.
    fn encode_pieces(pieces: &[(&str, Option<Option<u64>>)]) -> String {
        let requests = ParsedRequestTracker::default();
        let mut encoder = RequestTargetEncoder::new(requests.clone());
        let mut output = BytesMut::new();
        for (piece, parsed) in pieces {
            // One byte at a time, the smallest possible read.
            for byte in piece.as_bytes().chunks(1) {
                if encoder.expects_request_line() {
                    encoder.encode(byte, &mut output);
                } else {
                    encoder.advance(byte);
                    output.put_slice(byte);
                }
            }
            if let Some(length) = parsed {
                requests.record(*length);
            }
        }
        String::from_utf8(output.to_vec()).unwrap()
    }

    const QUOTED: &str = "GET /q?a={b=\"ä\"} HTTP/1.1\r\nX: \"y\"\r\n\r\n";
    const ENCODED: &str = "GET /q?a={b=%22%C3%A4%22} HTTP/1.1\r\nX: \"y\"\r\n\r\n";

    #[test]
    fn only_request_targets_are_encoded() {
        let post = "POST /q HTTP/1.1\r\nContent-Length: 3\r\n\r\n";
        let empty_body = Some(Some(0));
        assert_eq!(
            encode_pieces(&[(QUOTED, empty_body), (QUOTED, empty_body)]),
            ENCODED.repeat(2)
        );
        let found = encode_pieces(&[
            (post, Some(Some(3))),
            ("\"<>", None),
            ("\r\n", None),
            (QUOTED, empty_body),
        ]);
        assert_eq!(found, format!("{post}\"<>\r\n{ENCODED}"));
    }

    #[test]
    fn only_a_request_line_needs_encoding() {
        let encoder = RequestTargetEncoder::new(ParsedRequestTracker::default());
        assert!(encoder.needs_encoding(QUOTED.as_bytes()));
        assert!(encoder.needs_encoding(format!("\r\n{QUOTED}").as_bytes()));
        assert!(!encoder.needs_encoding(ENCODED.as_bytes()));
    }

    #[test]
    fn request_boundaries_are_never_guessed() {
        let chunked = "POST /q HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n";
        assert_eq!(
            encode_pieces(&[(chunked, Some(None)), (QUOTED, None)]),
            format!("{chunked}{QUOTED}")
        );
        // Two pipelined requests: the length of the second says nothing about the bytes received since the first.
        let requests = ParsedRequestTracker::default();
        let mut encoder = RequestTargetEncoder::new(requests.clone());
        let mut output = BytesMut::new();
        encoder.encode(QUOTED.repeat(2).as_bytes(), &mut output);
        requests.record(Some(0));
        requests.record(Some(QUOTED.len() as u64));
        assert!(!encoder.expects_request_line());
        assert_eq!(encoder.position, RequestPosition::Unknown);
    }
}
