//! Tests of the link operators, which relate spans across traces.

use super::*;

#[tokio::test]
async fn link_operators_follow_links_across_traces() {
    let spans = [
        single_span_trace(1, "shop", 30, &[]),
        single_span_trace(2, "mailer", 20, &[1]),
        single_span_trace(3, "archive", 10, &[7, 2]),
        single_span_trace(4, "mailer", 5, &[9]),
    ];
    let router = apis_with_spans(&spans).await.http;
    for (query, traces) in [
        ("{ .service.name = \"shop\" } <<- { }", vec![2]),
        ("{ .service.name = \"mailer\" } ->> { }", vec![1]),
        ("{ .service.name = \"mailer\" } &->> { }", vec![2, 1]),
        (
            "{ .service.name = \"shop\" } &<<- { .service.name = \"mailer\" }",
            vec![2, 1],
        ),
        ("({ .service.name = \"shop\" } <<- { }) <<- { }", vec![3]),
        ("{ .service.name = \"shop\" } ->> { }", vec![]),
    ] {
        let response = search(&router, query).await;
        let found = response["traces"].as_array().unwrap().iter();
        let found: Vec<u8> = found
            .map(|trace| trace["traceID"].as_str().unwrap()[..2].parse().unwrap())
            .collect();
        assert_eq!(found, traces, "{query}");
    }
    let counted = search(&router, "({ .service.name = \"shop\" } <<- { } | count()) > 0").await;
    let name = &counted["traces"][0]["spanSets"][0]["attributes"][0]["key"];
    assert_eq!(name, "({ .service.name = `shop` }) <<- ({ true })|count()");
}
