//! Tests of what Grafana's Tempo data source needs beyond the response formats, which `tests/tests/answers/clients`
//! checks.

use super::*;
use std::collections::BTreeMap;

/// Spans with valid but unusual contents.
fn unusual_spans() -> Vec<Span> {
    let start = UnixNanos::now().0 - 120_000 * MILLI;
    let list = AttrValue::Array(vec![AttrValue::Empty, 1i64.into(), "a".into()]);
    let attributes = vec![
        Attribute::new("list", list.clone()),
        Attribute::new("map", AttrValue::Map(vec![Attribute::new("in", list)])),
        Attribute::new("bytes", AttrValue::Bytes([0, 255].as_slice().into())),
        Attribute::new("none", AttrValue::Empty),
        Attribute::new("nan", f64::NAN),
        Attribute::new("code", 500i64),
        Attribute::new("a/b", "c"),
    ];
    vec![
        Span {
            links: vec![SpanLink::default()],
            events: vec![SpanEvent::default()],
            ..span(1, 0, "shop", (start, 10), attributes)
        },
        Span {
            status_code: StatusCode::ERROR,
            status_message: "boom".into(),
            ..span(2, 1, "shop", (start, 5), vec![Attribute::new("code", "E500")])
        },
    ]
}

/// Returns the attribute values of a search response by column. Like Grafana, takes each column's type from one value
/// and rejects other types.
fn table_columns(response: &Value) -> BTreeMap<String, Vec<String>> {
    let mut columns: BTreeMap<String, (&str, Vec<String>)> = BTreeMap::new();
    let list = |value: &'_ Value| value.as_array().cloned().unwrap_or_default();
    for set in list(&response["traces"])
        .iter()
        .flat_map(|trace| list(&trace["spanSets"]))
    {
        let spans = list(&set["spans"]);
        let span_attributes = spans.iter().flat_map(|span| list(&span["attributes"]));
        for attribute in list(&set["attributes"]).into_iter().chain(span_attributes) {
            let (kind, value) = attribute["value"].as_object().unwrap().iter().next().unwrap();
            let kind = match kind.as_str() {
                "stringValue" => "text",
                "boolValue" => "truth",
                _ => "number",
            };
            let key = attribute["key"].as_str().unwrap();
            let (column_kind, values) = columns.entry(key.to_owned()).or_insert((kind, Vec::new()));
            assert_eq!(*column_kind, kind, "{key}: {response}");
            values.push(value.as_str().map_or_else(|| value.to_string(), str::to_owned));
        }
    }
    columns.into_iter().map(|(key, (_, values))| (key, values)).collect()
}

#[tokio::test]
async fn attribute_columns_have_a_single_type() {
    let router = apis_with_spans(&unusual_spans()).await.http;
    let query = "{ } | select(span.list, span.map, span.bytes, span.none, span.nan, span.code)";
    let response = search(&router, query).await;
    let columns = table_columns(&response);
    for (key, values) in [
        ("list", &["[null,1,\"a\"]"][..]),
        ("map", &["{\"in\":[null,1,\"a\"]}"][..]),
        ("bytes", &["AP8="][..]),
        ("nan", &["NaN"][..]),
        ("code", &["500", "E500"][..]),
    ] {
        assert_eq!(columns[key], values, "{key}");
    }
    let grouped = search(&router, "{ } | by(span.nan) | by(span.code) | avg(duration) > 1ms").await;
    assert!(self::table_columns(&grouped).len() >= 2, "{grouped}");
}

/// A source that marks every result as partial.
struct AlwaysPartialSource(Vec<Span>);

#[boxed_async]
impl SpanSource for AlwaysPartialSource {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        context.mark_partial();
        let result = common_memory_store::evaluate_plan(&plan, &self.0, &context)?;
        Ok(futures::stream::iter([Ok(result)]).boxed())
    }
}

#[tokio::test]
async fn partial_responses_report_incomplete_jobs() {
    let pool = Arc::new(QueryThreadPool::new("test", 1).unwrap());
    let apis = query_apis(
        &SelectConfig::default(),
        Arc::new(AlwaysPartialSource(unusual_spans())),
        pool,
        None,
    );
    for path in [
        "/api/search?q=%7B%7D&allow_partial_response=1",
        "/api/v2/search/tags?allow_partial_response=1",
        "/api/v2/search/tag/span.code/values?allow_partial_response=1",
        "/api/metrics/query?q=%7B%7D%7Crate()&allow_partial_response=1",
    ] {
        let response = get_json(&apis.http, path).await;
        let metrics = &response["metrics"];
        let done = metrics["completedJobs"].as_u64();
        let all = metrics["totalJobs"].as_u64();
        assert!(done < all, "{path}: {response}");
    }
}

#[tokio::test]
async fn tag_names_in_the_path_may_contain_slashes() {
    let router = apis_with_spans(&unusual_spans()).await.http;
    for path in [
        "/api/v2/search/tag/span.a/b/values",
        "/api/v2/search/tag/span.a%2Fb/values",
        "/api/v2/search/tag/span.a%252Fb/values",
    ] {
        let values = get_json(&router, path).await;
        assert_eq!(values["tagValues"], json!([{"type": "string", "value": "c"}]), "{path}");
    }
    assert_eq!(
        get_json(&router, "/api/search/tag/a/b/values").await["tagValues"],
        json!(["c"])
    );
    let (status, body) = get_text(&router, "/api/v2/search/tag/span.a/b").await;
    assert!(status == 404 && body.contains("is not supported"), "{status} {body}");
}

#[tokio::test]
async fn values_are_suggested_for_an_unfinished_condition() {
    let router = router().await;
    let all = json!([{"type": "string", "value": "frontend"}, {"type": "string", "value": "cart"}]);
    let cart = json!([{"type": "string", "value": "cart"}]);
    for (query, expected) in [
        ("{ resource.service.name=\"\" }", &all),
        ("{ .service.name=\"fro\" }", &all),
        ("{ resource.service.name=~\"\" && duration > 1ms }", &all),
        ("{ resource.service.name=\"\" && name = \"Cart.Get\" }", &cart),
        ("{ !(resource.service.name=\"\") && name = \"Cart.Get\" }", &cart),
        ("{ name = \"Cart.Get\" && resource.service.name=", &cart),
    ] {
        let query: String = url::form_urlencoded::byte_serialize(query.as_bytes()).collect();
        let path = format!("/api/v2/search/tag/resource.service.name/values?start=1&q={query}");
        assert_eq!(&get_json(&router, &path).await["tagValues"], expected, "{query}");
    }
}
