//! Pushes `stats` and value counts down to storage as aggregate queries, and converts the resulting groups to rows.

use std::collections::HashSet;

use common_model::span::weight;
use common_plan::query::scalar::{BucketSize, BucketSpec};
use common_plan::query::states::{MinOrMax, PickStrategy, State, StateList};
use common_plan::query::{
    AggregateFunction, AggregateGroups, AggregateQuery, Column, FunctionKind, GroupKey, SpanField,
};

use super::filter;
use crate::ast::pipes::{StatsCall, StatsGroupBy, StatsPipe};
use crate::ast::{FieldPattern, FieldTest, LogsqlFilter, StatsFunc};
use crate::exec::pipes::CountedTuples;
use crate::exec::stats::{StatsFunction, build_function};
use crate::exec::{ArcStr, RowBlock};
use crate::fields::{
    LogsqlField, StreamNameCache, TIME, column_name, format_time_field, has_computed_prefix, is_status,
    show_unset_status, span_rows,
};

/// Number of groups converted to rows at a time.
const GROUPS_PER_BATCH: usize = 1_024;

/// An aggregate query for storage, with the information needed to convert its groups to rows.
pub struct AggregatePushdown {
    pub query: AggregateQuery,
    /// See [`StatsPipe::time_bucket_seconds`].
    pub time_bucket_seconds: Option<f64>,
    pub(super) by: Vec<GroupByField>,
    pub(super) results: Vec<StatsResultColumn>,
    /// True if the last function sums the sampling weights. Each row gets their mean as its weight.
    has_weights: bool,
}

/// A field that the query groups by.
pub(super) struct GroupByField {
    pub(super) name: String,
    pub(super) field: LogsqlField,
    /// Index of the field's first component in the group key.
    pub(super) key_index: usize,
}

/// One result column of `stats`, and the function that computes it.
pub(super) struct StatsResultColumn {
    pub(super) name: String,
    function: Box<dyn StatsFunction>,
    /// Index of the function's state among the states of a group. Functions may share a state.
    pub(super) state_index: usize,
    /// True if the result is a timestamp in nanoseconds that must be formatted as `_time`.
    is_time: bool,
    /// True if the result is the unmodified value of a count state.
    pub(super) is_count: bool,
}

impl AggregatePushdown {
    /// Translates a `stats` pipe. Returns `None` if any part of it requires rows.
    pub fn from_stats(stats: &StatsPipe) -> Option<Self> {
        let (by, keys) = resolve_group_key(stats.by.iter().map(|by: &StatsGroupBy| (by.field.as_str(), by.bucket)))?;
        if keys.is_empty() && !by.is_empty() {
            // Without keys, storage returns one group even if there are no spans.
            return None;
        }
        let mut functions: Vec<AggregateFunction> = Vec::new();
        let mut results = Vec::with_capacity(stats.calls.len());
        for call in &stats.calls {
            let condition = match rows_of_call(call) {
                None => None,
                Some(condition) => Some(filter::push_down(&condition)?),
            };
            let (kind, columns) = push_down_function(&call.func)?;
            let pushed = AggregateFunction {
                kind,
                columns,
                condition,
            };
            let existing = functions
                .iter_mut()
                .position(|function| function.try_share_state(&pushed));
            let state_index = existing.unwrap_or(functions.len());
            if existing.is_none() {
                functions.push(pushed);
            }
            results.push(StatsResultColumn {
                name: call.result.clone(),
                function: build_function(&call.func),
                state_index,
                is_time: returns_time(&call.func),
                is_count: matches!(
                    call.func,
                    StatsFunc::Count(_) | StatsFunc::CountEmpty(_) | StatsFunc::SumLen(_)
                ),
            });
        }
        Some(Self {
            query: AggregateQuery { by: keys, functions },
            time_bucket_seconds: stats.time_bucket_seconds(),
            by,
            results,
            has_weights: false,
        })
    }

