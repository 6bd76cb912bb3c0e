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

/// True if so many pages are selected that it is better to read and cache the whole column. The threshold is low
/// because, with three replicas, each node is queried for a third of its rows, and many of those pages may have no
/// match.
pub(in crate::block) fn should_read_whole_column(selection: &RowSet) -> bool {
    let pages = (selection.row_count() as usize).div_ceil(PAGE_VALUES);
    page_selection_flags(selection)
        .filter(|is_selected| *is_selected)
        .count()
        * 8
        >= pages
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
