//! The node as others see it: the engine, the hints that it keeps, and its place in the cluster behind one contract.

use super::epochs::{Epochs, WritePass};
use super::erasure::NodeEraser;
use super::notices::Notices;
use crate::cluster::{ClusterNode, LocalStore, PeerError};
use crate::engine::store::{Engine, HintStore};
use crate::hints::HintQueue;
use crate::replicas::ReplicaStore;
use crate::server::Host;
use crate::transfer::{Collected, Route, Written};
use async_trait::async_trait;
use common::cluster::{
    AskedLimit, ClusterState, DiskLimit, Duty, Eraser, Erasures, Extent, HintCount, Incarnation, MemberState,
    NodeAnswers, NodeId, NodePart, NodeQuery, NodeStock, Notice, PeerNode, Pull, PullPart, Pulled, Pulls, ReplicaWrite,
    Room, StorageNode, StoreFigures,
};
use common::contract::{QueryContext, QueryError, WriteError};
use common::ids::TenantId;
use common::query::Shape;
use common::rpc::{Greeting, PROTOCOL};
use common::time::UnixNanos;
use common::wire::Schema;
use futures::StreamExt;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// How long a write or a query waits for the state that it was made from.
const CATCH_UP: Duration = Duration::from_secs(2);
/// How long a query waits for a read lease. Whoever asks takes a node for dead that says nothing for a second.
const LEASE_WAIT: Duration = Duration::from_millis(700);
/// How long a node that is to become a replica waits until nothing is being written here any more.
const QUIET: Duration = Duration::from_secs(5);
const NANOS_PER_DAY: u64 = 86_400_000_000_000;

/// The store, as the membership asks for it.
pub(super) struct Store {
    pub(super) engine: Arc<Engine>,
    pub(super) hints: HintStore,
    /// How far in the future the start of a span may lie
    pub(super) future: Duration,
    /// How full its disk may be before others take its slots, in percent
    pub(super) max_disk_percent: u8,
}

/// Days since 1970-01-01, UTC, of a time from now.
fn day(ahead: Duration) -> u32 {
    let ahead = u64::try_from(ahead.as_nanos()).unwrap_or(u64::MAX);
    let day = UnixNanos::now().0.saturating_add(ahead) / NANOS_PER_DAY;
    u32::try_from(day).unwrap_or(u32::MAX)
}

impl LocalStore for Store {
    fn hints_for(&self, node: NodeId) -> u64 {
        self.hints.count(node).hints
    }

    fn healthy(&self) -> bool {
        !self.engine.is_closed() && !self.engine.has_failed()
    }

    fn damaged(&self) -> u32 {
        self.engine.unreadable_parts()
    }

    fn is_behind_with(&self, erasures: &Erasures) -> bool {
        self.engine.overdue_erasure(erasures).is_some()
    }

    fn disk_hangs(&self) -> bool {
        self.engine.silent_disk().is_some()
    }

    fn log_mark(&self) -> u64 {
        self.engine.log_mark()
    }

    fn full(&self) -> bool {
        self.engine.is_read_only()
    }

    fn room(&self) -> Option<Room> {
        Some(self.engine.room(self.max_disk_percent))
    }

    fn tolerate_foreign(&self, permille: u32) {
        self.engine.tolerate_foreign(permille);
    }

    fn first_day_with_room(&self) -> u32 {
        self.engine.first_day_with_room()
    }

    fn bin_needed_before(&self) -> u32 {
        self.engine.bin_needed_before()
    }

    fn bin_period(&self) -> Duration {
        self.engine.bin_period().as_duration()
    }

    fn asked_limit(&self) -> Option<AskedLimit> {
        self.engine.asked_limit()
    }

    fn accept_limit(&self, limit: DiskLimit) {
        if self.engine.asked_limit().is_some_and(|asked| asked.limit == limit) {
            let engine = self.engine.clone();
            tokio::spawn(async move {
                if let Err(why) = engine.accept_limits().await {
                    tracing::warn!(%why, "a limit of the disk that an operator has accepted cannot be written down yet");
                }
            });
        }
    }

    fn today(&self) -> u32 {
        day(Duration::ZERO)
    }

    fn last_day(&self) -> u32 {
        day(self.future)
    }

    fn newest_day(&self) -> u32 {
        self.engine.newest_day()
    }

    fn has_spans_of(&self, day: u32) -> bool {
        self.engine.has_spans_of(day)
    }
}

