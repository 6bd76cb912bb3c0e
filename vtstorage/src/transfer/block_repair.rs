//! Repairs corrupt data in this node's store. For the start times and history entries of the corrupt blocks, it fetches
//! all spans that another replica has and this node lacks.
//!
//! Two conditions make the result complete and free of duplicates. The epochs are sealed before the repair starts, if
//! necessary by starting a new epoch. And neither this node nor the source is stale, so no hint can deliver a span of
//! these epochs later. Until the repair is done, this node reports that it lacks spans of the partition, and queries
//! read other replicas.
//!
//! What no replica can supply may still be on a former owner, so all other members are asked for it. Their copies may
//! be incomplete, so the data counts as missing until an operator accepts the loss of the rest.

use super::anti_entropy::ReplicaSync;
use super::context::{POLL_INTERVAL, REPAIR_BACKOFF, TransferContext};
use super::error::TransferError;
use super::pull::ReplicaPull;
use crate::job::BackgroundJob;
use common_base::backoff::Backoff;
use common_cluster::{
    ClusterState, Extent, FeatureLevel, MemberState, NodeId, PullScope, ReadPlan, SpanPullRequest, plan_repair,
};
use common_model::date::Date;
use common_model::ids::Epoch;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::WriteError;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use vtstorage_engine::store::CorruptPart;

/// Interval between log messages about corruption that cannot be repaired.
const UNREPAIRABLE_LOG_INTERVAL: Duration = Duration::from_secs(3_600);

/// The partitions with corrupt data that no other node can supply, as of the last check. Waiting for their repair is
/// pointless.
#[derive(Clone, Debug, Default)]
pub struct UnrepairablePartitions(Arc<Mutex<BTreeSet<Date>>>);

impl UnrepairablePartitions {
    pub fn contains(&self, day: Date) -> bool {
        self.0.lock().contains(&day)
    }

    fn record(&self, day: Date, outcome: &Result<BlockRepairOutcome, TransferError>) {
        let mut days = self.0.lock();
        match outcome {
            Ok(BlockRepairOutcome::NoReplica) => days.insert(day),
            Ok(BlockRepairOutcome::Repaired { .. } | BlockRepairOutcome::Waiting) => days.remove(&day),
            // The attempt will be retried, so the partition's status does not change.
            Err(_) => false,
        };
    }
}

/// Background task that repairs corrupt blocks and indexes from other replicas.
pub(super) struct BlockRepair {
    context: Arc<TransferContext>,
    /// Partitions that were emptied in order to be fetched in full.
    emptied: BTreeSet<Date>,
    /// By day: the corrupt parts, and the last epoch under which another replica can have their spans.
    last_epochs: BTreeMap<Date, (Vec<CorruptPart>, Epoch)>,
    /// By day: the parts that remain corrupt after everything that other nodes have was fetched.
    partly_repaired: BTreeMap<Date, Vec<CorruptPart>>,
    unrepairable: UnrepairablePartitions,
    /// Replicas that could not supply the requested data.
    failed_sources: BTreeMap<NodeId, SourceFailure>,
    last_warned_at: Option<Instant>,
}

#[derive(PartialEq, Eq)]
enum SourceFailure {
    /// The replica's own data is corrupt.
    Corrupt,
    /// The replica is down or rejected the pull for now.
    Unavailable,
}

/// Result of one repair step for a partition.
enum BlockRepairOutcome {
    Repaired {
        spans: u64,
    },
    /// Too early: the epochs are not sealed yet, or this node or the other replicas are down or out of sync.
    Waiting,
    /// No other node has the data, or will have it again.
    NoReplica,
}

impl BackgroundJob for BlockRepair {
    const NAME: &'static str = "block_repair";
    const INTERVAL: Duration = POLL_INTERVAL;
    const BACKOFF: Backoff = REPAIR_BACKOFF;
    type Error = TransferError;

