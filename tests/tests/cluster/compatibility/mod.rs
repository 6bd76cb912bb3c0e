//! Checks that the public interface of the last release still exists: flags and their defaults, `vtctl` commands and
//! their output, HTTP routes and their parameters, JSON fields and metrics. The current binaries may have more, and
//! [`exemptions`] defines what they may lack.
//! `tests/released` holds the recordings and explains how to make them. Chart values are tested in `tests/e2e/charts`.

mod command_lines;
#[allow(dead_code, reason = "the tests of isolation use the rest")]
#[path = "../../programs/isolation/corpus.rs"]
mod corpus;
mod defaults;
mod exemptions;
mod metrics;
mod names;
mod openapi;
mod probes;
mod responses;
#[allow(dead_code, reason = "the tests of programs use the rest")]
#[path = "../../programs/routes.rs"]
mod routes;
mod running;
mod text_output;

use crate::released_data::releases::LAST_RELEASE;
use crate::released_data::{RecordedRelease, released_dir};
use exemptions::Exemptions;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::{Path, PathBuf};
use tests::deployment::Topology;
use tests::wait::ensure;

/// The items under one heading, such as the flags of a binary or the fields of a response.
type InterfaceItems = BTreeSet<String>;

fn last_release_dir() -> PathBuf {
    released_dir().join(LAST_RELEASE)
}

/// A part of the public interface. In its file, each heading is followed by its items, which are indented.
#[derive(Default, PartialEq, Debug)]
struct PublicInterface(BTreeMap<String, InterfaceItems>);

impl PublicInterface {
    fn read(file: &Path) -> Self {
        let text = std::fs::read_to_string(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
        let mut interface = Self::default();
        let mut heading = "";
        for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            match line.strip_prefix("  ") {
                Some(item) => interface.add(heading, [item.to_owned()]),
                None => heading = line,
            }
        }
        assert!(!interface.0.is_empty(), "{} is empty", file.display());
        interface
    }

    /// Reads a file of the last release, without the items that may have changed.
    fn read_required(file_name: &str) -> Self {
        let mut interface = Self::read(&last_release_dir().join(file_name));
        let exemptions = Exemptions::load();
        // Headings stay even without items, because a request may create the backup that a later one lists.
        for (heading, items) in &mut interface.0 {
            items.retain(|item| !exemptions.covers(heading, item));
        }
        interface
    }

    fn write(&self, file: &Path) {
        std::fs::write(file, self.to_string()).expect("a file");
    }

    fn add(&mut self, heading: &str, items: impl IntoIterator<Item = String>) {
        for item in items {
            self.0.entry(heading.to_owned()).or_default().insert(item);
        }
    }

    /// Keeps the items for which `keep(heading, item)` is true.
    fn retain(&mut self, mut keep: impl FnMut(&str, &str) -> bool) {
        self.0.retain(|heading, items| {
            items.retain(|item| keep(heading, item));
            !items.is_empty()
        });
    }

    fn contains(&self, heading: &str, item: &str) -> bool {
        self.0.get(heading).is_some_and(|items| items.contains(item))
    }

    /// Fails unless the recording is empty. Call it after removing all items that still exist.
    fn ensure_nothing_is_missing(&self) -> Result<(), String> {
        let message = format!(
            "the last release had this, and it is gone or has changed. If users gain from that, add an upgrade step to \
             CHANGELOG.md, as tests/released/README.md describes:\n{self}"
        );
        ensure(self.0.is_empty(), message)
    }

    #[track_caller]
    fn assert_nothing_is_missing(&self) {
        if let Err(message) = self.ensure_nothing_is_missing() {
            panic!("{message}");
        }
    }
}

impl fmt::Display for PublicInterface {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (heading, items) in &self.0 {
            writeln!(out, "{heading}")?;
            items.iter().try_for_each(|item| writeln!(out, "  {item}"))?;
        }
        Ok(())
    }
}

#[test]
#[ignore = "records the release that VT_RELEASE names: see tests/released/README.md"]
fn record_release_interface() {
    let release = RecordedRelease::from_environment();
    command_lines::record_flags(&release);
    defaults::record(&release);
    metrics::record_declared(&release);
    running::record(&release, Topology::Single);
    running::record(&release, Topology::Cluster);
    exemptions::record_undocumented(&release);
}
