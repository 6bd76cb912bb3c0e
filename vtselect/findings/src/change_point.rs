//! Change point detection: finds when a proportion rose, and tests whether the rise could be due to chance. This is
//! pure statistics. A series is a list of time steps, each with the total number of spans and the number of hits, such
//! as failed spans.
//!
//! *Evidence* is a log-likelihood ratio. Chance produces evidence of `e` less than once in `exp(e)` trials, so a caller
//! that tests `n` series must require `ln(n)` more.

use std::iter::Sum;
use std::ops::{Add, AddAssign, Range, Sub};

/// Minimum number of spans, and of non-empty steps, before a change. With less data there is no baseline.
pub(super) const MIN_BASELINE_SPANS: f64 = 20.0;
const MIN_BASELINE_STEPS: usize = 5;
/// Adjacent onsets are nearly the same test, so all onsets of a series count as this many independent tests.
const INDEPENDENT_ONSETS: f64 = 10.0;
/// Minimum evidence that a change has ended.
const MIN_END_EVIDENCE: f64 = 5.0;
/// A change has not ended while more than this fraction of the rise remains.
const MAX_RESIDUAL_FRACTION: f64 = 0.15;
/// An ended change with more evidence than this is excluded from the baseline of a later change.
const BASELINE_EXCLUSION_EVIDENCE: f64 = 10.0;
/// Of the steps in which a sustained change would be visible, this fraction must show it. Bursts with quiet periods
/// between them are not a change.
const MIN_SUSTAINED_FRACTION: f64 = 0.3;
/// Number of steps that a pause of a few seconds can touch. Such a burst is not a change, and says nothing about the
/// dispersion of the other steps.
const MAX_BURST_STEPS: usize = 2;
/// With fewer hits than this, an ongoing change only has to show in as many steps as a burst.
const RARE_CHANGE_HITS: f64 = 20.0;

/// A number of hits out of a total, such as failed spans out of all spans.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct Proportion {
    pub hits: f64,
    pub total: f64,
}

impl Proportion {
    /// Returns the proportion of one observation with this weight.
    pub(super) fn single(is_hit: bool, weight: f64) -> Self {
        let hits = if is_hit { weight } else { 0.0 };
        Self { hits, total: weight }
    }

    /// Returns `hits / total`, from 0 to 1, or 0 if the total is zero.
    pub fn fraction(self) -> f64 {
        if self.total > 0.0 { self.hits / self.total } else { 0.0 }
    }

    /// Returns the odds of a hit. Half a span is added to both sides, so that going from zero hits to one is not an
    /// infinite change.
    pub(super) fn odds(self) -> f64 {
        (self.hits + 0.5) / (self.total - self.hits + 0.5)
    }

    /// Scales both counts down to the number of stored spans, given that each stored span represents `weight` spans.
    pub(super) fn unweighted(self, weight: f64) -> Self {
        let hits = self.hits / weight;
        let total = self.total / weight;
        Self { hits, total }
    }

    fn log_likelihood(self) -> f64 {
        let term = |count: f64| {
            if count > 0.0 {
                count * (count / self.total).ln()
            } else {
                0.0
            }
        };
        term(self.hits) + term(self.total - self.hits)
    }

    /// Returns the evidence that this proportion is larger than `other`.
    pub(super) fn evidence_above(self, other: Self) -> f64 {
        if self.fraction() > other.fraction() {
            self.log_likelihood() + other.log_likelihood() - (self + other).log_likelihood()
        } else {
            0.0
        }
    }
}

impl Add for Proportion {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        let hits = self.hits + other.hits;
        let total = self.total + other.total;
        Self { hits, total }
    }
}

impl Sub for Proportion {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        let hits = self.hits - other.hits;
        let total = self.total - other.total;
        Self { hits, total }
    }
}

impl AddAssign for Proportion {
    fn add_assign(&mut self, other: Self) {
        *self = *self + other;
    }
}

impl Sum for Proportion {
    fn sum<I: Iterator<Item = Self>>(proportions: I) -> Self {
        proportions.fold(Self::default(), Add::add)
    }
}

/// A range of steps in which a proportion is higher than in the other steps.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct ProportionChange {
    pub(super) steps: Range<usize>,
    /// Steps of an earlier change, which are excluded from the baseline
    excluded: Range<usize>,
    pub(super) has_ended: bool,
    /// True if the change is more than one or a few bursts
    pub(super) is_sustained: bool,
    pub(super) during: Proportion,
    pub(super) baseline: Proportion,
    /// Overdispersion: the variance of the baseline steps relative to that of independent spans
    dispersion: f64,
    /// Number of step ranges that were tested to find this change
    test_count: f64,
}