    /// A partition that fails does not block the others.
    async fn step(&mut self) -> Result<(), TransferError> {
        let mut result = Ok(());
        let damaged = group_by_day(self.context.replicas.corrupt_parts());
        // What was found out about damage that has ended does not apply to later damage.
        self.unrepairable.0.lock().retain(|day| damaged.contains_key(day));
        self.emptied.retain(|day| damaged.contains_key(day));
        self.last_epochs.retain(|day, _| damaged.contains_key(day));
        self.partly_repaired.retain(|day, _| damaged.contains_key(day));
        if damaged.is_empty() {
            self.failed_sources.clear();
        }
        for (day, parts) in damaged {
            let outcome = self.repair_partition(day, parts).await;
            self.unrepairable.record(day, &outcome);
            match outcome {
                Ok(BlockRepairOutcome::Waiting) => {}
                Ok(BlockRepairOutcome::Repaired { spans }) => {
                    tracing::info!(%day, spans, "repaired the damaged data of a partition");
                }
                Ok(BlockRepairOutcome::NoReplica) => self.warn_unrepairable(day),
                Err(error) => {
                    self.context.metrics.repair_failures.increment(1);
                    tracing::warn!(%day, why = %error, "cannot repair the damaged data of a partition yet");
                    result = Err(error);
                }
            }
        }
        result
    }

    /// The step has logged each failure with its partition.
    fn log_failure(&self, _: &TransferError) {}
}

impl BlockRepair {
    pub(super) fn new(context: Arc<TransferContext>, unrepairable: UnrepairablePartitions) -> Self {
        Self {
            context,
            emptied: BTreeSet::new(),
            last_epochs: BTreeMap::new(),
            partly_repaired: BTreeMap::new(),
            unrepairable,
            failed_sources: BTreeMap::new(),
            last_warned_at: None,
        }
    }

    fn warn_unrepairable(&mut self, day: Date) {
        // A replica that failed once may succeed later.
        self.failed_sources.clear();
        if self
            .last_warned_at
            .is_none_or(|warned_at| warned_at.elapsed() >= UNREPAIRABLE_LOG_INTERVAL)
        {
            self.last_warned_at = Some(Instant::now());
            tracing::warn!(%day, "cannot repair damaged data: no other node has a readable replica");
        }
    }

    async fn repair_partition(
        &mut self,
        day: Date,
        parts: Vec<CorruptPart>,
    ) -> Result<BlockRepairOutcome, TransferError> {
        let state = self.context.cluster.newest_state().await?;
        if !self.context.may_repair(&state) || state.transfers.paused {
            return Ok(BlockRepairOutcome::Waiting);
        }
        if let Some(downsampling) = state
            .downsampling
            .current_attempt
            .as_ref()
            .filter(|downsampling| downsampling.day == day)
        {
            self.context.abort_downsampling(downsampling).await?;
            return Ok(BlockRepairOutcome::Waiting);
        }
        let last_epoch = self.last_epoch(day, &parts).await?;
        let epochs = affected_epochs(&parts, last_epoch);
        let plans: Vec<ReadPlan> = epochs
            .iter()
            .map(|range| self.plan(&state, *range, last_epoch))
            .collect();
        let mut sources: Vec<(NodeId, Extent)> = plans.iter().flat_map(|plan| plan.nodes.clone()).collect();
        let is_fully_available = plans.iter().all(|plan| plan.missing.is_empty());
        if !is_fully_available {
            // Unreachable replicas are tried again. Meanwhile, this node must not count as finished with the repair.
            self.failed_sources
                .retain(|_, failure| *failure == SourceFailure::Corrupt);
            let recovered_state = without_stale_markers(&state);
            let will_be_available = epochs
                .iter()
                .all(|range| self.plan(&recovered_state, *range, last_epoch).missing.is_empty());
            if will_be_available {
                return Ok(BlockRepairOutcome::Waiting);
            }
            sources.extend(self.possible_former_owners(&state, &plans));
            if sources.is_empty() || self.partly_repaired.get(&day) == Some(&parts) {
                return Ok(BlockRepairOutcome::NoReplica);
            }
        }
        if !self.context.request_seal(&state, last_epoch).await? {
            return Ok(BlockRepairOutcome::Waiting);
        }
        // A corrupt part without a block is the partition's index. The partition's readable data is discarded only
        // if replicas have all of it.
        if is_fully_available && parts.iter().any(|part| part.block.is_none()) && !self.emptied.contains(&day) {
            // Check the sources first: most of the partition is still readable, and may be the only remaining replica.
            self.check_sources(day, &plans, state.version).await?;
            // It frees as much as it needs again, but a node above its limit could not refill it.
            self.context.require_repair_space(1).await?;
            self.empty_partition(day).await?;
            return Ok(BlockRepairOutcome::Waiting);
        }
        let generation = self.context.replicas.loss_generation();
        let spans = self.fetch_all(&parts, &sources, &state).await?;
        if self.context.replicas.loss_generation() != generation {
            // A block may have been readable for a while, so that its spans were not fetched.
            return Ok(BlockRepairOutcome::Waiting);
        }
        let is_repaired = |part: &CorruptPart| is_fully_repairable(part, &epochs, &plans);
        let (repaired, remaining): (Vec<CorruptPart>, Vec<CorruptPart>) = parts.into_iter().partition(is_repaired);
        self.context.replicas.sync().await?;
        self.context.request_verification().await?;
        self.context.replicas.mark_repaired(repaired).await?;
        if !is_fully_available {
            self.partly_repaired.insert(day, remaining);
            return Ok(BlockRepairOutcome::NoReplica);
        }
        self.partly_repaired.remove(&day);
        self.emptied.remove(&day);
        self.last_epochs.remove(&day);
        self.failed_sources.clear();
        Ok(BlockRepairOutcome::Repaired { spans })
    }

