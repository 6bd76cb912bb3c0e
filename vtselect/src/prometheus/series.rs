//! Time series, and their construction from the groups that storage returns.

use super::buckets::SelectedBucket;
use super::folding::{FrequentSpanNames, SPAN_NAME, SpanNameCounts};
use super::label::{LabelSource, SeriesLabels, connection_labels, has_series, key_to_string};
use super::metric::{BUCKET_LABEL, MetricValueKind, NAME_LABEL, SpanMetricFamily};
use super::selection::{KeptLabels, PlannedSelection, SelectionWindowFunction};
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::graph::CallGroup;
use common_plan::query::states::{Quantile, StateList};
use common_plan::query::{AggregateGroups, GroupKeyValue};
use common_plan::schedule::maybe_yield;
use hashbrown::HashMap;
use promql_parser::label::Matcher;
use std::collections::BTreeMap;
use vtselect_runner::query::windows::{WindowQuantiles, WindowSums};

/// A label set with one value per step. `None` means no value at that step.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct PromqlSeries {
    pub(super) labels: SeriesLabels,
    pub(super) values: Vec<Option<f64>>,
}

impl PromqlSeries {
    pub(super) fn get(&self, step: usize) -> Option<f64> {
        self.values.get(step).copied().flatten()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        SERIES_OVERHEAD_BYTES + size_of_val(self.values.as_slice())
    }
}

/// Returns the value of a label, or an empty string if it is missing.
pub(super) fn label_value<'l>(labels: &'l SeriesLabels, name: &str) -> &'l str {
    labels.get(name).map_or("", String::as_str)
}

/// The accumulated state of a series while groups are added to it.
enum SeriesAccumulator<'g> {
    Sums(WindowSums),
    Quantiles(WindowQuantiles<'g>),
}

/// The series that are being built.
#[derive(Default)]
struct SeriesTable<'g> {
    /// The position of each series in `accumulators`.
    indexes: BTreeMap<SeriesLabels, usize>,
    accumulators: Vec<SeriesAccumulator<'g>>,
}

impl<'g> SeriesTable<'g> {
    fn get_or_insert(
        &mut self,
        labels: SeriesLabels,
        planned: &PlannedSelection,
        context: &QueryContext,
    ) -> Result<usize, QueryError> {
        let index = *self.indexes.entry(labels).or_insert(self.accumulators.len());
        if index == self.accumulators.len() {
            let bytes = SERIES_OVERHEAD_BYTES + planned.selection.windows.count * size_of::<(i128, Option<f64>)>();
            context.reserve(bytes, "computing series")?;
            self.accumulators.push(planned.new_accumulator());
        }
        Ok(index)
    }

    /// Returns the series in the order of their labels.
    fn into_sorted(self) -> impl Iterator<Item = (SeriesLabels, SeriesAccumulator<'g>)> {
        let mut accumulators: Vec<_> = self.accumulators.into_iter().map(Some).collect();
        let indexes = self.indexes.into_iter();
        indexes.filter_map(move |(labels, index)| Some((labels, accumulators.get_mut(index)?.take()?)))
    }
}

/// The result of one aggregate function for one group.
#[derive(Clone, Copy)]
enum GroupFunctionResult<'g> {
    Count(u64),
    Sum(f64),
    Quantile(&'g Quantile),
}

impl<'g> GroupFunctionResult<'g> {
    fn from_group(groups: &'g AggregateGroups, function: usize, group: usize) -> Option<Self> {
        match groups.states(function)? {
            StateList::Count(all) => all.get(group).map(|count| Self::Count(count.get())),
            StateList::Sum(all) => all.get(group).map(|sum| Self::Sum(sum.sum())),
            StateList::Quantile(all) => all.get(group).map(Self::Quantile),
            _ => None,
        }
    }
}

/// Number of groups processed between yield points.
const GROUPS_PER_YIELD: usize = 1 << 8;

