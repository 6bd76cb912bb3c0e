//! Usage queries: the disk space of spans, and the CPU time of the queries that read them. Unlike other plans, each
//! store runs these on all its data, because every replica of a span uses disk space.

use super::rows::check_single_valued;
use super::states::{Count, State, StateList, StateMut};
use super::{AggregateGroups, Column, GroupKeyValue};
use crate::contract::QueryError;
use common_model::date::Date;
use common_model::ids::{TenantId, TraceId};
use common_model::time::UnixNanos;
use serde::{Deserialize, Serialize};

/// The kind of usage to report. The result is groups, each with its [`UsageTotals`].
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum UsageQuery {
    /// Usage of the spans that match the plan.
    Spans(SpanUsageQuery),
    /// All disk usage, regardless of the plan's tenant, time range and filter: see [`DiskUsageKey`]. The caller must
    /// hide other tenants' usage from each user.
    Disk,
    /// The size that a partition would have with only the spans of these traces, taken from the blocks in the plan's
    /// time range. Ignores the plan's tenant and filter. The result is one group without a key. Nothing is written.
    Rewritten(Vec<(TenantId, TraceId)>),
}

/// Specifies how span usage is grouped. A key consists of the level and name of a span part if `by_part` is set, then
/// the values of `by`, and then a time.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct SpanUsageQuery {
    /// If true, bytes are broken down by span part: an attribute, or a part without a level, such as the ids. These
    /// groups count only bytes.
    pub by_part: bool,
    pub by: Vec<Column>,
    /// Time boundaries in ascending order. A group's time is the last boundary at or before the start of its spans, or
    /// 0 if there is none.
    pub bounds: Vec<UnixNanos>,
}

impl SpanUsageQuery {
    /// Returns the number of key values that identify a span part.
    pub fn part_key_width(&self) -> usize {
        2 * usize::from(self.by_part)
    }

    /// Returns the index of the time interval that contains `time`: the number of boundaries at or before it.
    pub fn interval_index(&self, time: u64) -> usize {
        self.bounds.partition_point(|bound| bound.0 <= time)
    }

    /// Returns the last key value for the time interval with this index.
    pub fn time_key(&self, interval: usize) -> GroupKeyValue<'static> {
        let bound = interval.checked_sub(1).and_then(|last| self.bounds.get(last));
        GroupKeyValue::Int(bound.map_or(0, |bound| bound.0.cast_signed()))
    }
}

impl UsageQuery {
    /// Returns the result that an empty store would give.
    pub fn empty_groups(&self) -> AggregateGroups {
        let width = match self {
            Self::Spans(query) => query.part_key_width() + query.by.len() + 1,
            Self::Disk => DiskUsageKey::WIDTH,
            Self::Rewritten(_) => 0,
        };
        AggregateGroups::new(width, &initial_states())
    }

    pub(super) fn check(&self) -> Result<(), QueryError> {
        match self {
            Self::Spans(query) if !query.bounds.is_sorted() => Err(QueryError::Invalid(
                "the time boundaries of a usage query are not in ascending order".into(),
            )),
            Self::Spans(query) => query.by.iter().try_for_each(check_single_valued),
            Self::Disk | Self::Rewritten(_) => Ok(()),
        }
    }
}

/// The resource usage of a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct UsageTotals {
    pub spans: u64,
    /// Number of those spans that are only in the WAL so far, and therefore have no bytes yet.
    pub spans_in_wal: u64,
    pub bytes: u64,
    /// CPU time of queries, in nanoseconds.
    pub cpu: u64,
}

fn initial_states() -> [State; 4] {
    std::array::from_fn(|_| Count::default().into())
}

/// Rounds up a size for a reader who must not learn about other tenants. Tenants share blocks, in which equal values are
/// stored once, so an exact size would confirm a guess of another tenant's value.
pub fn coarse_size(bytes: u64) -> u64 {
    const STEP_BYTES: u64 = 4 << 10;
    bytes.div_ceil(STEP_BYTES).saturating_mul(STEP_BYTES)
}

impl UsageTotals {
    /// The indexes of the counters among the states of a group.
    pub const SPANS: usize = 0;
    const SPANS_IN_WAL: usize = 1;
    pub const BYTES: usize = 2;
    pub const CPU: usize = 3;

    /// Reads the usage of a group.
    pub fn from_group(groups: &AggregateGroups, group: usize) -> Self {
        let count = |state_index| match groups.states(state_index) {
            Some(StateList::Count(counts)) => counts.get(group).map_or(0, |count| count.get()),
            _ => 0,
        };
        Self {
            spans: count(Self::SPANS),
            spans_in_wal: count(Self::SPANS_IN_WAL),
            bytes: count(Self::BYTES),
            cpu: count(Self::CPU),
        }
    }

    /// Adds this usage to the group with the given key.
    pub fn add_to(self, groups: &mut AggregateGroups, key: &[u8]) {
        let group = groups.get_or_insert(key, &initial_states());
        for (state_index, number) in [self.spans, self.spans_in_wal, self.bytes, self.cpu]
            .into_iter()
            .enumerate()
        {
            if let Some(StateMut::Count(count)) =
                groups.states_mut(state_index).and_then(|states| states.get_mut(group))
            {
                count.add(number);
            }
        }
    }

    pub fn add(&mut self, other: Self) {
        self.spans = self.spans.saturating_add(other.spans);
        self.spans_in_wal = self.spans_in_wal.saturating_add(other.spans_in_wal);
        self.bytes = self.bytes.saturating_add(other.bytes);
        self.cpu = self.cpu.saturating_add(other.cpu);
    }

