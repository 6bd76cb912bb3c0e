//! Partitions: one per UTC day of span start time. A partition consists of two column families: one for the chunks of
//! its blocks, and one for headers, the trace index and the catalog. A record in the default family holds its state, so
//! that a partially created or dropped partition is recognized.
//!
//! Chunks have their own family because their keys always ascend. After their first compaction, the files of that
//! family do not overlap, so a lookup reads only one file, and further compactions only move them.

use common_model::date::Date;
use vtstorage_disk::error::StorageError;

const CHUNKS_PREFIX: &str = "day@";
const INDEX_PREFIX: &str = "index@";

/// A handle to the column families of one day. Views hold it, and the families are dropped only after the last of these
/// views.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Partition {
    pub(crate) day: Date,
    /// Column family of the chunks
    pub(crate) chunks: String,
    /// Column family of the headers, the trace index and the catalog.
    pub(crate) index: String,
}

impl Partition {
    pub(crate) fn new(day: Date) -> Self {
        Self {
            day,
            chunks: format!("{CHUNKS_PREFIX}{day}"),
            index: format!("{INDEX_PREFIX}{day}"),
        }
    }

    /// Returns the day of the column family with this name.
    pub(crate) fn day_of_family(name: &str) -> Option<Date> {
        let date = name
            .strip_prefix(CHUNKS_PREFIX)
            .or_else(|| name.strip_prefix(INDEX_PREFIX))?;
        date.parse().ok()
    }

    /// Whether a column family of this name holds chunks.
    pub(crate) fn is_chunks(name: &str) -> bool {
        name.starts_with(CHUNKS_PREFIX)
    }
}

/// The persisted lifecycle state of a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PartitionState {
    /// Its column families are being created; it holds no data.
    Creating,
    Live,
    /// It is hidden from queries; its column families are being dropped.
    Dropping,
}

const RECORD_VERSION: u8 = 1;

impl PartitionState {
    /// Encodes the record: a version byte, then a state byte.
    pub(crate) fn to_bytes(self) -> [u8; 2] {
        let state = match self {
            Self::Creating => 0,
            Self::Live => 1,
            Self::Dropping => 2,
        };
        [RECORD_VERSION, state]
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Result<Self, StorageError> {
        match bytes {
            [RECORD_VERSION, 0] => Ok(Self::Creating),
            [RECORD_VERSION, 1] => Ok(Self::Live),
            [RECORD_VERSION, 2] => Ok(Self::Dropping),
            [version, ..] if *version > RECORD_VERSION => Err(StorageError::newer_format(
                "a partition record",
                *version,
                RECORD_VERSION,
            )),
            _ => Err(StorageError::corrupt("partition record", format!("{bytes:?}"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn families_are_named_after_the_date() {
        for (day, date) in [
            (Date(0), "1970-01-01"),
            (Date(59), "1970-03-01"),
            (Date(11_016), "2000-02-29"),
            (Date(20_777), "2026-11-20"),
        ] {
            let partition = Partition::new(day);
            assert_eq!(partition.chunks, format!("day@{date}"));
            assert_eq!(partition.index, format!("index@{date}"));
            assert!(Partition::is_chunks(&partition.chunks) && !Partition::is_chunks(&partition.index));
        }
        assert_eq!(Partition::day_of_family("default"), None);
        assert_eq!(Partition::day_of_family("day@x-1-1"), None);
    }

    #[test]
    fn family_names_round_trip_for_every_day() {
        // The last day whose nanoseconds fit in 64 bits is in 2554.
        for day in Date::MIN.until(Date(213_504)) {
            assert_eq!(Partition::day_of_family(&Partition::new(day).index), Some(day));
        }
    }

    #[test]
    fn states_round_trip() {
        for state in [PartitionState::Creating, PartitionState::Live, PartitionState::Dropping] {
            common_testing::golden::assert_bytes_match(
                "records.txt",
                &format!("partition {state:?}"),
                &state.to_bytes(),
            );
            assert_eq!(PartitionState::from_bytes(&state.to_bytes()).unwrap(), state);
        }
        assert!(matches!(
            PartitionState::from_bytes(&[9, 0]),
            Err(StorageError::NewerFormat { .. })
        ));
        assert!(matches!(
            PartitionState::from_bytes(&[]),
            Err(StorageError::Corrupt { .. })
        ));
    }
}
