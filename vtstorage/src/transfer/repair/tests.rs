//! What is damaged is fetched from a replica of this test, which may be unable to give it.

use super::*;
use crate::cluster::testing::{alone, new_member};
use crate::engine::error::StorageError;
use crate::engine::store::testing::{TODAY, assert_holds, message, open, spans, trace_id, write};
use crate::hints::Pace;
use crate::transfer::balance::Balance;
use crate::transfer::metrics::TransferMetrics;
use async_trait::async_trait;
use common::cluster::{
    HintCount, NodeAnswers, NodeQuery, PeerNode, Pulled, Pulls, ReplicaWrite, RequestPart, StorageNode,
};
use common::contract::{QueryContext, QueryError};
use common::ids::{RequestId, TenantId};

const OTHER: NodeId = NodeId(2);

/// Another replica of all that was written under the second epoch.
#[derive(Default)]
struct Replica {
    /// Why it gives nothing
    refuses: Mutex<Option<WriteError>>,
    has: Vec<ReplicaWrite>,
}

fn unused() -> WriteError {
    WriteError::Unavailable("not asked in this test".into())
}

#[async_trait]
impl StorageNode for Replica {
    async fn write(&self, _: ReplicaWrite) -> Result<(), WriteError> {
        Err(unused())
    }

    async fn hint(&self, _: NodeId, _: u64, _: ReplicaWrite) -> Result<(), WriteError> {
        Err(unused())
    }

    async fn mark(&self, _: NodeId) -> Result<u64, WriteError> {
        Err(unused())
    }

    async fn query(&self, _: NodeQuery, _: QueryContext) -> Result<NodeAnswers, QueryError> {
        Err(QueryError::Unavailable("not asked in this test".into()))
    }
}

#[async_trait]
impl PeerNode for Replica {
    async fn deliver(&self, _: ReplicaWrite) -> Result<(), WriteError> {
        Err(unused())
    }

    async fn hints_for(&self, _: NodeId) -> Result<HintCount, WriteError> {
        Ok(HintCount::default())
    }

    async fn confirm_no_hints(&self, _: NodeId, _: u64, _: u64) -> Result<bool, WriteError> {
        Err(unused())
    }

    async fn pull(&self, _: Pull) -> Result<Pulls, WriteError> {
        if let Some(why) = self.refuses.lock().clone() {
            return Ok(futures::stream::iter([Err(why)]).boxed());
        }
        let writes = self.has.clone().into_iter().map(Pulled::Write);
        let given = writes.chain([Pulled::End(BTreeMap::new())]);
        Ok(futures::stream::iter(given.map(Ok)).boxed())
    }
}

/// A node that shares the second epoch with `other`, and that epoch is over.
async fn node(other: Arc<Replica>, engine: Arc<Engine>) -> Arc<Node> {
    let cluster = alone().await;
    let slots = cluster.state().unwrap().settings.slots;
    for command in [
        Command::AddMember(new_member(OTHER.0)),
        Command::Place {
            epoch: Epoch(1),
            owners: vec![vec![cluster.id(), OTHER]; usize::from(slots)],
            last_day: TODAY,
        },
        Command::NextEpoch { epoch: Epoch(2) },
        Command::Seal { epoch: Epoch(2) },
    ] {
        cluster.propose(command).await.unwrap();
    }
    Arc::new(Node {
        cluster: Arc::new(cluster),
        replicas: engine,
        route: Arc::new(move |_| Some(other.clone() as Arc<dyn PeerNode>)),
        pace: Pace::new(0),
        balance: Balance::new(0.0, Arc::default()),
        restore: Balance::new(0.0, Arc::default()),
        metrics: TransferMetrics::new(),
        extents: Default::default(),
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_day_is_given_up_only_if_others_can_give_all_of_it() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    write(&engine, message("shop", spans(0, 10, 3))).await.unwrap();
    engine.force_flush().await.unwrap();
    let other = Arc::new(Replica::default());
    let node = node(other.clone(), engine.clone()).await;
    let mut repair = Repair::new(node, engine.clone(), Unmendable::default());
    let index = Damaged {
        epoch: Some(2),
        ..Damaged::index(TODAY, &StorageError::Closed)
    };
    let has_blocks = || engine.view().blocks().next().is_some();

    // One that is away is waited for. One that is damaged itself is not.
    for (why, waits) in [
        (WriteError::Unavailable("away".into()), true),
        (WriteError::Storage("damaged".into()), false),
    ] {
        *other.refuses.lock() = Some(why);
        let refused = repair.day(TODAY, vec![index.clone()]).await;
        assert!(matches!(refused, Err(Failed::Source(_))) && has_blocks());
        let outcome = repair.day(TODAY, vec![index.clone()]).await;
        assert_eq!(matches!(outcome, Ok(Outcome::Waits)), waits);
        assert_eq!(matches!(outcome, Ok(Outcome::NoReplica)), !waits);
    }
    repair.remind(TODAY);
    *other.refuses.lock() = None;
    let emptied = repair.day(TODAY, vec![index]).await;
    assert!(matches!(emptied, Ok(Outcome::Waits)) && !has_blocks());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_others_have_is_fetched_though_some_is_lost() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    let payload = message("shop", spans(0, 10, 1));
    let length = payload.len() as u32;
    let part = RequestPart {
        id: RequestId(0),
        slots: (0..10).map(|trace| Slot::of(trace_id(trace), 16)).collect(),
        bytes: length,
    };
    let other = Replica {
        has: vec![ReplicaWrite {
            tenant: TenantId(0),
            epoch: Epoch(2),
            parts: vec![part],
            length,
            payload,
            compressed: false,
        }],
        ..Replica::default()
    };
    let node = node(Arc::new(other), engine.clone()).await;
    assert_eq!(node.cluster.state().unwrap().settings.slots, 16);
    let mut repair = Repair::new(node, engine.clone(), Unmendable::default());
    // Under the first epoch this node was alone.
    let damaged = |epoch: u32| Damaged {
        block: Some(u64::from(epoch)),
        epoch: Some(epoch),
        ..Damaged::index(TODAY, &StorageError::Closed)
    };
    let outcome = repair.day(TODAY, vec![damaged(1), damaged(2)]).await;
    assert!(matches!(outcome, Ok(Outcome::NoReplica)));
    assert_holds(&engine.view(), spans(0, 10, 1));
    assert_eq!(repair.partly[&TODAY], [damaged(1)]);
}
