//! Tests node failures: queries fail over to other replicas, or the result is flagged as partial.

use super::*;
use common_cluster::{ClusterView as _, NodeId};

#[tokio::test(start_paused = true)]
async fn queries_fail_over_on_every_kind_of_node_fault() {
    for fault in [
        FakeNodeFault::ConnectionRefused,
        FakeNodeFault::Hangs,
        FakeNodeFault::FailsAfter(0),
        FakeNodeFault::FailsAfter(9),
        FakeNodeFault::FailsAfter(1_000),
        FakeNodeFault::HangsAfter(9),
        FakeNodeFault::NotInSync,
        FakeNodeFault::DiskError,
        FakeNodeFault::Overloaded,
        FakeNodeFault::TraceLookupFails,
    ] {
        let fixture = FanoutFixture::simple();
        fixture.cluster.set_fault(2, fault);
        fixture.assert_complete().await;
    }
}

#[tokio::test(start_paused = true)]
async fn query_is_rejected_when_all_replicas_of_a_slot_are_overloaded() {
    let fixture = FanoutFixture::simple();
    [1, 2]
        .into_iter()
        .for_each(|id| fixture.cluster.set_fault(id, FakeNodeFault::Overloaded));
    for allow_partial in [false, true] {
        let rejected = fixture.query(&rows(), allow_partial).await.map(|_| ());
        assert!(matches!(rejected, Err(QueryError::Overloaded(_))), "{rejected:?}");
    }
    fixture.cluster.set_fault(1, None);
    fixture.assert_complete().await;
}

#[tokio::test(start_paused = true)]
async fn waiting_queries_share_their_probes() {
    let count_probes = async |queries: usize| {
        let fixture = FanoutFixture::simple();
        let fault = FakeNodeFault::ScansFor(Duration::from_millis(3_500));
        for id in fixture.cluster.nodes.keys() {
            fixture.cluster.set_fault(id.0, fault);
        }
        let plan = rows();
        let results = (0..queries).map(|_| fixture.query(&plan, false));
        futures::future::try_join_all(results).await.unwrap();
        *fixture.cluster.nodes[&NodeId(1)].probe_count.lock()
    };
    let for_one = count_probes(1).await;
    assert!(for_one >= 3, "{for_one}");
    assert_eq!(count_probes(20).await, for_one);
}

/// Runs a query that meets `fault` on the only node, and returns how often it was sent. Meanwhile, the node answers
/// `other_count` other queries, one every 400 ms.
async fn count_attempts(fault: FakeNodeFault, other_count: usize) -> usize {
    let fixture = FanoutFixture::new(FakeQueryCluster::new(1, 1, |_, _| vec![1]));
    fixture.cluster.set_fault(1, fault);
    let plan = rows();
    let other_queries = async {
        for _ in 0..other_count {
            tokio::time::sleep(Duration::from_millis(400)).await;
            fixture.cluster.set_fault(1, None);
            fixture.query(&plan, false).await.unwrap();
        }
    };
    let (result, ()) = tokio::join!(fixture.query(&plan, false), other_queries);
    result.unwrap();
    fixture.cluster.query_count(1) - other_count
}

#[tokio::test(start_paused = true)]
async fn node_that_serves_other_queries_has_more_time_to_respond() {
    let late = FakeNodeFault::Late(Duration::from_secs(3));
    assert_eq!(count_attempts(late, 10).await, 1);
    assert_eq!(count_attempts(late, 1).await, 2, "it has become silent");
    assert_eq!(
        count_attempts(FakeNodeFault::Hangs, 200).await,
        2,
        "one request is stuck"
    );
}

#[tokio::test(start_paused = true)]
async fn dead_node_is_skipped_until_it_responds_again() {
    let fixture = FanoutFixture::simple();
    fixture.cluster.set_fault(2, FakeNodeFault::Hangs);
    fixture.query(&rows(), false).await.unwrap();
    let query_count = fixture.cluster.query_count(2);
    let started = tokio::time::Instant::now();
    for _ in 0..20 {
        fixture.query(&rows(), false).await.unwrap();
    }
    assert_eq!(fixture.cluster.query_count(2), query_count);
    assert!(started.elapsed() < Duration::from_millis(100));
    fixture.cluster.set_fault(2, None);
    tokio::time::sleep(Duration::from_millis(2_100)).await;
    fixture.query(&rows(), false).await.unwrap();
    assert_eq!(fixture.cluster.query_count(2), query_count + 1);
}

