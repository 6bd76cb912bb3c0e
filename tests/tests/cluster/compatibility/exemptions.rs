//! The items of the last release that may change or disappear: those with a name that is not in its manual, or that has
//! an upgrade step in the changelog. `tests/e2e/charts/test_released_values.py` has the same rule for chart values.

use super::names::item_names;
use super::{InterfaceItems, PublicInterface, last_release_dir};
use crate::released_data::releases::LAST_VERSION;
use crate::released_data::{RecordedRelease, released_dir};
use regex::Regex;
use std::process::Command;

/// A shallow clone lacks the release's manual, so the result of searching it is recorded.
const UNDOCUMENTED: &str = "undocumented.txt";
const HEADING: &str = "names that are not in the manual";

pub(super) struct Exemptions {
    undocumented: InterfaceItems,
    with_upgrade_step: Vec<String>,
}

impl Exemptions {
    pub(super) fn load() -> Self {
        let mut recorded = PublicInterface::read(&last_release_dir().join(UNDOCUMENTED));
        let changelog = std::fs::read_to_string(released_dir().join("../../CHANGELOG.md")).expect("the changelog");
        Self {
            undocumented: recorded.0.remove(HEADING).expect("a list of names"),
            with_upgrade_step: names_with_upgrade_step(&changelog, LAST_VERSION),
        }
    }

    pub(super) fn covers(&self, heading: &str, item: &str) -> bool {
        let has_step = |name: &str| self.with_upgrade_step.iter().any(|written| refers_to(written, name));
        let names = item_names(heading, item);
        names
            .iter()
            .any(|name| self.undocumented.contains(name) || has_step(name))
    }
}

/// Returns the names with which the upgrade steps after `version` begin. The rest of a step does not count, because it
/// names the flags and commands that the operator should use.
fn names_with_upgrade_step(changelog: &str, version: &str) -> Vec<String> {
    let (later_versions, _) = changelog
        .split_once(&format!("\n## {version}\n"))
        .expect("the heading of the last release");
    let sections = later_versions.split("\n#");
    let steps = sections.filter_map(|section| section.strip_prefix("## Upgrade steps\n"));
    let leading_names = Regex::new(r"(?m)^- \**(?:`[^`]+`(?:,?\s+and\s+|,\s+)?)+").unwrap();
    let beginnings = steps.flat_map(|steps| leading_names.find_iter(steps));
    let names = beginnings.flat_map(|beginning| beginning.as_str().split('`').skip(1).step_by(2));
    names.map(str::to_owned).collect()
}

/// True if both are the same name. In a route, a segment such as `{id}` stands for any segment.
fn refers_to(written: &str, name: &str) -> bool {
    let mut pairs = written.split('/').zip(name.split('/'));
    written.matches('/').count() == name.matches('/').count()
        && pairs.all(|(written, segment)| written == segment || written.starts_with('{'))
}

fn find_undocumented(manual: &str, mut names: InterfaceItems) -> InterfaceItems {
    let route = Regex::new(r"(?:/[\w.*{}-]+)+").unwrap();
    let routes: InterfaceItems = route.find_iter(manual).map(|found| found.as_str().to_owned()).collect();
    let is_word_part = |character: char| character.is_alphanumeric() || character == '_';
    names.retain(|name| {
        let is_whole_word = |start: usize| {
            !manual[..start].ends_with(is_word_part) && !manual[start + name.len()..].starts_with(is_word_part)
        };
        let is_mentioned = manual.match_indices(name).any(|(start, _)| is_whole_word(start));
        !is_mentioned && !routes.iter().any(|written| refers_to(written, name))
    });
    names
}

/// Call this after recording all other files of the interface.
pub(super) fn record_undocumented(release: &RecordedRelease) {
    let mut names = InterfaceItems::new();
    for entry in std::fs::read_dir(&release.folder).expect("a folder") {
        let file = entry.expect("a file").path();
        if file.extension() == Some("txt".as_ref()) && !file.ends_with(UNDOCUMENTED) {
            for (heading, items) in PublicInterface::read(&file).0 {
                names.extend(items.iter().flat_map(|item| item_names(&heading, item)));
            }
        }
    }
    let output = Command::new("git")
        .current_dir(released_dir().join("../.."))
        .args([
            "grep",
            "-h",
            "-e",
            "",
            &release.commit,
            "--",
            "docs/*.md",
            ":!docs/internals",
        ])
        .output()
        .expect("run git");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let manual = String::from_utf8(output.stdout).expect("UTF-8");
    let mut undocumented = PublicInterface::default();
    undocumented.add(HEADING, find_undocumented(&manual, names));
    undocumented.write(&release.folder.join(UNDOCUMENTED));
}

#[test]
fn a_documented_name_needs_an_upgrade_step_after_its_release() {
    let manual = "Set `--rate`, `--sync`, `--limit`, `--mode` or `--old`. `GET /erase/{number}` returns `state`.";
    let changelog = "# Changelog

## 1.2.0, not released yet

### Upgrade steps

- **`--sync` and
  `--limit` have new defaults.** To keep the old ones, set `--mode`.

### Fixes

- `--rate` is more precise.

## 1.1.0

### Upgrade steps

- `/erase/{id}` is gone.

## 1.0.0

### Upgrade steps

- `--old` has a new default.
";
    let cases = [
        ("vtsingle", "--sync=never", true),
        ("vtsingle", "--limit=VALUE", true),
        ("vtsingle GET /erase/1", "$.state: string", true),
        ("vtsingle", "--rat=VALUE", true),
        ("vtsingle", "--rate=VALUE", false),
        ("vtsingle", "--mode=VALUE", false),
        ("vtsingle", "--old=VALUE", false),
    ];
    let names = cases.iter().flat_map(|(heading, item, _)| item_names(heading, item));
    let undocumented = find_undocumented(manual, names.collect());
    assert_eq!(undocumented, InterfaceItems::from(["--rat".to_owned()]));
    let exemptions = Exemptions {
        undocumented,
        with_upgrade_step: names_with_upgrade_step(changelog, "1.0.0"),
    };
    for (heading, item, is_exempt) in cases {
        assert_eq!(exemptions.covers(heading, item), is_exempt, "{heading}: {item}");
    }
}
