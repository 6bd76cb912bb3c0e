//! Holds tenants to their quotas: counts what they store, and has their oldest days dropped or their spans refused. In a cluster the
//! leader does, and all nodes go by what it has written into the state.

use super::keeper::{KeeperError, TenantKeeper};
use common::cluster::{Level, QuotaVerdict, TenantChange, TenantDays};
use common::config::ByteSize;
use common::date::Date;
use common::ids::TenantId;
use metrics::{describe_gauge, gauge};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::sleep;

/// Between two counts.
const LOOK: Duration = Duration::from_secs(5);

impl TenantKeeper {
    /// For as long as it is awaited.
    pub async fn watch(self) {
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
        // The series are there before the first quota is, for dashboards and alerts.
        let mut shown = BTreeSet::from([TenantId::default()]);
        loop {
            if let Err(why) = self.hand_over().await {
                tracing::warn!(%why, "the cluster has not yet imported this node's per-tenant retentions and quotas");
            }
            match self.look(&mut shown).await {
                Ok(()) | Err(KeeperError::NoCluster) => {}
                Err(why) => tracing::warn!(%why, "cannot enforce tenant quotas at the moment"),
            }
            sleep(LOOK).await;
        }
    }

    /// A store that was alone has its cluster keep what it kept. Until then the bin has what is older than the general retention.
    async fn hand_over(&self) -> Result<(), KeeperError> {
        let state = self.cluster.as_ref().and_then(|(cluster, _)| cluster.state());
        let Some(state) = state.filter(|state| state.level >= Level::TENANTS) else {
            return Ok(());
        };
        let (own, _) = self.engine.own_tenants();
        if own.is_empty() {
            return Ok(());
        }
        let unknown = own.iter().filter(|(tenant, _)| state.tenants.get(*tenant).is_none());
        let policies: Vec<_> = unknown.map(|(tenant, days)| (tenant, days.policy)).collect();
        for (tenant, policy) in policies {
            self.change(TenantChange::Set { tenant, policy }).await?;
        }
        Ok(self.engine.forget_own_tenants().await?)
    }

    /// `shown` are the tenants that the metrics have named.
    async fn look(&self, shown: &mut BTreeSet<TenantId>) -> Result<(), KeeperError> {
        let is_in_charge = (self.cluster.as_ref()).is_none_or(|(cluster, _)| cluster.consensus().is_leader);
        let known = self.days()?.listed;
        let with_quota = known.iter().filter(|(_, days)| days.policy.max_bytes.is_some());
        let tenants: BTreeSet<TenantId> = with_quota.map(|(tenant, _)| tenant).filter(|_| is_in_charge).collect();
        for former in std::mem::replace(shown, tenants.clone()).difference(&tenants) {
            publish(*former, &TenantDays::default(), 0);
        }
        let census = self.census(tenants.iter().copied().collect()).await?;
        // After the count, which may take seconds.
        let all = self.days()?;
        for tenant in tenants {
            let (days, stocks) = (all.listed.days_of(tenant, &all.general), census.of(tenant));
            publish(tenant, &days, days.shown(stocks).bytes);
            let (policy, verdict) = (days.policy, days.judge(stocks, all.general.today.unwrap_or_default()));
            if verdict != days.verdict {
                let judged = TenantChange::Judge {
                    tenant,
                    policy,
                    verdict,
                };
                self.change(judged).await?;
                tell(tenant, &days, verdict);
            }
        }
        Ok(())
    }
}

fn publish(tenant: TenantId, days: &TenantDays, bytes: u64) {
    let used = days.policy.max_bytes.map_or(0.0, |most| bytes as f64 / most as f64);
    let labels = [("tenant", tenant.to_string())];
    gauge!("vt_tenant_quota_used_ratio", &labels).set(used);
    gauge!("vt_tenant_quota_refusing", &labels).set(f64::from(u8::from(days.verdict.is_full)));
    gauge!("vt_tenant_quota_dropping", &labels).set(f64::from(u8::from(days.is_cut_by_quota())));
}

fn tell(tenant: TenantId, before: &TenantDays, verdict: QuotaVerdict) {
    let quota = ByteSize::new(before.policy.max_bytes.unwrap_or_default());
    if verdict.first_day > before.verdict.first_day {
        let kept_from = Date(verdict.first_day);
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
