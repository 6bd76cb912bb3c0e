//! The row interface for queries. Blocks and head batches provide columns in the same form, so filters and aggregates
//! are implemented only once.

mod cell_kind;
mod cells;
mod computed;
mod key_set;
mod row_classes;
mod row_set;
mod string_list;
mod superseded;

pub use cell_kind::CellKind;
pub use cells::{LoadedColumns, LoadedRow, defaults_to_empty_string};
pub use computed::load_computed;
pub use key_set::{AttributeKeySet, KeyListing};
pub use row_set::{RankedRows, RowSet};
pub use string_list::StringList;
pub use superseded::{DedupRevision, SupersededRows};

use crate::compact_ints::CompactInts;
use common_model::ids::{SpanId, TenantId, TraceId};
use common_model::span::Span;
use common_model::value::{AttrValue, Attribute};
use common_plan::query::text_filter::TextFilter;
use common_plan::query::{AttrLevel, AttrOwner, Column};
use std::ops::Range;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

/// The row number of each loaded value, in ascending order. A row is repeated if it has several values (events, links).
#[derive(Clone, Debug)]
pub enum LoadedRows {
    /// Value `i` belongs to row `start + i`.
    Dense {
        start: u32,
    },
    Sparse(Vec<u32>),
    /// Value `i` belongs to the `i`-th row of the set.
    Set(Arc<RankedRows>),
}

/// The values of one column. All variants except `Mixed` hold a single type.
#[derive(Clone, Debug)]
pub enum LoadedValues {
    /// All values are equal.
    Const {
        value: AttrValue,
        count: usize,
    },
    /// Dictionary-encoded UTF-8 strings. The dictionary is sorted in a block, and in order of appearance in a head.
    Dict {
        dict: Arc<StringList>,
        codes: CompactInts,
    },
    /// UTF-8 strings.
    Str(Arc<StringList>),
    /// Signed integers.
    Int(CompactInts),
    /// Timestamps and durations.
    UInt(CompactInts),
    Double(Vec<f64>),
    Bool(Vec<bool>),
    TraceIds(Vec<TraceId>),
    SpanIds(Vec<SpanId>),
    /// Values of any other type, or of several types.
    Mixed(Vec<AttrValue>),
}

/// The values of a column for some rows. Large buffers are shared with the cache that holds them.
#[derive(Clone, Debug)]
pub struct LoadedColumn {
    pub rows: LoadedRows,
    pub values: LoadedValues,
}

/// Runs of consecutive rows of one trace, in ascending order. Each run contains a selected row and may contain others.
/// A trace may have several runs.
pub type TraceRuns = Vec<(TraceId, Range<u32>)>;

/// The resources or scopes of some rows. Many rows share the same one.
#[derive(Clone, Debug)]
pub struct LoadedOrigins {
    pub rows: LoadedRows,
    /// For each of these rows, the index of its resource or scope in `attributes`.
    pub indexes: CompactInts,
    /// The attributes of each resource or scope.
    pub attributes: Vec<Vec<Attribute>>,
}

/// An attribute of spans, events or links that has a column of its own.
#[derive(Clone, Debug)]
pub struct AttributeColumn {
    pub owner: AttrOwner,
    pub key: Arc<str>,
    /// The kind of all values in that column, if it is known.
    pub kind: Option<CellKind>,
}

