//! Decides whether one sample of requests is worse than another. Does no I/O.
//!
//! Each measure becomes a comparison of two shares. For a percentile, these are the share of baseline requests above the
//! baseline's percentile, and the share of new requests that are *clearly* above it. A small slowdown therefore never
//! becomes significant, however many requests there are, and outliers count no more than other slow requests.

use super::share::{ShareCounts, ShareEstimate};
use crate::displacement::MOST_REQUESTS;
use crate::statistics::weighted_quantile;
use std::collections::{BTreeMap, BTreeSet};

/// An operation is compared if the baseline has this many stored requests of it.
pub(super) const MIN_BASELINE_REQUESTS: f64 = 20.0;
/// "Not worse" needs this share of the new version's requests to be in compared operations, and this share of the
/// baseline's requests in operations that are seen working.
pub(super) const MIN_COMPARED_SHARE: f64 = 0.8;
/// A percentile, or the odds of a failure, must grow by this factor to matter.
const MIN_FACTOR: f64 = 1.5;
const MIN_SLOWDOWN_NANOS: f64 = 5e6;
/// A regression must affect this share of the requests to matter.
const MIN_EXCESS: f64 = 0.005;
/// Scanners and single clients cause refusals too. So these matter only if they are this share of the requests, and
/// their share grew by this much.
const MIN_REFUSED_SHARE: f64 = 0.5;
const MIN_REFUSED_EXCESS: f64 = 0.25;
/// Nominal probability that any of the tests reports a regression by chance.
const FALSE_ALARM_RATE: f64 = 0.01;
/// Percentiles need this many more standard errors. The load of a host changes latency for minutes, which the variance
/// between time steps underestimates.
const DRIFT_STANDARD_ERRORS: f64 = 1.0;
/// A regression of this many standard errors is not proven, but prevents "not worse".
const DOUBT_STANDARD_ERRORS: f64 = 2.0;
/// "Not worse" rules out a regression of this share of all requests, if the baseline has no bad requests.
const RULED_OUT_EXCESS: f64 = 0.02;

/// The result of a comparison.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    Worse,
    NotWorse,
    TooLittleData,
}

impl Verdict {
    pub fn name(self) -> &'static str {
        match self {
            Self::Worse => "worse",
            Self::NotWorse => "not_worse",
            Self::TooLittleData => "too_little_data",
        }
    }
}

/// A property of requests in which versions are compared.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RequestMeasure {
    ErrorRate,
    /// The share of requests with a client error, such as HTTP 401
    RefusalRate,
    P50,
    P95,
}

impl RequestMeasure {
    pub fn name(self) -> &'static str {
        match self {
            Self::ErrorRate => "error_rate",
            Self::RefusalRate => "refusal_rate",
            Self::P50 => "p50",
            Self::P95 => "p95",
        }
    }

    pub(super) fn quantile(self) -> Option<f64> {
        match self {
            Self::ErrorRate | Self::RefusalRate => None,
            Self::P50 => Some(0.5),
            Self::P95 => Some(0.95),
        }
    }
}

/// One measure in both versions.
#[derive(Clone, PartialEq, Debug)]
pub struct MeasureComparison {
    /// `None` for all compared operations, in the new version's mix
    pub operation: Option<String>,
    pub measure: RequestMeasure,
    /// A fraction for rates, and nanoseconds for percentiles
    pub value: f64,
    pub baseline: f64,
    /// True if the value is worse beyond chance
    pub is_regression: bool,
}

/// The requests of one operation that have the same time step and weight. Counts are weighted.
pub(super) struct RequestCell {
    pub(super) step: usize,
    pub(super) step_seconds: f64,
    pub(super) weight: f64,
    pub(super) requests: f64,
    pub(super) failed: f64,
    pub(super) refused: f64,
    /// Durations in nanoseconds, each with its number of requests
    pub(super) durations: Vec<(f64, f64)>,
}

/// The requests of one version by operation. No cell is empty.
pub(super) type RequestSample = BTreeMap<String, Vec<RequestCell>>;

pub(super) struct Decision {
    pub(super) verdict: Verdict,
    /// Proven and suspected regressions, most significant first
    pub(super) comparisons: Vec<MeasureComparison>,
    /// Number of the new version's requests in operations that the baseline has too few requests of
    pub(super) uncompared_requests: f64,
}

