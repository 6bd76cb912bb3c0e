//! Sends alerts to one Alertmanager. Each has its own task, so that a slow one does not delay the others.

use super::alert::Alert;
use super::delivery::AlertDelivery;
use super::headers::NotifierHeaders;
use crate::http_client::{HttpEndpoint, PostOutcome, encode_bodies};
use common_model::time::UnixNanos;
use metrics::{counter, gauge};
use serde_json::Value;
use std::time::Duration;
use tokio::sync::watch;

pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Posts the firing alerts whenever they are published. Each round sends all of them, so the next one is the retry.
pub(super) async fn send_alerts(
    endpoint: HttpEndpoint,
    headers: NotifierHeaders,
    mut delivery: AlertDelivery,
    mut updates: watch::Receiver<Vec<Alert>>,
) {
    tracing::info!(url = endpoint.redacted_url(), "notifications about anomalies enabled");
    let mut was_failing = false;
    while updates.changed().await.is_ok() {
        let firing = updates.borrow_and_update().to_vec();
        let alerts = delivery.prepare_request(&firing, UnixNanos::now());
        let error = match post(&endpoint, &headers, &alerts).await {
            PostOutcome::Accepted => None,
            PostOutcome::Retry(error, _) | PostOutcome::Rejected(error) => Some(error),
        };
        counter!("vt_notifier_requests_total").increment(1);
        match (was_failing, error.is_some()) {
            (false, true) => gauge!("vt_notifier_failing_urls").increment(1.0),
            (true, false) => gauge!("vt_notifier_failing_urls").decrement(1.0),
            _ => {}
        }
        was_failing = error.is_some();
        if let Some(error) = error {
            counter!("vt_notifier_request_errors_total").increment(1);
            tracing::warn!(%error, url = endpoint.redacted_url(), "cannot send alerts to Alertmanager; retrying");
        } else {
            delivery.mark_accepted(&firing);
        }
    }
}

/// Returns `Accepted` only if all requests were accepted.
async fn post(endpoint: &HttpEndpoint, headers: &NotifierHeaders, alerts: &[Value]) -> PostOutcome {
    let headers = match headers.read() {
        Ok(headers) => headers,
        Err(error) => return PostOutcome::Retry(error.to_string(), Duration::ZERO),
    };
    let bodies = match encode_bodies(alerts, serde_json::to_vec::<[Value]>) {
        Ok(bodies) => bodies,
        Err(error) => return PostOutcome::Rejected(error.to_string()),
    };
    let mut outcome = PostOutcome::Accepted;
    for body in bodies {
        match endpoint.post(&headers, body.into()).await {
            PostOutcome::Accepted => {}
            // One invalid alert must not hold back those in later requests.
            rejected @ PostOutcome::Rejected(_) => outcome = rejected,
            retry @ PostOutcome::Retry(..) => return retry,
        }
    }
    outcome
}
