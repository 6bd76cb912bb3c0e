//! Evaluates a [`FieldSearch`]. Columns are read one at a time, each only for the rows that have not matched yet.
//!
//! Keys without a column of their own, which are spilled or nested in maps, may be as many as the rows. So the rows
//! that have such keys are read as whole spans, once, and not once for each key.

use super::field::FieldPredicate;
use super::predicate::{MAX_MEMBERSHIP_LOOKUPS, may_contain_any, may_have_ints};
use super::select;
use super::value::{IdPredicate, IntPredicate, ValuePredicate};
use common_model::value::{AttrValue, Attribute};
use common_plan::query::text_filter::{CompiledTextFilter, TextFilter};
use common_plan::query::{
    AttrLevel, AttrOwner, Column, EventField, FieldSearch, FieldSet, LinkField, SpanField, any_attribute_match,
    displays_zero_values, double_text,
};
use common_plan::schedule::{maybe_yield, with_memory_scope};
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::batch::CellKind;
use vtstorage_format::rows::{AttributeColumn, LoadedColumn, LoadedValues, RowSet, RowSource};

/// Number of whole spans that are in memory at once.
const SPANS_PER_READ: usize = 256;

/// A [`FieldSearch`] compiled for one query.
#[derive(Clone, Debug)]
pub(super) struct FieldSearchCondition {
    pub(super) filter: Arc<TextFilter>,
    compiled: CompiledTextFilter,
    /// The columns of the search that can match.
    columns: Vec<Column>,
    /// The attributes of the search.
    attributes: FieldSet,
    /// For columns that display zeros and empty strings.
    attribute_predicate: ValuePredicate,
    /// For the other columns.
    field_predicate: ValuePredicate,
    may_match_ints: bool,
    may_match_doubles: bool,
}

/// The state of a search in one source.
struct SearchProgress {
    /// The candidates that have not matched yet.
    remaining: RowSet,
    /// Rows with attributes that no column shows.
    irregular: RowSet,
}

impl FieldSearchCondition {
    pub(super) fn new(search: &FieldSearch) -> Self {
        let FieldSearch { fields, filter } = search;
        let compiled = filter.compile();
        let special_doubles = [f64::NAN, f64::INFINITY, f64::NEG_INFINITY].map(double_text);
        let may_match_doubles =
            filter.may_match_text_of("0123456789-.") || special_doubles.iter().any(|text| compiled.matches(text));
        let predicate = |is_attribute| ValuePredicate::Field(FieldPredicate::for_present(filter, is_attribute).into());
        let attribute_predicate = predicate(true);
        let field_predicate = predicate(false);
        // It matches all integers that the other predicate does, and perhaps 0.
        let matches_no_int = matches!(attribute_predicate.for_ints(), IntPredicate::Never);
        let may_match_ints = !matches_no_int && filter.may_match_text_of("0123456789-");
        let may_match_trace_ids = may_match_ids::<16>(filter, &field_predicate);
        let may_match_span_ids = may_match_ids::<8>(filter, &field_predicate);
        let may_match = |column: &&Column| match ValueForm::of(column) {
            ValueForm::TraceId => may_match_trace_ids,
            ValueForm::SpanId => may_match_span_ids,
            ValueForm::Int => may_match_ints,
            ValueForm::Any => true,
        };
        Self {
            filter: Arc::new(filter.clone()),
            columns: fields.columns.iter().filter(may_match).cloned().collect(),
            attributes: FieldSet {
                columns: Vec::new(),
                key_prefixes: fields.key_prefixes.clone(),
            },
            attribute_predicate,
            field_predicate,
            compiled,
            may_match_ints,
            may_match_doubles,
        }
    }

    /// True if an id, a time or a number that is no attribute may match. Group filters do not list their words.
    pub(super) fn may_match_fixed_field(&self) -> bool {
        self.fixed_columns().next().is_some()
    }

    fn fixed_columns(&self) -> impl Iterator<Item = &Column> {
        let is_fixed = |column: &&Column| !matches!(ValueForm::of(column), ValueForm::Any);
        self.columns.iter().filter(is_fixed)
    }

