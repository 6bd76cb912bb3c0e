//! What is told of something that stands out.

use super::{Example, Operation, Share};
use common::query::{Column, Filter, Predicate, SpanField};
use common::span::weight::STANDS_FOR;
use common::time::UnixNanos;
use common::value::AttrValue;

/// What has become worse.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Symptom {
    /// Numbers are shares, from 0 to 1
    Failing,
    /// Numbers are durations in nanoseconds
    Slower,
    /// Numbers are calls below one parent
    Repeated,
    /// Numbers are nanoseconds that messages wait for the operation
    Waiting,
}

/// An operation that is worse than usual, and not just because of another one.
#[derive(Clone, PartialEq, Debug)]
pub struct Finding {
    pub operation: Operation,
    pub symptom: Symptom,
    /// It shows only among the spans with this value, which all numbers are of
    pub within: Option<Value>,
    pub since: UnixNanos,
    /// `None` while it goes on
    pub until: Option<UnixNanos>,
    /// That of an affected span in the middle
    pub now: f64,
    /// That of a span of the same rank at other times: the 95th percentile if a tenth is affected
    pub usual: f64,
    /// Spans with a higher number are affected
    pub border: u64,
    /// Of the spans since then
    pub affected: Share,
    /// If not, it could be chance, and is told only as it began with something that cannot
    pub is_sure: bool,
    /// The database, queue or address that most affected spans name
    pub peer: Option<String>,
    /// What most of them say of their failure
    pub message: Option<String>,
    /// Calls that are repeated with it
    pub repeats: Option<Repeats>,
    /// What sets the affected spans apart, the most telling first
    pub values: Vec<Telling>,
    /// Callers that are slow or fail because of it
    pub victims: Vec<Operation>,
    pub example: Option<Example>,
}

/// More calls of an operation below one parent than usual.
#[derive(Clone, PartialEq, Debug)]
pub struct Repeats {
    pub operation: Operation,
    pub now: f64,
    pub usual: f64,
}

/// A value of a field.
#[derive(Clone, PartialEq, Debug)]
pub struct Value {
    pub column: Column,
    pub value: AttrValue,
}

/// A few values of a field that nearly all affected spans have.
#[derive(Clone, PartialEq, Debug)]
pub struct Telling {
    pub column: Column,
    pub values: Vec<AttrValue>,
    pub affected: Share,
    /// Of the other spans at that time or, where the values are new, of those just before
    pub others: Share,
}

impl Value {
    pub(super) fn filter(&self) -> Filter {
        Filter::Test(self.column.clone(), Predicate::Is(self.value.clone()))
    }
}

/// Attributes that failing sets: they say how something failed, not why. And the weight, which says whether it was kept for that.
const EFFECTS: [&str; 9] = [
    STANDS_FOR,
    "error",
    "error.type",
    "http.request.resend_count",
    "http.response.status_code",
    "http.status_code",
    "rpc.grpc.status_code",
    "rpc.response.status_code",
    "db.response.status_code",
];

/// Whether a field may tell why: it is neither a part of the operation nor an effect.
pub(super) fn may_be_cause(column: &Column) -> bool {
    match column {
        Column::Attr { key, .. } => *column != Column::service() && !EFFECTS.contains(&&**key),
        Column::Field(field) => *field == SpanField::ScopeVersion,
        Column::Event { .. } | Column::Link { .. } | Column::Computed(_) => false,
    }
}
