//! The other insert nodes of a cluster: they take other traces of the same services, and other questions of their SDKs. Insert nodes do
//! not know each other. Each leaves with storage nodes what it has seen, and finds there what the others have.

use common::cluster::{ClusterView, MemberState, Notice, StorageNode};
use futures::future::join_all;
use prost::Message;
use std::collections::BTreeMap;
use std::collections::hash_map::RandomState;
use std::hash::{BuildHasher as _, Hasher as _};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// What a node has seen in an interval of those who ask how much to sample. Nodes of other releases read it, too: fields are only added.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Report {
    /// Counts from 1970; 0 for none
    #[prost(uint64, tag = "1")]
    pub(super) interval: u64,
    #[prost(message, repeated, tag = "2")]
    pub(super) services: Vec<SeenService>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct SeenService {
    #[prost(uint64, tag = "1")]
    pub(super) tenant: u64,
    #[prost(string, tag = "2")]
    pub(super) name: String,
    /// Calculations since it asked
    #[prost(uint32, tag = "3")]
    pub(super) silent: u32,
    /// Those of which traces came
    #[prost(message, repeated, tag = "4")]
    pub(super) operations: Vec<SeenOperation>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct SeenOperation {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    /// What clients were told
    #[prost(double, tag = "2")]
    pub(super) probability: f64,
    /// Traces that came
    #[prost(uint64, tag = "3")]
    pub(super) came: u64,
    /// Traces that began, by estimate
    #[prost(double, tag = "4")]
    pub(super) began: f64,
}

/// The number of storage nodes that are told: if one of them is away, insert nodes still find each other.
const TOLD: usize = 3;

/// How long a storage node may take.
const PATIENCE: Duration = Duration::from_secs(2);

/// See the module.
pub(super) struct Others {
    view: Arc<dyn ClusterView>,
    /// Names this process
    own: u64,
}

impl Others {
    pub(super) fn new(view: Arc<dyn ClusterView>) -> Self {
        let own = RandomState::new().build_hasher().finish();
        Self { view, own }
    }

    /// What the others told last, as soon as a storage node answers.
    pub(super) async fn first(&self) -> Vec<Report> {
        loop {
            if let Some(reports) = self.exchange(&Report::default()).await {
                return reports;
            }
            sleep(PATIENCE).await;
        }
    }

    /// Tells what this node has seen, and returns what the others told last; `None` where no storage node answers.
    pub(super) async fn exchange(&self, report: &Report) -> Option<Vec<Report>> {
        let notice = Notice {
            sender: self.own,
            text: report.encode_to_vec().into(),
        };
        let nodes = self.storage_nodes();
        let answers = nodes
            .iter()
            .map(|node| timeout(PATIENCE, node.exchange(notice.clone())));
        let (mut answered, mut newest) = (false, BTreeMap::<u64, Report>::new());
        for answer in join_all(answers).await {
            match answer {
                Ok(Ok(notices)) => {
                    answered = true;
                    for notice in notices {
                        let Ok(report) = Report::decode(notice.text) else {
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
        answered.then(|| newest.into_values().collect())
    }

    /// The same ones for all insert nodes.
    fn storage_nodes(&self) -> Vec<Arc<dyn StorageNode>> {
        let state = self.view.state();
        let members = state.iter().flat_map(|state| state.members.values());
        let there = members.filter(|member| member.state != MemberState::Away);
        there
            .filter_map(|member| self.view.node(member.id))
            .take(TOLD)
            .collect()
    }
}
