//! The leader writes days anew: without what is erased, and without tenants that no longer keep them. Days that are adopted come the
//! same way, so that nothing erased comes back with them.

use super::home::{AtHome, write_note};
use super::ledger::Agreed;
use super::stock::Stocked;
use super::sweep::Swept;
use super::{NodeBucket, Trouble, moved_run, run_of};
use crate::bucket::{Bucket, Removal, Writer};
use crate::engine::store::Failpoint;
use common::cluster::{BucketChange, DayOrigin, Erasure, MovedDay};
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
            let empty = || MovedDay {
                runs: Vec::new(),
                origin: DayOrigin::Adopted(folder.to_owned()),
            };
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
        let must_erase = !days.days.is_empty() && now.erasures.in_force().any(|of| of.number > days.erased);
        let has_other_work = adoptable.due(now).next().is_some() || stock.has_expired(&self.engine, now);
        // One that is found here was left by another leader.
        let is_unfinished = days.job.is_some() && days.moving().is_none();
        if !(must_erase || is_unfinished || (has_other_work && days.job.is_none())) {
            return Ok(());
        }
        let home = self.at_home(bucket).await?;
        let generation = home.now.days.generation + 1;
        self.ledger.change(BucketChange::BeginRewrite { generation }).await?;
        match self.rewrite_all(bucket, &home, adoptable, swept).await {
            Ok(()) => self.ledger.change(BucketChange::EndRewrite { generation }).await,
            Err(why) => self.give_up(generation, None).await.and(Err(why)),
        }
    }

    /// A day that fails holds up no other one.
    async fn rewrite_all(
        &self,
        bucket: &Bucket,
        home: &AtHome,
        adoptable: &Adoptable,
        swept: &mut Swept,
    ) -> Result<(), Trouble> {
        let writer = home.writer(home.now.days.generation + 1);
        write_note(bucket, &writer.owner, writer.generation).await?;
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
        let mut outcome = Ok(());
        for (&day, moved) in days {
            let put = match self.rewrite(bucket, &writer, (day, moved), &lists).await {
                Ok(moved) if is_known(&day, &moved) => continue,
                Ok(moved) => self.put(writer.generation, day, moved).await,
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

    async fn rewrite(
        &self,
        bucket: &Bucket,
        writer: &Writer,
        (day, moved): (u32, &MovedDay),
        lists: &[Arc<ErasureList>],
    ) -> Result<MovedDay, Trouble> {
        let mut runs = Vec::new();
        for before in &moved.runs {
            let run = run_of(day, before);
            let tenants = bucket.tenants(&run).await?;
            let is_concerned = |list: &&Arc<ErasureList>| tenants.contains_key(&list.tenant());
            let expired = tenants.keys().filter(|of| !self.engine.stores_day_of(**of, day));
            let removal = Removal {
                lists: lists.iter().filter(is_concerned).cloned().collect(),
                tenants: expired.copied().collect(),
            };
            let after = match removal.lists.is_empty() && removal.tenants.is_empty() {
                true => None,
                false => bucket.rewrite(&run, &removal, writer).await?,
            };
            runs.push(moved_run(after.unwrap_or(run), before.slots.clone()));
        }
        runs.retain(|run| run.spans > 0);
        let origin = moved.origin.clone();
        Ok(MovedDay { runs, origin })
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
