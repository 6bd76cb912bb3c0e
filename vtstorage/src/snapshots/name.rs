//! Snapshot names and backup ids.

use common_model::time::UnixNanos;
use std::fmt;
use std::str::FromStr;

const MAX_LENGTH: usize = 64;

/// A snapshot name: 1 to 64 ASCII letters, digits, `-` and `_`. It is a valid directory name on any file system and
/// allows no path traversal.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct SnapshotName(String);

/// The error for a string that is not a valid snapshot name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a snapshot name must have 1 to {MAX_LENGTH} letters, digits, '-' and '_', got {0:?}")]
pub struct InvalidSnapshotName(String);

impl SnapshotName {
    /// Generates a name from a timestamp, in nanoseconds since 1970.
    pub fn from_timestamp(now: UnixNanos) -> Self {
        Self(format!("at-{}", now.0))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for SnapshotName {
    type Err = InvalidSnapshotName;

    fn from_str(text: &str) -> Result<Self, InvalidSnapshotName> {
        if !is_identifier(text) {
            return Err(InvalidSnapshotName(text.chars().take(2 * MAX_LENGTH).collect()));
        }
        Ok(Self(text.to_owned()))
    }
}

/// The id that all snapshots of one backup share. The caller generates it randomly.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BackupId(String);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("backup_id must have 1 to {MAX_LENGTH} letters, digits, '-' and '_'")]
pub struct InvalidBackupId;

impl FromStr for BackupId {
    type Err = InvalidBackupId;

    fn from_str(text: &str) -> Result<Self, InvalidBackupId> {
        is_identifier(text)
            .then(|| Self(text.to_owned()))
            .ok_or(InvalidBackupId)
    }
}

impl fmt::Display for BackupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

fn is_identifier(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
    (1..=MAX_LENGTH).contains(&text.len()) && text.bytes().all(is_allowed)
}

impl fmt::Display for SnapshotName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_allow_no_path_traversal() {
        for name in ["a", "Monday-2026_11", &"x".repeat(MAX_LENGTH)] {
            assert_eq!(name.parse::<SnapshotName>().unwrap().as_str(), name);
        }
        for text in [
            "",
            ".",
            "..",
            "../a",
            "a/b",
            "a b",
            "ä",
            "a\0",
            ".making",
            &"x".repeat(MAX_LENGTH + 1),
        ] {
            assert!(text.parse::<SnapshotName>().is_err(), "{text:?}");
        }
        let generated = SnapshotName::from_timestamp(UnixNanos(17));
        assert_eq!(generated.to_string().parse(), Ok(generated));
    }
}
