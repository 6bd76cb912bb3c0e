//! Questions about what spans cost: their bytes on the disks, and the CPU time of the queries that ask for them. Unlike other plans,
//! each store answers these of all that it holds: every copy of a span takes its bytes.

use super::rows::check_column;
use super::states::{Count, State, StateList, StateMut};
use super::{Column, Groups, KeyValue};
use crate::contract::QueryError;
use crate::ids::{TenantId, TraceId};
use crate::time::UnixNanos;
use serde::{Deserialize, Serialize};

/// What is asked. The answer is groups, each with a [`Used`].
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum UsageQuery {
    /// Of the spans that match the plan
    Spans(SpanUsage),
    /// All that is on the disks, whatever the plan's tenant, time range and filter: see [`DiskKey`]. Whoever asks has to keep from each
    /// user what is of others
    Disk,
    /// What a day would take that has just the spans of these traces in the blocks of the plan's time range, whatever the plan's
    /// tenant and filter. There is one group, without a key. Nothing is stored
    Rewritten(Vec<(TenantId, TraceId)>),
}

/// How spans are grouped. A key has the level and the name of a part if `by_part`, then the values of `by`, and then a time.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct SpanUsage {
    /// Whether bytes are told apart by what they hold: an attribute, or a part without a level, such as the ids. Such groups count
    /// nothing but bytes
    pub by_part: bool,
    pub by: Vec<Column>,
    /// Ascending. The time of a group is the last of these that is not after the start of its spans; 0 where there is none
    pub bounds: Vec<UnixNanos>,
}

impl SpanUsage {
    /// Values in a key that name a part.
    pub fn part_keys(&self) -> usize {
        2 * usize::from(self.by_part)
    }

    /// How many bounds are not after `time`.
    pub fn passed(&self, time: u64) -> usize {
        self.bounds.partition_point(|bound| bound.0 <= time)
    }

    /// The last value of the key of what has passed so many bounds.
    pub fn time_key(&self, passed: usize) -> KeyValue<'static> {
        let bound = passed.checked_sub(1).and_then(|last| self.bounds.get(last));
        KeyValue::Int(bound.map_or(0, |bound| bound.0.cast_signed()))
    }
}

impl UsageQuery {
    /// The groups of a store that holds nothing.
    pub fn empty_groups(&self) -> Groups {
        let width = match self {
            Self::Spans(query) => query.part_keys() + query.by.len() + 1,
            Self::Disk => DiskKey::WIDTH,
            Self::Rewritten(_) => 0,
        };
        Groups::new(width, &fresh())
    }

    pub(super) fn check(&self) -> Result<(), QueryError> {
        match self {
            Self::Spans(query) if !query.bounds.is_sorted() => Err(QueryError::Invalid(
                "the time boundaries of a usage query are not in ascending order".into(),
            )),
            Self::Spans(query) => query.by.iter().try_for_each(check_column),
            Self::Disk | Self::Rewritten(_) => Ok(()),
        }
    }
}

/// What a group has used.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Used {
    pub spans: u64,
    /// Those of them that are only in the log so far: they have no bytes yet
    pub spans_in_log: u64,
    pub bytes: u64,
    /// Of queries, in nanoseconds
    pub cpu: u64,
}

fn fresh() -> [State; 4] {
    std::array::from_fn(|_| Count::default().into())
}

impl Used {
    /// The places of its numbers among the states of a group.
    pub const SPANS: usize = 0;
    const SPANS_IN_LOG: usize = 1;
    pub const BYTES: usize = 2;
    pub const CPU: usize = 3;

    /// That of a group.
    pub fn of(groups: &Groups, group: usize) -> Self {
        let count = |place| match groups.states(place) {
            Some(StateList::Count(counts)) => counts.get(group).map_or(0, |count| count.get()),
            _ => 0,
        };
        Self {
            spans: count(Self::SPANS),
            spans_in_log: count(Self::SPANS_IN_LOG),
            bytes: count(Self::BYTES),
            cpu: count(Self::CPU),
        }
    }

    /// Adds it to the group with a key.
    pub fn add_to(self, groups: &mut Groups, key: &[u8]) {
        let group = groups.place(key, &fresh());
        for (place, number) in [self.spans, self.spans_in_log, self.bytes, self.cpu]
            .into_iter()
            .enumerate()
        {
            if let Some(StateMut::Count(count)) = groups.states_mut(place).and_then(|states| states.get_mut(group)) {
                count.add(number);
            }
        }
    }

