//! `stats` and counts of values as aggregates of storage, and what is made of the answer.

use crate::genai;
use common::query::scalar::{Bucket, BucketSize};
use common::query::states::{End, Pick, State, StateList};
use common::query::{AggregateQuery, Column, Function, FunctionKind, GroupKey, Groups, SpanField};
use common::span::weight;

use super::super::ast::pipes::{GroupBy, Stats};
use super::super::ast::{FieldPattern, StatsFunc};
use super::super::exec::pipes::Counted;
use super::super::exec::stats::{StatsFunction, function};
use super::super::exec::{Rows, Text};
use super::super::fields::{Field, StreamTexts, TIME, column_name, span_rows, time_text};
use super::filter;

/// Groups that are passed on at a time.
const BLOCK: usize = 1_024;

/// An aggregate, and how its groups become rows.
pub struct Grouping {
    pub query: AggregateQuery,
    pub(super) by: Vec<ByField>,
    pub(super) results: Vec<ResultOf>,
    /// The last function is the sum of the weights, and rows get their mean
    has_weights: bool,
}

/// A field of the key.
pub(super) struct ByField {
    pub(super) name: String,
    pub(super) field: Field,
    /// The place of its first part in the keys of the groups
    pub(super) first: usize,
}

/// A function of the query.
pub(super) struct ResultOf {
    pub(super) name: String,
    function: Box<dyn StatsFunction>,
    /// The place of its state in those of a group; functions may share one
    pub(super) state: usize,
    /// Of times as storage has them
    is_time: bool,
    /// The number of a count as it is
    pub(super) is_count: bool,
}

impl Grouping {
    /// The aggregate of a `stats`; `None` if some part of it needs rows.
    pub fn of_stats(stats: &Stats) -> Option<Self> {
        let (by, keys) = key(stats.by.iter().map(|by: &GroupBy| (by.field.as_str(), by.bucket)))?;
        if keys.is_empty() && !by.is_empty() {
            // Without keys storage answers with a group even if there are no spans.
            return None;
        }
        let mut functions: Vec<Function> = Vec::new();
        let mut results = Vec::with_capacity(stats.calls.len());
        for call in &stats.calls {
            let condition = match &call.condition {
                None => None,
                Some(condition) => Some(filter::push(condition)?),
            };
            let (kind, columns) = pushed(&call.func)?;
            let pushed = Function {
                kind,
                columns,
                condition,
            };
            let known = functions.iter_mut().position(|function| function.serve(&pushed));
            let state = known.unwrap_or(functions.len());
            if known.is_none() {
                functions.push(pushed);
            }
            results.push(ResultOf {
                name: call.result.clone(),
                function: function(&call.func),
                state,
                is_time: is_time(&call.func),
                is_count: matches!(
                    call.func,
                    StatsFunc::Count(_) | StatsFunc::CountEmpty(_) | StatsFunc::SumLen(_)
                ),
            });
        }
        Some(Self {
            query: AggregateQuery { by: keys, functions },
            by,
            results,
            has_weights: false,
        })
    }

    /// The numbers of spans by the values of some fields; `None` if a field has several values in a span.
    pub fn of_counts(fields: &[String]) -> Option<Self> {
        let (by, keys) = key(fields.iter().map(|field| (field.as_str(), None)))?;
        let count = Function {
            kind: FunctionKind::Count,
            columns: Vec::new(),
            condition: None,
        };
        Some(Self {
            query: AggregateQuery {
                by: keys,
                functions: vec![count],
            },
            by,
            results: Vec::new(),
            has_weights: false,
        })
    }

    /// Where groups are traces, has their rows come with the weights of these.
    pub(super) fn add_weights(&mut self) {
        self.has_weights = self.query.is_by_trace();
        // All spans of a trace have the same. Of the functions that would tell it, a sum has the smallest state.
        self.query.functions.extend(self.has_weights.then(|| Function {
            kind: FunctionKind::Sum,
            columns: vec![weight::column()],
            condition: None,
        }));
    }

