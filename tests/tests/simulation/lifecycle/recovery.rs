//! Backup, loss of the cluster, restore and takeover of the bucket folder, and what the oracle expects across them.

use super::api::ApiClient;
use super::faults::{FaultyCluster, TieringFlags};
use super::oracle::{Oracle, RemovalProgress, WriteOutcome};
use super::scenario::{OpenErasure, Scenario};
use super::traces::{SPANS, Trace};
use common_model::date::Date;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::PathBuf;
use tests::backup::copy_dir;
use tests::vtctl::vtctl;
use tests::wait::wait_until;

pub struct Backup {
    /// A copy of each member's snapshot
    snapshots: Vec<PathBuf>,
    oracle: Oracle,
    open_erasures: Vec<OpenErasure>,
    /// True if the snapshots are certain to name the cluster's folder in the bucket.
    knows_folder: bool,
    /// Partitions that had left the disks before the backup began
    only_in_bucket: BTreeSet<Date>,
    /// Partitions that were in the bucket when the backup had ended. The snapshots hold all others
    maybe_in_bucket: BTreeSet<Date>,
}

/// The knowledge of the lost cluster that applies once its partitions are adopted.
pub struct PendingAdoption {
    backup: Backup,
    at_loss: Oracle,
    recorded_days: Vec<Date>,
}

/// `/cluster/bucket` of every storage node. A follower may lag behind the others.
fn bucket_reports(cluster: &FaultyCluster) -> Vec<Value> {
    wait_until("all nodes report on the bucket", || {
        let nodes = cluster.running_nodes().into_iter();
        nodes
            .map(|node| ApiClient::new(node).get_json("/cluster/bucket"))
            .collect()
    })
}

fn days_in(reports: &[Value], filter: impl Fn(&Value) -> bool) -> BTreeSet<Date> {
    let days = reports.iter().filter_map(|report| report["days"].as_array()).flatten();
    let parse = |day: &Value| day["day"].as_str().expect("a day").parse::<Date>().expect("a date");
    days.filter(|day| filter(day)).map(parse).collect()
}

/// Runs `vtctl snapshot create`, and copies the snapshots of the members.
fn create_snapshots(cluster: &FaultyCluster, name: &str) -> Result<Vec<PathBuf>, String> {
    let nodes = cluster.running_nodes();
    let addr = nodes[0].http_addr().to_string();
    let created = vtctl(&["snapshot", "create", name, "--addr", &addr], &[]);
    if !created.status.success() {
        return Err(format!("{created:?}"));
    }
    let mut copies = Vec::new();
    for node in nodes {
        let snapshot = node.data_dir().join("snapshots").join(name);
        // A node that is still joining has none.
        if snapshot.exists() {
            let target = cluster.folder().join(format!("{name}-{}", copies.len()));
            copy_dir(&snapshot, &target);
            copies.push(target);
        }
    }
    Ok(copies)
}

impl Backup {
    /// A backup needs all members, but it does not wait for hints, rebalancing, an election or the bucket.
    pub fn take(scenario: &mut Scenario) -> Self {
        scenario.cluster.start_down_node();
        let before = bucket_reports(&scenario.cluster);
        let mut attempts = 0;
        let snapshots = wait_until("a backup succeeds", || {
            attempts += 1;
            create_snapshots(&scenario.cluster, &format!("backup{attempts}"))
        });
        let after = bucket_reports(&scenario.cluster);
        let backup = Self {
            snapshots,
            oracle: scenario.oracle.clone(),
            open_erasures: scenario.open_erasures.clone(),
            knows_folder: before.iter().any(|report| report["folder"].is_string()),
            only_in_bucket: days_in(&before, |day| day["on_disks"] == false),
            maybe_in_bucket: days_in(&[before, after].concat(), |_| true),
        };
        let snapshots = backup.snapshots.len();
        let in_bucket = backup.maybe_in_bucket.len();
        scenario.log(format!(
            "  {snapshots} snapshots at attempt {attempts}, {in_bucket} partitions in the bucket"
        ));
        backup
    }

    /// Loses the cluster, restores it, and waits until it reads everything that its predecessor left in the bucket.
    /// Returns the adoption instead if the cluster reports that it needs the takeover.
    pub fn restore(self, scenario: &mut Scenario) -> Option<PendingAdoption> {
        scenario.cluster.kill_storage_nodes();
        let folder = scenario.cluster.bucket.owner();
        let recorded_days = scenario.cluster.bucket.recorded_days();
        let flags = TieringFlags {
            after_days: scenario.oracle.policy.after_days,
            adopt: folder.clone().filter(|_| !self.knows_folder),
        };
        scenario.log(format!("  {} partitions in the bucket, {flags:?}", recorded_days.len()));
        scenario.cluster.restore(&self.snapshots, &flags);

        let at_loss = scenario.oracle.clone();
        scenario.oracle = self.expectations_after_restore(&at_loss);
        if at_loss.policy.full_days.is_some() {
            let in_both = recorded_days
                .iter()
                .copied()
                .filter(|day| !self.only_in_bucket.contains(day));
            scenario.oracle.merged_days = in_both.collect();
        }
        scenario.open_erasures = self.open_erasures.clone();
        scenario.spot_check();
        let adoption = PendingAdoption {
            backup: self,
            at_loss,
            recorded_days,
        };
        if folder.is_some()
            && let Some(warning) = wait_for_adoption(&scenario.cluster)
        {
            scenario.log(format!("  {warning}"));
            return Some(adoption);
        }
        adoption.check_complete(scenario);
        None
    }

