//! Validates queries whose result is a vector or matrix of numbers. They must contain `stats`, followed only by pipes
//! that preserve the shape of its result.

use std::collections::BTreeSet;

use super::TIME;
use crate::ast::pipes::{FieldMappingPipe, StatsGroupBy, StatsPipe};
use crate::ast::{FieldPattern, LogsqlQuery, Pipe, StatsFunc};
use crate::value::format_duration;

/// The result columns of a stats query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StatsColumns {
    /// The columns that identify a series: those of `by`, example rows, and texts that later pipes add.
    pub labels: Vec<String>,
    /// The columns that hold numbers.
    pub metrics: BTreeSet<String>,
}

/// The reason why the result of a query cannot be represented as series.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StatsQueryError {
    /// The query has no `stats` pipe.
    #[error("missing `| stats ...` pipe in the query [{0}]")]
    NoStats(String),
    /// A pipe that changes the shape of the result.
    #[error("the {pipe:?} pipe cannot be put after the {stats:?} pipe in the query [{query}]")]
    PipeAfterStats {
        /// The pipe.
        pipe: String,
        /// The last `stats`.
        stats: String,
        /// The query.
        query: String,
    },
    /// A later aggregation mixes different series.
    #[error("the {pipe:?} pipe must have the same fields in `by` as the {stats:?} pipe in the query [{query}]")]
    GroupingMismatch {
        /// The pipe.
        pipe: String,
        /// The last `stats`.
        stats: String,
        /// The query.
        query: String,
    },
    /// The rows of a range query would lose their time.
    #[error("the `_time` field cannot be dropped or overridden after `stats` in the range query [{0}]")]
    TimeLost(String),
    /// No numeric column remains.
    #[error("missing metric fields in the results of query [{0}]: it needs a number, such as count()")]
    NoMetrics(String),
}

/// Whether a field is copied or renamed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FieldMappingKind {
    /// The old name remains.
    Copy,
    /// The old name is removed.
    Rename,
}

impl LogsqlQuery {
    /// Returns the result columns of an instant stats query.
    pub fn stats_columns(&self) -> Result<StatsColumns, StatsQueryError> {
        self.columns_after_stats(|pipe| matches!(pipe, Pipe::Limit(_) | Pipe::Offset(_)))
    }

    /// Follows the columns from the last `stats` to the end of the query. `is_also_allowed` selects further pipes, which
    /// must not change the columns.
    fn columns_after_stats(&self, is_also_allowed: impl Fn(&Pipe) -> bool) -> Result<StatsColumns, StatsQueryError> {
        let stats = |pipe: &Pipe| match pipe {
            Pipe::Stats(stats) => Some(stats.clone()),
            _ => None,
        };
        let last = self.pipes.iter().rposition(|pipe| matches!(pipe, Pipe::Stats(_)));
        let (stats, after) = last
            .and_then(|last| Some((self.pipes.get(last).and_then(stats)?, self.pipes.get(last + 1..)?)))
            .ok_or_else(|| StatsQueryError::NoStats(self.to_string()))?;
        let mut columns = StatsColumns::from_stats(&stats);
        for pipe in after {
            if !columns.is_grouping_compatible(pipe) {
                return Err(StatsQueryError::GroupingMismatch {
                    pipe: pipe.to_string(),
                    stats: Pipe::Stats(stats).to_string(),
                    query: self.to_string(),
                });
            }
            if !is_also_allowed(pipe) && !columns.apply(pipe) {
                return Err(StatsQueryError::PipeAfterStats {
                    pipe: pipe.to_string(),
                    stats: Pipe::Stats(stats).to_string(),
                    query: self.to_string(),
                });
            }
        }
        if columns.metrics.is_empty() {
            Err(StatsQueryError::NoMetrics(self.to_string()))
        } else {
            Ok(columns)
        }
    }

    /// Groups every `stats` by time step and returns the result columns. After the first `stats`, pipes sort and limit
    /// within each step. Before the last one, `fields` pipes also keep the time. Steps start `shift` after multiples of
    /// `step`. Both are in nanoseconds.
    pub fn stats_columns_by_step(&mut self, step: i64, shift: i64) -> Result<StatsColumns, StatsQueryError> {
        let last = self.pipes.iter().rposition(|pipe| matches!(pipe, Pipe::Stats(_)));
        let mut is_grouped_by_step = false;
        for (index, pipe) in self.pipes.iter_mut().enumerate() {
            match pipe {
                Pipe::Fields(fields) if last.is_some_and(|last| index < last) && !fields.matches(TIME) => {
                    fields.fields.push(FieldPattern::new(TIME));
                }
                Pipe::Stats(stats) => {
                    group_by_time(stats, step, shift);
                    is_grouped_by_step = true;
                }
                Pipe::Sort(sort) if is_grouped_by_step && sort.limit > 0 => partition_by_time(&mut sort.partition_by),
                Pipe::First(rows) | Pipe::Last(rows) if is_grouped_by_step => partition_by_time(&mut rows.partition_by),
                _ => {}
            }
        }
        // `limit` and `offset` would count the rows of all steps together.
        let columns = self.columns_after_stats(|_| false)?;
        if columns.labels.iter().any(|label| label == TIME) {
            Ok(columns)
        } else {
            Err(StatsQueryError::TimeLost(self.to_string()))
        }
    }
}

