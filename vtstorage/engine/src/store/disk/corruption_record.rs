//! The persistent record of corrupt data. It is a separate file next to RocksDB, because it must be read before RocksDB
//! is opened, and be writable when RocksDB rejects writes.

use super::directory;
use common_cluster::Extent;
use common_model::date::Date;
use common_model::ids::Epoch;
use common_model::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt::Display;
use std::path::Path;
use utoipa::ToSchema;
use vtstorage_disk::error::StorageError;
use xxhash_rust::xxh3::xxh3_64;

/// A part of a partition that is unreadable and excluded from queries.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize, ToSchema)]
pub struct CorruptPart {
    /// Days since 1970-01-01, UTC
    #[schema(value_type = u32)]
    pub day: Date,
    /// The block id, or `None` for the partition's index of blocks and traces.
    pub block: Option<u64>,
    /// The epoch of its spans, or `None` if that is unreadable too.
    pub epoch: Option<u32>,
    /// Earliest and latest start of its spans in nanoseconds, or `None` if unreadable.
    pub starts: Option<(u64, u64)>,
    /// The reason why the part is unreadable.
    #[serde(rename = "why")]
    pub reason: String,
    /// Set if this entry describes a WAL loss instead of a part of a partition: spans of any day that were received
    /// between these times, in nanoseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "came")]
    pub received_between: Option<(u64, u64)>,
}

/// Few spans arrive later than this after their start. So while recently received spans are missing, query results for
/// earlier days still count as complete.
const ASSUMED_MAX_ARRIVAL_DELAY: u64 = NANOS_PER_DAY;

impl CorruptPart {
    /// Creates the entry for a partition's unreadable index of blocks and traces.
    pub fn index(day: Date, reason: &dyn Display) -> Self {
        Self {
            day,
            block: None,
            epoch: None,
            starts: None,
            reason: reason.to_string(),
            received_between: None,
        }
    }

    /// Creates the entry for a WAL loss.
    pub(crate) fn wal_loss(received_between: (u64, u64)) -> Self {
        Self {
            day: UnixNanos(received_between.0).day(),
            block: None,
            epoch: None,
            starts: None,
            reason: "the log lacks what came last, or a part of it".into(),
            received_between: Some(received_between),
        }
    }

    pub(crate) fn is_index(&self) -> bool {
        self.block.is_none() && self.received_between.is_none()
    }

    /// True if a successful read proves that the part is intact. A block is compared with its header. But an index is
    /// also readable after it was deleted, so it qualifies only if its reason is an error of RocksDB.
    pub(crate) fn can_be_retried(&self) -> bool {
        self.block.is_some() || (self.is_index() && self.reason.starts_with("rocksdb: "))
    }

    /// True if spans of this part may be in the time range and the extent.
    pub fn affects(&self, range: TimeRange, extent: Option<&Extent>) -> bool {
        let (start, end) = match (self.received_between, self.starts) {
            (Some((since, _)), _) => (since.saturating_sub(ASSUMED_MAX_ARRIVAL_DELAY), u64::MAX),
            (None, Some(starts)) => starts,
            (None, None) => (self.day.start().0, self.day.end().0),
        };
        let in_extent = |extent: &Extent| match self.epoch {
            Some(epoch) => !extent.slots_at(Epoch(epoch)).is_empty(),
            None => !extent.is_empty(),
        };
        range.overlaps(UnixNanos(start), UnixNanos(end)) && extent.is_none_or(in_extent)
    }
}

/// The contents of the corruption record file.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct CorruptionRecord {
    pub(crate) parts: BTreeSet<CorruptPart>,
    /// Parts whose loss an operator has accepted. They no longer count as missing, but stay on disk and are retried.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) accepted: BTreeSet<CorruptPart>,
    /// Partitions that RocksDB must not compact, because it would stop on their corrupt files.
    pub(crate) days: BTreeSet<Date>,
    /// True if RocksDB has stopped on a corrupt file in an unknown partition.
    pub(crate) suspect: bool,
    /// Spans received between these times may be missing because of a WAL loss.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) lost: Option<(u64, u64)>,
}

/// The reason of an index part whose partition was deleted in order to be fetched again.
pub(crate) const DELETED_FOR_REPAIR: &str = "the partition was deleted, and is being fetched from replicas";

const FILE_PREFIX: &str = "vtstorage damage 1 ";

impl CorruptionRecord {
    /// Returns all missing parts, including a WAL loss.
    pub(crate) fn all(&self) -> impl Iterator<Item = CorruptPart> {
        self.parts.iter().cloned().chain(self.lost.map(CorruptPart::wal_loss))
    }

    /// Returns the parts that are still on disk but not served, whether or not their loss was accepted.
    pub(crate) fn hidden(&self) -> impl Iterator<Item = &CorruptPart> {
        self.parts.iter().chain(&self.accepted)
    }

    /// Adds a part. Returns false if it was already recorded.
    pub(crate) fn add(&mut self, part: CorruptPart) -> bool {
        if self
            .hidden()
            .any(|known| (known.day, known.block) == (part.day, part.block))
        {
            return false;
        }
        self.days.insert(part.day);
        self.parts.insert(part)
    }

    pub(crate) fn retain(&mut self, keep: impl Fn(&CorruptPart) -> bool) {
        self.parts.retain(&keep);
        self.accepted.retain(&keep);
    }

