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
    for (query, expected) in [
        ("name:idle | fields name;", r#"{"name":"idle"}"#),
        ("name:in(name:idle | fields name;) | fields name", r#"{"name":"idle"}"#),
        (
            "name:idle | fields name | facets max_values_per_field inf keep_const_fields | fields field_value",
            r#"{"field_value":"idle"}"#,
        ),
        (
            "name:idle | format 5ms as a | total_stats sum(a) s | fields s",
            r#"{"s":"NaN"}"#,
        ),
    ] {
        assert_eq!(target.lines(query), [expected], "{query}");
    }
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

fn assert_counts(target: &LogsqlTarget, filters: &[(&str, u32)]) {
    for (filter, count) in filters {
        let expected = format!(r#"{{"n":"{count}"}}"#);
        // The first is evaluated by storage, and the second on rows.
        for query in [
            format!("{filter} | count() n"),
            format!("* | limit 9 | filter {filter} | count() n"),
        ] {
            assert_eq!(target.lines(&query), [expected.as_str()], "{query}");
        }
    }
}

pub fn an_unset_status_is_zero(target: &LogsqlTarget) {
    assert_counts(
        target,
        &[
            ("status_code:<2", 4),
            ("status_code:*", 4),
            ("status_code:=unset", 4),
            ("status_code:!=0", 0),
            (r#"status_code:in("", 2)"#, 0),
            ("status*:=0", 4),
            (r#"{status_code="0",scope_name!="other"}"#, 4),
            (r#"{span_attr:http.status_code=~"5.."}"#, 1),
        ],
    );
    for (query, row) in [
        ("* | stats by (status_code) count() n", r#"{"status_code":"0","n":"4"}"#),
        ("* | uniq by (status_code)", r#"{"status_code":"0"}"#),
        ("name:idle | fields status_code", r#"{"status_code":"0"}"#),
        (
            "* | stats max(status_code) a, count(status_code) b, min(kind) c",
            r#"{"a":"0","b":"4","c":"2"}"#,
        ),
    ] {
        assert_eq!(target.lines(query), [row], "{query}");
    }
}

pub fn lists_and_ranges_can_cover_everything(target: &LogsqlTarget) {
    assert_counts(
        target,
        &[
            ("name:in(idle, *)", 4),
            ("name:contains_any(*, idle)", 4),
            (r#"name:in(idle, "*")"#, 1),
            ("{name in (idle, *)}", 4),
            ("_stream_id:in(000000050000000085bd045b70eacc9a841cbf11d4c0e84a, *)", 4),
            ("_time:day_range[00:00, 00:00)", 4),
            ("_time:week_range[Sun, Sun)", 4),
        ],
    );
}

pub fn mistyped_queries_that_can_match_are_answered(target: &LogsqlTarget) {
    assert_counts(
        target,
        &[("!timeout", 4), ("name:idle or service:=x", 1), ("status_code:<500", 4)],
    );
    let rule = target.get("stats_query", &[("query", "tags.path:x | stats count() n")]);
    assert_eq!(rule.json()["data"]["result"][0]["value"][1], "0", "{}", rule.body);
    assert_eq!(target.get("query", &[("query", "tags.path:x")]).status, 400);
    assert_eq!(target.get("traces", &[("query", "!service:=x")]).status, 400);
    // A proxy may restrict access with an extra filter.
    for filter in ["!service:=x", "kind:!=http", "status_code:<500", "name:in(idle, *)"] {
        for route in ["query", "stats_query"] {
            let reply = target.get(route, &[("query", "* | count() n"), ("extra_filters", filter)]);
            assert!(
                reply.body.contains("cannot parse extra filter"),
                "{filter}: {}",
                reply.body
            );
        }
    }
}

pub fn a_missing_value_is_the_smallest(target: &LogsqlTarget) {
    let code = r#""span_attr:http.status_code""#;
    let query =
        format!("* | stats min({code}) a, max({code}) b, median({code}) c, min({code}) if ({code}:*) d, avg({code}) e");
    let row = target.get("query", &[("query", &query)]).json();
    let values = ["a", "b", "c", "d", "e"].map(|name| row[name].as_str().unwrap_or_default());
    assert_eq!(values, ["", "500", "200", "200", "350"]);
    let exact = "name:idle | math end_time_unix_nano - start_time_unix_nano as d | fields d";
    assert_eq!(target.lines(exact), [r#"{"d":"1000000"}"#]);
}
