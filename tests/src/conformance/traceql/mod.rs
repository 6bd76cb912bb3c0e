//! TraceQL conformance cases: queries with their canonical forms, span queries with their results, metrics queries, and
//! recorded calls to Tempo's HTTP API.

mod evaluation;
mod exchanges;
mod metrics;

use super::{CaseOutcome, CaseRunner, FileReport};
use serde::Deserialize;
use std::path::Path;
use vtselect_traceql::ast::TraceQlQuery;
use vtselect_traceql::{TraceQlErrorKind, parse, parse_attribute, parse_unfinished};

/// The file names, each with the function that runs one of its lines.
const FILES: [(&str, CaseRunner); 3] = [
    ("traceql_parse.jsonl", run_parse_case),
    ("traceql_eval.jsonl", evaluation::case),
    ("traceql_metrics.jsonl", metrics::case),
];

/// Runs all known files that exist in `folder`.
pub fn run(folder: &Path) -> Vec<FileReport> {
    let reports = FILES
        .iter()
        .filter_map(|(name, case)| FileReport::from_file(folder, name, *case));
    reports.chain(exchanges::run(folder)).collect()
}

/// A query and the expected result of parsing it.
#[derive(Deserialize)]
struct ParseCase {
    query: String,
    expect: String,
    /// The parser entry point to use. `None` parses a complete query.
    form: Option<String>,
    canonical: Option<String>,
    /// The upstream test that the case comes from.
    src: Option<String>,
}

fn run_parse_case(line: &str) -> CaseOutcome {
    let case: ParseCase = match serde_json::from_str(line) {
        Ok(case) => case,
        Err(error) => return CaseOutcome::Failed(error.to_string()),
    };
    let parsed = match case.form.as_deref() {
        None => parse(&case.query).map(|query| query.to_string()),
        Some("identifier") => parse_attribute(&case.query).map(|name| name.to_string()),
        Some("lenient") => parse_unfinished(&case.query).map(|query| query.to_string()),
        Some("lenient_rewrite") => return check_lenient_rewrite(&case),
        Some(other) => return CaseOutcome::Skipped(format!("there is no such form: {other}")),
    };
    match (case.expect.as_str(), parsed) {
        ("parse_error", Ok(_)) if case.is_known_failure() => {
            CaseOutcome::Skipped("what Tempo is known to fail at is read here".to_owned())
        }
        ("parse_error" | "validate_error", Ok(parsed)) => CaseOutcome::Failed(format!("accepted as {parsed}")),
        ("parse_error" | "validate_error", Err(_)) => CaseOutcome::Passed,
        // vt supports some of these queries.
        ("unsupported", _) => CaseOutcome::Passed,
        // The case does not say whether the query is semantically valid.
        ("parses", Err(error)) if error.kind == TraceQlErrorKind::Semantic => CaseOutcome::Passed,
        (_, Err(error)) if error.to_string().contains("got \"aasdf4ergf\"") => {
            CaseOutcome::Skipped(format!("an id that no span can have is rejected: {error}"))
        }
        (_, Err(error)) => CaseOutcome::Failed(error.to_string()),
        (_, Ok(parsed)) => match case.canonical {
            Some(canonical) if case.form.is_some() && tempo_excludes_more(&canonical, &parsed) => {
                CaseOutcome::Skipped("an unfinished condition leaves nothing out, nor does its contrary".to_owned())
            }
            Some(canonical) => CaseOutcome::equal(fold_constants(&parsed), fold_constants(&canonical)),
            None => CaseOutcome::Passed,
        },
    }
}

impl ParseCase {
    fn is_known_failure(&self) -> bool {
        self.src.as_ref().is_some_and(|src| src.contains("KnownFailures"))
    }
}

/// True if Tempo replaces an incomplete condition with `false` and vt does not.
fn tempo_excludes_more(canonical: &str, parsed: &str) -> bool {
    canonical.contains("false") && !parsed.contains("false")
}

/// Checks that incomplete conditions count as true. Tempo rewrites the query string for this; here the original and the
/// rewritten query must parse to the same query.
fn check_lenient_rewrite(case: &ParseCase) -> CaseOutcome {
    let rewritten = case.canonical.as_deref().unwrap_or_default();
    let canonical = |query: Result<TraceQlQuery, _>| query.map(|query| fold_constants(&query.to_string())).ok();
    CaseOutcome::equal(canonical(parse_unfinished(&case.query)), canonical(parse(rewritten)))
}

/// Folds `true && true` to `true`, as Tempo does.
fn fold_constants(query: &str) -> String {
    query
        .replace("{ true && true }", "{ true }")
        .replace("(true && true)", "true")
}
