//! Generic gRPC service for receiving spans. Each protocol has one RPC, and they differ only in name and message
//! format.
//!
//! gRPC framing (github.com/grpc/grpc, "gRPC over HTTP2") is parsed here instead of by tonic. A unary call is just a
//! five-byte prefix and a message. Parsing it here keeps the message as raw bytes, runs decompression off the async
//! threads and within the memory budget, and returns INVALID_ARGUMENT for bad data where tonic returns INTERNAL.

use crate::admission::grpc_timeout;
use crate::body::{self, InsertBodyLimits};
use crate::decompress::{ACCEPTED_ENCODINGS, ContentEncoding};
use crate::error::InsertError;
use crate::field_edits::FieldEdits;
use crate::metrics::{PathMetrics, ProtocolMetrics};
use crate::prepare::{PayloadFormat, ReceivedRequest};
use crate::receiver::SpanReceiver;
use crate::report::IngestReport;
use axum::http::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use axum::http::{Method, Request, Response, StatusCode, request};
use bytes::Bytes;
use common_base::config::ByteSize;
use common_base::rpc_status::{BodyFormat, RequestRejection, media_type};
use common_server::http::PeerAddr;
use common_server::tenancy::tenant_from_headers;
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

const GRPC_CONTENT_TYPE: HeaderValue = HeaderValue::from_static("application/grpc");
const GRPC_ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");
const GRPC_ACCEPT_ENCODING: HeaderName = HeaderName::from_static("grpc-accept-encoding");
const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");

/// Size of the compression flag and length that precede each message.
const FRAME_PREFIX_BYTES: usize = 5;

/// Describes a unary RPC that receives spans.
pub(crate) trait IngestRpc: Send + Sync + 'static {
    /// Name of the gRPC service, which has no other method.
    const SERVICE: &'static str;
    /// `/package.Service/Method`
    const PATH: &'static str;
    /// Value of the `type` label of the row metrics.
    const TYPE_LABEL: &'static str;
    /// Error message for requests that are not gRPC calls.
    const NOT_GRPC_MESSAGE: &'static str;

    /// Returns the format of the request message.
    fn format() -> PayloadFormat;

    /// Encodes the response message. Returns an error if spans were lost and the protocol's response cannot report
    /// that.
    fn encode_response(report: IngestReport) -> Result<Vec<u8>, InsertError>;
}

/// The gRPC service for one RPC, for use with a tonic `Server` or `Routes`. Cheap to clone.
pub(crate) struct IngestGrpcService<C>(Arc<IngestGrpcHandler>, PhantomData<C>);

impl<C> Clone for IngestGrpcService<C> {
    fn clone(&self) -> Self {
        Self(self.0.clone(), PhantomData)
    }
}

struct IngestGrpcHandler {
    receiver: Arc<SpanReceiver>,
    path_metrics: PathMetrics,
    protocol_metrics: ProtocolMetrics,
}

impl<C: IngestRpc> IngestGrpcService<C> {
    pub(crate) fn new(receiver: Arc<SpanReceiver>) -> Self {
        let inner = IngestGrpcHandler {
            receiver,
            path_metrics: PathMetrics::new(C::PATH),
            protocol_metrics: ProtocolMetrics::new(C::PATH, C::TYPE_LABEL, "protobuf"),
        };
        Self(Arc::new(inner), PhantomData)
    }
}

impl<C: IngestRpc> NamedService for IngestGrpcService<C> {
    const NAME: &'static str = C::SERVICE;
}

impl<B, C> tower::Service<Request<B>> for IngestGrpcService<C>
where
    C: IngestRpc,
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
        Box::pin(async move { Ok(inner.handle::<C, B>(request).await) })
    }
}

impl IngestGrpcHandler {
    async fn handle<C, B>(&self, request: Request<B>) -> Response<Body>
    where
        C: IngestRpc,
        B: hyper::body::Body<Data = Bytes>,
        B::Error: Display,
    {
        let body_format = BodyFormat::from_headers(request.headers());
        if !is_grpc(request.headers()) || request.method() != Method::POST {
            let rejection = RequestRejection::new(
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                Code::Unimplemented,
                C::NOT_GRPC_MESSAGE,
            );
            return rejection.to_response(body_format).map(Body::new);
        }
        if request.uri().path() != C::PATH {
            return Status::unimplemented(format!("unknown method: only {} is supported", C::PATH)).into_http();
        }
        let started = Instant::now();
        self.protocol_metrics.record_request();
        let (head, body) = request.into_parts();
        let timeout = grpc_timeout(&head.headers);
        let request = pin!(self.ingest(&head, body, C::format()));
        let outcome = self.receiver.admission().while_sender_waits(timeout, request).await;
        let outcome = outcome.and_then(C::encode_response);
        self.path_metrics.record_response(
            started.elapsed(),
            outcome.as_ref().is_err_and(InsertError::is_reportable),
        );
        match outcome {
            Ok(message) => success_response(&message),
            Err(error) => {
                self.receiver.log_error(&head.extensions, C::PATH, &error);
                error_response(&error)
            }
        }
    }

