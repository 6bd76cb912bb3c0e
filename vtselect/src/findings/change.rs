//! When a share rose, and whether that can be chance. Pure statistics: a series is a list of steps, each with the number of all
//! spans and of those that count, such as the failed ones.
//!
//! *Evidence* is the logarithm of a likelihood ratio. Chance gives evidence of `e` less often than once in `exp(e)` tries: so who
//! looks at `n` series asks for `ln(n)` more.

use std::iter::Sum;
use std::ops::{Add, AddAssign, Range, Sub};

/// So many spans in so many steps have to come before a change: else nobody knows what is usual.
const USUAL_SPANS: f64 = 20.0;
const USUAL_STEPS: usize = 5;
/// Beginnings next to each other are nearly the same test. Those of a series count as so many different ones.
const BEGINNINGS: f64 = 10.0;
/// Evidence that a change has ended.
const ENDED: f64 = 5.0;
/// It has not ended while more than this part of the rise is left.
const LEFT_OVER: f64 = 0.15;
/// A change that has ended with so much evidence is no part of what is usual for a later one.
const UNUSUAL: f64 = 10.0;
/// Of the steps in which a lasting change would show, this part has to show it. Bursts with calm between them are no change.
const LASTING: f64 = 0.3;
/// A pause of some seconds may lie in so many steps. It is no change, and says nothing of how much the other steps scatter.
const BURST: usize = 2;
/// With fewer hits than this, a change may show in no more steps than a burst.
const FEW: f64 = 20.0;

/// Some of all.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct Share {
    pub hits: f64,
    pub all: f64,
}

impl Share {
    /// From 0 to 1.
    pub fn part(self) -> f64 {
        if self.all > 0.0 { self.hits / self.all } else { 0.0 }
    }

    /// With half a span more on both sides: from none to one is no infinite change.
    pub(super) fn odds(self) -> f64 {
        (self.hits + 0.5) / (self.all - self.hits + 0.5)
    }

    /// As many spans as there are behind it, where each stands for so many.
    pub(super) fn kept(self, weight: f64) -> Self {
        let (hits, all) = (self.hits / weight, self.all / weight);
        Self { hits, all }
    }

    fn likelihood(self) -> f64 {
        let of = |some: f64| if some > 0.0 { some * (some / self.all).ln() } else { 0.0 };
        of(self.hits) + of(self.all - self.hits)
    }

    /// The evidence that it is larger than `other`.
    pub(super) fn above(self, other: Self) -> f64 {
        match self.part() > other.part() {
            true => self.likelihood() + other.likelihood() - (self + other).likelihood(),
            false => 0.0,
        }
    }
}

impl Add for Share {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        let (hits, all) = (self.hits + other.hits, self.all + other.all);
        Self { hits, all }
    }
}

impl Sub for Share {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        let (hits, all) = (self.hits - other.hits, self.all - other.all);
        Self { hits, all }
    }
}

impl AddAssign for Share {
    fn add_assign(&mut self, other: Self) {
        *self = *self + other;
    }
}

impl Sum for Share {
    fn sum<I: Iterator<Item = Self>>(shares: I) -> Self {
        shares.fold(Self::default(), Add::add)
    }
}

/// Steps in which a share is higher than in the others.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Change {
    pub(super) steps: Range<usize>,
    /// Those of an earlier change
    left_out: Range<usize>,
    pub(super) is_over: bool,
    /// It is more than a burst, or some bursts
    pub(super) is_lasting: bool,
    pub(super) during: Share,
    pub(super) usual: Share,
    /// How many times more the usual steps scatter than spans would that have nothing to do with each other
    scatter: f64,
    /// How many ranges of steps were tried to find it
    tries: f64,
}

impl Change {
    /// The change in these very steps; `None` where there is none, or too little comes before it.
    pub(super) fn at(series: &[Share], steps: Range<usize>) -> Option<Self> {
        Self::new(series, steps, 0..0, 1.0)
    }

    fn new(series: &[Share], steps: Range<usize>, left_out: Range<usize>, tries: f64) -> Option<Self> {
        let is_usual = |(step, _): &(usize, &Share)| !steps.contains(step) && !left_out.contains(step);
        let usual: Vec<Share> = series.iter().enumerate().filter(is_usual).map(|(_, s)| *s).collect();
        let (earlier, during) = (series.get(..steps.start)?, series.get(steps.clone())?);
        let mut change = Self {
            is_over: steps.end < series.len(),
            is_lasting: false,
            during: total(during),
            usual: total(&usual),
            scatter: scatter(usual),
            steps,
            left_out,
            tries,
        };
        change.is_lasting = change.lasts(during);
        (tells_usual(earlier) && change.added() > 0.0).then_some(change)
    }