/// Approximate memory use of a series, excluding its values.
pub(super) const SERIES_OVERHEAD_BYTES: usize = 256;

impl PlannedSelection {
    /// Builds the series from the groups of a query result. If `frequent` is given, all other span names are folded.
    ///
    /// # Errors
    /// Fails if the query has ended or exceeds its memory limit.
    pub(super) fn build_series(
        &self,
        groups: &AggregateGroups,
        frequent: Option<&FrequentSpanNames>,
        context: &QueryContext,
    ) -> Result<Vec<PromqlSeries>, QueryError> {
        // The accumulators are larger than the series that remain of them.
        let accumulator_memory = context.scoped();
        let mut table = SeriesTable::default();
        // A series has one group per time bucket. Its labels are expensive, so they are built only for the first.
        let mut series_by_key = HashMap::<Vec<u8>, Vec<Option<usize>>>::new();
        let mut key = Vec::new();
        let mut label_key = Vec::new();
        for group in 0..groups.len() {
            if group % GROUPS_PER_YIELD == 0 {
                maybe_yield()?;
            }
            key.clear();
            key.extend(groups.key(group));
            let (label_values, time_key) = key.split_at(key.len().saturating_sub(self.time_key_count));
            let windows = self.selection.windows.windows_containing(time_key.iter().copied());
            let values = self.group_values(groups, group);
            // Spans between two windows add to no value, but their series exists.
            if values.is_empty() {
                continue;
            }
            label_key.clear();
            label_values.iter().for_each(|value| value.write(&mut label_key));
            if !series_by_key.contains_key(&label_key) {
                let labels = self.group_labels(groups, group);
                let indexes = values.iter().map(|(bucket, _)| {
                    let labels = labels
                        .clone()
                        .and_then(|labels| self.series_labels(labels, *bucket, frequent));
                    labels
                        .map(|labels| table.get_or_insert(labels, self, &accumulator_memory))
                        .transpose()
                });
                series_by_key.insert(label_key.clone(), indexes.collect::<Result<_, _>>()?);
            }
            for (index, (_, computed)) in series_by_key.get(&label_key).into_iter().flatten().zip(values) {
                if let Some(accumulator) = index.and_then(|index| table.accumulators.get_mut(index)) {
                    accumulate(accumulator, windows.clone(), computed);
                }
            }
        }
        let mut series = Vec::with_capacity(table.accumulators.len());
        for (labels, values) in table.into_sorted() {
            maybe_yield()?;
            let values = self.finish(values, context)?;
            if values.iter().any(Option::is_some) {
                series.push(PromqlSeries { labels, values });
            }
        }
        drop(accumulator_memory);
        context.reserve(series.iter().map(PromqlSeries::memory_bytes).sum(), "computing series")?;
        Ok(series)
    }

    /// Returns the final labels of a series, given those of its group, or `None` if it does not match the selector.
    fn series_labels(
        &self,
        mut labels: SeriesLabels,
        bucket: Option<&SelectedBucket>,
        frequent: Option<&FrequentSpanNames>,
    ) -> Option<SeriesLabels> {
        if let Some(bucket) = bucket {
            labels.insert(BUCKET_LABEL.into(), bucket.label.clone());
        }
        if !self.matches(&labels, bucket) {
            return None;
        }
        // Drop and fold labels after matching, because matchers refer to the real names.
        let mut labels = self.retain_kept_labels(labels);
        if let Some(frequent) = frequent {
            frequent.fold(&mut labels);
        }
        Some(labels)
    }

    /// True if the series count spans and have their names as a label.
    pub(super) fn has_span_names(&self) -> bool {
        let is_kept = match &self.selection.label_set {
            KeptLabels::BuiltinAnd(_) => true,
            KeptLabels::Only(included) => included.contains(SPAN_NAME),
            KeptLabels::BuiltinExcept(excluded) => !excluded.contains(SPAN_NAME),
        };
        is_kept && !self.selection.metric.is_usage() && self.span_name_position().is_some()
    }

