//! The record of spans that a deployment has lost before the end of their retention. Span counts cannot show such a
//! loss, because new spans may make up for it. So reports, queries and the comparison of backups rely on this record.

use crate::{ClusterState, TenantRetention};
use common_model::date::Date;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The kinds of events that lose spans for good. The message completes a sentence about a backup.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum LossCause {
    #[error("damaged data was discarded")]
    DiscardedDamage,
    #[error("the spans of lost slots were discarded")]
    DiscardedSlots,
    #[error("data in object storage was discarded")]
    DiscardedObjects,
    #[error("a write-ahead log was incomplete")]
    IncompleteWal,
}

/// One event that has lost spans.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct DataLoss {
    pub cause: LossCause,
    /// Distinguishes events with the same cause. It implies no order.
    pub id: u64,
}

/// A deployment's losses. It only grows, so records can be merged in any order and any number of times.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct LossRegistry {
    pub events: BTreeSet<DataLoss>,
    /// A disk limit has permanently deleted the days before this one. They may have received late spans since.
    pub evicted_before: Date,
    /// The number of backups that were begun of this data, by deployment id. A restore or a disk rollback loses spans
    /// without an event, and shows only in that it has missed later backups.
    pub backups_begun: BTreeMap<String, u64>,
}

impl LossRegistry {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub fn backups_begun_by(&self, deployment: &str) -> u64 {
        self.backups_begun.get(deployment).copied().unwrap_or(0)
    }

    /// Adds what `other` has recorded. Returns true if any of it was new.
    pub fn merge(&mut self, other: &Self) -> bool {
        let before = self.clone();
        self.events.extend(&other.events);
        self.evicted_before = self.evicted_before.max(other.evicted_before);
        for (deployment, count) in &other.backups_begun {
            let known = self.backups_begun.entry(deployment.clone()).or_default();
            *known = (*known).max(*count);
        }
        *self != before
    }
}

impl ClusterState {
    /// Returns the day before which a disk limit has deleted all days or moved them to the trash; 0 if there are none.
    pub fn evicted_before(&self) -> Date {
        self.oldest_day_by_space.max(self.losses.evicted_before)
    }

    /// Returns the first day from which all spans are kept, for tenants with the default retention.
    pub fn kept_from(&self) -> Date {
        self.oldest_day.max(self.evicted_before())
    }

    /// Returns the day before which a disk limit or a quota has evicted a tenant's spans, if its retention would still
    /// keep some of them. `tenant` is `None` for the tenants without overrides.
    pub fn evicted_within_retention(&self, tenant: Option<&TenantRetention>) -> Option<Date> {
        let by_quota = tenant.map_or(Date::MIN, |tenant| tenant.verdict.first_day);
        let evicted_before = self.evicted_before().max(by_quota);
        let own_days = tenant.and_then(|tenant| tenant.policy.retention_days);
        let retention_days = own_days.unwrap_or(self.settings.retention_days());
        (evicted_before > self.today?.saturating_sub(retention_days)).then_some(evicted_before)
    }
}
