//! Runs the steps of one seed, and checks the cluster against the oracle after each of them.

use super::api::ApiClient;
use super::faults::{FaultyCluster, TieringFlags};
use super::oracle::{Oracle, RemovalProgress, TraceState, WriteOutcome};
use super::plan::{AGES, INITIAL_DAYS, ScenarioPlan, Step, TENANTS, all_users};
use super::recovery::{Backup, PendingAdoption, take_over};
use super::traces::{SPANS, Trace, export_request, retention_rules, user_filter};
use crate::rng::SimRng;
use common_model::date::Date;
use common_model::time::UnixNanos;
use serde_json::{Value, json};
use std::time::Instant;
use tests::wait::wait_until;

/// Number of attempts of an admin request under the current faults, before the faults are healed.
const ATTEMPTS_UNDER_FAULTS: usize = 3;
/// Number of traces that each check also reads by id.
const LOOKUPS: usize = 2;

/// An erasure that the cluster has accepted, and has not reported as done yet.
#[derive(Clone, Debug)]
pub struct OpenErasure {
    tenant: u32,
    user: u32,
    /// Identifies the erasure in the cluster's listing.
    reason: String,
}

/// The steps so far. They are printed if the run fails.
struct Journal {
    seed: u64,
    started: Instant,
    lines: Vec<String>,
}

/// Counts that show how much a run has actually checked.
#[derive(Default, Debug)]
struct Statistics {
    complete_results: usize,
    failed_or_partial_results: usize,
    erasures_done: usize,
    /// Erasures for which the bucket held a marker when they were requested.
    erasures_in_bucket: usize,
}

pub struct Scenario {
    pub cluster: FaultyCluster,
    pub oracle: Oracle,
    pub open_erasures: Vec<OpenErasure>,
    one_in: u32,
    /// Used only for traces, so that they do not depend on how many checks have run.
    trace_rng: SimRng,
    check_rng: SimRng,
    statistics: Statistics,
    journal: Journal,
}

/// Returns a summary, or panics at the first violation.
pub fn run(seed: u64) -> String {
    let plan = ScenarioPlan::from_seed(seed);
    let mut scenario = Scenario::start(seed, &plan);
    scenario.load();
    let mut backup = None;
    let mut blocked_adoption: Option<PendingAdoption> = None;
    let mut deferred_erasures = Vec::new();
    for (number, step) in plan.steps.into_iter().enumerate() {
        scenario.log(format!("{step:?}"));
        match step {
            Step::Ingest { tenant, age, users } => scenario.ingest(tenant, age, &users),
            Step::Flush { node } => scenario.flush(node),
            Step::SetRules { full_days } => scenario.set_rules(full_days),
            Step::Tier { after_days, rolling } => scenario.tier(after_days, rolling),
            // Its search would miss the partitions that are not adopted, so the manual erases after the takeover.
            Step::Erase { tenant, user } if blocked_adoption.is_some() => {
                deferred_erasures.push((tenant, user, number));
            }
            Step::Erase { tenant, user } => scenario.erase(tenant, user, format!("step {number}")),
            Step::ShortenRetention { tenant, days } => scenario.shorten_retention(tenant, days),
            Step::Fault(fault) => scenario.cluster.inject(fault),
            Step::Heal => scenario.cluster.heal(),
            Step::Pause(duration) => std::thread::sleep(duration),
            Step::Settle => scenario.settle(),
            Step::Backup => backup = Some(Backup::take(&mut scenario)),
            Step::Restore => blocked_adoption = backup.take().expect("a backup").restore(&mut scenario),
            Step::TakeOver => {
                take_over(&mut scenario);
                if let Some(adoption) = blocked_adoption.take() {
                    adoption.check_complete(&mut scenario);
                }
                for (tenant, user, number) in deferred_erasures.drain(..) {
                    scenario.erase(tenant, user, format!("step {number}"));
                }
            }
        }
        scenario.spot_check();
    }
    scenario.wait_until_removed_traces_leave_the_bucket();
    format!("{:.0?}, {:?}", scenario.journal.started.elapsed(), scenario.statistics)
}

fn today() -> Date {
    UnixNanos::now().day()
}

impl Drop for Journal {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the steps of seed {}:\n{}", self.seed, self.lines.join("\n"));
        }
    }
}

