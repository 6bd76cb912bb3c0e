//! Filter and time range semantics of searches.

use super::harness::{StoreHarness, TENANT, assert_same_spans, search as search_plan};
use super::spans::{SECOND, attr, noon, scope, service, span, trace_id};
use common_model::span::{Span, SpanEvent, SpanKind, SpanLink, StatusCode, Trace};
use common_model::time::{TimeRange, UnixNanos};
use common_model::value::Attribute;
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::{Column, Predicate, QueryPlan, QueryShape, SpanField, SpanFilter, TextMatch, TraceOrder};

fn tag(key: &str, value: &str) -> SpanFilter {
    SpanFilter::text_equals(Column::span(key), value)
}

fn tagged(span: Span, attributes: Vec<Attribute>) -> Span {
    Span { attributes, ..span }
}

pub async fn conditions_must_match_the_same_span(harness: &StoreHarness) {
    let start = noon();
    let spans = [
        tagged(span(1, 1, start), vec![attr("a", "x")]),
        tagged(span(1, 2, start), vec![attr("b", "y")]),
        tagged(span(2, 3, start), vec![attr("a", "x"), attr("b", "y")]),
    ];
    harness.write(&spans).await;
    assert_eq!(harness.find(tag("a", "x").and(tag("b", "y"))).await, [2]);
    assert_eq!(
        harness.find(SpanFilter::any(vec![tag("a", "z"), tag("b", "y")])).await,
        [1, 2]
    );
    assert_eq!(harness.find(tag("a", "x").and(!tag("b", "y"))).await, [1]);
    let in_second = TimeRange::new(UnixNanos(start + 1), UnixNanos::MAX);
    assert_eq!(harness.find_in(tag("a", "x"), in_second).await, Vec::<u128>::new());
}

pub async fn any_mix_of_conditions(harness: &StoreHarness) {
    let start = noon();
    let matching = Span {
        name: "GET /cart".into(),
        kind: SpanKind::SERVER,
        status_code: StatusCode::ERROR,
        end: UnixNanos(start + SECOND),
        attributes: vec![attr("http.status_code", 503i64), attr("user", "eve")],
        events: vec![SpanEvent {
            name: "exception".into(),
            attributes: vec![attr("exception.type", "IoError")],
            ..SpanEvent::default()
        }],
        links: vec![SpanLink {
            attributes: vec![attr("why", "retry")],
            ..SpanLink::default()
        }],
        scope: scope("http-lib", "2"),
        ..span(1, 1, start)
    };
    let number = |field, n: i128| SpanFilter::Test(Column::Field(field), Predicate::Int { min: n, max: n });
    let conditions = [
        SpanFilter::text_equals(Column::service(), "shop"),
        SpanFilter::text_equals(Column::Field(SpanField::Name), "GET /cart"),
        number(SpanField::Kind, 2),
        number(SpanField::StatusCode, 2),
        SpanFilter::Test(
            Column::Field(SpanField::Duration),
            Predicate::Int {
                min: i128::from(SECOND),
                max: i128::from(u64::MAX),
            },
        ),
        SpanFilter::Test(
            Column::span("http.status_code"),
            Predicate::Number { min: 500.0, max: 599.0 },
        ),
        tag("user", "eve"),
        SpanFilter::text_equals(Column::event("exception.type"), "IoError"),
        SpanFilter::text_equals(Column::link("why"), "retry"),
        SpanFilter::text_equals(Column::Field(SpanField::ScopeName), "http-lib"),
    ];
    // Each of the other traces fails exactly one condition.
    let others = [
        Span {
            resource: service("other"),
            ..matching.clone()
        },
        Span {
            name: "GET /".into(),
            ..matching.clone()
        },
        Span {
            kind: SpanKind::CLIENT,
            ..matching.clone()
        },
        Span {
            status_code: StatusCode::OK,
            ..matching.clone()
        },
        Span {
            end: UnixNanos(start + SECOND - 1),
            ..matching.clone()
        },
        tagged(
            matching.clone(),
            vec![attr("http.status_code", 200i64), attr("user", "eve")],
        ),
        tagged(
            matching.clone(),
            vec![attr("http.status_code", 503i64), attr("user", "bob")],
        ),
        Span {
            events: Vec::new(),
            ..matching.clone()
        },
        Span {
            links: Vec::new(),
            ..matching.clone()
        },
        Span {
            scope: scope("", ""),
            ..matching.clone()
        },
    ];
    harness.write(&[matching]).await;
    for (n, other) in others.into_iter().enumerate() {
        harness
            .write(&[Span {
                trace_id: trace_id(n as u128 + 2),
                ..other
            }])
            .await;
    }
    assert_eq!(harness.find(SpanFilter::And(conditions.to_vec())).await, [1]);
    for (n, condition) in conditions.iter().enumerate() {
        let other_conditions = conditions.iter().filter(|other| *other != condition).cloned().collect();
        let negated = SpanFilter::And(other_conditions).and(!condition.clone());
        assert_eq!(harness.find(negated).await, [n as u128 + 2], "{condition:?}");
    }
}

