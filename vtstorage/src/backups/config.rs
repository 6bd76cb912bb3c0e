//! Flags for the backup location.

use super::blocking;
use super::erasures::RestoredCopy;
use super::error::BackupError;
use super::location::BackupLocation;
use super::peer_position::PeerPosition;
use super::restore::{RestoreNodeSelector, RestoreSource};
use super::restore_flags::{RestoreFlags, as_url, split_backup_url};
use super::restore_report::RestoreReport;
use crate::lifecycle::TieringConfig;
use crate::ownership::{DEFAULT_LEASE_PERIOD, MAX_LEASE_PERIOD, MIN_LEASE_PERIOD};
use crate::snapshots::{
    self, DATA_DIR, RestoreMode, RestoreRecord, SNAPSHOTS_DIR, SnapshotConfig, SnapshotManifest, StagedRestore,
};
use common_base::config::Period;
use common_server::api::backups::LATEST_BACKUP;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use vtstorage_engine::store::Engine;
use vtstorage_object_storage::{BucketClient, BucketConfig};

const DEFAULT_TIMEOUT: Period = Period::from_secs(20);
const DEFAULT_RETRY_PERIOD: Period = Period::from_secs(60);

/// Flags for the location to which a node uploads backups, and from which it restores them.
#[derive(Clone, Debug, clap::Args)]
pub struct BackupConfig {
    /// Location for `vtctl backup`: `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, `az://CONTAINER/PREFIX`, or
    /// `file:///FOLDER` for a directory that all storage nodes share. Erasure requests are copied there too, so that a
    /// restore applies them again
    #[arg(long = "backup.url", value_name = "URL")]
    pub backup_url: Option<String>,

    /// Like --bucket.endpoint, for --backup.url and --storage.restoreFrom
    #[arg(long = "backup.endpoint", value_name = "URL")]
    pub backup_endpoint: Option<String>,

    /// Like --bucket.region, for --backup.url and --storage.restoreFrom
    #[arg(long = "backup.region", value_name = "REGION")]
    pub backup_region: Option<String>,

    /// Like --bucket.secretsDir, for --backup.url and --storage.restoreFrom
    #[arg(long = "backup.secretsDir", value_name = "PATH")]
    pub backup_secrets_dir: Option<PathBuf>,

    /// Restore the backup in --storage.restoreFrom even if some of its objects are missing or corrupt. The spans in the
    /// affected files are reported as damaged, and a cluster repairs them from other replicas
    #[arg(long = "storage.restoreSkipDamaged", help_heading = "Storage")]
    pub storage_restore_skip_damaged: bool,

    /// Timeout for a request to the backup location. It is extended by the same amount for each 8 MiB that the request
    /// transfers
    #[arg(long = "backup.timeout", default_value_t = DEFAULT_TIMEOUT)]
    pub backup_timeout: Period,

    /// How long a request to the backup location is retried after a timeout, a status such as 503 or a connection
    /// error. After that, the backup or restore fails
    #[arg(long = "backup.retryPeriod", help_heading = "Tuning", default_value_t = DEFAULT_RETRY_PERIOD)]
    pub backup_retry_period: Period,

    /// How long other deployments wait for this one to renew its lease in the backup location, from 1s to 10m. After a
    /// reboot or a move, the first backup waits up to this long. Default: --bucket.leasePeriod, or 30s
    #[arg(long = "backup.leasePeriod")]
    pub backup_lease_period: Option<Period>,
}

impl Default for BackupConfig {
    fn default() -> Self {
        Self {
            backup_url: None,
            backup_endpoint: None,
            backup_region: None,
            backup_secrets_dir: None,
            storage_restore_skip_damaged: false,
            backup_timeout: DEFAULT_TIMEOUT,
            backup_retry_period: DEFAULT_RETRY_PERIOD,
            backup_lease_period: None,
        }
    }
}

