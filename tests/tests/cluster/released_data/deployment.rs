//! A single node or a cluster whose data directories, bucket and backup location are all below one folder, so that
//! one archive holds them.

use super::{NODES, RecordedRelease, unpack};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tests::cluster::{Cluster, ClusterLayout};
use tests::process::{Server, ServerOptions, TEST_TIMEOUT};
use tests::vtctl::vtctl_json;

/// The name of the snapshot in each data directory.
pub(super) const SNAPSHOT: &str = "release";
/// The name of the backup in the backup location.
pub(super) const BACKUP: &str = "release";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Topology {
    Single,
    Cluster,
}

impl Topology {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Single => "single",
            Self::Cluster => "cluster",
        }
    }

    /// Returns the name of the archive with the lifecycle state, in the folder of a release.
    pub(crate) fn archive(self) -> String {
        format!("{}-lifecycle.tar.zst", self.name())
    }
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

enum DeploymentProcesses {
    Single(Box<Server>),
    Cluster(Cluster),
}

/// The running processes and the temporary directory that holds their data.
pub(crate) struct Deployment {
    // Declared first, so that the processes end before their folder is removed.
    processes: DeploymentProcesses,
    root: TempDir,
}

/// Polls until `check` succeeds.
#[track_caller]
pub(crate) fn eventually<T>(mut check: impl FnMut() -> Result<T, String>) -> T {
    let deadline = Instant::now() + TEST_TIMEOUT;
    loop {
        match check() {
            Ok(found) => return found,
            Err(error) => assert!(Instant::now() < deadline, "{error}"),
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

pub(super) fn ensure(condition: bool, message: impl std::fmt::Display) -> Result<(), String> {
    if condition { Ok(()) } else { Err(message.to_string()) }
}

/// The URL differs from the one in the stored state, as after an operator has copied the bucket. A store accepts that
/// if the copy is up to date.
fn bucket_flags(root: &Path) -> Vec<String> {
    vec![
        format!("--bucket.url=file://{}", root.join("bucket").display()),
        "--bucket.after=8d".to_owned(),
        "--bucket.localCopyPeriod=0s".to_owned(),
        // Every test that opens a recording waits this long for its lease to expire.
        "--bucket.leasePeriod=1s".to_owned(),
    ]
}

impl Deployment {
    /// Starts without data and without a bucket, because a bucket would make old partitions read-only before their
    /// spans are sent.
    pub(super) fn empty(topology: Topology, options: &StartOptions) -> Self {
        let root = tempfile::tempdir().expect("a temporary directory");
        let deployment = Self::start(topology, root, options, Vec::new());
        eventually(|| {
            let settings = deployment.storage()[0].get_json("/cluster/settings");
            ensure(!settings["today"].is_null(), settings)
        });
        deployment
    }

    /// Starts on a copy of the lifecycle state of a release, and waits until queries return complete responses.
    pub(crate) fn open(release: &Path, topology: Topology, options: &StartOptions) -> Self {
        Self::open_unpacked(unpack(&release.join(topology.archive())), topology, options)
    }

    /// Starts on the contents of an archive, and waits until queries return complete responses.
    pub(super) fn open_unpacked(root: TempDir, topology: Topology, options: &StartOptions) -> Self {
        let flags = bucket_flags(root.path());
        let deployment = Self::start(topology, root, options, flags);
        let query = "/select/logsql/query?query=*%7Ccount()&allow_partial_response=0";
        eventually(|| match deployment.select().try_get(query) {
            Some((200, _)) => Ok(()),
            response => Err(format!("{query}: {response:?}")),
        });
        deployment
    }

    fn start(topology: Topology, root: TempDir, options: &StartOptions, mut storage_flags: Vec<String>) -> Self {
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
        let processes = match topology {
            Topology::Single => {
                let mut single = storage_flags.iter().fold(ServerOptions::default(), ServerOptions::flag);
                if let Some(bin_dir) = &options.bin_dir {
                    single = single.binary_dir(bin_dir);
                }
                single = match restore_from.first() {
                    Some(source) => single.flag(format!("--storage.restoreFrom={}", source.display())),
                    None => single.data_dir(&data[0]),
                };
                DeploymentProcesses::Single(Box::new(single.start()))
            }
            Topology::Cluster => {
                storage_flags.push("--cluster.epochGrace=1s".to_owned());
                let layout = ClusterLayout {
                    storage: NODES,
                    storage_flags,
                    insert_flags: options.flags.clone(),
                    select_flags: options.flags.clone(),
                    data_dirs: data,
                    restore_from,
                    binary_dir: options.bin_dir.clone(),
                    ..ClusterLayout::default()
                };
                DeploymentProcesses::Cluster(layout.with_secret(root.path()).start())
            }
        };
        Self { processes, root }
    }

    pub(super) fn restart_with_bucket(&mut self) {
        std::fs::create_dir(self.bucket()).expect("a folder");
        self.restart_with_flags(&bucket_flags(self.root()));
    }

    pub(super) fn restart_with_flags(&mut self, flags: &[String]) {
        for node in self.storage_mut() {
            assert!(node.stop().success(), "{}", node.log());
            node.start_again_with_flags(flags);
        }
    }

    pub(super) fn stop_storage(&mut self) {
        self.storage().iter().for_each(Server::terminate);
        for node in self.storage_mut() {
            assert!(node.wait().success(), "{}", node.log());
        }
    }

    pub(super) fn kill_storage(&mut self) {
        self.storage_mut().iter_mut().for_each(Server::kill);
    }

    pub(super) fn root(&self) -> &Path {
        self.root.path()
    }

    pub(super) fn bucket(&self) -> PathBuf {
        self.root().join("bucket")
    }

    pub(crate) fn insert(&self) -> &Server {
        match &self.processes {
            DeploymentProcesses::Single(server) => server,
            DeploymentProcesses::Cluster(cluster) => &cluster.insert[0],
        }
    }

    pub(crate) fn select(&self) -> &Server {
        match &self.processes {
            DeploymentProcesses::Single(server) => server,
            DeploymentProcesses::Cluster(cluster) => &cluster.select[0],
        }
    }

    pub(crate) fn storage(&self) -> &[Server] {
        match &self.processes {
            DeploymentProcesses::Single(server) => std::slice::from_ref(server),
            DeploymentProcesses::Cluster(cluster) => &cluster.storage,
        }
    }

    fn storage_mut(&mut self) -> &mut [Server] {
        match &mut self.processes {
            DeploymentProcesses::Single(server) => std::slice::from_mut(server),
            DeploymentProcesses::Cluster(cluster) => &mut cluster.storage,
        }
    }

    /// Runs a `vtctl` command with `--yes` against the node that serves it.
    pub(super) fn run_admin_command(&self, command: &str) -> Value {
        let is_for_select = command.starts_with("retention") || command.starts_with("erase");
        let node = if is_for_select {
            self.select()
        } else {
            &self.storage()[0]
        };
        let line = format!("{command} --yes --addr {}", node.http_addr());
        vtctl_json(&line.split(' ').collect::<Vec<_>>())
    }
}
