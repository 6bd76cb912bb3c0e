//! Deletes what no day needs, in this store's folder and in those that it has taken over: days that are no longer kept, runs that were
//! written anew, and what dead attempts left. The leader does whenever something has changed. Other nodes do after an attempt of their own
//! has failed, and as their part of an erasure: only a node itself knows that nothing that it has sent is still on its way.
//!
//! These other nodes cannot tell whether their leader holds the lease, and may be part of a clone. So they leave alone what a clone and
//! its original can disagree about without a new job in the marker: days that have expired, and the job that ran when they started.

use super::home::AtHome;
use super::marker::{JobId, Marker};
use super::{NodeBucket, Trouble, runs_seen, runs_within};
use crate::bucket::{Bucket, Run, Writer};
use crate::engine::store::Failpoint;
use common::cluster::{BucketDays, Erasure, Ownership, RecoveryChange};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::time::Instant;

/// What this node has swept.
#[derive(Default)]
pub(super) struct Swept {
    /// By day and store's folder: these had the runs and nothing else
    days: BTreeMap<(u32, String), Vec<Run>>,
    /// The state of the last sweep, unless this node has left something since
    by: Option<Arc<BucketDays>>,
    has_left: bool,
    /// All folders are looked at again each day: a node may have been killed while it wrote
    today: u32,
    /// The generation of the job that ran in the first state that this node saw, if one did
    first_job: Option<Option<u64>>,
    /// Since when this node has been sure that its cluster has a leader, while that job is the last one
    led_since: Option<Instant>,
}

/// What this job and earlier ones have written is named by the state, or never will be.
fn last_ended(home: &AtHome) -> Writer {
    let days = &home.now.days;
    home.writer(days.generation - u64::from(days.job.is_some()))
}

/// Nobody writes to a folder that was taken over, so all its generations have ended.
async fn taken_over(bucket: &Bucket, home: &AtHome, folder: &str) -> Result<Writer, Trouble> {
    let successor = Marker::read(bucket, folder)
        .await?
        .map(|stored| stored.marker.successor);
    // Any other store would have written the marker before it used the folder.
    if successor.is_some_and(|successor| successor.as_ref() != Some(&home.folder)) {
        let why = format!("another deployment now owns the folder {folder} in the bucket: nothing is deleted there");
        return Err(Trouble::Other(why));
    }
    Ok(Writer {
        owner: folder.to_owned(),
        generation: JobId::TAKEN_OVER.generation,
    })
}

impl Swept {
    /// This node may have written objects of a day that nobody needs.
    pub(super) fn has_left(&mut self, day: u32) {
        self.days.retain(|(swept, _), _| *swept != day);
        self.has_left = true;
    }

    /// As [`Self::settle`], in this store's own folder.
    pub(super) async fn settle_own(&mut self, bucket: &Bucket, home: &AtHome, day: u32) -> Result<(), Trouble> {
        self.settle(bucket, &home.now.days, &last_ended(home), day).await
    }

    /// Leaves in the folder of a day its runs, their record, and what a job that runs has written.
    async fn settle(&mut self, bucket: &Bucket, days: &BucketDays, writer: &Writer, day: u32) -> Result<(), Trouble> {
        // Who adopts the day gets the whole edition for as long as there is one.
        let recorded = runs_seen(days, None, |of| of == day, None);
        let mut runs = runs_within(days, |of| of == day, None);
        runs.retain(|run| !recorded.contains(run));
        bucket.settle(writer, day, &recorded, &runs).await?;
        if days.days.contains_key(&day) && days.job.is_none() {
            self.days.insert((day, writer.owner.clone()), [recorded, runs].concat());
        }
        Ok(())
    }

    /// A folder that fails holds up no other one.
    async fn sweep(&mut self, bucket: &Bucket, home: &AtHome, is_leader: bool) -> Result<(), Trouble> {
        let days = &home.now.days;
        self.days.retain(|(day, _), _| days.days.contains_key(day));
        let mut outcome = self.sweep_folder(bucket, home, &last_ended(home), is_leader).await;
        for (folder, _) in days.predecessors.iter().filter(|(_, known)| known.is_writable()) {
            let swept = match taken_over(bucket, home, folder).await {
                Ok(writer) => self.sweep_folder(bucket, home, &writer, is_leader).await,
                Err(why) => Err(why),
            };
            outcome = outcome.and(swept);
        }
        outcome
    }

    /// A day that fails holds up no other one.
    async fn sweep_folder(
        &mut self,
        bucket: &Bucket,
        home: &AtHome,
        writer: &Writer,
        is_leader: bool,
    ) -> Result<(), Trouble> {
        let days = &home.now.days;
        let mut all: BTreeSet<u32> = bucket.days(&writer.owner).await?.into_iter().collect();
        if writer.owner == home.folder {
            all.extend(days.days.keys());
        }
        let mut outcome = Ok(());
        for day in all {
            let is_gone = !days.days.contains_key(&day) && day < days.next_day(home.now.facts.first_day);
            let runs = runs_within(days, |of| of == day, None);
            if is_gone && !is_leader {
                continue;
            } else if is_gone && days.job.is_none() {
                outcome = outcome.and(bucket.delete_day(writer, day).await.map_err(Trouble::from));
            } else if self.days.get(&(day, writer.owner.clone())) != Some(&runs) {
                outcome = outcome.and(self.settle(bucket, days, writer, day).await);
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
        let running = now.days.job.as_ref().map(|_| now.days.generation);
        let first_job = *swept.first_job.get_or_insert(running);
        if swept.today != now.facts.today {
            (swept.today, swept.by) = (now.facts.today, None);
            swept.days.clear();
        }
        let (node, erased) = (self.ledger.id(), self.engine.bucket_findings(|found| found.erased));
        let is_owed = |of: &Erasure| of.number > erased && !of.done_by.contains(&node);
        let owes_erasure = (now.erasures.in_force()).any(|of| is_owed(of) && now.days.is_free_of(of.number));
        let has_changed = self.ledger.leads() && swept.by.as_ref() != Some(&now.days) && now.days.job.is_none();
        if !(owes_erasure || has_changed || swept.has_left) || !self.may_write(&now) {
            return Ok(());
        }
        let home = self.at_home(bucket).await?;
        let days = &home.now.days;
        let is_leader = self.ledger.leads() && self.lease.holds(&home.marker);
        if !is_leader && first_job == Some(days.generation) {
            // Within a period, the leader of a clone has found the original alive, and has left the folder.
            if swept.led_since.get_or_insert_with(Instant::now).elapsed() < self.lease.period() {
                return Ok(());
            }
        }
        self.engine.hit(Failpoint::BucketSweep)?;
        bucket.forget_all_but(&runs_within(days, |_| true, None)).await?;
        self.while_owner(bucket, Box::pin(swept.sweep(bucket, &home, is_leader)))
            .await?;
        (swept.by, swept.has_left) = (Some(days.clone()), false);
        let orders = home.now.erasures.0.iter().map(|of| of.number);
        let erased = orders.filter(|number| days.is_free_of(*number)).max();
        self.engine
            .bucket_findings(|found| found.erased = erased.unwrap_or_default());
        let mut predecessors = days.predecessors.values();
        if is_leader && predecessors.any(|predecessor| predecessor.ownership == Ownership::Sweeping) {
            self.recover(RecoveryChange::EndSweep).await?;
            tracing::info!("the takeover is complete");
        }
        Ok(())
    }
}