    /// The same where hits stand for so many spans each, and the others for so many. The usual steps do not always show how much that
    /// makes them scatter: a sample of them may have no hit at all.
    pub(super) fn of_sample(mut self, [hits, others]: [f64; 2]) -> Self {
        // The fewer of both decide how sure their odds are.
        let part = self.during.part();
        self.scatter = self.scatter.max(hits + (others - hits) * part);
        self
    }

    pub(super) fn is_usual(&self, step: usize) -> bool {
        !self.steps.contains(&step) && !self.left_out.contains(&step)
    }

    pub(super) fn evidence(&self) -> f64 {
        self.evidence_of(self.during.hits)
    }

    /// The evidence if its hits go back to only so many events: a trace may have many.
    pub(super) fn evidence_of(&self, events: f64) -> f64 {
        let together = self.during.hits / events.max(1.0);
        self.during.above(self.usual) / self.scatter.max(together) - self.tries.ln()
    }

    /// The part of all spans that it has added to the hits.
    pub(super) fn added(&self) -> f64 {
        self.during.part() - self.usual.part()
    }

    fn lasts(&self, during: &[Share]) -> bool {
        let raised = self.usual.part() + self.added() / 4.0;
        let shown = during.iter().filter(|step| step.part() > raised).count() as f64;
        let would_show = |step: &Share| 1.0 - (-step.all * self.added()).exp();
        let would_show: f64 = during.iter().map(would_show).sum();
        let is_young = !self.is_over && (would_show.round() as usize <= BURST || self.during.hits < FEW);
        let least = if is_young { BURST } else { BURST + 1 };
        shown >= (LASTING * would_show).max(least as f64)
    }
}

/// Whether these steps are enough to know what is usual.
pub(super) fn tells_usual(steps: &[Share]) -> bool {
    total(steps).all >= USUAL_SPANS && steps.iter().filter(|step| step.all > 0.0).count() >= USUAL_STEPS
}

/// The likeliest change that still goes on, and the likeliest that is over. Either may be chance: see [`Change::evidence`].
pub(super) fn changes(series: &[Share]) -> impl Iterator<Item = Change> + use<> {
    let ended = highest(series).filter(|steps| has_ended(series, steps));
    let tries = BEGINNINGS * series.len() as f64;
    let over = ended.clone().and_then(|steps| Change::new(series, steps, 0..0, tries));
    // What has ended must not be taken for the beginning of something that goes on.
    let after = ended.as_ref().map_or(0, |steps| steps.end);
    let is_unusual = over.as_ref().is_some_and(|over| over.evidence() > UNUSUAL);
    let left_out = ended.filter(|_| is_unusual).unwrap_or_default();
    let going_on = beginning(series, after, &left_out)
        .and_then(|start| Change::new(series, start..series.len(), left_out, BEGINNINGS));
    going_on.into_iter().chain(over).filter(|change| change.is_lasting)
}

fn total(steps: &[Share]) -> Share {
    steps.iter().copied().sum()
}

/// Pearson's measure, and at least 1.
fn scatter(mut steps: Vec<Share>) -> f64 {
    steps.retain(|step| step.all > 0.0);
    if steps.len() > 10 * BURST {
        let (kept, part) = (steps.len() - BURST, total(&steps).part());
        let above = |step: &Share| (step.hits - step.all * part) / step.all.sqrt();
        steps.select_nth_unstable_by(kept, |a, b| above(a).total_cmp(&above(b)));
        steps.truncate(kept);
    }
    let part = total(&steps).part();
    if part <= 0.0 || part >= 1.0 {
        return 1.0;
    }
    let square = |step: &Share| (step.hits - step.all * part).powi(2) / (step.all * part * (1.0 - part));
    let free = steps.len().saturating_sub(1).max(1);
    (steps.iter().map(square).sum::<f64>() / free as f64).max(1.0)
}

