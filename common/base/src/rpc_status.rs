//! `google.rpc.Status`, the error body of OTLP/HTTP and the error details of gRPC. Also builds error responses in the
//! format that the sender of a request expects, because OpenTelemetry exporters show the message to users only if they
//! can parse it.

use axum::body::Body;
use axum::http::header::{CONTENT_TYPE, HeaderMap, HeaderValue, RETRY_AFTER};
use axum::http::{Response, StatusCode};
use hyper::ext::ReasonPhrase;
use prost::Message;
use serde_json::json;
use std::time::Duration;
use tonic::{Code, Status};

pub use prost_types::Duration as RetryDelay;

const RETRY_INFO_TYPE_URL: &str = "type.googleapis.com/google.rpc.RetryInfo";

/// `google.rpc.Status`
#[derive(Clone, PartialEq, Message)]
pub struct RpcStatus {
    #[prost(int32, tag = "1")]
    pub code: i32,
    #[prost(string, tag = "2")]
    pub message: String,
    #[prost(message, repeated, tag = "3")]
    pub details: Vec<prost_types::Any>,
}

/// `google.rpc.RetryInfo`
#[derive(Clone, Copy, PartialEq, Message)]
pub struct RetryInfo {
    #[prost(message, optional, tag = "1")]
    pub retry_delay: Option<RetryDelay>,
}

/// The rejection of a request, with its status for both HTTP and gRPC.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestRejection {
    pub http: StatusCode,
    pub grpc: Code,
    pub message: String,
    /// How long the client should wait before retrying, if it should retry and be given a delay.
    pub retry_after: Option<Duration>,
}

/// The format of a request body, which is also used for the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodyFormat {
    Grpc,
    Protobuf,
    Json,
    /// Any other content type, typically from people and their tools.
    Text,
}

/// Returns the media type of the `Content-Type` header, in lower case and without parameters. Empty if there is none.
pub fn media_type(headers: &HeaderMap) -> String {
    let value = headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes).unwrap_or_default();
    let essence = value.split(|byte| *byte == b';').next().unwrap_or_default();
    String::from_utf8_lossy(essence.trim_ascii()).to_ascii_lowercase()
}

impl BodyFormat {
    /// Determines the format from the `Content-Type` header, ignoring its parameters.
    pub fn from_headers(headers: &HeaderMap) -> Self {
        match media_type(headers).as_str() {
            grpc if grpc.starts_with("application/grpc") => Self::Grpc,
            "application/x-protobuf" | "application/protobuf" => Self::Protobuf,
            "application/json" => Self::Json,
            _ => Self::Text,
        }
    }
}

impl RequestRejection {
    /// Creates a rejection without a retry delay.
    pub fn new(http: StatusCode, grpc: Code, message: impl Into<String>) -> Self {
        Self {
            http,
            grpc,
            message: message.into(),
            retry_after: None,
        }
    }

    /// True if OTLP/HTTP clients drop the request after this status. They retry after the other statuses.
    pub fn is_permanent(&self) -> bool {
        !matches!(self.http.as_u16(), 429 | 502..=504)
    }

    /// Returns the status message, with a `RetryInfo` if there is a retry delay.
    pub fn status(&self) -> RpcStatus {
        let details = self.retry_after.map(|delay| prost_types::Any {
            type_url: RETRY_INFO_TYPE_URL.to_owned(),
            value: RetryInfo {
                retry_delay: delay.try_into().ok(),
            }
            .encode_to_vec(),
        });
        RpcStatus {
            code: self.grpc as i32,
            message: self.message.clone(),
            details: details.into_iter().collect(),
        }
    }

    /// Returns the gRPC status, with details if there is a retry delay.
    pub fn grpc_status(&self) -> Status {
        let details = self.retry_after.map(|_| self.status().encode_to_vec());
        Status::with_details(self.grpc, self.message.clone(), details.unwrap_or_default().into())
    }

    /// Returns the status in the protobuf JSON mapping.
    fn json(&self) -> String {
        let mut status = json!({ "code": self.grpc as i32, "message": self.message });
        if let Some(delay) = self.retry_after {
            let delay = format!("{}s", delay.as_secs_f64());
            status["details"] = json!([{ "@type": RETRY_INFO_TYPE_URL, "retryDelay": delay }]);
        }
        status.to_string()
    }

    /// Builds the response in the given format. The rejection is attached as a response extension, for logging.
    pub fn to_response(&self, format: BodyFormat) -> Response<Body> {
        let mut response = self.build_response(format);
        response.extensions_mut().insert(self.clone());
        response
    }

