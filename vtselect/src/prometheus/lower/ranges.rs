//! Lowers selectors and the expressions that look back in time: rates and subqueries.

use super::histograms::HistogramPart;
use super::{EvalSteps, PromqlLowering, strip_parens};
use crate::prometheus::error::PromApiError;
use crate::prometheus::metric::{BUCKET_LABEL, MetricValueKind, NAME_LABEL};
use crate::prometheus::program::{LoweredExpr, OverTimeExpr, OverTimeFunction};
use crate::prometheus::selection::{KeptLabels, MetricSelection, SelectionWindowFunction};
use crate::prometheus::selector::{resolve_selector, without_synonyms};
use common_model::time::UnixNanos;
use promql_parser::parser::{AtModifier, Expr, SubqueryExpr, VectorSelector};
use std::mem;
use std::time::{Duration, UNIX_EPOCH};
use vtselect_runner::query::windows::SlidingWindows;

/// The default step of a subquery, as in Prometheus.
const DEFAULT_SUBQUERY_STEP: Duration = Duration::from_secs(60);

/// Maximum number of steps of a subquery.
const MAX_SUBQUERY_STEPS: u64 = 50_000;

impl PromqlLowering {
    /// Lowers a selector to one selection for each metric that it matches.
    pub(super) fn lower_selector(
        &mut self,
        selector: &VectorSelector,
        width: Duration,
        window_function: SelectionWindowFunction,
        label_set: &KeptLabels,
    ) -> Result<LoweredExpr, PromApiError> {
        let part_selector = self.histogram_part.and_then(|part| part.selector(selector));
        let selector = part_selector.as_ref().unwrap_or(selector);
        let needs_histogram = matches!(
            window_function,
            SelectionWindowFunction::Quantile(_) | SelectionWindowFunction::Variance
        );
        let lowered = self.with_at_modifier(selector.at.as_ref(), |lowering| {
            let mut counters = Vec::new();
            let mut selected = Vec::new();
            let mut matched = resolve_selector(selector)?;
            let merges_names = match label_set {
                KeptLabels::Only(labels) => !labels.contains(NAME_LABEL),
                KeptLabels::BuiltinAnd(labels) => lowering.is_summed && !labels.contains(NAME_LABEL),
                KeptLabels::BuiltinExcept(_) => lowering.is_summed,
            };
            if merges_names || window_function != SelectionWindowFunction::Instant {
                matched = without_synonyms(matched);
            }
            for (metric, matchers) in matched {
                let is_histogram = matches!(metric.value_kind, MetricValueKind::Buckets(_));
                if needs_histogram && !is_histogram {
                    return Err(PromApiError::bad_request(format!(
                        "{} is not the _bucket series of a histogram",
                        metric.name
                    )));
                }
                let selection = MetricSelection {
                    metric,
                    matchers,
                    // Every series has the value 1. Keep the built-in labels, or storage would merge several series
                    // into a single 1.
                    label_set: match metric.value_kind {
                        MetricValueKind::Info => label_set.with_builtin(),
                        _ => label_set.clone(),
                    },
                    windows: lowering.steps.windows(width, selector.offset.as_ref()),
                    window_function,
                    has_gaps: lowering.has_gaps,
                    quiet_series: lowering.role.quiet_series_lookback(lowering.steps.lookback),
                };
                lowering.names.record(&selection);
                if window_function == SelectionWindowFunction::Instant
                    && metric.is_counter()
                    && let Some(scope) = lowering.counters.record_read(&selection)
                {
                    counters.push(lowering.lower_counter(&selection, scope));
                } else {
                    selected.push(lowering.intern_selection(selection));
                }
            }
            if counters.is_empty() {
                return Ok(LoweredExpr::Selected(selected));
            }
            Ok(LoweredExpr::Counters(counters, selected))
        })?;
        if part_selector.is_some() && self.histogram_part != Some(HistogramPart::Buckets) {
            return Ok(lowered.without_labels(&[BUCKET_LABEL]));
        }
        Ok(lowered)
    }

    /// Registers a selection and returns its index. Identical selections are only queried once.
    pub(super) fn intern_selection(&mut self, selection: MetricSelection) -> usize {
        let existing = self.selections.iter().position(|existing| *existing == selection);
        existing.unwrap_or_else(|| {
            self.selections.push(selection);
            self.selections.len() - 1
        })
    }

