//! Metric names, types and labels. Some metrics are exported only after a failure, so the source code is searched as well.

use super::{Interface, Items};
use crate::stored_by_releases::{RecordedRelease, released, releases_with};
use regex::Regex;
use std::process::Command;
use tests::process::Client;

const DECLARED: &str = "declared-metrics.txt";
const HEADING: &str = "metrics in the source code";

/// `NAME: TYPE` and `NAME{LABEL}` for all that a program exports now.
pub(super) fn exported(node: &Client) -> Items {
    let label = Regex::new(r#"(\w+)="(?:[^"\\]|\\.)*""#).unwrap();
    let mut items = Items::new();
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

/// `NAME` and `NAME{LABEL}` in the source code of a commit, or else of the working tree.
fn declared(commit: Option<&str>) -> Items {
    let mut grep = Command::new("git");
    grep.current_dir(released().join("../.."))
        .args(["grep", "-h", "-e", ""]);
    grep.arg(commit.unwrap_or("--untracked"));
    grep.args(["--", "*/src/*.rs", ":!*tests*", ":!*testing*"]);
    let output = grep.output().expect("run git");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let code = String::from_utf8_lossy(&output.stdout);

    let metric = Regex::new(r#""(vt_[a-z0-9_]+)"((?:,\s*"\w+" => [^,;]+)*)"#).unwrap();
    let label = Regex::new(r#""(\w+)" =>"#).unwrap();
    let mut items = Items::new();
    for (_, [name, labels]) in metric.captures_iter(&code).map(|found| found.extract()) {
        // Those of unit tests, and the session cookie.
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
    let mut metrics = Interface::default();
    metrics.add(HEADING, declared(Some(&release.commit)));
    metrics.write(&release.folder.join(DECLARED));
}

#[test]
fn the_released_metrics_are_declared() {
    let declared = declared(None);
    for release in releases_with(DECLARED) {
        let mut missing = Interface::read(&release.join(DECLARED));
        missing.retain(|_, metric| !declared.contains(metric));
        missing.assert_nothing_is_missing(&release);
    }
}
