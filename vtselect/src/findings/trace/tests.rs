//! Traces are written as trees, a span on each line: `shop GET /cart 0 100 !` is the operation `GET /cart` of `shop` from 0 to 100 ms,
//! failed. `s` is a server, `c` a client, `>` a producer, `<` a consumer, `?` has a missing parent, and `×5` repeats a span in turn.

use super::causes::{self, Usual};
use super::compare::steps;
use super::*;
use common::span::{SpanKind, StatusCode};
use common::time::UnixNanos;
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::sync::Arc;

const MS: i64 = 1_000_000;

fn code(texts: &mut Vec<Arc<str>>, text: &str) -> u32 {
    let known = texts.iter().position(|known| &**known == text);
    known.unwrap_or_else(|| {
        texts.push(text.into());
        texts.len() - 1
    }) as u32
}

fn trace(tree: &str) -> Explained {
    let (mut spans, mut texts) = (Vec::new(), OutlineTexts::default());
    let mut above: Vec<(usize, usize)> = Vec::new();
    for line in tree.lines().filter(|line| !line.trim().is_empty()) {
        let depth = line.len() - line.trim_start().len();
        above.retain(|(level, _)| *level < depth);
        let mut words: Vec<&str> = line.split_whitespace().collect();
        let marks = words.split_off(words.iter().rposition(|word| word.parse::<i64>().is_ok()).unwrap() + 1);
        let mut time = || words.pop().unwrap().parse::<i64>().unwrap() * MS;
        let (end, start) = (time(), time());
        let kind = ["s", "c", ">", "<"].iter().position(|mark| marks.contains(mark));
        let times = marks.iter().find_map(|mark| mark.strip_prefix('×')?.parse().ok());
        let no_parent = if marks.contains(&"?") {
            Parent::Missing
        } else {
            Parent::None
        };
        for turn in 0..times.unwrap_or(1i64) {
            let text = |text: &str| text.replace('#', &turn.to_string());
            spans.push(OutlineSpan {
                parent: above.last().map_or(no_parent, |(_, parent)| Parent::At(*parent)),
                start: start + turn * (end - start),
                duration: end - start,
                kind: SpanKind(kind.map_or(1, |kind| kind as i32 + 2)),
                status: StatusCode(if marks.contains(&"!") { 2 } else { 0 }),
                name: code(&mut texts.names, &text(&words[1..].join(" "))),
                service: code(&mut texts.services, &text(words[0])),
                ..OutlineSpan::default()
            });
        }
        above.push((depth, spans.len() - 1));
    }
    Explained::new(Outline::given(UnixNanos::from_secs(1_000), spans, texts).unwrap()).unwrap()
}

/// Milliseconds by name, without those that have none.
fn times(trace: &Explained, values: impl IntoIterator<Item = i64>) -> String {
    let mut sums: BTreeMap<&str, i64> = BTreeMap::new();
    for (span, value) in values.into_iter().enumerate().filter(|(_, value)| *value != 0) {
        *sums.entry(&**trace.outline.name(span)).or_default() += value / MS;
    }
    let texts: Vec<String> = sums.iter().map(|(name, time)| format!("{name} {time}")).collect();
    texts.join(", ")
}

fn path(tree: &str) -> String {
    let trace = trace(tree);
    times(&trace, trace.path.time.iter().copied())
}

fn moved(tree: &str) -> String {
    let trace = trace(tree);
    times(&trace, trace.outline.spans.iter().map(|span| span.moved))
}

fn said(trace: &Explained, causes: &[Cause]) -> Vec<String> {
    let text = |cause: &Cause| {
        let reason = match &cause.reason {
            Reason::Slow { .. } => " slow".to_owned(),
            Reason::Repeated { is_as_usual: true, .. } => " as usual".to_owned(),
            Reason::Repeated { repeats, .. } => format!(" ×{}", trace.repeats[*repeats].members.len()),
            Reason::Waited(wait) => format!(" waited {}", wait.waited / MS),
            Reason::Failed => String::new(),
        };
        let failed = if cause.is_first_failure { " failed" } else { "" };
        format!("{}{reason}{failed}", trace.outline.name(cause.span))
    };
    causes.iter().map(text).collect()
}

