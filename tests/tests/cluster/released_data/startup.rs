//! Starts deployments whose data directories, bucket and backup location are all below one folder, so that one
//! archive holds them.

use super::{NODES, RecordedRelease, unpack};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tempfile::TempDir;
use tests::cluster::{ClusterLayout, PRODUCTION_SLOTS};
use tests::deployment::{Deployment, Topology};
use tests::process::ServerOptions;
use tests::wait::{ensure, eventually};

/// The name of the snapshot in each data directory.
pub(super) const SNAPSHOT: &str = "release";
/// The name of the backup in the backup location.
pub(super) const BACKUP: &str = "release";

/// Returns the name of the archive with the lifecycle state, in the folder of a release.
pub(super) fn lifecycle_archive(topology: Topology) -> String {
    format!("{}-lifecycle.tar.zst", topology.name())
}

#[derive(Clone, Copy)]
pub(crate) enum RestoreSource {
    /// [`SNAPSHOT`] of each node.
    Snapshot,
    /// [`BACKUP`].
    Backup,
}

/// Options for starting the processes.
#[derive(Clone, Default)]
pub(crate) struct StartOptions {
    /// The directory with the binaries of a release, or `None` for the current build.
    pub(crate) bin_dir: Option<PathBuf>,
    /// Additional flags for all processes.
    pub(crate) flags: Vec<String>,
    /// If set, start with empty data directories and restore this.
    pub(crate) restore: Option<RestoreSource>,
}

impl StartOptions {
    pub(super) fn for_recording(release: &RecordedRelease) -> Self {
        Self {
            bin_dir: Some(release.bin_dir.clone()),
            ..Self::default()
        }
    }
}

pub(super) fn bucket_dir(root: &Path) -> PathBuf {
    root.join("bucket")
}

/// The URL differs from the one in the stored state, as after an operator has copied the bucket. A store accepts that
/// if the copy is up to date.
fn bucket_flags(root: &Path) -> Vec<String> {
    vec![
        format!("--bucket.url=file://{}", bucket_dir(root).display()),
        "--bucket.after=8d".to_owned(),
        "--bucket.localCopyPeriod=0s".to_owned(),
        // Every test that opens a recording waits this long for its lease to expire.
        "--bucket.leasePeriod=1s".to_owned(),
    ]
}

/// Starts without data and without a bucket, because a bucket would make old partitions read-only before their
/// spans are sent.
pub(super) fn start_empty(topology: Topology, options: &StartOptions) -> Deployment {
    let root = tempfile::tempdir().expect("a temporary directory");
    let deployment = start(topology, root, options, Vec::new());
    eventually(|| {
        let settings = deployment.storage()[0].get_json("/cluster/settings");
        ensure(!settings["today"].is_null(), settings)
    });
    deployment
}

/// Starts on a copy of the lifecycle state of a release, and waits until queries return complete responses.
pub(crate) fn open_release(release: &Path, topology: Topology, options: &StartOptions) -> Deployment {
    open_unpacked(unpack(&release.join(lifecycle_archive(topology))), topology, options)
}

/// Starts on the contents of an archive, and waits until queries return complete responses.
pub(super) fn open_unpacked(root: TempDir, topology: Topology, options: &StartOptions) -> Deployment {
    let flags = bucket_flags(root.path());
    let deployment = start(topology, root, options, flags);
    let query = "/select/logsql/query?query=*%7Ccount()&allow_partial_response=0";
    eventually(|| deployment.select().get_ok(query));
    deployment
}

fn start(topology: Topology, root: TempDir, options: &StartOptions, mut storage_flags: Vec<String>) -> Deployment {
    storage_flags.push("--retentionPeriod=30d".to_owned());
    let backups = root.path().join("backups");
    std::fs::create_dir_all(&backups).expect("a folder");
    let backup_url = format!("file://{}", backups.display());
    storage_flags.push(format!("--backup.url={backup_url}"));
    storage_flags.extend(options.flags.clone());
    let directories = (1..=NODES).map(|node| root.path().join(node.to_string()));
    let mut data: Vec<PathBuf> = directories.collect();
    let mut restore_from = Vec::new();
    if let Some(source) = options.restore {
        let sources = data.drain(..).map(|data| match source {
            RestoreSource::Snapshot => data.join("snapshots").join(SNAPSHOT),
            RestoreSource::Backup => format!("{backup_url}/{BACKUP}").into(),
        });
        restore_from = sources.collect();
    }
    match topology {
        Topology::Single => {
            let mut single = storage_flags.iter().fold(ServerOptions::default(), ServerOptions::flag);
            if let Some(bin_dir) = &options.bin_dir {
                single = single.binary_dir(bin_dir);
            }
            single = match restore_from.first() {
                Some(source) => single.flag(format!("--storage.restoreFrom={}", source.display())),
                None => single.data_dir(&data[0]),
            };
            Deployment::single(single.start(), Arc::new(root))
        }
        Topology::Cluster => {
            storage_flags.push("--cluster.epochGrace=1s".to_owned());
            let layout = ClusterLayout {
                storage: NODES,
                slots: PRODUCTION_SLOTS,
                storage_flags,
                insert_flags: options.flags.clone(),
                select_flags: options.flags.clone(),
                data_dirs: data,
                restore_from,
                binary_dir: options.bin_dir.clone(),
                ..ClusterLayout::default()
            };
            let cluster = layout.with_secret(root.path()).start();
            Deployment::cluster(cluster, Arc::new(root))
        }
    }
}

pub(super) fn restart_with_bucket(deployment: &mut Deployment) {
    std::fs::create_dir(bucket_dir(deployment.root())).expect("a folder");
    let flags = bucket_flags(deployment.root());
    deployment.restart_with_flags(&flags);
}
