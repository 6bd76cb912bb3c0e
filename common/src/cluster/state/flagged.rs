//! What becomes of a setting when a node starts with a flag for it, or without one. Pure: for the settings of a cluster and
//! those of a store that is alone.

/// A setting of which less deletes something: a length of time, or a number of copies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Flagged<T> {
    /// What holds
    pub now: T,
    /// What the flag of the node said when it was last given; `None` if the node has never told
    pub flag: Option<T>,
    /// Less than what holds, as the flag asks for: it waits for an operator
    pub asked: Option<T>,
    /// The value that was taken from flags last, or decided by an operator after flags had asked for it. A node that gets it
    /// later, as flags are changed node by node, does not bring it up again
    pub settled: Option<T>,
}

impl<T: Copy + Ord> Flagged<T> {
    /// The node has started, with this value of the flag or without the flag.
    ///
    /// More than before holds from now on, less waits, and what is not given asks for nothing. The same flag as before says
    /// nothing new: an operator's setting outlives restarts. `first_counts`: so does the first flag that the node tells of.
    pub fn started(&mut self, given: Option<T>, first_counts: bool) {
        let Some(value) = given else {
            // The next flag that is given is compared with what holds, so that it can ask anew.
            if self.asked.take().is_some() || self.flag.is_none() {
                self.flag = Some(self.now);
            }
            return;
        };
        let before = self.flag.replace(value);
        let is_other = before.map_or(first_counts, |before| before != value);
        if !is_other {
            self.asked = self.asked.filter(|_| value < self.now);
            return;
        }
        let is_news = self.settled != Some(value);
        self.asked = (value < self.now && is_news).then_some(value);
        if value >= self.now {
            self.settled = Some(value);
            if is_news {
                self.now = value;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Of a node that was started with `now`.
    fn days(now: u32) -> Flagged<u32> {
        Flagged {
            now,
            flag: Some(now),
            asked: None,
            settled: None,
        }
    }

    fn after(mut setting: Flagged<u32>, starts: &[Option<u32>]) -> (u32, Option<u32>) {
        starts.iter().for_each(|given| setting.started(*given, false));
        (setting.now, setting.asked)
    }

    #[test]
    fn a_longer_period_holds_and_a_shorter_one_waits() {
        assert_eq!(after(days(30), &[Some(60)]), (60, None));
        assert_eq!(after(days(30), &[Some(3)]), (30, Some(3)));
        assert_eq!(
            after(days(30), &[Some(3), Some(3)]),
            (30, Some(3)),
            "until it is decided"
        );
        assert_eq!(after(days(30), &[Some(3), Some(7)]), (30, Some(7)));
    }

    #[test]
    fn what_is_not_given_asks_for_nothing() {
        assert_eq!(after(days(30), &[None]), (30, None));
        assert_eq!(
            after(days(30), &[Some(3), None]),
            (30, None),
            "a typo that is taken back"
        );
        assert_eq!(
            after(days(30), &[Some(3), None, Some(3)]),
            (30, Some(3)),
            "it was meant"
        );
        assert_eq!(
            after(days(30), &[Some(3), Some(30)]),
            (30, None),
            "a typo that is corrected"
        );
    }

    #[test]
    fn what_an_operator_has_set_outlives_restarts() {
        let set = Flagged { now: 90, ..days(30) };
        assert_eq!(after(set, &[Some(30), None, Some(30)]), (90, None));
        let shorter = Flagged { now: 7, ..days(30) };
        assert_eq!(after(shorter, &[Some(30), None, Some(30)]), (7, None));
    }

    proptest! {
        #[test]
        fn no_sequence_of_starts_keeps_less(
            now in 1_u32..9,
            flag in proptest::option::of(1_u32..9),
            settled in proptest::option::of(1_u32..9),
            starts in proptest::collection::vec((proptest::option::of(1_u32..9), any::<bool>()), 0..20),
        ) {
            let mut setting = Flagged { now, flag, asked: None, settled };
            for (given, first_counts) in starts {
                let before = setting.now;
                setting.started(given, first_counts);
                prop_assert!(setting.now >= before);
                prop_assert!(setting.asked.is_none_or(|asked| asked < setting.now && given == Some(asked)));
                prop_assert!(given.is_some() || setting.now == before);
            }
        }
    }
}
