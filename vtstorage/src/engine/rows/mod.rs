//! How queries see rows: a block and a head batch give columns in one form, so that filters and aggregates are written
//! once.

mod cells;
mod computed;
mod key_set;
mod row_set;
mod superseded;
mod texts;

pub use cells::{LoadedColumns, LoadedRow, is_text_of_every_span};
pub use computed::load_computed;
pub use key_set::{KeyListing, KeyOwner, KeySet};
pub use row_set::{RankedRows, RowSet};
pub use superseded::{Revision, SupersededRows};
pub use texts::Texts;

use crate::engine::error::StorageError;
use crate::engine::numbers::Numbers;
use common::ids::{SpanId, TenantId, TraceId};
use common::query::{AttrLevel, Column};
use common::value::{AttrValue, Attribute};
use std::ops::Range;
use std::sync::Arc;

/// The row of each loaded value, ascending; a row repeats where it has several values (events, links).
#[derive(Clone, Debug)]
pub enum LoadedRows {
    /// Value `i` belongs to row `start + i`.
    Dense {
        start: u32,
    },
    Sparse(Vec<u32>),
    /// Value `i` belongs to the member with `i` members before it.
    Set(Arc<RankedRows>),
}

/// Values of one column. All but `Mixed` have one type.
#[derive(Clone, Debug)]
pub enum Values {
    /// All values are this one.
    Const {
        value: AttrValue,
        count: usize,
    },
    /// UTF-8 texts as codes into a dictionary (sorted in a block, in order of appearance in a head).
    Dict {
        dict: Arc<Texts>,
        codes: Numbers,
    },
    /// UTF-8 texts.
    Text(Arc<Texts>),
    /// Signed numbers.
    Int(Numbers),
    /// Times and durations.
    UInt(Numbers),
    Double(Vec<f64>),
    Bool(Vec<bool>),
    TraceIds(Vec<TraceId>),
    SpanIds(Vec<SpanId>),
    /// Anything else, or values of several types.
    Mixed(Vec<AttrValue>),
}

/// The values of a column in some rows. What is large is shared with whoever keeps it.
#[derive(Clone, Debug)]
pub struct Loaded {
    pub rows: LoadedRows,
    pub values: Values,
}

/// Rows of one trace that follow each other, ascending. Each run has a wanted row, and maybe others; a trace may have several runs.
pub type TraceRuns = Vec<(TraceId, Range<u32>)>;

/// The resources or the scopes of some rows, of which many share one.
#[derive(Clone, Debug)]
pub struct Origins {
    pub rows: LoadedRows,
    /// For each of these rows the number of its origin
    pub numbers: Numbers,
    /// The attributes of each origin
    pub attributes: Vec<Vec<Attribute>>,
}

impl Values {
    pub fn len(&self) -> usize {
        match self {
            Self::Const { count, .. } => *count,
            Self::Dict { codes, .. } => codes.len(),
            Self::Text(t) => t.len(),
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

    /// The value at a place, if these are signed numbers.
    pub fn int(&self, at: usize) -> Option<i64> {
        match self {
            Self::Int(ints) => ints.get(at).map(u64::cast_signed),
            Self::Const {
                value: AttrValue::Int(value),
                ..
            } => Some(*value),
            _ => None,
        }
    }

    /// The value at a place, if these are texts.
    pub fn text(&self, at: usize) -> Option<&[u8]> {
        match self {
            Self::Dict { dict, codes } => codes.get(at).map(|code| dict.get(code as usize)),
            Self::Text(texts) => Some(texts.get(at)),
            Self::Const { value, .. } => value.as_str().map(str::as_bytes),
            _ => None,
        }
    }
}

impl LoadedRows {
    /// The row of value `index`; to go over many, [`Self::row_numbers`] is faster.
    #[inline]
    pub fn row(&self, index: usize) -> u32 {
        match self {
            Self::Dense { start } => start + index as u32,
            Self::Sparse(rows) => rows.get(index).copied().unwrap_or(u32::MAX),
            Self::Set(rows) => rows.nth(index as u32).unwrap_or(u32::MAX),
        }
    }

    /// The rows of the first `count` values.
    pub fn row_numbers(&self, count: usize) -> impl Iterator<Item = u32> + '_ {
        let (counted, members) = match self {
            Self::Set(rows) => (0, Some(rows.rows().iter().take(count))),
            _ => (count, None),
        };
        (0..counted)
            .map(|index| self.row(index))
            .chain(members.into_iter().flatten())
    }
}

/// Rows of one block, or of one head batch, during one query. Rows of a tenant are contiguous; within a block they are
/// ordered by trace hash and start.
///
/// The columns a query may ask for: what is absent from a row (no such attribute, empty trace state, no parent, zero
/// drop counts and flags, unset status code, unspecified kind) is given as the OTLP default for intrinsic fields that
/// every span has (`Kind`, `StatusCode`, `Flags`, `Start`, `End`, `Duration`, `Name`, `TraceId`, `SpanId`,
/// `Dropped…`, as ints: 0) and as no value for the others (`ParentSpanId`, `TraceState`, `StatusMessage`, `ScopeName`,
/// `ScopeVersion`, attributes). Every event and link has a value of each of its fields, empty or 0 where that is the
/// OTLP default, except attributes and the ids of a link where they are zeros.
pub trait RowSource {
    fn rows(&self) -> u32;

