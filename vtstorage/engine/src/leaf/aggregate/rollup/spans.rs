//! Rollups of spans: their series, how they are built, and which aggregations they can answer.

use super::durations::{BucketRange, split_filter};
use super::plan::{CellFunction, FoldedSeriesTest, KeyPart, MatchedSeries, RollupPlan};
use super::representative::Representative;
use crate::leaf::aggregate::coded::CodedColumn;
use crate::leaf::aggregate::columns::ColumnWithValues;
use crate::leaf::aggregate::graph::for_each_int;
use crate::leaf::aggregate::grouping::CodeTuples;
use crate::leaf::aggregate::matched_rows::MatchedRows;
use crate::leaf::query::LeafQuery;
use crate::leaf::weights::{RowWeight, weighted_rows};
use common_model::span::SERVICE_NAME;
use common_model::time::UnixNanos;
use common_model::value::AttrValue;
use common_plan::contract::QueryContext;
use common_plan::query::derived::DerivedField;
use common_plan::query::eval::{self, CompiledFilter};
use common_plan::query::parts::TimeRanges;
use common_plan::query::scalar::BucketSize;
use common_plan::query::states::{MinOrMax, PickStrategy};
use common_plan::query::text_filter::TextFilter;
use common_plan::query::{
    AggregateFunction, AggregateQuery, Column, FunctionKind, GroupKey, KeyTable, Predicate, SpanField, SpanFilter,
};
use hashbrown::HashMap;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{CachePolicy, StoredBlock};
use vtstorage_format::rollup::{Projection, RollupBuilder, RollupKind, SeriesKey};
use vtstorage_format::rows::{LoadedColumn, LoadedColumns, LoadedValues, RowSet, RowSource};

const DURATION: Column = Column::Field(SpanField::Duration);

const ROUTE_KEY: &str = "http.route";

/// Resource attributes that have few values per service, so that they add few series.
const RESOURCE_DIMENSIONS: [&str; 5] = [
    "deployment.environment.name",
    "deployment.environment",
    "k8s.namespace.name",
    "service.namespace",
    "service.version",
];
/// The number of [`dimensions`] in [`Projection::Services`]: service, kind, status, outcome and those of the resource.
pub(super) const COMMON_DIMENSIONS: usize = 4 + RESOURCE_DIMENSIONS.len();

/// The properties that all spans of a series share. Changing this type or the built-in dimensions changes the format of
/// rollups.
#[derive(Serialize, Deserialize)]
pub(super) struct SpanSeries {
    /// The value of each of the [`dimensions`]. A series without details has only the common ones.
    pub(super) values: Vec<Option<AttrValue>>,
    is_root: bool,
    /// Lets all functions, not only counts, exclude spans without a duration.
    has_duration: bool,
    weight: RowWeight,
}

/// Returns the columns that plans may filter and group by.
pub(super) fn dimensions(configured: &[Column]) -> Vec<Column> {
    let mut all = vec![Column::service()];
    all.extend([SpanField::Kind, SpanField::StatusCode].map(Column::Field));
    all.push(DerivedField::Outcome.column());
    all.extend(RESOURCE_DIMENSIONS.map(Column::resource));
    all.extend([Column::Field(SpanField::Name), Column::span(ROUTE_KEY)]);
    // An attribute without a scope is looked up on both the span and its resource. These are usually absent, and then
    // add no series.
    all.extend([Column::resource(ROUTE_KEY), Column::span(SERVICE_NAME)]);
    all.extend(RESOURCE_DIMENSIONS.map(Column::span));
    for column in configured {
        if !all.contains(column) {
            all.push(column.clone());
        }
    }
    all
}

/// Returns the dimensions of [`Projection::Services`].
pub(super) fn common_dimensions() -> Vec<Column> {
    let mut common = dimensions(&[]);
    common.truncate(COMMON_DIMENSIONS);
    common
}

