//! Traces are written as indented trees with one span per line: `shop GET /cart 0 100 !` is a failed span of the
//! operation `GET /cart` of service `shop` from 0 to 100 ms. `s` marks a server, `c` a client, `>` a producer, `<` a
//! consumer and `?` a missing parent. `×5` repeats a span five times in sequence. `^Key` is an exception,
//! `~` a status message, `-` a refusal, and `=users` a derived operation.

use super::causes::{self, TraceBaseline};
use super::compare::steps;
use super::*;
use common_model::ids::SpanId;
use common_model::span::parents::ParentRef;
use common_model::span::{SpanKind, StatusCode};
use common_model::time::UnixNanos;
use common_plan::query::derived::Outcome;
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::sync::Arc;

const MS: i64 = 1_000_000;

fn intern(strings: &mut Vec<Arc<str>>, text: &str) -> u32 {
    let known = strings.iter().position(|known| &**known == text);
    known.unwrap_or_else(|| {
        strings.push(text.into());
        strings.len() - 1
    }) as u32
}

fn outcome(has_failed: bool, is_refused: bool) -> Outcome {
    match (has_failed, is_refused) {
        (true, _) => Outcome::Failed,
        (false, true) => Outcome::Refused,
        (false, false) => Outcome::Ok,
    }
}

fn trace(tree: &str) -> AnalyzedTrace {
    let mut spans = Vec::new();
    let mut strings = OutlineStrings::default();
    let mut flags_by_id: BTreeMap<SpanId, Vec<&str>> = BTreeMap::new();
    let mut ancestors: Vec<(usize, usize)> = Vec::new();
    for line in tree.lines().filter(|line| !line.trim().is_empty()) {
        let depth = line.len() - line.trim_start().len();
        ancestors.retain(|(level, _)| *level < depth);
        let mut words: Vec<&str> = line.split_whitespace().collect();
        let flags = words.split_off(words.iter().rposition(|word| word.parse::<i64>().is_ok()).unwrap() + 1);
        let mut time = || words.pop().unwrap().parse::<i64>().unwrap() * MS;
        let end = time();
        let start = time();
        let kind = ["s", "c", ">", "<"].iter().position(|flag| flags.contains(flag));
        let times = flags.iter().find_map(|flag| flag.strip_prefix('×')?.parse().ok());
        let no_parent = if flags.contains(&"?") {
            ParentRef::Missing
        } else {
            ParentRef::None
        };
        for repetition in 0..times.unwrap_or(1i64) {
            let text = |text: &str| text.replace('#', &repetition.to_string());
            let id = SpanId((spans.len() as u64).to_be_bytes());
            flags_by_id.insert(id, flags.clone());
            spans.push(OutlineSpan {
                id,
                parent: ancestors
                    .last()
                    .map_or(no_parent, |(_, parent)| ParentRef::At(*parent as u32)),
                start: start + repetition * (end - start),
                duration: end - start,
                kind: SpanKind(kind.map_or(1, |kind| kind as i32 + 2)),
                status: StatusCode(if flags.contains(&"!") { 2 } else { 0 }),
                outcome: outcome(flags.contains(&"!"), flags.contains(&"-")),
                name: intern(&mut strings.names, &text(&words[1..].join(" "))),
                service: intern(&mut strings.services, &text(words[0])),
                ..OutlineSpan::default()
            });
        }
        ancestors.push((depth, spans.len() - 1));
    }
    let mut outline = TraceOutline::from_spans(UnixNanos::from_secs(1_000), spans, strings).unwrap();
    let flag = |id: SpanId, prefix: char| {
        let text = flags_by_id[&id].iter().find_map(|flag| flag.strip_prefix(prefix));
        text.map(Arc::<str>::from)
    };
    outline.set_operations(|span| flag(span.id, '='));
    for span in 0..outline.spans.len() {
        let id = outline.spans[span].id;
        let error = SpanError {
            text: None,
            exception: flag(id, '^'),
            has_status_message: flag(id, '~').is_some(),
        };
        outline.set_error(span, error);
    }
    AnalyzedTrace::new(outline).unwrap()
}