fn group_by_time(stats: &mut StatsPipe, step: i64, shift: i64) {
    let shift = (shift != 0).then(|| format_duration(shift));
    let by_time =
        StatsGroupBy::bucketed(TIME, &step.to_string(), shift.as_deref()).unwrap_or_else(|| StatsGroupBy::field(TIME));
    match stats.by.iter_mut().find(|by| by.field == TIME) {
        Some(by) => *by = by_time,
        None => stats.by.push(by_time),
    }
}

fn partition_by_time(partition_by: &mut Vec<String>) {
    if !partition_by.iter().any(|field| field == TIME) {
        partition_by.push(TIME.to_owned());
    }
}

impl StatsColumns {
    fn from_stats(stats: &StatsPipe) -> Self {
        let mut columns = Self {
            labels: Vec::with_capacity(stats.by.len()),
            metrics: BTreeSet::new(),
        };
        for by in &stats.by {
            columns.add_label(&by.field);
        }
        for call in &stats.calls {
            match call.func {
                StatsFunc::RowAny(_) | StatsFunc::RowMax(_) | StatsFunc::RowMin(_) => columns.add_label(&call.result),
                // A list cannot be the value of a series.
                StatsFunc::JsonValues(_) | StatsFunc::UniqValues(_) | StatsFunc::Values(_) => {}
                _ => columns.add_metric(&call.result),
            }
        }
        columns
    }

    fn add_metric(&mut self, field: &str) {
        self.labels.retain(|label| label != field);
        self.metrics.insert(field.to_owned());
    }

    fn add_label(&mut self, field: &str) {
        self.metrics.remove(field);
        if !self.labels.iter().any(|label| label == field) {
            self.labels.push(field.to_owned());
        }
    }

    fn retain(&mut self, keep: impl Fn(&str) -> bool) {
        self.labels.retain(|label| keep(label));
        self.metrics.retain(|metric| keep(metric));
    }

    /// True if the pipe's grouping is compatible with the series. `running_stats` must aggregate each series
    /// separately, while `total_stats` may combine several.
    fn is_grouping_compatible(&self, pipe: &Pipe) -> bool {
        let are_labels = |by: &[String]| by.iter().all(|field| self.labels.contains(field));
        match pipe {
            Pipe::RunningStats(running) => {
                let mut series = self.labels.iter().filter(|label| *label != TIME);
                are_labels(&running.by) && series.all(|label| running.by.contains(label))
            }
            Pipe::TotalStats(total) => are_labels(&total.by),
            _ => true,
        }
    }

    /// Applies the pipe's effect on the columns. Returns false if the pipe changes the shape of the result.
    fn apply(&mut self, pipe: &Pipe) -> bool {
        match pipe {
            Pipe::Filter(_) => {}
            Pipe::Sort(sort) => sort.rank.iter().for_each(|rank| self.add_metric(rank)),
            Pipe::First(rows) | Pipe::Last(rows) => rows.rank.iter().for_each(|rank| self.add_metric(rank)),
            Pipe::Math(math) => math.entries.iter().for_each(|entry| self.add_metric(&entry.result)),
            Pipe::RunningStats(stats) | Pipe::TotalStats(stats) => {
                stats.calls.iter().for_each(|call| self.add_metric(&call.result));
            }
            Pipe::Fields(fields) => self.retain(|field| fields.matches(field)),
            Pipe::Delete(fields) => self.retain(|field| !fields.matches(field)),
            Pipe::Copy(mapping) => self.apply_mapping(mapping, FieldMappingKind::Copy),
            Pipe::Rename(mapping) => self.apply_mapping(mapping, FieldMappingKind::Rename),
            Pipe::Format(format) => self.add_label(&format.result),
            Pipe::UnpackJson(unpack) if are_names(&unpack.fields) => {
                for field in &unpack.fields {
                    self.add_label(&format!("{}{}", unpack.result_prefix, field.as_str()));
                }
            }
            _ => return false,
        }
        true
    }

    fn apply_mapping(&mut self, mapping: &FieldMappingPipe, kind: FieldMappingKind) {
        for (from, to) in &mapping.pairs {
            let target = |field: &String| from.matches(field).then(|| from.rename(to, field));
            let labels: Vec<String> = self.labels.iter().filter_map(target).collect();
            let metrics: Vec<String> = self.metrics.iter().filter_map(target).collect();
            if kind == FieldMappingKind::Rename {
                self.retain(|field| !from.matches(field));
            }
            for label in &labels {
                self.add_label(label);
            }
            for metric in &metrics {
                self.add_metric(metric);
            }
        }
    }
}

