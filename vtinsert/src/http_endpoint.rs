//! HTTP endpoint shared by the Jaeger and Zipkin receivers. These protocols have no partial success, so the response is
//! either 202 or an error in plain text.

use crate::error::InsertError;
use crate::metrics::{PathMetrics, ProtocolMetrics};
use crate::prepare::PayloadFormat;
use crate::receiver::SpanReceiver;
use crate::report::IngestReport;
use axum::body::Body;
use axum::extract::Request;
use axum::http::{Response, StatusCode};
use common_base::rpc_status::BodyFormat;
use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;

/// One HTTP path of the Jaeger or Zipkin receiver, with its metrics.
pub(crate) struct SpanHttpEndpoint {
    receiver: Arc<SpanReceiver>,
    path: &'static str,
    path_metrics: PathMetrics,
    protocol_metrics: ProtocolMetrics,
}

impl SpanHttpEndpoint {
    /// `type_label` is the `type` label of the span metrics, and `format` is the `format` label of the request metrics.
    pub(crate) fn new(
        receiver: &Arc<SpanReceiver>,
        path: &'static str,
        type_label: &'static str,
        format: &'static str,
    ) -> Self {
        Self {
            receiver: receiver.clone(),
            path,
            path_metrics: PathMetrics::new(path),
            protocol_metrics: ProtocolMetrics::new(path, type_label, format),
        }
    }

    /// Stores the spans of a request and returns the response. `format` is an error if the content type is not
    /// supported.
    pub(crate) async fn handle(&self, format: Result<PayloadFormat, InsertError>, request: Request) -> Response<Body> {
        let started = Instant::now();
        let (head, body) = request.into_parts();
        let outcome = match format {
            Ok(format) => {
                self.receiver
                    .ingest_http(format, &head, pin!(body), &self.protocol_metrics)
                    .await
            }
            Err(error) => Err(error),
        };
        let outcome = outcome.and_then(IngestReport::fail_if_all_rejected);
        self.path_metrics.record_response(started.elapsed(), outcome.is_err());
        match outcome {
            Ok(report) => accepted_response(&report),
            Err(error) => {
                self.receiver.log_error(&head.extensions, self.path, &error);
                error.to_rejection().to_response(BodyFormat::Text)
            }
        }
    }
}

/// Builds the 202 response. It has a body only if the report is not empty.
fn accepted_response(report: &IngestReport) -> Response<Body> {
    let body = if report.is_empty() {
        Body::empty()
    } else {
        format!("{report}\n").into()
    };
    let mut response = Response::new(body);
    *response.status_mut() = StatusCode::ACCEPTED;
    response
}
