//! Groups calls by key and adds them to the aggregate states of their groups.

use super::spans::{GraphSpanList, RollupCodes, SpanCallStats};
use super::values::{MISSING_CODE, UNKNOWN_CALLER_CODE, ValueInterner};
use super::{CallSink, RunningGraphQuery, SourceCalls};
use crate::leaf::aggregate::accumulator::GroupAccumulator;
use crate::leaf::aggregate::grouping::RowGrouping;
use crate::leaf::aggregate::rollup::{CallRollupBuilder, CallSeries, call_durations};
use crate::leaf::weights::{self, MAX_DISTINCT_WEIGHTS, RowWeight};
use common_model::span::sampling::SamplingSigns;
use common_model::time::UnixNanos;
use common_plan::query::KeyList;
use common_plan::query::graph::{
    CallFunction, CallMeasurement, CallSide, ConnectionType, PairedCall, ServiceGraphQuery, message_wait_nanos,
};
use common_plan::query::states::StateMut;
use hashbrown::HashMap;
use vtstorage_disk::error::StorageError;
use vtstorage_format::rollup::{OwnedSeriesKey, RollupRow};

/// Collects the calls between a set of spans.
pub(super) struct CallCollector<'s> {
    graph_query: &'s ServiceGraphQuery,
    sink: &'s CallSink,
    /// The values that the codes in the spans refer to.
    values: &'s ValueInterner,
    /// Maps the codes of a key's components to the group number.
    groups: HashMap<Box<[u32]>, u32>,
    keys: KeyList,
    calls: Vec<GroupedCall>,
    /// The calls that have a weight above 1, with their weights.
    weighted: Vec<(GroupedCall, RowWeight)>,
    /// The signs of the other calls.
    unweighted_signs: SamplingSigns,
    /// Maps what the calls of a series share to its index in `rollup_series`.
    series_indexes: HashMap<CodedSeries, u32>,
    rollup_series: Vec<CodedSeries>,
    /// The calls for a rollup: the index of the series, the start time and the durations of each.
    for_rollup: Vec<(u32, UnixNanos, [u64; 3])>,
    /// Scratch buffer for the current key.
    key_buffer: Vec<u32>,
}

/// The group number and the other properties of the calls in one series of a rollup.
type CodedSeries = (u32, CallSeries, RollupCodes);

#[derive(Clone, Copy)]
struct GroupedCall {
    group: u32,
    measurement: CallMeasurement,
}

impl<'s> CallCollector<'s> {
    pub(super) fn new(graph: &'s RunningGraphQuery, values: &'s ValueInterner) -> Self {
        Self {
            graph_query: &graph.graph_query,
            sink: &graph.sink,
            values,
            groups: HashMap::new(),
            keys: KeyList::default(),
            calls: Vec::new(),
            weighted: Vec::new(),
            unweighted_signs: SamplingSigns::NONE,
            series_indexes: HashMap::new(),
            rollup_series: Vec::new(),
            for_rollup: Vec::new(),
            key_buffer: Vec::new(),
        }
    }

