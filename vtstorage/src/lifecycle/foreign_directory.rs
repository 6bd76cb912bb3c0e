//! Keeps a new store out of the data directory of VictoriaTraces. The node would serve none of its spans, and deleting
//! that directory after the migration would delete the new store too.

use std::io;
use std::path::Path;

/// Fails if `path`, the node's `--storageDataPath`, holds data of VictoriaTraces and no store. Writes nothing.
pub(super) fn reject_foreign_directory(path: &Path) -> io::Result<()> {
    let is_foreign = path.join("partitions").is_dir() && path.join("flock.lock").exists();
    if !is_foreign || path.join("data").try_exists()? {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "{} holds the data of VictoriaTraces, which vt cannot open: set --storageDataPath to a new directory, and copy \
         the spans with `vtctl import --victoriatraces URL`",
        path.display()
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn only_a_new_store_is_rejected_in_a_directory_of_victoria_traces() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path();
        reject_foreign_directory(&path.join("missing")).unwrap();
        fs::create_dir(path.join("partitions")).unwrap();
        reject_foreign_directory(path).unwrap();

        fs::write(path.join("flock.lock"), "").unwrap();
        let message = reject_foreign_directory(path).unwrap_err().to_string();
        assert!(message.contains("vtctl import"), "{message}");

        fs::create_dir(path.join("data")).unwrap();
        reject_foreign_directory(path).unwrap();
    }
}