    /// Builds a query that counts spans grouped by `fields`. Returns `None` if a field can have several values in one
    /// span.
    pub fn count_by(fields: &[String]) -> Option<Self> {
        let (by, keys) = resolve_group_key(fields.iter().map(|field| (field.as_str(), None)))?;
        let count = AggregateFunction::count(None);
        Some(Self {
            query: AggregateQuery {
                by: keys,
                functions: vec![count],
            },
            time_bucket_seconds: None,
            by,
            results: Vec::new(),
            has_weights: false,
        })
    }

    /// If the groups are traces, makes each row carry the sampling weight of its trace.
    pub(super) fn add_weights(&mut self) {
        self.has_weights = self.query.groups_by_trace();
        // All spans of a trace have the same weight. Among the functions that could recover it, a sum has the smallest
        // state.
        self.query.functions.extend(self.has_weights.then(|| AggregateFunction {
            kind: FunctionKind::Sum,
            columns: vec![Column::weight()],
            condition: None,
        }));
    }

    /// Converts the groups to rows and passes them to `out` in batches, until it returns false. Rates are divided by
    /// `rate_seconds`.
    pub fn emit_rows<E>(
        &self,
        groups: AggregateGroups,
        rate_seconds: f64,
        streams: &mut StreamNameCache,
        out: &mut dyn FnMut(RowBlock) -> Result<bool, E>,
    ) -> Result<(), E> {
        let mut groups = groups.merge_by_string_form();
        let states = groups.take_states().into_iter().map(StateList::into_states);
        let mut states: Vec<_> = states.collect();
        for first in (0..groups.len()).step_by(GROUPS_PER_BATCH) {
            let group_indexes = first..groups.len().min(first + GROUPS_PER_BATCH);
            let states = states.iter_mut();
            let block: Vec<Vec<State>> = states
                .map(|states| states.take(group_indexes.len()).collect())
                .collect();
            let mut rows = self.key_rows(&groups, group_indexes, streams);
            if let Some(sums) = block.last().filter(|_| self.has_weights) {
                rows.set_weights(sums.iter().map(mean_weight).collect());
            }
            self.set_results(block, rate_seconds, streams, &mut rows);
            if !out(rows)? {
                break;
            }
        }
        Ok(())
    }

    /// Returns the values of the grouping fields together with the span count of each group.
    pub fn with_counts<'g>(&'g self, groups: AggregateGroups, streams: &'g mut StreamNameCache) -> CountedGroups<'g> {
        let groups = groups.merge_by_string_form();
        let counts: Vec<u64> = match groups.states(0) {
            Some(StateList::Count(counts)) => counts.iter().map(|count| count.get()).collect(),
            _ => Vec::new(),
        };
        CountedGroups {
            grouping: self,
            groups,
            // Without keys, there is one group even if there are no spans.
            counts: if counts == [0] { Vec::new() } else { counts },
            streams,
        }
    }

    /// Builds rows that hold the grouping fields of the given groups.
    fn key_rows(
        &self,
        groups: &AggregateGroups,
        group_indexes: impl ExactSizeIterator<Item = usize>,
        streams: &mut StreamNameCache,
    ) -> RowBlock {
        let len = group_indexes.len();
        let mut parts: Vec<Vec<ArcStr>> = vec![Vec::with_capacity(len); self.query.by.len()];
        let mut text = String::new();
        for group in group_indexes {
            for (part, value) in parts.iter_mut().zip(groups.key(group)) {
                text.clear();
                value.write_text(&mut text);
                part.push(text.as_str().into());
            }
        }
        let mut rows = RowBlock::new(len);
        for by in &self.by {
            rows.set(&by.name, by.values(&mut parts, len, streams));
        }
        rows
    }

