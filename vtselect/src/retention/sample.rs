//! Reads one day of a tenant in time windows, to find its traces, their disk usage and the rules that match them. For a
//! large day, evenly spread windows cover only a fraction, and the results are scaled up to the stored totals.

use super::RetentionApiError;
use super::search::RuleSearch;
use super::size_estimate::RetainedTraceSample;
use common_cluster::RetentionRules;
use common_model::ids::{TenantId, TraceId};
use common_model::span::weight::is_in_sample;
use common_model::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use common_plan::query::traces::{SpanSelector, SpanSetStage, SummariesQuery, TraceSummary};
use common_plan::query::usage::{SpanUsageQuery, UsageQuery, UsageTotals};
use common_plan::query::{
    AggregateGroups, Column, QueryPlan, QueryResult, QueryShape, SpanField, SpanFilter, TraceOrder,
};
use common_server::running_queries::QueryCaller;
use std::collections::{HashMap, HashSet};
use vtselect_runner::query::{QueryRequest, QueryRunner, ResultKind};

/// A window with more spans is split in two, so that its traces fit into the memory limit of a query.
const MAX_WINDOW_SPANS: u64 = 100_000;
/// Target number of spans per window, and the minimum and maximum number of windows, when only a fraction of the day is
/// read.
const TARGET_WINDOW_SPANS: u64 = 5_000;
const WINDOW_COUNT_BOUNDS: (u64, u64) = (4, 96);

/// The size of a set of traces. A trace that overlaps several windows counts fractionally in each.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(super) struct TraceVolume {
    pub(super) traces: f64,
    pub(super) spans: f64,
    pub(super) bytes: f64,
}

impl TraceVolume {
    pub(super) fn add(&mut self, other: Self, factor: f64) {
        self.traces += other.traces * factor;
        self.spans += other.spans * factor;
        self.bytes += other.bytes * factor;
    }
}

/// Traces broken down by the reason why they would be retained.
#[derive(Clone, Debug, Default)]
pub(super) struct RetentionBreakdown {
    pub(super) all: TraceVolume,
    /// The traces that each rule matches, regardless of the other rules.
    pub(super) by_rule: Vec<TraceVolume>,
    pub(super) by_any_rule: TraceVolume,
    /// Traces that match no rule but also have spans on another day. They are kept in full.
    pub(super) over_midnight: TraceVolume,
    pub(super) sampled: TraceVolume,
}

impl RetentionBreakdown {
    pub(super) fn new(rules: usize) -> Self {
        Self {
            by_rule: vec![TraceVolume::default(); rules],
            ..Self::default()
        }
    }

    fn each_mut(&mut self) -> impl Iterator<Item = &mut TraceVolume> {
        let others = [
            &mut self.all,
            &mut self.by_any_rule,
            &mut self.over_midnight,
            &mut self.sampled,
        ];
        others.into_iter().chain(&mut self.by_rule)
    }

    pub(super) fn kept(&self) -> TraceVolume {
        let mut kept = self.by_any_rule;
        kept.add(self.over_midnight, 1.0);
        kept.add(self.sampled, 1.0);
        kept
    }

    /// Multiplies the bytes of the retained traces by `factor`.
    pub(super) fn scale_kept_bytes(&mut self, factor: f64) {
        let kept = [&mut self.by_any_rule, &mut self.over_midnight, &mut self.sampled];
        (kept.into_iter().chain(&mut self.by_rule)).for_each(|volume| volume.bytes *= factor);
    }

    /// Adds a tenant's sample, scaled up to the tenant's `stored` totals.
    pub(super) fn add_scaled(&mut self, mut sample: Self, stored: UsageTotals) {
        let ratio = |all: u64, part: f64| if part > 0.0 { all as f64 / part } else { 0.0 };
        let spans = ratio(stored.spans, sample.all.spans);
        let bytes = ratio(stored.bytes, sample.all.bytes);
        for (sum, part) in self.each_mut().zip(sample.each_mut()) {
            sum.traces += part.traces * spans;
            sum.spans += part.spans * spans;
            sum.bytes += part.bytes * bytes;
        }
    }
}

/// Runs the plans of a dry run. Each is a separate query, because together they may exceed the query timeout.
#[derive(Clone, Copy)]
pub(super) struct DryRunQueryRunner<'a> {
    pub(super) runner: &'a QueryRunner,
    pub(super) caller: &'a QueryCaller,
    pub(super) tenant: TenantId,
}

