//! Tests of which spans are duplicates, with the plan that queries use.

use super::*;
use crate::duplicates::{
    DuplicateFilter, DuplicateSpan, InheritedModels, MAX_LISTED_SPANS, candidates_plan, find_duplicates,
    suspect_traces, suspects_plan,
};
use common_model::ids::{SpanId, TraceId};
use common_model::span::{InstrumentationScope, Trace};
use common_model::time::TimeRange;
use common_plan::contract::QueryContext;
use common_plan::query::traces::CompiledSpanGroupsQuery;
use common_plan::query::{AggregateGroups, QueryShape};
use std::collections::BTreeMap;
use std::ops::Range;

const CALL: &str = "gen_ai.operation.name=chat gen_ai.request.model=m";
const TOOL: &str = "gen_ai.operation.name=execute_tool gen_ai.tool.name=t";

/// Builds a span of the instrumentation `scope`. In `pairs`, `in`, `out` and `id` abbreviate the usage and response id.
fn report((id, parent): (u8, u8), seconds: Range<u64>, scope: &str, base: &str, pairs: &str) -> Span {
    let pairs = format!(" {pairs}")
        .replace(" in=", " gen_ai.usage.input_tokens=")
        .replace(" out=", " gen_ai.usage.output_tokens=")
        .replace(" id=", " gen_ai.response.id=");
    let scope = InstrumentationScope {
        name: scope.into(),
        ..InstrumentationScope::default()
    };
    Span {
        trace_id: TraceId([1; 16]),
        span_id: SpanId([id; 8]),
        parent_span_id: (parent > 0).then_some(SpanId([parent; 8])),
        start: UnixNanos::from_secs(seconds.start),
        end: UnixNanos::from_secs(seconds.end),
        scope: scope.into(),
        ..span(&format!("{base} {pairs}"))
    }
}

fn candidates(spans: &[Span]) -> AggregateGroups {
    let keys = UsageKeys::from_spans(spans);
    let suspects = run(suspects_plan(TenantId::default(), TimeRange::ALL, &keys), spans);
    let traces = suspect_traces(&suspects).unwrap_or(SpanFilter::None);
    run(candidates_plan(TenantId::default(), TimeRange::ALL, traces), spans)
}

fn find(spans: &[Span]) -> Vec<DuplicateSpan> {
    find_duplicates(&candidates(spans)).unwrap()
}

fn run(mut plan: QueryPlan, spans: &[Span]) -> AggregateGroups {
    UsageKeys::from_spans(spans).apply(&mut plan);
    let QueryShape::SpanGroups(query) = &plan.shape else {
        panic!("{plan:?}")
    };
    let trace = Trace {
        trace_id: spans[0].trace_id,
        spans: spans.to_vec(),
    };
    let mut groups = query.empty_groups();
    let compiled = CompiledSpanGroupsQuery::new(&plan.filter, query, None).unwrap();
    compiled.add_trace(&trace, plan.range, &mut groups, &QueryContext::unlimited());
    groups
}

fn duplicate_ids(spans: &[Span]) -> Vec<u8> {
    let mut ids: Vec<u8> = find(spans).iter().map(|duplicate| duplicate.span.0[0]).collect();
    ids.sort_unstable();
    ids
}

#[test]
fn nested_spans_are_one_call_only_if_their_ids_or_counts_agree() {
    for (outer, inner, expected) in [
        ("in=9 out=2 id=a", "in=9 out=2 id=a", &[1][..]),
        ("in=9 out=2", "in=9 out=2 id=a", &[1]),
        ("in=9 out=2", "in=4 gen_ai.usage.cache_read.input_tokens=5 out=2", &[1]),
        ("", "", &[1]),
        // The span that tells more about the bill counts.
        ("in=9 out=2", "", &[3]),
        ("in=9 id=a gen_ai.cost.total_cost=1", "in=9 id=a", &[3]),
        ("in=9 out=2 id=a", "in=9 out=2 id=b", &[1]),
        ("in=9 id=a", "id=b", &[]),
        ("in=9 out=2", "in=9 out=3", &[]),
    ] {
        let spans = [
            report((1, 0), 10..20, "framework", CALL, outer),
            report((2, 1), 10..20, "http", "", ""),
            report((3, 2), 11..19, "client", CALL, inner),
        ];
        assert_eq!(duplicate_ids(&spans), expected, "{outer} around {inner}");
    }
}