impl SpanSeries {
    /// Returns the number of the series, which has a value for each dimension.
    fn number<const N: usize>(mut self, builder: &mut RollupBuilder<N>) -> Result<u32, StorageError> {
        let details = encode(&self.values.split_off(COMMON_DIMENSIONS))?;
        let service = encode(&self.values.remove(0))?;
        builder.series_number(SeriesKey {
            service: &service,
            common: &encode(&self)?,
            details: &details,
        })
    }

    pub(super) fn from_key(key: SeriesKey<'_>) -> Option<Self> {
        let mut series: Self = postcard::from_bytes(key.common).ok()?;
        series.values.insert(0, postcard::from_bytes(key.service).ok()?);
        if !key.details.is_empty() {
            let details: Vec<Option<AttrValue>> = postcard::from_bytes(key.details).ok()?;
            series.values.extend(details);
        }
        Some(series)
    }

    pub(super) fn weight(&self, context: &QueryContext) -> RowWeight {
        self.weight.with_position(self.is_root).for_query(context)
    }

    pub(super) fn representative(self, dimensions: &[Column]) -> Representative {
        Representative::new(self.is_root, dimensions.iter().zip(self.values))
    }
}

/// A filter that selects whole series.
struct SeriesFilter {
    filter: CompiledFilter,
    requires_duration: bool,
}

impl SeriesFilter {
    /// Splits a filter into a condition on series and one on the buckets of a cell. Returns `None` if it needs other
    /// properties of a span.
    fn split(filter: &SpanFilter, dimensions: &[Column]) -> Option<(Self, BucketRange)> {
        let (durations, rest) = split_filter(filter)?;
        let requires_duration = durations == BucketRange::POSITIVE;
        let series_filter = Self {
            filter: depends_only_on(&rest, dimensions).then(|| rest.compile().ok())??,
            requires_duration,
        };
        let durations = if requires_duration { BucketRange::ALL } else { durations };
        Some((series_filter, durations))
    }

    fn matches(&self, span: &Representative, has_duration: bool) -> bool {
        (has_duration || !self.requires_duration) && eval::matches(&self.filter, span)
    }
}

pub(super) fn depends_only_on(filter: &SpanFilter, dimensions: &[Column]) -> bool {
    match filter {
        SpanFilter::And(filters) | SpanFilter::Or(filters) => {
            filters.iter().all(|filter| depends_only_on(filter, dimensions))
        }
        SpanFilter::Not(filter) => depends_only_on(filter, dimensions),
        // A series records only whether there is a parent.
        SpanFilter::Test(Column::Field(SpanField::ParentSpanId), predicate) => match predicate {
            Predicate::Exists => true,
            Predicate::Field(TextFilter::Prefix(text) | TextFilter::Exact(text)) => text.is_empty(),
            _ => false,
        },
        other => {
            let mut are_dimensions = !other.searches_fields();
            other.for_each_column(&mut |column| are_dimensions &= dimensions.contains(column));
            are_dimensions
        }
    }
}

/// Returns a filter on these dimensions alone that matches at least the spans that `filter` does.
pub(super) fn relax(filter: &SpanFilter, dimensions: &[Column]) -> SpanFilter {
    let relaxed = |filter: &SpanFilter| relax(filter, dimensions);
    match filter {
        SpanFilter::And(filters) => filters.iter().map(relaxed).fold(SpanFilter::All, SpanFilter::and),
        SpanFilter::Or(filters) => SpanFilter::any(filters.iter().map(relaxed).collect()),
        other if depends_only_on(other, dimensions) => other.clone(),
        _ => SpanFilter::All,
    }
}

pub(super) fn folded_series_test(filter: &SpanFilter) -> Option<Box<FoldedSeriesTest>> {
    series_test(filter, common_dimensions())
}

/// Returns a test that is false for a series with these dimensions if `filter` matches none of its spans.
pub(super) fn series_test(filter: &SpanFilter, dimensions: Vec<Column>) -> Option<Box<FoldedSeriesTest>> {
    let relaxed = relax(filter, &dimensions).compile().ok()?;
    Some(Box::new(move |key| {
        SpanSeries::from_key(key).is_none_or(|series| eval::matches(&relaxed, &series.representative(&dimensions)))
    }))
}

