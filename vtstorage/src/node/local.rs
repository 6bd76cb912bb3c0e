//! The node as others see it: the engine, the hints that it keeps, and its place in the cluster behind one contract.

use super::bucket::NodeBucket;
use super::epochs::{Epochs, WritePass};
use super::erasure::NodeEraser;
use super::notices::Notices;
use crate::cluster::{ClusterNode, PeerError};
use crate::hints::HintQueue;
use crate::replicas::ReplicaStore;
use crate::server::Host;
use crate::transfer::{Collected, Route, Written};
use async_trait::async_trait;
use common::cluster::{
    ClusterState, Duty, Eraser, HintCount, Incarnation, Keeper, MemberState, NodeAnswers, NodeId, NodePart, NodeQuery,
    NodeStock, Notice, PeerNode, Pull, PullPart, Pulled, Pulls, ReplicaWrite, StorageNode, StoreFigures,
};
use common::contract::{QueryContext, QueryError, WriteError};
use common::ids::TenantId;
use common::query::Shape;
use common::rpc::{Greeting, PROTOCOL};
use common::wire::Schema;
use futures::{StreamExt, TryFutureExt};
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
    keeper: Option<Arc<dyn Keeper>>,
    bucket: Option<Arc<NodeBucket>>,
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
            keeper: None,
            bucket: None,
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

    /// Has it answer about keep rules.
    pub(super) fn with_keeper(self, keeper: Arc<dyn Keeper>) -> Self {
        let keeper = Some(keeper);
        Self { keeper, ..self }
    }

    /// Has its answers include the days in a bucket.
    pub(super) fn with_bucket(self, bucket: Arc<NodeBucket>) -> Self {
        let bucket = Some(bucket);
        Self { bucket, ..self }
    }

    pub(super) fn epochs(&self) -> Epochs {
        self.epochs.clone()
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
        self.replicas.follow(state);
    }

    fn state(&self) -> Result<Arc<ClusterState>, WriteError> {
        let state = self.cluster.state();
        state.ok_or_else(|| WriteError::Unavailable("this node has not joined a cluster yet".into()))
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
        self.applied(&state);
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
            let why = format!(
                "this node has not received version {} of the cluster state yet",
                query.version
            );
            return Err(QueryError::Unavailable(why));
        }
        is_held(&self.cluster, query)
    }

    /// Starts a query, and then makes sure that what it sees was still held here: what the node has given up may be gone.
    fn answer(&self, query: NodeQuery, context: QueryContext) -> Result<NodeAnswers, QueryError> {
        let (plan, extent) = (query.plan.clone(), query.extent.clone());
        let bucket = self.bucket.as_ref().filter(|bucket| bucket.is_in_use());
        let Some(bucket) = bucket.filter(|_| !extent.ranges.is_empty()).cloned() else {
            let answers = self.replicas.query(plan, extent, context)?;
            return is_held(&self.cluster, &query).map(|()| answers);
        };
        // In the stream: who asks takes a node for dead that does not begin to answer at once.
        let cluster = self.cluster.clone();
        let answers = async move {
            let answers = bucket.query_within(plan, extent, context).await?;
            is_held(&cluster, &query).map(|()| answers)
        };
        Ok(answers.try_flatten_stream().boxed())
    }

    /// Whether this node can give others all of an extent.
    ///
    /// # Errors
    /// Says why not.
    async fn can_give(&self, pull: &Pull) -> Result<(), WriteError> {
        let unavailable = |why: &str| Err(WriteError::Unavailable(why.to_owned()));
        if !self.cluster.wait_version(pull.version, CATCH_UP).await {
            return unavailable("this node has not received the cluster state of the transfer yet");
        }
        let state = self.state()?;
        self.applied(&state);
        if !self.cluster.unmarked() || !state.holds(self.cluster.id(), &pull.extent) {
            return unavailable("this node is out of sync, or is not a replica of the requested data");
        }
        let last = pull.extent.ranges.iter().map(|range| range.epochs.1).max();
        match self.epochs.quiet(last.unwrap_or_default(), QUIET).await {
            true => Ok(()),
            false => unavailable("spans are still being written in the requested epochs"),
        }
    }
}

/// Refuses what was planned by an older state and lies elsewhere by the present one. The catalogue is not cut by slots.
fn is_held(cluster: &ClusterNode, query: &NodeQuery) -> Result<(), QueryError> {
    let Some(state) = cluster.state() else {
        return Err(QueryError::Unavailable("this node has not joined a cluster yet".into()));
    };
    let is_cut_by_slots = !matches!(query.plan.shape, Shape::Catalogue(_));
    match !is_cut_by_slots || state.version <= query.version || state.holds(cluster.id(), &query.extent) {
        true => Ok(()),
        false => Err(QueryError::Unavailable("the placement has changed".into())),
    }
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
            return Err(WriteError::Unavailable("this node is leaving the cluster".to_owned()));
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

    fn keeper(&self) -> Option<Arc<dyn Keeper>> {
        self.keeper.clone()
    }

    async fn query(&self, query: NodeQuery, context: QueryContext) -> Result<NodeAnswers, QueryError> {
        self.come_to(&query).await?;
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
            self.replicas.follow(&state);
        }
        let answers = self.answer(query, context)?;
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
            let why = "the disk that this write was addressed to is lost".to_owned();
            return Err(WriteError::Unavailable(why));
        }
        // Its epoch may have closed a day.
        if state.epoch < write.epoch && (state.keeping.rules.is_some() || state.keeping.closed_before() > 0) {
            return Err(WriteError::Unavailable(
                "this node has not caught up with the cluster state".to_owned(),
            ));
        }
        self.replicas.follow(&state);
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
