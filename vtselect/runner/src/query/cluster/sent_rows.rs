//! Tracks the rows that were forwarded before their node's response was complete. If that node fails, its replacement
//! sends the same rows again. The known ones are dropped, so that each row is forwarded exactly once.
//!
//! Rows are identified by hash, because keeping them would use too much memory in large exports.

use super::response_buffer::ResultReservation;
use common_model::span::Span;
use common_model::value::{AttrValue, Attribute};
use common_plan::contract::QueryContext;
use common_plan::query::{ColumnRows, ResultRowBatch, RowValues};
use hashbrown::HashMap;
use parking_lot::Mutex;
use std::sync::Arc;
use xxhash_rust::xxh3::Xxh3;

/// Approximate memory used to track one row.
const ROW_BYTES: usize = 24;

/// Number of occurrences of each row hash.
type RowHashCounts = HashMap<u64, u32>;

/// The rows of one extent that were forwarded from nodes that later failed. Shared by the attempts that replace them.
#[derive(Clone, Default)]
pub(super) struct DeliveredRows(Arc<Mutex<RowHashCounts>>);

impl DeliveredRows {
    pub(super) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// Removes the rows that were already forwarded from `part`.
    pub(super) fn remove_duplicates(&self, part: &mut ResultRowBatch) {
        let mut counts = self.0.lock();
        if counts.is_empty() {
            return;
        }
        let keep: Vec<bool> = row_hashes(part)
            .into_iter()
            .map(|hash| !consume_hash(&mut counts, hash))
            .collect();
        drop(counts);
        retain_rows(part, &keep);
    }

    /// Records the rows that were forwarded from a node that failed.
    pub(super) fn add(&self, sent: &SentRows) {
        let mut counts = self.0.lock();
        for (hash, count) in &sent.rows {
            *counts.entry(*hash).or_default() += count;
        }
    }
}

/// Consumes one occurrence of `hash`. Returns false if there is none.
fn consume_hash(counts: &mut RowHashCounts, hash: u64) -> bool {
    let Some(count) = counts.get_mut(&hash) else {
        return false;
    };
    *count -= 1;
    if *count == 0 {
        counts.remove(&hash);
    }
    true
}

/// The rows that one node has sent and that have been forwarded, by this attempt or an earlier one.
pub(super) struct SentRows {
    rows: RowHashCounts,
    context: QueryContext,
    reservations: Vec<ResultReservation>,
}

impl SentRows {
    pub(super) fn new(context: &QueryContext) -> Self {
        Self {
            rows: RowHashCounts::new(),
            context: context.clone(),
            reservations: Vec::new(),
        }
    }

    /// Records the rows of a part. Returns false if the query has no memory left for them.
    pub(super) fn add(&mut self, part: &ResultRowBatch) -> bool {
        let Ok(reservation) = ResultReservation::new(&self.context, part.len() * ROW_BYTES, "tracking sent rows")
        else {
            return false;
        };
        self.reservations.push(reservation);
        for hash in row_hashes(part) {
            *self.rows.entry(hash).or_default() += 1;
        }
        true
    }
}

/// Returns the hash of each row.
pub fn row_hashes(part: &ResultRowBatch) -> Vec<u64> {
    match part {
        ResultRowBatch::Spans(spans) => spans.iter().map(hash_span).collect(),
        ResultRowBatch::Columns(rows) => (0..rows.len).map(|row| hash_column_row(rows, row)).collect(),
    }
}

/// Hashes only the identifying fields, because the order of attributes may differ between replicas.
fn hash_span(span: &Span) -> u64 {
    let mut hash = Xxh3::new();
    hash.update(&span.trace_id.0);
    hash.update(&span.span_id.0);
    hash.update(&span.start.0.to_le_bytes());
    hash.update(&span.end.0.to_le_bytes());
    hash.update(&span.kind.0.to_le_bytes());
    hash.update(span.name.as_bytes());
    hash.digest()
}

fn hash_column_row(rows: &ColumnRows, row: usize) -> u64 {
    let mut hash = Xxh3::new();
    for column in &rows.columns {
        match column {
            RowValues::Dict { values, codes } => {
                let code = codes.get(row).copied().flatten();
                match code.and_then(|code| values.get(code as usize)) {
                    Some(text) => hash_tagged(&mut hash, 1, text.as_bytes()),
                    None => hash.update(&[0]),
                }
            }
            RowValues::Values(values) => match values.get(row) {
                Some(Some(found)) => hash_value(&mut hash, found),
                _ => hash.update(&[0]),
            },
        }
    }
    hash.digest()
}

fn hash_tagged(hash: &mut Xxh3, tag: u8, bytes: &[u8]) {
    hash.update(&[tag]);
    hash.update(&(bytes.len() as u64).to_le_bytes());
    hash.update(bytes);
}

fn hash_value(hash: &mut Xxh3, value: &AttrValue) {
    match value {
        AttrValue::Str(text) => hash_tagged(hash, 1, text.as_bytes()),
        AttrValue::Bool(flag) => hash.update(&[2, u8::from(*flag)]),
        AttrValue::Int(number) => hash_tagged(hash, 3, &number.to_le_bytes()),
        AttrValue::Double(number) => hash_tagged(hash, 4, &number.to_bits().to_le_bytes()),
        AttrValue::Bytes(bytes) => hash_tagged(hash, 5, bytes),
        AttrValue::Array(values) => {
            hash_tagged(hash, 6, &values.len().to_le_bytes());
            values.iter().for_each(|inner| hash_value(hash, inner));
        }
        AttrValue::Map(entries) => hash_attributes(hash, entries),
        AttrValue::Empty => hash.update(&[8]),
    }
}

fn hash_attributes(hash: &mut Xxh3, entries: &[Attribute]) {
    hash_tagged(hash, 7, &entries.len().to_le_bytes());
    for attribute in entries {
        hash_tagged(hash, 1, attribute.key.as_bytes());
        hash_value(hash, &attribute.value);
    }
}

/// Removes the rows for which `keep` is false.
pub fn retain_rows(part: &mut ResultRowBatch, keep: &[bool]) {
    match part {
        ResultRowBatch::Spans(spans) => retain_by_mask(spans, keep),
        ResultRowBatch::Columns(rows) => {
            rows.len = keep.iter().filter(|keep| **keep).count();
            for column in &mut rows.columns {
                match column {
                    RowValues::Dict { codes, .. } => retain_by_mask(codes, keep),
                    RowValues::Values(values) => retain_by_mask(values, keep),
                }
            }
        }
    }
}

fn retain_by_mask<T>(items: &mut Vec<T>, keep: &[bool]) {
    let mut keep = keep.iter();
    items.retain(|_| keep.next().copied().unwrap_or(false));
}
