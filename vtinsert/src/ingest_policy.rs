//! Decides which spans of a tenant are currently accepted, based on its retention and quota, and builds the
//! corresponding warnings for clients. Pure logic without I/O.

use crate::config::RetentionWindow;
use common_base::config::ByteSize;
use common_cluster::TenantRetention;
use common_model::date::Date;
use common_model::time::{TimeRange, UnixNanos};
use common_model::today::CurrentTimeBounds;
use std::time::Duration;

/// The retention and quota limits that apply to one request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct IngestPolicy {
    /// Range of accepted span start times.
    pub(crate) start_range: TimeRange,
    /// The earliest start time that the retention allows, whether or not its partition is writable.
    pub(crate) retention_start: UnixNanos,
    /// The tenant's retention in whole days; `None` while it is unknown.
    pub(crate) retention_days: Option<u32>,
    /// The tenant's own retention and quota state, if it has any.
    tenant_retention: Option<TenantRetention>,
    /// True if the retention would allow earlier spans, but their partitions are read-only.
    pub(crate) is_limited_by_read_only: bool,
    /// Queries read earlier days only from object storage, even if their partitions are reopened.
    pub(crate) bucket_only_before: Date,
}

impl IngestPolicy {
    /// `window` is the default retention, and `first_day` is the first day visible to tenants without their own
    /// `tenant_retention`.
    pub fn new(
        window: RetentionWindow,
        now: CurrentTimeBounds,
        first_day: Date,
        tenant_retention: Option<&TenantRetention>,
    ) -> Self {
        let mut retention_days = u32::try_from(window.past.as_secs() / 86_400).ok();
        let mut start_range = window.around(now);
        if let Some(days) = tenant_retention.and_then(|tenant_retention| tenant_retention.policy.retention_days) {
            retention_days = Some(days);
            start_range.start = now.earliest.day().saturating_sub(days).start();
        }
        // Age is not the only limit: partitions deleted because of disk pressure or a quota are gone too, and spans
        // written to them would be invisible.
        let first_day = tenant_retention.map_or(first_day, |tenant_retention| tenant_retention.first_day);
        if first_day <= now.earliest.day() {
            start_range.start = start_range.start.max(first_day.start());
        }
        Self {
            start_range,
            retention_start: start_range.start,
            retention_days,
            tenant_retention: tenant_retention.cloned(),
            is_limited_by_read_only: false,
            bucket_only_before: Date::MIN,
        }
    }

    /// Restricts the range because all partitions before `day` are read-only.
    #[must_use]
    pub fn with_read_only_before(mut self, day: Date) -> Self {
        let midnight = day.start();
        self.is_limited_by_read_only = midnight > self.start_range.start;
        self.start_range.start = self.start_range.start.max(midnight);
        self
    }

    /// Records that queries read the days before `day` only from object storage.
    #[must_use]
    pub fn with_bucket_only_before(mut self, day: Date) -> Self {
        self.bucket_only_before = day;
        self
    }

    /// Excludes reopened cold partitions. Queries see their new spans only after a merge. `vtctl import` waits for it,
    /// but other clients rely on acknowledged spans being visible.
    #[must_use]
    pub(crate) fn without_cold_partitions(self) -> Self {
        let first_local_day = self.bucket_only_before;
        if first_local_day.start() > self.start_range.start {
            self.with_read_only_before(first_local_day)
        } else {
            self
        }
    }

    /// Returns the policy to use while the retention is unknown: no span is rejected as too old.
    pub fn without_retention(future: Duration, now: CurrentTimeBounds) -> Self {
        let past = Duration::MAX;
        Self::new(RetentionWindow { past, future }, now, Date::MIN, None)
    }

    /// Returns the quota if it is exhausted, in which case no spans are accepted.
    pub(crate) fn exhausted_quota(&self) -> Option<ByteSize> {
        let tenant_retention = self
            .tenant_retention
            .as_ref()
            .filter(|tenant_retention| tenant_retention.verdict.is_full)?;
        tenant_retention.policy.max_bytes.map(ByteSize::new)
    }

