//! `stats by (a, b:bucket offset o) fn(...) if (...) as r, fn(...) switch(case (...) as s, default as t)`: aggregation.

use common_plan::query::scalar::{SECOND, WEEK};
use std::fmt;

use super::{PipeSyntax, visit_condition, write_by, write_condition};
use crate::ast::{LogsqlFilter, PipeChild, StatsFunc, write_separated};
use crate::fields::TIME;
use crate::parse::Result;
use crate::parse::cursor::{LogsqlCursor, NAME_END};
use crate::parse::fields::{MESSAGE, complete_computed_name, in_parens, name};
use crate::parse::filter::{condition, filter_in_parens};
use crate::parse::stats::function;
use crate::quote::MaybeQuoted;
use crate::value::{BucketSize, BucketSpec, parse_duration, parse_int, parse_quantity};

/// Aggregates groups of rows.
#[derive(Debug, Clone, PartialEq)]
pub struct StatsPipe {
    /// The fields to group by. If empty, all rows form a single group.
    pub by: Vec<StatsGroupBy>,
    /// The functions to evaluate for each group, at least one.
    pub calls: Vec<StatsCall>,
}

/// A field to group by.
#[derive(Debug, Clone, PartialEq)]
pub struct StatsGroupBy {
    /// The field name.
    pub field: String,
    /// The buckets to which values are rounded down.
    pub bucket: Option<BucketSpec>,
    /// Source text of the bucket size and offset.
    bucket_text: String,
}

/// A function with its condition and output field.
#[derive(Debug, Clone, PartialEq)]
pub struct StatsCall {
    /// The function.
    pub func: StatsFunc,
    /// Selects the rows that the function aggregates.
    pub condition: Option<LogsqlFilter>,
    /// The output field.
    pub result: String,
}

impl StatsPipe {
    /// Returns the seconds that a group covers, if the pipe groups by time buckets of a fixed length.
    pub fn time_bucket_seconds(&self) -> Option<f64> {
        let mut buckets = self.by.iter().filter(|by| by.field == TIME).filter_map(|by| by.bucket);
        let nanos = buckets.find_map(|bucket| match bucket.size {
            BucketSize::Number(nanos) if nanos > 0.0 => Some(nanos),
            BucketSize::Week => Some(WEEK as f64),
            _ => None,
        })?;
        Some(nanos / SECOND as f64)
    }
}

impl StatsGroupBy {
    /// Groups by a field without bucketing.
    pub fn field(name: impl Into<String>) -> Self {
        Self {
            field: name.into(),
            bucket: None,
            bucket_text: String::new(),
        }
    }

    /// Groups by buckets of a field. `size` and `offset` use query syntax. Returns `None` if they are invalid.
    pub fn bucketed(name: impl Into<String>, size: &str, offset: Option<&str>) -> Option<Self> {
        let bucket = BucketSpec {
            size: BucketSize::parse(size)?,
            offset: offset.map_or(Some(0.0), BucketSpec::parse_offset)?,
        };
        let text = offset.map_or_else(|| format!(":{size}"), |offset| format!(":{size} offset {offset}"));
        Some(Self {
            field: name.into(),
            bucket: Some(bucket),
            bucket_text: text,
        })
    }
}

impl PipeSyntax for StatsPipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        parse(c)
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_by(f, "by", &self.by)?;
        f.write_str(" ")?;
        write_separated(f, &self.calls, ", ")
    }

    fn for_each_part(&mut self, visit: &mut dyn FnMut(PipeChild<'_>)) {
        self.calls
            .iter_mut()
            .for_each(|call| visit_condition(&mut call.condition, visit));
    }
}

/// Parses the arguments of `stats`, which may also appear without the keyword.
pub(super) fn parse(c: &mut LogsqlCursor<'_>) -> Result<StatsPipe> {
    let by = if c.eat("by") || c.is("(") {
        in_parens(c, group_by)?
    } else {
        Vec::new()
    };
    let mut stats = StatsPipe { by, calls: Vec::new() };
    loop {
        let mark = c.mark();
        for call in calls(c)? {
            if stats.by.iter().any(|by| by.field == call.result)
                || stats.calls.iter().any(|other| other.result == call.result)
            {
                return Err(c.error_at(
                    mark,
                    format!("the result name '{}' is already used in this pipe", call.result),
                ));
            }
            stats.calls.push(call);
        }
        if !c.eat(",") {
            break;
        }
    }
    if c.at_part_end() {
        Ok(stats)
    } else if c.is("by") || c.previous().is_some_and(|token| token.raw.eq_ignore_ascii_case("by")) {
        // The user wrote `count() by (a)`, as in other query languages.
        Err(c.error("expected 'by' before the functions; write stats by (...) count()"))
    } else {
        Err(c.expected("',' or the end of the pipe"))
    }
}

/// Parses a function with its result, or with the results of its `switch`.
fn calls(c: &mut LogsqlCursor<'_>) -> Result<Vec<StatsCall>> {
    let mark = c.mark();
    let func = function(c)?;
    // Without a parenthesis, the word is the result name.
    if c.is("switch") && c.next_is("(") {
        let func_tokens = c.since(mark).len();
        c.advance();
        return switch(c, &func, func_tokens);
    }
    let condition = condition(c)?;
    let result = if c.is(",") || c.at_part_end() {
        condition
            .as_ref()
            .map_or_else(|| func.to_string(), |condition| format!("{func} if ({condition})"))
    } else {
        c.eat("as");
        name(c)?
    };
    Ok(vec![StatsCall {
        func,
        condition,
        result,
    }])
}

