//! What is erased is in no view and in no file, wherever it lay and whatever happens in between; all else is as it was.

use super::Engine;
use crate::engine::store::setup::environment::Environment;
use crate::engine::store::setup::failpoint::{Failpoint, Failpoints};
use crate::engine::store::testing::*;
use crate::leaf::{DaySpans, Leaf};
use common::cluster::{
    Erasure, ErasureId, ErasureOrder, ErasureStage, ErasureStep, Erasures, NodeId, ReplicaWrite, RequestPart, SlotSet,
};
use common::erasure::{ErasureList, Holder, ListedSpan, Target, sha256};
use common::ids::{Epoch, RequestId, SpanId, TenantId};
use common::otlp::encode::protobuf;
use common::span::carried::CARRIER;
use common::span::{Event, Resource, Span, SpanKind};
use common::time::UnixNanos;
use common::value::{AttrValue, Attribute};
use std::path::Path;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_128;

const ID: ErasureId = ErasureId(7);
/// The span that has the secret.
const LEAKY: u64 = 4;

/// Bytes that no codec shortens.
fn noise(seed: u64, length: u64) -> Vec<u8> {
    let piece = |number: u64| xxh3_128(&(seed << 32 | number).to_be_bytes()).to_be_bytes();
    (0..length / 16).flat_map(piece).collect()
}

fn files_with_secret(data: &Path) -> usize {
    let secret = noise(u32::MAX.into(), 256);
    let files = std::fs::read_dir(data.join("data")).unwrap().flatten();
    let holds = |bytes: Vec<u8>| {
        secret
            .chunks(32)
            .any(|piece| memchr::memmem::find(&bytes, piece).is_some())
    };
    files.filter(|file| std::fs::read(file.path()).is_ok_and(holds)).count()
}

/// Three make a trace.
fn span(number: u64) -> Span {
    let seed = if number == LEAKY { u32::MAX.into() } else { number };
    Span {
        trace_id: trace_id(number / 3),
        span_id: SpanId((number + 1).to_be_bytes()),
        name: if number == LEAKY { "get ann" } else { "get" }.into(),
        kind: SpanKind::SERVER,
        start: UnixNanos(noon().0 + number),
        end: UnixNanos(noon().0 + number + 9),
        attributes: vec![Attribute::new("password", AttrValue::Bytes(noise(seed, 256).into()))],
        resource: Arc::new(Resource {
            attributes: vec![Attribute::new("service.name", "shop"), Attribute::new("user", "ann")],
            ..Resource::default()
        }),
        ..Span::default()
    }
}

fn attribute(level: Holder, key: &str) -> Target {
    let key = key.to_owned();
    Target::Attribute { level, key }
}

fn list(target: Target) -> ErasureList {
    let mut list = ErasureList::new(TenantId(0), target);
    list.add(span(LEAKY).trace_id, ListedSpan::of(&span(LEAKY)));
    list
}

async fn keep(engine: &Engine, list: &ErasureList) -> ErasureOrder {
    let text = list.to_text();
    engine.keep_erasure_list(ID, text.clone().into()).await.unwrap();
    ErasureOrder {
        id: ID,
        tenant: list.tenant(),
        target: list.target().clone(),
        user: None,
        ordered_at: 0,
        reason: String::new(),
        filter_sha256: String::new(),
        list_sha256: sha256(text.as_bytes()),
        entries: 1,
        traces: 1,
        spans: 1,
        days: [TODAY].into(),
    }
}

async fn erase(engine: &Engine, target: Target) {
    let order = keep(engine, &list(target)).await;
    engine.hide_erased(vec![order]).await.unwrap();
    engine.clean_erased().await.unwrap();
    assert_eq!(engine.erasure_step(ID), Some(ErasureStep::Clean));
}

/// What is left of so many spans.
fn rest(spans: u64, target: &Target) -> Vec<Span> {
    let left = |number: u64| match target {
        Target::Traces if number / 3 == LEAKY / 3 => None,
        Target::Spans if number == LEAKY => None,
        Target::Attribute { .. } if number == LEAKY => Some(Span {
            attributes: Vec::new(),
            ..span(number)
        }),
        _ => Some(span(number)),
    };
    in_order((0..spans).filter_map(left).collect())
}

fn all(spans: u64) -> Vec<Span> {
    (0..spans).map(span).collect()
}

#[tokio::test]
async fn it_leaves_the_log_blocks_and_the_files_of_blocks_that_were_merged() {
    // A block of many has a file of its own; one of few goes through RocksDB's log, and may be all in its header.
    for (spans, flushes) in [(9, 0), (9, 1), (9, 3), (3_000, 1), (3_000, 2)] {
        for target in [Target::Traces, Target::Spans, attribute(Holder::Span, "password")] {
            let dir = tempfile::tempdir().unwrap();
            let engine = open(dir.path(), &[]);
            for part in all(spans).chunks(spans as usize / flushes.max(1)) {
                write_spans(&engine, part).await;
                if flushes > 0 {
                    engine.force_flush().await.unwrap();
                }
            }
            engine.force_merge().await.unwrap();
            assert!(files_with_secret(dir.path()) > 0, "{spans} {flushes}");
            erase(&engine, target.clone()).await;
            assert_eq!(files_with_secret(dir.path()), 0, "{spans} {flushes} {target:?}");
            assert_eq!(in_sight(&engine.view()), rest(spans, &target));
            assert_indexed(&engine, 0..3);

            drop(engine);
            let engine = open(dir.path(), &[]);
            write_spans(&engine, &all(7)).await;
            assert_eq!(in_sight(&engine.view()), rest(spans, &target));
            assert_eq!(files_with_secret(dir.path()), 0);
        }
    }
}

