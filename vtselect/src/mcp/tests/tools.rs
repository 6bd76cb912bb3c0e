//! What each tool says of the shop.

use super::*;

#[tokio::test]
async fn the_faulty_version_is_named_by_each_of_three_calls() {
    let shop = Client::new(shop());
    let problems = shop.text("find_problems", json!({})).await;
    let first = problems.lines().nth(1).unwrap();
    assert_has(
        first,
        &[
            r#"1. "cart" "load" (server) fails: 50% (20 of 40)"#,
            "Since 2023-11-14T22:40:00Z",
        ],
    );
    assert_has(
        &problems,
        &[
            r#"Distinguished by resource.service.version = "2""#,
            r#"Affected callers: "front" "POST /order""#,
            r#"- 20x "cart" "load" (server): "KeyError" "no price for item 120""#,
            r#""cart" runs "2" since 2023-11-14T22:40:31Z"#,
        ],
    );
    let differences = shop.follow(&problems).await.unwrap().text;
    assert_has(&differences, &[r#"- resource.service.version = "2": 100% vs. 0%"#]);
    assert!(!differences.contains("customer"), "{differences}");
    let trace = shop.follow(&differences).await.unwrap().text;
    assert!(trace.starts_with(r#"First failure: "cart" "load""#), "{trace}");
    assert_has(
        &trace,
        &[r#"statusMessage = "no price for item 120""#, r#"version = "2""#],
    );
}

#[tokio::test]
async fn the_slow_query_is_named_first() {
    let shop = Client::new(shop());
    let found = shop.text("find_traces", json!({"order": "slowest", "limit": 2})).await;
    assert_has(
        &found,
        &[
            "there are more",
            r#"003c 2023-11-14T22:29:31Z "front" "POST /order" 2.02s, 3 spans"#,
        ],
    );
    let trace = shop.follow(&found).await.unwrap().text;
    assert_has(
        &trace[..300],
        &[
            r#"Slow: "cart" "SELECT items" took 2s, usually 10ms"#,
            "SELECT * FROM items",
        ],
    );
    let spans = shop.follow(&trace).await.unwrap().text;
    assert_has(
        &spans,
        &[
            r#"span.db.system = "postgresql""#,
            "span.http.response.status_code = 200",
        ],
    );
    let slow = shop
        .text(
            "compare_spans",
            json!({"select": "{ duration > 1s }", "service": "front"}),
        )
        .await;
    assert_has(
        &slow,
        &[
            "distinguishes the 1 selected span from",
            r#"- "cart" "SELECT items": 2s (calls: 1), vs. 10ms"#,
        ],
    );
}

#[tokio::test]
async fn traces_are_found_by_each_argument_and_by_structure() {
    let shop = Client::new(shop());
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
        let found = shop.text("find_traces", arguments).await;
        assert!(found.starts_with(&format!("{traces} trace")), "{found}");
    }
}

#[tokio::test]
async fn numbers_are_given_by_attributes_and_over_time() {
    let shop = Client::new(shop());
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
        assert_has(&shop.text("measure", arguments).await, &[expected]);
    }
}

#[tokio::test]
async fn calls_names_and_values_are_listed() {
    let shop = Client::new(shop());
    let calls = shop.text("show_calls", json!({"service": "front"})).await;
    assert_has(&calls, &[r#"- "front" -> "cart": 120 calls, 17% failed, p50 20ms"#]);
    assert!(!calls.contains("database"), "{calls}");
    let deeper = shop.text("show_calls", json!({"service": "front", "depth": 2})).await;
    assert_has(&deeper, &[r#"- "cart" -> "postgresql" (database): 120 calls"#]);
    let names = shop.text("list_attributes", json!({})).await;
    assert_has(
        &names,
        &[
            "resource.service.name 360",
            "span.customer 120",
            "event.exception.type 20",
        ],
    );
    let some = shop.text("list_attributes", json!({"match": "HTTP"})).await;
    assert!(some.starts_with("2 attributes"), "{some}");
    let values = shop
        .text("list_attributes", json!({"name": "http.response.status_code"}))
        .await;
    assert_has(&values, &["\n200 100\n500 20\n"]);
    let named = shop
        .text("list_attributes", json!({"name": "name", "match": "select"}))
        .await;
    assert!(named.starts_with("1 value of name"), "{named}");
}

#[tokio::test]
async fn every_call_that_is_proposed_has_an_answer() {
    let shop = Client::new(shop());
    let mut open = vec![
        ("find_problems".to_owned(), json!({})),
        (
            "find_problems".to_owned(),
            json!({"start": HOUR[0], "end": "2023-11-14T22:39:00Z"}),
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
    let mut made = Vec::new();
    while let Some(call) = open.pop().filter(|_| made.len() < 40) {
        // Each call that compares with nothing proposes a longer time.
        if made.contains(&call) || call.1["start"].as_str().is_some_and(|start| start < "2023-11-14T21") {
            continue;
        }
        let text = shop.text(&call.0, call.1.clone()).await;
        assert!(!text.starts_with("Nothing found"), "{text}");
        open.extend(proposed(&text).map(|(tool, arguments)| (tool.to_owned(), arguments)));
        made.push(call);
    }
    assert!(
        TOOLS.iter().all(|tool| made.iter().any(|call| call.0 == tool.name)),
        "{made:?}"
    );
}

#[tokio::test]
async fn trouble_that_has_become_usual_is_judged_by_the_time_before_it() {
    let mut spans = shop();
    for span in spans.iter_mut().skip(3 * 40) {
        span.end = span.end.saturating_add(std::time::Duration::from_secs(3));
    }
    // The root of the last order has not arrived.
    spans.remove(3 * 119);
    let shop = Client::new(spans);
    let by_itself = shop.text("explain_trace", json!({"trace_id": "77"})).await;
    assert_has(&by_itself, &["No duration is anomalous"]);
    let slow = json!({"select": "{ duration > 1s }", "operation": "SELECT items", "start": "2023-11-14T22:20:00Z", "end": HOUR[1]});
    let trace = shop.follow(&shop.text("compare_spans", slow).await).await.unwrap().text;
    assert!(
        trace.starts_with(r#"Slow: "cart" "SELECT items" took 3.01s, usually 10ms"#),
        "{trace}"
    );
    assert!(!trace.contains("incomplete"), "{trace}");
}

#[tokio::test]
async fn one_huge_trace_makes_no_difference() {
    let query = |trace: u64, id: u64, host: u64, fails: bool| Span {
        attributes: vec![Attribute::new("host", format!("host-{host}").as_str())],
        status_code: if fails { StatusCode::ERROR } else { StatusCode::UNSET },
        ..span((trace, id, 0), ("cart", "SELECT"), (trace * 1_000, 5))
    };
    let usual = (1..=400).map(|trace| query(trace, 1, trace % 3, trace % 2 == 0));
    let client = Client::new(usual.chain((1..=150).map(|id| query(999, id, 0, true))).collect());
    let text = client.text("compare_spans", json!({"select": "failed"})).await;
    assert_has(
        &text,
        &[
            "No attribute value significantly distinguishes the 200 selected",
            "Excluded: 1 trace",
        ],
    );
}

struct Partial(Stored);

#[async_trait]
impl SpanSource for Partial {
    async fn query(&self, plan: Plan, context: QueryContext) -> Result<AnswerStream, QueryError> {
        context.mark_partial();
        self.0.query(plan, context).await
    }
}

#[tokio::test]
async fn an_estimate_says_so_in_its_first_line() {
    let mut spans = shop();
    spans.iter_mut().for_each(|span| span.set_weight(2));
    let answer = Client::new(spans).call("show_calls", json!({})).await;
    assert!(answer.text.starts_with("ESTIMATED"), "{answer:?}");
}

#[tokio::test]
async fn a_partial_answer_says_so_in_its_first_line() {
    let shop = Client::of(Arc::new(Partial(Stored(shop()))), SelectConfig::default());
    for (tool, arguments) in [
        ("find_traces", json!({})),
        ("explain_trace", json!({"trace_id": "ffff"})),
    ] {
        assert!(shop.call(tool, arguments).await.text.starts_with("PARTIAL RESULT"));
    }
}

#[tokio::test]
async fn a_partial_answer_never_says_that_there_are_no_traces() {
    let empty = Client::of(Arc::new(Partial(Stored(Vec::new()))), SelectConfig::default());
    for (tool, arguments) in [
        ("find_traces", json!({})),
        ("explain_trace", json!({"trace_id": "ffff"})),
    ] {
        assert_has(
            &empty.call(tool, arguments).await.text,
            &["may be in the data that could not be read"],
        );
    }
}

#[tokio::test]
async fn the_url_may_decide_on_partial_answers() {
    let message = json!({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "measure"}});
    let client = Client::new(Vec::new());
    let (_, answer) = client
        .send(
            "POST /select/mcp?allow_partial_response=maybe",
            &[],
            message.to_string(),
        )
        .await;
    assert_has(&answer.to_string(), &["allow_partial_response must be 1 or 0"]);
}

/// Answers nothing, and hands over the limits of each plan.
struct Silent(tokio::sync::mpsc::Sender<QueryContext>);

#[async_trait]
impl SpanSource for Silent {
    async fn query(&self, _: Plan, context: QueryContext) -> Result<AnswerStream, QueryError> {
        self.0.send(context).await.unwrap();
        Ok(futures::stream::pending().boxed())
    }
}

#[tokio::test]
async fn a_call_is_listed_as_a_query_and_ends_with_its_client() {
    let (sender, mut asked) = tokio::sync::mpsc::channel(8);
    let client = Client::of(Arc::new(Silent(sender)), SelectConfig::default());
    let ended = async {
        let mut call = Box::pin(client.call("find_problems", json!({"service": "cart"})));
        let plan = tokio::select! {
            answer = &mut call => panic!("{answer:?}"),
            plan = asked.recv() => plan.unwrap(),
        };
        let (_, listed) = client.send("GET /internal/queries", &[], String::new()).await;
        assert_has(&listed.to_string(), &["mcp find_problems", "cart"]);
        drop(call);
        plan.ended().await
    };
    let ended = tokio::time::timeout(std::time::Duration::from_secs(120), ended).await;
    assert!(matches!(ended, Ok(QueryError::Cancelled)), "{ended:?}");
}
