//! Events that come apart from their spans are added to them once, whatever happens in between, and are never seen as spans.

use super::Engine;
use crate::engine::store::testing::*;
use common::contract::SpanSink;
use common::ids::{SpanId, TenantId};
use common::otlp::encode::protobuf;
use common::span::carried::CARRIER;
use common::span::{Event, Span, SpanKind, StatusCode};
use common::time::UnixNanos;
use common::value::Attribute;

fn call(number: u64) -> Span {
    Span {
        trace_id: trace_id(number / 2),
        span_id: SpanId((number + 1).to_be_bytes()),
        name: "chat".into(),
        kind: SpanKind::CLIENT,
        start: noon(),
        end: UnixNanos(noon().0 + 9),
        status_code: StatusCode::ERROR,
        ..Span::default()
    }
}

/// After the end of its span, as log records often are.
fn said(content: &str) -> Event {
    Event {
        time: UnixNanos(noon().0 + 20),
        name: "gen_ai.user.message".into(),
        attributes: vec![Attribute::new("content", content)],
        ..Event::default()
    }
}

fn carriers(number: u64, contents: &[&str]) -> Vec<Span> {
    let carrier = |content: &&str| Span {
        trace_id: call(number).trace_id,
        span_id: call(number).span_id,
        kind: CARRIER,
        start: said(content).time,
        events: vec![said(content)],
        ..Span::default()
    };
    contents.iter().map(carrier).collect()
}

fn joined(number: u64, contents: &[&str]) -> Span {
    Span {
        events: contents.iter().copied().map(said).collect(),
        ..call(number)
    }
}

#[tokio::test]
async fn either_may_come_first_with_a_flush_or_a_stop_in_between() {
    for case in 0..8 {
        let (is_span_first, flushes, stops) = (case & 1 != 0, case & 2 != 0, case & 4 != 0);
        let dir = tempfile::tempdir().unwrap();
        let mut engine = open(dir.path(), &[]);
        let mut requests = [carriers(0, &["yes", "no", "yes"]), vec![call(0), call(1)]];
        if is_span_first {
            requests.reverse();
        }
        write_spans(&engine, &requests[0]).await;
        if flushes {
            engine.force_flush().await.unwrap();
        }
        if stops {
            drop(engine);
            engine = open(dir.path(), &[]);
        }
        assert_eq!(in_sight(&engine.view()).len(), if is_span_first { 2 } else { 0 });
        write_spans(&engine, &requests[1]).await;
        let check = |engine: &Engine, contents| {
            assert_eq!(in_sight(&engine.view()), [joined(0, contents), call(1)], "{case}");
            assert_eq!(engine.inner.waiting_events.bytes(), 0);
        };
        check(&engine, &["yes", "no", "yes"]);

        // Both come again, in other requests.
        write_spans(&engine, &[carriers(0, &["no", "more"]), vec![call(0)]].concat()).await;
        check(&engine, &["yes", "no", "yes", "more"]);
        drop(engine);
        let engine = open(dir.path(), &[]);
        check(&engine, &["yes", "no", "yes", "more"]);
        engine.force_flush().await.unwrap();
        engine.force_merge().await.unwrap();
        check(&engine, &["yes", "no", "yes", "more"]);
        assert_eq!(engine.stats().rows, 2);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn those_that_come_at_the_same_time_find_each_other() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    for number in 0..100 {
        let (events, spans) = (carriers(number, &["hello"]), [call(number)]);
        tokio::join!(write_spans(&engine, &events), write_spans(&engine, &spans));
    }
    let expected: Vec<_> = (0..100).map(|number| joined(number, &["hello"])).collect();
    assert_eq!(in_sight(&engine.view()), expected);
    assert_eq!(engine.inner.counters.joined_events.get(), 100);
}

#[tokio::test]
async fn those_of_another_tenant_are_not_added() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    for (content, spans) in [("before", vec![call(0)]), ("after", vec![])] {
        let mut foreign = batch(protobuf(&carriers(0, &[content])).into());
        foreign.tenant = TenantId(1);
        SpanSink::write(&*engine, foreign).await.unwrap();
        write_spans(&engine, &spans).await;
        assert_eq!(in_sight(&engine.view()), [call(0)]);
    }
}

#[tokio::test]
async fn they_wait_no_longer_and_take_no_more_room_than_flags_say() {
    for flag in ["--storage.maxEventWait=0s", "--storage.maxWaitingEventBytes=1"] {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), &[flag]);
        write_spans(&engine, &carriers(0, &["early", "too"])).await;
        write_spans(&engine, &[call(0)]).await;
        assert_eq!(in_sight(&engine.view()), [call(0)]);
        // The thread of maintenance may have dropped them, and counts them before it ends.
        let inner = engine.inner.clone();
        drop(engine);
        assert_eq!(inner.counters.dropped_events.get(), 2);
        drop(inner);
        assert_eq!(open(dir.path(), &[]).inner.waiting_events.bytes(), 0);
    }
}
