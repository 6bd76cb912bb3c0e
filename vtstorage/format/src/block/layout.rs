//! The layout of a table: its row shapes and, for each page of rows, the rank of each column (its number of values
//! before that page). Together they locate the values of any row without reading earlier pages.

use crate::codec::{PAGE_VALUES, compress_page, decompress_page};
use common_model::invariant::DebugUnwrap;
use serde::{Deserialize, Serialize};
use vtstorage_disk::error::StorageError;

/// The columns in which a row has values, in order.
pub type RowShape = Vec<u16>;

/// The row shapes and per-page column ranks of a table.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TableLayout {
    pub shapes: Vec<RowShape>,
    /// For each column, the number of its values before each page of rows. The last entry is the total.
    ranks: Vec<Vec<u32>>,
}

/// Maximum decompressed size of a layout. A layout lists the columns of every distinct shape, and each span can have
/// its own.
const MAX_LAYOUT_BYTES: usize = 1 << 30;

/// The serialized form of a layout. It stores value counts per page instead of ranks, because they are smaller.
#[derive(Serialize, Deserialize)]
struct SerializedLayout {
    shapes: Vec<RowShape>,
    counts: Vec<Vec<u16>>,
}

impl TableLayout {
    /// Builds the layout of a table with `columns` columns from the shape code of each row.
    pub fn new(shapes: Vec<RowShape>, columns: usize, row_shapes: &[u64]) -> Self {
        let pages = row_shapes.len().div_ceil(PAGE_VALUES);
        let mut ranks = vec![Vec::with_capacity(pages + 1); columns];
        let mut totals = vec![0u32; columns];
        let mut rows_per_shape = vec![0u32; shapes.len()];
        for page in row_shapes.chunks(PAGE_VALUES) {
            ranks
                .iter_mut()
                .zip(&totals)
                .for_each(|(ranks, total)| ranks.push(*total));
            rows_per_shape.fill(0);
            for shape in page {
                if let Some(rows) = rows_per_shape.get_mut(*shape as usize) {
                    *rows += 1;
                }
            }
            for (shape, rows) in shapes.iter().zip(&rows_per_shape).filter(|(_, rows)| **rows > 0) {
                for column in shape {
                    if let Some(total) = totals.get_mut(usize::from(*column)) {
                        *total += rows;
                    }
                }
            }
        }
        ranks
            .iter_mut()
            .zip(&totals)
            .for_each(|(ranks, total)| ranks.push(*total));
        Self { shapes, ranks }
    }

    pub fn to_bytes(&self) -> Result<Vec<u8>, StorageError> {
        let error = |reason: String| StorageError::corrupt("table layout", reason);
        let counts = self
            .ranks
            .iter()
            .map(|ranks| ranks.windows(2).map(difference).collect())
            .collect();
        let stored = SerializedLayout {
            shapes: self.shapes.clone(),
            counts,
        };
        let bytes = postcard::to_stdvec(&stored).map_err(|e| error(e.to_string()))?;
        let mut out = Vec::new();
        compress_page(&bytes, &mut out)?;
        Ok(out)
    }

    pub fn from_bytes(bytes: &[u8]) -> Result<Self, StorageError> {
        let error = |reason: String| StorageError::corrupt("table layout", reason);
        let bytes = decompress_page(bytes, MAX_LAYOUT_BYTES)?;
        let stored: SerializedLayout = postcard::from_bytes(&bytes).map_err(|e| error(e.to_string()))?;
        let ranks = stored.counts.iter().map(|counts| {
            let mut total = 0;
            let mut ranks = vec![0];
            ranks.extend(counts.iter().map(|count| {
                total += u32::from(*count);
                total
            }));
            ranks
        });
        Ok(Self {
            ranks: ranks.collect(),
            shapes: stored.shapes,
        })
    }

    /// Returns the number of values of `column` before row page `page`.
    #[inline]
    pub fn rank(&self, column: u16, page: usize) -> u32 {
        let ranks = self.ranks.get(usize::from(column));
        ranks
            .and_then(|ranks| ranks.get(page).or(ranks.last()))
            .copied()
            .unwrap_or_default()
    }

    /// Returns the columns of the shape with this code.
    #[inline]
    pub fn shape(&self, code: u64) -> &[u16] {
        self.shapes.get(code as usize).map_or(&[], |shape| shape)
    }

    /// Returns, for each shape code, whether the shape contains `column`.
    pub fn shapes_containing(&self, column: u16) -> Vec<bool> {
        self.shapes.iter().map(|shape| shape.contains(&column)).collect()
    }

    /// Approximate memory usage in bytes.
    pub fn memory_bytes(&self) -> usize {
        let lists = self.shapes.iter().map(|s| 24 + 2 * s.len()).sum::<usize>();
        lists + self.ranks.iter().map(|r| 24 + 4 * r.len()).sum::<usize>()
    }
}

fn difference(pair: &[u32]) -> u16 {
    match pair {
        [before, after] => u16::try_from(after - before).unwrap_or(u16::MAX),
        _ => 0,
    }
}

/// For a range of rows: the number of values of each column between the start of the page and the range, and within the
/// range.
pub(super) struct ColumnCounts(Vec<(u32, u32)>);

impl ColumnCounts {
    pub(super) fn new(columns: usize, layout: &TableLayout, before: &[u64], in_range: &[u64]) -> Self {
        let mut rows = vec![(0u32, 0u32); layout.shapes.len()];
        for code in before {
            if let Some((before, _)) = rows.get_mut(*code as usize) {
                *before += 1;
            }
        }
        for code in in_range {
            if let Some((_, in_range)) = rows.get_mut(*code as usize) {
                *in_range += 1;
            }
        }
        let mut counts = vec![(0u32, 0u32); columns];
        for (shape, rows) in layout.shapes.iter().zip(&rows).filter(|(_, rows)| **rows != (0, 0)) {
            for column in shape {
                if let Some(count) = counts.get_mut(usize::from(*column)) {
                    *count = (count.0 + rows.0, count.1 + rows.1);
                }
            }
        }
        Self(counts)
    }

    pub(super) fn get(&self, column: usize) -> (u32, u32) {
        self.0.get(column).copied().debug_unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rank_counts_values_before_page() {
        let rows: Vec<u64> = (0..3_000).map(|row| row % 3).collect();
        let layout = TableLayout::new(vec![vec![0], vec![0, 1], vec![]], 2, &rows);
        let decoded = layout.to_bytes().unwrap();
        let decoded = TableLayout::from_bytes(&decoded).unwrap();
        assert_eq!(decoded, layout);
        for page in 0..4 {
            let before = &rows[..(page * PAGE_VALUES).min(rows.len())];
            let count_rows = |shapes: &[u64]| before.iter().filter(|s| shapes.contains(s)).count() as u32;
            assert_eq!(decoded.rank(0, page), count_rows(&[0, 1]));
            assert_eq!(decoded.rank(1, page), count_rows(&[1]));
        }
        assert_eq!(decoded.shapes_containing(1), [false, true, false]);
    }

    #[test]
    fn large_layout_round_trips() {
        let layout = TableLayout::new(vec![vec![u16::MAX; 23 << 20]], 0, &[]);
        let stored = layout.to_bytes().unwrap();
        assert!(TableLayout::from_bytes(&stored).unwrap() == layout);
    }
}