/// Formats the sums of `values` per span name, in milliseconds. Zero values are omitted.
fn format_millis(trace: &AnalyzedTrace, values: impl IntoIterator<Item = i64>) -> String {
    let mut sums: BTreeMap<&str, i64> = BTreeMap::new();
    for (span, value) in values.into_iter().enumerate().filter(|(_, value)| *value != 0) {
        *sums.entry(&**trace.outline.name(span)).or_default() += value / MS;
    }
    let strings: Vec<String> = sums.iter().map(|(name, time)| format!("{name} {time}")).collect();
    strings.join(", ")
}

fn critical_path_summary(tree: &str) -> String {
    let trace = trace(tree);
    format_millis(&trace, trace.path.time.iter().copied())
}

fn clock_shift_summary(tree: &str) -> String {
    let trace = trace(tree);
    format_millis(&trace, trace.outline.spans.iter().map(|span| span.clock_shift))
}

fn format_causes(trace: &AnalyzedTrace, causes: &[TraceCause]) -> Vec<String> {
    let text = |cause: &TraceCause| {
        let reason = match &cause.reason {
            TraceCauseReason::Slow { .. } => " slow".to_owned(),
            TraceCauseReason::Repeated {
                matches_baseline: true, ..
            } => " as usual".to_owned(),
            TraceCauseReason::Repeated {
                group_index: repeats, ..
            } => format!(" ×{}", trace.call_groups[*repeats].members.len()),
            TraceCauseReason::Waited(wait) => format!(" waited {}", wait.waited / MS),
            TraceCauseReason::Failed => String::new(),
        };
        let failed = if cause.is_first_failure { " failed" } else { "" };
        format!("{}{reason}{failed}", trace.outline.name(cause.span))
    };
    causes.iter().map(text).collect()
}

/// Returns the causes of a trace, given baseline `medians` in milliseconds by span name.
fn causes_with_baseline(tree: &str, medians: &[(&str, i64)]) -> Vec<String> {
    let trace = trace(tree);
    let mut baseline = TraceBaseline::default();
    for (index, span) in trace.outline.spans.iter().enumerate() {
        let median = medians.iter().find(|(name, _)| *name == &**trace.outline.name(index));
        baseline
            .durations
            .extend(median.map(|(_, median)| (span.operation(), median * MS)));
    }
    format_causes(&trace, &causes::find_causes(&trace, &trace.waits, &baseline))
}

#[test]
fn the_critical_path_goes_backwards_into_the_child_that_ended_last() {
    // `late` covers all of `beside`, so nothing waited for that.
    let tree = "a root 0 100\n a early 10 40\n a late 50 90\n  a inner 60 80\n a beside 55 85";
    assert_eq!(critical_path_summary(tree), "early 30, inner 20, late 20, root 30");
    assert_eq!(trace(tree).path.on_path, [true, true, true, false, true]);
}

#[test]
fn child_that_overlaps_the_next_one_is_cut_off_where_that_starts() {
    let tree = "a root 0 1000\n a long 1 991\n a next 990 999";
    assert_eq!(critical_path_summary(tree), "long 989, next 9, root 2");
    assert_eq!(causes_with_baseline(tree, &[("root", 30), ("long", 20)]), ["long slow"]);
    let nested = "a root 0 100\n a first 0 60\n  a inner 10 55\n  a after 56 59\n a second 40 100";
    assert_eq!(critical_path_summary(nested), "first 10, inner 30, second 60");
}

#[test]
fn span_that_is_barely_on_the_critical_path_is_not_blamed() {
    let tree = "a root 0 1000\n a beside 0 950\n a awaited 2 1000";
    let medians = [("root", 200), ("beside", 10), ("awaited", 190)];
    assert_eq!(causes_with_baseline(tree, &medians), ["awaited slow"]);
}

