//! The progress of an import, which can be saved in a file so that the import can resume.

use common_base::atomic_file;
use common_model::time::UnixNanos;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// An import that is killed repeats at most this much work, plus its last request.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
pub(crate) enum CheckpointError {
    #[error("checkpoint {0:?}: {1}")]
    Io(PathBuf, io::Error),
    #[error("{0:?} exists and is not an import checkpoint ({1}). Choose another --checkpoint")]
    Invalid(PathBuf, serde_json::Error),
    #[error("checkpoint {0:?} belongs to an import with {1}. Use the same flags, or another --checkpoint")]
    OtherImport(PathBuf, String),
}

/// The totals that the command prints.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct ImportCounts {
    pub(super) accepted: u64,
    /// Spans that the node rejected or that cannot be read.
    pub(super) rejected: u64,
    /// Spans outside `--start` and `--end`.
    pub(super) skipped: u64,
    /// Parts of the input in which an unknown number of spans is lost: damaged records and incomplete responses.
    pub(super) errors: u64,
}

/// The progress of one file, or of one tenant of a backend. Everything before the position has been acknowledged.
#[derive(Serialize, Deserialize, Clone, Default, Debug)]
pub(super) struct InputProgress {
    pub(super) counts: ImportCounts,
    /// A number of records for a file, and Unix nanoseconds for a backend.
    pub(super) position: u64,
    /// The service that `position` applies to, or empty for all. Only earlier releases name one.
    pub(super) service: String,
    pub(super) is_complete: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct CheckpointContent {
    /// The flags that must not change between runs.
    settings: String,
    /// Missing in the checkpoints of 0.4.0, which has no relative times.
    #[serde(default = "UnixNanos::now")]
    started_at: UnixNanos,
    inputs: BTreeMap<String, InputProgress>,
}

pub(super) struct ImportCheckpoint {
    /// `None` if the progress is only kept in memory.
    path: Option<PathBuf>,
    content: CheckpointContent,
    saved_at: Instant,
}

impl ImportCheckpoint {
    /// Reads the file if it exists. `describe_settings` receives the value of [`Self::started_at`].
    pub(super) fn open(
        path: Option<&Path>,
        now: UnixNanos,
        describe_settings: impl Fn(UnixNanos) -> String,
    ) -> Result<Self, CheckpointError> {
        let mut content = CheckpointContent {
            settings: describe_settings(now),
            started_at: now,
            inputs: BTreeMap::new(),
        };
        if let Some(path) = path
            && let Some(saved) = read_content(path)?
        {
            if saved.settings != describe_settings(saved.started_at) {
                return Err(CheckpointError::OtherImport(path.to_owned(), saved.settings));
            }
            content = saved;
        }
        Ok(Self {
            path: path.map(Path::to_owned),
            content,
            saved_at: Instant::now(),
        })
    }

    /// The time of the first run. Relative times refer to it, so that a resumed import keeps its time range.
    pub(super) fn started_at(&self) -> UnixNanos {
        self.content.started_at
    }

    /// Forgets all other inputs, such as earlier versions of a file that has changed.
    pub(super) fn retain_inputs(&mut self, is_wanted: impl Fn(&str) -> bool) {
        self.content.inputs.retain(|key, _| is_wanted(key));
    }

    pub(super) fn has_progress(&self) -> bool {
        !self.content.inputs.is_empty()
    }

    pub(super) fn progress(&self, key: &str) -> InputProgress {
        self.content.inputs.get(key).cloned().unwrap_or_default()
    }

    pub(super) fn record(&mut self, key: &str, progress: &InputProgress) -> Result<(), CheckpointError> {
        let is_first = self.content.inputs.is_empty();
        self.content.inputs.insert(key.to_owned(), progress.clone());
        if is_first || self.saved_at.elapsed() >= SAVE_INTERVAL {
            self.save()?;
        }
        Ok(())
    }

    pub(super) fn totals(&self) -> ImportCounts {
        let mut totals = ImportCounts::default();
        for InputProgress { counts, .. } in self.content.inputs.values() {
            totals.accepted += counts.accepted;
            totals.rejected += counts.rejected;
            totals.skipped += counts.skipped;
            totals.errors += counts.errors;
        }
        totals
    }

    /// Replaces the file atomically.
    pub(super) fn save(&mut self) -> Result<(), CheckpointError> {
        self.saved_at = Instant::now();
        let Some(path) = &self.path else {
            return Ok(());
        };
        let write = || atomic_file::write(path, &serde_json::to_vec(&self.content)?);
        write().map_err(|error| CheckpointError::Io(path.clone(), error))
    }

    pub(super) fn delete(&self) -> Result<(), CheckpointError> {
        match &self.path {
            Some(path) if path.exists() => {
                fs::remove_file(path).map_err(|error| CheckpointError::Io(path.clone(), error))
            }
            _ => Ok(()),
        }
    }
}

fn read_content(path: &Path) -> Result<Option<CheckpointContent>, CheckpointError> {
    match File::open(path) {
        Ok(file) => serde_json::from_reader(io::BufReader::new(file))
            .map(Some)
            .map_err(|error| CheckpointError::Invalid(path.to_owned(), error)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(CheckpointError::Io(path.to_owned(), error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resumed_import_keeps_the_time_of_its_first_run() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("checkpoint");
        let open = |now: u64, age: u64| {
            ImportCheckpoint::open(Some(&path), UnixNanos(now), |time| format!("--start {}", time.0 - age))
        };
        open(100, 10).unwrap().save().unwrap();
        assert_eq!(open(200, 10).unwrap().started_at(), UnixNanos(100));
        assert!(matches!(open(200, 20), Err(CheckpointError::OtherImport(..))));
    }

    #[test]
    fn checkpoint_without_a_start_time_is_accepted() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("checkpoint");
        fs::write(&path, r#"{"settings":"--start 90","inputs":{}}"#).unwrap();
        assert!(ImportCheckpoint::open(Some(&path), UnixNanos(200), |_| "--start 90".to_owned()).is_ok());
    }
}
