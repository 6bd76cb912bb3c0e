//! An on-disk FIFO queue of remote write requests.

use common_base::atomic_file;
use metrics::{counter, gauge};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use tokio::sync::Notify;

/// The file extension of queued requests.
const REQUEST_EXTENSION: &str = "request";

/// A directory with one file per request. File names sort chronologically.
pub(super) struct RemoteWriteQueue {
    directory: PathBuf,
    max_bytes: u64,
    /// File sizes by file name.
    files: Mutex<BTreeMap<String, u64>>,
    request_added: Notify,
    request_removed: Notify,
}

impl RemoteWriteQueue {
    /// Opens the queue, including the requests that an earlier process left.
    pub(super) fn open(directory: &Path, max_bytes: u64) -> io::Result<Self> {
        fs::create_dir_all(directory)?;
        let mut files = BTreeMap::new();
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if Path::new(&name)
                .extension()
                .is_some_and(|extension| extension == REQUEST_EXTENSION)
            {
                files.insert(name, entry.metadata()?.len());
            } else if name.starts_with(atomic_file::TEMPORARY_PREFIX) {
                // A leftover only wastes space, so a failure to remove it is no reason not to start.
                let _ = fs::remove_file(entry.path());
            }
        }
        Ok(Self {
            directory: directory.to_owned(),
            max_bytes,
            files: Mutex::new(files),
            request_added: Notify::new(),
            request_removed: Notify::new(),
        })
    }

    /// Returns the queue directory, in which the writer also keeps its other files.
    pub(super) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Adds the requests of the interval that ends at `end`, in milliseconds. They replace earlier requests for the
    /// same interval.
    pub(super) fn add(&self, end: i64, requests: &[Vec<u8>]) -> io::Result<()> {
        for (index, request) in requests.iter().enumerate() {
            let name = format!("{end:016}-{index:06}.{REQUEST_EXTENSION}");
            atomic_file::write(&self.directory.join(&name), request)?;
            self.files.lock().insert(name, request.len() as u64);
        }
        self.enforce_size_limit()?;
        self.update_size_metric();
        self.request_added.notify_one();
        Ok(())
    }

    /// Deletes the oldest requests until the queue is within its size limit.
    fn enforce_size_limit(&self) -> io::Result<()> {
        loop {
            let mut files = self.files.lock();
            if files.values().sum::<u64>() <= self.max_bytes {
                return Ok(());
            }
            let Some((name, _)) = files.pop_first() else {
                return Ok(());
            };
            drop(files);
            fs::remove_file(self.directory.join(name))?;
            counter!("vt_remote_write_dropped_requests_total").increment(1);
        }
    }

    /// Returns the name and body of the oldest request, waiting until there is one.
    pub(super) async fn peek_oldest(&self) -> io::Result<(String, Vec<u8>)> {
        loop {
            let first = self.files.lock().keys().next().cloned();
            let Some(name) = first else {
                self.request_added.notified().await;
                continue;
            };
            match fs::read(self.directory.join(&name)) {
                Ok(request) => return Ok((name, request)),
                // The request was evicted because the queue was full.
                Err(error) if error.kind() == io::ErrorKind::NotFound => drop(self.files.lock().remove(&name)),
                Err(error) => return Err(error),
            }
        }
    }

    /// True if the request is still queued.
    pub(super) fn contains(&self, name: &str) -> bool {
        self.files.lock().contains_key(name)
    }

    /// Waits until the queue is empty.
    pub(super) async fn wait_until_empty(&self) {
        loop {
            let removed = self.request_removed.notified();
            if self.files.lock().is_empty() {
                return;
            }
            removed.await;
        }
    }

    /// Deletes all requests. Used when the lease holder will write them again.
    pub(super) fn clear(&self) -> io::Result<()> {
        let names: Vec<String> = self.files.lock().keys().cloned().collect();
        names.iter().try_for_each(|name| self.remove(name))
    }

    /// Removes a request that no longer needs to be sent.
    pub(super) fn remove(&self, name: &str) -> io::Result<()> {
        self.files.lock().remove(name);
        self.request_removed.notify_waiters();
        self.update_size_metric();
        match fs::remove_file(self.directory.join(name)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    fn update_size_metric(&self) {
        let bytes: u64 = self.files.lock().values().sum();
        gauge!("vt_remote_write_queue_bytes").set(bytes as f64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn opening_removes_the_temporary_file_of_a_crash() {
        let directory = tempfile::tempdir().unwrap();
        let leftover = directory
            .path()
            .join(format!("{}a1b2c3", atomic_file::TEMPORARY_PREFIX));
        fs::write(&leftover, "torn").unwrap();
        let queue = RemoteWriteQueue::open(directory.path(), 1_000).unwrap();
        assert!(queue.files.lock().is_empty() && !leftover.exists());
    }
}
