//! Watches whether the disk answers. One that hangs, as a network volume does without its server, returns no error: whoever writes
//! to it waits, and what the node says of itself gets no newer. So a thread writes one sector again and again, and another one
//! looks how long that takes.

use common::process::end_at_once;
use parking_lot::Mutex;
use std::fmt;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

/// The file in RocksDB's directory that is written. What it says does not matter.
const FILE: &str = "pulse";
const TEXT: &[u8] = b"written again and again, to see whether the disk answers\n";

/// How often is written and looked, and how long a write may take.
#[derive(Clone, Copy, Debug)]
struct Pace {
    /// Between two writes
    pause: Duration,
    /// Between two looks at the write under way
    look: Duration,
    /// A disk that works is faster, however busy it is
    longest: Duration,
}

const PACE: Pace = Pace {
    pause: Duration::from_secs(2),
    look: Duration::from_millis(500),
    longest: Duration::from_secs(10),
};

/// How long a process that is told to end has for that, where the disk does not answer.
const IN_ORDER: Duration = Duration::from_secs(8);

/// Runs until it is dropped. Its threads hold nothing that others wait for: the one that writes may never come back.
#[derive(Debug)]
pub(crate) struct DiskWatch {
    pulse: Arc<Pulse>,
    path: PathBuf,
    longest: Duration,
}

/// A disk that does not answer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SilentDisk {
    /// Of the data directory
    pub path: PathBuf,
    /// How long ago it was asked
    pub since: Duration,
}

impl fmt::Display for SilentDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (path, seconds) = (self.path.display(), self.since.as_secs());
        write!(f, "the disk of {path} has not responded for {seconds} s")
    }
}

#[derive(Debug, Default)]
struct Pulse {
    /// When the write under way began
    began: Mutex<Option<Instant>>,
    /// How long the last one took
    took: Mutex<Duration>,
}

impl Pulse {
    fn waits(&self) -> Duration {
        self.began.lock().map_or(Duration::ZERO, |began| began.elapsed())
    }
}

impl DiskWatch {
    /// Watches the disk of a data directory, which need not be there yet.
    ///
    /// # Errors
    /// When the system starts no thread.
    pub(crate) fn start(path: &Path) -> io::Result<Self> {
        let (sector, mut file) = (path.join("data").join(FILE), None);
        Self::start_at(PACE, path, move || write(&sector, &mut file))
    }

    fn start_at(pace: Pace, path: &Path, write: impl FnMut() + Send + 'static) -> io::Result<Self> {
        metrics::describe_gauge!(
            "vt_disk_wait_seconds",
            "Latency of a small probe write to the disk of --storageDataPath: the last write, or the current one if \
             it is taking longer"
        );
        let pulse = Arc::<Pulse>::default();
        let (writer, watcher) = (Arc::downgrade(&pulse), Arc::downgrade(&pulse));
        let watched = path.to_owned();
        let named = |name: &str| thread::Builder::new().name(name.to_owned());
        named("vt-disk-write").spawn(move || write_again_and_again(&writer, pace, write))?;
        named("vt-disk-watch").spawn(move || watch(&watcher, pace, &watched))?;
        Ok(Self {
            pulse,
            path: path.to_owned(),
            longest: pace.longest,
        })
    }

    /// To be called when the process is told to end. In order, that takes as long as the disk: where it does not answer, the process
    /// ends without that. All that was acknowledged is with the system then, and on other nodes.
    ///
    /// # Errors
    /// When the system starts no thread.
    pub(crate) fn end_process_if_silent(&self) -> io::Result<()> {
        let (pulse, longest, path) = (self.pulse.clone(), self.longest, self.path.clone());
        let wait = move || {
            // What needs no disk is done meanwhile: others take over, and requests are answered.
            thread::sleep(IN_ORDER);
            while pulse.waits() < longest {
                thread::sleep(PACE.look);
            }
            tracing::error!(
                path = %path.display(),
                seconds = pulse.waits().as_secs(),
                "the disk is not responding: exiting without a clean shutdown of the storage engine"
            );
            end_at_once(1)
        };
        thread::Builder::new().name("vt-end".to_owned()).spawn(wait)?;
        Ok(())
    }

