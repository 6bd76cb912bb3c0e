//! A `vtsingle` or a cluster behind one interface, with the temporary folder that holds its bucket, backups and
//! configuration.

use crate::cluster::Cluster;
use crate::process::{ProcessOutput, Server};
use crate::vtctl::vtctl;
use crate::wait::wait_until;
use serde_json::Value;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use tempfile::TempDir;

/// The `vtctl` commands that a select node serves.
const SELECT_COMMANDS: [&str; 2] = ["downsampling", "erase"];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Topology {
    Single,
    Cluster,
}

impl Topology {
    pub fn name(self) -> &'static str {
        match self {
            Self::Single => "single",
            Self::Cluster => "cluster",
        }
    }
}

/// Running processes and their folder, which several deployments may share.
#[derive(Debug)]
pub struct Deployment {
    /// A `vtsingle` is one storage node without insert and select nodes.
    pub nodes: Cluster,
    vtctl_flags: Vec<String>,
    /// Declared last, so that it is removed after the processes have ended.
    root: Arc<TempDir>,
}

impl Deployment {
    pub fn single(server: Server, root: Arc<TempDir>) -> Self {
        let nodes = Cluster {
            storage: vec![server],
            insert: Vec::new(),
            select: Vec::new(),
        };
        Self::cluster(nodes, root)
    }

    pub fn cluster(nodes: Cluster, root: Arc<TempDir>) -> Self {
        Self {
            nodes,
            vtctl_flags: Vec::new(),
            root,
        }
    }

    /// Adds a flag to every `vtctl` command.
    pub fn with_vtctl_flag(mut self, flag: String) -> Self {
        self.vtctl_flags.push(flag);
        self
    }

    pub fn root(&self) -> &Path {
        self.root.path()
    }

    pub fn insert(&self) -> &Server {
        self.nodes.insert.first().unwrap_or(&self.nodes.storage[0])
    }

    pub fn select(&self) -> &Server {
        self.nodes.select.first().unwrap_or(&self.nodes.storage[0])
    }

    pub fn storage(&self) -> &[Server] {
        &self.nodes.storage
    }

    pub fn storage_addrs(&self) -> Vec<SocketAddr> {
        self.storage().iter().map(|node| node.http_addr()).collect()
    }

    fn processes(&mut self) -> impl Iterator<Item = &mut Server> {
        let Cluster {
            storage,
            insert,
            select,
        } = &mut self.nodes;
        storage.iter_mut().chain(insert).chain(select)
    }

    /// Waits until all processes are ready, and a cluster is in sync.
    pub fn wait_until_ready(&mut self) {
        self.processes().for_each(Server::wait_until_listening);
        for node in self.processes() {
            wait_until("the node is ready", || node.get_ok("/-/ready"));
        }
        let is_cluster = !self.nodes.select.is_empty();
        if is_cluster {
            wait_until("the cluster is in sync", || {
                self.storage()[0].get_ok("/cluster/in_sync")
            });
        }
    }

    pub fn kill(&mut self) {
        self.processes().for_each(Server::kill);
    }

    pub fn kill_storage(&mut self) {
        self.nodes.storage.iter_mut().for_each(Server::kill);
    }

    /// Shuts all storage nodes down at once.
    ///
    /// # Panics
    /// If one does not exit cleanly.
    pub fn stop_storage(&mut self) {
        self.storage().iter().for_each(Server::terminate);
        for node in &mut self.nodes.storage {
            assert!(node.wait().success(), "{}", node.log());
        }
    }

    /// Restarts one storage node with additional flags.
    ///
    /// # Panics
    /// If it does not exit cleanly, or fails to start.
    pub fn restart_node(&mut self, index: usize, flags: &[String]) {
        let node = &mut self.nodes.storage[index];
        assert!(node.stop().success(), "{}", node.log());
        node.start_again_with_flags(flags);
    }

    /// Restarts the storage nodes one by one with additional flags.
    pub fn restart_with_flags(&mut self, flags: &[String]) {
        for index in 0..self.storage().len() {
            self.restart_node(index, flags);
        }
    }

    /// Runs `vtctl` against one storage node, or against the select node if the command needs it.
    pub fn vtctl_on(&self, node: usize, command: &str) -> ProcessOutput {
        let needs_select = SELECT_COMMANDS.iter().any(|name| command.starts_with(*name));
        let server = if needs_select {
            self.select()
        } else {
            &self.storage()[node]
        };
        let line = format!("{command} --addr={}", server.http_addr());
        let flags = self.vtctl_flags.iter().map(String::as_str);
        vtctl(&line.split(' ').chain(flags).collect::<Vec<_>>(), &[])
    }

    /// Runs a `vtctl` command, and returns its JSON output.
    ///
    /// # Panics
    /// If the command fails.
    pub fn vtctl(&self, command: &str) -> Value {
        let output = self.vtctl_on(0, &format!("{command} --json"));
        assert!(output.status.success(), "vtctl {command}: {output:?}");
        serde_json::from_str(&output.stdout).unwrap_or_else(|error| panic!("{error}: {output:?}"))
    }

    /// Like [`Self::vtctl`], and confirms the command with `--yes`.
    pub fn run_admin_command(&self, command: &str) -> Value {
        self.vtctl(&format!("{command} --yes"))
    }
}