/// The step, not before `least`, from which on the share is most surely higher than before.
fn beginning(series: &[Share], least: usize, left_out: &Range<usize>) -> Option<usize> {
    let all = total(series) - total(series.get(left_out.clone())?);
    let (mut since, mut best) = (Share::default(), (0.0, None));
    for (start, step) in series.iter().enumerate().skip(least).rev() {
        since += *step;
        if step.hits > 0.0 {
            let evidence = since.above(all - since);
            if evidence > best.0 {
                best = (evidence, Some(start));
            }
        }
    }
    best.1
}

/// The steps in which the share is most surely higher than in the others. To try all ranges would take long. So it finds those that
/// lie most above a level, puts the level between their share and that of the others, and does so again.
fn highest(series: &[Share]) -> Option<Range<usize>> {
    let all = total(series);
    let mut steps = most_above(series, all.part())?;
    for _ in 0..3 {
        let during = total(series.get(steps.clone())?);
        let (high, low) = (during.odds(), (all - during).odds());
        if high <= low {
            break;
        }
        // At this level a step is as likely under one share as under the other.
        let level = ((1.0 + high) / (1.0 + low)).ln() / (high / low).ln();
        steps = most_above(series, level)?;
    }
    Some(steps)
}

/// Kadane's algorithm.
fn most_above(series: &[Share], level: f64) -> Option<Range<usize>> {
    let (mut start, mut sum, mut best) = (0, 0.0, (0.0, None));
    for (at, step) in series.iter().enumerate() {
        if sum <= 0.0 {
            (start, sum) = (at, 0.0);
        }
        sum += step.hits - level * step.all;
        if sum > best.0 {
            best = (sum, Some(start..at + 1));
        }
    }
    best.1
}

/// Whether the share is back where it was. One step does not show that: slow spans of the last one have not arrived yet.
fn has_ended(series: &[Share], steps: &Range<usize>) -> bool {
    let of = |steps: Range<usize>| total(series.get(steps).unwrap_or_default());
    let (before, during, after) = (of(0..steps.start), of(steps.clone()), of(steps.end..series.len()));
    steps.end + 2 < series.len()
        && during.above(after) >= ENDED
        && after.part() <= before.part() + LEFT_OVER * (during.part() - before.part())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Steps of 100 spans: so many with so many hits.
    fn series(parts: &[(usize, u32)]) -> Vec<Share> {
        let share = |hits: u32| Share {
            hits: hits.into(),
            all: 100.0,
        };
        let steps = parts.iter().flat_map(|(steps, hits)| vec![share(*hits); *steps]);
        steps.collect()
    }

    fn sure(parts: &[(usize, u32)]) -> Vec<(Range<usize>, bool)> {
        let sure = changes(&series(parts)).filter(|change| change.evidence() > 10.0);
        sure.map(|change| (change.steps, change.is_over)).collect()
    }

    #[test]
    fn a_change_is_found_however_much_of_the_time_it_fills() {
        assert_eq!(sure(&[(177, 1), (3, 20)]), [(177..180, false)]);
        assert_eq!(sure(&[(20, 1), (160, 20)]), [(20..180, false)]);
    }

    #[test]
    fn one_that_is_over_has_an_end_and_hides_no_later_one() {
        assert_eq!(sure(&[(100, 1), (20, 30), (60, 1)]), [(100..120, true)]);
        let both = sure(&[(100, 1), (20, 90), (55, 1), (5, 15)]);
        assert_eq!(both, [(175..180, false), (100..120, true)]);
    }

    #[test]
    fn an_earlier_burst_hides_nothing() {
        assert_eq!(sure(&[(90, 0), (1, 95), (79, 0), (10, 15)]), [(170..180, false)]);
    }

    #[test]
    fn one_that_has_only_eased_goes_on() {
        assert_eq!(sure(&[(100, 1), (20, 80), (60, 25)]), [(100..180, false)]);
    }

    #[test]
    fn bursts_and_improvements_are_none() {
        assert_eq!(sure(&[(179, 1), (1, 60)]), []);
        assert_eq!(sure(&[(150, 1), (2, 60), (28, 1)]), []);
        assert_eq!(sure(&[(177, 1), (2, 60), (1, 1)]), []);
        assert_eq!(sure(&[(30, 0), (4, 50), (56, 0), (4, 50), (56, 0), (4, 50)]), []);
        assert_eq!(sure(&[(60, 30), (120, 1)]), []);
    }
}