/// `medians`: milliseconds by name.
fn blamed(tree: &str, medians: &[(&str, i64)]) -> Vec<String> {
    let trace = trace(tree);
    let mut usual = Usual::default();
    for (place, span) in trace.outline.spans.iter().enumerate() {
        let median = medians.iter().find(|(name, _)| *name == &**trace.outline.name(place));
        usual
            .durations
            .extend(median.map(|(_, median)| (span.operation(), median * MS)));
    }
    said(&trace, &causes::find(&trace, &trace.waits, &usual))
}

#[test]
fn the_critical_path_goes_backwards_into_the_child_that_ended_last() {
    // `beside` still ran when `late` began: nothing waited for it there.
    let tree = "a root 0 100\n a early 10 40\n a beside 20 55\n a late 50 90\n  a inner 60 80";
    assert_eq!(path(tree), "early 30, inner 20, late 20, root 30");
    assert_eq!(trace(tree).path.on, [true, true, false, true, true]);
}

#[test]
fn children_are_cut_to_the_time_of_their_parent_and_consumers_do_not_block() {
    let tree = "a root 10 100\n a before 0 20\n a send 50 60 >\n  a receive 55 99 <\n a after 90 130";
    assert_eq!(path(tree), "after 10, before 10, root 60, send 10");
}

#[test]
fn self_time_is_what_no_child_covers() {
    let trace = trace("a root 0 100\n a a 10 50\n a b 30 60\n a d 90 130\n a later 150 190");
    let own = times(&trace, trace.self_times.iter().copied());
    assert_eq!(own, "a 40, b 30, d 40, later 40, root 40");
}

#[test]
fn the_main_root_is_whole_before_it_is_long() {
    let trace = trace("a lost 0 500 ?\na root 10 20\na other 10 60");
    assert_eq!(&**trace.outline.name(trace.root), "other");
}

#[test]
fn five_siblings_that_are_equal_or_differ_in_numbers_are_a_group() {
    let groups = |tree: &str| {
        let text = |of: &Repeats| {
            let (calls, total) = (of.members.len(), of.total / MS);
            format!("{} {} ×{calls} {total} {}", of.service, of.name, of.is_in_turn)
        };
        trace(tree).repeats.iter().map(text).collect::<Vec<_>>()
    };
    assert_eq!(
        groups("a root 0 100\n a get 0 10 ×6\n a put 60 65 ×4"),
        ["a get ×6 60 true"]
    );
    let beside = format!("a root 0 100{}", "\n a get 0 50".repeat(6));
    assert_eq!(groups(&beside), ["a get ×6 300 false"]);
    assert_eq!(
        groups("a root 0 99\n db-# shard # 0 5 ×12"),
        ["db-<N> shard <N> ×12 60 true"]
    );
    assert_eq!(
        groups("a root 0 99\n s3 /feed/ab#f 0 5 ×5"),
        ["s3 /feed/<N> ×5 25 true"]
    );
    assert_eq!(groups("a root 0 99\n a /v1 0 5 ×5\n a /v2 50 55"), ["a /v1 ×5 25 true"]);
}

#[test]
fn a_child_that_begins_before_its_parent_is_moved_with_what_is_of_its_clock() {
    let tree = "edge root 5000 5300 s\n back call 0 200 s\n  back select 10 160 c\n   db run 5020 5150 s";
    assert_eq!(moved(tree), "call 5000, select 5000");
    let trace = trace(tree);
    let shift = ClockShift {
        service: "back".into(),
        spans: 2,
        by: 5_000 * MS,
    };
    assert_eq!(
        (&trace.clocks[..], trace.outline.origin),
        (&[shift][..], UnixNanos::from_secs(1_005))
    );
    assert_eq!(trace.self_times[trace.root], 100 * MS);
}

