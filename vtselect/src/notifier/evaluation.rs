//! Derives a tenant's alerts from its spans. The notifier and its preview share this code.

use super::alert::Alert;
use super::config::AlertSettings;
use common_model::ids::TenantId;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryError;
use common_plan::query::{QueryPlan, SpanFilter};
use common_plan::schedule::while_blocked;
use common_server::running_queries::QueryCaller;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::Mutex;
use vtselect_findings::{
    AnalysisReader, DetectionDepth, EvaluationCoverage, IncidentTracker, PagingPolicy, detect_anomalies,
};
use vtselect_runner::query::{QueryRequest, QueryRunner, ResultKind};

/// The length of the range that `--notifier.allFindings` searches.
const FINDINGS_RANGE_LENGTH: Duration = Duration::from_secs(15 * 60);

/// The state that one evaluation of a tenant passes to the next.
pub(super) struct TenantEvaluator {
    runner: Arc<QueryRunner>,
    settings: Arc<AlertSettings>,
    tenant: TenantId,
    caller: QueryCaller,
    /// The worker thread gets only a guard, so that the tracker survives a query that times out or never starts
    tracker: Arc<Mutex<IncidentTracker>>,
    alerts: Vec<Alert>,
    coverage: EvaluationCoverage,
}

impl TenantEvaluator {
    pub(super) fn new(
        runner: Arc<QueryRunner>,
        settings: Arc<AlertSettings>,
        tenant: TenantId,
        caller: QueryCaller,
    ) -> Self {
        Self {
            runner,
            settings,
            tenant,
            caller,
            tracker: Arc::default(),
            alerts: Vec::new(),
            coverage: EvaluationCoverage::default(),
        }
    }

    pub(super) fn tenant(&self) -> TenantId {
        self.tenant
    }

    /// Returns the firing alerts. A failed evaluation removes none.
    pub(super) fn alerts(&self) -> &[Alert] {
        &self.alerts
    }

    pub(super) fn coverage(&self) -> EvaluationCoverage {
        self.coverage
    }

    /// Updates the alerts from the spans that start before `end`.
    pub(super) async fn evaluate(&mut self, end: UnixNanos) -> Result<(), QueryError> {
        // Ranges include their end, which could start a minute without spans.
        let last = end.saturating_sub(Duration::from_nanos(1));
        if self.settings.sends_all_findings {
            let range = TimeRange::new(end.saturating_sub(FINDINGS_RANGE_LENGTH), last);
            let report = self
                .run_query(move |reader| detect_anomalies(reader, range, DetectionDepth::Notification))
                .await?;
            self.alerts = self
                .settings
                .builder
                .finding_alerts(self.tenant, last, &report.findings);
            self.coverage.has_spans = report.evaluated_operations + report.skipped_operations > 0;
            return Ok(());
        }
        let result = self.track_incidents(end).await;
        // If one environment has failed, the others may still have new incidents.
        let tracker = self.tracker.lock().await;
        let incidents = tracker.incidents();
        self.coverage = tracker.coverage();
        self.alerts = self.settings.builder.incident_alerts(self.tenant, last, &incidents);
        result
    }

    async fn track_incidents(&self, end: UnixNanos) -> Result<(), QueryError> {
        let mut tracker = self.tracker.clone().lock_owned().await;
        let settings = self.settings.clone();
        self.run_query(move |reader| {
            let is_production = |environment: &str| settings.is_production(environment);
            let policy = PagingPolicy {
                critical_share: settings.critical_share,
                is_production: &is_production,
            };
            tracker.evaluate(reader, end, &policy)
        })
        .await
    }

    /// Runs `analyze` as one query of the tenant, within the limits of all queries.
    async fn run_query<T: Send + 'static>(
        &self,
        analyze: impl FnOnce(&AnalysisReader<'_>) -> Result<T, QueryError> + Send + 'static,
    ) -> Result<T, QueryError> {
        let tenant = self.tenant;
        let request = QueryRequest {
            caller: self.caller.clone(),
            text: "notifier: find anomalies".to_owned(),
            kind: ResultKind::Numbers,
            // Missing spans would hide an incident, or look like one.
            allow_partial: Some(false),
        };
        let mut session = self.runner.begin(tenant, None, request).await?;
        session.extrapolate();
        // One huge trace would otherwise fail all evaluations for as long as it is recent.
        session.tolerate_huge_traces();
        let session = Arc::new(session);
        // The worker thread keeps the session alive if this future is dropped, so cancel it explicitly.
        let _cancel_guard = session.cancel_guard();
        let runtime = Handle::current();
        let worker_session = session.clone();
        let analysis = session.run_on_pool(move |context| {
            let execute = |plan: QueryPlan| {
                // Shutdown does not wait for an evaluation. It cancels a task, whereas a timer polled here would panic.
                let session = worker_session.clone();
                let task = runtime.spawn(async move { session.execute(plan).await });
                while_blocked(|| runtime.block_on(task)).unwrap_or(Err(QueryError::Cancelled))
            };
            let reader = AnalysisReader {
                executor: &execute,
                context,
                tenant,
                filter: SpanFilter::All,
            };
            analyze(&reader)
        });
        let result = analysis.await?;
        session.mark_completed();
        Ok(result)
    }
}
