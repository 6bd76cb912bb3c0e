//! Sends incidents to Alertmanager, without any alerting rules.
//!
//! In each interval (`schedule`), the incidents of all `tenants` are updated (`evaluation`). They become alerts
//! (`alert`), which are sent again in every interval until they are resolved (`active`, `delivery`, `sender`). Select
//! nodes do not coordinate and store nothing: they send alerts with equal labels, which Alertmanager merges. `preview`
//! runs the same evaluations over a past range.

mod active;
mod alert;
mod config;
mod delivery;
mod evaluation;
mod headers;
mod preview;
mod schedule;
mod sender;
mod tenants;
#[cfg(test)]
mod tests;

pub(crate) use config::{NotifierConfig, own_url};
pub(crate) use preview::{AlertPreviewOpenApi, preview_router};

use crate::http_client::HttpEndpoint;
use active::ActiveAlerts;
use alert::Alert;
use common_model::ids::TenantId;
use common_model::time::UnixNanos;
use common_server::running_queries::QueryCaller;
use config::{AlertSettings, NotifierConfigError};
use delivery::AlertDelivery;
use evaluation::TenantEvaluator;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use headers::NotifierHeaders;
use metrics::{counter, describe_counter, describe_gauge, gauge};
use schedule::{latest_boundary, until_next_boundary};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;
use vtselect_runner::query::QueryRunner;

/// Enough that a few slow tenants do not hold up the others, and few enough to leave capacity for other queries.
const MAX_CONCURRENT_EVALUATIONS: usize = 4;

/// Starts the notifier if a URL is configured. Links start with `own_url` unless a flag overrides it. Must be called
/// within a Tokio runtime.
///
/// # Errors
/// Fails if a flag is invalid.
pub(crate) fn start(
    config: &NotifierConfig,
    own_url: &str,
    runner: Arc<QueryRunner>,
) -> Result<(), NotifierConfigError> {
    describe_metrics();
    let urls = config.alerts_urls()?;
    let interval = config.interval()?;
    let settings = Arc::new(config.alert_settings(config.external_url(own_url)?)?);
    let headers = NotifierHeaders::from_config(config)?;
    if urls.is_empty() {
        return Ok(());
    }
    let (firing, _) = watch::channel(Vec::<Alert>::new());
    for url in urls {
        let delivery = AlertDelivery::new(&settings, interval);
        let endpoint = HttpEndpoint::new(url, "--notifier.url", sender::REQUEST_TIMEOUT)?;
        tokio::spawn(sender::send_alerts(
            endpoint,
            headers.clone(),
            delivery,
            firing.subscribe(),
        ));
    }
    let (listed_tenants, tenant_updates) = watch::channel(BTreeSet::new());
    let patterns = config.notifier_tenants.clone();
    tokio::spawn(tenants::watch_tenants(
        runner.clone(),
        patterns,
        interval,
        listed_tenants,
    ));
    let notifier = Notifier {
        runner,
        settings,
        interval,
        permits: Semaphore::new(MAX_CONCURRENT_EVALUATIONS),
        firing,
    };
    tokio::spawn(async move { notifier.run(tenant_updates).await });
    Ok(())
}

/// Schedules the evaluations and publishes their alerts.
struct Notifier {
    runner: Arc<QueryRunner>,
    settings: Arc<AlertSettings>,
    interval: Duration,
    permits: Semaphore,
    /// The latest alerts, for the senders
    firing: watch::Sender<Vec<Alert>>,
}

