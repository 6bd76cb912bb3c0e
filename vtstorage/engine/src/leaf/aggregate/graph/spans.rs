//! Loads the span fields needed to find calls and compute their statistics.

use super::values::{MISSING_CODE, ValueInterner};
use super::{RunningGraphQuery, links, peers};
use crate::leaf::aggregate::coded::CodedColumn;
use crate::leaf::aggregate::columns::ColumnWithValues;
use crate::leaf::aggregate::matched_rows::MatchedRows;
use crate::leaf::aggregate::rollup::call_dimensions;
use crate::leaf::query::LeafQuery;
use crate::leaf::weights::{self, RowWeight};
use common_model::invariant::DebugUnwrap;
use common_model::span::parents::ParentRef;
use common_model::span::{SpanKind, StatusCode};
use common_model::time::UnixNanos;
use common_model::value::AttrValue;
use common_plan::query::graph::{ENVIRONMENT_KEYS, GraphSpan, ServiceGraphQuery};
use common_plan::query::{Column, GroupKey, SpanField};
use vtstorage_disk::error::StorageError;
use vtstorage_format::compact_ints::{OffsetInt as _, with_offsets};
use vtstorage_format::rows::{LoadedColumn, LoadedValues, RowSet, RowSource};

/// The fields of a span that call statistics need, apart from its position in the trace.
#[derive(Clone, Copy, Default)]
pub(super) struct SpanCallStats {
    /// In nanoseconds.
    pub(super) duration: i64,
    /// Loaded only if the query requests wait times.
    pub(super) start: UnixNanos,
    pub(super) weight: RowWeight,
    pub(super) failed: bool,
    /// True if the span matches the filter and the time range, so that its call is counted.
    pub(super) is_matching: bool,
}

/// Spans of one or more sources, in insertion order.
pub(super) struct GraphSpanList {
    pub(super) nodes: Vec<GraphSpan>,
    pub(super) stats: Vec<SpanCallStats>,
    pub(super) values: ValueInterner,
    pub(super) names_by_address: bool,
    has_waits: bool,
    /// The distinct group keys. The graph of an environment has the same keys for each side of a call.
    by: Vec<GroupKey>,
    /// For each of the query's group keys, its index in `by`.
    distinct_indexes: Vec<usize>,
    /// Value codes, indexed like `by` and then by span. The last spans have no entry if they have no value.
    key_codes: Vec<Vec<u32>>,
    /// One entry per span, or `None` unless the calls are for a rollup.
    pub(super) rollup_codes: Option<Vec<RollupCodes>>,
}

/// The codes of what a rollup records about the spans of a call.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub(super) struct RollupCodes {
    /// The code of the span's encoded [dimensions](call_dimensions).
    pub(super) dimensions: u32,
    /// The code of the span's name, if it is a consumer.
    pub(super) consumer_name: Option<u32>,
    /// The codes of the span's [`ENVIRONMENT_KEYS`]. A call has those of its client span.
    pub(super) environment: [u32; 2],
}

impl GraphSpanList {
    /// Returns the approximate memory per span, including its share of the calls.
    pub(super) fn bytes_per_span(graph_query: &ServiceGraphQuery) -> usize {
        size_of::<GraphSpan>()
            + size_of::<SpanCallStats>()
            + size_of::<ParentRef>()
            + 16
            + distinct_keys(graph_query).0.len() * size_of::<u32>()
    }

    pub(super) fn new(graph: &RunningGraphQuery) -> Self {
        let graph_query = &graph.graph_query;
        let (by, distinct_indexes) = distinct_keys(graph_query);
        Self {
            nodes: Vec::new(),
            stats: Vec::new(),
            values: ValueInterner::new(),
            names_by_address: graph_query.includes_address_peers(),
            has_waits: graph_query.has_waits(),
            key_codes: vec![Vec::new(); by.len()],
            by,
            distinct_indexes,
            rollup_codes: graph.is_for_rollup().then(Vec::new),
        }
    }

    /// Returns the code of a span's value for one of the query's group keys.
    pub(super) fn key_code(&self, key_index: usize, span: usize) -> u32 {
        let distinct_index = self.distinct_indexes.get(key_index);
        let codes = distinct_index.and_then(|index| self.key_codes.get(*index));
        codes.and_then(|codes| codes.get(span)).copied().unwrap_or_default()
    }

