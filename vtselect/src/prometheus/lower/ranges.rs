//! Lowers selectors and the expressions that look back in time: rates, duration quantiles and subqueries.

use super::{EvalSteps, PromqlLowering, strip_parens};
use crate::prometheus::error::PromApiError;
use crate::prometheus::metric::{BUCKET_LABEL, MetricValueKind};
use crate::prometheus::program::{ElementwiseFunction, LoweredExpr, OverTimeExpr, OverTimeFunction};
use crate::prometheus::selection::{KeptLabels, MetricSelection, SelectionWindowFunction};
use crate::prometheus::selector::resolve_selector;
use common_model::time::UnixNanos;
use promql_parser::parser::token::T_SUM;
use promql_parser::parser::{AtModifier, Expr, LabelModifier, SubqueryExpr, VectorSelector};
use std::collections::BTreeSet;
use std::mem;
use std::time::{Duration, UNIX_EPOCH};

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
        self.with_at_modifier(selector.at.as_ref(), |lowering| {
            let mut selected = Vec::new();
            for (metric, matchers) in resolve_selector(selector)? {
                let is_histogram = matches!(metric.value_kind, MetricValueKind::Buckets(_));
                if matches!(window_function, SelectionWindowFunction::Quantile(_)) && !is_histogram {
                    return Err(PromApiError::bad_request(format!(
                        "{} is not the _bucket series of a histogram",
                        metric.name
                    )));
                }
                selected.push(lowering.intern_selection(MetricSelection {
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
                }));
            }
            Ok(LoweredExpr::Selected(selected))
        })
    }

    /// Registers a selection and returns its index. Identical selections are only queried once.
    fn intern_selection(&mut self, selection: MetricSelection) -> usize {
        let existing = self.selections.iter().position(|existing| *existing == selection);
        existing.unwrap_or_else(|| {
            self.selections.push(selection);
            self.selections.len() - 1
        })
    }

    /// Lowers `lower_inner` at the time given by an `@` modifier or, without one, at every step.
    fn with_at_modifier(
        &mut self,
        time: Option<&AtModifier>,
        lower_inner: impl FnOnce(&mut Self) -> Result<LoweredExpr, PromApiError>,
    ) -> Result<LoweredExpr, PromApiError> {
        let first = match time {
            None => return lower_inner(self),
            Some(AtModifier::Start) => self.query_steps.first,
            Some(AtModifier::End) => self.query_steps.last(),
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

    pub(super) fn lower_range_function(
        &mut self,
        range: &Expr,
        window_function: SelectionWindowFunction,
        label_set: &KeptLabels,
    ) -> Result<LoweredExpr, PromApiError> {
        match strip_parens(range) {
            Expr::MatrixSelector(range) => self.lower_selector(&range.vs, range.range, window_function, label_set),
            _ => Err(PromApiError::bad_request(
                "rate() and increase() of a subquery are not supported, because span counts are not counters: use sum_over_time() to \
                 add them up",
            )),
        }
    }

    /// Lowers `*_over_time()` of a subquery, or of a range selector for the functions that are meaningful for spans.
    pub(super) fn lower_over_time(
        &mut self,
        function: OverTimeFunction,
        range: &Expr,
        label_set: &KeptLabels,
    ) -> Result<LoweredExpr, PromApiError> {
        match (strip_parens(range), function) {
            (Expr::Subquery(query), _) => self.lower_subquery(function, query, label_set),
            (Expr::MatrixSelector(range), OverTimeFunction::Last) => self.lower_selector(
                &range.vs,
                range.range,
                SelectionWindowFunction::Instant,
                &label_set.with_builtin(),
            ),
            (Expr::MatrixSelector(range), OverTimeFunction::Present) => {
                let input = self.with_gaps(|lowering| {
                    lowering.lower_selector(
                        &range.vs,
                        range.range,
                        SelectionWindowFunction::Increase,
                        &label_set.with_builtin(),
                    )
                })?;
                // Every value that exists is positive, so its sign is 1.
                Ok(LoweredExpr::Elementwise(
                    ElementwiseFunction::Sign,
                    Box::new(input),
                    Vec::new(),
                ))
            }
            (metric, _) => Err(PromApiError::bad_request(format!(
                "functions over the raw samples of {metric} are not supported, because span metrics have no stored samples. Use a \
                 subquery of rates, as in max_over_time(rate(…[5m])[1h:1m])"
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
            let first = first.saturating_mul(step);
            let last = windows.step.saturating_mul(windows.count.saturating_sub(1) as u64);
            let last = windows.first_end.0.saturating_add(last);
            let additional_steps = last.saturating_sub(first) / step;
            if additional_steps >= MAX_SUBQUERY_STEPS {
                return Err(PromApiError::bad_request(format!(
                    "a subquery has more than {MAX_SUBQUERY_STEPS} points: use a larger step, as in [1d:5m]"
                )));
            }
            let steps = EvalSteps {
                first: UnixNanos(first),
                step,
                count: additional_steps as usize + 1,
                ..lowering.steps
            };
            let outer = mem::replace(&mut lowering.steps, steps);
            let input = lowering.lower_expr(&query.expr, &label_set.with_builtin());
            lowering.steps = outer;
            let input = input?;
            Ok(LoweredExpr::OverTime(Box::new(OverTimeExpr {
                function,
                input,
                steps,
                windows,
            })))
        })
    }

    /// Lowers `histogram_quantile` to a quantile of the actual values, instead of an interpolation between buckets.
    pub(super) fn lower_histogram_quantile(
        &mut self,
        phi: f64,
        input: &Expr,
        label_set: &KeptLabels,
    ) -> Result<LoweredExpr, PromApiError> {
        let without_buckets = |labels: &Vec<String>| {
            let labels = labels.iter().filter(|label| *label != BUCKET_LABEL);
            KeptLabels::Only(labels.cloned().collect())
        };
        let (input, label_set) = match strip_parens(input) {
            Expr::Aggregate(sum) if sum.op.id() == T_SUM => {
                let label_set = match &sum.modifier {
                    Some(LabelModifier::Include(labels)) => without_buckets(&labels.labels),
                    Some(LabelModifier::Exclude(labels)) => {
                        KeptLabels::BuiltinExcept(labels.labels.iter().cloned().collect())
                    }
                    None => KeptLabels::Only(BTreeSet::new()),
                };
                (strip_parens(&sum.expr), label_set)
            }
            other => (other, label_set.with_builtin()),
        };
        let window_function = SelectionWindowFunction::Quantile(phi);
        match input {
            Expr::VectorSelector(selector) => {
                self.lower_selector(selector, self.steps.lookback, window_function, &label_set)
            }
            Expr::Call(call) if ["rate", "irate", "increase"].contains(&call.func.name) => {
                match call.args.args.first() {
                    Some(range) => self.lower_range_function(range, window_function, &label_set),
                    None => Err(PromApiError::bad_request("a function without its argument")),
                }
            }
            _ => Err(PromApiError::unsupported(
                "histogram_quantile() over anything but rate(), increase() or a sum of one of them",
            )),
        }
    }
}
