//! One record of each span is in sight, wherever the others lie and whatever happens in between.

use super::Engine;
use crate::engine::store::testing::*;
use common::ids::SpanId;
use common::otlp::encode::protobuf;
use common::span::Span;
use common::span::repeats::each_once;
use common::time::UnixNanos;
use proptest::prelude::*;
use std::sync::Arc;

/// What happens to a store.
#[derive(Clone, Debug)]
enum Step {
    /// Of some spans their first part, their second one, or all
    Write(Vec<(u64, usize)>),
    Flush,
    Merge,
    Restart,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let write = prop::collection::vec((0..24u64, 0..3usize), 1..8).prop_map(Step::Write);
    let step = prop_oneof![6 => write, 2 => Just(Step::Flush), 1 => Just(Step::Merge), 1 => Just(Step::Restart)];
    prop::collection::vec(step, 1..20)
}

async fn play(steps: Vec<Step>, flag: &str) {
    let dir = tempfile::tempdir().unwrap();
    let mut engine = open(dir.path(), &[flag]);
    let mut sent: Vec<Span> = Vec::new();
    for step in steps {
        match step {
            Step::Write(records) => {
                let record = |(number, which): (u64, usize)| parts_and_whole(number)[which].clone();
                let records: Vec<Span> = records.into_iter().map(record).collect();
                write_spans(&engine, &records).await;
                sent.extend(records);
            }
            Step::Flush => engine.force_flush().await.unwrap(),
            Step::Merge => engine.force_merge().await.unwrap(),
            Step::Restart => {
                drop(engine);
                engine = open(dir.path(), &[flag]);
            }
        }
        assert_eq!(in_sight(&engine.view()), in_order(each_once(sent.clone())));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn records_in_any_order_make_their_spans(steps in steps(), remembers_all in any::<bool>()) {
        let flag = format!("--storage.maxRecentSpans={}", if remembers_all { 1_000 } else { 0 });
        tokio::runtime::Runtime::new().unwrap().block_on(play(steps, &flag));
    }
}

/// A block so large that one superseded row is no reason to write it anew, with the first part of span 0.
async fn with_a_first_part(engine: &Engine) -> Vec<Span> {
    let mut spans: Vec<Span> = (0..400).map(|number| parts_and_whole(number)[2].clone()).collect();
    spans[0] = parts_and_whole(0)[0].clone();
    write_spans(engine, &spans).await;
    engine.force_flush().await.unwrap();
    spans
}

#[tokio::test]
async fn a_block_keeps_its_superseded_rows_over_a_restart_until_it_is_written_anew() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    let mut spans = with_a_first_part(&engine).await;
    let before = engine.view();
    // With so many other traces that the two blocks are not merged for the one that they share.
    let mut more: Vec<Span> = (400..800).map(|number| parts_and_whole(number)[2].clone()).collect();
    write_spans(&engine, &[&more[..], &parts_and_whole(0)[1..2]].concat()).await;
    assert_eq!(in_sight(&before), in_order(spans.clone()), "a view does not change");
    engine.force_flush().await.unwrap();
    drop((engine, before));

    let engine = open(dir.path(), &[]);
    spans[0] = parts_and_whole(0)[2].clone();
    spans.append(&mut more);
    let superseded = || {
        engine
            .view()
            .blocks()
            .map(|block| block.superseded.len())
            .sum::<usize>()
    };
    assert_eq!((superseded(), engine.stats().rows), (1, 800));
    assert_eq!(in_sight(&engine.view()), in_order(spans.clone()));
    engine.force_merge().await.unwrap();
    assert_eq!((superseded(), engine.stats().rows), (0, 800));
    assert_eq!(in_sight(&engine.view()), in_order(spans));
    assert_sound(&engine);
}

#[tokio::test]
async fn a_joined_span_outlives_a_stop_after_its_first_part_was_merged_away() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    let mut spans = with_a_first_part(&engine).await;
    write_spans(&engine, &parts_and_whole(0)[1..2]).await;
    engine.force_merge().await.unwrap();
    assert_eq!(engine.view().blocks().map(|block| block.summary.rows).sum::<u32>(), 399);
    drop(engine);
    spans[0] = parts_and_whole(0)[2].clone();
    assert_eq!(in_sight(&open(dir.path(), &[]).view()), in_order(spans));
}

#[tokio::test]
async fn small_requests_that_are_joined_in_memory_keep_their_superseded_rows() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    for which in [0, 1] {
        for number in 0..200 {
            write_spans(&engine, &parts_and_whole(number)[which..=which]).await;
        }
    }
    assert!(engine.view().batches().count() < 128 + 8);
    let whole = (0..200).map(|number| parts_and_whole(number)[2].clone());
    assert_eq!(in_sight(&engine.view()), in_order(whole.collect()));
}

#[tokio::test]
async fn spans_of_a_sender_that_gives_all_the_same_ids_are_not_looked_up() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    for later in 0..20 {
        let [_, _, span] = parts_and_whole(0);
        let start = UnixNanos(span.start.0 + later);
        write(&engine, protobuf(&[Span { start, ..span }]).into())
            .await
            .unwrap();
    }
    assert_eq!(in_sight(&engine.view()).len(), 20);
    assert_eq!(engine.inner.counters.repeat_lookups.get(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_view_has_a_span_twice_while_records_come_amid_flushes_and_merges() {
    const SPANS: u64 = 600;
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    let sender = |which: usize, engine: Arc<Engine>| async move {
        let records: Vec<Span> = (0..SPANS)
            .map(|number| parts_and_whole(number)[which].clone())
            .collect();
        for request in records.chunks(5 + which) {
            write_spans(&engine, request).await;
        }
    };
    let senders = [0, 1, 1].map(|which| tokio::spawn(sender(which, engine.clone())));
    while !senders.iter().all(|sender| sender.is_finished()) {
        let (flushed, merged) = tokio::join!(engine.force_flush(), engine.force_merge());
        flushed.and(merged).unwrap();
        let ids: Vec<SpanId> = in_sight(&engine.view()).iter().map(|span| span.span_id).collect();
        assert!(ids.is_sorted_by(|a, b| a < b), "a span is there twice");
    }
    let whole = in_order((0..SPANS).map(|number| parts_and_whole(number)[2].clone()).collect());
    assert_eq!(in_sight(&engine.view()), whole);
    drop(engine);
    assert_eq!(in_sight(&open(dir.path(), &[]).view()), whole);
}
