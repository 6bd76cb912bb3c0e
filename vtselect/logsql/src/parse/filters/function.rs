//! Parses the arguments of filter functions.

use crate::ast::{AddressRange, FieldTest, FilterValues, LengthRange, StringRange};
use crate::parse::Result;
use crate::parse::cursor::{ARGUMENT_END, CursorMark, LogsqlCursor};
use crate::parse::query::subquery;
use crate::quote::MaybeQuoted;
use crate::regexp::FilterRegexp;
use crate::value::{parse_ipv4, parse_ipv4_cidr, parse_ipv6_cidr, parse_length};

/// Maximum number of uppercase letters in an argument of the common-case functions. Each one doubles the number of
/// spellings to match.
const MAX_UPPERCASE_LETTERS: usize = 10;

/// A function argument. An unquoted `*` is the wildcard.
#[derive(PartialEq, Eq)]
enum FilterFunctionArgument {
    Star,
    Text(String),
}

/// Parses `(a, "b c", *)`.
fn arguments(c: &mut LogsqlCursor<'_>) -> Result<Vec<FilterFunctionArgument>> {
    crate::parse::fields::in_parens(c, |c| {
        if c.eat("*") {
            Ok(FilterFunctionArgument::Star)
        } else {
            c.compound("an argument", ARGUMENT_END)
                .map(FilterFunctionArgument::Text)
        }
    })
}

/// Parses a list of strings.
pub(super) fn list(c: &mut LogsqlCursor<'_>) -> Result<Vec<String>> {
    let text = |argument| match argument {
        FilterFunctionArgument::Star => "*".to_owned(),
        FilterFunctionArgument::Text(text) => text,
    };
    Ok(arguments(c)?.into_iter().map(text).collect())
}

/// Parses a list of exactly `N` strings.
fn exactly<const N: usize>(c: &mut LogsqlCursor<'_>) -> Result<[String; N]> {
    let mark = c.mark();
    let list = list(c)?;
    let found = list.len();
    list.try_into()
        .map_err(|_| c.error_at(mark, format!("expected {N} arguments, found {found}")))
}

/// Parses a list with a single string.
pub(super) fn single(c: &mut LogsqlCursor<'_>) -> Result<String> {
    exactly::<1>(c).map(|[single]| single)
}

/// Parses `(foo)` or `(foo*)`.
pub(super) fn maybe_prefix(
    c: &mut LogsqlCursor<'_>,
    exact: fn(String) -> FieldTest,
    prefix: fn(String) -> FieldTest,
) -> Result<Option<FieldTest>> {
    c.expect("(")?;
    let text = if c.is("*") {
        String::new()
    } else {
        c.compound("a word or a phrase", ARGUMENT_END)?
    };
    let test = if c.is("*") && (text.is_empty() || !c.token().space_before) {
        c.advance();
        prefix(text)
    } else {
        exact(text)
    };
    c.expect(")")?;
    Ok(Some(test))
}

/// Parses a list of values or a subquery that produces them. A list with `*` matches any value.
pub(super) fn values(c: &mut LogsqlCursor<'_>, test: fn(FilterValues) -> FieldTest) -> Result<Option<FieldTest>> {
    let mark = c.mark();
    let list_error = match arguments(c) {
        // The `)` ends a range in a subquery, as in `(f:range[1, 2) | fields f)`.
        Ok(_) if has_open_bracket(c, mark) => c.error("expected quotes around a value with '['"),
        Ok(arguments) if arguments.contains(&FilterFunctionArgument::Star) => {
            if arguments.len() > 1 {
                crate::parse::typos::record_star_in_list(c, mark);
            }
            return Ok(None);
        }
        Ok(_) => {
            c.reset(mark);
            return list(c).map(|list| Some(test(FilterValues::List(list))));
        }
        Err(error) => error,
    };
    c.reset(mark);
    match subquery(c) {
        Ok(None) => Ok(None),
        Ok(Some(subquery)) => Ok(Some(test(FilterValues::Query(Box::new(subquery))))),
        // Report the error of the attempt that got further.
        Err(error) if error.position() >= list_error.position() => Err(error),
        Err(_) => Err(list_error),
    }
}

