//! Reads a tenant's day in windows of time: which traces there are, what each takes of the disks, and which rules find it. Of a large
//! day the windows cover only a part, spread evenly, and what they show is scaled to what is stored.

use super::ApiError;
use super::rewritten::KeptTraces;
use super::search::Search;
use crate::query::{AnswerKind, QueryRequest, QueryRunner};
use common::cluster::KeepRules;
use common::ids::{TenantId, TraceId};
use common::query::traces::{Choice, Stage, SummariesQuery, TraceSummary};
use common::query::usage::{SpanUsage, UsageQuery, Used};
use common::query::{Answer, Column, Filter, Groups, Order, Plan, Shape, SpanField};
use common::running::Caller;
use common::span::weight::is_in_sample;
use common::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use std::collections::{HashMap, HashSet};

/// A window with more spans is cut in two, so that its traces fit into the memory of a query.
const WINDOW_SPANS: u64 = 100_000;
/// Where only a part is read: about so many spans in a window, in at least and at most so many windows.
const SAMPLE_SPANS: u64 = 5_000;
const WINDOWS: (u64, u64) = (4, 96);

/// Some traces. One that lies in several windows counts in each by its share.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(super) struct Amount {
    pub(super) traces: f64,
    pub(super) spans: f64,
    pub(super) bytes: f64,
}

impl Amount {
    pub(super) fn add(&mut self, other: Self, times: f64) {
        self.traces += other.traces * times;
        self.spans += other.spans * times;
        self.bytes += other.bytes * times;
    }
}

/// What becomes of traces.
#[derive(Clone, Debug, Default)]
pub(super) struct Fates {
    pub(super) all: Amount,
    /// For each rule, whatever other rules find
    pub(super) by_rule: Vec<Amount>,
    pub(super) by_any_rule: Amount,
    /// No rule finds them, and they have spans on another day: they stay whole
    pub(super) over_midnight: Amount,
    pub(super) sampled: Amount,
}

impl Fates {
    pub(super) fn new(rules: usize) -> Self {
        Self {
            by_rule: vec![Amount::default(); rules],
            ..Self::default()
        }
    }

    fn each_mut(&mut self) -> impl Iterator<Item = &mut Amount> {
        let others = [
            &mut self.all,
            &mut self.by_any_rule,
            &mut self.over_midnight,
            &mut self.sampled,
        ];
        others.into_iter().chain(&mut self.by_rule)
    }

    pub(super) fn kept(&self) -> Amount {
        let mut kept = self.by_any_rule;
        kept.add(self.over_midnight, 1.0);
        kept.add(self.sampled, 1.0);
        kept
    }

    /// Has what is kept take so many times its bytes.
    pub(super) fn grow(&mut self, factor: f64) {
        let kept = [&mut self.by_any_rule, &mut self.over_midnight, &mut self.sampled];
        (kept.into_iter().chain(&mut self.by_rule)).for_each(|amount| amount.bytes *= factor);
    }

    /// Adds what was seen of a tenant, as a part of what it stores.
    pub(super) fn add_scaled(&mut self, mut seen: Self, stored: Used) {
        let ratio = |all: u64, part: f64| if part > 0.0 { all as f64 / part } else { 0.0 };
        let (spans, bytes) = (ratio(stored.spans, seen.all.spans), ratio(stored.bytes, seen.all.bytes));
        for (sum, part) in self.each_mut().zip(seen.each_mut()) {
            sum.traces += part.traces * spans;
            sum.spans += part.spans * spans;
            sum.bytes += part.bytes * bytes;
        }
    }
}

/// Runs the plans of a trial, each as a query of its own: together they may take longer than one.
#[derive(Clone, Copy)]
pub(super) struct Reader<'a> {
    pub(super) runner: &'a QueryRunner,
    pub(super) by: &'a Caller,
    pub(super) tenant: TenantId,
}

