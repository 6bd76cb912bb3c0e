//! Loads the columns that an aggregation reads from one source, each at most once. Aggregate functions see their values
//! in the display form that [`common_plan::query::field_text()`] defines.

use super::matched_rows::MatchedRows;
use crate::leaf::filter::ColumnReuse;
use common_model::value::AttrValue;
use common_plan::query::{Column, EMPTY_TEXT, GroupKeyValue, displays_zero_values, double_text, field_text};
use vtstorage_disk::error::StorageError;
use vtstorage_format::compact_ints::{OffsetInt, with_offsets};
use vtstorage_format::rows::{LoadedColumn, LoadedValues, RowSource, StringList};

/// The columns of one source, addressed by their index in the query.
pub(super) struct AggregateColumns<'q> {
    columns: &'q [Column],
    /// One entry per column: `None` until it is loaded, `Some(None)` if no row has a value.
    loaded: Vec<Option<Option<LoadedColumn>>>,
    /// The rows for which columns are loaded.
    pub(super) matched: &'q MatchedRows<'q>,
}

/// A column and its values, if any row has one.
#[derive(Clone, Copy)]
pub(super) struct ColumnWithValues<'c> {
    pub(super) column: &'c Column,
    pub(super) loaded: Option<&'c LoadedColumn>,
}

/// A value in its display form. Numbers stay numeric to avoid formatting them.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum DisplayValue<'v> {
    /// No value, displayed as the empty string.
    Missing,
    /// Displayed in decimal.
    Int(i64),
    /// Displayed in decimal, as formatted by [`common_plan::query::scalar::format_float`].
    Double(f64),
    Text(&'v str),
}

impl<'q> AggregateColumns<'q> {
    /// Creates the column set, reusing the columns that the filter has already loaded.
    pub(super) fn new(columns: &'q [Column], reusable_columns: ColumnReuse<'_>, matched: &'q MatchedRows<'q>) -> Self {
        Self {
            columns,
            loaded: reusable_columns.into_columns(matched.rows),
            matched,
        }
    }

    pub(super) fn load(&mut self, source: &mut dyn RowSource, index: usize) -> Result<(), StorageError> {
        if let (Some(column), Some(loaded @ None)) = (self.columns.get(index), self.loaded.get_mut(index)) {
            *loaded = Some(source.load(column, self.matched.rows)?);
        }
        Ok(())
    }

    /// Returns a column that has already been loaded.
    pub(super) fn get(&self, index: usize) -> Option<ColumnWithValues<'_>> {
        let loaded = self.loaded.get(index).and_then(|loaded| loaded.as_ref());
        debug_assert!(loaded.is_some(), "columns are loaded before they are read");
        Some(ColumnWithValues {
            column: self.columns.get(index)?,
            loaded: loaded.and_then(Option::as_ref),
        })
    }
}

