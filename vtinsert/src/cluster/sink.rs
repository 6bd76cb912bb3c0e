//! A sink whose spans go to all replicas of their slots.

use super::coalesce::{Coalescer, LARGEST_PART, Lane, Purpose, RequestShare};
use super::config::ReplicationConfig;
use super::cut::{Piece, cut_within};
use super::epoch_switch::{EpochSwitch, Placing};
use super::ledger::{Share, Verdict, judge};
use super::marks::{Marks, no_state};
use super::peers::Peers;
use super::route::Route;
use super::unfinished_requests::{Attempt, UnfinishedRequests};
use arc_swap::ArcSwapOption;
use async_trait::async_trait;
use common::cluster::{ClusterId, ClusterState, ClusterView, Level, MemberState, NodeId, SlotSet};
use common::contract::{BatchWrite, SpanSink, WriteError};
use common::ids::Epoch;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Requests up to this size are cut where they arrive.
const INLINE: usize = 1 << 20;

/// How long to wait for a newer epoch before the same one is tried again.
const EPOCH_WAIT: Duration = Duration::from_secs(1);
const EPOCH_POLL: Duration = Duration::from_millis(20);

/// How long the cluster may take to give the slots of nodes whose disks are full to others.
const ROOM_WAIT: Duration = Duration::from_secs(5);

/// How long a new cluster may take to agree on what all of its nodes understand.
const LEVEL_WAIT: Duration = Duration::from_secs(2);
const LEVEL_POLL: Duration = Duration::from_millis(200);

/// Writes to the nodes of a cluster. `Ok` means that each span is durable on all nodes that own its slot, or kept as a hint
/// for an owner that is marked as out of sync and holds no read lease any more.
pub struct ReplicatedSink {
    pub(super) view: Arc<dyn ClusterView>,
    pub(super) peers: Arc<Peers>,
    pub(super) marks: Arc<Marks>,
    pub(super) min_copies: u8,
    coalescer: Arc<Coalescer>,
    timeout: Duration,
    epoch_switch: EpochSwitch,
    unfinished: UnfinishedRequests,
    /// Of the epoch that was written under last
    route: ArcSwapOption<RouteOfEpoch>,
}

struct RouteOfEpoch {
    cluster: ClusterId,
    epoch: Epoch,
    route: Arc<Route>,
}

impl ReplicatedSink {
    /// Metrics go to the recorder installed at this time. To be called within a runtime.
    pub fn new(view: Arc<dyn ClusterView>, config: &ReplicationConfig) -> Self {
        let peers = Peers::new(view.clone(), config);
        Self {
            marks: Marks::start(view.clone(), peers.clone()),
            min_copies: config.write_min_copies,
            coalescer: Coalescer::new(
                peers.clone(),
                config.insert_coalesce_duration.as_duration(),
                config.insert_coalesce_bytes.as_usize(),
            ),
            timeout: config.write_timeout.as_duration(),
            epoch_switch: EpochSwitch::default(),
            unfinished: UnfinishedRequests::default(),
            route: ArcSwapOption::empty(),
            view,
            peers,
        }
    }

    /// Sends a batch under an epoch that all nodes know, and what is refused because that has been closed under the next.
    async fn replicate(&self, batch: &BatchWrite, attempt: &Attempt<'_>) -> Result<(), WriteError> {
        // An earlier try of this request may have left spans under its placement. Under another one they would lie twice.
        let begun = self.unfinished.placement(batch.request_id, Instant::now());
        let mut unplaced: Option<SlotSet> = None;
        let mut settled = Instant::now();
        loop {
            let Placing { state, settled: since } =
                self.epoch_switch
                    .choose(self.state()?, begun.clone(), unplaced.is_some(), Instant::now());
            // Before anything is sent: the time limit may drop this future at any await, and the next try has to know.
            attempt.writes_by(&state);
            settled = settled.max(since);
            let mut route = self.route(&state)?;
            if let Some(unplaced) = &unplaced {
                route = Arc::new(route.limited_to(unplaced));
            }
            let shares = self.send(batch, state.epoch, Purpose::Replica, route).await?;
            let short = match judge(&shares) {
                Verdict::Stored => {
                    // A node that has not heard of this placement yet may hold a read lease, and would answer without these
                    // spans. So nothing is acknowledged before such leases have run out.
                    tokio::time::sleep_until(settled).await;
                    return Ok(());
                }
                Verdict::Refused(error) => return Err(error),
                Verdict::Short(short) => short,
            };
            if !short.missing.is_empty() {
                // Before the client hears of success: an owner that missed its part must have lost its lease, and another node
                // must keep the hint, or reads would lack an acknowledged span.
                self.make_good(batch, state.epoch, short.ledger, short.missing).await?;
            }
            if short.unplaced.is_empty() {
                tokio::time::sleep_until(settled).await;
                return Ok(());
            }
            // Some slots have new owners. What the others stored stays: only the refused slots are sent again.
            self.peers.metrics.placed_anew.increment(1);
            match short.full {
                // Also without a newer epoch it is tried again: the node that refused may be the one that is behind.
                None => drop(self.newer_epoch(&state, EPOCH_WAIT).await),
                Some(full) => {
                    // Where all disks are full no new placement will come, and the client need not wait for one.
                    let may_move = has_room_elsewhere(&state, &shares);
                    if !may_move || !self.newer_epoch(&state, ROOM_WAIT).await {
                        return Err(full);
                    }
                }
            }
            unplaced = Some(short.unplaced);
        }
    }

