//! `GET /api/metrics/*`, which backs the Monitor tab of the Jaeger UI: call rates, error rates and latencies of
//! services, computed from stored spans.

use super::request::JaegerApiCall;
use crate::jaeger::JaegerApi;
use crate::jaeger::envelope::JaegerApiError;
use crate::jaeger::params;
use crate::jaeger::service;
use crate::jaeger::tags::field_equals;
use crate::lookback::parse_millis;
use axum::extract::State;
use axum::response::Response;
use common_model::span::{SpanKind, StatusCode};
use common_model::time::UnixNanos;
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::scalar::{TimeRole, format_rfc3339};
use common_plan::query::states::StateList;
use common_plan::query::{
    AggregateFunction, AggregateGroups, AggregateQuery, Column, FunctionKind, GroupKey, QueryPlan, QueryShape,
    SpanField, SpanFilter,
};
use common_plan::schedule::maybe_yield;
use std::collections::BTreeMap;
use std::sync::Arc;
use vtselect_runner::http::{JSON_CONTENT_TYPE, ResponseBody, ResponseWriter, json, mark_partial};
use vtselect_runner::query::windows::{SlidingWindows, WindowQuantiles, WindowSums};
use vtselect_runner::query::{QuerySession, ResultKind};

/// The metric to compute from spans.
#[derive(Clone, Copy, PartialEq, Debug)]
enum MonitorMetric {
    /// Calls per second.
    Calls,
    /// Fraction of calls that failed.
    Errors,
    /// Latency at the given quantile, in milliseconds.
    Latency(f64),
}

/// Maximum number of steps in a chart.
const MAX_STEPS: u64 = 11_000;

/// `latencies`: requires the `quantile` parameter.
pub(crate) async fn latencies(
    State(api): State<Arc<JaegerApi>>,
    call: JaegerApiCall,
) -> Result<Response, JaegerApiError> {
    let quantile = params::required_fraction(&call.params, "quantile")?;
    query_metric(&api, &call, MonitorMetric::Latency(quantile)).await
}

pub(crate) async fn calls(State(api): State<Arc<JaegerApi>>, call: JaegerApiCall) -> Result<Response, JaegerApiError> {
    query_metric(&api, &call, MonitorMetric::Calls).await
}

pub(crate) async fn errors(State(api): State<Arc<JaegerApi>>, call: JaegerApiCall) -> Result<Response, JaegerApiError> {
    query_metric(&api, &call, MonitorMetric::Errors).await
}

/// `minstep`: returns the minimum interval between two points, in milliseconds.
pub(crate) async fn min_step(
    State(api): State<Arc<JaegerApi>>,
    call: JaegerApiCall,
) -> Result<Response, JaegerApiError> {
    call.respond_with_envelope(&api, 0, false, |out| out.append(b"1"))
}

async fn query_metric(
    api: &JaegerApi,
    call: &JaegerApiCall,
    metric: MonitorMetric,
) -> Result<Response, JaegerApiError> {
    let services: Vec<&str> = call.params.all("service").filter(|name| !name.is_empty()).collect();
    if services.is_empty() {
        return Err(JaegerApiError::bad_request(
            "unable to parse param 'service': please provide at least one service name",
        ));
    }
    let by_operation = params::boolean(&call.params, "groupByOperation")?;
    let service_filter = SpanFilter::any(services.into_iter().map(service::name_filter).collect());
    let filter = service_filter.and(span_kind_filter(call)?);
    let windows = parse_windows(call)?;
    let time_keys = windows.group_keys()?;
    let names = [Column::service(), Column::Field(SpanField::Name)].into_iter();
    let names = names.take(1 + usize::from(by_operation));
    let group_keys = names.map(GroupKey::from).chain(time_keys);
    let plan = QueryPlan {
        tenant: call.tenant()?,
        range: windows.range(),
        filter,
        shape: QueryShape::Aggregate(AggregateQuery {
            by: group_keys.collect(),
            functions: aggregate_functions(metric),
        }),
    };
    let mut session = call.begin_session(api, ResultKind::PlainNumbers).await?;
    session.extrapolate();
    let chart = MonitorChart {
        windows,
        metric,
        by_operation,
    };
    let body = chart.run(&session, plan).await?;
    session.mark_completed();
    let response = body.into_response(JSON_CONTENT_TYPE);
    Ok(mark_partial(response, session.is_partial()))
}

/// The chart that a request asks for.
#[derive(Clone, Copy)]
struct MonitorChart {
    windows: SlidingWindows,
    metric: MonitorMetric,
    by_operation: bool,
}