#[tokio::test]
async fn it_leaves_events_that_wait_for_their_span_or_have_met_it() {
    let of_events = attribute(Holder::Event, "password");
    for target in [Target::Traces, Target::Spans, of_events.clone()] {
        for is_span_first in [false, true] {
            let dir = tempfile::tempdir().unwrap();
            let engine = open(dir.path(), &[]);
            let mut bare = span(LEAKY);
            let event = Event {
                time: bare.start,
                attributes: std::mem::take(&mut bare.attributes),
                ..Event::default()
            };
            let carrier = |start| Span {
                kind: CARRIER,
                start: UnixNanos(bare.start.0 + start),
                events: vec![event.clone()],
                ..bare.clone()
            };
            if is_span_first {
                write_spans(&engine, std::slice::from_ref(&bare)).await;
            }
            write_spans(&engine, &[carrier(1)]).await;
            assert!(files_with_secret(dir.path()) > 0);
            erase(&engine, target.clone()).await;
            write_spans(&engine, &[carrier(2), bare.clone()]).await;
            assert_eq!(files_with_secret(dir.path()), 0, "{target:?} {is_span_first}");
            let attributes = |span: &Span| span.events.iter().map(|of| of.attributes.len()).collect();
            let left: Vec<Vec<usize>> = in_sight(&engine.view()).iter().map(attributes).collect();
            assert_eq!(left, if target == of_events { vec![vec![0]] } else { vec![] });
        }
    }
}

#[tokio::test]
async fn an_earlier_record_that_nobody_sees_goes_too() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    let mut spans = all(400);
    spans[LEAKY as usize].end = UnixNanos(0);
    write_spans(&engine, &spans).await;
    engine.force_flush().await.unwrap();
    write_spans(&engine, &[span(LEAKY)]).await;
    assert!(engine.view().blocks().any(|block| !block.superseded.is_empty()));
    let target = attribute(Holder::Span, "password");
    erase(&engine, target.clone()).await;
    assert_eq!(in_sight(&engine.view()), rest(400, &target));
    assert_eq!(files_with_secret(dir.path()), 0);
}

#[tokio::test]
async fn a_part_that_comes_while_the_pass_has_not_begun_takes_nothing_over_from_the_stored_record() {
    let (dir, target) = (tempfile::tempdir().unwrap(), attribute(Holder::Span, "password"));
    let engine = open(dir.path(), &[]);
    write_spans(&engine, &all(9)).await;
    engine.force_flush().await.unwrap();
    let erasures = &engine.inner.erasures;
    erasures.insert(ID, Default::default(), Some(Arc::new(list(target))));
    erasures.renew_doors();
    let part = Span {
        attributes: vec![Attribute::new("more", 1)],
        ..span(LEAKY)
    };
    write_spans(&engine, std::slice::from_ref(&part)).await;
    assert!(in_sight(&engine.view()).contains(&part));
}

#[tokio::test]
async fn spans_that_share_a_resource_keep_its_attribute() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    let mut spans = all(9);
    write_spans(&engine, &spans).await;
    erase(&engine, attribute(Holder::Resource, "user")).await;
    Arc::make_mut(&mut spans[LEAKY as usize].resource).attributes.pop();
    assert_eq!(in_sight(&engine.view()), in_order(spans));
}

#[tokio::test]
async fn a_name_that_no_span_has_any_more_leaves_the_catalogue_of_its_tenant() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    write_spans(&engine, &all(9)).await;
    let mut other = batch(protobuf(&all(8)).into());
    other.tenant = TenantId(1);
    common::contract::SpanSink::write(&*engine, other).await.unwrap();
    erase(&engine, Target::Spans).await;
    let check = |engine: &Engine| {
        let view = engine.view();
        let catalogue = &view.partitions().next().unwrap().catalogue;
        let names = |tenant| catalogue.names(TenantId(tenant), "shop").len();
        assert_eq!((names(0), names(1), engine.stats().rows), (1, 2, 16));
    };
    check(&engine);
    drop(engine);
    check(&open(dir.path(), &[]));
}

fn write_of(parts: &[&[Span]]) -> ReplicaWrite {
    let messages: Vec<Vec<u8>> = parts.iter().map(|spans| protobuf(*spans)).collect();
    let part = |(number, message): (u128, &Vec<u8>)| RequestPart {
        id: RequestId(number),
        slots: SlotSet::all(8),
        bytes: message.len() as u32,
    };
    ReplicaWrite {
        tenant: TenantId(0),
        epoch: Epoch(1),
        parts: (1..).zip(&messages).map(part).collect(),
        length: messages.concat().len() as u32,
        payload: messages.concat().into(),
        compressed: false,
    }
}

