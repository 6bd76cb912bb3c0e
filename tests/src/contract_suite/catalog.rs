//! Catalog queries: names of services, operations and attributes.

use super::harness::StoreHarness;
use super::spans::{attr, noon, resource, service, span};
use common_model::span::{InstrumentationScope, Span, SpanEvent, SpanKind, SpanLink};
use common_plan::query::{AttrLevel, CatalogQuery, QueryResult};

async fn operations(harness: &StoreHarness, service: &str, kind: Option<SpanKind>) -> Vec<(String, i32)> {
    match harness
        .catalog(CatalogQuery::Operations {
            service: service.into(),
            kind,
        })
        .await
    {
        QueryResult::Operations(found) => found.into_iter().map(|o| (o.name.to_string(), o.kind.0)).collect(),
        other => panic!("expected operations, got {other:?}"),
    }
}

async fn services(harness: &StoreHarness) -> Vec<String> {
    match harness.catalog(CatalogQuery::Services).await {
        QueryResult::Services(found) => found.into_iter().map(|name| name.to_string()).collect(),
        other => panic!("expected services, got {other:?}"),
    }
}

/// A service name that is not a string is listed in its string form, and a missing one as the empty string.
pub async fn services_and_operations(harness: &StoreHarness) {
    assert_eq!(services(harness).await, Vec::<String>::new());
    let start = noon();
    let named = |number, service_name: &str, name: &str, kind| Span {
        resource: service(service_name),
        name: name.into(),
        kind,
        ..span(1, number, start)
    };
    harness
        .write(&[
            named(1, "shop", "GET /", SpanKind::SERVER),
            named(2, "shop", "GET /", SpanKind::SERVER),
            named(3, "shop", "GET /", SpanKind::CLIENT),
        ])
        .await;
    harness
        .write(&[
            named(4, "shop", "add", SpanKind::UNSPECIFIED),
            named(5, "db/ü", "SELECT", SpanKind(9)),
            Span {
                resource: resource(vec![]),
                name: "nobody's".into(),
                ..span(1, 6, start)
            },
            Span {
                resource: resource(vec![attr("service.name", 5i64)]),
                ..span(1, 7, start)
            },
            named(8, "", "unnamed", SpanKind::SERVER),
        ])
        .await;
    assert_eq!(services(harness).await, ["", "5", "db/ü", "shop"]);
    let op = |name: &str, kind: SpanKind| (name.to_owned(), kind.0);
    let all = [
        op("GET /", SpanKind::SERVER),
        op("GET /", SpanKind::CLIENT),
        op("add", SpanKind::UNSPECIFIED),
    ];
    assert_eq!(operations(harness, "shop", None).await, all);
    assert_eq!(
        operations(harness, "shop", Some(SpanKind::CLIENT)).await,
        [op("GET /", SpanKind::CLIENT)]
    );
    assert_eq!(
        operations(harness, "shop", Some(SpanKind::UNSPECIFIED)).await,
        [op("add", SpanKind::UNSPECIFIED)]
    );
    assert_eq!(operations(harness, "db/ü", None).await, [op("SELECT", SpanKind(9))]);
    assert_eq!(operations(harness, "sho", None).await, []);
    let nameless = [op("nobody's", SpanKind::UNSPECIFIED), op("unnamed", SpanKind::SERVER)];
    assert_eq!(operations(harness, "", None).await, nameless);
    assert_eq!(operations(harness, "5", None).await.len(), 1);
    harness.write(&[named(9, "shop", "new", SpanKind::INTERNAL)]).await;
    assert!(
        operations(harness, "shop", None)
            .await
            .contains(&op("new", SpanKind::INTERNAL))
    );
}

pub async fn attribute_names_by_level(harness: &StoreHarness) {
    let start = noon();
    let one = Span {
        attributes: vec![attr("a", 1i64), attr("both", "x")],
        events: vec![SpanEvent {
            attributes: vec![attr("event.key", 1i64)],
            ..SpanEvent::default()
        }],
        links: vec![SpanLink {
            attributes: vec![attr("link.key", 1i64)],
            ..SpanLink::default()
        }],
        scope: InstrumentationScope {
            attributes: vec![attr("s", 1i64)],
            ..InstrumentationScope::default()
        }
        .into(),
        ..span(1, 1, start)
    };
    let two = Span {
        resource: resource(vec![attr("both", 2.0)]),
        attributes: vec![attr("a", "text")],
        ..span(2, 1, start)
    };
    harness.write(&[one]).await;
    harness.write(&[two]).await;
    let QueryResult::AttributeNames(names) = harness.catalog(CatalogQuery::AttributeNames).await else {
        panic!("expected attribute names");
    };
    let expected = [
        (AttrLevel::Resource, "service.name"),
        (AttrLevel::Resource, "both"),
        (AttrLevel::Scope, "s"),
        (AttrLevel::Span, "a"),
        (AttrLevel::Span, "both"),
    ];
    assert_eq!(
        names,
        expected.into_iter().map(|(level, key)| (level, key.into())).collect()
    );
}
