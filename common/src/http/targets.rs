//! Encodes what people and their programs leave as it is in addresses: quotes, angle brackets, letters of other alphabets. Servers in Go
//! take `/select/logsql/query?query={name="x"}`; the library that reads requests here refuses it without a word.
//!
//! Only the first line of a request of HTTP/1 is touched, and only where it is certain that one begins: were a byte added to a body, what
//! follows the body would be read as another request. So whoever reads a request says how long its body is.

use bytes::{BufMut as _, BytesMut};
use parking_lot::Mutex;
use std::sync::Arc;

/// Where in the bytes of a client the next one is.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Place {
    /// In the first line of a request, of which something came or nothing yet
    Line { has_begun: bool },
    /// In the lines up to the empty one; the one at hand has something in it or not
    Fields { is_empty: bool },
    /// So many bytes behind these
    Body(u64),
    /// It cannot be told any more
    Unknown,
}

/// The addresses in what one client sends.
pub(super) struct Targets {
    place: Place,
    /// Requests whose first line has come
    lines: u64,
    requests: Requests,
}

/// What is known of the requests that were read.
#[derive(Clone, Default)]
pub(super) struct Requests(Arc<Mutex<Read>>);

#[derive(Clone, Copy, Default)]
struct Read {
    number: u64,
    /// The length of the last one's body, unless its client does not say it before
    length: Option<u64>,
}

impl Requests {
    /// Notes that the head of a request was read, whose body has this length.
    pub(super) fn read(&self, length: Option<u64>) {
        let mut read = self.0.lock();
        *read = Read {
            number: read.number + 1,
            length,
        };
    }
}

impl Targets {
    /// Of a client that has not sent anything yet.
    pub(super) fn new(requests: Requests) -> Self {
        Self {
            place: Place::Line { has_begun: false },
            lines: 0,
            requests,
        }
    }

    /// Whether the next bytes are to be encoded, not only passed.
    pub(super) fn are_next(&mut self) -> bool {
        if let Place::Body(came) = self.place {
            let read = *self.requests.0.lock();
            self.place = match read.length {
                // Its head is not read yet.
                _ if read.number < self.lines => self.place,
                Some(length) if read.number == self.lines && came == length => Place::Line { has_begun: false },
                Some(length) if read.number == self.lines && came < length => self.place,
                // Another request came behind it at once.
                _ => Place::Unknown,
            };
        }
        matches!(self.place, Place::Line { .. })
    }

    /// Appends what the client sent to `to`, with the address encoded.
    pub(super) fn encode(&mut self, bytes: &[u8], to: &mut BytesMut) {
        let (line, rest) = self.split_request_line(bytes);
        for byte in line {
            if is_escaped(byte) {
                to.put_slice(format!("%{byte:02X}").as_bytes());
            } else {
                to.put_u8(*byte);
            }
        }
        to.put_slice(rest);
        self.pass(bytes);
    }

    /// True if [`Self::encode`] would change these bytes.
    pub(super) fn needs_encoding(&self, bytes: &[u8]) -> bool {
        let (line, _) = self.split_request_line(bytes);
        line.iter().any(is_escaped)
    }

    /// Splits the next bytes into those that belong to a request line and the rest.
    fn split_request_line<'b>(&self, bytes: &'b [u8]) -> (&'b [u8], &'b [u8]) {
        let Place::Line { mut has_begun } = self.place else {
            return (&[], bytes);
        };
        let end = bytes.iter().position(|byte| {
            has_begun |= !matches!(byte, b'\r' | b'\n');
            has_begun && *byte == b'\n'
        });
        bytes.split_at(end.unwrap_or(bytes.len()))
    }

    /// Follows bytes that are given on as they are.
    pub(super) fn pass(&mut self, bytes: &[u8]) {
        let mut rest = bytes.iter();
        while let Place::Line { has_begun } = self.place {
            self.place = match rest.next() {
                None => return,
                Some(b'\n') if has_begun => {
                    self.lines += 1;
                    Place::Fields { is_empty: true }
                }
                // Some clients end a body with an empty line.
                Some(b'\r' | b'\n') => self.place,
                Some(_) => Place::Line { has_begun: true },
            };
        }
        while let Place::Fields { is_empty } = self.place {
            self.place = match rest.next() {
                None => return,
                Some(b'\n') if is_empty => Place::Body(0),
                Some(b'\n') => Place::Fields { is_empty: true },
                Some(b'\r') => self.place,
                Some(_) => Place::Fields { is_empty: false },
            };
        }
        if let Place::Body(came) = &mut self.place {
            *came += rest.len() as u64;
        }
    }
}

fn is_escaped(byte: &u8) -> bool {
    matches!(byte, b'"' | b'#' | b'<' | b'>' | 0x80..)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What is given on of what a client sends in pieces. Each comes once the ones before have been read, with the length of the body
    /// that is noted then, if a request begins in it.
    fn given(pieces: &[(&str, Option<Option<u64>>)]) -> String {
        let requests = Requests::default();
        let (mut targets, mut given) = (Targets::new(requests.clone()), BytesMut::new());
        for (piece, read) in pieces {
            // As small as they may come.
            for byte in piece.as_bytes().chunks(1) {
                if targets.are_next() {
                    targets.encode(byte, &mut given);
                } else {
                    targets.pass(byte);
                    given.put_slice(byte);
                }
            }
            if let Some(length) = read {
                requests.read(*length);
            }
        }
        String::from_utf8(given.to_vec()).unwrap()
    }

    const QUOTED: &str = "GET /q?a={b=\"ä\"} HTTP/1.1\r\nX: \"y\"\r\n\r\n";
    const ENCODED: &str = "GET /q?a={b=%22%C3%A4%22} HTTP/1.1\r\nX: \"y\"\r\n\r\n";

    #[test]
    fn addresses_are_encoded_and_nothing_else() {
        let post = "POST /q HTTP/1.1\r\nContent-Length: 3\r\n\r\n";
        let of_empty_body = Some(Some(0));
        assert_eq!(
            given(&[(QUOTED, of_empty_body), (QUOTED, of_empty_body)]),
            ENCODED.repeat(2)
        );
        let found = given(&[
            (post, Some(Some(3))),
            ("\"<>", None),
            ("\r\n", None),
            (QUOTED, of_empty_body),
        ]);
        assert_eq!(found, format!("{post}\"<>\r\n{ENCODED}"));
    }

    #[test]
    fn only_a_request_line_needs_encoding() {
        let targets = Targets::new(Requests::default());
        assert!(targets.needs_encoding(QUOTED.as_bytes()));
        assert!(targets.needs_encoding(format!("\r\n{QUOTED}").as_bytes()));
        assert!(!targets.needs_encoding(ENCODED.as_bytes()));
    }

    #[test]
    fn where_a_request_begins_is_never_guessed() {
        let chunked = "POST /q HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n";
        assert_eq!(
            given(&[(chunked, Some(None)), (QUOTED, None)]),
            format!("{chunked}{QUOTED}")
        );
        // Two at once: the second one's length says nothing about the bytes since the first.
        let requests = Requests::default();
        let (mut targets, mut given) = (Targets::new(requests.clone()), BytesMut::new());
        targets.encode(QUOTED.repeat(2).as_bytes(), &mut given);
        requests.read(Some(0));
        requests.read(Some(QUOTED.len() as u64));
        assert!(!targets.are_next());
        assert_eq!(targets.place, Place::Unknown);
    }
}