    fn is_only_in_bucket(&self, trace: &Trace) -> bool {
        let mut days = SPANS.into_iter().map(|span| trace.day_of_span(span));
        days.all(|day| self.only_in_bucket.contains(&day))
    }

    /// The expectations of the backup, loosened by what the lost cluster may have changed in the bucket afterwards.
    fn expectations_after_restore(&self, at_loss: &Oracle) -> Oracle {
        let mut oracle = self.oracle.clone();
        // This is a flag, and the restored nodes start with its last value.
        oracle.policy.after_days = at_loss.policy.after_days;
        for (id, lost) in &at_loss.traces {
            let is_in_backup = oracle.traces.contains_key(id);
            if !is_in_backup {
                let write = match lost.write {
                    WriteOutcome::Stored => WriteOutcome::Uncertain,
                    other => other,
                };
                oracle.add(lost.trace.clone(), write);
            }
            let state = oracle.traces.get_mut(id).expect("every trace is known");
            state.erasure.raise(lost.erasure.min(RemovalProgress::Possible));
            state
                .downsampling
                .raise(lost.downsampling.min(RemovalProgress::Possible));
            state.may_be_sampled_in_bucket |= lost.may_be_sampled_in_bucket
                || (lost.expiry[0] != RemovalProgress::NotRequested
                    && lost.downsampling != RemovalProgress::NotRequested);
            for (index, span) in SPANS.into_iter().enumerate() {
                // The restore also reverts the retention, so spans in the snapshots must return.
                if !is_in_backup || self.maybe_in_bucket.contains(&lost.trace.day_of_span(span)) {
                    state.expiry[index].raise(lost.expiry[index].min(RemovalProgress::Possible));
                }
            }
        }
        oracle
    }
}

impl PendingAdoption {
    pub fn check_complete(self, scenario: &mut Scenario) {
        scenario.log("  the bucket is adopted".to_owned());

        for (id, lost) in &self.at_loss.traces {
            let state = scenario.oracle.traces.get_mut(id).expect("every trace is known");
            // A partition is read-only before it moves, so the bucket has every trace that was acknowledged for it.
            if lost.write == WriteOutcome::Stored && self.recorded_days.contains(&lost.trace.day) {
                state.write = WriteOutcome::Stored;
            }
            // Only the snapshots can bring an erased trace back.
            let is_in_snapshots =
                self.backup.oracle.traces.contains_key(id) && !self.backup.is_only_in_bucket(&lost.trace);
            if lost.erasure == RemovalProgress::Done && !is_in_snapshots {
                state.erasure = RemovalProgress::Done;
            }
        }
        scenario.check_all_tenants();
    }
}

/// Waits until all partitions are adopted, or returns the warning that names the takeover as the way to continue. An
/// adoption that stalls for any other reason fails the test.
fn wait_for_adoption(cluster: &FaultyCluster) -> Option<String> {
    wait_until("the adoption ends or needs the takeover", || {
        let reports = bucket_reports(cluster);
        if all_predecessors(&reports, |folder| folder["days_to_adopt"] == 0) {
            return Ok(None);
        }
        let warnings = reports
            .iter()
            .filter_map(|report| report["warnings"].as_array())
            .flatten();
        let blocked = warnings
            .filter_map(Value::as_str)
            .find(|warning| warning.contains("adoption is blocked") && warning.contains("take-over"));
        match blocked {
            Some(warning) => Ok(Some(warning.to_owned())),
            None => Err(format!("{reports:?}")),
        }
    })
}

/// True if every node lists a predecessor's folder, and all these folders meet a condition.
fn all_predecessors(reports: &[Value], condition: impl Fn(&Value) -> bool) -> bool {
    reports.iter().all(|report| {
        let folders = report["predecessors"].as_array();
        folders.is_some_and(|folders| !folders.is_empty() && folders.iter().all(&condition))
    })
}

/// Declares the lost cluster gone, so that erasure, downsampling and retention apply to its folder.
/// This also confirms the restored settings.
pub fn take_over(scenario: &mut Scenario) {
    scenario.request("the takeover is accepted", |scenario| {
        let body = json!({ "dry_run": false });
        scenario.cluster.storage().post_json("/cluster/bucket/take-over", &body)
    });
    let reports = bucket_reports(&scenario.cluster);
    // The lost cluster may not have reached the bucket.
    if reports.iter().any(|report| !report["predecessors"][0].is_null()) {
        wait_until("the predecessor's folder is owned", || {
            let reports = bucket_reports(&scenario.cluster);
            if all_predecessors(&reports, |folder| folder["state"] == "owned") {
                Ok(())
            } else {
                Err(format!("{reports:?}"))
            }
        });
    }
}
