//! The API of this storage node for other nodes. It combines the engine, the stored hints and the cluster membership
//! behind one interface.

mod held_extent;
mod hint_recipients;
mod notices;

pub use hint_recipients::hint_recipient_lookup;

use crate::hints::HintQueue;
use crate::lifecycle::{EpochTracker, EpochWriteGuard, ErasureService, LifecycleServices, TieringService};
use crate::server::StorageServiceHost;
use crate::transfer::{ClientWriteCounter, PeerLookup, ReplicaGcProgress, serve_pull};
use bytes::Bytes;
use common_cluster::{
    ClusterCommand, ClusterState, DownsamplingAdmin, ErasureAdmin, HintCount, Incarnation, InsertNodeNotice,
    MemberState, NodeId, NodeOperation, NodeQuery, NodeResponsePart, NodeResponseStream, NodeTenantUsage, PeerNode,
    PullItemStream, RemoteWriteLease, ReplicaWrite, SessionRevocations, SpanPullRequest, StorageNode, StoreStats,
};
use common_macros::boxed_async;
use common_model::ids::TenantId;
use common_model::time::UnixNanos;
use common_plan::contract::{QueryContext, QueryError, WriteError};
use common_plan::wire::WireSchema;
use common_server::checkpoint_file::CheckpointFile;
use common_server::rpc::{NodeHandshake, PROTOCOL_VERSION};
use futures::{StreamExt, TryFutureExt, TryStreamExt};
use held_extent::{check_extent_held, fail_pull_unless_held, may_serve};
use notices::NoticeBoard;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use vtstorage_engine::replicas::ReplicaStore;
use vtstorage_engine::store::WriteExemptions;
use vtstorage_raft::{ClusterNode, HintPermit, PeerError};

/// Maximum time that a write or query waits for the cluster state that it was planned with.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);
/// Writes wait for a slow node again once it is this far behind, because it must catch up quickly if another replica
/// fails.
const MAX_BYPASS_BACKLOG_BYTES: u64 = 128 << 20;
/// A revocation that is further ahead of this node's clock is rejected, because it would also end all new sessions.
const MAX_REVOCATION_LEAD_SECS: u64 = 600;
/// Maximum time that a query waits for a read lease. Clients consider a node down if it is silent for a second.
const LEASE_WAIT_TIMEOUT: Duration = Duration::from_millis(700);
/// Maximum time that the target of a transfer waits for in-flight writes on this node to finish.
const WRITE_DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Handles the writes, queries and transfers that other nodes send to this storage node.
pub struct LocalNode {
    replicas: Arc<dyn ReplicaStore>,
    hints: Box<dyn HintQueue>,
    cluster: Arc<ClusterNode>,
    /// The incarnation of the node's current disk.
    incarnation: Incarnation,
    epochs: EpochTracker,
    written_bytes: Arc<ClientWriteCounter>,
    notices: NoticeBoard,
    /// Resolves other members, to relay writes for clients that cannot reach them.
    route: Option<PeerLookup>,
    erasure: Option<Arc<ErasureService>>,
    downsampling: Option<Arc<dyn DownsamplingAdmin>>,
    tiering: Option<Arc<TieringService>>,
    gc_progress: ReplicaGcProgress,
    checkpoint: Option<CheckpointFile>,
}

