//! `vtctl backup` and restores from a URL, with a directory or a real S3 server as the backup location.

use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use tests::cluster::{ClusterLayout, next_loopback_addr};
use tests::documents::{ManualPage, OperatorShell};
use tests::load::{self, Workload};
use tests::process::{Client, ProcessOutput, Server, ServerBinary, ServerOptions, TEST_TIMEOUT, binary_path};
use tests::seaweedfs::SeaweedFs;
use tests::vtctl::vtctl;

const LAST_SUCCESS: &str = "vt_backup_last_success_timestamp_seconds";

fn file_url(folder: &Path) -> String {
    format!("file://{}", folder.display())
}

fn run(node: &Server, line: &str) -> ProcessOutput {
    let line = format!("{line} --addr {}", node.http_addr());
    vtctl(&line.split(' ').collect::<Vec<_>>(), &[])
}

fn run_ok(node: &Server, line: &str) -> String {
    let finished = run(node, line);
    assert!(finished.status.success(), "{line}: {finished:?}");
    finished.stdout
}

/// Asserts that a command fails, and that its output contains `expected`.
fn assert_fails(finished: &ProcessOutput, expected: &str) {
    let has_text = finished.stdout.contains(expected) || finished.stderr.contains(expected);
    assert!(!finished.status.success() && has_text, "{expected}: {finished:?}");
}

/// Returns `NAME:STATE` for each backup.
fn listed(node: &Server) -> Vec<String> {
    let list: Value = serde_json::from_str(&run_ok(node, "backup list --json")).unwrap();
    let describe = |backup: &Value| format!("{}:{}", backup["name"], backup["state"]).replace('"', "");
    list["backups"].as_array().unwrap().iter().map(describe).collect()
}

