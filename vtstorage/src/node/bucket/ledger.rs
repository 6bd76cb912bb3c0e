//! Where the days in the bucket are agreed on: in the consensus of a cluster, or in a store that is alone.

mod reopen;

use super::Trouble;
use crate::cluster::{ClusterNode, ProposeError};
use crate::engine::store::{Engine, Failpoint};
use crate::node::epochs::Epochs;
use crate::node::{NodeKeeper, SLOTS};
use common::cluster::{
    BucketChange, BucketDays, BucketFacts, ClusterState, Command, ErasureStep, Erasures, Extent, KeepOrder,
    Keeper as _, Keeping, NodeId, Slot, SlotSet, plan_whole_reads,
};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long a node waits until what it has proposed is applied here, and until writes under sealed epochs have ended.
const CATCH_UP: Duration = Duration::from_secs(5);

/// The days at a moment.
pub(super) struct Agreed {
    pub(super) days: Arc<BucketDays>,
    pub(super) facts: BucketFacts,
    pub(super) erasures: Arc<Erasures>,
    /// As [`common::cluster::BucketHome::store`]
    pub(super) store: String,
    /// `None` in a store that is alone
    state: Option<Arc<ClusterState>>,
}

pub(super) struct Ledger {
    engine: Arc<Engine>,
    keeper: Arc<NodeKeeper>,
    /// Its name while it is alone
    store: String,
    cluster: Option<(Arc<ClusterNode>, Epochs)>,
    /// What it moved while it was alone, until its cluster has taken that over
    heritage: Mutex<Option<Arc<BucketDays>>>,
    /// Held while a store that is alone changes its days: an operator's order comes beside the loop
    changing: tokio::sync::Mutex<()>,
}

fn not_agreed(error: ProposeError) -> Trouble {
    Trouble::Other(error.to_string())
}

impl Agreed {
    /// Who writes which slots of a day: each node those that it is mostly asked for.
    pub(super) fn parts(&self) -> BTreeMap<NodeId, SlotSet> {
        let Some(state) = &self.state else {
            return [(NodeId(0), SlotSet::all(SLOTS))].into();
        };
        let reads = plan_whole_reads(state, &Extent::all(state.settings.slots), |_| true);
        let parts = reads.nodes.into_iter();
        parts.map(|(node, extent)| (node, extent.slot_set())).collect()
    }

    /// The slots that a node is a replica of.
    pub(super) fn held_by(&self, node: NodeId) -> Extent {
        let Some(state) = &self.state else {
            return Extent::all(SLOTS);
        };
        let slots = (0..state.settings.slots).map(Slot);
        let own = slots.filter(|slot| state.placement.owners(*slot).contains(&node));
        Extent::of(state.settings.slots, own.collect())
    }
}

impl Ledger {
    pub(super) fn alone(engine: Arc<Engine>, keeper: Arc<NodeKeeper>, store: String) -> Self {
        Self {
            engine,
            keeper,
            store,
            cluster: None,
            heritage: Mutex::default(),
            changing: tokio::sync::Mutex::default(),
        }
    }