#[test]
fn a_call_is_nested_in_the_first_span_with_the_id_of_its_parent() {
    let spans = [
        report((1, 0), 10..20, "client", CALL, "in=9 out=2"),
        report((2, 1), 11..19, "client", CALL, "in=9 out=2"),
        // The repeated response id makes these two candidates as well.
        report((1, 0), 30..40, "client", CALL, "in=5 out=5 id=b"),
        report((3, 0), 50..60, "client", CALL, "in=6 out=6 id=b"),
    ];
    assert_eq!(duplicate_ids(&spans), [1]);
}

#[test]
fn calls_under_a_leaked_context_all_count() {
    let spans = [
        report((1, 0), 10..20, "client", CALL, "in=9 out=2"),
        report((2, 1), 20..30, "client", CALL, "in=9 out=2"),
        report((3, 2), 30..40, "client", CALL, ""),
        report((4, 3), 40..50, "client", CALL, "in=9 out=2 id=a"),
        report((5, 4), 41..49, "client", CALL, "in=9 out=2 id=b"),
    ];
    assert!(find(&spans).is_empty());
}

#[test]
fn three_layers_count_once_and_a_failed_attempt_stays() {
    let spans = [
        report((1, 0), 10..20, "framework", CALL, "in=9 out=2"),
        report((2, 1), 10..19, "gateway", CALL, "in=9 out=2 id=a"),
        report((3, 2), 11..12, "client", CALL, ""),
        report((4, 2), 13..18, "client", CALL, "in=9 out=2 id=a"),
    ];
    assert_eq!(duplicate_ids(&spans), [1, 2]);
    assert!(find(&spans).iter().all(|duplicate| duplicate.counted == SpanId([4; 8])));
}

#[test]
fn totals_around_several_calls_are_duplicates() {
    for (base, total) in [(CALL, "in=30"), ("gen_ai.request.model=m", "in=31"), ("", "in=30")] {
        let spans = [
            report((1, 0), 10..20, "framework", base, total),
            report((2, 1), 11..12, "client", CALL, "in=10"),
            report((3, 1), 13..14, "client", CALL, "in=20"),
        ];
        assert_eq!(duplicate_ids(&spans), [1], "{base}");
    }
}

#[test]
fn siblings_of_different_instrumentations_are_matched_in_pairs() {
    let sibling = |id, seconds, scope, pairs| report((id, 9), seconds, scope, CALL, pairs);
    let parallel = [
        sibling(1, 10..20, "framework", "in=9 out=2"),
        sibling(2, 10..20, "framework", "in=9 out=2"),
        sibling(3, 11..19, "client", "in=9 out=2 id=a"),
        sibling(4, 11..19, "client", "in=9 out=2 id=b"),
        sibling(5, 11..19, "client", "in=9 out=2 id=c"),
    ];
    assert_eq!(duplicate_ids(&parallel), [1, 2]);
    let same_id = [sibling(1, 10..20, "a", "id=a"), sibling(2, 11..19, "a", "in=9 id=a")];
    assert_eq!(duplicate_ids(&same_id), [1]);
    // Some model servers reuse their response ids.
    let successive = [
        sibling(1, 10..20, "a", "in=9 id=a"),
        sibling(2, 20..30, "a", "in=9 id=a"),
    ];
    assert!(find(&successive).is_empty());
}

#[test]
fn any_number_of_concurrent_calls_with_equal_counts_are_matched_in_pairs() {
    let outer = (1..=100).map(|id| report((id, 255), 10..20, "framework", CALL, "in=9 out=2"));
    let inner = (101..=200).map(|id| report((id, 255), 11..19, "client", CALL, "in=9 out=2"));
    let spans = Vec::from_iter(outer.chain(inner));
    assert_eq!(duplicate_ids(&spans), Vec::from_iter(1..=100));
}

#[test]
fn a_tool_call_counts_once_but_a_subagent_may_call_the_same_tool() {
    let spans = [
        report((1, 0), 10..20, "framework", TOOL, ""),
        report((2, 1), 11..19, "server", TOOL, ""),
        report((3, 2), 12..18, "server", "gen_ai.operation.name=invoke_agent", ""),
        report((4, 3), 13..17, "server", TOOL, "gen_ai.tool.call.id=a"),
        report((5, 3), 14..16, "other", TOOL, "gen_ai.tool.call.id=a"),
    ];
    assert_eq!(duplicate_ids(&spans), [2, 5]);
}

