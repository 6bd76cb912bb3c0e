//! A node's part in the move of a day: it writes the slots that it was given, reads them back, and tells the others what it has of all
//! its slots. The consensus compares that.

use super::home::AtHome;
use super::sweep::Swept;
use super::{NodeBucket, Trouble, moved_run};
use crate::bucket::{Bucket, RUN_SPANS};
use crate::engine::store::Failpoint;
use crate::leaf::Leaf;
use common::cluster::{BucketChange, BucketDays, Copied, Extent, Slot, SlotDigest, SlotSet};
use common::date::Date;
use std::collections::BTreeMap;

type Digests = BTreeMap<Slot, SlotDigest>;

impl NodeBucket {
    pub(super) async fn take_part(&self, bucket: &Bucket, swept: &mut Swept) -> Result<(), Trouble> {
        let part_of = |days: &BucketDays| {
            let moving = days.moving()?;
            Some((moving.day, moving.awaited.get(&self.ledger.id())?.clone()))
        };
        if part_of(&self.engine.bucket_days()).is_none() || !self.may_write(&self.ledger.current().await?) {
            return Ok(());
        }
        let home = self.at_home(bucket).await?;
        let generation = home.now.days.generation;
        // The leader's marker shows that both write to the same bucket: each may have a folder of that name on a disk of its own.
        let Some((day, part)) = part_of(&home.now.days).filter(|_| home.marker.job.generation == generation) else {
            return Ok(());
        };
        self.ledger.await_quiet(&home.now).await?;
        let Err(why) = self.copy(bucket, &home, day, &part).await else {
            return Ok(());
        };
        swept.has_left(day);
        if self.is_given_up(generation) {
            return Ok(());
        }
        let why = format!("{}, node {}: {why}", Date(day), self.ledger.id());
        self.give_up(generation, Some(why.clone())).await?;
        Err(Trouble::Other(why))
    }

    /// It is not broken off in the middle of a run: nothing of it may reach the bucket after this node has swept.
    async fn copy(&self, bucket: &Bucket, home: &AtHome, day: u32, part: &SlotSet) -> Result<(), Trouble> {
        let (node, generation) = (self.ledger.id(), home.now.days.generation);
        self.ledger.even_out(day, &home.now.days.differing).await?;
        let (held, doors) = (home.now.held_by(node), self.engine.doors());
        let here = Leaf(&self.engine).digest_of_day(held.clone(), day, doors.clone());
        let (here, mut runs) = (here.await?, Vec::new());
        let has_day = self.engine.has_spans_of(day);
        for slots in cut(part, &here).into_iter().filter(|_| has_day) {
            if self.is_given_up(generation) {
                return Err(Trouble::Other("the attempt was aborted".to_owned()));
            }
            let (extent, writer) = (Extent::of(held.slots, slots.clone()), home.writer(generation));
            let run = bucket.write(&self.engine, day, extent, &writer).await?;
            self.engine.hit(Failpoint::BucketWritten)?;
            let there = bucket.digest(&run, doors.clone(), |_| true).await?;
            if let Some(slot) = slots.iter().find(|slot| here.get(slot) != there.get(slot)) {
                let why = format!("what was read back of slot {} is not what is on the disk", slot.0);
                return Err(Trouble::Other(why));
            }
            runs.extend((run.spans > 0).then(|| moved_run(run, slots)));
        }
        self.engine.hit(Failpoint::BucketCompared)?;
        let digest = |slot: Slot| (slot.0, here.get(&slot).copied().unwrap_or_default());
        // The move skips all days up to the earliest that a node reports, within the bound with which it began. So all of these
        // must be looked at, also those that are no longer final because retention rules were set since.
        let skipped_before = home.now.days.moving().map_or(u32::MAX, |moving| moving.next_day);
        let later = self.engine.days_before(skipped_before);
        let copied = Copied {
            node,
            generation,
            runs,
            digests: held.slot_set().iter().map(digest).collect(),
            next_day: later.range(day + 1..).next().copied().unwrap_or(u32::MAX),
        };
        self.ledger.change(BucketChange::Copied(copied.into())).await?;
        Ok(self.engine.hit(Failpoint::BucketTold)?)
    }

    fn is_given_up(&self, generation: u64) -> bool {
        let state = self.ledger.state();
        state.is_some_and(|state| state.bucket.generation != generation || state.bucket.job.is_none())
    }

    pub(super) async fn give_up(&self, generation: u64, why: Option<String>) -> Result<(), Trouble> {
        self.ledger.change(BucketChange::GiveUp { generation, why }).await
    }
}

/// Neighbouring slots, so many at a time that they make a run.
fn cut(part: &SlotSet, digests: &Digests) -> Vec<SlotSet> {
    let (mut runs, mut run, mut spans) = (Vec::new(), SlotSet::new(), 0);
    for slot in part.iter() {
        let more = digests.get(&slot).map_or(0, |digest| digest.spans);
        if spans > 0 && spans + more > RUN_SPANS {
            runs.push(std::mem::take(&mut run));
            spans = 0;
        }
        run.insert(slot);
        spans += more;
    }
    runs.extend((!run.is_empty()).then_some(run));
    runs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_is_cut_into_runs_of_bounded_size_that_have_each_slot_once() {
        let (half, sum) = (RUN_SPANS / 2, 0);
        let sizes = [(0, half), (2, half), (3, 1), (4, 3 * half), (6, 5 * half)];
        let digests = sizes
            .map(|(slot, spans)| (Slot(slot), SlotDigest { spans, sum }))
            .into();
        let runs = cut(&SlotSet::all(5), &digests);
        let slots = |run: &SlotSet| run.iter().map(|slot| slot.0).collect::<Vec<_>>();
        assert_eq!(
            runs.iter().map(slots).collect::<Vec<_>>(),
            [vec![0, 1, 2], vec![3], vec![4]]
        );
        assert!(cut(&SlotSet::new(), &digests).is_empty());
    }
}
