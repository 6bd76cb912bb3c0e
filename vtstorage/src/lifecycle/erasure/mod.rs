//! Erasure on a node: serves the erasure API and applies the committed erasure requests (`worker`).

mod worker;

use super::metadata_store::MetadataStore;
use crate::job::JobRunner;
use crate::snapshots::SnapshotManager;
use bytes::Bytes;
use common_cluster::{
    ClusterCommand, ClusterState, ErasureAdmin, ErasureBackupReport, ErasureChange, ErasureId, ErasureProgress,
    ErasureRecord, ErasureRegistry, ErasureReport, ErasureRequest, ErasureStep, FeatureLevel, FolderOwnership,
};
use common_macros::boxed_async;
use common_model::erasure::{ErasureList, sha256};
use common_plan::contract::{QueryError, WriteError};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use vtstorage_engine::store::Engine;

/// Maximum number of stored erasure lists that no request references. Their sender has either failed or is about to
/// submit the request.
const MAX_UNREFERENCED_LISTS: usize = 64;

/// The backup location and the snapshots, which keep copies of the erasure requests for restores.
#[boxed_async]
pub trait ErasureArchive: Send + Sync + 'static {
    /// See [`ErasureAdmin::report_backups`]. Failures become warnings in the report.
    async fn report_backups(&self, erasure: Option<&ErasureRecord>) -> ErasureBackupReport;

    /// Returns the requests that a restore would not apply yet, each with the reason.
    async fn find_uncopied(&self, registry: &ErasureRegistry) -> Result<BTreeMap<ErasureId, String>, WriteError>;

    /// Returns once the location has a copy of an active request, or at once if there is no location.
    async fn ensure_copied(&self, erasure: &ErasureRecord) -> Result<(), WriteError>;

    /// Stops restores of backups, and of this node's snapshots, from applying a request that has ended.
    async fn revoke(&self, request: &ErasureRequest) -> Result<(), WriteError>;
}

/// Accepts erasure requests and applies them on this node.
pub struct ErasureService {
    engine: Arc<Engine>,
    snapshots: Arc<SnapshotManager>,
    metadata: Arc<dyn MetadataStore>,
    runner: JobRunner,
    archive: OnceLock<Arc<dyn ErasureArchive>>,
}

impl ErasureService {
    /// Creates the service. The caller must run [`Self::run`].
    pub fn new(engine: Arc<Engine>, metadata: Arc<dyn MetadataStore>, snapshots: Arc<SnapshotManager>) -> Arc<Self> {
        Arc::new(Self {
            runner: JobRunner::watching(metadata.states()),
            engine,
            snapshots,
            metadata,
            archive: OnceLock::new(),
        })
    }

    /// Connects the backup location. Call this once, before the node serves requests.
    pub fn set_archive(&self, archive: Arc<dyn ErasureArchive>) {
        self.archive.get_or_init(|| archive);
    }

    /// Returns a request that is to be withdrawn. Fails while its data remains in another deployment's folder, because
    /// the request would count as done, and no tombstones would keep that data out.
    async fn find_withdrawable(&self, id: ErasureId) -> Result<ErasureRecord, WriteError> {
        let state = self.metadata.newest_state().await?;
        match state.erasures.get(id) {
            None => Err(WriteError::Invalid("there is no such erasure request".to_owned())),
            Some(erasure) if erasure.is_active() && self.has_undeletable_copies(erasure) => Err(WriteError::Invalid(
                "the data still exists in another deployment's folder in the bucket, so the erasure request can be \
                 withdrawn only after `vtctl bucket take-over`"
                    .to_owned(),
            )),
            Some(erasure) => Ok(erasure.clone()),
        }
    }

    async fn commit(&self, change: ErasureChange) -> Result<(), WriteError> {
        Ok(self.metadata.commit(ClusterCommand::Erase(change)).await?)
    }

    /// True if this node has not yet verified that object storage is free of the erased spans. It has not finished the
    /// erasure before that.
    fn is_pending_in_object_storage(&self, erasure: &ErasureRecord) -> bool {
        !erasure.done_by.contains(&self.metadata.node_id())
            && !self.engine.is_erased_from_object_storage(erasure.number)
    }

