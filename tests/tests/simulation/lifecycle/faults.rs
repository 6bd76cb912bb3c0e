//! The processes of a run, their configuration, and the faults that hit them.

use super::api::ApiClient;
use super::bucket::BucketFolder;
use super::plan::{Fault, INITIAL_DAYS};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tests::cluster::ClusterLayout;
use tests::deployment::Deployment;
use tests::process::Server;
use tests::wait::wait_until;

/// Short periods, and no rate limit on rebalancing.
const STORAGE_FLAGS: [&str; 5] = [
    "--retention.trashPeriod=1s",
    "--cluster.epochGrace=1s",
    "--cluster.transferSlots=512",
    "--cluster.balanceShare=0",
    "--cluster.restoreShare=0",
];

/// The flags that change during a run. All storage nodes read them from one file when they start.
#[derive(Clone, Debug)]
pub struct TieringFlags {
    /// `None` if there is no bucket.
    pub after_days: Option<u32>,
    pub adopt: Option<String>,
}

/// A deployment and its active faults.
pub struct FaultyCluster {
    deployment: Deployment,
    pub bucket: BucketFolder,
    layout: ClusterLayout,
    /// Index of the storage node that is down. At most one is down at a time.
    down: Option<usize>,
}

fn config_file(folder: &Path) -> PathBuf {
    folder.join("storage.toml")
}

fn write_config(folder: &Path, bucket: &BucketFolder, flags: &TieringFlags) {
    let mut lines = vec![format!("retentionPeriod = '{INITIAL_DAYS}d'")];
    if let Some(after_days) = flags.after_days {
        lines.push(format!("bucket.url = '{}'", bucket.url()));
        lines.push(format!("bucket.after = '{after_days}d'"));
        lines.push("bucket.localCopyPeriod = '0s'".to_owned());
        lines.push("bucket.leasePeriod = '2s'".to_owned());
    }
    lines.extend(flags.adopt.iter().map(|folder| format!("bucket.adopt = '{folder}'")));
    fs::write(config_file(folder), lines.join("\n")).unwrap();
}

impl FaultyCluster {
    pub fn start(slots: u16, flags: &TieringFlags) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let bucket = BucketFolder::create(folder.path());
        write_config(folder.path(), &bucket, flags);
        let mut layout = ClusterLayout::default().with_secret(folder.path());
        layout.storage_flags.extend(STORAGE_FLAGS.map(str::to_owned));
        let config = format!("--config={}", config_file(folder.path()).display());
        layout.storage_flags.push(config);
        layout.slots = slots;
        Self {
            deployment: Deployment::cluster(layout.clone().start(), Arc::new(folder)),
            bucket,
            layout,
            down: None,
        }
    }

    pub fn folder(&self) -> &Path {
        self.deployment.root()
    }

    pub fn insert(&self, tenant: u32) -> ApiClient {
        ApiClient::for_tenant(self.deployment.insert(), tenant)
    }

    pub fn select(&self, tenant: u32) -> ApiClient {
        // All nodes derive the same admin token from the secret.
        ApiClient::for_tenant(self.deployment.select(), tenant).with_token_of(self.running_nodes()[0])
    }

    pub fn running_nodes(&self) -> Vec<&Server> {
        let nodes = self.deployment.nodes.storage.iter().enumerate();
        let running = nodes.filter(|(index, _)| Some(*index) != self.down);
        running.map(|(_, node)| node).collect()
    }

    /// Returns a client for any running storage node.
    pub fn storage(&self) -> ApiClient {
        ApiClient::new(self.running_nodes()[0])
    }

    pub fn assert_no_crash(&self) {
        let stateless_nodes = self.deployment.nodes.insert.iter().chain(&self.deployment.nodes.select);
        for node in self.running_nodes().into_iter().chain(stateless_nodes) {
            assert!(!node.has_exited(), "{} has exited unexpectedly", node.http_addr());
        }
    }

    pub fn inject(&mut self, fault: Fault) {
        let nodes = self.deployment.storage().len();
        match fault {
            Fault::BucketOutage => self.bucket.set_down(true),
            Fault::Kill { node } => self.kill(node % nodes),
            Fault::KillLeader => self.kill(self.deployment.nodes.wait_for_leader()),
            Fault::Restart { node } => {
                self.heal();
                self.deployment.restart_node(node % nodes, &[]);
            }
            Fault::ReplaceDisk { node } => {
                self.heal();
                // Otherwise the disk may hold the only replica of a span.
                self.wait_in_sync();
                let node = &mut self.deployment.nodes.storage[node % nodes];
                node.kill();
                node.wipe_disk();
                // A restored node still has `--storage.restoreFrom`, and so goes back to its snapshot.
                node.start_again();
            }
            Fault::Join => {
                self.heal();
                self.deployment.nodes.join(&self.layout);
            }
        }
    }

    fn kill(&mut self, node: usize) {
        if self.down.is_some() {
            self.heal();
        }
        self.deployment.nodes.storage[node].kill();
        self.down = Some(node);
    }

    pub fn heal(&mut self) {
        // End the outage first: a node does not start without the bucket's folder.
        self.bucket.set_down(false);
        self.start_down_node();
    }

    /// Starts the node that is down. A bucket outage is suspended only while the node starts.
    pub fn start_down_node(&mut self) {
        if let Some(node) = self.down.take() {
            let was_down = self.bucket.is_down();
            self.bucket.set_down(false);
            self.deployment.nodes.storage[node].start_again();
            self.bucket.set_down(was_down);
        }
    }

    /// Waits until every span is fully replicated and every running node is a member.
    pub fn wait_in_sync(&self) {
        wait_until("the cluster is in sync", || {
            self.assert_no_crash();
            for node in self.running_nodes() {
                ApiClient::new(node).get_json("/cluster/in_sync")?;
            }
            Ok(())
        });
    }

    pub fn reconfigure(&mut self, flags: &TieringFlags, rolling: bool) {
        write_config(self.deployment.root(), &self.bucket, flags);
        self.bucket.set_down(false);
        if rolling {
            let restarted = self.down;
            self.start_down_node();
            for node in (0..self.deployment.storage().len()).filter(|node| Some(*node) != restarted) {
                self.deployment.restart_node(node, &[]);
            }
        } else {
            self.kill_storage_nodes();
            self.deployment.nodes.storage.iter_mut().for_each(Server::start_again);
        }
    }

    pub fn kill_storage_nodes(&mut self) {
        self.deployment.kill_storage();
        self.down = None;
    }

    /// Replaces all processes by a cluster that starts from snapshots, at new addresses.
    pub fn restore(&mut self, snapshots: &[PathBuf], flags: &TieringFlags) {
        write_config(self.deployment.root(), &self.bucket, flags);
        self.bucket.set_down(false);
        let layout = ClusterLayout {
            storage: snapshots.len(),
            restore_from: snapshots.to_vec(),
            ..self.layout.clone()
        };
        self.deployment.nodes = layout.start();
    }
}
