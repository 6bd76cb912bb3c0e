//! Chooses the attribute keys that get a column when a table has more keys than columns. Assigning columns in order of
//! appearance would leave frequent keys in the spill column, and a column for each rare key would give nearly every row
//! its own shape.

use crate::batch::{CellColumn, CellTable, SpanBatch, spilled_attributes};
use common_model::otlp::wire::ProtobufError;
use common_model::span::dedup::MISSING_START_KEY;
use hashbrown::{HashMap, HashSet};
use std::cmp::Reverse;
use std::sync::Arc;

/// With at most this many keys, columns are assigned in order of appearance, regardless of the column limit.
const MAX_KEYS_WITHOUT_RANKING: usize = 256;

/// A key is rare if fewer than one in this many rows have it.
const RARE_KEY_DIVISOR: usize = 1_000;

/// Returns the table of a batch that is being encoded, and its row count.
pub(super) type TableSelector = fn(&SpanBatch) -> (&CellTable, usize);

/// Returns the keys that get a column, or `None` if there are so few keys that no choice is needed.
pub(super) fn frequent_keys(
    batches: &[Arc<SpanBatch>],
    table: TableSelector,
    max_columns: usize,
) -> Result<Option<HashSet<&[u8]>>, ProtobufError> {
    let max_keys = max_columns.max(MAX_KEYS_WITHOUT_RANKING);
    if !may_exceed(batches, table, max_keys) {
        return Ok(None);
    }
    let counts = count_keys(batches, table)?;
    if counts.len() <= max_keys {
        return Ok(None);
    }
    let rows: usize = batches.iter().map(|batch| table(batch).1).sum();
    let min_count = rows.div_ceil(RARE_KEY_DIVISOR);
    let mut frequent: Vec<(&[u8], usize)> = counts.into_iter().filter(|(_, count)| *count >= min_count).collect();
    frequent.sort_unstable_by_key(|(key, count)| (Reverse(*count), *key));
    let mut chosen: HashSet<&[u8]> = frequent.into_iter().take(max_columns).map(|(key, _)| key).collect();
    // In a batch that is read back from the block, this flag is found only if it has its own column.
    chosen.insert(MISSING_START_KEY.as_bytes());
    Ok(Some(chosen))
}

/// True if the batches may have more than `max_keys` keys. Reads no cells.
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

/// Counts the values of each key.
fn count_keys(batches: &[Arc<SpanBatch>], table: TableSelector) -> Result<HashMap<&[u8], usize>, ProtobufError> {
    let mut counts: HashMap<&[u8], usize> = HashMap::new();
    for batch in batches {
        let (table, _) = table(batch);
        let mut column_counts = vec![0; table.columns.len()];
        for cell in &table.cells {
            let column = usize::from(cell.column);
            if matches!(table.columns.get(column), Some(CellColumn::Spill)) {
                for attribute in spilled_attributes(batch.bytes(cell.slice())) {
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
