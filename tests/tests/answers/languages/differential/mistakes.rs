//! Tests the caveats of queries in which a part cannot take effect, and their absence from similar, correct queries.

use super::store::QueriedStore;
use super::traces::{Workload, generate};
use crate::languages::spans::NOW;
use tests::contract_suite::Random;

const SEARCH: (&str, &str) = ("tempo/api/search", "q");
const METRICS: (&str, &str) = ("tempo/api/metrics/query", "q");
const ROWS: (&str, &str) = ("logsql/query", "query");
const STATS: (&str, &str) = ("logsql/stats_query", "query");

fn with_range(path: &str) -> String {
    format!("{path}?start={}&end={NOW}", NOW - 43_200)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_part_without_effect_is_reported() {
    let store = QueriedStore::new(&generate(&mut Random::new(1), Workload::Tidy), 3).await;
    // A mistake has the part of its message that the body must contain. Grafana allows none in the JSON of a search.
    for ((path, param), query, mistake) in [
        (SEARCH, "{ span.duration > 1s }", Some("")),
        (SEARCH, r#"{ .heder = "red" } >> { }"#, Some("")),
        (SEARCH, r#"{ span.header = "green" }"#, None),
        (SEARCH, r#"{ span.absent = nil && name = "absent" }"#, None),
        (METRICS, "{ } | sum_over_time(span.duration)", Some("span:duration")),
        (
            METRICS,
            r#"{ span.service.name = "shop" } | rate()"#,
            Some("write { resource.service.name ="),
        ),
        (METRICS, "{ } | rate() by (.heder)", Some("the grouping has no effect")),
        (METRICS, "{ span.status = error } | rate()", Some("span:status")),
        ((SEARCH.0, "query"), "{ }", Some("")),
        ((SEARCH.0, "min_duration"), "1s", Some("")),
        ((SEARCH.0, "mode"), "blocks", None),
        (METRICS, "{ } | rate() by (.header)", None),
        (METRICS, r#"{ span.error.type = "timeout" } | rate()"#, None),
        (SEARCH, r#"{ trace:id = "5b8efff798038103d269b633813fc60" }"#, Some("")),
        (SEARCH, r#"{ trace:id = "5b8efff798038103d269b633813fc60c" }"#, None),
        (
            STATS,
            "trace_id:5b8efff79803810 | stats count()",
            Some("may be cut off"),
        ),
        (STATS, "trace_id:5b8efff798038103 | stats count()", None),
        (ROWS, r#""span_attr:heder":red"#, Some("")),
        (ROWS, r#""span_attr:header":green"#, None),
        (
            STATS,
            r#""span_attr:heder":red | stats count()"#,
            Some("no span in the time range has"),
        ),
        (
            STATS,
            r#"* | stats sum("span_attr:size")"#,
            Some("no span in the time range has"),
        ),
    ] {
        let response = store.get(&with_range(path), &[(param, query)]).await;
        let expected = Vec::from_iter(mistake.map(|_| "no_effect"));
        assert_eq!(Vec::from_iter(response.caveats), expected, "{query}");
        assert!(
            response.body.contains(mistake.unwrap_or_default()),
            "{query}: {}",
            response.body
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn counting_sampled_spans_once_is_reported_unless_it_was_requested() {
    let store = QueriedStore::new(&generate(&mut Random::new(1), Workload::Untidy), 3).await;
    for ((path, param), query, option, is_reported) in [
        (METRICS, "{ } | rate()", "", true),
        (METRICS, "{ } > { } | rate()", "", true),
        (METRICS, "{ } | rate() with(extrapolate=false)", "", false),
        (METRICS, r#"{ resource.service.name = "build" } | rate()"#, "", false),
        (STATS, "* | stats count()", "", true),
        (STATS, "* | math duration * 2 as twice | stats sum(twice)", "", true),
        (STATS, "* | stats count()", "&extrapolate=0", false),
        (ROWS, "* | limit 10", "", false),
    ] {
        let response = store.get(&(with_range(path) + option), &[(param, query)]).await;
        assert_eq!(
            response.caveats.contains("sampling_weights"),
            is_reported,
            "{query}{option}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_explanation_reveals_nothing_beyond_the_filters_of_a_proxy() {
    let store = QueriedStore::new(&generate(&mut Random::new(1), Workload::Tidy), 3).await;
    let params = [("query", r#""span_attr:heder":red"#), ("extra_filters", "name:=absent")];
    assert!(store.get(&with_range(ROWS.0), &params).await.caveats.is_empty());
}
