//! The destination of the audit log: standard output, or a file that can be rotated by renaming it. All operations
//! block.

use std::fs::{File, Metadata, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

/// Paths that mean standard output. They are not opened as files, because in a container the device may belong to
/// another user.
const STDOUT_PATHS: [&str; 3] = ["stdout", "-", "/dev/stdout"];

pub(super) enum AuditOutput {
    Stdout,
    File {
        path: PathBuf,
        file: File,
        /// True if the last write failed and may have left a partial line.
        is_torn: bool,
    },
}

impl AuditOutput {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        if STDOUT_PATHS.iter().any(|name| path.as_os_str() == *name) {
            return Ok(Self::Stdout);
        }
        Ok(Self::File {
            file: append_to(path)?,
            path: path.to_owned(),
            is_torn: false,
        })
    }

    /// Appends `line`, which must end with a newline. Uses a single write, because several processes may share the
    /// file. With `sync`, the line survives a power loss.
    pub(super) fn write(&mut self, line: &str, sync: bool) -> io::Result<()> {
        let Self::File { path, file, is_torn } = self else {
            return io::stdout().lock().write_all(line.as_bytes());
        };
        let identity = |metadata: &Metadata| (metadata.dev(), metadata.ino());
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
    fn file_is_appended_to_and_recreated_after_a_rename() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("audit");
        let rotated = dir.path().join("audit.1");
        AuditOutput::open(&path).unwrap().write("a\n", true).unwrap();
        let mut output = AuditOutput::open(&path).unwrap();
        output.write("b\n", false).unwrap();
        std::fs::rename(&path, &rotated).unwrap();
        output.write("c\n", false).unwrap();
        let read = |path| std::fs::read_to_string(path).unwrap();
        assert_eq!((read(&rotated), read(&path)), ("a\nb\n".into(), "c\n".into()));
        assert_eq!(path.metadata().unwrap().mode() & 0o777, 0o600);
    }
}