#[test]
fn span_id_of_a_duplicate_still_counts_in_another_trace() {
    let call = |trace: u8, outer: u8, inner: u8| {
        let spans = [
            report((outer, 0), 10..20, "framework", CALL, "in=9"),
            report((inner, outer), 11..19, "client", CALL, "in=9"),
        ];
        spans.map(|span| Span {
            trace_id: TraceId([trace; 16]),
            ..span
        })
    };
    let traces = [call(1, 1, 2), call(2, 2, 3)];
    let duplicates: Vec<_> = traces.iter().flat_map(|spans| find(spans)).collect();
    let tokens = DuplicateFilter::listing(&duplicates).column(&GenAiField::InputTokens.computed());
    for [outer, inner] in &traces {
        assert_eq!(
            (tokens.evaluate(outer), tokens.evaluate(inner)),
            (None, Some(9i64.into()))
        );
    }
}

#[test]
fn too_many_duplicates_are_excluded_by_their_reporter() {
    let outer = report((1, 0), 10..20, "framework", CALL, "in=9");
    let inner = report((2, 1), 11..19, "client", CALL, "in=9");
    let unlisted = Span {
        span_id: SpanId([7; 8]),
        ..outer.clone()
    };
    let duplicate = find(&[outer, inner.clone()]).remove(0);
    let duplicates = vec![duplicate.clone(); MAX_LISTED_SPANS + 1];
    assert!(!DuplicateFilter::listing(&duplicates).is_exact());
    for (other_calls, is_excluded, is_exact) in [(0, true, true), (10, true, false), (5_000, false, false)] {
        let call_counts = BTreeMap::from([(duplicate.reporter.clone(), duplicates.len() as u64 + other_calls)]);
        let filter = DuplicateFilter::by_reporter(&duplicates, &call_counts);
        let tokens = filter.column(&GenAiField::InputTokens.computed());
        assert_eq!(tokens.evaluate(&inner), Some(9i64.into()));
        assert_eq!(tokens.evaluate(&unlisted).is_none(), is_excluded, "{other_calls}");
        assert_eq!(filter.is_exact(), is_exact, "{other_calls}");
    }
}

#[test]
fn a_total_around_an_agent_is_a_duplicate() {
    for (total, expected) in [("acme.promptTokens=30", &[1][..]), ("acme.promptTokens=7", &[])] {
        let spans = [
            report((1, 0), 10..20, "app", "acme.model=m", total),
            report((2, 1), 10..20, "framework", "gen_ai.operation.name=invoke_agent", ""),
            report((3, 2), 11..12, "client", CALL, "in=10"),
            report((4, 2), 13..14, "client", CALL, "in=20"),
        ];
        assert_eq!(duplicate_ids(&spans), expected, "{total}");
    }
}

#[test]
fn a_model_server_duplicates_its_client() {
    let server = Span {
        kind: SpanKind::SERVER,
        ..report((2, 1), 11..19, "server", CALL, "in=9 out=2")
    };
    assert_eq!(
        duplicate_ids(&[report((1, 0), 10..20, "client", CALL, "in=9 out=2"), server]),
        [2]
    );
}

#[test]
fn codex_responses_count_once_with_the_model_of_their_turn() {
    let response = |ids, seconds, pairs| report(ids, seconds, "codex", "", pairs);
    let spans = [
        report(
            (1, 0),
            10..20,
            "codex",
            "model=large",
            "codex.turn.token_usage.input_tokens=3000000",
        ),
        response((2, 1), 11..12, "in=1000000"),
        response((3, 1), 13..14, "in=2000000"),
        report((4, 0), 20..30, "codex", "model=small", ""),
        response((5, 4), 21..22, "in=4000000"),
        response((6, 9), 31..32, "in=5000000"),
    ];
    let mut filter = DuplicateFilter::listing(&find(&spans));
    assert!(filter.inherit_models(&InheritedModels::find(&candidates(&spans)).unwrap()));
    let prices = ModelPrices::parse("model = [{ match = 'large', input = 10 }, { match = '*', input = 1 }]").unwrap();
    let columns = GenAiColumns::new(&prices, &UsageKeys::from_spans(&spans), &filter);
    let costs = spans.map(|span| GenAiSpanInfo::from_span(&span, &columns)?.cost);
    assert_eq!(costs, [None, Some(10.0), Some(20.0), None, Some(4.0), None]);
}
