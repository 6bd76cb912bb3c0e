//! An erasure that a release has run while its archive was down. Only the stored request says that the archive may
//! still have matching traces.

use super::{LONG_RETENTION, RecordedRelease, read_record, send, test_releases_since, unpack, write_archives};
use serde_json::Value;
use std::path::Path;
use tests::process::{Server, ServerOptions};
use tests::vtctl::vtctl_json;
use tests::wait::{ensure, eventually};

const FIXTURE: &str = "single-erasure";

fn finished_erasure(server: &Server) -> Value {
    let erasure = eventually(|| {
        let erasure = server.get_json("/select/erase/1");
        ensure(erasure["state"] == "done", &erasure).map(|()| erasure)
    });
    assert!(
        erasure.to_string().contains("the archive could not be searched"),
        "{erasure}"
    );
    erasure
}

fn a_single_node_remembers_the_unsearched_archive(release: &Path) {
    let data = unpack(&release.join(format!("{FIXTURE}.tar.zst")));
    let server = ServerOptions::default()
        .data_dir(data.path())
        .flag(LONG_RETENTION)
        .start();
    let released: Value = read_record(release, FIXTURE);
    let found = finished_erasure(&server);
    for field in ["count", "reason", "filter_sha256"] {
        assert!(
            !found[field].is_null() && found[field] == released[field],
            "{field}: {found}"
        );
    }
}
test_releases_since!(v0_7_0, a_single_node_remembers_the_unsearched_archive);

#[test]
#[ignore = "records the release that VT_RELEASE names: see tests/released/README.md"]
fn record_release_partial_erasure() {
    let release = RecordedRelease::from_environment();
    let options = ServerOptions::default()
        .binary_dir(&release.bin_dir)
        .flag(LONG_RETENTION);
    let mut archive = options.clone().start();
    let config = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&config, format!("[archive]\nurl = {:?}\n", archive.url(""))).expect("a file");
    let data = tempfile::tempdir().expect("a temporary directory");
    let mut server = options
        .data_dir(data.path())
        .flag(format!("--federation.config={}", config.path().display()))
        .start();
    send(&server, 1);
    archive.kill();
    let addr = format!("--addr={}", server.http_addr());
    vtctl_json(&[
        "erase",
        "traces",
        "--logsql=name:=full",
        "--count=2",
        "--reason=request",
        "--yes",
        &addr,
    ]);
    let erasure = finished_erasure(&server);
    assert!(server.stop().success(), "{}", server.log());
    write_archives(&release.folder, FIXTURE, data.path(), &erasure);
}
