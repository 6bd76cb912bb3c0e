//! Tests of hint delivery between two stores.

use super::{HintDelivery, HintRecipient, HintRecipientLookup};
use common_cluster::{HintAction, NodeId, Placement, ReplicaWrite, RequestPart, Slot};
use common_macros::boxed_async;
use common_model::ids::{Epoch, RequestId, TenantId};
use common_plan::contract::WriteError;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use vtstorage_engine::store::testing::{assert_contains_exactly, message, open, spans, trace_id};
use vtstorage_engine::store::{Engine, HintStore};

const SLOTS: u16 = 8;
const TARGET: NodeId = NodeId(7);
/// No longer a member. Other nodes have the spans that were written under the first epoch.
const REMOVED_NODE: NodeId = NodeId(8);

/// How the target node responds to a delivery.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum TargetBehavior {
    Healthy,
    Down,
    /// Stores the write, but the response is lost.
    LosesResponse,
    Overloaded,
}

/// A target node with a store. It records the epoch and request ids of each message that it receives.
struct FakeHintTarget {
    engine: Arc<Engine>,
    /// Behavior for the next calls. After those, the node is healthy.
    behaviors: Mutex<Vec<TargetBehavior>>,
    received: Mutex<Vec<(u32, Vec<u128>)>>,
    /// Messages that contain this request id are rejected.
    rejected_request: Option<u128>,
}

#[boxed_async]
impl HintRecipient for FakeHintTarget {
    async fn deliver(&self, write: ReplicaWrite) -> Result<(), WriteError> {
        let ids = write.parts.iter().map(|part| part.id.0).collect::<Vec<_>>();
        let behavior = self.behaviors.lock().pop().unwrap_or(TargetBehavior::Healthy);
        match behavior {
            TargetBehavior::Down => return Err(WriteError::Unavailable("down".into())),
            TargetBehavior::Overloaded => {
                return Err(WriteError::Overloaded {
                    reason: "busy".into(),
                    retry_after: Duration::from_millis(1),
                });
            }
            TargetBehavior::Healthy | TargetBehavior::LosesResponse => {}
        }
        if self.rejected_request.is_some_and(|id| ids.contains(&id)) {
            return Err(WriteError::Invalid("invalid request".into()));
        }
        self.received.lock().push((write.epoch.0, ids));
        self.engine.write_replica(write, SLOTS, &Placement::default()).await?;
        if behavior == TargetBehavior::LosesResponse {
            return Err(WriteError::Unavailable("no response".into()));
        }
        Ok(())
    }
}

/// Returns a write of ten spans.
fn write(number: u64, epoch: u32) -> ReplicaWrite {
    let all = spans(number * 10, 10, 3);
    let otlp = message("shop", all.clone());
    let part = RequestPart {
        id: RequestId(number.into()),
        slots: all.map(|span| Slot::for_trace(trace_id(span.trace), SLOTS)).collect(),
        bytes: otlp.len() as u32,
    };
    ReplicaWrite {
        tenant: TenantId(0),
        epoch: Epoch(epoch),
        parts: vec![part],
        length: otlp.len() as u32,
        payload: zstd::bulk::compress(&otlp, -3).unwrap().into(),
        compressed: true,
    }
}

struct DeliveryFixture {
    holder: Arc<Engine>,
    hints: HintStore,
    node: Arc<FakeHintTarget>,
    _dirs: [tempfile::TempDir; 2],
}

fn new_fixture(behaviors: &[TargetBehavior], rejected_request: Option<u128>) -> DeliveryFixture {
    let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let behaviors = behaviors.iter().rev().copied().collect();
    let holder = open(dirs[0].path(), &[]);
    DeliveryFixture {
        hints: holder.hints(u64::MAX),
        holder,
        node: Arc::new(FakeHintTarget {
            engine: open(dirs[1].path(), &[]),
            behaviors: Mutex::new(behaviors),
            received: Mutex::default(),
            rejected_request,
        }),
        _dirs: dirs,
    }
}