impl DryRunQueryRunner<'_> {
    pub(super) async fn run(
        &self,
        range: TimeRange,
        filter: SpanFilter,
        shape: QueryShape,
    ) -> Result<QueryResult, RetentionApiError> {
        let request = QueryRequest {
            caller: self.caller.clone(),
            text: "a dry run of retention rules".to_owned(),
            kind: ResultKind::Numbers,
            allow_partial: Some(false),
        };
        let tenant = self.tenant;
        let plan = QueryPlan {
            tenant,
            range,
            filter,
            shape,
        };
        Ok(self.runner.run(plan, request).await?.result)
    }

    pub(super) async fn usage(
        &self,
        range: TimeRange,
        query: UsageQuery,
    ) -> Result<AggregateGroups, RetentionApiError> {
        let result = self.run(range, SpanFilter::All, QueryShape::Usage(query)).await?;
        Ok(result.into_groups()?)
    }

    async fn usage_by(&self, range: TimeRange, by: Vec<Column>) -> Result<AggregateGroups, RetentionApiError> {
        let query = SpanUsageQuery {
            by,
            ..SpanUsageQuery::default()
        };
        self.usage(range, UsageQuery::Spans(query)).await
    }

    pub(super) async fn matches_any(&self, range: TimeRange, search: RuleSearch) -> Result<bool, RetentionApiError> {
        Ok(!self.summaries(range, search, 1).await?.is_empty())
    }

    async fn summaries(
        &self,
        range: TimeRange,
        (filter, stages): RuleSearch,
        limit: usize,
    ) -> Result<Vec<TraceSummary>, RetentionApiError> {
        let query = SummariesQuery {
            stages,
            ..SummariesQuery::new(limit, TraceOrder::Newest, 0, Vec::new())
        };
        let result = self.run(range, filter, QueryShape::Summaries(query)).await?;
        Ok(result.into_summaries()?)
    }
}

/// The filter and stages of each rule, or `None` for a rule that does not apply to the tenant.
pub(super) type TenantSearches = Vec<Option<RuleSearch>>;

pub(super) fn searches_for_tenant(
    rules: &RetentionRules,
    tenant: TenantId,
) -> Result<TenantSearches, RetentionApiError> {
    let mut searches = Vec::new();
    for rule in &rules.keep {
        let plan = rule.search().map_err(RetentionApiError::internal)?;
        let QueryShape::Summaries(query) = plan.shape else {
            return Err(RetentionApiError::unexpected());
        };
        searches.push(rule.applies_to(tenant).then_some((plan.filter, query.stages)));
    }
    Ok(searches)
}

/// Evaluates a set of rules on a sample of one tenant's day.
pub(super) struct DaySampler<'a> {
    pub(super) reader: DryRunQueryRunner<'a>,
    pub(super) day: TimeRange,
    pub(super) searches: &'a TenantSearches,
    pub(super) one_in: u32,
}

/// The results accumulated from the windows.
pub(super) struct DaySampleResult {
    pub(super) breakdown: RetentionBreakdown,
    /// True if the windows cover the whole day.
    pub(super) is_complete: bool,
    kept: RetainedTraceSample,
}

