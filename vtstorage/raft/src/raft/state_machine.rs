//! The Raft state machine. It applies commands to the cluster state, and persists the state atomically with the last
//! applied log id. [`common_cluster::apply()`] defines the meaning of each command.

use super::CommandReply;
use super::log::{decode, encode, unknown_record_error};
use super::state_records::{DAY_PREFIX, STATE_KEY, decode_state, put_changes};
use super::types::{
    Entry, LogId, RaftStorageError, Snapshot, SnapshotMeta, StorageIoError, StoredMembership, TypeConfig,
};
use crate::disk::{MetaBatch, MetaDisk, MetaFamily};
use crate::identity::IdentityStore;
use common_cluster::{ClusterState, FeatureLevel};
use openraft::storage::RaftStateMachine;
use openraft::{AnyError, EntryPayload, OptionalSend, RaftSnapshotBuilder};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::io::{self, Cursor};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

pub(super) const APPLIED_KEY: &[u8] = b"applied";

/// A write that takes longer than this is stalled. This is close to the election timeout. The storage engine's disk
/// watchdog reacts much later, and client writes would time out by then.
const MAX_WRITE_DURATION: Duration = Duration::from_secs(1);

/// The last applied log entry, and the Raft membership at that point.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct AppliedPosition {
    pub(super) last: Option<LogId>,
    pub(super) membership: StoredMembership,
}

/// The state machine of one node. Clones share it.
#[derive(Clone)]
pub(crate) struct ClusterStateMachine {
    disk: Arc<dyn MetaDisk>,
    inner: Arc<Mutex<StateMachineInner>>,
    states: watch::Sender<Option<Arc<ClusterState>>>,
    /// The same states, except for those below the baseline level or with the provisional id of a restored cluster.
    final_states: watch::Sender<Option<Arc<ClusterState>>>,
    identity: Option<Arc<IdentityStore>>,
    /// When the write in progress started.
    write_started_at: watch::Sender<Option<Instant>>,
}

#[derive(Default)]
struct StateMachineInner {
    current: DurableMachineState,
    /// The newest snapshot. It is not persisted, but rebuilt when needed.
    snapshot: Option<(SnapshotMeta, Vec<u8>)>,
    /// Number of snapshots built so far.
    snapshot_count: u64,
}

/// The cluster state and applied position that are on disk.
#[derive(Clone, Default)]
struct DurableMachineState {
    state: Option<Arc<ClusterState>>,
    applied: AppliedPosition,
}

impl ClusterStateMachine {
    /// Loads the state from `disk`. Each later state is published to `states` once it is durable. Blocks.
    ///
    /// # Errors
    /// Fails if the disk fails or holds invalid data.
    pub(crate) fn open(disk: Arc<dyn MetaDisk>) -> io::Result<Self> {
        let mut inner = StateMachineInner::default();
        let records = disk.load(MetaFamily::State)?;
        for (key, value) in &records {
            match key.as_slice() {
                STATE_KEY | [DAY_PREFIX, ..] => {}
                APPLIED_KEY => inner.current.applied = decode(value)?,
                other => return Err(unknown_record_error(other)),
            }
        }
        inner.current.state = decode_state(records)?.map(Arc::new);
        let state = inner.current.state.clone();
        let machine = Self {
            disk,
            inner: Arc::new(Mutex::new(inner)),
            states: watch::Sender::default(),
            final_states: watch::Sender::default(),
            identity: None,
            write_started_at: watch::Sender::default(),
        };
        machine.publish(state);
        Ok(machine)
    }

    /// Sets the identity that tells final states from provisional ones. No state is final without it.
    pub(super) fn with_identity(mut self, identity: Arc<IdentityStore>) -> Self {
        self.identity = Some(identity);
        let (state, _) = self.state_and_position();
        self.publish(state);
        self
    }

    fn publish(&self, state: Option<Arc<ClusterState>>) {
        let final_state = state.clone().filter(|state| {
            let identity = self.identity.as_ref();
            state.level >= FeatureLevel::BASELINE
                && identity.is_some_and(|identity| identity.is_final_cluster(state.cluster))
        });
        // Both change under the lock of `states`, so a task that one of them wakes never finds the other one behind.
        self.states.send_modify(|current| {
            *current = state;
            self.final_states.send_replace(final_state);
        });
    }

    /// Subscribes to the applied state, which is `None` before the cluster is bootstrapped.
    pub(crate) fn states(&self) -> watch::Receiver<Option<Arc<ClusterState>>> {
        self.states.subscribe()
    }

    /// Like [`Self::states`], but the state is also `None` until the leader has raised it to
    /// [`FeatureLevel::BASELINE`], and while a restored cluster has its provisional id.
    pub(super) fn final_states(&self) -> watch::Receiver<Option<Arc<ClusterState>>> {
        self.final_states.subscribe()
    }

