//! Ensures that a node responds only for spans of which it is a replica. The state version of a request proves nothing:
//! a client may pair its newest version with an extent from an earlier step of its query.
//!
//! A node drops spans only after it has applied the state that moves them. So a view of the store is complete if the
//! node holds the extent both before and after the view is taken.

use common_cluster::{ClusterState, NodeQuery, PullItem, PullItemStream, SpanPullRequest};
use common_plan::contract::{QueryError, WriteError};
use futures::StreamExt as _;
use std::sync::Arc;
use vtstorage_raft::ClusterNode;

/// Returns true if this node holds the query's extent. This also matters for the catalog, which ignores the extent,
/// because the client asks no other node for the names in these slots.
///
/// # Errors
/// Fails if the client should read the extent from other nodes. A last resort is rejected only if this node knows a
/// newer state than the client, which has no better choice otherwise.
pub(super) fn check_extent_held(cluster: &ClusterNode, query: &NodeQuery) -> Result<bool, QueryError> {
    let Some(state) = cluster.state() else {
        return Err(QueryError::Unavailable("this node has not joined a cluster yet".into()));
    };
    let is_held = state.holds(cluster.id(), &query.extent);
    if is_held || (query.last_resort && state.version <= query.version) {
        Ok(is_held)
    } else {
        Err(QueryError::Unavailable("the placement has changed".into()))
    }
}

/// True if this node may respond to the pull in this state.
pub(super) fn may_serve(cluster: &ClusterNode, state: &ClusterState, pull: &SpanPullRequest) -> bool {
    pull.accepts_partial || state.holds(cluster.id(), &pull.extent)
}

/// Replaces the last item of a pull with an error if this node no longer holds the extent. The store is read while the
/// response is sent, and a repair would take what is left of dropped spans for all of them.
pub(super) fn fail_pull_unless_held(
    cluster: Arc<ClusterNode>,
    pull: SpanPullRequest,
    items: PullItemStream,
) -> PullItemStream {
    let is_held = move || cluster.state().is_some_and(|state| may_serve(&cluster, &state, &pull));
    let check = move |item| match item {
        Ok(PullItem::Step(_) | PullItem::End) if !is_held() => Err(WriteError::Unavailable(
            "this node is no longer a replica of the requested data".to_owned(),
        )),
        item => item,
    };
    items.map(check).boxed()
}
