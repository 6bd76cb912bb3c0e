//! Runs backup operations as tasks that a client polls, because they may take longer than a connection lasts. A task
//! that is no longer polled is canceled, so killing `vtctl` stops its work.

use super::error::BackupError;
use common_base::error_code::ErrorCode;
use common_server::api::backups::{BackupTaskId, BackupTaskStatus};
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::Value;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

/// A task, or its result, is dropped when nobody has polled it for this long.
const ABANDON_AFTER: Duration = Duration::from_secs(60);
/// How long a poll waits for the task to end.
const POLL_WAIT: Duration = Duration::from_secs(2);
const MAX_RUNNING_TASKS: usize = 8;

/// The number of bytes that an operation has processed.
#[derive(Default)]
pub(super) struct TaskProgress {
    done_bytes: AtomicU64,
    total_bytes: AtomicU64,
}

impl TaskProgress {
    pub(super) fn add_total(&self, bytes: u64) {
        self.total_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn add_done(&self, bytes: u64) {
        self.done_bytes.fetch_add(bytes, Ordering::Relaxed);
    }
}

#[derive(Clone)]
struct TaskFailure {
    message: String,
    code: Option<ErrorCode>,
}

impl From<BackupError> for TaskFailure {
    fn from(error: BackupError) -> Self {
        Self {
            message: error.to_string(),
            code: error.code(),
        }
    }
}

#[derive(Default)]
struct BackupTask {
    progress: Arc<TaskProgress>,
    outcome: watch::Sender<Option<Result<Value, TaskFailure>>>,
    polled: Notify,
}

impl BackupTask {
    async fn wait_until_abandoned(&self) {
        while timeout(ABANDON_AFTER, self.polled.notified()).await.is_ok() {}
    }
}

#[derive(Clone, Default)]
pub(super) struct BackupTasks {
    tasks: Arc<Mutex<HashMap<String, Arc<BackupTask>>>>,
}

impl BackupTasks {
    /// Starts a task. `operation` names it in the log.
    pub(super) fn start<T, F>(
        &self,
        operation: &'static str,
        work: impl FnOnce(Arc<TaskProgress>) -> F,
    ) -> Result<BackupTaskId, BackupError>
    where
        T: Serialize,
        F: Future<Output = Result<T, BackupError>> + Send + 'static,
    {
        let id = format!("{:016x}", rand::random::<u64>());
        let task = Arc::<BackupTask>::default();
        let mut tasks = self.tasks.lock();
        if tasks.values().filter(|task| task.outcome.borrow().is_none()).count() >= MAX_RUNNING_TASKS {
            return Err(BackupError::TooManyTasks);
        }
        tasks.insert(id.clone(), task.clone());
        drop(tasks);
        let work = work(task.progress.clone());
        let work = async move { Ok::<_, BackupError>(serde_json::to_value(work.await?)?) };
        tokio::spawn(self.clone().run(operation, id.clone(), task, work));
        Ok(BackupTaskId { task: id })
    }

    async fn run(
        self,
        operation: &'static str,
        id: String,
        task: Arc<BackupTask>,
        work: impl Future<Output = Result<Value, BackupError>>,
    ) {
        let outcome = tokio::select! {
            outcome = work => Some(outcome),
            () = task.wait_until_abandoned() => None,
        };
        if let Some(outcome) = outcome {
            if let Err(error) = &outcome {
                tracing::warn!(operation, %error, "a backup operation failed");
            }
            task.outcome.send_replace(Some(outcome.map_err(TaskFailure::from)));
            // The result stays available, in case the response that carries it is lost.
            task.wait_until_abandoned().await;
        } else {
            tracing::warn!(operation, "canceled a backup operation, because its client is gone");
        }
        self.tasks.lock().remove(&id);
    }

    /// Waits briefly for a task to end, and returns its status. Returns `None` if there is no such task.
    pub(super) async fn poll(&self, id: &str) -> Option<BackupTaskStatus> {
        let task = self.tasks.lock().get(id).cloned()?;
        task.polled.notify_one();
        let mut outcomes = task.outcome.subscribe();
        let _ = timeout(POLL_WAIT, outcomes.wait_for(Option::is_some)).await;
        let outcome = outcomes.borrow().clone();
        let failure = outcome.as_ref().and_then(|outcome| outcome.as_ref().err());
        Some(BackupTaskStatus {
            done_bytes: task.progress.done_bytes.load(Ordering::Relaxed),
            total_bytes: task.progress.total_bytes.load(Ordering::Relaxed),
            error: failure.map(|failure| failure.message.clone()),
            error_code: failure
                .and_then(|failure| failure.code)
                .map(|code| code.name().to_owned()),
            result: outcome.and_then(Result::ok),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::oneshot;

    #[tokio::test(start_paused = true)]
    async fn a_failed_task_reports_its_error_code() {
        let tasks = BackupTasks::default();
        let failing = |_| std::future::ready(Err::<(), _>(BackupError::Exists("daily".to_owned())));
        let id = tasks.start("test", failing).unwrap().task;
        let status = tasks.poll(&id).await.unwrap();
        assert_eq!(status.error.as_deref(), Some("backup daily already exists"));
        assert_eq!(status.error_code.as_deref(), Some("backup_conflict"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_task_runs_only_while_it_is_polled() {
        let tasks = BackupTasks::default();
        let (held, dropped) = oneshot::channel::<()>();
        let endless = |_| async move {
            let _held = held;
            std::future::pending::<Result<(), BackupError>>().await
        };
        let id = tasks.start("test", endless).unwrap().task;
        for _ in 0..3 * ABANDON_AFTER.as_secs() / POLL_WAIT.as_secs() {
            assert_eq!(tasks.poll(&id).await, Some(BackupTaskStatus::default()));
        }
        dropped.await.unwrap_err();
        assert_eq!(tasks.poll(&id).await, None);
    }
}