    /// Adds a call if the span that represents it matches the query. `locate` maps a position in the trace to a span
    /// list and an index into it.
    pub(super) fn add<'l>(&mut self, call: &PairedCall, locate: impl Fn(u32) -> Option<(&'l GraphSpanList, usize)>) {
        let client = call.client.and_then(&locate);
        let server = call.server.and_then(&locate);
        let span_stats =
            |span: Option<(&GraphSpanList, usize)>| span.and_then(|(spans, span)| spans.stats.get(span).copied());
        let client_stats = span_stats(client);
        let server_stats = span_stats(server);
        let Some(call_stats) = server_stats.or(client_stats).filter(|stats| stats.is_matching) else {
            return;
        };
        let node = |span: Option<(&'l GraphSpanList, usize)>| span.and_then(|(spans, span)| spans.nodes.get(span));
        let names = match (node(client), node(server)) {
            (Some(client), Some(server)) => [client.service, server.service],
            (Some(client), None) => [client.service, client.peer],
            (None, Some(server)) if server.peer == MISSING_CODE => [UNKNOWN_CALLER_CODE, server.service],
            (None, Some(server)) => [server.peer, server.service],
            (None, None) => return,
        };
        self.key_buffer.clear();
        self.key_buffer.extend(names);
        self.key_buffer.push(call.connection as u32);
        for (key_index, by) in self.graph_query.by.iter().enumerate() {
            let span = match by.side {
                CallSide::Client => client,
                CallSide::Server => server,
                CallSide::Call => server.or(client),
            };
            self.key_buffer
                .push(span.map_or(MISSING_CODE, |(spans, span)| spans.key_code(key_index, span)));
        }
        let group = self.get_or_insert_group(call);
        let server_time = call_stats.duration;
        let timed_client = client_stats.filter(|_| call.has_client_timing);
        let failed = |stats: Option<SpanCallStats>| stats.is_some_and(|stats| stats.failed);
        let message = client_stats
            .zip(server_stats)
            .filter(|_| call.connection == ConnectionType::Messaging);
        let grouped = GroupedCall {
            group,
            measurement: CallMeasurement {
                failed: failed(timed_client) || failed(server_stats),
                client_time: timed_client.map_or(server_time, |client| client.duration),
                server_time,
                wait: message
                    .map(|(sender, consumer)| message_wait_nanos(sender.start, sender.duration, consumer.start)),
                has_server_span: server_stats.is_some(),
            },
        };
        let rollup_codes = |(spans, span): (&GraphSpanList, usize)| spans.rollup_codes.as_ref()?.get(span).copied();
        if let Some(mut codes) = server.or(client).and_then(rollup_codes) {
            let of_client = client.and_then(rollup_codes);
            codes.environment = of_client.map_or([MISSING_CODE; 2], |client| client.environment);
            let is_to_address = call.connection == ConnectionType::ToOutside
                && node(client).is_some_and(|client| client.peer_is_address);
            let series = CallSeries::new(&grouped.measurement, is_to_address, call_stats.weight);
            let index = *self
                .series_indexes
                .entry((group, series, codes))
                .or_insert_with_key(|series| {
                    self.rollup_series.push(*series);
                    self.rollup_series.len() as u32 - 1
                });
            (self.for_rollup).push((index, call_stats.start, call_durations(&grouped.measurement)));
        } else if call_stats.weight.total() == 1 {
            self.unweighted_signs |= call_stats.weight.signs;
            self.calls.push(grouped);
        } else {
            self.weighted.push((grouped, call_stats.weight));
        }
    }

    /// Returns the number of the group whose key is in `key_buffer`, and inserts the group if it is new.
    fn get_or_insert_group(&mut self, call: &PairedCall) -> u32 {
        if let Some(group) = self.groups.get(self.key_buffer.as_slice()) {
            return *group;
        }
        let group = self.keys.len() as u32;
        self.groups.insert(self.key_buffer.as_slice().into(), group);
        let values = self.values;
        self.keys.push_with(|bytes| {
            for (component, code) in self.key_buffer.iter().enumerate() {
                match component {
                    CONNECTION_KEY_INDEX => call.connection.key().write(bytes),
                    _ => bytes.extend_from_slice(values.bytes(*code)),
                }
            }
        });
        group
    }

    /// Adds the calls to the states of their groups.
    pub(super) fn add_to(self, target: &mut SourceCalls) -> Result<(), StorageError> {
        match self.sink {
            CallSink::Totals(_) => {}
            CallSink::Rollup { builder, .. } => return self.add_to_rollup(&mut builder.lock()),
            CallSink::Rows(_) => return self.add_rows(&mut target.rows),
        }
        let call_weights = self.weighted.iter().map(|(_, weight)| *weight);
        target.max_weight = call_weights.fold(target.max_weight, RowWeight::max_by_cause);
        target.max_weight.signs |= self.unweighted_signs;
        for (factor, calls) in weights::split_by_factor(&self.weighted, MAX_DISTINCT_WEIGHTS, Vec::new, Vec::push) {
            target.groups.add_scaled(factor, |accumulator| {
                self.add_once(&calls, accumulator);
                Ok(())
            })?;
        }
        self.add_once(&self.calls, &mut target.groups);
        Ok(())
    }

    /// Returns, for each of `rollup_series`, the keys under which a rollup counts its calls.
    fn series_keys(&self) -> Result<Vec<Vec<OwnedSeriesKey>>, StorageError> {
        let keys = |(group, series, codes): &CodedSeries| {
            let dimensions = self.values.bytes(codes.dimensions);
            let consumer_name = codes.consumer_name.map(|code| self.values.bytes(code));
            let environment = codes.environment.map(|code| self.values.bytes(code)).concat();
            series.keys(self.keys.get(*group as usize), dimensions, &environment, consumer_name)
        };
        self.rollup_series.iter().map(keys).collect()
    }

    fn add_to_rollup(&self, rollup: &mut CallRollupBuilder) -> Result<(), StorageError> {
        let mut numbers = Vec::new();
        for keys in self.series_keys()? {
            let of_series = keys.iter().map(|key| rollup.series_number(key.borrow()));
            numbers.push(of_series.collect::<Result<Vec<u32>, _>>()?);
        }
        for (series, start, durations) in &self.for_rollup {
            for number in &numbers[*series as usize] {
                rollup.add(*number, *start, *durations, None);
            }
        }
        Ok(())
    }

    fn add_rows(&self, rows: &mut Vec<RollupRow>) -> Result<(), StorageError> {
        let keys = self.series_keys()?;
        for (series, start, durations) in &self.for_rollup {
            rows.extend(keys[*series as usize].iter().map(|key| RollupRow {
                series: key.clone(),
                start: *start,
                durations: *durations,
            }));
        }
        Ok(())
    }

    fn add_once(&self, calls: &[GroupedCall], accumulator: &mut GroupAccumulator) {
        let mut counts = vec![0; self.keys.len()];
        for call in calls {
            if let Some(count) = counts.get_mut(call.group as usize) {
                *count += 1;
            }
        }
        let grouping = RowGrouping {
            row_groups: None,
            counts,
            keys: self.keys.clone(),
        };
        let group_indexes = accumulator.get_or_insert_groups(&grouping);
        for (function_index, function) in self.graph_query.functions.iter().enumerate() {
            let mut states = accumulator.states(function_index, &group_indexes);
            let times = match function {
                CallFunction::Times(side) => Some(times_by_group(calls, group_indexes.len(), |call| {
                    Some(call.time(*side))
                })),
                CallFunction::Waits => Some(times_by_group(calls, group_indexes.len(), |call| call.wait)),
                _ => None,
            };
            if let Some(times) = times {
                for (group, times) in times.iter().enumerate() {
                    if let Some(StateMut::Quantile(state)) = states.get(group) {
                        state.update_i64s(times);
                    }
                }
                continue;
            }
            let totals = totals_by_group(calls, *function, &grouping.counts)
                .into_iter()
                .enumerate();
            for ((group, total), call_count) in totals.zip(&grouping.counts) {
                match states.get(group) {
                    Some(StateMut::Count(count)) => count.add(total as u64),
                    Some(StateMut::Sum(sum)) => sum.update_total(total, *call_count),
                    _ => {}
                }
            }
        }
        accumulator.record_added_spans(calls.len());
    }
}