impl MonitorChart {
    /// Runs `plan` and renders the result as Jaeger's JSON.
    async fn run(self, session: &QuerySession, plan: QueryPlan) -> Result<ResponseBody, QueryError> {
        let groups = session.execute(plan).await?.into_groups()?;
        session.check_numbers()?;
        let series = session
            .run_on_pool(move |context| self.compute_series(&groups, context))
            .await?;
        let renderer = session.renderer();
        renderer.render(move |out| self.write_family(out, &series)).await
    }

    fn compute_series(&self, groups: &AggregateGroups, context: &QueryContext) -> Result<MonitorSeriesMap, QueryError> {
        let windows = &self.windows;
        let mut accumulators: BTreeMap<(String, String), MonitorSeriesAccumulator<'_>> = BTreeMap::new();
        for group in 0..groups.len() {
            if group % GROUPS_PER_YIELD == 0 {
                maybe_yield()?;
            }
            let mut keys = groups.key(group);
            let name = keys.next().map(|name| name.text().into_owned()).unwrap_or_default();
            let operation = if self.by_operation { keys.next() } else { None };
            let operation = operation.map(|name| name.text().into_owned()).unwrap_or_default();
            let window_range = windows.windows_containing(keys);
            let name = (service::display_name(name).into_owned(), operation);
            if !accumulators.contains_key(&name) {
                context.reserve(windows.count * BYTES_PER_POINT, "computing a chart")?;
            }
            let accumulator = accumulators.entry(name).or_insert_with(|| MonitorSeriesAccumulator {
                calls: WindowSums::new(windows),
                failed: WindowSums::new(windows),
                durations: WindowQuantiles::default(),
            });
            let count = |function| match groups.states(function)? {
                StateList::Count(counts) => Some(i128::from(counts.get(group)?.get())),
                _ => None,
            };
            accumulator
                .calls
                .add(window_range.clone(), count(0).unwrap_or_default());
            accumulator
                .failed
                .add(window_range.clone(), count(1).unwrap_or_default());
            if let Some(StateList::Quantile(quantiles)) = groups.states(0)
                && let Some(durations) = quantiles.get(group)
            {
                accumulator.durations.add(window_range, durations);
            }
        }
        let mut series = MonitorSeriesMap::new();
        for (name, accumulator) in accumulators {
            maybe_yield()?;
            series.insert(name, self.compute_values(accumulator, context)?);
        }
        Ok(series)
    }

    fn compute_values(
        &self,
        accumulator: MonitorSeriesAccumulator<'_>,
        context: &QueryContext,
    ) -> Result<Vec<Option<f64>>, QueryError> {
        let calls = accumulator.calls.finish();
        Ok(match self.metric {
            MonitorMetric::Calls => {
                let seconds = self.windows.width as f64 / 1e9;
                calls.into_iter().map(|calls| Some(calls as f64 / seconds)).collect()
            }
            MonitorMetric::Errors => {
                let error_ratio = |(failed, calls): (i128, i128)| (calls > 0).then(|| failed as f64 / calls as f64);
                accumulator
                    .failed
                    .finish()
                    .into_iter()
                    .zip(calls)
                    .map(error_ratio)
                    .collect()
            }
            MonitorMetric::Latency(quantile) => {
                let durations = accumulator
                    .durations
                    .finish(self.windows.count, quantile, context)?
                    .into_iter();
                durations.map(|time| Some(time? / 1e6)).collect()
            }
        })
    }

    /// Appends the series as the JSON of Jaeger's `MetricFamily`.
    fn write_family(&self, out: &mut ResponseWriter, series: &MonitorSeriesMap) -> Result<(), QueryError> {
        let (prefix, grouping) = if self.by_operation {
            ("service_operation", "service & operation")
        } else {
            ("service", "service")
        };
        let (name, help) = match self.metric {
            MonitorMetric::Calls => ("call_rate", format!("calls/sec, grouped by {grouping}")),
            MonitorMetric::Errors => (
                "error_rate",
                format!("error rate, computed as a fraction of errors/sec over calls/sec, grouped by {grouping}"),
            ),
            MonitorMetric::Latency(quantile) => (
                "latencies",
                format!("{quantile}th quantile latency, grouped by {grouping}"),
            ),
        };
        out.append(b"{\"name\":")?;
        json::string(out.buffer(), &format!("{prefix}_{name}"));
        out.append(b",\"type\":\"GAUGE\",\"help\":")?;
        json::string(out.buffer(), &help);
        out.append(b",\"metrics\":")?;
        out.array(series, |out, ((service, operation), values)| {
            out.append(b"{\"labels\":[")?;
            if self.by_operation {
                write_label(out.buffer(), "operation", operation);
                out.append(b",")?;
            }
            write_label(out.buffer(), "service_name", service);
            out.append(b"],\"metricPoints\":")?;
            let points = (0u64..).zip(values).filter_map(|(step, value)| Some((step, (*value)?)));
            out.array(points, |out, (step, value)| {
                self.write_point(out.buffer(), step, value);
                Ok(())
            })?;
            out.append(b"}")
        })?;
        out.append(b"}")
    }