pub async fn search_returns_complete_traces(harness: &StoreHarness) {
    let start = noon();
    let day = 86_400 * SECOND;
    let spans = [
        tagged(span(1, 1, start), vec![attr("a", "x")]),
        span(1, 2, start + SECOND),
        Span {
            resource: service("other"),
            ..span(1, 3, start + day)
        },
        span(2, 4, start),
    ];
    harness.write(&spans).await;
    let range = TimeRange::new(UnixNanos(start), UnixNanos(start));
    let found = harness
        .traces(search_plan(tag("a", "x"), range, 10, TraceOrder::Newest))
        .await;
    assert_eq!(found.len(), 1);
    assert_same_spans(&found[0].spans, &Trace::new(trace_id(1), spans[..3].to_vec()).spans);
}

pub async fn range_ends_are_included(harness: &StoreHarness) {
    let start = noon();
    harness
        .write(&[span(1, 1, start), span(2, 1, start + 1), span(3, 1, start + 2)])
        .await;
    let found = |from: u64, to: u64| {
        harness.find_in(
            SpanFilter::All,
            TimeRange::new(UnixNanos(start + from), UnixNanos(start + to)),
        )
    };
    assert_eq!(found(1, 1).await, [2]);
    assert_eq!(found(0, 1).await, [2, 1]);
    assert_eq!(found(0, 2).await, [3, 2, 1]);
    assert_eq!(found(3, 9).await, Vec::<u128>::new());
    let open = TimeRange::new(UnixNanos(0), UnixNanos(start));
    assert_eq!(harness.find_in(SpanFilter::All, open).await, [1]);
}

pub async fn an_empty_range_finds_nothing(harness: &StoreHarness) {
    let start = noon();
    harness.write(&[span(1, 1, start)]).await;
    let range = TimeRange::new(UnixNanos(start + 1), UnixNanos(start));
    assert_eq!(harness.find_in(SpanFilter::All, range).await, Vec::<u128>::new());
    assert_eq!(harness.find(SpanFilter::None).await, Vec::<u128>::new());
    assert_eq!(harness.find(SpanFilter::Or(Vec::new())).await, Vec::<u128>::new());
    assert_eq!(harness.find(SpanFilter::And(Vec::new())).await, [1]);
}

pub async fn invalid_regex_is_a_client_error(harness: &StoreHarness) {
    harness.write(&[span(1, 1, noon())]).await;
    let bad = SpanFilter::Test(Column::span("a"), Predicate::Text(TextMatch::Regex("(".into())));
    let plan = QueryPlan {
        tenant: TENANT,
        range: TimeRange::ALL,
        filter: bad,
        shape: QueryShape::Search {
            limit: 1,
            order: TraceOrder::Newest,
        },
    };
    let error = harness.try_query(plan, QueryContext::unlimited()).await.unwrap_err();
    assert!(matches!(error, QueryError::Invalid(_)), "{error}");
}
