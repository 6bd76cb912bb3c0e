//! Tests of detached events: they are added to their span exactly once, whatever happens in between, and are never
//! visible as spans.

use super::Engine;
use crate::store::disk::families;
use crate::store::testing::*;
use crate::store::write::WriteExemptions;
use common_cluster::{Placement, ReplicaWrite, RequestPart, SlotSet};
use common_model::ids::{Epoch, RequestId, SpanId, TenantId};
use common_model::otlp::encode::protobuf;
use common_model::span::detached_events::DETACHED_EVENT_KIND;
use common_model::span::{Span, SpanEvent, SpanKind, StatusCode};
use common_model::time::{NANOS_PER_DAY, UnixNanos};
use common_model::value::Attribute;
use common_plan::contract::{SpanSink, WriteError};

fn chat_span(number: u64) -> Span {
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

/// Returns an event timestamped after the end of its span, as log records often are.
fn message_event(content: &str) -> SpanEvent {
    SpanEvent {
        time: UnixNanos(noon().0 + 20),
        name: "gen_ai.user.message".into(),
        attributes: vec![Attribute::new("content", content)],
        ..SpanEvent::default()
    }
}

fn detached_events(number: u64, contents: &[&str]) -> Vec<Span> {
    let detached_event = |content: &&str| Span {
        trace_id: chat_span(number).trace_id,
        span_id: chat_span(number).span_id,
        kind: DETACHED_EVENT_KIND,
        start: message_event(content).time,
        events: vec![message_event(content)],
        ..Span::default()
    };
    contents.iter().map(detached_event).collect()
}

fn span_with_events(number: u64, contents: &[&str]) -> Span {
    Span {
        events: contents.iter().copied().map(message_event).collect(),
        ..chat_span(number)
    }
}

#[tokio::test]
async fn events_and_spans_are_joined_in_either_order_across_flush_and_restart() {
    for case in 0..8 {
        let is_span_first = case & 1 != 0;
        let flushes = case & 2 != 0;
        let restarts = case & 4 != 0;
        let dir = tempfile::tempdir().unwrap();
        let mut engine = open(dir.path(), &[]);
        let mut requests = [
            detached_events(0, &["yes", "no", "yes"]),
            vec![chat_span(0), chat_span(1)],
        ];
        if is_span_first {
            requests.reverse();
        }
        write_spans(&engine, &requests[0]).await;
        if flushes {
            engine.force_flush().await.unwrap();
        }
        if restarts {
            drop(engine);
            engine = open(dir.path(), &[]);
        }
        assert_eq!(visible_spans(&engine.view()).len(), if is_span_first { 2 } else { 0 });
        write_spans(&engine, &requests[1]).await;
        let check = |engine: &Engine, contents| {
            assert_eq!(
                visible_spans(&engine.view()),
                [span_with_events(0, contents), chat_span(1)],
                "{case}"
            );
            assert_eq!(engine.inner.writer.events().pending_bytes(), 0);
        };
        check(&engine, &["yes", "no", "yes"]);

        // Both are sent again, in different requests.
        write_spans(
            &engine,
            &[detached_events(0, &["no", "more"]), vec![chat_span(0)]].concat(),
        )
        .await;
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
async fn concurrent_events_and_spans_are_joined() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    for number in 0..100 {
        let events = detached_events(number, &["hello"]);
        let spans = [chat_span(number)];
        tokio::join!(write_spans(&engine, &events), write_spans(&engine, &spans));
    }
    let expected: Vec<_> = (0..100).map(|number| span_with_events(number, &["hello"])).collect();
    assert_eq!(visible_spans(&engine.view()), expected);
    assert_eq!(engine.inner.context.counters.joined_events.get(), 100);
}

#[tokio::test]
async fn events_of_another_tenant_are_not_joined() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    for (content, spans) in [("before", vec![chat_span(0)]), ("after", vec![])] {
        let mut foreign = batch(protobuf(&detached_events(0, &[content])).into());
        foreign.tenant = TenantId(1);
        SpanSink::write(&*engine, foreign).await.unwrap();
        write_spans(&engine, &spans).await;
        assert_eq!(visible_spans(&engine.view()), [chat_span(0)]);
    }
}

#[tokio::test]
async fn full_buffer_rejects_only_events_that_would_wait_and_keeps_the_acknowledged_ones() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &["--storage.maxWaitingEventBytes=1"]);
    write_spans(&engine, &detached_events(0, &["first"])).await;
    write_spans(&engine, &[chat_span(2)]).await;
    let request = protobuf(&[detached_events(1, &["early"]), detached_events(2, &["late"])].concat());
    let rejected = write(&engine, request.clone().into()).await;
    assert!(matches!(rejected, Err(WriteError::Overloaded { .. })), "{rejected:?}");
    assert_eq!(engine.inner.context.counters.throttled_events.get(), 1);
    assert_eq!(visible_spans(&engine.view()), [span_with_events(2, &["late"])]);

    let otlp = protobuf(&detached_events(3, &["hint"]));
    let part = RequestPart {
        id: RequestId(1),
        slots: SlotSet::all(1),
        bytes: otlp.len() as u32,
    };
    let hint = ReplicaWrite {
        tenant: TenantId(0),
        epoch: Epoch(1),
        length: part.bytes,
        parts: vec![part],
        payload: otlp.into(),
        compressed: false,
    };
    let exemptions = WriteExemptions {
        event_limits: true,
        ..WriteExemptions::default()
    };
    engine
        .write_exempt(hint, 1, &Placement::default(), exemptions)
        .await
        .unwrap();

    engine.maintain().await.unwrap();
    write_spans(&engine, &[chat_span(0), chat_span(3)]).await;
    write(&engine, request.into()).await.unwrap();
    write_spans(&engine, &[chat_span(1)]).await;
    let expected = [(0, "first"), (1, "early"), (2, "late"), (3, "hint")];
    let expected = expected.map(|(number, content)| span_with_events(number, &[content]));
    assert_eq!(visible_spans(&engine.view()), expected);
}