impl LoadedValues {
    pub fn len(&self) -> usize {
        match self {
            Self::Const { count, .. } => *count,
            Self::Dict { codes, .. } => codes.len(),
            Self::Str(t) => t.len(),
            Self::Int(v) => v.len(),
            Self::UInt(v) => v.len(),
            Self::Double(v) => v.len(),
            Self::Bool(v) => v.len(),
            Self::TraceIds(v) => v.len(),
            Self::SpanIds(v) => v.len(),
            Self::Mixed(v) => v.len(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the value at `index` if the values are signed integers.
    pub fn int(&self, index: usize) -> Option<i64> {
        match self {
            Self::Int(ints) => ints.get(index).map(u64::cast_signed),
            Self::Const {
                value: AttrValue::Int(value),
                ..
            } => Some(*value),
            _ => None,
        }
    }

    /// Returns the value at `index` if the values are strings.
    pub fn string(&self, index: usize) -> Option<&[u8]> {
        match self {
            Self::Dict { dict, codes } => codes.get(index).map(|code| dict.get(code as usize)),
            Self::Str(texts) => Some(texts.get(index)),
            Self::Const { value, .. } => value.as_str().map(str::as_bytes),
            _ => None,
        }
    }
}

impl LoadedRows {
    /// Returns the row of value `index`. To iterate over many values, [`Self::row_numbers`] is faster.
    #[inline]
    pub fn row(&self, index: usize) -> u32 {
        match self {
            Self::Dense { start } => start + index as u32,
            Self::Sparse(rows) => rows.get(index).copied().unwrap_or(u32::MAX),
            Self::Set(rows) => rows.nth(index as u32).unwrap_or(u32::MAX),
        }
    }

    /// Iterates over the rows of the first `count` values.
    pub fn row_numbers(&self, count: usize) -> impl Iterator<Item = u32> + '_ {
        let (indexed_count, members) = match self {
            Self::Set(rows) => (0, Some(rows.rows().iter().take(count))),
            _ => (count, None),
        };
        (0..indexed_count)
            .map(|index| self.row(index))
            .chain(members.into_iter().flatten())
    }
}

/// The rows of one block or head batch, as read by one query. The rows of a tenant are contiguous. Within a block, they
/// are ordered by trace hash and start time.
///
/// Data that is absent from a row (a missing attribute, empty trace state, no parent, zero drop counts and flags, unset
/// status code, unspecified kind) is loaded as follows:
///
/// - Intrinsic fields that every span has (`Kind`, `StatusCode`, `Flags`, `Start`, `End`, `Duration`, `Name`,
///   `TraceId`, `SpanId`, `Dropped…`) have their OTLP default, which is 0 for integers.
/// - The other columns (`ParentSpanId`, `TraceState`, `StatusMessage`, `ScopeName`, `ScopeVersion`, attributes) have no
///   value.
/// - Every event and link has a value for each of its fields, empty or 0 if that is the OTLP default. The exceptions
///   are attributes, and link ids that are all zeros.
pub trait RowSource {
    fn row_count(&self) -> u32;

    /// Returns the rows that are visible to the query, or `None` if all are. The other rows are superseded or belong to
    /// slots that were not requested.
    fn visible_rows(&self) -> Option<&RowSet> {
        None
    }

    /// Removes the rows that are not visible to the query from `rows`.
    fn retain_visible(&self, rows: &mut RowSet) {
        if let Some(visible) = self.visible_rows() {
            rows.intersect(visible);
        }
    }

    /// Returns the row range of `tenant`.
    fn tenant_rows(&self, tenant: TenantId) -> Range<u32>;

    /// Returns the earliest and latest span start time in nanoseconds.
    fn start_range(&self) -> (u64, u64);

    /// Returns an upper bound on the span durations in nanoseconds, without reading them.
    fn max_duration(&self) -> u64 {
        u64::MAX
    }

    /// Loads the values of `column` for at least the selected rows. A source may return more rows (whole pages), but
    /// never fewer, and not the same for each column. Returns `None` if no row has a value.
    fn load(&mut self, column: &Column, selection: &RowSet) -> Result<Option<LoadedColumn>, StorageError>;

    /// Returns false only if statistics or filters alone prove that no row has a value in `column` whose string form is
    /// `text`. Much cheaper than [`Self::load`].
    fn may_contain(&mut self, column: &Column, text: &str) -> Result<bool, StorageError>;

    /// Returns false only if `filter` is known to match no value outside the fixed fields: the ids, times and numbers
    /// that are no attributes.
    fn may_have_text(&self, _filter: &TextFilter) -> bool {
        true
    }

    /// Returns false only if statistics alone prove that no row has a number between `min` and `max`.
    fn may_be_within(&mut self, column: &Column, min: f64, max: f64) -> bool;

    /// True if any row has a [weight](common_model::span::weight) from downsampling. This reads no data, because these
    /// weights always have a dedicated column.
    fn has_weights(&self) -> bool;

    /// Returns the rows of a trace of `tenant`. They are contiguous in a block, but not necessarily in a head batch.
    fn trace_rows(&mut self, tenant: TenantId, trace: TraceId) -> Result<Vec<u32>, StorageError>;

    /// Returns the rows of `tenant` in the first `ranges` [hash ranges](common_plan::query::trace_sample), if they are
    /// known without reading trace ids.
    fn rows_in_hash_ranges(&self, _tenant: TenantId, _ranges: u32) -> Option<Range<u32>> {
        None
    }

    /// Returns the traces of the selected rows, which must belong to `tenant`.
    fn trace_runs(&mut self, tenant: TenantId, selection: &RowSet) -> Result<TraceRuns, StorageError>;

    /// Returns the selected rows that have no parent id. Much cheaper than loading the parent ids.
    fn root_rows(&mut self, selection: &RowSet) -> Result<RowSet, StorageError>;

    /// Loads the scopes (if `level` is `Scope`) or the resources of at least the selected rows.
    fn origins(&mut self, level: AttrLevel, selection: &RowSet) -> Result<LoadedOrigins, StorageError>;

    /// Returns the attributes that have a column. All other attributes of spans, events and links are spilled, or
    /// nested in maps.
    fn attribute_columns(&self) -> Vec<AttributeColumn>;

    /// Returns the rows whose span, events or links have spilled attributes.
    fn rows_with_spilled_attributes(&mut self) -> Result<RowSet, StorageError>;

    /// Returns the spans of `rows`, which must be ascending and belong to one tenant.
    fn spans(&mut self, rows: &[u32]) -> Result<Vec<Span>, StorageError>;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_set_from_range_contains_exactly_that_range() {
        for (start, end) in [(0, 0), (0, 1), (0, 64), (63, 65), (3, 130), (128, 130), (5, 5)] {
            let set = RowSet::from_range(130, start..end);
            assert_eq!(set.iter().collect::<Vec<_>>(), (start..end).collect::<Vec<_>>());
            assert_eq!(set.count(), end - start);
        }
    }

    #[test]
    fn insert_range_adds_rows_within_bounds() {
        let mut set = RowSet::from_range(130, 3..5);
        set.insert_range(60..70);
        set.insert_range(128..500);
        set.insert_range(9..9);
        let expected = (3..5).chain(60..70).chain(128..130);
        assert!(set.iter().eq(expected), "{set:?}");
    }

    #[test]
    fn insert_from_moves_members_across_words() {
        let mut other = RowSet::empty(200);
        (0..200).step_by(3).for_each(|row| other.insert(row));
        for (start, range) in [(0, 0..200), (61, 2..140), (5, 63..65), (128, 64..128), (7, 9..9)] {
            let mut set = RowSet::empty(210);
            set.insert_from(start, &other, range.clone());
            let members = range.clone().filter(|row| row % 3 == 0);
            assert!(set.iter().eq(members.map(|row| row - range.start + start)), "{range:?}");
        }
    }

    #[test]
    fn ranked_rows_map_between_rows_and_ranks() {
        for members in [vec![], vec![0, 63, 64, 129], vec![70], (0..130).collect()] {
            let mut rows = RowSet::empty(130);
            members.iter().for_each(|row| rows.insert(*row));
            let loaded = LoadedRows::Set(RankedRows::new(rows).into());
            assert_eq!(loaded.row_numbers(members.len()).collect::<Vec<_>>(), members);
            assert_eq!(loaded.row_numbers(1).count(), members.len().min(1));
            let by_rank: Vec<u32> = (0..members.len()).map(|i| loaded.row(i)).collect();
            assert_eq!(by_rank, members);
            assert_eq!(loaded.row(members.len()), u32::MAX);
            let LoadedRows::Set(set) = &loaded else {
                panic!("expected a set")
            };
            let expected_rank = |row| members.iter().position(|member| *member == row);
            assert!((0..140).all(|row| set.rank(row) == expected_rank(row)));
        }
    }

    #[test]
    fn string_list_returns_strings_by_index() {
        let mut texts = StringList::default();
        for text in ["a", "", "bcd"] {
            texts.push(text.as_bytes());
        }
        assert_eq!(texts.iter().collect::<Vec<_>>(), [b"a".as_slice(), b"", b"bcd"]);
        assert_eq!(texts.get(9), b"");
    }
}
