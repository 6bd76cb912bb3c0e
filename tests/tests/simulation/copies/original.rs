//! The original deployment, and the checks that nothing of it has changed.

use super::config::{Peers, SharedConfig, Source};
use super::traces::{send_trace, stored_trace_ids};
use common_model::time::UnixNanos;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use tests::backup::copy_dir;
use tests::deployment::{Deployment, Topology};
use tests::wait::wait_until;

pub const FIRST_BACKUP: &str = "first";
pub const TENANTS: [u32; 2] = [0, 7];
/// Ages of the partitions in days. Two are in the bucket, and no other becomes due if a run crosses midnight.
pub const AGES: [u32; 4] = [9, 5, 1, 0];
const COLD_PARTITIONS: usize = 2;
const TRACES_PER_PARTITION: usize = 4;

/// The tenant of each trace, by trace id.
type Traces = BTreeMap<u128, u32>;

pub struct Original {
    pub deployment: Deployment,
    pub config: SharedConfig,
    traces: Traces,
    /// What a restore of each backup must return.
    backups: BTreeMap<String, Traces>,
    last_trace_id: u128,
}

/// What must stay as it was before the copies started.
pub struct Baseline {
    identity: Value,
    objects: BTreeMap<PathBuf, Vec<u8>>,
}

impl Original {
    /// Starts a deployment with partitions on disk and in the bucket, and makes its first backup.
    pub fn start(topology: Topology) -> Self {
        let config = SharedConfig::new(topology);
        let mut deployment = config.spawn(&Source::Empty, &Peers::Own);
        deployment.wait_until_ready();
        let mut original = Self {
            deployment,
            config,
            traces: Traces::new(),
            backups: BTreeMap::new(),
            last_trace_id: 0,
        };
        // Otherwise an old partition could become read-only between two of its traces.
        original.deployment.vtctl("reopen --yes");
        for age in AGES {
            (0..TRACES_PER_PARTITION).for_each(|_| original.write(age));
        }
        let today = UnixNanos::now().day();
        original.deployment.vtctl(&format!("reopen --until={today} --yes"));
        original.wait_until_tiered();
        original.back_up(FIRST_BACKUP);
        original
    }

    /// Waits until the cold partitions are only in the bucket, in folders that the deployment owns.
    pub fn wait_until_tiered(&self) {
        wait_until("tiering is complete", || {
            let report = self.deployment.storage()[0].get_json("/cluster/bucket");
            let cold_days = items(&report["days"]).filter(|day| day["on_disks"] == false);
            let owns_all = items(&report["predecessors"]).all(|folder| folder["state"] == "owned");
            let is_complete = cold_days.count() == COLD_PARTITIONS && owns_all && report["moving"].is_null();
            is_complete.then_some(()).ok_or_else(|| report.to_string())
        });
    }

    /// Writes one trace per tenant.
    pub fn write(&mut self, age: u32) {
        for tenant in TENANTS {
            self.last_trace_id += 1;
            let id = self.last_trace_id;
            wait_until("a span is accepted", || send_trace(&self.deployment, tenant, age, id));
            self.traces.insert(id, tenant);
        }
    }

    pub fn back_up(&mut self, name: &str) {
        self.deployment.vtctl(&format!("backup create {name} --keep-last=10"));
        self.backups.insert(name.to_owned(), self.traces.clone());
    }

    /// Erases the newest trace of tenant 0, and waits until the request is in the backup location.
    pub fn erase_one_trace(&mut self) {
        let id = self.trace_ids(0).pop().unwrap();
        let command = format!("erase traces --trace={id:032x} --count=1 --yes");
        self.deployment.vtctl(&command);
        for traces in self.backups.values_mut().chain([&mut self.traces]) {
            traces.remove(&id);
        }
        wait_until("the erasure is done", || {
            let request = self.deployment.vtctl("erase show 1");
            let is_copied = !files(&self.config.path("backups/erasures")).is_empty();
            let is_done = request["state"] == "done" && is_copied;
            is_done.then_some(()).ok_or_else(|| request.to_string())
        });
    }

