//! Detects an unresponsive disk. A hung disk, such as a network volume whose server is down, returns no error: writers
//! block, and the node's reported status goes stale. So one thread repeatedly writes a sector, and another one monitors
//! how long that takes.

use common_base::exit::exit_immediately;
use parking_lot::Mutex;
use std::fmt;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

/// The probe file in RocksDB's directory. Its content does not matter.
const PROBE_FILE: &str = "pulse";
const PROBE_CONTENT: &[u8] = b"written again and again, to see whether the disk answers\n";

/// How often the probe is written and checked, and how long a write may take.
#[derive(Clone, Copy, Debug)]
struct ProbeTiming {
    /// Time between two writes.
    write_interval: Duration,
    /// Time between two checks of the current write.
    check_interval: Duration,
    /// A working disk responds within this time, however busy it is.
    timeout: Duration,
}

const DEFAULT_TIMING: ProbeTiming = ProbeTiming {
    write_interval: Duration::from_secs(2),
    check_interval: Duration::from_millis(500),
    timeout: Duration::from_secs(10),
};

/// How long a process may take to shut down while its disk is unresponsive.
const SHUTDOWN_GRACE_PERIOD: Duration = Duration::from_secs(8);

/// Monitors the disk until it is dropped. Its threads hold nothing that others wait for, because the writing thread may
/// block forever.
#[derive(Debug)]
pub(crate) struct DiskWatchdog {
    probe: Arc<DiskProbeState>,
    path: PathBuf,
    timeout: Duration,
}

/// A disk that is not responding.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UnresponsiveDisk {
    /// Path of the data directory.
    pub path: PathBuf,
    /// How long the current write has been pending.
    pub pending_for: Duration,
}

impl fmt::Display for UnresponsiveDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.path.display();
        let seconds = self.pending_for.as_secs();
        write!(f, "the disk of {path} has not responded for {seconds} s")
    }
}

#[derive(Debug, Default)]
struct DiskProbeState {
    /// When the current write started.
    write_started: Mutex<Option<Instant>>,
    /// Duration of the last completed write.
    last_duration: Mutex<Duration>,
}

impl DiskProbeState {
    fn pending_for(&self) -> Duration {
        self.write_started
            .lock()
            .map_or(Duration::ZERO, |write_started| write_started.elapsed())
    }
}

impl DiskWatchdog {
    /// Starts monitoring the disk of a data directory, which need not exist yet.
    ///
    /// # Errors
    /// If a thread cannot be spawned.
    pub(crate) fn start(path: &Path) -> io::Result<Self> {
        let probe_path = path.join("data").join(PROBE_FILE);
        let mut file = None;
        Self::start_with(DEFAULT_TIMING, path, move || write_probe(&probe_path, &mut file))
    }

    fn start_with(timing: ProbeTiming, path: &Path, write: impl FnMut() + Send + 'static) -> io::Result<Self> {
        metrics::describe_gauge!(
            "vt_disk_wait_seconds",
            "Latency of a small probe write to the disk of --storageDataPath: the last write, or the current one if \
             it is taking longer"
        );
        let probe = Arc::<DiskProbeState>::default();
        let writer = Arc::downgrade(&probe);
        let watcher = Arc::downgrade(&probe);
        let watched = path.to_owned();
        let named = |name: &str| thread::Builder::new().name(name.to_owned());
        named("vt-disk-write").spawn(move || run_probe_loop(&writer, timing, write))?;
        named("vt-disk-watch").spawn(move || run_monitor_loop(&watcher, timing, &watched))?;
        Ok(Self {
            probe,
            path: path.to_owned(),
            timeout: timing.timeout,
        })
    }

    /// Call this when shutdown is requested. A clean shutdown needs the disk, so if that is unresponsive, the process
    /// exits without one. All acknowledged writes are then with the operating system, and on other nodes.
    ///
    /// # Errors
    /// If a thread cannot be spawned.
    pub(crate) fn exit_if_unresponsive(&self) -> io::Result<()> {
        let probe = self.probe.clone();
        let timeout = self.timeout;
        let path = self.path.clone();
        let wait = move || {
            // Shutdown steps that need no disk run in the meantime: other nodes take over, and requests complete.
            thread::sleep(SHUTDOWN_GRACE_PERIOD);
            while probe.pending_for() < timeout {
                thread::sleep(DEFAULT_TIMING.check_interval);
            }
            tracing::error!(
                path = %path.display(),
                seconds = probe.pending_for().as_secs(),
                "the disk is not responding: exiting without a clean shutdown of the storage engine"
            );
            exit_immediately(1)
        };
        thread::Builder::new().name("vt-end".to_owned()).spawn(wait)?;
        Ok(())
    }

