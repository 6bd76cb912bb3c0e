//! Tests of `compare()`: the fields that it covers, with span-level and trace-level conditions.

use super::{SECOND, START, get_bytes, parse_series, query_range, query_range_json, router, shop_spans, span};
use common_model::ids::{SpanId, TraceId};
use common_model::span::{Resource, Span, SpanEvent, SpanLink, StatusCode};
use common_model::time::UnixNanos;
use common_model::value::Attribute;
use serde_json::{Value, json};

#[tokio::test]
async fn compare_supports_trace_level_conditions() {
    let router = router(&shop_spans()).await;
    let query = "{ name = \"GET /cart\" } >> { kind = client } | compare({ status = error }, 1)";
    let found = parse_series(&query_range_json(&router, query, &[]).await);
    let span_count = |labels: &str| {
        let series = found.get(labels).unwrap_or_else(|| panic!("no {labels}: {found:?}"));
        series.values().sum::<f64>()
    };
    assert_eq!(span_count("__meta_type=selection,span.db.rows=4"), 1.0);
    assert_eq!(span_count("__meta_type=baseline,span.db.rows=3"), 1.0);
    assert_eq!(span_count("__meta_type=selection_total,resource.service.name=nil"), 1.0);
    assert!(!found.contains_key("__meta_type=baseline,name=GET /cart"), "{found:?}");
    // Repeat as an instant query, with a selection on the parent span.
    let start = START.to_string();
    let end = (START + 60 * SECOND).to_string();
    let query = "{ } | compare({ parent.name = \"GET /cart\" })";
    let params = [("q", query), ("start", &start), ("end", &end)];
    let (status, body) = get_bytes(&router, "query", &params, "*/*").await;
    let body = String::from_utf8(body).unwrap();
    assert_eq!(status, 200, "{body}");
    let found: Value = serde_json::from_str(&body).unwrap();
    let number = |kind: &str, name: &str| {
        let label = |key: &str, value: &str| json!({"key": key, "value": {"stringValue": value}});
        let labels = json!([label("__meta_type", kind), label("name", name)]);
        let series = found["series"].as_array().unwrap();
        series
            .iter()
            .find(|series| series["labels"] == labels)
            .map(|series| series["value"].clone())
    };
    assert_eq!(number("selection", "select"), Some(json!(2)));
    assert_eq!(number("baseline", "GET /cart"), Some(json!(2)));
    assert_eq!(number("baseline", "select"), None);
}

#[tokio::test]
async fn unset_status_and_kind_are_counted_as_values() {
    let with = |number: u8, status_code: StatusCode| Span {
        status_code,
        ..span(number, 20 * u64::from(number), 1)
    };
    let spans = [
        with(0, StatusCode::UNSET),
        with(1, StatusCode::UNSET),
        with(2, StatusCode::OK),
    ];
    let router = router(&spans).await;
    let found = parse_series(&query_range_json(&router, "{ } | compare({ status = ok })", &[]).await);
    let span_count = |labels: &str| found.get(labels).map(|series| series.values().sum::<f64>());
    assert_eq!(span_count("__meta_type=baseline,status=unset"), Some(2.0), "{found:?}");
    assert_eq!(
        span_count("__meta_type=baseline_total,status=nil"),
        Some(2.0),
        "{found:?}"
    );
    assert_eq!(
        span_count("__meta_type=selection,kind=unspecified"),
        Some(1.0),
        "{found:?}"
    );
    assert_eq!(span_count("__meta_type=selection,status=unset"), None, "{found:?}");
}