    pub fn add(&mut self, more: Self) {
        self.spans = self.spans.saturating_add(more.spans);
        self.spans_in_log = self.spans_in_log.saturating_add(more.spans_in_log);
        self.bytes = self.bytes.saturating_add(more.bytes);
        self.cpu = self.cpu.saturating_add(more.cpu);
    }

    /// Has groups of all stores count each span once, of which there are so many copies. Its bytes count for each.
    pub fn count_spans_once(groups: &mut Groups, copies: u64) {
        for place in [Self::SPANS, Self::SPANS_IN_LOG] {
            let Some(StateList::Count(counts)) = groups.states_mut(place) else {
                continue;
            };
            for count in counts {
                let all = std::mem::take(count).get();
                count.add(all.div_ceil(copies.max(1)));
            }
        }
    }
}

/// What bytes of a data directory are there for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum DiskPart {
    /// The columns of spans that queries see
    Spans,
    /// What finds these
    Index,
    /// Days that no query sees any more
    Bin,
    /// Spans that are in no block yet, what RocksDB has not put into its tables, and the ids of requests
    Log,
    /// Blocks that others have replaced, until their files are rewritten, and what files take beside their blocks
    Replaced,
    /// Writes that are kept for nodes that are away
    Hints,
    /// Files that only snapshots still have
    Snapshots,
    /// Space that is kept for a full disk
    Reserve,
    Consensus,
    Other,
}

impl DiskPart {
    const ALL: [Self; 10] = [
        Self::Spans,
        Self::Index,
        Self::Bin,
        Self::Log,
        Self::Replaced,
        Self::Hints,
        Self::Snapshots,
        Self::Reserve,
        Self::Consensus,
        Self::Other,
    ];

    /// The word for it, between nodes and for people.
    pub fn name(self) -> &'static str {
        match self {
            Self::Spans => "spans",
            Self::Index => "index",
            Self::Bin => "bin",
            Self::Log => "log",
            Self::Replaced => "replaced",
            Self::Hints => "hints",
            Self::Snapshots => "snapshots",
            Self::Reserve => "reserve",
            Self::Consensus => "consensus",
            Self::Other => "other",
        }
    }
}

/// The key of a group of [`UsageQuery::Disk`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct DiskKey {
    pub part: DiskPart,
    /// Whose spans or index, and of which day since 1970-01-01, UTC; `None` for all other parts
    pub owner: Option<(TenantId, u32)>,
}

impl DiskKey {
    const WIDTH: usize = 3;

    pub fn to_bytes(self) -> Vec<u8> {
        let (tenant, day) = match self.owner {
            Some((tenant, day)) => (KeyValue::Int(tenant.0.cast_signed()), KeyValue::Int(day.into())),
            None => (KeyValue::Nothing, KeyValue::Nothing),
        };
        let values = [KeyValue::Text(self.part.name()), tenant, day];
        values.map(KeyValue::to_bytes).concat()
    }

    /// That of a group. Parts that only a later release knows are [`DiskPart::Other`].
    pub fn of(groups: &Groups, group: usize) -> Self {
        let mut values = groups.key(group);
        let name = values.next();
        let mut parts = DiskPart::ALL.into_iter();
        let part = parts.find(|part| name == Some(KeyValue::Text(part.name())));
        let owner = match (values.next(), values.next()) {
            (Some(KeyValue::Int(tenant)), Some(KeyValue::Int(day))) => u32::try_from(day)
                .ok()
                .map(|day| (TenantId(tenant.cast_unsigned()), day)),
            _ => None,
        };
        Self {
            part: part.unwrap_or(DiskPart::Other),
            owner,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_count_for_bytes_and_not_for_spans() {
        let key = DiskKey {
            part: DiskPart::Spans,
            owner: Some((TenantId(u64::MAX), 20_000)),
        };
        let used = Used {
            spans: 7,
            spans_in_log: 3,
            bytes: 100,
            cpu: 5,
        };
        let mut groups = UsageQuery::Disk.empty_groups();
        (0..2).for_each(|_| used.add_to(&mut groups, &key.to_bytes()));
        Used::count_spans_once(&mut groups, 2);
        let (bytes, cpu) = (200, 10);
        assert_eq!(Used::of(&groups, 0), Used { bytes, cpu, ..used });
        assert_eq!((groups.len(), DiskKey::of(&groups, 0)), (1, key));
    }

    #[test]
    fn what_starts_at_a_bound_belongs_to_it() {
        let query = SpanUsage {
            bounds: vec![UnixNanos(10), UnixNanos(20)],
            ..SpanUsage::default()
        };
        let times = [9, 10, 19, 20].map(|start| query.time_key(query.passed(start)));
        assert_eq!(times, [0, 10, 10, 20].map(KeyValue::Int));
    }
}
