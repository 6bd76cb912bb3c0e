//! Where closed and thinned days are agreed on: in the consensus of a cluster, or in a store that is alone.

use crate::cluster::{ClusterNode, ProposeError};
use crate::engine::store::Engine;
use crate::node::epochs::Epochs;
use crate::node::lifecycle::trash_period;
use common::cluster::{
    ClusterState, Command, Copies, EffectiveSetting, Extent, KeepChange, KeepFacts, Keeping, Level, NodeId, Slot,
};
use common::contract::WriteError;
use common::ids::Epoch;
use common::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use std::sync::Arc;
use std::time::Duration;

/// How long a node waits until what it has proposed is applied here, and until writes under sealed epochs have ended.
const CATCH_UP: Duration = Duration::from_secs(5);

/// A store that is alone has no slots. It is cut into so many, to be judged in portions.
const OWN_SLOTS: u16 = 256;

/// The days at a moment.
pub(super) struct Agreed {
    pub(super) version: u64,
    pub(super) keeping: Arc<Keeping>,
    pub(super) facts: KeepFacts,
    /// `None` in a store that is alone
    state: Option<Arc<ClusterState>>,
}

pub(super) struct Ledger {
    engine: Arc<Engine>,
    cluster: Option<(Arc<ClusterNode>, Epochs)>,
}

pub(super) fn no_cluster() -> WriteError {
    WriteError::Unavailable("this node has not joined a cluster yet".into())
}

fn not_agreed(error: ProposeError) -> WriteError {
    match error {
        ProposeError::Refused(why) => WriteError::Invalid(why.to_string()),
        error => WriteError::Unavailable(error.to_string()),
    }
}

fn own_facts(engine: &Engine, keeping: &Keeping) -> KeepFacts {
    KeepFacts {
        today: engine.today(),
        first_day: engine.first_day_stored(),
        complete_before: keeping.closed_before(),
        epoch: Epoch(0),
        next_epoch: Epoch(0),
        holders: Ok([NodeId(0)].into()),
        lacks_room: false,
    }
}

impl Ledger {
    pub(super) fn new(engine: Arc<Engine>, cluster: Option<(Arc<ClusterNode>, Epochs)>) -> Self {
        Self { engine, cluster }
    }

    fn node(&self) -> Option<&ClusterNode> {
        self.cluster.as_ref().map(|(node, _)| &**node)
    }

    /// This node.
    pub(super) fn id(&self) -> NodeId {
        self.node().map_or(NodeId(0), ClusterNode::id)
    }

    /// Whether days come a step further by this node.
    pub(super) fn leads(&self) -> bool {
        self.node().is_none_or(|node| node.consensus().is_leader)
    }

    /// As [`Self::agreed`], for who looks often and mostly needs no more.
    pub(super) fn keeping(&self) -> Arc<Keeping> {
        match self.node() {
            None => self.engine.keeping(),
            Some(node) => node.state().map(|state| state.keeping.clone()).unwrap_or_default(),
        }
    }

    /// How long downsampling can be undone.
    pub(super) fn trash_period(&self) -> EffectiveSetting<Duration> {
        trash_period(self.node().and_then(ClusterNode::state).as_deref(), &self.engine)
    }

    /// The first partition that the running move to the bucket does not cover.
    pub(super) fn end_of_running_move(&self, now: &Agreed) -> Option<u32> {
        let bucket = match &now.state {
            Some(state) => state.bucket.clone(),
            None => self.engine.bucket_days(),
        };
        bucket.moving().map(|moving| moving.next_day)
    }

    /// `None` while there is no cluster.
    pub(super) fn agreed(&self) -> Option<Agreed> {
        let Some(node) = self.node() else {
            let keeping = self.engine.keeping();
            return Some(Agreed {
                version: 0,
                facts: own_facts(&self.engine, &keeping),
                keeping,
                state: None,
            });
        };
        node.state().map(|state| self.of_state(state))
    }

