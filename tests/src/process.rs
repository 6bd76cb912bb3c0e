//! A real process for tests, `vtsingle` or a node of a cluster: on free ports of the loopback interface, in a directory
//! of its own, with its log kept. It knows the programs' flags and nothing of their insides.

mod client;
mod log;

use self::log::Log;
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

/// How long anything may take before a test fails: generous, for loaded machines.
pub const PATIENCE: Duration = Duration::from_secs(180);

/// A program under test.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug)]
pub enum Program {
    #[default]
    Single,
    Insert,
    Storage,
    Select,
}

impl Program {
    fn name(self) -> &'static str {
        match self {
            Self::Single => "vtsingle",
            Self::Insert => "vtinsert",
            Self::Storage => "vtstorage",
            Self::Select => "vtselect",
        }
    }

    /// Whether it keeps data on disk.
    fn stores(self) -> bool {
        matches!(self, Self::Single | Self::Storage)
    }
}

/// How to start a server.
#[derive(Clone, Debug, Default)]
pub struct Options {
    program: Program,
    /// Where the program is, if it is not that of today
    folder: Option<PathBuf>,
    /// Where it shall listen, if not on any free port
    addr: Option<SocketAddr>,
    /// What the program is started by, such as `ip netns exec NAME`
    prefix: Vec<OsString>,
    flags: Vec<OsString>,
    env: Vec<(OsString, OsString)>,
    data_dir: Option<PathBuf>,
    /// The certificate in PEM of the authority to trust, where the server speaks TLS
    authority: Option<String>,
}

impl Options {
    /// Starts `program` instead of `vtsingle`.
    pub fn of(program: Program) -> Self {
        Self {
            program,
            ..Self::default()
        }
    }

    /// Takes the program from a folder, such as that of an earlier release.
    pub fn from_folder(mut self, folder: impl Into<PathBuf>) -> Self {
        self.folder = Some(folder.into());
        self
    }

    /// Listens on `addr` instead of any free port.
    pub fn addr(mut self, addr: SocketAddr) -> Self {
        self.addr = Some(addr);
        self
    }

    /// Starts the program by another one, such as `ip netns exec NAME`.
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

    /// Keeps the data in `dir` instead of a directory that goes away with the server.
    pub fn data_dir(mut self, dir: impl Into<PathBuf>) -> Self {
        self.data_dir = Some(dir.into());
        self
    }

    /// Speaks TLS with the server, and trusts this authority's certificate in PEM.
    pub fn trusting(mut self, authority: &str) -> Self {
        self.authority = Some(authority.to_owned());
        self
    }

    /// Starts the server and waits until it listens.
    ///
    /// # Panics
    /// With the server's log, when it does not come up.
    pub fn start(self) -> Server {
        Server::start(self)
    }

    /// Runs the program to its end without waiting for it to listen: for starts that must fail.
    ///
    /// # Panics
    /// When it does not end within [`PATIENCE`].
    pub fn run(self) -> Finished {
        let (data_dir, _own_dir) = self.directory();
        let mut command = self.command(&data_dir);
        let mut child = command
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("run the program");
        let (stdout, stderr) = (drain(child.stdout.take()), drain(child.stderr.take()));
        let status = wait(&mut child);
        if status.is_none() {
            child.kill().expect("kill the server");
            child.wait().expect("wait for the server");
        }
        let [stdout, stderr] = [stdout, stderr].map(|reader| reader.join().expect("a reader"));
        let status = status.unwrap_or_else(|| panic!("the program goes on running:\n{stderr}"));
        Finished { status, stdout, stderr }
    }

    /// The data directory, and its owner where it goes away with the server.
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
        let binary = match &self.folder {
            Some(folder) => folder.join(self.program.name()),
            None => binary_named(self.program.name()),
        };
        let mut command = match self.prefix.split_first() {
            Some((first, rest)) => {
                let mut command = Command::new(first);
                command.args(rest).arg(binary);
                command
            }
            None => Command::new(binary),
        };
        let addr = self.addr.unwrap_or_else(|| SocketAddr::from(([127, 0, 0, 1], 0)));
        command
            .env_clear()
            .envs(std::env::vars_os().filter(|(name, _)| !name.to_string_lossy().to_uppercase().starts_with("VT_")))
            .envs(self.env.iter().cloned())
            .arg(format!("--httpListenAddr={addr}"))
            .args((self.program == Program::Single).then_some("--otlpGRPCListenAddr=127.0.0.1:0"))
            .args(
                self.program
                    .stores()
                    .then(|| format!("--storageDataPath={}", data_dir.display())),
            )
            .args(&self.flags)
            .stdin(Stdio::null());
        command
    }
}

