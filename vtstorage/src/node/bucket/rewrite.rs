//! The leader writes days anew: without what is erased, without tenants that no longer keep them, without an edition that is never
//! shown again, and without lost objects where an operator says so. Days that are adopted come the same way, so that nothing erased comes
//! back with them.

use super::adopt::{PendingAdoption, PredecessorListings};
use super::home::AtHome;
use super::ledger::Agreed;
use super::marker::JobId;
use super::stock::Stocked;
use super::sweep::Swept;
use super::{NodeBucket, Trouble, moved_run, run_of};
use crate::bucket::{Bucket, Removal, Writer};
use crate::engine::store::Failpoint;
use common::cluster::{BucketChange, Erasure, MovedDay, MovedRun, ThinStage};
use common::date::Date;
use common::erasure::{ErasureList, sha256};
use std::sync::Arc;

impl NodeBucket {
    pub(super) async fn rewrite_if_due(
        &self,
        bucket: &Bucket,
        now: &Agreed,
        predecessors: &PredecessorListings,
        stock: &Stocked,
        swept: &mut Swept,
    ) -> Result<(), Trouble> {
        let days = &now.days;
        let has_surplus = |(day, moved): (&u32, &MovedDay)| moved.has_surplus(now.facts.keeping.days.get(day));
        let adoptions = predecessors.due(now);
        let has_other_work =
            !adoptions.is_empty() || stock.has_expired(&self.engine, now) || days.days.iter().any(has_surplus);
        // One that is found here was left by another leader, or by this one before it stopped.
        let is_unfinished = days.job.is_some() && days.moving().is_none();
        let is_urgent =
            now.must_erase() || is_unfinished || days.to_repair.iter().any(|day| days.days.contains_key(day));
        if !(is_urgent || (has_other_work && days.job.is_none())) {
            return Ok(());
        }
        let home = self.at_home(bucket).await?;
        let job @ JobId { generation, token } = home.next_job();
        let begin = BucketChange::BeginRewrite { generation, token };
        self.ledger.change(begin).await?;
        let rewritten = async {
            self.lease.record_job(bucket, &home.folder, job).await?;
            let adopted = self.adopt_all(bucket, &home, generation, &adoptions, swept).await;
            self.rewrite_all(bucket, &home, generation, swept).await?;
            Ok(adopted)
        };
        match rewritten.await {
            // A partition that cannot be adopted holds up no erasure.
            Ok(adopted) => self
                .ledger
                .change(BucketChange::EndRewrite { generation })
                .await
                .and(adopted),
            Err(why) => self.give_up(generation, None).await.and(Err(why)),
        }
    }

    /// A job that removes what the erasures after number `erased` name.
    async fn begin_rewrite<'a>(
        &'a self,
        bucket: &'a Bucket,
        writer: Writer,
        erased: impl FnOnce(&Agreed) -> u64,
    ) -> Result<Rewrite<'a>, Trouble> {
        // Only now: it has all erasures that the job will count as carried out.
        let now = self.ledger.newest().await?;
        let erased = erased(&now);
        let mut lists = Vec::new();
        for erasure in now.erasures.in_force().filter(|erasure| erasure.number > erased) {
            lists.push(self.list_of(erasure).await?);
        }
        Ok(Rewrite {
            node: self,
            bucket,
            writer,
            now,
            lists,
        })
    }

    /// A day that fails holds up no other one.
    async fn adopt_all(
        &self,
        bucket: &Bucket,
        home: &AtHome,
        generation: u64,
        adoptions: &[PendingAdoption],
        swept: &mut Swept,
    ) -> Result<(), Trouble> {
        if adoptions.is_empty() {
            return Ok(());
        }
        let rewrite = self.begin_rewrite(bucket, home.writer(generation), |_| 0).await?;
        let mut outcome = Ok(());
        for adoption in adoptions {
            outcome = outcome.and(rewrite.adopt(adoption).await);
            swept.has_left(adoption.day);
        }
        outcome
    }

    /// A day that fails holds up no other one.
    async fn rewrite_all(
        &self,
        bucket: &Bucket,
        home: &AtHome,
        generation: u64,
        swept: &mut Swept,
    ) -> Result<(), Trouble> {
        let writer = home.writer(generation);
        let rewrite = self.begin_rewrite(bucket, writer, |now| now.days.erased).await?;
        let days = &rewrite.now.days;
        let mut outcome = Ok(());
        for (&day, known) in &days.days {
            let put = match rewrite.day(day, known.clone()).await {
                Ok(moved) if moved == *known && !days.to_repair.contains(&day) => continue,
                Ok(moved) => self.put(generation, day, moved).await,
                Err(why) => Err(why),
            };
            swept.has_left(day);
            outcome = outcome.and(put);
        }
        outcome
    }

    async fn put(&self, generation: u64, day: u32, moved: MovedDay) -> Result<(), Trouble> {
        self.engine.hit(Failpoint::BucketRewritten)?;
        self.ledger.change(BucketChange::Put { generation, day, moved }).await
    }

    /// This node's own pass fetches a list that it lacks.
    async fn list_of(&self, erasure: &Erasure) -> Result<Arc<ErasureList>, Trouble> {
        let text = self.engine.erasure_list(erasure.order.id).await?;
        let hash = erasure.order.list_sha256.clone();
        let read = move || ErasureList::parse(&text.filter(|text| sha256(text) == hash)?).ok();
        let list = tokio::task::spawn_blocking(read).await.ok().flatten();
        let missing = || {
            Trouble::Other(format!(
                "this node has not received the list of erasure {} yet",
                erasure.number
            ))
        };
        list.map(Arc::new).ok_or_else(missing)
    }
}

