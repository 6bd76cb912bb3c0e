//! The parts of split slots, and the times at which they have spans.

use super::reads::NodeReads;
use crate::query::cluster::extent_reader::FanoutContext;
use crate::query::cluster::response_buffer::ResultReservation;
use common_cluster::{Extent, NodeId, Slot, SlotSet};
use common_model::ids::{Epoch, TenantId};
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryError;
use common_plan::query::parts::{PartInventory, PartQuery, TimeRanges};
use common_plan::query::traces::{SearchRange, TraceHorizon};
use common_plan::query::{QueryPlan, QueryResult, QueryShape, SpanFilter};
use futures::future::try_join_all;
use std::collections::BTreeMap;
use std::time::Duration;

/// Some split slots, with the epochs that one read has of them.
pub(super) struct SplitPart {
    /// The index of that read.
    pub read: usize,
    pub slots: SlotSet,
    pub extent: Extent,
    node: Option<NodeId>,
    tenant: TenantId,
    pub inventory: PartInventory,
}

/// Says which traces a part lists, so that they are looked up in the other parts.
pub(super) struct ListingScope {
    /// The traces with a span that starts at these times and matches `filter`.
    pub matching: TimeRanges,
    pub filter: SpanFilter,
    /// The traces without a root that have a span at these times.
    pub rootless: TimeRanges,
}

impl SplitPart {
    /// Creates a part without an inventory. Its queries go to `node` first.
    pub(super) fn new(read: usize, node: Option<NodeId>, tenant: TenantId, extent: Extent) -> Self {
        Self {
            read,
            slots: extent.slot_set(),
            extent,
            node,
            tenant,
            inventory: PartInventory::default(),
        }
    }

    /// Runs a query on this part, with failover.
    pub(super) async fn query(
        &self,
        fanout: &FanoutContext,
        range: TimeRange,
        filter: SpanFilter,
        query: PartQuery,
    ) -> Result<(QueryResult, Vec<ResultReservation>), QueryError> {
        let plan = QueryPlan {
            tenant: self.tenant,
            range,
            filter,
            shape: QueryShape::Part(query),
        };
        fanout.collect(plan, self.node, self.extent.clone()).await
    }

    pub(super) async fn with_inventory(mut self, fanout: &FanoutContext, range: TimeRange) -> Result<Self, QueryError> {
        let query = PartQuery::Inventory { all_days: true };
        let (result, _memory) = self.query(fanout, range, SpanFilter::All, query).await?;
        let QueryResult::Inventory(inventory) = result else {
            return Err(QueryError::Storage("a storage node returned no inventory".into()));
        };
        self.inventory = inventory;
        Ok(self)
    }

    /// True if `other` has other epochs of one of this part's slots.
    pub(super) fn shares_slots_with(&self, other: &Self) -> bool {
        self.read != other.read && !self.slots.intersection(&other.slots).is_empty()
    }

    /// Returns the times at which the part had spans when the search began.
    pub(super) fn starts(&self) -> TimeRanges {
        self.inventory.days.values().map(|day| day.starts).collect()
    }

    pub(super) fn last_epoch(&self) -> Option<Epoch> {
        self.extent.ranges.iter().map(|range| range.epochs.1).max()
    }
}

/// All parts of the split slots of some reads.
pub(super) struct SplitParts {
    pub parts: Vec<SplitPart>,
    /// The lowest limit of any part, or [`Duration::MAX`].
    pub max_trace_duration: Duration,
    pub range: TimeRange,
    pub horizon: TraceHorizon,
}

impl SplitParts {
    /// Reads the inventory of each part.
    pub(super) async fn load(
        fanout: &FanoutContext,
        reads: &NodeReads,
        plan: &QueryPlan,
        range: TimeRange,
    ) -> Result<Self, QueryError> {
        let is_graph = matches!(plan.shape, QueryShape::ServiceGraph(_));
        let split_slots = reads.split_slots();
        let current_epoch = fanout.state()?.epoch;
        let mut loading = Vec::new();
        for (index, read) in reads.as_slice().iter().enumerate() {
            // A node may have the history of some slots and the new spans of others. One inventory for both would
            // overlap with the other parts on every day.
            let own_slots = read.extent.slot_set().intersection(&split_slots);
            let groups = if is_graph {
                group_by_epochs(&read.extent, &own_slots)
            } else {
                let current = read.extent.slots_at(current_epoch).intersection(&own_slots);
                vec![own_slots.without(&current), current]
            };
            for slots in groups {
                if slots.is_empty() {
                    continue;
                }
                let part = SplitPart::new(index, read.node, plan.tenant, read.extent.within(&slots));
                loading.push(part.with_inventory(fanout, range));
            }
        }
        Ok(Self::new(try_join_all(loading).await?, plan, range))
    }

    /// The parts must have their inventories.
    pub(super) fn new(parts: Vec<SplitPart>, plan: &QueryPlan, range: TimeRange) -> Self {
        let limits = parts.iter().filter_map(|part| part.inventory.max_trace_duration);
        let max_trace_duration = limits.min().unwrap_or(Duration::MAX);
        Self {
            parts,
            max_trace_duration,
            range,
            horizon: TraceHorizon::new(plan.range, max_trace_duration),
        }
    }

    /// Returns a scope for each part. Together they include every crossing trace with a span that matches `filter` in
    /// `range`.
    pub(super) fn candidate_scopes(&self, filter: &SpanFilter, range: SearchRange) -> Vec<ListingScope> {
        let starts = TimeRanges::from(range.starts(u64::MAX));
        let scope = |part: &SplitPart| {
            let others = self.times_of_others(part, SplitPart::starts);
            // Beyond the horizon, only traces without a root and spans that started earlier need the other parts.
            let rootless = if others.overlaps(self.since_horizon()) {
                TimeRanges::default()
            } else {
                range.times.into()
            };
            let needed = if others.is_empty() { &others } else { &starts };
            ListingScope {
                matching: needed.without(&rootless),
                filter: filter.clone().and(range.to_filter()),
                rootless: needed.intersection(&rootless),
            }
        };
        self.parts.iter().map(scope).collect()
    }

    fn since_horizon(&self) -> TimeRange {
        TimeRange::new(self.horizon.time, UnixNanos::MAX)
    }

    /// Returns the times at which traces with a span at `starts` can have other spans.
    pub(super) fn with_trace_margin(&self, starts: &TimeRanges) -> TimeRanges {
        starts.widened(self.max_trace_duration, self.max_trace_duration)
    }

    /// Returns the union of `times` over the other parts of the slots of `part`.
    pub(super) fn times_of_others(&self, part: &SplitPart, times: impl Fn(&SplitPart) -> TimeRanges) -> TimeRanges {
        let mut ranges = Vec::new();
        for other in self.parts.iter().filter(|other| part.shares_slots_with(other)) {
            ranges.extend(times(other).iter());
        }
        ranges.into_iter().collect()
    }
}

/// Groups `slots` by their first and last epoch in `extent`. An inventory covers all slots of its epochs, so parts that
/// share an epoch would appear to overlap for its whole duration.
fn group_by_epochs(extent: &Extent, slots: &SlotSet) -> Vec<SlotSet> {
    let mut groups: BTreeMap<_, Vec<Slot>> = BTreeMap::new();
    for slot in slots.iter() {
        let ranges = extent.ranges.iter().filter(|range| range.slots.contains(slot));
        let epochs = ranges
            .map(|range| range.epochs)
            .reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)));
        groups.entry(epochs).or_default().push(slot);
    }
    groups.into_values().map(SlotSet::from_iter).collect()
}
