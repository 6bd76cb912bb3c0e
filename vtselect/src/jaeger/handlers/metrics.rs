//! `GET /api/metrics/*`, of which Jaeger's UI makes its Monitor tab: rates, errors and latencies of services, counted from stored
//! spans.

use super::super::JaegerApi;
use super::super::envelope::{ApiError, Envelope, close_list, json_response};
use super::super::params;
use super::super::service;
use super::request::Call;
use crate::http::{json, mark_partial};
use crate::query::QuerySession;
use crate::query::windows::{WindowSums, WindowTimes, Windows};
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use common::contract::{QueryContext, QueryError};
use common::query::scalar::format_rfc3339;
use common::query::states::StateList;
use common::query::{
    AggregateQuery, Answer, Column, Filter, Function, FunctionKind, GroupKey, Groups, Plan, Predicate, Shape, SpanField,
};
use common::schedule::give_way;
use common::span::{SpanKind, StatusCode};
use common::time::UnixNanos;
use std::collections::BTreeMap;
use std::sync::Arc;

/// What is asked of spans.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Measure {
    /// In a second
    Calls,
    /// The share of calls that failed
    Errors,
    /// In milliseconds, what this share of the calls did not exceed
    Latency(f64),
}

/// Points in time that a chart may have.
const MOST_STEPS: u64 = 11_000;

/// `latencies`: needs a quantile.
pub(crate) async fn latencies(State(api): State<Arc<JaegerApi>>, call: Call) -> Result<Response, ApiError> {
    let share = params::required_share(&call.params, "quantile")?;
    answer(&api, &call, Measure::Latency(share)).await
}

pub(crate) async fn calls(State(api): State<Arc<JaegerApi>>, call: Call) -> Result<Response, ApiError> {
    answer(&api, &call, Measure::Calls).await
}

pub(crate) async fn errors(State(api): State<Arc<JaegerApi>>, call: Call) -> Result<Response, ApiError> {
    answer(&api, &call, Measure::Errors).await
}

/// `minstep`: the least time between two points, in milliseconds.
pub(crate) async fn min_step(call: Call) -> Response {
    let mut envelope = Envelope::with_capacity(64);
    envelope.out.push(b'1');
    json_response(envelope.close(0, &[], call.pretty()))
}

async fn answer(api: &JaegerApi, call: &Call, measure: Measure) -> Result<Response, ApiError> {
    let services: Vec<&str> = call.params.all("service").filter(|name| !name.is_empty()).collect();
    if services.is_empty() {
        return Err(ApiError::bad_request(
            "unable to parse param 'service': please provide at least one service name",
        ));
    }
    let by_operation = params::boolean(&call.params, "groupByOperation")?;
    let of_services = Filter::any(services.into_iter().map(service::is).collect());
    let filter = of_services.and(of_kinds(call)?);
    let windows = windows(call)?;
    let time = windows.keys()?;
    let names = [Column::service(), Column::Field(SpanField::Name)].into_iter();
    let names = names.take(1 + usize::from(by_operation));
    let by = names.map(|column| GroupKey { column, bucket: None }).chain(time);
    let plan = Plan {
        tenant: call.tenant()?,
        range: windows.range(),
        filter,
        shape: Shape::Aggregate(AggregateQuery {
            by: by.collect(),
            functions: functions(measure),
        }),
    };
    let session = call.begin(api).await?;
    let chart = Chart {
        windows,
        measure,
        by_operation,
    };
    let body = chart.written(&session, plan).await?;
    session.answered();
    let response = ([(CONTENT_TYPE, "application/json")], body).into_response();
    Ok(mark_partial(response, session.is_partial()))
}

/// What a call wants to see.
#[derive(Clone, Copy)]
struct Chart {
    windows: Windows,
    measure: Measure,
    by_operation: bool,
}

impl Chart {
    /// The answer to a plan in Jaeger's JSON.
    async fn written(self, session: &QuerySession, plan: Plan) -> Result<Vec<u8>, QueryError> {
        let Answer::Groups { groups, .. } = session.whole(plan).await? else {
            return Err(QueryError::unexpected());
        };
        session
            .work(move |query| self.family(&self.series(&groups, query)?))
            .await
    }