#[tokio::test]
async fn hints_lose_it_and_can_be_delivered_also_where_nothing_is_left() {
    let (dir, away) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (engine, target) = (open(dir.path(), &[]), open(away.path(), &[]));
    let (hints, spans, node) = (engine.hints(1 << 30), all(9), NodeId(2));
    let only = ReplicaWrite {
        epoch: Epoch(2),
        ..write_of(&[&spans[3..6]])
    };
    hints.put(node, only).await.unwrap();
    hints.put(node, write_of(&[&spans[..2], &spans[2..5]])).await.unwrap();
    assert!(files_with_secret(dir.path()) > 0);
    erase(&engine, Target::Traces).await;
    let mut later = write_of(&[&spans[4..]]);
    later.parts[0].id = RequestId(9);
    hints.put(node, later).await.unwrap();
    assert_eq!(files_with_secret(dir.path()), 0);
    for (id, mut hint) in (10..).step_by(10).zip(hints.oldest(node, 0, 1 << 30).await.unwrap()) {
        hint.write.parts.iter_mut().for_each(|part| part.id.0 += id);
        assert!(common::rpc::write_frames::frames(hint.write.clone(), None).is_ok());
        target.write_copy(hint.write, 8).await.unwrap();
    }
    assert_eq!(in_sight(&target.view()), rest(9, &Target::Traces));
}

#[tokio::test]
async fn moves_and_repairs_from_a_node_that_has_not_erased_yet_bring_nothing_back_and_do_not_fail() {
    let [source_dir, dir] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let (source, engine) = (open(source_dir.path(), &[]), open(dir.path(), &[]));
    let (write, extent) = (write_of(&[&all(9)]), common::cluster::Extent::all(8));
    source.write_copy(write.clone(), 8).await.unwrap();
    let erasures = &source.inner.erasures;
    erasures.insert(ID, Default::default(), Some(Arc::new(list(Target::Spans))));
    erasures.renew_doors();
    erase(&engine, Target::Spans).await;
    let mut given = DaySpans::default();
    Leaf(&engine).refill(write, 8, 1, &mut given).await.unwrap();
    assert_eq!(in_sight(&engine.view()), rest(9, &Target::Spans));
    assert!(
        Leaf(&engine)
            .known(TODAY, extent.clone())
            .await
            .unwrap()
            .has_all_of(&given)
    );
    let digest = Leaf(&engine).digest(extent.clone()).await.unwrap();
    assert_eq!(digest, Leaf(&source).digest(extent).await.unwrap());
}

#[tokio::test]
async fn a_stop_at_any_step_is_made_good_and_loses_nothing_else() {
    use Failpoint::{FlushChunks, FlushCommitted, MergeChunks, MergeCommitted, MergeDelete};
    for point in [FlushChunks, FlushCommitted, MergeChunks, MergeCommitted, MergeDelete] {
        let (dir, target) = (tempfile::tempdir().unwrap(), attribute(Holder::Span, "password"));
        let failing = Environment {
            failpoints: Failpoints::failing(point, 1),
            ..environment()
        };
        let engine = Engine::open_in(config(dir.path(), &[]), failing).unwrap();
        write_spans(&engine, &all(1_500)).await;
        let mut order = keep(&engine, &list(target.clone())).await;
        // The day is known only by the block that was replaced, as that of a span which came after the count.
        order.days.clear();
        let hidden = engine.hide_erased(vec![order.clone()]).await;
        assert!(hidden.is_err() || engine.clean_erased().await.is_err(), "{point:?}");
        drop(engine);

        let engine = open(dir.path(), &[]);
        engine.hide_erased(vec![order]).await.unwrap();
        engine.clean_erased().await.unwrap();
        assert_eq!(in_sight(&engine.view()), rest(1_500, &target), "{point:?}");
        assert_eq!(files_with_secret(dir.path()), 0, "{point:?}");
    }
}

#[tokio::test]
async fn a_store_is_overdue_from_when_an_order_counts_as_done_until_no_query_finds_it() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    write_spans(&engine, &all(9)).await;
    let order = keep(&engine, &list(Target::Traces)).await;
    let overdue = |stage| {
        let erasure = Erasure {
            number: 3,
            order: order.clone(),
            stage,
            done_by: [].into(),
        };
        engine.overdue_erasure(&Erasures(vec![erasure]))
    };
    assert_eq!(
        [ErasureStage::Erasing, ErasureStage::Done].map(overdue),
        [None, Some(3)]
    );
    engine.hide_erased(vec![order.clone()]).await.unwrap();
    assert_eq!(overdue(ErasureStage::Done), None);
}

#[tokio::test]
async fn a_list_that_is_not_the_one_of_its_order_erases_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    write_spans(&engine, &all(9)).await;
    let mut order = keep(&engine, &list(Target::Traces)).await;
    order.list_sha256 = sha256(b"another");
    assert!(engine.hide_erased(vec![order]).await.is_err());
    assert_eq!((in_sight(&engine.view()).len(), engine.erasure_step(ID)), (9, None));
}