    /// Returns the disk's status if the current write has been pending for longer than the timeout.
    pub(crate) fn unresponsive(&self) -> Option<UnresponsiveDisk> {
        let pending_for = self.probe.pending_for();
        (pending_for >= self.timeout).then(|| UnresponsiveDisk {
            path: self.path.clone(),
            pending_for,
        })
    }
}

/// Writes the probe. An error also counts as a response: the store handles errors on its own writes.
fn write_probe(path: &Path, file: &mut Option<File>) {
    if file.is_none() {
        *file = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .open(path)
            .ok();
    }
    if let Some(file) = file {
        let written = file.write_all_at(PROBE_CONTENT, 0).and_then(|()| file.sync_data());
        if let Err(error) = written {
            tracing::debug!(%error, path = %path.display(), "a probe write to the disk failed");
        }
    }
}

fn run_probe_loop(probe: &Weak<DiskProbeState>, timing: ProbeTiming, mut write: impl FnMut()) {
    let mark_started = |probe: Arc<DiskProbeState>| *probe.write_started.lock() = Some(Instant::now());
    while probe.upgrade().map(mark_started).is_some() {
        write();
        if let Some(probe) = probe.upgrade() {
            *probe.last_duration.lock() = probe.pending_for();
            *probe.write_started.lock() = None;
        }
        thread::sleep(timing.write_interval);
    }
}

fn run_monitor_loop(probe: &Weak<DiskProbeState>, timing: ProbeTiming, path: &Path) {
    let path = path.display();
    let mut unresponsive_for = Duration::ZERO;
    while let Some(probe) = probe.upgrade() {
        let pending_for = probe.pending_for();
        let latency = pending_for.max(*probe.last_duration.lock());
        drop(probe);
        metrics::gauge!("vt_disk_wait_seconds").set(latency.as_secs_f64());
        if pending_for >= timing.timeout && unresponsive_for.is_zero() {
            tracing::error!(
                %path,
                seconds = pending_for.as_secs(),
                "the disk is not responding: this node cannot store data until it recovers. Check the disk, or the \
                 server of a network volume (dmesg shows its errors). Restarting this node does not help"
            );
        }
        if pending_for < timing.timeout && !unresponsive_for.is_zero() {
            tracing::warn!(%path, seconds = unresponsive_for.as_secs(), "the disk is responding again");
        }
        unresponsive_for = if pending_for < timing.timeout {
            Duration::ZERO
        } else {
            pending_for
        };
        thread::sleep(timing.check_interval);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    const FAST_TIMING: ProbeTiming = ProbeTiming {
        write_interval: Duration::from_millis(1),
        check_interval: Duration::from_millis(1),
        timeout: Duration::from_millis(50),
    };

    fn wait_until(mut condition: impl FnMut() -> bool) {
        let deadline = Instant::now() + Duration::from_secs(60);
        while !condition() {
            assert!(Instant::now() < deadline, "timed out waiting for the condition");
            thread::sleep(Duration::from_millis(1));
        }
    }

    #[test]
    fn a_hung_disk_is_reported_until_it_responds() {
        let (sender, receiver) = mpsc::channel::<()>();
        let watchdog = DiskWatchdog::start_with(FAST_TIMING, Path::new("/x"), move || _ = receiver.recv()).unwrap();
        wait_until(|| {
            watchdog
                .unresponsive()
                .is_some_and(|disk| disk.pending_for >= FAST_TIMING.timeout)
        });
        drop(sender);
        wait_until(|| watchdog.unresponsive().is_none());
    }

    #[test]
    fn threads_exit_when_the_watchdog_is_dropped() {
        let (alive, ended) = mpsc::channel::<()>();
        let watchdog = DiskWatchdog::start_with(FAST_TIMING, Path::new("/x"), move || drop(alive.clone())).unwrap();
        drop(watchdog);
        assert_eq!(
            ended.recv_timeout(Duration::from_secs(60)),
            Err(mpsc::RecvTimeoutError::Disconnected)
        );
    }

    #[test]
    fn probe_is_written_once_the_directory_exists() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("data").join(PROBE_FILE);
        let mut file = None;
        write_probe(&path, &mut file);
        assert!(file.is_none());
        std::fs::create_dir(root.path().join("data")).unwrap();
        write_probe(&path, &mut file);
        write_probe(&path, &mut file);
        assert_eq!(std::fs::read(&path).unwrap(), PROBE_CONTENT);
    }
}
