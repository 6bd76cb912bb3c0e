//! The parts of split slots, and the times at which their traces can cross. A trace can cross only within the maximum
//! trace duration of another part's spans, so the search does not grow with the number of days in a query.

use super::reads::NodeReads;
use crate::query::cluster::extent_reader::{ExtentReader, FanoutContext};
use crate::query::cluster::response_buffer::ResultReservation;
use crate::query::cluster::search::merge_chunks;
use common_cluster::{Extent, NodeId, SlotSet};
use common_model::ids::TenantId;
use common_model::time::TimeRange;
use common_plan::contract::QueryError;
use common_plan::query::graph::CHILD_SEARCH_MARGIN;
use common_plan::query::parts::{PartInventory, PartQuery, TimeRanges};
use common_plan::query::{QueryPlan, QueryResult, QueryShape, SpanFilter};
use futures::future::try_join_all;
use std::sync::Arc;
use std::time::Duration;

/// For the service graph, a part lists all its traces of a day with at most this many spans. The other parts then need
/// not search that day, which matters if a few late spans arrive for many old days.
const MAX_SPARSE_DAY_SPANS: u64 = 1 << 14;

/// Some split slots, with the epochs that one read has of them.
pub(super) struct SplitPart {
    /// The index of that read.
    pub read: usize,
    pub slots: SlotSet,
    pub extent: Extent,
    node: Option<NodeId>,
    tenant: TenantId,
    inventory: PartInventory,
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
    /// Runs a query on this part, with failover.
    pub(super) async fn query(
        &self,
        fanout: &FanoutContext,
        range: TimeRange,
        filter: SpanFilter,
        query: PartQuery,
    ) -> Result<(QueryResult, Vec<ResultReservation>), QueryError> {
        let plan = Arc::new(QueryPlan {
            tenant: self.tenant,
            range,
            filter,
            shape: QueryShape::Part(query),
        });
        let (inner, chunks) = fanout.subquery();
        let read = ExtentReader::run_from(inner, plan.clone(), self.node, self.extent.clone());
        let (read, merged) = tokio::join!(read, merge_chunks(&plan, chunks));
        let merged = merged?;
        read?;
        Ok(merged)
    }

    async fn with_inventory(mut self, fanout: &FanoutContext, range: TimeRange) -> Result<Self, QueryError> {
        let (result, _memory) = self.query(fanout, range, SpanFilter::All, PartQuery::Inventory).await?;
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

    /// Like [`Self::starts`], without sparse days. A margin includes the spans that arrive during the query.
    fn dense_starts(&self) -> TimeRanges {
        let dense = self
            .inventory
            .days
            .values()
            .filter(|day| day.spans > MAX_SPARSE_DAY_SPANS);
        let starts: TimeRanges = dense.map(|day| day.starts).collect();
        starts.widened(Duration::ZERO, CHILD_SEARCH_MARGIN)
    }
}

/// All parts of the split slots of some reads.
pub(super) struct SplitParts {
    pub parts: Vec<SplitPart>,
    /// The lowest limit of any part, or [`Duration::MAX`].
    pub max_trace_duration: Duration,
    range: TimeRange,
}

impl SplitParts {
    /// Reads the inventory of each part around `range`.
    pub(super) async fn load(
        fanout: &FanoutContext,
        reads: &NodeReads,
        tenant: TenantId,
        range: TimeRange,
    ) -> Result<Self, QueryError> {
        let split_slots = reads.split_slots();
        let current_epoch = fanout.state()?.epoch;
        let mut loading = Vec::new();
        for (index, read) in reads.as_slice().iter().enumerate() {
            // A node may have the history of some slots and the new spans of others. One inventory for both would
            // overlap with the other parts on every day.
            let own_slots = read.extent.slot_set().intersection(&split_slots);
            let current = read.extent.slots_at(current_epoch).intersection(&own_slots);
            for slots in [own_slots.without(&current), current] {
                if slots.is_empty() {
                    continue;
                }
                let part = SplitPart {
                    read: index,
                    extent: read.extent.within(&slots),
                    slots,
                    node: read.node,
                    tenant,
                    inventory: PartInventory::default(),
                };
                loading.push(part.with_inventory(fanout, range));
            }
        }
        let parts = try_join_all(loading).await?;
        let limits = parts.iter().filter_map(|part| part.inventory.max_trace_duration);
        let max_trace_duration = limits.min().unwrap_or(Duration::MAX);
        Ok(Self {
            parts,
            max_trace_duration,
            range,
        })
    }

    /// Returns a scope for each part. Together they include every crossing trace with a span that matches `filter` in
    /// the time range.
    pub(super) fn candidate_scopes(&self, filter: &SpanFilter) -> Vec<ListingScope> {
        let scope = |part: &SplitPart| {
            let near_others = self.with_trace_margin(&self.times_of_others(part, SplitPart::starts));
            ListingScope {
                matching: near_others.intersection(&self.range.into()),
                filter: filter.clone(),
                rootless: TimeRanges::default(),
            }
        };
        self.parts.iter().map(scope).collect()
    }

    /// Returns a scope for each part. Together they include every trace in which a call of the time range crosses.
    ///
    /// Rollups make the service graph too cheap to list all its traces. But if a call crosses, one part has spans whose
    /// ancestors are in another part, and these start earlier, apart from clock skew.
    pub(super) fn call_scopes(&self) -> Vec<ListingScope> {
        let range = TimeRanges::from(self.range);
        // A part does not list a trace whose root is in the same block. If it lacks a span in between, the part that
        // has this span must list the trace.
        let longest_block = self.parts.iter().map(|part| part.inventory.longest_block).max();
        let lookback = longest_block.unwrap_or_default().saturating_add(CHILD_SEARCH_MARGIN);
        let near_range = range.widened(lookback, CHILD_SEARCH_MARGIN);
        let scope = |part: &SplitPart| {
            let dense = part.dense_starts();
            let near_others = self.with_trace_margin(&self.times_of_others(part, SplitPart::starts));
            let dense_in_others = self.times_of_others(part, SplitPart::dense_starts);
            let after_others = dense_in_others.widened(CHILD_SEARCH_MARGIN, self.max_trace_duration);
            ListingScope {
                matching: near_others
                    .intersection(&self.with_trace_margin(&range))
                    .intersection(&dense.complement()),
                filter: SpanFilter::All,
                rootless: after_others.intersection(&near_range).intersection(&dense),
            }
        };
        self.parts.iter().map(scope).collect()
    }

    /// Returns the times at which traces with a span at `starts` can have other spans.
    pub(super) fn with_trace_margin(&self, starts: &TimeRanges) -> TimeRanges {
        starts.widened(self.max_trace_duration, self.max_trace_duration)
    }

    fn times_of_others(&self, part: &SplitPart, times: fn(&SplitPart) -> TimeRanges) -> TimeRanges {
        let mut ranges = Vec::new();
        for other in self.parts.iter().filter(|other| part.shares_slots_with(other)) {
            ranges.extend(times(other).iter());
        }
        ranges.into_iter().collect()
    }
}