impl LocalNode {
    /// Creates the node. The caller must pass it every cluster state through [`Self::on_state_applied`]. An epoch
    /// accepts writes for `grace` after its successor began.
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
            epochs: EpochTracker::new(grace),
            written_bytes: Arc::default(),
            notices: NoticeBoard::default(),
            route: None,
            erasure: None,
            downsampling: None,
            tiering: None,
            gc_progress: ReplicaGcProgress::default(),
            checkpoint: None,
        }
    }

    /// Enables relaying writes to other members.
    pub fn with_route(mut self, route: PeerLookup) -> Self {
        self.route = Some(route);
        self
    }

    /// Enables the erasure and downsampling APIs. Queries then include cold partitions, and are rejected while an
    /// erasure is overdue on this node.
    pub(crate) fn with_services(self, services: &LifecycleServices) -> Self {
        Self {
            erasure: Some(services.erasure.clone()),
            downsampling: Some(services.downsampling.clone()),
            tiering: Some(services.tiering.clone()),
            ..self
        }
    }

    /// Keeps a copy of the remote write checkpoint in `directory`.
    pub(crate) fn with_checkpoint_in(mut self, directory: &Path) -> Self {
        self.checkpoint = Some(CheckpointFile::new(directory));
        self
    }

    pub(crate) fn epochs(&self) -> EpochTracker {
        self.epochs.clone()
    }

    /// Connects the node with the garbage collection of data that has moved to other nodes.
    pub(crate) fn with_gc_progress(self, gc_progress: ReplicaGcProgress) -> Self {
        Self { gc_progress, ..self }
    }

    /// Returns the counter of bytes that clients write to this node, excluding transfers and hints.
    pub fn written_bytes(&self) -> Arc<ClientWriteCounter> {
        self.written_bytes.clone()
    }

    /// Must be called promptly with every cluster state that is applied.
    pub fn on_state_applied(&self, state: &ClusterState) {
        self.epochs.on_state_applied(state);
        self.replicas.apply_state(state);
    }

    fn state(&self) -> Result<Arc<ClusterState>, WriteError> {
        let state = self.cluster.state();
        state.ok_or_else(|| WriteError::Unavailable("this node has not joined a cluster yet".into()))
    }

    /// Returns the state to write under and a write guard, if the write's epoch is open. If this node is behind, it
    /// first waits for that epoch.
    async fn admit_write(&self, write: &ReplicaWrite) -> Result<(Arc<ClusterState>, EpochWriteGuard), WriteError> {
        let mut state = self.state()?;
        if state.epoch < write.epoch {
            let has_epoch = |state: &ClusterState| state.epoch >= write.epoch;
            let reached = self.cluster.wait_for_state(CATCH_UP_TIMEOUT, has_epoch).await;
            state =
                reached.ok_or_else(|| WriteError::Unavailable(format!("epoch {} is not known yet", write.epoch.0)))?;
        }
        self.on_state_applied(&state);
        let guard = self.epochs.begin_write(write.epoch)?;
        Ok((state, guard))
    }

    /// Stores a write if its epoch is open, and keeps transfers of that epoch waiting until then.
    async fn write_in_open_epoch(&self, write: ReplicaWrite, exemptions: WriteExemptions) -> Result<(), WriteError> {
        let (state, guard) = self.admit_write(&write).await?;
        // The sender may not know yet that a disk was lost.
        let is_late = write.epoch < state.epoch && write.slots().any(|slot| state.placement.is_lost(slot, write.epoch));
        if is_late || !self.is_incarnation_registered(&state) {
            return Err(WriteError::StaleEpoch(write.epoch.0));
        }
        self.written_bytes.add(write.length.into());
        let stored = self.store(write, &state, exemptions).await;
        drop(guard);
        stored
    }

    /// Stores a write. If the store would drop some of its spans as too old, the newest cluster state decides that: the
    /// sender may have accepted them under a state that this node has not received yet.
    async fn store(
        &self,
        write: ReplicaWrite,
        state: &ClusterState,
        mut exemptions: WriteExemptions,
    ) -> Result<(), WriteError> {
        let replicas = &self.replicas;
        let slots = state.settings.slots;
        match replicas
            .write_exempt(write.clone(), slots, &state.placement, exemptions)
            .await
        {
            Err(WriteError::StaleEpoch(_)) => {}
            stored => return stored,
        }
        let newest = self.cluster.newest_state().await;
        let newest = newest.map_err(|error| WriteError::Unavailable(error.to_string()))?;
        replicas.apply_state(&newest);
        replicas.follow_stored_days(&newest);
        exemptions.expiry = true;
        replicas.write_exempt(write, slots, &state.placement, exemptions).await
    }

    async fn store_hint(&self, target: NodeId, write: ReplicaWrite, permit: HintPermit) -> Result<(), WriteError> {
        let state = self.state()?;
        // Check this only now that the state has the stale marker: if the marker was set after the epoch was sealed,
        // the state has the seal too. So no node holds a hint for a span that the source of a transfer lacks (see the
        // module comment of `common/cluster/src/apply/transfers.rs`).
        if write.epoch <= state.sealed {
            return Err(WriteError::StaleEpoch(write.epoch.0));
        }
        // Once this node has left, nobody asks it for hints, and the target would wrongly count as complete.
        if self.is_leaving(&state) {
            return Err(WriteError::Unavailable("this node is leaving the cluster".to_owned()));
        }
        let stored = self.hints.put(target, write).await;
        drop(permit);
        stored
    }

    /// True if the cluster knows this node with its current disk. Writes accepted before that would be lost, because
    /// everything written for the previous disk counts as gone.
    fn is_incarnation_registered(&self, state: &ClusterState) -> bool {
        let member = state.member(self.cluster.id());
        member.is_some_and(|member| member.incarnation == self.incarnation)
    }

    /// True if this node has left the cluster or is about to be removed: it is drained and holds no hints.
    fn is_leaving(&self, state: &ClusterState) -> bool {
        let id = self.cluster.id();
        state.member(id).is_none_or(|member| {
            member.state == MemberState::Draining && !state.placement.references(id) && self.hints.targets().is_empty()
        })
    }

    /// Waits for a state that the query can run under: the one it was planned with, or a later one in which this node
    /// holds the same data. As a last resort an earlier state is also accepted, because a node without a quorum
    /// receives no newer one. Returns true if this node holds the query's extent.
    async fn catch_up_for_query(&self, query: &NodeQuery) -> Result<bool, QueryError> {
        self.cluster.record_client_version(query.version);
        let local_version = self.cluster.state().map_or(0, |state| state.version);
        let is_behind = local_version < query.version && !query.last_resort;
        if is_behind && !self.cluster.wait_for_version(query.version, CATCH_UP_TIMEOUT).await {
            let reason = format!(
                "this node has not received version {} of the cluster state yet",
                query.version
            );
            return Err(QueryError::Unavailable(reason));
        }
        check_extent_held(&self.cluster, query)
    }

    /// Starts a query, then verifies that this node still held the data in its view: data that the node no longer owns
    /// may have been deleted.
    fn start_query(&self, query: NodeQuery, context: QueryContext) -> Result<NodeResponseStream, QueryError> {
        let plan = query.plan.clone();
        let extent = query.extent.clone();
        let tiering = self.tiering.as_ref().filter(|tiering| tiering.is_in_use());
        let Some(tiering) = tiering.filter(|_| !extent.ranges.is_empty()).cloned() else {
            let results = self.replicas.query(plan, extent, context)?;
            return check_extent_held(&self.cluster, &query).map(|is_held| with_sync_status(results, is_held));
        };
        // Start the query inside the stream: clients consider a node down if its response does not begin immediately.
        let cluster = self.cluster.clone();
        let results = async move {
            let results = tiering.query_within(plan, extent, context).await?;
            check_extent_held(&cluster, &query).map(|is_held| with_sync_status(results, is_held))
        };
        Ok(results.try_flatten_stream().boxed())
    }

    /// Checks that this node can provide all data of the requested extent.
    ///
    /// # Errors
    /// Returns the reason if it cannot.
    async fn check_can_serve_pull(&self, pull: &SpanPullRequest) -> Result<(), WriteError> {
        let unavailable = |reason: &str| Err(WriteError::Unavailable(reason.to_owned()));
        if !self.cluster.wait_for_version(pull.version, CATCH_UP_TIMEOUT).await {
            return unavailable("this node has not received the cluster state of the transfer yet");
        }
        let state = self.state()?;
        self.on_state_applied(&state);
        if !self.cluster.is_up_to_date_member() || !may_serve(&self.cluster, &state, pull) {
            return unavailable("this node is out of sync, or is not a replica of the requested data");
        }
        let last_epoch = pull.extent.ranges.iter().map(|range| range.epochs.1).max();
        if self
            .epochs
            .wait_until_drained(last_epoch.unwrap_or_default(), WRITE_DRAIN_TIMEOUT)
            .await
        {
            Ok(())
        } else {
            unavailable("spans are still being written in the requested epochs")
        }
    }
}

