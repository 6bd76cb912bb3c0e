//! The thread that syncs the log and puts marks into it.

use crate::engine::error::StorageError;
use crate::engine::store::inner::StoreInner;
use crate::engine::store::setup::config::WalSync;
use std::time::{Duration, Instant};

/// Between two syncs, where nobody waits for one.
const TICK: Duration = Duration::from_secs(1);

impl StoreInner {
    /// Syncs the log: when somebody waits for it, or each second.
    pub(crate) fn run_syncs(&self) {
        let (mut marked, mut writes) = (Instant::now(), 0);
        while self.syncer.signal.wait(TICK) {
            let is_due = marked.elapsed() >= TICK && self.syncer.writes() > writes && !self.rocks.is_full();
            if is_due {
                (marked, writes) = (Instant::now(), self.syncer.writes());
            }
            if let Err(e) = self.sync_log(is_due) {
                tracing::error!(error = %e, "cannot sync the WAL to disk: a power failure may lose acknowledged spans");
                self.counters.sync_failures.increment();
            }
        }
        self.syncer.end();
    }

    /// Puts a mark into the log if it `is_due`, and syncs it as far as the flags ask for that.
    fn sync_log(&self, is_due: bool) -> Result<(), StorageError> {
        let mark = match is_due {
            true => Some(self.log_marks.put(&self.rocks, (self.environment.now)())?),
            false => None,
        };
        if self.config.storage_wal_sync == WalSync::Off && !self.syncer.is_awaited() {
            return Ok(());
        }
        self.syncer.sync(&self.rocks)?;
        mark.map_or(Ok(()), |mark| self.log_marks.reached(mark))
    }
}
