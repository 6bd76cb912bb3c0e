//! Fetching anew what this node's log has lost: the host stopped before it was on the disk, or the disk gives other
//! bytes than were written. Nobody knows which spans these were, but for when they came. So all other replicas give
//! what came to them since then, and what is not here is stored.
//!
//! As in [`repair`](super::repair) it begins when nothing is written under the epochs any more, and nobody has hints
//! for this node. Until it is done this node says that it misses something, and others are read.

use super::attempt::{Failed, SILENCE, check};
use super::node::{LOOK, Node};
use super::repair::{PAUSES, portion_of};
use crate::engine::store::{Damaged, Engine};
use crate::leaf::{Leaf, Stored};
use common::cluster::{
    ClusterState, Command, Extent, Level, MemberState, NodeId, Pull, PullPart, Pulled, plan_refetch,
};
use common::ids::Epoch;
use common::time::UnixNanos;
use futures::StreamExt as _;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// A replica may have had spans for so long when they came here: clients send a request again for some minutes. And
/// clocks may have been set in between.
const EARLIER: Duration = Duration::from_secs(600);

/// The level of nodes that can tell what came lately.
const TELLS_WHAT_CAME: Level = Level(2);

/// See the module.
pub(super) struct Refetch {
    node: Arc<Node>,
    engine: Arc<Engine>,
    /// What is missing, and the last epoch that it can be of
    last: Option<(Damaged, Epoch)>,
}

impl Refetch {
    pub(super) fn new(node: Arc<Node>, engine: Arc<Engine>) -> Self {
        let last = None;
        Self { node, engine, last }
    }

    /// Looks for ever whether something was lost.
    pub(super) async fn run(mut self) {
        let mut pause = PAUSES.0;
        loop {
            sleep(LOOK).await;
            let lost = self.engine.damaged().into_iter().find(|part| part.came.is_some());
            let Some((part, came)) = lost.and_then(|part| Some((part.clone(), part.came?))) else {
                continue;
            };
            match self.fetch(part, UnixNanos(came.0)).await {
                Ok(()) => pause = PAUSES.0,
                Err(why) => {
                    self.node.metrics.repair_failures.increment(1);
                    tracing::warn!(%why, "cannot fetch the spans lost from the WAL yet");
                    sleep(pause).await;
                    pause = (pause * 2).min(PAUSES.1);
                }
            }
        }
    }

    /// Fetches it, if it is time.
    async fn fetch(&mut self, part: Damaged, since: UnixNanos) -> Result<(), Failed> {
        let state = self.node.cluster.newest_state().await?;
        let id = self.node.cluster.id();
        if state.member(id).is_none() || !self.node.cluster.unmarked() {
            return Ok(());
        }
        if let Some(making) = &state.keeping.making {
            return Ok(self.node.give_up(making).await?);
        }
        // The epoch of the first look is kept. That of now is never sealed: each look would begin another one, and none would fetch.
        let last = match &self.last {
            Some((known, last)) if *known == part => *last,
            _ => state.epoch,
        };
        self.last = Some((part.clone(), last));
        let mut others = plan_refetch(&state, id, last);
        // What the cluster has given up on is not waited for.
        others.retain(|other, _| {
            state
                .member(*other)
                .is_some_and(|other| other.state != MemberState::Away)
        });
        if others.is_empty() {
            self.engine.give_up_lost();
            return Ok(());
        }
        // What is still written to cannot be compared with other replicas. An epoch is sealed only once there is a later one.
        if last > state.sealed {
            if last >= state.epoch {
                let epoch = state.epoch;
                self.node.cluster.propose(Command::NextEpoch { epoch }).await?;
            }
            return Ok(());
        }
        // A replica with a mark may lack the very spans that were lost here.
        if others.keys().any(|other| !state.in_sync(*other)) {
            return Ok(());
        }
        let age = Duration::from_nanos(UnixNanos::now().0.saturating_sub(since.0)) + EARLIER;
        let (slots, repair, mut spans) = (state.settings.slots, UnixNanos::now().0, 0);
        let portions = Leaf(&self.engine).portions_since(since.saturating_sub(EARLIER), slots);
        for portion in 0..portions {
            let _extents = self.node.extents.read().await;
            // Also under later epochs: a client may have sent again what was lost.
            let mut stored = Leaf(&self.engine).stored(portion_of(&Extent::all(slots), portion, portions));
            for (other, extent) in &others {
                let extent = portion_of(extent, portion, portions);
                for part in parts(&state, since, age) {
                    let pull = Pull {
                        extent: extent.clone(),
                        part,
                        version: state.version,
                    };
                    let (after, fetched) = self.fetch_from(*other, pull, repair, stored).await?;
                    (stored, spans) = (after, spans + fetched);
                }
            }
        }
        // Before the record of the loss goes: a crash in between would lose the spans again, and nobody would know.
        self.node.replicas.sync().await?;
        self.engine.repaired(vec![part]).await?;
        self.node.metrics.refilled.increment(spans);
        self.last = None;
        tracing::info!(spans, "fetched the spans lost from the WAL");
        Ok(())
    }

    /// Stores what a replica gives and is not here. The number of spans.
    async fn fetch_from(
        &self,
        from: NodeId,
        pull: Pull,
        repair: u64,
        mut stored: Stored,
    ) -> Result<(Stored, u64), Failed> {
        let extent = pull.extent.clone();
        if extent.is_empty() {
            return Ok((stored, 0));
        }
        let source = (self.node.route)(from).ok_or(Failed::Other("the source node is unknown"))?;
        let (mut pulls, mut spans) = (source.pull(pull).await.map_err(Failed::Source)?, 0);
        loop {
            let silent = |_| Failed::Other("the source node is not responding");
            let pulled = timeout(SILENCE, pulls.next()).await.map_err(silent)?;
            self.node.wait_while_paused().await;
            let pulled = pulled.ok_or(Failed::Other("the source node ended the stream early"))?;
            let Pulled::Write(write) = pulled.map_err(Failed::Source)? else {
                return Ok((stored, spans));
            };
            check(&write, &extent)?;
            self.node.pace.wait(write.payload.len()).await;
            let refilled = Leaf(&self.engine)
                .refill_lost(write, extent.slots, repair, stored)
                .await;
            let (after, fetched) = refilled.map_err(Failed::Store)?;
            (stored, spans) = (after, spans + fetched);
        }
    }
}

/// What is asked for. During an upgrade nodes may only know of days: then late spans of earlier ones are left out.
fn parts(state: &ClusterState, since: UnixNanos, age: Duration) -> Vec<PullPart> {
    if state.level >= TELLS_WHAT_CAME {
        return vec![PullPart::CameWithin(age)];
    }
    let days = since.day().saturating_sub(1)..=UnixNanos::now().day().saturating_add(1);
    days.map(PullPart::Day).collect()
}
