//! A node's part in closing and thinning days: it answers what is asked about them, closes partitions (`closing`), makes and deletes editions
//! (`work`), and while it is the leader has days come a step further (`lead`). A store that is alone does all of it,
//! and agrees with itself (`ledger`).

mod closing;
mod lead;
mod ledger;
#[cfg(test)]
mod tests;
mod work;

use super::closing_gate::ClosingGate;
use super::epochs::Epochs;
use crate::cluster::ClusterNode;
use crate::engine::store::Engine;
use crate::transfer::Refill;
use async_trait::async_trait;
use common::cluster::{KeepChange, KeepOrder, KeepReport, Keeper, SlotSet};
use common::contract::WriteError;
use common::date::Date;
use ledger::{Agreed, Ledger};
use metrics::{describe_gauge, gauge};
use parking_lot::Mutex;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// Between two looks at what there is to do.
const LOOK: Duration = Duration::from_millis(250);

/// See the module.
pub struct NodeKeeper {
    engine: Arc<Engine>,
    ledger: Ledger,
    /// `None` in a store that is alone
    refill: Option<Refill>,
    worker: Mutex<work::Worker>,
    closing_gate: Mutex<ClosingGate>,
    /// Why the last work on an edition failed
    failure: Mutex<Option<String>>,
}

impl NodeKeeper {
    /// Of a store that is alone. Somebody has to run [`Self::follow`].
    pub fn alone(engine: Arc<Engine>) -> Arc<Self> {
        Self::new(engine, None, None)
    }

    pub(super) fn in_cluster(
        engine: Arc<Engine>,
        cluster: Arc<ClusterNode>,
        epochs: Epochs,
        refill: Refill,
    ) -> Arc<Self> {
        Self::new(engine, Some((cluster, epochs)), Some(refill))
    }

    fn new(engine: Arc<Engine>, cluster: Option<(Arc<ClusterNode>, Epochs)>, refill: Option<Refill>) -> Arc<Self> {
        Arc::new(Self {
            ledger: Ledger::new(engine.clone(), cluster),
            engine,
            refill,
            worker: Mutex::default(),
            closing_gate: Mutex::default(),
            failure: Mutex::default(),
        })
    }

    /// Runs for as long as it is awaited.
    pub async fn follow(self: Arc<Self>) {
        // Apart: an edition may take long to make.
        tokio::join!(self.work(), self.close_partitions(), self.lead(), self.publish());
    }

    /// Has the days before this one take no more spans.
    ///
    /// # Errors
    /// Where one of them has not been over for a day, or it cannot be agreed on now.
    pub async fn close(&self, before: u32) -> Result<(), WriteError> {
        self.ledger.change(KeepChange::Close { before }).await
    }

    /// Earlier days are complete, and are neither thinned nor undone any more.
    pub fn final_before(&self) -> u32 {
        let of = |Agreed { keeping, facts, .. }: Agreed| {
            keeping.final_before(facts.first_day, facts.complete_before, facts.today)
        };
        self.ledger.agreed().map_or(0, of)
    }

    /// Has no later order change the days before this one.
    ///
    /// # Errors
    /// Where they are not final, or it cannot be agreed on now.
    pub async fn leave_before(&self, before: u32) -> Result<(), WriteError> {
        self.ledger.change(KeepChange::Leave { before }).await
    }

    /// As [`Refill::even_out`]. What is fetched lies in heads.
    pub(in crate::node) async fn even_out(&self, days: RangeInclusive<u32>, slots: &SlotSet) -> Result<(), WriteError> {
        let Some(refill) = self.refill.as_ref().filter(|_| !slots.is_empty()) else {
            return Ok(());
        };
        let spans = refill.even_out(days, slots).await?;
        if spans > 0 {
            tracing::info!(
                spans,
                "fetched spans of read-only partitions that only other replicas had"
            );
        }
        Ok(())
    }

    /// Why thinning has failed, here or on another node.
    fn failure(&self, now: &Agreed) -> Option<String> {
        let differs = now.keeping.making.as_ref().and_then(|making| {
            let why = making.differs.as_ref()?;
            Some(format!(
                "the replicas disagree on partition {}: {why}",
                Date(making.day)
            ))
        });
        differs.or_else(|| self.failure.lock().clone())
    }

    fn trouble(&self, now: &Agreed) -> Option<String> {
        self.failure(now).or_else(|| {
            let (keeping, facts) = (&now.keeping, &now.facts);
            let due = Some(keeping.next_day(facts.first_day))
                .filter(|day| keeping.making.is_none() && *day < keeping.due_before(facts.today.unwrap_or(0)));
            if let (Some(day), Some(blocker)) = (due, self.ledger.trash_period().blocker) {
                return Some(format!("partition {} is waiting: {blocker}", Date(day)));
            }
            let mut days = due.into_iter().chain(lead::days_to_finish(now));
            let (day, why) = days.find_map(|day| Some((day, self.ledger.is_sound(now, day).err()?)))?;
            Some(format!("partition {} is waiting: {why}", Date(day)))
        })
    }

    async fn publish(&self) {
        describe_gauge!(
            "vt_thinning_partitions_waiting",
            "Partitions on this node that are due to be downsampled"
        );
        describe_gauge!(
            "vt_thinning_failing",
            "1 while this node cannot create or delete a full or downsampled copy of a partition, or the replicas \
             disagree on one"
        );
        loop {
            let now = self.ledger.agreed();
            let is_failing = now.as_ref().is_some_and(|now| self.failure(now).is_some());
            gauge!("vt_thinning_failing").set(f64::from(u8::from(is_failing)));
            gauge!("vt_thinning_partitions_waiting").set(now.map_or(0, |now| self.days_waiting(&now)) as f64);
            sleep(8 * LOOK).await;
        }
    }

    fn days_waiting(&self, now: &Agreed) -> usize {
        let keeping = &now.keeping;
        let due = keeping.next_day(now.facts.first_day)..keeping.due_before(now.facts.today.unwrap_or(0));
        if due.is_empty() {
            return 0;
        }
        let waits = |day: &u32| *day == due.start || *day >= keeping.judged_before;
        let days = self.engine.editions_by_day().into_keys();
        days.filter(|day| due.contains(day) && waits(day)).count()
    }
}

#[async_trait]
impl Keeper for NodeKeeper {
    async fn report(&self) -> Result<KeepReport, WriteError> {
        let now = self.ledger.agreed().ok_or_else(ledger::no_cluster)?;
        Ok(KeepReport {
            bucket: self.engine.bucket_report(),
            version: now.version,
            today: now.facts.today,
            days: self.engine.editions_by_day(),
            trouble: self.trouble(&now),
            undo_seconds: self.ledger.trash_period().value.as_secs(),
            keeping: now.keeping,
        })
    }

    async fn order(&self, order: KeepOrder) -> Result<(), WriteError> {
        if let KeepOrder::SetRules(Some(rules)) = &order {
            rules.check().map_err(WriteError::Invalid)?;
        }
        self.ledger.change(KeepChange::Order(order)).await
    }
}