    fn build_response(&self, format: BodyFormat) -> Response<Body> {
        let (content_type, body) = match format {
            BodyFormat::Grpc => return self.grpc_status().into_http(),
            BodyFormat::Protobuf => ("application/x-protobuf", self.status().encode_to_vec()),
            BodyFormat::Json => ("application/json", self.json().into_bytes()),
            BodyFormat::Text => ("text/plain; charset=utf-8", format!("{}\n", self.message).into_bytes()),
        };
        let mut response = Response::new(Body::from(body));
        *response.status_mut() = self.http;
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
        if let Some(delay) = self.retry_after {
            let seconds = delay.as_millis().div_ceil(1000).max(1);
            let seconds = u64::try_from(seconds).unwrap_or(u64::MAX);
            headers.insert(RETRY_AFTER, HeaderValue::from(seconds));
        }
        if format != BodyFormat::Text
            && let Some(reason) = self.reason_phrase()
        {
            response.extensions_mut().insert(reason);
        }
        response
    }

    /// Returns the message as an HTTP/1 reason phrase, which replaces words like "Not Found". The Python exporter shows
    /// nothing else to its user.
    fn reason_phrase(&self) -> Option<ReasonPhrase> {
        let truncated = self.message.chars().take(MAX_REASON_PHRASE_CHARS);
        let plain = truncated.map(|c| if c == ' ' || c.is_ascii_graphic() { c } else { '?' });
        ReasonPhrase::try_from(plain.collect::<String>().into_bytes()).ok()
    }
}

/// Maximum number of characters of a message in the reason phrase.
const MAX_REASON_PHRASE_CHARS: usize = 300;

#[cfg(test)]
mod tests {
    use super::*;

    fn overloaded() -> RequestRejection {
        RequestRejection {
            retry_after: Some(Duration::from_millis(1500)),
            ..RequestRejection::new(StatusCode::TOO_MANY_REQUESTS, Code::ResourceExhausted, "full")
        }
    }

    #[test]
    fn protobuf_and_json_statuses_match() {
        let status = overloaded().status();
        let info = RetryInfo::decode(status.details[0].value.as_slice()).unwrap();
        assert_eq!(status.code, 8);
        assert_eq!(
            info.retry_delay,
            Some(RetryDelay {
                seconds: 1,
                nanos: 500_000_000
            })
        );
        let json: serde_json::Value = serde_json::from_str(&overloaded().json()).unwrap();
        assert_eq!(
            json,
            json!({
                "code": 8, "message": "full",
                "details": [{ "@type": RETRY_INFO_TYPE_URL, "retryDelay": "1.5s" }],
            })
        );
    }

    #[test]
    fn permanent_rejection_has_no_retry_info() {
        let rejection = RequestRejection::new(StatusCode::BAD_REQUEST, Code::InvalidArgument, "no");
        assert_eq!(
            rejection.status(),
            RpcStatus {
                code: 3,
                message: "no".into(),
                details: vec![]
            }
        );
        assert_eq!(rejection.json(), r#"{"code":3,"message":"no"}"#);
    }

    #[test]
    fn response_format_follows_the_request_content_type() {
        for (content_type, expected_reason, response_type) in [
            ("application/x-protobuf", Some("full"), "application/x-protobuf"),
            ("Application/JSON; charset=utf-8", Some("full"), "application/json"),
            ("application/grpc+proto", None, "application/grpc"),
            ("", None, "text/plain; charset=utf-8"),
        ] {
            let headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static(content_type))]);
            let response = overloaded().to_response(BodyFormat::from_headers(&headers));
            let reason = response.extensions().get::<ReasonPhrase>();
            assert_eq!(
                reason.map(ReasonPhrase::as_bytes),
                expected_reason.map(str::as_bytes),
                "{content_type}"
            );
            assert_eq!(response.headers()[CONTENT_TYPE], response_type);
        }
    }

    #[test]
    fn reason_phrase_is_one_line_of_printable_ascii() {
        let rejection = RequestRejection::new(StatusCode::NOT_FOUND, Code::Unimplemented, "ä\r\nx: y".repeat(200));
        let response = rejection.to_response(BodyFormat::Json);
        let reason = response.extensions().get::<ReasonPhrase>().unwrap().as_bytes();
        assert!(
            reason.starts_with(b"???x: y") && reason.len() == MAX_REASON_PHRASE_CHARS,
            "{reason:?}"
        );
    }
}