    /// The groups as rows, some at a time, until `out` has enough. `seconds` is what rates are divided by.
    pub fn rows<E>(
        &self,
        groups: Groups,
        seconds: f64,
        streams: &mut StreamTexts,
        out: &mut dyn FnMut(Rows) -> Result<bool, E>,
    ) -> Result<(), E> {
        let mut groups = groups.by_text();
        let states = groups.take_states().into_iter().map(StateList::into_states);
        let mut states: Vec<_> = states.collect();
        for first in (0..groups.len()).step_by(BLOCK) {
            let numbers = first..groups.len().min(first + BLOCK);
            let states = states.iter_mut();
            let block: Vec<Vec<State>> = states.map(|states| states.take(numbers.len()).collect()).collect();
            let mut rows = self.key_rows(&groups, numbers, streams);
            if let Some(sums) = block.last().filter(|_| self.has_weights) {
                rows.set_weights(sums.iter().map(mean_weight).collect());
            }
            self.finish(block, seconds, streams, &mut rows);
            if !out(rows)? {
                break;
            }
        }
        Ok(())
    }

    /// The values of the key's fields with the number of spans of each group.
    pub fn counted<'g>(&'g self, groups: Groups, streams: &'g mut StreamTexts) -> CountedGroups<'g> {
        let groups = groups.by_text();
        let counts: Vec<u64> = match groups.states(0) {
            Some(StateList::Count(counts)) => counts.iter().map(|count| count.get()).collect(),
            _ => Vec::new(),
        };
        CountedGroups {
            grouping: self,
            groups,
            // Without keys there is a group even if there are no spans.
            counts: if counts == [0] { Vec::new() } else { counts },
            streams,
        }
    }

    /// The key's fields of some groups.
    fn key_rows(
        &self,
        groups: &Groups,
        numbers: impl ExactSizeIterator<Item = usize>,
        streams: &mut StreamTexts,
    ) -> Rows {
        let len = numbers.len();
        let mut parts: Vec<Vec<Text>> = vec![Vec::with_capacity(len); self.query.by.len()];
        let mut text = String::new();
        for group in numbers {
            for (part, value) in parts.iter_mut().zip(groups.key(group)) {
                text.clear();
                value.write_text(&mut text);
                part.push(text.as_str().into());
            }
        }
        let mut rows = Rows::new(len);
        for by in &self.by {
            rows.set(&by.name, by.texts(&mut parts, len, streams));
        }
        rows
    }

    /// Sets the results of the groups whose states these are, by function.
    fn finish(&self, mut states: Vec<Vec<State>>, seconds: f64, streams: &mut StreamTexts, rows: &mut Rows) {
        for (i, result) in self.results.iter().enumerate() {
            let later = self.results.get(i + 1..).unwrap_or_default();
            let shared = later.iter().any(|later| later.state == result.state);
            let states = states.get_mut(result.state).map(|states| match shared {
                true => states.clone(),
                false => std::mem::take(states),
            });
            let states = states.unwrap_or_default();
            let texts = match states.first() {
                Some(State::PickedSpan(_)) => result.texts_of_spans(states, seconds, streams),
                _ => states.into_iter().map(|state| result.text(state, seconds)).collect(),
            };
            rows.set(&result.name, texts);
        }
    }
}

fn mean_weight(sum: &State) -> u32 {
    match sum {
        // Without any weight the mean is no number, which becomes 0.
        State::Sum(sum) => weight::of_int(sum.mean() as i64),
        _ => 1,
    }
}

/// Groups that are counted, each a row of the key's fields.
pub struct CountedGroups<'g> {
    grouping: &'g Grouping,
    groups: Groups,
    counts: Vec<u64>,
    streams: &'g mut StreamTexts,
}

impl CountedGroups<'_> {
    /// All of them.
    pub fn all_rows(&mut self) -> Rows {
        let all: Vec<usize> = (0..self.counts.len()).collect();
        self.rows(&all)
    }
}