/// True if `node` is a replica of spans whose replicas are all stale.
fn holds_unreadable_spans(state: &ClusterState, node: NodeId) -> bool {
    let mut entries = state.placement.slots.iter().flatten();
    entries.any(|entry| entry.replicas.contains(&node) && !entry.replicas.iter().any(|id| state.in_sync(*id)))
}

fn peer_unavailable(error: PeerError) -> WriteError {
    WriteError::Unavailable(error.to_string())
}

#[boxed_async]
impl StorageNode for LocalNode {
    async fn write(&self, write: ReplicaWrite) -> Result<(), WriteError> {
        self.write_in_open_epoch(write, WriteExemptions::default()).await
    }

    async fn hint(&self, target: NodeId, generation: u64, write: ReplicaWrite) -> Result<(), WriteError> {
        let permit = self.cluster.admit_hint(target, generation).await?;
        self.store_hint(target, write, permit).await
    }

    async fn relay(&self, target: NodeId, write: ReplicaWrite) -> Result<(), WriteError> {
        if target == self.cluster.id() {
            return self.write(write).await;
        }
        let node = self.route.as_ref().and_then(|route| route(target));
        let node = node.ok_or_else(|| WriteError::Unavailable(format!("node {target} is not known here")))?;
        node.write(write).await
    }