/// True if the patterns name their fields. An empty list stands for all fields.
fn are_names(fields: &[FieldPattern]) -> bool {
    !fields.is_empty() && fields.iter().all(|field| field.prefix().is_none())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ParseContext, parse_query};

    fn columns(s: &str) -> Result<(Vec<String>, Vec<String>), StatsQueryError> {
        let query = parse_query(s, &ParseContext::at(0)).expect(s);
        query
            .stats_columns()
            .map(|columns| (columns.labels, columns.metrics.into_iter().collect()))
    }

    #[test]
    fn labels_and_metrics_follow_the_pipes() {
        for (query, labels, metrics) in [
            ("* | count()", vec![], vec!["count(*)"]),
            (
                "* | by (a, b) count() c, sum(d) s | math c / s as r | rm s",
                vec!["a", "b"],
                vec!["c", "r"],
            ),
            (
                "* | by (x) count() y | mv x* z* | copy y y2, z w",
                vec!["z", "w"],
                vec!["y", "y2"],
            ),
            (
                "* | count() c | format '<c>' as l | sort by (c) | first 3 by (c) | c:>5",
                vec!["l"],
                vec!["c"],
            ),
            ("* | by (x) count() total | keep x, y, total", vec!["x"], vec!["total"]),
            ("* | by (x, x) count() c", vec!["x"], vec!["c"]),
            (
                "* | row_any(a) r, uniq_values(a) u, max(a) m | format '<r>' as l",
                vec!["r", "l"],
                vec!["m"],
            ),
            (
                "* | count() c, row_max(a, b) r | unpack_json from r fields (b) | rm r",
                vec!["b"],
                vec!["c"],
            ),
            ("* | by (x) count() c | offset 1 | limit 5", vec!["x"], vec!["c"]),
            (
                "* | by (x) count() c | first by (c) rank r | rm x",
                vec![],
                vec!["c", "r"],
            ),
            ("* | by (x) count() c | format 'a<x>' as x", vec!["x"], vec!["c"]),
            ("* | by (x) count() c | math 1 as x", vec![], vec!["c", "x"]),
            (
                "* | by (x) count() c | running_stats by (x) sum(c) r | total_stats sum(c) t | math c / t as p",
                vec!["x"],
                vec!["c", "p", "r", "t"],
            ),
        ] {
            let expected = (
                labels.into_iter().map(String::from).collect(),
                metrics.into_iter().map(String::from).collect(),
            );
            assert_eq!(columns(query), Ok(expected), "{query}");
        }
    }

    #[test]
    fn rejects_pipes_that_break_series() {
        for (query, text) in [
            ("foo", "missing `| stats ...` pipe in the query [foo]"),
            ("* | count() | sample 5", "the \"sample 5\" pipe cannot be put after"),
            ("* | count() c | unpack_json from c", "pipe cannot be put after"),
            (
                "* | by (x) count() c | running_stats sum(c) r",
                "must have the same fields in `by`",
            ),
            (
                "* | by (x) count() c | total_stats by (y) sum(c) r",
                "must have the same",
            ),
            ("* | by (x) count() c | mv x c", "missing metric fields"),
            ("* | count() c | fields d", "missing metric fields"),
            ("* | by (x) row_any(a) r", "it needs a number"),
        ] {
            let error = columns(query).expect_err(query).to_string();
            assert!(error.contains(text), "{query}: {error}");
        }
    }

    #[test]
    fn range_queries_group_and_partition_by_time() {
        let mut query = parse_query(
            "* | by (p) rate() r | sort by (r) limit 3 | first by (r)",
            &ParseContext::at(0),
        )
        .expect("valid");
        let columns = query.stats_columns_by_step(60_000_000_000, 0).expect("series");
        assert_eq!(columns.labels, ["p", "_time"]);
        assert_eq!(
            query.to_string(),
            "* | stats by (p, _time:60000000000) rate() as r | sort by (r) partition by (_time) limit 3 | first by (r) partition by (_time)"
        );
        let mut query = parse_query(
            "* | fields a | first 3 by (a) | by (a) count() n | fields a, n, _time",
            &ParseContext::at(0),
        )
        .expect("valid");
        assert!(query.stats_columns_by_step(1, 0).is_ok());
        assert_eq!(
            query.to_string(),
            "* | fields a, _time | first 3 by (a) | stats by (a, _time:1) count(*) as n | fields a, n, _time"
        );
        for (text, reason) in [
            ("* | count() | rm _time", "`_time` field cannot be dropped"),
            ("* | count() | limit 5", "pipe cannot be put after"),
        ] {
            let mut query = parse_query(text, &ParseContext::at(0)).expect(text);
            let error = query.stats_columns_by_step(1, 0).expect_err(text).to_string();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }
}
