//! The remote write checkpoint in a data directory. It changes every interval and grows with the number of series, so it
//! is not part of the Raft state. A standalone store that becomes a cluster node keeps its file.

use bytes::Bytes;
use common_base::atomic_file;
use common_plan::contract::WriteError;
use std::io;
use std::path::{Path, PathBuf};

#[derive(Clone, Debug)]
pub struct CheckpointFile(PathBuf);

impl CheckpointFile {
    pub const NAME: &str = "remote-write-checkpoint";

    pub fn new(directory: &Path) -> Self {
        Self(directory.join(Self::NAME))
    }

    /// # Errors
    /// Fails on a disk error.
    pub async fn store(&self, checkpoint: Bytes) -> Result<(), WriteError> {
        self.access(move |path| atomic_file::write(path, &checkpoint)).await
    }

    /// Returns no bytes if there is no checkpoint.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub async fn load(&self) -> Result<Bytes, WriteError> {
        let read = |path: &Path| match std::fs::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            read => read,
        };
        self.access(read).await.map(Bytes::from)
    }

    async fn access<T: Send + 'static>(
        &self,
        operation: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> Result<T, WriteError> {
        let path = self.0.clone();
        let result = tokio::task::spawn_blocking(move || operation(&path)).await;
        let result = result.unwrap_or_else(|error| Err(error.into()));
        result.map_err(|error| WriteError::Unavailable(format!("{}: {error}", self.0.display())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_next_process_reads_the_last_checkpoint() {
        let directory = tempfile::tempdir().unwrap();
        let file = CheckpointFile::new(directory.path());
        assert!(file.load().await.unwrap().is_empty());
        file.store(Bytes::from_static(b"the first one")).await.unwrap();
        file.store(Bytes::from_static(b"the last")).await.unwrap();
        assert_eq!(CheckpointFile::new(directory.path()).load().await.unwrap(), "the last");
    }
}