    pub(super) fn joining(self, cluster: (Arc<ClusterNode>, Epochs)) -> Self {
        Self {
            cluster: Some(cluster),
            heritage: Mutex::new(Some(self.engine.bucket_days()).filter(|own| own.home.is_some())),
            ..self
        }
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

    /// The Raft term; 0 in a standalone store.
    pub(super) fn term(&self) -> u64 {
        self.node().map_or(0, |node| node.consensus().term)
    }

    /// `None` in a store that is alone, and while there is no cluster.
    pub(super) fn state(&self) -> Option<Arc<ClusterState>> {
        self.node()?.state()
    }

    /// Whether this node has days in the bucket that its cluster does not know of yet.
    pub(super) fn has_heritage(&self) -> bool {
        self.heritage.lock().is_some()
    }

    /// `None` while there is no cluster.
    pub(super) async fn agreed(&self) -> Result<Option<Agreed>, Trouble> {
        match self.node() {
            None => self.own().await.map(Some),
            Some(node) => Ok(node.state().map(|state| self.of_state(state))),
        }
    }

    /// As [`Self::agreed`], for a caller that has seen a state before.
    pub(super) async fn current(&self) -> Result<Agreed, Trouble> {
        let no_cluster = || Trouble::Other("this node has not joined a cluster yet".to_owned());
        self.agreed().await?.ok_or_else(no_cluster)
    }

    /// With all that was agreed on before the call.
    pub(super) async fn newest(&self) -> Result<Agreed, Trouble> {
        match self.node() {
            None => self.own().await,
            Some(node) => Ok(self.of_state(node.newest_state().await.map_err(not_agreed)?)),
        }
    }

    async fn own(&self) -> Result<Agreed, Trouble> {
        let (engine, erasures) = (&self.engine, self.engine.own_erasures().await?);
        let pending = (erasures.in_force()).find(|of| engine.erasure_step(of.order.id) != Some(ErasureStep::Clean));
        let facts = BucketFacts {
            version: 0,
            today: engine.today().unwrap_or_default(),
            keeping: engine.keeping(),
            first_day: engine.first_day_stored(),
            final_before: self.keeper.final_before(),
            erasure: erasures.0.last().map_or(0, |last| last.number),
            holders: match pending {
                Some(erasure) => Err(format!("erasure {} has not finished", erasure.number)),
                None => Ok([self.id()].into()),
            },
        };
        Ok(Agreed {
            days: engine.bucket_days(),
            facts,
            erasures: erasures.into(),
            store: self.store.clone(),
            state: None,
        })
    }

    fn of_state(&self, state: Arc<ClusterState>) -> Agreed {
        // A day that is final by this state must have one edition in the store's views.
        self.engine.follow_keeping(state.version, &state.keeping);
        Agreed {
            days: state.bucket.clone(),
            facts: BucketFacts::of(&state),
            erasures: state.erasures.clone(),
            store: state.cluster.to_string(),
            state: Some(state),
        }
    }

    /// Returns when it is agreed on.
    pub(super) async fn change(&self, change: BucketChange) -> Result<(), Trouble> {
        let Some(node) = self.node() else {
            return self.change_own(change).await;
        };
        let done = node.propose(Command::Bucket(change)).await.map_err(not_agreed)?;
        // It is agreed on, whether this node catches up or not.
        node.wait_version(done.applied.version, CATCH_UP).await;
        Ok(())
    }

    /// What a cluster does by one command takes up to three writes here, in an order in which a stop between two is harmless.
    async fn change_own(&self, change: BucketChange) -> Result<(), Trouble> {
        let _changing = self.changing.lock().await;
        let now = self.own().await?;
        let mut days = BucketDays::clone(&now.days);
        if !days.apply(&change, &now.facts).map_err(Trouble::Other)? {
            return Ok(());
        }
        if days.begun_before() > now.facts.keeping.left_before {
            // First: what counts as moved is neither thinned on the disk nor opened again.
            self.keeper.leave_before(days.begun_before()).await?;
        }
        let days = Arc::new(days);
        // Before the store is told: the disk lets go of days at once.
        self.engine.set_own_bucket_days(Some(days.clone())).await?;
        self.engine.follow_bucket(days.clone());
        if matches!(change, BucketChange::Thinned(_)) {
            self.engine.hit(Failpoint::BucketEditionNamed)?;
        }
        let follow = move |keeping: &mut Keeping| {
            let before = keeping.clone();
            keeping.follow_bucket(&change, &days);
            Ok(*keeping != before)
        };
        self.engine.change_own_keeping(follow).await?.map_err(Trouble::Other)
    }

    /// Has the days before this one take no more spans.
    pub(super) async fn close(&self, before: u32) -> Result<(), Trouble> {
        Ok(self.keeper.close(before).await?)
    }

    pub(super) async fn order(&self, order: KeepOrder) -> Result<(), Trouble> {
        Ok(self.keeper.order(order).await?)
    }

    /// Fetches what only other replicas have of some slots of a day: writes that were never acknowledged.
    pub(super) async fn even_out(&self, day: u32, slots: &SlotSet) -> Result<(), Trouble> {
        Ok(self.keeper.even_out(day..=day, slots).await?)
    }

    /// Returns once nothing of complete days is being written here any more.
    pub(super) async fn await_quiet(&self, now: &Agreed) -> Result<(), Trouble> {
        let (Some((_, epochs)), Some(state)) = (&self.cluster, &now.state) else {
            return Ok(());
        };
        epochs.applied(state);
        match epochs.quiet(state.sealed, CATCH_UP).await {
            true => Ok(()),
            false => Err(Trouble::Other(
                "spans are still being written to the partition".to_owned(),
            )),
        }
    }

    /// A store that was alone has its cluster take over what it moved. Until then it answers no query, and takes part in no move.
    pub(super) async fn hand_over(&self) -> Result<(), Trouble> {
        let (Some(own), Some(state)) = (self.heritage.lock().clone(), self.state()) else {
            return Ok(());
        };
        // The records of thinned days go first: without its record, an edition would be dropped.
        if self.engine.own_keeping().is_some() {
            return Ok(());
        }
        // What was restored from a snapshot does not own the folder, nor does its cluster.
        let store = match own.home.as_ref().filter(|home| home.store != self.store) {
            Some(home) => home.store.clone(),
            None => state.cluster.to_string(),
        };
        let days = BucketDays::clone(&own).into();
        self.change(BucketChange::Inherit { days, store }).await?;
        self.newest().await?;
        self.engine.set_own_bucket_days(None).await?;
        *self.heritage.lock() = None;
        Ok(())
    }
}
