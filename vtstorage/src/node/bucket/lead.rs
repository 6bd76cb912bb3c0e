//! The leader's duties: days are moved when they are old enough, the disks let go of them later, and retention ends them.
//! Periods count by the leader's own uptime: a new one begins anew, so that things only get later.

use super::adopt::PredecessorListings;
use super::lease::{LeaseStatus, LeaseWatch};
use super::ledger::Agreed;
use super::sweep::Swept;
use super::thin::FailedDays;
use super::{Memory, NodeBucket, Trouble};
use crate::bucket::Bucket;
use crate::engine::store::Failpoint;
use common::cluster::{BucketChange, BucketDays, BucketHome, Level};
use common::date::Date;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// After a move has failed, at most: each attempt writes the whole day again.
const LONGEST_PAUSE: Duration = Duration::from_secs(3_600);
/// A marker that is ahead is noticed at least so often.
const LOOK_HOME: Duration = Duration::from_secs(60);

/// What a node remembers for as long as it leads.
#[derive(Default)]
pub(super) struct Leading {
    /// The folder and the generation that were found in order, and when
    found: Option<(Option<BucketHome>, u64, Instant)>,
    /// Since when days before each one are read from the bucket
    read_since: BTreeMap<u32, Instant>,
    /// The generation of the last move that has failed, and since when that is known
    failed: Option<(u64, Instant)>,
    lease_watch: Option<LeaseWatch>,
    predecessors: PredecessorListings,
    unthinned: FailedDays,
}

impl NodeBucket {
    pub(super) async fn lead(&self, bucket: &Bucket, memory: &mut Memory) -> Result<(), Trouble> {
        let now = self.ledger.agreed().await?.filter(|now| now.facts.today > 0);
        let is_upgraded = self.ledger.state().is_none_or(|state| state.level >= Level::RECOVERY);
        let Some(mut now) = now.filter(|now| is_upgraded && self.is_coordinator(now)) else {
            self.lease.set_status(LeaseStatus::NotHeld);
            memory.lead = Leading::default();
            *self.thinning_failure.lock() = None;
            return Ok(());
        };
        if memory.lead.found.is_none() {
            // Another leader may have left something anywhere.
            memory.swept = Swept::default();
        }
        if !memory.lead.has_found(&now.days) || self.lease.status() != LeaseStatus::Held {
            let Some(found) = self.find_home(bucket, &mut memory.lead.lease_watch).await? else {
                return Ok(());
            };
            now = found;
            memory.lead.found = Some((now.days.home.clone(), now.days.generation, Instant::now()));
        }
        let done = self.do_duties(bucket, &now, memory).await;
        if let (Err(_), Some((home, ..))) = (&done, &mut memory.lead.found) {
            // It may be why.
            *home = None;
        }
        done
    }

    async fn do_duties(&self, bucket: &Bucket, now: &Agreed, memory: &mut Memory) -> Result<(), Trouble> {
        let Memory { lead, stock, swept, .. } = memory;
        if now.days.rewound(now.facts.today).is_some() {
            return self.ledger.change(BucketChange::Rewind).await;
        }
        let followed = self.follow_predecessors(bucket, now, &mut lead.predecessors).await;
        let now = &self.ledger.current().await?;
        let rewritten = self.rewrite_if_due(bucket, now, &lead.predecessors, stock, swept).await;
        let released = self.release(bucket, now, lead, swept).await;
        let begun = self.begin_move(bucket, lead).await;
        // Last: it makes no room on a disk.
        let thinned = self.thin_if_due(bucket, &mut lead.unthinned, swept).await;
        rewritten.and(begun).and(released).and(followed).and(thinned)
    }

    async fn begin_move(&self, bucket: &Bucket, leading: &mut Leading) -> Result<(), Trouble> {
        let Some(now) = self.ledger.agreed().await? else {
            return Ok(());
        };
        let (day, due_before) = (now.days.next_day(now.facts.first_day), self.due_before(&now));
        if day >= due_before || now.days.job.is_some() || now.facts.holders.is_err() {
            return Ok(());
        }
        if day >= now.facts.final_before || leading.pauses(&now) {
            return Ok(());
        }
        let home = self.at_home(bucket).await?;
        let job = home.next_job();
        let begin = BucketChange::BeginMove {
            generation: job.generation,
            token: job.token,
            day,
            due_before,
            parts: home.now.parts(),
        };
        self.ledger.change(begin).await?;
        self.lease.record_job(bucket, &home.folder, job).await
    }

    /// Has the disks let go of days that have been read from the bucket for long enough.
    async fn release(
        &self,
        bucket: &Bucket,
        now: &Agreed,
        leading: &mut Leading,
        swept: &mut Swept,
    ) -> Result<(), Trouble> {
        let (since, on_disks_from) = (&mut leading.read_since, now.days.on_disks_from);
        // The disks keep the newest moved day even if queries read it from the bucket, as after an adoption or a loss of replicas:
        // downsampling the next day needs it to recognise traces that cross midnight.
        let releasable = now.days.read_before.min(now.days.moved_before.saturating_sub(1));
        since.entry(releasable).or_insert_with(Instant::now);
        since.retain(|before, _| *before > on_disks_from && *before <= releasable);
        let period = self.schedule().confirmed().map(|schedule| schedule.local_copy_period);
        let is_due = |(_, at): &(&u32, &Instant)| period.is_some_and(|period| at.elapsed() >= period);
        let Some(before) = since.iter().rfind(is_due).map(|(before, _)| *before) else {
            return Ok(());
        };
        // Once more: each object is still there, and the bucket has the record by which the day is found without this cluster.
        let home = self.at_home(bucket).await?;
        for day in home.now.days.days.range(on_disks_from..before).map(|(day, _)| *day) {
            let settle = Box::pin(swept.settle_own(bucket, &home, day));
            match self.while_owner(bucket, settle).await {
                Err(why) if why.is_loss() && home.now.days.is_on_disks(day) => {
                    tracing::warn!(day = %Date(day), %why, "moving a partition to the bucket again");
                    let why = why.to_string();
                    return self.ledger.change(BucketChange::MoveAgain { day, why }).await;
                }
                settled => settled?,
            }
        }
        self.ledger.change(BucketChange::Release { before }).await?;
        tracing::info!(before = %Date(before), "releasing the local copies of partitions that are in the bucket");
        Ok(self.engine.hit(Failpoint::BucketReleased)?)
    }
}

impl Leading {
    /// Whether the folder was found in order not long ago, and nothing was begun since.
    fn has_found(&self, days: &BucketDays) -> bool {
        self.found.as_ref().is_some_and(|(home, generation, at)| {
            home.is_some() && (home, *generation) == (&days.home, days.generation) && at.elapsed() < LOOK_HOME
        })
    }

    /// Whether it is too early to try again after moves that have failed.
    fn pauses(&mut self, now: &Agreed) -> bool {
        let Some((count, _)) = &now.days.failures else {
            return false;
        };
        let generation = now.days.generation;
        let known = self.failed.filter(|(failed, _)| *failed == generation);
        let (_, since) = *self.failed.insert(known.unwrap_or((generation, Instant::now())));
        since.elapsed() < Duration::from_secs(1 << (*count).min(12)).min(LONGEST_PAUSE)
    }
}