fn wait_until(description: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + TEST_TIMEOUT;
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting until {description}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn trace_id(trace: u8) -> String {
    format!("{trace:032x}")
}

fn send_trace(client: &Client, trace: u8) {
    let start = load::now();
    let span = json!({"traceId": trace_id(trace), "spanId": "00000000000000aa", "name": "get",
        "startTimeUnixNano": start.to_string(), "endTimeUnixNano": (start + 5).to_string()});
    client.send_otlp_json(&json!({"resourceSpans": [{"scopeSpans": [{"spans": [span]}]}]}));
}

/// Returns which of the traces 1 to 3 a node finds.
fn found_traces(node: &Server) -> Vec<u8> {
    let is_found = |trace: &u8| super::trace_span_count(node, &trace_id(*trace)) > 0;
    (1..=3).filter(is_found).collect()
}

fn erase_trace(select: &Server, trace: u8) {
    run_ok(
        select,
        &format!("erase traces --trace {} --count 1 --yes", trace_id(trace)),
    );
}

fn wait_for_stored_erasures(location: &Path, count: usize) {
    wait_until("the location has the erasure requests", || {
        let entries = std::fs::read_dir(location.join("erasures"))
            .into_iter()
            .flatten()
            .flatten();
        let names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
        // A file that is still being written has a temporary name.
        names.filter(|name| !name.contains('#')).count() == count
    });
}

fn restore_options(url: &str) -> ServerOptions {
    ServerOptions::default().flag(format!("--storage.restoreFrom={url}"))
}

fn with_location(options: ServerOptions, url: &str) -> ServerOptions {
    options
        .flag(format!("--backup.url={url}"))
        .flag("--backup.leasePeriod=1s")
}

#[test]
fn backups_are_created_listed_and_expired() {
    let location = tempfile::tempdir().unwrap();
    let url = file_url(location.path());
    let mut node = ServerOptions::default().flag("--backup.leasePeriod=1s").start();
    assert_fails(&run(&node, "backup create"), "no --backup.url");
    node.stop();
    node.start_again_with_flag(format!("--backup.url={url}"));
    wait_until("the metric is 0", || node.metric(LAST_SUCCESS) == Some(0.0));
    assert_fails(&run(&node, "backup verify"), "no complete backup");
    send_trace(&node, 1);
    for name in ["a", "b"] {
        run_ok(&node, &format!("backup create {name}"));
    }
    let started = (load::now() / 1_000_000_000) as f64;
    assert!(run_ok(&node, "backup create c --keep-last 2").contains("Deleted a,"));
    assert_fails(&run(&node, "backup create c"), "already exists");
    assert_fails(&run(&node, "backup create latest"), "reserved");
    assert_fails(&run(&node, "backup delete a --yes"), "there is no backup a");
    assert_fails(&run(&node, "backup delete --keep-last 1"), "deleted permanently: b.");
    assert_eq!(listed(&node), ["b:complete", "c:complete"]);
    node.kill();
    node.start_again();
    wait_until("the metric is read back", || node.metric(LAST_SUCCESS) >= Some(started));

    // A node that has lost its disk must not replace the backups with empty ones.
    node.kill();
    node.wipe_disk();
    node.start_again();
    assert!(run_ok(&node, "backup create empty --keep-last 1").contains("other deployments"));
    run_ok(&node, "backup delete b --yes");
    assert_eq!(listed(&node), ["c:complete", "empty:complete"]);
    assert_fails(&restore_options(&format!("{url}/b")).run(), "are: empty, c");
    assert_fails(&restore_options(&url).run(), "followed by /NAME");
    assert_eq!(found_traces(&restore_options(&format!("{url}/c")).start()), [1]);

    // Nor does it after taking them over, until the operator accepts the loss.
    let list: Value = serde_json::from_str(&run_ok(&node, "backup list --json")).unwrap();
    let lost = list["backups"][0]["deployment"].as_str().unwrap();
    run_ok(&node, &format!("backup take-over {lost} --yes"));
    assert!(run_ok(&node, "backup create degraded --keep-last 1").contains("no backup expires"));
    assert_eq!(node.metric("vt_backup_degraded"), Some(1.0));
    run_ok(&node, "backup create accepted --keep-last 1 --accept-loss");
    assert_eq!(listed(&node), ["accepted:complete"]);
    assert_eq!(node.metric("vt_backup_degraded"), Some(0.0));
}

#[test]
fn one_command_takes_over_a_deployment_without_a_bucket() {
    let location = tempfile::tempdir().unwrap();
    let url = file_url(location.path());
    let mut original = with_location(ServerOptions::default(), &url).start();
    send_trace(&original, 1);
    run_ok(&original, "backup create old");
    original.stop();

    let restored = with_location(restore_options(&format!("{url}/latest")), &url).start();
    let dry_run = run(&restored, "take-over");
    for expected in [
        "restored 1 of 1 spans from node 0 of backup old",
        "The node is healthy",
        "repeat what you did after the backup",
        "Run again with --yes",
    ] {
        assert_fails(&dry_run, expected);
    }
    assert_eq!(listed(&restored), ["old:complete"]);
    for _ in 0..2 {
        let finished = run(&restored, "take-over --yes");
        assert!(finished.status.success(), "{finished:?}");
        assert!(finished.stdout.contains("does not use tiered storage"), "{finished:?}");
        for prediction in ["will take over", "will be confirmed", "must be permanently gone"] {
            assert!(!finished.stdout.contains(prediction), "{finished:?}");
        }
        for progress in ["waits for its leases", "The takeover has finished"] {
            assert!(finished.stderr.contains(progress), "{finished:?}");
            assert!(!finished.stdout.contains(progress), "{finished:?}");
        }
    }
    let backups = listed(&restored);
    assert_eq!(backups.len(), 2, "only the first takeover adds a backup: {backups:?}");
    assert!(
        backups[0] == "old:complete" && backups[1].ends_with(":complete"),
        "{backups:?}"
    );
    run_ok(&restored, "backup create new --keep-last 1");
    assert_eq!(listed(&restored), ["new:complete"]);
}

#[test]
fn a_leftover_restore_flag_is_reported_after_a_disk_loss_and_costs_no_backup() {
    let location = tempfile::tempdir().unwrap();
    let url = file_url(location.path());
    let mut original = with_location(ServerOptions::default(), &url).start();
    send_trace(&original, 1);
    run_ok(&original, "backup create older");
    run_ok(&original, "backup create old");
    original.stop();

    let mut node = with_location(restore_options(&format!("{url}/older")), &url).start();
    assert_fails(&run(&node, "take-over"), "backup old is newer");
    assert_eq!(node.metric("vt_restore_warnings"), Some(0.0));
    send_trace(&node, 2);
    // The new span could hide the loss of one that only the backup `old` has.
    assert!(run(&node, "take-over --yes").stderr.contains("does not descend from"));
    run_ok(&node, "backup create accepted --accept-loss");

    node.kill();
    node.wipe_disk();
    node.start_again();
    assert_eq!(found_traces(&node), [1]);
    assert_eq!(node.metric("vt_restore_warnings"), Some(1.0));
    assert_fails(&run(&node, "take-over"), "backup older is outdated");
    assert_eq!(found_traces(&restore_options(&format!("{url}/latest")).start()), [1, 2]);

    // The same restore may be deliberate. Its backups then replace none that has more spans.
    assert!(run(&node, "take-over --yes").stderr.contains("this backup is degraded"));
    run_ok(&node, "backup create --keep-last 1");
    assert_eq!(listed(&node).len(), 6);
}

#[test]
fn a_takeover_without_a_restore_says_so_and_adds_no_backup() {
    let location = tempfile::tempdir().unwrap();
    let url = file_url(location.path());
    let mut node = with_location(ServerOptions::default(), &url).start();
    run_ok(&node, "backup create old");
    node.kill();
    node.wipe_disk();
    node.start_again();
    assert_fails(&run(&node, "take-over"), "has no record of a restore");
    run_ok(&node, "take-over --yes");
    assert_eq!(listed(&node), ["old:complete"]);
}

#[test]
fn the_dry_run_of_a_takeover_waits_for_the_last_node_of_a_cluster() {
    let location = tempfile::tempdir().unwrap();
    let url = file_url(location.path());
    let secrets = tempfile::tempdir().unwrap();
    let mut layout = ClusterLayout::default().with_secret(secrets.path());
    layout.storage_flags.push(format!("--backup.url={url}"));
    let old = layout.start();
    (1..=3).for_each(|trace| send_trace(&old.insert[0], trace));
    run_ok(&old.storage[0], "backup create old");
    drop(old);

    let addrs = [(); 3].map(|()| next_loopback_addr());
    let spawn = |index: usize| {
        // Each node lists itself first, and none has `--storage.restoreNode`.
        let mut peers = addrs.map(|addr| addr.to_string());
        peers.rotate_left(index);
        ServerOptions::for_binary(ServerBinary::Storage)
            .addr(addrs[index])
            .flag(format!("--cluster.peers={}", peers.join(",")))
            .flag(format!("--storage.restoreFrom={url}/old"))
            .spawn()
    };
    let mut nodes = vec![spawn(0), spawn(1)];
    nodes.iter_mut().for_each(Server::wait_until_listening);
    let mut command = Command::new(binary_path("vtctl"));
    command.args(["take-over", &format!("--addr={}", addrs[0])]).env_clear();
    let mut dry_run = command.stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(dry_run.stderr.take().unwrap())
        .lines()
        .map(Result::unwrap);
    assert!(lines.any(|line| line.starts_with("Waiting: the cluster is not in sync")));
    nodes.push(spawn(2));
    let report = lines.collect::<Vec<_>>().join("\n");
    assert_eq!(dry_run.wait().unwrap().code(), Some(1));
    for position in 0..3 {
        assert!(
            report.contains(&format!("spans from node {position} of backup old")),
            "{report}"
        );
    }
    assert!(report.contains("Every span has all its replicas"), "{report}");
}

/// Flips a bit in the spans of the largest file of a stopped node.
fn corrupt_a_block(node: &Server) {
    let files = std::fs::read_dir(node.data_dir().join("data")).unwrap();
    let files = files.map(|file| file.unwrap().path());
    let tables = files.filter(|path| path.extension().is_some_and(|extension| extension == "sst"));
    let path = tables.max_by_key(|path| path.metadata().unwrap().len()).unwrap();
    let mut bytes = std::fs::read(&path).unwrap();
    let position = bytes.len() / 4;
    bytes[position] ^= 0x10;
    std::fs::write(&path, bytes).unwrap();
}

/// Sends spans that do not compress well, so that their file is the largest.
fn send_and_flush(node: &Server, numbers: std::ops::Range<u64>) {
    let start = load::now().to_string();
    let span = |number: u64| {
        let mut random = load::Random::new(number);
        let words: Vec<String> = (0..50).map(|_| format!("{:x}", random.below(u64::MAX))).collect();
        json!({"traceId": format!("{number:032x}"), "spanId": "00000000000000aa", "name": "get",
            "startTimeUnixNano": start, "endTimeUnixNano": start,
            "attributes": [{"key": "payload", "value": {"stringValue": words.concat()}}]})
    };
    let spans: Vec<Value> = numbers.map(span).collect();
    node.send_otlp_json(&json!({"resourceSpans": [{"scopeSpans": [{"spans": spans}]}]}));
    assert_eq!(node.post("/internal/force_flush", "", b"").0, 200);
}

#[test]
fn new_spans_do_not_make_up_for_accepted_damage() {
    let location = tempfile::tempdir().unwrap();
    let options = ServerOptions::default().flag("--storage.scrubBytesPerSecond=100MiB");
    let mut node = with_location(options, &file_url(location.path())).start();
    send_and_flush(&node, 1..300);
    run_ok(&node, "backup create intact");
    node.stop();
    corrupt_a_block(&node);
    node.start_again();
    wait_until("the damage is found", || {
        node.get("/select/logsql/query?query=*");
        node.metric("vt_damaged_blocks") > Some(0.0)
    });
    assert_eq!(node.admin_request("/internal/damage/accept", "", b"").0, 200);
    node.kill();
    node.start_again();
    send_and_flush(&node, 300..700);

    let output = run_ok(&node, "backup create worse --keep-last 1");
    assert!(output.contains("no backup expires"), "{output}");
    assert_eq!(listed(&node), ["intact:complete", "worse:complete"]);
    run_ok(&node, "backup create accepted --accept-loss");
    run_ok(&node, "backup create next --keep-last 1");
    assert_eq!(listed(&node), ["next:complete"]);
}

#[test]
fn new_spans_do_not_make_up_for_the_discarded_slots_of_a_cluster() {
    let location = tempfile::tempdir().unwrap();
    let mut layout = ClusterLayout::default().replication_factor(1);
    layout
        .storage_flags
        .push(format!("--backup.url={}", file_url(location.path())));
    let mut cluster = layout.start();
    (1..=10).for_each(|trace| send_trace(&cluster.insert[0], trace));
    run_ok(&cluster.storage[0], "backup create intact");
    cluster.storage[1].kill();
    cluster.storage[1].wipe_disk();
    cluster.storage[1].start_again();
    cluster.wait_in_sync();
    cluster.wait("the lost slots are discarded", || {
        cluster.admin_request("/cluster/repair", &json!({ "accept_loss": true }))["changed"] == true
    });
    cluster.wait("no spans count as missing", || {
        cluster.select[0].get("/select/logsql/query?query=*").0 == 200
    });
    (11..=30).for_each(|trace| send_trace(&cluster.insert[0], trace));
    cluster.wait_until_rebalanced();

    let node = &cluster.storage[0];
    let output = run_ok(node, "backup create worse --keep-last 1");
    assert!(output.contains("the spans of lost slots were discarded"), "{output}");
    assert_eq!(listed(node), ["intact:complete", "worse:complete"]);
    run_ok(node, "backup create accepted --keep-last 1 --accept-loss");
    assert_eq!(listed(node), ["accepted:complete"]);
}

#[test]
fn a_restore_applies_later_erasures_unless_they_were_revoked() {
    let location = tempfile::tempdir().unwrap();
    let url = file_url(location.path());
    let node = ServerOptions::default().flag(format!("--backup.url={url}")).start();
    (1..=3).for_each(|trace| send_trace(&node, trace));
    run_ok(&node, "backup create");
    erase_trace(&node, 1);
    erase_trace(&node, 2);
    wait_for_stored_erasures(location.path(), 2);
    assert!(run_ok(&node, "erase show 2").contains("stays erased after a restore"));
    let revoked = run_ok(&node, "erase withdraw 2 --allow-restore --yes");
    assert!(revoked.contains("a restore does not apply this erasure"), "{revoked}");
    drop(node);

    let mut restored = restore_options(&format!("{url}/latest")).start();
    assert_eq!(found_traces(&restored), [2, 3]);
    wait_until("the erasure is done", || {
        run(&restored, "erase show 1").stdout.contains("local: done")
    });
    // A restart needs neither the location nor another restore.
    restored.kill();
    drop(location);
    restored.start_again();
    send_trace(&restored, 1);
    assert_eq!(found_traces(&restored), [2, 3]);
}

#[test]
fn a_cluster_is_restored_from_a_url_without_later_erased_spans() {
    let location = tempfile::tempdir().unwrap();
    let url = file_url(location.path());
    let secrets = tempfile::tempdir().unwrap();
    let mut layout = ClusterLayout::default().with_secret(secrets.path());
    layout.storage_flags.push(format!("--backup.url={url}"));
    let mut old = layout.start();
    let load = Workload::new(load::now(), 6, &[0, 1]).light();
    load.run(0, &old.insert[0].url(""), 20);
    (1..=3).for_each(|trace| send_trace(&old.insert[0], trace));
    let operator = OperatorShell::for_node(old.storage[0].http_addr());
    let commands = ManualPage::open("operate/backup.md").commands("Create a backup");
    let output = operator.run(&commands.concat());
    assert!(output.contains("is intact"));
    let span_count = load.stored_spans() + 3;
    assert!(output.contains(&format!("It has {span_count} spans")), "{output}");
    let secret_flag = format!("--cluster.secretFile={}", secrets.path().join("secret").display());
    run_ok(
        &old.select[0],
        &format!("erase traces --trace {} --count 1 --yes {secret_flag}", trace_id(2)),
    );
    wait_for_stored_erasures(location.path(), 1);
    old.storage[2].kill();
    assert_fails(&run(&old.storage[0], "backup create partial"), "on every storage node");
    assert_eq!(listed(&old.storage[0]).last().unwrap(), "partial:incomplete");
    drop(old);

    let latest = format!("{url}/latest");
    assert_fails(&restore_options(&latest).run(), "restore it into 3 vtstorage nodes");
    let unselected = ServerOptions::for_binary(ServerBinary::Storage).flag(format!("--storage.restoreFrom={latest}"));
    assert_fails(&unselected.run(), "set --storage.restoreNode");
    let layout = ClusterLayout {
        restore_from: vec![latest.into(); 3],
        ..ClusterLayout::default()
    };
    let mut restored = layout.start();
    load.check(&restored.select[0]);
    assert_eq!(found_traces(&restored.select[0]), [1, 3]);
    for node in &restored.storage {
        restored.wait("the erasure is done", || {
            node.metric("vt_erasures_in_force") == Some(1.0) && node.metric("vt_erasures_pending") == Some(0.0)
        });
    }

    // The restore flags may stay: a replaced disk is filled from the other nodes, and needs no backup.
    drop(location);
    restored.storage[2].kill();
    restored.storage[2].wipe_disk();
    restored.storage[2].start_again();
    restored.storage[2].wait_for_log("started empty");
    restored.wait_until_rebalanced();
    load.check(&restored.select[0]);
}

mod long {
    use super::*;

    #[test]
    fn the_dry_run_of_a_takeover_outlasts_a_download_but_not_an_exit() {
        // Like a node during its download, this socket listens and does not respond.
        let silent = std::net::TcpListener::bind(next_loopback_addr()).unwrap();
        let addr = silent.local_addr().unwrap();
        let mut command = Command::new(binary_path("vtctl"));
        command.args(["take-over", &format!("--addr={addr}")]).env_clear();
        let mut dry_run = command.stderr(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(dry_run.stderr.take().unwrap())
            .lines()
            .map(Result::unwrap);
        assert!(lines.any(|line| line.contains("does not respond yet")));
        drop(silent);
        let error = lines.last().unwrap();
        assert!(error.starts_with(&format!("vtctl: {addr}")), "{error}");
        assert_eq!(dry_run.wait().unwrap().code(), Some(1));
    }

    #[test]
    fn replicas_repair_the_files_that_a_restore_has_skipped() {
        let location = tempfile::tempdir().unwrap();
        let url = file_url(location.path());
        let mut layout = ClusterLayout::default();
        layout.storage_flags.push(format!("--backup.url={url}"));
        let secrets = tempfile::tempdir().unwrap();
        let old = layout.with_secret(secrets.path()).start();
        let load = Workload::new(load::now(), 8, &[0]).light();
        load.run(0, &old.insert[0].url(""), 20);
        run_ok(&old.storage[0], "backup create monday");
        drop(old);

        // One node loses all its partitions. A table file contains the name of its column family.
        let children = |folder: &Path| -> Vec<_> {
            std::fs::read_dir(folder)
                .unwrap()
                .map(|entry| entry.unwrap().path())
                .collect()
        };
        let node_folder = &children(&location.path().join("objects"))[0];
        for object in children(&children(node_folder)[0]) {
            let content = String::from_utf8_lossy(&std::fs::read(&object).unwrap()).into_owned();
            let is_table = content.contains("rocksdb.properties");
            if is_table && (content.contains("day@2") || content.contains("index@2")) {
                std::fs::remove_file(object).unwrap();
            }
        }
        let mut layout = ClusterLayout {
            restore_from: vec![format!("{url}/monday").into(); 3],
            ..ClusterLayout::default()
        };
        layout.storage_flags.push("--storage.restoreSkipDamaged".to_owned());
        let restored = layout.start();
        load.check(&restored.select[0]);
        for node in &restored.storage {
            restored.wait("the loss is reported and repaired", || {
                let status = node.get_json("/cluster/status");
                status["in_sync"] == true
                    && status["node"]["damaged_blocks"] == 0
                    && status["warnings"].to_string().contains("the restore ")
            });
        }
        load.check(&restored.select[0]);
    }

    #[test]
    fn a_backup_on_a_real_s3_server_is_verified_restored_and_deleted() {
        let Some(s3) = SeaweedFs::start() else { return };
        let url = SeaweedFs::url("backups/prod");
        let with_credentials = |options: ServerOptions| {
            options
                .flag(format!("--backup.endpoint={}", s3.endpoint()))
                .flag(format!("--backup.secretsDir={}", s3.secrets_dir().display()))
                .flag(format!("--search.maxTraces={}", load::MAX_TRACES))
        };
        let node = with_credentials(ServerOptions::default().flag(format!("--backup.url={url}"))).start();
        let load = Workload::new(load::now(), 7, &[0, 1]);
        load.run(0, &node.url(""), 20);
        run_ok(&node, "backup create first");
        let object = s3.keys().into_iter().find(|key| key.contains("/objects/")).unwrap();
        assert_eq!(s3.request("PUT", &object, &[], b"damaged").status, 200);
        assert_fails(&run(&node, "backup verify first"), "is corrupt");
        run_ok(&node, "backup create second --keep-last 1");
        assert_eq!(listed(&node), ["second:complete"]);
        run_ok(&node, "backup verify");
        load.check(&with_credentials(restore_options(&format!("{url}/latest"))).start());
        run_ok(&node, "backup delete second --yes");
        let keys = s3.keys();
        assert!(keys.iter().all(|key| key.contains("/owners/")), "{keys:?}");
        assert_eq!(node.metric("vt_bucket_requests_total{kind=\"write\"}"), None);
    }

    #[test]
    fn a_killed_backup_is_either_incomplete_or_intact() {
        const ROUNDS: u32 = 40;
        let location = tempfile::tempdir().unwrap();
        let url = file_url(location.path());
        let mut node = ServerOptions::default().flag(format!("--backup.url={url}")).start();
        let load = Workload::new(load::now(), 8, &[0]);
        load.run(0, &node.url(""), 20);
        let started = Instant::now();
        run_ok(&node, "backup create first");
        let duration = started.elapsed();
        let mut interrupted = 0;
        for round in 0..ROUNDS {
            load.run(round as u8 + 1, &node.url(""), 1);
            let mut command = Command::new(binary_path("vtctl"));
            command.args(["backup", "create", &format!("b{round}"), "--keep-last=2"]);
            command.arg(format!("--addr={}", node.http_addr())).env_clear();
            let mut creating = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
            // The delay only selects the step that is interrupted.
            std::thread::sleep(duration * round / ROUNDS);
            node.kill();
            creating.kill().unwrap();
            creating.wait().unwrap();
            node.start_again();
            let backups = listed(&node);
            interrupted += usize::from(backups.contains(&format!("b{round}:incomplete")));
            for name in backups.iter().filter_map(|backup| backup.strip_suffix(":complete")) {
                run_ok(&node, &format!("backup verify {name}"));
            }
        }
        assert!(interrupted > 0, "no backup was interrupted");
        run_ok(&node, "backup create last --keep-last 1");
        assert_eq!(listed(&node), ["last:complete"]);
        let max_traces = format!("--search.maxTraces={}", load::MAX_TRACES);
        load.check(&restore_options(&format!("{url}/last")).flag(max_traces).start());
    }
}
