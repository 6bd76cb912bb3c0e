//! The metadata store of a standalone store. It holds the [`ClusterState`] of a cluster of one member, changes it with
//! the same [`ClusterState::apply`] as Raft does, and keeps it in one `record`. It is part of the store so that
//! snapshots contain it, and so that the maintenance thread can free disk space without waiting for another task.
//!
//! Each change is computed on a copy, persisted, applied to the rest of the store, and published, in this order. So
//! nothing is deleted on the basis of a state that a crash could undo. A full disk is the only exception.

mod migration;
mod record;
mod retention;
#[cfg(test)]
mod tests;
mod unused;

pub use retention::UNLIMITED_RETENTION;
pub use unused::UnusedStore;

use crate::store::control::standalone::StandaloneWriter;
use crate::store::inner::StoreInner;
use crate::store::policy::retention::IngestWindow;
use common_cluster::{
    ClusterCommand, ClusterState, CommandRejection, CountdownTick, DataLoss, DownsamplingState, LossCause,
    STANDALONE_NODE, TrashState, apply_standalone_retention,
};
use common_model::date::Date;
use common_model::time::UnixNanos;
use common_model::today::{ClockEvidence, CurrentTimeBounds};
use record::LifecycleRecord;
use retention::{StoredRetentionState, resolve_at_startup};
use std::sync::Arc;
use std::time::Duration;
use vtstorage_disk::error::StorageError;

/// Interval at which the countdowns of the trash are persisted. A restart extends them by at most this much.
const PERSIST_INTERVAL: Duration = Duration::from_secs(60);

/// How a new state is persisted.
#[derive(Clone, Copy)]
enum Durability {
    /// The change fails unless it is on disk.
    Synced,
    /// The change also takes effect on a full disk, where it may be the only way to free space. A later round persists
    /// it then.
    BestEffort,
}

impl StoreInner {
    /// Loads the state. Must be called after the WAL is replayed, and before any query.
    pub(crate) fn load_standalone_state(&self, is_restored: bool) -> Result<(), StorageError> {
        let record = match LifecycleRecord::read(&self.rocks)? {
            Some(record) => record,
            None => migration::read_separate_records(&self.rocks)?,
        };
        let mut state = self.state_at_startup(record);
        state.restore_hold |= is_restored;
        let evicted_before = migration::read_evicted_before(&self.rocks);
        state.losses.evicted_before = state.losses.evicted_before.max(evicted_before);
        let mut writer = self.standalone.writer.lock();
        writer.aged_until = (self.context.environment.uptime)();
        if *state.downsampling != DownsamplingState::default() {
            self.variants.set_standalone_state(Some(state.downsampling.clone()));
        }
        *self.tiering.cold_partitions.lock() = state.tiering.clone();
        self.standalone.states.send_replace(Some(state.clone().into()));
        if self.context.config.is_cluster_member {
            // Until the cluster has decided, nothing is dropped, whether by this node's flags and clock or for disk
            // space: this node would diverge from its replicas.
            self.retention_floor
                .set_from_cluster(Date::MIN, TrashState::default(), Arc::default(), None);
            return Ok(());
        }
        // Persisted now: if a new store is killed soon, old spans that it accepted must not determine the date at the
        // next start.
        self.commit_standalone(&mut writer, state, Durability::BestEffort)
    }

    /// Combines the record with the flags, and derives what it lacks.
    fn state_at_startup(&self, record: LifecycleRecord) -> ClusterState {
        let clock = self.context.now().day();
        let today = record.today.unwrap_or_else(|| match self.heads.view().newest_day() {
            Date::MIN => clock,
            newest => newest.min(clock),
        });
        let first_day = self.first_day_with_spans(record.tiering.days.keys().next());
        let stored = StoredRetentionState {
            recorded: record.retention(),
            oldest_age: first_day.map(|day| today.days_since(day).into()),
        };
        let flag = self.context.config.retention_period.as_duration().as_secs();
        let retention = resolve_at_startup(stored, self.context.config.retention_is_given.then_some(flag), flag);
        let mut state = record.into_state(retention, self.context.config.retention_trash_period.as_duration());
        state.today = Some(today);
        state
    }