    async fn ingest<B>(
        &self,
        head: &request::Parts,
        body: B,
        format: PayloadFormat,
    ) -> Result<IngestReport, InsertError>
    where
        B: hyper::body::Body<Data = Bytes>,
        B::Error: Display,
    {
        let tenant = tenant_from_headers(&head.headers)?;
        let edits = FieldEdits::from_request(head)?;
        let encoding = ContentEncoding::from_header(head.headers.get(GRPC_ENCODING).map(HeaderValue::as_bytes))?;
        let limits = self.receiver.body_limits();
        let frame_limits = InsertBodyLimits {
            max_size: ByteSize::new(limits.max_size.bytes().saturating_add(FRAME_PREFIX_BYTES as u64)),
            ..limits
        };
        let sender = PeerAddr::from_extensions(&head.extensions);
        let admission = self.receiver.admission();
        let mut memory = admission.new_reservation_for_sender(tenant, &head.headers);
        let frame = body::read(pin!(body), sender, frame_limits, &mut memory)
            .await
            .map_err(|error| match error {
                InsertError::TooLarge { what, .. } => InsertError::TooLarge {
                    what,
                    limit: limits.max_size,
                },
                error => error,
            })?;
        let (is_compressed, body) = parse_frame(frame)?;
        let encoding = if is_compressed {
            encoding
        } else {
            ContentEncoding::Identity
        };
        let received = ReceivedRequest {
            tenant,
            name_claim: head.extensions.get().cloned(),
            sender,
            format,
            encoding,
            body,
            edits,
            memory,
        };
        self.receiver.ingest(received, &self.protocol_metrics).await
    }
}

/// True for `application/grpc`, with or without `+proto` and parameters.
fn is_grpc(headers: &HeaderMap) -> bool {
    matches!(&*media_type(headers), "application/grpc" | "application/grpc+proto")
}

/// Parses the single frame of a unary call. Returns whether the message is compressed, and the message.
fn parse_frame(mut frame: Bytes) -> Result<(bool, Bytes), InsertError> {
    let invalid = |detail: String| InsertError::BadRequest(format!("invalid gRPC frame: {detail}"));
    let (flag, len) = match frame.first_chunk::<FRAME_PREFIX_BYTES>() {
        Some([flag, len @ ..]) => (*flag, u32::from_be_bytes(*len)),
        None => return Err(invalid(format!("{} bytes instead of a message", frame.len()))),
    };
    let body = frame.split_off(FRAME_PREFIX_BYTES);
    if body.len() as u64 != u64::from(len) {
        return Err(invalid(format!(
            "{} bytes instead of one message of {len} bytes",
            body.len()
        )));
    }
    match flag {
        0 => Ok((false, body)),
        1 => Ok((true, body)),
        _ => Err(invalid(format!("unknown compression flag {flag}"))),
    }
}

fn success_response(message: &[u8]) -> Response<Body> {
    let mut frame = Vec::with_capacity(FRAME_PREFIX_BYTES + message.len());
    frame.push(0);
    frame.extend_from_slice(&u32::try_from(message.len()).unwrap_or_default().to_be_bytes());
    frame.extend_from_slice(message);
    let trailers = HeaderMap::from_iter([(GRPC_STATUS, HeaderValue::from(Code::Ok as i32))]);
    let frames = [Frame::data(Bytes::from(frame)), Frame::trailers(trailers)];
    let body = StreamBody::new(stream::iter(frames.map(Ok::<_, Infallible>)));
    let mut response = Response::new(Body::new(body));
    response.headers_mut().insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
    response
}

fn error_response(error: &InsertError) -> Response<Body> {
    let rejection = error.to_rejection();
    let mut response = rejection.to_response(BodyFormat::Grpc).map(Body::new);
    if rejection.grpc == Code::Unimplemented {
        response
            .headers_mut()
            .insert(GRPC_ACCEPT_ENCODING, HeaderValue::from_static(ACCEPTED_ENCODINGS));
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn single_frame_is_parsed() {
        let (is_compressed, body) = parse_frame(Bytes::from_static(b"\x01\0\0\0\x03abc")).unwrap();
        assert_eq!((is_compressed, &*body), (true, &b"abc"[..]));
        assert_eq!(parse_frame(Bytes::from_static(&[0; 5])).unwrap(), (false, Bytes::new()));
    }

    #[test]
    fn malformed_frames_are_bad_requests() {
        for frame in [
            &b""[..],
            b"\0\0\0\0",
            b"\0\0\0\0\x03ab",
            b"\0\0\0\0\x01abc",
            b"\x02\0\0\0\0",
            b"\0\xff\xff\xff\xff",
        ] {
            assert!(
                matches!(
                    parse_frame(Bytes::copy_from_slice(frame)),
                    Err(InsertError::BadRequest(_))
                ),
                "{frame:?}"
            );
        }
    }
}
