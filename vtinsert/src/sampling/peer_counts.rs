//! Exchanges trace counts between the insert nodes of a cluster, which each see only part of a service's traces and SDK
//! polls. Insert nodes do not know each other, so each one publishes its counts on storage nodes and reads the counts
//! of the others there.

use common_cluster::{ClusterView, InsertNodeNotice, MemberState, StorageNode};
use futures::future::join_all;
use prost::Message;
use std::collections::BTreeMap;
use std::collections::hash_map::RandomState;
use std::hash::{BuildHasher as _, Hasher as _};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// One node's counts for one interval, covering the services that poll for strategies. Nodes of other releases read
/// this message too, so fields may only be added.
#[derive(Clone, PartialEq, Message)]
pub(super) struct TraceCountReport {
    /// Number of the interval since the Unix epoch, or 0 for none.
    #[prost(uint64, tag = "1")]
    pub(super) interval: u64,
    #[prost(message, repeated, tag = "2")]
    pub(super) services: Vec<ServiceTraceCounts>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct ServiceTraceCounts {
    #[prost(uint64, tag = "1")]
    pub(super) tenant: u64,
    #[prost(string, tag = "2")]
    pub(super) name: String,
    /// Number of calculations since the service last polled.
    #[prost(uint32, tag = "3")]
    pub(super) idle_rounds: u32,
    /// The operations for which traces were received.
    #[prost(message, repeated, tag = "4")]
    pub(super) operations: Vec<OperationTraceCounts>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct OperationTraceCounts {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    /// The probability served to clients.
    #[prost(double, tag = "2")]
    pub(super) probability: f64,
    /// Number of traces received.
    #[prost(uint64, tag = "3")]
    pub(super) received: u64,
    /// Estimated number of traces started, sampled or not.
    #[prost(double, tag = "4")]
    pub(super) estimated_started: f64,
}

/// Number of storage nodes used for the exchange, so that it still works if one of them is down.
const EXCHANGE_NODE_COUNT: usize = 3;

/// Timeout for a request to a storage node.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(2);

/// Exchanges trace counts with the other insert nodes through storage nodes.
pub(super) struct TraceCountExchange {
    view: Arc<dyn ClusterView>,
    /// Random ID of this process.
    sender_id: u64,
}

impl TraceCountExchange {
    pub(super) fn new(view: Arc<dyn ClusterView>) -> Self {
        let sender_id = RandomState::new().build_hasher().finish();
        Self { view, sender_id }
    }

    /// Returns the latest reports of the other nodes, retrying until a storage node responds.
    pub(super) async fn initial_reports(&self) -> Vec<TraceCountReport> {
        loop {
            if let Some(reports) = self.exchange(&TraceCountReport::default()).await {
                return reports;
            }
            sleep(EXCHANGE_TIMEOUT).await;
        }
    }

    /// Publishes this node's report and returns the latest reports of the other nodes. Returns `None` if no storage
    /// node responds.
    pub(super) async fn exchange(&self, report: &TraceCountReport) -> Option<Vec<TraceCountReport>> {
        let notice = InsertNodeNotice {
            sender: self.sender_id,
            payload: report.encode_to_vec().into(),
        };
        let nodes = self.storage_nodes();
        let requests = nodes
            .iter()
            .map(|node| timeout(EXCHANGE_TIMEOUT, node.exchange_notices(notice.clone())));
        let mut any_responded = false;
        let mut newest = BTreeMap::<u64, TraceCountReport>::new();
        for response in join_all(requests).await {
            match response {
                Ok(Ok(notices)) => {
                    any_responded = true;
                    for notice in notices {
                        let Ok(report) = TraceCountReport::decode(notice.payload) else {
                            continue;
                        };
                        let known = newest.entry(notice.sender).or_default();
                        if report.interval >= known.interval {
                            *known = report;
                        }
                    }
                }
                Ok(Err(error)) => tracing::debug!(%error, "cannot exchange trace counts through a storage node"),
                Err(_) => {
                    tracing::debug!("timed out getting the trace counts of other insert nodes from a storage node")
                }
            }
        }
        any_responded.then(|| newest.into_values().collect())
    }

    /// Returns the storage nodes used for the exchange. All insert nodes choose the same ones.
    fn storage_nodes(&self) -> Vec<Arc<dyn StorageNode>> {
        let state = self.view.state();
        let members = state.iter().flat_map(|state| state.members.values());
        let available = members.filter(|member| member.state != MemberState::Down);
        available
            .filter_map(|member| self.view.node(member.id))
            .take(EXCHANGE_NODE_COUNT)
            .collect()
    }
}