/// Returns the plan for an aggregation, or `None` if rollups cannot answer it.
pub(in crate::leaf::aggregate) fn plan_for_spans(
    query: &LeafQuery,
    aggregation: &AggregateQuery,
) -> Option<RollupPlan> {
    let mut with_projection = Projection::ALL.into_iter();
    with_projection.find_map(|projection| plan_in_projection(query, aggregation, projection))
}

fn plan_in_projection(query: &LeafQuery, aggregation: &AggregateQuery, projection: Projection) -> Option<RollupPlan> {
    let mut dimensions = dimensions(&query.rollups.as_ref()?.config.rollups_dimensions);
    if projection == Projection::Services {
        dimensions.truncate(COMMON_DIMENSIONS);
    }
    let (filter, durations) = SeriesFilter::split(&query.plan.filter, &dimensions)?;
    let keys = aggregation.by.iter().map(|key| key_part(key, &dimensions));
    let keys: Vec<KeyPart> = keys.collect::<Option<_>>()?;
    let functions = (aggregation.functions.iter()).map(|function| cell_function(query, function, &dimensions));
    let (functions, conditions): (Vec<CellFunction>, Vec<SeriesFilter>) = functions.collect::<Option<_>>()?;

    let mut series_keys = aggregation.by.clone();
    series_keys.retain(|key| dimensions.contains(&key.column));
    let context = query.context.clone();
    let match_series = move |key: SeriesKey<'_>| {
        let series = SpanSeries::from_key(key)?;
        let weight = series.weight(&context);
        let has_duration = series.has_duration;
        let span = series.representative(&dimensions);
        let key_value = |key: &GroupKey| {
            let mut bytes = Vec::new();
            span.write_key(key, &mut bytes);
            bytes
        };
        let matches = |filter: &SeriesFilter| filter.matches(&span, has_duration);
        matches(&filter).then(|| MatchedSeries {
            key_values: series_keys.iter().map(key_value).collect(),
            is_included: conditions.iter().map(matches).collect(),
            weight,
        })
    };
    let plan = RollupPlan {
        kind: RollupKind::Spans,
        projection,
        keys,
        functions,
        durations,
        hidden_starts: TimeRanges::default(),
        match_series: Box::new(match_series),
        may_match_folded: folded_series_test(&query.plan.filter)?,
    };
    // Of a part of a cell, only the number of spans is known.
    let splits_cells = durations != BucketRange::ALL || plan.groups_by_duration();
    let only_counts = (plan.functions.iter()).all(|function| matches!(function, CellFunction::Count(..)));
    (only_counts || !splits_cells).then_some(plan)
}

fn key_part(key: &GroupKey, dimensions: &[Column]) -> Option<KeyPart> {
    if dimensions.contains(&key.column) {
        Some(KeyPart::Series)
    } else if key.column == DURATION && key.bucket?.size == BucketSize::Doubling {
        Some(KeyPart::Duration(key.clone()))
    } else {
        KeyPart::time_bucket(key)
    }
}

fn cell_function(
    query: &LeafQuery,
    function: &AggregateFunction,
    dimensions: &[Column],
) -> Option<(CellFunction, SeriesFilter)> {
    let condition = function.condition.as_ref().unwrap_or(&SpanFilter::All);
    let (condition, durations) = SeriesFilter::split(condition, dimensions)?;
    let cell_function = match &function.kind {
        FunctionKind::Count if function.columns.is_empty() => CellFunction::Count(0, durations),
        _ if function.columns != [DURATION] || durations != BucketRange::ALL => return None,
        FunctionKind::Count => CellFunction::Count(0, durations),
        FunctionKind::Sum => CellFunction::Sum(0),
        FunctionKind::Min => CellFunction::Min(0),
        FunctionKind::Max => CellFunction::Max(0),
        FunctionKind::Quantile { .. } => CellFunction::Quantile(0),
        FunctionKind::PickSpan(PickStrategy::By(MinOrMax::Greatest)) if query.context.picks_exemplars() => {
            CellFunction::Exemplar
        }
        _ => return None,
    };
    Some((cell_function, condition))
}

