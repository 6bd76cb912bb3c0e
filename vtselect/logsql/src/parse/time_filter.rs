//! Parses the filter after `_time:`.

use super::Result;
use super::cursor::LogsqlCursor;
use crate::ast::{DayRange, LogsqlFilter, TimeFilter, WeekRange};
use crate::value::{LogsqlTimeRange, ParsedTime, parse_clock_time, parse_duration, parse_quantity, parse_time};
use common_plan::query::scalar::{TimeArgument, TimeRole, parse_unix_timestamp};

const WEEKDAY_NAMES: [(&str, &str); 7] = [
    ("sun", "sunday"),
    ("mon", "monday"),
    ("tue", "tuesday"),
    ("wed", "wednesday"),
    ("thu", "thursday"),
    ("fri", "friday"),
    ("sat", "saturday"),
];

/// Parses a time range, `day_range...` or `week_range...`.
pub(super) fn time_filter(c: &mut LogsqlCursor<'_>) -> Result<LogsqlFilter> {
    if c.eat("day_range") {
        day_range(c).map(LogsqlFilter::DayRange)
    } else if c.eat("week_range") {
        week_range(c).map(LogsqlFilter::WeekRange)
    } else {
        time_range(c).map(LogsqlFilter::Time)
    }
}

/// Parses a range with an optional offset. An offset on its own selects everything up to that long ago.
fn time_range(c: &mut LogsqlCursor<'_>) -> Result<TimeFilter> {
    let (range, text) = if c.is("offset") {
        (
            LogsqlTimeRange {
                start: i64::MIN,
                end: c.context.now,
            },
            String::new(),
        )
    } else {
        range(c)?
    };
    let (offset, offset_text) = offset(c)?;
    let text = if text.is_empty() {
        offset_text.trim_start().to_owned()
    } else {
        text + &offset_text
    };
    let start = if range.start == i64::MIN {
        i64::MIN
    } else {
        range.start.saturating_sub(offset)
    };
    Ok(TimeFilter {
        range: LogsqlTimeRange {
            start,
            end: range.end.saturating_sub(offset),
        },
        text,
    })
}

/// Parses an optional ` offset 1h`. Returns the offset in nanoseconds and its source text.
fn offset(c: &mut LogsqlCursor<'_>) -> Result<(i64, String)> {
    if !c.eat("offset") {
        return Ok((0, String::new()));
    }
    let (offset, text) = duration(c)?;
    Ok((offset, format!(" offset {text}")))
}

fn range(c: &mut LogsqlCursor<'_>) -> Result<(LogsqlTimeRange, String)> {
    if c.is_any(&["[", "("]) {
        return bracketed(c);
    }
    let symbol = c.token().raw;
    let before = symbol == "<";
    let after = symbol == ">";
    let mut operator = String::new();
    if before || after {
        c.advance();
        operator.push_str(symbol);
    }
    let inclusive = c.eat("=");
    if inclusive {
        operator.push('=');
    }
    let strict = (before || after) && !inclusive;
    if is_absolute(c) {
        let mark = c.mark();
        let is_instant = c.is("now") || is_unix_timestamp(c);
        let (time, text) = time(c)?;
        if is_instant && !before && !after {
            let reason = format!("expected a time range, found the timestamp '{text}'; write _time:>={text}");
            c.record_typo(mark, reason);
        }
        let open = i64::from(strict);
        let start = if before { i64::MIN } else { time.ns.saturating_add(open) };
        let end = if after {
            i64::MAX
        } else if strict {
            time.ns.saturating_sub(1)
        } else {
            time.last_ns
        };
        return Ok((LogsqlTimeRange { start, end }, operator + &text));
    }
    let (age, text) = duration(c)?;
    let now = c.context.now;
    let age = age.saturating_abs();
    let range = if after {
        LogsqlTimeRange {
            start: i64::MIN,
            end: now.saturating_sub(age.saturating_add(i64::from(strict))),
        }
    } else {
        LogsqlTimeRange {
            start: now.saturating_sub(age - i64::from(strict)),
            end: now,
        }
    };
    Ok((range, operator + &text))
}

