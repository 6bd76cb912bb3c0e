//! Tests of writes that are addressed to a lost disk or a removed node, and of reads from a node that is behind or has
//! given its slots away.

use super::*;
use crate::lifecycle::LocalMetadataStore;
use crate::local_node::hint_recipient_lookup;
use crate::snapshots::SnapshotManager;
use bytes::Bytes;
use common_cluster::{ClusterCommand, RequestPart, Slot, SlotSet, TransferSpec};
use common_cluster::{ErasureChange, ErasureId, ErasureRequest, Extent, ExtentRange, PullScope, TieringState};
use common_model::date::Date;
use common_model::erasure::ErasureTarget;
use common_model::ids::{Epoch, RequestId, SpanId, TenantId};
use common_model::otlp::encode::protobuf;
use common_model::span::detached_events::DETACHED_EVENT_KIND;
use common_model::span::{Span, SpanEvent};
use common_model::time::UnixNanos;
use common_plan::query::{CatalogQuery, QueryPlan};
use std::collections::BTreeSet;
use vtstorage_engine::store::testing::{TODAY, assert_contains_exactly, message, noon, open, spans, trace_id};
use vtstorage_raft::testing::{new_member, single_node_cluster};

/// Builds a write of ten spans, as another node sends it.
fn replica_write(request: u128, epoch: Epoch, slots: u16) -> ReplicaWrite {
    write_with_payload(request, epoch, slots, message("shop", spans(0, 10, 1)))
}

/// Builds a write whose payload belongs to the first ten traces.
fn write_with_payload(request: u128, epoch: Epoch, slots: u16, payload: Bytes) -> ReplicaWrite {
    let length = payload.len() as u32;
    let part = RequestPart {
        id: RequestId(request),
        slots: (0..10).map(|trace| Slot::for_trace(trace_id(trace), slots)).collect(),
        bytes: length,
    };
    ReplicaWrite {
        tenant: TenantId(0),
        epoch,
        parts: vec![part],
        length,
        payload,
        compressed: false,
    }
}

/// Waits until the node's cluster state meets a condition.
async fn wait_for_state(cluster: &ClusterNode, is_met: impl Fn(&ClusterState) -> bool) -> Arc<ClusterState> {
    let mut states = cluster.states();
    let met = states.wait_for(|state| state.as_deref().is_some_and(&is_met)).await;
    let state = met.unwrap().clone();
    state.unwrap()
}

/// Gives all slots to `new_owner`, and begins transfer 1, which moves their spans.
async fn begin_drain(cluster: &ClusterNode, before: &ClusterState, new_owner: NodeId) {
    let id = cluster.id();
    let slots = before.settings.slots;
    let all = TransferSpec {
        slots: SlotSet::all(slots),
        epochs: (before.epoch, before.epoch),
        from: id,
        to: new_owner,
        replaces: Some(id),
    };
    for command in [
        ClusterCommand::Drain { node: id },
        ClusterCommand::Place {
            epoch: before.epoch,
            owners: vec![vec![new_owner]; usize::from(slots)],
            last_day: Date(20_000),
        },
        ClusterCommand::Seal { epoch: before.epoch },
        ClusterCommand::PlanTransfers(vec![all]),
        ClusterCommand::BeginTransfer { id: 1 },
    ] {
        cluster.propose(command).await.unwrap();
    }
    wait_for_state(cluster, |state| !state.transfers.running.is_empty()).await;
}

/// A node whose spans are being transferred to another one.
struct Donor {
    local: LocalNode,
    extent: Extent,
    _dir: tempfile::TempDir,
}