    /// Returns the epoch that was current when the parts were first seen. The current epoch is never sealed, so using it
    /// at each step would start a new epoch each time and fetch nothing.
    async fn last_epoch(&mut self, day: Date, parts: &[CorruptPart]) -> Result<Epoch, TransferError> {
        if let Some((seen, epoch)) = self.last_epochs.get(&day)
            && parts.iter().all(|part| seen.contains(part))
        {
            return Ok(*epoch);
        }
        let epoch = self.context.begin_repair().await?;
        self.last_epochs.insert(day, (parts.to_vec(), epoch));
        Ok(epoch)
    }

    /// Empties a partition whose index is corrupt, including its readable data.
    async fn empty_partition(&mut self, day: Date) -> Result<(), TransferError> {
        self.context.replicas.drop_partition_for_repair(day).await?;
        tracing::warn!(%day, "the index of a partition is damaged: fetching the whole partition again");
        self.emptied.insert(day);
        // Spans written under the current epoch are dropped too.
        self.last_epochs.remove(&day);
        Ok(())
    }

    /// Returns each other member with the extents that no replica can supply. The placement does not record former
    /// owners. Nodes of release 0.7.0 send only spans of which they are replicas.
    fn possible_former_owners(&self, state: &ClusterState, plans: &[ReadPlan]) -> Vec<(NodeId, Extent)> {
        if state.level < FeatureLevel::DURABILITY {
            return Vec::new();
        }
        let members = state.members.keys().copied();
        let others = members.filter(|node| *node != self.context.cluster.id() && self.is_usable(state, *node));
        let incomplete = plans.iter().filter(|plan| !plan.missing.is_empty());
        others
            .flat_map(|node| incomplete.clone().map(move |plan| (node, plan.missing.clone())))
            .collect()
    }

    /// Fails unless each source replica can read all the data of the partition that it is to supply.
    async fn check_sources(&mut self, day: Date, plans: &[ReadPlan], version: u64) -> Result<(), TransferError> {
        for (from, extent) in plans.iter().flat_map(|plan| &plan.nodes) {
            let request = SpanPullRequest {
                extent: extent.clone(),
                scope: PullScope::Day(day),
                version,
                accepts_partial: false,
            };
            let probed = ReplicaPull::probe(&self.context, *from, request).await;
            probed.inspect_err(|error| self.record_source_failure(*from, error))?;
        }
        Ok(())
    }