    /// Computes the result columns of a batch of groups. `states` is indexed by function, then by group.
    fn set_results(
        &self,
        mut states: Vec<Vec<State>>,
        rate_seconds: f64,
        streams: &mut StreamNameCache,
        rows: &mut RowBlock,
    ) {
        for (i, result) in self.results.iter().enumerate() {
            let later = self.results.get(i + 1..).unwrap_or_default();
            let shared = later.iter().any(|later| later.state_index == result.state_index);
            let states = states
                .get_mut(result.state_index)
                .map(|states| if shared { states.clone() } else { std::mem::take(states) });
            let states = states.unwrap_or_default();
            let values = match states.first() {
                Some(State::PickedSpan(_)) => result.results_from_picked_spans(states, rate_seconds, streams),
                _ => states
                    .into_iter()
                    .map(|state| result.text(state, rate_seconds))
                    .collect(),
            };
            rows.set(&result.name, values);
        }
    }
}

fn mean_weight(sum: &State) -> u32 {
    match sum {
        // Without any weight the mean is NaN, which casts to 0.
        State::Sum(sum) => weight::from_int(sum.mean() as i64),
        _ => 1,
    }
}

/// Groups with their span counts. Each group can be converted to a row of the grouping fields.
pub struct CountedGroups<'g> {
    grouping: &'g AggregatePushdown,
    groups: AggregateGroups,
    counts: Vec<u64>,
    streams: &'g mut StreamNameCache,
}

impl CountedGroups<'_> {
    /// Converts all groups to rows.
    pub fn all_rows(&mut self) -> RowBlock {
        let all: Vec<usize> = (0..self.counts.len()).collect();
        self.rows(&all)
    }
}

impl CountedTuples for CountedGroups<'_> {
    fn counts(&self) -> &[u64] {
        &self.counts
    }

    fn rows(&mut self, tuples: &[usize]) -> RowBlock {
        self.grouping
            .key_rows(&self.groups, tuples.iter().copied(), self.streams)
    }
}

impl StatsResultColumn {
    pub(super) fn text(&self, state: State, rate_seconds: f64) -> ArcStr {
        let text = self.function.finish(state.into(), rate_seconds);
        if self.is_time && !text.is_empty() {
            format_time_field(&text)
        } else {
            text
        }
    }

    /// Evaluates the function on the row of the single span that storage picked for each group.
    fn results_from_picked_spans(
        &self,
        states: Vec<State>,
        rate_seconds: f64,
        streams: &mut StreamNameCache,
    ) -> Vec<ArcStr> {
        let mut spans = Vec::with_capacity(states.len());
        // For each group, the index of its span, if it has one.
        let mut span_indexes: Vec<Option<usize>> = Vec::with_capacity(states.len());
        for state in states {
            let best = match state {
                State::PickedSpan(picked) => picked.into_best(),
                _ => None,
            };
            span_indexes.push(best.as_ref().map(|_| spans.len()));
            spans.extend(best.map(|(_, span)| span));
        }
        let rows = span_rows(&spans, streams);
        let columns = self.function.bind(&rows);
        let text = |span_index: Option<usize>| {
            let mut state = self.function.new_state();
            if let Some(row) = span_index {
                self.function.update(&mut state, &columns, &[row]);
            }
            self.function.finish(state, rate_seconds)
        };
        span_indexes.into_iter().map(text).collect()
    }
}

impl GroupByField {
    /// Builds the field's values for `len` groups from the components of their keys.
    fn values(&self, parts: &mut [Vec<ArcStr>], len: usize, streams: &mut StreamNameCache) -> Vec<ArcStr> {
        let mut part = |index: usize| parts.get_mut(index).map(std::mem::take).unwrap_or_default();
        match &self.field {
            LogsqlField::Column(column) => {
                let mut values = part(self.key_index);
                show_unset_status(column, &mut values);
                values
            }
            LogsqlField::Time => part(self.key_index)
                .iter()
                .map(|time| format_time_field(time))
                .collect(),
            LogsqlField::Stream | LogsqlField::StreamId => {
                let labels = part(self.key_index).into_iter().zip(part(self.key_index + 1));
                let texts = labels.map(|(service, name)| streams.name_and_id(&service, &name));
                let is_id = self.field == LogsqlField::StreamId;
                texts.map(|(text, id)| if is_id { id } else { text }).collect()
            }
            field => vec![field.constant().unwrap_or_default().into(); len],
        }
    }
}

