//! Determines the retention of a standalone store at startup. A missing or shorter flag deletes nothing: that requires
//! an operator's confirmation.

use common_cluster::FlagSetting;

const SECONDS_PER_DAY: u64 = 86_400;

/// Unlimited retention, in seconds: longer than any flag value. A store from an earlier release that is started without
/// the flag, and has spans older than the default retention, keeps everything until a retention is set.
pub const UNLIMITED_RETENTION: u64 = 500 * 365 * SECONDS_PER_DAY;

/// A partition is dropped only when all of it has expired, so one extra day is on disk.
const SLACK_DAYS: u64 = 1;

fn new_setting(seconds: u64) -> FlagSetting<u64> {
    FlagSetting {
        current: seconds,
        flag: None,
        pending: None,
        settled: None,
    }
}

/// The persisted state that determines the retention at startup.
#[derive(Clone, Copy, Debug)]
pub(super) struct StoredRetentionState {
    /// The setting that an earlier process persisted.
    pub(super) recorded: Option<FlagSetting<u64>>,
    /// Age of the oldest partition in days, relative to the reference date; `None` if there are no spans.
    pub(super) oldest_age: Option<u64>,
}

/// Computes the retention setting at startup from the flag, if it was `given`. `default` applies to a new store.
pub(super) fn resolve_at_startup(stored: StoredRetentionState, given: Option<u64>, default: u64) -> FlagSetting<u64> {
    let flag = given.unwrap_or(default);
    let Some(age) = stored.oldest_age else {
        // There is no data to lose yet.
        let before = stored.recorded.filter(|_| given.is_none());
        return FlagSetting {
            flag: Some(flag),
            ..new_setting(before.map_or(flag, |before| before.current))
        };
    };
    if let Some(mut recorded) = stored.recorded {
        recorded.settled = None;
        recorded.on_node_start(given, true);
        return recorded;
    }
    // An earlier release persisted no setting, but its partitions give a lower bound: if the flag would delete some,
    // they were kept under a longer retention.
    let is_enough = |seconds: u64| seconds.div_ceil(SECONDS_PER_DAY) + SLACK_DAYS >= age;
    match given {
        _ if is_enough(flag) => FlagSetting {
            flag: Some(flag),
            ..new_setting(flag)
        },
        Some(flag) => FlagSetting {
            flag: Some(flag),
            pending: Some(flag),
            ..new_setting(age * SECONDS_PER_DAY)
        },
        None => new_setting(UNLIMITED_RETENTION),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const DAY: u64 = SECONDS_PER_DAY;
    const DEFAULT: u64 = 7 * DAY;

    /// Returns the effective and pending retention in days after starting a store from an earlier release whose oldest
    /// partition has this age.
    fn after_upgrade(oldest_age: u64, given: Option<u64>) -> (u64, Option<u64>) {
        let stored = StoredRetentionState {
            recorded: None,
            oldest_age: Some(oldest_age),
        };
        let setting = resolve_at_startup(stored, given.map(|days| days * DAY), DEFAULT);
        (setting.current / DAY, setting.pending.map(|pending| pending / DAY))
    }

    #[test]
    fn first_start_after_an_upgrade_drops_no_partition() {
        assert_eq!(after_upgrade(7, None), (7, None), "the default was in force");
        assert_eq!(after_upgrade(8, None), (7, None), "just after midnight");
        assert_eq!(after_upgrade(30, None), (UNLIMITED_RETENTION / DAY, None));
        assert_eq!(after_upgrade(30, Some(30)), (30, None));
        assert_eq!(after_upgrade(31, Some(30)), (30, None));
        assert_eq!(after_upgrade(5, Some(90)), (90, None));
        assert_eq!(after_upgrade(30, Some(3)), (30, Some(3)));
    }

    #[test]
    fn an_empty_store_uses_its_flag() {
        let recorded = Some(FlagSetting {
            flag: Some(30 * DAY),
            ..new_setting(30 * DAY)
        });
        for (recorded, given, days) in [
            (None, None, 7),
            (None, Some(3), 3),
            (recorded, Some(3), 3),
            (recorded, None, 30),
        ] {
            let stored = StoredRetentionState {
                recorded,
                oldest_age: None,
            };
            let setting = resolve_at_startup(stored, given.map(|days| days * DAY), DEFAULT);
            assert_eq!((setting.current / DAY, setting.pending), (days, None));
        }
    }

    proptest! {
        #[test]
        fn no_sequence_of_starts_keeps_less(
            oldest_age in 0_u64..40,
            starts in proptest::collection::vec(proptest::option::of(1_u64..40), 1..20),
        ) {
            let mut recorded = None;
            for given in starts {
                let stored = StoredRetentionState { recorded, oldest_age: Some(oldest_age) };
                let setting = resolve_at_startup(stored, given.map(|days| days * DAY), DEFAULT);
                prop_assert!(setting.current / DAY + SLACK_DAYS >= oldest_age, "the oldest day is kept");
                let before = recorded.map_or(0, |before: FlagSetting<u64>| before.current);
                prop_assert!(setting.current >= before);
                recorded = Some(setting).filter(|setting| setting.current != UNLIMITED_RETENTION);
            }
        }
    }
}