#[test]
fn children_are_clipped_to_their_parent_and_consumers_do_not_block() {
    let tree = "a root 10 100\n a before 0 20\n a send 50 60 >\n  a receive 55 99 <\n a after 90 130";
    assert_eq!(critical_path_summary(tree), "after 10, before 10, root 60, send 10");
}

#[test]
fn self_time_excludes_time_covered_by_children() {
    let trace = trace("a root 0 100\n a a 10 50\n a b 30 60\n a d 90 130\n a later 150 190");
    let self_times = format_millis(&trace, trace.self_times.iter().copied());
    assert_eq!(self_times, "a 40, b 30, d 40, later 40, root 40");
}

#[test]
fn main_root_prefers_a_true_root_over_a_longer_orphan() {
    let trace = trace("a lost 0 500 ?\na root 10 20\na other 10 60");
    assert_eq!(&**trace.outline.name(trace.root), "other");
}

#[test]
fn five_siblings_that_are_equal_or_differ_in_numbers_are_a_group() {
    let groups = |tree: &str| {
        let text = |group: &RepeatedCallGroup| {
            let calls = group.members.len();
            let total = group.total / MS;
            format!(
                "{} {} ×{calls} {total} {}",
                group.service, group.name, group.is_sequential
            )
        };
        trace(tree).call_groups.iter().map(text).collect::<Vec<_>>()
    };
    assert_eq!(
        groups("a root 0 100\n a get 0 10 ×6\n a put 60 65 ×4"),
        ["a get ×6 60 true"]
    );
    let parallel = format!("a root 0 100{}", "\n a get 0 50".repeat(6));
    assert_eq!(groups(&parallel), ["a get ×6 300 false"]);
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
fn child_starting_before_its_parent_is_shifted_with_spans_on_the_same_clock() {
    let tree = "edge root 5000 5300 s\n back call 0 200 s\n  back select 10 160 c\n   db run 5020 5150 s";
    assert_eq!(clock_shift_summary(tree), "call 5000, select 5000");
    let trace = trace(tree);
    let shift = ClockShift {
        service: "back".into(),
        spans: 2,
        max_shift: 5_000 * MS,
    };
    assert_eq!(
        (&trace.clock_shifts[..], trace.outline.origin),
        (&[shift][..], UnixNanos::from_secs(1_005))
    );
    assert_eq!(trace.self_times[trace.root], 100 * MS);
}

#[test]
fn skewed_server_span_is_centered_in_its_client_span() {
    assert_eq!(
        clock_shift_summary("a ask 1000 1100 c\n b answer 0 80 s"),
        "answer 1010"
    );
    assert_eq!(
        clock_shift_summary("a ask 0 100 c\n b answer 3000 3080 s"),
        "answer -2990"
    );
    // If the root's clock is the wrong one, all other spans keep their relative positions.
    let tree = "web ask 9000 9100 c\n a answer 0 80 s\n  a send 10 12 >\n   b take 40 90 <";
    assert_eq!(clock_shift_summary(tree), "answer 9010, send 9010, take 9010");
}

#[test]
fn plausible_timings_are_not_treated_as_clock_skew() {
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
        assert_eq!(clock_shift_summary(tree), "", "{tree}");
    }
}

#[test]
fn blame_descends_to_the_slow_span_past_spans_without_a_baseline() {
    let tree = "a root 0 2000\n b get 10 1990\n  d new 20 1950\n   db select 30 1930\n  db other 1955 1985";
    let baseline = |root, get, select| [("root", root), ("get", get), ("select", select), ("other", 20)];
    assert_eq!(causes_with_baseline(tree, &baseline(100, 90, 12)), ["select slow"]);
    assert_eq!(causes_with_baseline(tree, &baseline(1900, 1900, 1850)), [""; 0]);
    assert_eq!(causes_with_baseline(tree, &[]), [""; 0]);
    let by_itself = "a root 0 2000\n b get 10 1990\n  db select 30 40";
    assert_eq!(causes_with_baseline(by_itself, &baseline(100, 90, 12)), ["get slow"]);
}