impl Reader<'_> {
    pub(super) async fn ask(&self, range: TimeRange, filter: Filter, shape: Shape) -> Result<Answer, ApiError> {
        let asked = QueryRequest {
            by: self.by.clone(),
            text: "a dry run of retention rules".to_owned(),
            kind: AnswerKind::Numbers,
            partial: Some(false),
        };
        let tenant = self.tenant;
        let plan = Plan {
            tenant,
            range,
            filter,
            shape,
        };
        Ok(self.runner.run(plan, asked).await?.answer)
    }

    pub(super) async fn usage(&self, range: TimeRange, query: UsageQuery) -> Result<Groups, ApiError> {
        match self.ask(range, Filter::All, Shape::Usage(query)).await? {
            Answer::Groups { groups, .. } => Ok(groups),
            _ => Err(ApiError::unexpected()),
        }
    }

    async fn usage_by(&self, range: TimeRange, by: Vec<Column>) -> Result<Groups, ApiError> {
        let query = SpanUsage {
            by,
            ..SpanUsage::default()
        };
        self.usage(range, UsageQuery::Spans(query)).await
    }

    pub(super) async fn finds_any(&self, range: TimeRange, search: Search) -> Result<bool, ApiError> {
        Ok(!self.summaries(range, search, 1).await?.is_empty())
    }

    async fn summaries(
        &self,
        range: TimeRange,
        (filter, stages): Search,
        limit: usize,
    ) -> Result<Vec<TraceSummary>, ApiError> {
        let query = SummariesQuery {
            stages,
            ..SummariesQuery::new(limit, Order::Newest, 0, Vec::new())
        };
        match self.ask(range, filter, Shape::Summaries(query)).await? {
            Answer::Summaries { found, .. } => Ok(found),
            _ => Err(ApiError::unexpected()),
        }
    }
}

/// The filter and the stages of each rule; `None` for those that are not for the tenant.
pub(super) type Searches = Vec<Option<Search>>;

pub(super) fn searches(rules: &KeepRules, tenant: TenantId) -> Result<Searches, ApiError> {
    let mut searches = Vec::new();
    for rule in &rules.keep {
        let plan = rule.search().map_err(ApiError::internal)?;
        let Shape::Summaries(query) = plan.shape else {
            return Err(ApiError::unexpected());
        };
        searches.push(rule.is_for(tenant).then_some((plan.filter, query.stages)));
    }
    Ok(searches)
}

pub(super) fn range_of(day: u32) -> TimeRange {
    let start = u64::from(day).saturating_mul(NANOS_PER_DAY);
    TimeRange::new(UnixNanos(start), UnixNanos(start.saturating_add(NANOS_PER_DAY - 1)))
}

/// One tenant's day under some rules.
pub(super) struct DaySample<'a> {
    pub(super) reader: Reader<'a>,
    pub(super) day: TimeRange,
    pub(super) searches: &'a Searches,
    pub(super) one_in: u32,
}

/// What windows have shown.
pub(super) struct Seen {
    pub(super) fates: Fates,
    /// Whether they cover all of the day
    pub(super) is_all: bool,
    kept: KeptTraces,
}

