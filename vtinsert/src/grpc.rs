//! Calls of gRPC that bring spans: each protocol has one, which differs in its name and in the form of its messages.
//!
//! The frames of gRPC (github.com/grpc/grpc, "gRPC over HTTP2") are read here and not by tonic: a unary call is five
//! bytes and a message, the message stays the bytes it came in, decompression happens off the async threads within
//! the memory budget, and bad data is INVALID_ARGUMENT where tonic answers INTERNAL.

use crate::body::{self, BodyLimits};
use crate::decompress::{ACCEPTED, Encoding};
use crate::delivery::{Delivery, Format};
use crate::error::InsertError;
use crate::metrics::{PathMetrics, ProtocolMetrics};
use crate::receiver::Receiver;
use crate::report::Report;
use axum::http::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use axum::http::{Method, Request, Response, StatusCode, request};
use bytes::Bytes;
use common::config::ByteSize;
use common::http::Peer;
use common::rpc_status::{Refused, Spoken, media_type};
use common::tenancy::tenant_of;
use futures::future::BoxFuture;
use futures::stream;
use http_body_util::StreamBody;
use hyper::body::Frame;
use std::convert::Infallible;
use std::fmt::Display;
use std::marker::PhantomData;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Instant;
use tonic::body::Body;
use tonic::server::NamedService;
use tonic::{Code, Status};

const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");
const GRPC_ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");
const GRPC_ACCEPT_ENCODING: HeaderName = HeaderName::from_static("grpc-accept-encoding");
const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");

/// Flag and length before each message
const PREFIX: usize = 5;

/// A call that brings spans.
pub(crate) trait SpanCall: Send + Sync + 'static {
    /// The service that has it, and no other
    const SERVICE: &'static str;
    /// `/package.Service/Method`
    const PATH: &'static str;
    /// The label `type` of rows
    const KIND: &'static str;
    /// What somebody is told who sends something else than a call
    const EXPECTED: &'static str;

    /// What a request says its spans in.
    fn format() -> Format;

    /// The message of the answer, or an error where there is none that says what was lost.
    fn answer(report: Report) -> Result<Vec<u8>, InsertError>;
}

/// The service of a call, for a tonic `Server` or `Routes`. Cheap to clone.
pub(crate) struct SpanService<C>(Arc<Inner>, PhantomData<C>);

impl<C> Clone for SpanService<C> {
    fn clone(&self) -> Self {
        Self(self.0.clone(), PhantomData)
    }
}

struct Inner {
    receiver: Arc<Receiver>,
    path: PathMetrics,
    counts: ProtocolMetrics,
}

impl<C: SpanCall> SpanService<C> {
    pub(crate) fn new(receiver: Arc<Receiver>) -> Self {
        let inner = Inner {
            receiver,
            path: PathMetrics::new(C::PATH),
            counts: ProtocolMetrics::new(C::PATH, C::KIND, "protobuf"),
        };
        Self(Arc::new(inner), PhantomData)
    }
}

impl<C: SpanCall> NamedService for SpanService<C> {
    const NAME: &'static str = C::SERVICE;
}

impl<B, C> tower::Service<Request<B>> for SpanService<C>
where
    C: SpanCall,
    B: hyper::body::Body<Data = Bytes> + Send + 'static,
    B::Error: Display + Send,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let inner = self.0.clone();
        Box::pin(async move { Ok(inner.answer::<C, B>(request).await) })
    }
}

