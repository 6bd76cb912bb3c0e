//! Applies time and size limits to every request body, so that no handler can wait forever.

use super::RequestBodyLimits;
use bytes::Bytes;
use common_base::config::{ByteSize, Period};
use hyper::body::{Body, Frame, Incoming, SizeHint};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::time::{Sleep, sleep};

/// The reason why reading a request body failed.
#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    #[error("the request body was not received within {0} (--http.readTimeout)")]
    TimedOut(Period),
    #[error("the body is larger than {0}")]
    TooLarge(ByteSize),
    #[error(transparent)]
    Transport(#[from] hyper::Error),
}

/// A request body with time and size limits.
pub(super) struct LimitedBody {
    pub(super) body: Incoming,
    limits: RequestBodyLimits,
    /// Number of bytes received so far.
    bytes: u64,
    /// Starts when the body is first awaited. Most bodies arrive with their headers and need no timer.
    timer: Option<Pin<Box<Sleep>>>,
}

impl LimitedBody {
    pub(super) fn new(body: Incoming, limits: RequestBodyLimits) -> Self {
        Self {
            body,
            limits,
            bytes: 0,
            timer: None,
        }
    }

    /// Polls the timeout for the rest of the body.
    fn poll_timeout(&mut self, cx: &mut Context<'_>) -> Poll<BodyError> {
        let timeout = self.limits.timeout;
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep(timeout)));
        ready!(timer.as_mut().poll(cx));
        let millis = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
        Poll::Ready(BodyError::TimedOut(Period::from_millis(millis)))
    }
}

impl Body for LimitedBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let too_large = |limits: RequestBodyLimits| Some(Err(BodyError::TooLarge(ByteSize::new(limits.max_bytes))));
        if self.bytes == 0 && self.body.size_hint().lower() > self.limits.max_bytes {
            return Poll::Ready(too_large(self.limits));
        }
        let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx) else {
            return self.poll_timeout(cx).map(|error| Some(Err(error)));
        };
        if let Some(Ok(data)) = frame.as_ref().map(|frame| frame.as_ref().map(Frame::data_ref)) {
            self.bytes += data.map_or(0, |data| data.len() as u64);
            if self.bytes > self.limits.max_bytes {
                return Poll::Ready(too_large(self.limits));
            }
        }
        Poll::Ready(frame.map(|frame| frame.map_err(BodyError::from)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
