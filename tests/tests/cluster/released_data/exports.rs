//! Files that `vtctl export` of a release has written. The current build imports every field and downsampling weight.

use super::lifecycle::{FULL_IN_BUCKET, LifecycleRecord, WRITABLE};
use super::startup::{StartOptions, open_release};
use super::{LONG_RETENTION, RecordedRelease, query_lines, read_record, test_releases_since, unpack, write_archives};
use common_model::otlp::decode;
use common_model::span::Span;
use serde_json::Value;
use std::path::Path;
use tests::contract_suite::assert_same_spans;
use tests::deployment::Topology;
use tests::process::{Server, ServerOptions};
use tests::vtctl::vtctl_json;

const FIXTURE: &str = "export";
/// The file in the archive with the spans that the release had stored.
const STORED_SPANS: &str = "spans.pb";

/// Returns all spans of the default tenant as OTLP protobuf.
fn stored_spans(server: &Server) -> Vec<u8> {
    let url = server.url("/select/export?start=2000-01-01T00:00:00Z&end=2200-01-01T00:00:00Z");
    tests::http::get_ok(&url).unwrap().bytes().unwrap().into()
}

fn decode_sorted(protobuf: &[u8]) -> Vec<Span> {
    let mut spans = decode::spans(protobuf).unwrap();
    spans.sort_by(|a, b| a.identity().cmp(&b.identity()));
    spans
}

/// Returns the number of spans per day, in which each span counts by its weight.
fn weighted_counts(server: &Server) -> Vec<Value> {
    let query = "*%20%7C%20stats%20by%20(_time:1d)%20count()%20spans%20%7C%20sort%20by%20(_time)";
    query_lines(server, 0, &format!("/select/logsql/query?query={query}"))
}

fn check_import(release: &Path, format: &str) {
    let root = unpack(&release.join(format!("{FIXTURE}.tar.zst")));
    let released = decode_sorted(&std::fs::read(root.path().join(STORED_SPANS)).unwrap());
    let server = ServerOptions::default().flag(LONG_RETENTION).start();
    let files = root.path().join(format);
    let addr = server.http_addr().to_string();
    let counts = vtctl_json(&["import", files.to_str().unwrap(), "--addr", &addr]);
    assert_eq!(counts["accepted"], released.len(), "{counts}");
    assert_same_spans(&decode_sorted(&stored_spans(&server)), &released);
    assert_eq!(weighted_counts(&server), read_record::<Vec<Value>>(release, FIXTURE));
}

fn a_parquet_export_is_imported(release: &Path) {
    check_import(release, "parquet");
}
test_releases_since!(v0_4_0, a_parquet_export_is_imported);

fn an_otlp_export_is_imported(release: &Path) {
    check_import(release, "otlp");
}
test_releases_since!(v0_4_0, an_otlp_export_is_imported);

#[test]
#[ignore = "records the release that VT_RELEASE names: see tests/released/README.md"]
fn record_release_exports() {
    let release = RecordedRelease::from_environment();
    let today = LifecycleRecord::read(&release.folder, Topology::Single).today;
    let deployment = open_release(
        &release.folder,
        Topology::Single,
        &StartOptions::for_recording(&release),
    );
    let root = tempfile::tempdir().unwrap();
    let days = format!("{}..{}", today.date(FULL_IN_BUCKET), today.date(WRITABLE));
    for format in ["parquet", "otlp"] {
        let out = root.path().join(format);
        deployment.run_admin_command(&format!("export {days} --format {format} --out {}", out.display()));
    }
    std::fs::write(root.path().join(STORED_SPANS), stored_spans(deployment.select())).unwrap();
    write_archives(
        &release.folder,
        FIXTURE,
        root.path(),
        &weighted_counts(deployment.select()),
    );
}
