//! Deletes in this store's folder what no day needs: days that are no longer kept, runs that were written anew, and what dead attempts
//! left. The leader does whenever something has changed. Other nodes do after an attempt of their own has failed, and as their part of an
//! erasure: only a node itself knows that nothing that it has sent is still on its way.

use super::home::AtHome;
use super::{NodeBucket, Trouble, runs_seen, runs_within};
use crate::bucket::{Bucket, Run, Writer};
use crate::engine::store::Failpoint;
use common::cluster::{BucketDays, Erasure};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What this node has swept.
#[derive(Default)]
pub(super) struct Swept {
    /// Days whose folders had these runs and nothing else
    days: BTreeMap<u32, Vec<Run>>,
    /// The state of the last sweep, unless this node has left something since
    by: Option<Arc<BucketDays>>,
    has_left: bool,
    /// All folders are looked at again each day: a node may have been killed while it wrote
    today: u32,
}

/// What this job and earlier ones have written is named by the state, or never will be.
fn last_ended(home: &AtHome) -> Writer {
    let days = &home.now.days;
    home.writer(days.generation - u64::from(days.job.is_some()))
}

impl Swept {
    /// This node may have written objects of a day that nobody needs.
    pub(super) fn has_left(&mut self, day: u32) {
        self.days.remove(&day);
        self.has_left = true;
    }

    /// Leaves in the folder of a day its runs, their record, and what a job that runs has written.
    pub(super) async fn settle(&mut self, bucket: &Bucket, home: &AtHome, day: u32) -> Result<(), Trouble> {
        let days = &home.now.days;
        // Who adopts the day gets the whole edition for as long as there is one.
        let recorded = runs_seen(days, None, |of| of == day, None);
        let mut runs = runs_within(days, |of| of == day, None);
        runs.retain(|run| !recorded.contains(run));
        bucket.settle(&last_ended(home), day, &recorded, &runs).await?;
        if days.days.contains_key(&day) && days.job.is_none() {
            self.days.insert(day, [recorded, runs].concat());
        }
        Ok(())
    }

    /// A day that fails holds up no other one.
    async fn sweep(&mut self, bucket: &Bucket, home: &AtHome) -> Result<(), Trouble> {
        let days = &home.now.days;
        self.days.retain(|day, _| days.days.contains_key(day));
        let folders = bucket.days(&home.folder).await?;
        let all: BTreeSet<u32> = folders.into_iter().chain(days.days.keys().copied()).collect();
        let mut outcome = Ok(());
        for day in all {
            let is_gone = !days.days.contains_key(&day) && day < days.next_day(home.now.facts.first_day);
            if is_gone && days.job.is_none() {
                outcome = outcome.and(bucket.delete_day(&last_ended(home), day).await.map_err(Trouble::from));
            } else if self.days.get(&day) != Some(&runs_within(days, |of| of == day, None)) {
                outcome = outcome.and(self.settle(bucket, home, day).await);
            }
        }
        outcome
    }
}

impl NodeBucket {
    pub(super) async fn sweep_if_due(&self, bucket: &Bucket, swept: &mut Swept) -> Result<(), Trouble> {
        let Some(now) = self.ledger.agreed().await?.filter(|now| now.days.home.is_some()) else {
            return Ok(());
        };
        if swept.today != now.facts.today {
            (swept.today, swept.by) = (now.facts.today, None);
            swept.days.clear();
        }
        let (node, erased) = (self.ledger.id(), self.engine.bucket_findings(|found| found.erased));
        let is_owed = |of: &Erasure| of.number > erased && !of.done_by.contains(&node);
        let owes_erasure = (now.erasures.in_force()).any(|of| is_owed(of) && now.days.is_free_of(of.number));
        let has_changed = self.ledger.leads() && swept.by.as_ref() != Some(&now.days) && now.days.job.is_none();
        if !(owes_erasure || has_changed || swept.has_left) {
            return Ok(());
        }
        let home = self.at_home(bucket).await?;
        let days = &home.now.days;
        self.engine.hit(Failpoint::BucketSweep)?;
        bucket.forget_all_but(&runs_within(days, |_| true, None)).await?;
        swept.sweep(bucket, &home).await?;
        (swept.by, swept.has_left) = (Some(days.clone()), false);
        let orders = home.now.erasures.0.iter().map(|of| of.number);
        let erased = orders.filter(|number| days.is_free_of(*number)).max();
        self.engine
            .bucket_findings(|found| found.erased = erased.unwrap_or_default());
        Ok(())
    }
}
