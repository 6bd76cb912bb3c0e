//! Converts function results to metric values, which rule evaluators require to be numeric.

use common_plan::query::scalar::{format_float, parse_duration, parse_number_or_unit, parse_rfc3339};

use super::ArcStr;

/// Converts a function result to a numeric string. Numbers are unchanged, durations become nanoseconds, sizes become
/// bytes, timestamps become Unix nanoseconds, and the empty string becomes `NaN`. Returns `None` for anything else,
/// such as a name or the rows of `row_any`, because a single non-numeric value would fail a whole rule.
pub fn metric_value(result: &ArcStr) -> Option<ArcStr> {
    if result.is_empty() {
        return Some("NaN".into());
    }
    if result.parse::<f64>().is_ok() {
        return Some(result.clone());
    }
    // A float cannot hold Unix nanoseconds exactly.
    let nanos = parse_duration(result).or_else(|| parse_rfc3339(result));
    let number = nanos.map(|nanos| nanos.to_string());
    let number = number.or_else(|| parse_number_or_unit(result).map(format_float));
    number.map(ArcStr::from)
}
