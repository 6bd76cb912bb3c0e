//! The span counts and losses that a backup records. Each node counts the spans of its snapshot, and the commit adds
//! them up. `comparison` uses them to tell whether one backup can replace another.

use super::error::BackupError;
use super::service::BackupService;
use crate::snapshots::SnapshotView;
use common_cluster::{ClusterState, ErasureId, ErasureStage, Extent, LossRegistry, NodeId, QuotaAction, plan_reads};
use common_model::date::Date;
use common_model::erasure::ErasureTarget;
use common_model::ids::TenantId;
use common_server::api::backups::BackupDay;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use vtstorage_engine::leaf::SpansByTenant;
use vtstorage_engine::store::background;

/// The contents of one node's snapshot. The counts omit the trash, and spans that arrived during the checkpoint.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct NodeContents {
    /// The spans of all replicas on this node.
    pub(super) spans: BTreeMap<Date, u64>,
    /// The days with data that was quarantined, or that a restore had skipped.
    pub(super) damaged_days: BTreeSet<Date>,
    /// The number of quarantined parts on these days.
    pub(super) damaged_parts: usize,
    /// Of the whole cluster.
    pub(super) lost_slots: usize,
    /// Those of the whole cluster, and this node's own.
    pub(super) losses: LossRegistry,
    /// Counts only the spans for which queries would read this node.
    pub(super) share: BackupContents,
}