    /// Returns the oldest day that has spans, on disk or in object storage.
    fn first_day_with_spans(&self, first_cold_day: Option<&Date>) -> Option<Date> {
        let first_local_day = self.heads.view().oldest_day();
        first_cold_day.copied().into_iter().chain(first_local_day).min()
    }

    /// Returns the current state.
    pub(crate) fn standalone_state(&self) -> Arc<ClusterState> {
        let state = self.standalone.states.borrow().clone();
        state.unwrap_or_else(|| self.state_at_startup(LifecycleRecord::default()).into())
    }

    /// Applies a command, and returns the version that includes it. Nothing changes if either result is an error.
    pub(crate) fn apply_standalone(
        &self,
        command: &ClusterCommand,
    ) -> Result<Result<u64, CommandRejection>, StorageError> {
        let mut writer = self.standalone.writer.lock();
        let mut state = ClusterState::clone(&self.standalone_state());
        let outcome = match state.apply(command) {
            Ok(outcome) => outcome,
            Err(rejection) => return Ok(Err(rejection)),
        };
        let is_about_space = matches!(
            command,
            ClusterCommand::EmptyTrash { .. } | ClusterCommand::SetOldestDay(_) | ClusterCommand::RestoreDaysFrom(_)
        );
        let durability = if is_about_space || state == *self.standalone_state() {
            Durability::BestEffort
        } else {
            Durability::Synced
        };
        self.commit_standalone(&mut writer, state, durability)?;
        Ok(Ok(outcome.version))
    }

    /// Follows the clock and the disk, as the leader of a cluster does.
    pub(crate) fn advance_standalone_state(&self) -> Result<(), StorageError> {
        let mut writer = self.standalone.writer.lock();
        let mut state = ClusterState::clone(&self.standalone_state());
        let day = self.context.now().day();
        let clock = ClockEvidence {
            day,
            is_confirmed: self.heads.view().has_spans_on(day),
            is_storage_empty: self.heads.partitions().is_empty() && self.heads.head_stats().rows == 0,
        };
        let uptime = (self.context.environment.uptime)();
        if let Some(day) = writer.day_tracker.advance(state.today.unwrap_or(day), clock, uptime) {
            apply_unconditional(&mut state, &ClusterCommand::SetToday { day, is_jump: true });
        }
        let set_full = ClusterCommand::SetFull {
            node: STANDALONE_NODE,
            full: self.disk.is_read_only(),
        };
        apply_unconditional(&mut state, &set_full);
        self.commit_standalone(&mut writer, state, Durability::BestEffort)
    }

    /// Records a loss of this store's spans.
    pub(crate) fn record_loss(&self, cause: LossCause) -> Result<(), StorageError> {
        // The real clock, because the id must differ from those of other nodes.
        let id = UnixNanos::now().0;
        self.edit_standalone_state(|state| {
            state.losses.events.insert(DataLoss { cause, id });
        })
    }

    /// Changes the state without a command, which also works on a cluster member.
    pub(crate) fn edit_standalone_state(&self, edit: impl FnOnce(&mut ClusterState)) -> Result<(), StorageError> {
        let mut writer = self.standalone.writer.lock();
        let mut state = ClusterState::clone(&self.standalone_state());
        edit(&mut state);
        if !self.context.config.is_cluster_member {
            return self.commit_standalone(&mut writer, state, Durability::Synced);
        }
        let record = LifecycleRecord::from_state(&state);
        if record.has_state_to_import() {
            record.write(&self.rocks)?;
        } else {
            LifecycleRecord::delete(&self.rocks)?;
        }
        self.rocks.sync()?;
        if *state.downsampling == DownsamplingState::default() {
            self.variants.set_standalone_state(None);
        }
        self.standalone.states.send_replace(Some(state.into()));
        Ok(())
    }