#[test]
fn repeated_calls_are_blamed_instead_of_their_parent_unless_they_match_the_baseline() {
    let tree = "a root 0 400\n b get 0 390\n  db read 10 12 ×132";
    assert_eq!(
        causes_with_baseline(tree, &[("root", 50), ("get", 40), ("read", 2)]),
        ["read ×132"]
    );
    let trace = trace(tree);
    for (calls, expected) in [(1, "read ×132"), (120, "read as usual")] {
        let mut baseline = TraceBaseline::default();
        baseline.calls.insert(0, calls);
        assert_eq!(
            format_causes(&trace, &causes::find_causes(&trace, &[], &baseline)),
            [expected]
        );
    }
    assert_eq!(causes_with_baseline("a root 0 60\n a step # 0 10 ×6", &[]), [""; 0]);
}

#[test]
fn common_number_of_calls_is_the_baseline_whatever_the_median() {
    let counts = |has_nine: fn(usize) -> bool| (0..200).map(|index| if has_nine(index) { 9 } else { 1 }).collect();
    assert_eq!(baseline::usual_call_count(counts(|index| index % 8 == 0), 9), Some(9));
    assert_eq!(baseline::usual_call_count(counts(|index| index % 8 == 0), 40), Some(1));
    assert_eq!(baseline::usual_call_count(counts(|index| index % 70 == 0), 9), Some(1));
    // The calls began recently, so they are the incident.
    assert_eq!(baseline::usual_call_count(counts(|index| index > 120), 9), Some(1));
}

#[test]
fn slow_calls_of_one_operation_are_blamed_together() {
    let tree = "a root 0 2100\n a convert 10 510 ×4";
    assert_eq!(
        causes_with_baseline(tree, &[("root", 120), ("convert", 5)]),
        ["convert slow"]
    );
    assert_eq!(
        causes_with_baseline(tree, &[("root", 120), ("convert", 450)]),
        ["root slow"]
    );
}

#[test]
fn failure_that_reached_the_root_is_reported_and_no_span_is_listed_twice() {
    let tree =
        "a root 0 100 !\n b get 0 90 !\n  db select 10 85 !\n a retry 0 9\n  a a 0 8\n   a b 0 7\n    a lost 1 2 !";
    assert_eq!(causes_with_baseline(tree, &[]), ["select failed"]);
    let baseline = [("root", 10), ("get", 9), ("select", 2)];
    assert_eq!(causes_with_baseline(tree, &baseline), ["select slow failed"]);
}

/// Returns the name of the span in which the failure originated.
fn origin(tree: &str) -> String {
    let trace = trace(tree);
    trace.outline.name(trace.first_failure().unwrap()).to_string()
}

#[test]
fn a_refusal_is_blamed_on_its_origin_unless_the_request_succeeded() {
    let tree = |root: &str| format!("web root 0 100 s {root}\n web call 2 98 c !\n  auth check 5 95 s -");
    assert_eq!(origin(&tree("-")), "check");
    assert_eq!(origin(&tree("!")), "check");
    assert_eq!(origin(&tree("")), "call");
    assert_eq!(origin("web root 0 100 s -\n web read 2 98 c"), "root");
    assert_eq!(trace("web root 0 100 s\n web lookup 2 98 c -").first_failure(), None);
}

#[test]
fn blame_passes_through_wrappers_and_stops_above_a_span_that_repeats_the_status() {
    let tree = |handler: &str, send: &str| {
        format!(
            "web root 0 100 s !\n web middleware 1 99\n  web call 2 98 c !\n   \
             orders handler 5 95 s ! {handler}\n    orders send 90 91 ! {send}"
        )
    };
    assert_eq!(origin(&tree("^Key", "")), "handler");
    assert_eq!(origin(&tree("", "")), "handler");
    assert_eq!(origin(&tree("", "~")), "send");
    assert_eq!(origin(&tree("", "^Closed")), "send");
}