    /// Applies [`coarse_size`] to each group.
    pub fn coarsen_sizes(groups: &mut AggregateGroups) {
        if let Some(StateList::Count(counts)) = groups.states_mut(Self::BYTES) {
            for count in counts {
                let exact = std::mem::take(count).get();
                count.add(coarse_size(exact));
            }
        }
    }

    /// Corrects groups merged from all stores so that each span counts once, given the number of replicas. Bytes still
    /// count for every replica.
    pub fn count_spans_once(groups: &mut AggregateGroups, replicas: u64) {
        for state_index in [Self::SPANS, Self::SPANS_IN_WAL] {
            let Some(StateList::Count(counts)) = groups.states_mut(state_index) else {
                continue;
            };
            for count in counts {
                let total = std::mem::take(count).get();
                count.add(total.div_ceil(replicas.max(1)));
            }
        }
    }
}

/// The purpose of the bytes in a data directory.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum DiskCategory {
    /// Column data of spans that are visible to queries.
    Spans,
    /// The index of those spans.
    Index,
    /// Partitions in the trash, which are no longer visible to queries.
    Trash,
    /// Spans that are not in a block yet, data that RocksDB has not flushed to its tables, and request ids.
    Wal,
    /// Replaced blocks whose files have not been rewritten yet, and file overhead.
    Replaced,
    /// Writes kept for nodes that are down.
    Hints,
    /// Files that are referenced only by snapshots.
    Snapshots,
    /// Space reserved for recovering from a full disk.
    Reserve,
    Consensus,
    Other,
    /// A tenant's spans in a partition that is only in object storage. They use no disk space, so the totals are zero.
    /// A group without an owner means that the store does not know the tenants of all such partitions.
    Cold,
}

impl DiskCategory {
    const ALL: [Self; 11] = [
        Self::Spans,
        Self::Index,
        Self::Trash,
        Self::Wal,
        Self::Replaced,
        Self::Hints,
        Self::Snapshots,
        Self::Reserve,
        Self::Consensus,
        Self::Other,
        Self::Cold,
    ];

    /// Returns the name that is used between nodes and shown to users.
    pub fn name(self) -> &'static str {
        match self {
            Self::Spans => "spans",
            Self::Index => "index",
            Self::Trash => "bin",
            Self::Wal => "log",
            Self::Replaced => "replaced",
            Self::Hints => "hints",
            Self::Snapshots => "snapshots",
            Self::Reserve => "reserve",
            Self::Consensus => "consensus",
            Self::Other => "other",
            Self::Cold => "cold",
        }
    }
}

/// The key of a group of [`UsageQuery::Disk`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct DiskUsageKey {
    pub part: DiskCategory,
    /// The tenant and day for spans, the index and cold partitions. `None` for all other categories.
    pub owner: Option<(TenantId, Date)>,
}

impl DiskUsageKey {
    const WIDTH: usize = 3;

    pub fn to_bytes(self) -> Vec<u8> {
        let (tenant, day) = match self.owner {
            Some((tenant, day)) => (
                GroupKeyValue::Int(tenant.0.cast_signed()),
                GroupKeyValue::Int(day.0.into()),
            ),
            None => (GroupKeyValue::Missing, GroupKeyValue::Missing),
        };
        let values = [GroupKeyValue::Text(self.part.name()), tenant, day];
        values.map(GroupKeyValue::to_bytes).concat()
    }

    /// Decodes the key of a group. Categories that only a later release knows become [`DiskCategory::Other`].
    pub fn from_group(groups: &AggregateGroups, group: usize) -> Self {
        let mut values = groups.key(group);
        let name = values.next();
        let mut parts = DiskCategory::ALL.into_iter();
        let part = parts.find(|part| name == Some(GroupKeyValue::Text(part.name())));
        let owner = match (values.next(), values.next()) {
            (Some(GroupKeyValue::Int(tenant)), Some(GroupKeyValue::Int(day))) => u32::try_from(day)
                .ok()
                .map(|day| (TenantId(tenant.cast_unsigned()), Date(day))),
            _ => None,
        };
        Self {
            part: part.unwrap_or(DiskCategory::Other),
            owner,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_count_toward_bytes_but_not_spans() {
        let key = DiskUsageKey {
            part: DiskCategory::Spans,
            owner: Some((TenantId(u64::MAX), Date(20_000))),
        };
        let used = UsageTotals {
            spans: 7,
            spans_in_wal: 3,
            bytes: 100,
            cpu: 5,
        };
        let mut groups = UsageQuery::Disk.empty_groups();
        (0..2).for_each(|_| used.add_to(&mut groups, &key.to_bytes()));
        UsageTotals::count_spans_once(&mut groups, 2);
        let bytes = 200;
        let cpu = 10;
        assert_eq!(UsageTotals::from_group(&groups, 0), UsageTotals { bytes, cpu, ..used });
        assert_eq!((groups.len(), DiskUsageKey::from_group(&groups, 0)), (1, key));
    }

    #[test]
    fn interval_start_is_inclusive() {
        let query = SpanUsageQuery {
            bounds: vec![UnixNanos(10), UnixNanos(20)],
            ..SpanUsageQuery::default()
        };
        let times = [9, 10, 19, 20].map(|start| query.time_key(query.interval_index(start)));
        assert_eq!(times, [0, 10, 10, 20].map(GroupKeyValue::Int));
    }
}
