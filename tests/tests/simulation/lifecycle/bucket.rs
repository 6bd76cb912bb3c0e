//! The folder that serves as the bucket: outages, and direct inspection of its objects.

use super::traces::Trace;
use common_model::date::Date;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use std::fs;
use std::path::{Path, PathBuf};

/// An object counts as holding a marker if it contains any aligned piece of this length, because a page boundary may
/// split the marker.
const MARKER_PIECE_BYTES: usize = 32;

pub struct BucketFolder {
    path: PathBuf,
    /// A regular file that is swapped with the folder during an outage. Every request then fails, and none can create a
    /// new folder.
    stand_in: PathBuf,
    is_down: bool,
}

fn entries(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).collect()
}

fn file_name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).expect("a file name")
}

impl BucketFolder {
    pub fn create(parent: &Path) -> Self {
        let bucket = Self {
            path: parent.join("bucket"),
            stand_in: parent.join("bucket-stand-in"),
            is_down: false,
        };
        fs::create_dir(&bucket.path).unwrap();
        fs::write(&bucket.stand_in, "").unwrap();
        bucket
    }

    pub fn url(&self) -> String {
        format!("file://{}", self.path.display())
    }

    pub fn is_down(&self) -> bool {
        self.is_down
    }

    pub fn set_down(&mut self, is_down: bool) {
        if self.is_down != is_down {
            renameat_with(CWD, &self.path, CWD, &self.stand_in, RenameFlags::EXCHANGE).unwrap();
            self.is_down = is_down;
        }
    }

    fn root(&self) -> &Path {
        if self.is_down { &self.stand_in } else { &self.path }
    }

    /// The folders of all partitions of all clusters: `OWNER/DATE`.
    fn partitions(&self) -> impl Iterator<Item = (Date, PathBuf)> {
        let folders = entries(self.root()).into_iter().flat_map(|owner| entries(&owner));
        folders.filter_map(|folder| Some((file_name(&folder).parse().ok()?, folder)))
    }

    /// The name of a cluster's folder, if it holds any partition.
    pub fn owner(&self) -> Option<String> {
        let (_, partition) = self.partitions().next()?;
        Some(file_name(partition.parent()?).to_owned())
    }

    /// Returns the days that are completely tiered: they have the record through which another cluster can read them.
    pub fn recorded_days(&self) -> Vec<Date> {
        // An aborted attempt leaves a record that names no manifest.
        let names_manifest = |record: Vec<u8>| String::from_utf8_lossy(&record).contains(".manifest");
        let is_record =
            |path: &PathBuf| path.extension() == Some("day".as_ref()) && fs::read(path).is_ok_and(names_manifest);
        let recorded = self
            .partitions()
            .filter(|(_, folder)| entries(folder).iter().any(is_record));
        recorded.map(|(date, _)| date).collect()
    }

    /// Finds an object that holds the marker of one of these traces, and returns it with that trace.
    pub fn find_marker<'t>(&self, traces: &[&'t Trace]) -> Option<(PathBuf, &'t Trace)> {
        if traces.is_empty() {
            return None;
        }
        let markers: Vec<u8> = traces.iter().flat_map(|trace| trace.marker()).collect();
        let literal = |piece: &[u8]| -> String { piece.iter().flat_map(|byte| escape(*byte)).collect() };
        let literals: Vec<String> = markers.chunks(MARKER_PIECE_BYTES).map(literal).collect();
        let pattern = regex::bytes::Regex::new(&format!("(?-u){}", literals.join("|"))).unwrap();
        let mut objects = self.partitions().flat_map(|(_, folder)| entries(&folder));
        objects.find_map(|object| {
            // The cluster may delete the object meanwhile.
            let bytes = fs::read(&object).ok()?;
            let piece = pattern.find(&bytes)?.as_bytes();
            let has_piece = |trace: &&&Trace| {
                trace
                    .marker()
                    .chunks(MARKER_PIECE_BYTES)
                    .any(|candidate| candidate == piece)
            };
            Some((object, *traces.iter().find(has_piece)?))
        })
    }
}

/// Escapes a byte for a regular expression.
fn escape(byte: u8) -> [char; 4] {
    let digit = |value: u8| char::from_digit(value.into(), 16).expect("a hexadecimal digit");
    ['\\', 'x', digit(byte >> 4), digit(byte & 15)]
}