/// A run that has ended.
#[derive(Debug)]
pub struct Finished {
    pub status: ExitStatus,
    pub stdout: String,
    pub stderr: String,
}

/// A running server. It is killed when dropped, and its own data directory is removed.
#[derive(Debug)]
pub struct Server {
    child: Child,
    options: Options,
    data_dir: PathBuf,
    own_dir: Option<tempfile::TempDir>,
    log: Log,
    client: Client,
    grpc: Option<SocketAddr>,
}

impl Server {
    /// Starts with default flags.
    pub fn new() -> Self {
        Options::default().start()
    }

    fn start(options: Options) -> Self {
        let (data_dir, own_dir) = options.directory();
        let (child, log) = spawn(&options, &data_dir);
        let unset = SocketAddr::from(([0; 4], 0));
        let mut server = Self {
            child,
            options,
            data_dir,
            own_dir,
            log,
            client: Client::new(unset, None),
            grpc: None,
        };
        server.wait_until_it_listens();
        server
    }

    /// The address of the OTLP/gRPC receiver.
    ///
    /// # Panics
    /// When it is switched off.
    pub fn grpc_addr(&self) -> SocketAddr {
        self.grpc.expect("the gRPC receiver is switched on")
    }

    /// The address of another receiver, by its name in the log.
    ///
    /// # Panics
    /// When it is switched off.
    pub fn listener(&self, name: &str) -> SocketAddr {
        let line = self.wait_for_log(&format!("listener=\"{name}\""));
        listening(&line, name).expect("an address")
    }

    pub fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    /// Status and body of an order by the node's operator: a POST with the token that the node keeps for him.
    pub fn order(&self, path: &str, content_type: &str, body: &[u8]) -> (u16, String) {
        let give = || match self.operator() {
            Some(header) => self
                .with_headers(&[("Authorization", &header)])
                .post(path, content_type, body),
            // One of an earlier release has none, and asks for none.
            None => self.post(path, content_type, body),
        };
        match give() {
            // The members have just come to a token of all.
            (401, _) => give(),
            answer => answer,
        }
    }

    /// The header `Authorization` of the node's operator.
    pub fn operator(&self) -> Option<String> {
        let token = std::fs::read_to_string(self.data_dir.join("operator.token")).ok()?;
        Some(format!("Bearer {}", token.trim_end()))
    }

    /// The process's id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// All that the server has logged since it was (re)started.
    pub fn log(&self) -> String {
        self.log.text()
    }

    /// Waits until a line of the log contains `text`, and returns that line.
    ///
    /// # Panics
    /// With the log, when it does not within [`PATIENCE`].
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

    /// Waits for the end of a process that was told to end.
    ///
    /// # Panics
    /// With the log, when it does not end within [`PATIENCE`].
    pub fn wait(&mut self) -> ExitStatus {
        wait(&mut self.child).unwrap_or_else(|| panic!("the server does not end:\n{}", self.log()))
    }

    /// Whether the process has ended as far as it can: the kernel may keep what is left of it until a disk answers, and nobody can
    /// [wait](Self::wait) for it before that.
    pub fn has_exited(&self) -> bool {
        let status = std::fs::read_to_string(format!("/proc/{}/stat", self.pid())).unwrap_or_default();
        // The name before the state may have blanks and brackets in it.
        let state = status.rsplit(')').next().unwrap_or_default().trim_start();
        state.is_empty() || state.starts_with('Z') || state.starts_with('X')
    }

    /// Ends the process as an operator does: SIGTERM, then the wait for its end.
    pub fn stop(&mut self) -> ExitStatus {
        self.terminate();
        self.wait()
    }

    /// Ends the process as a crash does: SIGKILL.
    pub fn kill(&mut self) {
        self.child.kill().expect("kill the server");
        self.child.wait().expect("wait for the server");
    }

    /// Starts again on the same data; the process must have ended. Ports change.
    pub fn start_again(&mut self) {
        assert!(
            self.child.try_wait().expect("wait for the server").is_some(),
            "the server still runs"
        );
        (self.child, self.log) = spawn(&self.options, &self.data_dir);
        self.wait_until_it_listens();
    }

    /// Starts again on the same data and kills the process so long after that, be it ready by then or not.
    pub fn start_and_kill(&mut self, after: std::time::Duration) {
        (self.child, self.log) = spawn(&self.options, &self.data_dir);
        std::thread::sleep(after);
        self.kill();
    }