impl ProportionChange {
    /// Returns the change in exactly these steps. `None` if there is no rise, or too little data precedes it.
    pub(super) fn in_steps(series: &[Proportion], steps: Range<usize>) -> Option<Self> {
        Self::new(series, steps, 0..0, 1.0)
    }

    fn new(series: &[Proportion], steps: Range<usize>, excluded: Range<usize>, test_count: f64) -> Option<Self> {
        let is_baseline = |(step, _): &(usize, &Proportion)| !steps.contains(step) && !excluded.contains(step);
        let baseline: Vec<Proportion> = series.iter().enumerate().filter(is_baseline).map(|(_, s)| *s).collect();
        let earlier = series.get(..steps.start)?;
        let during = series.get(steps.clone())?;
        let mut change = Self {
            has_ended: steps.end < series.len(),
            is_sustained: false,
            during: sum_steps(during),
            baseline: sum_steps(&baseline),
            dispersion: pearson_dispersion(baseline),
            steps,
            excluded,
            test_count,
        };
        change.is_sustained = change.is_sustained_in(during);
        (is_sufficient_baseline(earlier) && change.added_fraction() > 0.0).then_some(change)
    }

    /// Discounts the evidence of a change whose onset was not given in advance.
    pub(super) fn among_all_onsets(mut self) -> Self {
        self.test_count = INDEPENDENT_ONSETS;
        self
    }

    /// Ends an ongoing change if the proportion has returned to its baseline, or if the last `max_silence` steps have no
    /// hit. `None` if only a burst remains.
    pub(super) fn with_detected_end(self, series: &[Proportion], max_silence: usize) -> Option<Self> {
        if self.has_ended {
            return Some(self);
        }
        let start = self.steps.start;
        let silent_steps = series.iter().rev().take_while(|step| step.hits <= 0.0).count();
        let steps = if silent_steps >= max_silence {
            Some(start..series.len() - silent_steps)
        } else {
            let elevated = find_elevated_range(series).map(|elevated| start..elevated.end);
            elevated.filter(|steps| !steps.is_empty() && has_ended(series, steps))
        };
        match steps {
            Some(steps) => Self::new(series, steps, self.excluded, self.test_count).filter(|ended| ended.is_sustained),
            None => Some(self),
        }
    }

    /// Adjusts the dispersion for sampled data, given the mean weights of hits and of other spans. The baseline
    /// steps do not always reveal the extra variance, because their sample may contain no hit at all.
    pub(super) fn with_sample_weights(mut self, [hit_weight, other_weight]: [f64; 2]) -> Self {
        // The smaller of the two groups determines how certain the odds are.
        let fraction = self.during.fraction();
        self.dispersion = self.dispersion.max(hit_weight + (other_weight - hit_weight) * fraction);
        self
    }

    pub(super) fn is_baseline_step(&self, step: usize) -> bool {
        !self.steps.contains(&step) && !self.excluded.contains(&step)
    }

    pub(super) fn evidence(&self) -> f64 {
        self.evidence_for_events(self.during.hits)
    }

    /// Returns the evidence if the hits come from only this many independent events. One trace may contain many hits.
    pub(super) fn evidence_for_events(&self, events: f64) -> f64 {
        let hits_per_event = self.during.hits / events.max(1.0);
        self.during.evidence_above(self.baseline) / self.dispersion.max(hits_per_event) - self.test_count.ln()
    }

    /// Returns the increase of the hit fraction over the baseline.
    pub(super) fn added_fraction(&self) -> f64 {
        self.during.fraction() - self.baseline.fraction()
    }

    fn is_sustained_in(&self, during: &[Proportion]) -> bool {
        let raised_level = self.baseline.fraction() + self.added_fraction() / 4.0;
        let raised_steps = during.iter().filter(|step| step.fraction() > raised_level).count() as f64;
        let visibility = |step: &Proportion| 1.0 - (-step.total * self.added_fraction()).exp();
        let expected_steps: f64 = during.iter().map(visibility).sum();
        let is_recent_or_rare = !self.has_ended
            && (expected_steps.round() as usize <= MAX_BURST_STEPS || self.during.hits < RARE_CHANGE_HITS);
        let min_steps = if is_recent_or_rare {
            MAX_BURST_STEPS
        } else {
            MAX_BURST_STEPS + 1
        };
        raised_steps >= (MIN_SUSTAINED_FRACTION * expected_steps).max(min_steps as f64)
    }
}

