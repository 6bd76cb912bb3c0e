//! A probe request over HTTP or gRPC, and its full response.

use axum::body::{Body, HttpBody as _};
use axum::http::{HeaderMap, Request};
use regex::bytes::Regex;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::time::Duration;
use tests::process::TEST_TIMEOUT;
use tests::protobuf::encode;
use tonic::transport::Channel;
use tower::ServiceExt as _;
use url::form_urlencoded::Serializer;

/// A streaming response is read until it has been idle for this long.
const STREAM_IDLE_TIMEOUT: Duration = Duration::from_millis(200);

/// A request from a line of `questions.txt`.
#[derive(Clone)]
pub(super) struct Probe {
    pub(super) method: String,
    pub(super) path: String,
    /// The query string, not URL-encoded.
    pub(super) parameters: String,
    pub(super) body: String,
    /// A pattern that the response to the tenant's own users must match, or `None` if the response has no tenant data.
    pub(super) expected_pattern: Option<Regex>,
}

pub(super) struct ProbeResponse {
    /// The HTTP status. For gRPC calls, the equivalent of the gRPC status.
    pub(super) status: u16,
    /// The headers, body and trailers.
    pub(super) bytes: Vec<u8>,
    /// The unread body. Holding it keeps a streaming query running.
    _unread_body: tonic::body::Body,
}

impl fmt::Display for Probe {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "{} {}?{} {:.200}",
            self.method, self.path, self.parameters, self.body
        )
    }
}

impl fmt::Display for ProbeResponse {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} {:.700}", self.status, String::from_utf8_lossy(&self.bytes))
    }
}

impl ProbeResponse {
    pub(super) fn is_access_denied(&self) -> bool {
        matches!(self.status, 401 | 403)
    }
}

impl Probe {
    pub(super) fn parse(line: &str) -> Self {
        let (request, pattern) = line.rsplit_once(" -> ").unwrap_or_else(|| panic!("no arrow in {line}"));
        let (method, target) = request.split_once(' ').unwrap();
        let (target, body) = match method {
            "GET" | "ENDLESS" => (target, ""),
            _ => target.split_once(' ').unwrap_or((target, "{}")),
        };
        let (path, parameters) = target.split_once('?').unwrap_or((target, ""));
        Self {
            method: method.to_owned(),
            path: path.to_owned(),
            parameters: parameters.to_owned(),
            body: body.to_owned(),
            expected_pattern: (pattern != "nothing").then(|| Regex::new(pattern).unwrap()),
        }
    }

    fn request(&self, headers: &[(&str, String)]) -> Request<Body> {
        let target = match url_encode(&self.parameters) {
            query if query.is_empty() => self.path.clone(),
            query => format!("{}?{query}", self.path),
        };
        let post = |content_type| Request::post(&target).header("content-type", content_type);
        let (request, body) = match self.method.as_str() {
            "GET" | "ENDLESS" => (Request::get(&target), Vec::new()),
            "POST" => (post("application/json"), self.body.clone().into()),
            "FORM" => (post("application/x-www-form-urlencoded"), url_encode(&self.body).into()),
            "GRPC" => {
                let message = encode(&serde_json::from_str(&self.body).unwrap());
                let framed = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
                (post("application/grpc"), framed)
            }
            other => panic!("unknown request type {other}"),
        };
        let with = |request: axum::http::request::Builder, (name, value): &(&str, String)| request.header(*name, value);
        headers.iter().fold(request, with).body(body.into()).unwrap()
    }

    pub(super) async fn send(&self, channel: &Channel, headers: &[(&str, String)]) -> ProbeResponse {
        let request = self.request(headers).map(tonic::body::Body::new);
        let response = tokio::time::timeout(TEST_TIMEOUT, channel.clone().oneshot(request)).await;
        let (mut head, mut body) = response.unwrap().unwrap().into_parts();
        let mut bytes = Vec::new();
        loop {
            let may_end = self.method == "ENDLESS" && !bytes.is_empty();
            let next = poll_fn(|context| Pin::new(&mut body).poll_frame(context));
            match tokio::time::timeout(if may_end { STREAM_IDLE_TIMEOUT } else { TEST_TIMEOUT }, next).await {
                Ok(Some(Ok(frame))) => match frame.into_data() {
                    Ok(data) => bytes.extend_from_slice(&data),
                    Err(frame) => head.headers.extend(frame.into_trailers().unwrap()),
                },
                // A server that rejects a request before reading its body may reset the stream.
                Ok(_) => break,
                Err(_) if may_end => break,
                Err(_) => panic!("no response to {self}"),
            }
        }
        bytes.extend(format!("\n{:?}", head.headers).bytes());
        ProbeResponse {
            status: grpc_status_as_http(&head.headers).unwrap_or(head.status.as_u16()),
            bytes,
            _unread_body: body,
        }
    }
}

fn url_encode(parameters: &str) -> String {
    let pairs = parameters.split('&').filter_map(|pair| pair.split_once('='));
    Serializer::new(String::new()).extend_pairs(pairs).finish()
}

fn grpc_status_as_http(headers: &HeaderMap) -> Option<u16> {
    Some(match headers.get("grpc-status")?.as_bytes() {
        b"0" => 200,
        b"16" => 401,
        b"7" => 403,
        _ => 400,
    })
}
