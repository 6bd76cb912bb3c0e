//! Has what a node keeps of the bucket follow the days: the indexes of its slots on its disk, so that a recent trace is read without
//! asking the bucket, and how much each tenant has there.

use super::ledger::Agreed;
use super::{NodeBucket, Trouble, runs_seen, runs_within};
use crate::bucket::{Bucket, Run};
use crate::engine::store::Engine;
use common::cluster::{DayStock, DayStocks};
use common::ids::TenantId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Indexes that have gone missing, and slots that have come, are noticed so often.
const AGAIN: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Stocked {
    /// Of these runs
    of: Vec<Run>,
    /// When nothing of it has failed; `None` if something has since
    at: Option<Instant>,
    /// What each tenant has, by manifest
    tenants: BTreeMap<String, BTreeMap<TenantId, DayStock>>,
    stocks: Arc<BTreeMap<TenantId, DayStocks>>,
}

impl Stocked {
    /// Whether a day has spans of a tenant that no longer keeps it.
    pub(super) fn has_expired(&self, engine: &Engine, now: &Agreed) -> bool {
        let has_expired = |(tenant, days): (&TenantId, &DayStocks)| {
            (days.keys().next()).is_some_and(|day| !engine.stores_day_of(*tenant, *day))
        };
        self.stocks.iter().any(has_expired) && self.of == runs_within(&now.days, |_| true, None)
    }

    /// A run whose manifest cannot be read counts as empty.
    async fn count(&mut self, bucket: &Bucket, runs: &[Run]) -> Result<(), Trouble> {
        let (mut known, mut outcome) = (std::mem::take(&mut self.tenants), Ok(()));
        let mut stocks: BTreeMap<TenantId, DayStocks> = BTreeMap::new();
        for run in runs {
            let tenants = match known.remove(&run.manifest) {
                Some(tenants) => tenants,
                None => match bucket.tenants(run).await {
                    Ok(tenants) => tenants,
                    Err(why) => {
                        outcome = outcome.and(Err(why.into()));
                        continue;
                    }
                },
            };
            for (tenant, stock) in &tenants {
                let day = stocks.entry(*tenant).or_default().entry(run.day).or_default();
                *day = [*day, *stock].into_iter().sum();
            }
            self.tenants.insert(run.manifest.clone(), tenants);
        }
        self.stocks = stocks.into();
        outcome
    }
}

impl NodeBucket {
    pub(super) async fn take_stock(&self, bucket: &Bucket, stocked: &mut Stocked) -> Result<(), Trouble> {
        let Some(now) = self.ledger.agreed().await?.filter(|now| now.days.home.is_some()) else {
            return Ok(());
        };
        let all = runs_within(&now.days, |_| true, None);
        let is_current = stocked.of == all && stocked.at.is_some_and(|at| at.elapsed() < AGAIN);
        // Each of many runs would wait for its time limit.
        if is_current || self.unusable.lock().is_some() {
            return Ok(());
        }
        let own = runs_within(&now.days, |_| true, Some(&now.held_by(self.ledger.id()).slot_set()));
        let kept = bucket.keep(&all, &own).await;
        // As on the disks, a quota counts the whole edition until the day is final.
        let counted = stocked.count(bucket, &runs_seen(&now.days, None, |_| true, None)).await;
        self.engine
            .bucket_findings(|found| found.stocks = stocked.stocks.clone());
        let outcome = counted.and(kept.map_err(Trouble::from));
        (stocked.of, stocked.at) = (all, outcome.is_ok().then(Instant::now));
        outcome
    }
}