impl DaySample<'_> {
    /// Reads about `wanted` of the day's `spans`, and adds those of their traces to `kept` that would stay.
    pub(super) async fn read(&self, spans: u64, wanted: u64, kept: &mut KeptTraces) -> Result<Seen, ApiError> {
        let mut share = wanted as f64 / spans.max(1) as f64;
        loop {
            let mut seen = Seen {
                fates: Fates::new(self.searches.len()),
                is_all: share >= 1.0,
                kept: KeptTraces::default(),
            };
            let mut windows = windows(self.day, share, (wanted / SAMPLE_SPANS).clamp(WINDOWS.0, WINDOWS.1));
            while let Some(window) = windows.pop() {
                windows.extend(self.add(window, &mut seen).await?.into_iter().flatten());
            }
            // Spans that came in bursts may lie between the windows.
            if seen.is_all || seen.fates.all.spans * 4.0 >= wanted as f64 {
                kept.join(std::mem::take(&mut seen.kept));
                return Ok(seen);
            }
            share *= 4.0;
        }
    }

    /// Gives the halves of a window that is too full, in place of adding it.
    async fn add(&self, window: TimeRange, seen: &mut Seen) -> Result<Option<[TimeRange; 2]>, ApiError> {
        let counted = self.reader.usage_by(window, Vec::new()).await?;
        let spans: u64 = (0..counted.len()).map(|group| Used::of(&counted, group).spans).sum();
        if spans > WINDOW_SPANS && window.start < window.end {
            let middle = window.start.0.midpoint(window.end.0);
            let first = TimeRange::new(window.start, UnixNanos(middle));
            return Ok(Some([first, TimeRange::new(UnixNanos(middle + 1), window.end)]));
        }
        if spans == 0 {
            return Ok(None);
        }
        // While copies are made, fewer are counted than there are.
        let limit = usize::try_from(spans.saturating_mul(4)).unwrap_or(usize::MAX);
        let traces = self.reader.summaries(window, (Filter::All, Vec::new()), limit).await?;
        let sizes = self.sizes(window).await?;
        let mut found: Vec<HashSet<TraceId>> = Vec::new();
        for search in self.searches {
            let summaries = match search {
                Some(search) => self.reader.summaries(window, of_any_span(search), limit).await?,
                None => Vec::new(),
            };
            found.push(summaries.into_iter().map(|trace| trace.trace_id).collect());
        }
        for trace in &traces {
            if let Some(used) = sizes.get(&trace.trace_id)
                && self.judge(trace, *used, &found, seen)
            {
                seen.kept.add(self.reader.tenant, trace.trace_id, *used);
            }
        }
        Ok(None)
    }

    /// Of the spans within a window, by trace.
    async fn sizes(&self, window: TimeRange) -> Result<HashMap<TraceId, Used>, ApiError> {
        let by = vec![Column::Field(SpanField::TraceId)];
        let groups = self.reader.usage_by(window, by).await?;
        let of_group = |group| Some((groups.key(group).next()?.text().parse().ok()?, Used::of(&groups, group)));
        Ok((0..groups.len()).filter_map(of_group).collect())
    }

    /// Counts a trace, and says whether it would be kept.
    fn judge(&self, trace: &TraceSummary, used: Used, found: &[HashSet<TraceId>], seen: &mut Seen) -> bool {
        let amount = Amount {
            traces: used.spans as f64 / trace.counts().spans.max(1) as f64,
            spans: used.spans as f64,
            bytes: used.bytes as f64,
        };
        let (fates, mut is_found) = (&mut seen.fates, false);
        fates.all.add(amount, 1.0);
        for (sum, ids) in fates.by_rule.iter_mut().zip(found) {
            if ids.contains(&trace.trace_id) {
                sum.add(amount, 1.0);
                is_found = true;
            }
        }
        if is_found {
            fates.by_any_rule.add(amount, 1.0);
            return true;
        }
        if trace.start < self.day.start || trace.end > self.day.end {
            fates.over_midnight.add(amount, 1.0);
            return true;
        }
        let is_sampled = is_in_sample(&trace.trace_id, self.one_in);
        if seen.is_all && is_sampled {
            fates.sampled.add(amount, 1.0);
        } else if !seen.is_all && self.one_in > 0 {
            // A sample of a sample would only add chance.
            fates.sampled.add(amount, 1.0 / f64::from(self.one_in));
        }
        is_sampled
    }
}

/// The same search, for the traces that have any span in the time range, and not only a span that it finds.
fn of_any_span((filter, stages): &Search) -> Search {
    let first = Stage::Choose(Choice::Spans(filter.clone()));
    let search = Choice::Stages(std::iter::once(first).chain(stages.iter().cloned()).collect());
    let both = Choice::Both(Box::new((search, Choice::Spans(Filter::All))));
    (Filter::All, vec![Stage::Choose(both)])
}

/// So many windows that cover this share of a day; the day itself for all of it.
fn windows(day: TimeRange, share: f64, count: u64) -> Vec<TimeRange> {
    if share >= 1.0 {
        return vec![day];
    }
    let step = NANOS_PER_DAY / count;
    let length = (step as f64 * share) as u64;
    // Each at another place of its step, or they would all meet, or all miss, what runs every full hour.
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

    #[test]
    fn windows_lie_apart_within_the_day_and_cover_their_share() {
        let day = range_of(20_807);
        for (share, count) in [(0.001, 96), (0.3, 7), (0.999, 4)] {
            let all = windows(day, share, count);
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
