//! The body of a request as its handler gets it: within limits that hold for all of them, so that no handler can wait for ever.

use super::BodyLimits;
use crate::config::{ByteSize, Period};
use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::time::{Sleep, sleep};

/// Why a body has no more frames.
#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    #[error("the request body was not received within {0} (--http.readTimeout)")]
    Slow(Period),
    #[error("the body is larger than {0}")]
    TooLarge(ByteSize),
    #[error(transparent)]
    Broken(#[from] hyper::Error),
}

/// A body and what is left of its limits.
pub(super) struct Limited {
    pub(super) body: Incoming,
    limits: BodyLimits,
    /// What came so far
    bytes: u64,
    /// Runs from when the body is first waited for. Most are there with their headers, and need none
    timer: Option<Pin<Box<Sleep>>>,
}

impl Limited {
    pub(super) fn new(body: Incoming, limits: BodyLimits) -> Self {
        Self {
            body,
            limits,
            bytes: 0,
            timer: None,
        }
    }

    /// The end of the time for what has not come yet.
    fn poll_late(&mut self, cx: &mut Context<'_>) -> Poll<BodyError> {
        let time = self.limits.time;
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep(time)));
        ready!(timer.as_mut().poll(cx));
        let millis = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        Poll::Ready(BodyError::Slow(Period::from_millis(millis)))
    }
}

impl Body for Limited {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let too_large = |limits: BodyLimits| Some(Err(BodyError::TooLarge(ByteSize::new(limits.bytes))));
        if self.bytes == 0 && self.body.size_hint().lower() > self.limits.bytes {
            return Poll::Ready(too_large(self.limits));
        }
        let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx) else {
            return self.poll_late(cx).map(|late| Some(Err(late)));
        };
        if let Some(Ok(data)) = frame.as_ref().map(|frame| frame.as_ref().map(Frame::data_ref)) {
            self.bytes += data.map_or(0, |data| data.len() as u64);
            if self.bytes > self.limits.bytes {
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