/// See the module.
pub struct LocalNode {
    replicas: Arc<dyn ReplicaStore>,
    hints: Box<dyn HintQueue>,
    cluster: Arc<ClusterNode>,
    /// Of the disk that it has now
    incarnation: Incarnation,
    epochs: Epochs,
    written: Arc<Written>,
    notices: Notices,
    /// The way to other members, for writers that do not reach them
    route: Option<Route>,
    eraser: Option<Arc<NodeEraser>>,
    collected: Collected,
}

impl LocalNode {
    /// Whoever makes it tells it of each state of the cluster: [`Self::applied`]. An epoch takes writes for `grace` after
    /// its successor began.
    pub fn new(
        replicas: Arc<dyn ReplicaStore>,
        hints: impl HintQueue,
        cluster: Arc<ClusterNode>,
        grace: Duration,
    ) -> Self {
        Self {
            replicas,
            hints: Box::new(hints),
            incarnation: cluster.introduction().member.incarnation,
            cluster,
            epochs: Epochs::new(grace),
            written: Arc::default(),
            notices: Notices::default(),
            route: None,
            eraser: None,
            collected: Collected::default(),
        }
    }

    /// Has it pass writes on to other members.
    pub fn with_route(mut self, route: Route) -> Self {
        self.route = Some(route);
        self
    }

    /// Has it answer about erasures, and answer no reads while it is behind with one.
    pub(super) fn with_eraser(mut self, eraser: Arc<NodeEraser>) -> Self {
        self.eraser = Some(eraser);
        self
    }

    /// Has it know whether it still holds what has moved away.
    pub(super) fn with_collected(self, collected: Collected) -> Self {
        Self { collected, ..self }
    }

    /// What clients write to this node, moves and hints not among it.
    pub fn written(&self) -> Arc<Written> {
        self.written.clone()
    }

    /// Another state was applied. To be called with each of them, without delay.
    pub fn applied(&self, state: &ClusterState) {
        self.epochs.applied(state);
    }

    fn state(&self) -> Result<Arc<ClusterState>, WriteError> {
        let state = self.cluster.state();
        state.ok_or_else(|| WriteError::Unavailable("the node has no cluster yet".into()))
    }

    /// The state to write by and the permission, if the epoch of the write is open. A node that is behind waits for it.
    async fn admit(&self, write: &ReplicaWrite) -> Result<(Arc<ClusterState>, WritePass), WriteError> {
        let mut state = self.state()?;
        if state.epoch < write.epoch {
            let mut states = self.cluster.states();
            let reached = states.wait_for(|state| state.as_ref().is_some_and(|state| state.epoch >= write.epoch));
            if !matches!(tokio::time::timeout(CATCH_UP, reached).await, Ok(Ok(_))) {
                return Err(WriteError::Unavailable(format!(
                    "epoch {} is not known yet",
                    write.epoch.0
                )));
            }
            state = self.state()?;
        }
        self.epochs.applied(&state);
        let pass = self.epochs.begin(write.epoch)?;
        Ok((state, pass))
    }

    /// Whether the cluster knows this node with the disk that it has. What it takes before that would be lost: all that was
    /// written for the former disk counts as gone.
    fn is_known(&self, state: &ClusterState) -> bool {
        let own = state.member(self.cluster.id());
        own.is_some_and(|own| own.incarnation == self.incarnation)
    }

    /// Whether this node has left the cluster, or is removed next: it is drained and keeps nothing for others.
    fn leaves(&self, state: &ClusterState) -> bool {
        let id = self.cluster.id();
        state.member(id).is_none_or(|own| {
            own.state == MemberState::Draining && !state.placement.names(id) && self.hints.targets().is_empty()
        })
    }

    /// The state that a query is answered under: its own or a later one in which the node holds the same. As a last resort also
    /// an earlier one: without a majority the node hears of no newer state.
    async fn come_to(&self, query: &NodeQuery) -> Result<(), QueryError> {
        self.cluster.hear_version(query.version);
        let known = self.cluster.state().map_or(0, |state| state.version);
        let is_behind = known < query.version && !query.last_resort;
        if is_behind && !self.cluster.wait_version(query.version, CATCH_UP).await {
            let why = format!("state {} of the cluster is not known here yet", query.version);
            return Err(QueryError::Unavailable(why));
        }
        let Some(state) = self.cluster.state() else {
            return Err(QueryError::Unavailable("the node has no cluster yet".into()));
        };
        match is_cut_by_slots(query) {
            true => self.holds(&state, query.version, &query.extent),
            false => Ok(()),
        }
    }