    /// Adds `rows_to_load`. `parents` holds their parents in row order. `link_rows` has one entry for each link to a
    /// span other than the parent.
    pub(super) fn add(
        &mut self,
        query: &LeafQuery,
        source: &mut dyn RowSource,
        rows_to_load: &RowSet,
        parents: &[ParentRef],
        link_rows: &[u32],
    ) -> Result<(), StorageError> {
        let matched = MatchedRows::new(rows_to_load);
        let first = self.nodes.len();
        self.nodes.extend(parents.iter().map(|parent| GraphSpan {
            parent: *parent,
            ..GraphSpan::default()
        }));
        self.stats.resize(self.nodes.len(), SpanCallStats::default());
        let services = self.load_codes(source, &matched, &service_key())?.unwrap_or_default();
        let nodes = self.nodes.get_mut(first..).debug_unwrap_or_default();
        nodes
            .iter_mut()
            .zip(services)
            .for_each(|(node, code)| node.service = code);
        let kinds = source.load(&Column::Field(SpanField::Kind), rows_to_load)?;
        for_each_int(kinds.as_ref(), &matched, |position, kind| {
            if let Some(node) = nodes.get_mut(position) {
                node.kind = SpanKind(kind as i32);
            }
        });
        let stats = self.stats.get_mut(first..).debug_unwrap_or_default();
        load_stats_field(stats, source, &matched, SpanField::StatusCode, |entry, status| {
            entry.failed = status == i64::from(StatusCode::ERROR.0);
        })?;
        load_stats_field(stats, source, &matched, SpanField::Duration, |entry, duration| {
            entry.duration = duration;
        })?;
        if self.has_waits {
            load_stats_field(stats, source, &matched, SpanField::Start, |entry, start| {
                entry.start = UnixNanos(start.cast_unsigned());
            })?;
        }
        for (row, weight) in weights::weighted_rows(query, source, rows_to_load)? {
            if let Some(entry) = matched.position(row).and_then(|position| stats.get_mut(position)) {
                entry.weight = weight;
            }
        }
        if query.context.extrapolates() {
            let roots = source.root_rows(rows_to_load)?;
            for (row, entry) in rows_to_load.iter().zip(stats.iter_mut()) {
                entry.weight = entry.weight.with_position(roots.contains(row));
            }
        }
        for key_index in 0..self.by.len() {
            let Some(key) = self.by.get(key_index).cloned() else {
                continue;
            };
            if let Some(codes) = self.load_codes(source, &matched, &key)?
                && let Some(key_codes) = self.key_codes.get_mut(key_index)
            {
                key_codes.resize(first, MISSING_CODE);
                key_codes.extend(codes);
            }
        }
        if self.rollup_codes.is_some() {
            self.add_rollup_codes(first, source, &matched)?;
        }
        links::set_link_counts(self, first, source, &matched, link_rows)?;
        peers::set_peers(self, first, source, &matched)
    }

    /// Adds the [`RollupCodes`] of the spans from index `first` on.
    fn add_rollup_codes(
        &mut self,
        first: usize,
        source: &mut dyn RowSource,
        matched: &MatchedRows<'_>,
    ) -> Result<(), StorageError> {
        let (distinct, indexes) = call_dimensions(source, matched)?;
        let codes: Vec<u32> = distinct.iter().map(|bytes| self.values.intern_bytes(bytes)).collect();
        let is_consumer = |node: &GraphSpan| node.kind == SpanKind::CONSUMER;
        let mut names = Vec::new();
        if self.nodes.iter().skip(first).any(is_consumer) {
            let name = unbucketed_key(Column::Field(SpanField::Name));
            names = self.load_codes(source, matched, &name)?.unwrap_or_default();
        }
        let mut environments = [Vec::new(), Vec::new()];
        for (codes, key) in environments.iter_mut().zip(ENVIRONMENT_KEYS) {
            let key = unbucketed_key(Column::resource(key));
            *codes = self.load_codes(source, matched, &key)?.unwrap_or_default();
        }
        let code_at = |codes: &[u32], position: usize| codes.get(position).copied().unwrap_or(MISSING_CODE);
        let spans = self.nodes.iter().skip(first).zip(indexes).enumerate();
        let added = spans.map(|(position, (node, index))| RollupCodes {
            dimensions: codes[index as usize],
            consumer_name: is_consumer(node).then(|| code_at(&names, position)),
            environment: environments.each_ref().map(|codes| code_at(codes, position)),
        });
        self.rollup_codes.get_or_insert_default().extend(added);
        Ok(())
    }

    /// Flags the spans from index `first` on that are in `matching`. These spans correspond to the `rows` of one
    /// source.
    pub(super) fn mark_matching(&mut self, first: usize, rows: &RowSet, matching: &RowSet) {
        for (row, entry) in rows.iter().zip(self.stats.iter_mut().skip(first)) {
            entry.is_matching = matching.contains(row);
        }
    }

