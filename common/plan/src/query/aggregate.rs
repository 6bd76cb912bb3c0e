//! Aggregation queries. They group spans and compute, for each group, the states of aggregate functions. States can be
//! merged across blocks and nodes.

use super::eval::{ColumnValue, first_value};
use super::groups::{AggregateGroups, GroupKeyValue};
use super::rows::check_single_valued;
use super::scalar::{BucketSize, BucketSpec, sampling_threshold};
use super::states::{Count, Extreme, MinOrMax, PickStrategy, PickedSpan, Quantile, State, StateList, Sum, Uniq};
use super::{Column, EventField, SpanField, SpanFilter};
use crate::contract::QueryError;
use crate::wire::ReservedVariant;
use common_model::span::Span;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;

/// Groups matching spans and computes states for each group.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct AggregateQuery {
    /// The group-by keys. If empty, all spans form one group, which exists even if no span matches.
    pub by: Vec<GroupKey>,
    pub functions: Vec<AggregateFunction>,
}

impl AggregateQuery {
    /// Returns the result for an input without spans.
    pub fn empty_groups(&self) -> AggregateGroups {
        let initial_states = self.new_states();
        let mut groups = AggregateGroups::new(self.by.len(), &initial_states);
        if self.by.is_empty() {
            groups.get_or_insert(&[], &initial_states);
        }
        groups
    }

    /// True if the query groups by trace id. Each span then counts once, regardless of its
    /// [weight](common_model::span::weight): downsampling keeps complete traces, so per-trace numbers are exact.
    pub fn groups_by_trace(&self) -> bool {
        let is_trace = |key: &GroupKey| key.column == Column::Field(SpanField::TraceId) && key.bucket.is_none();
        self.by.iter().any(is_trace)
    }

    /// Replaces the sets of distinct trace ids with their sizes, as
    /// [`PlanHints::has_exclusive_traces`](crate::contract::PlanHints::has_exclusive_traces) allows.
    pub fn discard_trace_ids(&self, groups: &mut AggregateGroups) {
        // A trace can be in several groups, and the caller may merge groups whose keys look the same.
        if !self.by.is_empty() {
            return;
        }
        for (index, function) in self.functions.iter().enumerate() {
            if function.columns.contains(&Column::Field(SpanField::TraceId))
                && let Some(StateList::Uniq(states)) = groups.states_mut(index)
            {
                states.iter_mut().for_each(Uniq::discard_values);
            }
        }
    }

    /// Returns the initial states of a group.
    pub fn new_states(&self) -> Vec<State> {
        self.functions.iter().map(|f| f.kind.new_state()).collect()
    }

    /// Fails if the query uses a multi-valued column.
    pub(super) fn check(&self) -> Result<(), QueryError> {
        let keys = self.by.iter().map(|key| &key.column);
        let inputs = self.functions.iter().flat_map(|f| &f.columns);
        keys.chain(inputs).try_for_each(check_single_valued)
    }
}

/// One component of a group key: the value of a column, optionally bucketed.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct GroupKey {
    pub column: Column,
    /// Applied to the string form of a value. For timestamp columns, it is applied to the timestamp itself.
    pub bucket: Option<BucketSpec>,
}

impl From<Column> for GroupKey {
    fn from(column: Column) -> Self {
        Self { column, bucket: None }
    }
}

impl GroupKey {
    /// Appends the key component for one value of the column ([`GroupKeyValue::write`]).
    pub fn write(&self, value: GroupKeyValue<'_>, out: &mut Vec<u8>) {
        let Some(bucket) = &self.bucket else {
            return value.write(out);
        };
        match bucket.size {
            BucketSize::Doubling => return power_of_two_bucket(value).write(out),
            BucketSize::Sampling => return sampling_bucket(value).write(out),
            _ => {}
        }
        if let (GroupKeyValue::Int(time), true) = (value, self.is_time()) {
            return GroupKeyValue::Int(bucket.truncate_time(time)).write(out);
        }
        let text = value.text();
        match (bucket.apply(&text), value) {
            (Cow::Borrowed(_), value) => value.write(out),
            (Cow::Owned(text), GroupKeyValue::Int(_)) => match text.parse() {
                Ok(int) => GroupKeyValue::Int(int).write(out),
                Err(_) => GroupKeyValue::Text(&text).write(out),
            },
            (Cow::Owned(text), _) => GroupKeyValue::Text(&text).write(out),
        }
    }

