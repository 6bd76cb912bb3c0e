//! Tests hedged reads and the avoidance of slow nodes. Times are those of the paused clock.

use super::*;
use tokio::time::{Instant, sleep};

const DELAY: Duration = Duration::from_millis(500);

async fn duration_of(fixture: &FanoutFixture, plan: &QueryPlan) -> Duration {
    let started = Instant::now();
    fixture.query(plan, false).await.unwrap();
    started.elapsed()
}

fn total_query_count(fixture: &FanoutFixture) -> usize {
    fixture
        .cluster
        .nodes
        .keys()
        .map(|id| fixture.cluster.query_count(id.0))
        .sum()
}

#[tokio::test(start_paused = true)]
async fn late_node_is_hedged_and_then_avoided_until_it_recovers() {
    let fixture = FanoutFixture::simple();
    fixture.cluster.set_fault(2, FakeNodeFault::Late(DELAY));
    assert!(duration_of(&fixture, &rows()).await < DELAY);
    sleep(Duration::from_secs(15)).await;
    let query_count = fixture.cluster.query_count(2);
    assert_eq!(duration_of(&fixture, &rows()).await, Duration::ZERO);
    assert_eq!(fixture.cluster.query_count(2), query_count);
    assert_eq!(duration_of(&fixture, &counts()).await, Duration::ZERO);
    assert_eq!(
        fixture.cluster.query_count(2),
        query_count + 1,
        "its rollups might have been faster"
    );
    fixture.assert_complete().await;

    fixture.cluster.set_fault(2, None);
    sleep(Duration::from_secs(20)).await;
    let query_count = fixture.cluster.query_count(2);
    duration_of(&fixture, &rows()).await;
    assert_eq!(fixture.cluster.query_count(2), query_count + 1);
}

#[tokio::test(start_paused = true)]
async fn slow_disk_is_found_by_hedges() {
    let fixture = FanoutFixture::simple();
    fixture.cluster.set_fault(2, FakeNodeFault::ScansFor(DELAY));
    fixture.assert_complete().await;
    for _ in 0..12 {
        assert!(duration_of(&fixture, &rows()).await < DELAY);
        sleep(DELAY).await;
    }
    assert_eq!(duration_of(&fixture, &rows()).await, Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn slow_node_is_read_if_its_partner_fails() {
    for fault in [
        FakeNodeFault::ConnectionRefused,
        FakeNodeFault::NotInSync,
        FakeNodeFault::Overloaded,
    ] {
        let fixture = FanoutFixture::simple();
        fixture.cluster.set_fault(2, FakeNodeFault::Late(DELAY));
        duration_of(&fixture, &rows()).await;
        sleep(Duration::from_secs(15)).await;
        fixture.cluster.set_fault(3, fault);
        fixture.assert_complete().await;
    }
}

#[tokio::test(start_paused = true)]
async fn heavy_query_is_not_hedged() {
    let fixture = FanoutFixture::simple();
    for id in 1..=3 {
        fixture
            .cluster
            .set_fault(id, FakeNodeFault::ScansFor(Duration::from_secs(4 * id)));
    }
    duration_of(&fixture, &rows()).await;
    duration_of(&fixture, &rows()).await;
    assert_eq!(total_query_count(&fixture), 6);
}

#[tokio::test(start_paused = true)]
async fn node_that_loses_narrowly_is_not_avoided() {
    // A hedge for node 2 goes to both other nodes.
    let fixture = FanoutFixture::new(FakeQueryCluster::new(3, 1, |slot, _| match slot {
        0..7 => vec![1],
        7..14 => vec![3],
        14 => vec![2, 1],
        _ => vec![2, 3],
    }));
    (1..=3).for_each(|id| fixture.cluster.set_fault(id, FakeNodeFault::ScansFor(DELAY)));
    fixture.cluster.set_fault(2, FakeNodeFault::ScansFor(DELAY * 5));
    for _ in 0..10 {
        duration_of(&fixture, &rows()).await;
    }
    assert_eq!(fixture.cluster.query_count(2), 10);
}

#[tokio::test(start_paused = true)]
async fn useless_hedges_are_limited() {
    let fixture = FanoutFixture::simple();
    (1..=3).for_each(|id| fixture.cluster.set_fault(id, FakeNodeFault::ScansFor(DELAY)));
    let lookup = QueryPlan::traces_by_id(TENANT, vec![span(0, 0).trace_id]);
    for _ in 0..100 {
        duration_of(&fixture, &lookup).await;
    }
    assert!((110..=115).contains(&total_query_count(&fixture)));
}