#[tokio::test(start_paused = true)]
async fn restarted_node_is_used_if_the_next_one_stops_before_it_is_probed() {
    for allow_partial in [false, true] {
        let fixture = FanoutFixture::simple();
        for id in 1..=3 {
            fixture.cluster.set_fault(id, FakeNodeFault::ConnectionRefused);
            let (result, partial) = fixture.query(&rows(), allow_partial).await.unwrap();
            assert!(!partial, "node {id} is down");
            assert_eq!(span_occurrences(&result), span_occurrences(&fixture.expected(&rows())));
            // The paused clock advances only after the first probe has failed.
            tokio::time::sleep(Duration::from_millis(1)).await;
            fixture.cluster.set_fault(id, None);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn unreachable_data_causes_an_error_or_a_partial_result() {
    let fixture = FanoutFixture::simple();
    fixture.cluster.set_fault(1, FakeNodeFault::ConnectionRefused);
    fixture.cluster.set_fault(2, FakeNodeFault::FailsAfter(0));
    for plan in [rows(), search(1_000), counts()] {
        let rejected = fixture.query(&plan, false).await.map(|_| ());
        assert!(matches!(rejected, Err(QueryError::Unavailable(_))), "{rejected:?}");
        let (_, partial) = fixture.query(&plan, true).await.unwrap();
        assert!(partial);
    }
    let (result, _) = fixture.query(&rows(), true).await.unwrap();
    let found = span_occurrences(&result);
    let all = span_occurrences(&fixture.expected(&rows()));
    assert!(found.len() > 50 && found.len() < all.len());
    assert!(found.values().all(|count| *count == 1));
}

#[tokio::test(start_paused = true)]
async fn node_that_is_behind_on_erasures_is_no_last_resort() {
    let mut fixture = FanoutFixture::new(FakeQueryCluster::new(2, 1, |_, _| vec![1, 2]));
    fixture.fill(1);
    fixture.cluster.mark_stale(2);
    fixture.cluster.state.lock().behind_on_erasures = [common_cluster::NodeId(2)].into();
    fixture.cluster.set_fault(1, FakeNodeFault::ConnectionRefused);
    let (result, partial) = fixture.query(&rows(), true).await.unwrap();
    assert!(partial && span_occurrences(&result).is_empty());
}

#[tokio::test(start_paused = true)]
async fn stale_node_is_queried_only_as_a_last_resort() {
    let mut fixture = FanoutFixture::new(FakeQueryCluster::new(2, 1, |_, _| vec![1, 2]));
    fixture.fill(1);
    fixture.cluster.mark_stale(2);
    fixture.assert_complete().await;
    assert_eq!(fixture.cluster.query_count(2), 0);
    fixture.cluster.set_fault(1, FakeNodeFault::ConnectionRefused);
    assert!(fixture.query(&rows(), false).await.is_err());
    let (result, partial) = fixture.query(&rows(), true).await.unwrap();
    assert!(partial);
    assert_eq!(span_occurrences(&result), span_occurrences(&fixture.expected(&rows())));
}

#[tokio::test(start_paused = true)]
async fn query_waits_for_a_new_leader_and_refreshes_the_cluster_state() {
    let fixture = FanoutFixture::simple();
    (1..=3).for_each(|id| fixture.cluster.set_fault(id, FakeNodeFault::NotInSync));
    let cluster = fixture.cluster.clone();
    tokio::spawn(async move {
        tokio::time::sleep(Duration::from_millis(900)).await;
        (1..=3).for_each(|id| cluster.set_fault(id, None));
    });
    fixture.assert_complete().await;
    assert!(
        fixture
            .cluster
            .refreshed
            .lock()
            .contains(&fixture.cluster.state().unwrap().version)
    );
}

#[tokio::test(start_paused = true)]
async fn query_waits_for_a_stale_marker_to_be_cleared() {
    let mut fixture = FanoutFixture::new(FakeQueryCluster::new(2, 1, |_, _| vec![1, 2]));
    fixture.fill(1);
    fixture.cluster.mark_stale(2);
    fixture.cluster.set_fault(1, FakeNodeFault::ConnectionRefused);
    let cluster = fixture.cluster.clone();
    tokio::spawn(async move {
        tokio::time::sleep(Duration::from_millis(500)).await;
        assert!(cluster.refreshed.lock().contains(&7));
        cluster.clear_stale(2);
    });
    fixture.assert_complete().await;
}

#[tokio::test(start_paused = true)]
async fn nodes_with_transient_failures_are_retried() {
    let fixture = FanoutFixture::simple();
    (1..=3).for_each(|id| fixture.cluster.set_fault(id, FakeNodeFault::FailsAfter(1)));
    let cluster = fixture.cluster.clone();
    tokio::spawn(async move {
        tokio::time::sleep(Duration::from_millis(700)).await;
        (1..=3).for_each(|id| cluster.set_fault(id, None));
    });
    fixture.assert_complete().await;
}

#[tokio::test(start_paused = true)]
async fn result_without_read_leases_is_partial() {
    let fixture = FanoutFixture::simple();
    (1..=3).for_each(|id| fixture.cluster.set_fault(id, FakeNodeFault::NotInSync));
    assert!(matches!(
        fixture.query(&rows(), false).await,
        Err(QueryError::Unavailable(_))
    ));
    let (result, partial) = fixture.query(&rows(), true).await.unwrap();
    assert!(partial);
    assert_eq!(span_occurrences(&result), span_occurrences(&fixture.expected(&rows())));
}

#[tokio::test(start_paused = true)]
async fn node_missing_from_the_view_counts_as_unavailable() {
    let fixture = FanoutFixture::new(FakeQueryCluster::new(2, 1, |_, _| vec![9]));
    assert!(fixture.query(&rows(), false).await.is_err());
    assert!(fixture.query(&rows(), true).await.unwrap().1);
    assert!(!fixture.cluster.nodes.contains_key(&NodeId(9)));
}
