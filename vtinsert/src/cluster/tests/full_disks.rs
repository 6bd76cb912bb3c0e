//! Storage nodes without room.

use super::memory::{Call, Fault, MemoryCluster};
use super::{batch, sink};
use common::cluster::NodeId;
use common::contract::{SpanSink as _, WriteError};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

fn full() -> Fault {
    Fault::Refuses(WriteError::ReadOnly {
        reason: "disk".into(),
        retry_after: Duration::from_secs(30),
    })
}

/// The cluster knows that the node is full.
fn note_full(cluster: &MemoryCluster, id: u64) {
    cluster.change(|state| state.members.get_mut(&NodeId(id)).unwrap().full = true);
}

#[tokio::test(start_paused = true)]
async fn a_write_that_needs_hints_waits_no_longer_than_others() {
    let cluster = MemoryCluster::new(3, 2);
    let sink = sink(&cluster);
    let took = async |seed| {
        let begun = Instant::now();
        sink.write(batch(seed, 50)).await.unwrap();
        begun.elapsed()
    };
    let usual = took(0).await;
    cluster.node_of(1).fails(full());
    // It waits until the node has no read lease.
    took(1).await;
    note_full(&cluster, 1);
    assert_eq!(took(2).await, usual);
}

#[tokio::test(start_paused = true)]
async fn one_holds_up_nobody_while_others_have_the_spans() {
    // Also with as many copies as nodes.
    for (nodes, factor, copies) in [(3, 2, 2), (3, 3, 2), (2, 2, 1)] {
        let cluster = MemoryCluster::new(nodes, factor);
        let sink = sink(&cluster);
        cluster.node_of(1).fails(full());
        for seed in 0..20 {
            let (batch, begun) = (batch(seed, 50), Instant::now());
            sink.write(batch.clone()).await.unwrap();
            assert!(cluster.check_acknowledged(batch.request_id, &batch.otlp) >= copies);
            // The first one waits until the node has no read lease.
            assert!(seed == 0 || begun.elapsed() < Duration::from_millis(50));
            if seed == 1 {
                note_full(&cluster, 1);
            }
        }
        assert_eq!(cluster.calls(Call::Mark), 1);
        let asked = cluster.node_of(1).calls.lock()[&Call::Write];
        sink.write(batch(20, 50)).await.unwrap();
        assert_eq!(
            cluster.node_of(1).calls.lock()[&Call::Write],
            asked,
            "it is known to be full"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn with_one_copy_the_next_owner_gets_the_spans_and_nobody_is_marked() {
    let cluster = MemoryCluster::new(3, 1);
    cluster.node_of(1).fails(full());
    let (sink, batch) = (Arc::new(sink(&cluster)), batch(1, 50));
    let write = tokio::spawn({
        let (sink, batch) = (sink.clone(), batch.clone());
        async move { sink.write(batch).await }
    });
    tokio::time::sleep(Duration::from_secs(1)).await;
    // The node that is full gives all slots to the others.
    cluster.change(|state| {
        state.epoch.0 += 1;
        for history in &mut state.placement.slots {
            let mut next = history.last().unwrap().clone();
            next.from = state.epoch;
            if next.replicas == [NodeId(1)] {
                next.replicas = vec![NodeId(2)];
                history.push(next);
            }
        }
    });
    write.await.unwrap().unwrap();
    assert_eq!(cluster.check_acknowledged(batch.request_id, &batch.otlp), 1);
    assert_eq!((cluster.calls(Call::Mark), cluster.calls(Call::Hint)), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn the_client_waits_when_nobody_has_room() {
    for factor in [1, 2] {
        let cluster = MemoryCluster::new(3, factor);
        (1..=3).for_each(|id| cluster.node_of(id).fails(full()));
        let begun = Instant::now();
        let refused = sink(&cluster).write(batch(1, 200)).await.unwrap_err();
        assert!(matches!(refused, WriteError::ReadOnly { .. }), "{refused}");
        assert!(refused.to_string().contains("storage node node"), "{refused}");
        assert!(begun.elapsed() < Duration::from_secs(1), "{:?}", begun.elapsed());
        assert_eq!((cluster.calls(Call::Mark), cluster.calls(Call::Hint)), (0, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_node_with_room_takes_all() {
    let cluster = MemoryCluster::new(3, 2);
    for id in [1, 2] {
        cluster.node_of(id).fails(full());
        note_full(&cluster, id);
    }
    let owned_by_3 = |seed: &u64| {
        let batch = batch(*seed, 1);
        let slot = *super::memory::by_slot(&batch.otlp).first_key_value().unwrap().0;
        cluster.state.lock().placement.owners(slot).contains(&NodeId(3))
    };
    let batch = batch((0..).find(owned_by_3).unwrap(), 1);
    sink(&cluster).write(batch.clone()).await.unwrap();
    assert_eq!(cluster.check_acknowledged(batch.request_id, &batch.otlp), 1);
}