impl Inner {
    async fn answer<C, B>(&self, request: Request<B>) -> Response<Body>
    where
        C: SpanCall,
        B: hyper::body::Body<Data = Bytes>,
        B::Error: Display,
    {
        let spoken = Spoken::of(request.headers());
        if !is_grpc(request.headers()) || request.method() != Method::POST {
            let refused = Refused::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, Code::Unimplemented, C::EXPECTED);
            return refused.answer(spoken).map(Body::new);
        }
        if request.uri().path() != C::PATH {
            return Status::unimplemented(format!("unknown method: only {} is supported", C::PATH)).into_http();
        }
        let started = Instant::now();
        self.counts.request();
        let (head, body) = request.into_parts();
        let outcome = self.take(&head, body, C::format()).await.and_then(C::answer);
        self.path
            .answered(started.elapsed(), outcome.as_ref().is_err_and(InsertError::is_loss));
        match outcome {
            Ok(message) => success(&message),
            Err(error) => {
                self.receiver.log(&head.extensions, C::PATH, &error);
                failure(&error)
            }
        }
    }

    async fn take<B>(&self, head: &request::Parts, body: B, format: Format) -> Result<Report, InsertError>
    where
        B: hyper::body::Body<Data = Bytes>,
        B::Error: Display,
    {
        let tenant = tenant_of(&head.headers)?;
        let encoding = Encoding::from_header(head.headers.get(GRPC_ENCODING).map(HeaderValue::as_bytes))?;
        let limits = self.receiver.body_limits();
        let frame_limits = BodyLimits {
            size: ByteSize::new(limits.size.bytes().saturating_add(PREFIX as u64)),
            ..limits
        };
        let mut memory = self.receiver.reservation();
        let frame = body::read(pin!(body), frame_limits, &mut memory)
            .await
            .map_err(|error| match error {
                InsertError::TooLarge { what, .. } => InsertError::TooLarge {
                    what,
                    limit: limits.size,
                },
                error => error,
            })?;
        let (is_compressed, body) = message(frame)?;
        let encoding = if is_compressed { encoding } else { Encoding::Identity };
        let delivery = Delivery {
            tenant,
            sender: Peer::of(&head.extensions),
            format,
            encoding,
            body,
            memory,
        };
        self.receiver.deliver(delivery, &self.counts).await
    }
}

/// `application/grpc`, with or without `+proto` and parameters.
fn is_grpc(headers: &HeaderMap) -> bool {
    matches!(&*media_type(headers), "application/grpc" | "application/grpc+proto")
}

/// The single message of a unary call, and whether it is compressed.
fn message(mut frame: Bytes) -> Result<(bool, Bytes), InsertError> {
    let bad = |what: String| InsertError::BadRequest(format!("invalid gRPC frame: {what}"));
    let (flag, len) = match frame.first_chunk::<PREFIX>() {
        Some([flag, len @ ..]) => (*flag, u32::from_be_bytes(*len)),
        None => return Err(bad(format!("{} bytes instead of a message", frame.len()))),
    };
    let body = frame.split_off(PREFIX);
    if body.len() as u64 != u64::from(len) {
        return Err(bad(format!(
            "{} bytes instead of one message of {len} bytes",
            body.len()
        )));
    }
    match flag {
        0 => Ok((false, body)),
        1 => Ok((true, body)),
        _ => Err(bad(format!("unknown compression flag {flag}"))),
    }
}

fn success(message: &[u8]) -> Response<Body> {
    let mut frame = Vec::with_capacity(PREFIX + message.len());
    frame.push(0);
    frame.extend_from_slice(&u32::try_from(message.len()).unwrap_or_default().to_be_bytes());
    frame.extend_from_slice(message);
    let trailers = HeaderMap::from_iter([(GRPC_STATUS, HeaderValue::from(Code::Ok as i32))]);
    let frames = [Frame::data(Bytes::from(frame)), Frame::trailers(trailers)];
    let body = StreamBody::new(stream::iter(frames.map(Ok::<_, Infallible>)));
    let mut response = Response::new(Body::new(body));
    response.headers_mut().insert(CONTENT_TYPE, GRPC);
    response
}

fn failure(error: &InsertError) -> Response<Body> {
    let refused = error.refused();
    let mut response = refused.answer(Spoken::Grpc).map(Body::new);
    if refused.grpc == Code::Unimplemented {
        response
            .headers_mut()
            .insert(GRPC_ACCEPT_ENCODING, HeaderValue::from_static(ACCEPTED));
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_message_is_taken_as_it_is() {
        let (is_compressed, body) = message(Bytes::from_static(b"\x01\0\0\0\x03abc")).unwrap();
        assert_eq!((is_compressed, &*body), (true, &b"abc"[..]));
        assert_eq!(message(Bytes::from_static(&[0; 5])).unwrap(), (false, Bytes::new()));
    }

    #[test]
    fn anything_else_is_a_bad_request() {
        for frame in [
            &b""[..],
            b"\0\0\0\0",
            b"\0\0\0\0\x03ab",
            b"\0\0\0\0\x01abc",
            b"\x02\0\0\0\0",
            b"\0\xff\xff\xff\xff",
        ] {
            assert!(
                matches!(message(Bytes::copy_from_slice(frame)), Err(InsertError::BadRequest(_))),
                "{frame:?}"
            );
        }
    }
}
