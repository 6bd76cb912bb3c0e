//! Selectors and what looks back over time: rates, quantiles of durations, and functions of other queries.

use super::super::error::ApiError;
use super::super::metric::{BUCKET, Number};
use super::super::program::{Each, Over, OverTime, Term};
use super::super::selection::{Keep, Scale, Selection};
use super::super::selector::named;
use super::{Lowering, Steps, bare};
use common::time::UnixNanos;
use promql_parser::parser::token::T_SUM;
use promql_parser::parser::{AtModifier, Expr, LabelModifier, SubqueryExpr, VectorSelector};
use std::collections::BTreeSet;
use std::mem;
use std::time::{Duration, UNIX_EPOCH};

/// The step of a subquery that names none, as in Prometheus.
const SUBQUERY_STEP: Duration = Duration::from_secs(60);

/// Points in time that a subquery may be computed for.
const MOST_SUBQUERY_STEPS: u64 = 50_000;

impl Lowering {
    /// The series of all metrics that a selector names.
    pub(super) fn select(
        &mut self,
        selector: &VectorSelector,
        width: Duration,
        scale: Scale,
        keep: &Keep,
    ) -> Result<Term, ApiError> {
        self.at(selector.at.as_ref(), |lowering| {
            let mut selected = Vec::new();
            for (metric, matchers) in named(selector)? {
                let is_histogram = matches!(metric.number, Number::Buckets(_));
                if matches!(scale, Scale::Quantile(_)) && !is_histogram {
                    return Err(ApiError::bad_request(format!(
                        "{} is not the _bucket series of a histogram",
                        metric.name
                    )));
                }
                selected.push(lowering.number_of(Selection {
                    metric,
                    matchers,
                    // Each series has a 1 of its own: storage would make one of several.
                    keep: match metric.number {
                        Number::One => keep.with_own(),
                        _ => keep.clone(),
                    },
                    windows: lowering.steps.windows(width, selector.offset.as_ref()),
                    scale,
                    has_gaps: lowering.has_gaps,
                }));
            }
            Ok(Term::Selected(selected))
        })
    }

    /// The place of a selection among all: what a query asks twice is asked once.
    fn number_of(&mut self, selection: Selection) -> usize {
        let known = self.selections.iter().position(|known| *known == selection);
        known.unwrap_or_else(|| {
            self.selections.push(selection);
            self.selections.len() - 1
        })
    }

    /// What `part` is at the time that `@` names, or at each point in time where it names none.
    fn at(
        &mut self,
        time: Option<&AtModifier>,
        part: impl FnOnce(&mut Self) -> Result<Term, ApiError>,
    ) -> Result<Term, ApiError> {
        let first = match time {
            None => return part(self),
            Some(AtModifier::Start) => self.whole.first,
            Some(AtModifier::End) => self.whole.last(),
            Some(AtModifier::At(time)) => {
                // Nothing is older than 1970.
                let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
                UnixNanos(0).saturating_add(since)
            }
        };
        let only = Steps {
            first,
            step: 1,
            count: 1,
            ..self.steps
        };
        let outer = mem::replace(&mut self.steps, only);
        let term = part(self);
        self.steps = outer;
        Ok(Term::Fixed(Box::new(term?), only))
    }

    pub(super) fn over_range(&mut self, range: &Expr, scale: Scale, keep: &Keep) -> Result<Term, ApiError> {
        match bare(range) {
            Expr::MatrixSelector(range) => self.select(&range.vs, range.range, scale, keep),
            _ => Err(ApiError::bad_request(
                "rate() and increase() of a subquery are not supported, because span counts are not counters: use sum_over_time() to \
                 add them up",
            )),
        }
    }