#[test]
fn deepest_exception_of_the_failing_service_is_the_origin() {
    for (tree, expected) in [
        ("a root 0 99 s ! ^Key\n a view 1 90 ! ^Key\n  a price 2 3 ^Key", "price"),
        ("a root 0 99 s !\n a view 1 90 ! ^Http\n  a pay 2 80 c !", "view"),
        ("a root 0 99 s ! ^Http\n a call 1 90 c !\n  b answer 2 80 s !", "answer"),
        (
            "a root 0 99 s ! ^Lock\n a update 1 50 c ! ^Lock\n a rollback 60 70 c",
            "update",
        ),
        ("a root 0 99 s !\n a update 1 50 c !\n a rollback 60 70 c", "update"),
    ] {
        assert_eq!(origin(tree), expected, "{tree}");
    }
}

#[test]
fn retried_or_handled_failure_is_not_the_origin_of_another() {
    for tree in [
        "a root 0 99 s !\n a pay 1 20 c ! ^Timeout\n a pay 30 50 c",
        "a root 0 99 s ! ^Key\n a cache 1 20 c ! ^Timeout\n a select 30 50 c",
        "a root 0 99 s !\n a parse 1 20 ^Syntax\n a select 30 50 c",
        "a root 0 99 s !\n a call 1 90 c\n  b answer 2 80 s\n   b cache 3 70 c ! ^Timeout",
    ] {
        assert_eq!(origin(tree), "root", "{tree}");
    }
}

#[test]
fn failure_comes_first_only_if_the_request_failed() {
    let causes = |status: &str| {
        let tree = format!("a root 0 100 s {status}\n a select 0 80 c\n a pay 80 99 c !");
        causes_with_baseline(&tree, &[("root", 30), ("select", 5), ("pay", 20)])
    };
    assert_eq!(causes("!"), ["pay failed", "select slow"]);
    assert_eq!(causes(""), ["select slow", "pay failed"]);
}

#[test]
fn slow_span_is_blamed_only_in_a_slow_request_or_as_an_outlier() {
    let tree = "a root 0 100\n a select 0 60";
    let causes = |root, select| causes_with_baseline(tree, &[("root", root), ("select", select)]);
    assert_eq!(causes(70, 30), [""; 0]);
    assert_eq!(causes(50, 30), ["select slow"]);
    assert_eq!(causes(70, 6), ["select slow"]);
}

#[test]
fn calls_with_one_name_are_grouped_by_their_operation() {
    let trace = trace("a root 0 99\n a SELECT 0 1 =products\n a SELECT 1 2 =reviews ×40\n a SELECT 50 51 =users ×4");
    let groups: Vec<_> = trace
        .call_groups
        .iter()
        .map(|group| (&*group.name, group.operation.as_deref(), group.members.len()))
        .collect();
    assert_eq!(groups, [("SELECT", Some("reviews"), 40)]);
}

#[test]
fn long_wait_is_reported_unless_it_matches_the_baseline_and_is_excluded_from_the_request() {
    let late = trace("a root 0 130 s\n a send 120 124 >\n  b take 20124 20150 <\n   b insert 20126 20140");
    assert_eq!(format_causes(&late, &late.causes()), ["take waited 20000"]);
    assert_eq!(late.request_end(), Some(130 * MS));
    for (baseline, is_reported) in [(20, true), (15_000, false)] {
        let mut waits = late.waits.clone();
        waits[0].baseline = Some(baseline * MS);
        assert_eq!(
            causes::find_causes(&late, &waits, &TraceBaseline::default()).len(),
            usize::from(is_reported)
        );
    }
    let soon = trace("a root 0 130 s\n a send 120 124 >\n  b take 144 900 <");
    assert_eq!(
        (soon.waits[0].waited, soon.causes(), soon.request_end()),
        (20 * MS, vec![], None)
    );
}

