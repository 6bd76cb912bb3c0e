//! The state of `json_values`: JSON-encoded rows, in input order or sorted.

use std::cmp::Ordering;

use common_plan::query::natural_order::OrderKey;

use crate::exec::stats::ArcStr;

/// A JSON-encoded row with its sort keys.
#[derive(Debug, Clone, PartialEq)]
pub struct JsonRow {
    /// One key per sort direction of the state.
    pub keys: Vec<OrderKey>,
    /// The row as a JSON object.
    pub json: ArcStr,
}

/// Collects the first `limit` rows, in input order or in sort order. A limit of 0 means unlimited.
#[derive(Debug, Clone, PartialEq)]
pub struct JsonRowsState {
    limit: u64,
    /// For each sort key, true if it is sorted in descending order.
    descending: Vec<bool>,
    rows: Vec<JsonRow>,
    bytes: usize,
}

impl JsonRowsState {
    /// Creates an empty state. If `descending` is empty, rows stay in input order.
    pub fn new(descending: Vec<bool>, limit: u64) -> Self {
        Self {
            limit,
            descending,
            rows: Vec::new(),
            bytes: 0,
        }
    }

    /// Adds a row.
    pub fn update(&mut self, row: JsonRow) {
        if self.is_full() {
            return;
        }
        self.bytes += row_bytes(&row);
        self.rows.push(row);
        // Buffer twice the limit, so that sorting is rare.
        let prune_threshold = self.limit.saturating_mul(2).max(64);
        if self.limit > 0 && self.rows.len() as u64 > prune_threshold {
            self.prune();
        }
    }

    /// True if no further row would be kept.
    pub fn is_full(&self) -> bool {
        self.limit > 0 && self.descending.is_empty() && self.rows.len() as u64 >= self.limit
    }

    /// Returns the rows in order.
    pub fn finish(mut self) -> Vec<ArcStr> {
        self.prune();
        self.rows.into_iter().map(|row| row.json).collect()
    }

    /// Sorts the rows and drops those beyond the limit.
    fn prune(&mut self) {
        let descending = &self.descending;
        if !descending.is_empty() {
            self.rows.sort_by(|a, b| compare(descending, a, b));
        }
        if let Ok(limit @ 1..) = usize::try_from(self.limit) {
            self.rows.truncate(limit);
        }
        self.bytes = self.rows.iter().map(row_bytes).sum();
    }

    /// Approximate heap memory usage in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        self.bytes
    }
}

fn compare(descending: &[bool], a: &JsonRow, b: &JsonRow) -> Ordering {
    let keys = a.keys.iter().zip(&b.keys).zip(descending);
    let orders = keys.map(|((a, b), descending)| if *descending { b.cmp(a) } else { a.cmp(b) });
    orders.fold(Ordering::Equal, Ordering::then)
}

fn row_bytes(row: &JsonRow) -> usize {
    size_of::<JsonRow>() + row.json.len() + row.keys.len() * size_of::<OrderKey>()
}
