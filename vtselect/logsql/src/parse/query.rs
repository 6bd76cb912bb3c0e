//! Parses queries, query options, and subqueries that produce a list of values.

use super::Result;
use super::cursor::{LogsqlCursor, VALUE_END};
use super::filter::filter;
use super::pipes::{self, pipe};
use super::row_kind::RowKind;
use super::typos;
use super::unknown_fields::KnownRowFields;
use crate::ast::{LogsqlFilter, LogsqlQuery, LogsqlQueryOptions, Pipe, ValueSubquery};
use crate::value::{parse_duration, parse_uint};
use vtselect_go_formats::go_bool;

/// Upper bound of the `concurrency` option. Larger values are clamped.
const MAX_CONCURRENCY: u64 = 1_024;

/// Parses `options(...) filter | pipe | pipe`.
pub(super) fn query(c: &mut LogsqlCursor<'_>) -> Result<LogsqlQuery> {
    c.nested(|c| {
        let options = options(c)?;
        c.options.push(options);
        let outer_row_kind = std::mem::replace(&mut c.row_kind, RowKind::Spans);
        let body = body(c);
        c.row_kind = outer_row_kind;
        let (options, _) = c.options.pop().unwrap_or_default();
        let (filter, pipes) = body?;
        Ok(LogsqlQuery { options, filter, pipes })
    })
}

fn body(c: &mut LogsqlCursor<'_>) -> Result<(LogsqlFilter, Vec<Pipe>)> {
    let filter = filter(c)?;
    let mut pipes = Vec::new();
    let mut fields = KnownRowFields::for_spans();
    while c.is("|") {
        typos::check_pipe_symbol(c);
        c.advance();
        let mark = c.mark();
        let pipe = pipe(c)?;
        fields.check(c, mark, &pipe);
        c.row_kind = output_row_kind(&pipe, c.row_kind);
        pipes.push(pipe);
        if !c.at_part_end() {
            return Err(c.expected("'|' or the end of the query"));
        }
    }
    Ok((filter, pipes))
}

/// Returns the kind of rows that `pipe` outputs, given the kind of its input.
fn output_row_kind(pipe: &Pipe, input_kind: RowKind) -> RowKind {
    match pipe {
        Pipe::Filter(_) | Pipe::Limit(_) | Pipe::Offset(_) | Pipe::Fields(_) | Pipe::Delete(_) | Pipe::Sample(_) => {
            input_kind
        }
        Pipe::Sort(sort) if sort.rank.is_none() => input_kind,
        Pipe::Stats(_) | Pipe::Uniq(_) | Pipe::Top(_) | Pipe::Math(_) | Pipe::Copy(_) | Pipe::Rename(_)
            if input_kind != RowKind::Arbitrary && !pipe.to_string().contains("_msg") =>
        {
            RowKind::Computed
        }
        _ => RowKind::Arbitrary,
    }
}

/// Parses a query in parentheses.
pub(super) fn query_in_parens(c: &mut LogsqlCursor<'_>) -> Result<LogsqlQuery> {
    c.expect("(")?;
    let query = query(c)?;
    c.expect(")")?;
    Ok(query)
}

/// Parses a parenthesized subquery that produces the values of one field. Returns `None` for `(*)`, which matches any
/// value.
pub(super) fn subquery(c: &mut LogsqlCursor<'_>) -> Result<Option<ValueSubquery>> {
    c.expect("(")?;
    let query = query(c)?;
    let matches_any = query.pipes.is_empty() && query.filter.is_star();
    let field = if matches_any {
        String::new()
    } else {
        single_field(c, query.pipes.last())?
    };
    c.expect(")")?;
    Ok((!matches_any).then_some(ValueSubquery { query, field }))
}

fn single_field(c: &LogsqlCursor<'_>, last: Option<&Pipe>) -> Result<String> {
    let field = match last {
        Some(Pipe::Fields(pipes::FieldListPipe { fields, .. })) => match fields.as_slice() {
            [field] if field.prefix().is_none() => Some(field.as_str().to_owned()),
            _ => None,
        },
        Some(Pipe::Uniq(uniq)) if uniq.by.len() == 1 => uniq.by.first().cloned(),
        _ => None,
    };
    field
        .ok_or_else(|| c.error("expected values or a query that ends with a 'fields' or 'uniq' pipe of a single field"))
}

/// Parses an optional `options(key=value, ...)` on top of the enclosing query's options. Also returns the number of
/// tokens in the global filter.
fn options(c: &mut LogsqlCursor<'_>) -> Result<(LogsqlQueryOptions, usize)> {
    c.copied_tokens += c.options.last().map_or(0, |(_, filter_tokens)| *filter_tokens);
    c.check_limits()?;
    let mut options = c.options.last().cloned().unwrap_or_default();
    if !c.is("options") {
        return Ok(options);
    }
    c.advance();
    if !c.is("(") {
        return Err(c.expected("'(' after 'options', which must be in quotes to be searched for"));
    }
    super::fields::in_parens(c, |c| option(c, &mut options))?;
    Ok(options)
}

fn option(c: &mut LogsqlCursor<'_>, (options, filter_tokens): &mut (LogsqlQueryOptions, usize)) -> Result<()> {
    let mark = c.mark();
    let key = option_word(c, "the name of an option")?;
    c.expect("=")?;
    if key == "global_filter" {
        let start = c.mark();
        let copied_before = c.copied_tokens;
        options.global_filter = Some(Box::new(global_filter(c)?));
        *filter_tokens = c.since(start).len() + (c.copied_tokens - copied_before);
        return Ok(());
    }
    let value_mark = c.mark();
    let value = option_word(c, "the value of the option")?;
    let invalid_value = |what: &str| {
        c.error_at(
            value_mark,
            format!("expected {what} for the option '{key}', found '{value}'"),
        )
    };
    match key.as_str() {
        "concurrency" => {
            let workers = parse_uint(&value)
                .ok_or_else(|| invalid_value("a number"))?
                .min(MAX_CONCURRENCY);
            options.concurrency = u32::try_from(workers).unwrap_or_default();
        }
        "parallel_readers" => options.parallel_readers = parse_uint(&value).ok_or_else(|| invalid_value("a number"))?,
        "ignore_global_time_filter" => {
            options.ignore_global_time_filter = Some(go_bool(&value).ok_or_else(|| invalid_value("true or false"))?)
        }
        "allow_partial_response" => {
            options.allow_partial_response = Some(go_bool(&value).ok_or_else(|| invalid_value("true or false"))?)
        }
        "time_offset" => {
            let offset = parse_duration(&value).ok_or_else(|| invalid_value("a duration"))?;
            options.time_offset = Some((offset, value));
        }
        _ => return Err(c.error_at(mark, format!("unknown option '{key}'"))),
    }
    Ok(())
}

fn global_filter(c: &mut LogsqlCursor<'_>) -> Result<LogsqlFilter> {
    let mark = c.mark();
    let query = query_in_parens(c)?;
    if query.pipes.is_empty() {
        Ok(query.filter)
    } else {
        Err(c.error_at(mark, "expected a filter without pipes"))
    }
}

fn option_word(c: &mut LogsqlCursor<'_>, what: &str) -> Result<String> {
    let end: Vec<&str> = VALUE_END.iter().copied().chain(["="]).collect();
    c.compound(what, &end)
}
