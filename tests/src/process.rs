//! Runs `vtsingle` or a cluster node as a real process for tests: on free loopback ports, with its own data directory
//! and its log captured. It depends only on the binaries' flags, not on their internals.

mod client;
mod log;

use self::log::CapturedLog;
pub use client::Client;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{BufRead, BufReader, Read};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Mutex;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Maximum time that a test waits for anything. It is generous to allow for loaded machines.
pub const TEST_TIMEOUT: Duration = Duration::from_secs(180);

/// A server binary under test.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug)]
pub enum ServerBinary {
    #[default]
    Single,
    Insert,
    Storage,
    Select,
}

impl ServerBinary {
    fn name(self) -> &'static str {
        match self {
            Self::Single => "vtsingle",
            Self::Insert => "vtinsert",
            Self::Storage => "vtstorage",
            Self::Select => "vtselect",
        }
    }

    /// True if the binary stores data on disk.
    fn has_storage(self) -> bool {
        matches!(self, Self::Single | Self::Storage)
    }
}

/// Options for starting a server.
#[derive(Clone, Debug, Default)]
pub struct ServerOptions {
    binary: ServerBinary,
    /// Directory of the binary, if not that of the current build.
    binary_dir: Option<PathBuf>,
    /// Listen address. `None` uses any free port.
    addr: Option<SocketAddr>,
    /// True if no flag sets the listen addresses.
    has_default_addrs: bool,
    /// Wrapper command that launches the binary, such as `ip netns exec NAME`.
    prefix: Vec<OsString>,
    flags: Vec<OsString>,
    env: Vec<(OsString, OsString)>,
    data_dir: Option<PathBuf>,
    /// PEM certificate of the CA to trust, if the server uses TLS.
    ca_pem: Option<String>,
}

impl ServerOptions {
    /// Returns options that start `binary` instead of `vtsingle`.
    pub fn for_binary(binary: ServerBinary) -> Self {
        Self {
            binary,
            ..Self::default()
        }
    }

    /// Uses the binary in `folder`, such as that of an earlier release.
    pub fn binary_dir(mut self, folder: impl Into<PathBuf>) -> Self {
        self.binary_dir = Some(folder.into());
        self
    }

    /// Listens on `addr` instead of any free port.
    pub fn addr(mut self, addr: SocketAddr) -> Self {
        self.addr = Some(addr);
        self
    }

    /// Leaves the listen addresses to the binary. Their ports are fixed, so a server that starts needs its own network.
    pub fn default_addrs(mut self) -> Self {
        self.has_default_addrs = true;
        self
    }

    /// Launches the binary through a wrapper command, such as `ip netns exec NAME`.
    pub fn prefix<T: Into<OsString>>(mut self, words: impl IntoIterator<Item = T>) -> Self {
        self.prefix = words.into_iter().map(Into::into).collect();
        self
    }

    /// Adds a flag such as `--retentionPeriod=30d`.
    pub fn flag(mut self, flag: impl Into<OsString>) -> Self {
        self.flags.push(flag.into());
        self
    }

    /// Sets an environment variable.
    pub fn env(mut self, name: impl Into<OsString>, value: impl Into<OsString>) -> Self {
        self.env.push((name.into(), value.into()));
        self
    }

    /// Stores data in `dir` instead of a temporary directory that is removed with the server.
    pub fn data_dir(mut self, dir: impl Into<PathBuf>) -> Self {
        self.data_dir = Some(dir.into());
        self
    }

    /// Connects to the server over TLS, trusting this PEM CA certificate.
    pub fn trust_ca(mut self, ca_pem: &str) -> Self {
        self.ca_pem = Some(ca_pem.to_owned());
        self
    }

    /// Starts the server and waits until it is listening.
    ///
    /// # Panics
    /// If it fails to start. The message includes its log.
    pub fn start(self) -> Server {
        let mut server = self.spawn();
        server.wait_until_listening();
        server
    }

    /// Starts the server without waiting for it, for cases in which it may exit or never become ready. Requests reach
    /// it only if it has a fixed [address](Self::addr).
    pub fn spawn(self) -> Server {
        Server::spawn(self)
    }

    /// Runs the process to completion without waiting for it to listen. Use it to test startup failures.
    ///
    /// # Panics
    /// If the process does not exit within [`TEST_TIMEOUT`].
    pub fn run(self) -> ProcessOutput {
        let (data_dir, _temp_dir) = self.directory();
        let mut command = self.command(&data_dir);
        let mut child = command
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("run the binary");
        let stdout = drain(child.stdout.take());
        let stderr = drain(child.stderr.take());
        let status = wait(&mut child);
        if status.is_none() {
            child.kill().expect("kill the server");
            child.wait().expect("wait for the server");
        }
        let [stdout, stderr] = [stdout, stderr].map(|reader| reader.join().expect("a reader"));
        let status = status.unwrap_or_else(|| panic!("the process did not exit:\n{stderr}"));
        ProcessOutput { status, stdout, stderr }
    }