/// Adds the spans of `blocks` that `query` sees.
pub(super) fn add_blocks(
    query: &LeafQuery,
    blocks: &[Arc<StoredBlock>],
    configured_dimensions: &[Column],
    builder: &mut RollupBuilder<1>,
) -> Result<(), StorageError> {
    let dimensions = dimensions(configured_dimensions);
    for block in blocks {
        if builder.is_abandoned() {
            break;
        }
        query.read_block_with(block, CachePolicy::NoFill, |source| {
            match query.filter.select(source, query.tenant(), &[])? {
                Some(rows) if !rows.is_empty() => add_rows(query, source, &rows, &dimensions, builder),
                _ => Ok(()),
            }
        })?;
    }
    Ok(())
}

fn add_rows(
    query: &LeafQuery,
    source: &mut dyn RowSource,
    rows: &RowSet,
    dimensions: &[Column],
    builder: &mut RollupBuilder<1>,
) -> Result<(), StorageError> {
    let matched = MatchedRows::new(rows);
    let starts = load_numbers(source, &Column::Field(SpanField::Start), &matched)?;
    let durations = load_numbers(source, &DURATION, &matched)?;
    let series = series_numbers(query, source, &matched, dimensions, &durations, builder)?;
    for (trace, run) in source.trace_runs(query.tenant(), rows)? {
        for position in matched.positions(&run) {
            let start = UnixNanos(starts[position]);
            builder.add(series[position], start, [durations[position]], Some(trace));
        }
    }
    Ok(())
}

/// Returns the integer of each matched row.
pub(super) fn load_numbers(
    source: &mut dyn RowSource,
    column: &Column,
    matched: &MatchedRows<'_>,
) -> Result<Vec<u64>, StorageError> {
    let mut numbers = vec![0; matched.len];
    let loaded = source.load(column, matched.rows)?;
    for_each_int(loaded.as_ref(), matched, |position, value| {
        numbers[position] = value.cast_unsigned();
    });
    Ok(numbers)
}

/// Returns the series of each matched row.
pub(super) fn series_numbers<const N: usize>(
    query: &LeafQuery,
    source: &mut dyn RowSource,
    matched: &MatchedRows<'_>,
    dimensions: &[Column],
    durations: &[u64],
    builder: &mut RollupBuilder<N>,
) -> Result<Vec<u32>, StorageError> {
    let weights = weighted_rows(query, source, matched.rows)?.into_iter().collect();
    let (series, indexes) = distinct_series(source, matched, dimensions, durations, &weights)?;
    let numbers = series.into_iter().map(|series| series.number(builder));
    let numbers: Vec<u32> = numbers.collect::<Result<_, _>>()?;
    Ok(indexes.iter().map(|index| numbers[*index as usize]).collect())
}

/// Returns the distinct series of the matched rows, and the index of each row's series among them. `durations` may be
/// empty, and `weights` has the rows with a weight.
pub(super) fn distinct_series(
    source: &mut dyn RowSource,
    matched: &MatchedRows<'_>,
    dimensions: &[Column],
    durations: &[u64],
    weights: &HashMap<u32, RowWeight>,
) -> Result<(Vec<SpanSeries>, Vec<u32>), StorageError> {
    let loaded = LoadedColumns::load(source, dimensions, matched.rows)?;
    let roots = source.root_rows(matched.rows)?;
    let row_numbers: Vec<u32> = matched.rows.iter().collect();
    let mut coded = Vec::new();
    // Most dimensions are absent from a block, and each column costs a pass over the rows.
    for (column, values) in loaded.iter().filter(|(_, values)| values.is_some()) {
        coded.push(exact_codes(column, values, matched)?);
    }
    coded.push(codes_without_values(
        row_numbers.iter().map(|row| roots.contains(*row).into()),
    ));
    if !durations.is_empty() {
        coded.push(codes_without_values(
            durations.iter().map(|duration| (*duration > 0).into()),
        ));
    }
    if !weights.is_empty() {
        let mut codes = HashMap::new();
        coded.push(codes_without_values(row_numbers.iter().map(|row| {
            let next_code = codes.len() as u32;
            *codes.entry(weights.get(row)).or_insert(next_code)
        })));
    }
    let tuples = CodeTuples::new(&coded, matched.len);
    let series = tuples.first_positions.into_iter().map(|position| {
        let row_number = row_numbers[position];
        let row = loaded.row(row_number);
        SpanSeries {
            values: dimensions.iter().map(|column| row.first(column)).collect(),
            is_root: roots.contains(row_number),
            has_duration: durations.get(position).is_some_and(|duration| *duration > 0),
            weight: weights.get(&row_number).copied().unwrap_or_default(),
        }
    });
    Ok((series.collect(), tuples.row_tuples))
}

