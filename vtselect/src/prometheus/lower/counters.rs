//! Lowers plain selectors to counters where an expression compares them across time, as in `x - x offset 5m`.
//!
//! On its own, a plain selector counts a sliding window, and the difference between two such windows says nothing about
//! the spans in between. Lowering therefore records when each one is read. An expression that turns out to need counters
//! is lowered a second time, with all its plain selectors counting from one origin. That origin is not the first stored
//! span, because every evaluation of an alert would then read the whole retention period.
//!
//! Counters are used only if that origin cancels out. `x < 0.5 * x offset 1d` would never hold for a counter, so its
//! selectors remain sliding windows. Functions of a range of samples, such as `max_over_time(x[5m])`, have no such
//! alternative, and always read a counter.

use super::counter_origin::origin_cancels_out;
use super::histograms::HistogramPart;
use super::{PromqlLowering, strip_parens};
use crate::prometheus::error::PromApiError;
use crate::prometheus::metric::{MetricValueKind, SpanMetricDef};
use crate::prometheus::program::{CounterExpr, LoweredExpr, OperatorKind, PromqlCompareOp};
use crate::prometheus::quiet_series::{MINUTE_NANOS, OUTAGE_LOOKBACK, QuietSeriesLookback};
use crate::prometheus::selection::{KeptLabels, MetricSelection};
use common_model::time::UnixNanos;
use promql_parser::parser::Expr;
use std::mem;
use vtselect_runner::query::windows::SlidingWindows;

const WINDOW_WARNING: &str = "the result would depend on the absolute value of a counter, so each selector counts the \
    spans of the hour before it is read, or of lookback_delta: use increase() to choose the range";

/// Tracks how the expressions lowered so far use plain selectors.
#[derive(Default)]
pub(super) struct CounterUsage {
    reads: Vec<SelectorRead>,
    /// True if the current expression has turned out to need counters.
    is_needed: bool,
    /// Number of range functions so far that can only read a counter.
    sampled_ranges: usize,
    /// Set while an expression whose origin does not cancel out is lowered without counters.
    is_disabled: bool,
    /// Set while an expression is lowered the second time.
    scope: Option<CounterScope>,
    /// True if the result depends on how often a counter is sampled.
    pub(super) depends_on_interval: bool,
}

/// One occurrence of a plain selector.
struct SelectorRead {
    windows: SlidingWindows,
    is_covered_by_rollups: bool,
    /// True if a set operator tests whether its series exist.
    is_tested_for_presence: bool,
    /// True if it would be a counter if the origin canceled out, which it may still do in an enclosing expression.
    replaces_counter: bool,
}

/// The properties that all counters of an expression share.
#[derive(Clone, Copy)]
pub(super) struct CounterScope {
    origin: UnixNanos,
    first_read: UnixNanos,
    last_read: UnixNanos,
    starts_at_zero: bool,
}

impl SpanMetricDef {
    pub(in crate::prometheus) fn is_counter(&self) -> bool {
        self.value_kind != MetricValueKind::Info && !self.is_usage_gauge()
    }
}

impl CounterUsage {
    pub(super) fn read_count(&self) -> usize {
        self.reads.len()
    }

    /// Records a plain selector. Returns the scope if it must be a counter.
    pub(super) fn record_read(&mut self, selection: &MetricSelection) -> Option<CounterScope> {
        self.reads.push(SelectorRead {
            windows: selection.windows,
            is_covered_by_rollups: selection.is_covered_by_rollups(),
            is_tested_for_presence: false,
            replaces_counter: self.is_disabled,
        });
        self.scope
    }

    /// Makes counters of the plain selectors in the current expression, if their origin cancels out.
    pub(super) fn prefer(&mut self) {
        self.is_needed = self.scope.is_none() && !self.is_disabled;
    }

    /// Makes counters of the plain selectors in the current expression.
    pub(super) fn require(&mut self) {
        self.sampled_ranges += 1;
        self.prefer();
    }

    pub(super) fn warning(&self) -> Option<&'static str> {
        self.reads
            .iter()
            .any(|read| read.replaces_counter)
            .then_some(WINDOW_WARNING)
    }

    /// Records an operator. The reads of its operands start at the indexes `left` and `right`.
    pub(super) fn record_operator(&mut self, op: OperatorKind, left: usize, right: usize) {
        let reads = self.reads.get_mut(left..).unwrap_or_default();
        for read in reads.iter_mut() {
            read.is_tested_for_presence |= op.is_set_operator();
        }
        let Some((left, right)) = reads.split_at_checked(right - left) else {
            return;
        };
        let needs_counters = |left: &SelectorRead, right: &SelectorRead| match op {
            OperatorKind::And | OperatorKind::Or => false,
            // The opposite order looks for series that have ended, which a counter never does.
            OperatorKind::Unless => right.windows.first_end < left.windows.first_end,
            _ => left.windows != right.windows || left.replaces_counter || right.replaces_counter,
        };
        if left
            .iter()
            .any(|left| right.iter().any(|right| needs_counters(left, right)))
        {
            self.prefer();
        }
    }
}

