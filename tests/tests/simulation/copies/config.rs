//! Deployments that share one configuration: the same secret, bucket and backup location.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tempfile::TempDir;
use tests::cluster::{Cluster, SECRET, next_loopback_addr};
use tests::deployment::{Deployment, Topology};
use tests::process::{Server, ServerBinary, ServerOptions};

/// The data with which a deployment starts.
#[derive(Debug)]
pub enum Source {
    Empty,
    Backup(String),
    Volumes(Vec<PathBuf>),
}

/// The value of `--cluster.peers`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Peers {
    Own,
    Unset,
    Other(Vec<SocketAddr>),
}

#[derive(Clone)]
pub struct SharedConfig {
    pub topology: Topology,
    secret_file: &'static str,
    folder: Arc<TempDir>,
}

fn join(addrs: &[SocketAddr]) -> String {
    addrs.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

impl SharedConfig {
    pub fn new(topology: Topology) -> Self {
        let config = Self {
            topology,
            secret_file: "secret",
            folder: Arc::new(tempfile::tempdir().unwrap()),
        };
        fs::create_dir(config.path("bucket")).unwrap();
        fs::create_dir(config.path("backups")).unwrap();
        fs::write(config.path(config.secret_file), SECRET).unwrap();
        fs::write(config.rules_file(), "rest = { full = '2d', one_in = 100 }").unwrap();
        config
    }

    pub fn with_new_secret(&self) -> Self {
        let secret_file = "new-secret";
        fs::write(self.path(secret_file), format!("not {SECRET}")).unwrap();
        Self {
            secret_file,
            ..self.clone()
        }
    }

    pub fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.folder.path().join(name)
    }

    pub fn rules_file(&self) -> PathBuf {
        self.path("rules.toml")
    }

    pub fn backup_url(&self) -> String {
        format!("file://{}", self.path("backups").display())
    }

    /// Starts a deployment on new addresses, and does not wait for it.
    pub fn spawn(&self, source: &Source, peers: &Peers) -> Deployment {
        self.spawn_with(|options, index, addrs| {
            let mut options = match source {
                Source::Empty => options,
                Source::Backup(name) => options.flag(format!("--storage.restoreFrom={}/{name}", self.backup_url())),
                Source::Volumes(volumes) => options.data_dir(&volumes[index]),
            };
            if self.topology == Topology::Single {
                return options;
            }
            if matches!(source, Source::Backup(_)) {
                options = options.flag(format!("--storage.restoreNode={index}"));
            }
            options = options.flag(format!("--cluster.advertiseAddr={}", addrs[index]));
            match peers {
                Peers::Own => options.flag(format!("--cluster.peers={}", join(addrs))),
                Peers::Other(addrs) => options.flag(format!("--cluster.peers={}", join(addrs))),
                Peers::Unset => options,
            }
        })
    }

    /// Like [`Self::spawn`]. `configure` receives a storage node's shared options, its index and all new addresses.
    pub fn spawn_with(&self, configure: impl Fn(ServerOptions, usize, &[SocketAddr]) -> ServerOptions) -> Deployment {
        let spawn_storage = |index: usize, addrs: &[SocketAddr]| -> Server {
            configure(self.storage_options().addr(addrs[index]), index, addrs).spawn()
        };
        if self.topology == Topology::Single {
            return Deployment::single(spawn_storage(0, &[next_loopback_addr()]), self.folder.clone());
        }
        let addrs: Vec<SocketAddr> = (0..3).map(|_| next_loopback_addr()).collect();
        let spawn_stateless = |binary: ServerBinary| {
            ServerOptions::for_binary(binary)
                .addr(next_loopback_addr())
                .flag(self.secret_flag())
                .flag(format!("--storageNode={}", join(&addrs)))
                .spawn()
        };
        let nodes = Cluster {
            storage: (0..addrs.len()).map(|index| spawn_storage(index, &addrs)).collect(),
            insert: vec![spawn_stateless(ServerBinary::Insert)],
            select: vec![spawn_stateless(ServerBinary::Select)],
        };
        Deployment::cluster(nodes, self.folder.clone()).with_vtctl_flag(self.secret_flag())
    }

    fn secret_flag(&self) -> String {
        format!("--cluster.secretFile={}", self.path(self.secret_file).display())
    }

    fn storage_options(&self) -> ServerOptions {
        let options = match self.topology {
            Topology::Single => ServerOptions::default(),
            Topology::Cluster => ServerOptions::for_binary(ServerBinary::Storage)
                .flag(self.secret_flag())
                .flag("--replicationFactor=2")
                .flag("--cluster.epochGrace=1s")
                .flag("--debug.slots=16"),
        };
        options
            .flag("--retentionPeriod=30d")
            .flag("--retention.trashPeriod=1s")
            .flag(format!("--backup.url={}", self.backup_url()))
            .flag(format!("--bucket.url=file://{}", self.path("bucket").display()))
            .flag("--bucket.after=3d")
            .flag("--bucket.localCopyPeriod=0s")
            .flag("--bucket.leasePeriod=6s")
            .flag("--backup.leasePeriod=6s")
    }
}
