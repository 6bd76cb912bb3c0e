//! Determines which pages contain selected rows, and tracks the row numbers of the loaded pages.

use crate::codec::PAGE_VALUES;
use crate::rows::{LoadedRows, RowSet};
use std::ops::Range;

/// Returns the row ranges of the pages that contain at least one selected row.
pub(in crate::block) fn selected_pages(selection: &RowSet) -> Vec<Range<u32>> {
    let starts = (0..selection.row_count()).step_by(PAGE_VALUES);
    let pages = starts
        .zip(page_selection_flags(selection))
        .filter(|(_, is_selected)| *is_selected);
    pages
        .map(|(start, _)| start..(start + PAGE_VALUES as u32).min(selection.row_count()))
        .collect()
}

/// Returns, for each page, whether it contains a selected row.
fn page_selection_flags(selection: &RowSet) -> impl Iterator<Item = bool> + '_ {
    const { assert!(PAGE_VALUES.is_multiple_of(64)) };
    let pages = selection.words().chunks(PAGE_VALUES / 64);
    pages.map(|words| words.iter().any(|word| *word != 0))
}

/// Returns the number of leading rows that are better read and cached as a unit than by page, or `None` if too few pages
/// are selected. These are all rows, except for a sample of traces, which is a short prefix of every block.
pub(in crate::block) fn leading_rows(selection: &RowSet) -> Option<u32> {
    let selected = page_selection_flags(selection)
        .filter(|is_selected| *is_selected)
        .count();
    let words = selection
        .words()
        .iter()
        .rposition(|word| *word != 0)
        .map_or(0, |last| last + 1);
    let prefix_pages = (words * 64).div_ceil(PAGE_VALUES);
    let pages = (selection.row_count() as usize).div_ceil(PAGE_VALUES);
    if (1..=pages / 4).contains(&prefix_pages) {
        return (selected * 2 > prefix_pages).then_some((prefix_pages * PAGE_VALUES) as u32);
    }
    // The threshold is low because, with three replicas, each node is queried for a third of its rows, and many of
    // those pages may have no match.
    (selected * 8 >= pages).then_some(selection.row_count())
}

/// True if so many pages are selected that it is better to read and cache the whole column.
pub(in crate::block) fn should_read_whole_column(selection: &RowSet) -> bool {
    leading_rows(selection) == Some(selection.row_count())
}

/// Collects the row numbers of loaded pages. Uses the dense form as long as the pages are adjacent.
#[derive(Default)]
pub(in crate::block) struct LoadedRowsBuilder {
    run: Option<Range<u32>>,
    sparse: Vec<u32>,
}

impl LoadedRowsBuilder {
    pub(in crate::block) fn push_page(&mut self, page: Range<u32>) {
        match &mut self.run {
            None if self.sparse.is_empty() => self.run = Some(page),
            Some(run) if run.end == page.start => run.end = page.end,
            _ => {
                self.sparse.extend(self.run.take().into_iter().flatten());
                self.sparse.extend(page);
            }
        }
    }

    pub(in crate::block) fn finish(self) -> LoadedRows {
        match self.run {
            Some(run) => LoadedRows::Dense { start: run.start },
            None => LoadedRows::Sparse(self.sparse),
        }
    }
}