/// Returns a column that serves only to tell rows apart.
fn codes_without_values(codes: impl Iterator<Item = u32>) -> CodedColumn {
    let mut column = CodedColumn::without_values(0);
    column.codes = codes.collect();
    for _ in 0..column.codes.iter().copied().max().unwrap_or_default() {
        column.values.push(&[]);
    }
    column
}

/// Returns those `rows` whose service is one of `services`, which are as in the keys of series.
pub(super) fn rows_of_services(
    source: &mut dyn RowSource,
    rows: &RowSet,
    services: &[Vec<u8>],
) -> Result<RowSet, StorageError> {
    let column = Column::service();
    let matched = MatchedRows::new(rows);
    let loaded = LoadedColumns::load(source, std::slice::from_ref(&column), rows)?;
    let mut coded = Vec::new();
    for (column, values) in loaded.iter() {
        coded.push(exact_codes(column, values, &matched)?);
    }
    let tuples = CodeTuples::new(&coded, matched.len);
    let row_numbers: Vec<u32> = rows.iter().collect();
    let mut is_listed = Vec::with_capacity(tuples.first_positions.len());
    for position in &tuples.first_positions {
        let service: Option<AttrValue> = loaded.row(row_numbers[*position]).first(&column);
        is_listed.push(services.contains(&encode(&service)?));
    }
    let mut kept = RowSet::empty(rows.row_count());
    for (row, tuple) in row_numbers.into_iter().zip(tuples.row_tuples) {
        if is_listed[tuple as usize] {
            kept.insert(row);
        }
    }
    Ok(kept)
}

/// Assigns codes so that rows with the same code have identical values. Group keys do not guarantee that: they treat a
/// map or an empty value as missing, and an array as text.
fn exact_codes(
    column: &Column,
    loaded: Option<&LoadedColumn>,
    matched: &MatchedRows<'_>,
) -> Result<CodedColumn, StorageError> {
    let mut coded = CodedColumn::without_values(matched.len);
    match loaded.map(|loaded| (&loaded.rows, &loaded.values)) {
        Some((rows, LoadedValues::Const { count, .. })) => {
            coded.values.push(&[]);
            matched.for_each_index(rows, *count, |position, _| coded.codes[position] = 1);
        }
        Some((rows, LoadedValues::Mixed(values))) => {
            let mut distinct = KeyTable::default();
            let code = |value| Ok(distinct.get_or_insert(&encode(value)?) as u32 + 1);
            let codes: Vec<u32> = values.iter().map(code).collect::<Result<_, StorageError>>()?;
            distinct.list().iter().for_each(|value| coded.values.push(value));
            matched.for_each_value(rows, &codes, |position, code| coded.codes[position] = *code);
        }
        _ => coded = CodedColumn::from_values(ColumnWithValues { column, loaded }, matched),
    }
    Ok(coded)
}

pub(super) fn encode(value: &impl Serialize) -> Result<Vec<u8>, StorageError> {
    postcard::to_stdvec(value).map_err(|error| StorageError::encode("rollup", error))
}
