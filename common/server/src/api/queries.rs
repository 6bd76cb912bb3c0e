//! Requests and responses for listing and canceling running queries.

use serde::{Deserialize, Serialize};
use std::sync::Arc;
use utoipa::ToSchema;

/// The queries that are running or queued on this process.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
pub struct RunningQueriesResponse {
    pub queries: Vec<RunningQueryInfo>,
}

/// A snapshot of a running query.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
pub struct RunningQueryInfo {
    pub id: u64,
    /// The tenant as `account:project`. Several tenants are separated by `|`.
    pub tenant: String,
    #[schema(value_type = Option<String>)]
    pub user: Option<Arc<str>>,
    /// The client's address.
    pub client: Option<String>,
    /// Time since the query arrived.
    pub seconds: f64,
    pub cpu_seconds: f64,
    pub memory_bytes: usize,
    /// Time spent waiting for a concurrency slot.
    pub waited_for_place_seconds: f64,
    pub waited_for_thread_seconds: f64,
    pub waited_for_client_seconds: f64,
    pub waited_for_memory_seconds: f64,
    /// The query text, truncated if it is long.
    pub query: String,
}

/// A request to cancel a running query.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct CancelQueryRequest {
    /// The id from the list of running queries.
    pub id: u64,
}

/// Confirms that a query was canceled.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct CancelQueryResponse {
    /// Id of the canceled query.
    pub ended: u64,
}
