//! Runs the commands of `docs/operate/partial-restore.md` as written, after a tenant has lost cold and local days.

use super::in_cluster::{restart_with_flags, start_cluster_with_spans};
use crate::tiering::*;
use crate::under_load;
use tests::documents::{ManualPage, OperatorShell};
use tests::process::ServerOptions;

fn standalone_options() -> ServerOptions {
    ServerOptions::default().flag("--retentionPeriod=30d")
}

/// Deletes all but the newest days of the default tenant, and then restores them from `copy`.
fn delete_and_put_back(fixture: &TieringFixture, storage: &Server, insert: &Server, copy: &Server) {
    let shell = OperatorShell::for_node(storage.http_addr());
    shell.run(r#"vtctl tenants 0:0 retention=1d --yes --addr "$NODE"; vtctl discard-trash --yes --addr "$NODE""#);
    eventually(|| {
        let report = storage.get_json("/cluster/bucket");
        ensure(
            report["days"].as_array().unwrap().iter().all(|day| day["spans"] == 0),
            &report,
        )
    });
    let variables = format!(
        "COPY={} INSERT={} TENANT=0:0 FIRST={} LAST={}\n",
        copy.http_addr(),
        insert.http_addr(),
        fixture.today - AGES[0],
        fixture.today
    );
    let manual = ManualPage::open("operate/partial-restore.md");
    // The last step is repeated, as after an interruption.
    for heading in [
        "Export the spans",
        "Correct the retention",
        "Import the spans",
        "Import the spans",
    ] {
        shell.run(&format!("{variables}{}", manual.commands(heading).concat()));
    }
}

#[test]
fn a_tenant_is_put_back_into_a_standalone_store() {
    let fixture = TieringFixture::new();
    let backups = tempfile::tempdir().unwrap();
    let location = format!("file://{}", backups.path().display());
    let mut live = standalone_options().flag(format!("--backup.url={location}")).start();
    fixture.send(&live, &AGES);
    let baseline = fixture.baseline_responses(&live);
    vtctl_json(&["backup", "create", "monday", "--addr", &live.http_addr().to_string()]);
    assert!(live.stop().success());
    live.start_again_with_flags(&fixture.bucket_flags());
    eventually(|| fixture.check_tiered(&[&live]));

    let copy = standalone_options()
        .flag(format!("--storage.restoreFrom={location}/monday"))
        .start();
    // The second import sends the same requests as the first, but is not a retry.
    for _ in 0..2 {
        delete_and_put_back(&fixture, &live, &live, &copy);
        fixture.check(&live, &baseline).unwrap();
    }
}

#[test]
fn a_tenant_is_put_back_into_a_cluster() {
    let _turn = under_load::acquire_cluster_permit();
    let fixture = TieringFixture::new();
    let folder = tempfile::tempdir().unwrap();
    let (mut cluster, _, baseline) = start_cluster_with_spans(&fixture, folder.path());
    for node in 0..cluster.storage.len() {
        restart_with_flags(&mut cluster, node, &fixture.bucket_flags());
        cluster.wait_in_sync();
    }
    fixture.wait_until_tiered(&cluster, &baseline);

    let copy = standalone_options().start();
    fixture.send(&copy, &AGES);
    delete_and_put_back(&fixture, &cluster.storage[0], &cluster.insert[0], &copy);
    eventually(|| fixture.check_tiered(&Vec::from_iter(&cluster.storage)));
    eventually(|| fixture.check(&cluster.select[0], &baseline));
}
