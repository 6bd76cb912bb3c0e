//! Deployments that share one configuration: the same secret, bucket and backup location.

use crate::lifecycle::wait_until;
use common_model::time::UnixNanos;
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message as _;
use serde_json::Value;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use tempfile::TempDir;
use tests::backup::copy_dir;
use tests::cluster::{SECRET, next_loopback_addr};
use tests::load::request_for_service;
use tests::process::{Client, ProcessOutput, Server, ServerBinary, ServerOptions};
use tests::vtctl::vtctl;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Topology {
    Single,
    Cluster,
}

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
    folder: Rc<TempDir>,
}

/// A `vtsingle`, or three storage nodes with an insert and a select node.
pub struct Deployment {
    pub storage: Vec<Server>,
    /// The insert node and the select node of a cluster.
    stateless: Vec<Server>,
    /// Declared last, so that its folder is removed after the processes have ended.
    config: SharedConfig,
}

fn join(addrs: &[SocketAddr]) -> String {
    addrs.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

impl SharedConfig {
    pub fn new(topology: Topology) -> Self {
        let config = Self {
            topology,
            secret_file: "secret",
            folder: Rc::new(tempfile::tempdir().unwrap()),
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
        let (nodes, stateless_binaries) = match self.topology {
            Topology::Single => (1, vec![]),
            Topology::Cluster => (3, vec![ServerBinary::Insert, ServerBinary::Select]),
        };
        let addrs: Vec<SocketAddr> = (0..nodes).map(|_| next_loopback_addr()).collect();
        let storage = (0..nodes).map(|index| configure(self.storage_options().addr(addrs[index]), index, &addrs));
        let stateless = stateless_binaries.into_iter().map(|binary| {
            ServerOptions::for_binary(binary)
                .addr(next_loopback_addr())
                .flag(self.secret_flag())
                .flag(format!("--storageNode={}", join(&addrs)))
        });
        Deployment {
            storage: storage.map(ServerOptions::spawn).collect(),
            stateless: stateless.map(ServerOptions::spawn).collect(),
            config: self.clone(),
        }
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

impl Deployment {
    pub fn addrs(&self) -> Vec<SocketAddr> {
        self.storage.iter().map(|node| node.http_addr()).collect()
    }

    pub fn select(&self) -> &Server {
        self.stateless.last().unwrap_or(&self.storage[0])
    }

    pub fn wait_until_ready(&mut self) {
        for node in self.storage.iter_mut().chain(&mut self.stateless) {
            node.wait_until_listening();
        }
        for node in self.storage.iter().chain(&self.stateless) {
            wait_until("the node is ready", || get(node, "/-/ready"));
        }
        if self.config.topology == Topology::Cluster {
            wait_until("the cluster is in sync", || get(&self.storage[0], "/cluster/in_sync"));
        }
    }

    pub fn kill(&mut self) {
        self.storage
            .iter_mut()
            .chain(&mut self.stateless)
            .for_each(Server::kill);
    }

    /// Stops the storage nodes, copies their data directories, and starts them again.
    pub fn clone_volumes(&mut self) -> Vec<PathBuf> {
        self.storage.iter().for_each(Server::terminate);
        let mut volumes = Vec::new();
        for (index, node) in self.storage.iter_mut().enumerate() {
            assert!(node.wait().success());
            let volume = self.config.path(format!("volume-{index}"));
            copy_dir(node.data_dir(), &volume);
            volumes.push(volume);
        }
        std::thread::scope(|scope| {
            for node in &mut self.storage {
                scope.spawn(|| node.start_again());
            }
        });
        self.wait_until_ready();
        volumes
    }

    /// Sends a trace of one span, which starts at the beginning of the day of this age.
    pub fn send(&self, tenant: u32, age: u32, trace_id: u128) -> Result<(), String> {
        let start = (UnixNanos::now().day() - age).start().0;
        let span = Span {
            trace_id: trace_id.to_be_bytes().into(),
            span_id: 1_u64.to_be_bytes().into(),
            name: "checkout".to_owned(),
            start_time_unix_nano: start,
            end_time_unix_nano: start + 1_000,
            ..Span::default()
        };
        let body = request_for_service("shop", vec![span]).encode_to_vec();
        let insert = for_tenant(self.stateless.first().unwrap_or(&self.storage[0]), tenant);
        get(&insert, "/-/ready")?;
        match insert.try_post("/v1/traces", "application/x-protobuf", &body) {
            Some(200) => Ok(()),
            status => Err(format!("status {status:?}")),
        }
    }

    /// Returns the trace id of each span, in order. Waits for a complete response.
    pub fn trace_ids(&self, tenant: u32) -> Vec<u128> {
        let path = "/select/logsql/query?query=*%7Cfields%20trace_id&allow_partial_response=0";
        let body = wait_until("a complete response", || get(&for_tenant(self.select(), tenant), path));
        let parse = |line: &str| {
            let row: Value = serde_json::from_str(line).unwrap();
            u128::from_str_radix(row["trace_id"].as_str().unwrap(), 16).unwrap()
        };
        let mut ids: Vec<u128> = body.lines().map(parse).collect();
        ids.sort_unstable();
        ids
    }

    /// Runs `vtctl` against one storage node, or against the select node if the command needs it.
    pub fn vtctl_on(&self, node: usize, command: &str) -> ProcessOutput {
        let needs_select = command.starts_with("erase") || command.starts_with("downsampling");
        let server = if needs_select {
            self.select()
        } else {
            &self.storage[node]
        };
        let mut command = format!("{command} --addr={}", server.http_addr());
        if self.config.topology == Topology::Cluster {
            command = format!("{command} {}", self.config.secret_flag());
        }
        vtctl(&command.split(' ').collect::<Vec<_>>(), &[])
    }

    /// Runs a `vtctl` command that must succeed, and returns its JSON output.
    pub fn vtctl(&self, command: &str) -> Value {
        let output = self.vtctl_on(0, &format!("{command} --json"));
        assert!(output.status.success(), "vtctl {command}: {output:?}");
        serde_json::from_str(&output.stdout).unwrap()
    }
}

fn for_tenant(client: &Client, tenant: u32) -> Client {
    client.with_headers(&[("AccountID", &tenant.to_string())])
}

fn get(client: &Client, path: &str) -> Result<String, String> {
    match client.try_get(path) {
        Some((200, body)) => Ok(body),
        response => Err(format!("{path}: {response:?}")),
    }
}
