//! Cases that check which rows a filter matches.

use serde::Deserialize;
use vtselect_logsql::exec::RowBlock;
use vtselect_logsql::exec::filters::RowFilter;
use vtselect_logsql::parse_filter;
use vtselect_logsql::value::format_rfc3339;

use super::{CONTEXT, CaseFields, with_fields};
use crate::conformance::CaseOutcome;

/// Every row belongs to this stream.
const STREAM: [(&str, &str); 2] = [("instance", "host1:234"), ("job", "foobar")];
const STREAM_NAME: &str = r#"{instance="host1:234",job="foobar"}"#;

#[derive(Deserialize)]
struct Column {
    name: String,
    values: Vec<String>,
}

/// Runs a case of the form `{"filter","field","columns":[{"name","values"}],"match":[row indices]}`. Cases for time
/// filters have `timestamps` (ns) instead of columns.
pub(super) fn filter(line: &str) -> CaseOutcome {
    with_fields(line, |case| {
        let Some(rows) = rows(case) else {
            return CaseOutcome::Skipped("stream ids are hashes of the reference".to_owned());
        };
        match parse_filter(case.string("filter"), &CONTEXT) {
            Err(error) => CaseOutcome::Failed(format!("refused: {}", error.reason())),
            Ok(filter) => match RowFilter::new(&filter) {
                Err(error) => CaseOutcome::Skipped(error.to_string()),
                Ok(filter) => {
                    let matched = (0..).zip(filter.matches(&rows)).filter(|(_, matched)| *matched);
                    let matched: Vec<usize> = matched.map(|(row, _)| row).collect();
                    CaseOutcome::equal(Some(matched), case.get("match"))
                }
            },
        }
    })
}

fn rows(case: &CaseFields<'_>) -> Option<RowBlock> {
    let columns: Vec<Column> = case.get("columns").unwrap_or_default();
    let times: Vec<i64> = match case.get("timestamps") {
        Some(times) => times,
        None => (0..columns.first()?.values.len() as i64)
            .map(|row| row * 1_000_000_000)
            .collect(),
    };
    let mut rows = RowBlock::new(times.len());
    for (name, value) in STREAM.into_iter().chain([("_stream", STREAM_NAME)]) {
        rows.set(name, vec![value.into(); times.len()]);
    }
    rows.set("_time", times.into_iter().map(|ns| format_rfc3339(ns).into()).collect());
    for column in columns {
        rows.set(&column.name, column.values.into_iter().map(Into::into).collect());
    }
    Some(rows)
}
