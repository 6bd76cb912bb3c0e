//! AST nodes for filters, which decide whether a row matches.

use std::fmt;
use std::net::Ipv6Addr;

pub use common_plan::query::text_filter::PatternAnchor;

use super::field::write_separated;
use super::{
    AddressRange, DayRange, FieldPattern, FilterValues, LengthRange, NumberRange, StreamIdFilter, StreamSelector,
    StringRange, TimeFilter, WeekRange,
};
use crate::quote::MaybeQuoted;
use crate::regexp::FilterRegexp;
use crate::value::format_ipv4;

/// The field that a filter applies to if it names none.
pub(crate) const MESSAGE: &str = "_msg";

/// A condition on a row.
#[derive(Debug, Clone, PartialEq)]
pub enum LogsqlFilter {
    /// `*`: every row.
    Any,
    /// A conjunction of at least two filters, none of which is an `And`.
    And(Vec<LogsqlFilter>),
    /// A disjunction of at least two filters, none of which is an `Or`.
    Or(Vec<LogsqlFilter>),
    /// The negation of a filter that is not itself a `Not`.
    Not(Box<LogsqlFilter>),
    /// `{...}`: the stream of the row.
    Stream(StreamSelector),
    /// `_stream_id:...`.
    StreamId(StreamIdFilter),
    /// `_time:...`.
    Time(TimeFilter),
    /// `_time:day_range...`.
    DayRange(DayRange),
    /// `_time:week_range...`.
    WeekRange(WeekRange),
    /// `field:test`. A name that ends with `*` is a prefix, and the test must match one of the fields that have it.
    Field(String, FieldTest),
}

/// A condition on the value of a field. A missing field has the value "".
#[derive(Debug, Clone, PartialEq)]
pub enum FieldTest {
    /// `foo`, `"foo bar"`: contains the phrase. Each end of the phrase that is a word character must be at a word
    /// boundary. `""` matches the empty value.
    Phrase(String),
    /// `foo*`: like a phrase, but needs no word boundary at the end. `*` matches any non-empty value.
    Prefix(String),
    /// `*foo*`: contains the substring.
    Substring(String),
    /// `i(foo)`: a case-insensitive phrase.
    AnyCasePhrase(String),
    /// `i(foo*)`: a case-insensitive prefix.
    AnyCasePrefix(String),
    /// `=foo`: equals the string.
    Exact(String),
    /// `=foo*`: starts with the string.
    ExactPrefix(String),
    /// `~"re"`: contains a match of the regular expression.
    Regexp(FilterRegexp),
    /// `in(...)`: equals one of the values.
    In(FilterValues),
    /// `contains_all(...)`: contains all of the phrases.
    ContainsAll(FilterValues),
    /// `contains_any(...)`: contains one of the phrases.
    ContainsAny(FilterValues),
    /// `seq(...)`: contains the phrases in this order without overlap.
    Sequence(Vec<String>),
    /// `> 5`, `range(1, 2]`: is a number in the range.
    Range(NumberRange),
    /// `> foo`, `string_range(a, b)`.
    StringRange(StringRange),
    /// `len_range(1, 2)`: its length in characters is in the range.
    LengthRange(LengthRange),
    /// `ipv4_range(...)`: is an IPv4 address in the range.
    Ipv4Range(AddressRange<u32>),
    /// `ipv6_range(...)`: is an IPv6 address in the range.
    Ipv6Range(AddressRange<Ipv6Addr>),
    /// `value_type(...)`: is stored with this type.
    ValueType(String),
    /// `eq_field(g)`: equals the value of another field.
    EqField(String),
    /// `le_field(g)`: is at most the value of another field.
    LeField(String),
    /// `lt_field(g)`: is less than the value of another field.
    LtField(String),
    /// `pattern_match(...)`: matches a pattern such as `abc <N> <IP4>`.
    PatternMatch(PatternAnchor, String),
    /// `json_array_contains_any(...)`: is a JSON array with one of the values.
    JsonArrayContainsAny(Vec<String>),
    /// `equals_common_case(...)`: equals one of the values as given, in lower case or in upper case.
    EqualsCommonCase(Vec<String>),
    /// `contains_common_case(...)`: contains one of the phrases in one of those same spellings.
    ContainsCommonCase(Vec<String>),
}

impl LogsqlFilter {
    /// Creates a filter on `field`, which defaults to `_msg`. A `*` without a field matches every row.
    pub(crate) fn field(field: Option<&str>, test: FieldTest) -> Self {
        let field = field.unwrap_or(MESSAGE);
        match test {
            FieldTest::Prefix(prefix) if field == MESSAGE && prefix.is_empty() => Self::Any,
            test => Self::Field(field.to_owned(), test),
        }
    }

    /// Returns the conjunction of `filters`. Nested `And`s are flattened, and a single filter is returned as is.
    pub fn and(filters: Vec<Self>) -> Self {
        let mut all = Vec::with_capacity(filters.len());
        for filter in filters {
            match filter {
                Self::And(inner) => all.extend(inner),
                other => all.push(other),
            }
        }
        combine_unless_single(all, Self::And)
    }

