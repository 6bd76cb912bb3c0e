//! The federation file of a release, with the data directories of its members and of its archive. The current build
//! reads the same spans from each, and opens the archived traces.

use super::{
    DAYS, LONG_RETENTION, RecordedRelease, as_tenant, check_responses, flush, query_paths, record_responses, send,
    test_releases_since, unpack, write_archives,
};
use std::path::Path;
use tests::certificates::{CertificateValidity, TestAuthority};
use tests::process::{Server, ServerOptions};
use tests::wait::{ensure, eventually};

const FIXTURE: &str = "federation";
const TOKEN: &str = "federation-token";
const TOKEN_SHA256: &str = "0e25bec9dd80fd73a2cb49e8d89dbda4bc538836a688dbadadfdefe68f2c3fb9";
const PASSWORD: &str = "open sesame";
/// The argument of [`send`] for the spans of which only the archive has a trace.
const EXPIRED_PART: u64 = 4;

/// The directories with the binaries of each side. `None` selects the current build.
#[derive(Clone, Copy, Default)]
pub(crate) struct FederationBinaries<'a> {
    pub(crate) local: Option<&'a Path>,
    pub(crate) remote: Option<&'a Path>,
}

struct Federation {
    local: Server,
    _remote: [Server; 3],
}

fn node_options(data_dir: &Path, bin_dir: Option<&Path>) -> ServerOptions {
    let options = ServerOptions::default().data_dir(data_dir).flag(LONG_RETENTION);
    match bin_dir {
        Some(bin_dir) => options.binary_dir(bin_dir),
        None => options,
    }
}

fn users_file() -> String {
    let password_hash = bcrypt::hash(PASSWORD, 4).unwrap();
    format!(
        r#"
        [[user]]
        name = "federation"
        token_sha256 = "{TOKEN_SHA256}"
        permissions = ["federate", "insert", "erase"]
        tenants = ["*"]

        [[user]]
        name = "ann"
        password_hash = "{password_hash}"
        permissions = ["federate"]
        tenants = ["7:9"]
        "#
    )
}

/// Starts the nodes on the data directories below `root`, and writes the credentials and the configuration there.
fn start(release: &Path, root: &Path, binaries: FederationBinaries<'_>) -> Federation {
    let write = |name: &str, content: &str| {
        let path = root.join(name);
        std::fs::write(&path, content).unwrap();
        path.display().to_string()
    };
    write("token", TOKEN);
    write("password", PASSWORD);
    let users_flag = format!("--auth.config={}", write("auth.toml", &users_file()));
    let authority = TestAuthority::new();
    authority.write(root, "ca.crt");
    authority.issue(root, "client", CertificateValidity::Valid);
    let certificate = authority.issue_for(&["eu.example"], root, "eu", CertificateValidity::Valid);

    let remote = |name: &str| node_options(&root.join(name), binaries.remote).flag(&users_flag);
    let eu = remote("eu")
        .flag("--tls")
        .flag(format!("--tlsCertFile={}", certificate.certificate.display()))
        .flag(format!("--tlsKeyFile={}", certificate.key.display()))
        .start();
    let us = remote("us").start();
    let archive = remote("archive").start();

    let config = std::fs::read_to_string(release.join("federation.toml"))
        .unwrap()
        .replace("$EU", &format!("https://{}", eu.http_addr()))
        .replace("$US", &us.url(""))
        .replace("$ARCHIVE", &archive.url(""))
        .replace("$FILES", &root.display().to_string());
    let local = node_options(&root.join("local"), binaries.local)
        .flag(format!("--federation.config={}", write("federation.toml", &config)))
        .start();
    eventually(|| {
        let status = local.get_json("/select/federation");
        let members = status["members"].as_array().expect("members");
        let up_count = members.iter().filter(|member| member["is_up"] == true).count();
        ensure(up_count == 3, &status)
    });
    Federation {
        local,
        _remote: [eu, us, archive],
    }
}

pub(crate) fn check_federation(release: &Path, binaries: FederationBinaries<'_>) {
    let root = unpack(&release.join(format!("{FIXTURE}.tar.zst")));
    let federation = start(release, root.path(), binaries);
    check_responses(&federation.local, &release.join(format!("{FIXTURE}.json.zst")));
}

fn a_single_node_reads_the_members_and_the_archive(release: &Path) {
    check_federation(release, FederationBinaries::default());
}
test_releases_since!(v0_6_0, a_single_node_reads_the_members_and_the_archive);

/// Returns the id of a trace that both tenants have in [`EXPIRED_PART`].
fn archived_trace() -> String {
    format!(
        "{:016x}{:016x}",
        DAYS[0] / 1_000_000_000 + EXPIRED_PART,
        EXPIRED_PART * 10 + 1
    )
}

/// Archives a trace from a node that is then discarded, as if its spans had expired.
fn record_archive(root: &Path, bin_dir: &Path) {
    let mut archive = node_options(&root.join("archive"), Some(bin_dir)).start();
    let scratch = tempfile::tempdir().unwrap();
    let config = scratch.path().join("federation.toml");
    std::fs::write(&config, format!("[archive]\nurl = {:?}\n", archive.url(""))).unwrap();
    let live = node_options(&scratch.path().join("data"), Some(bin_dir))
        .flag(format!("--federation.config={}", config.display()))
        .start();
    send(&live, EXPIRED_PART);
    for tenant in [0, 1] {
        let path = format!("/select/archive/{}", archived_trace());
        let (status, body) = as_tenant(&live, tenant).post(&path, "application/json", b"");
        assert_eq!(status, 200, "{body}");
        // The trace of the other tenant stays in the WAL.
        if tenant == 0 {
            flush(&archive);
        }
    }
    archive.kill();
}

#[test]
#[ignore = "records the release that VT_RELEASE names: see tests/released/README.md"]
fn record_release_federation() {
    let release = RecordedRelease::from_environment();
    let bin_dir = release.bin_dir.as_path();
    let root = tempfile::tempdir().unwrap();
    for (part, name) in (1..).zip(["local", "eu", "us"]) {
        let mut member = node_options(&root.path().join(name), Some(bin_dir)).start();
        send(&member, part);
        assert!(member.stop().success(), "{}", member.log());
    }
    record_archive(root.path(), bin_dir);
    write_archives(&release.folder, FIXTURE, root.path(), &());

    // The responses come from a copy, so that the fixture has no credentials and the archive keeps its WAL.
    let copy = unpack(&release.folder.join(format!("{FIXTURE}.tar.zst")));
    let binaries = FederationBinaries {
        local: Some(bin_dir),
        remote: Some(bin_dir),
    };
    let federation = start(&release.folder, copy.path(), binaries);
    let mut paths = query_paths(DAYS[0], DAYS[1]);
    for route in ["archive", "jaeger/api/traces", "tempo/api/traces"] {
        paths.push(format!("/select/{route}/{}", archived_trace()));
    }
    let responses = record_responses(&federation.local, &paths);
    write_archives(&release.folder, FIXTURE, root.path(), &responses);
}
