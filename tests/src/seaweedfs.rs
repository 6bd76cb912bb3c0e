//! A real S3 server for tests: SeaweedFS on free loopback ports, with one bucket and dummy credentials. It honors
//! `If-Match` and `If-None-Match` on writes.

use crate::process::TEST_TIMEOUT;
use serde_json::json;
use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

const BUCKET: &str = "traces";
const ACCESS_KEY: &str = "test-access-key";
const SECRET_KEY: &str = "test-secret-key";
/// The servers inside the SeaweedFS process. Each has an HTTP port and a gRPC port.
const COMPONENTS: [&str; 4] = ["s3", "master", "volume", "filer"];
/// Another process may take a free port before SeaweedFS binds it.
const START_ATTEMPTS: usize = 3;

/// A running SeaweedFS server. It is killed on drop.
#[derive(Debug)]
pub struct SeaweedFs {
    child: Child,
    /// HTTP and gRPC ports, in the order of [`COMPONENTS`].
    ports: [[u16; 2]; 4],
    directory: TempDir,
}

/// The response to a [`SeaweedFs::request`].
#[derive(Debug)]
pub struct S3Response {
    /// The HTTP status, or 0 if there was no response.
    pub status: u16,
    /// The ETag including its quotes, or empty if there is none.
    pub etag: String,
    pub body: Vec<u8>,
}

impl SeaweedFs {
    /// Starts `weed` and waits until it accepts writes. Returns `None` and reports the test as skipped if it is not
    /// installed.
    ///
    /// # Panics
    /// If it fails to start. The message includes its log.
    pub fn start() -> Option<Self> {
        let mut log = String::new();
        for _ in 0..START_ATTEMPTS {
            let mut server = Self::spawn()?;
            if server.wait_until_writable() {
                return Some(server);
            }
            log = server.log();
        }
        panic!("SeaweedFS exited during startup:\n{log}");
    }