#[tokio::test]
async fn events_links_and_roots_are_compared() {
    let exception = |kind: &str| SpanEvent {
        name: "exception".into(),
        attributes: vec![Attribute::new("exception.type", kind)],
        ..SpanEvent::default()
    };
    let root = |number, name: &str| Span {
        name: name.into(),
        resource: Resource {
            attributes: vec![Attribute::new("service.name", "shop")],
            ..Resource::default()
        }
        .into(),
        ..span(number, 5, 1)
    };
    let child = |trace: u8, number: u8| Span {
        trace_id: TraceId([trace; 16]),
        parent_span_id: Some(SpanId([trace; 8])),
        ..span(number, 25, 1)
    };
    let failed = Span {
        status_code: StatusCode::ERROR,
        events: vec![exception("Timeout"), exception("Retry")],
        ..child(1, 11)
    };
    let linked = Span {
        links: vec![SpanLink {
            attributes: vec![Attribute::new("reason", "batch")],
            ..SpanLink::default()
        }],
        ..child(2, 12)
    };
    let router = router(&[root(1, "pay"), failed, root(2, "browse"), linked, child(3, 13)]).await;
    // Cover both the span-level and the trace-level plan.
    for spans in ["{ }", "{ } | count() > 0"] {
        let found =
            parse_series(&query_range_json(&router, &format!("{spans} | compare({{ status = error }})"), &[]).await);
        for (labels, expected) in [
            ("selection,event.exception.type=Timeout", &[(3, 1.0)][..]),
            ("selection,event.exception.type=Retry", &[]),
            ("selection_total,event.exception.type=nil", &[(3, 1.0)]),
            ("selection,event:name=exception", &[(3, 1.0)]),
            ("baseline,link.reason=batch", &[(3, 1.0)]),
            ("selection,rootName=pay", &[(3, 1.0)]),
            ("baseline,rootName=pay", &[(1, 1.0)]),
            ("baseline,rootName=browse", &[(1, 1.0), (3, 1.0)]),
            ("baseline,rootServiceName=shop", &[(1, 2.0), (3, 1.0)]),
            // The third trace has no root.
            ("baseline_total,rootName=nil", &[(1, 2.0), (3, 1.0)]),
        ] {
            let numbers = found.get(&format!("__meta_type={labels}")).into_iter().flatten();
            let numbers: Vec<(i64, f64)> = numbers
                .map(|(interval, spans)| (*interval, *spans))
                .filter(|(_, spans)| *spans > 0.0)
                .collect();
            assert_eq!(numbers, expected, "{spans}: {labels}");
        }
    }
}

#[tokio::test]
async fn only_the_most_frequent_attributes_are_compared() {
    let with = |number: u8, keys: &[&str]| Span {
        attributes: keys.iter().map(|key| Attribute::new(*key, "yes")).collect(),
        ..span(number, 5, 1)
    };
    let failed = Span {
        status_code: StatusCode::ERROR,
        ..with(1, &["retried"])
    };
    let spans = [
        failed,
        with(2, &["common", "rare"]),
        with(3, &["common", "usual"]),
        with(4, &["common", "usual"]),
    ];
    let router = router(&spans).await;
    // Cover both the span-level and the trace-level plan.
    for spans in ["{ }", "{ } | count() > 0"] {
        let query = format!("{spans} | compare({{ status = error }}) with(attributes=2)");
        let found = parse_series(&query_range_json(&router, &query, &[]).await);
        let count = |labels: &str| found.get(labels).map(|series| series.values().sum::<f64>());
        assert_eq!(count("__meta_type=baseline,span.common=yes"), Some(3.0), "{found:?}");
        // Only one span has this attribute, but that span is the entire selection.
        assert_eq!(count("__meta_type=selection,span.retried=yes"), Some(1.0), "{found:?}");
        assert_eq!(count("__meta_type=selection,status=error"), Some(1.0), "{found:?}");
        for key in ["rare", "usual"] {
            assert_eq!(
                count(&format!("__meta_type=baseline,span.{key}=yes")),
                None,
                "{found:?}"
            );
            let marker = format!("__meta_error=__too_many_attributes__,span.{key}=nil");
            assert!(found.contains_key(&marker), "{found:?}");
        }
    }
    let (status, body) = query_range(&router, "{ } | compare({ status = error }) with(attributes=0)", &[]).await;
    assert_eq!(status, 400, "{body}");
}

#[tokio::test]
async fn comparison_includes_the_interval_that_has_not_ended() {
    let end = UnixNanos::now().0 / SECOND;
    let failed = |number: u8| Span {
        status_code: StatusCode::ERROR,
        ..span(number, end - START / SECOND - u64::from(number), 1)
    };
    let router = router(&[failed(1), failed(2), failed(9)]).await;
    // Grafana's Traces Drilldown uses the whole range as the step. The shortest range is within the ingestion delay.
    for length in [10, 1_800, 1_860] {
        let start = (end - length).to_string();
        let end = end.to_string();
        let step = format!("{length}s");
        let query = "{ } | compare({ status = error })";
        let params = [("q", query), ("start", &start), ("end", &end), ("step", &step)];
        let (status, body) = get_bytes(&router, "query_range", &params, "application/json").await;
        assert_eq!(status, 200, "{}", String::from_utf8_lossy(&body));
        let found = parse_series(&serde_json::from_slice(&body).unwrap());
        let selected = &found["__meta_type=selection,status=error"];
        assert_eq!(selected.values().sum::<f64>(), 3.0, "{length}");
    }
}
