//! Tests of the warnings that explain an empty result, and of the suggestions that help to avoid one.

use super::*;

/// Returns the warning header of a request for a path under `/select/`.
async fn warning(router: &Router, path: &str, params: &[(&str, &str)]) -> String {
    let query = url::form_urlencoded::Serializer::new(String::new())
        .extend_pairs(params)
        .finish();
    let request = Request::get(format!("/select/{path}?{query}"));
    let request = request.body(Body::empty()).unwrap();
    let response = router.clone().oneshot(request).await.unwrap();
    assert_eq!(response.status(), 200, "{path} {params:?}");
    let header = response.headers().get("X-Query-Warning");
    header.map_or("", |header| header.to_str().unwrap()).to_owned()
}

/// Adds a span whose sender writes everything as strings, under the current names.
async fn router_with_strings(age_millis: u64) -> Router {
    let start = UnixNanos::now().0 - age_millis * MILLI;
    let mut spans = cart_trace(start);
    let attributes = vec![
        Attribute::new("http.response.status_code", "503"),
        Attribute::new("cached", "true"),
    ];
    spans.push(span(4, 3, "proxy", (start + 30 * MILLI, 10), attributes));
    apis_with_spans(&spans).await.http
}

#[tokio::test]
async fn a_near_miss_is_explained_with_a_condition_that_matches() {
    let router = router_with_strings(60_000).await;
    for (written, corrected) in [
        (
            "span.http.response.status_code = 503",
            r#"span.http.response.status_code = "503""#,
        ),
        (
            "span.http.response.status_code > 500",
            r#"span.http.response.status_code > "500""#,
        ),
        (
            r#"resource.service.name = "proxy" && .http.status_code >= 400"#,
            r#"span.http.response.status_code >= "400""#,
        ),
        (r#"span.http.status_code = "500""#, "span.http.status_code = 500"),
        ("span.http.response.status_code = 500", "span.http.status_code = 500"),
        ("span.cached = true", r#"span.cached = "true""#),
        ("resource.ratio < 1", "span.ratio < 1"),
        (r#"span.exception.type = "E""#, r#"event.exception.type = "E""#),
    ] {
        let found = warning(&router, "tempo/api/search", &[("q", &format!("{{ {written} }}"))]).await;
        let corrected = format!("{{ {corrected} }}");
        assert!(found.contains(&format!("write {corrected}")), "{written}: {found}");
        assert_ne!(matched_span_ids(&router, &corrected).await, [""; 0], "{corrected}");
    }
}

#[tokio::test]
async fn alternatives_patterns_and_aggregates_are_explained() {
    let router = router_with_strings(60_000).await;
    for (query, expected) in [
        (
            "{ resource.ratio = 0.25 || resource.ratio = 7 }",
            "write { span.ratio = 7 }",
        ),
        (r#"{ span.http.status_code =~ "50[0]" }"#, "with an operator such as"),
        (r#"{ span.http.status_code !~ "2.." }"#, "with an operator such as"),
        ("{ } | avg(resource.ratio) > 0", "write span.ratio"),
        ("{ span.http.staus_code = 500 }", r#"did you mean "http.status_code"?"#),
    ] {
        let found = warning(&router, "tempo/api/search", &[("q", query)]).await;
        assert!(found.contains(expected), "{query}: {found}");
    }
}

#[tokio::test]
async fn a_result_that_no_correction_would_change_has_no_warning() {
    let router = router_with_strings(60_000).await;
    for query in [
        "{ span.http.status_code = 404 }",
        r#"{ resource.service.name = "cart" && span.http.status_code >= 400 }"#,
        r#"{ span.exception.type = "Other" }"#,
        "{ span.http.status_code = 500 } | count() > 5",
    ] {
        assert_eq!(
            warning(&router, "tempo/api/search", &[("q", query)]).await,
            "",
            "{query}"
        );
    }
}

#[tokio::test]
async fn each_api_gets_the_correction_in_its_own_words() {
    let router = router_with_strings(60_000).await;
    let logsql = [("query", r#""resource_attr:http.status_code":=503"#)];
    let found = warning(&router, "logsql/query", &logsql).await;
    assert!(
        found.ends_with(r#"write the field "span_attr:http.response.status_code""#),
        "{found}"
    );
    let jaeger = [("service", "proxy"), ("tags", r#"{"http.status_code":"503"}"#)];
    let found = warning(&router, "jaeger/api/traces", &jaeger).await;
    assert!(
        found.ends_with(r#"write the tag "http.response.status_code""#),
        "{found}"
    );
}

#[tokio::test]
async fn a_mistake_is_explained_although_the_last_day_has_no_spans() {
    let router = router_with_strings(3 * 86_400_000).await;
    let found = warning(&router, "tempo/api/search", &[("q", r#"{ .usr = "x" }"#)]).await;
    assert!(found.contains(r#"has the attribute "usr""#), "{found}");
}

#[tokio::test]
async fn one_ineffective_label_among_several_is_reported() {
    let router = router_with_strings(60_000).await;
    let path = "tempo/api/metrics/query";
    let by = |labels: &str| format!("{{ }} | count_over_time() by ({labels})");
    let found = warning(&router, path, &[("q", &by("name, resource.ratio"))]).await;
    assert!(found.starts_with("the grouping has no effect"), "{found}");
    assert!(found.ends_with("write span.ratio"), "{found}");
    assert_eq!(warning(&router, path, &[("q", &by("name, .ratio"))]).await, "");
}

#[tokio::test]
async fn an_ignored_filter_parameter_is_reported() {
    let router = router().await;
    let search = "tempo/api/search";
    for (path, params, expected) in [
        (search, &[("name", "x")][..], "into the parameter tags"),
        (search, &[("service.name", "x")], "into the parameter tags"),
        (search, &[("q", "{}"), ("service", "x")], "into the parameter q"),
        (search, &[("since", "1m")], "did you mean start?"),
        (search, &[("minduration", "1s")], "did you mean minDuration?"),
        ("zipkin/api/v2/traces", &[("service", "x")], "did you mean serviceName?"),
    ] {
        let found = warning(&router, path, params).await;
        assert!(found.ends_with(expected), "{params:?}: {found}");
    }
    assert_eq!(
        warning(&router, "tempo/api/search", &[("name", ""), ("_", "1")]).await,
        ""
    );
}

#[tokio::test]
async fn the_values_of_late_events_are_suggested() {
    let mut spans = cart_trace(UnixNanos::now().0 - 60_000 * MILLI);
    spans[0].events.splice(0..0, vec![SpanEvent::default(); 6]);
    let router = apis_with_spans(&spans).await.http;
    let response = get_json(&router, "/api/v2/search/tag/event.exception.type/values").await;
    assert_eq!(response["tagValues"], json!([{"type": "string", "value": "E"}]));
}
