//! A pool of clients for the other nodes, with one connection per node.

use super::channel::IdleKeepalive;
use super::credentials::NodeCredentials;
use super::node::StorageNodeClient;
use common_cluster::{ClusterMember, ClusterState, NodeId};
use common_model::otlp::ResourceCache;
use parking_lot::RwLock;
use std::collections::HashMap;
use std::sync::Arc;

/// Clients by node id. A connection is kept until the member changes its address or leaves the cluster.
pub struct NodeClientPool {
    credentials: NodeCredentials,
    keepalive: IdleKeepalive,
    /// The resource cache shared by the results of all nodes.
    resources: Arc<ResourceCache>,
    by_id: RwLock<HashMap<NodeId, Arc<StorageNodeClient>>>,
}

impl NodeClientPool {
    /// `keepalive` applies to every connection.
    pub fn new(credentials: NodeCredentials, keepalive: IdleKeepalive) -> Self {
        Self {
            credentials,
            keepalive,
            resources: Arc::default(),
            by_id: RwLock::default(),
        }
    }

    /// Returns the client for a member, or `None` if its address is invalid.
    pub fn client_for(&self, member: &ClusterMember) -> Option<Arc<StorageNodeClient>> {
        if let Some(node) = self.by_id.read().get(&member.id)
            && node.addr() == member.addr
        {
            return Some(node.clone());
        }
        let node = StorageNodeClient::connect(&member.addr, self.credentials.clone(), self.keepalive).ok()?;
        let node = Arc::new(node.with_resource_cache(self.resources.clone()));
        self.by_id.write().insert(member.id, node.clone());
        Some(node)
    }

    /// Drops the clients of nodes that are no longer members.
    pub fn retain_members(&self, state: &ClusterState) {
        self.by_id.write().retain(|id, _| state.members.contains_key(id));
    }
}