    /// Returns the disjunction of `filters`. Nested `Or`s are flattened, and a single filter is returned as is.
    pub fn or(filters: Vec<Self>) -> Self {
        let mut any = Vec::with_capacity(filters.len());
        for filter in filters {
            match filter {
                Self::Or(inner) => any.extend(inner),
                other => any.push(other),
            }
        }
        combine_unless_single(any, Self::Or)
    }

    /// Returns the negation. A double negation cancels out.
    pub fn negate(self) -> Self {
        match self {
            Self::Not(inner) => *inner,
            other => Self::Not(Box::new(other)),
        }
    }

    /// True for `*`, which matches every row.
    pub fn is_star(&self) -> bool {
        matches!(self, Self::Any)
    }
}

fn combine_unless_single(
    mut filters: Vec<LogsqlFilter>,
    combine: fn(Vec<LogsqlFilter>) -> LogsqlFilter,
) -> LogsqlFilter {
    match filters.len() {
        1 => filters.swap_remove(0),
        _ => combine(filters),
    }
}

impl fmt::Display for LogsqlFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Any => f.write_str("*"),
            Self::And(filters) => write_separated(f, filters.iter().map(AndOperand), " "),
            Self::Or(filters) => write_separated(f, filters, " or "),
            Self::Not(filter) if matches!(**filter, Self::And(_) | Self::Or(_)) => write!(f, "!({filter})"),
            Self::Not(filter) => write!(f, "!{filter}"),
            Self::Stream(selector) => selector.fmt(f),
            Self::StreamId(ids) => write!(f, "_stream_id:{ids}"),
            Self::Time(time) => time.fmt(f),
            Self::DayRange(range) => range.fmt(f),
            Self::WeekRange(range) => range.fmt(f),
            Self::Field(field, test) if field == MESSAGE => test.fmt(f),
            Self::Field(field, test) => write!(f, "{}:{test}", FieldPattern::new(field)),
        }
    }
}

/// Displays an operand of an `And`, in parentheses if it is an `Or`.
struct AndOperand<'a>(&'a LogsqlFilter);

impl fmt::Display for AndOperand<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            LogsqlFilter::Or(_) => write!(f, "({})", self.0),
            other => other.fmt(f),
        }
    }
}

impl fmt::Display for FieldTest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Phrase(phrase) => MaybeQuoted(phrase).fmt(f),
            Self::Prefix(prefix) => write_prefix(f, prefix),
            Self::Substring(text) => write!(f, "*{}*", MaybeQuoted(text)),
            Self::AnyCasePhrase(phrase) => write!(f, "i({})", MaybeQuoted(phrase)),
            Self::AnyCasePrefix(prefix) => {
                f.write_str("i(")?;
                write_prefix(f, prefix)?;
                f.write_str(")")
            }
            Self::Exact(value) => write!(f, "={}", MaybeQuoted(value)),
            Self::ExactPrefix(prefix) => write!(f, "={}*", MaybeQuoted(prefix)),
            Self::Regexp(regexp) => write!(f, "~{}", MaybeQuoted(regexp.text())),
            Self::In(values) => write!(f, "in({values})"),
            Self::ContainsAll(values) => write!(f, "contains_all({values})"),
            Self::ContainsAny(values) => write!(f, "contains_any({values})"),
            Self::Sequence(phrases) => write_call(f, "seq", phrases),
            Self::Range(range) => range.fmt(f),
            Self::StringRange(range) => range.fmt(f),
            Self::LengthRange(range) => write!(f, "len_range({range})"),
            Self::Ipv4Range(range) => write!(f, "ipv4_range({}, {})", format_ipv4(range.min), format_ipv4(range.max)),
            Self::Ipv6Range(range) => write!(f, "ipv6_range({range})"),
            Self::ValueType(kind) => write!(f, "value_type({})", MaybeQuoted(kind)),
            Self::EqField(field) => write!(f, "eq_field({})", MaybeQuoted(field)),
            Self::LeField(field) => write!(f, "le_field({})", MaybeQuoted(field)),
            Self::LtField(field) => write!(f, "lt_field({})", MaybeQuoted(field)),
            Self::PatternMatch(ends, pattern) => write!(f, "{}({})", pattern_function(*ends), MaybeQuoted(pattern)),
            Self::JsonArrayContainsAny(values) => write_call(f, "json_array_contains_any", values),
            Self::EqualsCommonCase(values) => write_call(f, "equals_common_case", values),
            Self::ContainsCommonCase(phrases) => write_call(f, "contains_common_case", phrases),
        }
    }
}

/// Returns the name of the `pattern_match` function for the given anchoring.
fn pattern_function(anchor: PatternAnchor) -> &'static str {
    match anchor {
        PatternAnchor::None => "pattern_match",
        PatternAnchor::Start => "pattern_match_prefix",
        PatternAnchor::End => "pattern_match_suffix",
        PatternAnchor::Both => "pattern_match_full",
    }
}

fn write_prefix(f: &mut fmt::Formatter<'_>, prefix: &str) -> fmt::Result {
    if prefix.is_empty() {
        f.write_str("*")
    } else {
        write!(f, "{}*", MaybeQuoted(prefix))
    }
}

fn write_call(f: &mut fmt::Formatter<'_>, function: &str, arguments: &[String]) -> fmt::Result {
    write!(f, "{function}(")?;
    write_separated(f, arguments.iter().map(|argument| MaybeQuoted(argument)), ",")?;
    f.write_str(")")
}