impl ColumnWithValues<'_> {
    /// Calls `visit` with the position and value of each matched row that has a value. Dictionary and constant columns
    /// are faster to process as a whole.
    pub(super) fn for_each_display_value(
        &self,
        matched: &MatchedRows<'_>,
        mut visit: impl FnMut(usize, DisplayValue<'_>),
    ) {
        let Some(LoadedColumn { rows, values }) = self.loaded else {
            return;
        };
        let displays_zero = displays_zero_values(self.column);
        let mut text = String::new();
        let mut digits = String::new();
        match values {
            LoadedValues::Const { value, count } => {
                let displayed = self.display_value(value, &mut text, &mut digits);
                matched.for_each_index(rows, *count, |position, _| visit(position, displayed));
            }
            LoadedValues::Dict { dict, codes } => {
                let dict = DisplayStrings::new(dict, displays_zero);
                let base = codes.base();
                with_offsets!(codes, offsets => matched.for_each_value(rows, offsets, |position, offset| {
                    visit(position, dict.get(base.wrapping_add(offset.to_u64()) as usize));
                }));
            }
            LoadedValues::Str(strings) => {
                let displayed = DisplayStrings::new(strings, displays_zero);
                matched.for_each_index(rows, strings.len(), |position, i| visit(position, displayed.get(i)));
            }
            LoadedValues::Int(ints) => {
                let base = ints.base();
                with_offsets!(ints, offsets => matched.for_each_value(rows, offsets, |position, offset| {
                    visit(position, display_int(base.wrapping_add(offset.to_u64()).cast_signed(), displays_zero));
                }));
            }
            LoadedValues::UInt(ints) => {
                let base = ints.base();
                with_offsets!(ints, offsets => matched.for_each_value(rows, offsets, |position, offset| {
                    let unsigned = base.wrapping_add(offset.to_u64());
                    match i64::try_from(unsigned) {
                        Ok(int) => visit(position, display_int(int, displays_zero)),
                        Err(_) => visit(position, DisplayValue::Text(&unsigned.to_string())),
                    }
                }));
            }
            LoadedValues::Double(doubles) => matched.for_each_value(rows, doubles, |position, double| {
                visit(position, display_double(*double, &mut text));
            }),
            LoadedValues::Bool(bools) => matched.for_each_value(rows, bools, |position, bool| {
                visit(position, DisplayValue::Text(if *bool { "true" } else { "false" }));
            }),
            LoadedValues::TraceIds(ids) => matched.for_each_value(rows, ids, |position, id| {
                visit(position, DisplayValue::Text(&id.to_string()))
            }),
            LoadedValues::SpanIds(ids) => matched.for_each_value(rows, ids, |position, id| {
                visit(position, DisplayValue::Text(&id.to_string()))
            }),
            LoadedValues::Mixed(values) => matched.for_each_value(rows, values, |position, value| {
                visit(position, self.display_value(value, &mut text, &mut digits));
            }),
        }
    }

    /// Like [`Self::for_each_display_value`], but passes the values as they appear in group keys.
    pub(super) fn for_each_key_value(
        &self,
        matched: &MatchedRows<'_>,
        mut visit: impl FnMut(usize, GroupKeyValue<'_>),
    ) {
        let mut text = String::new();
        match self.loaded {
            Some(LoadedColumn {
                rows,
                values: LoadedValues::Mixed(values),
            }) => matched.for_each_value(rows, values, |position, value| {
                visit(position, GroupKeyValue::from_value(self.column, value, &mut text));
            }),
            Some(LoadedColumn {
                rows,
                values: LoadedValues::Str(strings),
            }) => {
                let strings = DisplayStrings::new(strings, displays_zero_values(self.column));
                matched.for_each_index(rows, strings.ends.len(), |position, i| {
                    visit(position, strings.key_value(i))
                });
            }
            Some(LoadedColumn {
                rows,
                values: LoadedValues::Double(doubles),
            }) => matched.for_each_value(rows, doubles, |position, double| {
                visit(position, GroupKeyValue::Double(*double))
            }),
            _ => self.for_each_display_value(matched, |position, displayed| {
                visit(
                    position,
                    match displayed {
                        DisplayValue::Missing => GroupKeyValue::Missing,
                        DisplayValue::Int(int) => GroupKeyValue::Int(int),
                        DisplayValue::Double(double) => GroupKeyValue::Double(double),
                        DisplayValue::Text(text) => GroupKeyValue::Text(text),
                    },
                );
            }),
        }
    }

    /// Returns the display form of a value. The buffers hold the string if one has to be formatted.
    pub(super) fn display_value<'v>(
        &self,
        value: &'v AttrValue,
        text: &'v mut String,
        digits: &'v mut String,
    ) -> DisplayValue<'v> {
        let displays_zero = displays_zero_values(self.column);
        match value {
            AttrValue::Empty => DisplayValue::Missing,
            AttrValue::Int(int) => display_int(*int, displays_zero),
            AttrValue::Double(double) => display_double(*double, digits),
            AttrValue::Str(value) => display_str(value, displays_zero),
            value => {
                text.clear();
                text.push_str(&field_text(self.column, value));
                // An empty byte array counts as a missing value, not as the empty string.
                display_str(text, false)
            }
        }
    }
}

/// A string list that yields display values. All strings are validated as UTF-8 in one pass.
pub(super) struct DisplayStrings<'t> {
    data: &'t str,
    ends: &'t [u32],
    displays_zero: bool,
}

impl<'t> DisplayStrings<'t> {
    pub(super) fn new(strings: &'t StringList, displays_zero: bool) -> Self {
        let (bytes, ends) = strings.parts();
        Self {
            data: std::str::from_utf8(bytes).unwrap_or_default(),
            ends,
            displays_zero,
        }
    }

    /// Returns the display form of the string at `index`.
    #[inline]
    pub(super) fn get(&self, index: usize) -> DisplayValue<'t> {
        display_str(self.raw_str(index), self.displays_zero)
    }

    /// Returns the string at `index` as a group key value.
    #[inline]
    pub(super) fn key_value(&self, index: usize) -> GroupKeyValue<'t> {
        match self.raw_str(index) {
            "" if !self.displays_zero => GroupKeyValue::Missing,
            text => GroupKeyValue::Text(text),
        }
    }

    fn raw_str(&self, index: usize) -> &'t str {
        let end = |i: usize| self.ends.get(i).map_or(0, |end| *end as usize);
        let start = index.checked_sub(1).map_or(0, end);
        self.data.get(start..end(index)).unwrap_or_default()
    }
}

fn display_str(text: &str, displays_zero: bool) -> DisplayValue<'_> {
    match text {
        "" if displays_zero => DisplayValue::Text(EMPTY_TEXT),
        "" => DisplayValue::Missing,
        text => DisplayValue::Text(text),
    }
}

#[inline]
fn display_int(int: i64, displays_zero: bool) -> DisplayValue<'static> {
    if int == 0 && !displays_zero {
        DisplayValue::Missing
    } else {
        DisplayValue::Int(int)
    }
}

fn display_double(double: f64, text: &mut String) -> DisplayValue<'_> {
    if double.is_finite() && double.to_bits() != (-0.0_f64).to_bits() {
        return DisplayValue::Double(double);
    }
    *text = double_text(double);
    DisplayValue::Text(text)
}
