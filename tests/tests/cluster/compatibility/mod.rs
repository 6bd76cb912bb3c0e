//! Checks that the public interface of each release still exists: flags and their defaults, `vtctl` commands and their
//! output, HTTP routes and their parameters, JSON fields and metrics. The current binaries may have more.
//! `tests/released` holds the recordings and explains how to make them. Chart values are tested in `tests/e2e/charts`.

mod command_lines;
#[allow(dead_code, reason = "the tests of isolation use the rest")]
#[path = "../../programs/isolation/corpus.rs"]
mod corpus;
mod defaults;
mod metrics;
mod openapi;
mod probes;
mod responses;
#[allow(dead_code, reason = "the tests of programs use the rest")]
#[path = "../../programs/routes.rs"]
mod routes;
mod running;
mod text_output;

use crate::released_data::releases::FOLDERS;
use crate::released_data::{RecordedRelease, released_dir};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::Path;
use tests::deployment::Topology;

/// The items under one heading, such as the flags of a binary or the fields of a response.
type InterfaceItems = BTreeSet<String>;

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

    /// Reads a file of `release`. Except in `make test-long`, omits the items that a later release has too, because its
    /// test checks them.
    fn read_own_items(release: &Path, file_name: &str) -> Self {
        let mut interface = Self::read(&release.join(file_name));
        if tests::short_or_long(true, false) {
            for folder in FOLDERS.iter().skip_while(|folder| !release.ends_with(folder)).skip(1) {
                let later = Self::read(&released_dir().join(folder).join(file_name));
                interface.retain(|heading, item| !later.contains(heading, item));
            }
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

    /// Asserts that the recording is empty. Call it after removing all items that still exist.
    #[track_caller]
    fn assert_nothing_is_missing(&self, release: &Path) {
        let release = release.display();
        assert!(self.0.is_empty(), "{release} had this, and it is gone:\n{self}");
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
}
