//! Comparisons, `> < >= <= = != ~ !~`, and `range(...)`.

use super::super::super::ast::{FieldTest, Filter, NumberRange, StringRange};
use super::super::super::quote::{QuotedString, Verbatim};
use super::super::super::value::{parse_int, parse_quantity, parse_rfc3339};
use super::super::Result;
use super::super::cursor::{ARGUMENT_END, Cursor};
use super::super::fields::number;
use super::super::typos;
use super::function::regexp_test;

/// A filter that begins with the sign of a comparison.
pub(in super::super) fn comparison(c: &mut Cursor<'_>, field: Option<&str>) -> Result<Filter> {
    if field.is_none() {
        typos::without_field(c);
    }
    let mark = c.mark();
    let sign = c.token().raw;
    c.advance();
    typos::after_sign(c, mark, field);
    let test = match sign {
        ">" | "<" | "≥" | "≤" => Some(order(c, sign)?),
        "=" | "!=" | "≠" => Some(equal(c, field)?),
        _ => {
            let mark = c.mark();
            let text = c.value("a regular expression")?;
            regexp_test(c, mark, &text)?
        }
    };
    let filter = test.map_or(Filter::Any, |test| Filter::field(field, test));
    Ok(if sign.starts_with(['!', '≠']) {
        Filter::Not(Box::new(filter))
    } else {
        filter
    })
}

/// A value or a `prefix*`.
fn equal(c: &mut Cursor<'_>, field: Option<&str>) -> Result<FieldTest> {
    let mark = c.mark();
    let text = if c.is("*") {
        String::new()
    } else {
        c.compound("a value", ARGUMENT_END)?
    };
    typos::after_number(c, mark);
    if c.is("*") && (text.is_empty() || !c.token().spaced) {
        c.advance();
        typos::after_star(c, mark, field);
        return Ok(FieldTest::ExactPrefix(text));
    }
    Ok(FieldTest::Exact(text))
}

/// The bound of `>`, `>=`, `<` or `<=`: a number, or any other text, which is compared as a string.
fn order(c: &mut Cursor<'_>, sign: &str) -> Result<FieldTest> {
    let greater = matches!(sign, ">" | "≥");
    let inclusive = c.eat("=") || matches!(sign, "≥" | "≤");
    let sign = match (greater, inclusive) {
        (true, false) => ">",
        (true, true) => ">=",
        (false, false) => "<",
        (false, true) => "<=",
    };
    let mark = c.mark();
    if let Ok((bound, text)) = typed_number(c) {
        typos::after_number(c, mark);
        let (min, max) = if greater {
            (if inclusive { bound } else { bound.next_up() }, f64::INFINITY)
        } else {
            (f64::NEG_INFINITY, if inclusive { bound } else { bound.next_down() })
        };
        let whole = large_integer(&text).map(|bound| match (greater, inclusive) {
            (true, _) => (bound.saturating_add(i64::from(!inclusive)), i64::MAX),
            (false, _) => (i64::MIN, bound.saturating_sub(i64::from(!inclusive))),
        });
        return Ok(FieldTest::Range(NumberRange {
            min,
            max,
            whole,
            text: format!("{sign}{}", Verbatim(&text)),
        }));
    }
    c.reset(mark);
    let bound = c.value("a number or a string")?;
    let text = format!("{sign}{}", QuotedString(&bound));
    // The string right after the bound is the bound with a zero byte.
    let next = format!("{bound}\0");
    let (min, max) = match (greater, inclusive) {
        (true, true) => (bound, None),
        (true, false) => (next, None),
        (false, true) => (String::new(), Some(next)),
        (false, false) => (String::new(), Some(bound)),
    };
    Ok(FieldTest::StringRange(StringRange { min, max, text }))
}

/// A number, also spelled as people write quantities: `"100 ms"`, `5MS`, `"2 hours"`.
fn typed_number(c: &mut Cursor<'_>) -> Result<(f64, String)> {
    let mark = c.mark();
    let error = match number(c) {
        Ok(number) => return Ok(number),
        Err(error) => error,
    };
    c.reset(mark);
    let text = c.value("a number")?;
    parse_quantity(&text).ok_or(error)
}

/// `(1, 2]` and the like.
pub(super) fn range(c: &mut Cursor<'_>) -> Result<Option<FieldTest>> {
    let (mark, closed_left) = (c.mark(), c.is("["));
    c.advance();
    let (min, min_text) = number(c)?;
    c.expect(",")?;
    let (max, max_text) = number(c)?;
    if min > max {
        let reason =
            format!("expected the smaller number first, found '{min_text}'; write range[{max_text}, {min_text}]");
        c.typo(mark, reason);
    }
    let closed_right = c.eat("]");
    if !closed_right {
        c.expect(")")?;
    }
    let (left, right) = (
        if closed_left { '[' } else { '(' },
        if closed_right { ']' } else { ')' },
    );
    let text = format!("range{left}{}, {}{right}", Verbatim(&min_text), Verbatim(&max_text));
    let least = large_integer(&min_text).map(|n| n.saturating_add(i64::from(!closed_left)));
    let greatest = large_integer(&max_text).map(|n| n.saturating_sub(i64::from(!closed_right)));
    let min = if closed_left { min } else { min.next_up() };
    let max = if closed_right { max } else { max.next_down() };
    let is_rounded = least.is_some() || greatest.is_some();
    // The other bound may be small or infinite: it is cut to whole numbers, and to those of 64 bits.
    let whole = (is_rounded && !min.is_nan() && !max.is_nan()).then(|| {
        let least = least.unwrap_or(min.ceil() as i64);
        let greatest = greatest.unwrap_or(max.floor() as i64);
        (least, greatest)
    });
    Ok(Some(FieldTest::Range(NumberRange { min, max, whole, text })))
}

/// A whole number that a `f64` does not hold exactly, such as a time in nanoseconds.
fn large_integer(text: &str) -> Option<i64> {
    let integer = parse_int(text).or_else(|| parse_rfc3339(text))?;
    (integer.unsigned_abs() >= 1 << 53).then_some(integer)
}