/// Parses an interval such as `[a, b)`. An inclusive end covers the whole of the last unit that it specifies.
fn bracketed(c: &mut LogsqlCursor<'_>) -> Result<(LogsqlTimeRange, String)> {
    let mark = c.mark();
    let closed_left = c.is("[");
    c.advance();
    let (from, from_text) = time(c)?;
    c.expect(",")?;
    let (to, to_text) = time(c)?;
    if from.ns > to.last_ns {
        let reason = format!("expected the earlier time first, found '{from_text}'; write [{to_text}, {from_text}]");
        c.record_typo(mark, reason);
    }
    let closed_right = c.eat("]");
    if !closed_right && !c.eat(")") {
        return Err(c.expected("']' or ')'"));
    }
    let (left, start) = if closed_left {
        ('[', from.ns)
    } else {
        ('(', from.ns.saturating_add(1))
    };
    let (right, end) = if closed_right {
        (']', to.last_ns)
    } else {
        (')', to.ns.saturating_sub(1))
    };
    Ok((
        LogsqlTimeRange { start, end },
        format!("{left}{from_text},{to_text}{right}"),
    ))
}

/// True at `now`, at a Unix timestamp, or at a token that starts with a year.
fn is_absolute(c: &LogsqlCursor<'_>) -> bool {
    let text = c.token().text.as_bytes();
    let year = text.len() >= 4 && text.iter().take(4).all(u8::is_ascii_digit);
    c.is("now") || is_unix_timestamp(c) || year && text.get(4).is_none_or(|next| b"-+Zz".contains(next))
}

/// A shorter number is a year, or a duration without its unit.
fn is_unix_timestamp(c: &LogsqlCursor<'_>) -> bool {
    let text = &c.token().text;
    text.len() >= 9 && parse_unix_timestamp(text).is_some()
}

fn time(c: &mut LogsqlCursor<'_>) -> Result<(ParsedTime, String)> {
    let mark = c.mark();
    let text = date_and_time(c)?;
    match parse_time(&text, c.context.now, c.context.zone_offset) {
        Some(time) => {
            // A year covers a period. Any other number is a Unix timestamp.
            let is_timestamp = time.ns == time.last_ns && parse_unix_timestamp(&text).is_some();
            if is_timestamp
                && TimeArgument::parse(&text, TimeRole::End).is_err()
                && let Err(error) = TimeArgument::parse(&text, TimeRole::Start)
            {
                c.record_typo(mark, error.to_string());
            }
            Ok((time, text))
        }
        None => Err(c.error_at(mark, format!("expected a time, found '{text}'"))),
    }
}

/// Parses a time whose parts may be separated by spaces: `2026-12-20 15:48 +02:00` becomes `2026-12-20T15:48+02:00`.
fn date_and_time(c: &mut LogsqlCursor<'_>) -> Result<String> {
    let mut text = c.value("a time")?;
    if is_date(&text) && at_time_of_day(c) {
        text = format!("{text} {}", c.value("a time of day")?);
        let is_zone = c.adjacent_tokens(0).get(2).is_some_and(|colon| colon.raw == ":");
        if c.is_any(&["+", "-"]) && is_zone {
            text = format!("{text} {}", c.value("a time zone")?);
        } else if c.eat("utc") || c.eat("gmt") || c.eat("z") {
            text.push('Z');
        }
    }
    let mut parts = text.split_whitespace();
    Ok(match (parts.next(), parts.next()) {
        (Some(date), Some(clock)) if is_date(date) => format!("{date}T{clock}{}", parts.collect::<String>()),
        _ => text,
    })
}

fn is_date(text: &str) -> bool {
    let digit_or_dash = |(i, byte): (usize, u8)| {
        if matches!(i, 4 | 7) {
            byte == b'-'
        } else {
            byte.is_ascii_digit()
        }
    };
    text.len() == "2006-01-02".len() && text.bytes().enumerate().all(digit_or_dash)
}