/// Parses `(case (filter) as a, default as b)` into one call of `func` each. A row counts in every case that it
/// matches, and in `default` if it matches none.
fn switch(c: &mut LogsqlCursor<'_>, func: &StatsFunc, func_tokens: usize) -> Result<Vec<StatsCall>> {
    let mark = c.mark();
    let copied_before = c.copied_tokens;
    let cases = in_parens(c, switch_case)?;
    let defaults = cases.iter().filter(|(condition, _)| condition.is_none()).count();
    if cases.is_empty() || defaults > 1 {
        return Err(c.error_at(
            mark,
            "expected a 'switch' with cases, of which at most one is 'default'",
        ));
    }
    // `default` has a copy of all filters, so each level of nested subqueries could double the size of the query.
    let filter_tokens = c.since(mark).len() + (c.copied_tokens - copied_before);
    c.copied_tokens += defaults * filter_tokens + cases.len() * func_tokens;
    c.check_limits()?;
    let filters: Vec<LogsqlFilter> = cases.iter().filter_map(|(condition, _)| condition.clone()).collect();
    let mut otherwise = (!filters.is_empty()).then(|| LogsqlFilter::or(filters).negate());
    let calls = cases.into_iter().map(|(condition, result)| StatsCall {
        func: func.clone(),
        condition: condition.or_else(|| otherwise.take()),
        result,
    });
    Ok(calls.collect())
}

/// Parses a case of `switch`. Returns its filter, which `default` lacks, and its result name.
fn switch_case(c: &mut LogsqlCursor<'_>) -> Result<(Option<LogsqlFilter>, String)> {
    let condition = if c.eat("case") || c.eat("if") {
        Some(filter_in_parens(c)?)
    } else if c.eat("default") {
        None
    } else {
        return Err(c.expected("'case' or 'default'"));
    };
    c.eat("as");
    Ok((condition, name(c)?))
}

/// Parses `field`, `field:1h`, `field:/24` or `field:1h offset -5m`.
fn group_by(c: &mut LogsqlCursor<'_>) -> Result<StatsGroupBy> {
    let field = c.compound("a field", NAME_END)?;
    let field = if field.is_empty() {
        MESSAGE.to_owned()
    } else {
        complete_computed_name(c, field)
    };
    if !c.eat(":") {
        return Ok(StatsGroupBy::field(field));
    }
    let mark = c.mark();
    let size = token_with_prefix(c, "/", "the size of a bucket")?;
    let offset = if c.eat("offset") {
        Some(token_with_prefix(c, "-", "the offset of a bucket")?)
    } else {
        None
    };
    let by = StatsGroupBy::bucketed(&field, &size, offset.as_deref());
    if field == TIME
        && let Some(invalid) = [Some(&size), offset.as_ref()]
            .into_iter()
            .flatten()
            .find(|text| !is_plausible_time_step(text))
    {
        let reason = invalid_time_step_message(invalid);
        if by.is_none() {
            return Err(c.error_at(mark, reason));
        }
        c.record_typo(mark, reason);
    }
    by.ok_or_else(|| {
        c.error_at(
            mark,
            format!("expected the size and the offset of a bucket of '{field}', found '{size}'; a name with a colon needs quotes: \"{field}:{size}\""),
        )
    })
}

/// True if `text` is a plausible time step: a duration, the name of a unit, or zero or a large integer. Any other size
/// would also be read as nanoseconds, so `1M` would be a million. Bare numbers come only from generated queries, and
/// those are large.
fn is_plausible_time_step(text: &str) -> bool {
    let is_name = text.bytes().all(|b| b.is_ascii_lowercase()) && BucketSize::parse(text).is_some();
    let is_large = |nanos: i64| nanos == 0 || nanos.unsigned_abs() >= 1_000_000;
    is_name || parse_duration(text).is_some() || parse_int(text).is_some_and(is_large)
}

fn invalid_time_step_message(found: &str) -> String {
    let months = found.strip_suffix('M').filter(|number| parse_int(number).is_some());
    let duration = parse_quantity(found).map(|(_, text)| text);
    let suggestion = match (months, duration.filter(|text| parse_duration(text).is_some())) {
        (Some(number), _) => format!("month, or {number}m for minutes"),
        (None, Some(duration)) => duration,
        (None, None) if parse_int(found).is_some() => format!("{found}s"),
        (None, None) => "one such as 30s, 5m, 1h, day or month".to_owned(),
    };
    format!("expected a time step, found '{found}'; write {suggestion}")
}

/// Consumes a token together with its optional `prefix` symbol.
fn token_with_prefix(c: &mut LogsqlCursor<'_>, prefix: &str, what: &str) -> Result<String> {
    let has_prefix = c.eat(prefix);
    let text = c.consume_token(what)?;
    Ok(if has_prefix { format!("{prefix}{text}") } else { text })
}

impl fmt::Display for StatsGroupBy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", MaybeQuoted(&self.field), self.bucket_text)
    }
}

impl fmt::Display for StatsCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.func.fmt(f)?;
        write_condition(f, &self.condition)?;
        write!(f, " as {}", MaybeQuoted(&self.result))
    }
}