    async fn mirrored_hint(&self, target: NodeId, generation: u64, write: ReplicaWrite) -> Result<(), WriteError> {
        if self.hints.count(target).bytes >= MAX_BYPASS_BACKLOG_BYTES || !self.hints.has_spare_capacity() {
            return Err(WriteError::Unavailable(format!(
                "too many hints are pending to bypass node {target}"
            )));
        }
        let permit = self.cluster.admit_mirrored_hint(target, generation)?;
        self.store_hint(target, write, permit).await
    }

    async fn report_slow(&self, target: NodeId, operation: NodeOperation) -> Result<(), WriteError> {
        self.cluster.report_slow(target, operation).await
    }

    async fn mark_stale(&self, target: NodeId) -> Result<u64, WriteError> {
        self.cluster.mark_stale(target).await
    }

    async fn acquire_remote_write_lease(&self, lease: RemoteWriteLease) -> Result<RemoteWriteLease, WriteError> {
        self.cluster.acquire_remote_write_lease(lease).await
    }

    async fn store_checkpoint(&self, checkpoint: Bytes) -> Result<(), WriteError> {
        match &self.checkpoint {
            Some(file) => file.store(checkpoint).await,
            None => Ok(()),
        }
    }

    async fn load_checkpoint(&self) -> Result<Bytes, WriteError> {
        match &self.checkpoint {
            Some(file) => file.load().await,
            None => Ok(Bytes::new()),
        }
    }

    async fn revoke_sessions(&self, revocations: SessionRevocations) -> Result<(), WriteError> {
        let latest = Duration::from_nanos(UnixNanos::now().0).as_secs() + MAX_REVOCATION_LEAD_SECS;
        if revocations.0.iter().any(|revocation| revocation.started_until > latest) {
            return Err(WriteError::Invalid(
                "a session ends in the future: check the clocks of the nodes".to_owned(),
            ));
        }
        let proposed = self.cluster.propose(ClusterCommand::RevokeSessions(revocations)).await;
        proposed
            .map(drop)
            .map_err(|error| WriteError::Unavailable(error.to_string()))
    }

    async fn tenant_name(&self, tenant: TenantId, proposed: Option<String>) -> Result<Option<String>, WriteError> {
        self.cluster.tenant_name(tenant, proposed).await
    }

    async fn exchange_notices(&self, notice: InsertNodeNotice) -> Result<Vec<InsertNodeNotice>, WriteError> {
        Ok(self.notices.exchange(notice))
    }

    fn erasure_admin(&self) -> Option<Arc<dyn ErasureAdmin>> {
        self.erasure.clone().map(|eraser| eraser as Arc<dyn ErasureAdmin>)
    }

    fn downsampling_admin(&self) -> Option<Arc<dyn DownsamplingAdmin>> {
        self.downsampling.clone()
    }

    async fn query(&self, query: NodeQuery, context: QueryContext) -> Result<NodeResponseStream, QueryError> {
        let was_held = self.catch_up_for_query(&query).await?;
        // A query with an empty extent is a liveness probe.
        let skips_lease_wait = query.extent.ranges.is_empty() || query.last_resort;
        let wait = if skips_lease_wait {
            Duration::ZERO
        } else {
            LEASE_WAIT_TIMEOUT.min(context.remaining())
        };
        let in_sync = self.cluster.wait_in_sync(wait).await;
        if !in_sync && !skips_lease_wait && self.cluster.is_up_to_date_member() {
            // There is no leader. The client will try other nodes, or this one again as a last resort, so a result
            // would be discarded.
            return Ok(out_of_sync_response());
        }
        // Check this only now: the node may have learned of an erasure together with its lease.
        if let (Some(erasure), Some(state)) = (&self.erasure, self.cluster.state()) {
            match erasure.check_reads_allowed(&state) {
                Ok(()) => {}
                // A last resort's response would be accepted as it is.
                Err(error) if query.last_resort => return Err(error),
                // After an error, the client would consider this node down and not wait for it. But a node that has
                // just joined needs only a moment, and all replicas of a slot may be such nodes.
                Err(_) => return Ok(out_of_sync_response()),
            }
            self.replicas.apply_state(&state);
        }
        let results = self.start_query(query, context)?;
        Ok(with_sync_status(results, in_sync && was_held))
    }
}

/// Returns a response without data, which tells the client to use another replica or to retry later.
fn out_of_sync_response() -> NodeResponseStream {
    futures::stream::iter([Ok(NodeResponsePart::End { in_sync: false })]).boxed()
}

