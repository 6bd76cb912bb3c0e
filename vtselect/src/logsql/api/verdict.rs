//! The `verdict` endpoint, which tells whether a new version of a service is worse than its baseline.

use axum::extract::{Request, State};
use serde::Serialize;
use std::sync::Arc;
use std::time::Duration;
use utoipa::ToSchema;

use super::LogsqlApi;
use super::arguments::{LogsqlArgs, LogsqlFilterParams};
use super::error::{LogsqlApiError, LogsqlResponse};
use super::findings::respond_to_args;
use super::findings_json::timestamp_string;
use vtselect_findings::{ComparedVersion, MeasureComparison, VersionQuery, VersionReport};
use vtselect_runner::http::openapi::{PartialResponseParam, TenantHeaders};

/// Other parameters are rejected, because ignoring a misspelled one could pass a bad deployment.
const KNOWN_PARAMS: [&str; 19] = [
    "service",
    "version",
    "baseline",
    "attribute",
    "warmup",
    "max_wait",
    "query",
    "start",
    "end",
    "time",
    "extra_filters",
    "disable_latency_offset",
    "extra_stream_filters",
    "ignore_pipes",
    "timeout",
    "redact_query",
    "explain",
    "allow_partial_response",
    "members",
];

/// The verdict on a version.
#[derive(Serialize, ToSchema)]
pub(super) struct VerdictResponse {
    /// `worse`, `not_worse` or `too_little_data`.
    verdict: &'static str,
    /// Sentences for people, most important first.
    reasons: Vec<String>,
    /// The new version. Null if it or the baseline was not found.
    version: Option<ComparedVersionJson>,
    /// The baseline. Null if it or the new version was not found.
    baseline: Option<ComparedVersionJson>,
    /// Proven and suspected regressions, most significant first.
    comparisons: Vec<MeasureComparisonJson>,
    /// Up to 100 operations of the baseline that are not yet seen working in the new version, busiest first.
    unseen_operations: Vec<String>,
}

/// The requests of a version that were compared.
#[derive(Serialize, ToSchema)]
struct ComparedVersionJson {
    name: String,
    /// Number of requests, extrapolated if spans are sampled.
    requests: u64,
    /// Start of the compared period, in Unix nanoseconds.
    from: String,
    /// End of the compared period, in Unix nanoseconds.
    until: String,
}

/// One measure in both versions.
#[derive(Serialize, ToSchema)]
struct MeasureComparisonJson {
    /// Null for all compared operations together.
    operation: Option<String>,
    /// `error_rate` or `refusal_rate` (from 0 to 1), `p50` or `p95` (nanoseconds).
    measure: &'static str,
    /// The value in the new version.
    value: f64,
    /// The value in the baseline.
    baseline: f64,
    /// False if the difference may be chance.
    is_regression: bool,
}

/// Tells whether a version of a service has more errors or a higher latency than its baseline.
///
/// Without `start`, the time range is one hour. The baseline may also have run in the hour before the range, or in an
/// equally long period if the range is longer. An unknown service or version gives `too_little_data`.
/// `query` defaults to `*` here, and unknown parameters are rejected.
#[utoipa::path(
    method(get, post),
    path = "/select/logsql/verdict",
    params(
        TenantHeaders,
        LogsqlFilterParams,
        PartialResponseParam,
        ("service" = String, Query, description = "The name of the service."),
        ("version" = Option<String>, Query, description = "The new version. Default: the newest."),
        ("baseline" = Option<String>, Query, description = "Default: the earlier version that ran last."),
        ("attribute" = Option<String>, Query, description = "The resource attribute that holds the version. Default: `service.version`."),
        ("warmup" = Option<String>, Query, description = "The time after the new version's first request that is not judged. Default: `2m`."),
        ("max_wait" = Option<String>, Query, description = "The time after the new version's first request in which the verdict waits for unseen operations. Default: `15m`."),
    ),
    responses((status = 200, description = "The verdict.", body = VerdictResponse))
)]
pub(super) async fn compare_versions(State(api): State<Arc<LogsqlApi>>, request: Request) -> LogsqlResponse {
    let args = read_args(request).await;
    respond_to_args(&api, args, parse_query, |scope, query| {
        let report = vtselect_findings::compare_versions(scope.reader, scope.range, &query)?;
        Ok(VerdictResponse::from(report))
    })
    .await
}

async fn read_args(request: Request) -> Result<LogsqlArgs, LogsqlApiError> {
    let mut args = LogsqlArgs::from_request(request).await?;
    args.reject_unknown(&KNOWN_PARAMS)?;
    args.set_default("query", "*");
    Ok(args)
}

fn parse_query(args: &LogsqlArgs) -> Result<VersionQuery, LogsqlApiError> {
    // An unset variable in a pipeline must not select the default, which may be another version.
    let text = |name: &str| match args.get_all(name).into_iter().next() {
        Some(value) if value.is_empty() => Err(LogsqlApiError::bad_request(format!("{name} must not be empty"))),
        value => Ok(value),
    };
    let duration = |name: &str, default: &str| -> Result<Duration, LogsqlApiError> {
        u64::try_from(args.get_duration(name, default)?)
            .map(Duration::from_nanos)
            .map_err(|_| LogsqlApiError::bad_request(format!("{name} must not be negative")))
    };
    Ok(VersionQuery {
        service: text("service")?.ok_or_else(|| LogsqlApiError::bad_request("service is required"))?,
        attribute: text("attribute")?.unwrap_or_else(|| "service.version".to_owned()),
        version: text("version")?,
        baseline: text("baseline")?,
        warmup: duration("warmup", "2m")?,
        max_wait: duration("max_wait", "15m")?,
    })
}

impl From<VersionReport> for VerdictResponse {
    fn from(report: VersionReport) -> Self {
        let versions = report.versions.map(|[new, baseline]| (new, baseline));
        let (version, baseline) = versions.unzip();
        Self {
            verdict: report.verdict.name(),
            reasons: report.reasons,
            version: version.map(ComparedVersionJson::from),
            baseline: baseline.map(ComparedVersionJson::from),
            comparisons: report
                .comparisons
                .into_iter()
                .map(MeasureComparisonJson::from)
                .collect(),
            unseen_operations: report.unseen_operations,
        }
    }
}

impl From<ComparedVersion> for ComparedVersionJson {
    fn from(version: ComparedVersion) -> Self {
        Self {
            name: version.name,
            requests: version.requests as u64,
            from: timestamp_string(version.period.start),
            until: timestamp_string(version.period.end),
        }
    }
}

impl From<MeasureComparison> for MeasureComparisonJson {
    fn from(comparison: MeasureComparison) -> Self {
        Self {
            operation: comparison.operation,
            measure: comparison.measure.name(),
            value: comparison.value,
            baseline: comparison.baseline,
            is_regression: comparison.is_regression,
        }
    }
}
