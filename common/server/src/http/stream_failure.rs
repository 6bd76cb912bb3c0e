//! Makes a response that fails after its headers end with an error line, and then aborts it.
//!
//! Neither signal suffices alone: scripts notice only the abort, and HTTP/1.0, which proxies use, cannot express one. A
//! body that fails makes the compressor and the connection drop what they have buffered. So [`append_stream_errors`]
//! turns the failure into a line and a regular end, and [`abort_if_failed`] restores it once that line is sent.

use super::stream::ConnectionOutput;
use axum::body::{Body, HttpBody as _};
use axum::http::Version;
use axum::http::header::{CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE};
use axum::response::Response;
use bytes::Bytes;
use common_base::rpc_status::BodyFormat;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::mpsc;

/// Clients match this text, so it must not change.
const ERROR_LINE_START: &str = "ERROR: the response is incomplete: ";

/// An extension of streamed responses. It is set before the error line is emitted.
#[derive(Clone, Default)]
struct StreamFailure(Arc<AtomicBool>);

impl StreamFailure {
    fn set(&self) {
        self.0.store(true, Ordering::Release);
    }

    fn is_set(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}

/// Middleware that ends a failing body with an error line. It must see the body before compression.
pub async fn append_stream_errors(mut response: Response) -> Response {
    if response.body().size_hint().exact().is_some() {
        return response;
    }
    let header = |name| response.headers().get(name).and_then(|value| value.to_str().ok());
    let is_csv = header(CONTENT_TYPE).is_some_and(|media_type| media_type.starts_with("text/csv"));
    let declared_length = header(CONTENT_LENGTH).and_then(|length| length.parse().ok());
    let failure = response
        .extensions_mut()
        .get_or_insert_default::<StreamFailure>()
        .clone();
    let writer = ErrorLineWriter {
        failure,
        is_csv,
        is_within_line: false,
        remaining_bytes: declared_length.unwrap_or(usize::MAX),
    };
    response.map(|body| {
        let chunks = stream::unfold(Some((body.into_data_stream(), writer)), |state| async {
            let (mut chunks, mut writer) = state?;
            match chunks.next().await? {
                Ok(chunk) => {
                    writer.advance(&chunk);
                    Some((Ok(chunk), Some((chunks, writer))))
                }
                Err(error) => Some((writer.into_line(error), None)),
            }
        });
        // The compression layer polls the stream once more after it has ended.
        Body::from_stream(chunks.fuse())
    })
}

/// True if the route reports failures with an error line, and an outer layer can still add one.
pub(super) fn accepts_error_line(response: &Response) -> bool {
    let headers = response.headers();
    response.extensions().get::<StreamFailure>().is_some()
        && headers
            .get(CONTENT_ENCODING)
            .is_none_or(|encoding| encoding == "identity")
        && BodyFormat::from_headers(headers) != BodyFormat::Grpc
}

/// Follows a body, to end it with a line that cannot be taken for data.
struct ErrorLineWriter {
    failure: StreamFailure,
    is_csv: bool,
    is_within_line: bool,
    /// Until the body has its `Content-Length`.
    remaining_bytes: usize,
}

impl ErrorLineWriter {
    fn advance(&mut self, chunk: &[u8]) {
        self.remaining_bytes = self.remaining_bytes.saturating_sub(chunk.len());
        if let Some(last) = chunk.last() {
            self.is_within_line = *last != b'\n';
        }
    }

    /// Returns the error itself if its line would complete the declared length.
    fn into_line(self, error: axum::Error) -> Result<Bytes, axum::Error> {
        let message = error.to_string().replace(['\r', '\n'], " ");
        let mut line = format!("{ERROR_LINE_START}{message}\n");
        if self.is_csv {
            // Plain text is a valid row, whereas a quote that is never closed makes a strict parser fail.
            line = format!("\"{}", line.replace('"', "'"));
        }
        if self.is_within_line {
            line.insert(0, '\n');
        }
        if line.len() >= self.remaining_bytes {
            return Err(error);
        }
        self.failure.set();
        Ok(line.into())
    }
}

/// Aborts a response that ends with an error line, as soon as the connection has sent that line. `version` is that of
/// the request.
pub(super) fn abort_if_failed(mut response: Response, version: Version, output: Arc<ConnectionOutput>) -> Response {
    let Some(failure) = response.extensions_mut().remove::<StreamFailure>() else {
        return response;
    };
    // Such a body ends where its connection ends, so a shutdown that cannot wait for it must not look like that.
    if version == Version::HTTP_10 && !response.headers().contains_key(CONTENT_LENGTH) {
        output.set_reset_on_drop(true);
    }
    let (sender, mut unsent) = mpsc::channel(1);
    let track_last_chunks = {
        let failure = failure.clone();
        move |chunk| {
            if !failure.is_set() {
                return chunk;
            }
            let _sender = sender.clone();
            Bytes::from_owner(UnsentChunk { chunk, _sender })
        }
    };
    let end = async move {
        if !failure.is_set() {
            return None;
        }
        if version == Version::HTTP_2 {
            // Flow control may hold a chunk back while other streams of the connection are flushed.
            unsent.recv().await;
        } else {
            output.next_flush().await;
            output.set_reset_on_drop(false);
        }
        Some(Err(axum::Error::new(io::Error::other("the response has failed"))))
    };
    response.map(|body| {
        let chunks = body.into_data_stream().map_ok(track_last_chunks);
        Body::from_stream(chunks.chain(stream::once(end).filter_map(std::future::ready)))
    })
}

/// Keeps a channel open until the connection has written the chunk and drops it.
struct UnsentChunk {
    chunk: Bytes,
    _sender: mpsc::Sender<()>,
}

impl AsRef<[u8]> for UnsentChunk {
    fn as_ref(&self) -> &[u8] {
        &self.chunk
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::body::to_bytes;

    async fn failing_body(header: (&str, &str), sent: &'static str) -> Option<String> {
        let chunks = [Ok(sent), Err(io::Error::other("no \"a\"\nhere")), Ok("never sent")];
        let body = Body::from_stream(stream::iter(chunks));
        let response = Response::builder().header(header.0, header.1).body(body).unwrap();
        let body = to_bytes(append_stream_errors(response).await.into_body(), usize::MAX).await;
        body.ok().map(|body| String::from_utf8(body.into()).unwrap())
    }

    #[tokio::test]
    async fn the_error_is_one_line_that_cannot_complete_the_data() {
        let json = ("content-type", "application/json");
        let expected = "[1,\nERROR: the response is incomplete: no \"a\" here\n";
        assert_eq!(failing_body(json, "[1,").await.unwrap(), expected);
        assert_eq!(failing_body(json, "[1,\n").await.unwrap(), expected);
        assert_eq!(
            failing_body(("content-type", "text/csv"), "a\n").await.unwrap(),
            "a\n\"ERROR: the response is incomplete: no 'a' here\n"
        );
        for (missing_bytes, expected_body) in [(1, Some(expected)), (0, None)] {
            let length = (expected.len() + missing_bytes).to_string();
            let body = failing_body(("content-length", &length), "[1,").await;
            assert_eq!(body.as_deref(), expected_body);
        }
    }
}