/// True if these steps contain enough data to serve as a baseline.
pub(super) fn is_sufficient_baseline(steps: &[Proportion]) -> bool {
    sum_steps(steps).total >= MIN_BASELINE_SPANS
        && steps.iter().filter(|step| step.total > 0.0).count() >= MIN_BASELINE_STEPS
}

/// Returns the most likely ongoing change and the most likely ended change. Either may be due to chance: see
/// [`ProportionChange::evidence`].
pub(super) fn find_changes(series: &[Proportion]) -> impl Iterator<Item = ProportionChange> + use<> {
    let ended = find_elevated_range(series).filter(|steps| has_ended(series, steps));
    let test_count = INDEPENDENT_ONSETS * series.len() as f64;
    let ended_change = ended
        .clone()
        .and_then(|steps| ProportionChange::new(series, steps, 0..0, test_count));
    // An ended change must not be mistaken for the onset of an ongoing one.
    let after = ended.as_ref().map_or(0, |steps| steps.end);
    let is_significant = ended_change
        .as_ref()
        .is_some_and(|ended_change| ended_change.evidence() > BASELINE_EXCLUSION_EVIDENCE);
    let excluded = ended.filter(|_| is_significant).unwrap_or_default();
    let ongoing = find_onset(series, after, &excluded)
        .and_then(|start| ProportionChange::new(series, start..series.len(), excluded, INDEPENDENT_ONSETS));
    ongoing
        .into_iter()
        .chain(ended_change)
        .filter(|change| change.is_sustained)
}

fn sum_steps(steps: &[Proportion]) -> Proportion {
    steps.iter().copied().sum()
}

/// Returns Pearson's dispersion statistic, but at least 1.
pub(super) fn pearson_dispersion(mut steps: Vec<Proportion>) -> f64 {
    steps.retain(|step| step.total > 0.0);
    if steps.len() > 10 * MAX_BURST_STEPS {
        let kept = steps.len() - MAX_BURST_STEPS;
        let fraction = sum_steps(&steps).fraction();
        let residual = |step: &Proportion| (step.hits - step.total * fraction) / step.total.sqrt();
        steps.select_nth_unstable_by(kept, |a, b| residual(a).total_cmp(&residual(b)));
        steps.truncate(kept);
    }
    let fraction = sum_steps(&steps).fraction();
    if fraction <= 0.0 || fraction >= 1.0 {
        return 1.0;
    }
    let square =
        |step: &Proportion| (step.hits - step.total * fraction).powi(2) / (step.total * fraction * (1.0 - fraction));
    let degrees_of_freedom = steps.len().saturating_sub(1).max(1);
    (steps.iter().map(square).sum::<f64>() / degrees_of_freedom as f64).max(1.0)
}

/// Returns the step, not before `min_step`, with the strongest evidence that the proportion is higher from there on.
fn find_onset(series: &[Proportion], min_step: usize, excluded: &Range<usize>) -> Option<usize> {
    let total = sum_steps(series) - sum_steps(series.get(excluded.clone())?);
    let mut suffix = Proportion::default();
    let mut best = (0.0, None);
    for (start, step) in series.iter().enumerate().skip(min_step).rev() {
        suffix += *step;
        if step.hits > 0.0 {
            let evidence = suffix.evidence_above(total - suffix);
            if evidence > best.0 {
                best = (evidence, Some(start));
            }
        }
    }
    best.1
}

/// Returns the range of steps with the strongest evidence of a higher proportion than in the other steps. Testing every
/// range would be slow, so it iterates: find the range that most exceeds a level, then set the level between the
/// proportions inside and outside of that range.
fn find_elevated_range(series: &[Proportion]) -> Option<Range<usize>> {
    let total = sum_steps(series);
    let mut steps = max_excess_range(series, total.fraction())?;
    for _ in 0..3 {
        let during = sum_steps(series.get(steps.clone())?);
        let high = during.odds();
        let low = (total - during).odds();
        if high <= low {
            break;
        }
        // At this level, a step is equally likely under both proportions.
        let level = ((1.0 + high) / (1.0 + low)).ln() / (high / low).ln();
        let refined = max_excess_range(series, level)?;
        if refined == steps {
            break;
        }
        steps = refined;
    }
    Some(steps)
}

