//! Parses filter functions of the form `name(arguments)`. To add one, add a line to the table.

mod compare;
mod function;

use super::Result;
use super::cursor::LogsqlCursor;
use super::filter::{negation, phrase};
use super::lexer::LogsqlTokenKind;
use crate::ast::{FieldTest, LogsqlFilter, PatternAnchor};
pub(super) use compare::comparison;

/// Parses the arguments after the function name. The current token is the opening bracket.
type FilterArgumentsParser = fn(&mut LogsqlCursor<'_>) -> Result<Option<FieldTest>>;

/// The syntax of a filter function. A reserved name must be quoted to be used as a word, while other names are
/// functions only directly before their bracket. `rule` parses the arguments, and returns `None` for a filter that
/// matches every row.
struct FilterFunctionSyntax {
    name: &'static str,
    reserved: bool,
    rule: FilterArgumentsParser,
}

const fn reserved(name: &'static str, rule: FilterArgumentsParser) -> FilterFunctionSyntax {
    FilterFunctionSyntax {
        name,
        reserved: true,
        rule,
    }
}

const fn contextual(name: &'static str, rule: FilterArgumentsParser) -> FilterFunctionSyntax {
    FilterFunctionSyntax {
        name,
        reserved: false,
        rule,
    }
}

const FUNCTIONS: [FilterFunctionSyntax; 23] = [
    reserved("contains_all", |c| function::values(c, FieldTest::ContainsAll)),
    reserved("contains_any", |c| function::values(c, FieldTest::ContainsAny)),
    reserved("eq_field", |c| function::single(c).map(FieldTest::EqField).map(Some)),
    reserved("exact", |c| {
        function::maybe_prefix(c, FieldTest::Exact, FieldTest::ExactPrefix)
    }),
    reserved("i", |c| {
        function::maybe_prefix(c, FieldTest::AnyCasePhrase, FieldTest::AnyCasePrefix)
    }),
    reserved("in", |c| function::values(c, FieldTest::In)),
    reserved("ipv4_range", function::ipv4_range),
    contextual("ipv6_range", function::ipv6_range),
    reserved("le_field", |c| function::single(c).map(FieldTest::LeField).map(Some)),
    reserved("len_range", function::length_range),
    reserved("lt_field", |c| function::single(c).map(FieldTest::LtField).map(Some)),
    reserved("range", compare::range),
    reserved("re", function::regexp),
    reserved("seq", |c| function::list(c).map(FieldTest::Sequence).map(Some)),
    reserved("string_range", function::string_range),
    reserved("value_type", |c| {
        function::single(c).map(FieldTest::ValueType).map(Some)
    }),
    contextual("contains_common_case", |c| {
        function::common_case(c).map(FieldTest::ContainsCommonCase).map(Some)
    }),
    contextual("equals_common_case", |c| {
        function::common_case(c).map(FieldTest::EqualsCommonCase).map(Some)
    }),
    contextual("json_array_contains_any", |c| {
        function::list(c).map(FieldTest::JsonArrayContainsAny).map(Some)
    }),
    contextual("pattern_match", |c| pattern(c, PatternAnchor::None)),
    contextual("pattern_match_full", |c| pattern(c, PatternAnchor::Both)),
    contextual("pattern_match_prefix", |c| pattern(c, PatternAnchor::Start)),
    contextual("pattern_match_suffix", |c| pattern(c, PatternAnchor::End)),
];

/// Parses a negation, a function call, or a word or phrase. The current token is a word or a string.
pub(super) fn function_or_phrase(c: &mut LogsqlCursor<'_>, field: Option<&str>) -> Result<LogsqlFilter> {
    if c.token().kind != LogsqlTokenKind::Word {
        return phrase(c, field);
    }
    if c.is("not") {
        return negation(c, field);
    }
    let called = |function: &&FilterFunctionSyntax| c.is(function.name) && is_called(c, function);
    let Some(function) = FUNCTIONS.iter().find(called) else {
        return phrase(c, field);
    };
    c.advance();
    let test = c.nested(function.rule)?;
    Ok(test.map_or(LogsqlFilter::Any, |test| LogsqlFilter::field(field, test)))
}

fn is_called(c: &LogsqlCursor<'_>, function: &FilterFunctionSyntax) -> bool {
    let bracket = c.next_is("(") || function.name == "range" && c.next_is("[");
    bracket && (function.reserved || c.next_is_adjacent())
}

fn pattern(c: &mut LogsqlCursor<'_>, ends: PatternAnchor) -> Result<Option<FieldTest>> {
    function::single(c).map(|pattern| Some(FieldTest::PatternMatch(ends, pattern)))
}