/// Resolves the grouping fields and the components of the group key. Returns `None` if storage cannot group by them.
fn resolve_group_key<'f>(
    fields: impl Iterator<Item = (&'f str, Option<BucketSpec>)>,
) -> Option<(Vec<GroupByField>, Vec<GroupKey>)> {
    let mut by = Vec::new();
    let mut keys = Vec::new();
    for (name, bucket) in fields {
        let field = LogsqlField::resolve(name);
        if matches!(field, LogsqlField::AnyOf(_)) || bucket.is_some_and(|bucket| !has_same_buckets(&field, &bucket)) {
            return None;
        }
        by.push(GroupByField {
            name: name.to_owned(),
            field: field.clone(),
            key_index: keys.len(),
        });
        // Bucketing does not change stream names or constants.
        let bucket = bucket.filter(|_| matches!(field, LogsqlField::Column(_) | LogsqlField::Time));
        keys.extend(field.columns().into_iter().map(|column| GroupKey { column, bucket }));
    }
    Some((by, keys))
}

/// True if storage buckets the values of `field` in the same way as the LogsQL pipes. That is not so for timestamp
/// columns with calendar or fractional buckets, where storage uses the time and the pipes use its string form. Nor is
/// it for the status, which storage leaves out of the buckets if it is unset.
fn has_same_buckets(field: &LogsqlField, bucket: &BucketSpec) -> bool {
    let is_time = |column: Column| GroupKey { column, bucket: None }.is_time();
    let is_whole_number = matches!(bucket.size, BucketSize::Number(_)) && !bucket.is_fractional();
    match field {
        LogsqlField::Column(column) if is_status(column) => false,
        LogsqlField::Column(column) => is_whole_number || !is_time(column.clone()),
        _ => true,
    }
}

/// Returns the filter for the rows that a call uses. `row_any` only picks a row that has one of its fields.
fn rows_of_call(call: &StatsCall) -> Option<LogsqlFilter> {
    // Storage could not test whether the fields of the time and the stream have a value.
    let is_in_every_span = |field: &FieldPattern| {
        let resolved = LogsqlField::resolve(field.as_str());
        field.is_all()
            || matches!(
                resolved,
                LogsqlField::Time | LogsqlField::Stream | LogsqlField::StreamId
            )
    };
    let fields = match &call.func {
        StatsFunc::RowAny(f) if !f.fields.iter().any(is_in_every_span) => &f.fields,
        _ => return call.condition.clone(),
    };
    let has_value =
        |field: &FieldPattern| LogsqlFilter::Field(field.as_str().to_owned(), FieldTest::Prefix(String::new()));
    let mut filters = vec![LogsqlFilter::or(fields.iter().map(has_value).collect())];
    filters.extend(call.condition.clone());
    Some(LogsqlFilter::and(filters))
}

/// True if the function returns a value of `_time`.
fn returns_time(func: &StatsFunc) -> bool {
    match func {
        StatsFunc::Min(f) | StatsFunc::Max(f) => matches!(f.fields.as_slice(), [field] if field.as_str() == TIME),
        _ => false,
    }
}

