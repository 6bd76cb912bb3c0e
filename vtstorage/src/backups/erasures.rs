//! Keeps erased data from returning with an older backup.
//!
//! Every node copies the active erasure requests to the backup location. A restore downloads those that may be newer
//! than its backup. The node applies them to its disk before it serves anything, and then submits them like new
//! requests, which covers object storage and nodes that join later.

use super::blocking;
use super::error::BackupError;
use super::format::{BackupRecord, CHUNK_BYTES, ERASURES_FOLDER, add_header, split_first_line, strip_header};
use super::location::{BackupCatalog, BackupLocation};
use super::service::BackupService;
use crate::job::{BackgroundJob, JobRunner};
use crate::snapshots::RESTORED_ERASURES_DIR;
use bytes::Bytes;
use common_base::backoff::Backoff;
use common_cluster::{ClusterCommand, ErasureChange, ErasureRegistry, ErasureRequest, ErasureStage};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;
use vtstorage_engine::store::Engine;

/// A backup certainly contains the requests that were made this much earlier, even if clocks differ.
const CLOCK_MARGIN_SECONDS: u64 = 86_400;

fn object_name(request: &ErasureRequest) -> String {
    format!("{ERASURES_FOLDER}/{}-{:016x}", request.requested_at, request.id.0)
}

/// True if a backup may lack a request that was made at this time.
fn may_predate(backup: &BackupRecord, requested_at: u64) -> bool {
    backup.created_unix_ms / 1_000 <= requested_at.saturating_add(CLOCK_MARGIN_SECONDS)
}

/// Encodes a request as one line of JSON, followed by its list.
fn encode(request: &ErasureRequest, list: &[u8]) -> Result<Bytes, BackupError> {
    Ok(add_header(&[&serde_json::to_vec(request)?[..], b"\n", list].concat()))
}

fn decode(name: &str, object: &Bytes) -> Result<(ErasureRequest, Bytes), BackupError> {
    let corrupt = || BackupError::CorruptObject(name.to_owned());
    let (request, list) = split_first_line(&strip_header(name, object)?).ok_or_else(corrupt)?;
    Ok((serde_json::from_slice(&request).map_err(|_| corrupt())?, list))
}

impl BackupLocation {
    /// Returns the object names of the stored requests, with the time of each.
    async fn list_erasures(&self) -> Result<BTreeMap<String, u64>, BackupError> {
        let with_time = |name: String| {
            let (time, id) = name.strip_prefix(ERASURES_FOLDER)?.strip_prefix('/')?.split_once('-')?;
            u64::from_str_radix(id, 16).ok()?;
            let time = time.parse().ok()?;
            Some((name, time))
        };
        let names = self.bucket.list_names(ERASURES_FOLDER).await?;
        Ok(names.into_iter().filter_map(with_time).collect())
    }

    async fn erasures_after(&self, backup: &BackupRecord) -> Result<Vec<String>, BackupError> {
        let mut erasures = self.list_erasures().await?;
        erasures.retain(|_, requested_at| may_predate(backup, *requested_at));
        Ok(erasures.into_keys().collect())
    }

    async fn read_erasure(&self, name: &str) -> Result<Bytes, BackupError> {
        let object = self.bucket.get(name, CHUNK_BYTES).await?;
        decode(name, &object).map(|_| object)
    }

