//! Queries for aggregates: groups of spans, and for each group the states of statistics functions, which merge across
//! blocks and nodes.

use super::eval::{ColumnValue, first_value};
use super::groups::{Groups, KeyValue};
use super::rows::check_column;
use super::scalar::{Bucket, BucketSize, sampling_threshold};
use super::states::{Count, End, Extreme, Pick, PickedSpan, Quantile, State, Sum, Uniq};
use super::{Column, EventField, Filter, SpanField};
use crate::contract::QueryError;
use crate::span::Span;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;

/// Groups matching spans and computes states for each group.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct AggregateQuery {
    /// No key: one group of all spans, there even if none match.
    pub by: Vec<GroupKey>,
    pub functions: Vec<Function>,
}

impl AggregateQuery {
    /// The groups of no spans.
    pub fn empty_groups(&self) -> Groups {
        let fresh = self.new_states();
        let mut groups = Groups::new(self.by.len(), &fresh);
        if self.by.is_empty() {
            groups.place(&[], &fresh);
        }
        groups
    }

    /// Whether each group is of one trace. Its spans count once then, whatever their [weight](crate::span::weight): a trace that is kept
    /// is whole, and its own numbers are known.
    pub fn is_by_trace(&self) -> bool {
        let is_trace = |key: &GroupKey| key.column == Column::Field(SpanField::TraceId) && key.bucket.is_none();
        self.by.iter().any(is_trace)
    }

    /// The states of a group without spans.
    pub fn new_states(&self) -> Vec<State> {
        self.functions.iter().map(|f| f.kind.new_state()).collect()
    }

    /// An error if a column has several values in a row.
    pub(super) fn check(&self) -> Result<(), QueryError> {
        let keys = self.by.iter().map(|key| &key.column);
        let read = self.functions.iter().flat_map(|f| &f.columns);
        keys.chain(read).try_for_each(check_column)
    }
}

/// One part of a group's key: the value of a column, which may be put into buckets.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct GroupKey {
    pub column: Column,
    /// Applied to the text of a value; calendar buckets of times apply to the time itself
    pub bucket: Option<Bucket>,
}

impl GroupKey {
    /// Appends the part of the key that a value of the column makes ([`KeyValue::write`]).
    pub fn write(&self, value: KeyValue<'_>, out: &mut Vec<u8>) {
        let Some(bucket) = &self.bucket else {
            return value.write(out);
        };
        match bucket.size {
            BucketSize::Doubling => return doubling(value).write(out),
            BucketSize::Sampling => return sampling(value).write(out),
            _ => {}
        }
        if let (KeyValue::Int(time), true) = (value, self.is_time()) {
            return KeyValue::Int(bucket.truncate_time(time)).write(out);
        }
        let text = value.text();
        match (bucket.apply(&text), value) {
            (Cow::Borrowed(_), value) => value.write(out),
            (Cow::Owned(text), KeyValue::Int(_)) => match text.parse() {
                Ok(int) => KeyValue::Int(int).write(out),
                Err(_) => KeyValue::Text(&text).write(out),
            },
            (Cow::Owned(text), _) => KeyValue::Text(&text).write(out),
        }
    }

    /// Appends a span's part of the key.
    pub fn write_of(&self, span: &Span, out: &mut Vec<u8>) {
        match first_value(&self.column, span) {
            None => self.write(KeyValue::Nothing, out),
            Some(ColumnValue::Text(text)) => self.write(KeyValue::of_text(&self.column, &text), out),
            Some(value) => self.write(KeyValue::of(&self.column, &value.to_value(), &mut String::new()), out),
        }
    }

    /// Whether the column holds times, as nanoseconds since the epoch.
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

/// The end of a number's bucket: the next power of two.
fn doubling(value: KeyValue<'_>) -> KeyValue<'_> {
    match value {
        KeyValue::Int(number) if number > 0 => {
            let end = number.cast_unsigned().next_power_of_two();
            KeyValue::Int(i64::try_from(end).unwrap_or(i64::MAX))
        }
        KeyValue::Double(number) if number > 0.0 && number.is_finite() => KeyValue::Double(number.log2().ceil().exp2()),
        other => other,
    }
}

/// The threshold of a trace state.
fn sampling(value: KeyValue<'_>) -> KeyValue<'static> {
    let threshold = match value {
        KeyValue::Text(text) => sampling_threshold(text).filter(|threshold| *threshold > 0),
        _ => None,
    };
    threshold.map_or(KeyValue::Nothing, |threshold| KeyValue::Int(threshold.cast_signed()))
}

/// One statistics function over the spans of a group.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Function {
    pub kind: FunctionKind,
    /// What the function reads; its meaning is the kind's
    pub columns: Vec<Column>,
    /// Only spans that match count
    pub condition: Option<Filter>,
}

impl Function {
    /// Lets one state serve another function too, if it can.
    pub fn serve(&mut self, other: &Self) -> bool {
        if let (FunctionKind::Quantile { at }, FunctionKind::Quantile { at: more }) = (&mut self.kind, &other.kind)
            && (&self.columns, &self.condition) == (&other.columns, &other.condition)
        {
            at.extend(more);
            return true;
        }
        self == other
    }
}

/// The functions that storage nodes compute; each names the kind of its [`State`].
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum FunctionKind {
    /// Spans; with columns, those in which at least one of them has a value. `Count`
    Count,
    /// Spans in which none of the columns has a value. `Count`
    CountEmpty,
    /// Distinct tuples of the columns' texts, those without any value left out; at most `limit` unless 0. `Uniq`
    CountUniq { limit: u64 },
    /// The numbers in the columns, whatever their form. `Sum`
    Sum,
    /// The least text or number; a missing value is the empty text. `Extreme`
    Min,
    /// The greatest text or number; a missing value is the empty text. `Extreme`
    Max,
    /// All values of the columns, missing ones included; the quantiles `at` are asked for. `Quantile`
    Quantile { at: Vec<f64> },
    /// The same, as nodes of earlier releases ask for it: less than all values would do for them. `Quantile`
    QuantileOfPart { at: Vec<f64>, exact: u64 },
    /// Bytes of all texts. `Count`
    SumLen,
    /// A whole span: any, or the one where the column has its least or greatest value. `PickedSpan`
    PickSpan(Pick),
}

impl FunctionKind {
    /// The state of a group without spans.
    pub fn new_state(&self) -> State {
        match self {
            Self::Count | Self::CountEmpty | Self::SumLen => Count::default().into(),
            Self::CountUniq { limit } => Uniq::new(*limit).into(),
            Self::Sum => Sum::default().into(),
            Self::PickSpan(pick) => PickedSpan::new(*pick).into(),
            Self::Min => Extreme::new(End::Least).into(),
            Self::Max => Extreme::new(End::Greatest).into(),
            Self::Quantile { .. } | Self::QuantileOfPart { .. } => Quantile::default().into(),
        }
    }
}
