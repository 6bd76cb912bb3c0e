//! Tells harm from additional traffic. A scanner or a misbehaving client raises the share of rejected requests, but the
//! accepted ones continue. In an incident, rejected requests take their place.

use super::statistics::lower_median;
use crate::Proportion;
use std::ops::Range;

/// The usual rates are the medians of at most this many periods of this many steps, so that neither a flood nor a quiet
/// minute changes them.
const USUAL_PERIODS: usize = 12;
const STEPS_PER_PERIOD: usize = 5;
pub(super) const USUAL_STEPS: usize = USUAL_PERIODS * STEPS_PER_PERIOD;
/// The missing requests must exceed their random variation by this factor.
const MIN_STANDARD_DEVIATIONS: f64 = 3.0;
/// Refusals must displace requests within this many steps. Later, traffic may have fallen for other reasons.
const DISPLACEMENT_STEPS: usize = 10;
/// A loss of this share is most requests. Refusals are harm from here on.
pub(super) const MOST_REQUESTS: f64 = 0.5;

/// How the numbers of requests in some steps differ from the usual ones.
struct RequestBalance {
    /// The usual number of accepted requests
    expected: f64,
    /// The accepted requests that are missing
    lost: f64,
    /// The rejected requests beyond the usual ones
    added: f64,
}

impl RequestBalance {
    /// Hits are rejected requests. Returns `None` if there were no requests before.
    fn new(before: &[Proportion], during: &[Proportion]) -> Option<Self> {
        // Steps before the first request are no lack of traffic: the store may be that young.
        let first_active = before.iter().position(|step| step.total > 0.0)?;
        let before = before.get(first_active..)?;
        let steps = during.len() as f64;
        let usual = |count: fn(&Proportion) -> f64| {
            let periods = before.rchunks(STEPS_PER_PERIOD).take(USUAL_PERIODS);
            let rates = periods.map(|period| period.iter().map(count).sum::<f64>() / period.len() as f64);
            steps * lower_median(rates).unwrap_or_default()
        };
        let now: Proportion = during.iter().copied().sum();
        let expected = usual(|step| step.total - step.hits);
        Some(Self {
            expected,
            lost: expected - (now.total - now.hits),
            added: now.hits - usual(|step| step.hits),
        })
    }

    /// Returns the smallest loss that is not due to chance.
    fn min_significant_loss(&self) -> f64 {
        MIN_STANDARD_DEVIATIONS * self.expected.sqrt()
    }
}

/// Returns the steps before a change, and those in which its rejections can have displaced accepted requests.
pub(super) fn around_onset<'s>(series: &'s [Proportion], steps: &Range<usize>) -> [&'s [Proportion]; 2] {
    // The last step is incomplete.
    let end = (steps.end.min(steps.start + DISPLACEMENT_STEPS)).min(series.len().saturating_sub(1));
    [0..steps.start, steps.start..end].map(|steps| series.get(steps).unwrap_or_default())
}

/// True if at least `min_share` of the usually accepted requests are missing `during` some steps, and rejected ones have
/// replaced them. Hits are rejected requests.
pub(super) fn displaces_accepted(before: &[Proportion], during: &[Proportion], min_share: f64) -> bool {
    let Some(balance) = RequestBalance::new(before, during) else {
        return false;
    };
    let RequestBalance { expected, lost, added } = balance;
    // Rejected clients may retry many times. But a flood beside a smaller loss is a coincidence.
    let is_explained = added >= lost / 2.0 && (lost >= added / 2.0 || lost >= MOST_REQUESTS * expected);
    is_explained && lost > min_share * expected && lost >= balance.min_significant_loss()
}

/// True if so many requests were rejected `during` some steps that accepted ones would clearly be missing, but none are.
pub(super) fn is_additional_traffic(before: &[Proportion], during: &[Proportion]) -> bool {
    RequestBalance::new(before, during).is_some_and(|balance| {
        let min_loss = balance.min_significant_loss();
        balance.lost < min_loss && balance.added >= 2.0 * min_loss
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn steps(count: usize, accepted: f64, rejected: f64) -> Vec<Proportion> {
        let step = Proportion {
            hits: rejected,
            total: accepted + rejected,
        };
        vec![step; count]
    }

    #[test]
    fn rejections_are_harm_only_if_they_replace_accepted_requests() {
        let quiet = steps(60, 100.0, 0.0);
        let is_harm = |before: &[Proportion], accepted, rejected| {
            displaces_accepted(before, &steps(4, accepted, rejected), MOST_REQUESTS)
        };
        assert!(is_harm(&quiet, 0.0, 100.0));
        assert!(is_harm(&quiet, 20.0, 5_000.0), "retries");
        assert!(is_harm(&steps(60, 100.0, 900.0), 0.0, 1_000.0), "beside a scanner");
        assert!(!is_harm(&quiet, 95.0, 5_000.0), "a scanner");
        assert!(!is_harm(&quiet, 70.0, 30.0), "a minority");
        assert!(!is_harm(&steps(60, 100.0, 900.0), 10.0, 900.0), "users have left");
        assert!(!is_harm(&steps(60, 0.0, 0.0), 0.0, 100.0), "a new route");
        let flood = [steps(45, 100.0, 0.0), steps(15, 900.0, 0.0)].concat();
        assert!(!is_harm(&flood, 100.0, 800.0), "a flood is throttled");
    }

    #[test]
    fn rejections_are_additional_traffic_only_if_accepted_requests_clearly_continue() {
        let is_additional =
            |accepted, rejected| is_additional_traffic(&steps(60, 100.0, 0.0), &steps(4, accepted, rejected));
        assert!(is_additional(98.0, 500.0));
        assert!(!is_additional(70.0, 30.0), "a minority");
        assert!(!is_additional(70.0, 500.0), "retries");
        assert!(!is_additional(95.0, 5.0), "too few to tell");
    }
}