/// The spans of a deployment, each counted once, and the settings that explain why later backups have fewer.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct BackupContents {
    pub(super) days: BTreeMap<Date, SpansByTenant>,
    /// The span counts of the days that only tiered storage has.
    pub(super) cold_days: BTreeMap<Date, u64>,
    pub(super) retention_seconds: u64,
    pub(super) tenant_retention_days: BTreeMap<TenantId, u32>,
    /// True if a disk limit may delete the oldest days.
    pub(super) has_disk_limit: bool,
    /// A disk limit has evicted the days before this one.
    pub(super) evicted_before: Date,
    /// The tenants whose quota may delete their oldest days.
    pub(super) quotas: BTreeMap<TenantId, EvictingQuota>,
    pub(super) removed_by_downsampling: BTreeMap<Date, u64>,
    pub(super) erasures: BTreeMap<ErasureId, ErasedSpans>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct EvictingQuota {
    pub(super) max_bytes: u64,
    /// The first day that the tenant sees.
    pub(super) first_day: Date,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct ErasedSpans {
    pub(super) days: BTreeSet<Date>,
    pub(super) spans: u64,
    /// If false, the counts may still include these spans.
    pub(super) has_ended: bool,
}

impl BackupContents {
    fn new(state: &ClusterState, days: BTreeMap<Date, SpansByTenant>, has_disk_limit: bool) -> Self {
        let mut contents = Self {
            days,
            retention_seconds: state.settings.retention_seconds,
            has_disk_limit,
            evicted_before: state.evicted_before(),
            ..Self::default()
        };
        let first_day = state.first_day_visible_to_any();
        for (day, partition) in state.tiering.days.range(first_day..) {
            if !state.tiering.is_on_disks(*day) {
                let runs = partition.visible_runs(state.downsampling.days.get(day));
                contents.cold_days.insert(*day, runs.iter().map(|run| run.spans).sum());
                contents.days.remove(day);
            }
        }
        for (tenant, retention) in state.tenants.iter() {
            let policy = retention.policy;
            if let Some(days) = policy.retention_days {
                contents.tenant_retention_days.insert(tenant, days);
            }
            if let Some(max_bytes) = policy.max_bytes
                && policy.at_limit == QuotaAction::DropOldestDay
            {
                let first_day = retention.first_day;
                contents.quotas.insert(tenant, EvictingQuota { max_bytes, first_day });
            }
        }
        for (day, record) in state.downsampling.days.range(first_day..) {
            if record.is_downsampled() {
                let removed = record.spans_before.saturating_sub(record.spans_after);
                contents.removed_by_downsampling.insert(*day, removed);
            }
        }
        for erasure in &state.erasures.0 {
            let removes_spans = !matches!(erasure.request.target, ErasureTarget::Attribute { .. });
            if removes_spans && erasure.request.days.last().is_some_and(|day| *day >= first_day) {
                let erased = ErasedSpans {
                    days: erasure.request.days.clone(),
                    spans: erasure.request.spans,
                    has_ended: erasure.stage != ErasureStage::Erasing,
                };
                contents.erasures.insert(erasure.request.id, erased);
            }
        }
        contents
    }

    /// Adds another node's share. The other fields come from the cluster state, which all snapshots share.
    pub(super) fn merge(mut self, other: Self) -> Self {
        self.has_disk_limit |= other.has_disk_limit;
        for (day, tenants) in other.days {
            for (tenant, spans) in tenants {
                *self.days.entry(day).or_default().entry(tenant).or_default() += spans;
            }
        }
        self
    }

    pub(super) fn spans(&self) -> u64 {
        self.days.values().flat_map(|tenants| tenants.values()).sum()
    }

    /// Returns all days, oldest first.
    pub(super) fn to_days(&self) -> Vec<BackupDay> {
        let local = self.days.iter().map(|(day, tenants)| BackupDay {
            day: day.to_string(),
            spans: tenants.values().sum(),
            tiered_only: false,
        });
        let cold = self.cold_days.iter().map(|(day, spans)| BackupDay {
            day: day.to_string(),
            spans: *spans,
            tiered_only: true,
        });
        let mut days: Vec<BackupDay> = cold.chain(local).collect();
        days.sort_by(|a, b| a.day.cmp(&b.day));
        days
    }
}

impl BackupService {
    pub(super) async fn count_snapshot(&self, snapshot: SnapshotView) -> Result<NodeContents, BackupError> {
        let extent = counted_extent(&snapshot.state, self.metadata.node_id());
        let has_disk_limit = self.engine.has_disk_limit();
        let losses = self.with_own_losses(&snapshot.state);
        let finder = self.engine.block_finder();
        let counter = self.span_counter.clone();
        let counted = background::run(move || {
            let SnapshotView { state, checkpoint } = snapshot;
            let mut damaged_days: BTreeSet<Date> = checkpoint.corrupt_parts.iter().map(|part| part.day).collect();
            let days = counter.lock().count(&checkpoint.view, &extent, |block, error| {
                finder.report_unreadable(block, error);
                damaged_days.insert(block.day);
            });
            let first_day = state.first_day_visible_to_any();
            let corrupt_parts = checkpoint.corrupt_parts.iter();
            Ok(NodeContents {
                spans: checkpoint.view.spans_by_day(),
                damaged_days: damaged_days.split_off(&first_day),
                damaged_parts: corrupt_parts.filter(|part| part.day >= first_day).count(),
                lost_slots: count_lost_slots(&state),
                losses,
                share: BackupContents::new(&state, days, has_disk_limit),
            })
        });
        Ok(counted.await?)
    }

    /// Returns the losses in `state`, and those of this node that its cluster may not have imported yet.
    pub(super) fn with_own_losses(&self, state: &ClusterState) -> LossRegistry {
        let mut losses = state.losses.clone();
        if let Some(local) = self.metadata.pending_import() {
            losses.merge(&local.losses);
        }
        losses
    }
}

/// Returns the slots and epochs that a node counts. All nodes compute the same plan, so each span counts once.
fn counted_extent(state: &ClusterState, node: NodeId) -> Extent {
    let slots = state.settings.slots;
    if state.is_standalone() {
        return Extent::all(slots);
    }
    let in_sync = plan_reads(state, &Extent::all(slots), |id| state.in_sync(id));
    let stale = plan_reads(state, &in_sync.missing, |_| true);
    let extents = [in_sync, stale]
        .into_iter()
        .filter_map(|mut plan| plan.nodes.remove(&node));
    let ranges = extents.flat_map(|extent| extent.ranges).collect();
    Extent { slots, ranges }
}

/// Returns the number of slots with spans of which all replicas are lost.
pub(super) fn count_lost_slots(state: &ClusterState) -> usize {
    let histories = state.placement.slots.iter();
    histories
        .filter(|history| history.iter().any(|entry| entry.replicas.is_empty()))
        .count()
}
