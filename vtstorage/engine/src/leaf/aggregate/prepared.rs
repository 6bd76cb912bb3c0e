//! Prepares an aggregate query for execution by compiling its conditions and numbering its columns.

use crate::leaf::filter::RowFilter;
use common_plan::contract::QueryError;
use common_plan::query::{AggregateQuery, Column, FunctionKind, GroupKey};

/// A compiled [`AggregateQuery`].
#[derive(Debug)]
pub(in crate::leaf) struct PreparedAggregation {
    pub(super) query: AggregateQuery,
    /// The distinct columns that keys and functions read, and those that conditions test more than once.
    pub(super) columns: Vec<Column>,
    /// The group keys, each with the index of its column.
    pub(super) keys: Vec<(GroupKey, usize)>,
    pub(super) functions: Vec<PreparedFunction>,
}

#[derive(Debug)]
pub(super) struct PreparedFunction {
    pub(super) kind: FunctionKind,
    /// Indexes into the aggregation's columns.
    pub(super) columns: Vec<usize>,
    pub(super) condition: Option<RowFilter>,
}

impl PreparedAggregation {
    /// Fails if a condition cannot be compiled.
    pub(in crate::leaf) fn new(query: &AggregateQuery) -> Result<Self, QueryError> {
        let mut columns = Vec::new();
        let mut column_index = |column: &Column| match columns.iter().position(|existing| existing == column) {
            Some(index) => index,
            None => {
                columns.push(column.clone());
                columns.len() - 1
            }
        };
        let keys = query
            .by
            .iter()
            .map(|key| (key.clone(), column_index(&key.column)))
            .collect();
        let mut functions = Vec::with_capacity(query.functions.len());
        for function in &query.functions {
            functions.push(PreparedFunction {
                kind: function.kind.clone(),
                columns: function.columns.iter().map(&mut column_index).collect(),
                condition: function.condition.as_ref().map(RowFilter::compile).transpose()?,
            });
        }
        let mut tested = Vec::new();
        for condition in query
            .functions
            .iter()
            .filter_map(|function| function.condition.as_ref())
        {
            condition.for_each_column(&mut |column| {
                if tested.contains(column) {
                    column_index(column);
                } else {
                    tested.push(column.clone());
                }
            });
        }
        Ok(Self {
            query: query.clone(),
            columns,
            keys,
            functions,
        })
    }
}