    /// Returns the data directory, and its guard if it is temporary.
    fn directory(&self) -> (PathBuf, Option<tempfile::TempDir>) {
        match &self.data_dir {
            Some(dir) => (dir.clone(), None),
            None => {
                let dir = tempfile::tempdir().expect("temporary directory");
                (dir.path().to_owned(), Some(dir))
            }
        }
    }

    fn command(&self, data_dir: &Path) -> Command {
        let path = match &self.binary_dir {
            Some(folder) => folder.join(self.binary.name()),
            None => binary_path(self.binary.name()),
        };
        let mut command = match self.prefix.split_first() {
            Some((first, rest)) => {
                let mut command = Command::new(first);
                command.args(rest).arg(path);
                command
            }
            None => Command::new(path),
        };
        if !self.has_default_addrs {
            let addr = self.addr.unwrap_or_else(|| SocketAddr::from(([127, 0, 0, 1], 0)));
            command
                .arg(format!("--httpListenAddr={addr}"))
                .args((self.binary == ServerBinary::Single).then_some("--otlpGRPCListenAddr=127.0.0.1:0"));
        }
        command
            .env_clear()
            .envs(std::env::vars_os().filter(|(name, _)| !name.to_string_lossy().to_uppercase().starts_with("VT_")))
            .envs(self.env.iter().cloned())
            .args(
                self.binary
                    .has_storage()
                    .then(|| format!("--storageDataPath={}", data_dir.display())),
            )
            .args(&self.flags)
            .stdin(Stdio::null());
        command
    }
}

/// Exit status and output of a finished process.
#[derive(Debug)]
pub struct ProcessOutput {
    pub status: ExitStatus,
    pub stdout: String,
    pub stderr: String,
}

/// A running server. On drop, it is killed and its temporary data directory is removed.
#[derive(Debug)]
pub struct Server {
    child: Child,
    options: ServerOptions,
    data_dir: PathBuf,
    temp_dir: Option<tempfile::TempDir>,
    log: CapturedLog,
    client: Client,
    grpc: Option<SocketAddr>,
}

impl Server {
    /// Starts with default flags.
    pub fn new() -> Self {
        ServerOptions::default().start()
    }

    fn spawn(options: ServerOptions) -> Self {
        let (data_dir, temp_dir) = options.directory();
        let (child, log) = spawn(&options, &data_dir);
        let addr = options.addr.unwrap_or_else(|| SocketAddr::from(([0; 4], 0)));
        Self {
            child,
            options,
            data_dir,
            temp_dir,
            log,
            client: Client::new(addr, None),
            grpc: None,
        }
    }

    /// Returns the address of the OTLP/gRPC receiver.
    ///
    /// # Panics
    /// If the receiver is disabled.
    pub fn grpc_addr(&self) -> SocketAddr {
        self.grpc.expect("the gRPC receiver is enabled")
    }

    /// Returns the address of another receiver, identified by its listener name in the log.
    ///
    /// # Panics
    /// If the receiver is disabled.
    pub fn listener(&self, name: &str) -> SocketAddr {
        let line = self.wait_for_log(&format!("listener=\"{name}\""));
        parse_listen_addr(&line, name).expect("an address")
    }

    pub fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    /// Sends an admin request, which is a POST with the node's admin token. Returns the status and body of the
    /// response.
    pub fn admin_request(&self, path: &str, content_type: &str, body: &[u8]) -> (u16, String) {
        let send = || match self.admin_authorization() {
            Some(header) => self
                .with_headers(&[("Authorization", &header)])
                .post(path, content_type, body),
            // Earlier releases neither have nor require an admin token.
            None => self.post(path, content_type, body),
        };
        match send() {
            // The members have just agreed on a shared token, so read it again.
            (401, _) => send(),
            response => response,
        }
    }

    /// Returns the `Authorization` header value with the node's admin token.
    pub fn admin_authorization(&self) -> Option<String> {
        let token = std::fs::read_to_string(self.data_dir.join("operator.token")).ok()?;
        Some(format!("Bearer {}", token.trim_end()))
    }

    /// Returns the process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns the server's log since its last start.
    pub fn log(&self) -> String {
        self.log.text()
    }