#[test]
fn a_server_is_moved_into_the_middle_of_its_client() {
    assert_eq!(moved("a ask 1000 1100 c\n b answer 0 80 s"), "answer 1010");
    assert_eq!(moved("a ask 0 100 c\n b answer 3000 3080 s"), "answer -2990");
    // Where the root's clock is the wrong one, all others keep their distances.
    let tree = "web ask 9000 9100 c\n a answer 0 80 s\n  a send 10 12 >\n   b take 40 90 <";
    assert_eq!(moved(tree), "answer 9010, send 9010, take 9010");
}

#[test]
fn what_may_have_happened_is_no_wrong_clock() {
    for tree in [
        "a root 0 100\n b outlives 50 5000 s",
        "a root 0 100\n b later 3000 3010 s",
        "a ask 0 100 c\n b outlives 50 120 s",
        "a gives up 0 100 c !\n b answers late 3000 3010 s",
        "a send 0 5 >\n b take 20000 20010 <",
        "a send 5000 5005 >\n b polls 0 5010 <",
        "a root 100 200\n a dated back 0 150",
        "a ask 1 100 c\n b rounded 0 50 s",
    ] {
        assert_eq!(moved(tree), "", "{tree}");
    }
}

#[test]
fn blame_goes_down_to_the_span_that_is_slower_than_usual_past_what_is_not_known() {
    let tree = "a root 0 2000\n b get 10 1990\n  d new 20 1950\n   db select 30 1930\n  db other 1955 1985";
    let usual = |root, get, select| [("root", root), ("get", get), ("select", select), ("other", 20)];
    assert_eq!(blamed(tree, &usual(100, 90, 12)), ["select slow"]);
    assert_eq!(blamed(tree, &usual(1900, 1900, 1850)), [""; 0]);
    assert_eq!(blamed(tree, &[]), [""; 0]);
    let by_itself = "a root 0 2000\n b get 10 1990\n  db select 30 40";
    assert_eq!(blamed(by_itself, &usual(100, 90, 12)), ["get slow"]);
}

#[test]
fn repeated_calls_are_blamed_in_place_of_their_parent_unless_they_are_usual() {
    let tree = "a root 0 400\n b get 0 390\n  db read 10 12 ×132";
    assert_eq!(blamed(tree, &[("root", 50), ("get", 40), ("read", 2)]), ["read ×132"]);
    let trace = trace(tree);
    for (calls, expected) in [(1, "read ×132"), (120, "read as usual")] {
        let mut usual = Usual::default();
        usual.calls.insert(0, calls);
        assert_eq!(said(&trace, &causes::find(&trace, &[], &usual)), [expected]);
    }
    assert_eq!(blamed("a root 0 60\n a step # 0 10 ×6", &[]), [""; 0]);
}

#[test]
fn the_failure_that_came_up_to_the_root_is_named_and_one_span_only_once() {
    let tree =
        "a root 0 100 !\n b get 0 90 !\n  db select 10 85 !\n a retry 0 9\n  a a 0 8\n   a b 0 7\n    a lost 1 2 !";
    assert_eq!(blamed(tree, &[]), ["select failed"]);
    let usual = [("root", 10), ("get", 9), ("select", 2)];
    assert_eq!(blamed(tree, &usual), ["select slow failed"]);
}

#[test]
fn a_long_wait_is_named_unless_it_is_usual_and_the_request_ends_before_it() {
    let late = trace("a root 0 130 s\n a send 120 124 >\n  b take 20124 20150 <\n   b insert 20126 20140");
    assert_eq!(said(&late, &late.causes()), ["take waited 20000"]);
    assert_eq!(late.request_end(), Some(130 * MS));
    for (usual, is_named) in [(20, true), (15_000, false)] {
        let mut waits = late.waits.clone();
        waits[0].usual = Some(usual * MS);
        assert_eq!(
            causes::find(&late, &waits, &Usual::default()).len(),
            usize::from(is_named)
        );
    }
    let soon = trace("a root 0 130 s\n a send 120 124 >\n  b take 144 900 <");
    assert_eq!(
        (soon.waits[0].waited, soon.causes(), soon.request_end()),
        (20 * MS, vec![], None)
    );
}