    /// The disk if it has not answered for longer than a disk takes that works.
    pub(crate) fn silent(&self) -> Option<SilentDisk> {
        let since = self.pulse.waits();
        (since >= self.longest).then(|| SilentDisk {
            path: self.path.clone(),
            since,
        })
    }
}

/// Any outcome is an answer: what an error means, the store finds out where it writes.
fn write(path: &Path, file: &mut Option<File>) {
    if file.is_none() {
        *file = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .open(path)
            .ok();
    }
    if let Some(file) = file {
        let written = file.write_all_at(TEXT, 0).and_then(|()| file.sync_data());
        if let Err(error) = written {
            tracing::debug!(%error, path = %path.display(), "a probe write to the disk failed");
        }
    }
}

fn write_again_and_again(pulse: &Weak<Pulse>, pace: Pace, mut write: impl FnMut()) {
    let now = |pulse: Arc<Pulse>| *pulse.began.lock() = Some(Instant::now());
    while pulse.upgrade().map(now).is_some() {
        write();
        if let Some(pulse) = pulse.upgrade() {
            *pulse.took.lock() = pulse.waits();
            *pulse.began.lock() = None;
        }
        thread::sleep(pace.pause);
    }
}

fn watch(pulse: &Weak<Pulse>, pace: Pace, path: &Path) {
    let (path, mut silent) = (path.display(), Duration::ZERO);
    while let Some(pulse) = pulse.upgrade() {
        let waits = pulse.waits();
        let wait = waits.max(*pulse.took.lock());
        drop(pulse);
        metrics::gauge!("vt_disk_wait_seconds").set(wait.as_secs_f64());
        if waits >= pace.longest && silent.is_zero() {
            tracing::error!(
                %path,
                seconds = waits.as_secs(),
                "the disk is not responding: this node cannot store data until it recovers. Check the disk, or the \
                 server of a network volume (dmesg shows its errors). Restarting this node does not help"
            );
        }
        if waits < pace.longest && !silent.is_zero() {
            tracing::warn!(%path, seconds = silent.as_secs(), "the disk is responding again");
        }
        silent = if waits < pace.longest { Duration::ZERO } else { waits };
        thread::sleep(pace.look);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    const QUICK: Pace = Pace {
        pause: Duration::from_millis(1),
        look: Duration::from_millis(1),
        longest: Duration::from_millis(50),
    };

    fn wait(mut holds: impl FnMut() -> bool) {
        let deadline = Instant::now() + Duration::from_secs(60);
        while !holds() {
            assert!(Instant::now() < deadline, "not so in time");
            thread::sleep(Duration::from_millis(1));
        }
    }

    #[test]
    fn a_disk_that_hangs_is_noticed_until_it_answers() {
        let (answer, answers) = mpsc::channel::<()>();
        let watch = DiskWatch::start_at(QUICK, Path::new("/x"), move || _ = answers.recv()).unwrap();
        wait(|| watch.silent().is_some_and(|disk| disk.since >= QUICK.longest));
        drop(answer);
        wait(|| watch.silent().is_none());
    }

    #[test]
    fn the_threads_end_with_the_watch() {
        let (alive, ended) = mpsc::channel::<()>();
        let watch = DiskWatch::start_at(QUICK, Path::new("/x"), move || drop(alive.clone())).unwrap();
        drop(watch);
        assert_eq!(
            ended.recv_timeout(Duration::from_secs(60)),
            Err(mpsc::RecvTimeoutError::Disconnected)
        );
    }

    #[test]
    fn a_directory_that_is_made_later_is_written() {
        let root = tempfile::tempdir().unwrap();
        let (path, mut file) = (root.path().join("data").join(FILE), None);
        write(&path, &mut file);
        assert!(file.is_none());
        std::fs::create_dir(root.path().join("data")).unwrap();
        write(&path, &mut file);
        write(&path, &mut file);
        assert_eq!(std::fs::read(&path).unwrap(), TEXT);
    }
}
