//! What stands in front of the services: strangers and other protocols are refused before anything of a call is read.

use super::credentials::{Credentials, Demand, PROTOCOL, PROTOCOL_KEY};
use axum::Router;
use axum::extract::{Request, State};
use axum::http::HeaderValue;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;

/// The one call that nodes of any protocol may make.
const HELLO: &str = "/vt.v1.Storage/Hello";
/// Orders to the consensus: only members give them, and all of them know their cluster.
const FORWARD: &str = "/vt.v1.Raft/Forward";
/// Select nodes make them, and they delete spans.
const DELETING: [&str; 2] = ["/vt.v1.Storage/Erase", "/vt.v1.Storage/Keep"];
/// Calls that only members make. Insert and select nodes have no members' key, nor have nodes that are to be members.
const OF_MEMBERS: [&str; 12] = [
    FORWARD,
    "/vt.v1.Raft/AppendEntries",
    "/vt.v1.Raft/Vote",
    "/vt.v1.Raft/InstallSnapshot",
    "/vt.v1.Raft/TakeOver",
    // It tells all of the state, and so the key itself.
    "/vt.v1.Raft/Recall",
    "/vt.v1.Raft/Lease",
    "/vt.v1.Storage/Deliver",
    "/vt.v1.Storage/HintsFor",
    "/vt.v1.Storage/ConfirmNoHints",
    "/vt.v1.Storage/Pull",
    "/vt.v1.Storage/Stored",
];

/// Lets only calls through that have the credentials' secret, and a protocol and a cluster that fit.
pub fn guarded(routes: Router, credentials: Credentials) -> Router {
    routes.layer(from_fn_with_state(credentials, check))
}

async fn check(State(credentials): State<Credentials>, request: Request, next: Next) -> Response {
    let demand = match request.uri().path() {
        HELLO => Demand::Nothing,
        FORWARD => Demand::Cluster,
        _ => Demand::Protocol,
    };
    let is_of_members = OF_MEMBERS.contains(&request.uri().path());
    let admitted = credentials
        .admit_connection(request.extensions())
        .and_then(|()| credentials.admit(request.headers(), demand))
        .and_then(|()| {
            if is_of_members {
                credentials.admit_member(request.headers())
            } else if DELETING.contains(&request.uri().path()) {
                credentials.admit_known(request.headers())
            } else {
                Ok(())
            }
        });
    let mut response = match admitted {
        Ok(()) => next.run(request).await,
        Err(status) => status.into_http(),
    };
    response.headers_mut().insert(PROTOCOL_KEY, HeaderValue::from(PROTOCOL));
    response
}