#[tokio::test]
async fn events_that_would_make_their_span_too_large_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    let mut events = detached_events(0, &["large"]);
    events[0].events[0].attributes = vec![Attribute::new("content", "x".repeat(64 << 20))];
    let rejected = write(&engine, protobuf(&events).into()).await;
    assert!(matches!(rejected, Err(WriteError::Invalid(_))), "{rejected:?}");
    assert_eq!(engine.inner.writer.events().pending_bytes(), 0);
}

#[tokio::test]
async fn events_wait_until_their_retention_ends() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    write_spans(&engine, &detached_events(0, &["orphan"])).await;
    for (first_day, entries) in [(TODAY, 1), (TODAY + 1, 0)] {
        engine.retain_from(first_day, Some(TODAY + 1));
        engine.maintain().await.unwrap();
        assert_eq!(engine.pending_events(|_| true).len(), entries);
    }
    assert_eq!(engine.inner.context.counters.dropped_events.get(), 0);
}

#[tokio::test]
async fn waiting_events_are_joined_with_a_span_that_began_days_earlier() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    let start = UnixNanos(noon().0 - 3 * NANOS_PER_DAY);
    write_spans(&engine, &detached_events(0, &["done"])).await;
    write_spans(&engine, &[Span { start, ..chat_span(0) }]).await;
    let expected = Span {
        start,
        ..span_with_events(0, &["done"])
    };
    assert_eq!(visible_spans(&engine.view()), [expected]);
}

#[tokio::test]
async fn operator_can_limit_how_long_events_wait() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &["--storage.maxEventWait=0s"]);
    write_spans(&engine, &detached_events(0, &["early", "too"])).await;
    engine.maintain().await.unwrap();
    write_spans(&engine, &[chat_span(0)]).await;
    assert_eq!(visible_spans(&engine.view()), [chat_span(0)]);
    // The maintenance thread may have dropped the events. It updates the counter before it exits.
    let inner = engine.inner.clone();
    drop(engine);
    assert_eq!(inner.context.counters.dropped_events.get(), 2);
    drop(inner);
    assert_eq!(open(dir.path(), &[]).inner.writer.events().pending_bytes(), 0);
}

#[tokio::test]
async fn corrupt_record_does_not_cost_the_other_pending_events() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    for number in 0..3 {
        write_spans(&engine, &detached_events(number, &["hello"])).await;
    }
    let (key, _) = entries(&engine, families::EVENTS).remove(1);
    let rocks = &engine.inner.rocks;
    rocks
        .db()
        .put_cf(&rocks.family(families::EVENTS).unwrap(), key, [1])
        .unwrap();
    drop(engine);
    let engine = open(dir.path(), &[]);
    write_spans(&engine, &[0, 1, 2].map(chat_span)).await;
    let expected = [
        span_with_events(0, &["hello"]),
        chat_span(1),
        span_with_events(2, &["hello"]),
    ];
    assert_eq!(visible_spans(&engine.view()), expected);
}
