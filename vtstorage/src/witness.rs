//! A witness beside a store's log: a small file that says how far the log had come, and how the process ended. A store
//! opens with what it finds in its log. That something is missing (the host stopped before it was on the disk, the disk
//! lost it, a bit changed) can only be told by somebody else.

use serde::{Deserialize, Serialize};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use xxhash_rust::xxh3::xxh3_64;

/// What the file says.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Testimony {
    /// The number of the last mark that is in the log for sure
    pub(crate) mark: u64,
    /// Which start of the host it was
    pub(crate) boot: String,
    /// Whether what was acknowledged after the mark may not be on the disk yet
    pub(crate) unsynced: bool,
    /// Whether the process ended in order
    pub(crate) ended: bool,
}

/// An open file. It is written in place, within one sector of the disk, so that it is never half written.
#[derive(Debug)]
pub(crate) struct Witness(File);

const LABEL: &str = "vtstorage witness 1 ";
const LENGTH: usize = 512;

/// Names the present start of the host; empty where the system does not tell.
pub(crate) fn boot_id() -> String {
    let id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id");
    id.unwrap_or_default().trim().to_owned()
}

impl Witness {
    /// Opens the file, or makes it. Gives what it says; nothing where it is new or cannot be understood.
    ///
    /// # Errors
    /// When it can neither be read nor made.
    pub(crate) fn open(path: &Path) -> io::Result<(Self, Option<Testimony>)> {
        let said = match std::fs::read(path) {
            Ok(bytes) => Some(bytes),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        };
        let testimony = said.as_deref().and_then(parse);
        if said.is_some_and(|said| !said.is_empty()) && testimony.is_none() {
            tracing::warn!(path = %path.display(), "cannot verify the WAL: the sync marker is corrupt");
        }
        let file = OpenOptions::new().create(true).truncate(false).write(true).open(path)?;
        Ok((Self(file), testimony))
    }

    /// Says something else from now on.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub(crate) fn say(&self, testimony: &Testimony) -> io::Result<()> {
        let fields = serde_json::to_string(testimony)?;
        let text = format!("{LABEL}{:016x} {fields}", xxh3_64(fields.as_bytes()));
        self.0
            .write_all_at(format!("{text:<width$}\n", width = LENGTH - 1).as_bytes(), 0)
    }

    /// Has what was said last outlive a power cut.
    ///
    /// # Errors
    /// When the disk fails.
    pub(crate) fn sync(&self) -> io::Result<()> {
        self.0.sync_data()
    }
}

fn parse(bytes: &[u8]) -> Option<Testimony> {
    let text = std::str::from_utf8(bytes).ok()?.trim_end();
    let (sum, fields) = text.strip_prefix(LABEL)?.split_once(' ')?;
    let is_sound = u64::from_str_radix(sum, 16).ok()? == xxh3_64(fields.as_bytes());
    serde_json::from_str(fields).ok().filter(|_| is_sound)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_says_what_was_said_last() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("witness");
        let (witness, said) = Witness::open(&path).unwrap();
        assert_eq!(said, None);
        let mut testimony = Testimony {
            mark: u64::MAX,
            boot: boot_id(),
            unsynced: false,
            ended: false,
        };
        witness.say(&testimony).unwrap();
        (testimony.mark, testimony.ended) = (7, true);
        witness.say(&testimony).unwrap();
        witness.sync().unwrap();
        assert_eq!(std::fs::metadata(&path).unwrap().len(), LENGTH as u64);
        assert_eq!(Witness::open(&path).unwrap().1, Some(testimony));
        let text = std::fs::read_to_string(&path).unwrap();
        std::fs::write(&path, text.replace(":7", ":8")).unwrap();
        assert_eq!(Witness::open(&path).unwrap().1, None, "a changed bit is noticed");
    }
}
