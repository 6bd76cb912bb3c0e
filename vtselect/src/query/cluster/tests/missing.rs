//! What queries do while no node is sure to have something.

use super::*;
use common::cluster::NodeId;
use common::time::{NANOS_PER_DAY, UnixNanos};
use tokio::time::Instant;

fn refused(answer: Result<(Answer, bool), QueryError>) -> String {
    match answer {
        Err(QueryError::Unavailable(text)) => text,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn who_is_refused_hears_which_nodes_are_missing_and_what_helps() {
    let bench = Bench::simple();
    bench.cluster.fail(1, Fault::Refuses);
    bench.cluster.mark(2);
    let text = refused(bench.ask(&counts(), false).await);
    for part in [
        "no response from node-1",
        "last error, from node-1: ",
        "stale replica",
        "node-2",
        "Start the unreachable nodes",
        "allow_partial_response=1",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    assert!(!text.contains("node-3"), "{text}");
}

#[tokio::test(start_paused = true)]
async fn the_error_of_nodes_that_cannot_read_comes_first() {
    let bench = Bench::simple();
    bench.cluster.fail(1, Fault::Broken);
    bench.cluster.fail(2, Fault::Broken);
    let text = refused(bench.ask(&counts(), false).await);
    assert!(text.starts_with("disk (reported by node-1, node-2). "), "{text}");
}

#[tokio::test(start_paused = true)]
async fn what_was_lost_for_good_is_said_to_be() {
    let bench = Bench::new(Cluster::new(1, 1, |slot, _| if slot < 4 { vec![] } else { vec![1] }));
    let text = refused(bench.ask(&counts(), false).await);
    for part in ["4 of 16 slots", "lost all its replicas", "discard-lost-spans"] {
        assert!(text.contains(part), "{part}: {text}");
    }
}

#[tokio::test(start_paused = true)]
async fn lost_replicas_do_not_affect_partitions_in_the_bucket() {
    const FIRST_ON_DISKS: u32 = 20_000;
    let owners = |slot, epoch| if slot < 4 && epoch == 1 { vec![] } else { vec![1] };
    let bench = Bench::new(Cluster::new(1, 2, owners));
    Arc::make_mut(&mut bench.cluster.state.lock().bucket).bucket_only_before = FIRST_ON_DISKS;
    let until = |plan: Plan, day: u32| Plan {
        range: TimeRange::new(UnixNanos(0), UnixNanos(u64::from(day) * NANOS_PER_DAY)),
        ..plan
    };
    for (plan, last_day) in [(counts(), FIRST_ON_DISKS - 1), (search(5), FIRST_ON_DISKS - 2)] {
        let (_, is_partial) = bench.ask(&until(plan.clone(), last_day), false).await.unwrap();
        assert!(!is_partial);
        let error = refused(bench.ask(&until(plan, last_day + 1), false).await);
        assert!(error.contains("lost all its replicas"), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_first_queries_wait_for_a_node_that_stays_out_of_sync() {
    let mut bench = Bench::new(Cluster::new(2, 1, |_, _| vec![1, 2]));
    bench.fill(1);
    bench.cluster.mark(2);
    bench.cluster.fail(2, Fault::NotInSync);
    bench.cluster.fail(1, Fault::Refuses);
    for allow_partial in [true, false] {
        // The first one, or the first that waits longer.
        let _ = bench.ask(&counts(), allow_partial).await;
        for _ in 0..5 {
            let begun = Instant::now();
            let answer = bench.ask(&counts(), allow_partial).await;
            assert_eq!(answer.is_ok_and(|(_, partial)| partial), allow_partial);
            assert!(begun.elapsed() < Duration::from_secs(2), "{:?}", begun.elapsed());
        }
    }
    // Once it is in sync it is asked as any other.
    bench.cluster.fail(2, None);
    bench.cluster.unmark(2);
    bench.check_complete().await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    bench.cluster.fail(2, Fault::NotInSync);
    let cluster = bench.cluster.clone();
    tokio::spawn(async move {
        tokio::time::sleep(Duration::from_secs(1)).await;
        cluster.fail(2, None);
    });
    bench.check_complete().await;
}

#[tokio::test(start_paused = true)]
async fn who_gets_a_partial_answer_anyway_does_not_wait_for_a_leader() {
    let bench = Bench::simple();
    bench.cluster.fail(1, Fault::NotInSync);
    [2, 3].into_iter().for_each(|id| bench.cluster.fail(id, Fault::Refuses));
    // From the first query on it is known that two nodes are away, and with them all copies of some slots.
    bench.ask(&rows(), true).await.unwrap();
    for plan in [rows(), search(1_000)] {
        let begun = Instant::now();
        let (answer, partial) = bench.ask(&plan, true).await.unwrap();
        assert!(
            partial && begun.elapsed() < Duration::from_millis(50),
            "{:?}",
            begun.elapsed()
        );
        let held = bench.cluster.nodes[&NodeId(1)].spans.lock().len();
        assert_eq!(spans_of(&answer).len(), held, "all that the node has");
    }
}

#[tokio::test(start_paused = true)]
async fn a_query_waits_no_longer_than_it_may() {
    let mut bench = Bench::new(Cluster::new(2, 1, |_, _| vec![1, 2]));
    bench.fill(1);
    bench.cluster.mark(2);
    bench.cluster.fail(2, Fault::NotInSync);
    bench.cluster.fail(1, Fault::Refuses);
    for (allow_partial, most) in [(true, 2_500), (false, 10_000)] {
        let begun = Instant::now();
        let _ = bench.ask(&counts(), allow_partial).await;
        assert!(
            begun.elapsed() < Duration::from_millis(most + 50),
            "{:?}",
            begun.elapsed()
        );
    }
}
