//! Tests the response format of each endpoint.

use super::data::{SECOND, START, request};
use super::target::LogsqlTarget;
use serde_json::json;
use std::io::{BufRead, BufReader};
use std::time::{SystemTime, UNIX_EPOCH};

pub fn query_prints_whole_spans(target: &LogsqlTarget) {
    let reply = target.get(
        "query",
        &[("query", r#"trace_id:=aaaaaaaaaaaaaaaabbbbbbbbbbbbbbbb name:=query"#)],
    );
    assert_eq!(reply.content_type, "application/stream+json");
    let expected = concat!(
        r#"{"_time":"2026-11-20T00:00:02Z","#,
        r#""_stream_id":"STREAM_ID","#,
        r#""_stream":"{name=\"query\",resource_attr:service.name=\"kraken-api\"}","_msg":"-","#,
        r#""duration":"4000000","end_time_unix_nano":"1795132802004000000","#,
        r#""event:event_attr:exception.type:0":"Oops","event:event_name:0":"exception","#,
        r#""event:event_time_unix_nano:0":"1795132802000000000","kind":"2","name":"query","#,
        r#""resource_attr:service.name":"kraken-api","scope_name":"lib","span_id":"0000000000000002","#,
        r#""start_time_unix_nano":"1795132802000000000","status_code":"0","trace_id":"aaaaaaaaaaaaaaaabbbbbbbbbbbbbbbb"}"#
    );
    let line = reply.lines().concat();
    let id = reply.json()["_stream_id"].as_str().expect("an id").to_owned();
    assert_eq!(id.len(), 48);
    assert_eq!(line, expected.replace("STREAM_ID", &id));
    let stream_query = format!("_stream_id:{id} | fields name");
    assert_eq!(target.lines(&stream_query), [r#"{"name":"query"}"#]);
}

pub fn query_prints_the_requested_fields(target: &LogsqlTarget) {
    for (query, expected) in [
        ("* | fields nothing", vec![]),
        (
            "duration:>5ms | fields duration, name",
            vec![
                r#"{"duration":"10000000","name":"test-span"}"#,
                r#"{"duration":"700000000","name":"test-span"}"#,
            ],
        ),
        (
            r#""event:event_attr:exception.type":Oops | fields _time, _stream"#,
            vec![
                r#"{"_time":"2026-11-20T00:00:02Z","_stream":"{name=\"query\",resource_attr:service.name=\"kraken-api\"}"}"#,
            ],
        ),
        (
            r#""event:event_attr:exception.type:0":Oops | fields "event:event_attr:exception.type:0", kind"#,
            vec![r#"{"event:event_attr:exception.type:0":"Oops","kind":"2"}"#],
        ),
        (
            r#""span_attr:http.status_code":>=500 | count() n"#,
            vec![r#"{"n":"1"}"#],
        ),
        ("_msg:=- | count() n", vec![r#"{"n":"4"}"#]),
        ("name:kraken | count() n", vec![r#"{"n":"0"}"#]),
        (r#"status_code:"" | count() n"#, vec![r#"{"n":"0"}"#]),
        (
            r#"{name!="idle"} _time:day_range[00:00, 00:01] | count() n"#,
            vec![r#"{"n":"3"}"#],
        ),
        (
            "_time:2026-11-20T00:00:04Z | fields name",
            vec![r#"{"name":"test-span"}"#],
        ),
        (
            "name:eq_field(kind) or duration:1000000 | fields name",
            vec![r#"{"name":"idle"}"#],
        ),
    ] {
        assert_eq!(target.lines(query), expected, "{query}");
    }
    let sorted = target.get(
        "query",
        &[("query", "* | sort by (duration desc) limit 2 | fields duration")],
    );
    assert_eq!(
        sorted.lines(),
        [r#"{"duration":"700000000"}"#, r#"{"duration":"10000000"}"#]
    );
}

pub fn limit_returns_the_newest_rows(target: &LogsqlTarget) {
    let times = |params: &[(&str, &str)]| {
        let reply = target.get("query", params);
        let seconds = |line: &str| line.get(27..29).expect("a time").to_owned();
        reply.lines().into_iter().map(seconds).collect::<Vec<_>>()
    };
    assert_eq!(
        times(&[("query", "* | fields _time, name"), ("limit", "2")]),
        ["06", "04"]
    );
    assert_eq!(
        times(&[("query", "* | fields _time, name"), ("limit", "2"), ("offset", "1")]),
        ["04", "02"]
    );
    assert_eq!(times(&[("query", "*"), ("limit", "3")]), ["06", "04", "02"]);
    assert_eq!(times(&[("query", "!name:eq_field(kind)"), ("limit", "1")]), ["06"]);
    assert_eq!(times(&[("query", "* | filter name:test-span"), ("limit", "1")]), ["04"]);
    let any = target.get("query", &[("query", "* | fields kind"), ("limit", "3")]);
    assert_eq!(any.lines(), [r#"{"kind":"2"}"#; 3]);
}

pub fn csv_has_the_named_columns_or_all(target: &LogsqlTarget) {
    let csv = |query| target.get("query", &[("query", query), ("format", "csv"), ("raw", "0")]);
    let reply = csv("name:test-span | sort by (_time) | fields duration, \"span_attr:http.route\", nothing");
    assert_eq!(reply.content_type, "text/csv; charset=utf-8");
    let rows = [
        "duration,span_attr:http.route,nothing",
        "10000000,/orders,",
        "700000000,/orders,",
    ];
    assert_eq!(reply.lines(), rows);
    assert_eq!(csv("name:none | fields name").lines(), ["name"]);
    let unnamed = csv("name:in(query, test-span) | sort by (_time) | fields span_attr:*, name");
    let rows = [
        "name,span_attr:http.route,span_attr:http.status_code",
        "test-span,/orders,200",
        "query,,",
        "test-span,/orders,500",
    ];
    assert_eq!(unnamed.lines(), rows);
    assert_eq!(csv("name:=idle").lines().len(), 2);
    assert_eq!(csv("name:none").lines().len(), 0);

    let formulas = r#"name:test-span | limit 1 | format "=1+1" as "@a" | fields "@a""#;
    assert_eq!(csv(formulas).lines(), ["'@a", "'=1+1"]);
    let raw = target.get("query", &[("query", formulas), ("format", "csv"), ("raw", "1")]);
    assert_eq!(raw.lines(), ["@a", "=1+1"]);
}

pub fn ignore_pipes_applies_to_rows_and_facets(target: &LogsqlTarget) {
    let rows = target.get("query", &[("query", "* | count()"), ("ignore_pipes", "1")]);
    assert_eq!(rows.lines().len(), 4);
    let facet_count = |ignore_pipes| {
        let reply = target.get(
            "facets",
            &[("query", "* | fields name"), ("ignore_pipes", ignore_pipes)],
        );
        reply.json()["facets"].as_array().expect("a list").len()
    };
    assert_eq!(facet_count("0"), 1);
    assert!(facet_count("1") > 1);
}

pub fn headers_name_the_tenant_and_the_duration(target: &LogsqlTarget) {
    let request = target.client().get(target.url("query?query=*"));
    let request = request.header("AccountID", "3").header("ProjectID", "4");
    let response = request.send().expect("a response");
    let header = |name: &str| response.headers()[name].to_str().expect("text");
    assert_eq!((header("AccountID"), header("ProjectID")), ("3", "4"));
    header("VL-Request-Duration-Seconds").parse::<f64>().expect("a number");
}

pub fn hits_include_empty_steps(target: &LogsqlTarget) {
    let (before, after) = ((START - 2).to_string(), (START + 7).to_string());
    for (extra_params, expected) in [
        (vec![("step", "2s")], json!([1, 0, 1])),
        (vec![("step", "2s"), ("start", before.as_str())], json!([0, 1, 0, 1])),
        (vec![("step", "2s"), ("end", after.as_str())], json!([1, 0, 1, 0])),
        (vec![("step", "2s"), ("field", "hits")], json!([1, 0, 1])),
        // Four million steps are too many.
        (vec![("step", "0.000001s")], json!([1, 1])),
    ] {
        let params = [vec![("query", "name:=test-span")], extra_params].concat();
        let series = target.get("hits", &params).json()["hits"][0].take();
        assert_eq!(
            (&series["values"], &series["total"]),
            (&expected, &json!(2)),
            "{params:?}"
        );
        let length = |key: &str| series[key].as_array().map(Vec::len);
        assert_eq!(length("timestamps"), length("values"), "{params:?}");
    }
    let series = |query, field| {
        let reply = target.get("hits", &[("query", query), ("step", "2s"), ("field", field)]);
        reply.json()["hits"][0].take()
    };
    assert_eq!(
        series("*", "name")["values"],
        json!([0, 0, 0, 1]),
        "all series have the same steps"
    );
    assert_eq!(series("*", "hits")["fields"], json!({"hits": ""}));
    assert_eq!(series("* | fields name", "kind")["fields"], json!({"kind": "2"}));
}

pub fn lists_order_equal_hits_as_victoriatraces_does(target: &LogsqlTarget) {
    let query = ("query", "* | math duration / 1000000 as ms | fields ms");
    let texts = |list: &serde_json::Value, key: &str| -> Vec<String> {
        let items = list.as_array().expect("a list").iter();
        items.map(|item| item[key].as_str().expect("text").to_owned()).collect()
    };
    let values = target.get("field_values", &[query, ("field", "ms")]).json();
    assert_eq!(texts(&values["values"], "value"), ["1", "4", "10", "700"]);
    let facets = target.get("facets", &[query]).json();
    assert_eq!(
        texts(&facets["facets"][0]["values"], "field_value"),
        ["1", "10", "4", "700"]
    );
}

pub fn hits_by_time_and_fields(target: &LogsqlTarget) {
    let all = target.get("hits", &[("query", "* | fields name"), ("step", "4s")]);
    assert_eq!(all.content_type, "application/json");
    assert_eq!(
        all.body,
        r#"{"hits":[{"fields":{},"timestamps":["2026-11-20T00:00:00Z","2026-11-20T00:00:04Z"],"values":[2,2],"total":4}]}"#
    );
    let by_name = target.get(
        "hits",
        &[
            ("query", "*"),
            ("step", "1h"),
            ("offset", "30m"),
            ("field", "name"),
            ("fields_limit", "1"),
        ],
    );
    assert_eq!(
        by_name.body,
        concat!(
            r#"{"hits":[{"fields":{"name":"test-span"},"timestamps":["2026-11-19T23:30:00Z"],"values":[2],"total":2},"#,
            r#"{"fields":{},"timestamps":["2026-11-19T23:30:00Z"],"values":[2],"total":2}]}"#
        )
    );
    let by_stream = target.get("hits", &[("query", "name:idle"), ("field", "_stream")]);
    assert_eq!(
        by_stream.json()["hits"][0]["fields"],
        json!({"_stream": r#"{name="idle",resource_attr:service.name="other"}"#})
    );
    assert_eq!(target.get("hits", &[("query", "name:none")]).body, r#"{"hits":[]}"#);
}

pub fn facets_of_all_fields(target: &LogsqlTarget) {
    let reply = target.get("facets", &[("query", "*"), ("max_values_per_field", "3")]);
    let facets = reply.json();
    let names: Vec<&str> = facets["facets"]
        .as_array()
        .expect("a list")
        .iter()
        .map(|f| f["field_name"].as_str().expect("a name"))
        .collect();
    let expected = [
        "event:event_attr:exception.type:0",
        "event:event_name:0",
        "event:event_time_unix_nano:0",
        "name",
        "resource_attr:service.name",
        "span_attr:http.route",
        "span_attr:http.status_code",
        "trace_id",
    ];
    assert_eq!(names, expected);
    assert_eq!(
        facets["facets"][3],
        json!({"field_name": "name", "values": [
            {"field_value": "test-span", "hits": 2},
            {"field_value": "idle", "hits": 1},
            {"field_value": "query", "hits": 1},
        ]})
    );
    let constant = target.get(
        "facets",
        &[("query", "name:idle"), ("limit", "1"), ("keep_const_fields", "1")],
    );
    assert!(
        constant
            .body
            .contains(r#"{"field_name":"kind","values":[{"field_value":"2","hits":1}]}"#),
        "{}",
        constant.body
    );
}

pub fn names_and_values_of_fields(target: &LogsqlTarget) {
    let query = ("query", "name:query | fields name");
    assert_eq!(
        target.get("field_names", &[query]).body,
        r#"{"values":[{"value":"name","hits":1}]}"#
    );
    let names = target.get("field_names", &[query, ("ignore_pipes", "1")]);
    let names: Vec<String> = names.json()["values"]
        .as_array()
        .expect("a list")
        .iter()
        .map(|v| format!("{}={}", v["value"].as_str().expect("text"), v["hits"]))
        .collect();
    let expected = [
        "_msg",
        "_stream",
        "_stream_id",
        "_time",
        "duration",
        "end_time_unix_nano",
        "event:event_attr:exception.type:0",
        "event:event_name:0",
        "event:event_time_unix_nano:0",
        "kind",
        "name",
        "resource_attr:service.name",
        "scope_name",
        "span_id",
        "start_time_unix_nano",
        "status_code",
        "trace_id",
    ];
    assert_eq!(names, expected.map(|name| format!("{name}=1")));
    for (params, expected) in [
        (
            vec![("field", "name")],
            r#"{"values":[{"value":"test-span","hits":2},{"value":"idle","hits":1},{"value":"query","hits":1}]}"#,
        ),
        (
            vec![("field", "name"), ("filter", "que")],
            r#"{"values":[{"value":"query","hits":1}]}"#,
        ),
        (vec![("field", "kind")], r#"{"values":[{"value":"2","hits":4}]}"#),
        (vec![("field", "_msg")], r#"{"values":[{"value":"-","hits":4}]}"#),
    ] {
        let params: Vec<_> = [("query", "*")].into_iter().chain(params).collect();
        assert_eq!(target.get("field_values", &params).body, expected, "{params:?}");
    }
    let limited = target
        .get("field_values", &[("query", "*"), ("field", "name"), ("limit", "2")])
        .json();
    let limited = limited["values"].as_array().expect("a list");
    assert!(
        limited.len() == 2 && limited.iter().all(|value| value["hits"] == 0),
        "{limited:?}"
    );
}

pub fn streams_and_their_labels(target: &LogsqlTarget) {
    for (path, field, expected) in [
        (
            "stream_field_names",
            "",
            r#"{"values":[{"value":"name","hits":4},{"value":"resource_attr:service.name","hits":4}]}"#,
        ),
        (
            "stream_field_values",
            "resource_attr:service.name",
            r#"{"values":[{"value":"kraken-api","hits":2},{"value":"kraken-web","hits":1},{"value":"other","hits":1}]}"#,
        ),
        ("stream_field_values", "kind", r#"{"values":[]}"#),
    ] {
        let reply = target.get(path, &[("query", "*"), ("field", field)]);
        assert_eq!(reply.body, expected, "{path} {field}");
        let reply = target.get(path, &[("query", "* | fields _stream, kind"), ("field", field)]);
        assert_eq!(reply.body, expected, "after pipes: {path} {field}");
    }
    let streams = target.get("streams", &[("query", "name:test-span")]);
    assert_eq!(
        streams.body,
        concat!(
            r#"{"values":[{"value":"{name=\"test-span\",resource_attr:service.name=\"kraken-api\"}","hits":1},"#,
            r#"{"value":"{name=\"test-span\",resource_attr:service.name=\"kraken-web\"}","hits":1}]}"#
        )
    );
    let ids = target.get("stream_ids", &[("query", "*")]).json();
    let ids = ids["values"].as_array().expect("a list").clone();
    assert!(
        ids.len() == 4
            && ids
                .iter()
                .all(|id| id["value"].as_str().is_some_and(|id| id.len() == 48))
    );
}

pub fn stats_query_returns_vectors(target: &LogsqlTarget) {
    let reply = target.get(
        "stats_query",
        &[
            (
                "query",
                r#"* | stats by (name, "span_attr:http.route") count() c, max(duration) m"#,
            ),
            ("time", "2026-11-20T01:00:00Z"),
        ],
    );
    assert_eq!(reply.content_type, "application/json");
    let value = |name: &str, span: &str, route: &str, value: &str| json!({"metric": {"__name__": name, "name": span, "span_attr:http.route": route}, "value": [START + 3600, value]});
    assert_eq!(
        reply.json(),
        json!({"status": "success", "data": {"resultType": "vector", "result": [
            value("c", "idle", "", "1"),
            value("c", "query", "", "1"),
            value("c", "test-span", "/orders", "2"),
            value("m", "idle", "", "1000000"),
            value("m", "query", "", "4000000"),
            value("m", "test-span", "/orders", "700000000"),
        ]}})
    );
    let sparse = target.get(
        "stats_query",
        &[("query", r#"name:idle | min("span_attr:http.route") m"#), ("time", "1")],
    );
    assert_eq!(
        sparse.body,
        r#"{"status":"success","data":{"resultType":"vector","result":[{"metric":{"__name__":"m"},"value":[1,"NaN"]}]}}"#
    );
    let query = "name:test-span | stats count() n, row_max(duration, duration) slowest | limit 100";
    assert_eq!(
        target.get("stats_query", &[("query", query)]).json()["data"]["result"][0]["metric"],
        json!({"__name__": "n", "slowest": r#"{"duration":"700000000"}"#})
    );
    // The end of the range is exclusive.
    let rate = target.get(
        "stats_query",
        &[
            ("query", "* | rate() r"),
            ("start", "2026-11-20T00:00:00Z"),
            ("end", "2026-11-20T00:00:04Z"),
        ],
    );
    assert_eq!(rate.json()["data"]["result"][0]["value"], json!([START + 4, "0.5"]));
}

pub fn stats_query_range_returns_matrices(target: &LogsqlTarget) {
    let reply = target.get(
        "stats_query_range",
        &[("query", "* | stats by (kind) count() c, rate() r"), ("step", "4s")],
    );
    assert_eq!(
        reply.json(),
        json!({"status": "success", "data": {"resultType": "matrix", "result": [
            {"metric": {"__name__": "c", "kind": "2"}, "values": [[START, "2"], [START + 4, "2"]]},
            {"metric": {"__name__": "r", "kind": "2"}, "values": [[START, "0.5"], [START + 4, "0.5"]]},
        ]}})
    );
}

pub fn query_time_range_reports_the_bounds(target: &LogsqlTarget) {
    for (params, expected) in [
        (
            [("query", "_time:2026-11-20Z"), ("start", ""), ("end", "")],
            r#"{"start":"2026-11-20T00:00:00Z","end":"2026-11-20T23:59:59.999999999Z","hasTimeFilter":true}"#,
        ),
        (
            [
                ("query", "*"),
                ("start", "2026-11-20T00:00:00Z"),
                ("end", "2026-11-20T01:00:00Z"),
            ],
            r#"{"start":"2026-11-20T00:00:00Z","end":"2026-11-20T01:00:00Z","hasTimeFilter":false}"#,
        ),
        (
            [("query", "*"), ("start", ""), ("end", "")],
            r#"{"start":"1677-09-21T00:12:43.145224192Z","end":"2262-04-11T23:47:16.854775807Z","hasTimeFilter":false}"#,
        ),
        (
            [
                ("query", "options(time_offset=1h) _time:>=2026-11-20Z"),
                ("start", "2026-11-21T00:00:00Z"),
                ("end", "2026-11-22T00:00:00Z"),
            ],
            r#"{"start":"2026-11-19T23:00:00Z","end":"2026-11-22T00:00:00Z","hasTimeFilter":true}"#,
        ),
    ] {
        assert_eq!(target.get("query_time_range", &params).body, expected);
    }
}

pub fn tail_sends_new_spans(target: &LogsqlTarget) {
    let account = 77;
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .expect("a clock after 1970")
        .as_nanos() as u64;
    let span = |id: u64, start: u64| {
        json!({
            "traceId": "eeeeeeeeeeeeeeeeeeeeeeeeeeeeeeee",
            "spanId": format!("{id:016x}"),
            "name": format!("span-{id}"),
            "kind": 2,
            "startTimeUnixNano": start.to_string(),
            "endTimeUnixNano": start.to_string(),
        })
    };
    target.write(account, &request("tailed", span(1, now - SECOND)));
    let url = target.url("tail?query=*%7Cfields+_time,name&refresh_interval=50ms&offset=0s");
    let response = target
        .client()
        .get(url)
        .header("AccountID", account.to_string())
        .send()
        .expect("a response");
    assert_eq!(response.status().as_u16(), 200);
    let mut lines = BufReader::new(response).lines();
    let mut next = || lines.next().expect("a line").expect("text");
    assert!(next().ends_with(r#""name":"span-1"}"#));
    target.write(account, &request("tailed", span(2, now)));
    assert!(next().ends_with(r#""name":"span-2"}"#));
}

pub fn pipes_run_over_rows(target: &LogsqlTarget) {
    for (query, expected) in [
        ("* | top 1 by (name)", vec![r#"{"name":"test-span","hits":"2"}"#]),
        (
            "* | uniq by (name) with hits | filter hits:>1",
            vec![r#"{"name":"test-span","hits":"2"}"#],
        ),
        (
            "* | math duration / 1000000 as ms | fields ms | sort by (ms) limit 2",
            vec![r#"{"ms":"1"}"#, r#"{"ms":"4"}"#],
        ),
        (
            r#"* | stats by ("resource_attr:service.name") row_max(duration, name) slowest | fields slowest | limit 1 | len(slowest) l | fields l | uniq by (l) | filter l:>0 | fields nothing"#,
            vec![],
        ),
        (
            "name:test-span | stats row_max(duration, name, duration) slowest",
            vec![r#"{"slowest":"{\"name\":\"test-span\",\"duration\":\"700000000\"}"}"#],
        ),
        (
            "* | stats by (name) count() c | filter c:>1 | format \"<name>!\" as shown | fields shown, c",
            vec![r#"{"shown":"test-span!","c":"2"}"#],
        ),
        (
            "* | stats count_uniq(_stream) streams, count_uniq(trace_id) traces",
            vec![r#"{"streams":"4","traces":"3"}"#],
        ),
        (
            "name:idle | union (name:query) | fields name",
            vec![r#"{"name":"idle"}"#, r#"{"name":"query"}"#],
        ),
        (
            "* | stats count() if (name:test-span) t, count() if (duration:>5ms name:test-span) s, sum(duration) d, avg(duration) a, median(duration) m, min(duration) l",
            vec![r#"{"t":"2","s":"2","d":"715000000","a":"178750000","m":"10000000","l":"1000000"}"#],
        ),
        ("* | field_values name limit 1 | fields hits", vec![r#"{"hits":"0"}"#]),
        (
            "name:eq_field(kind) or name:idle | field_values name",
            vec![r#"{"name":"idle","hits":"1"}"#],
        ),
    ] {
        assert_eq!(target.lines(query), expected, "{query}");
    }
}

pub fn subqueries_supply_filter_and_join_values(target: &LogsqlTarget) {
    let query = r#"trace_id:in("span_attr:http.status_code":500 | fields trace_id) or span_id:in(name:idle | uniq by (span_id)) | fields name"#;
    assert_eq!(target.lines(query), [r#"{"name":"idle"}"#, r#"{"name":"test-span"}"#]);
    let joined = r#"name:query | join by (trace_id) (name:test-span | fields trace_id, "span_attr:http.route") | fields name, "span_attr:http.route""#;
    assert_eq!(
        target.lines(joined),
        [r#"{"name":"query","span_attr:http.route":"/orders"}"#]
    );
    // The request's time range also applies to subqueries.
    let ranged = target.get("query", &[("query", query), ("end", "2026-11-20T00:00:05Z")]);
    assert_eq!(ranged.lines(), [r#"{"name":"test-span"}"#]);
}
