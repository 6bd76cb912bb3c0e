//! Decides which alerts a request to one Alertmanager contains, and when they end. Does no I/O.

use super::alert::{Alert, AlertLabels};
use super::config::AlertSettings;
use common_model::time::UnixNanos;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Long enough that an incident does not resolve while the select nodes restart or wait for storage.
const INCIDENT_LIFETIME: Duration = Duration::from_secs(30 * 60);
/// The alert of a finding expires after this many intervals, but not before the minimum, which must cover a restart.
const FINDING_LIFETIME_INTERVALS: u32 = 4;
const MIN_FINDING_LIFETIME: Duration = Duration::from_secs(120);
/// Times are sent in whole seconds, and the end of a resolved alert must be in the past.
const RESOLUTION_AGE: Duration = Duration::from_secs(1);

/// The alerts that may be firing in one Alertmanager.
pub(super) struct AlertDelivery {
    lifetime: Duration,
    /// False for findings. They have no hysteresis, so their alerts must outlive an evaluation that misses them
    resolves_explicitly: bool,
    /// Includes the alerts of failed requests, which may have arrived anyway
    sent: BTreeMap<AlertLabels, SentAlert>,
}

struct SentAlert {
    alert: Alert,
    expires_at: UnixNanos,
}

impl AlertDelivery {
    pub(super) fn new(settings: &AlertSettings, interval: Duration) -> Self {
        let lifetime = if settings.sends_all_findings {
            (interval * FINDING_LIFETIME_INTERVALS).max(MIN_FINDING_LIFETIME)
        } else {
            INCIDENT_LIFETIME
        };
        Self {
            lifetime,
            resolves_explicitly: !settings.sends_all_findings,
            sent: BTreeMap::new(),
        }
    }

    /// Returns the next request in the API's format: the `firing` alerts, and the resolutions of those sent before.
    pub(super) fn prepare_request(&mut self, firing: &[Alert], now: UnixNanos) -> Vec<Value> {
        // An expired alert needs no resolution. This bounds the memory while Alertmanager is down.
        self.sent.retain(|_, sent| sent.expires_at > now);
        let expires_at = now.saturating_add(self.lifetime);
        let mut request = Vec::new();
        for alert in firing {
            request.push(alert.to_json(expires_at));
            let sent = SentAlert {
                alert: alert.clone(),
                expires_at,
            };
            self.sent.insert(alert.labels.clone(), sent);
        }
        if self.resolves_explicitly {
            let firing = label_sets(firing);
            for alert in self.unresolved().filter(|alert| !firing.contains(&alert.labels)) {
                // Alertmanager rejects an alert that ends before it starts.
                request.push(alert.to_json(now.saturating_sub(RESOLUTION_AGE).max(alert.starts_at)));
            }
        }
        request
    }

    /// Records that the request for `firing` was accepted. Its resolutions are never repeated, because they would
    /// override another node that reports the incident.
    pub(super) fn mark_accepted(&mut self, firing: &[Alert]) {
        if self.resolves_explicitly {
            let firing = label_sets(firing);
            self.sent.retain(|labels, _| firing.contains(labels));
        }
    }

    /// Returns the alerts that were sent, and have neither expired nor been resolved.
    pub(super) fn unresolved(&self) -> impl Iterator<Item = &Alert> {
        self.sent.values().map(|sent| &sent.alert)
    }
}

fn label_sets(alerts: &[Alert]) -> BTreeSet<&AlertLabels> {
    alerts.iter().map(|alert| &alert.labels).collect()
}