impl Counted for CountedGroups<'_> {
    fn counts(&self) -> &[u64] {
        &self.counts
    }

    fn rows(&mut self, tuples: &[usize]) -> Rows {
        self.grouping
            .key_rows(&self.groups, tuples.iter().copied(), self.streams)
    }
}

impl ResultOf {
    pub(super) fn text(&self, state: State, seconds: f64) -> Text {
        let text = self.function.finish(state.into(), seconds);
        match self.is_time && !text.is_empty() {
            true => time_text(&text),
            false => text,
        }
    }

    /// The results of a function over the one span that storage has picked of each group: those of its row.
    fn texts_of_spans(&self, states: Vec<State>, seconds: f64, streams: &mut StreamTexts) -> Vec<Text> {
        let mut spans = Vec::with_capacity(states.len());
        // The place of each group's span, if it has one
        let mut places: Vec<Option<usize>> = Vec::with_capacity(states.len());
        for state in states {
            let best = match state {
                State::PickedSpan(picked) => picked.into_best(),
                _ => None,
            };
            places.push(best.as_ref().map(|_| spans.len()));
            spans.extend(best.map(|(_, span)| span));
        }
        let rows = span_rows(&spans, streams);
        let columns = self.function.bind(&rows);
        let text = |place: Option<usize>| {
            let mut state = self.function.new_state();
            if let Some(row) = place {
                self.function.update(&mut state, &columns, &[row]);
            }
            self.function.finish(state, seconds)
        };
        places.into_iter().map(text).collect()
    }
}

impl ByField {
    /// The texts of `len` groups, made of those of their keys' parts.
    fn texts(&self, parts: &mut [Vec<Text>], len: usize, streams: &mut StreamTexts) -> Vec<Text> {
        let mut part = |at: usize| parts.get_mut(at).map(std::mem::take).unwrap_or_default();
        match &self.field {
            Field::Column(_) => part(self.first),
            Field::Time => part(self.first).iter().map(|time| time_text(time)).collect(),
            Field::Stream | Field::StreamId => {
                let labels = part(self.first).into_iter().zip(part(self.first + 1));
                let texts = labels.map(|(service, name)| streams.of(&service, &name));
                let is_id = self.field == Field::StreamId;
                texts.map(|(text, id)| if is_id { id } else { text }).collect()
            }
            field => vec![field.constant().unwrap_or_default().into(); len],
        }
    }
}

/// The fields of a key and its parts.
fn key<'f>(fields: impl Iterator<Item = (&'f str, Option<Bucket>)>) -> Option<(Vec<ByField>, Vec<GroupKey>)> {
    let (mut by, mut keys) = (Vec::new(), Vec::new());
    for (name, bucket) in fields {
        let field = Field::of(name);
        if matches!(field, Field::AnyOf(_)) || bucket.is_some_and(|bucket| !has_same_buckets(&field, &bucket)) {
            return None;
        }
        by.push(ByField {
            name: name.to_owned(),
            field: field.clone(),
            first: keys.len(),
        });
        // The texts of streams and constants stay as they are in every bucket.
        let bucket = bucket.filter(|_| matches!(field, Field::Column(_) | Field::Time));
        keys.extend(field.columns().into_iter().map(|column| GroupKey { column, bucket }));
    }
    Some((by, keys))
}

/// Whether storage puts the values of a field into the same buckets as LogsQL's pipes would. For times it does not, if buckets go by the
/// calendar: there storage looks at the time, and pipes at its text.
fn has_same_buckets(field: &Field, bucket: &Bucket) -> bool {
    let is_time = |column: Column| GroupKey { column, bucket: None }.is_time();
    match field {
        Field::Column(column) => matches!(bucket.size, BucketSize::Number(_)) || !is_time(column.clone()),
        _ => true,
    }
}

/// Whether the result is a value of `_time`.
fn is_time(func: &StatsFunc) -> bool {
    match func {
        StatsFunc::Min(f) | StatsFunc::Max(f) => matches!(f.fields.as_slice(), [field] if field.as_str() == TIME),
        _ => false,
    }
}

