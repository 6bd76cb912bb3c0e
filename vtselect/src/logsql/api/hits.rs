//! The `hits` endpoint: the number of rows in each time step, grouped by the values of the given fields.

use axum::extract::{Request, State};
use common_plan::contract::{CaveatReason, QueryError};
use std::collections::BTreeMap;
use std::sync::Arc;

use super::LogsqlApi;
use super::arguments::LogsqlArgs;
use super::error::LogsqlResponse;
use super::window::{RequestWindow, StepGrid};
use crate::logsql::run::LogsqlEngine;
use vtselect_logsql::ast::LogsqlQuery;
use vtselect_logsql::exec::{ExecError, RowBlock, RowDemand, json};
use vtselect_logsql::fields::{MESSAGE, TIME};
use vtselect_logsql::value::{format_rfc3339, parse_rfc3339};
use vtselect_runner::http::ResponseWriter;
use vtselect_runner::query::ResultKind;

/// Key of the series without fields, which holds either all rows or those of the series beyond the limit.
const NO_FIELDS: &str = "{}";

/// If steps times series exceed this, empty steps are omitted, because the response would grow without any rows.
const MAX_FILLED_POINTS: usize = 1_000_000;

/// Row counts, keyed by the start of their step.
type HitsByStep = BTreeMap<i64, u64>;

pub(super) async fn hits(State(api): State<Arc<LogsqlApi>>, request: Request) -> LogsqlResponse {
    let args = LogsqlArgs::from_request(request).await?;
    let steps = StepGrid::from_args(&args)?;
    let mut request = args.into_step_aligned_query(steps)?;
    request.result_kind = ResultKind::PlainNumbers;
    let mut fields = request.args.get_all("field");
    for field in fields.iter_mut().filter(|field| field.is_empty()) {
        field.push_str(MESSAGE);
    }
    let max_series = request.args.get_u64("fields_limit")?;
    request.query.retain_row_preserving_pipes();
    fields.iter().try_for_each(|field| request.check_field(field))?;
    let count_field = request.query.add_hits_pipe(steps.length, steps.shift(), &fields);
    let window = request.window;
    api.execute_json(&request, move |engine, query, out| {
        let mut series = collect_series(engine, query, &fields, &count_field)?;
        if max_series > 0 {
            keep_largest(&mut series, usize::try_from(max_series).unwrap_or(usize::MAX));
        }
        let step_starts = all_step_starts(&series, window, steps).unwrap_or_else(|| {
            let warning = format!(
                "empty steps are omitted, because the series would have more than {MAX_FILLED_POINTS} points: \
                 increase step, or set fields_limit"
            );
            engine.session().caveats().add(CaveatReason::Interpretation, &warning);
            Vec::new()
        });
        out.append(b"{\"hits\":")?;
        out.array(&series, |out, (fields, hits)| {
            write_series(out, fields, hits, &step_starts)
        })?;
        Ok(out.append(b"}")?)
    })
    .await
}

fn collect_series(
    engine: &LogsqlEngine,
    query: &LogsqlQuery,
    fields: &[String],
    count_field: &str,
) -> Result<BTreeMap<String, HitsByStep>, ExecError> {
    let mut series: BTreeMap<String, HitsByStep> = BTreeMap::new();
    engine.run(query, &mut |rows| {
        for row in 0..rows.len() {
            let time = parse_rfc3339(rows.get(TIME, row)).unwrap_or_default();
            let hits: u64 = rows.get(count_field, row).parse().unwrap_or_default();
            let row_series = series.entry(labels_json(&rows, row, fields)).or_default();
            *row_series.entry(time).or_default() += hits;
        }
        Ok(RowDemand::More)
    })?;
    Ok(series)
}

fn labels_json(rows: &RowBlock, row: usize, fields: &[String]) -> String {
    let mut out = String::from("{");
    for field in fields {
        if out.len() > 1 {
            out.push(',');
        }
        json::write_string(&mut out, field);
        out.push(':');
        json::write_string(&mut out, rows.get(field, row));
    }
    out.push('}');
    out
}

/// Keeps the series with the most hits and merges all others into one without fields.
fn keep_largest(series: &mut BTreeMap<String, HitsByStep>, max_series: usize) {
    if series.len() <= max_series {
        return;
    }
    let mut ranked: Vec<(u64, String)> = series
        .iter()
        .map(|(fields, hits)| (total(hits), fields.clone()))
        .collect();
    ranked.sort_by(|(a, a_fields), (b, b_fields)| b.cmp(a).then_with(|| a_fields.cmp(b_fields)));
    let mut others = HitsByStep::new();
    for (_, fields) in ranked.into_iter().skip(max_series) {
        for (time, hits) in series.remove(&fields).unwrap_or_default() {
            *others.entry(time).or_default() += hits;
        }
    }
    series.insert(NO_FIELDS.to_owned(), others);
}

fn total(hits: &HitsByStep) -> u64 {
    hits.values().sum()
}

/// Returns the start of every step of `window`, or `None` if there are too many. On an unbounded side, the steps end
/// with the first or last row.
fn all_step_starts(series: &BTreeMap<String, HitsByStep>, window: RequestWindow, steps: StepGrid) -> Option<Vec<i64>> {
    let times = || series.values().flat_map(BTreeMap::keys).copied();
    let (Some(earliest), Some(latest)) = (times().min(), times().max()) else {
        return Some(Vec::new());
    };
    let first = match window.start {
        i64::MIN => earliest,
        start => steps.step_start(start),
    };
    let last = match window.end {
        i64::MAX => latest,
        end => end.saturating_sub(1),
    };
    let max_steps = MAX_FILLED_POINTS.checked_div(series.len())?;
    let starts: Vec<i64> = std::iter::successors(Some(first), |start| start.checked_add(steps.length))
        .take_while(|start| *start <= last)
        .take(max_steps + 1)
        .collect();
    (starts.len() <= max_steps).then_some(starts)
}

/// Writes a series with a 0 for each of `step_starts` that has no rows.
fn write_series(
    out: &mut ResponseWriter,
    fields: &str,
    hits: &HitsByStep,
    step_starts: &[i64],
) -> Result<(), QueryError> {
    // A pipe may have moved rows out of the time range.
    let mut times: Vec<i64> = step_starts.iter().chain(hits.keys()).copied().collect();
    times.sort_unstable();
    times.dedup();
    out.append(format!("{{\"fields\":{fields},\"timestamps\":").as_bytes())?;
    out.array(&times, |out, time| {
        out.append(format!("\"{}\"", format_rfc3339(*time)).as_bytes())
    })?;
    out.append(b",\"values\":")?;
    out.array(&times, |out, time| {
        let count = hits.get(time).copied().unwrap_or_default();
        out.append(count.to_string().as_bytes())
    })?;
    out.append(format!(",\"total\":{}}}", total(hits)).as_bytes())
}
