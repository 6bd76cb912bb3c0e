//! Compares the service graph over heads and blocks with the reference implementation.

mod split_traces;

use crate::leaf::aggregate::tests::{comparable, groups};
use crate::leaf::testing::{filter, single_column, spans};
use crate::leaf::tests::{SpanLayout, distinct, layouts, plan, ranges, run_plan, some_spans, view};
use common_model::ids::SpanId;
use common_model::span::{Span, SpanKind};
use common_model::time::TimeRange;
use common_model::value::Attribute;
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::graph::{
    CallFunction, CallKey, CallSide, MESSAGING_OPERATION_KEYS, PEER_ADDRESS_KEY, PEER_PORT_KEY, PEER_SERVICE_KEYS,
    RECEIVE_OPERATION, SERVER_ADDRESS_KEY, ServiceGraphQuery,
};
use common_plan::query::regexp::FilterRegexp;
use common_plan::query::text_filter::TextFilter;
use common_plan::query::{Column, GroupKey, Predicate, QueryShape, SpanField, SpanFilter};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use std::collections::HashSet;
use std::time::Duration;

const SIDES: [CallSide; 3] = [CallSide::Client, CallSide::Server, CallSide::Call];

fn query() -> impl Strategy<Value = ServiceGraphQuery> {
    let key = (select(&SIDES[..]), single_column()).prop_map(|(side, column)| CallKey {
        side,
        key: GroupKey { column, bucket: None },
    });
    let function = (select(&SIDES[..]), 0..7usize).prop_map(|(side, kind)| match kind {
        0 => CallFunction::Calls,
        1 => CallFunction::Failed,
        2 => CallFunction::Time(side),
        3 => CallFunction::Times(side),
        4 => CallFunction::Waits,
        5 => CallFunction::ClientOnly,
        _ => CallFunction::Within { side, nanos: 100 },
    });
    (vec(key, 0..2), vec(function, 1..4)).prop_map(|(by, functions)| ServiceGraphQuery { by, functions })
}

/// Gives some spans attributes that name their peer. Only client and server spans share ids.
fn with_peer_attributes(spans: Vec<Span>, names: &[usize]) -> Vec<Span> {
    const KEYS: [&str; 12] = [
        "db.namespace",
        "db.name",
        "db.system",
        PEER_SERVICE_KEYS[0],
        PEER_SERVICE_KEYS[1],
        SERVER_ADDRESS_KEY,
        PEER_ADDRESS_KEY,
        PEER_PORT_KEY,
        "net.peer.name",
        "http.url",
        "db.name",
        "net.peer.ip",
    ];
    let mut ids = HashSet::new();
    let mut spans = distinct(spans);
    spans.retain(|span| ids.insert((span.trace_id, span.span_id)));
    for (span, name) in spans.iter_mut().zip(names) {
        for (index, attribute) in (0..).zip(&mut span.attributes) {
            if let Some(key) = KEYS.get(name + index) {
                attribute.key = (*key).into();
            }
        }
        if let Some(key) = MESSAGING_OPERATION_KEYS.get(name % 4) {
            span.attributes.push(Attribute::new(*key, RECEIVE_OPERATION));
        }
    }
    distinct(with_shared_ids(spans))
}

/// Adds a server span with the id of one span of each trace, as Zipkin clients do.
fn with_shared_ids(mut spans: Vec<Span>) -> Vec<Span> {
    let resources: Vec<_> = spans.iter().rev().map(|span| span.resource.clone()).collect();
    let mut traces = HashSet::new();
    let mut servers = Vec::new();
    for (span, resource) in spans.iter_mut().zip(resources) {
        let has_parent = span.parent_span_id.is_some_and(|parent| parent != span.span_id);
        if has_parent && traces.insert(span.trace_id) {
            span.kind = SpanKind::CLIENT;
            servers.push(Span {
                kind: SpanKind::SERVER,
                resource,
                ..span.clone()
            });
        }
    }
    spans.extend(servers);
    spans
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(common_testing::long_run::short_or_long(48, 384)))]

    #[test]
    fn service_graph_matches_the_reference(
        spans in spans(60),
        names in vec(0..12usize, 60),
        queries in vec((query(), prop_oneof![3 => Just(SpanFilter::All), 1 => filter()], ranges()), 1..5),
        spread in layouts(),
        max_columns in prop_oneof![Just(1_024usize), 0..6usize],
    ) {
        let spans = with_peer_attributes(spans, &names);
        let view = view(&spans, SpanLayout { max_columns, ..spread });
        for (query, filter, range) in queries {
            let plan = plan(QueryShape::ServiceGraph(query), filter, range);
            let expected = groups(common_memory_store::evaluate_plan(&plan, &spans, &QueryContext::unlimited()).unwrap());
            let expected = comparable(expected);
            // The second run uses the cached calls of the blocks.
            for _ in 0..2 {
                let found = groups(run_plan(&plan, &view, QueryContext::unlimited()).unwrap());
                prop_assert_eq!(comparable(found), expected.clone(), "{:?}", plan);
            }
        }
    }
}

const ONE_BLOCK: SpanLayout = SpanLayout {
    heads: 0,
    blocks: 1,
    consecutive: true,
    max_columns: 1_024,
};

/// An anchored and an unanchored regular expression may have the same pattern string.
#[test]
fn cached_calls_are_not_reused_for_a_different_query() {
    let server_span = Span {
        kind: SpanKind::SERVER,
        name: "shop".into(),
        ..some_spans().remove(0)
    };
    let view = view(&[server_span], ONE_BLOCK);
    let calls = |name: FilterRegexp| {
        let named = Predicate::Field(TextFilter::Regexp(name));
        let filter = SpanFilter::Test(Column::Field(SpanField::Name), named);
        let plan = plan(
            QueryShape::ServiceGraph(ServiceGraphQuery::summary()),
            filter,
            TimeRange::ALL,
        );
        groups(run_plan(&plan, &view, QueryContext::unlimited()).unwrap()).len()
    };
    assert_eq!(calls(FilterRegexp::unanchored("o+").unwrap()), 1);
    assert_eq!(calls(FilterRegexp::anchored("o+").unwrap()), 0);
}

#[test]
fn the_search_for_fragments_counts_toward_the_memory_limit() {
    let mut spans = some_spans();
    let unknown = SpanId([99; 8]);
    for span in &mut spans {
        span.parent_span_id = Some(unknown);
        span.kind = SpanKind::INTERNAL;
    }
    let view = view(&spans, ONE_BLOCK);
    let plan = plan(
        QueryShape::ServiceGraph(ServiceGraphQuery::summary()),
        SpanFilter::All,
        TimeRange::ALL,
    );
    let enough = QueryContext::new(Duration::from_secs(60), 1 << 20);
    assert!(groups(run_plan(&plan, &view, enough.clone()).unwrap()).is_empty());
    assert_eq!(enough.memory_used(), 0);
    let small = QueryContext::new(Duration::from_secs(60), 100);
    let result = run_plan(&plan, &view, small);
    let is_in_search = |what: &str| what.contains("finding the spans of traces");
    assert!(
        matches!(&result, Err(QueryError::OverBudget { what, .. }) if is_in_search(what)),
        "{result:?}"
    );
}