    /// Returns a warning if spans are accepted only because the quota evicts older partitions.
    pub(crate) fn quota_eviction_warning(&self) -> Option<String> {
        let tenant_retention = self
            .tenant_retention
            .as_ref()
            .filter(|tenant_retention| tenant_retention.is_limited_by_quota())?;
        Some(format!(
            "this tenant has reached its quota (max_bytes={}), so its oldest partitions are deleted: spans from {} on are kept",
            ByteSize::new(tenant_retention.policy.max_bytes?),
            tenant_retention.first_day
        ))
    }

    /// Returns an explanation for spans rejected as too old, if the default retention is not the cause.
    pub(crate) fn too_old_warning(&self) -> Option<String> {
        if self.is_limited_by_read_only {
            let first = self.start_range.start.day();
            return Some(format!(
                "partitions before {first} are read-only: downsampling or tiered storage made them so, and turning \
                 that off does not reopen them. `vtctl reopen` with a date does, but those in the bucket only for \
                 `vtctl import`"
            ));
        }
        self.quota_eviction_warning().or_else(|| {
            Some(format!(
                "this tenant has its own retention of {}d: spans from {} on are kept",
                self.tenant_retention.as_ref()?.policy.retention_days?,
                self.start_range.start.day()
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_cluster::{QuotaVerdict, TenantPolicy};
    use common_model::time::{NANOS_PER_DAY, UnixNanos};

    const TODAY: Date = Date(20_807);

    /// Returns the policy at noon, with a default retention of one week.
    fn policy(tenant_retention: Option<&TenantRetention>) -> IngestPolicy {
        let window = RetentionWindow {
            past: Duration::from_secs(7 * 86_400),
            future: Duration::ZERO,
        };
        let noon = UnixNanos(TODAY.start().0 + NANOS_PER_DAY / 2);
        IngestPolicy::new(
            window,
            CurrentTimeBounds::new(noon, Some(TODAY)),
            TODAY - 8,
            tenant_retention,
        )
    }

    fn hours_before_today(policy: &IngestPolicy) -> u64 {
        (TODAY.start().0 - policy.start_range.start.0) / 3_600_000_000_000
    }

    #[test]
    fn accepted_range_follows_the_tenant_retention() {
        assert_eq!(hours_before_today(&policy(None)), 7 * 24 - 12);
        assert_eq!(policy(None).too_old_warning(), None);
        for days in [1, 90] {
            let policy = policy(Some(&TenantRetention {
                policy: TenantPolicy {
                    retention_days: Some(days),
                    ..TenantPolicy::default()
                },
                first_day: TODAY - days,
                ..TenantRetention::default()
            }));
            assert_eq!(hours_before_today(&policy), u64::from(days) * 24);
            assert!(policy.too_old_warning().unwrap().contains(&(TODAY - days).to_string()));
            assert_eq!(
                (policy.quota_eviction_warning(), policy.exhausted_quota()),
                (None, None)
            );
        }
    }

    #[test]
    fn reopened_cold_partitions_accept_only_imports() {
        let tiered = policy(None).with_bucket_only_before(TODAY - 3);
        let reopened = tiered.clone().with_read_only_before(TODAY - 5);
        assert_eq!(hours_before_today(&reopened), 5 * 24);
        let for_clients = reopened.without_cold_partitions();
        assert_eq!(hours_before_today(&for_clients), 3 * 24);
        assert!(for_clients.is_limited_by_read_only);

        let closed = tiered.with_read_only_before(TODAY - 2);
        assert_eq!(closed.clone().without_cold_partitions(), closed);
    }

    #[test]
    fn spans_for_partitions_evicted_by_the_quota_are_rejected() {
        let policy = policy(Some(&TenantRetention {
            policy: TenantPolicy {
                max_bytes: Some(1 << 30),
                ..TenantPolicy::default()
            },
            verdict: QuotaVerdict {
                first_day: TODAY - 2,
                is_full: false,
            },
            first_day: TODAY - 2,
            ..TenantRetention::default()
        }));
        assert_eq!(hours_before_today(&policy), 48);
        assert!(policy.quota_eviction_warning().unwrap().contains("max_bytes=1GiB"));
    }
}
