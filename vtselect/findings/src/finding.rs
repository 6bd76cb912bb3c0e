//! The data that is reported for an anomaly.

use super::{ExampleSpan, Proportion, SpanOperation};
use common_model::span::sampling::{SAMPLE_RATE_KEYS, SAMPLER_PARAM_KEY, SAMPLER_TYPE_KEY};
use common_model::span::weight::WEIGHT_KEY;
use common_model::time::UnixNanos;
use common_model::value::AttrValue;
use common_plan::query::{Column, Predicate, SpanField, SpanFilter};

/// The way in which an operation got worse. It determines the unit of a finding's values.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum AnomalySymptom {
    /// Values are error rates, from 0 to 1
    Failing,
    /// Values are durations in nanoseconds
    Slower,
    /// Values are numbers of calls under one parent span
    Repeated,
    /// Values are the nanoseconds that messages wait for the operation
    Waiting,
}

/// An operation that is worse than its baseline, and not merely because of another operation.
#[derive(Clone, PartialEq, Debug)]
pub struct AnomalyFinding {
    pub operation: SpanOperation,
    pub symptom: AnomalySymptom,
    /// If set, the anomaly only shows in spans with this field value, and all numbers refer to those spans
    pub subgroup: Option<FieldValuePair>,
    pub since: UnixNanos,
    /// `None` while the anomaly is ongoing
    pub until: Option<UnixNanos>,
    /// The value of the median affected span
    pub current: f64,
    /// The baseline value at the same percentile: the 95th if a tenth of the spans is affected
    pub baseline: f64,
    /// Spans with a higher value are affected
    pub threshold: u64,
    /// The proportion of affected spans since the onset
    pub affected: Proportion,
    /// If false, the anomaly could be due to chance, and is only reported because it began together with a confirmed
    /// one
    pub is_confirmed: bool,
    /// The database, queue or address that most affected spans refer to
    pub peer: Option<String>,
    /// An error message from the affected spans
    pub message: Option<String>,
    /// Repeated calls that accompany the anomaly
    pub repeated_calls: Option<CallCountIncrease>,
    /// Field values that distinguish the affected spans, most significant first
    pub correlations: Vec<CorrelatedValues>,
    /// Callers that are slow or fail because of this anomaly
    pub impacted_callers: Vec<SpanOperation>,
    pub example: Option<ExampleSpan>,
}

/// An increase over the baseline in the number of calls of an operation under one parent span.
#[derive(Clone, PartialEq, Debug)]
pub struct CallCountIncrease {
    pub operation: SpanOperation,
    pub current: f64,
    pub baseline: f64,
}

/// A field together with one of its values.
#[derive(Clone, PartialEq, Debug)]
pub struct FieldValuePair {
    pub column: Column,
    pub value: AttrValue,
}

/// A few values of one field that nearly all affected spans have.
#[derive(Clone, PartialEq, Debug)]
pub struct CorrelatedValues {
    pub column: Column,
    pub values: Vec<AttrValue>,
    pub affected: Proportion,
    /// Their proportion among the unaffected spans in the same period or, if the values are new, among the spans just
    /// before it
    pub others: Proportion,
}

impl FieldValuePair {
    pub(super) fn filter(&self) -> SpanFilter {
        SpanFilter::Test(self.column.clone(), Predicate::Is(self.value.clone()))
    }
}

/// Attributes that are set as a result of a failure: they describe how something failed, not why. This includes the
/// weight and the sampling rate, which reveal whether the span was kept because it failed.
const EFFECT_ATTRIBUTES: [&str; 13] = [
    WEIGHT_KEY,
    SAMPLE_RATE_KEYS[0],
    SAMPLE_RATE_KEYS[1],
    SAMPLER_PARAM_KEY,
    SAMPLER_TYPE_KEY,
    "error",
    "error.type",
    "http.request.resend_count",
    "http.response.status_code",
    "http.status_code",
    "rpc.grpc.status_code",
    "rpc.response.status_code",
    "db.response.status_code",
];

/// True if a field can explain an anomaly: it neither identifies the operation nor results from the failure.
pub(super) fn may_be_cause(column: &Column) -> bool {
    match column {
        Column::Attr { key, .. } => *column != Column::service() && !EFFECT_ATTRIBUTES.contains(&&**key),
        Column::Field(field) => *field == SpanField::ScopeVersion,
        Column::Event { .. } | Column::Link { .. } | Column::Computed(_) => false,
    }
}