/// Returns the equivalent storage function and its columns, or `None` if the function requires rows.
fn push_down_function(func: &StatsFunc) -> Option<(FunctionKind, Vec<Column>)> {
    // A field that is listed twice counts once.
    let patterns = |fields: &[FieldPattern]| {
        let mut listed: HashSet<&str> = HashSet::new();
        resolve_columns(
            fields
                .iter()
                .map(FieldPattern::as_str)
                .filter(|name| listed.insert(*name)),
        )
    };
    Some(match func {
        StatsFunc::Min(_) if returns_time(func) => (FunctionKind::Min, vec![start_time_column()]),
        StatsFunc::Max(_) if returns_time(func) => (FunctionKind::Max, vec![start_time_column()]),
        StatsFunc::Count(f) if f.fields.iter().any(FieldPattern::is_all) => (FunctionKind::Count, Vec::new()),
        StatsFunc::Rate(_) => (FunctionKind::Count, Vec::new()),
        StatsFunc::Count(f) => (FunctionKind::Count, patterns(&f.fields)?),
        StatsFunc::CountEmpty(f) => (FunctionKind::CountEmpty, patterns(&f.fields)?),
        StatsFunc::CountUniq(f) | StatsFunc::CountUniqHash(f) => {
            let kind = FunctionKind::CountUniq { limit: f.limit };
            (kind, resolve_columns(f.fields.iter().map(String::as_str))?)
        }
        StatsFunc::Sum(f) | StatsFunc::Avg(f) | StatsFunc::RateSum(f) => (FunctionKind::Sum, patterns(&f.fields)?),
        StatsFunc::SumLen(f) => (FunctionKind::SumLen, patterns(&f.fields)?),
        StatsFunc::Min(f) => (FunctionKind::Min, patterns(&f.fields)?),
        StatsFunc::Max(f) => (FunctionKind::Max, patterns(&f.fields)?),
        StatsFunc::Median(f) => (FunctionKind::Quantile { at: vec![0.5] }, patterns(&f.fields)?),
        StatsFunc::RowAny(f) if f.fields.iter().all(is_in_span_row) => {
            (FunctionKind::PickSpan(PickStrategy::Any), Vec::new())
        }
        StatsFunc::RowMin(f) if f.fields.iter().all(is_in_span_row) => pick_span_by(MinOrMax::Least, &f.source)?,
        StatsFunc::RowMax(f) if f.fields.iter().all(is_in_span_row) => pick_span_by(MinOrMax::Greatest, &f.source)?,
        StatsFunc::FieldMin(f) if is_in_span_row(&FieldPattern::new(&f.field)) => {
            pick_span_by(MinOrMax::Least, &f.source)?
        }
        StatsFunc::FieldMax(f) if is_in_span_row(&FieldPattern::new(&f.field)) => {
            pick_span_by(MinOrMax::Greatest, &f.source)?
        }
        StatsFunc::Quantile(f) if !f.fields.is_empty() => {
            (FunctionKind::Quantile { at: vec![f.phi] }, patterns(&f.fields)?)
        }
        _ => return None,
    })
}

/// True if the row of a whole span has the fields of `pattern` under the same names.
fn is_in_span_row(pattern: &FieldPattern) -> bool {
    let name = pattern.as_str();
    if has_computed_prefix(name) {
        return false;
    }
    pattern.prefix().is_some()
        || match LogsqlField::resolve(name) {
            LogsqlField::Column(column) => column_name(&column) == name,
            LogsqlField::AnyOf(_) => false,
            _ => !name.is_empty(),
        }
}

/// Returns the storage function that picks the span with the smallest or largest value of the field `source`.
fn pick_span_by(extreme: MinOrMax, source: &str) -> Option<(FunctionKind, Vec<Column>)> {
    let column = match LogsqlField::resolve(source) {
        // The row of a picked span has no computed columns.
        LogsqlField::Column(Column::Computed(_)) => return None,
        LogsqlField::Column(column) if column_name(&column) == source && !is_status(&column) => column,
        LogsqlField::Time => start_time_column(),
        _ => return None,
    };
    Some((FunctionKind::PickSpan(PickStrategy::By(extreme)), vec![column]))
}

/// Returns the columns of the named fields, or `None` unless each maps directly to a column. The functions of storage
/// skip an unset status, so that column does not count.
fn resolve_columns<'f>(mut names: impl Iterator<Item = &'f str>) -> Option<Vec<Column>> {
    names.try_fold(Vec::new(), |mut all, name| {
        let field = if name.ends_with('*') {
            None
        } else {
            LogsqlField::resolve(name).column().cloned()
        };
        all.push(field.filter(|column| !is_status(column))?);
        Some(all)
    })
}

/// Returns the column that holds the start time of a span.
pub fn start_time_column() -> Column {
    Column::Field(SpanField::Start)
}
