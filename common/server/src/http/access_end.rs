//! Ends a request when it loses its access, whether its handler is still running or its response is being streamed.

use super::stream_failure::{accepts_error_line, append_stream_errors};
use axum::body::{Body, HttpBody};
use axum::http::HeaderMap;
use axum::response::Response;
use bytes::Bytes;
use common_base::rpc_status::{BodyFormat, RequestRejection};
use futures::future::BoxFuture;
use hyper::body::Frame;
use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

/// Completes when the request has lost its access.
type AccessEnd = BoxFuture<'static, RequestRejection>;

/// Returns the response of `handler`, and cancels both at `end`. `format` is that of the request.
pub(super) async fn respond_until(
    mut end: AccessEnd,
    format: BodyFormat,
    handler: impl Future<Output = Result<Response, Infallible>>,
) -> Response {
    let Ok(response) = tokio::select! {
        biased;
        response = handler => response,
        rejection = &mut end => return rejection.to_response(format),
    };
    if response.body().size_hint().exact().is_some() {
        return response;
    }
    let is_grpc = BodyFormat::from_headers(response.headers()) == BodyFormat::Grpc;
    let response = response.map(|body| {
        Body::new(RevocableBody {
            running: Some((body, end)),
            is_grpc,
        })
    });
    if accepts_error_line(&response) {
        append_stream_errors(response).await
    } else {
        response
    }
}

/// A streamed body that fails when its request loses its access.
struct RevocableBody {
    /// `None` after that. Dropping the inner body cancels its query.
    running: Option<(Body, AccessEnd)>,
    is_grpc: bool,
}

impl HttpBody for RevocableBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let Some((body, end)) = &mut self.running else {
            return Poll::Ready(None);
        };
        // The check comes first, or a body that always has data would never end.
        let Poll::Ready(rejection) = end.as_mut().poll(cx) else {
            return Pin::new(body).poll_frame(cx);
        };
        self.running = None;
        let mut trailers = HeaderMap::new();
        if self.is_grpc && rejection.grpc_status().add_header(&mut trailers).is_ok() {
            Poll::Ready(Some(Ok(Frame::trailers(trailers))))
        } else {
            Poll::Ready(Some(Err(axum::Error::new(rejection.message))))
        }
    }

    /// A gRPC error without messages must be sent as headers that end the stream.
    fn is_end_stream(&self) -> bool {
        self.running.as_ref().is_none_or(|(body, _)| body.is_end_stream())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::body::to_bytes;
    use axum::http::StatusCode;
    use futures::stream;
    use http_body_util::BodyExt as _;
    use std::future::{pending, ready};
    use tonic::Code;

    fn ended() -> AccessEnd {
        let rejection = RequestRejection::new(StatusCode::UNAUTHORIZED, Code::Unauthenticated, "expired");
        Box::pin(ready(rejection))
    }

    async fn endless_response(header: (&str, &str)) -> Response {
        let body = Body::from_stream(stream::repeat(Ok::<_, Infallible>("data\n")));
        let response = Response::builder().header(header.0, header.1).body(body).unwrap();
        let response = append_stream_errors(response).await;
        respond_until(ended(), BodyFormat::Text, ready(Ok(response))).await
    }

    #[tokio::test]
    async fn a_running_handler_is_cancelled() {
        assert_eq!(respond_until(ended(), BodyFormat::Text, pending()).await.status(), 401);
    }

    #[tokio::test]
    async fn a_stream_ends_with_the_error_of_its_protocol() {
        let plain = endless_response(("content-type", "application/x-ndjson")).await;
        let text = to_bytes(plain.into_body(), 1_000).await.unwrap();
        assert_eq!(text, "ERROR: the response is incomplete: expired\n");

        let compressed = endless_response(("content-encoding", "gzip")).await;
        let error = to_bytes(compressed.into_body(), 1_000).await.unwrap_err();
        assert_eq!(error.to_string(), "expired");

        let mut grpc = endless_response(("content-type", "application/grpc")).await.into_body();
        let trailers = grpc.frame().await.unwrap().unwrap().into_trailers().unwrap();
        assert_eq!(trailers["grpc-status"], "16");
        assert!(grpc.frame().await.is_none());
    }
}
