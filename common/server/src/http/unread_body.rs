//! Drains the rest of a request body that the handler did not read to the end.

use super::RequestBodyLimits;
use super::body::{BodyError, LimitedBody};
use axum::body::Body;
use axum::http::header::EXPECT;
use axum::http::{Request, StatusCode, Version};
use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Frame, Incoming, SizeHint};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::oneshot;

/// Maximum number of bytes to drain.
const MAX_DRAIN_BYTES: usize = 256 << 20;
const BODY_DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Receives the part of an HTTP/1 request body that the handler leaves unread.
pub(super) struct UnreadBody(Option<oneshot::Receiver<Incoming>>);

impl UnreadBody {
    /// Returns the request for the handler, with `limits` applied to its body, and the receiver of the unread part.
    pub(super) fn wrap(request: Request<Incoming>, limits: RequestBodyLimits) -> (Request<Body>, Self) {
        if request.body().is_end_stream() {
            return (request.map(Body::new), Self(None));
        }
        // An HTTP/2 stream can be closed without closing its connection.
        if request.version() >= Version::HTTP_2 {
            return (
                request.map(|body| Body::new(LimitedBody::new(body, limits))),
                Self(None),
            );
        }
        let (sender, receiver) = oneshot::channel();
        let is_sending = !request.headers().contains_key(EXPECT);
        let wrap_body = |body| ReclaimableBody {
            body: Some((LimitedBody::new(body, limits), sender)),
            is_sending,
        };
        (request.map(|body| Body::new(wrap_body(body))), Self(Some(receiver)))
    }

    /// Drains the body, within limits, before the response with `status` is sent. Otherwise the server would close the
    /// connection, and the client might lose the response and its next request on that connection.
    pub(super) async fn discard(self, status: StatusCode) {
        let Some(mut receiver) = self.0 else { return };
        // Do not wait again for a client that has already timed out.
        if status != StatusCode::GATEWAY_TIMEOUT
            && let Ok(body) = receiver.try_recv()
        {
            // The response is the same whether or not the end of the body was reached.
            let _ = tokio::time::timeout(BODY_DRAIN_TIMEOUT, drain(body)).await;
        }
    }
}

async fn drain(mut body: Incoming) {
    let mut len = 0;
    while len <= MAX_DRAIN_BYTES
        && let Some(Ok(frame)) = body.frame().await
    {
        len += frame.data_ref().map_or(0, Bytes::len);
    }
}

/// A body that is sent back for draining if it is dropped before its end.
struct ReclaimableBody {
    /// The body and the channel that returns it. Taken on drop.
    body: Option<(LimitedBody, oneshot::Sender<Incoming>)>,
    /// True if the client is sending the body. A client that sent an `Expect` header sends nothing until the body is
    /// first read.
    is_sending: bool,
}

impl hyper::body::Body for ReclaimableBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        self.is_sending = true;
        let Some((body, _)) = &mut self.body else {
            return Poll::Ready(None);
        };
        let frame = Pin::new(body).poll_frame(cx);
        if let Poll::Ready(Some(Err(BodyError::TimedOut(_)))) = frame {
            // After a timeout, the rest is not drained either.
            self.body = None;
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(|(body, _)| body.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        let body = self.body.as_ref();
        body.map(|(body, _)| body.size_hint()).unwrap_or_default()
    }
}

impl Drop for ReclaimableBody {
    fn drop(&mut self) {
        if self.is_sending
            && !self.is_end_stream()
            && let Some((body, sender)) = self.body.take()
        {
            // The receiver may have been dropped.
            let _ = sender.send(body.body);
        }
    }
}