/// True at a time of day such as `15:04`, which cannot be a field name.
fn at_time_of_day(c: &LogsqlCursor<'_>) -> bool {
    let is_number = |text: &str| text.len() == 2 && text.bytes().all(|byte| byte.is_ascii_digit());
    matches!(c.adjacent_tokens(0), [hour, colon, minute, ..] if is_number(hour.raw) && colon.raw == ":" && minute.raw.get(..2).is_some_and(is_number))
}

fn duration(c: &mut LogsqlCursor<'_>) -> Result<(i64, String)> {
    let mark = c.mark();
    let text = c.value("a duration")?;
    match parse_duration(&text) {
        Some(duration) => Ok((duration, text)),
        None => {
            let suggestion = suggest_duration(&text, c.token().raw).map(|duration| format!("; write {duration}"));
            let reason = format!("expected a duration, found '{text}'{}", suggestion.unwrap_or_default());
            Err(c.error_at(mark, reason))
        }
    }
}

/// Suggests the canonical form of an informal duration such as `15 min` or `last 2h`. `next` may be its second word.
fn suggest_duration(text: &str, next: &str) -> Option<String> {
    let combined = if text.eq_ignore_ascii_case("last") {
        next.to_owned()
    } else {
        format!("{text}{next}")
    };
    let quantities = [text, combined.as_str()].into_iter().filter_map(parse_quantity);
    quantities
        .map(|(_, canonical)| canonical)
        .find(|canonical| parse_duration(canonical).is_some())
}

fn day_range(c: &mut LogsqlCursor<'_>) -> Result<DayRange> {
    let (bounds, [start, end], text) = interval(c, "a time of day as hh:mm", parse_clock_time)?;
    let (offset, offset_text) = offset(c)?;
    // An excluded end at midnight is the end of the day.
    let wraps = start > end || bounds.open_right && end == 0;
    let start = start + i64::from(bounds.open_left);
    let end = end - i64::from(bounds.open_right);
    Ok(DayRange {
        wraps,
        start,
        end,
        offset,
        text: text + &offset_text,
    })
}

fn week_range(c: &mut LogsqlCursor<'_>) -> Result<WeekRange> {
    let (bounds, [start, end], text) = interval(c, "a day of the week", parse_weekday)?;
    let (offset, offset_text) = offset(c)?;
    // An excluded Sunday or Saturday stands for that of the adjacent week.
    let wraps = start > end || bounds.open_right && end == 0 || bounds.open_left && start == 6;
    let start = start + i8::from(bounds.open_left);
    let end = end - i8::from(bounds.open_right);
    Ok(WeekRange {
        wraps,
        start,
        end,
        offset,
        text: text + &offset_text,
    })
}

struct IntervalBrackets {
    open_left: bool,
    open_right: bool,
}

/// Parses an interval such as `[a, b)`. Returns its brackets, its two bounds and its text.
fn interval<T>(
    c: &mut LogsqlCursor<'_>,
    what: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<(IntervalBrackets, [T; 2], String)> {
    let open_left = c.is("(");
    if !open_left && !c.is("[") {
        return Err(c.expected("'[' or '('"));
    }
    c.advance();
    let bound = |c: &mut LogsqlCursor<'_>| {
        let mark = c.mark();
        let text = c.value(what)?;
        let parsed = parse(&text).ok_or_else(|| c.error_at(mark, format!("expected {what}, found '{text}'")))?;
        Ok((parsed, text))
    };
    let (start, start_text) = bound(c)?;
    c.expect(",")?;
    let (end, end_text) = bound(c)?;
    let open_right = c.eat(")");
    if !open_right && !c.eat("]") {
        return Err(c.expected("']' or ')'"));
    }
    let left = if open_left { '(' } else { '[' };
    let right = if open_right { ')' } else { ']' };
    Ok((
        IntervalBrackets { open_left, open_right },
        [start, end],
        format!("{left}{start_text}, {end_text}{right}"),
    ))
}

/// Parses a weekday name. Sunday is 0.
fn parse_weekday(s: &str) -> Option<i8> {
    let day = WEEKDAY_NAMES
        .iter()
        .position(|(short, long)| s.eq_ignore_ascii_case(short) || s.eq_ignore_ascii_case(long))?;
    i8::try_from(day).ok()
}