    /// True if the job that applies all pending erasures to cold partitions may have to write, which it must not yet.
    fn is_blocked_until_takeover(&self) -> bool {
        let Some(state) = self.metadata.state().filter(|state| state.tiering.awaits_takeover) else {
            return false;
        };
        let tiering = &state.tiering;
        let is_blocked = |erasure: &ErasureRecord| {
            let has_cold_day = erasure.request.days.iter().any(|day| tiering.days.contains_key(day));
            erasure.number > tiering.erased && (has_cold_day || !tiering.to_repair.is_empty())
        };
        state.erasures.active().any(is_blocked)
    }

    /// Adds the status of object storage to the progress of an erasure that has finished on local disk.
    fn add_object_storage_progress(&self, erasure: &ErasureRecord, progress: &mut ErasureProgress) {
        if self.is_pending_in_object_storage(erasure) {
            progress.step = ErasureStep::WritesFiltered;
            progress.last_error = self.engine.tiering_report().and_then(|report| report.last_error);
            if self.is_blocked_until_takeover() {
                progress.step = ErasureStep::Hidden;
                progress.needs_takeover = true;
                progress.last_error = Some(
                    "the data is hidden from queries, but may still exist in the bucket, to which a restored or cloned \
                     deployment does not write. If the original is permanently gone, run `vtctl bucket take-over`. If \
                     it is running, erase the data there too"
                        .to_owned(),
                );
            }
            return;
        }
        let tiering = self.engine.cold_partitions();
        let folders: Vec<&str> = tiering.folders_out_of_reach(erasure).into_iter().collect();
        if folders.is_empty() {
            return;
        }
        // The cluster state counts the erasure as done, so that partitions keep moving. Operators see the real status.
        progress.step = ErasureStep::Hidden;
        let is_claimed = |folder: &&str| {
            let predecessor = tiering.predecessors.get(*folder);
            predecessor.is_some_and(|predecessor| predecessor.ownership > FolderOwnership::Foreign)
        };
        progress.needs_takeover = !folders.iter().all(is_claimed);
        let remaining_error = if progress.needs_takeover {
            Some(format!(
                "the data is hidden from queries, but still exists in another deployment's folder in the bucket: {}. \
                 If that deployment is permanently gone, run `vtctl bucket take-over`. If it is running, erase the \
                 data there too",
                folders.join(", ")
            ))
        } else {
            self.engine.tiering_report().and_then(|report| report.last_error)
        };
        let errors: Vec<String> = progress.last_error.take().into_iter().chain(remaining_error).collect();
        progress.last_error = (!errors.is_empty()).then(|| errors.join("; "));
    }

    /// True if objects that this store cannot delete may still contain the erased spans.
    fn has_undeletable_copies(&self, erasure: &ErasureRecord) -> bool {
        let tiering = self.engine.cold_partitions();
        !tiering.folders_out_of_reach(erasure).is_empty()
    }

    /// Rejects reads while an erasure counts as done in the cluster but this node has not applied it.
    pub(crate) fn check_reads_allowed(&self, state: &ClusterState) -> Result<(), QueryError> {
        match self.engine.overdue_erasure(&state.erasures) {
            None => Ok(()),
            Some(number) => Err(QueryError::Unavailable(format!(
                "this node has not applied erasure {number} yet"
            ))),
        }
    }
}

