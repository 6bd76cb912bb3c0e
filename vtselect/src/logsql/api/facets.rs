//! The `facets` endpoint: the most frequent values of every field.

use axum::extract::{Request, State};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;

use super::LogsqlApi;
use super::arguments::LogsqlArgs;
use super::error::{LogsqlApiError, LogsqlResponse};
use crate::logsql::run::LogsqlEngine;
use vtselect_logsql::ast::{LogsqlQuery, Pipe, pipes};
use vtselect_logsql::exec::{ArcStr, ExecError, RowDemand, json};
use vtselect_runner::http::ResponseWriter;
use vtselect_runner::query::ResultKind;

pub(super) async fn facets(State(api): State<Arc<LogsqlApi>>, request: Request) -> LogsqlResponse {
    let mut request = LogsqlArgs::from_request(request).await?.into_query()?;
    request.result_kind = ResultKind::PlainNumbers;
    let default = pipes::FacetsPipe::default();
    let or_default = |name, default| -> Result<u64, LogsqlApiError> {
        Ok(match request.args.get_u64(name)? {
            0 => default,
            count => count,
        })
    };
    let pipe = pipes::FacetsPipe {
        limit: or_default("limit", default.limit)?,
        max_values_per_field: or_default("max_values_per_field", default.max_values_per_field)?,
        max_value_len: or_default("max_value_len", default.max_value_len)?,
        keep_const_fields: request.args.is_enabled("keep_const_fields"),
    };
    request.query.pipes.push(Pipe::Facets(pipe));
    api.execute_json(&request, render).await
}

fn render(engine: &LogsqlEngine, query: &LogsqlQuery, out: &mut ResponseWriter) -> Result<(), ExecError> {
    let mut fields: BTreeMap<ArcStr, Vec<(ArcStr, u64)>> = BTreeMap::new();
    engine.run(query, &mut |rows| {
        for row in 0..rows.len() {
            let values = fields.entry(rows.get("field_name", row).into()).or_default();
            let hits = rows.get("hits", row).parse().unwrap_or_default();
            values.push((rows.get("field_value", row).into(), hits));
        }
        Ok(RowDemand::More)
    })?;
    for values in fields.values_mut() {
        values.sort_by(|(a, a_hits), (b, b_hits)| b_hits.cmp(a_hits).then_with(|| a.cmp(b)));
    }
    out.append(b"{\"facets\":")?;
    out.array(&fields, |out, (name, values)| {
        let mut start = String::from("{\"field_name\":");
        json::write_string(&mut start, name);
        start.push_str(",\"values\":");
        out.append(start.as_bytes())?;
        out.array(values, |out, (value, hits)| {
            out.append(value_json(value, *hits).as_bytes())
        })?;
        out.append(b"}")
    })?;
    Ok(out.append(b"}")?)
}

fn value_json(value: &str, hits: u64) -> String {
    let mut out = String::from("{\"field_value\":");
    json::write_string(&mut out, value);
    // Writing to a `String` cannot fail.
    let _ = write!(out, ",\"hits\":{hits}}}");
    out
}
