//! Chooses the attribute keys that get a column when a table has more keys than columns. Giving columns to the keys that come first
//! would leave frequent keys in the spill column, and a column for each rare key gives nearly every row a shape of its own.

use crate::engine::batch::{CellColumn, CellTable, SpanBatch, spilled_attributes};
use common::otlp::wire::WireError;
use common::span::repeats::NO_START;
use hashbrown::{HashMap, HashSet};
use std::cmp::Reverse;
use std::sync::Arc;

/// With at most this many keys, columns are assigned in order of appearance, whatever their limit.
const FEW_KEYS: usize = 256;

/// A key is rare if fewer than one in this many rows have it.
const RARE_ONE_IN: usize = 1_000;

/// The table of a batch that is being encoded, and its number of rows.
pub(super) type TableSelector = fn(&SpanBatch) -> (&CellTable, usize);

/// The keys that get a column; `None` if there are so few keys that no choice is needed.
pub(super) fn frequent_keys(
    batches: &[Arc<SpanBatch>],
    table: TableSelector,
    max_columns: usize,
) -> Result<Option<HashSet<&[u8]>>, WireError> {
    let max_keys = max_columns.max(FEW_KEYS);
    if !may_exceed(batches, table, max_keys) {
        return Ok(None);
    }
    let counts = count_keys(batches, table)?;
    if counts.len() <= max_keys {
        return Ok(None);
    }
    let rows: usize = batches.iter().map(|batch| table(batch).1).sum();
    let min_count = rows.div_ceil(RARE_ONE_IN);
    let mut frequent: Vec<(&[u8], usize)> = counts.into_iter().filter(|(_, count)| *count >= min_count).collect();
    frequent.sort_unstable_by_key(|(key, count)| (Reverse(*count), *key));
    let mut chosen: HashSet<&[u8]> = frequent.into_iter().take(max_columns).map(|(key, _)| key).collect();
    // Batches that are read back find this marker by its column only.
    chosen.insert(NO_START.as_bytes());
    Ok(Some(chosen))
}

/// Whether the batches may have more than `max_keys` keys. It reads no cells.
fn may_exceed(batches: &[Arc<SpanBatch>], table: TableSelector, max_keys: usize) -> bool {
    let mut keys = HashSet::new();
    for batch in batches {
        for column in &table(batch).0.columns {
            match column {
                CellColumn::Attr(key) => _ = keys.insert(batch.bytes(*key)),
                CellColumn::Spill => return true,
                _ => {}
            }
        }
    }
    keys.len() > max_keys
}

/// The number of values of each key.
fn count_keys(batches: &[Arc<SpanBatch>], table: TableSelector) -> Result<HashMap<&[u8], usize>, WireError> {
    let mut counts: HashMap<&[u8], usize> = HashMap::new();
    for batch in batches {
        let (table, _) = table(batch);
        let mut column_counts = vec![0; table.columns.len()];
        for cell in &table.cells {
            let column = usize::from(cell.column);
            if matches!(table.columns.get(column), Some(CellColumn::Spill)) {
                for attribute in spilled_attributes(batch.bytes(cell.text())) {
                    *counts.entry(attribute?.key.as_bytes()).or_default() += 1;
                }
            } else if let Some(count) = column_counts.get_mut(column) {
                *count += 1;
            }
        }
        for (column, count) in table.columns.iter().zip(column_counts) {
            if let CellColumn::Attr(key) = column {
                *counts.entry(batch.bytes(*key)).or_default() += count;
            }
        }
    }
    Ok(counts)
}