impl DeliveryFixture {
    fn deliver(&self) -> HintDelivery {
        let node = self.node.clone();
        let recipients: HintRecipientLookup =
            Arc::new(move |target| (target == TARGET).then(|| node.clone() as Arc<dyn HintRecipient>));
        let action_for = Arc::new(|target, write: &ReplicaWrite| match target {
            REMOVED_NODE if write.epoch == Epoch(1) => HintAction::Drop,
            _ => HintAction::Deliver,
        });
        HintDelivery::start(self.hints.clone(), recipients, action_for, 0)
    }

    async fn wait_until_at_most(&self, hints: u64) {
        while self.hints.count(TARGET).hints > hints {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missed_writes_are_delivered_once_and_in_few_messages() {
    let fixture = new_fixture(
        &[
            TargetBehavior::Down,
            TargetBehavior::Down,
            TargetBehavior::LosesResponse,
            TargetBehavior::Overloaded,
        ],
        None,
    );
    for number in 0..60 {
        fixture
            .hints
            .put(TARGET, write(number, (number / 30) as u32))
            .await
            .unwrap();
    }
    let delivery = fixture.deliver();
    fixture.wait_until_at_most(0).await;
    assert_contains_exactly(&fixture.node.engine.view(), spans(0, 600, 3));
    let received = fixture.node.received.lock().clone();
    assert!(received.len() <= 4, "two epochs, one of them twice: {received:?}");
    assert!(
        received
            .iter()
            .all(|(epoch, ids)| ids.iter().all(|id| *id as u32 / 30 == *epoch) && ids.is_sorted())
    );
    // Hints that are stored later are delivered too.
    fixture.hints.put(TARGET, write(60, 2)).await.unwrap();
    fixture.wait_until_at_most(0).await;
    assert_contains_exactly(&fixture.node.engine.view(), spans(0, 610, 3));
    drop(delivery);
    assert_eq!(
        fixture.holder.stats().head_rows,
        0,
        "hints must not be visible as spans on the node that stores them"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delivery_resumes_after_a_restart() {
    let fixture = new_fixture(&[TargetBehavior::LosesResponse], None);
    for number in 0..20 {
        fixture.hints.put(TARGET, write(number, 1)).await.unwrap();
    }
    let delivery = fixture.deliver();
    while fixture.node.received.lock().is_empty() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    drop(delivery);
    let _restarted = fixture.deliver();
    fixture.wait_until_at_most(0).await;
    assert_contains_exactly(&fixture.node.engine.view(), spans(0, 200, 3));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejected_hint_is_kept_and_the_others_are_delivered() {
    let fixture = new_fixture(&[], Some(3));
    for number in 0..10 {
        fixture.hints.put(TARGET, write(number, 1)).await.unwrap();
    }
    let _delivery = fixture.deliver();
    fixture.wait_until_at_most(1).await;
    assert_contains_exactly(&fixture.node.engine.view(), spans(0, 30, 3).chain(spans(40, 60, 3)));
    let remaining = fixture.hints.read_oldest(TARGET, 0, 1).await.unwrap();
    assert_eq!(remaining[0].write, write(3, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn obsolete_hints_are_deleted() {
    let fixture = new_fixture(&[], None);
    for number in 0..6 {
        let epoch = 1 + number as u32 % 2;
        fixture.hints.put(REMOVED_NODE, write(number, epoch)).await.unwrap();
    }
    let _delivery = fixture.deliver();
    while fixture.hints.count(REMOVED_NODE).hints > 3 {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    let remaining = fixture.hints.read_oldest(REMOVED_NODE, 0, u64::MAX).await.unwrap();
    assert!(
        remaining.iter().all(|hint| hint.write.epoch == Epoch(2)),
        "{remaining:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hints_for_a_node_without_an_address_wait() {
    let fixture = new_fixture(&[], None);
    fixture.hints.put(NodeId(1), write(0, 1)).await.unwrap();
    fixture.hints.put(TARGET, write(1, 1)).await.unwrap();
    let _delivery = fixture.deliver();
    fixture.wait_until_at_most(0).await;
    assert_eq!(fixture.hints.count(NodeId(1)).hints, 1);
}