    /// Refuses what was planned by an older state and lies elsewhere by this one.
    fn holds(&self, state: &ClusterState, version: u64, extent: &Extent) -> Result<(), QueryError> {
        match state.version <= version || state.holds(self.cluster.id(), extent) {
            true => Ok(()),
            false => Err(QueryError::Unavailable("the placement has changed".into())),
        }
    }

    /// Whether this node can give others all of an extent.
    ///
    /// # Errors
    /// Says why not.
    async fn can_give(&self, pull: &Pull) -> Result<(), WriteError> {
        let unavailable = |why: &str| Err(WriteError::Unavailable(why.to_owned()));
        if !self.cluster.wait_version(pull.version, CATCH_UP).await {
            return unavailable("the state of the transfer is not known here yet");
        }
        let state = self.state()?;
        self.epochs.applied(&state);
        if !self.cluster.unmarked() || !state.holds(self.cluster.id(), &pull.extent) {
            return unavailable("this node is out of sync, or no replica of what is asked for");
        }
        let last = pull.extent.ranges.iter().map(|range| range.epochs.1).max();
        match self.epochs.quiet(last.unwrap_or_default(), QUIET).await {
            true => Ok(()),
            false => unavailable("spans are still being written under the epochs that are asked for"),
        }
    }
}

fn is_cut_by_slots(query: &NodeQuery) -> bool {
    !matches!(query.plan.shape, Shape::Catalogue(_))
}

fn unanswered(error: PeerError) -> WriteError {
    WriteError::Unavailable(error.to_string())
}

#[async_trait]
impl StorageNode for LocalNode {
    async fn write(&self, write: ReplicaWrite) -> Result<(), WriteError> {
        let (state, pass) = self.admit(&write).await?;
        // Who sends it may not have heard of a lost disk.
        let is_late = write.epoch < state.epoch && write.slots().any(|slot| state.placement.is_lost(slot, write.epoch));
        if is_late || !self.is_known(&state) {
            return Err(WriteError::StaleEpoch(write.epoch.0));
        }
        self.written.add(write.length.into());
        let replicas = &self.replicas;
        let stored = replicas.write(write, state.settings.slots, &state.placement).await;
        drop(pass);
        stored
    }

    async fn hint(&self, target: NodeId, generation: u64, write: ReplicaWrite) -> Result<(), WriteError> {
        let pass = self.cluster.admit_hint(target, generation).await?;
        let state = self.state()?;
        // Only now, as the state has the mark: if that was made after the epoch was sealed, the state has the seal, too. So nobody keeps a
        // span that the source of a transfer lacks (see the head of `common/src/cluster/apply/transfers.rs`).
        if write.epoch <= state.sealed {
            return Err(WriteError::StaleEpoch(write.epoch.0));
        }
        // Once it has left, nobody asks it for hints, and the target would pass for complete.
        if self.leaves(&state) {
            return Err(WriteError::Unavailable("this node leaves the cluster".to_owned()));
        }
        let kept = self.hints.put(target, write).await;
        drop(pass);
        kept
    }

    async fn relay(&self, target: NodeId, write: ReplicaWrite) -> Result<(), WriteError> {
        if target == self.cluster.id() {
            return self.write(write).await;
        }
        let node = self.route.as_ref().and_then(|route| route(target));
        let node = node.ok_or_else(|| WriteError::Unavailable(format!("node {target} is not known here")))?;
        node.write(write).await
    }

    async fn mark(&self, target: NodeId) -> Result<u64, WriteError> {
        self.cluster.mark(target).await
    }

    async fn take_duty(&self, duty: Duty) -> Result<Duty, WriteError> {
        self.cluster.take_duty(duty).await
    }

    async fn exchange(&self, notice: Notice) -> Result<Vec<Notice>, WriteError> {
        Ok(self.notices.exchange(notice))
    }

    fn eraser(&self) -> Option<Arc<dyn Eraser>> {
        self.eraser.clone().map(|eraser| eraser as Arc<dyn Eraser>)
    }

