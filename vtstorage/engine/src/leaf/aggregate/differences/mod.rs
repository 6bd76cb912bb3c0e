//! Counts attribute values to find how a selection of spans differs from the rest. Each field is counted separately,
//! using the same codes as grouping, so no span is read in full. `tally` counts one field in one source, `counts`
//! accumulates across sources, and `time_series` does the same per time interval.

mod counts;
mod tally;
mod time_series;

use self::counts::FieldCounts;
use self::tally::FieldTally;
use self::time_series::TimeSeriesCounts;
use super::coded::CodedColumn;
use super::columns::ColumnWithValues;
use super::grouping::CodeTuples;
use super::matched_rows::MatchedRows;
use crate::leaf::filter::RowFilter;
use crate::leaf::query::LeafQuery;
use crate::leaf::rows::SourceReader;
use crate::leaf::{scan, weights};
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::{AggregateGroups, AttrLevel, Column, DifferencesQuery, GroupKey, KeyList, TrackedFieldValues};
use common_plan::schedule::maybe_yield;
use parking_lot::Mutex;
use std::ops::ControlFlow;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::{RowSet, RowSource};

/// The levels whose attributes many spans share. Spans are counted once per level, not once per attribute.
const SHARED_LEVELS: [AttrLevel; 2] = [AttrLevel::Resource, AttrLevel::Scope];

/// A [`DifferencesQuery`] compiled for execution.
#[derive(Debug)]
pub(in crate::leaf) struct PreparedDifferences {
    query: DifferencesQuery,
    tracked_fields: Option<Arc<[TrackedFieldValues]>>,
    /// If set, the number of values per field that get a time series. All values also get totals without a time.
    top_values: Option<usize>,
    selection: RowFilter,
    time_key: Option<GroupKey>,
}

impl PreparedDifferences {
    /// Fails if the selection filter cannot be compiled.
    pub(in crate::leaf) fn new(
        query: &DifferencesQuery,
        tracked_fields: Option<&[TrackedFieldValues]>,
    ) -> Result<Self, QueryError> {
        Ok(Self {
            tracked_fields: tracked_fields.map(Arc::from),
            top_values: None,
            selection: RowFilter::compile(&query.selection)?,
            time_key: query.time_key(),
            query: query.clone(),
        })
    }

    /// Like [`Self::new`], but also computes time series for the `top_values` most frequent values of each field.
    pub(in crate::leaf) fn over_time(query: &DifferencesQuery, top_values: usize) -> Result<Self, QueryError> {
        Ok(Self {
            top_values: Some(top_values),
            ..Self::new(query, None)?
        })
    }
}

/// Holds the counts of one thread. A group key consists of a field, a value and a *suffix*. The suffix holds the span's
/// time bucket and whether the span is in the selection.
trait FieldCounter: Send + 'static {
    /// Counts all matched rows of a source by key suffix.
    fn add_totals(&mut self, suffixes: &CodedColumn);

    /// True if a field has too many distinct values and can be skipped from now on.
    fn has_too_many_values(&self, column: &Column) -> bool;

    /// Adds one source's counts for a field.
    fn add_field(&mut self, column: &Column, tally: &FieldTally, suffixes: &KeyList);

    /// Grows the reservation to cover the current memory usage.
    fn update_reservation(&mut self, context: &QueryContext) -> Result<(), QueryError>;

    /// True if further sources must go to another counter.
    fn is_full(&self) -> bool {
        false
    }
}

/// Counts the values of all fields. Returns the groups and the number of bytes reserved for them.
pub(in crate::leaf) fn count_differences(
    query: &Arc<LeafQuery>,
    prepared: Arc<PreparedDifferences>,
) -> Result<(AggregateGroups, usize), StorageError> {
    let mut total = FieldCounts::new(&prepared.query);
    if let Some(top_values) = prepared.top_values {
        let shared_bytes = Arc::default();
        let new_counter =
            move |prepared: &PreparedDifferences| TimeSeriesCounts::new(&prepared.query, Arc::clone(&shared_bytes));
        total = TimeSeriesCounts::merge_all(
            &prepared.query,
            count_sources(query, &prepared, new_counter)?,
            top_values,
        )?;
    } else {
        let new_counter = |prepared: &PreparedDifferences| {
            FieldCounts::with_tracked_fields(&prepared.query, prepared.tracked_fields.clone())
        };
        for (weight, mut counts) in count_sources(query, &prepared, new_counter)? {
            counts.scale(weight);
            total.merge(counts)?;
        }
        total.remove_dropped_fields();
    }
    total.update_reservation(&query.context)?;
    Ok(total.into_groups())
}

