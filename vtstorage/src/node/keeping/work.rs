//! Makes the editions that the others wait for, and deletes those that nobody will see again. One task does both, and goes by the
//! newest state for each: so it never deletes what it has said that it has made. A failure never ends the node.

use super::{LOOK, NodeKeeper};
use crate::engine::store::Failpoint;
use crate::leaf::{EditionOrder, Leaf};
use common::cluster::{BinTime, KeepChange, Keeping, Made, Making};
use common::contract::WriteError;
use common::date::Date;
use common::time::UnixNanos;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// After a failure; each pause is twice as long as the one before.
const PAUSES: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(600));

impl NodeKeeper {
    pub(super) async fn work(&self) {
        let (mut pause, mut last) = (PAUSES.0, None);
        loop {
            sleep(LOOK).await;
            let before = self.ledger.keeping();
            let outcome = self.step(&mut last).await;
            *self.failure.lock() = outcome.as_ref().err().map(ToString::to_string);
            let Err(why) = outcome else {
                pause = PAUSES.0;
                continue;
            };
            tracing::warn!(%why, "an edition of a day cannot be made or deleted yet; trying again");
            // Other rules, or another attempt, are tried at once.
            let begun = Instant::now();
            while begun.elapsed() < pause && self.ledger.keeping().attempts == before.attempts {
                sleep(LOOK).await;
            }
            pause = (pause * 2).min(PAUSES.1);
        }
    }

    /// `last` is the edition that was made last.
    pub(super) async fn step(&self, last: &mut Option<Made>) -> Result<(), WriteError> {
        self.ledger.hand_over().await?;
        // First, as it makes room; and neither holds up the other.
        let deleted = self.delete_surplus().await;
        if self.awaits_this_node(&self.ledger.keeping()).is_some() {
            self.make(last).await?;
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

    async fn make(&self, last: &mut Option<Made>) -> Result<(), WriteError> {
        let now = self.ledger.newest().await?;
        let (Some(making), Some(rules)) = (self.awaits_this_node(&now.keeping), &now.keeping.rules) else {
            return Ok(());
        };
        let (day, attempt) = (making.day, making.attempt);
        let is_wanted = || (self.ledger.keeping().making.as_ref()).is_some_and(|making| making.attempt == attempt);
        // What seemed not to reach the others may still: then the edition is shown, and must not be in the middle of being made anew.
        let made = match last.take().filter(|made| made.attempt == attempt) {
            Some(made) => made,
            None => {
                let order = EditionOrder {
                    day,
                    rules,
                    extent: self.ledger.own_extent(&now).await?,
                    is_wanted: &is_wanted,
                };
                match self.make_edition(&order, attempt).await {
                    Err(_) if !is_wanted() => return Ok(()),
                    made => made.map_err(|why| WriteError::Unavailable(format!("{}: {why}", Date(day))))?,
                }
            }
        };
        let time = BinTime::new(0, self.engine.bin_period().as_duration(), UnixNanos::now());
        let made = last.insert(Made { time, ..made }).clone();
        match self.ledger.change(KeepChange::Made(made)).await {
            // The attempt was given up.
            Err(WriteError::Invalid(_)) => Ok(()),
            told => told.and_then(|()| Ok(self.engine.hit(Failpoint::EditionTold)?)),
        }
    }

    async fn make_edition(&self, order: &EditionOrder<'_>, attempt: u64) -> Result<Made, WriteError> {
        let begun = Instant::now();
        let tallies = Leaf(&self.engine).make_edition(order).await?;
        let spans: u64 = tallies.values().map(|tally| tally.before).sum();
        if spans > 0 {
            let kept: u64 = tallies.values().map(|tally| tally.after).sum();
            tracing::info!(day = %Date(order.day), spans, kept, took = ?begun.elapsed(), "made the thinned edition of a day");
        }
        Ok(Made {
            node: self.ledger.id(),
            attempt,
            tallies,
            next_day: self.engine.next_day_after(order.day),
            time: BinTime::new(0, Duration::ZERO, UnixNanos(0)),
        })
    }
}
