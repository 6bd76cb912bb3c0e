//! Anomaly detection and trace analysis: which operations got worse and since when, how sets of spans differ, where
//! time is spent, and what is unusual in a trace. Results are plain data for the web UI and other consumers. This
//! crate does not depend on HTTP or on any query language.
//!
//! | Analysis | Modules |
//! |---|---|
//! | Anomalies and their onset | `anomalies` |
//! | The incidents that deserve a notification, per `environment` | `incidents` |
//! | New versions and new errors | `versions`, `errors` |
//! | Whether a new version is worse than the previous one | `verdict` |
//! | How the traces of selected spans differ from others | `trace_comparison`, `trace_sample` |
//! | Where the time of those traces is spent | `time_breakdown` |
//! | Slow spans and how they differ from others; calls around a service | `span_comparison`, `neighborhood` |
//! | The events that distinguish selected spans | `event_comparison` |
//! | Limiting the analysis when there are thousands of fields | `frequent_fields` |
//! | The last span, missing parents and clock offset of each service | `senders` |
//! | The suspect of a failure or a delay, and the cause that several share | `blame` |
//! | Whether refusals are harm or additional traffic | `displacement` |
//! | Analysis of a single trace | [`trace`] |
//!
//! To find anomalies, `operation_sketches`, `operation_scan`, `callees`, `queue_waits`, `call_counts` and `subgroups`
//! read the `time_series` of each operation, within a `span_sample` where rollups cannot answer, and `detector` looks
//! for a `change_point` in it. `call_graph` finds what only whole traces show, `silence` finds spans that are missing,
//! and `minor_slowdowns` are discarded. `root_cause` separates root causes from impacted callers, and adds `details`,
//! both from `example_traces`. `grouping` merges all of these into incidents and ranks them by `impact`, `correlations`
//! finds attribute values that explain them, `incident_values` measures them exactly, and `summary` words them.
//!
//! All analyses query storage through a `reader` and its `executor`. `concurrent_reads` and `prefetch` save round
//! trips.
//!
//! *Evidence* is a log-likelihood ratio, as described in `change_point`. The *weight* of a span is the number of spans
//! that it represents after sampling and downsampling.

mod anomalies;
mod blame;
mod call_counts;
mod call_graph;
mod callees;
mod candidates;
mod change_point;
mod concurrent_reads;
mod correlations;
mod details;
mod detector;
mod displacement;
mod environment;
mod errors;
mod event_comparison;
mod example_traces;
mod executor;
mod failures;
mod finding;
mod first_seen;
mod frequent_fields;
mod grouping;
mod impact;
mod incident_values;
mod incidents;
mod minor_slowdowns;
mod neighborhood;
mod operation;
mod operation_scan;
mod operation_sketches;
mod prefetch;
mod queue_waits;
mod reader;
mod root_cause;
mod senders;
mod silence;
mod span_comparison;
mod span_sample;
mod statistics;
mod subgroups;
mod summary;
#[cfg(any(test, feature = "testing"))]
#[allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "only tests use it"
)]
pub mod testing;
#[cfg(test)]
mod tests;
mod text;
mod time_breakdown;
mod time_series;
mod time_steps;
pub mod trace;
mod trace_comparison;
mod trace_sample;
mod verdict;
mod versions;
mod weights;
mod window_sample;

pub use anomalies::{AnomalyReport, DetectionDepth, detect_anomalies};
pub use change_point::Proportion;
pub use errors::{ErrorGroup, ErrorSummary, ErrorSummaryQuery, summarize_errors};
pub use event_comparison::{compare_event_names, is_compared_event_field};
pub use executor::PlanExecutor;
pub use finding::{AnomalyFinding, AnomalySymptom, CallCountIncrease, CorrelatedValues, FieldValuePair, MissingCall};
pub use incidents::{EvaluationCoverage, INCIDENT_HISTORY, Incident, IncidentTracker, PagingPolicy, Severity};
pub use neighborhood::service_graph_neighborhood;
pub use operation::SpanOperation;
pub use reader::{AnalysisReader, ExampleSpan};
pub use senders::{ClockOffset, LastSpan, SenderHealth, SenderSample, inspect_senders};
pub use span_comparison::{
    OperationDurations, OverrepresentedValue, SelectionPreset, SpanDifferences, count_spans_per_filter, find_example,
    newest_start, operation_durations, span_differences,
};
pub use time_breakdown::{OperationTime, PerTraceAverages, TimeBreakdown, TimeBreakdownQuery, break_down_time};
pub use trace_comparison::{TraceDifferences, TraceValueDifference, trace_differences};
pub use verdict::{
    ComparedVersion, MeasureComparison, RequestMeasure, Verdict, VersionQuery, VersionReport, compare_versions,
};
pub use versions::{NewVersion, new_versions};
pub use window_sample::{SampleSize, WindowSample};