    /// Returns the `candidates` that match.
    pub(super) fn select(&self, source: &mut dyn RowSource, mut candidates: RowSet) -> Result<RowSet, StorageError> {
        if !source.may_have_text(&self.filter) {
            return self.select_in_fixed_columns(source, candidates);
        }
        let mut progress = SearchProgress {
            remaining: candidates.clone(),
            irregular: source.rows_with_spilled_attributes()?,
        };
        for (owner, prefix) in &self.attributes.key_prefixes {
            if let AttrOwner::Level(level @ (AttrLevel::Resource | AttrLevel::Scope)) = owner {
                with_memory_scope(|| self.search_origins(source, *level, prefix, &mut progress.remaining))?;
            }
        }
        for column in &self.columns {
            self.search_column(source, column, ValueForm::of(column), true, &mut progress)?;
        }
        for attribute in source.attribute_columns() {
            self.search_attribute(source, &attribute, &mut progress)?;
        }
        progress.irregular.intersect(&progress.remaining);
        let irregular: Vec<u32> = progress.irregular.iter().collect();
        candidates.subtract(&progress.remaining);
        for rows in irregular.chunks(SPANS_PER_READ) {
            maybe_yield()?;
            with_memory_scope(|| self.search_spans(source, rows, &mut candidates))?;
        }
        Ok(candidates)
    }

    fn select_in_fixed_columns(
        &self,
        source: &mut dyn RowSource,
        mut candidates: RowSet,
    ) -> Result<RowSet, StorageError> {
        let mut progress = SearchProgress {
            remaining: candidates.clone(),
            irregular: RowSet::empty(candidates.row_count()),
        };
        for column in self.fixed_columns() {
            self.search_column(source, column, ValueForm::of(column), true, &mut progress)?;
        }
        candidates.subtract(&progress.remaining);
        Ok(candidates)
    }

    /// Removes the rows whose resource or scope matches from `remaining`.
    fn search_origins(
        &self,
        source: &mut dyn RowSource,
        level: AttrLevel,
        key_prefix: &str,
        remaining: &mut RowSet,
    ) -> Result<(), StorageError> {
        if remaining.is_empty() {
            return Ok(());
        }
        let origins = source.origins(level, remaining)?;
        let accepts = |text: &str| self.compiled.matches(text);
        let is_match = |list: &Vec<Attribute>| any_attribute_match(list, key_prefix, &accepts, &mut |_, _| true);
        let matching: Vec<bool> = origins.attributes.iter().map(is_match).collect();
        if matching.contains(&true) {
            let mut found = RowSet::empty(remaining.row_count());
            let rows = origins.rows.row_numbers(origins.indexes.len());
            for (row, origin) in rows.zip(origins.indexes.iter()) {
                if matching.get(origin as usize) == Some(&true) {
                    found.insert(row);
                }
            }
            remaining.subtract(&found);
        }
        Ok(())
    }

    fn search_attribute(
        &self,
        source: &mut dyn RowSource,
        attribute: &AttributeColumn,
        progress: &mut SearchProgress,
    ) -> Result<(), StorageError> {
        let (may_match, form) = match attribute.kind {
            Some(CellKind::Int) => (self.may_match_ints, ValueForm::Int),
            Some(CellKind::Double) => (self.may_match_doubles, ValueForm::Any),
            _ => (true, ValueForm::Any),
        };
        let prefixes = || {
            let all = self.attributes.key_prefixes.iter();
            all.filter(|(owner, _)| *owner == attribute.owner)
        };
        let is_searched = prefixes().any(|(_, prefix)| attribute.key.starts_with(&**prefix));
        let may_enclose_searched = prefixes().any(|(_, prefix)| prefix.starts_with(&*attribute.key));
        if may_match && (is_searched || may_enclose_searched) {
            let column = attribute.owner.column(attribute.key.clone());
            self.search_column(source, &column, form, is_searched, progress)?;
        }
        Ok(())
    }