    /// The position of the span name in the key of a group.
    fn span_name_position(&self) -> Option<usize> {
        let found = self.labels.iter().find(|(name, ..)| name == SPAN_NAME);
        found.map(|(_, _, position)| *position)
    }

    /// The span name of each group, whether it matches or not. This is much cheaper than [`Self::count_span_names`].
    pub(super) fn span_names<'g>(&self, groups: &'g AggregateGroups) -> impl Iterator<Item = &'g str> + use<'g> {
        let position = self.span_name_position();
        (0..groups.len()).filter_map(move |group| match groups.key(group).nth(position?)? {
            GroupKeyValue::Text(name) => Some(name),
            _ => None,
        })
    }

    /// Counts the matching spans by name.
    ///
    /// # Errors
    /// Fails if the query has ended.
    pub(super) fn count_span_names(&self, groups: &AggregateGroups) -> Result<SpanNameCounts, QueryError> {
        let mut counts = SpanNameCounts::default();
        for group in 0..groups.len() {
            if group % GROUPS_PER_YIELD == 0 {
                maybe_yield()?;
            }
            let Some(mut labels) = self.group_labels(groups, group) else {
                continue;
            };
            if !self.matches(&labels, None) {
                continue;
            }
            // The last function sees every span of the group.
            let last = self.function_indexes.last();
            let spans = match last.and_then(|function| GroupFunctionResult::from_group(groups, *function, group)) {
                Some(GroupFunctionResult::Count(spans)) => spans,
                Some(GroupFunctionResult::Quantile(times)) => times.count(),
                Some(GroupFunctionResult::Sum(_)) | None => continue,
            };
            if let Some(name) = labels.remove(SPAN_NAME) {
                counts.add(name, spans);
            }
        }
        Ok(counts)
    }

    /// Applies `extract` to each matching group, and returns the results with the labels of their series.
    ///
    /// # Errors
    /// Fails if the query has ended.
    pub(super) fn map_groups<T>(
        &self,
        groups: &AggregateGroups,
        extract: fn(&AggregateGroups, usize) -> Option<T>,
    ) -> Result<Vec<(SeriesLabels, T)>, QueryError> {
        let mut found = Vec::new();
        for group in 0..groups.len() {
            if group % GROUPS_PER_YIELD == 0 {
                maybe_yield()?;
            }
            let Some(labels) = self.group_labels(groups, group) else {
                continue;
            };
            if self.matches(&labels, None)
                && let Some(item) = extract(groups, group)
            {
                found.push((self.retain_kept_labels(labels), item));
            }
        }
        Ok(found)
    }

    /// Returns the labels of a group. Returns `None` for calls with an unnamed service, and for resources with too few
    /// labels for a series.
    fn group_labels(&self, groups: &AggregateGroups, group: usize) -> Option<SeriesLabels> {
        let edge = match self.selection.metric.family {
            SpanMetricFamily::Calls => Some(CallGroup::from_group(groups, group)?),
            _ => None,
        };
        if edge
            .as_ref()
            .is_some_and(|edge| edge.client.is_empty() || edge.server.is_empty())
        {
            return None;
        }
        let mut keys = match &edge {
            Some(edge) => edge.keys.clone(),
            None => groups.key(group).collect(),
        };
        keys.truncate(keys.len().saturating_sub(self.time_key_count));
        let mut labels = SeriesLabels::new();
        for (name, source, first) in &self.labels {
            let value = match (source, &edge) {
                (LabelSource::Client, Some(edge)) => edge.client.to_string(),
                (LabelSource::Server, Some(edge)) => edge.server.to_string(),
                (LabelSource::Connection, Some(edge)) => connection_labels(edge.connection).0.to_owned(),
                (LabelSource::VirtualNode, Some(edge)) => connection_labels(edge.connection).1.to_owned(),
                (LabelSource::UsageKey(index), _) => keys.get(*index).copied().map(key_to_string).unwrap_or_default(),
                (LabelSource::Columns { columns, format, .. }, _) => {
                    format.render(keys.get(*first..first + columns.len()).unwrap_or_default())
                }
                _ => String::new(),
            };
            // Keep `connection_type` even if it is empty. Grafana treats nodes as uninstrumented if no series has this
            // label.
            if !value.is_empty() || *source == LabelSource::Connection {
                labels.insert(name.as_str().into(), value);
            }
        }
        has_series(self.selection.metric.family, &labels).then_some(labels)
    }

    /// Returns the values of a group, one per bucket for a histogram. The result is empty if nothing was counted: a
    /// series starts with its first span or failure, and has all its buckets from then on.
    fn group_values<'g>(
        &self,
        groups: &'g AggregateGroups,
        group: usize,
    ) -> Vec<(Option<&SelectedBucket>, GroupFunctionResult<'g>)> {
        let apply_scale = |computed| match (computed, self.selection.metric.value_kind) {
            (GroupFunctionResult::Sum(sum), MetricValueKind::Total { scale }) => {
                GroupFunctionResult::Sum((sum * scale).round())
            }
            _ => computed,
        };
        let computed = |function: &usize| GroupFunctionResult::from_group(groups, *function, group).map(apply_scale);
        let results: Vec<GroupFunctionResult<'_>> = self.function_indexes.iter().filter_map(computed).collect();
        let results = match results.as_slice() {
            [GroupFunctionResult::Quantile(waits)] if self.selection.metric.is_message_wait() => {
                self.wait_results(waits)
            }
            _ => results,
        };
        // The last function counts all spans of the group.
        if matches!(results.last(), Some(GroupFunctionResult::Count(0))) {
            return Vec::new();
        }
        match (self.selection.metric.buckets(), results.first()) {
            // The infinite bucket, if it is selected, is the last one and gets the count of all spans.
            (Some(_), Some(GroupFunctionResult::Count(_))) => self.buckets.iter().map(Some).zip(results).collect(),
            _ => [None].into_iter().zip(results).collect(),
        }
    }

    /// Storage returns only the distribution of wait times. Derives the results that it returns for other histograms.
    fn wait_results<'g>(&self, waits: &'g Quantile) -> Vec<GroupFunctionResult<'g>> {
        let mut results = match (self.selection.metric.value_kind, self.selection.window_function) {
            (_, SelectionWindowFunction::Quantile(_) | SelectionWindowFunction::Variance) => {
                vec![GroupFunctionResult::Quantile(waits)]
            }
            (MetricValueKind::Sum(_), _) => {
                let sum = waits.numbers().map(|(nanos, times)| nanos * times as f64).sum();
                vec![GroupFunctionResult::Sum(sum)]
            }
            _ => {
                let count_within = |bound: u64| {
                    let within = waits.numbers().filter(|(nanos, _)| *nanos <= bound as f64);
                    GroupFunctionResult::Count(within.map(|(_, times)| times).sum())
                };
                self.buckets
                    .iter()
                    .filter_map(|bucket| bucket.nanos)
                    .map(count_within)
                    .collect()
            }
        };
        results.push(GroupFunctionResult::Count(waits.count()));
        results
    }

    /// True if the selector matches a series. Quantiles and exemplars belong to no `bucket`, so any selected one will do.
    fn matches(&self, labels: &SeriesLabels, bucket: Option<&SelectedBucket>) -> bool {
        let buckets = bucket.map_or(self.buckets.as_slice(), std::slice::from_ref);
        let holds = |alternative: usize, matcher: &Matcher| match matcher.name.as_str() {
            NAME_LABEL => true,
            BUCKET_LABEL if self.selection.metric.buckets().is_some() => {
                buckets.iter().any(|bucket| bucket.alternatives.contains(&alternative))
            }
            label => matcher.is_match(label_value(labels, label)),
        };
        let mut alternatives = self.selection.matchers.iter().enumerate();
        alternatives.any(|(index, matchers)| matchers.iter().all(|matcher| holds(index, matcher)))
    }

    fn retain_kept_labels(&self, mut labels: SeriesLabels) -> SeriesLabels {
        match &self.selection.label_set {
            KeptLabels::BuiltinAnd(_) => {}
            KeptLabels::Only(included) => labels.retain(|name, _| included.contains(&**name)),
            KeptLabels::BuiltinExcept(excluded) => labels.retain(|name, _| !excluded.contains(&**name)),
        }
        labels
    }

    fn new_accumulator<'g>(&self) -> SeriesAccumulator<'g> {
        match self.selection.window_function {
            SelectionWindowFunction::Quantile(_) | SelectionWindowFunction::Variance => {
                SeriesAccumulator::Quantiles(WindowQuantiles::default())
            }
            _ => SeriesAccumulator::Sums(WindowSums::new(&self.selection.windows)),
        }
    }

    /// Returns the value of each window. A series that exists at all is 0 in windows without spans.
    fn finish(&self, values: SeriesAccumulator<'_>, context: &QueryContext) -> Result<Vec<Option<f64>>, QueryError> {
        let selection = &self.selection;
        Ok(match values {
            SeriesAccumulator::Quantiles(times) => {
                let unit = selection.histogram_spec().map_or(1.0, |unit| unit.unit_nanos);
                let SelectionWindowFunction::Quantile(phi) = selection.window_function else {
                    let variances = times.variances(selection.windows.count)?.into_iter();
                    return Ok(variances.map(|variance| Some(variance? / (unit * unit))).collect());
                };
                let times = times.finish(selection.windows.count, phi, context)?.into_iter();
                let value = |time: f64| out_of_range_quantile(phi).unwrap_or(time / unit);
                times.map(|time| time.map(value)).collect()
            }
            SeriesAccumulator::Sums(sums) => {
                let unit_size = match selection.metric.value_kind {
                    MetricValueKind::Sum(unit) => unit.unit_nanos,
                    MetricValueKind::Total { scale } => scale,
                    _ => 1.0,
                };
                let divisor = match selection.window_function {
                    SelectionWindowFunction::Rate => unit_size * selection.windows.width as f64 / 1e9,
                    _ => unit_size,
                };
                let is_info = selection.metric.value_kind == MetricValueKind::Info;
                let value = |sum: i128| match sum {
                    0 if is_info || selection.has_gaps => None,
                    _ if is_info => Some(1.0),
                    sum => Some(sum as f64 / divisor),
                };
                sums.finish().into_iter().map(value).collect()
            }
        })
    }
}

/// Returns the result for a `phi` outside 0 to 1, such as a percentage: an infinity or NaN, which makes the mistake
/// visible.
pub(super) fn out_of_range_quantile(phi: f64) -> Option<f64> {
    match phi {
        0.0..=1.0 => None,
        _ if phi > 1.0 => Some(f64::INFINITY),
        _ if phi < 0.0 => Some(f64::NEG_INFINITY),
        _ => Some(f64::NAN),
    }
}

fn accumulate<'g>(
    values: &mut SeriesAccumulator<'g>,
    windows: std::ops::Range<usize>,
    computed: GroupFunctionResult<'g>,
) {
    match (values, computed) {
        (SeriesAccumulator::Sums(sums), GroupFunctionResult::Count(count)) => sums.add(windows, count.into()),
        (SeriesAccumulator::Sums(sums), GroupFunctionResult::Sum(sum)) if !sum.is_nan() => {
            sums.add(windows, sum as i128)
        }
        (SeriesAccumulator::Quantiles(times), GroupFunctionResult::Quantile(quantile)) => times.add(windows, quantile),
        _ => {}
    }
}
