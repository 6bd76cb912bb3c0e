//! Table-driven cases for individual functions: `{"table","args":{...}}`. The table name selects the function that runs
//! the case.

use serde_json::value::RawValue;

use super::{CaseFields, matches, pipes, queries, skip_unimplemented, values, with_fields};
use crate::conformance::CaseOutcome;

/// Table names, each with the function that runs one of its rows.
pub(super) type TableRunners = &'static [(&'static str, fn(&CaseFields<'_>) -> CaseOutcome)];

/// Runs a row of any table. Tables for functions internal to query execution are skipped.
pub(super) fn table(line: &str) -> CaseOutcome {
    with_fields(line, |case| {
        let name = case.string("table");
        let found = values::TABLES
            .iter()
            .chain(queries::TABLES)
            .chain(matches::TABLES)
            .chain(pipes::TABLES)
            .find(|(table, _)| *table == name);
        match found {
            Some((_, run)) => with_fields(case.get::<&RawValue>("args").map_or("", RawValue::get), run),
            None => skip_unimplemented(&format!("table {name}")),
        }
    })
}
