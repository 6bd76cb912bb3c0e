//! Which spans of a tenant are taken at one moment, by its retention and its quota, and what its senders are told of them. Pure.

use crate::config::TimeWindow;
use common::cluster::TenantDays;
use common::config::ByteSize;
use common::date::Date;
use common::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use common::today::Now;
use std::time::Duration;

/// What holds for one request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Intake {
    /// When spans may start
    pub(crate) starts: TimeRange,
    /// Where the tenant has days of its own
    own: Option<TenantDays>,
    /// Spans would be young enough for an earlier day, but that is closed
    pub(crate) is_cut_by_closing: bool,
}

impl Intake {
    /// `window` is the general one, and `first_day` the first one that is shown of tenants without days of their `own`.
    pub fn new(window: TimeWindow, now: Now, first_day: u32, own: Option<&TenantDays>) -> Self {
        let midnight = |day: u32| UnixNanos(u64::from(day) * NANOS_PER_DAY);
        let mut starts = window.around(now);
        if let Some(days) = own.and_then(|own| own.policy.retention_days) {
            starts.start = midnight(now.earliest.day().saturating_sub(days));
        }
        // Age is not all: days that a disk or a quota had no room for are gone, too, and nobody would see their spans.
        let first_day = own.map_or(first_day, |own| own.first_day);
        if first_day <= now.earliest.day() {
            starts.start = starts.start.max(midnight(first_day));
        }
        Self {
            starts,
            own: own.cloned(),
            is_cut_by_closing: false,
        }
    }

    /// The same where the days before this one are closed.
    #[must_use]
    pub fn closed_before(mut self, day: u32) -> Self {
        let midnight = UnixNanos(u64::from(day) * NANOS_PER_DAY);
        self.is_cut_by_closing = midnight > self.starts.start;
        self.starts.start = self.starts.start.max(midnight);
        self
    }

    /// While nothing is known of the retention: no span is rejected as too old.
    pub fn of_any_age(future: Duration, now: Now) -> Self {
        let past = Duration::MAX;
        Self::new(TimeWindow { past, future }, now, 0, None)
    }

    /// The quota, if it is used up and nothing is taken.
    pub(crate) fn full_quota(&self) -> Option<ByteSize> {
        let own = self.own.as_ref().filter(|own| own.verdict.is_full)?;
        own.policy.max_bytes.map(ByteSize::new)
    }

    /// For senders whose spans are taken at the cost of older ones.
    pub(crate) fn of_dropped_days(&self) -> Option<String> {
        let own = self.own.as_ref().filter(|own| own.is_cut_by_quota())?;
        Some(format!(
            "this tenant has reached its quota (max_bytes={}), so its oldest partitions are deleted: spans from {} on are kept",
            ByteSize::new(own.policy.max_bytes?),
            Date(own.first_day)
        ))
    }

    /// For senders of spans that are too old, where the general retention is not the reason.
    pub(crate) fn of_first_day(&self) -> Option<String> {
        if self.is_cut_by_closing {
            let first = Date(self.starts.start.day());
            return Some(format!(
                "partitions before {first} are read-only because of retention rules or tiered storage; `vtctl reopen` \
                 makes them writable again unless they are downsampled or in the bucket"
            ));
        }
        self.of_dropped_days().or_else(|| {
            Some(format!(
                "this tenant has its own retention of {}d: spans from {} on are kept",
                self.own.as_ref()?.policy.retention_days?,
                Date(self.starts.start.day())
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::cluster::{QuotaVerdict, TenantPolicy};

    const TODAY: u32 = 20_807;

    /// At noon, with a general retention of a week.
    fn intake(own: Option<&TenantDays>) -> Intake {
        let window = TimeWindow {
            past: Duration::from_secs(7 * 86_400),
            future: Duration::ZERO,
        };
        let noon = UnixNanos(u64::from(TODAY) * NANOS_PER_DAY + NANOS_PER_DAY / 2);
        Intake::new(window, Now::of(noon, Some(TODAY)), TODAY - 8, own)
    }

    fn hours_before_today(intake: &Intake) -> u64 {
        (u64::from(TODAY) * NANOS_PER_DAY - intake.starts.start.0) / 3_600_000_000_000
    }

    #[test]
    fn a_tenant_is_taken_the_days_that_it_sees() {
        assert_eq!(hours_before_today(&intake(None)), 7 * 24 - 12);
        assert_eq!(intake(None).of_first_day(), None);
        for days in [1, 90] {
            let intake = intake(Some(&TenantDays {
                policy: TenantPolicy {
                    retention_days: Some(days),
                    ..TenantPolicy::default()
                },
                first_day: TODAY - days,
                ..TenantDays::default()
            }));
            assert_eq!(hours_before_today(&intake), u64::from(days) * 24);
            assert!(intake.of_first_day().unwrap().contains(&Date(TODAY - days).to_string()));
            assert_eq!((intake.of_dropped_days(), intake.full_quota()), (None, None));
        }
    }

    #[test]
    fn days_that_a_quota_has_dropped_are_not_taken() {
        let intake = intake(Some(&TenantDays {
            policy: TenantPolicy {
                max_bytes: Some(1 << 30),
                ..TenantPolicy::default()
            },
            verdict: QuotaVerdict {
                first_day: TODAY - 2,
                is_full: false,
            },
            first_day: TODAY - 2,
            ..TenantDays::default()
        }));
        assert_eq!(hours_before_today(&intake), 48);
        assert!(intake.of_dropped_days().unwrap().contains("max_bytes=1GiB"));
    }
}