impl BackupConfig {
    /// Opens the location at `url`, if there is one. `other_url` is the second location that these flags serve: a flag
    /// that only that one supports is left out instead of rejected.
    fn open(&self, url: Option<&str>, other_url: Option<&str>) -> Result<Option<BackupLocation>, BackupError> {
        let applies = |supports: fn(&str) -> bool| url.is_some_and(supports) || !other_url.is_some_and(supports);
        let uses_cloud_flags = applies(|url| !url.starts_with("file:"));
        let uses_region = applies(|url| url.starts_with("s3:"));
        let bucket = BucketClient::open(&BucketConfig {
            bucket_url: url.map(str::to_owned),
            bucket_endpoint: self.backup_endpoint.clone().filter(|_| uses_cloud_flags),
            bucket_secrets_dir: self.backup_secrets_dir.clone().filter(|_| uses_cloud_flags),
            bucket_region: self.backup_region.clone().filter(|_| uses_region),
            bucket_timeout: self.backup_timeout,
            bucket_retry_period: self.backup_retry_period,
            ..BucketConfig::default()
        })?;
        Ok(bucket.map(BackupLocation::new))
    }

    /// Returns the URL. An empty value, as templates often produce, counts as unset.
    fn url(&self) -> Option<&str> {
        self.backup_url.as_deref().filter(|url| !url.is_empty())
    }
}

/// The backup location and the restore source that the flags name. It is opened before the store, so that invalid flags
/// stop the process immediately.
pub struct ConfiguredBackups {
    pub(super) location: Option<BackupLocation>,
    pub(super) lease_period: Duration,
    config: BackupConfig,
    restore_from: Option<PathBuf>,
    has_bucket: bool,
    peer_position: Option<PeerPosition>,
}

impl ConfiguredBackups {
    /// Sends no request, so a node can start while its backup location is down.
    ///
    /// # Errors
    /// Fails if the flags or the credentials are invalid.
    pub fn open(config: &BackupConfig, snapshots: &SnapshotConfig, tiering: &TieringConfig) -> io::Result<Self> {
        if let Some((backups, tiered)) = config.url().zip(tiering.bucket.bucket_url.as_deref())
            && backups.trim_end_matches('/') == tiered.trim_end_matches('/')
        {
            return Err(io::Error::other(
                "--backup.url must differ from --bucket.url: use another bucket or prefix",
            ));
        }
        let lease_period = config.backup_lease_period.or(tiering.bucket_lease_period);
        let lease_period = lease_period.map_or(DEFAULT_LEASE_PERIOD, Duration::from);
        if config.backup_lease_period.is_some() && !(MIN_LEASE_PERIOD..=MAX_LEASE_PERIOD).contains(&lease_period) {
            return Err(io::Error::other(format!(
                "--backup.leasePeriod must be from 1s to 10m, got {lease_period:?}"
            )));
        }
        let restore_from = snapshots.storage_restore_from.clone();
        let location = config.open(config.url(), restore_from.as_deref().and_then(as_url));
        Ok(Self {
            location: location.map_err(io::Error::other)?,
            lease_period,
            config: config.clone(),
            restore_from,
            has_bucket: tiering.bucket.bucket_url.as_ref().is_some_and(|url| !url.is_empty()),
            peer_position: None,
        })
    }

    /// Lets a cluster node restore without `--storage.restoreNode`.
    pub(crate) fn with_peers(self, peers: &[String], own_addr: &str) -> Self {
        Self {
            peer_position: PeerPosition::find(peers, own_addr),
            ..self
        }
    }

    /// Lets an empty cluster node start without the backup in its flags, if `is_finished` shows that the cluster's restore
    /// is over. It gets the backup's name, or `None` for `latest`. The flags can therefore stay, even after the backup has
    /// expired. Returns true if the node starts empty.
    pub(crate) async fn skip_finished_restore(
        &self,
        path: &Path,
        node: Option<RestoreNodeSelector>,
        is_finished: impl AsyncFnOnce(Option<&str>) -> io::Result<bool>,
    ) -> io::Result<bool> {
        let flags = self.restore_flags(node);
        let Some((location, name)) = flags.url().and_then(split_backup_url) else {
            return Ok(false);
        };
        let owned_path = path.to_owned();
        let staged = blocking(move || StagedRestore::begin(&owned_path, RestoreMode::ClusterMember)).await?;
        if let Some(staged) = staged
            && is_finished(Some(name).filter(|name| *name != LATEST_BACKUP)).await?
        {
            let record = RestoreRecord {
                from: location.to_owned(),
                name: name.to_owned(),
                node: Some(node.map_or(0, |node| node.position)),
                started_empty: true,
                ..RestoreRecord::default()
            };
            staged.finish_empty(record).await?;
            return Ok(true);
        }
        Ok(false)
    }