    /// Describes the corrupt requests that would stop a restore of `backup`.
    pub(super) async fn check_erasures(&self, backup: &BackupRecord) -> Result<Vec<String>, BackupError> {
        let mut problems = Vec::new();
        for name in self.erasures_after(backup).await? {
            match self.read_erasure(&name).await {
                Err(error @ BackupError::CorruptObject(_)) => problems.push(format!(
                    "{error}: delete it, and the nodes write it again if the erasure is still in force"
                )),
                // Withdrawn meanwhile.
                Ok(_) | Err(BackupError::MissingObject(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(problems)
    }

    /// Durably writes the requests that `backup` may lack into a new directory, unless there are none.
    pub(super) async fn download_erasures(&self, backup: &BackupRecord, directory: PathBuf) -> Result<(), BackupError> {
        for name in self.erasures_after(backup).await? {
            let object = self.read_erasure(&name).await?;
            let directory = directory.clone();
            blocking(move || {
                fs::create_dir_all(&directory)?;
                let mut file = File::create(directory.join(name.rsplit('/').next().unwrap_or(&name)))?;
                file.write_all(&object)?;
                file.sync_all()?;
                File::open(directory)?.sync_all()
            })
            .await?;
        }
        Ok(())
    }

    /// Deletes the requests that have ended and that no remaining backup needs.
    pub(super) async fn delete_obsolete_erasures(
        &self,
        catalog: &BackupCatalog,
        registry: &ErasureRegistry,
    ) -> Result<(), BackupError> {
        // The age of a backup with a corrupt record is unknown.
        if !catalog.unreadable.is_empty() {
            return Ok(());
        }
        let mut obsolete = self.list_erasures().await?;
        for erasure in registry.active() {
            obsolete.remove(&object_name(&erasure.request));
        }
        if let Some(oldest) = catalog.backups.first() {
            obsolete.retain(|_, requested_at| !may_predate(&oldest.record, *requested_at));
        }
        self.delete_objects(obsolete.into_keys().collect()).await
    }
}

impl BackupService {
    /// Copies the active requests to the location, and deletes the withdrawn ones there. Returns false if this node
    /// does not have the lists of all active requests yet.
    pub(super) async fn export_erasures(&self, registry: &ErasureRegistry) -> Result<bool, BackupError> {
        if registry.is_empty() {
            return Ok(true);
        }
        let location = self.location()?;
        let stored = location.list_erasures().await?;
        let mut has_all_lists = true;
        for erasure in &registry.0 {
            let name = object_name(&erasure.request);
            let is_stored = stored.contains_key(&name);
            if erasure.stage == ErasureStage::Withdrawn && is_stored {
                location.bucket.delete(name).await?;
            } else if erasure.is_active() && !is_stored {
                match self.engine.erasure_list(erasure.request.id).await? {
                    Some(list) => location.bucket.put(&name, encode(&erasure.request, &list)?).await?,
                    None => has_all_lists = false,
                }
            }
        }
        Ok(has_all_lists)
    }

    /// Submits the requests that came with a restored backup. Returns at once if there are none.
    pub(super) async fn submit_restored_erasures(&self) {
        if self.path.join(RESTORED_ERASURES_DIR).exists() {
            let job = RestoredErasureJob { service: self };
            JobRunner::watching(self.metadata.states()).run(job).await;
        }
    }
}

/// Returns the files of the restored requests that have not been submitted, oldest first.
async fn restored_files(path: &Path) -> io::Result<Vec<PathBuf>> {
    let directory = path.join(RESTORED_ERASURES_DIR);
    let mut files = blocking(move || match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?.map(|entry| Ok(entry?.path())).collect(),
    })
    .await?;
    files.sort();
    Ok(files)
}

/// Reads a restored request, and makes sure that the store has its list.
async fn load_restored(file: &Path, engine: &Engine) -> Result<ErasureRequest, BackupError> {
    let path = file.to_owned();
    let object = blocking(move || fs::read(path)).await?;
    let (request, list) = decode(&file.display().to_string(), &object.into())?;
    if engine.erasure_step(request.id).is_none() {
        engine.store_erasure_list(request.id, list).await?;
    }
    Ok(request)
}

/// Hides the data on this node's disk that was erased after its backup was taken. Must be called before the node serves
/// requests or runs erasure passes. `path` is its `--storageDataPath`.
///
/// # Errors
/// Fails if the disk fails.
pub async fn hide_restored_erasures(path: &Path, engine: &Engine) -> io::Result<()> {
    let mut requests = Vec::new();
    for file in restored_files(path).await? {
        requests.push(load_restored(&file, engine).await.map_err(io::Error::other)?);
    }
    if requests.is_empty() {
        return Ok(());
    }
    tracing::info!(
        requests = requests.len(),
        "applying the erasure requests from the backup location"
    );
    engine.hide_erased(requests).await.map_err(io::Error::other)
}

struct RestoredErasureJob<'s> {
    service: &'s BackupService,
}

impl BackgroundJob for RestoredErasureJob<'_> {
    const NAME: &'static str = "restored_erasures";
    const INTERVAL: Duration = Duration::from_secs(60);
    const BACKOFF: Backoff = Backoff::new(Duration::from_millis(400), Duration::from_secs(5));
    const STARTS_IMMEDIATELY: bool = true;
    type Error = BackupError;

    async fn step(&mut self) -> Result<(), BackupError> {
        let BackupService {
            path, engine, metadata, ..
        } = self.service;
        for file in restored_files(path).await? {
            let request = load_restored(&file, engine).await?;
            // This has no effect if the backup has the request, or another node has submitted it.
            let change = ErasureChange::Submit(request.into());
            metadata.commit(ClusterCommand::Erase(change)).await?;
            blocking(move || fs::remove_file(file)).await?;
        }
        Ok(())
    }
}