impl Notifier {
    /// Runs until the process exits. It never waits for an evaluation, so alerts do not expire while storage hangs.
    async fn run(&self, mut tenant_updates: watch::Receiver<BTreeSet<TenantId>>) {
        let mut active = ActiveAlerts::default();
        let mut idle = BTreeMap::<TenantId, TenantEvaluator>::new();
        let mut evaluations = FuturesUnordered::new();
        let mut in_progress = BTreeSet::<TenantId>::new();
        let mut next_interval = Instant::now();
        loop {
            tokio::select! {
                () = tokio::time::sleep_until(next_interval) => {
                    next_interval = Instant::now() + until_next_boundary(UnixNanos::now(), self.interval);
                    self.publish(&active);
                }
                // After a restart, this renews the alerts of the previous process as early as possible.
                Ok(()) = tenant_updates.changed() => {}
                Some(finished) = evaluations.next() => {
                    let evaluator: TenantEvaluator = finished;
                    let tenant = evaluator.tenant();
                    if active.update(tenant, evaluator.alerts()) {
                        self.publish(&active);
                    }
                    in_progress.remove(&tenant);
                    idle.insert(tenant, evaluator);
                    continue;
                }
            }
            let mut tenants = BTreeSet::clone(&tenant_updates.borrow_and_update());
            // Only an evaluation may resolve an alert, even if retention has deleted all spans of its tenant.
            tenants.extend(active.tenants());
            idle.retain(|tenant, _| tenants.contains(tenant));
            for tenant in tenants {
                if in_progress.insert(tenant) {
                    let evaluator = idle.remove(&tenant).unwrap_or_else(|| self.new_evaluator(tenant));
                    evaluations.push(self.evaluate(evaluator));
                }
            }
        }
    }

    fn new_evaluator(&self, tenant: TenantId) -> TenantEvaluator {
        TenantEvaluator::new(
            self.runner.clone(),
            self.settings.clone(),
            tenant,
            QueryCaller::default(),
        )
    }

    async fn evaluate(&self, mut evaluator: TenantEvaluator) -> TenantEvaluator {
        // The semaphore is never closed.
        let _permit = self.permits.acquire().await;
        let end = latest_boundary(UnixNanos::now(), self.interval);
        let tenant = evaluator.tenant();
        let was_complete = evaluator.coverage().warning().is_none();
        let result = evaluator.evaluate(end).await;
        if let Some(why) = evaluator.coverage().warning() {
            counter!("vt_notifier_incomplete_evaluations_total").increment(1);
            if was_complete {
                tracing::warn!(%why, %tenant, "the notifier skips a part of the tenant");
            }
        }
        counter!("vt_notifier_evaluations_total").increment(1);
        if let Err(error) = result {
            counter!("vt_notifier_evaluation_errors_total").increment(1);
            tracing::warn!(%error, %tenant, "the notifier cannot search for anomalies; known alerts keep firing");
        }
        evaluator
    }

    /// Passes all alerts to the senders. An empty list is sent too, so that a wrong URL shows before an incident.
    fn publish(&self, active: &ActiveAlerts) {
        let alerts = active.to_vec();
        gauge!("vt_notifier_alerts").set(alerts.len() as f64);
        self.firing.send_replace(alerts);
    }
}

/// Registers the descriptions of the metrics, and initializes them so that they are exported from the start.
fn describe_metrics() {
    describe_counter!(
        "vt_notifier_evaluations_total",
        "searches of one tenant for anomalies to send to Alertmanager"
    );
    describe_counter!(
        "vt_notifier_evaluation_errors_total",
        "failures of the notifier to search for anomalies; see the log for the cause"
    );
    describe_counter!(
        "vt_notifier_incomplete_evaluations_total",
        "evaluations that skipped environments or operations because of a limit; see the log for the tenant"
    );
    describe_counter!("vt_notifier_requests_total", "requests to Alertmanager");
    describe_counter!(
        "vt_notifier_request_errors_total",
        "requests to Alertmanager that failed or were rejected"
    );
    describe_gauge!(
        "vt_notifier_failing_urls",
        "Alertmanager URLs whose latest request failed"
    );
    describe_gauge!("vt_notifier_alerts", "alerts that this node sends to Alertmanager");
    counter!("vt_notifier_evaluations_total").increment(0);
    counter!("vt_notifier_evaluation_errors_total").increment(0);
    counter!("vt_notifier_incomplete_evaluations_total").increment(0);
    counter!("vt_notifier_requests_total").increment(0);
    counter!("vt_notifier_request_errors_total").increment(0);
    gauge!("vt_notifier_alerts").set(0.0);
    gauge!("vt_notifier_failing_urls").set(0.0);
}
