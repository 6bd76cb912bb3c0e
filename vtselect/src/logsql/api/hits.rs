//! The `hits` endpoint: the number of rows in each time step, grouped by the values of the given fields.

use axum::extract::{Request, State};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;

use super::LogsqlApi;
use super::arguments::LogsqlArgs;
use super::error::LogsqlResponse;
use super::window::StepGrid;
use crate::logsql::run::LogsqlEngine;
use vtselect_logsql::ast::LogsqlQuery;
use vtselect_logsql::exec::{ExecError, RowBlock, RowDemand, json};
use vtselect_logsql::fields::TIME;
use vtselect_logsql::value::{format_rfc3339, parse_rfc3339};
use vtselect_runner::query::ResultKind;

/// Key of the series without fields, which holds either all rows or those of the series beyond the limit.
const NO_FIELDS: &str = "{}";

/// Row counts, keyed by the start of their step.
type HitsByStep = BTreeMap<i64, u64>;

pub(super) async fn hits(State(api): State<Arc<LogsqlApi>>, request: Request) -> LogsqlResponse {
    let args = LogsqlArgs::from_request(request).await?;
    let steps = StepGrid::from_args(&args)?;
    let mut request = args.into_step_aligned_query(steps)?;
    request.result_kind = ResultKind::PlainNumbers;
    let fields = request.args.get_all("field");
    let max_series = request.args.get_u64("fields_limit")?;
    if request.args.is_enabled("ignore_pipes") {
        request.query.drop_pipes();
    } else {
        request.query.retain_row_preserving_pipes();
    }
    fields.iter().try_for_each(|field| request.check_field(field))?;
    request.query.add_hits_pipes(steps.length, steps.shift(), &fields);
    // Drop the final `sort` pipe, because the series are sorted here.
    request.query.pipes.pop();
    api.execute_json(&request, None, move |engine, query, out| {
        let mut series = collect_series(engine, query, &fields)?;
        if max_series > 0 {
            keep_largest(&mut series, usize::try_from(max_series).unwrap_or(usize::MAX));
        }
        out.append(b"{\"hits\":")?;
        out.array(&series, |out, (fields, hits)| {
            out.append(series_json(fields, hits).as_bytes())
        })?;
        Ok(out.append(b"}")?)
    })
    .await
}

fn collect_series(
    engine: &LogsqlEngine,
    query: &LogsqlQuery,
    fields: &[String],
) -> Result<BTreeMap<String, HitsByStep>, ExecError> {
    let mut series: BTreeMap<String, HitsByStep> = BTreeMap::new();
    engine.run(query, &mut |rows| {
        for row in 0..rows.len() {
            let time = parse_rfc3339(rows.get(TIME, row)).unwrap_or_default();
            let hits: u64 = rows.get("hits", row).parse().unwrap_or_default();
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

fn series_json(fields: &str, hits: &HitsByStep) -> String {
    let mut out = format!("{{\"fields\":{fields},\"timestamps\":[");
    for (i, time) in hits.keys().enumerate() {
        let comma = if i > 0 { "," } else { "" };
        // Writing to a `String` cannot fail.
        let _ = write!(out, "{comma}\"{}\"", format_rfc3339(*time));
    }
    out.push_str("],\"values\":[");
    for (i, hits) in hits.values().enumerate() {
        let comma = if i > 0 { "," } else { "" };
        let _ = write!(out, "{comma}{hits}");
    }
    let _ = write!(out, "],\"total\":{}}}", total(hits));
    out
}