/// Marks the final part as in sync only if both the store and the cluster consider this node in sync.
fn with_sync_status(results: NodeResponseStream, node_in_sync: bool) -> NodeResponseStream {
    let mark = move |part| match part {
        NodeResponsePart::End { in_sync } => NodeResponsePart::End {
            in_sync: in_sync && node_in_sync,
        },
        part => part,
    };
    results.map_ok(mark).boxed()
}

#[boxed_async]
impl PeerNode for LocalNode {
    async fn deliver_hint(&self, write: ReplicaWrite) -> Result<(), WriteError> {
        let state = self.state()?;
        let is_lost = write.slots().all(|slot| state.placement.is_lost(slot, write.epoch));
        if is_lost || !self.is_incarnation_registered(&state) {
            // The sender will soon learn this and send the hint to the slots' current owners.
            let reason = "the disk that this write was addressed to is lost".to_owned();
            return Err(WriteError::Unavailable(reason));
        }
        self.replicas.apply_state(&state);
        let exemptions = WriteExemptions {
            // Disks that fill up at the same moment can make all replicas of a slot stale. One of them has to catch up
            // before the slot can be read, or moved to a node with free space.
            min_free_space: holds_unreadable_spans(&state, self.cluster.id()),
            event_limits: true,
            expiry: false,
        };
        self.store(write, &state, exemptions).await?;
        // Sync before responding, because the hint is deleted afterwards. If this host then lost the spans, other
        // replicas could not tell that they arrived here recently: they have had them for a long time.
        Ok(self.replicas.sync().await?)
    }

    async fn redirect_hint(&self, _: NodeId, write: ReplicaWrite) -> Result<(), WriteError> {
        let exemptions = WriteExemptions {
            event_limits: true,
            ..WriteExemptions::default()
        };
        self.write_in_open_epoch(write, exemptions).await?;
        // Regardless of `--storage.walSync`, because the hint is deleted afterwards.
        Ok(self.replicas.sync().await?)
    }

    async fn hints_for(&self, target: NodeId) -> Result<HintCount, WriteError> {
        let hints = self.cluster.hints_for(target);
        let bytes = self.hints.count(target).bytes;
        Ok(HintCount { hints, bytes })
    }

    async fn confirm_no_hints(&self, target: NodeId, generation: u64, version: u64) -> Result<bool, WriteError> {
        let confirmed = self.cluster.confirm_no_hints(target, generation, version).await;
        confirmed.map_err(peer_unavailable)
    }

    async fn pull(&self, pull: SpanPullRequest) -> Result<PullItemStream, WriteError> {
        self.check_can_serve_pull(&pull).await?;
        let items = serve_pull(self.replicas.clone(), pull.clone())?;
        Ok(fail_pull_unless_held(self.cluster.clone(), pull, items))
    }

    async fn tenant_usage(&self, tenants: Vec<TenantId>) -> Result<NodeTenantUsage, WriteError> {
        let is_settled =
            || (self.cluster.state()).is_some_and(|state| self.gc_progress.is_settled(&state, self.cluster.id()));
        let was_settled = is_settled();
        let tenants = self.replicas.usage_by_tenant(tenants).await?;
        let is_settled = was_settled && is_settled();
        Ok(NodeTenantUsage { tenants, is_settled })
    }
}

impl StorageServiceHost for LocalNode {
    fn handshake(&self) -> NodeHandshake {
        let introduction = self.cluster.introduction();
        let cluster = introduction.cluster.filter(|_| !introduction.is_provisional());
        NodeHandshake {
            protocol: PROTOCOL_VERSION,
            release: env!("CARGO_PKG_VERSION").to_owned(),
            commit: common_base::version::commit().to_owned(),
            node: introduction.member.id,
            zone: introduction.member.zone,
            incarnation: introduction.member.incarnation,
            cluster,
            version: self.cluster.state().map_or(0, |state| state.version),
            schemas: WireSchema::offered(),
            seen: introduction.discovered,
        }
    }

    fn store_stats(&self) -> Option<StoreStats> {
        self.replicas.store_stats()
    }

    fn is_addr_verified(&self) -> bool {
        self.cluster.is_addr_verified()
    }

    fn states(&self) -> watch::Receiver<Option<Arc<ClusterState>>> {
        self.cluster.states()
    }

    fn record_client_version(&self, version: u64) {
        self.cluster.record_client_version(version);
    }
}

#[cfg(test)]
mod tests;
