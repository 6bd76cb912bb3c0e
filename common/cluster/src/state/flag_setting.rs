//! Determines how a setting changes when a node starts with or without the corresponding flag. Pure logic, shared by
//! clusters and standalone stores.

/// A flag-controlled setting for which a lower value deletes data: a retention period or a replication factor.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FlagSetting<T> {
    /// The value in effect.
    pub current: T,
    /// The value of the node's flag when it was last set; `None` if the node has never reported one.
    pub flag: Option<T>,
    /// A lower value that the flag requests and that needs an operator's confirmation.
    pub pending: Option<T>,
    /// The value most recently taken from flags, or requested by flags and then decided on by an operator. During a
    /// rolling flag change, nodes that start with this value later do not request it again.
    pub settled: Option<T>,
}

impl<T: Copy + Ord> FlagSetting<T> {
    /// Handles a node start with this flag value, or without the flag.
    ///
    /// A higher value takes effect immediately, a lower one becomes pending, and a missing flag requests nothing. An
    /// unchanged flag has no effect, so an operator's setting survives restarts. If `first_report_counts` is true, the
    /// first value that the node ever reports counts as a change.
    pub fn on_node_start(&mut self, flag_value: Option<T>, first_report_counts: bool) {
        let Some(value) = flag_value else {
            // The next explicit flag is compared with the current value, so that it can request a change again.
            if self.pending.take().is_some() || self.flag.is_none() {
                self.flag = Some(self.current);
            }
            return;
        };
        let previous = self.flag.replace(value);
        let is_changed = previous.map_or(first_report_counts, |previous| previous != value);
        if !is_changed {
            self.pending = self.pending.filter(|_| value < self.current);
            return;
        }
        let is_unsettled = self.settled != Some(value);
        self.pending = (value < self.current && is_unsettled).then_some(value);
        if value >= self.current {
            self.settled = Some(value);
            if is_unsettled {
                self.current = value;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Returns the setting of a node that was started with `current`.
    fn days(current: u32) -> FlagSetting<u32> {
        FlagSetting {
            current,
            flag: Some(current),
            pending: None,
            settled: None,
        }
    }

    fn after_starts(mut setting: FlagSetting<u32>, starts: &[Option<u32>]) -> (u32, Option<u32>) {
        starts
            .iter()
            .for_each(|flag_value| setting.on_node_start(*flag_value, false));
        (setting.current, setting.pending)
    }

    #[test]
    fn longer_period_applies_and_shorter_one_is_pending() {
        assert_eq!(after_starts(days(30), &[Some(60)]), (60, None));
        assert_eq!(after_starts(days(30), &[Some(3)]), (30, Some(3)));
        assert_eq!(
            after_starts(days(30), &[Some(3), Some(3)]),
            (30, Some(3)),
            "until an operator decides"
        );
        assert_eq!(after_starts(days(30), &[Some(3), Some(7)]), (30, Some(7)));
    }

    #[test]
    fn missing_flag_requests_no_change() {
        assert_eq!(after_starts(days(30), &[None]), (30, None));
        assert_eq!(
            after_starts(days(30), &[Some(3), None]),
            (30, None),
            "a mistyped flag that is removed"
        );
        assert_eq!(
            after_starts(days(30), &[Some(3), None, Some(3)]),
            (30, Some(3)),
            "a repeated flag is intentional"
        );
        assert_eq!(
            after_starts(days(30), &[Some(3), Some(30)]),
            (30, None),
            "a typo that is corrected"
        );
    }

    #[test]
    fn operator_setting_survives_restarts() {
        let set = FlagSetting {
            current: 90,
            ..days(30)
        };
        assert_eq!(after_starts(set, &[Some(30), None, Some(30)]), (90, None));
        let shorter = FlagSetting { current: 7, ..days(30) };
        assert_eq!(after_starts(shorter, &[Some(30), None, Some(30)]), (7, None));
    }

    proptest! {
        #[test]
        fn node_starts_never_lower_the_value(
            current in 1_u32..9,
            flag in proptest::option::of(1_u32..9),
            settled in proptest::option::of(1_u32..9),
            starts in proptest::collection::vec((proptest::option::of(1_u32..9), any::<bool>()), 0..20),
        ) {
            let mut setting = FlagSetting { current, flag, pending: None, settled };
            for (flag_value, first_report_counts) in starts {
                let before = setting.current;
                setting.on_node_start(flag_value, first_report_counts);
                prop_assert!(setting.current >= before);
                prop_assert!(setting.pending.is_none_or(|pending| pending < setting.current && flag_value == Some(pending)));
                prop_assert!(flag_value.is_some() || setting.current == before);
            }
        }
    }
}
