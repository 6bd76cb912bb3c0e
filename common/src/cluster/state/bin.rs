//! The bin: days that no query sees any more, and that are still on the disk, so that a wrong order can be taken back. Pure: for a
//! cluster and for a store that is alone.
//!
//! No clock empties it. Whoever looks after it says from time to time how long it has been running since it last said so. That adds
//! up across restarts and leaders, and what is not said only makes days stay longer.

use crate::time::UnixNanos;
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::time::Duration;

/// The days right before the first one that is shown.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Bin {
    /// Oldest first; each begins where the one before it ends
    lots: Vec<Lot>,
}

/// Days that went into the bin together.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Lot {
    /// In days since 1970-01-01, UTC. From 0 where it is not known which day is the first with spans
    pub days: Range<u32>,
    /// A limit of the disk has put them here, not their age
    pub is_for_room: bool,
    /// `None` until the bin is aged for the first time after they came
    pub stay: Option<Stay>,
}

/// For how long days stay in the bin.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Stay {
    pub left_seconds: u64,
    /// When that is over if nothing stops, in seconds since 1970. It is shown to people, and nothing goes by it
    pub until: u64,
}

/// Time that has passed for a bin, in seconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BinTime {
    /// Since the bin was last aged, or less
    pub passed: u64,
    /// How long days stay that have come since. Those that were there keep their time: no flag shortens what was promised
    pub period: u64,
    /// Since 1970, for [`Stay::until`]
    pub clock: u64,
}

impl BinTime {
    pub fn new(passed: u64, period: Duration, clock: UnixNanos) -> Self {
        Self {
            passed,
            period: period.as_secs(),
            clock: Duration::from_nanos(clock.0).as_secs(),
        }
    }
}

impl Bin {
    /// Oldest first.
    pub fn lots(&self) -> &[Lot] {
        &self.lots
    }

    /// Whether a limit of a disk has put days here.
    pub fn has_days_for_room(&self) -> bool {
        self.lots.iter().any(|lot| lot.is_for_room)
    }

    /// Whether [`Self::empty_before`] would give up any.
    pub fn has_days_before(&self, day: u32) -> bool {
        self.lots.first().is_some_and(|lot| lot.days.start < day)
    }

    /// The first day that has to be on the disk, where `first_shown` is the first one that queries see.
    pub fn gone_before(&self, first_shown: u32) -> u32 {
        self.lots.first().map_or(first_shown, |lot| lot.days.start)
    }

    /// The first day that is shown has changed: the days between go in, or come out again.
    pub fn follow(&mut self, was: u32, now: u32, is_for_room: bool) {
        if now > was {
            self.lots.push(Lot {
                days: was..now,
                is_for_room,
                stay: None,
            });
        }
        self.lots.retain_mut(|lot| {
            lot.days.end = lot.days.end.min(now);
            !lot.days.is_empty()
        });
    }

    /// Gives up the days before this one.
    pub fn empty_before(&mut self, day: u32) {
        self.lots.retain_mut(|lot| {
            lot.days.start = lot.days.start.max(day);
            !lot.days.is_empty()
        });
    }

    /// Lets time pass, and gives up the days whose time is over.
    pub fn age(&mut self, time: BinTime) {
        // Days go oldest first, also where the period has become shorter.
        let mut left_seconds = 0;
        for lot in &mut self.lots {
            let own = lot
                .stay
                .map_or(time.period, |stay| stay.left_seconds.saturating_sub(time.passed));
            left_seconds = own.max(left_seconds);
            let until = time.clock.saturating_add(left_seconds);
            lot.stay = Some(Stay { left_seconds, until });
        }
        self.lots
            .retain(|lot| lot.stay.is_some_and(|stay| stay.left_seconds > 0));
    }

    /// After how many seconds [`Self::age`] begins or ends the stay of some days; `None` where the bin is empty.
    pub fn due_in(&self) -> Option<u64> {
        let left = |lot: &Lot| lot.stay.map_or(0, |stay| stay.left_seconds);
        self.lots.iter().map(left).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const PERIOD: u64 = 100;

    fn after(passed: u64) -> BinTime {
        BinTime {
            passed,
            period: PERIOD,
            clock: 5_000,
        }
    }

    fn left(bin: &Bin) -> Vec<(Range<u32>, Option<u64>)> {
        let of = |lot: &Lot| (lot.days.clone(), lot.stay.map(|stay| stay.left_seconds));
        bin.lots().iter().map(of).collect()
    }

    #[test]
    fn days_stay_for_the_period_from_when_they_came() {
        let mut bin = Bin::default();
        bin.follow(10, 12, false);
        assert_eq!(bin.due_in(), Some(0));
        bin.age(after(70));
        bin.follow(12, 20, false);
        bin.age(after(60));
        assert_eq!(left(&bin), [(10..12, Some(40)), (12..20, Some(PERIOD))]);
        assert_eq!(bin.lots()[0].stay.unwrap().until, 5_040);
        bin.age(after(40));
        assert_eq!((bin.gone_before(20), bin.due_in()), (12, Some(60)));
        bin.age(after(u64::MAX));
        assert_eq!((bin.gone_before(20), bin.due_in()), (20, None));
    }

    #[test]
    fn days_that_came_out_begin_anew() {
        let mut bin = Bin::default();
        bin.follow(10, 20, false);
        bin.age(after(0));
        bin.age(after(90));
        bin.follow(20, 15, false);
        bin.follow(15, 20, false);
        assert_eq!(left(&bin), [(10..15, Some(10)), (15..20, None)]);
        bin.follow(20, 5, false);
        assert_eq!(bin.gone_before(5), 5);
    }

    #[test]
    fn a_shorter_period_shortens_no_stay() {
        let mut bin = Bin::default();
        bin.follow(10, 12, false);
        bin.age(after(0));
        bin.follow(12, 13, false);
        bin.age(BinTime { period: 0, ..after(1) });
        assert_eq!(left(&bin), [(10..12, Some(99)), (12..13, Some(99))]);
    }

    #[test]
    fn it_is_written_as_the_release_that_brought_it_did() {
        let written =
            r#"{"lots":[{"days":{"start":10,"end":12},"is_for_room":true,"stay":{"left_seconds":100,"until":5100}}]}"#;
        let mut bin = Bin::default();
        bin.follow(10, 12, true);
        bin.age(after(0));
        assert_eq!(serde_json::from_str::<Bin>(written).unwrap(), bin);
    }

    proptest! {
        #[test]
        fn it_has_all_days_up_to_the_first_that_is_shown(steps in proptest::collection::vec((0..3, 0_u32..60), 0..30)) {
            let (mut bin, mut shown) = (Bin::default(), 30);
            for (step, number) in steps {
                match step {
                    0 => bin.follow(std::mem::replace(&mut shown, number), number, false),
                    1 => bin.empty_before(number),
                    _ => bin.age(after(number.into())),
                }
                let days = bin.lots().iter().flat_map(|lot| lot.days.clone());
                prop_assert!(bin.gone_before(shown) <= shown && days.eq(bin.gone_before(shown)..shown));
            }
        }
    }
}