/// One job.
pub(super) struct Rewrite<'a> {
    pub(super) node: &'a NodeBucket,
    pub(super) bucket: &'a Bucket,
    pub(super) writer: Writer,
    /// As it was after the job had begun
    pub(super) now: Agreed,
    lists: Vec<Arc<ErasureList>>,
}

impl Rewrite<'_> {
    /// What a day is to be.
    async fn day(&self, day: u32, mut moved: MovedDay) -> Result<MovedDay, Trouble> {
        self.drop_surplus(day, &mut moved).await?;
        if self.now.days.to_repair.contains(&day) {
            moved.runs = self.salvaged(day, &moved.runs).await?;
        }
        moved.runs = self.sifted(day, &moved.runs).await?;
        if let Some(thinned) = &mut moved.thinned {
            *thinned = self.sifted(day, thinned).await?;
        }
        Ok(moved)
    }

    /// Of two editions, leaves those that can still be shown.
    async fn drop_surplus(&self, day: u32, moved: &mut MovedDay) -> Result<(), Trouble> {
        let record = self.now.facts.keeping.days.get(&day).filter(|of| of.is_shown());
        let (Some(record), Some(thinned)) = (record, moved.thinned.take()) else {
            return Ok(());
        };
        let is_final = record.stage == ThinStage::Final;
        // Half a day has passed since it was read back, and it is about to be all that there is.
        if (is_final || self.now.days.to_repair.contains(&day)) && !self.is_sound(day, &thinned).await? {
            tracing::warn!(
                day = %Date(day),
                "objects of a downsampled partition are missing from the bucket: reverting to the full copy, which \
                 will be downsampled again"
            );
            let generation = self.writer.generation;
            return (self.node.ledger.change(BucketChange::ThinAgain { generation, day })).await;
        }
        match is_final {
            true => moved.runs = thinned,
            false => moved.thinned = Some(thinned),
        }
        Ok(())
    }

    async fn is_sound(&self, day: u32, runs: &[MovedRun]) -> Result<bool, Trouble> {
        for run in runs {
            if !self.bucket.is_sound(&run_of(day, run)).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Without the objects that are lost.
    pub(super) async fn salvaged(&self, day: u32, runs: &[MovedRun]) -> Result<Vec<MovedRun>, Trouble> {
        let mut left = Vec::new();
        for before in runs {
            let run = self.bucket.salvage(&run_of(day, before), &self.writer).await?;
            left.extend(run.map(|run| moved_run(run, before.slots.clone())));
        }
        // In a folder that has been unmounted meanwhile, all seems to be missing.
        self.node.at_home(self.bucket).await?;
        left.retain(|run| run.spans > 0);
        let spans = |runs: &[MovedRun]| runs.iter().map(|run| run.spans).sum::<u64>();
        let lost = spans(runs) - spans(&left);
        tracing::warn!(
            day = %Date(day), lost,
            "discarded the lost objects of a partition in the bucket, as requested by an operator"
        );
        Ok(left)
    }

    /// Without what is erased, and without tenants that no longer keep the day.
    pub(super) async fn sifted(&self, day: u32, runs: &[MovedRun]) -> Result<Vec<MovedRun>, Trouble> {
        let mut left = Vec::new();
        for before in runs {
            let run = run_of(day, before);
            let tenants = self.bucket.tenants(&run).await?;
            let is_concerned = |list: &&Arc<ErasureList>| tenants.contains_key(&list.tenant());
            let expired = tenants.keys().filter(|of| !self.node.engine.stores_day_of(**of, day));
            let removal = Removal {
                lists: self.lists.iter().filter(is_concerned).cloned().collect(),
                tenants: expired.copied().collect(),
                ..Removal::default()
            };
            let after = match removal.lists.is_empty() && removal.tenants.is_empty() {
                true => None,
                false => self.bucket.rewrite(&run, &removal, &self.writer).await?,
            };
            left.push(moved_run(after.unwrap_or(run), before.slots.clone()));
        }
        left.retain(|run| run.spans > 0);
        Ok(left)
    }
}
