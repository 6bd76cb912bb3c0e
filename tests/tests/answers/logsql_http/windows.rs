//! Tests time ranges: their boundaries, steps, and which rows are counted in them.

use super::data::START;
use super::target::LogsqlTarget;
use serde_json::{Value, json};

/// Returns the timestamp `seconds` after the first span.
fn time_at(seconds: u64) -> String {
    (START + seconds).to_string()
}

fn result(target: &LogsqlTarget, path: &str, params: &[(&str, &str)]) -> Value {
    target.get(path, params).json()["data"]["result"].take()
}

/// Queries consecutive ranges, as rule evaluation does. Their boundaries are whole seconds at which spans start.
pub fn adjacent_ranges_share_no_span(target: &LogsqlTarget) {
    let mut counted = 0;
    for second in (0..10).step_by(2) {
        let start = time_at(second);
        let end = time_at(second + 2);
        let range = [("start", start.as_str()), ("end", end.as_str())];
        let [query, count] = ["* | fields name", "* | count() n"].map(|query| {
            let params = [("query", query), range[0], range[1]];
            (target.get("query", &params), result(target, "stats_query", &params))
        });
        let lines = query.0.lines().len() as u64;
        counted += lines;
        assert!(lines <= 1, "{second}");
        let reported = count.1[0]["value"][1].as_str().and_then(|n| n.parse().ok());
        assert_eq!(reported, Some(lines), "{second}");
    }
    assert_eq!(counted, 4);
}

pub fn steps_are_complete_and_respect_the_time_zone_offset(target: &LogsqlTarget) {
    // Spans start 0, 2, 4 and 6 seconds after midnight. The range starts and ends in the middle of 4-second steps.
    let start = time_at(3);
    let end = time_at(5);
    let range = [("start", start.as_str()), ("end", end.as_str())];
    let hits = |params: &[(&str, &str)]| target.get("hits", &[&range, params].concat()).json()["hits"].take();
    let whole = hits(&[("query", "*"), ("step", "4s")]);
    let times = ["2026-11-20T00:00:00Z", "2026-11-20T00:00:04Z"];
    assert_eq!(
        whole,
        json!([{"fields": {}, "timestamps": times, "values": [2, 2], "total": 4}])
    );
    assert_eq!(hits(&[("query", "*")])[0]["total"], 1, "no steps were requested");
    for (offset, midnight) in [("8h", "2026-11-19T16:00:00Z"), ("-5h30m", "2026-11-19T05:30:00Z")] {
        let days = hits(&[("query", "*"), ("step", "1d"), ("offset", offset)]);
        assert_eq!(days[0]["timestamps"], json!([midnight]), "{offset}");
        assert_eq!(days[0]["total"], 4);
    }
    let by_day = target.lines("* | stats by (_time:1d offset 8h) count() n");
    assert_eq!(by_day, [r#"{"_time":"2026-11-19T16:00:00Z","n":"4"}"#]);
    let params = [
        ("query", "* | count() n"),
        ("step", "1d"),
        ("offset", "8h"),
        range[0],
        range[1],
    ];
    assert_eq!(
        result(target, "stats_query_range", &params),
        json!([{"metric": {"__name__": "n"}, "values": [[START - 8 * 3600, "4"]]}])
    );
}

pub fn instant_query_labels_time_groups(target: &LogsqlTarget) {
    let params = [("query", "* | stats by (_time:4s) count() n"), ("time", "1")];
    let value = |time: &str| json!({"metric": {"__name__": "n", "_time": time}, "value": [1, "2"]});
    assert_eq!(
        result(target, "stats_query", &params),
        json!([value("2026-11-20T00:00:00Z"), value("2026-11-20T00:00:04Z")])
    );
}

pub fn range_query_requires_the_time_field(target: &LogsqlTarget) {
    let params = [("query", "* | fields kind | stats by (kind) count() n"), ("step", "4s")];
    let values = json!([[START, "2"], [START + 4, "2"]]);
    assert_eq!(
        result(target, "stats_query_range", &params),
        json!([{"metric": {"__name__": "n", "kind": "2"}, "values": values}])
    );
    let params = [
        ("query", "* | count() n | running_stats sum(n) so_far | delete n"),
        ("step", "4s"),
    ];
    assert_eq!(
        result(target, "stats_query_range", &params),
        json!([{"metric": {"__name__": "so_far"}, "values": [[START, "2"], [START + 4, "4"]]}])
    );
    let slowest = [("query", "* | last 1 by (duration) | count() n"), ("step", "4s")];
    assert_eq!(
        result(target, "stats_query_range", &slowest),
        json!([{"metric": {"__name__": "n"}, "values": [[START + 4, "1"]]}])
    );
    for pipe in ["delete _time", "uniq by (trace_id)"] {
        let query = format!("* | {pipe} | count() n");
        let reply = target.get("stats_query_range", &[("query", query.as_str())]);
        assert_eq!(reply.status, 422, "{}", reply.body);
        assert!(reply.body.contains("have no `_time`"), "{}", reply.body);
    }
}

pub fn pipes_run_before_rows_are_counted(target: &LogsqlTarget) {
    let query = (
        "query",
        "* | math duration / 1000000 as ms | filter ms:>5 | sort by (ms) | limit 1",
    );
    let total = |extra_params: &[(&str, &str)]| {
        let hits = target.get("hits", &[&[query], extra_params].concat()).json();
        hits["hits"][0]["total"].clone()
    };
    assert_eq!((total(&[]), total(&[("ignore_pipes", "1")])), (json!(2), json!(4)));
    let names = |extra_params: &[(&str, &str)]| {
        let params = [("query", "* | filter kind:2 | filter name:=idle"), ("field", "name")];
        target.get("field_values", &[&params, extra_params].concat()).json()["values"]
            .as_array()
            .map(Vec::len)
    };
    assert_eq!(names(&[]), Some(1));
    let streams = target.get("streams", &[("query", "* | len(name) l | filter l:=4")]);
    assert_eq!(streams.json()["values"].as_array().map(Vec::len), Some(1));
}

pub fn histograms_are_series_of_buckets(target: &LogsqlTarget) {
    let params = [
        ("query", "* | stats by (name) histogram(duration) h, count() n"),
        ("time", "1795136400"),
    ];
    let series = result(target, "stats_query", &params);
    let series = series.as_array().expect("series");
    let series_named =
        |name: &str| -> Vec<&Value> { series.iter().filter(|s| s["metric"]["__name__"] == name).collect() };
    assert_eq!(
        (
            series_named("h_bucket").len(),
            series_named("n").len(),
            series_named("h").len()
        ),
        (4, 3, 0)
    );
    for bucket in series_named("h_bucket") {
        let range = bucket["metric"]["vmrange"].as_str().expect("a range");
        let (from, to) = range.split_once("...").expect("two ends");
        let [from, to] = [from, to].map(|end| end.parse::<f64>().expect("a number"));
        assert!(from < to && bucket["value"][1] == "1", "{bucket}");
    }
    let params = [params[0], ("step", "1d")];
    let series = result(target, "stats_query_range", &params);
    let buckets = series.as_array().expect("series").iter();
    let buckets = buckets.filter(|s| s["metric"]["__name__"] == "h_bucket");
    assert!(buckets.clone().count() == 4 && buckets.clone().all(|s| s["values"] == json!([[START, "1"]])));
    let nothing = target.get("stats_query", &[("query", "name:none | histogram(duration) h")]);
    assert!(nothing.body.contains(r#""result":[]"#), "{}", nothing.body);
}
