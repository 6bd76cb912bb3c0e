//! Where lines go: to a file that may be rotated by renaming it, or to the standard output. All of it blocks.

use std::fs::{File, Metadata, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

/// What people call the standard output. In a container its device may belong to another user.
const STDOUT: [&str; 3] = ["stdout", "-", "/dev/stdout"];

pub(super) enum Output {
    Stdout,
    File {
        path: PathBuf,
        file: File,
        /// The last write failed, and may have left the beginning of a line
        is_torn: bool,
    },
}

impl Output {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        if STDOUT.iter().any(|name| path.as_os_str() == *name) {
            return Ok(Self::Stdout);
        }
        Ok(Self::File {
            file: append_to(path)?,
            path: path.to_owned(),
            is_torn: false,
        })
    }

    /// Appends `line`, which ends as lines do, in one write: several programs may share a file. With `sync` it outlasts a loss of power.
    pub(super) fn write(&mut self, line: &str, sync: bool) -> io::Result<()> {
        let Self::File { path, file, is_torn } = self else {
            return io::stdout().lock().write_all(line.as_bytes());
        };
        let identity = |of: &Metadata| (of.dev(), of.ino());
        if path.metadata().ok().as_ref().map(identity) != Some(identity(&file.metadata()?)) {
            *file = append_to(path)?;
            *is_torn = false;
        }
        if *is_torn {
            file.write_all(b"\n")?;
        }
        let written = file.write_all(line.as_bytes());
        *is_torn = written.is_err();
        written?;
        if sync && file.metadata()?.is_file() {
            file.sync_data()?;
        }
        Ok(())
    }
}

fn append_to(path: &Path) -> io::Result<File> {
    OpenOptions::new().append(true).create(true).mode(0o600).open(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_appended_to_and_made_anew_when_it_was_renamed() {
        let dir = tempfile::tempdir().unwrap();
        let (path, rotated) = (dir.path().join("audit"), dir.path().join("audit.1"));
        Output::open(&path).unwrap().write("a\n", true).unwrap();
        let mut output = Output::open(&path).unwrap();
        output.write("b\n", false).unwrap();
        std::fs::rename(&path, &rotated).unwrap();
        output.write("c\n", false).unwrap();
        let read = |path| std::fs::read_to_string(path).unwrap();
        assert_eq!((read(&rotated), read(&path)), ("a\nb\n".into(), "c\n".into()));
        assert_eq!(path.metadata().unwrap().mode() & 0o777, 0o600);
    }
}