    /// Appends the key component for a span.
    pub fn write_for_span(&self, span: &Span, out: &mut Vec<u8>) {
        match first_value(&self.column, span) {
            None => self.write(GroupKeyValue::Missing, out),
            Some(ColumnValue::Text(text)) => self.write(GroupKeyValue::from_text(&self.column, &text), out),
            Some(value) => self.write(
                GroupKeyValue::from_value(&self.column, &value.to_value(), &mut String::new()),
                out,
            ),
        }
    }

    /// True if the column holds timestamps, in nanoseconds since the Unix epoch.
    pub fn is_time(&self) -> bool {
        matches!(
            self.column,
            Column::Field(SpanField::Start | SpanField::End)
                | Column::Event {
                    field: EventField::Time,
                    ..
                }
        )
    }
}

/// Rounds a positive number up to a power of two, which is the upper bound of its bucket.
fn power_of_two_bucket(value: GroupKeyValue<'_>) -> GroupKeyValue<'_> {
    match value {
        GroupKeyValue::Int(number) if number > 0 => {
            let end = number.cast_unsigned().next_power_of_two();
            GroupKeyValue::Int(i64::try_from(end).unwrap_or(i64::MAX))
        }
        GroupKeyValue::Double(number) if number > 0.0 && number.is_finite() => {
            GroupKeyValue::Double(number.log2().ceil().exp2())
        }
        other => other,
    }
}

/// Maps a trace state to its sampling threshold.
fn sampling_bucket(value: GroupKeyValue<'_>) -> GroupKeyValue<'static> {
    let threshold = match value {
        GroupKeyValue::Text(text) => sampling_threshold(text).filter(|threshold| *threshold > 0),
        _ => None,
    };
    threshold.map_or(GroupKeyValue::Missing, |threshold| {
        GroupKeyValue::Int(threshold.cast_signed())
    })
}

/// An aggregate function over the spans of a group.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct AggregateFunction {
    pub kind: FunctionKind,
    /// The input columns. Their meaning depends on `kind`.
    pub columns: Vec<Column>,
    /// If set, only matching spans are aggregated.
    pub condition: Option<SpanFilter>,
}

impl AggregateFunction {
    /// Counts the spans that match `condition`, or all spans if there is none.
    pub fn count(condition: Option<SpanFilter>) -> Self {
        Self {
            kind: FunctionKind::Count,
            columns: Vec::new(),
            condition,
        }
    }

    /// Extends this function, if possible, so that its state also computes `other`. Returns true if it does so now.
    pub fn try_share_state(&mut self, other: &Self) -> bool {
        if let (FunctionKind::Quantile { at }, FunctionKind::Quantile { at: more }) = (&mut self.kind, &other.kind)
            && (&self.columns, &self.condition) == (&other.columns, &other.condition)
        {
            at.extend(more);
            return true;
        }
        self == other
    }
}

/// The aggregate functions that storage nodes compute. Each variant's comment ends with the type of its [`State`].
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum FunctionKind {
    /// Number of spans. If columns are given, only spans with a value in at least one of them count. `Count`
    Count,
    /// Number of spans without a value in any of the columns. `Count`
    CountEmpty,
    /// Number of distinct tuples of the columns' string values, ignoring tuples without any value. Capped at `limit`
    /// unless that is 0. `Uniq`
    CountUniq { limit: u64 },
    /// Sum of the numbers in the columns, in any representation. `Sum`
    Sum,
    /// The smallest string or number. A missing value counts as the empty string. `Extreme`
    Min,
    /// The largest string or number. A missing value counts as the empty string. `Extreme`
    Max,
    /// Distribution of all values of the columns, including missing ones. `at` lists the requested quantiles.
    /// `Quantile`
    Quantile { at: Vec<f64> },
    /// Keeps the numbers of the later variants.
    Reserved(ReservedVariant),
    /// Total length of all strings in bytes. `Count`
    SumLen,
    /// One complete span: an arbitrary one, or the one with the minimum or maximum value in the column. `PickedSpan`
    PickSpan(PickStrategy),
}

impl FunctionKind {
    /// Returns the initial state of this function.
    pub fn new_state(&self) -> State {
        match self {
            Self::Count | Self::CountEmpty | Self::SumLen => Count::default().into(),
            Self::CountUniq { limit } => Uniq::new(*limit).into(),
            Self::Sum => Sum::default().into(),
            Self::PickSpan(pick) => PickedSpan::new(*pick).into(),
            Self::Min => Extreme::new(MinOrMax::Least).into(),
            Self::Max => Extreme::new(MinOrMax::Greatest).into(),
            Self::Quantile { .. } => Quantile::default().into(),
            Self::Reserved(reserved) => match *reserved {},
        }
    }
}
