//! Tests of how long requests wait for each other, on the paused clock.

use super::memory::{CallKind, MemoryCluster};
use super::{batch, sink};
use common_model::ids::{RequestId, TenantId, TraceId};
use common_model::otlp::encode::protobuf;
use common_model::span::Span;
use common_model::span::detached_events::DETACHED_EVENT_KIND;
use common_plan::contract::{BatchWrite, SpanSink as _};
use futures::future::join_all;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Sends requests at a fixed interval. Returns the number of messages and the longest latency.
async fn send_every(interval: Duration, requests: u32) -> (usize, Duration) {
    let cluster = MemoryCluster::new(1, 1);
    let sink = &sink(&cluster);
    let send = |number: u32| async move {
        sleep(interval * number).await;
        let started = Instant::now();
        sink.write(batch(number.into(), 1)).await.unwrap();
        started.elapsed()
    };
    let latencies = join_all((0..requests).map(send)).await;
    let longest = latencies.into_iter().max().unwrap();
    (cluster.calls(CallKind::Write), longest)
}

#[tokio::test(start_paused = true)]
async fn wait_grows_up_to_its_limit_while_requests_keep_arriving() {
    let (messages, longest) = send_every(Duration::from_millis(3), 30).await;
    assert_eq!(messages, 2);
    assert!((50..55).contains(&longest.as_millis()), "{longest:?}");
}

#[tokio::test(start_paused = true)]
async fn wait_does_not_grow_for_a_lone_request() {
    let (messages, longest) = send_every(Duration::from_millis(10), 30).await;
    assert_eq!(messages, 30);
    assert!(longest < Duration::from_millis(10), "{longest:?}");
}

#[tokio::test(start_paused = true)]
async fn wait_ends_when_all_clients_of_a_busy_round_are_back() {
    let cluster = MemoryCluster::new(1, 1);
    let sink = sink(&cluster);
    let mut seeds = 0..;
    let mut waits = Vec::new();
    for clients in [10, 10, 9, 9, 1, 1] {
        let started = Instant::now();
        let writes = seeds.by_ref().take(clients).map(|seed| sink.write(batch(seed, 1)));
        assert!(join_all(writes).await.iter().all(Result::is_ok));
        waits.push(started.elapsed() >= Duration::from_millis(5));
    }
    assert_eq!(waits, [true, false, true, false, true, true]);
    assert_eq!(cluster.calls(CallKind::Write), 6);
}

#[tokio::test(start_paused = true)]
async fn detached_events_share_no_message_with_other_requests() {
    let cluster = MemoryCluster::new(1, 1);
    let sink = sink(&cluster);
    let event = Span {
        trace_id: TraceId([1; 16]),
        kind: DETACHED_EVENT_KIND,
        ..Span::default()
    };
    let events = |id| BatchWrite {
        tenant: TenantId::default(),
        request_id: RequestId(id),
        otlp: protobuf([&event]).into(),
    };
    let requests = [batch(1, 1), events(1), batch(2, 1), events(2)];
    let results = join_all(requests.map(|request| sink.write(request))).await;
    assert!(results.iter().all(Result::is_ok), "{results:?}");
    assert_eq!(cluster.calls(CallKind::Write), 3);
}
