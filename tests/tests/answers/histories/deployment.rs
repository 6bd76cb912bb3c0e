//! A standalone store or a cluster in this process, and the steps that both have.

use super::node::Node;
use super::source::cluster_source;
use bytes::Bytes;
use common_cluster::{
    ClusterCommand, ClusterId, ClusterSettings, ClusterState, FeatureLevel, Incarnation, NewMember, NodeId, Placement,
    ReplicaWrite, RequestPart, STANDALONE_NODE, Slot, compute_placement, initial_readers,
};
use common_model::date::Date;
use common_model::ids::{RequestId, TenantId};
use common_model::span::Span;
use common_model::time::UnixNanos;
use common_plan::contract::SpanSource;
use std::collections::BTreeMap;
use std::sync::Arc;
use tempfile::TempDir;
use tests::contract_suite::{Random, encode};
use vtstorage_engine::store::testing::{self, TODAY};

pub const TENANT: TenantId = TenantId(0);
pub const SLOTS: u16 = 16;

/// The first day within the full retention. The clocks of the stores stand still, and a history lies in their past.
pub const FIRST_DAY: Date = TODAY.saturating_sub(200);

const SECONDS_PER_DAY: u64 = 86_400;

const FLAGS: [&str; 3] = ["--retentionPeriod=200d", "--rollups.minSpans=1", "--rollups.delay=0"];

/// A history crosses each of these.
const SMALL_LIMITS: [&str; 5] = [
    "--rollups.maxSeries=64",
    "--storage.maxColumnsPerBlock=2",
    "--storage.maxOpenPartitions=1",
    "--storage.maxRecentSpans=64",
    "--storage.maxSeenRequests=4",
];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Replication {
    One = 1,
    Two = 2,
}

#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// `None` for a standalone store.
    pub replication: Option<Replication>,
    pub has_small_limits: bool,
    /// 0 for no limit.
    pub max_trace_hours: u64,
}

impl Settings {
    pub fn is_cluster(self) -> bool {
        self.replication.is_some()
    }
}

pub struct Deployment {
    pub settings: Settings,
    pub nodes: BTreeMap<NodeId, Node>,
    pub state: ClusterState,
    /// The state before a switch of readers, until the next round of the rollup job.
    pub before_switch: Option<ClusterState>,
    /// For each transfer that has begun, the start time at which it continues, or `None` if it has copied everything.
    pub transfer_cursors: BTreeMap<u64, Option<UnixNanos>>,
    /// Earlier days are in the trash.
    pub first_day: Date,
    /// Dropped after the nodes.
    directory: TempDir,
}

pub fn new_member(id: NodeId) -> NewMember {
    NewMember {
        id,
        addr: format!("node-{}:1", id.0),
        zone: String::new(),
        incarnation: Incarnation(1),
    }
}

fn slot_of(span: &Span) -> Slot {
    Slot::for_trace(span.trace_id, SLOTS)
}

impl Deployment {
    /// A cluster starts with two nodes.
    pub fn start(settings: Settings) -> Self {
        let cluster_settings = ClusterSettings {
            replication_factor: settings.replication.map_or(1, |replication| replication as u8),
            slots: SLOTS,
            retention_seconds: u64::from(TODAY.days_since(FIRST_DAY)) * SECONDS_PER_DAY,
        };
        let mut deployment = Self {
            settings,
            nodes: BTreeMap::new(),
            state: ClusterState::new(ClusterId(1), cluster_settings),
            before_switch: None,
            transfer_cursors: BTreeMap::new(),
            first_day: FIRST_DAY,
            directory: tempfile::tempdir().unwrap(),
        };
        if settings.is_cluster() {
            deployment.form_cluster([1, 2].map(NodeId));
        } else {
            deployment.open_node(STANDALONE_NODE);
            deployment.state = ClusterState::clone(&deployment.nodes[&STANDALONE_NODE].engine.standalone_state());
        }
        deployment
    }

    fn form_cluster(&mut self, ids: [NodeId; 2]) {
        let state = &mut self.state;
        state.level = FeatureLevel::NEWEST;
        state.members = ids.map(|id| (id, new_member(id).into())).into();
        state.placement = Placement::new(compute_placement(&Vec::new(), state.members.values(), &state.settings));
        let readers = state.readers.switched_to(initial_readers(state).unwrap());
        for id in ids {
            self.open_node(id);
        }
        self.apply(ClusterCommand::SetReaders(readers));
        self.apply(ClusterCommand::SetToday {
            day: TODAY,
            is_jump: false,
        });
    }