/// True if the last square bracket since `mark` is an opening one.
fn has_open_bracket(c: &LogsqlCursor<'_>, mark: CursorMark) -> bool {
    let last = c.since(mark).iter().rfind(|token| matches!(token.raw, "[" | "]"));
    last.is_some_and(|token| token.raw == "[")
}

pub(super) fn regexp(c: &mut LogsqlCursor<'_>) -> Result<Option<FieldTest>> {
    let mark = c.mark();
    let text = single(c)?;
    regexp_test(c, mark, &text)
}

/// Builds the test for a regular expression. The expressions that Grafana sends for "all" need no regex matching.
pub(super) fn regexp_test(c: &LogsqlCursor<'_>, mark: CursorMark, text: &str) -> Result<Option<FieldTest>> {
    match text {
        "" | ".*" => Ok(None),
        ".+" => Ok(Some(FieldTest::Prefix(String::new()))),
        _ => match FilterRegexp::unanchored(text) {
            Ok(regexp) => Ok(Some(FieldTest::Regexp(regexp))),
            Err(error) => Err(c.error_at(mark, format!("invalid regular expression '{text}': {error}"))),
        },
    }
}

pub(super) fn string_range(c: &mut LogsqlCursor<'_>) -> Result<Option<FieldTest>> {
    let [min, max] = exactly::<2>(c)?;
    let text = format!("string_range({}, {})", MaybeQuoted(&min), MaybeQuoted(&max));
    Ok(Some(FieldTest::StringRange(StringRange {
        min,
        max: Some(max),
        text,
    })))
}

pub(super) fn length_range(c: &mut LogsqlCursor<'_>) -> Result<Option<FieldTest>> {
    let mark = c.mark();
    let [min, max] = exactly::<2>(c)?;
    let length = |s: &str| parse_length(s).ok_or_else(|| c.error_at(mark, format!("expected a length, found '{s}'")));
    let range = LengthRange {
        min: length(&min)?,
        max: length(&max)?,
        text: format!("{min}, {max}"),
    };
    Ok(Some(FieldTest::LengthRange(range)))
}

pub(super) fn ipv4_range(c: &mut LogsqlCursor<'_>) -> Result<Option<FieldTest>> {
    let (min, max) = addresses(c, "an IPv4 address", parse_ipv4_cidr, parse_ipv4)?;
    Ok(Some(FieldTest::Ipv4Range(AddressRange { min, max })))
}

pub(super) fn ipv6_range(c: &mut LogsqlCursor<'_>) -> Result<Option<FieldTest>> {
    let (min, max) = addresses(c, "an IPv6 address", parse_ipv6_cidr, |s| {
        parse_ipv6_cidr(s).filter(|_| !s.contains('/')).map(|(min, _)| min)
    })?;
    Ok(Some(FieldTest::Ipv6Range(AddressRange { min, max })))
}

/// Parses an address range, given as a network or as two addresses.
fn addresses<A>(
    c: &mut LogsqlCursor<'_>,
    what: &str,
    network: impl Fn(&str) -> Option<(A, A)>,
    address: impl Fn(&str) -> Option<A>,
) -> Result<(A, A)> {
    let mark = c.mark();
    let list = list(c)?;
    let range = match list.as_slice() {
        [one] => network(one),
        [min, max] => address(min).zip(address(max)),
        _ => None,
    };
    range.ok_or_else(|| {
        c.error_at(
            mark,
            format!("expected a network or two of {what}, found '{}'", list.join(", ")),
        )
    })
}

pub(super) fn common_case(c: &mut LogsqlCursor<'_>) -> Result<Vec<String>> {
    let mark = c.mark();
    let list = list(c)?;
    let has_too_many_uppercase =
        |text: &&String| text.chars().filter(|c| c.is_uppercase()).count() > MAX_UPPERCASE_LETTERS;
    match list.iter().find(has_too_many_uppercase) {
        Some(text) => Err(c.error_at(
            mark,
            format!("expected at most {MAX_UPPERCASE_LETTERS} upper-case letters, found '{text}'"),
        )),
        None => Ok(list),
    }
}