/// Returns each group's total for a count or sum function. The function is matched once, outside the loop over the many
/// calls.
fn totals_by_group(calls: &[GroupedCall], function: CallFunction, counts: &[u64]) -> Vec<i128> {
    let group_count = counts.len();
    match function {
        CallFunction::Calls => counts.iter().map(|count| i128::from(*count)).collect(),
        CallFunction::Failed => sum_by_group(calls, group_count, |call| call.failed.into()),
        CallFunction::Within { side, nanos } => sum_by_group(calls, group_count, |call| {
            (call.time(side).cast_unsigned() <= nanos).into()
        }),
        CallFunction::ClientOnly => sum_by_group(calls, group_count, |call| (!call.has_server_span).into()),
        CallFunction::Time(side) => sum_by_group(calls, group_count, |call| call.time(side).into()),
        CallFunction::Times(_) | CallFunction::Waits => Vec::new(),
    }
}

/// Collects each group's durations, skipping calls that have none.
fn times_by_group(
    calls: &[GroupedCall],
    group_count: usize,
    time: impl Fn(&CallMeasurement) -> Option<i64>,
) -> Vec<Vec<i64>> {
    let mut times = vec![Vec::new(); group_count];
    for call in calls {
        if let Some(times) = times.get_mut(call.group as usize) {
            times.extend(time(&call.measurement));
        }
    }
    times
}

fn sum_by_group(calls: &[GroupedCall], group_count: usize, value: impl Fn(&CallMeasurement) -> i128) -> Vec<i128> {
    let mut totals = vec![0; group_count];
    for call in calls {
        if let Some(total) = totals.get_mut(call.group as usize) {
            *total += value(&call.measurement);
        }
    }
    totals
}

/// Index of the connection type among the components of a key.
const CONNECTION_KEY_INDEX: usize = 2;
