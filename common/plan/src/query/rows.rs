//! Row queries, which return individual spans or some of their columns.

use super::Column;
use crate::contract::QueryError;
use common_model::span::Span;
use common_model::value::AttrValue;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Selects which matching spans to return, and which of their columns.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct RowsQuery {
    pub projection: RowProjection,
    pub order: RowOrder,
    /// Maximum number of rows per node, taken in `order`. The node that merges the results applies the final limit.
    pub limit: Option<usize>,
}

impl RowsQuery {
    /// Fails if the query uses a multi-valued column.
    pub(super) fn check(&self) -> Result<(), QueryError> {
        if let RowProjection::Columns(columns) = &self.projection {
            columns.iter().try_for_each(check_single_valued)?;
        }
        match &self.order {
            RowOrder::ByNumber { column, .. } => check_single_valued(column),
            RowOrder::Any | RowOrder::Newest => Ok(()),
        }
    }
}

/// Fails for a multi-valued column: an event or link column without an index.
pub(super) fn check_single_valued(column: &Column) -> Result<(), QueryError> {
    match column {
        Column::Event { index: None, .. } | Column::Link { index: None, .. } => Err(QueryError::Invalid(format!(
            "{column:?} has multiple values per row: it can be used without an index only in filters"
        ))),
        _ => Ok(()),
    }
}

/// The data to return for each span.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum RowProjection {
    /// The complete span.
    Spans,
    /// These columns. Event and link columns must have an index.
    Columns(Vec<Column>),
}

/// Determines which rows are kept when the limit applies. The rows themselves are still returned in any order.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum RowOrder {
    Any,
    /// Latest start first.
    Newest,
    /// By the numeric value of a column: ints, doubles other than NaN, and numeric fields (including zero). Rows
    /// without a number, such as those with a string, come last.
    ByNumber {
        column: Column,
        descending: bool,
    },
}

/// A batch of result rows. A numeric field above `i64::MAX` is returned as a decimal string.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum ResultRowBatch {
    Spans(#[serde(with = "crate::wire::spans")] Vec<Span>),
    Columns(ColumnRows),
}

/// Rows in columnar form. Every column has `len` values, with `None` for a missing one.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct ColumnRows {
    pub len: usize,
    pub columns: Vec<RowValues>,
}

impl ResultRowBatch {
    /// Returns the spans of a result with [`RowProjection::Spans`].
    pub fn into_spans(parts: Vec<Self>) -> Vec<Span> {
        let spans = parts.into_iter().flat_map(|part| match part {
            Self::Spans(spans) => spans,
            Self::Columns(_) => Vec::new(),
        });
        spans.collect()
    }

    /// Returns the greatest number in the first column of a result with [`RowProjection::Columns`].
    pub fn max_number(parts: &[Self]) -> Option<u64> {
        let parts = parts.iter().filter_map(|part| match part {
            Self::Columns(rows) => Some(rows),
            Self::Spans(_) => None,
        });
        let values = parts.flat_map(|rows| (0..rows.len).filter_map(|row| rows.columns.first()?.get(row)));
        values.filter_map(|value| value.to_text().parse().ok()).max()
    }

    /// The number of rows.
    pub fn len(&self) -> usize {
        match self {
            Self::Spans(spans) => spans.len(),
            Self::Columns(rows) => rows.len,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// The values of one result column.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum RowValues {
    /// Dictionary-encoded strings: each row has an index into `values`, or `None`.
    Dict {
        values: Vec<Arc<str>>,
        codes: Vec<Option<u32>>,
    },
    Values(Vec<Option<AttrValue>>),
}

impl RowValues {
    /// Returns the approximate size in memory.
    pub fn memory_bytes(&self) -> usize {
        match self {
            Self::Dict { values, codes } => {
                let dictionary_bytes: usize = values.iter().map(|value| 32 + value.len()).sum();
                dictionary_bytes + codes.len() * size_of::<Option<u32>>()
            }
            Self::Values(values) => values
                .iter()
                .map(|value| value.as_ref().map_or(24, AttrValue::memory_bytes))
                .sum(),
        }
    }

    /// The value of a row.
    pub fn get(&self, row: usize) -> Option<AttrValue> {
        match self {
            Self::Dict { values, codes } => {
                let code = codes.get(row).copied().flatten()?;
                values.get(code as usize).cloned().map(AttrValue::Str)
            }
            Self::Values(values) => values.get(row).cloned().flatten(),
        }
    }
}
