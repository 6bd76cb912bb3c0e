//! Builds a filter for spans that are slow for their group: slower than most spans with the same values of the given
//! fields, such as service and name.

use common_plan::contract::CaveatReason;
use common_plan::query::{QueryShape, SpanFilter};
use std::fmt::Write as _;

use crate::logsql::run::LogsqlEngine;
use vtselect_logsql::ast::LogsqlQuery;
use vtselect_logsql::exec::{ExecError, RowDemand};
use vtselect_logsql::parse::parse_pipe;
use vtselect_logsql::{ParseContext, parse_query, quote_if_needed};

/// Only the most frequent groups are considered, because each adds a condition that every span is tested against.
const MAX_GROUPS: usize = 300;
/// A group with fewer spans has no reliable baseline.
const MIN_GROUP_SPANS: u64 = 20;

/// Returns a filter for the spans of `base_query` that took longer than 95% of the spans with the same values of the
/// `per` fields.
pub(super) fn slow_span_filter(
    engine: &LogsqlEngine,
    base_query: &LogsqlQuery,
    per: &[String],
) -> Result<SpanFilter, ExecError> {
    let context = ParseContext::at(0);
    let invalid = |error: &dyn std::fmt::Display| ExecError::Invalid(format!("per: {error}"));
    let by: Vec<String> = per.iter().map(|field| quote_if_needed(field).to_string()).collect();
    let mut baseline_query = base_query.clone();
    for pipe in [
        format!(
            "stats by ({}) count() spans, quantile(0.95, duration) most",
            by.join(",")
        ),
        format!("sort by (spans desc) limit {}", MAX_GROUPS + 1),
    ] {
        baseline_query
            .pipes
            .push(parse_pipe(&pipe, &context).map_err(|error| invalid(&error))?);
    }
    let mut slow = String::new();
    let mut groups = 0;
    engine.run(&baseline_query, &mut |rows| {
        for row in 0..rows.len() {
            let spans: u64 = rows.get("spans", row).parse().unwrap_or_default();
            let p95: f64 = rows.get("most", row).parse().unwrap_or_default();
            if spans < MIN_GROUP_SPANS {
                continue;
            }
            groups += 1;
            if groups > MAX_GROUPS {
                let message = format!("slow spans were selected only in the {MAX_GROUPS} largest groups of `per`");
                engine.limits().caveats().add(CaveatReason::LimitReached, &message);
                break;
            }
            let or = if slow.is_empty() { "" } else { " or " };
            // Writing to a `String` cannot fail.
            let _ = write!(slow, "{or}(duration:>{p95:.0}");
            for (field, name) in per.iter().zip(&by) {
                let _ = write!(slow, " {name}:={}", quote_if_needed(rows.get(field, row)));
            }
            slow.push(')');
        }
        Ok(RowDemand::More)
    })?;
    if slow.is_empty() {
        return Ok(SpanFilter::None);
    }
    let slow = parse_query(&slow, &context).map_err(|error| invalid(&error))?;
    Ok(engine.plan_for_shape(&slow, QueryShape::Columns)?.filter)
}