    /// Lowers `lower_inner` at the time given by an `@` modifier or, without one, at every step.
    pub(super) fn with_at_modifier(
        &mut self,
        time: Option<&AtModifier>,
        lower_inner: impl FnOnce(&mut Self) -> Result<LoweredExpr, PromApiError>,
    ) -> Result<LoweredExpr, PromApiError> {
        let first = match time {
            None => return lower_inner(self),
            Some(AtModifier::Start) => self.query_start,
            Some(AtModifier::End) => self.query_end,
            Some(AtModifier::At(time)) => {
                // Times before 1970 are clamped to the Unix epoch.
                let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
                UnixNanos(0).saturating_add(since)
            }
        };
        let pinned_steps = EvalSteps {
            first,
            step: 1,
            count: 1,
            ..self.steps
        };
        let outer = mem::replace(&mut self.steps, pinned_steps);
        let lowered = lower_inner(self);
        self.steps = outer;
        Ok(LoweredExpr::Pinned(Box::new(lowered?), pinned_steps))
    }

    /// Lowers a function of a subquery or of a range selector.
    pub(super) fn lower_over_time(
        &mut self,
        function: OverTimeFunction,
        range: &Expr,
        label_set: &KeptLabels,
    ) -> Result<LoweredExpr, PromApiError> {
        match (strip_parens(range), function) {
            (Expr::Subquery(query), _) => self.lower_subquery(function, query, label_set),
            // Spans have no samples, so `irate` cannot use the last two and is the same as `rate`.
            (Expr::MatrixSelector(range), OverTimeFunction::Rate | OverTimeFunction::LastRate) => {
                self.lower_selector(&range.vs, range.range, SelectionWindowFunction::Rate, label_set)
            }
            (Expr::MatrixSelector(range), OverTimeFunction::Increase) => {
                self.lower_selector(&range.vs, range.range, SelectionWindowFunction::Increase, label_set)
            }
            (Expr::MatrixSelector(range), _) => self.lower_over_samples(function, range, &label_set.with_builtin()),
            (other, _) => Err(PromApiError::bad_request(format!(
                "expected a range vector, got {other}"
            ))),
        }
    }

    /// Lowers `lower_inner` so that windows without spans have no value. See [`MetricSelection::has_gaps`].
    pub(super) fn with_gaps(
        &mut self,
        lower_inner: impl FnOnce(&mut Self) -> Result<LoweredExpr, PromApiError>,
    ) -> Result<LoweredExpr, PromApiError> {
        let outer = mem::replace(&mut self.has_gaps, true);
        let lowered = lower_inner(self);
        self.has_gaps = outer;
        lowered
    }

    fn lower_subquery(
        &mut self,
        function: OverTimeFunction,
        query: &SubqueryExpr,
        label_set: &KeptLabels,
    ) -> Result<LoweredExpr, PromApiError> {
        self.with_at_modifier(query.at.as_ref(), |lowering| {
            let windows = lowering.steps.windows(query.range, query.offset.as_ref());
            let step = query.step.unwrap_or(DEFAULT_SUBQUERY_STEP);
            let step = u64::try_from(step.as_nanos()).unwrap_or(u64::MAX).max(1);
            // Align the steps to multiples of the step size, independent of the query time, so that a chart does not
            // change when it is reloaded.
            let first = (windows.first_end.0.saturating_sub(windows.width) / step).saturating_add(1);
            let steps = lowering.subquery_steps(first.saturating_mul(step), step, &windows)?;
            let outer = mem::replace(&mut lowering.steps, steps);
            let input = lowering.lower_expr(&query.expr, &label_set.with_builtin());
            lowering.steps = outer;
            let input = input?;
            if !matches!(
                function,
                OverTimeFunction::Last | OverTimeFunction::Present | OverTimeFunction::Count
            ) {
                lowering.counters.prefer();
            }
            Ok(LoweredExpr::OverTime(Box::new(OverTimeExpr {
                function,
                input,
                steps,
                windows,
            })))
        })
    }

    /// Registers a subquery, and returns its steps from `first` to the end of the last window.
    pub(super) fn subquery_steps(
        &mut self,
        first: u64,
        step: u64,
        windows: &SlidingWindows,
    ) -> Result<EvalSteps, PromApiError> {
        self.has_subqueries = true;
        let additional_steps = windows.last_end().0.saturating_sub(first) / step;
        if additional_steps >= MAX_SUBQUERY_STEPS {
            return Err(PromApiError::bad_request(format!(
                "a subquery has more than {MAX_SUBQUERY_STEPS} points: use a larger step, as in [1d:5m]"
            )));
        }
        Ok(EvalSteps {
            first: UnixNanos(first),
            step,
            count: additional_steps as usize + 1,
            ..self.steps
        })
    }
}
