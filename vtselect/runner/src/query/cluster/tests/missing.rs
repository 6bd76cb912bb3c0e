//! Tests queries for data that no in-sync node holds.

use super::*;
use common_cluster::NodeId;
use common_model::date::Date;
use common_model::time::UnixNanos;
use tokio::time::Instant;

fn unavailable_message(result: Result<(QueryResult, bool), QueryError>) -> String {
    match result {
        Err(QueryError::Unavailable(text)) => text,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn error_names_the_unavailable_nodes_and_remedies() {
    let fixture = FanoutFixture::simple();
    fixture.cluster.set_fault(1, FakeNodeFault::ConnectionRefused);
    fixture.cluster.mark_stale(2);
    let text = unavailable_message(fixture.query(&counts(), false).await);
    for part in [
        "no response from node-1",
        "last error, from node-1: ",
        "stale replica",
        "node-2",
        "Start the unreachable nodes",
        "`vtctl status`",
        "allow_partial_response=1",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    assert!(!text.contains("node-3"), "{text}");
}

#[tokio::test(start_paused = true)]
async fn read_errors_come_first_in_the_message() {
    let fixture = FanoutFixture::simple();
    fixture.cluster.set_fault(1, FakeNodeFault::DiskError);
    fixture.cluster.set_fault(2, FakeNodeFault::DiskError);
    let text = unavailable_message(fixture.query(&counts(), false).await);
    assert!(text.starts_with("disk (reported by node-1, node-2). "), "{text}");
}

#[tokio::test(start_paused = true)]
async fn error_reports_permanently_lost_data() {
    let fixture = FanoutFixture::new(FakeQueryCluster::new(
        1,
        1,
        |slot, _| if slot < 4 { vec![] } else { vec![1] },
    ));
    let text = unavailable_message(fixture.query(&counts(), false).await);
    for part in ["4 of 16 slots", "lost all its replicas", "`vtctl status`"] {
        assert!(text.contains(part), "{part}: {text}");
    }
}

#[tokio::test(start_paused = true)]
async fn lost_replicas_do_not_affect_cold_partitions() {
    const FIRST_LOCAL_DAY: Date = Date(20_000);
    let owners = |slot, epoch| if slot < 4 && epoch == 1 { vec![] } else { vec![1] };
    let fixture = FanoutFixture::new(FakeQueryCluster::new(1, 2, owners));
    Arc::make_mut(&mut fixture.cluster.state.lock().tiering).bucket_only_before = FIRST_LOCAL_DAY;
    let until = |plan: QueryPlan, day: Date| QueryPlan {
        range: TimeRange::new(UnixNanos(0), day.start()),
        ..plan
    };
    for (plan, last_day) in [(counts(), FIRST_LOCAL_DAY - 1), (search(5), FIRST_LOCAL_DAY - 2)] {
        let (_, is_partial) = fixture.query(&until(plan.clone(), last_day), false).await.unwrap();
        assert!(!is_partial);
        let error = unavailable_message(fixture.query(&until(plan, last_day + 1), false).await);
        assert!(error.contains("lost all its replicas"), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_first_queries_wait_for_a_node_that_stays_out_of_sync() {
    let mut fixture = FanoutFixture::new(FakeQueryCluster::new(2, 1, |_, _| vec![1, 2]));
    fixture.fill(1);
    fixture.cluster.mark_stale(2);
    fixture.cluster.set_fault(2, FakeNodeFault::NotInSync);
    fixture.cluster.set_fault(1, FakeNodeFault::ConnectionRefused);
    for allow_partial in [true, false] {
        // The first query, or the first one with a longer wait limit, does wait.
        let _ = fixture.query(&counts(), allow_partial).await;
        for _ in 0..5 {
            let started = Instant::now();
            let result = fixture.query(&counts(), allow_partial).await;
            assert_eq!(result.is_ok_and(|(_, partial)| partial), allow_partial);
            assert!(started.elapsed() < Duration::from_secs(2), "{:?}", started.elapsed());
        }
    }
    // Once the node is in sync again, it is treated like any other.
    fixture.cluster.set_fault(2, None);
    fixture.cluster.clear_stale(2);
    fixture.assert_complete().await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    fixture.cluster.set_fault(2, FakeNodeFault::NotInSync);
    let cluster = fixture.cluster.clone();
    tokio::spawn(async move {
        tokio::time::sleep(Duration::from_secs(1)).await;
        cluster.set_fault(2, None);
    });
    fixture.assert_complete().await;
}

#[tokio::test(start_paused = true)]
async fn query_that_is_already_partial_does_not_wait_for_a_leader() {
    let fixture = FanoutFixture::simple();
    fixture.cluster.set_fault(1, FakeNodeFault::NotInSync);
    [2, 3]
        .into_iter()
        .for_each(|id| fixture.cluster.set_fault(id, FakeNodeFault::ConnectionRefused));
    // After the first query, two nodes are known to be down, including all replicas of some slots.
    fixture.query(&rows(), true).await.unwrap();
    for plan in [rows(), search(1_000)] {
        let started = Instant::now();
        let (result, partial) = fixture.query(&plan, true).await.unwrap();
        assert!(
            partial && started.elapsed() < Duration::from_millis(50),
            "{:?}",
            started.elapsed()
        );
        let stored_spans = fixture.cluster.nodes[&NodeId(1)].spans.lock().len();
        assert_eq!(
            span_occurrences(&result).len(),
            stored_spans,
            "all spans of the node are returned"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn query_does_not_exceed_its_wait_limit() {
    let mut fixture = FanoutFixture::new(FakeQueryCluster::new(2, 1, |_, _| vec![1, 2]));
    fixture.fill(1);
    fixture.cluster.mark_stale(2);
    fixture.cluster.set_fault(2, FakeNodeFault::NotInSync);
    fixture.cluster.set_fault(1, FakeNodeFault::ConnectionRefused);
    for (allow_partial, max_wait_millis) in [(true, 2_500), (false, 10_000)] {
        let started = Instant::now();
        let _ = fixture.query(&counts(), allow_partial).await;
        assert!(
            started.elapsed() < Duration::from_millis(max_wait_millis + 50),
            "{:?}",
            started.elapsed()
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_names_in_storage_usage_need_one_complete_replica_of_each_slot() {
    let fixture = FanoutFixture::simple();
    let is_partial = async |partial_allowed: bool| {
        let mut options = PlanOptions {
            partial_allowed,
            ..PlanOptions::default()
        };
        options.hints.names_only = true;
        let context = QueryContext::new(Duration::from_secs(60), 64 << 20).with_options(options);
        let outcome = collect(&fixture.source, QueryPlan::disk_usage(TENANT), context.clone()).await;
        outcome.ok().map(|_| context.is_partial())
    };
    fixture.cluster.set_fault(1, FakeNodeFault::ConnectionRefused);
    assert_eq!(is_partial(false).await, Some(false));

    fixture.cluster.mark_stale(2);
    assert_eq!(is_partial(false).await, None);

    fixture.cluster.clear_stale(2);
    fixture.cluster.set_fault(2, FakeNodeFault::ConnectionRefused);
    assert_eq!(is_partial(false).await, None);
    assert_eq!(is_partial(true).await, Some(true));
}
