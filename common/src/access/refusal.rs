//! How clients are told that they may not, over HTTP and over gRPC.

use crate::rpc_status::{Refused, Spoken};
use axum::http::StatusCode;
use axum::http::header::{ACCEPT, HeaderMap, HeaderValue, WWW_AUTHENTICATE};
use axum::response::Response;
use std::time::Duration;
use tonic::Code;

/// Why a request is not let through.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Refusal {
    /// Who it is must be said first, or was said wrong
    Unauthenticated(String),
    /// An order without the operator's token, which is in this file
    NoOperator(String),
    Forbidden(String),
    Invalid(String),
    /// It may come again
    Busy(String),
}

/// What browsers and clients ask their user for.
const CHALLENGE: HeaderValue = HeaderValue::from_static("Basic realm=\"traces\", charset=\"UTF-8\"");

/// Sent by pages that let people sign in by themselves: a challenge would have the browser ask first.
const OWN_SIGN_IN: &str = "x-sign-in";

const MCP_VERSION: &str = "mcp-protocol-version";

impl Refusal {
    /// The answer to a request with these headers.
    pub(super) fn answer(self, headers: &HeaderMap) -> Response {
        let (http, grpc, text) = match &self {
            Self::Unauthenticated(text) => (StatusCode::UNAUTHORIZED, Code::Unauthenticated, text.clone()),
            Self::NoOperator(file) => (StatusCode::UNAUTHORIZED, Code::Unauthenticated, no_operator(file)),
            Self::Forbidden(text) => (StatusCode::FORBIDDEN, Code::PermissionDenied, text.clone()),
            Self::Invalid(text) => (StatusCode::BAD_REQUEST, Code::InvalidArgument, text.clone()),
            Self::Busy(text) => (StatusCode::SERVICE_UNAVAILABLE, Code::Unavailable, text.clone()),
        };
        let refused = Refused {
            retry_after: matches!(self, Self::Busy(_)).then_some(Duration::from_secs(1)),
            ..Refused::new(http, grpc, text)
        };
        let mut response = refused.answer(Spoken::of(headers));
        if response.status() == StatusCode::UNAUTHORIZED && !headers.contains_key(OWN_SIGN_IN) {
            response.headers_mut().insert(WWW_AUTHENTICATE, challenge(headers));
        }
        response
    }
}

/// Clients of the Model Context Protocol know tokens only. They all say that they would take a stream of events.
fn challenge(headers: &HeaderMap) -> HeaderValue {
    let accepted = headers.get(ACCEPT).and_then(|types| types.to_str().ok());
    match accepted.is_some_and(|types| types.contains("text/event-stream")) || headers.contains_key(MCP_VERSION) {
        true => HeaderValue::from_static("Bearer realm=\"traces\""),
        false => CHALLENGE,
    }
}

fn no_operator(file: &str) -> String {
    format!(
        "admin requests that change or delete something require the admin token (the operator's token). vtctl finds \
         it when run on this node's host or in its pod, as root or as the node's user. With curl, run there and add: \
         -H \"Authorization: Bearer $(sudo cat {file})\""
    )
}