    fn write_point(&self, out: &mut Vec<u8>, step: u64, value: f64) {
        out.extend_from_slice(b"{\"gaugeValue\":{\"doubleValue\":");
        json::double(out, value);
        out.extend_from_slice(b"},\"timestamp\":");
        let time = self.windows.first_end.0.saturating_add(self.windows.step * step);
        json::string(out, &format_rfc3339(i64::try_from(time).unwrap_or(i64::MAX)));
        out.push(b'}');
    }
}

/// Returns a filter for the requested span kinds. The default is server spans.
fn span_kind_filter(call: &JaegerApiCall) -> Result<SpanFilter, JaegerApiError> {
    let mut kinds = Vec::new();
    for name in call.params.all("spanKind") {
        let kind = SpanKind::from_name(name).filter(|_| !name.is_empty());
        let unknown = || {
            JaegerApiError::bad_request(format!(
                "unable to parse param 'spanKind': unsupported span kind: '{name}'"
            ))
        };
        kinds.push(kind.ok_or_else(unknown)?);
    }
    if kinds.is_empty() {
        kinds.push(SpanKind::SERVER);
    }
    let kind_equals = |kind: SpanKind| field_equals(SpanField::Kind, kind.0);
    Ok(SpanFilter::any(kinds.into_iter().map(kind_equals).collect()))
}

/// Parses the time windows of the chart.
fn parse_windows(call: &JaegerApiCall) -> Result<SlidingWindows, JaegerApiError> {
    let now = UnixNanos::now();
    let end = params::time(&call.params, "endTs", TimeRole::Exact, now)?.unwrap_or(now);
    let length = |name: &str, default: u64| -> Result<u64, JaegerApiError> {
        let millis = parse_millis(&call.params, name).map_err(|error| params::parse_error(name, error))?;
        let millis = millis.filter(|millis| *millis > 0);
        Ok(UnixNanos::from_millis(millis.unwrap_or(default)).0)
    };
    let lookback = length("lookback", 3_600_000)?;
    let step = length("step", 5_000)?;
    let width = length("ratePer", 600_000)?;
    if lookback / step > MAX_STEPS {
        return Err(JaegerApiError::bad_request(format!(
            "unable to parse param 'step': it results in more than {MAX_STEPS} points"
        )));
    }
    let steps = lookback / step;
    Ok(SlidingWindows {
        first_end: UnixNanos(end.0.saturating_sub(steps * step)),
        step,
        count: steps as usize + 1,
        width,
    })
}

fn aggregate_functions(metric: MonitorMetric) -> Vec<AggregateFunction> {
    let count = AggregateFunction::count;
    match metric {
        MonitorMetric::Calls => vec![count(None)],
        MonitorMetric::Errors => vec![
            count(None),
            count(Some(field_equals(SpanField::StatusCode, StatusCode::ERROR.0))),
        ],
        MonitorMetric::Latency(quantile) => vec![AggregateFunction {
            kind: FunctionKind::Quantile { at: vec![quantile] },
            columns: vec![Column::Field(SpanField::Duration)],
            condition: None,
        }],
    }
}

/// Number of groups to process between yields to other queries.
const GROUPS_PER_YIELD: usize = 1 << 8;

/// Memory per point of each service or operation: two sums and a value.
const BYTES_PER_POINT: usize = 2 * size_of::<i128>() + size_of::<Option<f64>>();

/// Per-window aggregates of a service or of one of its operations.
struct MonitorSeriesAccumulator<'g> {
    calls: WindowSums,
    failed: WindowSums,
    durations: WindowQuantiles<'g>,
}

/// Time series, keyed by service and operation.
type MonitorSeriesMap = BTreeMap<(String, String), Vec<Option<f64>>>;

fn write_label(out: &mut Vec<u8>, name: &str, value: &str) {
    out.extend_from_slice(b"{\"name\":");
    json::string(out, name);
    out.extend_from_slice(b",\"value\":");
    json::string(out, value);
    out.push(b'}');
}
