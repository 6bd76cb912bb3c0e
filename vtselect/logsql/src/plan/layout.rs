//! Converts the row results of storage to LogsQL rows of strings.

use common_model::span::sampling::SamplingRules;
use common_model::span::{Span, weight};
use common_plan::contract::QueryContext;
use common_plan::query::sampling::{row_weight, weight_columns};
use common_plan::query::{Column, ColumnRows, ResultRowBatch, RowProjection, RowValues};

use super::NeededFields;
use crate::exec::{ArcStr, ExecError, RowBlock};
use crate::fields::{LogsqlField, StreamNameCache, column_strings, format_time_field, span_rows};

/// The columns to request from storage, and how to derive fields from them.
#[derive(Debug, Clone, PartialEq)]
pub struct RowLayout {
    columns: Vec<Column>,
    /// Each field with its name and the index of its first column. `None` if whole spans are requested.
    fields: Option<Vec<(ArcStr, LogsqlField, usize)>>,
    /// True if the last column holds the weights of downsampling, which are attached to the rows.
    has_weights: bool,
    /// Index of the first of the [`weight_columns`], if sampling weights apply too. They precede the last column.
    first_sampling_column: Option<usize>,
}

impl RowLayout {
    /// Creates the layout for rows with the needed fields. Fails if a field can have several values in one row.
    pub fn new(needed: &NeededFields) -> Result<Self, ExecError> {
        let mut layout = Self {
            columns: Vec::new(),
            fields: None,
            has_weights: false,
            first_sampling_column: None,
        };
        let NeededFields::Fields(names) = needed else {
            return Ok(layout);
        };
        let mut fields = Vec::with_capacity(names.len());
        for name in names {
            let field = resolve_single_valued(name)?;
            fields.push((ArcStr::from(name.as_str()), field.clone(), layout.columns.len()));
            layout.columns.extend(field.columns());
        }
        layout.fields = Some(fields);
        Ok(layout)
    }

    /// Also requests the weight of each row.
    pub(super) fn add_weights(&mut self, sampling: Option<&SamplingRules>) {
        if let Some(rules) = sampling {
            self.first_sampling_column = Some(self.columns.len());
            self.columns.extend(weight_columns(rules));
        }
        self.columns.push(Column::weight());
        self.has_weights = true;
    }

    pub fn has_sampling_weights(&self) -> bool {
        self.first_sampling_column.is_some()
    }

    /// Returns the number of spans that each row of `part` represents. Empty if all weights are 1, or if weights were
    /// not requested. If sampling weights apply, also sets the estimate flags of `context`.
    pub fn weights(&self, part: &ResultRowBatch, context: &QueryContext) -> Vec<u32> {
        let weights: Vec<u32> = match (part, self.first_sampling_column) {
            _ if !self.has_weights => Vec::new(),
            (ResultRowBatch::Spans(spans), Some(_)) => spans.iter().map(|span| context.weigh(span)).collect(),
            (ResultRowBatch::Columns(part), Some(first)) => combined_weights(part, first, context),
            (ResultRowBatch::Spans(spans), None) => spans.iter().map(Span::weight).collect(),
            (ResultRowBatch::Columns(part), None) => match part.columns.last() {
                Some(RowValues::Values(values)) => {
                    values.iter().map(|value| weight::from_value(value.as_ref())).collect()
                }
                _ => Vec::new(),
            },
        };
        if weights.iter().any(|weight| *weight > 1) {
            weights
        } else {
            Vec::new()
        }
    }

    /// Returns the projection to request from storage.
    pub fn projection(&self) -> RowProjection {
        match self.fields {
            None => RowProjection::Spans,
            Some(_) => RowProjection::Columns(self.columns.clone()),
        }
    }

    /// Converts one batch of the result to rows.
    pub fn to_rows(&self, part: ResultRowBatch, streams: &mut StreamNameCache) -> RowBlock {
        match (part, &self.fields) {
            (ResultRowBatch::Columns(part), Some(fields)) => self.rows_from_columns(&part, fields, streams),
            (ResultRowBatch::Spans(spans), _) => span_rows(&spans, streams),
            (ResultRowBatch::Columns(part), None) => RowBlock::new(part.len),
        }
    }

    fn rows_from_columns(
        &self,
        part: &ColumnRows,
        fields: &[(ArcStr, LogsqlField, usize)],
        streams: &mut StreamNameCache,
    ) -> RowBlock {
        let mut rows = RowBlock::new(part.len);
        let strings = |index: usize| match self.columns.get(index) {
            Some(column) => column_strings(column, part, index),
            None => vec![ArcStr::default(); part.len],
        };
        for (name, field, first) in fields {
            let values = match field {
                LogsqlField::Column(_) => strings(*first),
                LogsqlField::Time => strings(*first).iter().map(|nanos| format_time_field(nanos)).collect(),
                LogsqlField::Stream | LogsqlField::StreamId => {
                    let services = strings(*first);
                    let names = strings(first + 1);
                    let pairs = services.iter().zip(&names);
                    let name_and_id = |(service, name)| streams.name_and_id(service, name);
                    match field {
                        LogsqlField::Stream => pairs.map(name_and_id).map(|(stream, _)| stream).collect(),
                        _ => pairs.map(name_and_id).map(|(_, id)| id).collect(),
                    }
                }
                LogsqlField::Message | LogsqlField::Absent | LogsqlField::AnyOf(_) => {
                    vec![ArcStr::from(field.constant().unwrap_or_default()); part.len]
                }
            };
            rows.set(name, values);
        }
        rows
    }
}

/// Returns the weight of each row. From `first` on, the columns are the [`weight_columns`] and the downsampling weight.
fn combined_weights(part: &ColumnRows, first: usize, context: &QueryContext) -> Vec<u32> {
    let Some((downsampling, sampling)) = part.columns.get(first..).and_then(<[_]>::split_last) else {
        return Vec::new();
    };
    let rules = context.sampling_rules().cloned().unwrap_or_default();
    let weigh = |row: usize| {
        let sampling = row_weight(&rules, |index| sampling.get(index)?.get(row));
        context.apply_weights(weight::from_value(downsampling.get(row).as_ref()), sampling)
    };
    (0..part.len).map(weigh).collect()
}

/// Resolves a field name. Fails if the field can have several values in one row.
pub(super) fn resolve_single_valued(name: &str) -> Result<LogsqlField, ExecError> {
    match LogsqlField::resolve(name) {
        LogsqlField::AnyOf(_) => Err(ExecError::Invalid(format!(
            "a span can have several values of {name:?}; only filters can match any of them, so add an index here, such as {:?}",
            format!("{name}:0")
        ))),
        field => Ok(field),
    }
}
