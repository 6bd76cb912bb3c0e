//! Invariants of TraceQL that must hold for arbitrary text. Shared by the fuzz target and by the test that runs its
//! corpus. In both, `crate` has the items of `vtselect_traceql`.

use crate::ast::TraceQlQuery;
use crate::plan::TraceQlSearch;
use crate::{parse, parse_attribute, parse_unfinished, suggest_attribute_name, suggest_metrics_query, suggest_query};

/// Checks that `text` is either rejected at a position within it, or parses to a query that survives printing.
pub(crate) fn check(text: &str) {
    let unfinished = parse_unfinished(text);
    match parse(text) {
        Ok(query) => {
            assert!(unfinished.is_ok(), "a complete query is rejected as an unfinished one");
            check_round_trip(&query);
            // The planner may reject a query, but must not panic.
            let _ = TraceQlSearch::new(&query);
            let _ = TraceQlSearch::candidates_for_query(&query);
        }
        Err(error) => {
            let line = text.split('\n').nth(error.line - 1).expect("the error's line exists");
            assert!(error.column <= line.chars().count() + 1, "{error}");
            // Suggestions have their own lexer, which sees only rejected text.
            let _ = suggest_query(text);
            let _ = suggest_metrics_query(text);
        }
    }
    if parse_attribute(text).is_err() {
        let _ = suggest_attribute_name(text);
    }
}

fn check_round_trip(query: &TraceQlQuery) {
    let printed = query.to_string();
    let reparsed = match parse(&printed) {
        Ok(reparsed) => reparsed,
        // The canonical text parenthesizes every operand, so it can exceed a limit that the original did not.
        Err(error) if error.reason.contains("nested too deeply") => return,
        Err(error) => panic!("the canonical text {printed} is rejected: {error}"),
    };
    assert_eq!(reparsed.to_string(), printed);
    // A float literal such as `1e3` is printed as `1000`, which is an integer. NaN does not equal itself.
    let tree = format!("{query:?}");
    if !tree.contains("Float(") && !tree.contains("NaN") {
        assert_eq!(&reparsed, query, "the canonical text {printed} gives another tree");
    }
}
