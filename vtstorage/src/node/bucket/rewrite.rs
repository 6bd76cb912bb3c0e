//! The leader writes days anew: without what is erased, without tenants that no longer keep them, without an edition that is never
//! shown again, and without lost objects where an operator says so. Days that are adopted come the same way, so that nothing erased comes
//! back with them.

use super::home::{AtHome, Note, write_note};
use super::ledger::Agreed;
use super::stock::Stocked;
use super::sweep::Swept;
use super::{NodeBucket, Trouble, moved_run, run_of};
use crate::bucket::{Bucket, Removal, Writer};
use crate::engine::store::Failpoint;
use common::cluster::{BucketChange, DayOrigin, Erasure, MovedDay, MovedRun, ThinStage};
use common::date::Date;
use common::erasure::{ErasureList, sha256};
use std::collections::BTreeMap;
use std::sync::Arc;

/// So many folders are named where the one to adopt is not there.
const NAMED_FOLDERS: usize = 10;

/// The days in the folder that `--bucket.adopt` names.
#[derive(Default)]
pub(super) struct Adoptable(BTreeMap<u32, MovedDay>);

impl Adoptable {
    /// Reads them, unless that is done.
    pub(super) async fn read(&mut self, bucket: &Bucket, folder: Option<&str>) -> Result<(), Trouble> {
        let Some(folder) = folder.filter(|_| self.0.is_empty()) else {
            return Ok(());
        };
        for (run, slots) in bucket.adopt(folder).await? {
            let empty = || MovedDay::new(Vec::new(), DayOrigin::Adopted(folder.to_owned()));
            let day = self.0.entry(run.day).or_insert_with(empty);
            day.runs.push(moved_run(run, slots));
        }
        if self.0.is_empty() {
            let mut folders = bucket.owners().await?;
            folders.truncate(NAMED_FOLDERS);
            return Err(Trouble::Other(format!(
                "--bucket.adopt={folder}: there is no day in such a folder; the bucket has {folders:?}"
            )));
        }
        Ok(())
    }

    /// Those that are young enough to be kept, and that the store has nothing of.
    fn due<'a>(&'a self, now: &'a Agreed) -> impl Iterator<Item = (&'a u32, &'a MovedDay)> {
        let own = now.days.home.as_ref().map(|home| &home.folder);
        self.0.range(now.facts.first_day..).filter(move |(day, moved)| {
            let DayOrigin::Adopted(folder) = &moved.origin else {
                return false;
            };
            own != Some(folder) && now.days.may_adopt(**day, folder)
        })
    }
}

impl NodeBucket {
    pub(super) async fn rewrite_if_due(
        &self,
        bucket: &Bucket,
        now: &Agreed,
        adoptable: &Adoptable,
        stock: &Stocked,
        swept: &mut Swept,
    ) -> Result<(), Trouble> {
        let days = &now.days;
        let has_surplus = |(day, moved): (&u32, &MovedDay)| moved.has_surplus(now.facts.keeping.days.get(day));
        let has_other_work = adoptable.due(now).next().is_some()
            || stock.has_expired(&self.engine, now)
            || days.days.iter().any(has_surplus);
        // One that is found here was left by another leader, or by this one before it stopped.
        let is_unfinished = days.job.is_some() && days.moving().is_none();
        let is_urgent = now.must_erase() || is_unfinished || !days.to_repair.is_empty();
        if !(is_urgent || (has_other_work && days.job.is_none())) {
            return Ok(());
        }
        let home = self.at_home(bucket).await?;
        let job @ Note { generation, token } = home.next_job();
        let begin = BucketChange::BeginRewrite { generation, token };
        self.ledger.change(begin).await?;
        match self.rewrite_all(bucket, &home, job, adoptable, swept).await {
            Ok(()) => self.ledger.change(BucketChange::EndRewrite { generation }).await,
            Err(why) => self.give_up(generation, None).await.and(Err(why)),
        }
    }

    /// A day that fails holds up no other one.
    async fn rewrite_all(
        &self,
        bucket: &Bucket,
        home: &AtHome,
        job: Note,
        adoptable: &Adoptable,
        swept: &mut Swept,
    ) -> Result<(), Trouble> {
        write_note(bucket, &home.folder, job).await?;
        // Only now: it has all erasures that the job will count as carried out.
        let now = self.ledger.newest().await?;
        let mut days: BTreeMap<&u32, &MovedDay> = now.days.days.iter().collect();
        days.extend(adoptable.due(&now));
        let is_known = |day: &u32, moved: &MovedDay| now.days.days.get(day) == Some(moved);
        let adopts = days.iter().any(|(day, moved)| !is_known(day, moved));
        let mut lists = Vec::new();
        for erasure in now.erasures.in_force() {
            if adopts || erasure.number > now.days.erased {
                lists.push(self.list_of(erasure).await?);
            }
        }
        let rewrite = Rewrite {
            node: self,
            bucket,
            writer: home.writer(job.generation),
            now: &now,
            lists,
        };
        let mut outcome = Ok(());
        for (&day, moved) in days {
            let put = match rewrite.day(day, moved.clone()).await {
                Ok(moved) if is_known(&day, &moved) && !now.days.to_repair.contains(&day) => continue,
                Ok(moved) => self.put(job.generation, day, moved).await,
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
        let missing = || Trouble::Other(format!("the list of erasure {} is not here yet", erasure.number));
        list.map(Arc::new).ok_or_else(missing)
    }
}

/// One job.
struct Rewrite<'a> {
    node: &'a NodeBucket,
    bucket: &'a Bucket,
    writer: Writer,
    /// As it was after the job had begun
    now: &'a Agreed,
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
            tracing::warn!(day = %Date(day), "some of a thinned day is lost in the bucket: it is whole again, and thinned anew");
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
    async fn salvaged(&self, day: u32, runs: &[MovedRun]) -> Result<Vec<MovedRun>, Trouble> {
        let mut left = Vec::new();
        for before in runs {
            let run = self.bucket.salvage(&run_of(day, before), &self.writer).await?;
            left.extend(run.map(|run| moved_run(run, before.slots.clone())));
        }
        // In a folder that has been unmounted meanwhile, all seems to be missing.
        self.node.at_home(self.bucket).await?;
        let spans = |runs: &[MovedRun]| runs.iter().map(|run| run.spans).sum::<u64>();
        let lost = spans(runs) - spans(&left);
        tracing::warn!(day = %Date(day), lost, "a day in the bucket does without its lost objects, as an operator has ordered");
        Ok(left)
    }

    /// Without what is erased, and without tenants that no longer keep the day.
    async fn sifted(&self, day: u32, runs: &[MovedRun]) -> Result<Vec<MovedRun>, Trouble> {
        let mut left = Vec::new();
        for before in runs {
            let run = run_of(day, before);
            let tenants = self.bucket.tenants(&run).await?;
            let is_concerned = |list: &&Arc<ErasureList>| tenants.contains_key(&list.tenant());
            let expired = tenants.keys().filter(|of| !self.node.engine.stores_day_of(**of, day));
            let removal = Removal {
                lists: self.lists.iter().filter(is_concerned).cloned().collect(),
                tenants: expired.copied().collect(),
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
