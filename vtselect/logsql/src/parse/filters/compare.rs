//! Parses comparisons (`> < >= <= = != ~ !~`) and `range(...)`.

use super::function::regexp_test;
use crate::ast::{FieldTest, LogsqlFilter, NumberRange, StringRange};
use crate::parse::Result;
use crate::parse::cursor::{ARGUMENT_END, LogsqlCursor};
use crate::parse::fields::number;
use crate::parse::typos;
use crate::quote::{QuotedIfNumeric, VerbatimValue};
use crate::value::{parse_int, parse_quantity, parse_rfc3339, parse_time};

/// Parses a filter that starts with a comparison operator.
pub(in crate::parse) fn comparison(c: &mut LogsqlCursor<'_>, field: Option<&str>) -> Result<LogsqlFilter> {
    if field.is_none() {
        typos::check_comparison_without_field(c);
    }
    let mark = c.mark();
    let operator = c.token().raw;
    c.advance();
    typos::check_operator(c, mark, field);
    let test = match operator {
        ">" | "<" | "≥" | "≤" => Some(inequality(c, operator, field)?),
        "=" | "!=" | "≠" => Some(equality(c, field)?),
        _ => {
            let mark = c.mark();
            let text = c.value("a regular expression")?;
            regexp_test(c, mark, &text)?
        }
    };
    let filter = test.map_or(LogsqlFilter::Any, |test| LogsqlFilter::field(field, test));
    Ok(if operator.starts_with(['!', '≠']) {
        LogsqlFilter::Not(Box::new(filter))
    } else {
        filter
    })
}

/// Parses the operand of `=` or `!=`: a value or a `prefix*`.
fn equality(c: &mut LogsqlCursor<'_>, field: Option<&str>) -> Result<FieldTest> {
    let mark = c.mark();
    let text = if c.is("*") {
        String::new()
    } else {
        c.compound("a value", ARGUMENT_END)?
    };
    typos::check_detached_unit(c, mark);
    if c.is("*") && (text.is_empty() || !c.token().space_before) {
        c.advance();
        typos::check_wildcard(c, mark, field);
        return Ok(FieldTest::ExactPrefix(text));
    }
    Ok(FieldTest::Exact(text))
}

/// Parses the bound of `>`, `>=`, `<` or `<=`. A non-numeric bound is compared as a string, except for a relative time
/// in a field that holds a span's start or end.
fn inequality(c: &mut LogsqlCursor<'_>, operator: &str, field: Option<&str>) -> Result<FieldTest> {
    let greater = matches!(operator, ">" | "≥");
    let inclusive = c.eat("=") || matches!(operator, "≥" | "≤");
    let operator = match (greater, inclusive) {
        (true, false) => ">",
        (true, true) => ">=",
        (false, false) => "<",
        (false, true) => "<=",
    };
    let mark = c.mark();
    let time = relative_time(c, field);
    let number = match &time {
        Some((nanos, text)) => Ok((*nanos as f64, text.clone())),
        None => lenient_number(c),
    };
    if let Ok((bound, text)) = number {
        typos::check_detached_unit(c, mark);
        let (min, max) = if greater {
            (if inclusive { bound } else { bound.next_up() }, f64::INFINITY)
        } else {
            (f64::NEG_INFINITY, if inclusive { bound } else { bound.next_down() })
        };
        let integer = time.map(|(nanos, _)| nanos).or_else(|| large_integer(&text));
        let integer_range = integer.map(|bound| match (greater, inclusive) {
            (true, _) => (bound.saturating_add(i64::from(!inclusive)), i64::MAX),
            (false, _) => (i64::MIN, bound.saturating_sub(i64::from(!inclusive))),
        });
        return Ok(FieldTest::Range(NumberRange {
            min,
            max,
            int_bounds: integer_range,
            text: format!("{operator}{}", VerbatimValue(&text)),
        }));
    }
    c.reset(mark);
    let bound = c.value("a number or a string")?;
    let text = format!("{operator}{}", QuotedIfNumeric(&bound));
    // The smallest string greater than the bound is the bound followed by a zero byte.
    let successor = format!("{bound}\0");
    let (min, max) = match (greater, inclusive) {
        (true, true) => (bound, None),
        (true, false) => (successor, None),
        (false, true) => (String::new(), Some(successor)),
        (false, false) => (String::new(), Some(bound)),
    };
    Ok(FieldTest::StringRange(StringRange { min, max, text }))
}