impl Scenario {
    fn start(seed: u64, plan: &ScenarioPlan) -> Self {
        let started = Instant::now();
        let after_days = plan.starts_with_bucket.then_some(INITIAL_DAYS);
        // The day is read before the cluster starts, so that the cluster never counts ages from an earlier one.
        let oracle = Oracle::new(today(), plan.one_in, after_days);
        let adopt = None;
        let cluster = FaultyCluster::start(plan.slots, &TieringFlags { after_days, adopt });
        wait_until("the cluster has agreed on the day", || {
            let settings = cluster.storage().get_json("/cluster/settings")?;
            settings["today"].as_str().map(drop).ok_or(settings.to_string())
        });
        let lines = Vec::new();
        Self {
            cluster,
            oracle,
            open_erasures: Vec::new(),
            one_in: plan.one_in,
            trace_rng: SimRng::new(seed, 102),
            check_rng: SimRng::new(seed, 103),
            statistics: Statistics::default(),
            journal: Journal { seed, started, lines },
        }
    }

    pub fn log(&mut self, text: String) {
        let line = format!("{:6.1} s  {text}", self.journal.started.elapsed().as_secs_f64());
        if std::env::var_os("VT_SIM_TRACE").is_some() {
            println!("seed {}: {line}", self.journal.seed);
        }
        self.journal.lines.push(line);
    }

    /// Repeats an admin request until it succeeds. Faults may keep it from succeeding, so they are healed after some
    /// attempts.
    pub fn request(&mut self, description: &str, mut attempt: impl FnMut(&mut Self) -> Result<(), String>) {
        let mut attempts = 0;
        wait_until(description, || {
            attempts += 1;
            if attempts == ATTEMPTS_UNDER_FAULTS + 1 {
                self.log("heals all faults for the request".to_owned());
                self.cluster.heal();
            }
            self.cluster.assert_no_crash();
            attempt(self)
        });
    }

    fn new_traces(&mut self, tenant: u32, age: u32, users: &[u32]) -> Vec<Trace> {
        let day = self.oracle.first_day_of_run() - age;
        let trace = |user: &u32| Trace::random(&mut self.trace_rng, tenant, *user, day);
        users.iter().map(trace).collect()
    }

    /// Gives every tenant traces in all partitions.
    fn load(&mut self) {
        for tenant in TENANTS {
            let mut traces = Vec::new();
            for age in AGES {
                let mut partition = self.new_traces(tenant, age, &all_users());
                let crossing = self.trace_rng.below(partition.len() as u64) as usize;
                partition[crossing].crosses_midnight = age > 0;
                traces.extend(partition);
            }
            self.export(tenant, traces);
        }
    }

    fn ingest(&mut self, tenant: u32, age: u32, users: &[u32]) {
        let traces = self.new_traces(tenant, age, users);
        self.export(tenant, traces);
    }

    /// A failed export is not retried: a retry after a change of placement may be stored twice, and the oracle allows
    /// no duplicate.
    fn export(&mut self, tenant: u32, traces: Vec<Trace>) {
        let outcome = self.cluster.insert(tenant).export(&export_request(&traces));
        self.oracle.advance(today());
        let may_reject = traces.iter().any(|trace| self.oracle.may_reject(tenant, trace.day));
        let write = match outcome {
            Err(_) => WriteOutcome::Unacknowledged,
            Ok(0) if !may_reject => WriteOutcome::Stored,
            Ok(rejected) if !may_reject => panic!("{rejected} spans of a writable partition were rejected"),
            Ok(rejected) if rejected == traces.len() * SPANS.len() => WriteOutcome::Rejected,
            Ok(_) => WriteOutcome::Uncertain,
        };
        self.log(format!("  {} traces: {write:?} ({outcome:?})", traces.len()));
        for trace in traces {
            self.oracle.add(trace, write);
        }
    }

    fn flush(&mut self, node: usize) {
        self.request("a node flushes", |scenario| {
            let nodes = scenario.cluster.running_nodes();
            ApiClient::new(nodes[node % nodes.len()]).post_json("/internal/force_flush", &json!({}))
        });
    }

