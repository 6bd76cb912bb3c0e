//! Tests live tailing by order of arrival, which the reference store does not record.

use super::target::LogsqlTarget;
use common_model::time::UnixNanos;
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader};

const SECOND: u64 = 1_000_000_000;
const HOUR: u64 = 3_600 * SECOND;

/// Writes a span in a trace of its own.
fn write(target: &LogsqlTarget, id: u64, name: &str, start: u64, duration: u64) {
    let span = json!({
        "traceId": format!("{id:032x}"),
        "spanId": format!("{id:016x}"),
        "name": name,
        "startTimeUnixNano": start.to_string(),
        "endTimeUnixNano": (start + duration).to_string(),
    });
    target.write(0, &json!({"resourceSpans": [{"scopeSpans": [{"spans": [span]}]}]}));
}

fn open_tail(target: &LogsqlTarget, params: &str) -> impl Iterator<Item = Value> + use<> {
    let url = target.url(&format!("tail?refresh_interval=50ms&offset=0s&markers=1&{params}"));
    let response = target.client().get(url).send().unwrap().error_for_status().unwrap();
    let lines = BufReader::new(response).lines();
    lines.map(|line| serde_json::from_str(&line.unwrap()).unwrap())
}

/// Reads at least `count` rows, up to the end of a round that began after this call. Returns their sorted names, and the
/// position.
fn read_names(lines: &mut impl Iterator<Item = Value>, count: usize) -> (Vec<String>, u64) {
    let now = UnixNanos::now().0;
    let mut names = Vec::new();
    loop {
        let line = lines.next().unwrap();
        let Some(marker) = line.get("_tail") else {
            names.push(line["name"].as_str().unwrap().to_owned());
            continue;
        };
        assert!(marker["gap"].is_null() && marker["warning"].is_null(), "{marker}");
        let position = marker["position"].as_str().unwrap().parse().unwrap();
        assert!(position < now + 60 * SECOND, "only {names:?} arrived");
        if position > now && names.len() >= count {
            names.sort();
            return (names, position);
        }
    }
}

fn each_arriving_span_is_sent_once(target: &LogsqlTarget) {
    let now = UnixNanos::now().0;
    let late = now - 3 * HOUR;
    let query = "query=-name:other%7Cfields+_time,name";
    let mut lines = open_tail(target, query);
    write(target, 1, "late", late, SECOND);
    write(target, 2, "late", late, SECOND);
    write(target, 3, "other", late, SECOND);
    write(target, 4, "slow", now - 2 * HOUR, 2 * HOUR);
    write(target, 5, "new", now, 0);
    assert_eq!(read_names(&mut lines, 4).0, ["late", "late", "new", "slow"]);
    target.flush();
    let (names, position) = read_names(&mut lines, 0);
    assert!(names.is_empty(), "{names:?}");
    drop(lines);

    // A span that arrives while the client is disconnected is in a block when it resumes.
    write(target, 6, "missed", late, SECOND);
    target.flush();
    let mut lines = open_tail(target, &format!("query=name:missed&resume_from={position}"));
    assert_eq!(read_names(&mut lines, 1).0, ["missed"]);

    // The stored spans with the same start are not new.
    let mut lines = open_tail(target, &format!("{query}&start_offset=0s"));
    write(target, 7, "last", late, SECOND);
    assert_eq!(read_names(&mut lines, 1).0, ["last"]);

    // The stores were not running then.
    let mut lines = open_tail(target, &format!("query=name:none&resume_from={}", now - HOUR));
    let marker = lines.next().unwrap();
    assert!(marker["_tail"]["gap"]["cause"].is_string(), "{marker}");
}

#[test]
fn each_arriving_span_is_sent_once_by_the_engine() {
    each_arriving_span_is_sent_once(&LogsqlTarget::engine());
}

#[test]
fn each_arriving_span_is_sent_once_by_a_cluster_with_replicas() {
    let _turn = tests::cluster::acquire_cluster_permit();
    each_arriving_span_is_sent_once(&LogsqlTarget::cluster(2));
}