    /// Restores `--storage.restoreFrom` into `path`, the node's `--storageDataPath`, unless the node has data. Must be
    /// called before anything in `path` is opened.
    ///
    /// # Errors
    /// Fails if the backup or snapshot cannot be read completely, or does not fit this kind of node.
    pub async fn restore(&self, path: &Path, mode: RestoreMode, node: Option<RestoreNodeSelector>) -> io::Result<()> {
        let flags = self.restore_flags(node);
        if let Some(error) = flags.missing_url_error() {
            // A node with a store keeps starting, and reports the flag.
            if path.join(DATA_DIR).try_exists()? {
                return Ok(());
            }
            return Err(io::Error::other(error));
        }
        let Some(from) = &flags.from else {
            return Ok(());
        };
        let owned_flags = flags.clone();
        let owned_path = path.to_owned();
        // Checked first, because the location may be gone by the time a restored node restarts.
        let Some(staged) = blocking(move || owned_flags.begin_restore(&owned_path, mode)).await? else {
            return Ok(());
        };
        let Some(url) = flags.url() else {
            return Box::pin(self.restore_snapshot(staged, from, path)).await;
        };
        let configured = self.location.as_ref();
        let restored = async { self.open_source(url)?.restore(configured, staged, mode, node).await };
        let restored = restored.await;
        restored.map_err(|error| io::Error::other(format!("--storage.restoreFrom: {error}")))
    }

    async fn restore_snapshot(&self, staged: StagedRestore, from: &Path, path: &Path) -> io::Result<()> {
        let collect_erasures = |manifest: SnapshotManifest, target| async move {
            let mut directories = vec![from.to_owned()];
            // `from` may be an older copy of a snapshot that the node's directory still has.
            let original = path.join(SNAPSHOTS_DIR).join(&manifest.name);
            if SnapshotManifest::read(&original).is_ok_and(|other| other == manifest) {
                directories.push(original);
            }
            let copy = RestoredCopy::Snapshot {
                manifest: &manifest,
                directories,
            };
            let collected = copy.collect_erasures(self.location.as_ref(), target, false).await;
            collected.map_err(|error| {
                io::Error::other(format!(
                    "--storage.restoreFrom: cannot read the erasure requests in the snapshot or in --backup.url: {error}"
                ))
            })
        };
        snapshots::restore(staged, from, collect_erasures).await
    }

    /// Logs and returns the outcome of [`Self::restore`]. Must be called right after the engine is opened, before it
    /// accepts or erases spans.
    ///
    /// # Errors
    /// Fails only if the runtime shuts down.
    pub async fn report_restore(
        &self,
        path: &Path,
        engine: Arc<Engine>,
        node: Option<RestoreNodeSelector>,
    ) -> io::Result<RestoreReport> {
        let path = path.to_owned();
        let flags = self.restore_flags(node);
        let has_bucket = self.has_bucket;
        let report = blocking(move || Ok(RestoreReport::new(&path, &engine, &flags, has_bucket))).await?;
        report.publish();
        Ok(report)
    }

    fn restore_flags(&self, node: Option<RestoreNodeSelector>) -> RestoreFlags {
        RestoreFlags {
            from: self.restore_from.clone(),
            node,
            skip_damaged: self.config.storage_restore_skip_damaged,
        }
    }

    fn open_source(&self, url: &str) -> io::Result<RestoreSource> {
        let Some((location_url, name)) = split_backup_url(url) else {
            return Err(io::Error::other(
                "expected the backup location followed by a backup's name, such as s3://BUCKET/PREFIX/latest",
            ));
        };
        let opened = self.config.open(Some(location_url), self.config.url());
        let location = opened.and_then(|location| location.ok_or(BackupError::NotConfigured));
        let reword = |error: BackupError| io::Error::other(error.to_string().replace("--backup.url: ", ""));
        Ok(RestoreSource {
            location: location.map_err(reword)?,
            name: name.to_owned(),
            skip_damaged: self.config.storage_restore_skip_damaged,
            peer_position: self.peer_position,
        })
    }
}
