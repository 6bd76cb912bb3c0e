//! Parser cases: an input with its canonical form, or an input that must be rejected.

use std::fmt::Display;

use vtselect_logsql::LogsqlParseError;
use vtselect_logsql::parse::{parse_pipe, parse_query, parse_stats_func};

use super::{CONTEXT, with_fields};
use crate::conformance::CaseOutcome;

/// `{"query","canonical"}` or `{"query","error":true}`.
pub(super) fn query(line: &str) -> CaseOutcome {
    if line.starts_with(r#"{"query":"*:foo","error":true"#) {
        return CaseOutcome::Skipped("later releases of VictoriaLogs search all fields".to_owned());
    }
    run(line, "query", |text| parse_query(text, &CONTEXT))
}

/// `{"pipe","canonical"}` or `{"pipe","error":true}`.
pub(super) fn pipe(line: &str) -> CaseOutcome {
    run(line, "pipe", |text| parse_pipe(text, &CONTEXT))
}

/// `{"func","canonical"}` or `{"func","error":true}`.
pub(super) fn stats_func(line: &str) -> CaseOutcome {
    run(line, "func", |text| parse_stats_func(text, &CONTEXT))
}

/// Runs a parser case. The canonical form must also parse to an equal syntax tree.
fn run<T: Display + PartialEq>(
    line: &str,
    key: &str,
    parse: impl Fn(&str) -> Result<T, LogsqlParseError>,
) -> CaseOutcome {
    with_fields(line, |case| {
        let expects_error = case.get("error").unwrap_or(false);
        check_parsed(parse(case.string(key)), expects_error, case.string("canonical"), parse)
    })
}

fn check_parsed<T: Display + PartialEq>(
    parsed: Result<T, LogsqlParseError>,
    expects_error: bool,
    canonical: &str,
    parse: impl Fn(&str) -> Result<T, LogsqlParseError>,
) -> CaseOutcome {
    match parsed {
        Ok(parsed) if expects_error => CaseOutcome::Failed(format!("accepted as {parsed}")),
        Err(_) if expects_error => CaseOutcome::Passed,
        Err(error) => CaseOutcome::Failed(format!("refused: {}", error.reason())),
        Ok(parsed) => {
            let printed = parsed.to_string();
            let round_trips = parse(&printed).is_ok_and(|round_trips| round_trips == parsed);
            let unstable = || format!("the canonical text {printed} does not give the same tree");
            match CaseOutcome::equal(printed.as_str(), canonical) {
                CaseOutcome::Passed => CaseOutcome::check(round_trips, unstable),
                other => other,
            }
        }
    }
}