    /// Switches to the codes that [`ValueInterner::merge`] returned for [`Self::values`], so that spans of several
    /// sources can be compared.
    pub(super) fn recode(&mut self, codes: &[u32]) {
        let recode = |code: &mut u32| *code = codes.get(*code as usize).copied().debug_unwrap_or_default();
        for node in &mut self.nodes {
            recode(&mut node.service);
            recode(&mut node.peer);
        }
        self.key_codes.iter_mut().flatten().for_each(recode);
        for span in self.rollup_codes.iter_mut().flatten() {
            recode(&mut span.dimensions);
            span.consumer_name.iter_mut().for_each(recode);
            span.environment.iter_mut().for_each(recode);
        }
        self.values = ValueInterner::new();
    }

    /// Like [`Self::load_codes`] for the spans from index `first` on, but does not compute a group key a second time.
    pub(super) fn key_codes_or_load(
        &mut self,
        first: usize,
        source: &mut dyn RowSource,
        matched: &MatchedRows<'_>,
        key: &GroupKey,
    ) -> Result<Option<Vec<u32>>, StorageError> {
        let key_index = self.by.iter().position(|by| by == key);
        if let Some(codes) = key_index.and_then(|index| self.key_codes.get(index)) {
            return Ok(codes.get(first..).map(<[u32]>::to_vec));
        }
        self.load_codes(source, matched, key)
    }

    /// Loads a column and returns the code of each row's value, or `None` if the source has no values for it.
    pub(super) fn load_codes(
        &mut self,
        source: &mut dyn RowSource,
        matched: &MatchedRows<'_>,
        key: &GroupKey,
    ) -> Result<Option<Vec<u32>>, StorageError> {
        let Some(loaded) = source.load(&key.column, matched.rows)? else {
            return Ok(None);
        };
        let data = ColumnWithValues {
            column: &key.column,
            loaded: Some(&loaded),
        };
        let CodedColumn { mut codes, values } = CodedColumn::from_key(key, data, matched);
        let interned: Vec<u32> = values.iter().map(|value| self.values.intern_bytes(value)).collect();
        for code in &mut codes {
            *code = interned.get(*code as usize).copied().debug_unwrap_or_default();
        }
        Ok(Some(codes))
    }
}

/// Returns the distinct group keys of a query, and the index of each of its keys among them.
fn distinct_keys(graph_query: &ServiceGraphQuery) -> (Vec<GroupKey>, Vec<usize>) {
    let mut distinct: Vec<GroupKey> = Vec::new();
    let mut indexes = Vec::new();
    for by in &graph_query.by {
        let known = distinct.iter().position(|key| *key == by.key);
        indexes.push(known.unwrap_or(distinct.len()));
        if known.is_none() {
            distinct.push(by.key.clone());
        }
    }
    (distinct, indexes)
}

/// Loads an integer field, and calls `set` with each row's statistics and value.
fn load_stats_field(
    stats: &mut [SpanCallStats],
    source: &mut dyn RowSource,
    matched: &MatchedRows<'_>,
    field: SpanField,
    set: impl Fn(&mut SpanCallStats, i64),
) -> Result<(), StorageError> {
    let numbers = source.load(&Column::Field(field), matched.rows)?;
    for_each_int(numbers.as_ref(), matched, |position, number| {
        if let Some(entry) = stats.get_mut(position) {
            set(entry, number);
        }
    });
    Ok(())
}

fn service_key() -> GroupKey {
    unbucketed_key(Column::service())
}

/// Returns a group key for a column without bucketing.
pub(super) fn unbucketed_key(column: Column) -> GroupKey {
    GroupKey { column, bucket: None }
}

/// Calls `set` with the position and value of each row of an integer column.
pub(in crate::leaf::aggregate) fn for_each_int(
    loaded: Option<&LoadedColumn>,
    matched: &MatchedRows<'_>,
    mut set: impl FnMut(usize, i64),
) {
    let Some(LoadedColumn { rows, values }) = loaded else {
        return;
    };
    match values {
        LoadedValues::Int(numbers) | LoadedValues::UInt(numbers) => {
            let base = numbers.base();
            with_offsets!(numbers, offsets => matched.for_each_value(rows, offsets, |position, offset| {
                set(position, base.wrapping_add(offset.to_u64()).cast_signed());
            }));
        }
        LoadedValues::Const {
            value: AttrValue::Int(number),
            count,
        } => matched.for_each_index(rows, *count, |position, _| set(position, *number)),
        _ => {}
    }
}
