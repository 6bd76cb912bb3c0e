//! Exchanges notices between the insert nodes of a cluster. Insert nodes do not know each other, so each one publishes
//! its notice on storage nodes and reads the notices of the others there. Select nodes can read them in the same way.

use common_cluster::{ClusterView, InsertNodeNotice, MemberState, StorageNode};
use futures::future::join_all;
use prost::Message;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Number of storage nodes used for the exchange, so that it still works if one of them is down.
const EXCHANGE_NODE_COUNT: usize = 3;

/// Timeout for a request to a storage node.
pub const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(2);

/// The subject of a notice.
#[derive(Clone, Copy, Debug)]
pub enum NoticeTopic {
    TraceCounts = 0,
    RateUsage = 1,
    Rejections = 2,
}

/// Exchanges the notices of one topic.
pub struct NoticeExchange {
    view: Arc<dyn ClusterView>,
    topic: NoticeTopic,
    /// Random, and different for each topic of a process, because a storage node keeps one notice per sender.
    sender_id: u64,
}

impl NoticeExchange {
    pub fn new(view: Arc<dyn ClusterView>, topic: NoticeTopic) -> Self {
        let sender_id = rand::random::<u64>();
        Self { view, topic, sender_id }
    }

    /// Creates an exchange for a node that only reads, by publishing an empty message. All such nodes share one sender
    /// id, so together they leave one notice on a storage node.
    pub fn for_reading(view: Arc<dyn ClusterView>, topic: NoticeTopic) -> Self {
        let sender_id = 0;
        Self { view, topic, sender_id }
    }

    /// Publishes this node's message, and returns those of the other nodes with their senders. A sender appears once
    /// for each storage node that knows it, possibly with an older message. Returns `None` if no storage node responds.
    pub async fn exchange<M: Message + Default>(&self, message: &M) -> Option<Vec<(u64, M)>> {
        let topic = self.topic;
        let notice = InsertNodeNotice {
            sender: self.sender_id,
            topic: topic as u32,
            payload: message.encode_to_vec().into(),
        };
        let nodes = self.storage_nodes();
        let requests = nodes
            .iter()
            .map(|node| timeout(EXCHANGE_TIMEOUT, node.exchange_notices(notice.clone())));
        let mut responses = Vec::new();
        for response in join_all(requests).await {
            match response {
                Ok(Ok(notices)) => responses.push(notices),
                Ok(Err(error)) => tracing::debug!(?topic, %error, "cannot exchange notices through a storage node"),
                Err(_) => tracing::debug!(?topic, "timed out exchanging notices through a storage node"),
            }
        }
        if responses.is_empty() {
            return None;
        }
        let notices = responses.into_iter().flatten();
        let messages = notices.filter_map(|notice| Some((notice.sender, M::decode(notice.payload).ok()?)));
        Some(messages.collect())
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
