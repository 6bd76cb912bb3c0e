//! Threads for blocking work. Work that can wait (merges, rebalancing, scrubbing) runs on low-priority threads, which
//! yield the CPU to queries and ingestion under contention.

use tokio::sync::oneshot;
use vtstorage_disk::error::StorageError;

/// The `nice` value of background threads: under contention they get about a tenth of the CPU time of other threads.
const NICENESS: i32 = 10;

/// Lowers the priority of the calling thread. This is permanent, because a process may not be allowed to raise it
/// again.
pub fn lower_thread_priority() {
    // `None` means the caller, which on Linux is only this thread; elsewhere it would be the whole process. If the call
    // is denied, background work runs at normal priority.
    if cfg!(target_os = "linux") {
        let _ = rustix::process::setpriority_process(None, NICENESS);
    }
}

/// Spawns `work` on a new low-priority thread.
///
/// # Errors
/// If the thread cannot be spawned.
pub(crate) fn spawn(work: impl FnOnce() + Send + 'static) -> Result<(), StorageError> {
    let thread = std::thread::Builder::new().name("vt-background".into());
    let started = thread.spawn(|| {
        lower_thread_priority();
        work();
    });
    started.map(|_| ()).map_err(thread_spawn_error)
}

/// Like `spawn`, but waits for the result.
///
/// # Errors
/// The errors of `work` and of `spawn`.
pub async fn run<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, StorageError> + Send + 'static,
) -> Result<T, StorageError> {
    let (sender, receiver) = oneshot::channel();
    // The caller may have stopped waiting.
    spawn(move || drop(sender.send(work())))?;
    receiver.await.map_err(|_| StorageError::Closed)?
}

/// Runs blocking work that a caller is waiting for, such as a disk write.
///
/// # Errors
/// The errors of `work`.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, StorageError> + Send + 'static,
) -> Result<T, StorageError> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|_| StorageError::Closed)?
}

pub fn thread_spawn_error(e: std::io::Error) -> StorageError {
    StorageError::ThreadSpawn(e.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn background_work_runs_at_low_priority_and_returns_its_result() {
        let niceness = || rustix::process::getpriority_process(None).unwrap();
        let before = niceness();
        assert_eq!(run(move || Ok(niceness())).await.unwrap(), before.max(NICENESS));
        assert_eq!(niceness(), before, "the caller's priority must not change");
        assert!(matches!(
            run::<()>(|| Err(StorageError::Closed)).await,
            Err(StorageError::Closed)
        ));
    }
}