    /// Cuts a batch, sends the pieces with those of others, and waits for all of them.
    pub(super) async fn send(
        &self,
        batch: &BatchWrite,
        epoch: Epoch,
        purpose: Purpose,
        route: Arc<Route>,
    ) -> Result<Vec<Share>, WriteError> {
        let push = |piece: Piece| {
            let lane = Lane {
                nodes: piece.group.clone(),
                purpose,
                tenant: batch.tenant,
                epoch,
            };
            let part = RequestShare {
                id: batch.request_id,
                slots: piece.slots.clone(),
                bytes: piece.bytes,
            };
            (piece.group, piece.slots, self.coalescer.push(lane, part))
        };
        // All are pushed before the first is waited for, so that the nodes work at the same time.
        let pushed: Vec<_> = pieces(batch, route).await?.into_iter().map(push).collect();
        let mut shares = Vec::with_capacity(pushed.len());
        for (group, slots, outcomes) in pushed {
            let outcomes = match outcomes.await {
                Ok(outcomes) => outcomes,
                // Whether it was stored is unknown, so each of these nodes counts as one that missed it.
                Err(_) => group.iter().map(|node| (*node, Err(lost()))).collect(),
            };
            shares.extend(outcomes.iter().map(|(node, outcome)| Share {
                node: *node,
                slots: slots.clone(),
                outcome: outcome.clone(),
            }));
        }
        Ok(shares)
    }

    /// Why a request took too long: mostly because of storage nodes, and not because the limit is too low.
    fn why_late(&self) -> String {
        let limit = self.timeout;
        match self.marks.refusal(limit).or_else(|| self.peers.who_is_silent()) {
            Some(why) => format!("not stored within {limit:?}: {why}"),
            None => format!("not stored by the cluster within {limit:?} (--write.timeout)"),
        }
    }

    pub(super) fn state(&self) -> Result<Arc<ClusterState>, WriteError> {
        self.view.state().ok_or_else(no_state)
    }

    fn route(&self, state: &ClusterState) -> Result<Arc<Route>, WriteError> {
        // Owners change only with the epoch. Epochs of another cluster, such as one restored from a backup, say nothing of these.
        if let Some(placed) = &*self.route.load()
            && (placed.cluster, placed.epoch) == (state.cluster, state.epoch)
        {
            return Ok(placed.route.clone());
        }
        let route = Route::of_placement(state)
            .map_err(|slot| WriteError::Unavailable(format!("slot {} has no owner", slot.0)))?;
        let route = Arc::new(route);
        self.route.store(Some(Arc::new(RouteOfEpoch {
            cluster: state.cluster,
            epoch: state.epoch,
            route: route.clone(),
        })));
        Ok(route)
    }

    /// Waits for an epoch after that of `old`; whether there is one. A node that refuses an epoch may also be behind: so not for
    /// long.
    async fn newer_epoch(&self, old: &ClusterState, at_most: Duration) -> bool {
        let end = Instant::now() + at_most;
        loop {
            if self.view.state().is_some_and(|state| state.epoch > old.epoch) {
                return true;
            }
            if Instant::now() >= end {
                return false;
            }
            self.view.refresh(old.version);
            tokio::time::sleep(EPOCH_POLL).await;
        }
    }
}

#[async_trait]
impl SpanSink for ReplicatedSink {
    async fn write(&self, batch: BatchWrite) -> Result<(), WriteError> {
        let attempt = self.unfinished.attempt(batch.request_id);
        match tokio::time::timeout(self.timeout, self.replicate(&batch, &attempt)).await {
            Ok(Ok(())) => {
                attempt.stored();
                Ok(())
            }
            Ok(Err(error)) => Err(error),
            Err(_) => Err(WriteError::Unavailable(self.why_late())),
        }
    }

    async fn ready_for_carriers(&self) -> Result<(), WriteError> {
        let end = Instant::now() + LEVEL_WAIT;
        loop {
            let state = self.state()?;
            if state.level >= Level::ERASURE {
                return Ok(());
            }
            if Instant::now() >= end {
                let why = "gen_ai.* events are accepted only after all storage nodes are upgraded to this release";
                return Err(WriteError::Unavailable(why.into()));
            }
            self.view.refresh(state.version);
            tokio::time::sleep(LEVEL_POLL).await;
        }
    }
}

/// Whether there are nodes whose disks are not known to be full: they may get the slots of those that are.
fn has_room_elsewhere(state: &ClusterState, shares: &[Share]) -> bool {
    let is_full = |share: &Share| matches!(share.outcome, Err(WriteError::ReadOnly { .. }));
    let full: BTreeSet<NodeId> = shares
        .iter()
        .filter(|share| is_full(share))
        .map(|share| share.node)
        .collect();
    let mut members = state.members.values();
    members.any(|member| member.state == MemberState::Active && !member.full && !full.contains(&member.id))
}

async fn pieces(batch: &BatchWrite, route: Arc<Route>) -> Result<Vec<Piece>, WriteError> {
    let otlp = batch.otlp.clone();
    let work = move || cut_within(&otlp, &route, LARGEST_PART);
    let cut = if batch.otlp.len() <= INLINE {
        work()
    } else {
        let worked = tokio::task::spawn_blocking(work).await;
        worked.map_err(|error| WriteError::Unavailable(error.to_string()))?
    };
    cut.map_err(|error| WriteError::Invalid(error.to_string()))
}

fn lost() -> WriteError {
    WriteError::Unavailable("the message was lost".into())
}
