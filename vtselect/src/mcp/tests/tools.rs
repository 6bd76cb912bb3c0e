//! Tests of each tool's output for the shop fixture.

use super::*;

#[tokio::test]
async fn each_of_three_calls_identifies_the_faulty_version() {
    let shop = McpTestClient::new(shop_spans());
    let problems = shop.call_ok("find_problems", json!({})).await;
    let first = problems.lines().nth(1).unwrap();
    assert_contains_all(
        first,
        &[
            r#"1. "cart" "load" (server) fails: 50% (20 of 40)"#,
            "Since 2023-11-14T22:40:00Z",
        ],
    );
    assert_contains_all(
        &problems,
        &[
            r#"Distinguished by resource.service.version = "2""#,
            r#"Affected callers: "front" "POST /order""#,
            r#"- 20x "cart" "load" (server): "KeyError" "no price for item 120""#,
            r#""cart" runs "2" since 2023-11-14T22:40:31Z"#,
        ],
    );
    let differences = shop.follow_suggestion(&problems).await.unwrap().text;
    assert_contains_all(&differences, &[r#"- resource.service.version = "2": 100% vs. 0%"#]);
    assert!(!differences.contains("customer"), "{differences}");
    let trace = shop.follow_suggestion(&differences).await.unwrap().text;
    assert!(trace.starts_with(r#"First failure: "cart" "load""#), "{trace}");
    assert_contains_all(
        &trace,
        &[r#"error = "KeyError: no price for item 120""#, r#"version = "2""#],
    );
}

#[tokio::test]
async fn a_filter_that_hides_problems_is_pointed_out() {
    let shop = McpTestClient::new(shop_spans());
    for (filter, hides) in [
        ("{ status = error }", true),
        (r#"{ derived:outcome = "failed" }"#, true),
        ("{ duration > 1ms }", true),
        ("{ kind = server }", false),
    ] {
        let problems = shop.call_ok("find_problems", json!({"where": filter})).await;
        assert_eq!(problems.contains("hides changes"), hides, "{filter}: {problems}");
    }
}

#[tokio::test]
async fn slow_query_is_reported_first() {
    let shop = McpTestClient::new(shop_spans());
    let found = shop
        .call_ok("find_traces", json!({"order": "slowest", "limit": 2}))
        .await;
    assert_contains_all(
        &found,
        &[
            "there are more",
            r#"003c 2023-11-14T22:29:31Z "front" "POST /order" 2.02s, 3 spans"#,
        ],
    );
    let trace = shop.follow_suggestion(&found).await.unwrap().text;
    assert_contains_all(
        &trace[..300],
        &[
            r#"Slow: "cart" "SELECT items" took 2s, usually 10ms"#,
            "SELECT * FROM items",
        ],
    );
    let spans = shop.follow_suggestion(&trace).await.unwrap().text;
    assert_contains_all(
        &spans,
        &[
            r#"span.db.system = "postgresql""#,
            "span.http.response.status_code = 200",
        ],
    );
    let slow = shop
        .call_ok(
            "compare_spans",
            json!({"select": "{ duration > 1s }", "service": "front"}),
        )
        .await;
    assert_contains_all(
        &slow,
        &[
            "distinguishes the 1 selected span from",
            r#"- "cart" "SELECT items": 2s (calls: 1), vs. 10ms"#,
        ],
    );
}

#[tokio::test]
async fn traces_are_found_by_each_argument_and_by_structure() {
    let shop = McpTestClient::new(shop_spans());
    for (arguments, traces) in [
        (json!({"service": "cart", "failed": true}), 20),
        (json!({"operation": "load", "slower_than": "1 s", "failed": "false"}), 1),
        (
            json!({"where": r#"{ span.customer = "ann" } >> { status = error }"#}),
            7,
        ),
        (json!({"where": r#"{ rootServiceName = "front" && duration > 1s }"#}), 1),
    ] {
        let mut arguments = arguments;
        arguments["limit"] = "30".into();
        let found = shop.call_ok("find_traces", arguments).await;
        assert!(found.starts_with(&format!("{traces} trace")), "{found}");
    }
}

#[tokio::test]
async fn text_is_found_in_any_field_and_case() {
    let shop = McpTestClient::new(shop_spans());
    let below_front = r#"{ resource.service.name = "front" } >> { }"#;
    for (arguments, expected) in [
        (
            json!({"text": "select * from ITEMS"}),
            r#"matched "cart" "SELECT items""#,
        ),
        (
            json!({"text": "* from", "where": below_front}),
            r#"matched "cart" "SELECT items""#,
        ),
        (
            json!({"text": "* from", "service": "front"}),
            "No traces with this text found",
        ),
    ] {
        let found = shop.call_ok("find_traces", arguments).await;
        assert_contains_all(&found, &[expected]);
    }
}

#[tokio::test]
async fn measure_groups_by_attributes_and_over_time() {
    let shop = McpTestClient::new(shop_spans());
    for (arguments, expected) in [
        (json!({}), "\n360\n"),
        (
            json!({"by": "service, kind"}),
            "- resource.service.name = \"cart\", kind = client: 120",
        ),
        (
            json!({"what": "errors", "by": ["name"]}),
            "- name = \"load\": 17% (20 of 120)",
        ),
        (
            json!({"what": "errors", "by": ["name"]}),
            "- name = \"SELECT items\": 0% (0 of 120)",
        ),
        (
            json!({"what": "errors", "service": "front", "step": "20m"}),
            "22:00=0% 22:20=0% 22:40=50%",
        ),
        (
            json!({"what": "duration", "by": ["db.system"]}),
            "= \"postgresql\": 10ms/10ms/10ms (120 spans)",
        ),
        (
            json!({"what": "duration", "by": ["db.system"]}),
            "- without these attributes: 30ms/30ms/30ms (240 spans)",
        ),
        (
            json!({"traceql": "{ kind = client } | max_over_time(duration) by (name)"}),
            "\"SELECT items\": 2",
        ),
    ] {
        assert_contains_all(&shop.call_ok("measure", arguments).await, &[expected]);
    }
}

#[tokio::test]
async fn lists_service_calls_attribute_names_and_values() {
    let shop = McpTestClient::new(shop_spans());
    let calls = shop.call_ok("show_calls", json!({"service": "front"})).await;
    assert_contains_all(&calls, &[r#"- "front" -> "cart": 120 calls, 17% failed, p50 20ms"#]);
    assert!(!calls.contains("database"), "{calls}");
    let deeper = shop
        .call_ok("show_calls", json!({"service": "front", "depth": 2}))
        .await;
    assert_contains_all(&deeper, &[r#"- "cart" -> "postgresql" (database): 120 calls"#]);
    let names = shop.call_ok("list_attributes", json!({})).await;
    assert_contains_all(
        &names,
        &[
            "resource.service.name 360",
            "span.customer 120",
            "event.exception.type 20",
        ],
    );
    let some = shop.call_ok("list_attributes", json!({"match": "HTTP"})).await;
    assert!(some.starts_with("2 attributes"), "{some}");
    let values = shop
        .call_ok("list_attributes", json!({"name": "http.response.status_code"}))
        .await;
    assert_contains_all(&values, &["\n200 100\n500 20\n"]);
    let named = shop
        .call_ok("list_attributes", json!({"name": "name", "match": "select"}))
        .await;
    assert!(named.starts_with("1 value of name"), "{named}");
}

#[tokio::test]
async fn every_suggested_call_returns_a_result() {
    let shop = McpTestClient::new(shop_spans());
    let mut pending = vec![
        ("find_problems".to_owned(), json!({})),
        (
            "find_problems".to_owned(),
            json!({"start": SHOP_HOUR[0], "end": "2023-11-14T22:39:00Z"}),
        ),
        (
            "compare_spans".to_owned(),
            json!({"select": "failed", "where": "{ status = error || kind = consumer }"}),
        ),
        ("show_calls".to_owned(), json!({})),
        ("list_attributes".to_owned(), json!({"service": "cart"})),
        (
            "measure".to_owned(),
            json!({"by": ["status", "span.customer"], "what": "duration"}),
        ),
    ];
    let mut visited = Vec::new();
    while let Some(call) = pending.pop().filter(|_| visited.len() < 40) {
        // A comparison without other spans always suggests a longer time range, so stop at some point.
        if visited.contains(&call) || call.1["start"].as_str().is_some_and(|start| start < "2023-11-14T21") {
            continue;
        }
        let text = shop.call_ok(&call.0, call.1.clone()).await;
        assert!(!text.starts_with("Nothing found"), "{text}");
        pending.extend(suggested_calls(&text).map(|(tool, arguments)| (tool.to_owned(), arguments)));
        visited.push(call);
    }
    assert!(
        TOOLS.iter().all(|tool| visited.iter().any(|call| call.0 == tool.name)),
        "{visited:?}"
    );
}

#[tokio::test]
async fn long_incident_uses_the_baseline_from_before_it() {
    let mut spans = shop_spans();
    for span in spans.iter_mut().skip(3 * 40) {
        span.end = span.end.saturating_add(std::time::Duration::from_secs(3));
    }
    // The root span of the last order has not arrived.
    spans.remove(3 * 119);
    let shop = McpTestClient::new(spans);
    let default_baseline = shop.call_ok("explain_trace", json!({"trace_id": "77"})).await;
    assert_contains_all(&default_baseline, &["No duration is anomalous"]);
    let slow = json!({"select": "{ duration > 1s }", "operation": "SELECT items", "start": "2023-11-14T22:20:00Z", "end": SHOP_HOUR[1]});
    let trace = shop
        .follow_suggestion(&shop.call_ok("compare_spans", slow).await)
        .await
        .unwrap()
        .text;
    assert!(
        trace.starts_with(r#"Slow: "cart" "SELECT items" took 3.01s, usually 10ms"#),
        "{trace}"
    );
    assert!(!trace.contains("incomplete"), "{trace}");
}

#[tokio::test]
async fn one_huge_trace_does_not_skew_the_comparison() {
    let query = |trace: u64, id: u64, host: u64, fails: bool| Span {
        attributes: vec![Attribute::new("host", format!("host-{host}").as_str())],
        status_code: if fails { StatusCode::ERROR } else { StatusCode::UNSET },
        ..span((trace, id, 0), ("cart", "SELECT"), (trace * 1_000, 5))
    };
    let ordinary = (1..=400).map(|trace| query(trace, 1, trace % 3, trace % 2 == 0));
    let client = McpTestClient::new(ordinary.chain((1..=150).map(|id| query(999, id, 0, true))).collect());
    let text = client.call_ok("compare_spans", json!({"select": "failed"})).await;
    assert_contains_all(
        &text,
        &[
            "No attribute value significantly distinguishes the 200 selected",
            "Excluded: 1 trace",
        ],
    );
}

struct PartialSpanSource(FixedSpanSource);

#[boxed_async]
impl SpanSource for PartialSpanSource {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        context.mark_partial();
        self.0.query(plan, context).await
    }
}

#[tokio::test]
async fn estimated_result_is_flagged_in_the_first_line() {
    let mut spans = shop_spans();
    spans.iter_mut().for_each(|span| span.set_weight(2));
    let response = McpTestClient::new(spans).call("show_calls", json!({})).await;
    assert!(response.text.starts_with("ESTIMATED"), "{response:?}");
}

#[tokio::test]
async fn sampled_spans_are_weighted_once() {
    let mut spans = shop_spans();
    spans
        .iter_mut()
        .for_each(|span| span.trace_state = "ot=th:c,es=s:0.1".into());
    let shop = McpTestClient::new(spans);
    for query in [
        "{ name = `load` } | count_over_time()",
        "{ name = `load` } | count_over_time() with(extrapolate=true)",
        "{ name = `POST /order` } > { } | count_over_time()",
    ] {
        let text = shop.call_ok("measure", json!({"traceql": query})).await;
        assert_contains_all(&text, &["ESTIMATED: some spans were sampled", "SAMPLING: ", "480"]);
    }
}

#[tokio::test]
async fn partial_result_is_flagged_in_the_first_line() {
    let shop = McpTestClient::with_source(
        Arc::new(PartialSpanSource(FixedSpanSource(shop_spans()))),
        SelectConfig::default(),
    );
    for (tool, arguments) in [
        ("find_traces", json!({})),
        ("explain_trace", json!({"trace_id": "ffff"})),
    ] {
        assert!(shop.call(tool, arguments).await.text.starts_with("PARTIAL RESULT"));
    }
}

#[tokio::test]
async fn partial_result_never_claims_that_no_traces_exist() {
    let empty = McpTestClient::with_source(
        Arc::new(PartialSpanSource(FixedSpanSource(Vec::new()))),
        SelectConfig::default(),
    );
    for (tool, arguments) in [
        ("find_traces", json!({})),
        ("explain_trace", json!({"trace_id": "ffff"})),
    ] {
        assert_contains_all(
            &empty.call(tool, arguments).await.text,
            &["may be in the data that could not be read"],
        );
    }
}

#[tokio::test]
async fn allow_partial_response_is_read_from_the_url() {
    let message = json!({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "measure"}});
    let client = McpTestClient::new(Vec::new());
    let (_, response) = client
        .send(
            "POST /select/mcp?allow_partial_response=maybe",
            &[],
            message.to_string(),
        )
        .await;
    assert_contains_all(&response.to_string(), &["allow_partial_response must be 1 or 0"]);
}

/// Never responds, and sends the context of each plan to a channel.
struct HangingSpanSource(tokio::sync::mpsc::Sender<QueryContext>);

#[boxed_async]
impl SpanSource for HangingSpanSource {
    async fn query(&self, _: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        self.0.send(context).await.unwrap();
        Ok(futures::stream::pending().boxed())
    }
}

#[tokio::test]
async fn call_is_listed_as_running_query_and_canceled_on_disconnect() {
    let (sender, mut contexts) = tokio::sync::mpsc::channel(8);
    let client = McpTestClient::with_source(Arc::new(HangingSpanSource(sender)), SelectConfig::default());
    let ended = async {
        let mut call = Box::pin(client.call("find_problems", json!({"service": "cart"})));
        let context = tokio::select! {
            response = &mut call => panic!("{response:?}"),
            context = contexts.recv() => context.unwrap(),
        };
        let (_, listed) = client.send("GET /internal/queries", &[], String::new()).await;
        assert_contains_all(&listed.to_string(), &["mcp find_problems", "cart"]);
        drop(call);
        context.ended().await
    };
    let ended = tokio::time::timeout(std::time::Duration::from_secs(120), ended).await;
    assert!(matches!(ended, Ok(QueryError::Cancelled)), "{ended:?}");
}

#[tokio::test]
async fn time_lost_between_client_and_server_is_reported() {
    // The rates service always responds in 2 ms, but from call 41 on its caller waits 550 ms.
    let request = |number: u64| {
        let start = number * 10_000;
        let waited = if number > 40 { 550 } else { 3 };
        let mut client = span((number, 2, 1), ("front", "convert"), (start + 1, waited));
        client.kind = SpanKind::CLIENT;
        [
            span((number, 1, 0), ("front", "GET /"), (start, waited + 22)),
            client,
            span((number, 3, 2), ("rates", "convert"), (start + 1, 2)),
            span((number, 4, 1), ("cart", "load"), (start + waited + 1, 20)),
        ]
    };
    let shop = McpTestClient::new((1..=100).flat_map(request).collect());
    let calls = shop.call_ok("show_calls", json!({})).await;
    let lines: Vec<&str> = calls.lines().filter(|line| line.starts_with(r#"- "front""#)).collect();
    assert_eq!(
        lines,
        [
            r#"- "front" -> "rates": 100 calls, 0% failed, p50 2ms, p95 2ms in the server, but the caller waits p50 550ms, p95 550ms"#,
            r#"- "front" -> "cart": 100 calls, 0% failed, p50 20ms, p95 20ms"#,
        ]
    );
    let trace = shop
        .call_ok("explain_trace", json!({"trace_id": trace_id(41).to_string()}))
        .await;
    assert_contains_all(
        &trace,
        &[r#"Slow: "front" "convert" took 550ms, usually 3ms; 548ms of it passed outside the server "rates""#],
    );
}

#[tokio::test]
async fn all_tools_count_a_failure_without_a_status() {
    let request = |number: u64| {
        let (code, outcome) = if number > 80 && number.is_multiple_of(2) {
            ("500", "SERVER_ERROR")
        } else {
            ("200", "SUCCESS")
        };
        Span {
            attributes: vec![Attribute::new("status", code), Attribute::new("outcome", outcome)],
            ..span(
                (number, 1, 0),
                ("shop", "GET /orders"),
                ((number - 1) * 30_000 + 1_000, 5),
            )
        }
    };
    let shop = McpTestClient::new((1..=120).map(request).collect());
    let problems = shop.call_ok("find_problems", json!({})).await;
    assert_contains_all(&problems, &["fails: 50% (20 of 40)", "HTTP 500"]);
    assert!(
        !problems.contains("SERVER_ERROR"),
        "an effect is named as the cause: {problems}"
    );
    let traces = shop.call_ok("find_traces", json!({"failed": true, "limit": 30})).await;
    assert_eq!(traces.matches("1 span, 1 failed").count(), 20, "{traces}");
    let trace = shop.follow_suggestion(&traces).await.unwrap().text;
    assert_contains_all(&trace, &[r#"First failure: "shop" "GET /orders""#, "HTTP 500"]);
    let errors = shop.call_ok("measure", json!({"what": "errors"})).await;
    assert_contains_all(&errors, &["17%"]);
}