    pub fn open_node(&mut self, id: NodeId) {
        let max_trace_duration = format!("--storage.maxTraceDuration={}h", self.settings.max_trace_hours);
        let mut flags = vec![max_trace_duration.as_str()];
        flags.extend(FLAGS);
        if self.settings.has_small_limits {
            flags.extend(SMALL_LIMITS);
        }
        let mut config = testing::config(&self.directory.path().join(id.0.to_string()), &flags);
        config.is_cluster_member = self.settings.is_cluster();
        self.nodes.insert(id, Node::open(id, config));
    }

    /// Changes the state of the cluster. All nodes know the new state at once.
    pub fn apply(&mut self, command: ClusterCommand) {
        if let Err(rejection) = self.state.apply(&command) {
            panic!("{command:?}: {rejection}");
        }
        self.nodes.values().for_each(|node| node.follow(&self.state));
    }

    /// Returns the node with this index, modulo their number.
    pub fn nth_node(&self, index: usize) -> NodeId {
        *self.nodes.keys().nth(index % self.nodes.len()).unwrap()
    }

    /// Stores one request.
    pub async fn write(&self, spans: &[Span]) {
        let request = encode(spans);
        if !self.settings.is_cluster() {
            let engine = &self.nodes[&STANDALONE_NODE].engine;
            return testing::write(engine, request).await.unwrap();
        }
        let placement = &self.state.placement;
        for (id, node) in &self.nodes {
            let is_owned = |span: &&Span| placement.owners(slot_of(span)).contains(id);
            let owned: Vec<Span> = spans.iter().filter(is_owned).cloned().collect();
            if !owned.is_empty() {
                let write = self.replica_write(&request, &owned);
                node.engine.write_replica(write, SLOTS, placement).await.unwrap();
            }
        }
    }

    fn replica_write(&self, request: &Bytes, spans: &[Span]) -> ReplicaWrite {
        let payload = encode(spans);
        let part = RequestPart {
            id: RequestId::from_body(TENANT, request),
            slots: spans.iter().map(slot_of).collect(),
            bytes: payload.len() as u32,
        };
        ReplicaWrite {
            tenant: TENANT,
            epoch: self.state.epoch,
            length: part.bytes,
            parts: vec![part],
            payload,
            compressed: false,
        }
    }

    pub async fn flush(&self) {
        for node in self.nodes.values() {
            node.engine.force_flush().await.unwrap();
        }
    }

    pub async fn merge(&self) {
        for node in self.nodes.values() {
            node.engine.force_merge().await.unwrap();
        }
    }

    pub fn record_neighbors(&self) {
        for node in self.nodes.values() {
            testing::join_all_blocks(&node.engine);
        }
    }

    pub async fn build_rollups(&mut self) {
        let before_switch = self.before_switch.take();
        for node in self.nodes.values_mut() {
            node.build_rollups(&self.state, before_switch.as_ref()).await;
        }
    }

    pub fn restart(&mut self, id: NodeId) {
        let node = self.nodes.remove(&id).unwrap().restart();
        if self.settings.is_cluster() {
            node.follow(&self.state);
        }
        self.nodes.insert(id, node);
    }

    /// Sets the retention so that the days before `day` are in the trash, and no others.
    pub async fn retain_from(&mut self, day: Date) {
        self.first_day = day;
        let seconds = u64::from(TODAY.days_since(day)) * SECONDS_PER_DAY;
        if self.settings.is_cluster() {
            // A cluster keeps one more day.
            let seconds = seconds - SECONDS_PER_DAY;
            self.apply(ClusterCommand::SetRetention { seconds });
        } else {
            let engine = &self.nodes[&STANDALONE_NODE].engine;
            engine.set_retention(seconds).await.unwrap();
        }
    }

    /// Returns a node that queries can do without, if there is one.
    pub fn dispensable_node(&self, random: &mut Random) -> Option<NodeId> {
        let id = self.nth_node(random.below(self.nodes.len() as u64) as usize);
        (self.settings.replication == Some(Replication::Two)).then_some(id)
    }

    /// Returns what the query APIs read from, while the node `stale` cannot be used.
    pub fn source(&self, stale: Option<NodeId>) -> Arc<dyn SpanSource> {
        if !self.settings.is_cluster() {
            return self.nodes[&STANDALONE_NODE].engine.clone();
        }
        let mut state = self.state.clone();
        if let Some(node) = stale {
            state.apply(&ClusterCommand::MarkStale { node }).unwrap();
        }
        let engines = self.nodes.iter().map(|(id, node)| (*id, node.engine.clone()));
        Arc::new(cluster_source(state, engines.collect()))
    }
}
