//! Tests of which spans a query matches, and which of their attributes it returns.

use super::*;

#[tokio::test]
async fn conditions_match_the_expected_spans() {
    let router = router().await;
    for (query, spans) in [
        ("{}", "123"),
        ("{ status = error }", "1"),
        ("{ kind != server }", "2"),
        ("{ .http.status_code > 499.5 }", "1"),
        ("{ .http.status_code = \"500\" }", ""),
        ("{ .ratio > 0 }", "2"),
        ("{ .service.name = \"cart\" }", "3"),
        ("{ resource.service.name =~ \"ca\" }", ""),
        ("{ resource.service.name =~ \"ca.*\" }", "3"),
        ("{ resource.service.name =~ \"cart|other\" }", "3"),
        ("{ name =~ \"GET /{id}|GET /c{1,3}art{0}.*\" }", "1"),
        ("{ name !~ `\\QGET /cart\\E` }", "23"),
        ("{ span.tags = \"a\" }", "1"),
        ("{ span.tags != \"a\" }", ""),
        ("{ span.tags != \"c\" }", "1"),
        ("{ !(span.missing = \"x\") }", "123"),
        ("{ span.missing != \"x\" }", ""),
        ("{ span.ratio = nil }", "13"),
        ("{ span:id = \"f0000000000002\" }", "2"),
        ("{ span:id =~ \"f0000000000002|f0000000000003|1\" }", "23"),
        ("{ span:id =~ \"(F0000000000002 |0xf0000000000003)\" }", "23"),
        ("{ trace:id != \"0af76519-16cd-43dd-8448-eb211c80319c \" }", ""),
        (
            "{ span:id = \"00-0af7651916cd43dd8448eb211c80319c-00f0000000000002-01\" }",
            "2",
        ),
        ("{ trace:id !~ \"af7651916cd43dd8448eb211c80319c|1\" }", ""),
        ("{ span:parentID = nil }", "1"),
        ("{ span:parentID = \"0000000000000000\" }", "1"),
        ("{ span:parentID != \"0\" }", "23"),
        (
            "{ trace:id = \"af7651916cd43dd8448eb211c80319c\" && nestedSetParent < 0 }",
            "1",
        ),
        ("{ event:timeSinceStart > 1ms && event.exception.type = \"E\" }", "1"),
        ("{ span:childCount = 1 }", "12"),
        (
            "{ duration >= 150ms && traceDuration < 1s && rootName = \"GET /cart\" }",
            "12",
        ),
        ("{ 5 / 0 = 1 }", ""),
        ("{ 2 ^ 3 = 8 }", "123"),
        ("{ duration / traceDuration > 0.7 }", "12"),
        ("{ duration / 1s = 0.2 }", "1"),
        ("{ 1s / 300ms > 3 }", "123"),
        ("{ } | max(duration) / min(duration) > 1.5", "123"),
        ("{ parent.resource.service.name != resource.service.name }", "3"),
        ("{ kind = server } > { }", "2"),
        ("{ kind = server } >> { }", "23"),
        ("{ } !> { }", "1"),
        ("{ } < { kind = client }", "2"),
        ("{ kind = server } &> { kind = client }", "12"),
        ("{ kind = server } && { .none }", ""),
        ("{ kind = server } || { .none }", "13"),
        ("({ kind = server } | count() > 1) >> { kind = client }", "2"),
        ("{ } | max(duration) > 1.5 * min(duration)", "123"),
        ("{ } | avg(span.http.status_code) = 500", "123"),
        ("{ } | count() > 3", ""),
        ("({ kind = server } | count()) > ({ kind = client } | count())", "123"),
        ("({ kind = server } | count()) = ({ .none } | count())", ""),
        ("({ kind = server } | max(duration)) > 190ms", "13"),
    ] {
        assert_eq!(matched_span_ids(&router, query).await.concat(), spans, "{query}");
    }
    assert_eq!(
        matched_span_ids(&router, "{ } | by(resource.service.name)").await,
        ["12", "3"]
    );
}

#[tokio::test]
async fn attributes_selected_on_the_left_side_appear_on_right_side_spans() {
    let router = router().await;
    let response = search(
        &router,
        "({ kind = server } | select(span.http.status_code)) >> ({ kind = client } | select(span.ratio))",
    )
    .await;
    let set = &response["traces"][0]["spanSets"][0];
    let expected = json!([
        {"key": "kind", "value": {"stringValue": "client"}},
        {"key": "ancestor.http.status_code", "value": {"intValue": "500"}},
        {"key": "ratio", "value": {"doubleValue": 0.25}},
    ]);
    assert_eq!(
        (&set["matched"], &set["spans"][0]["attributes"]),
        (&json!(1), &expected)
    );
}