    fn set_rules(&mut self, full_days: u32) {
        self.oracle.policy.full_days = Some(full_days);
        let body = json!({ "rules": retention_rules(full_days, self.one_in), "force": true });
        self.request("the retention rules are set", |scenario| {
            scenario.cluster.select(0).post_json("/select/retention/set", &body)
        });
    }

    fn tier(&mut self, after_days: u32, rolling: bool) {
        let flags = TieringFlags {
            after_days: Some(after_days),
            adopt: None,
        };
        self.oracle.policy.after_days = flags.after_days;
        self.cluster.reconfigure(&flags, rolling);
    }

    fn shorten_retention(&mut self, tenant: Option<u32>, days: u32) {
        self.oracle.policy.retention.insert(tenant, days);
        let retention = format!("{days}d");
        let (path, body) = match tenant {
            Some(tenant) => (
                "/cluster/tenants",
                json!({ "tenant": format!("{tenant}:0"), "retention": retention }),
            ),
            None => ("/cluster/settings", json!({ "retention": retention })),
        };
        self.request("the retention is set", |scenario| {
            scenario.cluster.storage().post_json(path, &body)
        });
    }

    fn erase(&mut self, tenant: u32, user: u32, reason: String) {
        let erasure = OpenErasure { tenant, user, reason };
        if self.cluster.bucket.find_marker(&self.traces_in(&erasure)).is_some() {
            self.statistics.erasures_in_bucket += 1;
        }
        self.request("the erasure is accepted", |scenario| scenario.try_to_erase(&erasure));
    }

    fn try_to_erase(&mut self, erasure: &OpenErasure) -> Result<(), String> {
        let OpenErasure { tenant, user, reason } = erasure;
        // An earlier attempt may have succeeded although its request failed.
        if self.erasure_records(erasure)?.is_empty() {
            let select = self.cluster.select(*tenant);
            let filter = user_filter(*user);
            let mut form = vec![("what", "traces"), ("query", &filter), ("reason", reason)];
            let response = select.post_form("/select/erase/count", &form)?;
            let count = response["count"].as_u64().expect("a count");

            self.oracle.advance(today());
            let must_exist = |state: &&TraceState| !self.oracle.allowed_weights(state, 0).contains(&0);
            let user_traces = self
                .oracle
                .tenant_traces(*tenant)
                .filter(|state| state.trace.user == *user);
            let expected = user_traces.filter(must_exist).count() as u64;
            assert!(count >= expected, "{erasure:?} finds {count} of {expected} traces");
            if count == 0 {
                return Ok(());
            }
            self.oracle.raise_erasure(*tenant, *user, RemovalProgress::Possible);
            let count = count.to_string();
            form.push(("count", &count));
            select.post_form("/select/erase", &form)?;
        }
        self.oracle.raise_erasure(*tenant, *user, RemovalProgress::Pending);
        self.open_erasures.push(erasure.clone());
        Ok(())
    }

    fn erasure_records(&self, erasure: &OpenErasure) -> Result<Vec<Value>, String> {
        let listing = self.cluster.select(erasure.tenant).get_json("/select/erase")?;
        let records = listing["orders"].as_array().expect("a list of erasures").iter();
        Ok(records
            .filter(|record| record["reason"] == erasure.reason)
            .cloned()
            .collect())
    }

    /// The traces that an erasure must remove.
    fn traces_in(&self, erasure: &OpenErasure) -> Vec<&Trace> {
        let states = self.oracle.tenant_traces(erasure.tenant);
        let acknowledged = states.filter(|state| state.write != WriteOutcome::Unacknowledged);
        let traces = acknowledged.map(|state| &state.trace);
        traces.filter(|trace| trace.user == erasure.user).collect()
    }

    /// Once an erasure is reported as done, neither a query result nor an object in the bucket may contain its traces.
    /// Returns an error while an erasure is open.
    fn poll_erasures(&mut self) -> Result<(), String> {
        let mut outcome = Ok(());
        for erasure in std::mem::take(&mut self.open_erasures) {
            let records = self.erasure_records(&erasure);
            let is_done = |records: &Vec<Value>| records.iter().any(|record| record["state"] == "done");
            if !records.as_ref().is_ok_and(is_done) {
                outcome = Err(format!("{erasure:?} is not done: {records:?}"));
                self.open_erasures.push(erasure);
                continue;
            }
            if let Some((object, trace)) = self.cluster.bucket.find_marker(&self.traces_in(&erasure)) {
                let trace = self.oracle.describe(&self.oracle.traces[&trace.id]);
                panic!("{erasure:?} is done, but {} holds {trace}", object.display());
            }
            self.oracle
                .raise_erasure(erasure.tenant, erasure.user, RemovalProgress::Done);
            self.statistics.erasures_done += 1;
            self.log(format!("  {erasure:?} is done"));
        }
        outcome
    }

