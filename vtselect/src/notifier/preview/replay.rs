//! Runs the notifier's evaluations over a past range, and records when each alert would have fired and resolved.

use super::request::PreviewRequest;
use crate::notifier::alert::{Alert, AlertLabels, format_time};
use crate::notifier::delivery::AlertDelivery;
use crate::notifier::evaluation::TenantEvaluator;
use common_model::ids::TenantId;
use common_model::time::UnixNanos;
use common_plan::contract::QueryError;
use common_server::running_queries::QueryCaller;
use serde::Serialize;
use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;
use std::time::Duration;
use utoipa::ToSchema;
use vtselect_runner::query::QueryRunner;

/// A line of the response.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum AlertPreviewLine {
    /// Follows each evaluation.
    Step(AlertPreviewStep),
    /// Sent when the alert resolves or the range ends.
    Alert(PreviewedAlert),
    /// The last line.
    Totals(AlertPreviewTotals),
}

/// One evaluation.
#[derive(Serialize, ToSchema)]
pub(super) struct AlertPreviewStep {
    /// The end of the evaluated spans, in RFC 3339.
    time: String,
    /// Null unless the evaluation failed.
    error: Option<String>,
}

/// An alert that would have been sent.
#[derive(Serialize, ToSchema)]
pub(super) struct PreviewedAlert {
    /// The time of the first evaluation that reported it, in RFC 3339.
    start: String,
    /// The time until it resolved, or until the end of the range.
    duration_seconds: u64,
    /// False if it still fires at the end of the range.
    is_resolved: bool,
    /// The labels that Alertmanager would have received.
    labels: BTreeMap<String, String>,
    /// The annotations when it began to fire. Links are relative to the server's URL.
    annotations: BTreeMap<String, String>,
}

/// The counts of the whole range.
#[derive(Default, Serialize, ToSchema)]
pub(super) struct AlertPreviewTotals {
    /// Number of alerts with the label `severity="critical"`.
    critical: u64,
    /// Number of all other alerts.
    other: u64,
    /// Number of evaluations, including failed ones.
    steps: u64,
    /// Number of failed evaluations.
    failed_steps: u64,
    /// Null unless the tenant had no spans, or an evaluation skipped environments or operations.
    warning: Option<String>,
}

/// An alert as it was first sent.
struct FiredAlert {
    alert: Alert,
    time: UnixNanos,
}

/// A preview in progress.
pub(super) struct AlertReplay {
    evaluator: TenantEvaluator,
    delivery: AlertDelivery,
    interval: Duration,
    next_step: Option<UnixNanos>,
    last_step: UnixNanos,
    firing: BTreeMap<AlertLabels, FiredAlert>,
    has_seen_spans: bool,
    totals: AlertPreviewTotals,
}

impl AlertReplay {
    pub(super) fn new(
        runner: Arc<QueryRunner>,
        tenant: TenantId,
        caller: QueryCaller,
        request: PreviewRequest,
    ) -> Self {
        Self {
            delivery: AlertDelivery::new(&request.settings, request.interval),
            evaluator: TenantEvaluator::new(runner, Arc::new(request.settings), tenant, caller),
            interval: request.interval,
            next_step: Some(request.first_step),
            last_step: request.last_step,
            firing: BTreeMap::new(),
            has_seen_spans: false,
            totals: AlertPreviewTotals::default(),
        }
    }

    /// Runs the next evaluation and returns its lines, or `None` at the end.
    pub(super) async fn run_step(&mut self) -> Option<Vec<AlertPreviewLine>> {
        let time = self.next_step.take()?;
        let error = self.evaluator.evaluate(time).await.err();
        self.totals.steps += 1;
        self.totals.failed_steps += u64::from(error.is_some());
        let coverage = self.evaluator.coverage();
        self.has_seen_spans |= coverage.has_spans;
        self.totals.warning = coverage.warning().or(self.totals.warning.take());
        let mut lines = vec![AlertPreviewLine::Step(AlertPreviewStep {
            time: format_time(time),
            error: error.as_ref().map(QueryError::to_string),
        })];
        // An operator who cancels the query wants to stop the whole preview.
        if matches!(error, Some(QueryError::Cancelled)) {
            return Some(lines);
        }

        let resolved = self.deliver(time);
        lines.extend(resolved.iter().map(|fired| fired.to_line(time, true)));
        if time < self.last_step {
            self.next_step = Some(time.saturating_add(self.interval));
        } else {
            lines.extend(self.firing.values().map(|fired| fired.to_line(time, false)));
            if !self.has_seen_spans && self.totals.failed_steps == 0 {
                let tenant = self.evaluator.tenant();
                self.totals.warning = Some(format!("tenant {tenant} has no spans in this time range"));
            }
            lines.push(AlertPreviewLine::Totals(mem::take(&mut self.totals)));
        }
        Some(lines)
    }

    /// Simulates a request that Alertmanager accepts, and returns the alerts that have ended.
    fn deliver(&mut self, time: UnixNanos) -> Vec<FiredAlert> {
        self.delivery.prepare_request(self.evaluator.alerts(), time);
        self.delivery.mark_accepted(self.evaluator.alerts());
        let mut previous = mem::take(&mut self.firing);
        for alert in self.delivery.unresolved() {
            let fired = previous.remove(&alert.labels).unwrap_or_else(|| {
                self.totals.count(alert);
                FiredAlert {
                    alert: alert.clone(),
                    time,
                }
            });
            self.firing.insert(alert.labels.clone(), fired);
        }
        previous.into_values().collect()
    }
}

impl AlertPreviewTotals {
    fn count(&mut self, alert: &Alert) {
        if alert.is_critical() {
            self.critical += 1;
        } else {
            self.other += 1;
        }
    }
}

impl FiredAlert {
    fn to_line(&self, end: UnixNanos, is_resolved: bool) -> AlertPreviewLine {
        let annotations = self.alert.annotations.iter();
        AlertPreviewLine::Alert(PreviewedAlert {
            start: format_time(self.time),
            duration_seconds: Duration::from_nanos(end.0.saturating_sub(self.time.0)).as_secs(),
            is_resolved,
            labels: self.alert.labels.clone(),
            annotations: annotations
                .map(|(name, value)| ((*name).to_owned(), value.clone()))
                .collect(),
        })
    }
}
