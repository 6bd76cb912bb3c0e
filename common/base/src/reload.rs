//! Values that are loaded from files and reloaded when the files change, such as certificates and access rules. This
//! module does not interpret the file contents.

use arc_swap::{ArcSwap, Guard};
use ring::digest::{Context, Digest, SHA256};
use std::fmt::{self, Display};
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// How often the files are checked for changes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The latest value that was loaded successfully. Clones share it, and the files are watched until the last clone is
/// dropped.
pub struct HotReloaded<T>(Arc<ArcSwap<T>>);

impl<T> Clone for HotReloaded<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

/// Wraps a constant value that does not depend on any file.
impl<T> From<T> for HotReloaded<T> {
    fn from(value: T) -> Self {
        Self(Arc::new(ArcSwap::from_pointee(value)))
    }
}

/// Omits the value, which may be secret.
impl<T> fmt::Debug for HotReloaded<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HotReloaded").finish_non_exhaustive()
    }
}

impl<T: Send + Sync + 'static> HotReloaded<T> {
    /// Calls `load`, which reads the files, now and whenever their contents change. If a reload fails, the error is
    /// logged and counted, and the previous value is kept. `name` identifies the value in logs and metrics. Must be
    /// called within a Tokio runtime.
    ///
    /// # Errors
    /// Returns the error of the first call to `load`.
    pub fn watch<E: Display + 'static>(
        name: &'static str,
        files: Vec<PathBuf>,
        load: impl Fn() -> Result<T, E> + Send + Sync + 'static,
    ) -> Result<Self, E> {
        let last_fingerprint = fingerprint(&files);
        let value = Arc::new(ArcSwap::from_pointee(load()?));
        let watcher = FileReloadTask {
            name,
            files,
            load: Box::new(load),
            value: Arc::downgrade(&value),
        };
        tokio::spawn(watcher.run(last_fingerprint));
        Ok(Self(value))
    }

    /// Returns the current value.
    pub fn load(&self) -> Guard<Arc<T>> {
        self.0.load()
    }

    /// Returns the current value as an `Arc`, which may be held for a long time.
    pub fn load_full(&self) -> Arc<T> {
        self.0.load_full()
    }
}

struct FileReloadTask<T, E> {
    name: &'static str,
    files: Vec<PathBuf>,
    load: Box<dyn Fn() -> Result<T, E> + Send + Sync>,
    value: Weak<ArcSwap<T>>,
}

impl<T: Send + Sync + 'static, E: Display + 'static> FileReloadTask<T, E> {
    async fn run(self, mut last_fingerprint: FileFingerprints) {
        let watcher = Arc::new(self);
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            if watcher.value.strong_count() == 0 {
                return;
            }
            let task = watcher.clone();
            // The files may be on a slow disk.
            match tokio::task::spawn_blocking(move || task.reload_if_changed(last_fingerprint)).await {
                Ok(current) => last_fingerprint = current,
                Err(_) => return,
            }
        }
    }

    fn reload_if_changed(&self, last_fingerprint: FileFingerprints) -> FileFingerprints {
        let current = fingerprint(&self.files);
        if fingerprints_equal(&current, &last_fingerprint) {
            return current;
        }
        let Some(value) = self.value.upgrade() else {
            return current;
        };
        match (self.load)() {
            Ok(loaded) => {
                value.store(Arc::new(loaded));
                metrics::counter!("vt_file_reloads_total", "what" => self.name).increment(1);
                tracing::info!("reloaded the {}", self.name);
            }
            Err(error) => {
                metrics::counter!("vt_file_reload_errors_total", "what" => self.name).increment(1);
                tracing::error!("cannot reload the {}, keeping the previous version: {error}", self.name);
            }
        }
        current
    }
}

/// Digests of the files' contents, with `None` for unreadable files. The contents may be secret and are not kept.
type FileFingerprints = Vec<Option<Digest>>;

fn fingerprint(files: &[PathBuf]) -> FileFingerprints {
    let digest = |file: &PathBuf| {
        let bytes = std::fs::read(file).ok()?;
        let mut context = Context::new(&SHA256);
        context.update(&bytes);
        Some(context.finish())
    };
    files.iter().map(digest).collect()
}

fn fingerprints_equal(one: &FileFingerprints, other: &FileFingerprints) -> bool {
    let bytes = |digest: &Option<Digest>| digest.map(|digest| digest.as_ref().to_vec());
    one.iter().map(bytes).eq(other.iter().map(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    async fn wait_until(mut condition: impl FnMut() -> bool) {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn changed_file_is_reloaded_and_invalid_file_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("number");
        fs::write(&path, "1").unwrap();
        let read = {
            let path = path.clone();
            move || fs::read_to_string(&path).unwrap_or_default().parse::<u32>()
        };
        let live = HotReloaded::watch("number", vec![path.clone()], read).unwrap();
        assert_eq!(**live.load(), 1);
        fs::write(&path, "2").unwrap();
        wait_until(|| **live.load() == 2).await;
        fs::write(&path, "x").unwrap();
        tokio::time::sleep(2 * POLL_INTERVAL).await;
        assert_eq!(**live.load(), 2);
        fs::remove_file(&path).unwrap();
        fs::write(&path, "3").unwrap();
        wait_until(|| **live.load() == 3).await;
    }

    #[tokio::test]
    async fn failed_initial_load_is_an_error() {
        let result = HotReloaded::<u8>::watch("nothing", Vec::new(), || Err("no"));
        assert_eq!(result.err(), Some("no"));
    }
}
