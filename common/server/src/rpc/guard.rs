//! Middleware in front of the RPC services. It rejects unauthenticated callers and incompatible protocols before the
//! request body is read.

use super::credentials::{NodeCredentials, PROTOCOL_HEADER, PROTOCOL_VERSION, RequiredMetadata};
use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use tonic::Status;

/// The only call that is allowed with any protocol version.
const HELLO_PATH: &str = "/vt.v1.Storage/Hello";
/// The call whose credentials are checked again while it runs.
const WRITE_STREAM_PATH: &str = "/vt.v1.Storage/WriteBatches";
/// Forwards commands to Raft. Only members send them, and every member knows its cluster id.
const FORWARD_PATH: &str = "/vt.v1.Raft/Forward";
/// Calls from select nodes that delete spans.
const DESTRUCTIVE_PATHS: [&str; 2] = ["/vt.v1.Storage/Erase", "/vt.v1.Storage/Keep"];
/// Calls that only members make. Insert nodes, select nodes and nodes that have yet to join do not have the members'
/// key.
const MEMBER_ONLY_PATHS: [&str; 12] = [
    FORWARD_PATH,
    "/vt.v1.Raft/AppendEntries",
    "/vt.v1.Raft/Vote",
    "/vt.v1.Raft/InstallSnapshot",
    "/vt.v1.Raft/TakeOver",
    // This call returns the entire state, which includes the members' key.
    "/vt.v1.Raft/Recall",
    "/vt.v1.Raft/Lease",
    "/vt.v1.Storage/Deliver",
    "/vt.v1.Storage/HintsFor",
    "/vt.v1.Storage/ConfirmNoHints",
    "/vt.v1.Storage/Pull",
    "/vt.v1.Storage/Stored",
];

/// The credentials with which a write stream was opened, as an extension of its request.
#[derive(Clone)]
pub struct CallerCheck {
    credentials: NodeCredentials,
    headers: HeaderMap,
}

impl CallerCheck {
    /// Checks the caller again, so that a stream does not outlive its secret.
    ///
    /// # Errors
    /// Fails if a new call with the same metadata would be rejected.
    pub fn repeat(&self) -> Result<(), Status> {
        self.credentials
            .check_headers(&self.headers, RequiredMetadata::Protocol)
    }
}

/// Wraps `routes` so that only calls with a valid secret, a compatible protocol and a matching cluster get through.
pub fn with_auth(routes: Router, credentials: NodeCredentials) -> Router {
    routes.layer(from_fn_with_state(credentials, authenticate))
}

async fn authenticate(State(credentials): State<NodeCredentials>, mut request: Request, next: Next) -> Response {
    let required = match request.uri().path() {
        HELLO_PATH => RequiredMetadata::Nothing,
        FORWARD_PATH => RequiredMetadata::Cluster,
        _ => RequiredMetadata::Protocol,
    };
    let is_member_only = MEMBER_ONLY_PATHS.contains(&request.uri().path());
    let admitted = credentials
        .check_connection(request.extensions())
        .and_then(|()| credentials.check_headers(request.headers(), required))
        .and_then(|()| credentials.check_recipient(request.uri()))
        .and_then(|()| {
            if is_member_only {
                credentials.check_member(request.headers())
            } else if DESTRUCTIVE_PATHS.contains(&request.uri().path()) {
                credentials.check_authenticated(request.headers())
            } else {
                Ok(())
            }
        });
    if admitted.is_ok() {
        credentials.record_report(request.headers());
    }
    if request.uri().path() == WRITE_STREAM_PATH {
        let headers = request.headers().clone();
        request.extensions_mut().insert(CallerCheck { credentials, headers });
    }
    let mut response = match admitted {
        Ok(()) => next.run(request).await,
        Err(status) => status.into_http(),
    };
    response
        .headers_mut()
        .insert(PROTOCOL_HEADER, HeaderValue::from(PROTOCOL_VERSION));
    response
}
