//! The `query` and `query_range` endpoints.

use crate::prometheus::PrometheusApi;
use crate::prometheus::error::PromApiError;
use crate::prometheus::eval::PromqlValue;
use crate::prometheus::lower::{EvalSteps, lower_with_end};
use crate::prometheus::missed_spans::MissedSpanCheck;
use crate::prometheus::parser::parse_query;
use crate::prometheus::request::PromApiRequest;
use crate::prometheus::response::{render_success, write_instant_result, write_range_result};
use crate::prometheus::session::PromqlSession;
use crate::prometheus::warnings::check_query;
use axum::extract::State;
use axum::response::Response;
use common_model::time::UnixNanos;
use common_plan::contract::{CaveatReason, QueryError};
use std::sync::Arc;
use std::time::Duration;
use vtselect_runner::http::ResponseWriter;
use vtselect_runner::query::ResultKind;

/// How far a selector without a range looks back, unless `lookback_delta` overrides it. The nodes of a service graph
/// are queried with such selectors.
const DEFAULT_LOOKBACK: Duration = Duration::from_secs(3_600);

/// Maximum number of steps after the first point of a range query, as in Prometheus.
const MAX_RANGE_STEPS: u64 = 11_000;

/// Evaluates an instant query. The time defaults to now.
pub(in crate::prometheus) async fn query(
    State(api): State<Arc<PrometheusApi>>,
    request: PromApiRequest,
) -> Result<Response, PromApiError> {
    let steps = EvalSteps {
        first: request.eval_time()?,
        step: 1,
        count: 1,
        lookback: parse_lookback(&request)?,
    };
    run_query(api, &request, steps, steps.first, write_instant_result).await
}

/// Evaluates a range query.
pub(in crate::prometheus) async fn query_range(
    State(api): State<Arc<PrometheusApi>>,
    request: PromApiRequest,
) -> Result<Response, PromApiError> {
    let (steps, end) = parse_steps(&request)?;
    run_query(api, &request, steps, end, write_range_result).await
}

/// Returns a warning if the query starts further in the future than clock skew can explain.
fn future_time_warning(steps: &EvalSteps) -> Option<&'static str> {
    const MAX_CLOCK_SKEW: Duration = Duration::from_secs(86_400);
    let is_ahead = steps.first > UnixNanos::now().saturating_add(MAX_CLOCK_SKEW);
    is_ahead.then_some("the time is in the future: there are no spans yet")
}

fn parse_lookback(request: &PromApiRequest) -> Result<Duration, PromApiError> {
    Ok(request.duration("lookback_delta")?.unwrap_or(DEFAULT_LOOKBACK))
}

/// Returns the steps of a range query, and its end.
fn parse_steps(request: &PromApiRequest) -> Result<(EvalSteps, UnixNanos), PromApiError> {
    request.required("start")?;
    request.required("end")?;
    let range = request.range(Duration::ZERO)?;
    let first = range.start;
    let end = range.end;
    let missing = || PromApiError::bad_request("the parameter step is missing");
    let step = request.duration("step")?.ok_or_else(missing)?;
    let step = u64::try_from(step.as_nanos()).unwrap_or(u64::MAX);
    let length = end.0 - first.0;
    if length / step > MAX_RANGE_STEPS {
        return Err(PromApiError::bad_request(format!(
            "exceeded maximum resolution of {MAX_RANGE_STEPS} points per timeseries: choose a larger step"
        )));
    }
    let steps = EvalSteps {
        first,
        step,
        count: (length / step) as usize + 1,
        lookback: parse_lookback(request)?,
    };
    Ok((steps, end))
}

/// Evaluates the query of a request, and responds with its value as `write` formats it.
async fn run_query(
    api: Arc<PrometheusApi>,
    request: &PromApiRequest,
    steps: EvalSteps,
    end: UnixNanos,
    write: fn(&mut ResponseWriter, PromqlValue, &EvalSteps) -> Result<(), QueryError>,
) -> Result<Response, PromApiError> {
    let query = parse_query(request.required("query")?)?;
    let program = lower_with_end(&query, steps, end)?;
    let missed_spans = MissedSpanCheck::new(&program.selections, &steps);
    let limit = request.limit()?;
    let mut session = PromqlSession::begin(&api, request, ResultKind::Numbers).await?;
    let concurrency = session.query_session().concurrency();
    let auxiliary = session.auxiliary();
    let caveats = session.caveats().clone();
    let check = async move {
        missed_spans.run(&auxiliary, &caveats).await;
        Ok(())
    };
    let (mut value, ()) = concurrency
        .both(Box::pin(session.run_program(program, steps)), check)
        .await?;
    session.query_session().check_numbers()?;
    if let PromqlValue::Vector(series) = &mut value {
        series.truncate(limit);
    }
    if let Some(warning) = future_time_warning(&steps) {
        session.caveats().add(CaveatReason::NoEffect, warning);
    }
    check_query(&query, session.caveats());
    session.report_labels();
    session.report_grouping();
    let renderer = session.renderer();
    let caveats = session.finish();
    Ok(render_success(renderer, &caveats, move |out| write(out, value, &steps)).await?)
}