/// Formats each step with the calls and milliseconds of both sides. Also returns the name of the step that differs
/// most.
fn merged(subject: &str, others: &[&str]) -> (Vec<String>, String) {
    let others: Vec<AnalyzedTrace> = others.iter().map(|tree| trace(tree)).collect();
    let found = steps::merge(&trace(subject), &others).unwrap();
    let text = |step: &ComparisonStep| {
        let subject = step.subject;
        let other = step.other;
        format!(
            "{} {}/{} {}/{}",
            step.name,
            subject.calls,
            other.calls,
            subject.time / MS,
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
fn queue_wait_is_a_separate_step() {
    let (steps, first) = merged("a send 0 5 >\n b take 905 910 <", &["a send 0 9 >\n b take 29 34 <"]);
    assert_eq!(steps, ["send 1/1 5/9", "take 1/1 900/20", "take 1/1 5/5"]);
    assert_eq!(first, "take");
}

#[test]
fn several_traces_are_summarized_by_their_median() {
    let others = [
        "a root 0 11\n db select 0 10",
        "a root 0 13\n db select 0 12",
        "a root 0 501\n db select 0 500",
        "a root 0 13\n db select 0 12\n mail send 0 1",
    ];
    let (steps, _) = merged("a root 0 100\n db select 0 90", &others);
    assert_eq!(steps, ["root 1/1 100/13", "select 1/1 90/12"]);
}

fn analyze_spans(spans: Vec<OutlineSpan>) -> AnalyzedTrace {
    let strings = OutlineStrings {
        names: vec!["get".into()],
        services: vec!["a".into(), "b".into()],
        attributes: Vec::new(),
    };
    AnalyzedTrace::new(TraceOutline::from_spans(UnixNanos(0), spans, strings).unwrap()).unwrap()
}

#[test]
fn very_deep_trace_does_not_overflow_the_stack() {
    const SPANS: i64 = 100_000;
    let span = |index: i64| OutlineSpan {
        parent: ParentRef::from_code(index - 1),
        start: index,
        duration: 2 * (SPANS - index),
        outcome: Outcome::Failed,
        ..OutlineSpan::default()
    };
    let trace = analyze_spans((0..SPANS).map(span).collect());
    assert!(trace.path.time.iter().all(|time| *time == 2));
    assert_eq!(trace.causes()[0].span, 99_999);
    assert_eq!(steps::merge(&trace, &[]).unwrap().len(), 100_000);
}

proptest! {
    #[test]
    fn critical_path_length_equals_root_duration_for_arbitrary_spans(
        span_fields in prop::collection::vec((-2..12i64, time(), time(), 0..6i32, 0..3i32, 0..2u32), 12)
    ) {
        let spans = span_fields.into_iter().map(|(parent, start, duration, kind, status, service)| OutlineSpan {
            parent: ParentRef::from_code(parent),
            start,
            duration,
            kind: SpanKind(kind),
            status: StatusCode(status),
            outcome: outcome(StatusCode(status) == StatusCode::ERROR, false),
            service,
            ..OutlineSpan::default()
        });
        let trace = analyze_spans(spans.collect());
        prop_assert_eq!(trace.tree.preorder.len(), 12);
        prop_assert!(trace.outline.spans.is_sorted_by_key(|span| span.start));
        prop_assert_eq!(trace.path.time.iter().sum::<i64>(), trace.duration());
        prop_assert!(trace.path.time.iter().chain(&trace.self_times).all(|time| *time >= 0));
        prop_assert!(trace.causes().len() <= 3 && trace.request_end() != Some(0));
    }
}

fn time() -> impl Strategy<Value = i64> {
    prop_oneof![4 => (0..50i64).prop_map(|ms| ms * MS), 1 => any::<i64>()]
}
