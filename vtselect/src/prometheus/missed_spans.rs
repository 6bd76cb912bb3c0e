//! Checks whether the latest windows of a query [miss long spans](AlertWindow). Some matchers apply only to the series of
//! a plan, so a check of the plan alone would warn too often.
//!
//! The usual cost is one plan per window length, which storage answers from the latest end and the longest duration of
//! each block. Only if it finds such spans are they compared with the selectors.

use super::error::PromApiError;
use super::long_spans::{locate_starts, run_restricted};
use super::lower::EvalSteps;
use super::metric::SpanMetricFamily;
use super::selection::{KeptLabels, MetricSelection, SelectionWindowFunction};
use super::session::PromqlSession;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::{PlanHints, QueryCaveats};
use common_plan::query::SpanFilter;
use futures::StreamExt as _;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use vtselect_runner::query::checks::AlertWindow;
use vtselect_runner::query::windows::SlidingWindows;

/// Grafana's alerts may use short range queries. A longer one is a chart, which shows long spans where they start.
const MAX_ALERT_RANGE: Duration = Duration::from_secs(1_800);

/// Joining calls costs the same however few are long. If long spans start further apart, they are assumed to match.
const MAX_JOINED_RANGE: Duration = Duration::from_secs(1_200);

/// The selections of a query whose latest window may miss long spans.
pub(super) struct MissedSpanCheck {
    end: UnixNanos,
    by_width: BTreeMap<Duration, Vec<MetricSelection>>,
}

impl MissedSpanCheck {
    pub(super) fn new(selections: &[MetricSelection], steps: &EvalSteps) -> Self {
        let ends = selections.iter().map(|selection| selection.windows.last_end());
        let end = ends.max().unwrap_or(steps.first);
        let may_be_alert = steps.last() <= steps.first.saturating_add(MAX_ALERT_RANGE);
        let mut by_width: BTreeMap<Duration, Vec<MetricSelection>> = BTreeMap::new();
        for selection in selections {
            let width = Duration::from_nanos(selection.windows.width);
            let counts_spans = selection.metric.is_counter() && !selection.metric.is_usage();
            if may_be_alert && counts_spans && selection.windows.last_end() == end {
                by_width.entry(width).or_default().push(selection.clone());
            }
        }
        Self { end, by_width }
    }

    /// Adds its finding to `caveats`. The older spans that it reads cause no caveats or warnings about labels.
    pub(super) async fn run(self, session: &PromqlSession, caveats: &QueryCaveats) {
        let mut checks = Vec::new();
        for (width, selections) in self.by_width {
            let range = TimeRange::new(self.end.saturating_sub(width), self.end);
            if let Some(window) = AlertWindow::new(range) {
                let mut session = session.auxiliary();
                session.query_session_mut().run_checks_for(range);
                checks.push(async move { (window, misses_spans(&mut session, window, selections).await) });
            }
        }
        let mut outcomes = session.query_session().concurrency().in_order(checks);
        while let Some((window, outcome)) = outcomes.next().await {
            if window.report(outcome, caveats) {
                break;
            }
        }
    }
}

/// True if a selection matches a long span that starts before `window` and ends within it.
async fn misses_spans(
    session: &mut PromqlSession,
    window: AlertWindow,
    selections: Vec<MetricSelection>,
) -> Result<bool, PromApiError> {
    let (earlier, ends_inside) = window.missed_spans();
    let starts = locate_starts(session.query_session(), session.tenant(), earlier, ends_inside.clone()).await?;
    let (Some(first), Some(last)) = (starts.first(), starts.last()) else {
        return Ok(false);
    };
    let range = TimeRange::new(first.start, last.end);
    let is_narrow = range.end < range.start.saturating_add(MAX_JOINED_RANGE);
    for selection in selections {
        let is_too_costly = selection.metric.family == SpanMetricFamily::Calls && !is_narrow;
        if is_too_costly || has_series(session, selection, range, ends_inside.clone()).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// True if a selection counts any span that starts in `range` and matches `filter`.
async fn has_series(
    session: &mut PromqlSession,
    selection: MetricSelection,
    range: TimeRange,
    filter: SpanFilter,
) -> Result<bool, PromApiError> {
    let selection = MetricSelection {
        windows: SlidingWindows::single(UnixNanos(range.end.0 + 1), range.end.0 + 1 - range.start.0),
        window_function: SelectionWindowFunction::Increase,
        label_set: KeptLabels::Only(BTreeSet::new()),
        ..selection
    };
    let prepared = session.prepare(selection).await?.without_values();
    let session = session.query_session();
    let groups = run_restricted(session, &prepared.plan, PlanHints::default(), range, filter).await?;
    session
        .run_on_pool(move |context| Ok(!prepared.build_series(&groups, None, context)?.is_empty()))
        .await
}