    /// Waits until a log line contains `text`, and returns that line.
    ///
    /// # Panics
    /// If there is no such line within [`TEST_TIMEOUT`]. The message includes the log.
    pub fn wait_for_log(&self, text: &str) -> String {
        match self.log.wait_for(text) {
            Ok(line) => line,
            Err(log) => panic!("{text:?} was not logged:\n{log}"),
        }
    }

    /// Sends SIGTERM and does not wait.
    pub fn terminate(&self) {
        let status = Command::new("kill")
            .args(["-TERM", &self.pid().to_string()])
            .status()
            .expect("run kill");
        assert!(status.success(), "kill -TERM {}", self.pid());
    }

    /// Waits for the process to exit after it was asked to.
    ///
    /// # Panics
    /// If it does not exit within [`TEST_TIMEOUT`]. The message includes the log.
    pub fn wait(&mut self) -> ExitStatus {
        wait(&mut self.child).unwrap_or_else(|| panic!("the server did not exit:\n{}", self.log()))
    }

    /// True if the process has exited, even if it cannot be reaped yet. The kernel may keep it until a hung disk
    /// responds, and [wait](Self::wait) blocks until then.
    pub fn has_exited(&self) -> bool {
        let status = std::fs::read_to_string(format!("/proc/{}/stat", self.pid())).unwrap_or_default();
        // The command name before the state may contain spaces and parentheses.
        let state = status.rsplit(')').next().unwrap_or_default().trim_start();
        state.is_empty() || state.starts_with('Z') || state.starts_with('X')
    }

    /// Shuts the process down gracefully: sends SIGTERM and waits for it to exit.
    pub fn stop(&mut self) -> ExitStatus {
        self.terminate();
        self.wait()
    }

    /// Simulates a crash with SIGKILL.
    pub fn kill(&mut self) {
        self.child.kill().expect("kill the server");
        self.child.wait().expect("wait for the server");
    }

    /// Starts the server again on the same data. The process must have exited. Ports may change.
    pub fn start_again(&mut self) {
        assert!(
            self.child.try_wait().expect("wait for the server").is_some(),
            "the server still runs"
        );
        (self.child, self.log) = spawn(&self.options, &self.data_dir);
        self.wait_until_listening();
    }

    /// Starts the server again on the same data and kills it after the given time, whether or not it is ready.
    pub fn start_and_kill(&mut self, after: std::time::Duration) {
        (self.child, self.log) = spawn(&self.options, &self.data_dir);
        std::thread::sleep(after);
        self.kill();
    }

    /// Deletes the contents of the data directory. The process must have exited.
    pub fn wipe_disk(&mut self) {
        for entry in std::fs::read_dir(&self.data_dir).expect("the data directory") {
            let path = entry.expect("an entry").path();
            let removed = if path.is_dir() {
                std::fs::remove_dir_all(&path)
            } else {
                std::fs::remove_file(&path)
            };
            removed.expect("an entry that can be removed");
        }
    }

    /// Starts the current build on the data of an earlier release.
    pub fn start_upgraded(&mut self) {
        self.options.binary_dir = None;
        self.start_again();
    }

    /// Like [`Self::start_upgraded`], with additional flags.
    pub fn start_upgraded_with_flags(&mut self, flags: &[String]) {
        self.options.binary_dir = None;
        self.start_again_with_flags(flags);
    }

    /// Runs the current build on the data of an earlier release until it exits, to test a refused upgrade.
    pub fn run_upgraded(&self) -> ProcessOutput {
        let mut options = self.options.clone().data_dir(&self.data_dir);
        options.binary_dir = None;
        options.run()
    }

    /// Runs the binary in `folder` on this server's data until it exits, to test a refused downgrade.
    pub fn run_release(&self, folder: &Path) -> ProcessOutput {
        self.options.clone().data_dir(&self.data_dir).binary_dir(folder).run()
    }

    /// Starts the server again on the same data with different options.
    pub fn start_again_with(&mut self, options: ServerOptions) {
        self.options = options;
        self.start_again();
    }

    /// Starts the server again on the same data with an additional flag.
    pub fn start_again_with_flag(&mut self, flag: impl Into<OsString>) {
        self.options = std::mem::take(&mut self.options).flag(flag);
        self.start_again();
    }

    /// Starts the server again on the same data with several additional flags.
    pub fn start_again_with_flags(&mut self, flags: &[String]) {
        self.options = flags
            .iter()
            .fold(std::mem::take(&mut self.options), ServerOptions::flag);
        self.start_again();
    }