impl DaySampler<'_> {
    /// Reads about `target_spans` of the day's `spans`, and adds the traces that would be retained to `kept`.
    pub(super) async fn read(
        &self,
        spans: u64,
        target_spans: u64,
        kept: &mut RetainedTraceSample,
    ) -> Result<DaySampleResult, RetentionApiError> {
        let mut share = target_spans as f64 / spans.max(1) as f64;
        loop {
            let mut result = DaySampleResult {
                breakdown: RetentionBreakdown::new(self.searches.len()),
                is_complete: share >= 1.0,
                kept: RetainedTraceSample::default(),
            };
            let mut windows = sample_windows(
                self.day,
                share,
                (target_spans / TARGET_WINDOW_SPANS).clamp(WINDOW_COUNT_BOUNDS.0, WINDOW_COUNT_BOUNDS.1),
            );
            while let Some(window) = windows.pop() {
                windows.extend(self.add_window(window, &mut result).await?.into_iter().flatten());
            }
            // Spans that arrived in bursts may fall between the windows, so retry with larger ones if too few were
            // found.
            if result.is_complete || result.breakdown.all.spans * 4.0 >= target_spans as f64 {
                kept.merge(std::mem::take(&mut result.kept));
                return Ok(result);
            }
            share *= 4.0;
        }
    }

    /// Adds a window to `result`. If it has too many spans, returns its two halves instead.
    async fn add_window(
        &self,
        window: TimeRange,
        result: &mut DaySampleResult,
    ) -> Result<Option<[TimeRange; 2]>, RetentionApiError> {
        let counted = self.reader.usage_by(window, Vec::new()).await?;
        let spans: u64 = (0..counted.len())
            .map(|group| UsageTotals::from_group(&counted, group).spans)
            .sum();
        if spans > MAX_WINDOW_SPANS && window.start < window.end {
            let middle = window.start.0.midpoint(window.end.0);
            let first = TimeRange::new(window.start, UnixNanos(middle));
            return Ok(Some([first, TimeRange::new(UnixNanos(middle + 1), window.end)]));
        }
        if spans == 0 {
            return Ok(None);
        }
        // While replicas are being copied, the count is lower than the actual number of spans.
        let limit = usize::try_from(spans.saturating_mul(4)).unwrap_or(usize::MAX);
        let traces = self
            .reader
            .summaries(window, (SpanFilter::All, Vec::new()), limit)
            .await?;
        let sizes = self.usage_by_trace(window).await?;
        let mut matches_by_rule: Vec<HashSet<TraceId>> = Vec::new();
        for search in self.searches {
            let summaries = match search {
                Some(search) => {
                    self.reader
                        .summaries(window, with_any_span_in_range(search), limit)
                        .await?
                }
                None => Vec::new(),
            };
            matches_by_rule.push(summaries.into_iter().map(|trace| trace.trace_id).collect());
        }
        for trace in &traces {
            if let Some(usage) = sizes.get(&trace.trace_id)
                && self.classify(trace, *usage, &matches_by_rule, result)
            {
                result.kept.add(self.reader.tenant, trace.trace_id, *usage);
            }
        }
        Ok(None)
    }

    /// Returns the usage of the spans in `window`, by trace.
    async fn usage_by_trace(&self, window: TimeRange) -> Result<HashMap<TraceId, UsageTotals>, RetentionApiError> {
        let by = vec![Column::Field(SpanField::TraceId)];
        let groups = self.reader.usage_by(window, by).await?;
        let entry = |group| {
            Some((
                groups.key(group).next()?.text().parse().ok()?,
                UsageTotals::from_group(&groups, group),
            ))
        };
        Ok((0..groups.len()).filter_map(entry).collect())
    }

    /// Adds a trace to the breakdown. Returns true if it would be retained.
    fn classify(
        &self,
        trace: &TraceSummary,
        usage: UsageTotals,
        matches_by_rule: &[HashSet<TraceId>],
        result: &mut DaySampleResult,
    ) -> bool {
        let volume = TraceVolume {
            traces: usage.spans as f64 / trace.counts().spans.max(1) as f64,
            spans: usage.spans as f64,
            bytes: usage.bytes as f64,
        };
        let breakdown = &mut result.breakdown;
        let mut is_matched = false;
        breakdown.all.add(volume, 1.0);
        for (sum, ids) in breakdown.by_rule.iter_mut().zip(matches_by_rule) {
            if ids.contains(&trace.trace_id) {
                sum.add(volume, 1.0);
                is_matched = true;
            }
        }
        if is_matched {
            breakdown.by_any_rule.add(volume, 1.0);
            return true;
        }
        if trace.start < self.day.start || trace.end > self.day.end {
            breakdown.over_midnight.add(volume, 1.0);
            return true;
        }
        let is_sampled = is_in_sample(&trace.trace_id, self.one_in);
        if result.is_complete && is_sampled {
            breakdown.sampled.add(volume, 1.0);
        } else if !result.is_complete && self.one_in > 0 {
            // Use the expected value, because sampling a sample would only add noise.
            breakdown.sampled.add(volume, 1.0 / f64::from(self.one_in));
        }
        is_sampled
    }
}

/// Rewrites a search to return the matching traces that have any span in the time range, not only those with a matching
/// span in it.
fn with_any_span_in_range((filter, stages): &RuleSearch) -> RuleSearch {
    let first = SpanSetStage::Select(SpanSelector::Spans(filter.clone()));
    let search = SpanSelector::Stages(std::iter::once(first).chain(stages.iter().cloned()).collect());
    let both = SpanSelector::Both(Box::new((search, SpanSelector::Spans(SpanFilter::All))));
    (SpanFilter::All, vec![SpanSetStage::Select(both)])
}

/// Returns `count` windows that together cover `share` of the day, or the whole day if `share` is at least 1.
fn sample_windows(day: TimeRange, share: f64, count: u64) -> Vec<TimeRange> {
    if share >= 1.0 {
        return vec![day];
    }
    let step = NANOS_PER_DAY / count;
    let length = (step as f64 * share) as u64;
    // Vary each window's offset within its step. Otherwise the windows would all hit, or all miss, a job that runs
    // every full hour.
    let window = |number: u64| {
        let offset = ((number as f64 * std::f64::consts::SQRT_2).fract() * (step - length) as f64) as u64;
        let start = day.start.0 + number * step + offset;
        TimeRange::new(UnixNanos(start), UnixNanos(start + length.saturating_sub(1)))
    };
    (0..count).map(window).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_model::date::Date;

    #[test]
    fn windows_are_disjoint_within_the_day_and_cover_their_share() {
        let day = Date(20_807).time_range();
        for (share, count) in [(0.001, 96), (0.3, 7), (0.999, 4)] {
            let all = sample_windows(day, share, count);
            assert!(all.windows(2).all(|pair| pair[0].end < pair[1].start));
            assert!(
                all.iter()
                    .all(|window| day.contains(window.start) && day.contains(window.end))
            );
            let covered: u64 = all.iter().map(|window| window.end.0 - window.start.0 + 1).sum();
            assert!((covered as f64 / NANOS_PER_DAY as f64 - share).abs() < 1e-9);
        }
    }
}
