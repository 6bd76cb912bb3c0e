//! The steps of a pass, in their order. One pass runs at a time.

use crate::engine::block::BlockId;
use crate::engine::error::StorageError;
use crate::engine::store::control::background::{self, blocking};
use crate::engine::store::disk::families;
use crate::engine::store::disk::partition::Partition;
use crate::engine::store::inner::StoreInner;
use common::cluster::{ErasureId, ErasureOrder, ErasureProgress, ErasureStep};
use common::date::Date;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long a pass waits for others to let go of what it has replaced. Then it fails, says why, and is tried again.
const PATIENCE: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(50);

impl StoreInner {
    /// The first two steps, for those orders whose lists are here: no query finds what they name.
    pub(crate) async fn hide_erased(self: &Arc<Self>, orders: Vec<ErasureOrder>) -> Result<(), StorageError> {
        let inner = self.clone();
        let mut orders = blocking(move || inner.close_doors(&orders).map(|()| orders)).await?;
        orders.retain(|order| self.erasures.step(order.id) == Some(ErasureStep::Closed));
        if orders.is_empty() {
            return Ok(());
        }
        self.flush_heads().await?;
        let inner = self.clone();
        background::done(move || inner.hide(&orders)).await
    }

    fn hide(&self, orders: &[ErasureOrder]) -> Result<(), StorageError> {
        // Also where no block holds any of it today. The files still have blocks that were merged, and slots that have moved away.
        let days: Vec<u32> = orders.iter().flat_map(|order| &order.days).copied().collect();
        self.rocks.note_unscoured(&days)?;
        let ids: Vec<ErasureId> = orders.iter().map(|order| order.id).collect();
        let lists: Vec<_> = ids.iter().filter_map(|id| self.erasures.list(*id)).collect();
        self.erase_from_events()?;
        self.erase_from_blocks(&lists, |looked, all| {
            self.erasures.tell(&ids, |progress| progress.blocks = (looked, all));
        })?;
        let tenants: BTreeSet<_> = orders.iter().map(|order| order.tenant).collect();
        for day in self.rocks.unscoured()? {
            tenants
                .iter()
                .try_for_each(|tenant| self.forget_unused_names(day, *tenant))?;
        }
        let hidden = ErasureProgress {
            step: ErasureStep::Hidden,
            ..ErasureProgress::default()
        };
        self.note_step(&ids, &hidden)
    }

    /// The last step, for all that is hidden: no file holds it. Blocks.
    pub(crate) fn clean_erased(&self) -> Result<(), StorageError> {
        let mut hidden = self.erasures.progress();
        hidden.retain(|_, progress| progress.step == ErasureStep::Hidden);
        if hidden.is_empty() {
            return Ok(());
        }
        if self.damages.is_suspect() {
            let why = "RocksDB detected corruption, and rewrites no files until the damaged data has been located";
            return Err(StorageError::Directory(why.to_owned()));
        }
        let days = self.rocks.unscoured()?;
        self.delete_retired(&days)?;
        // RocksDB stops for good where it compacts a file that it cannot read. Damaged days go when they are too old.
        let (spared, sound): (Vec<u32>, Vec<u32>) = days.iter().partition(|day| self.damages.spares(**day));
        let spared = spared
            .into_iter()
            .filter(|day| self.rocks.has_family(&Partition::new(*day).chunks));
        let mut left: Vec<String> = spared.map(|day| format!("partition {}", Date(day))).collect();
        let partitions = sound.into_iter().map(Partition::new);
        let mut names: Vec<String> = partitions.flat_map(|of| [of.chunks, of.index]).collect();
        names.extend([families::WAL, families::EVENTS].map(str::to_owned));
        match self.erase_from_hints()? {
            true => names.push(families::HINTS.to_owned()),
            false => left.push("hints".to_owned()),
        }
        match self.has_quarantined()? {
            true => left.push("quarantined WAL records".to_owned()),
            false => names.push(families::QUARANTINE.to_owned()),
        }
        self.scour(&names)?;
        self.rocks.note_scoured(&days)?;
        let trouble = || {
            format!(
                "damaged files cannot be rewritten, and may still contain the erased data: {}",
                left.join(", ")
            )
        };
        let clean = ErasureProgress {
            step: ErasureStep::Clean,
            trouble: (!left.is_empty()).then(trouble),
            clean_at: Some((self.environment.now)().0 / 1_000_000),
            ..ErasureProgress::default()
        };
        self.note_step(&hidden.into_keys().collect::<Vec<_>>(), &clean)
    }

    /// Deletes the chunks of all blocks of these days that were replaced so far, by whomever.
    fn delete_retired(&self, days: &[u32]) -> Result<(), StorageError> {
        let retired = || -> BTreeSet<(u32, Option<BlockId>)> {
            let retired = self.retired.lock();
            let blocks = retired.blocks.iter().map(|block| (block.day, Some(block.id)));
            let all = blocks.chain(retired.partitions.iter().map(|of| (of.day, None)));
            all.filter(|(day, _)| days.contains(day)).collect()
        };
        let before = retired();
        self.wait_until("a query or a transfer is still reading replaced blocks", || {
            self.purge()?;
            // Whoever has taken blocks off the list holds this lock until their chunks are deleted.
            let _commit = self.commit.lock();
            Ok(retired().is_disjoint(&before))
        })
    }

    fn has_quarantined(&self) -> Result<bool, StorageError> {
        let mut has_any = false;
        self.rocks.scan(families::QUARANTINE, &[], |_, _| {
            has_any = true;
            Ok(())
        })?;
        Ok(has_any)
    }

    /// Has RocksDB rewrite the files of these families that hold what was deleted, and waits until the old ones and its log are gone.
    fn scour(&self, names: &[String]) -> Result<(), StorageError> {
        let logs = self.rocks.log_files()?;
        self.rocks.begin_another_log()?;
        for name in names {
            self.ensure_open()?;
            self.rocks.scour(name)?;
        }
        // A compaction that was cancelled says nothing.
        self.ensure_open()?;
        let mut tables = self.rocks.unused_tables()?;
        self.wait_until("RocksDB has not deleted the files that it has rewritten", || {
            let unused = self.rocks.unused_tables()?;
            tables.retain(|table| unused.contains(table));
            let are_gone = tables.is_empty() && self.rocks.log_files()?.is_disjoint(&logs);
            // Also for tables: one that somebody was reading when it was rewritten is deleted only after the next flush.
            if !are_gone {
                self.rocks.begin_another_log()?;
            }
            Ok(are_gone)
        })
    }

    fn wait_until(
        &self,
        obstacle: &str,
        mut is_over: impl FnMut() -> Result<bool, StorageError>,
    ) -> Result<(), StorageError> {
        let deadline = Instant::now() + PATIENCE;
        while !is_over()? {
            self.ensure_open()?;
            if Instant::now() >= deadline {
                return Err(StorageError::Directory(obstacle.to_owned()));
            }
            std::thread::sleep(PAUSE);
        }
        Ok(())
    }
}
