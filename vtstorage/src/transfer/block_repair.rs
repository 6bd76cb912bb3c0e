//! Repairs corrupt data in this node's store. For the partitions and epochs of the corrupt blocks, it fetches all spans
//! that another replica has and this node lacks.
//!
//! Two conditions make the result complete and free of duplicates. The epochs are sealed before the repair starts, if
//! necessary by starting a new epoch. And neither this node nor the source is stale, so no hint can deliver a span of
//! these epochs later. Until the repair is done, this node reports that it lacks spans of the partition, and queries
//! read other replicas.

use super::anti_entropy::AntiEntropySync;
use super::context::{POLL_INTERVAL, REPAIR_BACKOFF, TransferContext};
use super::error::TransferError;
use super::pull::ReplicaPull;
use crate::job::BackgroundJob;
use common_base::backoff::Backoff;
use common_cluster::{ClusterState, MemberState, NodeId, PullScope, ReadPlan, SpanPullRequest, plan_repair};
use common_model::date::Date;
use common_model::ids::Epoch;
use common_plan::contract::WriteError;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use vtstorage_engine::store::{CorruptPart, Engine};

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
    engine: Arc<Engine>,
    /// Partitions that were emptied in order to be fetched in full.
    emptied: BTreeSet<Date>,
    /// By day: the corrupt parts whose epoch is unknown, and the last epoch that they can belong to.
    unknown_epochs: BTreeMap<Date, (BTreeSet<CorruptPart>, Epoch)>,
    /// By day: the parts that remain corrupt after everything that other replicas have was fetched.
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
        for (day, parts) in group_by_day(self.engine.corrupt_parts()) {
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
    pub(super) fn new(
        context: Arc<TransferContext>,
        engine: Arc<Engine>,
        unrepairable: UnrepairablePartitions,
    ) -> Self {
        Self {
            context,
            engine,
            emptied: BTreeSet::new(),
            unknown_epochs: BTreeMap::new(),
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
        if !self.context.may_repair(&state) {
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
        let unknown: BTreeSet<CorruptPart> = parts.iter().filter(|part| part.epoch.is_none()).cloned().collect();
        let epochs = affected_epochs(&parts, self.last_possible_epoch(day, &unknown, state.epoch));
        let plans: Vec<ReadPlan> = epochs.iter().map(|range| self.plan(&state, *range)).collect();
        let is_fully_available = plans.iter().all(|plan| plan.missing.is_empty());
        if !is_fully_available {
            // Unreachable replicas are tried again. Meanwhile, this node must not count as finished with the repair.
            self.failed_sources
                .retain(|_, failure| *failure == SourceFailure::Corrupt);
            let recovered_state = without_stale_markers(&state);
            let will_be_available = epochs
                .iter()
                .all(|range| self.plan(&recovered_state, *range).missing.is_empty());
            if will_be_available {
                return Ok(BlockRepairOutcome::Waiting);
            }
            if !self.can_repair_partly(day, &parts, &plans) {
                return Ok(BlockRepairOutcome::NoReplica);
            }
        }
        let last_epoch = epochs.iter().map(|(_, last)| *last).max().unwrap_or_default();
        if !self.context.request_seal(&state, last_epoch).await? {
            return Ok(BlockRepairOutcome::Waiting);
        }
        // A corrupt part without a block is the partition's index.
        if parts.iter().any(|part| part.block.is_none()) && !self.emptied.contains(&day) {
            // Check the sources first: most of the partition is still readable, and may be the only remaining replica.
            self.check_sources(day, &plans, state.version).await?;
            self.empty_partition(day, unknown).await?;
            return Ok(BlockRepairOutcome::Waiting);
        }
        let is_repaired = |part: &CorruptPart| is_fully_repairable(part, &epochs, &plans);
        let (repaired, remaining): (Vec<CorruptPart>, Vec<CorruptPart>) = parts.into_iter().partition(is_repaired);
        let spans = self.fetch_all(day, plans, &state).await?;
        self.context.replicas.sync().await?;
        self.engine.mark_repaired(repaired).await?;
        if !is_fully_available {
            self.partly_repaired.insert(day, remaining);
            return Ok(BlockRepairOutcome::NoReplica);
        }
        self.partly_repaired.remove(&day);
        self.emptied.remove(&day);
        self.unknown_epochs.remove(&day);
        self.failed_sources.clear();
        Ok(BlockRepairOutcome::Repaired { spans })
    }

    /// Returns the last epoch that the `unknown` parts can belong to: the current one when they were first seen. The
    /// current epoch is never sealed, so using it at each step would start a new epoch each time and fetch nothing.
    fn last_possible_epoch(&mut self, day: Date, unknown: &BTreeSet<CorruptPart>, current: Epoch) -> Epoch {
        match self.unknown_epochs.get(&day) {
            Some((seen, epoch)) if seen == unknown => *epoch,
            _ => {
                self.unknown_epochs.insert(day, (unknown.clone(), current));
                current
            }
        }
    }

    /// Empties a partition whose index is corrupt, including its readable data. `unknown` are the corrupt parts whose
    /// epoch is unknown.
    async fn empty_partition(&mut self, day: Date, unknown: BTreeSet<CorruptPart>) -> Result<(), TransferError> {
        tracing::warn!(%day, "the index of a partition is damaged: fetching the whole partition again");
        self.emptied.insert(day);
        self.engine.drop_partition_for_repair(day).await?;
        // Spans written under the current epoch are gone too.
        let epoch = self.context.cluster.newest_state().await?.epoch;
        self.unknown_epochs.insert(day, (unknown, epoch));
        Ok(())
    }

    /// True if other nodes have part of the corrupt data, and it has not been fetched yet. Used when no node has all of
    /// it, so that an operator who discards the rest loses only that.
    fn can_repair_partly(&self, day: Date, parts: &[CorruptPart], plans: &[ReadPlan]) -> bool {
        let is_fetched = self
            .partly_repaired
            .get(&day)
            .is_some_and(|remaining| remaining == parts);
        // The readable data of a partition with a corrupt index may be the only replica, so it is not discarded.
        let is_index_intact = parts.iter().all(|part| part.block.is_some());
        !is_fetched && is_index_intact && plans.iter().any(|plan| !plan.nodes.is_empty())
    }

    /// Fails unless each source replica can read all the data of the partition that it is to supply.
    async fn check_sources(&mut self, day: Date, plans: &[ReadPlan], version: u64) -> Result<(), TransferError> {
        for (from, extent) in plans.iter().flat_map(|plan| &plan.nodes) {
            let request = SpanPullRequest {
                extent: extent.clone(),
                scope: PullScope::Day(day),
                version,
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

    /// Chooses the replicas from which to fetch an inclusive range of epochs.
    fn plan(&self, state: &ClusterState, epochs: (Epoch, Epoch)) -> ReadPlan {
        let is_declared_lost = |node| {
            state
                .member(node)
                .is_some_and(|member| member.state == MemberState::Down)
        };
        plan_repair(state, self.context.cluster.id(), epochs, |node| {
            !self.failed_sources.contains_key(&node) && !is_declared_lost(node)
        })
    }

    /// Fetches a partition from the planned replicas. Returns the number of spans that were missing.
    async fn fetch_all(&mut self, day: Date, plans: Vec<ReadPlan>, state: &ClusterState) -> Result<u64, TransferError> {
        let sync = AntiEntropySync::new(self.context.clone(), self.engine.clone());
        let mut spans = 0;
        for (from, extent) in plans.into_iter().flat_map(|plan| plan.nodes) {
            let fetched = sync.fetch_day(from, day, &extent, state).await;
            spans += fetched.inspect_err(|error| self.record_source_failure(from, error))?;
        }
        Ok(spans)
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