    /// Stops the storage nodes, copies their data directories, and starts them again.
    pub fn clone_volumes(&mut self) -> Vec<PathBuf> {
        self.deployment.stop_storage();
        let mut volumes = Vec::new();
        for (index, node) in self.deployment.storage().iter().enumerate() {
            let volume = self.config.path(format!("volume-{index}"));
            copy_dir(node.data_dir(), &volume);
            volumes.push(volume);
        }
        std::thread::scope(|scope| {
            for node in &mut self.deployment.nodes.storage {
                scope.spawn(|| node.start_again());
            }
        });
        self.deployment.wait_until_ready();
        volumes
    }

    /// Loses the deployment, and continues with a restore that takes over from it.
    pub fn replace_by_restore(&mut self) {
        self.deployment.kill();
        self.deployment = self.restore(FIRST_BACKUP);
        self.deployment.vtctl("bucket take-over --yes");
        self.deployment.vtctl("backup take-over --yes");
        self.wait_until_tiered();
    }

    fn restore(&self, name: &str) -> Deployment {
        let mut restored = self.config.spawn(&Source::Backup(name.to_owned()), &Peers::Own);
        restored.wait_until_ready();
        restored
    }

    pub fn backup_names(&self) -> Vec<String> {
        self.backups.keys().cloned().collect()
    }

    pub fn trace_ids(&self, tenant: u32) -> Vec<u128> {
        ids_of_tenant(&self.traces, tenant)
    }

    pub fn baseline(&self) -> Baseline {
        let paths = ["bucket", "backups"].map(|store| files(&self.config.path(store)));
        let paths = paths.into_iter().flatten().filter(|path| is_immutable(path));
        Baseline {
            identity: self.identity(),
            objects: paths.map(|path| (path.clone(), fs::read(path).unwrap())).collect(),
        }
    }

    /// The members, and the names under which the deployment writes to object storage.
    fn identity(&self) -> Value {
        let node = &self.deployment.storage()[0];
        let members = match self.config.topology {
            Topology::Single => Value::Null,
            Topology::Cluster => items(&node.get_json("/cluster/members")["members"])
                .map(|member| json!([member["id"], member["addr"], member["state"]]))
                .collect(),
        };
        json!({
            "members": members,
            "folder": node.get_json("/cluster/bucket")["folder"],
            "deployment": self.deployment.vtctl("backup list")["deployment"],
        })
    }

    pub fn check(&self, baseline: &Baseline) {
        for node in self.deployment.storage() {
            assert!(!node.has_exited(), "a node of the original has exited");
        }
        assert_eq!(self.identity(), baseline.identity);
        self.check_spans();
        for (path, bytes) in &baseline.objects {
            assert!(fs::read(path).is_ok_and(|now| now == *bytes), "{path:?} has changed");
        }
        let mut new_objects = files(&self.config.path("bucket"));
        new_objects.retain(|path| path.extension() == Some("spans".as_ref()) && !baseline.objects.contains_key(path));
        assert!(new_objects.is_empty(), "a copy wrote spans: {new_objects:?}");
    }

    pub fn check_spans(&self) {
        assert_has_traces(&self.deployment, &self.traces, "the original");
    }

    /// Restores every backup, and compares its spans.
    pub fn check_backups(&self) {
        let list = self.deployment.vtctl("backup list");
        for (name, traces) in &self.backups {
            let is_listed =
                items(&list["backups"]).any(|backup| backup["name"] == **name && backup["state"] == "complete");
            assert!(is_listed, "{name} is not complete: {list}");
            assert_has_traces(&self.restore(name), traces, &format!("backup {name}"));
        }
    }
}

fn ids_of_tenant(traces: &Traces, tenant: u32) -> Vec<u128> {
    let of_tenant = traces.iter().filter(|(_, owner)| **owner == tenant);
    of_tenant.map(|(id, _)| *id).collect()
}

fn assert_has_traces(deployment: &Deployment, traces: &Traces, description: &str) {
    for tenant in TENANTS {
        let expected = ids_of_tenant(traces, tenant);
        assert_eq!(
            stored_trace_ids(deployment, tenant),
            expected,
            "tenant {tenant} of {description}"
        );
    }
}

fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

/// False for markers, whose lease the original renews, and for the temporary and lock files of those writes.
fn is_immutable(path: &Path) -> bool {
    let is_backup_marker = path.iter().any(|component| component == "owners");
    !is_backup_marker && !path.file_name().unwrap().to_string_lossy().contains(".json")
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    paths
        .flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] })
        .collect()
}