/// The shares of bad requests in both versions.
struct ShareTest {
    measure: RequestMeasure,
    new: ShareEstimate,
    baseline: ShareEstimate,
}

impl ShareTest {
    fn new(measure: RequestMeasure, [new, baseline]: &[ShareCounts; 2]) -> Self {
        Self {
            measure,
            new: new.estimate(),
            baseline: baseline.estimate(),
        }
    }

    /// Returns the size of the regression in standard errors, or 0 if it is too small to matter.
    fn score(&self) -> f64 {
        let (new, baseline) = (self.new.observed, self.baseline.observed);
        let matters = match self.measure {
            RequestMeasure::ErrorRate => new * (1.0 - baseline) >= MIN_FACTOR * baseline * (1.0 - new),
            RequestMeasure::RefusalRate => new >= MIN_REFUSED_SHARE && new - baseline >= MIN_REFUSED_EXCESS,
            // The shares of a percentile already include the factor.
            RequestMeasure::P50 | RequestMeasure::P95 => true,
        };
        if !matters || new - baseline < MIN_EXCESS {
            return 0.0;
        }
        let (excess, standard_error) = self.new.excess_over(self.baseline.with_typical_variance());
        excess / standard_error
    }

    fn rules_out_regression(&self) -> bool {
        let (excess, standard_error) = self.new.excess_over(self.baseline);
        let baseline = self.baseline.observed;
        let tolerance = RULED_OUT_EXCESS + (MIN_FACTOR - 1.0) * baseline * (1.0 - baseline);
        self.score() < DOUBT_STANDARD_ERRORS && excess + DOUBT_STANDARD_ERRORS * standard_error <= tolerance
    }
}

pub(super) fn decide(new: &RequestSample, baseline: &RequestSample) -> Decision {
    let mut compared: Vec<(&String, &[RequestCell], &[RequestCell])> = Vec::new();
    let mut uncompared_requests = 0.0;
    for (operation, cells) in new {
        match baseline.get(operation) {
            Some(old) if stored_requests(old) >= MIN_BASELINE_REQUESTS => {
                compared.push((operation, cells.as_slice(), old.as_slice()));
            }
            _ => uncompared_requests += cells.iter().map(|cell| cell.requests).sum::<f64>(),
        }
    }
    if compared.is_empty() {
        return Decision {
            verdict: Verdict::TooLittleData,
            comparisons: Vec::new(),
            uncompared_requests,
        };
    }

    let mut is_conclusive = uncompared_requests <= (1.0 - MIN_COMPARED_SHARE) * request_count(new);
    // The score, operation, measure and values of each test.
    let mut scores: Vec<(f64, Option<&String>, RequestMeasure, [f64; 2])> = Vec::new();
    for measure in [
        RequestMeasure::ErrorRate,
        RequestMeasure::RefusalRate,
        RequestMeasure::P50,
        RequestMeasure::P95,
    ] {
        let mut overall = [ShareCounts::default(), ShareCounts::default()];
        let can_regress = |cells: &[RequestCell], old: &[RequestCell]| {
            measure != RequestMeasure::RefusalRate || has_lost_accepted_requests(cells, old)
        };
        for &(operation, cells, old) in &compared {
            let (counts, values) = measure_operation(measure, cells, old);
            if can_regress(cells, old) {
                let score = ShareTest::new(measure, &counts).score();
                scores.push((score, Some(operation), measure, values));
            }
            // The baseline is scaled to the new version's mix of operations.
            overall[0].add_scaled(&counts[0], 1.0);
            overall[1].add_scaled(&counts[1], counts[0].total() / counts[1].total());
        }
        let test = ShareTest::new(measure, &overall);
        // A small increase in refusals is no regression, so it need not be ruled out.
        is_conclusive &= measure == RequestMeasure::RefusalRate || test.rules_out_regression();
        // Errors that are spread over many operations may be too few in each.
        let can_any_regress = compared.iter().any(|(_, cells, old)| can_regress(cells, old));
        if measure.quantile().is_none() && compared.len() > 1 && can_any_regress {
            scores.push((test.score(), None, measure, [test.new.observed, test.baseline.observed]));
        }
    }

    // Chance hardly ever refuses half of the requests, so these tests do not make the others stricter.
    scores.retain(|(score, _, measure, _)| *measure != RequestMeasure::RefusalRate || *score > 0.0);
    // Bonferroni's correction. Above z = 2.4, the tail of the normal distribution is less than exp(-z²/2) / 6.
    let min_score = (2.0 * (scores.len() as f64 / (6.0 * FALSE_ALARM_RATE)).ln()).sqrt();
    scores.retain(|(score, ..)| *score >= DOUBT_STANDARD_ERRORS);
    scores.sort_by(|a, b| b.0.total_cmp(&a.0));
    let comparisons: Vec<MeasureComparison> = scores
        .into_iter()
        .map(|(score, operation, measure, [value, baseline])| MeasureComparison {
            operation: operation.cloned(),
            measure,
            value,
            baseline,
            is_regression: match measure {
                RequestMeasure::ErrorRate | RequestMeasure::RefusalRate => score >= min_score,
                RequestMeasure::P50 | RequestMeasure::P95 => score >= min_score + DRIFT_STANDARD_ERRORS,
            },
        })
        .collect();
    let verdict = if comparisons.iter().any(|comparison| comparison.is_regression) {
        Verdict::Worse
    } else if comparisons.is_empty() && is_conclusive {
        Verdict::NotWorse
    } else {
        Verdict::TooLittleData
    };
    Decision {
        verdict,
        comparisons,
        uncompared_requests,
    }
}

