//! The leader thins days that have moved whole, one at a time and oldest first. It writes the thinned edition beside the whole one, and
//! one change names and shows it. Until then nothing has happened but objects that nobody needs. What follows is as on the disks: the
//! time to undo it is counted by `keeping`, and `rewrite` drops the edition that is left over.

use super::home::AtHome;
use super::ledger::Agreed;
use super::marker::JobId;
use super::sweep::Swept;
use super::{NodeBucket, Trouble, moved_run, run_of, runs_seen};
use crate::bucket::Bucket;
use crate::engine::store::Failpoint;
use common::cluster::{BinTime, BucketChange, KeepRules, ThinnedRuns};
use common::date::Date;
use common::time::UnixNanos;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// After a day has failed; each pause is twice as long as the one before. An attempt may read all of the day.
const PAUSES: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(3_600));

/// Days that could not be thinned. They hold up no other one.
#[derive(Default)]
pub(super) struct FailedDays {
    /// Other rules are tried at once
    rules: Option<KeepRules>,
    days: BTreeMap<u32, FailedDay>,
}

struct FailedDay {
    at: Instant,
    pause: Duration,
    why: String,
}

impl FailedDays {
    /// The day to try now.
    fn next(&mut self, now: &Agreed) -> Option<u32> {
        let facts = &now.facts;
        let due = now.days.days_to_thin(&facts.keeping, facts.today);
        let due: Vec<u32> = due.filter(|day| *day >= facts.first_day).collect();
        if self.rules != facts.keeping.rules {
            self.rules.clone_from(&facts.keeping.rules);
            self.days.clear();
        }
        self.days.retain(|day, _| due.contains(day));
        let is_ready = |day: &u32| self.days.get(day).is_none_or(|of| of.at.elapsed() >= of.pause);
        due.into_iter().find(is_ready)
    }

    fn add(&mut self, day: u32, why: String) {
        let pause = self.days.get(&day).map_or(PAUSES.0, |of| (2 * of.pause).min(PAUSES.1));
        let at = Instant::now();
        self.days.insert(day, FailedDay { at, pause, why });
    }

    fn first(&self) -> Option<String> {
        let (day, failed) = self.days.first_key_value()?;
        Some(format!("cannot downsample partition {}: {}", Date(*day), failed.why))
    }
}

impl NodeBucket {
    pub(super) async fn thin_if_due(
        &self,
        bucket: &Bucket,
        failed: &mut FailedDays,
        swept: &mut Swept,
    ) -> Result<(), Trouble> {
        let Some(now) = self.ledger.agreed().await? else {
            return Ok(());
        };
        let next = failed
            .next(&now)
            .filter(|_| now.days.job.is_none() && !now.must_erase() && self.trash_period().blocker.is_none());
        *self.thinning_failure.lock() = failed.first();
        let (Some(day), Some(rules)) = (next, &now.facts.keeping.rules) else {
            return Ok(());
        };
        let home = self.at_home(bucket).await?;
        let job @ JobId { generation, token } = home.next_job();
        let begin = BucketChange::BeginThinning { generation, token, day };
        self.ledger.change(begin).await?;
        let outcome = self.thin(bucket, &home, job, day, rules).await;
        swept.has_left(day);
        let Err(why) = outcome else { return Ok(()) };
        if self.is_wanted(generation, rules).await? {
            tracing::warn!(
                day = %Date(day), %why,
                "cannot downsample a partition in the bucket; keeping the full copy and retrying"
            );
            failed.add(day, why.to_string());
        }
        self.give_up(generation, None).await
    }

    async fn thin(
        &self,
        bucket: &Bucket,
        home: &AtHome,
        job: JobId,
        day: u32,
        rules: &KeepRules,
    ) -> Result<(), Trouble> {
        self.lease.record_job(bucket, &home.folder, job).await?;
        // Only now: no run changes while the job runs.
        let days = &self.ledger.newest().await?.days;
        let (generation, begun) = (job.generation, Instant::now());
        let (writer, mut runs) = (home.writer(generation), Vec::new());
        for whole in days.days.get(&day).into_iter().flat_map(|moved| &moved.runs) {
            if !self.is_wanted(generation, rules).await? {
                return Err(Trouble::Other("the attempt was aborted".to_owned()));
            }
            // A trace is kept whole if it goes on in another run: on the next day, or on the same one after a merge.
            let mut beside = runs_seen(days, None, |other| other.abs_diff(day) <= 1, Some(&whole.slots));
            beside.retain(|run| run.manifest != whole.manifest);
            let run = (bucket.thin(&self.engine, &run_of(day, whole), &beside, rules, &writer)).await?;
            runs.extend((run.spans > 0).then(|| moved_run(run, whole.slots.clone())));
            self.engine.hit(Failpoint::BucketEditionWritten)?;
        }
        let kept: u64 = runs.iter().map(|run| run.spans).sum();
        let thinned = ThinnedRuns {
            generation,
            day,
            runs,
            rules: rules.clone(),
            time: BinTime::new(0, self.trash_period().value, UnixNanos::now()),
        };
        self.ledger.change(BucketChange::Thinned(thinned.into())).await?;
        tracing::info!(day = %Date(day), kept, took = ?begun.elapsed(), "downsampled a partition in the bucket");
        Ok(self.engine.hit(Failpoint::BucketEditionShown)?)
    }

    /// Whether the job still runs, by the rules that are in force, and no erasure waits for it to end.
    async fn is_wanted(&self, generation: u64, rules: &KeepRules) -> Result<bool, Trouble> {
        let is_wanted = |now: Agreed| {
            let is_running = now.days.generation == generation && now.days.thinning().is_some();
            is_running && now.facts.keeping.rules.as_ref() == Some(rules) && !now.must_erase()
        };
        Ok(self.ledger.agreed().await?.is_some_and(is_wanted))
    }
}