    fn spawn() -> Option<Self> {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let root = directory.path();
        write_credentials(root);
        let ports = free_ports();
        let mut weed = Command::new("weed");
        // It reads settings from environment variables, and from files in its working and home directories.
        weed.env_clear().env("HOME", root).current_dir(root);
        weed.envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        weed.args(["-logtostderr", "server", "-dir=.", "-master.peers=none"]);
        // By default it listens on the machine's public address.
        weed.args(["-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false"]);
        weed.args([
            "-master.volumeSizeLimitMB=64",
            "-volume.max=32",
            "-volume.minFreeSpace=0",
        ]);
        weed.args(["-s3", "-s3.config=s3.json", "-s3.iam=false", "-s3.port.iceberg=0"]);
        weed.args(["-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock"]);
        for (component, [http, grpc]) in COMPONENTS.iter().zip(ports) {
            weed.arg(format!("-{component}.port={http}"));
            weed.arg(format!("-{component}.port.grpc={grpc}"));
        }
        let log = File::create(root.join("log")).expect("a log file");
        match weed.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn() {
            Ok(child) => Some(Self {
                child,
                ports,
                directory,
            }),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                common_testing::skip::skip_test("needs weed, the server of SeaweedFS");
                None
            }
            Err(error) => panic!("cannot start weed: {error}"),
        }
    }

    /// Waits until an object can be written. Returns false if the process has exited.
    fn wait_until_writable(&mut self) -> bool {
        let deadline = Instant::now() + TEST_TIMEOUT;
        while self.child.try_wait().expect("the state of weed").is_none() {
            // Until it has bound its ports, they may belong to another process.
            if self.log().contains("Start Seaweed S3 API Server") {
                self.request("PUT", "", &[], b"");
                if self.request("PUT", "ready", &[], b"ready").status == 200 {
                    assert_eq!(self.request("DELETE", "ready", &[], b"").status, 204);
                    return true;
                }
            }
            assert!(Instant::now() < deadline, "SeaweedFS did not become writable");
            std::thread::sleep(Duration::from_millis(100));
        }
        false
    }

    fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).unwrap_or_default()
    }

    /// Returns the value for `--bucket.url`.
    pub fn url(prefix: &str) -> String {
        format!("s3://{BUCKET}/{prefix}")
    }

    /// Returns the value for `--bucket.endpoint`.
    pub fn endpoint(&self) -> String {
        format!("http://127.0.0.1:{}", self.ports[0][0])
    }

    /// Returns the value for `--bucket.secretsDir`.
    pub fn secrets_dir(&self) -> PathBuf {
        self.directory.path().join("secrets")
    }

    /// Returns the flags that make a store use this prefix of the bucket.
    pub fn flags(&self, prefix: &str) -> Vec<String> {
        vec![
            format!("--bucket.url={}", Self::url(prefix)),
            format!("--bucket.endpoint={}", self.endpoint()),
            format!("--bucket.secretsDir={}", self.secrets_dir().display()),
        ]
    }

    /// Sends a signed request for a key of the bucket, with headers such as `If-None-Match: *`. It uses curl, so that
    /// what a test sees does not depend on the client under test.
    ///
    /// # Panics When curl cannot be run.
    pub fn request(&self, method: &str, key: &str, headers: &[&str], body: &[u8]) -> S3Response {
        let mut curl = Command::new("curl");
        curl.args(["--disable", "--silent", "--noproxy", "*", "--request", method]);
        curl.args(["--max-time", &TEST_TIMEOUT.as_secs().to_string()]);
        curl.args(["--aws-sigv4", "aws:amz:us-east-1:s3"]);
        curl.args(["--user", &format!("{ACCESS_KEY}:{SECRET_KEY}")]);
        curl.args(["--write-out", "%{stderr}%{http_code} %header{etag}"]);
        for header in headers.iter().chain(&["x-amz-content-sha256: UNSIGNED-PAYLOAD"]) {
            curl.args(["--header", header]);
        }
        if !body.is_empty() {
            curl.args(["--data-binary", "@-"]);
        }
        curl.arg(format!("{}/{BUCKET}/{key}", self.endpoint()));
        curl.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = curl.spawn().expect("run curl");
        child.stdin.take().expect("piped").write_all(body).expect("curl reads");
        let output = child.wait_with_output().expect("curl exits");
        let summary = String::from_utf8_lossy(&output.stderr);
        let (status, etag) = summary.split_once(' ').unwrap_or_default();
        S3Response {
            status: status.parse().unwrap_or_else(|_| panic!("curl: {summary}")),
            etag: etag.to_owned(),
            body: output.stdout,
        }
    }

    /// Returns the keys of all objects.
    ///
    /// # Panics
    /// If they do not fit into one listing response.
    pub fn keys(&self) -> Vec<String> {
        let response = self.request("GET", "?list-type=2", &[], b"");
        let listing = String::from_utf8_lossy(&response.body);
        assert!(listing.contains("<IsTruncated>false<"), "{listing}");
        let entries = listing.split("<Key>").skip(1);
        entries
            .filter_map(|entry| Some(entry.split_once("</Key>")?.0.to_owned()))
            .collect()
    }

    /// Replaces the content of `folder` with the objects below a prefix.
    ///
    /// # Panics
    /// When an object cannot be read or written.
    pub fn download(&self, prefix: &str, folder: &Path) {
        fs::remove_dir_all(folder).expect("a folder");
        fs::create_dir(folder).expect("a folder");
        for key in self.keys() {
            let Ok(name) = Path::new(&key).strip_prefix(prefix) else {
                continue;
            };
            let response = self.request("GET", &key, &[], b"");
            // It may have been deleted since the listing.
            if response.status != 404 {
                assert_eq!(response.status, 200, "{key}");
                let file = folder.join(name);
                fs::create_dir_all(file.parent().expect("a folder")).expect("a folder");
                fs::write(file, response.body).expect("a file");
            }
        }
    }
}

impl Drop for SeaweedFs {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
        // SeaweedFS has no flag to create these sockets in its own directory.
        for (component, [_, grpc]) in COMPONENTS.iter().zip(self.ports) {
            let _ = fs::remove_file(format!("/tmp/seaweedfs-{component}-grpc-{grpc}.sock"));
        }
        if std::thread::panicking() {
            eprintln!("log of SeaweedFS:\n{}", self.log());
        }
    }
}

/// Writes the credentials both in the server's format and in that of `--bucket.secretsDir`.
fn write_credentials(root: &Path) {
    let identities = json!({"identities": [{
        "name": "test",
        "credentials": [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}],
        "actions": ["Admin", "Read", "Write", "List"],
    }]});
    fs::write(root.join("s3.json"), identities.to_string()).expect("a file");
    let secrets = root.join("secrets");
    fs::create_dir(&secrets).expect("a folder");
    fs::write(secrets.join("AWS_ACCESS_KEY_ID"), ACCESS_KEY).expect("a file");
    fs::write(secrets.join("AWS_SECRET_ACCESS_KEY"), SECRET_KEY).expect("a file");
}

fn free_ports() -> [[u16; 2]; 4] {
    // All are bound at once, so that they differ.
    let bind = |()| TcpListener::bind("127.0.0.1:0").expect("a free port");
    let listeners = [[(); 2]; 4].map(|pair| pair.map(bind));
    listeners.map(|pair| pair.map(|listener| listener.local_addr().expect("an address").port()))
}