    /// Records that the index of a partition is deleted, in place of any earlier damage to it, so that it is not
    /// [retried](CorruptPart::can_be_retried).
    pub(crate) fn mark_index_deleted(&mut self, day: Date, reason: &str) {
        self.retain(|part| part.day != day || !part.is_index());
        self.parts.insert(CorruptPart::index(day, &reason));
    }

    /// Reads the file. A missing file is an empty record. If the file is corrupt, the whole store is suspect and
    /// spans of any time may be missing, because a WAL loss is recorded nowhere else.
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
        let fields = serde_json::to_string(self).map_err(|e| StorageError::encode("the damage record", e))?;
        let checksum = xxh3_64(fields.as_bytes());
        directory::write(path, &format!("{FILE_PREFIX}{checksum:016x}\n{fields}\n"))
    }

    fn parse(text: &str) -> Option<Self> {
        let (checksum, fields) = text.strip_prefix(FILE_PREFIX)?.split_once('\n')?;
        let fields = fields.trim_end();
        let is_valid = u64::from_str_radix(checksum, 16).ok()? == xxh3_64(fields.as_bytes());
        let mut record: Self = serde_json::from_str(fields).ok().filter(|_| is_valid)?;
        // Up to 0.7.0, a repair kept the reason when it deleted a partition. It only removed the day from `days`.
        let indexes = record
            .parts
            .iter()
            .filter(|part| part.is_index() && part.can_be_retried());
        let days: BTreeSet<Date> = indexes.map(|part| part.day).collect();
        for day in &days - &record.days {
            record.mark_index_deleted(day, DELETED_FOR_REPAIR);
        }
        Some(record)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_cluster::{ExtentRange, SlotSet};

    fn part(day: Date, epoch: Option<u32>) -> CorruptPart {
        CorruptPart {
            day,
            block: Some(7),
            epoch,
            starts: None,
            reason: "a checksum".into(),
            received_between: None,
        }
    }

    #[test]
    fn record_round_trips_and_corruption_is_detected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("damage");
        assert_eq!(CorruptionRecord::read(&path).unwrap(), CorruptionRecord::default());
        for (name, lost) in [("damage and a loss", Some((5, 9))), ("damage", None)] {
            let record = CorruptionRecord {
                parts: [part(Date(3), Some(4)), part(Date(9), None)].into(),
                days: [Date(3), Date(9)].into(),
                lost,
                ..CorruptionRecord::default()
            };
            record.write(&path).unwrap();
            assert_eq!(CorruptionRecord::read(&path).unwrap(), record);
            let text = std::fs::read_to_string(&path).unwrap();
            common_testing::golden::assert_text_matches("records.txt", name, &text.replace('\n', " / "));
        }
        let text = std::fs::read_to_string(&path).unwrap();
        for changed in [text.replace("\"day\":3", "\"day\":4").into_bytes(), vec![0xff; 9]] {
            std::fs::write(&path, changed).unwrap();
            let unknown = CorruptionRecord::read(&path).unwrap();
            assert!(unknown.suspect && CorruptPart::wal_loss(unknown.lost.unwrap()).affects(TimeRange::ALL, None));
        }
    }

    #[test]
    fn index_that_an_earlier_release_deleted_for_a_repair_is_not_retried() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("damage");
        let error = StorageError::RocksDbCorruption("IO error: Input/output error".into());
        let record = CorruptionRecord {
            parts: [Date(3), Date(4)].map(|day| CorruptPart::index(day, &error)).into(),
            days: [Date(3)].into(),
            ..CorruptionRecord::default()
        };
        record.write(&path).unwrap();
        let parts = CorruptionRecord::read(&path).unwrap().parts;
        assert_eq!(
            Vec::from_iter(parts.iter().map(CorruptPart::can_be_retried)),
            [true, false]
        );
    }

    #[test]
    fn wal_loss_affects_all_days_that_may_have_been_received() {
        let lost = CorruptPart::wal_loss((Date(7).start().0, Date(8).start().0));
        let affects = |day: Date| lost.affects(TimeRange::new(day.start(), day.start()), None);
        assert_eq!([5, 6, 7, 8, 9].map(Date).map(affects), [false, true, true, true, true]);
    }

    #[test]
    fn corrupt_part_affects_only_its_day_and_epoch() {
        let at = |day: Date| UnixNanos(day.start().0 + 5);
        let today = TimeRange::new(at(Date(3)), at(Date(3)));
        let extent = |epochs: (u32, u32)| Extent {
            slots: 16,
            ranges: vec![ExtentRange {
                epochs: (Epoch(epochs.0), Epoch(epochs.1)),
                slots: SlotSet::all(16),
            }],
        };
        let known = part(Date(3), Some(4));
        assert!(known.affects(today, None) && known.affects(TimeRange::ALL, Some(&extent((1, 4)))));
        assert!(!known.affects(today, Some(&extent((5, 9)))));
        assert!(!known.affects(TimeRange::new(at(Date(4)), at(Date(4))), None));
        assert!(part(Date(3), None).affects(today, Some(&extent((5, 9)))));
        assert!(!part(Date(3), None).affects(
            today,
            Some(&Extent {
                slots: 16,
                ranges: vec![]
            })
        ));
    }
}
