//! Reads `lookback` and the other durations that the APIs of Jaeger and Zipkin take together with `endTs`.

use common_model::pasted::trim_pasted;
use common_plan::query::scalar::{TimeArgument, TimeRole, parse_duration};
use std::ops::Range;
use vtselect_runner::http::UrlParams;

const NANOS_PER_MILLISECOND: i64 = 1_000_000;
/// The numbers that are read as Unix milliseconds.
const MILLISECOND_TIMESTAMPS: Range<f64> = 1e10..1e13;
const MAX_QUOTED_CHARS: usize = 80;

/// The reason why a parameter is not a usable duration.
#[derive(Debug, PartialEq, thiserror::Error)]
pub(crate) enum LookbackError {
    #[error("expected a number of milliseconds above 0, or a duration such as 1h, got {0:?}")]
    UnknownForm(String),
    #[error("its unit is ambiguous, because endTs is not in milliseconds: add a unit, as in {0}s or {0}ms")]
    AmbiguousUnit(u64),
}

/// Parses a number of milliseconds, or a duration with a unit, into milliseconds.
pub(crate) fn parse_millis(params: &UrlParams, name: &str) -> Result<Option<u64>, LookbackError> {
    let Some(text) = params.get(name).map(trim_pasted) else {
        return Ok(None);
    };
    match text.parse::<u64>() {
        Ok(number) if number > 0 && has_end_in_other_unit(params) => Err(LookbackError::AmbiguousUnit(number)),
        Ok(millis) => Ok(Some(millis)),
        Err(_) => parse_duration(text)
            .filter(|nanos| *nanos >= NANOS_PER_MILLISECOND)
            .map(|nanos| Some((nanos / NANOS_PER_MILLISECOND).cast_unsigned()))
            .ok_or_else(|| LookbackError::UnknownForm(text.chars().take(MAX_QUOTED_CHARS).collect())),
    }
}

/// Parses `lookback` into milliseconds. Rejects 0, which would select nothing.
pub(crate) fn parse_lookback(params: &UrlParams) -> Result<Option<u64>, LookbackError> {
    match parse_millis(params, "lookback")? {
        Some(0) => Err(LookbackError::UnknownForm("0".to_owned())),
        millis => Ok(millis),
    }
}

/// The magnitude of a timestamp shows its unit, but that of a duration does not. A client may use the same for both.
fn has_end_in_other_unit(params: &UrlParams) -> bool {
    let text = trim_pasted(params.get("endTs").unwrap_or_default());
    let is_other_unit = text
        .parse::<f64>()
        .is_ok_and(|number| !MILLISECOND_TIMESTAMPS.contains(&number));
    is_other_unit && TimeArgument::parse(text, TimeRole::Exact).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_needs_a_unit_if_the_end_is_in_another_unit() {
        for (query, expected) in [
            ("lookback=3600", Some(3_600)),
            ("endTs=1799529449000&lookback=3600", Some(3_600)),
            ("endTs=now&lookback=3600", Some(3_600)),
            ("endTs=9223372036854775807&lookback=3600", Some(3_600)),
            ("endTs=1799529449&lookback=1h", Some(3_600_000)),
            ("endTs=1799529449&lookback=3600", None),
            ("endTs=1799529449000000&lookback=3600", None),
            ("lookback=0", None),
            ("lookback=0s", None),
            ("lookback=-1h", None),
            ("lookback=banana", None),
        ] {
            let lookback = parse_lookback(&UrlParams::parse(Some(query)));
            assert_eq!(lookback.ok(), expected.map(Some), "{query}");
        }
    }
}