/// Parses `now` or a time such as `now-5m` as Unix nanoseconds, if `field` is the start or end of a span. Otherwise
/// consumes nothing.
///
/// Alerting rules select spans by their end with this. vmalert only loads rules that VictoriaLogs can parse, and there
/// this is a valid string comparison.
fn relative_time(c: &mut LogsqlCursor<'_>, field: Option<&str>) -> Option<(i64, String)> {
    if !matches!(field, Some("start_time_unix_nano" | "end_time_unix_nano")) {
        return None;
    }
    let mark = c.mark();
    let text = c.value("a time").ok().filter(|text| text.starts_with("now"));
    let time = text.and_then(|text| Some((parse_time(&text, c.context.now, c.context.zone_offset)?.ns, text)));
    if time.is_none() {
        c.reset(mark);
    }
    time
}

/// Parses a number, also accepting informal quantities such as `"100 ms"`, `5MS` and `"2 hours"`.
fn lenient_number(c: &mut LogsqlCursor<'_>) -> Result<(f64, String)> {
    let mark = c.mark();
    let error = match number(c) {
        Ok(number) => return Ok(number),
        Err(error) => error,
    };
    c.reset(mark);
    let text = c.value("a number")?;
    parse_quantity(&text).ok_or(error)
}

/// Parses an interval such as `(1, 2]`.
pub(super) fn range(c: &mut LogsqlCursor<'_>) -> Result<Option<FieldTest>> {
    let mark = c.mark();
    let closed_left = c.is("[");
    c.advance();
    let (min, min_text) = number(c)?;
    c.expect(",")?;
    let (max, max_text) = number(c)?;
    if min > max {
        let reason =
            format!("expected the smaller number first, found '{min_text}'; write range[{max_text}, {min_text}]");
        c.record_typo(mark, reason);
    }
    let closed_right = c.eat("]");
    if !closed_right {
        c.expect(")")?;
    }
    let left = if closed_left { '[' } else { '(' };
    let right = if closed_right { ']' } else { ')' };
    let text = format!(
        "range{left}{}, {}{right}",
        VerbatimValue(&min_text),
        VerbatimValue(&max_text)
    );
    let exact_min = large_integer(&min_text).map(|n| n.saturating_add(i64::from(!closed_left)));
    let exact_max = large_integer(&max_text).map(|n| n.saturating_sub(i64::from(!closed_right)));
    let min = if closed_left { min } else { min.next_up() };
    let max = if closed_right { max } else { max.next_down() };
    let needs_exact_bounds = exact_min.is_some() || exact_max.is_some();
    // The other bound may be small or infinite. Round it to an integer and clamp it to 64 bits.
    let integer_range = (needs_exact_bounds && !min.is_nan() && !max.is_nan()).then(|| {
        let exact_min = exact_min.unwrap_or(min.ceil() as i64);
        let exact_max = exact_max.unwrap_or(max.floor() as i64);
        (exact_min, exact_max)
    });
    Ok(Some(FieldTest::Range(NumberRange {
        min,
        max,
        int_bounds: integer_range,
        text,
    })))
}

/// Parses an integer that is too large to be exact in an `f64`, such as a nanosecond timestamp.
fn large_integer(text: &str) -> Option<i64> {
    let integer = parse_int(text).or_else(|| parse_rfc3339(text))?;
    (integer.unsigned_abs() >= 1 << 53).then_some(integer)
}