impl Donor {
    async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), &[]);
        let cluster = Arc::new(single_node_cluster().await);
        let local = LocalNode::new(engine.clone(), engine.hints(1 << 20), cluster.clone(), Duration::ZERO);
        let is_settled = |state: &ClusterState| state.today.is_some();
        let before = wait_for_state(&cluster, is_settled).await;
        for node in [2, 3] {
            let add = ClusterCommand::AddMember(new_member(node));
            cluster.propose(add).await.unwrap();
        }
        begin_drain(&cluster, &before, NodeId(2)).await;
        let slots = before.settings.slots;
        let ranges = vec![ExtentRange {
            epochs: (before.epoch, before.epoch),
            slots: SlotSet::all(slots),
        }];
        Self {
            local,
            extent: Extent { slots, ranges },
            _dir: dir,
        }
    }

    /// Returns the version of a state in which the node no longer holds the extent.
    async fn complete_transfer(&self) -> u64 {
        let cluster = &self.local.cluster;
        let complete = ClusterCommand::CompleteTransfer { id: 1, attempt: 1 };
        cluster.propose(complete).await.unwrap();
        let has_moved = |state: &ClusterState| !state.holds(cluster.id(), &self.extent);
        wait_for_state(cluster, has_moved).await.version
    }

    /// Returns the last part of the response.
    async fn query(&self, plan: &QueryPlan, version: u64, last_resort: bool) -> Result<NodeResponsePart, QueryError> {
        let query = NodeQuery {
            plan: plan.clone(),
            version,
            extent: self.extent.clone(),
            last_resort,
        };
        let response = self.local.query(query, QueryContext::unlimited()).await?;
        let mut parts: Vec<_> = response.try_collect().await?;
        Ok(parts.pop().unwrap())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn moved_spans_are_not_read_whatever_version_a_query_carries() {
    let donor = Donor::start().await;
    let plans = [
        QueryPlan::traces_by_id(TenantId(0), vec![trace_id(1)]),
        QueryPlan::catalog(TenantId(0), CatalogQuery::Services),
    ];
    for plan in &plans {
        donor.query(plan, 0, false).await.unwrap();
    }
    let version = donor.complete_transfer().await;
    for plan in &plans {
        for (version, last_resort) in [(version, false), (version - 1, false), (version - 1, true)] {
            let error = donor.query(plan, version, last_resort).await.unwrap_err();
            assert!(error.to_string().contains("the placement has changed"), "{error}");
        }
        // Without a quorum, the node cannot learn whether the extent is its own in the client's state.
        let end = donor.query(plan, u64::MAX, true).await.unwrap();
        assert_eq!(end, NodeResponsePart::End { in_sync: false });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pull_fails_if_its_spans_move_before_it_ends() {
    let donor = Donor::start().await;
    let step = PullScope::NextStep {
        from: UnixNanos(0),
        max_bytes: 1 << 20,
    };
    let pull = |scope| {
        donor.local.pull(SpanPullRequest {
            extent: donor.extent.clone(),
            scope,
            version: 0,
            accepts_partial: false,
        })
    };
    let mut unread = Vec::new();
    for scope in [step, PullScope::Step(common_model::time::TimeRange::ALL)] {
        pull(scope).await.unwrap().try_collect::<Vec<_>>().await.unwrap();
        unread.push(pull(scope).await.unwrap());
    }
    donor.complete_transfer().await;
    for items in unread {
        let error = items.try_collect::<Vec<_>>().await.unwrap_err();
        assert!(error.to_string().contains("no longer a replica"), "{error}");
    }

    assert!(pull(step).await.is_err());
    let remains = donor.local.pull(SpanPullRequest {
        extent: donor.extent.clone(),
        scope: step,
        version: 0,
        accepts_partial: true,
    });
    remains.await.unwrap().try_collect::<Vec<_>>().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_was_drained_and_has_left_keeps_no_hints() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    let cluster = Arc::new(single_node_cluster().await);
    let hints = engine.hints(1 << 20);
    let local = LocalNode::new(engine.clone(), hints.clone(), cluster.clone(), Duration::ZERO);
    let is_settled = |state: &ClusterState| state.today.is_some();
    let before = wait_for_state(&cluster, is_settled).await;
    let id = cluster.id();
    let new_owner = NodeId(2);
    let target = NodeId(3);
    let slots = before.settings.slots;
    for node in [new_owner, target] {
        cluster
            .propose(ClusterCommand::AddMember(new_member(node.0)))
            .await
            .unwrap();
    }
    let marked = cluster
        .propose(ClusterCommand::MarkStale { node: target })
        .await
        .unwrap();
    let generation = marked.generation.unwrap();
    let register = ClusterCommand::RegisterHintHolder {
        holder: id,
        target,
        generation,
    };
    cluster.propose(register).await.unwrap();
    begin_drain(&cluster, &before, new_owner).await;
    for command in [
        ClusterCommand::CompleteTransfer { id: 1, attempt: 1 },
        // The other nodes do not exist, so none can replace this node as voter, after which it would leave by itself.
        ClusterCommand::Remove { node: id },
    ] {
        cluster.propose(command).await.unwrap();
    }
    let state = wait_for_state(&cluster, |state| state.member(id).is_none()).await;
    assert!(
        state.member(target).unwrap().may_have_hints_on(id),
        "the node was already a registered hint holder"
    );
    let rejected = local
        .hint(target, generation, replica_write(1, state.epoch, slots))
        .await;
    assert!(matches!(rejected, Err(WriteError::Unavailable(_))), "{rejected:?}");
    assert_eq!(hints.count(target).hints, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn write_for_a_lost_disk_is_not_stored_under_an_epoch_that_is_never_read() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &["--storage.maxWaitingEventBytes=0"]);
    let cluster = Arc::new(single_node_cluster().await);
    let grace = Duration::from_secs(3_600);
    let local = LocalNode::new(engine.clone(), engine.hints(1 << 20), cluster.clone(), grace);
    let before = cluster.state().unwrap();
    local.on_state_applied(&before);

    // The cluster first learns of another disk, and then from the node that it has this one. Each time, the earlier
    // data counts as lost.
    let mut member = cluster.introduction().member;
    member.incarnation = Incarnation(77);
    let lost = ClusterCommand::UpdateMember {
        member,
        last_day: Date(20_000),
    };
    cluster.propose(lost).await.unwrap();
    let is_back = |state: &ClusterState| local.is_incarnation_registered(state) && state.epoch.0 >= before.epoch.0 + 2;
    let state = wait_for_state(&cluster, is_back).await;

    let slots = state.settings.slots;
    let rejected = local.write(replica_write(1, before.epoch, slots)).await;
    assert!(matches!(rejected, Err(WriteError::StaleEpoch(_))), "{rejected:?}");
    assert!(engine.epochs().is_empty());
    // Another node has stored the write as a hint for this node.
    let hint = replica_write(1, before.epoch, slots);
    local.deliver_hint(hint.clone()).await.unwrap_err();
    let rejected = local.redirect_hint(cluster.id(), hint.clone()).await;
    assert!(matches!(rejected, Err(WriteError::StaleEpoch(_))), "{rejected:?}");
    assert!(engine.epochs().is_empty());
    let local = Arc::new(local);
    let recipients = hint_recipient_lookup(
        Arc::new(move |_| Some(local.clone() as Arc<dyn PeerNode>)),
        cluster.clone(),
    );
    recipients(cluster.id()).unwrap().deliver(hint).await.unwrap();
    assert_eq!(engine.epochs(), BTreeSet::from([state.epoch]));

    // Its detached events are acknowledged too, so a full buffer does not hold them back.
    let events = Span {
        trace_id: trace_id(0),
        span_id: SpanId([0xff; 8]),
        kind: DETACHED_EVENT_KIND,
        start: noon(),
        events: vec![SpanEvent::default()],
        ..Span::default()
    };
    let hint = write_with_payload(2, before.epoch, slots, protobuf([&events]).into());
    recipients(cluster.id()).unwrap().deliver(hint).await.unwrap();
    assert_eq!(engine.pending_events(|_| true).len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spans_are_kept_although_the_store_has_not_learned_of_a_longer_retention_or_a_reopening() {
    let cluster = Arc::new(single_node_cluster().await);
    let state = wait_for_state(&cluster, |state| state.today.is_some()).await;
    for (is_hint, is_reopened) in [(false, false), (false, true), (true, false), (true, true)] {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), &[]);
        let local = LocalNode::new(engine.clone(), engine.hints(1 << 20), cluster.clone(), Duration::ZERO);
        if is_reopened {
            engine.retain_from(Date::MIN, None);
            engine.follow_tiering(Arc::new(TieringState {
                first_day_on_disk: TODAY + 1,
                ..TieringState::default()
            }));
        } else {
            engine.retain_from(TODAY + 1, None);
        }
        let write = replica_write(1, state.epoch, state.settings.slots);
        if is_hint {
            local.deliver_hint(write).await.unwrap();
        } else {
            local.write(write).await.unwrap();
        }
        engine.force_flush().await.unwrap();
        engine.follow_stored_days(&cluster.state().unwrap());
        assert_contains_exactly(&engine.view(), spans(0, 10, 1));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hint_with_expired_spans_is_accepted() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    let cluster = Arc::new(single_node_cluster().await);
    let local = LocalNode::new(engine.clone(), engine.hints(1 << 20), cluster.clone(), Duration::ZERO);
    let state = cluster.state().unwrap();
    engine.follow_stored_days(&ClusterState {
        version: u64::MAX,
        oldest_day: TODAY + 1,
        today: None,
        ..ClusterState::clone(&state)
    });
    local
        .deliver_hint(replica_write(1, state.epoch, state.settings.slots))
        .await
        .unwrap();
    assert_contains_exactly(&engine.view(), []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_lost_slots_of_a_hint_are_redirected() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    let cluster = Arc::new(single_node_cluster().await);
    let grace = Duration::from_secs(3_600);
    let local = LocalNode::new(engine.clone(), engine.hints(1 << 20), cluster.clone(), grace);
    let before = cluster.state().unwrap();
    let id = cluster.id();
    let other = NodeId(2);
    let slots = before.settings.slots;
    let owner = |slot: u16| if slot.is_multiple_of(2) { id } else { other };
    let mut member = cluster.introduction().member;
    member.incarnation = Incarnation(77);
    for command in [
        ClusterCommand::AddMember(new_member(other.0)),
        ClusterCommand::Place {
            epoch: before.epoch,
            owners: (0..slots).map(|slot| vec![owner(slot)]).collect(),
            last_day: Date(20_000),
        },
        ClusterCommand::UpdateMember {
            member,
            last_day: Date(20_000),
        },
    ] {
        cluster.propose(command).await.unwrap();
    }
    let epoch = Epoch(before.epoch.0 + 1);
    wait_for_state(&cluster, |state| {
        local.is_incarnation_registered(state) && state.placement.is_lost(Slot(0), epoch)
    })
    .await;

    // All recipients resolve to this node, so a span sent to two of them would be stored twice.
    let local = Arc::new(local);
    let recipients = hint_recipient_lookup(
        Arc::new(move |_| Some(local.clone() as Arc<dyn PeerNode>)),
        cluster.clone(),
    );
    let hint = replica_write(1, epoch, slots);
    recipients(other).unwrap().deliver(hint).await.unwrap();
    assert_contains_exactly(&engine.view(), spans(0, 10, 1));
    assert!(engine.epochs().len() == 2 && engine.epochs().contains(&epoch));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_with_an_overdue_erasure_is_out_of_sync_but_not_down() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    let cluster = Arc::new(single_node_cluster().await);
    let snapshots = Arc::new(SnapshotManager::new(dir.path(), engine.clone(), None));
    let erasure = ErasureService::new(engine.clone(), LocalMetadataStore::new(engine.clone()), snapshots);
    let local = LocalNode {
        erasure: Some(erasure),
        ..LocalNode::new(engine.clone(), engine.hints(1 << 20), cluster.clone(), Duration::ZERO)
    };
    let is_settled = |state: &ClusterState| state.today.is_some();
    let slots = wait_for_state(&cluster, is_settled).await.settings.slots;
    let id = ErasureId(1);
    let request = ErasureRequest {
        id,
        tenant: TenantId(0),
        target: ErasureTarget::Traces,
        user: None,
        requested_at: 0,
        reason: String::new(),
        filter_sha256: String::new(),
        list_sha256: String::new(),
        entries: 0,
        traces: 0,
        spans: 0,
        days: BTreeSet::new(),
        unsearched: BTreeSet::new(),
    };
    for change in [ErasureChange::Submit(request.into()), ErasureChange::Finish(id)] {
        cluster.propose(ClusterCommand::Erase(change)).await.unwrap();
    }
    wait_for_state(&cluster, |state| engine.overdue_erasure(&state.erasures).is_some()).await;

    let query = |extent: Extent, last_resort: bool| {
        let query = NodeQuery {
            plan: QueryPlan::catalog(TenantId(0), CatalogQuery::Services),
            version: 0,
            extent,
            last_resort,
        };
        local.query(query, QueryContext::unlimited())
    };
    // An empty extent is a liveness probe.
    for extent in [Extent::all(slots), Extent::default()] {
        let parts: Vec<_> = query(extent, false).await.unwrap().try_collect().await.unwrap();
        assert!(matches!(parts[..], [NodeResponsePart::End { in_sync: false }]));
    }
    let error = query(Extent::all(slots), true).await.err().unwrap();
    assert!(error.to_string().contains("has not applied erasure 1"), "{error}");
}
