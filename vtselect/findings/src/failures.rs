//! The storage queries of the error summary: counts of failures by their error, and single failures as examples.

use super::SpanOperation;
use super::reader::{AnalysisReader, ExampleSpan, count, failed, group_by, group_number, group_timestamp};
use super::time_steps::TimeSteps;
use common_model::ids::{SpanId, TraceId};
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryError;
use common_plan::query::derived::{DerivedField, ErrorColumn, exception_type_column};
use common_plan::query::states::StateList;
use common_plan::query::{
    AggregateFunction, AggregateGroups, Column, ColumnRows, FunctionKind, ResultRowBatch, RowOrder, RowProjection,
    SpanField, SpanFilter,
};

/// What the failures of a group have in common. The parts that a [`FailureGrouping`] leaves out are empty.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FailureKey {
    pub(super) operation: SpanOperation,
    pub(super) exception: String,
    pub(super) pattern: String,
}

/// Failures are always grouped by service and kind, and by more if the groups fit into memory.
#[derive(Clone, Copy)]
pub(super) struct FailureGrouping {
    by_name: bool,
    by_exception: bool,
    by_pattern: bool,
}

/// The failures of one group in one time step.
pub(super) struct FailureCount {
    pub(super) key: FailureKey,
    pub(super) step: usize,
    pub(super) spans: u64,
    pub(super) starts: TimeRange,
    /// The least and the greatest hash of their errors
    pub(super) error_hashes: [i64; 2],
}

pub(super) struct Failure {
    pub(super) key: FailureKey,
    pub(super) error: String,
    pub(super) span: ExampleSpan,
}

impl FailureGrouping {
    /// From the finest to the coarsest. Span names can contain ids, and messages can have ids that are not numbers.
    pub(super) const ALL: [Self; 4] = [
        Self {
            by_name: true,
            by_exception: true,
            by_pattern: true,
        },
        Self {
            by_name: false,
            by_exception: true,
            by_pattern: true,
        },
        Self {
            by_name: true,
            by_exception: true,
            by_pattern: false,
        },
        Self {
            by_name: false,
            by_exception: false,
            by_pattern: false,
        },
    ];

    fn columns(self) -> Vec<Column> {
        let mut columns = vec![Column::service(), Column::Field(SpanField::Kind)];
        columns.extend(self.by_name.then_some(Column::Field(SpanField::Name)));
        columns.extend(self.by_exception.then(exception_type_column));
        columns.extend(self.by_pattern.then(|| ErrorColumn::Pattern.column()));
        columns
    }

    /// Consumes the values of [`Self::columns`].
    fn read_key(self, values: &mut impl Iterator<Item = String>) -> FailureKey {
        let mut next = || values.next().unwrap_or_default();
        let (service, kind) = (next(), next());
        let [name, exception, pattern] =
            [self.by_name, self.by_exception, self.by_pattern].map(|is_used| is_used.then(&mut next));
        FailureKey {
            operation: SpanOperation::from_strings(&service, name.as_deref(), &kind),
            exception: exception.unwrap_or_default(),
            pattern: pattern.unwrap_or_default(),
        }
    }

    /// Counts the failures in `range`. Several counts may have the same key and step.
    pub(super) fn count(
        self,
        reader: &AnalysisReader<'_>,
        range: TimeRange,
        steps: TimeSteps,
    ) -> Result<impl Iterator<Item = FailureCount>, QueryError> {
        let mut by = vec![steps.group_key()];
        by.extend(self.columns().into_iter().map(group_by));
        let mut functions = vec![count(None)];
        functions.extend(min_and_max(Column::Field(SpanField::Start)));
        functions.extend(min_and_max(ErrorColumn::Hash.column()));
        let groups = reader.aggregate(range, failed(), by, functions)?;
        Ok((0..groups.len()).filter_map(move |group| {
            let mut key = groups.key(group);
            Some(FailureCount {
                step: steps.index_of_key(key.next()),
                key: self.read_key(&mut key.map(|value| value.text().into_owned())),
                spans: group_number(&groups, 0, group) as u64,
                starts: TimeRange::new(group_timestamp(&groups, 1, group)?, group_timestamp(&groups, 2, group)?),
                error_hashes: [group_hash(&groups, 3, group)?, group_hash(&groups, 4, group)?],
            })
        }))
    }

    /// Reads up to about `limit` failures that match `filter`.
    pub(super) fn read(
        self,
        reader: &AnalysisReader<'_>,
        range: TimeRange,
        filter: &SpanFilter,
        limit: usize,
    ) -> Result<Vec<Failure>, QueryError> {
        let mut columns = self.columns();
        columns.push(DerivedField::Error.column());
        columns.extend([SpanField::TraceId, SpanField::SpanId, SpanField::Start].map(Column::Field));
        let filter = failed().and(filter.clone());
        let parts = reader.rows(range, filter, RowProjection::Columns(columns), RowOrder::Any, limit)?;
        let mut failures = Vec::new();
        for part in parts {
            if let ResultRowBatch::Columns(rows) = part {
                failures.extend((0..rows.len).filter_map(|row| self.read_row(&rows, row)));
            }
        }
        Ok(failures)
    }

    fn read_row(self, rows: &ColumnRows, row: usize) -> Option<Failure> {
        let values = rows.columns.iter().map(|column| column.get(row));
        let mut values = values.map(|value| value.map(|value| value.to_text()).unwrap_or_default());
        Some(Failure {
            key: self.read_key(&mut values),
            error: values.next()?,
            span: ExampleSpan {
                trace: TraceId(u128::from_str_radix(&values.next()?, 16).ok()?.to_be_bytes()),
                span: SpanId(u64::from_str_radix(&values.next()?, 16).ok()?.to_be_bytes()),
                start: UnixNanos(values.next()?.parse().ok()?),
            },
        })
    }
}

fn min_and_max(column: Column) -> [AggregateFunction; 2] {
    [FunctionKind::Min, FunctionKind::Max].map(|kind| AggregateFunction {
        kind,
        columns: vec![column.clone()],
        condition: None,
    })
}

fn group_hash(groups: &AggregateGroups, function: usize, group: usize) -> Option<i64> {
    let StateList::Extreme(extremes) = groups.states(function)? else {
        return None;
    };
    extremes.get(group)?.text().parse().ok()
}
