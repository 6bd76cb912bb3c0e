//! Enforces tenant quotas: measures each tenant's usage, and drops its oldest partitions or rejects its spans. In a
//! cluster the leader does this, and all nodes follow the verdict that it commits to the cluster state.

use super::service::TenantPolicyService;
use crate::job::{BackgroundJob, JobRunner};
use crate::lifecycle::metadata_store::MetadataError;
use common_base::backoff::Backoff;
use common_base::config::ByteSize;
use common_cluster::{QuotaVerdict, TenantChange, TenantRetention};
use common_model::ids::TenantId;
use metrics::{describe_gauge, gauge};
use std::collections::BTreeSet;
use std::time::Duration;

struct QuotaJob {
    service: TenantPolicyService,
    /// The tenants that currently have metrics.
    exported: BTreeSet<TenantId>,
}

impl BackgroundJob for QuotaJob {
    const NAME: &'static str = "tenant_quotas";
    const INTERVAL: Duration = Duration::from_secs(5);
    /// No backoff, because tenants can exceed their quotas until the next successful step.
    const BACKOFF: Backoff = Backoff::new(Duration::ZERO, Duration::ZERO);
    const STARTS_IMMEDIATELY: bool = true;
    type Error = MetadataError;

    async fn step(&mut self) -> Result<(), MetadataError> {
        match self.service.check_quotas(&mut self.exported).await {
            Err(MetadataError::NoCluster) => Ok(()),
            result => result,
        }
    }
}

impl TenantPolicyService {
    /// Enforces quotas until the future is dropped.
    pub(crate) async fn enforce_quotas(self) {
        describe_gauge!(
            "vt_tenant_quota_used_ratio",
            "Fraction of its storage quota that a tenant uses. In a cluster, only the leader reports it"
        );
        describe_gauge!(
            "vt_tenant_quota_refusing",
            "1 while a tenant's spans are rejected because it has used up its storage quota"
        );
        describe_gauge!(
            "vt_tenant_quota_dropping",
            "1 while a tenant keeps fewer days than its retention because of its storage quota"
        );
        // The series exist before the first quota does, for dashboards and alerts.
        let exported = BTreeSet::from([TenantId::default()]);
        // State changes do not wake this job: usage grows with time, and each step sends a request to every node.
        JobRunner::default()
            .run(QuotaJob {
                service: self,
                exported,
            })
            .await;
    }

    /// Checks all quotas once. `exported` holds the tenants that currently have metrics.
    async fn check_quotas(&self, exported: &mut BTreeSet<TenantId>) -> Result<(), MetadataError> {
        let is_leader = self.metadata.is_leader();
        let overrides = self.snapshot()?.overrides;
        let with_quota = overrides
            .iter()
            .filter(|(_, retention)| retention.policy.max_bytes.is_some());
        let tenants: BTreeSet<TenantId> = with_quota.map(|(tenant, _)| tenant).filter(|_| is_leader).collect();
        for former in std::mem::replace(exported, tenants.clone()).difference(&tenants) {
            publish_metrics(*former, &TenantRetention::default(), 0);
        }
        let usage = self.collect_usage(tenants.iter().copied().collect()).await?;
        // Read the state again, because collecting the usage may take seconds.
        let snapshot = self.snapshot()?;
        for tenant in tenants {
            let retention = snapshot.overrides.get_or_default(tenant, &snapshot.defaults);
            let usage_by_day = usage.for_tenant(tenant);
            publish_metrics(tenant, &retention, retention.visible_usage(usage_by_day).bytes);
            let policy = retention.policy;
            let verdict = usage.evaluate_quota(tenant, &retention, snapshot.defaults.today.unwrap_or_default());
            if verdict != retention.verdict {
                let quota_change = TenantChange::RecordVerdict {
                    tenant,
                    policy,
                    verdict,
                };
                self.commit(quota_change).await?;
                log_verdict_change(tenant, &retention, verdict);
            }
        }
        Ok(())
    }
}

fn publish_metrics(tenant: TenantId, retention: &TenantRetention, bytes: u64) {
    let used = retention
        .policy
        .max_bytes
        .map_or(0.0, |max_bytes| bytes as f64 / max_bytes as f64);
    let labels = [("tenant", tenant.to_string())];
    gauge!("vt_tenant_quota_used_ratio", &labels).set(used);
    gauge!("vt_tenant_quota_refusing", &labels).set(f64::from(u8::from(retention.verdict.is_full)));
    gauge!("vt_tenant_quota_dropping", &labels).set(f64::from(u8::from(retention.is_limited_by_quota())));
}

fn log_verdict_change(tenant: TenantId, before: &TenantRetention, verdict: QuotaVerdict) {
    let quota = ByteSize::new(before.policy.max_bytes.unwrap_or_default());
    if verdict.first_day > before.verdict.first_day {
        let kept_from = verdict.first_day;
        tracing::warn!(
            %tenant, %quota, %kept_from,
            "a tenant has reached its quota: moving its oldest partitions to the trash"
        );
    }
    match (before.verdict.is_full, verdict.is_full) {
        (false, true) => tracing::warn!(%tenant, %quota, "a tenant has used up its quota: its spans are rejected"),
        (true, false) => tracing::info!(%tenant, %quota, "a tenant is within its quota again: its spans are accepted"),
        _ => {}
    }
}