#[boxed_async]
impl ErasureAdmin for ErasureService {
    async fn report(&self) -> Result<ErasureReport, WriteError> {
        let current = self.metadata.require_state()?;
        let snapshots = self.snapshots.list().await;
        let snapshots = snapshots.map_err(|error| WriteError::Storage(format!("cannot list snapshots: {error}")))?;
        let mut progress = self.engine.erasure_progress();
        let last_error = self.runner.last_error();
        let mut uncopied = match self.archive.get() {
            Some(archive) => archive.find_uncopied(&current.erasures).await?,
            None => BTreeMap::new(),
        };
        for erasure in current.erasures.active() {
            let progress = progress.entry(erasure.request.id).or_default();
            if progress.step < ErasureStep::Clean {
                progress.last_error.clone_from(&last_error);
                continue;
            }
            self.add_object_storage_progress(erasure, progress);
            // The cluster state does not wait for these two, so that partitions keep moving.
            let uncopied = uncopied.remove(&erasure.request.id);
            if uncopied.is_some() || self.engine.may_hide_erased_data(erasure.request.id) {
                progress.step = progress.step.min(ErasureStep::Hidden);
                progress.last_error = progress.last_error.take().or(uncopied);
            }
        }
        let tiering = self.engine.cold_partitions();
        let first_unmoved = tiering.current_upload().map_or(tiering.cold_before(), |moving| {
            tiering.cold_before().max(moving.day + 1)
        });
        Ok(ErasureReport {
            bucket: tiering.folder.as_ref().map(|home| (home.url.clone(), first_unmoved)),
            version: current.version,
            erasures: current.erasures.clone(),
            progress,
            snapshots: snapshots
                .into_iter()
                .map(|snapshot| (snapshot.name, snapshot.made_unix_ms))
                .collect(),
        })
    }

    async fn store_list(&self, id: ErasureId, list: Bytes) -> Result<(), WriteError> {
        let active_requests = self
            .metadata
            .state()
            .map_or(0, |current| current.erasures.active().count());
        if self.engine.erasure_progress().len() >= active_requests + MAX_UNREFERENCED_LISTS {
            let reason = "too many erasure lists have no erasure request yet: they are deleted after an hour";
            return Err(WriteError::Unavailable(reason.to_owned()));
        }
        Ok(self.engine.store_erasure_list(id, list).await?)
    }

    async fn list(&self, id: ErasureId) -> Result<Bytes, WriteError> {
        let list = self.engine.erasure_list(id).await?;
        list.ok_or_else(|| WriteError::Unavailable("this node does not have the erasure list".to_owned()))
    }

    async fn submit(&self, request: ErasureRequest) -> Result<(), WriteError> {
        // A request that no node can apply would stay pending for as long as its partitions exist.
        let text = self.list(request.id).await?;
        let hash = request.list_sha256.clone();
        let read = move || ErasureList::parse(&text).ok().filter(|_| sha256(&text) == hash);
        let list = tokio::task::spawn_blocking(read).await.ok().flatten();
        let Some(list) = list.filter(|list| list.tenant() == request.tenant && *list.target() == request.target) else {
            return Err(WriteError::Invalid(
                "the erasure request does not match its list".to_owned(),
            ));
        };
        let state = self.metadata.require_state()?;
        if list.has_endings() && !state.is_standalone() && state.level < FeatureLevel::DURABILITY {
            return Err(WriteError::Invalid(
                "some of these spans differ from others only in their duration: upgrade all storage nodes to 0.8.0, or \
                 erase whole traces"
                    .to_owned(),
            ));
        }
        self.commit(ErasureChange::Submit(request.into())).await
    }

    async fn withdraw(&self, id: ErasureId) -> Result<(), WriteError> {
        let erasure = self.find_withdrawable(id).await?;
        // The withdrawal deletes the list, so the request could not be copied later.
        if erasure.is_active()
            && let Some(archive) = self.archive.get()
        {
            archive.ensure_copied(&erasure).await?;
        }
        self.commit(ErasureChange::Withdraw(id)).await
    }

    async fn revoke(&self, id: ErasureId) -> Result<(), WriteError> {
        let erasure = self.find_withdrawable(id).await?;
        // First, because the withdrawal may be rejected, and restores must apply a request that is still in force.
        self.commit(ErasureChange::Withdraw(id)).await?;
        match self.archive.get() {
            Some(archive) => archive.revoke(&erasure.request).await,
            None => Ok(()),
        }
    }

    async fn report_backups(&self, erasure: Option<ErasureRecord>) -> Result<ErasureBackupReport, WriteError> {
        match self.archive.get() {
            Some(archive) => Ok(archive.report_backups(erasure.as_ref()).await),
            None => Ok(ErasureBackupReport::default()),
        }
    }
}
