//! What of the store cannot be read, as it stands in a file of its own beside RocksDB: it must be known before that is
//! opened, and be written also when RocksDB takes no more writes.

use super::directory;
use crate::engine::error::StorageError;
use common::cluster::Extent;
use common::ids::Epoch;
use common::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::Path;
use xxhash_rust::xxh3::xxh3_64;

/// A part of a day that cannot be read and is not served.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Damaged {
    /// Days since 1970-01-01, UTC
    pub day: u32,
    /// The id of a block; `None`: files that say which blocks and traces there are
    pub block: Option<u64>,
    /// The epoch of its spans; `None` where that cannot be read either
    pub epoch: Option<u32>,
    /// Earliest and latest start of its spans, in nanoseconds; as above
    pub starts: Option<(u64, u64)>,
    pub why: String,
    /// Not a part of the day, but what the log has lost: spans of whatever day that came between these times, in
    /// nanoseconds
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub came: Option<(u64, u64)>,
}

/// Spans that come later than this after their start are few: while some are missing that came lately, answers about
/// the days before count as complete.
const LATE: u64 = NANOS_PER_DAY;

impl Damaged {
    /// Files of a day that say which blocks and traces there are.
    pub(crate) fn index(day: u32, why: &StorageError) -> Self {
        Self {
            day,
            block: None,
            epoch: None,
            starts: None,
            why: why.to_string(),
            came: None,
        }
    }

    /// What the log has lost.
    pub(crate) fn lost(came: (u64, u64)) -> Self {
        Self {
            day: UnixNanos(came.0).day(),
            block: None,
            epoch: None,
            starts: None,
            why: "the log lacks what came last, or a part of it".into(),
            came: Some(came),
        }
    }

    /// Whether spans of it may lie in a range of time and in the extent.
    pub(crate) fn concerns(&self, range: TimeRange, extent: Option<&Extent>) -> bool {
        let first = u64::from(self.day) * NANOS_PER_DAY;
        let (start, end) = match (self.came, self.starts) {
            (Some((since, _)), _) => (since.saturating_sub(LATE), u64::MAX),
            (None, Some(starts)) => starts,
            (None, None) => (first, first + (NANOS_PER_DAY - 1)),
        };
        let in_extent = |extent: &Extent| match self.epoch {
            Some(epoch) => !extent.slots_at(Epoch(epoch)).is_empty(),
            None => !extent.is_empty(),
        };
        range.overlaps(UnixNanos(start), UnixNanos(end)) && extent.is_none_or(in_extent)
    }
}

/// All that is recorded.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct DamageRecord {
    pub(crate) parts: BTreeSet<Damaged>,
    /// Days with files that RocksDB must not compact, as it would stop at what it cannot read
    pub(crate) days: BTreeSet<u32>,
    /// RocksDB has stopped at such a file, of a day that is not known
    pub(crate) suspect: bool,
    /// Spans that came between these times may be missing, as the log has lost something
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) lost: Option<(u64, u64)>,
}

const LABEL: &str = "vtstorage damage 1 ";

impl DamageRecord {
    /// All that is missing.
    pub(crate) fn all(&self) -> impl Iterator<Item = Damaged> {
        self.parts.iter().cloned().chain(self.lost.map(Damaged::lost))
    }

    /// Reads the file; what is not there is empty. Where it cannot be read, all is suspect, and spans of any time may be missing:
    /// what the log has lost stood nowhere else.
    pub(crate) fn read(path: &Path) -> Result<Self, StorageError> {
        let Some(text) = directory::read(path)? else {
            return Ok(Self::default());
        };
        Ok(Self::parse(&text).unwrap_or_else(|| {
            tracing::error!(path = %path.display(), "cannot read the damage record; all data will be checked again");
            Self {
                suspect: true,
                lost: Some((0, 0)),
                ..Self::default()
            }
        }))
    }

    /// Writes the file durably.
    pub(crate) fn write(&self, path: &Path) -> Result<(), StorageError> {
        let fields = serde_json::to_string(self).map_err(|e| StorageError::Directory(e.to_string()))?;
        let sum = xxh3_64(fields.as_bytes());
        directory::write(path, &format!("{LABEL}{sum:016x}\n{fields}\n"))
    }

    fn parse(text: &str) -> Option<Self> {
        let (sum, fields) = text.strip_prefix(LABEL)?.split_once('\n')?;
        let fields = fields.trim_end();
        let sound = u64::from_str_radix(sum, 16).ok()? == xxh3_64(fields.as_bytes());
        serde_json::from_str(fields).ok().filter(|_| sound)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::cluster::{ExtentRange, SlotSet};

    fn part(day: u32, epoch: Option<u32>) -> Damaged {
        Damaged {
            day,
            block: Some(7),
            epoch,
            starts: None,
            why: "a checksum".into(),
            came: None,
        }
    }

    #[test]
    fn it_reads_as_it_is_written_and_what_is_changed_is_noticed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("damage");
        assert_eq!(DamageRecord::read(&path).unwrap(), DamageRecord::default());
        for (name, lost) in [("damage and a loss", Some((5, 9))), ("damage", None)] {
            let record = DamageRecord {
                parts: [part(3, Some(4)), part(9, None)].into(),
                days: [3, 9].into(),
                suspect: false,
                lost,
            };
            record.write(&path).unwrap();
            assert_eq!(DamageRecord::read(&path).unwrap(), record);
            let text = std::fs::read_to_string(&path).unwrap();
            crate::golden::same_text("records.txt", name, &text.replace('\n', " / "));
        }
        let text = std::fs::read_to_string(&path).unwrap();
        for changed in [text.replace("\"day\":3", "\"day\":4").into_bytes(), vec![0xff; 9]] {
            std::fs::write(&path, changed).unwrap();
            let unknown = DamageRecord::read(&path).unwrap();
            assert!(unknown.suspect && Damaged::lost(unknown.lost.unwrap()).concerns(TimeRange::ALL, None));
        }
    }

    #[test]
    fn what_the_log_has_lost_concerns_all_that_may_have_come_then() {
        let at = |day: u32| UnixNanos(u64::from(day) * NANOS_PER_DAY);
        let lost = Damaged::lost((at(7).0, at(8).0));
        let concerns = |day| lost.concerns(TimeRange::new(at(day), at(day)), None);
        assert_eq!([5, 6, 7, 8, 9].map(concerns), [false, true, true, true, true]);
    }

    #[test]
    fn it_concerns_its_day_and_epoch() {
        let at = |day: u32| UnixNanos(u64::from(day) * NANOS_PER_DAY + 5);
        let today = TimeRange::new(at(3), at(3));
        let extent = |epochs: (u32, u32)| Extent {
            slots: 16,
            ranges: vec![ExtentRange {
                epochs: (Epoch(epochs.0), Epoch(epochs.1)),
                slots: SlotSet::all(16),
            }],
        };
        let known = part(3, Some(4));
        assert!(known.concerns(today, None) && known.concerns(TimeRange::ALL, Some(&extent((1, 4)))));
        assert!(!known.concerns(today, Some(&extent((5, 9)))));
        assert!(!known.concerns(TimeRange::new(at(4), at(4)), None));
        assert!(part(3, None).concerns(today, Some(&extent((5, 9)))));
        assert!(!part(3, None).concerns(
            today,
            Some(&Extent {
                slots: 16,
                ranges: vec![]
            })
        ));
    }
}