    /// Records a failed source, so that another replica is tried next if there is one.
    fn record_source_failure(&mut self, from: NodeId, error: &TransferError) {
        if let TransferError::Source(error) = error {
            let failure = match error {
                WriteError::Storage(_) => SourceFailure::Corrupt,
                _ => SourceFailure::Unavailable,
            };
            self.failed_sources.insert(from, failure);
        }
    }

    /// Chooses the replicas from which to fetch the history entries of an inclusive range of epochs.
    fn plan(&self, state: &ClusterState, epochs: (Epoch, Epoch), last_epoch: Epoch) -> ReadPlan {
        plan_repair(state, self.context.cluster.id(), epochs, last_epoch, |node| {
            self.is_usable(state, node)
        })
    }

    /// True unless the node has failed as a source, or was declared lost.
    fn is_usable(&self, state: &ClusterState, node: NodeId) -> bool {
        let is_declared_lost = state
            .member(node)
            .is_some_and(|member| member.state == MemberState::Down);
        !self.failed_sources.contains_key(&node) && !is_declared_lost
    }

    /// Fetches the start times of the parts from the sources. Returns the number of spans that were missing.
    async fn fetch_all(
        &mut self,
        parts: &[CorruptPart],
        sources: &[(NodeId, Extent)],
        state: &ClusterState,
    ) -> Result<u64, TransferError> {
        let context = &*self.context.clone();
        let ranges = TimeRange::disjoint_union(parts.iter().map(start_times).collect());
        let mut spans = 0;
        for &(source, ref extent) in sources {
            let sync = ReplicaSync { context, state, source };
            for starts in &ranges {
                let fetched = sync.fetch_missing(extent, *starts).await;
                spans += fetched.inspect_err(|error| self.record_source_failure(source, error))?;
            }
        }
        Ok(spans)
    }
}

/// Returns the range to fetch for a corrupt part.
fn start_times(part: &CorruptPart) -> TimeRange {
    match part.starts {
        Some((first, last)) => TimeRange::new(UnixNanos(first), UnixNanos(last)),
        None => part.day.time_range(),
    }
}

/// Returns the state as it will be once all stale replicas have caught up.
fn without_stale_markers(state: &ClusterState) -> ClusterState {
    let mut state = state.clone();
    state.members.values_mut().for_each(|member| member.stale_marker = None);
    state
}

/// Groups the corrupt parts by day. Omits WAL losses, which belong to no partition and are repaired separately.
fn group_by_day(corrupt_parts: Vec<CorruptPart>) -> BTreeMap<Date, Vec<CorruptPart>> {
    let mut days: BTreeMap<Date, Vec<CorruptPart>> = BTreeMap::new();
    for part in corrupt_parts.into_iter().filter(|part| part.received_between.is_none()) {
        days.entry(part.day).or_default().push(part);
    }
    days
}

/// Returns the epoch ranges of the corrupt parts, or all epochs up to `last` if the epoch of any part is unknown.
fn affected_epochs(parts: &[CorruptPart], last: Epoch) -> Vec<(Epoch, Epoch)> {
    let known: Option<BTreeSet<u32>> = parts.iter().map(|part| part.epoch).collect();
    match known {
        Some(epochs) => epochs.into_iter().map(|epoch| (Epoch(epoch), Epoch(epoch))).collect(),
        None => vec![(Epoch(0), last)],
    }
}

/// True if other replicas have all the data of a corrupt part, according to the read plans for `epochs`.
fn is_fully_repairable(part: &CorruptPart, epochs: &[(Epoch, Epoch)], plans: &[ReadPlan]) -> bool {
    let may_belong_to =
        |(first, last): (Epoch, Epoch)| part.epoch.is_none_or(|epoch| (first.0..=last.0).contains(&epoch));
    let mut planned = epochs.iter().zip(plans);
    planned.all(|(epochs, plan)| plan.missing.is_empty() || !may_belong_to(*epochs))
}

#[cfg(test)]
mod tests;