    /// Returns the state together with its applied position.
    pub(super) fn state_and_position(&self) -> (Option<Arc<ClusterState>>, AppliedPosition) {
        let DurableMachineState { state, applied } = self.inner.lock().current.clone();
        (state, applied)
    }

    /// Returns immediately, unless a write is stalled. In that case, waits until it completes.
    pub(super) async fn wait_while_stalled(&self) {
        let is_progressing = |start: &Option<Instant>| start.is_none_or(|start| start.elapsed() < MAX_WRITE_DURATION);
        // This cannot fail, because `self` has the sender.
        let _ = self.write_started_at.subscribe().wait_for(is_progressing).await;
    }

    /// Persists `next`, and only then makes it visible.
    async fn commit(&self, next: DurableMachineState, state_changed: bool) -> io::Result<()> {
        let mut batch = MetaBatch::default();
        batch.put(MetaFamily::State, APPLIED_KEY, encode(&next.applied)?);
        if state_changed {
            // openraft applies one change at a time, so the current state is the one on disk.
            let before = self.inner.lock().current.state.clone();
            put_changes(before.as_deref(), next.state.as_deref(), &mut batch)?;
        }
        self.write_started_at.send_replace(Some(Instant::now()));
        let written = self.disk.commit(batch).await;
        self.write_started_at.send_replace(None);
        written?;
        let state = next.state.clone();
        self.inner.lock().current = next;
        if state_changed {
            self.publish(state);
        }
        Ok(())
    }
}

impl DurableMachineState {
    /// Applies one entry. Returns the reply, and whether the state has changed.
    fn apply(&mut self, entry: Entry) -> (CommandReply, bool) {
        self.applied.last = Some(entry.log_id);
        let before = self.state.as_ref().map(Arc::as_ptr);
        let reply = match entry.payload {
            EntryPayload::Blank => CommandReply::default(),
            EntryPayload::Normal(command) => CommandReply::apply(&mut self.state, &command),
            EntryPayload::Membership(membership) => {
                self.applied.membership = StoredMembership::new(Some(entry.log_id), membership);
                CommandReply::default()
            }
        };
        (reply, self.state.as_ref().map(Arc::as_ptr) != before)
    }
}

impl RaftSnapshotBuilder<TypeConfig> for ClusterStateMachine {
    async fn build_snapshot(&mut self) -> Result<Snapshot, RaftStorageError> {
        let mut inner = self.inner.lock();
        let to_storage_error = |error: io::Error| StorageIoError::read_state_machine(AnyError::new(&error));
        let DurableMachineState { state, applied } = &inner.current;
        let data = encode(state).map_err(to_storage_error)?;
        let index = applied.last.map_or(0, |last| last.index);
        let meta = SnapshotMeta {
            last_log_id: applied.last,
            last_membership: applied.membership.clone(),
            snapshot_id: format!("{index}-{}", inner.snapshot_count),
        };
        inner.snapshot_count += 1;
        inner.snapshot = Some((meta.clone(), data.clone()));
        Ok(Snapshot {
            meta,
            snapshot: Box::new(Cursor::new(data)),
        })
    }
}

impl RaftStateMachine<TypeConfig> for ClusterStateMachine {
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), RaftStorageError> {
        let inner = self.inner.lock();
        let applied = &inner.current.applied;
        Ok((applied.last, applied.membership.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<CommandReply>, RaftStorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut next = self.inner.lock().current.clone();
        let mut changed = false;
        let mut replies = Vec::new();
        for entry in entries {
            let (reply, entry_changed) = next.apply(entry);
            replies.push(reply);
            changed |= entry_changed;
        }
        let committed = self.commit(next, changed).await;
        committed.map_err(|error| StorageIoError::write_state_machine(AnyError::new(&error)))?;
        Ok(replies)
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Cursor<Vec<u8>>>, RaftStorageError> {
        Ok(Box::new(Cursor::new(Vec::new())))
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: Box<Cursor<Vec<u8>>>,
    ) -> Result<(), RaftStorageError> {
        let data = snapshot.into_inner();
        let to_storage_error =
            |error: io::Error| StorageIoError::write_snapshot(Some(meta.signature()), AnyError::new(&error));
        let next = DurableMachineState {
            state: decode(&data).map_err(to_storage_error)?,
            applied: AppliedPosition {
                last: meta.last_log_id,
                membership: meta.last_membership.clone(),
            },
        };
        self.commit(next, true).await.map_err(to_storage_error)?;
        self.inner.lock().snapshot = Some((meta.clone(), data));
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, RaftStorageError> {
        let inner = self.inner.lock();
        Ok(inner.snapshot.as_ref().map(|(meta, data)| Snapshot {
            meta: meta.clone(),
            snapshot: Box::new(Cursor::new(data.clone())),
        }))
    }
}
