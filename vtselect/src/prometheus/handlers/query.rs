//! `query` and `query_range`.

use super::super::PrometheusApi;
use super::super::compute::Value;
use super::super::error::ApiError;
use super::super::lower::{Steps, lower};
use super::super::read::read;
use super::super::request::Call;
use super::super::response::{instant, range, success_with};
use super::super::session::PromqlSession;
use crate::http::ESTIMATED;
use axum::extract::State;
use axum::response::Response;
use common::time::UnixNanos;
use std::sync::Arc;
use std::time::Duration;

/// How far a selector without a range looks back, unless `lookback_delta` says something else. A graph's nodes are asked for so.
const LOOKBACK: Duration = Duration::from_secs(3_600);

/// Steps that a range may have from its first point in time on, as in Prometheus.
const MOST_STEPS: u64 = 11_000;

const TOO_MANY_LINKS: &str =
    "the number of message links exceeds --search.maxLinks: values for the busiest services are estimated";

/// A query at one point in time, by default now.
pub(in super::super) async fn query(State(api): State<Arc<PrometheusApi>>, call: Call) -> Result<Response, ApiError> {
    let steps = Steps {
        first: call.time("time")?.unwrap_or_else(UnixNanos::now),
        step: 1,
        count: 1,
        lookback: lookback(&call)?,
    };
    let (value, warnings, partial) = answer(api, &call, steps).await?;
    Ok(success_with(&warnings, partial, |out| instant(out, &value, &steps)))
}

/// A query at many points in time.
pub(in super::super) async fn query_range(
    State(api): State<Arc<PrometheusApi>>,
    call: Call,
) -> Result<Response, ApiError> {
    let steps = steps(&call)?;
    let (value, warnings, partial) = answer(api, &call, steps).await?;
    Ok(success_with(&warnings, partial, |out| range(out, value, &steps)))
}

/// What to say of a time at which no span can have started yet. Clocks may differ by less.
fn ahead(steps: &Steps) -> Option<&'static str> {
    const MOST: Duration = Duration::from_secs(86_400);
    let is_ahead = steps.first > UnixNanos::now().saturating_add(MOST);
    is_ahead.then_some("the time is in the future: there are no spans yet")
}

fn lookback(call: &Call) -> Result<Duration, ApiError> {
    Ok(call.duration("lookback_delta")?.unwrap_or(LOOKBACK))
}

fn steps(call: &Call) -> Result<Steps, ApiError> {
    let time = |name: &str| {
        let missing = || ApiError::bad_request(format!("the parameter {name} is missing"));
        call.time(name)?.ok_or_else(missing)
    };
    let (first, end) = (time("start")?, time("end")?);
    let missing = || ApiError::bad_request("the parameter step is missing");
    let step = call.duration("step")?.ok_or_else(missing)?;
    let step = u64::try_from(step.as_nanos()).unwrap_or(u64::MAX);
    let Some(length) = end.0.checked_sub(first.0) else {
        return Err(ApiError::bad_request("end is before start"));
    };
    if length / step > MOST_STEPS {
        return Err(ApiError::bad_request(format!(
            "exceeded maximum resolution of {MOST_STEPS} points per timeseries: choose a larger step"
        )));
    }
    Ok(Steps {
        first,
        step,
        count: (length / step) as usize + 1,
        lookback: lookback(call)?,
    })
}

/// What the query of a call is worth, what people should know of it, and whether it leaves out what could not be reached.
async fn answer(api: Arc<PrometheusApi>, call: &Call, steps: Steps) -> Result<(Value, Vec<String>, bool), ApiError> {
    let program = lower(&read(call.required("query")?)?, steps)?;
    let limit = call.limit()?;
    let mut session = PromqlSession::begin(&api, call).await?;
    let mut value = session.compute(program, steps).await?;
    if let Value::Vector(series) = &mut value {
        series.truncate(limit);
    }
    let warning = ahead(&steps).or(session.is_estimated().then_some(TOO_MANY_LINKS));
    let warnings = warning
        .into_iter()
        .chain(session.is_of_thinned_days().then_some(ESTIMATED))
        .map(str::to_owned)
        .chain(session.folding_warning());
    Ok((value, warnings.collect(), session.end()))
}