    /// Checks one tenant, if it gets complete results under the current faults.
    pub fn spot_check(&mut self) {
        self.cluster.assert_no_crash();
        let _open_erasures_are_allowed = self.poll_erasures();
        let tenant = *self.check_rng.choose(&TENANTS);
        if self.check(tenant).is_err() {
            self.statistics.failed_or_partial_results += 1;
        }
    }

    /// Checks all spans of a tenant, their count, and some traces by id. Panics if a complete result is wrong, and
    /// fails if a result is not complete.
    pub fn check(&mut self, tenant: u32) -> Result<(), String> {
        let select = self.cluster.select(tenant);
        let found = select.all_spans()?;
        self.oracle.advance(today());
        if let Err(violation) = self.oracle.check_tenant(tenant, &found) {
            panic!("the spans of tenant {tenant}: {violation}");
        }
        self.oracle.record_found(&found);
        self.statistics.complete_results += 1;

        let count = select.count()?;
        self.oracle.advance(today());
        let expected = self.oracle.count_range(tenant);
        assert!(
            expected.contains(&count),
            "tenant {tenant} counts {count} spans, expected {expected:?}"
        );

        let ids: Vec<u128> = self.oracle.tenant_traces(tenant).map(|state| state.trace.id).collect();
        for _ in 0..LOOKUPS {
            let id = *self.check_rng.choose(&ids);
            let spans = select.trace_by_id(id)?;
            self.oracle.advance(today());
            if let Err(violation) = self.oracle.check_trace(&self.oracle.traces[&id], &spans) {
                panic!("a lookup by id: {violation}");
            }
        }
        Ok(())
    }

    /// Waits for a complete result of every tenant, and checks it.
    pub fn check_all_tenants(&mut self) {
        for tenant in TENANTS {
            wait_until("results are complete", || self.check(tenant));
        }
    }

    fn settle(&mut self) {
        self.cluster.heal();
        self.cluster.wait_in_sync();
        wait_until("all erasures are done", || self.poll_erasures());
        wait_until("all due partitions are in the bucket", || {
            for node in self.cluster.running_nodes() {
                let report = ApiClient::new(node).get_json("/cluster/bucket")?;
                if self.oracle.policy.after_days.is_some() && report["days_waiting"] != 0 {
                    return Err(report.to_string());
                }
            }
            Ok(())
        });
        self.oracle.advance(today());
        let settled = self.oracle.settled();
        for tenant in TENANTS {
            wait_until("downsampling and retention have taken effect", || {
                let found = self.cluster.select(tenant).all_spans()?;
                self.oracle.advance(today());
                if let Err(violation) = self.oracle.check_tenant(tenant, &found) {
                    panic!("the spans of tenant {tenant}: {violation}");
                }
                let mut goal = settled.clone();
                goal.advance(today());
                goal.check_tenant(tenant, &found)?;
                goal.check_one_copy_per_partition(&found)
            });
        }
        self.oracle = settled;
    }

    /// Expired and downsampled traces are deleted, not just hidden. That includes the folder of the lost cluster.
    fn wait_until_removed_traces_leave_the_bucket(&mut self) {
        self.log("waits for deletions in the bucket".to_owned());
        let is_removed = |state: &&TraceState| self.oracle.allowed_weights(state, 0).into_iter().eq([0]);
        let removed = self.oracle.traces.values().filter(is_removed);
        let removed: Vec<&Trace> = removed.map(|state| &state.trace).collect();
        wait_until("the bucket holds no removed trace", || {
            let Some((object, trace)) = self.cluster.bucket.find_marker(&removed) else {
                return Ok(());
            };
            let trace = self.oracle.describe(&self.oracle.traces[&trace.id]);
            Err(format!("{} holds {trace}", object.display()))
        });
        self.check_all_tenants();
    }
}
