//! Retention rules are set while a partition moves to the bucket. The move must not skip later partitions that have
//! spans.

use crate::tiering::*;
use crate::{node_join, under_load};
use tests::vtctl::vtctl;
use vtstorage_engine::store::Failpoint;

const OLD_AGE: u32 = 9;
/// A trace that does not cross midnight.
const OLD_TRACE: u32 = OLD_AGE * TRACES_PER_DAY + 2;
const SPANS_PER_TRACE: u32 = 3;
/// These rules make the old partition due for downsampling, so it is no longer final.
const RULES: &str = r#"
keep = [{ name = "errors", traceql = "{ status = error }" }]
rest = { full = "5d", one_in = 2 }
"#;

/// Waits until the span counts of the storage nodes add up to `total`, and returns them.
fn wait_for_span_counts(cluster: &Cluster, total: u32) -> Vec<u64> {
    eventually(|| {
        let counts = cluster.span_counts();
        ensure(counts.iter().sum::<u64>() == u64::from(total), &counts)?;
        Ok(counts)
    })
}

/// Sends today's traces and one old trace. Returns the index of the only node that stores the old trace.
fn send_traces(fixture: &TieringFixture, cluster: &Cluster) -> usize {
    // Today's traces go first: a new cluster derives its date from its newest span.
    fixture.send(&cluster.insert[0], &[0]);
    let before = wait_for_span_counts(cluster, TRACES_PER_DAY * SPANS_PER_TRACE);
    let spans = (0..SPANS_PER_TRACE).map(|number| fixture.span(OLD_TRACE, number));
    let body = request_for_service("front", spans.collect()).encode_to_vec();
    eventually(|| {
        let status = cluster.insert[0].try_post("/v1/traces", "application/x-protobuf", &body);
        ensure(status == Some(200), status)
    });
    let after = wait_for_span_counts(cluster, (TRACES_PER_DAY + 1) * SPANS_PER_TRACE);
    (0..after.len()).find(|node| after[*node] > before[*node]).unwrap()
}

fn try_admin_request(select: &Server, arguments: &[&str]) -> Result<(), String> {
    let addr = select.http_addr().to_string();
    let result = vtctl(&[arguments, &["--yes", "--addr", addr.as_str()]].concat(), &[]);
    ensure(result.status.success(), &result)
}

/// Succeeds once the partition is in the bucket and released from the disks. Panics if tiering has skipped it.
fn check_released(owner: &Server, date: &str) -> Result<(), String> {
    let report = owner.get_json("/cluster/bucket");
    let partitions = report["days"].as_array().ok_or_else(|| report.to_string())?;
    let partition = partitions.iter().find(|partition| partition["day"] == date);
    assert!(
        partition.is_some() || report["days_waiting"] == 1,
        "tiering skipped {date} as empty: {report}"
    );
    ensure(
        partition.is_some_and(|partition| partition["on_disks"] == false),
        &report,
    )
}

#[test]
fn rules_set_during_a_move_do_not_lose_later_partitions() {
    let _turn = under_load::acquire_cluster_permit();
    let fixture = TieringFixture::new();
    let secret_folder = tempfile::tempdir().unwrap();
    let mut layout = node_join::fast_rebalancing_layout()
        .with_secret(secret_folder.path())
        .replication_factor(1);
    layout.storage_flags.push("--retentionPeriod=30d".to_owned());
    let mut cluster = layout.start();
    let owner = send_traces(&fixture, &cluster);
    let observer = (owner + 1) % cluster.storage.len();

    // No move begins until every node has the bucket flags. The owner restarts first, so it cannot abort during its own
    // startup.
    for offset in 0..cluster.storage.len() {
        let node = (owner + offset) % cluster.storage.len();
        let mut flags = fixture.bucket_flags().to_vec();
        flags.push("--bucket.leasePeriod=3s".to_owned());
        if node == owner {
            flags.push(format!("--debug.failpoint={}", Failpoint::TieringRunsVerified.name()));
        }
        cluster.wait_in_sync();
        assert!(cluster.storage[node].stop().success());
        cluster.storage[node].start_again_with_flags(&flags);
    }

    // The first move is of the oldest partition within the retention, which is empty. The owner aborts before it
    // reports.
    eventually(|| {
        ensure(
            cluster.storage[owner].has_exited(),
            "the owner has not reached the failpoint",
        )
    });
    cluster.storage[owner].wait();
    let pending_move = eventually(|| {
        let report = cluster.storage[observer].get_json("/cluster/bucket");
        ensure(
            report["awaited"].as_array().is_some_and(|nodes| nodes.len() == 1),
            &report,
        )?;
        Ok(report["moving"].clone())
    });

    let rules = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&rules, RULES).unwrap();
    let set_rules = ["downsampling", "set", rules.path().to_str().unwrap(), "--force"];
    eventually(|| try_admin_request(&cluster.select[0], &set_rules));
    let report = cluster.storage[observer].get_json("/cluster/bucket");
    assert_eq!(report["moving"], pending_move, "the move must still be pending");

    cluster.storage[owner].start_again_without_flag("--debug.failpoint");
    eventually(|| {
        let report = cluster.storage[observer].get_json("/cluster/bucket");
        ensure(report["moving"] != pending_move, &report)
    });

    // The old partition moves only when it is final again. The undo is accepted as soon as its downsampling has begun.
    let date = (fixture.today - OLD_AGE).to_string();
    eventually(|| {
        let _is_released = check_released(&cluster.storage[owner], &date);
        try_admin_request(&cluster.select[0], &["downsampling", "undo", &date])
    });
    eventually(|| check_released(&cluster.storage[owner], &date));
    let expected = u64::from((TRACES_PER_DAY + 1) * SPANS_PER_TRACE);
    assert_eq!(eventually(|| count_spans(&cluster.select[0])), expected);
}
