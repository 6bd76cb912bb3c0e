//! Tests queries as people type them. They are either understood, or rejected with a hint at the correct syntax.

use super::target::LogsqlTarget;

const EXPECTED_ROW: &str = r#"{"name":"test-span"}"#;

pub fn mistakes_are_errors(target: &LogsqlTarget) {
    for (query, spelling) in [
        ("name = query", "name:=query"),
        ("duration>5ms", "duration:>5ms"),
        ("duration:>quick", "expected a number"),
        ("span_attr:http.route:=/orders", r#""span_attr:http.route":=/orders"#),
        (
            "* | stats by (span_attr:http.route) count() n",
            r#""span_attr:http.route""#,
        ),
        ("name:query && kind:2", "'and'"),
        ("timeout", "write name:timeout"),
        ("status_code:>=500", "span_attr:http.response.status_code"),
        ("{ status = error }", "looks like TraceQL"),
        ("sum(rate(traces_spanmetrics_calls_total[5m]))", "looks like PromQL"),
        ("SELECT * FROM spans", "looks like SQL"),
    ] {
        for path in ["query", "hits", "field_names", "tail"] {
            let reply = target.get(path, &[("query", query)]);
            assert_eq!(reply.status, 400, "{path} {query}: {}", reply.body);
            assert!(reply.body.contains(spelling), "{query}: {}", reply.body);
        }
    }
    let rule = target.get("stats_query", &[("query", "status_code = 2 | stats count() n")]);
    assert_eq!(rule.status, 422, "{}", rule.body);
    let backwards = [("query", "*"), ("start", "2026-11-21"), ("end", "2026-11-20")];
    let reply = target.get("query", &backwards);
    assert_eq!(reply.status, 400, "{}", reply.body);
    assert!(reply.body.contains("is before start"), "{}", reply.body);
    let filter = target.get("query", &[("query", "*"), ("extra_filters", "name = x")]);
    assert_eq!(filter.status, 400, "{}", filter.body);
}

pub fn unknown_fields_are_rejected_with_a_suggestion(target: &LogsqlTarget) {
    for path in ["hits", "field_values", "stream_field_values"] {
        let reply = target.get(path, &[("query", "*"), ("field", "service")]);
        assert_eq!(reply.status, 400, "{path}: {}", reply.body);
        assert!(
            reply.body.contains("field=resource_attr:service.name"),
            "{}",
            reply.body
        );
    }
    let query = ("query", "name:idle | rename name as service");
    let renamed = target.get("field_values", &[query, ("field", "service")]);
    assert_eq!(renamed.body, r#"{"values":[{"value":"idle","hits":1}]}"#);
}

pub fn other_spellings_are_understood(target: &LogsqlTarget) {
    for query in [
        r#"duration:>"100 ms""#,
        "duration:>100MS",
        "duration:≥100ms",
        "duration:=700ms",
        r#"duration:="0.7 sec""#,
        "name:=“test-span” duration:>100ms",
        "name:=„test-span“ duration:>100ms",
        "\u{feff}name:=«test-span» duration:>100ms\u{200b}",
        "trace_id:=CCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCC",
        "trace_id:cccccccc-cccc-cccc-cccc-cccccccccccc",
        r#"trace_id:in("CCCC CCCC CCCC CCCC CCCC CCCC CCCC CCCC ")"#,
        "_time:2026-11-20 00:00:04 +00:00",
        "_time:[2026-11-20 00:00:03 UTC, 2026-11-20 00:00:05Z)",
        "kind:=server name:test duration:>100ms",
        "start_time_unix_nano:>1795132803999999999 start_time_unix_nano:<=1795132804000000000",
    ] {
        assert_eq!(
            target.lines(&format!("{query} | fields name")),
            [EXPECTED_ROW],
            "{query}"
        );
    }
    assert_eq!(target.lines("name:idle | fields name;"), [r#"{"name":"idle"}"#]);
    for bounds in [
        [("start", "2026-11-20 00:00:03Z"), ("end", "2026-11-20 00:00:05Z")],
        [
            ("start", "2026-11-20T02:00:03 02:00"),
            ("end", "2026-11-20T02:00:05 02:00"),
        ],
    ] {
        let params = [("query", "* | fields name"), bounds[0], bounds[1]];
        assert_eq!(target.get("query", &params).lines(), [EXPECTED_ROW], "{bounds:?}");
    }
}

pub fn empty_extra_filter_is_ignored(target: &LogsqlTarget) {
    for empty in ["", " ", "{}", "*", r#"{"name":[]}"#] {
        for name in ["extra_filters", "extra_stream_filters"] {
            let reply = target.get("query", &[("query", "* | count() n"), (name, empty)]);
            assert_eq!(reply.lines(), [r#"{"n":"4"}"#], "{name}={empty}");
        }
    }
    let spaced = [("query", "* | count() n"), ("extra_filters", r#" { "name": "idle" }"#)];
    assert_eq!(target.get("query", &spaced).lines(), [r#"{"n":"1"}"#]);
}

pub fn statistics_skip_rows_without_a_value(target: &LogsqlTarget) {
    let code = r#""span_attr:http.status_code""#;
    let query =
        format!("* | stats min({code}) a, max({code}) b, median({code}) c, quantile(0, {code}) d, avg({code}) e");
    assert_eq!(
        target.lines(&query),
        [r#"{"a":"200","b":"500","c":"500","d":"200","e":"350"}"#]
    );
    let exact = "name:idle | math end_time_unix_nano - start_time_unix_nano as d | fields d";
    assert_eq!(target.lines(exact), [r#"{"d":"1000000"}"#]);
}