    fn of_state(&self, state: Arc<ClusterState>) -> Agreed {
        self.engine.follow_keeping(state.version, &state.keeping);
        Agreed {
            version: state.version,
            keeping: state.keeping.clone(),
            facts: KeepFacts::of(&state),
            state: Some(state),
        }
    }

    /// With all that was agreed on before the call; the store goes by it, too.
    pub(super) async fn newest(&self) -> Result<Agreed, WriteError> {
        match self.node() {
            None => self.agreed().ok_or_else(no_cluster),
            Some(node) => Ok(self.of_state(node.newest_state().await.map_err(not_agreed)?)),
        }
    }

    /// Returns when it is agreed on.
    pub(super) async fn change(&self, change: KeepChange) -> Result<(), WriteError> {
        let Some(node) = self.node() else {
            let engine = self.engine.clone();
            let apply = move |own: &mut Keeping| own.apply(&change, &own_facts(&engine, own));
            return self
                .engine
                .change_own_keeping(apply)
                .await?
                .map_err(WriteError::Invalid);
        };
        let done = node.propose(Command::Keep(change)).await.map_err(not_agreed)?;
        // It is agreed on, whether this node catches up or not.
        node.wait_version(done.applied.version, CATCH_UP).await;
        Ok(())
    }

    /// All that this node holds, once nothing of complete days is being written any more.
    pub(super) async fn own_extent(&self, now: &Agreed) -> Result<Extent, WriteError> {
        let (Some((node, epochs)), Some(state)) = (&self.cluster, &now.state) else {
            return Ok(Extent::all(OWN_SLOTS));
        };
        epochs.applied(state);
        if !epochs.quiet(state.sealed, CATCH_UP).await {
            return Err(WriteError::Unavailable(
                "spans are still being written to the partition".into(),
            ));
        }
        let slots = (0..state.settings.slots).map(Slot);
        let own = slots.filter(|slot| state.placement.owners(*slot).contains(&node.id()));
        Ok(Extent::of(state.settings.slots, own.collect()))
    }

    /// Whether all copies of a day are there, and can be read.
    ///
    /// # Errors
    /// Says why not.
    pub(super) fn is_sound(&self, now: &Agreed, day: u32) -> Result<(), String> {
        now.facts.holders.as_ref().map_err(Clone::clone)?;
        let start = u64::from(day) * NANOS_PER_DAY;
        let range = TimeRange::new(UnixNanos(start), UnixNanos(start + (NANOS_PER_DAY - 1)));
        let is_sound = match self.node() {
            None => !self.engine.lacks_damaged(range, None),
            Some(node) => node.copies().is_some_and(|copies| copies.are_complete()),
        };
        match is_sound {
            true => Ok(()),
            false => Err("a storage node is down or has damaged parts".to_owned()),
        }
    }

    /// Whether the whole edition of a day may go. Marks and moves that a full disk causes must not keep it from getting room: it is
    /// enough then that no thinned edition can be missing.
    pub(super) fn may_finish(&self, now: &Agreed, day: u32) -> bool {
        let is_safe = |of: Copies| of.silent.is_empty() && of.lost.is_empty() && of.to_repair.is_empty();
        let needs_room = now.facts.lacks_room && self.node().and_then(ClusterNode::copies).is_some_and(is_safe);
        needs_room || self.is_sound(now, day).is_ok()
    }

    /// A store that was alone has its cluster keep what it kept. Until then it goes by its own record, and no move from it completes.
    pub(super) async fn hand_over(&self) -> Result<(), WriteError> {
        let (Some(node), Some(own)) = (self.node(), self.engine.own_keeping()) else {
            return Ok(());
        };
        let Some(state) = node.state().filter(|state| state.level >= Level::KEEPING) else {
            return Ok(());
        };
        if state.keeping.attempts == 0 {
            self.change(KeepChange::Adopt(Keeping::clone(&own).into())).await?;
        }
        if self.newest().await?.keeping.attempts > 0 {
            self.engine.forget_own_keeping().await?;
        }
        Ok(())
    }
}
