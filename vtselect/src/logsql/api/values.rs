//! Endpoints that list field names, field values and streams, each with its row count.

use axum::extract::{Request, State};
use axum::response::Response;
use common_plan::query::Column;
use common_plan::query::natural_order::compare_natural;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;

use super::LogsqlApi;
use super::arguments::LogsqlArgs;
use super::error::{LogsqlApiError, LogsqlResponse};
use crate::logsql::run::LogsqlEngine;
use vtselect_logsql::ast::{FieldTest, LogsqlFilter, LogsqlQuery, Pipe, parse_stream_name, pipes};
use vtselect_logsql::exec::{ArcStr, ExecError, RowDemand, json};
use vtselect_logsql::fields::{LogsqlField, STREAM, STREAM_ID, StreamLabels};
use vtselect_logsql::parse::parse_pipe;
use vtselect_logsql::{ParseContext, quote_if_needed};
use vtselect_runner::query::ResultKind;

/// If at most this many values match `filter`, the most frequent ones are returned. Otherwise the choice is arbitrary.
const MAX_RANKED_VALUES: u64 = 1_000;

/// A value and its row count.
type ValueHits = (ArcStr, u64);

/// Defines handlers, each from an expression that yields its `ListingKind`.
macro_rules! handlers {
    ($($(#[$doc:meta])* $name:ident($call:ident) $kind:expr;)+) => {$(
        $(#[$doc])*
        pub(super) async fn $name(State(api): State<Arc<LogsqlApi>>, request: Request) -> LogsqlResponse {
            let $call = LogsqlArgs::from_request(request).await?;
            let kind = $kind?;
            respond(&api, $call, kind).await
        }
    )+};
}

handlers! {
    /// `field_names`
    field_names(call) Ok::<_, LogsqlApiError>(ListingKind::FieldNames);
    /// `field_values`
    field_values(call) call.required_field().map(ListingKind::FieldValues);
    /// `stream_field_names`
    stream_field_names(call) Ok::<_, LogsqlApiError>(ListingKind::LabelNames);
    /// `stream_field_values`
    stream_field_values(call) call.required_field().map(ListingKind::LabelValues);
    /// `streams`
    streams(call) Ok::<_, LogsqlApiError>(ListingKind::FieldValues(STREAM.to_owned()));
    /// `stream_ids`
    stream_ids(call) Ok::<_, LogsqlApiError>(ListingKind::FieldValues(STREAM_ID.to_owned()));
}

/// The kind of values that an endpoint lists.
#[derive(Clone)]
enum ListingKind {
    FieldNames,
    FieldValues(String),
    /// The names of the stream labels.
    LabelNames,
    /// The values of one stream label.
    LabelValues(String),
}

async fn respond(api: &LogsqlApi, args: LogsqlArgs, kind: ListingKind) -> Result<Response, LogsqlApiError> {
    let mut request = args.into_query()?;
    let limit = request.args.get_u64("limit")?;
    let substring = request.args.get("filter").unwrap_or_default().to_owned();
    // Pipes can turn counts into values.
    if request.query.pipes.is_empty() {
        request.result_kind = ResultKind::PlainList;
    }
    if let ListingKind::FieldValues(field) | ListingKind::LabelValues(field) = &kind {
        request.check_field(field)?;
    }
    let query = &mut request.query;
    let labels_only = matches!(&kind, ListingKind::LabelValues(_));
    let names_are_columns = matches!(&kind, ListingKind::LabelNames);
    // Labels are those of `_stream`. Without pipes, they equal fields, which have fewer distinct values.
    let reads_streams = (labels_only || names_are_columns) && !query.pipes.is_empty();
    let known_label = |name: &String| StreamLabels::names().contains(&name.as_str());
    match kind.clone() {
        _ if reads_streams => query.pipes.push(parse_internal_pipe("field_values _stream")?),
        ListingKind::LabelValues(name) if !known_label(&name) => {
            return Ok(super::execute::json_response(r#"{"values":[]}"#.to_owned()));
        }
        ListingKind::FieldValues(field) | ListingKind::LabelValues(field) => {
            let is_attribute = matches!(LogsqlField::resolve(&field), LogsqlField::Column(Column::Attr { .. }))
                && !field.ends_with('*');
            let limit = if labels_only || limit == 0 {
                // The empty label value is removed below, so it must not count against the limit.
                0
            } else if substring.is_empty() {
                limit
            } else if is_attribute && query.pipes.is_empty() {
                // Storage applies the filter, so that it need not return every value.
                let contains = LogsqlFilter::Field(field.clone(), FieldTest::Substring(substring.clone()));
                query.filter = LogsqlFilter::and(vec![query.filter.clone(), contains]);
                limit.max(MAX_RANKED_VALUES)
            } else {
                0
            };
            query.pipes.push(Pipe::FieldValues(pipes::FieldValuesPipe {
                field,
                filter: String::new(),
                limit,
            }));
        }
        ListingKind::FieldNames => query.pipes.push(parse_internal_pipe("field_names")?),
        ListingKind::LabelNames => query.pipes.push(parse_internal_pipe(&label_count_pipe())?),
    }
    api.execute_json(&request, move |engine, query, out| {
        let mut values = if reads_streams {
            hits_by_label(&hits_from_rows(engine, query)?, &kind)
        } else if names_are_columns {
            hits_from_columns(engine, query)?
        } else {
            hits_from_rows(engine, query)?
        };
        values.retain(|(value, _)| value.contains(&substring) && !(labels_only && value.is_empty()));
        values.sort_by(|(a, a_hits), (b, b_hits)| b_hits.cmp(a_hits).then_with(|| compare_natural(a, b)));
        let session = engine.session();
        let mut has_unknown_hits = session.is_partial() && !session.allows_partial_numbers();
        if let Ok(limit @ 1..) = usize::try_from(limit)
            && values.len() > limit
        {
            values.truncate(limit);
            has_unknown_hits = true;
        }
        if has_unknown_hits {
            values.iter_mut().for_each(|(_, hits)| *hits = 0);
        }
        out.append(b"{\"values\":")?;
        out.array(&values, |out, value| out.append(value_json(value).as_bytes()))?;
        Ok(out.append(b"}")?)
    })
    .await
}

fn parse_internal_pipe(text: &str) -> Result<Pipe, LogsqlApiError> {
    parse_pipe(text, &ParseContext::at(0)).map_err(|error| LogsqlApiError::internal(error.to_string()))
}

/// Returns the text of a pipe that counts the rows with each stream label.
fn label_count_pipe() -> String {
    let count = |label| {
        let label = quote_if_needed(label);
        format!("count({label}) as {label}")
    };
    format!("stats {}", StreamLabels::names().map(count).join(", "))
}

/// Runs a query whose rows have a value in the first column and its hits in the second.
fn hits_from_rows(engine: &LogsqlEngine, query: &LogsqlQuery) -> Result<Vec<ValueHits>, ExecError> {
    let mut values = Vec::new();
    engine.run(query, &mut |rows| {
        if let [names, hits, ..] = rows.columns.as_slice() {
            let hits = hits.values.iter().map(|hits| hits.parse().unwrap_or_default());
            values.extend(names.values.iter().cloned().zip(hits));
        }
        Ok(RowDemand::More)
    })?;
    Ok(values)
}

/// Runs a query that returns a single row, in which the column names are the values and the cells are their hits.
fn hits_from_columns(engine: &LogsqlEngine, query: &LogsqlQuery) -> Result<Vec<ValueHits>, ExecError> {
    let mut values = Vec::new();
    engine.run(query, &mut |rows| {
        let hits = rows.columns.iter().map(|column| {
            let hits = column.values.first().and_then(|hits| hits.parse().ok());
            (column.name.clone(), hits.unwrap_or_default())
        });
        values.extend(hits.filter(|(_, hits)| *hits > 0));
        Ok(RowDemand::More)
    })?;
    Ok(values)
}

/// Adds up the hits of streams by the names of their labels, or by the values of one label.
fn hits_by_label(streams: &[ValueHits], kind: &ListingKind) -> Vec<ValueHits> {
    let mut totals: BTreeMap<ArcStr, u64> = BTreeMap::new();
    for (stream, hits) in streams {
        for (label, value) in parse_stream_name(stream).unwrap_or_default() {
            let listed = match kind {
                ListingKind::LabelValues(name) if name == label => value.as_str(),
                ListingKind::LabelNames => label,
                _ => continue,
            };
            *totals.entry(listed.into()).or_default() += hits;
        }
    }
    totals.into_iter().collect()
}

fn value_json((value, hits): &ValueHits) -> String {
    let mut out = String::from("{\"value\":");
    json::write_string(&mut out, value);
    // Writing to a `String` cannot fail.
    let _ = write!(out, ",\"hits\":{hits}}}");
    out
}