    fn series(&self, groups: &Groups, query: &QueryContext) -> Result<Series, QueryError> {
        let windows = &self.windows;
        let mut found: BTreeMap<(String, String), Numbers<'_>> = BTreeMap::new();
        for group in 0..groups.len() {
            if group % GROUPS_PER_TURN == 0 {
                give_way()?;
            }
            let mut keys = groups.key(group);
            let name = keys.next().map(|name| name.text().into_owned()).unwrap_or_default();
            let operation = if self.by_operation { keys.next() } else { None };
            let operation = operation.map(|name| name.text().into_owned()).unwrap_or_default();
            let holding = windows.holding(keys);
            let name = (service::shown(name).into_owned(), operation);
            if !found.contains_key(&name) {
                query.reserve(windows.count * BYTES_PER_POINT, "computing a chart")?;
            }
            let numbers = found.entry(name).or_insert_with(|| Numbers {
                calls: WindowSums::new(windows),
                failed: WindowSums::new(windows),
                times: WindowTimes::default(),
            });
            let count = |function| match groups.states(function)? {
                StateList::Count(counts) => Some(i128::from(counts.get(group)?.get())),
                _ => None,
            };
            numbers.calls.add(holding.clone(), count(0).unwrap_or_default());
            numbers.failed.add(holding.clone(), count(1).unwrap_or_default());
            if let Some(StateList::Quantile(all)) = groups.states(0)
                && let Some(times) = all.get(group)
            {
                numbers.times.add(holding, times);
            }
        }
        let mut series = Series::new();
        for (name, numbers) in found {
            give_way()?;
            series.insert(name, self.values(numbers, query)?);
        }
        Ok(series)
    }

    fn values(&self, numbers: Numbers<'_>, query: &QueryContext) -> Result<Vec<Option<f64>>, QueryError> {
        let calls = numbers.calls.finish();
        Ok(match self.measure {
            Measure::Calls => {
                let seconds = self.windows.width as f64 / 1e9;
                calls.into_iter().map(|calls| Some(calls as f64 / seconds)).collect()
            }
            Measure::Errors => {
                let share = |(failed, calls): (i128, i128)| (calls > 0).then(|| failed as f64 / calls as f64);
                numbers.failed.finish().into_iter().zip(calls).map(share).collect()
            }
            Measure::Latency(share) => {
                let times = numbers.times.finish(self.windows.count, share, query)?.into_iter();
                times.map(|time| Some(time? / 1e6)).collect()
            }
        })
    }

    /// The JSON of Jaeger's `MetricFamily`.
    fn family(&self, series: &Series) -> Result<Vec<u8>, QueryError> {
        let (of, by) = match self.by_operation {
            true => ("service_operation", "service & operation"),
            false => ("service", "service"),
        };
        let (name, help) = match self.measure {
            Measure::Calls => ("call_rate", format!("calls/sec, grouped by {by}")),
            Measure::Errors => (
                "error_rate",
                format!("error rate, computed as a fraction of errors/sec over calls/sec, grouped by {by}"),
            ),
            Measure::Latency(share) => ("latencies", format!("{share}th quantile latency, grouped by {by}")),
        };
        let mut out = b"{\"name\":".to_vec();
        json::string(&mut out, &format!("{of}_{name}"));
        out.extend_from_slice(b",\"type\":\"GAUGE\",\"help\":");
        json::string(&mut out, &help);
        out.extend_from_slice(b",\"metrics\":[");
        for ((service, operation), values) in series {
            give_way()?;
            out.extend_from_slice(b"{\"labels\":[");
            if self.by_operation {
                label(&mut out, "operation", operation);
                out.push(b',');
            }
            label(&mut out, "service_name", service);
            out.extend_from_slice(b"],\"metricPoints\":[");
            for (step, value) in (0..).zip(values) {
                let Some(value) = value else { continue };
                out.extend_from_slice(b"{\"gaugeValue\":{\"doubleValue\":");
                json::double(&mut out, *value);
                out.extend_from_slice(b"},\"timestamp\":");
                let time = self.windows.first_end.0.saturating_add(self.windows.step * step);
                json::string(&mut out, &format_rfc3339(i64::try_from(time).unwrap_or(i64::MAX)));
                out.extend_from_slice(b"},");
            }
            close_list(&mut out);
            out.extend_from_slice(b"},");
        }
        close_list(&mut out);
        out.push(b'}');
        Ok(out)
    }
}