/// Each step with its depth, and calls and milliseconds of both sides.
fn merged(one: &str, others: &[&str]) -> (Vec<String>, String) {
    let others: Vec<Explained> = others.iter().map(|tree| trace(tree)).collect();
    let found = steps::merge(&trace(one), &others).unwrap();
    let text = |step: &Step| {
        let (one, other) = (step.one, step.other);
        format!(
            "{} {}/{} {}/{}",
            step.name,
            one.calls,
            other.calls,
            one.time / MS,
            other.time / MS
        )
    };
    let first = found[steps::by_difference(&found)[0]].name.to_string();
    (found.iter().map(text).collect(), first)
}

#[test]
fn steps_match_by_operation_under_the_same_parent_and_repeated_ones_count_together() {
    let other = "a root 0 50\n b get 0 10\n mail send 20 30";
    let (steps, first) = merged("a root 0 100\n b get 0 10 ×3\n db select 40 90", &[other]);
    assert_eq!(
        steps,
        ["root 1/1 100/50", "get 3/1 30/10", "select 1/0 50/0", "send 0/1 0/10"]
    );
    assert_eq!(first, "select");
}

#[test]
fn a_wait_in_a_queue_is_a_step() {
    let (steps, first) = merged("a send 0 5 >\n b take 905 910 <", &["a send 0 9 >\n b take 29 34 <"]);
    assert_eq!(steps, ["send 1/1 5/9", "take 1/1 900/20", "take 1/1 5/5"]);
    assert_eq!(first, "take");
}

#[test]
fn of_many_traces_the_middle_counts() {
    let others = [
        "a root 0 11\n db select 0 10",
        "a root 0 13\n db select 0 12",
        "a root 0 501\n db select 0 500",
        "a root 0 13\n db select 0 12\n mail send 0 1",
    ];
    let (steps, _) = merged("a root 0 100\n db select 0 90", &others);
    assert_eq!(steps, ["root 1/1 100/13", "select 1/1 90/12"]);
}

fn given(spans: Vec<OutlineSpan>) -> Explained {
    let texts = OutlineTexts {
        names: vec!["get".into()],
        services: vec!["a".into(), "b".into()],
        attributes: Vec::new(),
    };
    Explained::new(Outline::given(UnixNanos(0), spans, texts).unwrap()).unwrap()
}

#[test]
fn a_trace_may_be_as_deep_as_it_is_long() {
    const SPANS: i64 = 100_000;
    let span = |at: i64| OutlineSpan {
        parent: Parent::of_number(at - 1),
        start: at,
        duration: 2 * (SPANS - at),
        status: StatusCode::ERROR,
        ..OutlineSpan::default()
    };
    let trace = given((0..SPANS).map(span).collect());
    assert!(trace.path.time.iter().all(|time| *time == 2));
    assert_eq!(trace.causes()[0].span, 99_999);
    assert_eq!(steps::merge(&trace, &[]).unwrap().len(), 100_000);
}

proptest! {
    #[test]
    fn whatever_spans_say_the_critical_path_is_as_long_as_the_root(
        said in prop::collection::vec((-2..12i64, time(), time(), 0..6i32, 0..3i32, 0..2u32), 12)
    ) {
        let spans = said.into_iter().map(|(parent, start, duration, kind, status, service)| OutlineSpan {
            parent: Parent::of_number(parent),
            start,
            duration,
            kind: SpanKind(kind),
            status: StatusCode(status),
            service,
            ..OutlineSpan::default()
        });
        let trace = given(spans.collect());
        prop_assert_eq!(trace.tree.order.len(), 12);
        prop_assert!(trace.outline.spans.is_sorted_by_key(|span| span.start));
        prop_assert_eq!(trace.path.time.iter().sum::<i64>(), trace.duration());
        prop_assert!(trace.path.time.iter().chain(&trace.self_times).all(|time| *time >= 0));
        prop_assert!(trace.causes().len() <= 3 && trace.request_end() != Some(0));
    }
}

fn time() -> impl Strategy<Value = i64> {
    prop_oneof![4 => (0..50i64).prop_map(|ms| ms * MS), 1 => any::<i64>()]
}