    /// Loses the data; the process must have ended.
    pub fn lose_disk(&mut self) {
        for entry in std::fs::read_dir(&self.data_dir).expect("the data directory") {
            let path = entry.expect("an entry").path();
            let removed = match path.is_dir() {
                true => std::fs::remove_dir_all(&path),
                false => std::fs::remove_file(&path),
            };
            removed.expect("an entry that can be removed");
        }
    }

    /// Starts again on the same data with the program of today, where that of an earlier release ran.
    pub fn start_upgraded(&mut self) {
        self.options.folder = None;
        self.start_again();
    }

    /// Starts again on the same data with other flags.
    pub fn start_again_with(&mut self, options: Options) {
        self.options = options;
        self.start_again();
    }

    /// Starts again with one more flag, on what is in the data directory.
    pub fn start_again_with_flag(&mut self, flag: impl Into<OsString>) {
        self.options = std::mem::take(&mut self.options).flag(flag);
        self.start_again();
    }

    /// The same with several.
    pub fn start_again_with_flags(&mut self, flags: &[String]) {
        self.options = flags.iter().fold(std::mem::take(&mut self.options), Options::flag);
        self.start_again();
    }

    /// Starts again without the flags that begin so.
    pub fn start_again_without_flag(&mut self, name: &str) {
        (self.options.flags).retain(|flag| !flag.to_string_lossy().starts_with(name));
        self.start_again();
    }

    fn wait_until_it_listens(&mut self) {
        match self.log.wait_for("ready to serve") {
            Ok(_) => {}
            Err(log) => panic!("the server does not come up:\n{log}"),
        }
        let log = self.log();
        let addr = |listener| log.lines().find_map(|line| listening(line, listener));
        let http = addr("http").unwrap_or_else(|| panic!("the server does not say where it listens:\n{log}"));
        self.client = Client::new(http, self.options.authority.as_deref());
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
        // It may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            eprintln!(
                "log of a server, data in {:?}:\n{}",
                self.own_dir.as_ref().map(|dir| dir.path()),
                self.log()
            );
        }
    }
}

/// The address in a log line that says where `listener` listens, in either log format.
pub fn listening(line: &str, listener: &str) -> Option<SocketAddr> {
    let said = line.contains("listening")
        && (line.contains(&format!("listener=\"{listener}\""))
            || line.contains(&format!("\"listener\":\"{listener}\"")));
    let (_, behind) = line
        .split_once("addr=")
        .or_else(|| line.split_once("\"addr\":\""))
        .filter(|_| said)?;
    behind.split([' ', '"']).next()?.parse().ok()
}

fn spawn(options: &Options, data_dir: &Path) -> (Child, Log) {
    let mut child = options
        .command(data_dir)
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap_or_else(|error| panic!("cannot start {}: {error}", options.program.name()));
    let log = Log::default();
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

/// The status of a process that ends within [`PATIENCE`].
fn wait(child: &mut Child) -> Option<ExitStatus> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let status = child.try_wait().expect("wait for the server");
        if status.is_some() || Instant::now() >= deadline {
            return status;
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Reads all of a pipe beside the process that writes it.
fn drain(pipe: Option<impl Read + Send + 'static>) -> JoinHandle<String> {
    let mut pipe = pipe.expect("piped");
    std::thread::spawn(move || {
        let mut bytes = Vec::new();
        pipe.read_to_end(&mut bytes).expect("read a pipe");
        String::from_utf8_lossy(&bytes).into_owned()
    })
}

/// The program under test: in `VT_BIN_DIR` where that is set, else built for the profile of this test.
pub fn binary_named(name: &'static str) -> PathBuf {
    static BUILT: Mutex<BTreeMap<&'static str, PathBuf>> = Mutex::new(BTreeMap::new());
    match std::env::var_os("VT_BIN_DIR") {
        Some(dir) => PathBuf::from(dir).join(name),
        None => BUILT
            .lock()
            .expect("built programs")
            .entry(name)
            .or_insert_with(|| build(name))
            .clone(),
    }
}

/// Builds into the folder that this test came out of: `target/PROFILE/deps/this-test`.
fn build(name: &str) -> PathBuf {
    let test = std::env::current_exe().expect("path of this test");
    let profile_dir = test.ancestors().nth(2).expect("a target directory");
    let target_dir = profile_dir.parent().expect("a target directory");
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo
        .args(["build", "--quiet", "--workspace", "--bin", name, "--target-dir"])
        .arg(target_dir);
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
