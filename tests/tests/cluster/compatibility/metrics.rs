//! Metric names, types and labels. Some metrics are exported only after a failure, so the source code is searched as
//! well.

use super::{InterfaceItems, PublicInterface};
use crate::released_data::{RecordedRelease, released_dir};
use regex::Regex;
use std::process::Command;
use tests::process::Client;

const DECLARED: &str = "declared-metrics.txt";
pub(super) const HEADING: &str = "metrics in the source code";

/// Returns `NAME: TYPE` and `NAME{LABEL}` for all metrics that a process currently exports.
pub(super) fn exported(node: &Client) -> InterfaceItems {
    let label = Regex::new(r#"(\w+)="(?:[^"\\]|\\.)*""#).unwrap();
    let mut items = InterfaceItems::new();
    for line in node.get("/metrics").1.lines() {
        if let Some(name_and_type) = line.strip_prefix("# TYPE ") {
            items.insert(name_and_type.replace(' ', ": "));
        } else if let Some((name, labels)) = line.split_once('{').filter(|_| !line.starts_with('#')) {
            let labels = label.captures_iter(labels);
            items.extend(labels.map(|label| format!("{name}{{{}}}", &label[1])));
        }
    }
    items
}

/// Returns `NAME` and `NAME{LABEL}` for all metrics in the source code of `commit`, or of the working tree if it is
/// `None`.
fn declared(commit: Option<&str>) -> InterfaceItems {
    let mut grep = Command::new("git");
    grep.current_dir(released_dir().join("../.."))
        .args(["grep", "-h", "-e", ""]);
    grep.arg(commit.unwrap_or("--untracked"));
    grep.args(["--", "*/src/*.rs", ":!*tests*", ":!*testing*"]);
    let output = grep.output().expect("run git");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let code = String::from_utf8_lossy(&output.stdout);

    let metric = Regex::new(r#""(vt_[a-z0-9_]+)"((?:,\s*"\w+" => [^,;]+)*)"#).unwrap();
    let label = Regex::new(r#""(\w+)" =>"#).unwrap();
    let mut items = InterfaceItems::new();
    for (_, [name, labels]) in metric.captures_iter(&code).map(|found| found.extract()) {
        // Skip the metrics of unit tests and the name of the session cookie.
        if name.starts_with("vt_test_") || name == "vt_session" {
            continue;
        }
        items.insert(name.to_owned());
        let labels = label.captures_iter(labels);
        items.extend(labels.map(|label| format!("{name}{{{}}}", &label[1])));
    }
    items
}

pub(super) fn record_declared(release: &RecordedRelease) {
    let mut metrics = PublicInterface::default();
    metrics.add(HEADING, declared(Some(&release.commit)));
    metrics.write(&release.folder.join(DECLARED));
}

#[test]
fn the_released_metrics_are_declared() {
    let declared = declared(None);
    let mut missing = PublicInterface::read_required(DECLARED);
    missing.retain(|_, metric| !declared.contains(metric));
    missing.assert_nothing_is_missing();
}