/// True for `x < x offset 1d` and its opposite. A counter never decreases, so these would not depend on the spans.
fn tests_for_decrease(expr: &LoweredExpr, reads: &[SelectorRead]) -> bool {
    let (LoweredExpr::Binary(binary), [left, right]) = (expr, reads) else {
        return false;
    };
    let OperatorKind::Compare { op, .. } = binary.op else {
        return false;
    };
    // `x < x offset 5m + 10` asks for fewer than ten new spans.
    let has_addend = |operand: &LoweredExpr| matches!(operand, LoweredExpr::Binary(inner) if matches!(inner.op, OperatorKind::Add | OperatorKind::Subtract));
    if has_addend(&binary.left) || has_addend(&binary.right) || origin_cancels_out(&binary.left) {
        return false;
    }
    match op {
        PromqlCompareOp::Less | PromqlCompareOp::GreaterOrEqual => left.windows.first_end > right.windows.first_end,
        PromqlCompareOp::Greater | PromqlCompareOp::LessOrEqual => left.windows.first_end < right.windows.first_end,
        PromqlCompareOp::Equal | PromqlCompareOp::NotEqual => false,
    }
}

impl CounterScope {
    fn from_reads(reads: &[SelectorRead]) -> Option<Self> {
        let windows = reads.iter().map(|read| read.windows);
        let first_read = windows.clone().map(|windows| windows.first_end).min()?;
        let last_read = windows.clone().map(|windows| windows.last_end()).max()?;
        let mut origin = windows.map(|windows| windows.range().start).min()?;
        if reads.iter().all(|read| read.is_covered_by_rollups) {
            origin = origin.min(first_read.saturating_sub(OUTAGE_LOOKBACK));
        }
        Some(Self {
            origin: UnixNanos(origin.0 / MINUTE_NANOS * MINUTE_NANOS),
            first_read,
            last_read,
            starts_at_zero: !reads.iter().any(|read| read.is_tested_for_presence),
        })
    }
}

impl PromqlLowering {
    /// Lowers an expression, and lowers it again with counters if it needs them.
    pub(super) fn lower_with_counters(
        &mut self,
        query: &Expr,
        label_set: &KeptLabels,
    ) -> Result<LoweredExpr, PromApiError> {
        let selection_count = self.selections.len();
        let read_count = self.counters.read_count();
        let sampled_ranges = self.counters.sampled_ranges;
        let warnings = self.warnings.clone();
        let lowered = self.lower_node(query, label_set)?;
        if !mem::take(&mut self.counters.is_needed) {
            return Ok(lowered);
        }
        let Some(scope) = CounterScope::from_reads(&self.counters.reads.split_off(read_count)) else {
            return Ok(lowered);
        };
        self.selections.truncate(selection_count);
        self.counters.scope = Some(scope);
        let lowered = self.lower_node(query, label_set);
        self.counters.scope = None;
        let lowered = lowered?;
        let reads = self.counters.reads.get(read_count..).unwrap_or_default();
        if self.counters.sampled_ranges > sampled_ranges
            || (origin_cancels_out(&lowered) && !tests_for_decrease(&lowered, reads))
        {
            self.has_counters = true;
            return Ok(lowered);
        }
        self.selections.truncate(selection_count);
        self.counters.reads.truncate(read_count);
        self.warnings = warnings;
        self.counters.is_disabled = true;
        let lowered = self.lower_node(query, label_set);
        self.counters.is_disabled = false;
        lowered
    }

    /// Lowers the `input` of `count()`, `group()` or `absent()`. These only test which series exist, so the enclosing
    /// expression does not read a counter, and a native histogram is a valid input.
    pub(super) fn ignoring_values(
        &mut self,
        input: &Expr,
        lower_input: impl FnOnce(&mut Self) -> Result<LoweredExpr, PromApiError>,
    ) -> Result<LoweredExpr, PromApiError> {
        let outer = mem::take(&mut self.counters);
        let lowered = self.with_histogram_part(HistogramPart::Count, lower_input);
        let inner = mem::replace(&mut self.counters, outer);
        self.warnings.extend(inner.warning());
        // In other inputs, a comparison may select series by their values.
        let keeps_all_series = matches!(strip_parens(input), Expr::Call(call) if call.func.name == "count_over_time");
        self.counters.depends_on_interval |= inner.depends_on_interval && !keeps_all_series;
        lowered
    }

    /// Splits the counter of a plain selection into time ranges. Selectors that differ only in their time share the
    /// longest one, so it is read once and cancels out exactly.
    pub(super) fn lower_counter(&mut self, selection: &MetricSelection, scope: CounterScope) -> CounterExpr {
        let between =
            |start: UnixNanos, end: UnixNanos| (start < end).then(|| SlidingWindows::single(end, end.0 - start.0));
        let windows = selection.windows;
        let steps = (windows.count > 1).then(|| SlidingWindows {
            first_end: UnixNanos(windows.first_end.0.saturating_add(windows.step)),
            count: windows.count - 1,
            width: windows.step,
            ..windows
        });
        let mut select = |windows: Option<SlidingWindows>| {
            Some(self.intern_selection(MetricSelection {
                windows: windows?,
                has_gaps: false,
                quiet_series: QuietSeriesLookback::None,
                ..selection.clone()
            }))
        };
        CounterExpr {
            baseline: select(between(scope.origin, scope.first_read)),
            until_first_step: select(between(scope.first_read, windows.first_end)),
            increments: select(steps),
            zero_initialized: select(between(scope.first_read, scope.last_read).filter(|_| scope.starts_at_zero)),
            scale: match selection.metric.value_kind {
                MetricValueKind::Sum(histogram) => histogram.unit_nanos,
                MetricValueKind::Total { scale } => scale,
                _ => 1.0,
            },
        }
    }
}