/// False if refusals come on top of the accepted requests, as those of a scanner do. A canary always accepts fewer, but
/// its baseline gets the scanner's requests too.
fn has_lost_accepted_requests(new: &[RequestCell], baseline: &[RequestCell]) -> bool {
    let per_second = |cells: &[RequestCell]| {
        let active_steps = BTreeSet::from_iter(cells.iter().map(|cell| cell.step));
        let rates = cells
            .iter()
            .map(|cell| (cell.requests - cell.refused) / cell.step_seconds);
        rates.sum::<f64>() / active_steps.len() as f64
    };
    per_second(new) <= (1.0 - MOST_REQUESTS) * per_second(baseline)
}

pub(super) fn request_count(sample: &RequestSample) -> f64 {
    sample.values().flatten().fold(0.0, |sum, cell| sum + cell.requests)
}

fn stored_requests(cells: &[RequestCell]) -> f64 {
    cells.iter().map(|cell| cell.requests / cell.weight).sum()
}

/// Returns the counts of bad requests and the values of the measure, each for the new version and the baseline.
fn measure_operation(
    measure: RequestMeasure,
    new: &[RequestCell],
    baseline: &[RequestCell],
) -> ([ShareCounts; 2], [f64; 2]) {
    let Some(fraction) = measure.quantile() else {
        let bad = |cell: &RequestCell| match measure {
            RequestMeasure::RefusalRate => cell.refused,
            _ => cell.failed,
        };
        let counts = [new, baseline].map(|cells| count_bad(cells, bad));
        let rates = counts.each_ref().map(|counts| counts.estimate().observed);
        return (counts, rates);
    };
    let values = [new, baseline].map(|cells| quantile(cells, fraction));
    let usual = values[1];
    let clearly_slower = (usual * MIN_FACTOR).max(usual + MIN_SLOWDOWN_NANOS);
    let counts = [
        count_bad(new, |cell| count_longer(cell, clearly_slower)),
        count_bad(baseline, |cell| count_longer(cell, usual)),
    ];
    (counts, values)
}

fn count_bad(cells: &[RequestCell], bad: impl Fn(&RequestCell) -> f64) -> ShareCounts {
    let mut counts = ShareCounts::default();
    for cell in cells {
        counts.add(cell.step, bad(cell).min(cell.requests), cell.requests, cell.weight);
    }
    counts
}

fn count_longer(cell: &RequestCell, limit: f64) -> f64 {
    let longer = cell.durations.iter().filter(|(nanos, _)| *nanos > limit);
    longer.map(|(_, requests)| requests).sum()
}

pub(super) fn quantile(cells: &[RequestCell], fraction: f64) -> f64 {
    weighted_quantile(cells.iter().flat_map(|cell| &cell.durations).copied(), fraction)
}
