//! Brings the store to where the orders are, and tells the others of it. It goes by both as they are now: what a stop or a failure has
//! left undone is found again. An order that fails never ends the node.

use super::NodeEraser;
use super::ledger::Agreed;
use common::cluster::{Erasure, ErasureChange, ErasureId, ErasureOrder, ErasureStage, ErasureStep, Erasures};
use common::contract::WriteError;
use common::erasure::sha256;
use metrics::{describe_gauge, gauge};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Between two looks at the orders.
const LOOK: Duration = Duration::from_millis(250);
/// After a pass that failed; each pause is twice as long as the one before.
const PAUSES: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(60));
/// How long another node may take to give a list.
const FETCH: Duration = Duration::from_secs(60);
/// A list that no order names for so long is deleted.
const UNORDERED: Duration = Duration::from_secs(3_600);

impl NodeEraser {
    /// Runs for as long as it is awaited.
    pub async fn follow(self: Arc<Self>) {
        describe_gauge!(
            "vt_erasures_pending",
            "Erasure requests that this node has not finished"
        );
        describe_gauge!(
            "vt_erasures_in_force",
            "Erasure requests whose spans are dropped if they arrive again"
        );
        // Apart: doors are opened and others are told also while a pass takes long.
        tokio::join!(self.make_passes(), self.keep_books());
    }

    /// Whether the store has not carried an order out to the end.
    fn is_on_disk(&self, erasure: &Erasure) -> bool {
        self.engine.erasure_step(erasure.order.id) != Some(ErasureStep::Clean)
    }

    async fn make_passes(&self) {
        let mut pause = PAUSES.0;
        loop {
            sleep(LOOK).await;
            let Some(agreed) = self.ledger.agreed() else { continue };
            let pending = agreed.erasures.in_force().filter(|of| self.is_on_disk(of));
            let pending: Vec<Erasure> = pending.cloned().collect();
            if pending.is_empty() {
                continue;
            }
            let numbers: Vec<u64> = pending.iter().map(|erasure| erasure.number).collect();
            let outcome = self.pass(pending.into_iter().map(|of| of.order).collect()).await;
            *self.trouble.lock() = outcome.as_ref().err().map(ToString::to_string);
            if let Err(why) = outcome {
                tracing::warn!(orders = ?numbers, %why, "cannot finish erasure requests; retrying");
                sleep(pause).await;
                pause = (pause * 2).min(PAUSES.1);
            } else {
                tracing::info!(orders = ?numbers, "finished erasure requests");
                pause = PAUSES.0;
            }
        }
    }

    /// An order whose list cannot be had does not hold up the others.
    async fn pass(&self, orders: Vec<ErasureOrder>) -> Result<(), WriteError> {
        let mut fetched = Ok(());
        for order in &orders {
            if self.engine.erasure_step(order.id).is_none() {
                fetched = fetched.and(self.fetch_list(order).await);
            }
        }
        self.engine.hide_erased(orders).await?;
        self.engine.clean_erased().await?;
        fetched
    }

    async fn fetch_list(&self, order: &ErasureOrder) -> Result<(), WriteError> {
        for other in self.ledger.others() {
            if let Ok(Ok(list)) = timeout(FETCH, other.list(order.id)).await
                && sha256(&list) == order.list_sha256
            {
                return Ok(self.engine.keep_erasure_list(order.id, list).await?);
            }
        }
        Err(WriteError::Unavailable(
            "no reachable node provided the erasure list".to_owned(),
        ))
    }

    async fn keep_books(&self) {
        let mut unordered = BTreeMap::new();
        loop {
            if let Some(agreed) = self.ledger.agreed() {
                let is_pending =
                    |of: &&Erasure| self.is_on_disk(of) || self.awaits_bucket(of) || self.is_out_of_reach(of);
                gauge!("vt_erasures_pending").set(agreed.erasures.in_force().filter(is_pending).count() as f64);
                gauge!("vt_erasures_in_force").set(agreed.erasures.in_force().count() as f64);
                let ended = self.ended(&agreed.erasures, &mut unordered);
                if !ended.is_empty()
                    && let Err(why) = self.engine.forget_erasures(ended).await
                {
                    tracing::warn!(%why, "cannot delete the lists of ended erasures yet");
                    sleep(PAUSES.1).await;
                }
                if let Some(change) = self.news(&agreed) {
                    match self.ledger.change(change).await {
                        // There may be more.
                        Ok(()) => sleep(Duration::from_millis(10)).await,
                        Err(why) => {
                            tracing::debug!(%why, "cannot notify the other nodes of an erasure yet");
                            sleep(LOOK).await;
                        }
                    }
                    continue;
                }
            }
            sleep(LOOK).await;
        }
    }

    /// The lists that are needed no more. `unordered` says since when no order names those that none does.
    fn ended(&self, erasures: &Erasures, unordered: &mut BTreeMap<ErasureId, Instant>) -> Vec<ErasureId> {
        let is_in_force: BTreeMap<ErasureId, bool> =
            erasures.0.iter().map(|of| (of.order.id, of.is_in_force())).collect();
        let lists = self.engine.erasure_progress();
        unordered.retain(|id, _| lists.contains_key(id) && !is_in_force.contains_key(id));
        let is_over = |id: &ErasureId| match is_in_force.get(id) {
            Some(is_in_force) => !is_in_force,
            None => unordered.entry(*id).or_insert_with(Instant::now).elapsed() >= UNORDERED,
        };
        lists.into_keys().filter(is_over).collect()
    }

    /// What the orders do not say yet. Any node may tell that one is done or over.
    fn news(&self, agreed: &Agreed) -> Option<ErasureChange> {
        let (node, live) = (self.ledger.id(), self.ledger.live());
        if !live.contains(&node) {
            return None;
        }
        let untold = agreed.erasures.in_force().filter(|of| !of.done_by.contains(&node));
        let untold = untold.filter(|of| !self.awaits_bucket(of));
        let mut ids: Vec<ErasureId> = untold.map(|of| of.order.id).collect();
        ids.retain(|id| self.engine.erasure_step(*id) == Some(ErasureStep::Clean));
        if !ids.is_empty() {
            return Some(ErasureChange::DoneBy { node, ids });
        }
        agreed.erasures.in_force().find_map(|erasure| {
            let is_done = erasure.stage == ErasureStage::Erasing && live.iter().all(|id| erasure.done_by.contains(id));
            let is_over = erasure.is_past(agreed.first_day) && !self.is_out_of_reach(erasure);
            match (is_done, is_over) {
                (true, _) => Some(ErasureChange::Finish(erasure.order.id)),
                (false, true) => Some(ErasureChange::Expire(erasure.order.id)),
                (false, false) => None,
            }
        })
    }
}
