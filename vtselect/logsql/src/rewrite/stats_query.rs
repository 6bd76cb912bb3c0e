//! Validates queries whose result is a vector or matrix of numbers. They must contain `stats`, followed only by pipes
//! that preserve the shape of its result.

use std::collections::BTreeSet;

use super::TIME;
use crate::ast::pipes::{FieldListPipe, FieldMappingPipe, StatsGroupBy, StatsPipe};
use crate::ast::{FieldPattern, LogsqlQuery, Pipe, StatsFunc};
use crate::value::format_duration;

/// The result columns of a stats query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StatsColumns {
    /// The columns that identify a series, in the order of `by`.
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
    /// A label would be dropped or overwritten.
    #[error("the {field:?} field cannot be dropped or overridden at {pipe:?} in the query [{query}]")]
    LabelLost {
        /// The label.
        field: String,
        /// The pipe.
        pipe: String,
        /// The query.
        query: String,
    },
    /// No numeric column remains.
    #[error("missing metric fields in the results of query [{0}]: it needs a number, such as count()")]
    NoMetrics(String),
}

/// The name of a label that a pipe would drop or overwrite.
struct LostLabel(String);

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
        let stats = |pipe: &Pipe| match pipe {
            Pipe::Stats(stats) => Some(stats.clone()),
            _ => None,
        };
        let last = self.pipes.iter().rposition(|pipe| matches!(pipe, Pipe::Stats(_)));
        let (stats, after) = last
            .and_then(|last| Some((self.pipes.get(last).and_then(stats)?, self.pipes.get(last + 1..)?)))
            .ok_or_else(|| StatsQueryError::NoStats(self.to_string()))?;
        let mut columns = StatsColumns::from_stats(&stats)
            .map_err(|lost| self.label_lost_error(lost, &Pipe::Stats(stats.clone())))?;
        for pipe in after {
            if !columns.is_grouping_compatible(pipe) {
                return Err(StatsQueryError::GroupingMismatch {
                    pipe: pipe.to_string(),
                    stats: Pipe::Stats(stats).to_string(),
                    query: self.to_string(),
                });
            }
            match columns.apply(pipe) {
                Some(result) => result.map_err(|lost| self.label_lost_error(lost, pipe))?,
                None => {
                    let pipe = pipe.to_string();
                    let stats = Pipe::Stats(stats).to_string();
                    return Err(StatsQueryError::PipeAfterStats {
                        pipe,
                        stats,
                        query: self.to_string(),
                    });
                }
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
        self.stats_columns()
    }

    fn label_lost_error(&self, lost: LostLabel, pipe: &Pipe) -> StatsQueryError {
        StatsQueryError::LabelLost {
            field: lost.0,
            pipe: pipe.to_string(),
            query: self.to_string(),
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

/// True if the function returns rows or lists, which cannot be metric values.
fn returns_non_numeric(func: &StatsFunc) -> bool {
    matches!(
        func,
        StatsFunc::JsonValues(_)
            | StatsFunc::RowAny(_)
            | StatsFunc::RowMax(_)
            | StatsFunc::RowMin(_)
            | StatsFunc::UniqValues(_)
            | StatsFunc::Values(_)
    )
}

impl StatsColumns {
    fn from_stats(stats: &StatsPipe) -> Result<Self, LostLabel> {
        let mut columns = Self {
            labels: Vec::with_capacity(stats.by.len()),
            metrics: BTreeSet::new(),
        };
        for by in &stats.by {
            // A field that is listed twice produces a single column.
            if !columns.labels.contains(&by.field) {
                columns.labels.push(by.field.clone());
            }
        }
        let mut numeric_calls = stats.calls.iter().filter(|call| !returns_non_numeric(&call.func));
        numeric_calls.try_for_each(|call| columns.add_metric(&call.result))?;
        Ok(columns)
    }

    fn add_metric(&mut self, field: &str) -> Result<(), LostLabel> {
        self.ensure_labels_kept(|label| label != field)?;
        self.metrics.insert(field.to_owned());
        Ok(())
    }

    fn ensure_labels_kept(&self, keep: impl Fn(&str) -> bool) -> Result<(), LostLabel> {
        match self.labels.iter().find(|label| !keep(label)) {
            Some(label) => Err(LostLabel(label.clone())),
            None => Ok(()),
        }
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

    /// Applies the pipe's effect on the columns. Returns `None` if the pipe changes the shape of the result.
    fn apply(&mut self, pipe: &Pipe) -> Option<Result<(), LostLabel>> {
        Some(match pipe {
            Pipe::Filter(_) | Pipe::First(_) | Pipe::Last(_) | Pipe::Sort(_) => Ok(()),
            Pipe::Math(math) => math.entries.iter().try_for_each(|entry| self.add_metric(&entry.result)),
            Pipe::RunningStats(stats) | Pipe::TotalStats(stats) => {
                stats.calls.iter().try_for_each(|call| self.add_metric(&call.result))
            }
            Pipe::Fields(fields) => self.retain_fields(|field, _| fields.matches(field), fields),
            Pipe::Delete(fields) => self.retain_fields(|field, _| !fields.matches(field), fields),
            Pipe::Copy(mapping) => self.apply_mapping(mapping, FieldMappingKind::Copy),
            Pipe::Rename(mapping) => self.apply_mapping(mapping, FieldMappingKind::Rename),
            Pipe::Format(format) => self.add_label(&format.result),
            _ => return None,
        })
    }

    fn retain_fields(
        &mut self,
        keep: impl Fn(&str, &FieldListPipe) -> bool,
        fields: &FieldListPipe,
    ) -> Result<(), LostLabel> {
        self.ensure_labels_kept(|label| keep(label, fields))?;
        self.metrics.retain(|metric| keep(metric, fields));
        Ok(())
    }

    fn add_label(&mut self, field: &str) -> Result<(), LostLabel> {
        self.ensure_labels_kept(|label| label != field)?;
        self.metrics.remove(field);
        self.labels.push(field.to_owned());
        Ok(())
    }

    fn apply_mapping(&mut self, mapping: &FieldMappingPipe, kind: FieldMappingKind) -> Result<(), LostLabel> {
        mapping
            .pairs
            .iter()
            .try_for_each(|(from, to)| self.map_pair(from, to, kind))
    }

    fn map_pair(&mut self, from: &FieldPattern, to: &FieldPattern, kind: FieldMappingKind) -> Result<(), LostLabel> {
        self.ensure_labels_kept(|label| !to.matches(label))?;
        for index in 0..self.labels.len() {
            let Some(label) = self.labels.get_mut(index).filter(|label| from.matches(label)) else {
                continue;
            };
            let target = from.rename(to, label);
            match kind {
                FieldMappingKind::Rename => *label = target,
                FieldMappingKind::Copy => self.labels.push(target),
            }
        }
        for metric in std::mem::take(&mut self.metrics) {
            if from.matches(&metric) {
                self.metrics.insert(from.rename(to, &metric));
            }
            if !(to.matches(&metric) || kind == FieldMappingKind::Rename && from.matches(&metric)) {
                self.metrics.insert(metric);
            }
        }
        Ok(())
    }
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
                vec!["l"],
                vec!["m"],
            ),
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
            ("* | count() | limit 5", "the \"limit 5\" pipe cannot be put after"),
            (
                "* | by (x) count() c | running_stats sum(c) r",
                "must have the same fields in `by`",
            ),
            (
                "* | by (x) count() c | total_stats by (y) sum(c) r",
                "must have the same",
            ),
            ("* | by (x) count() | rm x", "\"x\" field cannot be dropped"),
            ("* | by (x) count() | math 1 as x", "\"x\" field cannot be dropped"),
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
        assert!(
            parse_query("* | count() | rm _time", &ParseContext::at(0))
                .expect("valid")
                .stats_columns_by_step(1, 0)
                .is_err()
        );
    }
}