    async fn query(&self, query: NodeQuery, context: QueryContext) -> Result<NodeAnswers, QueryError> {
        self.come_to(&query).await?;
        let cut_by_slots = is_cut_by_slots(&query);
        // Whoever asks for nothing wants to know whether this node is there.
        let at_once = query.extent.ranges.is_empty() || query.last_resort;
        let wait = match at_once {
            true => Duration::ZERO,
            false => LEASE_WAIT.min(context.remaining()),
        };
        let in_sync = self.cluster.wait_in_sync(wait).await;
        if !in_sync && !at_once && self.cluster.unmarked() {
            // There is no leader. Others are asked, or this node again as a last resort: the answer would be thrown away.
            return Ok(futures::stream::iter([Ok(NodePart::End { in_sync })]).boxed());
        }
        // Only now: with its lease the node may have learnt of an order. Also as a last resort, where an error is the lesser evil.
        if let (Some(eraser), Some(state)) = (&self.eraser, self.cluster.state()) {
            eraser.allow_reads(&state)?;
        }
        let answers = self.replicas.query(query.plan, query.extent.clone(), context)?;
        // What was to be seen was fixed just now: if the node has given up some of it meanwhile, it may be gone.
        if cut_by_slots && let Some(state) = self.cluster.state() {
            self.holds(&state, query.version, &query.extent)?;
        }
        Ok(answers
            .map(move |part| part.map(|part| with_sync(part, in_sync)))
            .boxed())
    }
}

/// The end says what both the store and the cluster know.
fn with_sync(part: NodePart, node_in_sync: bool) -> NodePart {
    match part {
        NodePart::End { in_sync } => NodePart::End {
            in_sync: in_sync && node_in_sync,
        },
        part => part,
    }
}

#[async_trait]
impl PeerNode for LocalNode {
    async fn deliver(&self, write: ReplicaWrite) -> Result<(), WriteError> {
        let state = self.state()?;
        let is_lost = write.slots().all(|slot| state.placement.is_lost(slot, write.epoch));
        if is_lost || !self.is_known(&state) {
            // Its sender hears of that soon, and gives it to those who have the slots now.
            let why = "the disk that this was for is lost".to_owned();
            return Err(WriteError::Unavailable(why));
        }
        let replicas = &self.replicas;
        replicas.write(write, state.settings.slots, &state.placement).await?;
        // The hint is deleted then. If this host lost the spans after that, other replicas could not tell that they
        // came here lately: they have had them for long.
        Ok(replicas.sync().await?)
    }

    async fn hints_for(&self, target: NodeId) -> Result<HintCount, WriteError> {
        let hints = self.cluster.hints_for(target);
        let bytes = self.hints.count(target).bytes;
        Ok(HintCount { hints, bytes })
    }

    async fn confirm_no_hints(&self, target: NodeId, generation: u64, version: u64) -> Result<bool, WriteError> {
        let confirmed = self.cluster.confirm_no_hints(target, generation, version).await;
        confirmed.map_err(unanswered)
    }

    async fn pull(&self, pull: Pull) -> Result<Pulls, WriteError> {
        self.can_give(&pull).await?;
        let replicas = self.replicas.clone();
        let exports = replicas.export(pull.extent.clone(), pull.part);
        let end = async move {
            match pull.part {
                PullPart::All => replicas.digest(pull.extent).await,
                PullPart::Day(_) | PullPart::CameWithin(_) => Ok(BTreeMap::new()),
            }
        };
        let writes = exports.map(|write| write.map(Pulled::Write).map_err(WriteError::from));
        let end = futures::stream::once(end).map(|digests| digests.map(Pulled::End).map_err(WriteError::from));
        Ok(writes.chain(end).boxed())
    }

    async fn stored(&self, tenants: Vec<TenantId>) -> Result<NodeStock, WriteError> {
        let is_settled =
            || (self.cluster.state()).is_some_and(|state| self.collected.is_settled(&state, self.cluster.id()));
        let was_settled = is_settled();
        let tenants = self.replicas.stocks_of(tenants).await?;
        let is_settled = was_settled && is_settled();
        Ok(NodeStock { tenants, is_settled })
    }
}

impl Host for LocalNode {
    fn greeting(&self) -> Greeting {
        let introduction = self.cluster.introduction();
        Greeting {
            protocol: PROTOCOL,
            release: env!("CARGO_PKG_VERSION").to_owned(),
            node: introduction.member.id,
            zone: introduction.member.zone,
            incarnation: introduction.member.incarnation,
            cluster: introduction.cluster,
            version: self.cluster.state().map_or(0, |state| state.version),
            schemas: Schema::offered(),
            seen: introduction.seen,
        }
    }

    fn store(&self) -> Option<StoreFigures> {
        self.replicas.figures()
    }

    fn states(&self) -> watch::Receiver<Option<Arc<ClusterState>>> {
        self.cluster.states()
    }

    fn hear_version(&self, version: u64) {
        self.cluster.hear_version(version);
    }
}

#[cfg(test)]
mod tests;