/// Returns the range of steps whose hits most exceed `level`, using Kadane's algorithm.
fn max_excess_range(series: &[Proportion], level: f64) -> Option<Range<usize>> {
    let mut start = 0;
    let mut sum = 0.0;
    let mut best = (0.0, None);
    // No range begins with a step that has no hits.
    for (index, step) in series.iter().enumerate().skip_while(|(_, step)| step.hits <= 0.0) {
        if sum <= 0.0 {
            (start, sum) = (index, 0.0);
        }
        sum += step.hits - level * step.total;
        if sum > best.0 {
            best = (sum, Some(start..index + 1));
        }
    }
    best.1
}

/// True if the proportion has returned to its earlier level. One step is not enough to show this, because the slow
/// spans of the last step have not arrived yet.
fn has_ended(series: &[Proportion], steps: &Range<usize>) -> bool {
    let sum_range = |steps: Range<usize>| sum_steps(series.get(steps).unwrap_or_default());
    let before = sum_range(0..steps.start);
    let during = sum_range(steps.clone());
    let after = sum_range(steps.end..series.len());
    steps.end + 2 < series.len()
        && during.evidence_above(after) >= MIN_END_EVIDENCE
        && after.fraction() <= before.fraction() + MAX_RESIDUAL_FRACTION * (during.fraction() - before.fraction())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds a series with 100 spans per step from `(number of steps, hits per step)` pairs.
    fn series(parts: &[(usize, u32)]) -> Vec<Proportion> {
        let proportion = |hits: u32| Proportion {
            hits: hits.into(),
            total: 100.0,
        };
        let steps = parts.iter().flat_map(|(steps, hits)| vec![proportion(*hits); *steps]);
        steps.collect()
    }

    fn significant_changes(parts: &[(usize, u32)]) -> Vec<(Range<usize>, bool)> {
        let significant = find_changes(&series(parts)).filter(|change| change.evidence() > 10.0);
        significant.map(|change| (change.steps, change.has_ended)).collect()
    }

    #[test]
    fn short_and_long_changes_are_detected() {
        assert_eq!(significant_changes(&[(177, 1), (3, 20)]), [(177..180, false)]);
        assert_eq!(significant_changes(&[(20, 1), (160, 20)]), [(20..180, false)]);
    }

    #[test]
    fn ended_change_has_an_end_and_does_not_mask_a_later_change() {
        assert_eq!(significant_changes(&[(100, 1), (20, 30), (60, 1)]), [(100..120, true)]);
        let both = significant_changes(&[(100, 1), (20, 90), (55, 1), (5, 15)]);
        assert_eq!(both, [(175..180, false), (100..120, true)]);
    }

    #[test]
    fn change_with_a_given_onset_ends_when_it_recovers_or_its_spans_stop() {
        let end_of = |series: &[Proportion]| {
            let change = ProportionChange::in_steps(series, 100..series.len()).unwrap();
            let change = change.with_detected_end(series, 15).unwrap();
            change.has_ended.then_some(change.steps.end)
        };
        assert_eq!(end_of(&series(&[(100, 1), (80, 30)])), None);
        assert_eq!(end_of(&series(&[(100, 1), (20, 30), (60, 1)])), Some(120));
        let mut stopped = series(&[(100, 1), (20, 30)]);
        stopped.resize(130, Proportion::default());
        assert_eq!(end_of(&stopped), None);
        stopped.resize(140, Proportion::default());
        assert_eq!(end_of(&stopped), Some(120));
    }

    #[test]
    fn earlier_burst_does_not_mask_a_change() {
        assert_eq!(
            significant_changes(&[(90, 0), (1, 95), (79, 0), (10, 15)]),
            [(170..180, false)]
        );
    }

    #[test]
    fn partly_recovered_change_is_still_ongoing() {
        assert_eq!(
            significant_changes(&[(100, 1), (20, 80), (60, 25)]),
            [(100..180, false)]
        );
    }

    #[test]
    fn bursts_and_improvements_are_not_changes() {
        assert_eq!(significant_changes(&[(179, 1), (1, 60)]), []);
        assert_eq!(significant_changes(&[(150, 1), (2, 60), (28, 1)]), []);
        assert_eq!(significant_changes(&[(177, 1), (2, 60), (1, 1)]), []);
        assert_eq!(
            significant_changes(&[(30, 0), (4, 50), (56, 0), (4, 50), (56, 0), (4, 50)]),
            []
        );
        assert_eq!(significant_changes(&[(60, 30), (120, 1)]), []);
    }
}