    /// Starts the server again without the flags that start with `name`.
    pub fn start_again_without_flag(&mut self, name: &str) {
        (self.options.flags).retain(|flag| !flag.to_string_lossy().starts_with(name));
        self.start_again();
    }

    /// Waits until a server that was [spawned](ServerOptions::spawn) is listening.
    ///
    /// # Panics
    /// If it fails to start. The message includes its log.
    pub fn wait_until_listening(&mut self) {
        match self.log.wait_for("ready to serve") {
            Ok(_) => {}
            Err(log) => panic!("the server did not start:\n{log}"),
        }
        let log = self.log();
        let addr = |listener| log.lines().find_map(|line| parse_listen_addr(line, listener));
        let mut http = addr("http").unwrap_or_else(|| panic!("the server did not log its listen address:\n{log}"));
        if http.ip().is_unspecified() {
            http.set_ip([127, 0, 0, 1].into());
        }
        self.client = Client::new(http, self.options.ca_pem.as_deref());
        self.grpc = addr("otlp-grpc");
    }
}

impl std::ops::Deref for Server {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

impl Default for Server {
    fn default() -> Self {
        Self::new()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            eprintln!(
                "log of a server, data in {:?}:\n{}",
                self.temp_dir.as_ref().map(|dir| dir.path()),
                self.log()
            );
        }
    }
}

/// Parses the address from a log line that reports where `listener` is listening. Supports both log formats.
pub fn parse_listen_addr(line: &str, listener: &str) -> Option<SocketAddr> {
    let is_match = line.contains("listening")
        && (line.contains(&format!("listener=\"{listener}\""))
            || line.contains(&format!("\"listener\":\"{listener}\"")));
    let (_, rest) = line
        .split_once("addr=")
        .or_else(|| line.split_once("\"addr\":\""))
        .filter(|_| is_match)?;
    rest.split([' ', '"']).next()?.parse().ok()
}

fn spawn(options: &ServerOptions, data_dir: &Path) -> (Child, CapturedLog) {
    let mut child = options
        .command(data_dir)
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap_or_else(|error| panic!("cannot start {}: {error}", options.binary.name()));
    let log = CapturedLog::default();
    let stderr = BufReader::new(child.stderr.take().expect("piped"));
    std::thread::spawn({
        let log = log.clone();
        move || {
            for line in stderr.split(b'\n').map_while(Result::ok) {
                log.add(&String::from_utf8_lossy(&line));
            }
            log.end();
        }
    });
    (child, log)
}

/// Returns the exit status, or `None` if the process does not exit within [`TEST_TIMEOUT`].
fn wait(child: &mut Child) -> Option<ExitStatus> {
    let deadline = Instant::now() + TEST_TIMEOUT;
    loop {
        let status = child.try_wait().expect("wait for the server");
        if status.is_some() || Instant::now() >= deadline {
            return status;
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Reads a pipe to its end on a background thread.
fn drain(pipe: Option<impl Read + Send + 'static>) -> JoinHandle<String> {
    let mut pipe = pipe.expect("piped");
    std::thread::spawn(move || {
        let mut bytes = Vec::new();
        pipe.read_to_end(&mut bytes).expect("read a pipe");
        String::from_utf8_lossy(&bytes).into_owned()
    })
}

/// Returns the path of a binary under test. It is in `VT_BIN_DIR` if that is set, and is otherwise built with the
/// profile of this test.
pub fn binary_path(name: &'static str) -> PathBuf {
    static BUILT: Mutex<BTreeMap<&'static str, PathBuf>> = Mutex::new(BTreeMap::new());
    match std::env::var_os("VT_BIN_DIR") {
        Some(dir) => PathBuf::from(dir).join(name),
        None => BUILT
            .lock()
            .expect("built binaries")
            .entry(name)
            .or_insert_with(|| build(name))
            .clone(),
    }
}

/// Builds a binary into the target directory of the running test, whose path is `target/PROFILE/deps/this-test`.
fn build(name: &str) -> PathBuf {
    let test = std::env::current_exe().expect("path of this test");
    let profile_dir = test.ancestors().nth(2).expect("a target directory");
    let target_dir = profile_dir.parent().expect("a target directory");
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo
        .args(["build", "--quiet", "--workspace", "--bin", name, "--target-dir"])
        .arg(target_dir);
    // Reuses the crates that were compiled for the tests: see `scripts/dev-build.sh`.
    cargo.arg("--test=flags");
    if profile_dir.ends_with("release") {
        cargo.arg("--release");
    }
    let status = cargo
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .status()
        .expect("run cargo");
    assert!(status.success(), "{name} cannot be built");
    profile_dir.join(name)
}