/// Spans of the kinds that are asked for, by default those of servers.
fn of_kinds(call: &Call) -> Result<Filter, ApiError> {
    let mut kinds = Vec::new();
    for name in call.params.all("spanKind") {
        let kind = SpanKind::from_name(name).filter(|_| !name.is_empty());
        let unknown = || {
            ApiError::bad_request(format!(
                "unable to parse param 'spanKind': unsupported span kind: '{name}'"
            ))
        };
        kinds.push(kind.ok_or_else(unknown)?);
    }
    if kinds.is_empty() {
        kinds.push(SpanKind::SERVER);
    }
    let is = |kind: SpanKind| is_number(SpanField::Kind, kind.0);
    Ok(Filter::any(kinds.into_iter().map(is).collect()))
}

fn is_number(field: SpanField, number: i32) -> Filter {
    let (min, max) = (number.into(), number.into());
    Filter::Test(Column::Field(field), Predicate::Int { min, max })
}

/// Times are in milliseconds.
fn windows(call: &Call) -> Result<Windows, ApiError> {
    let end = params::time(&call.params, "endTs", "milliseconds")?.map_or_else(UnixNanos::now, UnixNanos::from_millis);
    let length = |name: &str, default: u64| -> Result<u64, ApiError> {
        let millis = params::unsigned(&call.params, name)?.filter(|millis| *millis > 0);
        Ok(UnixNanos::from_millis(millis.unwrap_or(default)).0)
    };
    let (lookback, step, width) = (
        length("lookback", 3_600_000)?,
        length("step", 5_000)?,
        length("ratePer", 600_000)?,
    );
    if lookback / step > MOST_STEPS {
        return Err(ApiError::bad_request(format!(
            "unable to parse param 'step': it results in more than {MOST_STEPS} points"
        )));
    }
    let steps = lookback / step;
    Ok(Windows {
        first_end: UnixNanos(end.0.saturating_sub(steps * step)),
        step,
        count: steps as usize + 1,
        width,
    })
}

fn functions(measure: Measure) -> Vec<Function> {
    let count = |condition| Function {
        kind: FunctionKind::Count,
        columns: Vec::new(),
        condition,
    };
    match measure {
        Measure::Calls => vec![count(None)],
        Measure::Errors => vec![
            count(None),
            count(Some(is_number(SpanField::StatusCode, StatusCode::ERROR.0))),
        ],
        Measure::Latency(share) => vec![Function {
            kind: FunctionKind::Quantile { at: vec![share] },
            columns: vec![Column::Field(SpanField::Duration)],
            condition: None,
        }],
    }
}

/// Groups that are looked at between pauses.
const GROUPS_PER_TURN: usize = 1 << 8;

/// What each service or operation takes for a point in time: two sums and a value.
const BYTES_PER_POINT: usize = 2 * size_of::<i128>() + size_of::<Option<f64>>();

/// What is known of a service, or of one of its operations.
struct Numbers<'g> {
    calls: WindowSums,
    failed: WindowSums,
    times: WindowTimes<'g>,
}

/// Values over time, by service and operation.
type Series = BTreeMap<(String, String), Vec<Option<f64>>>;

fn label(out: &mut Vec<u8>, name: &str, value: &str) {
    out.extend_from_slice(b"{\"name\":");
    json::string(out, name);
    out.extend_from_slice(b",\"value\":");
    json::string(out, value);
    out.push(b'}');
}