    /// Brings the visible days and the trash of `state` up to date, and makes it the current state.
    fn commit_standalone(
        &self,
        writer: &mut StandaloneWriter,
        mut state: ClusterState,
        durability: Durability,
    ) -> Result<(), StorageError> {
        let clock = self.context.now();
        let uptime = (self.context.environment.uptime)();
        let retention = Duration::from_secs(state.settings.retention_seconds);
        let window = IngestWindow::around(CurrentTimeBounds::new(clock, state.today), retention, Duration::ZERO);
        let first_day_with_spans = self.first_day_with_spans(state.tiering.days.keys().next());
        apply_standalone_retention(&mut state, window.first_day, first_day_with_spans);
        let elapsed = uptime.saturating_sub(writer.aged_until).as_secs();
        let tick = CountdownTick::new(elapsed, self.context.config.retention_trash_period.as_duration(), clock);
        apply_unconditional(&mut state, &ClusterCommand::AgeTrash(tick));

        let state = Arc::new(state);
        self.persist_standalone(writer, &state, durability)?;
        writer.aged_until += Duration::from_secs(elapsed);
        let previous = self.standalone_state();
        self.retention_floor.set_standalone(&state);
        // Tiering comes first. When partitions are reopened, they must belong on disk again before they accept spans.
        if state.tiering != previous.tiering {
            *self.tiering.cold_partitions.lock() = state.tiering.clone();
        }
        // With a single epoch, only reopened partitions affect deduplication.
        if !state.downsampling.reopened.is_empty() || !previous.downsampling.reopened.is_empty() {
            self.writer.deduplicator().follow_placement(&state);
        }
        if state.downsampling != previous.downsampling {
            // Writers check for read-only partitions while they hold the tombstone lock. Taking it ensures that no
            // write based on the previous state is still in flight.
            let _tombstones_guard = self.erasures.pause_writes();
            self.variants.set_standalone_state(Some(state.downsampling.clone()));
        }
        if state != previous {
            self.standalone.states.send_replace(Some(state));
        }
        Ok(())
    }

    fn persist_standalone(
        &self,
        writer: &mut StandaloneWriter,
        state: &Arc<ClusterState>,
        durability: Durability,
    ) -> Result<(), StorageError> {
        let uptime = (self.context.environment.uptime)();
        let write = || {
            LifecycleRecord::from_state(state).write(&self.rocks)?;
            self.rocks.sync()
        };
        let is_due = writer.persisted.as_ref().is_none_or(|(persisted, since)| {
            day_boundaries(persisted) != day_boundaries(state)
                || (persisted != state && uptime.saturating_sub(*since) >= PERSIST_INTERVAL)
        });
        match durability {
            Durability::Synced => {
                // If only the sync fails, the record is ahead of the state, and the next round must overwrite it.
                writer.persisted = None;
                write()?;
            }
            Durability::BestEffort if is_due => match write() {
                Err(StorageError::DiskFull(_)) => return Ok(()),
                written => written?,
            },
            Durability::BestEffort => return Ok(()),
        }
        writer.persisted = Some((state.clone(), uptime));
        Ok(())
    }
}

/// Applies a command that a standalone state never rejects.
fn apply_unconditional(state: &mut ClusterState, command: &ClusterCommand) {
    if let Err(rejection) = state.apply(command) {
        tracing::error!(%rejection, ?command, "cannot update the retention state");
    }
}

/// Lists the days that decide what is visible and what is stored. A change of these is persisted immediately.
fn day_boundaries(state: &ClusterState) -> Vec<Date> {
    let mut days = vec![
        state.today.unwrap_or_default(),
        state.oldest_day,
        state.oldest_day_by_space,
        state.losses.evicted_before,
    ];
    days.extend(state.tenants.iter().map(|(_, tenant)| tenant.first_day));
    let batches = state.trash_states().flat_map(TrashState::batches);
    days.extend(batches.flat_map(|batch| [batch.days.start, batch.days.end]));
    days
}