    /// The rows that the request is about, unless these are all: others are superseded, or of slots that it does not ask for.
    fn within(&self) -> Option<&RowSet> {
        None
    }

    /// Takes out of a set the rows that the request is not about.
    fn keep_within(&self, rows: &mut RowSet) {
        if let Some(within) = self.within() {
            rows.intersect(within);
        }
    }

    /// The rows of `tenant`.
    fn tenant_rows(&self, tenant: TenantId) -> Range<u32>;

    /// Earliest and latest span start of the rows, in nanoseconds.
    fn start_range(&self) -> (u64, u64);

    /// Loads the values of `column` for at least the rows of `want`: a source may give more rows (whole pages), never
    /// fewer. `None` where no row has one.
    fn load(&mut self, column: &Column, want: &RowSet) -> Result<Option<Loaded>, StorageError>;

    /// False only if it is certain, from statistics or filters alone, that no row has `text` as the text form of its
    /// value in `column`. Cheap compared with [`Self::load`].
    fn may_contain(&mut self, column: &Column, text: &str) -> Result<bool, StorageError>;

    /// False only if it is certain, from statistics alone, that no row has a number within both bounds.
    fn may_be_within(&mut self, column: &Column, min: f64, max: f64) -> bool;

    /// Whether any row has a [weight](common::span::weight). Nothing is read for that, since weights always have a column of their own.
    fn has_weights(&self) -> bool;

    /// The rows of a trace of `tenant`: contiguous in a block; a head batch gives what covers them.
    fn trace_rows(&mut self, tenant: TenantId, trace: TraceId) -> Result<Vec<u32>, StorageError>;

    /// The traces of the rows of `want`, which are of `tenant`.
    fn traces_of(&mut self, tenant: TenantId, want: &RowSet) -> Result<TraceRuns, StorageError>;

    /// Those of `want` that name no parent. It takes much less than loading the ids of parents.
    fn without_parent(&mut self, want: &RowSet) -> Result<RowSet, StorageError>;

    /// The scopes of at least the rows of `want` if `level` says so, and else their resources.
    fn origins(&mut self, level: AttrLevel, want: &RowSet) -> Result<Origins, StorageError>;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_of_rows() {
        for (start, end) in [(0, 0), (0, 1), (0, 64), (63, 65), (3, 130), (128, 130), (5, 5)] {
            let set = RowSet::of_range(130, start..end);
            assert_eq!(set.iter().collect::<Vec<_>>(), (start..end).collect::<Vec<_>>());
            assert_eq!(set.count(), end - start);
        }
    }

    #[test]
    fn ranges_are_added() {
        let mut set = RowSet::of_range(130, 3..5);
        set.insert_range(60..70);
        set.insert_range(128..500);
        set.insert_range(9..9);
        let expected = (3..5).chain(60..70).chain(128..130);
        assert!(set.iter().eq(expected), "{set:?}");
    }

    #[test]
    fn members_are_counted() {
        for members in [vec![], vec![0, 63, 64, 129], vec![70], (0..130).collect()] {
            let mut rows = RowSet::empty(130);
            members.iter().for_each(|row| rows.insert(*row));
            let loaded = LoadedRows::Set(RankedRows::new(rows).into());
            assert_eq!(loaded.row_numbers(members.len()).collect::<Vec<_>>(), members);
            assert_eq!(loaded.row_numbers(1).count(), members.len().min(1));
            let by_place: Vec<u32> = (0..members.len()).map(|i| loaded.row(i)).collect();
            assert_eq!(by_place, members);
            assert_eq!(loaded.row(members.len()), u32::MAX);
            let LoadedRows::Set(set) = &loaded else {
                panic!("it is a set")
            };
            let place = |row| members.iter().position(|member| *member == row);
            assert!((0..140).all(|row| set.place(row) == place(row)));
        }
    }

    #[test]
    fn texts_are_found_by_index() {
        let mut texts = Texts::default();
        for text in ["a", "", "bcd"] {
            texts.push(text.as_bytes());
        }
        assert_eq!(texts.iter().collect::<Vec<_>>(), [b"a".as_slice(), b"", b"bcd"]);
        assert_eq!(texts.get(9), b"");
    }
}
