//! Marks in the log, one a second while spans come, and a witness of the last one: by them the next start tells whether
//! the log lacks something of what was acknowledged, and since when at most.
//!
//! A mark is a record like any other. What was written before it is in the log wherever the mark is.

use crate::engine::error::StorageError;
use crate::engine::store::disk::log_mark::Mark;
use crate::engine::store::disk::log_open::LogFound;
use crate::engine::store::disk::rocks::Rocks;
use crate::engine::store::disk::{families, keys};
use crate::engine::store::setup::config::WalSync;
use crate::engine::store::setup::environment::Environment;
use crate::witness::{Testimony, Witness};
use common::time::UnixNanos;
use parking_lot::Mutex;
use rocksdb::WriteBatch;

/// Since when the log may lack something of what was acknowledged, if it may.
pub(crate) fn lacks_since(
    found: LogFound,
    last: Option<Mark>,
    testimony: Option<&Testimony>,
    boot: &str,
) -> Option<UnixNanos> {
    if let LogFound::Damaged { since } = found {
        return Some(since);
    }
    let testimony = testimony?;
    let last = last.unwrap_or(Mark {
        number: 0,
        at: UnixNanos(0),
    });
    // A process that is killed leaves all that it wrote to the system. A host that stops takes along what was not on
    // the disk.
    let has_host_stopped = testimony.boot != boot && !testimony.ended;
    (last.number < testimony.mark || (has_host_stopped && testimony.unsynced)).then_some(last.at)
}

/// Writes the marks of one process.
#[derive(Debug)]
pub(crate) struct LogMarks {
    witness: Witness,
    testimony: Mutex<Testimony>,
}

impl LogMarks {
    /// Goes on after the marks that are in the log, and after the `witnessed` one: a number never comes twice. The first one is on
    /// the disk when it returns.
    pub(crate) fn begin(
        rocks: &Rocks,
        (witness, witnessed): (Witness, Option<u64>),
        sync: WalSync,
        environment: &Environment,
    ) -> Result<Self, StorageError> {
        let last = rocks.last_mark()?.map(|last| last.number);
        let marks = Self {
            witness,
            testimony: Mutex::new(Testimony {
                mark: last.max(witnessed).unwrap_or(0),
                boot: environment.boot.clone(),
                unsynced: sync != WalSync::Always,
                ended: false,
            }),
        };
        let first = marks.put(rocks, (environment.now)())?;
        rocks.sync()?;
        marks.reached(first)?;
        // Otherwise the witness on the disk may still say that the last process ended in order, and hide what a power cut takes now.
        marks.witness.sync().map_err(failed)?;
        Ok(marks)
    }

    /// Puts the next mark into the log.
    pub(crate) fn put(&self, rocks: &Rocks, now: UnixNanos) -> Result<u64, StorageError> {
        let number = self.testimony.lock().mark + 1;
        let mut batch = WriteBatch::default();
        let mark = Mark { number, at: now };
        batch.put_cf(&rocks.family(families::META)?, keys::LOG_MARK, mark.to_bytes());
        rocks.write(batch)?;
        Ok(number)
    }

    /// Notes that the log is on the disk up to this mark. The witness need not be there yet: an older one asks for an earlier mark.
    pub(crate) fn reached(&self, mark: u64) -> Result<(), StorageError> {
        self.say(|testimony| testimony.mark = mark)
    }

    /// The last mark that is on the disk.
    pub(crate) fn last(&self) -> u64 {
        self.testimony.lock().mark
    }

    /// The process ends in order. All that was written is on the disk when it returns, with a mark behind it: else nobody could
    /// tell if the log loses what came last.
    pub(crate) fn end(&self, rocks: &Rocks, now: UnixNanos) -> Result<(), StorageError> {
        let last = self.put(rocks, now);
        rocks.sync()?;
        self.say(|testimony| {
            // A full disk may have no room for it.
            testimony.mark = last.unwrap_or(testimony.mark);
            testimony.ended = true;
        })?;
        self.witness.sync().map_err(failed)
    }

    fn say(&self, change: impl FnOnce(&mut Testimony)) -> Result<(), StorageError> {
        let mut testimony = self.testimony.lock();
        change(&mut testimony);
        self.witness.say(&testimony).map_err(failed)
    }
}

fn failed(e: std::io::Error) -> StorageError {
    StorageError::Directory(format!("WAL sync marker: {e}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mark(number: u64) -> Option<Mark> {
        let at = UnixNanos(number * 10);
        Some(Mark { number, at })
    }

    #[test]
    fn a_log_is_complete_unless_something_speaks_against_it() {
        let testimony = |boot: &str, unsynced, ended| Testimony {
            mark: 5,
            boot: boot.into(),
            unsynced,
            ended,
        };
        let since =
            |last, testimony: &Testimony| lacks_since(LogFound::Whole, last, Some(testimony), "now").map(|at| at.0);
        assert_eq!(
            since(mark(5), &testimony("now", true, false)),
            None,
            "the process was killed"
        );
        assert_eq!(
            since(mark(6), &testimony("before", true, true)),
            None,
            "the host was restarted in order"
        );
        assert_eq!(
            since(mark(5), &testimony("before", false, false)),
            None,
            "all was synced before it was acknowledged"
        );
        assert_eq!(
            since(mark(6), &testimony("before", true, false)),
            Some(60),
            "the host stopped"
        );
        assert_eq!(
            since(mark(4), &testimony("now", true, false)),
            Some(40),
            "the log ends too early"
        );
        assert_eq!(
            since(mark(4), &testimony("now", false, true)),
            Some(40),
            "the log ends too early"
        );
        assert_eq!(
            lacks_since(LogFound::Whole, None, None, "now"),
            None,
            "nobody has said anything"
        );
        let damaged = LogFound::Damaged { since: UnixNanos(3) };
        assert_eq!(lacks_since(damaged, mark(5), None, "now"), Some(UnixNanos(3)));
    }
}
