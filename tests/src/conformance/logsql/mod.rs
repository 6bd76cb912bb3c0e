//! LogsQL conformance cases. Each kind of file has one function that runs a line.

mod filters;
mod matches;
mod parsing;
mod pipes;
mod queries;
mod tables;
mod values;

use std::collections::BTreeMap;
use std::path::Path;

use serde::Deserialize;
use serde_json::value::RawValue;
use vtselect_logsql::ParseContext;

use super::{CaseOutcome, CaseRunner, FileReport};

/// The file names, each with the function that runs one of its lines.
const FILES: [(&str, CaseRunner); 7] = [
    ("logsql_parse.jsonl", parsing::query),
    ("logsql_pipe_parse.jsonl", parsing::pipe),
    ("logsql_stats_parse.jsonl", parsing::stats_func),
    ("logsql_tables.jsonl", tables::table),
    ("logsql_filters.jsonl", filters::filter),
    ("logsql_pipes.jsonl", pipes::pipe),
    ("logsql_stats.jsonl", pipes::pipe),
];

/// Fixes the current time. The cases depend on it only for the lengths of time ranges.
const CONTEXT: ParseContext = ParseContext {
    now: 1_700_000_000_000_000_000,
    zone_offset: 0,
};

/// Runs all known files that exist in `folder`.
pub fn run(folder: &Path) -> Vec<FileReport> {
    FILES
        .iter()
        .filter_map(|(name, case)| FileReport::from_file(folder, name, *case))
        .collect()
}

fn skip_unimplemented(feature: &str) -> CaseOutcome {
    CaseOutcome::Skipped(format!("execution not wired yet: {feature}"))
}

/// The fields of a case's JSON object. They are kept as raw JSON, so that numbers are exactly those in the file.
struct CaseFields<'l> {
    raw: BTreeMap<String, &'l RawValue>,
    strings: BTreeMap<String, String>,
}

impl<'l> CaseFields<'l> {
    fn parse(json: &'l str) -> serde_json::Result<Self> {
        let raw: BTreeMap<String, &RawValue> = serde_json::from_str(json)?;
        let string = |value: &RawValue| serde_json::from_str(value.get()).ok();
        let strings = raw
            .iter()
            .filter_map(|(key, value)| Some((key.clone(), string(value)?)))
            .collect();
        Ok(Self { raw, strings })
    }

    fn get<T: Deserialize<'l>>(&self, key: &str) -> Option<T> {
        serde_json::from_str(self.raw.get(key)?.get()).ok()
    }

    /// Returns a string field, or "" if it is missing.
    fn string(&self, key: &str) -> &str {
        self.strings.get(key).map_or("", String::as_str)
    }

    /// Returns a list of strings, which is empty if the field is missing.
    fn list(&self, key: &str) -> Vec<String> {
        self.get(key).unwrap_or_default()
    }

    /// Returns a numeric field, which may also be one of the strings `"+Inf"`, `"-Inf"` and `"NaN"`. Returns NaN if it
    /// is missing. Large integers in the data have only the precision of an `f64`.
    fn number(&self, key: &str) -> f64 {
        let text = self.raw.get(key).map_or("", |raw| raw.get().trim_matches('"'));
        text.parse().unwrap_or(f64::NAN)
    }
}

/// Parses a line as a JSON object and passes its fields to `run`.
fn with_fields(line: &str, run: impl FnOnce(&CaseFields<'_>) -> CaseOutcome) -> CaseOutcome {
    match CaseFields::parse(line) {
        Ok(fields) => run(&fields),
        Err(error) => CaseOutcome::Failed(format!("the line cannot be read: {error}")),
    }
}

/// Passes if the numbers are equal or both are NaN.
fn same_number(found: f64, expected: f64) -> CaseOutcome {
    let same = found == expected || found.is_nan() && expected.is_nan();
    CaseOutcome::check(same, || format!("found {found}, expected {expected}"))
}
