//! Normalizes a query: removes filters that match everything, moves stream selectors to the front, and merges adjacent
//! pipes where possible.

use super::{LogsqlFilter, LogsqlQuery, Pipe, StreamSelector};

/// Rewrites a query and all its subqueries to canonical form.
pub(crate) fn simplify(query: &mut LogsqlQuery) {
    query.for_each_query(&mut |query| {
        merge_pipes(&mut query.pipes);
        if let Some(Pipe::Filter(_)) = query.pipes.first()
            && let Pipe::Filter(rows) = query.pipes.remove(0)
        {
            query.filter = LogsqlFilter::and(vec![
                std::mem::replace(&mut query.filter, LogsqlFilter::Any),
                rows.filter,
            ]);
        }
        let filter = std::mem::replace(&mut query.filter, LogsqlFilter::Any);
        query.filter = streams_first(without_stars(filter));
    });
}

/// Removes `*` from conjunctions, and reduces a disjunction that contains `*` to `*`.
fn without_stars(filter: LogsqlFilter) -> LogsqlFilter {
    match filter {
        LogsqlFilter::And(filters) => {
            let rest: Vec<_> = filters
                .into_iter()
                .map(without_stars)
                .filter(|filter| *filter != LogsqlFilter::Any)
                .collect();
            if rest.is_empty() {
                LogsqlFilter::Any
            } else {
                LogsqlFilter::and(rest)
            }
        }
        LogsqlFilter::Or(filters) => {
            let filters: Vec<_> = filters.into_iter().map(without_stars).collect();
            if filters.contains(&LogsqlFilter::Any) {
                LogsqlFilter::Any
            } else {
                LogsqlFilter::or(filters)
            }
        }
        LogsqlFilter::Not(filter) => without_stars(*filter).negate(),
        other => other,
    }
}

/// Moves the stream selectors of a conjunction to its front. If none of them has alternatives, they are merged into
/// one.
fn streams_first(filter: LogsqlFilter) -> LogsqlFilter {
    let LogsqlFilter::And(filters) = filter else {
        return filter;
    };
    let mut streams = Vec::new();
    let mut others = Vec::new();
    for filter in filters {
        match filter {
            LogsqlFilter::Stream(selector) => streams.push(selector),
            other => others.push(other),
        }
    }
    if streams.len() > 1 && streams.iter().all(|selector| selector.any_of.len() == 1) {
        let tests = streams
            .into_iter()
            .flat_map(|selector| selector.any_of)
            .flatten()
            .collect();
        streams = vec![StreamSelector { any_of: vec![tests] }];
    }
    LogsqlFilter::and(streams.into_iter().map(LogsqlFilter::Stream).chain(others).collect())
}

/// Merges each pipe into its predecessor if a single pipe is equivalent to both.
fn merge_pipes(pipes: &mut Vec<Pipe>) {
    let mut merged: Vec<Pipe> = Vec::with_capacity(pipes.len());
    for pipe in pipes.drain(..) {
        let left_over = match merged.last_mut() {
            Some(last) => merge(last, pipe),
            None => Some(pipe),
        };
        merged.extend(left_over);
    }
    *pipes = merged;
}

/// Merges `next` into `pipe`, or returns `next` if that is not possible. A `sort` with a limit cannot absorb an offset.
/// A `sort` with partitions cannot absorb a limit, because its own limit applies per partition.
fn merge(pipe: &mut Pipe, next: Pipe) -> Option<Pipe> {
    match (pipe, next) {
        (Pipe::Sort(sort), Pipe::Offset(offset)) if sort.limit == 0 && sort.offset == 0 => sort.offset = offset.rows,
        (Pipe::Sort(sort), Pipe::Limit(limit)) if sort.partition_by.is_empty() && limit.rows > 0 => {
            sort.limit = min_limit(sort.limit, limit.rows);
        }
        (Pipe::Uniq(uniq), Pipe::Limit(limit)) if limit.rows > 0 => uniq.limit = min_limit(uniq.limit, limit.rows),
        (Pipe::Filter(rows), Pipe::Filter(more)) => {
            let first = std::mem::replace(&mut rows.filter, LogsqlFilter::Any);
            rows.filter = LogsqlFilter::and(vec![first, more.filter]);
        }
        (_, next) => return Some(next),
    }
    None
}

/// Returns the smaller of two limits, where an `a` of 0 means unlimited.
fn min_limit(a: u64, b: u64) -> u64 {
    if a == 0 { b } else { a.min(b) }
}

#[cfg(test)]
mod tests {
    use crate::{ParseContext, parse_query};

    fn canonical(s: &str) -> String {
        parse_query(s, &ParseContext::at(0)).map_or_else(|error| error.to_string(), |query| query.to_string())
    }

    #[test]
    fn pipes_merge_only_when_the_rows_stay_the_same() {
        for (given, expected) in [
            ("* | sort | offset 5 | limit 3", "* | sort offset 5 limit 3"),
            ("* | sort limit 3 | offset 1", "* | sort limit 3 | offset 1"),
            ("* | sort offset 1 | offset 2", "* | sort offset 1 | offset 2"),
            ("* | sort | limit 0", "* | sort | limit 0"),
            (
                "* | sort (a) limit 5 partition by (b) | limit 3",
                "* | sort by (a) partition by (b) limit 5 | limit 3",
            ),
            ("* | uniq (a) limit 5 | limit 3", "* | uniq by (a) limit 3"),
            (
                "* | fields a | filter b | where c or d",
                "* | fields a | filter b (c or d)",
            ),
            ("a | b | c:d | keep e", "a b c:d | fields e"),
        ] {
            assert_eq!(canonical(given), expected, "{given}");
        }
    }

    #[test]
    fn stars_and_stream_selectors_are_simplified_in_subqueries_too() {
        for (given, expected) in [
            ("((a *) or ((b or c) *)) and *", "a or b or c"),
            ("!(!a *)", "a"),
            ("!*", "!*"),
            ("x:in(b {c=d} * {e=f} | keep y)", "x:in({c=\"d\",e=\"f\"} b | fields y)"),
            (
                "* | join by (x) (* a) | union (b | filter c)",
                "* | join by (x) (a) | union (b c)",
            ),
        ] {
            assert_eq!(canonical(given), expected, "{given}");
        }
    }
}