/// Counts all sources and returns the threads' counters, each with its sampling weight. Weights are kept separate
/// because the tables hold small integers that count rows.
fn count_sources<C: FieldCounter>(
    query: &Arc<LeafQuery>,
    prepared: &Arc<PreparedDifferences>,
    new_counter: impl Fn(&PreparedDifferences) -> C + Send + Sync + 'static,
) -> Result<Vec<(u32, C)>, StorageError> {
    let idle: Arc<Mutex<Vec<(u32, C)>>> = Arc::default();
    let prepared = prepared.clone();
    let counters = idle.clone();
    scan::for_each(query, scan::candidate_sources(query)?, move |query, reader| {
        let Some(matching) = query.matching_rows(reader.source())? else {
            return Ok(ControlFlow::Continue(()));
        };
        reader.record_scanned(query);
        // Counters outlive a source, so their number needs a limit across sources too.
        let max_distinct = (weights::MAX_DISTINCT_WEIGHTS * query.pool.threads()).saturating_sub(idle.lock().len());
        let max_distinct = max_distinct.min(weights::MAX_DISTINCT_WEIGHTS);
        for (weight, rows) in weights::split_by_weight(query, reader.source(), matching, max_distinct)? {
            let is_usable = |(counter_weight, counts): &mut (u32, C)| *counter_weight == weight && !counts.is_full();
            let reused = idle.lock().extract_if(.., is_usable).next();
            let mut counts = reused.map_or_else(|| new_counter(&prepared), |(_, counts)| counts);
            let result = prepared.add_rows(query, reader, &rows, &mut counts);
            counts.update_reservation(&query.context)?;
            // Put the counter back even if the block is corrupt, because the query may continue without that block.
            idle.lock().push((weight, counts));
            result?;
        }
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(std::mem::take(&mut *counters.lock()))
}

impl PreparedDifferences {
    /// Adds the given rows of a source to `counts`.
    fn add_rows(
        &self,
        query: &LeafQuery,
        reader: &mut SourceReader<'_, '_>,
        matching: &RowSet,
        counts: &mut impl FieldCounter,
    ) -> Result<(), StorageError> {
        let matched = MatchedRows::new(matching);
        let suffixes = self.key_suffixes(query, reader.source(), &matched)?;
        counts.add_totals(&suffixes);
        for level in SHARED_LEVELS {
            maybe_yield()?;
            let origins = reader.source().origins(level, matching)?;
            for (key, tally) in FieldTally::from_origins(&origins, &matched, &suffixes) {
                counts.add_field(&Column::Attr { level, key }, &tally, &suffixes.values);
            }
        }
        for column in self.unshared_fields(reader, matching)? {
            maybe_yield()?;
            if !counts.has_too_many_values(&column)
                && let Some(loaded) = reader.source().load(&column, matching)?
            {
                let tally = FieldTally::from_column(&column, loaded, &matched, &suffixes);
                counts.add_field(&column, &tally, &suffixes.values);
            }
        }
        Ok(())
    }

    /// Returns the fields to count for these rows, excluding the shared resource and scope attributes.
    fn unshared_fields(
        &self,
        reader: &mut SourceReader<'_, '_>,
        matching: &RowSet,
    ) -> Result<Vec<Column>, StorageError> {
        if let Some(tracked_fields) = &self.tracked_fields {
            let is_shared =
                |column: &Column| matches!(column, Column::Attr { level, .. } if SHARED_LEVELS.contains(level));
            let columns = tracked_fields.iter().map(|field| field.column.clone());
            return Ok(columns.filter(|column| !is_shared(column)).collect());
        }
        let attributes = match reader {
            SourceReader::Block(rows) => rows.attribute_columns(matching)?,
            SourceReader::Head(_, rows) => rows.attribute_columns(matching)?,
        };
        Ok(DifferencesQuery::fields().chain(attributes).collect())
    }

    /// Computes the key suffix of each row: its time bucket, and whether it is in the selection.
    fn key_suffixes(
        &self,
        query: &LeafQuery,
        source: &mut dyn RowSource,
        matched: &MatchedRows<'_>,
    ) -> Result<CodedColumn, StorageError> {
        let selected = self
            .selection
            .filter_candidates(source, query.tenant(), matched.rows.clone())?;
        let times = match &self.time_key {
            None => CodedColumn::without_values(matched.len),
            Some(key) => {
                let loaded = source.load(&key.column, matched.rows)?;
                let column = &key.column;
                let loaded = loaded.as_ref();
                CodedColumn::from_key(key, ColumnWithValues { column, loaded }, matched)
            }
        };
        let components = [times, CodedColumn::from_row_set(&selected, matched)];
        let combined = CodeTuples::new(&components, matched.len);
        Ok(CodedColumn {
            values: combined.keys(&components),
            codes: combined.row_tuples,
        })
    }
}