    /// `…_over_time()` of a subquery, or of a metric where that says something of spans.
    pub(super) fn over_time(&mut self, how: Over, range: &Expr, keep: &Keep) -> Result<Term, ApiError> {
        match (bare(range), how) {
            (Expr::Subquery(query), _) => self.subquery(how, query, keep),
            (Expr::MatrixSelector(range), Over::Last) => {
                self.select(&range.vs, range.range, Scale::Latest, &keep.with_own())
            }
            (Expr::MatrixSelector(range), Over::Present) => {
                let of =
                    self.gapped(|lowering| lowering.select(&range.vs, range.range, Scale::Whole, &keep.with_own()))?;
                // Where there is a number, it is above 0.
                Ok(Term::Each(Each::Sign, Box::new(of), Vec::new()))
            }
            (metric, _) => Err(ApiError::bad_request(format!(
                "functions over the raw samples of {metric} are not supported, because span metrics have no stored samples. Use a \
                 subquery of rates, as in max_over_time(rate(…[5m])[1h:1m])"
            ))),
        }
    }

    /// What `part` is where windows without spans have no value: see [`Selection::has_gaps`].
    pub(super) fn gapped(&mut self, part: impl FnOnce(&mut Self) -> Result<Term, ApiError>) -> Result<Term, ApiError> {
        let outer = mem::replace(&mut self.has_gaps, true);
        let term = part(self);
        self.has_gaps = outer;
        term
    }

    fn subquery(&mut self, how: Over, query: &SubqueryExpr, keep: &Keep) -> Result<Term, ApiError> {
        self.at(query.at.as_ref(), |lowering| {
            let windows = lowering.steps.windows(query.range, query.offset.as_ref());
            let step = query.step.unwrap_or(SUBQUERY_STEP);
            let step = u64::try_from(step.as_nanos()).unwrap_or(u64::MAX).max(1);
            // They are multiples of the step, whatever time is asked for: so a chart shows the same when it is loaded again.
            let first = (windows.first_end.0.saturating_sub(windows.width) / step).saturating_add(1);
            let first = first.saturating_mul(step);
            let last = windows.step.saturating_mul(windows.count.saturating_sub(1) as u64);
            let last = windows.first_end.0.saturating_add(last);
            let more = last.saturating_sub(first) / step;
            if more >= MOST_SUBQUERY_STEPS {
                return Err(ApiError::bad_request(format!(
                    "a subquery has more than {MOST_SUBQUERY_STEPS} points: use a larger step, as in [1d:5m]"
                )));
            }
            let steps = Steps {
                first: UnixNanos(first),
                step,
                count: more as usize + 1,
                ..lowering.steps
            };
            let outer = mem::replace(&mut lowering.steps, steps);
            let of = lowering.term(&query.expr, &keep.with_own());
            lowering.steps = outer;
            let of = of?;
            Ok(Term::OverTime(Box::new(OverTime {
                how,
                of,
                steps,
                windows,
            })))
        })
    }

    /// A quantile of the values themselves, not of what buckets leave of them.
    pub(super) fn quantile(&mut self, share: f64, of: &Expr, keep: &Keep) -> Result<Term, ApiError> {
        let without_buckets = |labels: &Vec<String>| {
            let labels = labels.iter().filter(|label| *label != BUCKET);
            Keep::These(labels.cloned().collect())
        };
        let (of, keep) = match bare(of) {
            Expr::Aggregate(sum) if sum.op.id() == T_SUM => {
                let keep = match &sum.modifier {
                    Some(LabelModifier::Include(labels)) => without_buckets(&labels.labels),
                    Some(LabelModifier::Exclude(labels)) => Keep::AllBut(labels.labels.iter().cloned().collect()),
                    None => Keep::These(BTreeSet::new()),
                };
                (bare(&sum.expr), keep)
            }
            other => (other, keep.with_own()),
        };
        let scale = Scale::Quantile(share);
        match of {
            Expr::VectorSelector(selector) => self.select(selector, self.steps.lookback, scale, &keep),
            Expr::Call(call) if ["rate", "irate", "increase"].contains(&call.func.name) => {
                match call.args.args.first() {
                    Some(range) => self.over_range(range, scale, &keep),
                    None => Err(ApiError::bad_request("a function without its argument")),
                }
            }
            _ => Err(ApiError::not_served(
                "histogram_quantile() over anything but rate(), increase() or a sum of one of them",
            )),
        }
    }
}
