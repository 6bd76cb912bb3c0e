//! Connections for the supported ingestion protocols.

use super::send::client;
use super::traces::SERVICES;
use super::{jaeger, zipkin};
use clap::ValueEnum;
use opentelemetry_proto::tonic::collector::trace::v1::{ExportTraceServiceRequest, ExportTraceServiceResponse};
use prost::Message;
use reqwest::blocking::Client;

/// The protocol used to send spans.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Protocol {
    /// OTLP over HTTP, in protobuf
    #[default]
    Otlp,
    /// Jaeger's, over gRPC
    Jaeger,
    /// Zipkin's version 2 over HTTP, in protobuf
    Zipkin,
}

impl Protocol {
    /// Number of requests needed for one batch of traces. Jaeger needs one per service.
    pub(super) fn requests_per_batch(self) -> u64 {
        match self {
            Self::Otlp | Self::Zipkin => 1,
            Self::Jaeger => SERVICES,
        }
    }
}

/// A connection to one server.
pub(super) enum Connection {
    Otlp(Client, String),
    Jaeger(jaeger::JaegerClient),
    Zipkin(Client, String),
}

impl Connection {
    /// `url` is a base URL without a path.
    pub(super) fn new(protocol: Protocol, url: &str) -> Self {
        let base = url.trim_end_matches('/');
        match protocol {
            Protocol::Otlp => Self::Otlp(client(), format!("{base}/v1/traces")),
            Protocol::Jaeger => Self::Jaeger(jaeger::JaegerClient::new(base)),
            Protocol::Zipkin => Self::Zipkin(client(), format!("{base}/api/v2/spans")),
        }
    }

    /// Returns the number of rejected spans, or `None` if the request should be retried.
    pub(super) fn try_send(&self, request: &ExportTraceServiceRequest) -> Option<u64> {
        match self {
            Self::Otlp(client, url) => {
                let body = post(client, url, &request.encode_to_vec())?;
                let partial = ExportTraceServiceResponse::decode(&body[..]).ok()?.partial_success;
                let rejected = partial.map_or(0, |partial| partial.rejected_spans);
                Some(u64::try_from(rejected).unwrap_or_default())
            }
            Self::Jaeger(client) => client.post_spans(request).then_some(0),
            Self::Zipkin(client, url) => post(client, url, &zipkin::spans(request)).map(|_| 0),
        }
    }
}

/// Sends a POST request and returns the response body on success.
fn post(client: &Client, url: &str, body: &[u8]) -> Option<Vec<u8>> {
    let request = client.post(url).header("Content-Type", "application/x-protobuf");
    let response = request
        .body(body.to_vec())
        .send()
        .ok()
        .filter(|response| response.status().is_success())?;
    response.bytes().ok().map(Vec::from)
}