/// The function as storage knows it, with its columns; `None` if it needs rows.
fn pushed(func: &StatsFunc) -> Option<(FunctionKind, Vec<Column>)> {
    let patterns = |fields: &[FieldPattern]| columns(fields.iter().map(FieldPattern::as_str));
    Some(match func {
        StatsFunc::Min(_) if is_time(func) => (FunctionKind::Min, vec![start()]),
        StatsFunc::Max(_) if is_time(func) => (FunctionKind::Max, vec![start()]),
        StatsFunc::Count(f) if f.fields.iter().any(FieldPattern::is_all) => (FunctionKind::Count, Vec::new()),
        StatsFunc::Rate(_) => (FunctionKind::Count, Vec::new()),
        StatsFunc::Count(f) => (FunctionKind::Count, patterns(&f.fields)?),
        StatsFunc::CountEmpty(f) => (FunctionKind::CountEmpty, patterns(&f.fields)?),
        StatsFunc::CountUniq(f) | StatsFunc::CountUniqHash(f) => {
            let kind = FunctionKind::CountUniq { limit: f.limit };
            (kind, columns(f.fields.iter().map(String::as_str))?)
        }
        StatsFunc::Sum(f) | StatsFunc::Avg(f) | StatsFunc::RateSum(f) => (FunctionKind::Sum, patterns(&f.fields)?),
        StatsFunc::SumLen(f) => (FunctionKind::SumLen, patterns(&f.fields)?),
        StatsFunc::Min(f) => (FunctionKind::Min, patterns(&f.fields)?),
        StatsFunc::Max(f) => (FunctionKind::Max, patterns(&f.fields)?),
        StatsFunc::Median(f) => (FunctionKind::Quantile { at: vec![0.5] }, patterns(&f.fields)?),
        StatsFunc::RowAny(f) if f.fields.iter().all(has_a_field_of) => (FunctionKind::PickSpan(Pick::Any), Vec::new()),
        StatsFunc::RowMin(f) if f.fields.iter().all(has_a_field_of) => picked(End::Least, &f.source)?,
        StatsFunc::RowMax(f) if f.fields.iter().all(has_a_field_of) => picked(End::Greatest, &f.source)?,
        StatsFunc::FieldMin(f) if has_a_field_of(&FieldPattern::new(&f.field)) => picked(End::Least, &f.source)?,
        StatsFunc::FieldMax(f) if has_a_field_of(&FieldPattern::new(&f.field)) => picked(End::Greatest, &f.source)?,
        StatsFunc::Quantile(f) if !f.fields.is_empty() => {
            (FunctionKind::Quantile { at: vec![f.phi] }, patterns(&f.fields)?)
        }
        _ => return None,
    })
}

/// Whether a whole span shows what is asked for under the same name.
fn has_a_field_of(pattern: &FieldPattern) -> bool {
    let name = pattern.as_str();
    if name.starts_with(genai::PREFIX) {
        return false;
    }
    pattern.prefix().is_some()
        || match Field::of(name) {
            Field::Column(column) => column_name(&column) == name,
            Field::AnyOf(_) => false,
            _ => !name.is_empty(),
        }
}

/// The span where a field is least or greatest, by the function that reads this field first.
fn picked(end: End, source: &str) -> Option<(FunctionKind, Vec<Column>)> {
    let column = match Field::of(source) {
        // The row of a picked span does not have it.
        Field::Column(Column::Computed(_)) => return None,
        Field::Column(column) if column_name(&column) == source => column,
        Field::Time => start(),
        _ => return None,
    };
    Some((FunctionKind::PickSpan(Pick::By(end)), vec![column]))
}

/// The columns of some fields; `None` unless each of them is a column.
fn columns<'f>(mut names: impl Iterator<Item = &'f str>) -> Option<Vec<Column>> {
    names.try_fold(Vec::new(), |mut all, name| {
        let field = if name.ends_with('*') {
            None
        } else {
            Field::of(name).column().cloned()
        };
        all.push(field?);
        Some(all)
    })
}

/// The column of the time of a span.
pub fn start() -> Column {
    Column::Field(SpanField::Start)
}
