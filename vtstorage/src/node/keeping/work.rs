//! Makes the editions that the others wait for, and deletes those that nobody will see again. One task does both, and goes by the
//! newest state for each: so it never deletes what it has said that it has made. A failure never ends the node.

use super::ledger::Agreed;
use super::{LOOK, NodeKeeper};
use crate::engine::store::Failpoint;
use crate::leaf::{EditionOrder, Leaf};
use common::cluster::{BinTime, KeepChange, KeepRules, Keeping, Made, Making};
use common::contract::WriteError;
use common::date::Date;
use common::time::UnixNanos;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// After a failure; each pause is twice as long as the one before.
const PAUSES: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(600));

/// See [`EditionOrder::portion`].
const PORTION: u64 = 4 << 20;

/// What the task remembers from one step to the next. It is all about one danger: what a node has told of its edition may reach the others
/// although it seemed not to. Then the edition is shown, and must not be in the middle of being made anew.
#[derive(Default)]
pub(super) struct Worker {
    /// The edition that is still awaited of this node, once it is made
    made: Option<Made>,
    /// No earlier process has told of an attempt that is not over
    is_only_teller: bool,
}

impl NodeKeeper {
    pub(super) async fn work(&self) {
        let mut pause = PAUSES.0;
        loop {
            sleep(LOOK).await;
            let before = self.ledger.keeping();
            let outcome = self.step().await;
            *self.failure.lock() = outcome.as_ref().err().map(ToString::to_string);
            let Err(why) = outcome else {
                pause = PAUSES.0;
                continue;
            };
            tracing::warn!(%why, "cannot create or delete a full or downsampled copy of a partition; retrying");
            // Other rules are tried at once, and an order that makes room is carried out.
            let begun = Instant::now();
            while begun.elapsed() < pause && self.ledger.keeping() == before {
                sleep(LOOK).await;
            }
            pause = (pause * 2).min(PAUSES.1);
        }
    }

    pub(super) async fn step(&self) -> Result<(), WriteError> {
        self.ledger.hand_over().await?;
        // First, as it makes room; and neither holds up the other.
        let deleted = self.delete_surplus().await;
        if self.awaits_this_node(&self.ledger.keeping()).is_some() {
            self.take_part().await?;
        } else {
            self.worker.lock().made = None;
        }
        deleted
    }

    async fn delete_surplus(&self) -> Result<(), WriteError> {
        let Some(surplus) = self.engine.surplus() else {
            return Ok(());
        };
        // In this order: see `Engine::delete_surplus`.
        self.ledger.newest().await?;
        Ok(self.engine.delete_surplus(surplus).await?)
    }

    fn awaits_this_node<'k>(&self, keeping: &'k Keeping) -> Option<&'k Making> {
        (keeping.making.as_ref()).filter(|making| making.awaited.contains(&self.ledger.id()))
    }

    /// Makes the edition that is awaited, unless it has, and tells of it.
    async fn take_part(&self) -> Result<(), WriteError> {
        let now = self.ledger.newest().await?;
        let (Some(making), Some(rules)) = (self.awaits_this_node(&now.keeping), &now.keeping.rules) else {
            return Ok(());
        };
        if self.end_inherited(making).await? {
            return Ok(());
        }
        let known = self.worker.lock().made.clone();
        let made = match known.filter(|made| made.attempt == making.attempt) {
            Some(made) => made,
            None => match self.make(&now, making, rules).await {
                Err(_) if !self.is_running(making) => return Ok(()),
                made => made.map_err(|why| WriteError::Unavailable(format!("{}: {why}", Date(making.day))))?,
            },
        };
        self.worker.lock().made = Some(made.clone());
        // The period in the last report becomes the time to undo, so it must be the cluster's. This step is repeated until it is known.
        if self.ledger.trash_period().blocker.is_some() {
            return Ok(());
        }
        let time = self.time_to_undo();
        match self.ledger.change(KeepChange::Made(Made { time, ..made })).await {
            // The attempt was given up.
            Err(WriteError::Invalid(_)) => Ok(()),
            told => told.and_then(|()| Ok(self.engine.hit(Failpoint::EditionTold)?)),
        }
    }

    /// Gives up an attempt that an earlier process may have told of. Whether it has: the edition is shown by then, or never.
    async fn end_inherited(&self, making: &Making) -> Result<bool, WriteError> {
        if self.worker.lock().is_only_teller {
            return Ok(false);
        }
        let stored = self.engine.editions_by_day().remove(&making.day);
        let is_inherited = stored.is_some_and(|editions| editions.thinned.spans > 0);
        if is_inherited {
            let attempt = making.attempt;
            self.ledger.change(KeepChange::GiveUp { attempt }).await?;
            // This node must not go on by a state that still has the attempt.
            self.ledger.newest().await?;
        }
        self.worker.lock().is_only_teller = true;
        Ok(is_inherited)
    }

    fn is_running(&self, making: &Making) -> bool {
        (self.ledger.keeping().making.as_ref()).is_some_and(|now| now.attempt == making.attempt)
    }

    fn time_to_undo(&self) -> BinTime {
        BinTime::new(0, self.ledger.trash_period().value, UnixNanos::now())
    }

    async fn make(&self, now: &Agreed, making: &Making, rules: &KeepRules) -> Result<Made, WriteError> {
        let (day, begun) = (making.day, Instant::now());
        let order = EditionOrder {
            day,
            rules,
            extent: self.ledger.own_extent(now).await?,
            portion: PORTION,
            is_wanted: &|| self.is_running(making),
        };
        // With the days beside it: they say which traces go over midnight.
        let around = day.saturating_sub(1)..=day + 1;
        self.even_out(around, &now.keeping.uneven).await?;
        let tallies = Leaf(&self.engine).make_edition(&order).await;
        if matches!(tallies, Err(WriteError::ReadOnly { .. })) && self.is_running(making) {
            // Half an edition must not keep the disk full until the next try.
            self.engine.clear_edition(day).await?;
        }
        let tallies = tallies?;
        let spans: u64 = tallies.values().map(|tally| tally.before).sum();
        if spans > 0 {
            let kept: u64 = tallies.values().map(|tally| tally.after).sum();
            tracing::info!(
                day = %Date(day), spans, kept, took = ?begun.elapsed(),
                "created the downsampled copy of a partition"
            );
        }
        Ok(Made {
            node: self.ledger.id(),
            attempt: making.attempt,
            tallies,
            next_day: self.engine.next_day_after(day),
            time: self.time_to_undo(),
        })
    }
}