    /// Notes the rows that have a map in the column and, if it `is_searched`, those that match.
    fn search_column(
        &self,
        source: &mut dyn RowSource,
        column: &Column,
        form: ValueForm,
        is_searched: bool,
        progress: &mut SearchProgress,
    ) -> Result<(), StorageError> {
        let predicate = if displays_zero_values(column) {
            &self.attribute_predicate
        } else {
            &self.field_predicate
        };
        maybe_yield()?;
        with_memory_scope(|| {
            if progress.remaining.is_empty() || !may_have_match(source, column, form, predicate)? {
                return Ok(());
            }
            let Some(loaded) = source.load(column, &progress.remaining)? else {
                return Ok(());
            };
            add_rows_with_maps(&loaded, &mut progress.irregular);
            if is_searched {
                let found = select::select(&loaded, predicate, &progress.remaining);
                progress.remaining.subtract(&found);
            }
            Ok(())
        })
    }

    /// Adds the `rows` with a matching attribute to `found`.
    fn search_spans(&self, source: &mut dyn RowSource, rows: &[u32], found: &mut RowSet) -> Result<(), StorageError> {
        let accepts = |text: &str| self.compiled.matches(text);
        for (row, span) in rows.iter().zip(source.spans(rows)?) {
            if self.attributes.any_match(&span, &accepts, &mut |_, _| true) {
                found.insert(*row);
            }
        }
        Ok(())
    }
}

/// What all values of a column look like.
#[derive(Clone, Copy)]
enum ValueForm {
    TraceId,
    SpanId,
    Int,
    Any,
}

impl ValueForm {
    fn of(column: &Column) -> Self {
        use SpanField as F;
        match column {
            Column::Field(F::TraceId)
            | Column::Link {
                field: LinkField::TraceId,
                ..
            } => Self::TraceId,
            Column::Field(F::SpanId | F::ParentSpanId)
            | Column::Link {
                field: LinkField::SpanId,
                ..
            } => Self::SpanId,
            Column::Field(
                F::Flags
                | F::Kind
                | F::Start
                | F::End
                | F::Duration
                | F::DroppedAttributesCount
                | F::DroppedEventsCount
                | F::DroppedLinksCount
                | F::StatusCode,
            )
            | Column::Event {
                field: EventField::Time | EventField::DroppedAttributesCount,
                ..
            }
            | Column::Link {
                field: LinkField::Flags | LinkField::DroppedAttributesCount,
                ..
            } => Self::Int,
            _ => Self::Any,
        }
    }
}

/// False only if the filter, which `predicate` is compiled from, matches no id of `N` bytes.
fn may_match_ids<const N: usize>(filter: &TextFilter, predicate: &ValuePredicate) -> bool {
    match predicate.for_ids::<N>() {
        IdPredicate::OneOf(ids) => !ids.is_empty(),
        _ => predicate.min_length() <= 2 * N && filter.may_match_text_of("0123456789abcdef"),
    }
}

/// Asks the bounds or the membership filter of the column. It never rules out a column that has maps.
fn may_have_match(
    source: &mut dyn RowSource,
    column: &Column,
    form: ValueForm,
    predicate: &ValuePredicate,
) -> Result<bool, StorageError> {
    match (form, predicate) {
        (ValueForm::Int, _) => Ok(match predicate.for_ints() {
            IntPredicate::Never => false,
            IntPredicate::Within(min, max) => may_have_ints(source, column, min, max),
            IntPredicate::OneOf(ints) if ints.len() <= MAX_MEMBERSHIP_LOOKUPS => {
                ints.iter().any(|int| may_have_ints(source, column, *int, *int))
            }
            _ => true,
        }),
        (_, ValuePredicate::Field(field)) if !field.matches_empty_placeholder() => field
            .exact_strings()
            .map_or(Ok(true), |strings| may_contain_any(source, column, strings)),
        _ => Ok(true),
    }
}

fn add_rows_with_maps(loaded: &LoadedColumn, found: &mut RowSet) {
    let rows = loaded.rows.row_numbers(loaded.values.len());
    match &loaded.values {
        LoadedValues::Const {
            value: AttrValue::Map(_),
            ..
        } => rows.for_each(|row| found.insert(row)),
        LoadedValues::Mixed(values) => {
            let maps = rows.zip(values).filter(|(_, value)| matches!(value, AttrValue::Map(_)));
            maps.for_each(|(row, _)| found.insert(row));
        }
        _ => {}
    }
}
