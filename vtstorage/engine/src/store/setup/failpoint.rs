//! Named failpoints at which a test can stop the store to exercise recovery. They are inactive unless armed, and use no
//! global state. The module documentation of `recovery` describes the on-disk state at each one.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use vtstorage_disk::error::{ConfigError, StorageError};

macro_rules! failpoints {
    ($($(#[$of:meta])* $group:ident { $($(#[$doc:meta])* $point:ident = $name:literal,)* })*) => {
        /// A point between two steps that persist something.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Failpoint {
            $($($(#[$doc])* $point,)*)*
        }

        impl Failpoint {
            $($(#[$of])* pub const $group: &[Self] = &[$(Self::$point,)*];)*
            const KNOWN: &[Self] = &[$($(Self::$point,)*)*];

            pub fn name(self) -> &'static str {
                match self {
                    $($(Self::$point => $name,)*)*
                }
            }
        }
    };
}

failpoints! {
    /// The failpoints that all spans pass.
    ALL {
        /// A batch is decoded, but not in the WAL.
        BeforeWal = "wal.before",
        /// A batch is in the WAL, but not in a head and not acknowledged.
        AfterWal = "wal.after",
        /// A head is sealed.
        FlushSealed = "flush.sealed",
        /// The chunks of one of the blocks are written.
        FlushChunk = "flush.chunk",
        /// All chunks are written, but no header.
        FlushChunks = "flush.chunks",
        /// The flush is committed, but queries do not see its blocks yet.
        FlushCommitted = "flush.committed",
        /// Queries see the blocks.
        FlushDone = "flush.done",
        /// The chunks of merged blocks are written.
        MergeChunks = "merge.chunks",
        /// The merge is committed, but queries still see its inputs.
        MergeCommitted = "merge.committed",
        /// The inputs of a merge are about to be deleted.
        MergeDelete = "merge.delete",
        /// A partition is recorded as being created.
        PartitionRecorded = "partition.recorded",
        /// One of its two column families is created.
        PartitionHalfMade = "partition.half_made",
        /// Both are created, but the partition is not recorded as live.
        PartitionMade = "partition.made",
        /// A partition is recorded as being dropped.
        PartitionDropRecorded = "partition.drop_recorded",
        /// One of its two column families is dropped.
        PartitionHalfDropped = "partition.half_dropped",
    }
    /// The failpoints of moving a partition to object storage, or rewriting it there.
    TIERING {
        /// A run is uploaded, but has not been read back.
        TieringRunWritten = "bucket.written",
        /// All runs of this node have been read back, but not reported.
        TieringRunsVerified = "bucket.compared",
        /// The runs have been reported to the other nodes.
        TieringRunsReported = "bucket.told",
        /// The partition is about to be evicted from the disks.
        TieringDiskReleased = "bucket.released",
        /// A partition is rewritten, but its previous runs are still being read.
        TieringRewritten = "bucket.rewritten",
        /// Garbage collection is about to delete objects that no partition needs.
        TieringGarbageCollection = "bucket.sweep",
    }
    /// The failpoints of downsampling a cold partition.
    COLD_DOWNSAMPLING {
        /// A run of the downsampled variant is uploaded, but not reported.
        ColdVariantWritten = "bucket.edition_written",
        /// Queries see the downsampled variant.
        ColdVariantActivated = "bucket.edition_shown",
    }
    /// The failpoints of downsampling a local partition.
    DOWNSAMPLING {
        /// The retained spans of one block are in the WAL.
        VariantBlockWritten = "edition.block_written",
        /// The downsampled variant is on disk, but not reported.
        VariantBuilt = "edition.made",
        /// The variant has been reported to the other nodes.
        VariantReported = "edition.told",
        /// The partition is recorded as permanently downsampled, but nothing is deleted yet.
        VariantFinal = "edition.final",
        /// One block of a variant is deleted.
        VariantBlockDeleted = "edition.block_deleted",
    }
}

#[derive(Clone, Copy, Debug)]
enum FailpointAction {
    Abort,
    Fail,
}

#[derive(Debug)]
struct ArmedFailpoint {
    point: Failpoint,
    remaining_hits: AtomicU32,
    action: FailpointAction,
}

/// The armed failpoint of a store, if any. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct FailpointConfig(Option<Arc<ArmedFailpoint>>);

impl FailpointConfig {
    /// Parses `name` or `name:n`, and aborts the process at the n-th hit of that failpoint.
    pub fn aborting(text: &str) -> Result<Self, ConfigError> {
        let (name, hits) = text.split_once(':').unwrap_or((text, "1"));
        let hits = hits
            .parse()
            .map_err(|_| ConfigError::InvalidFailpointHits(hits.to_owned()))?;
        let point = Failpoint::KNOWN.iter().find(|point| point.name() == name);
        let point = *point.ok_or_else(|| ConfigError::UnknownFailpoint {
            name: name.to_owned(),
            known: Failpoint::KNOWN.iter().map(|point| point.name()).collect(),
        })?;
        Ok(Self::armed(point, hits, FailpointAction::Abort))
    }

    /// Makes the n-th hit and all later ones return an error. For in-process tests, which then drop the store.
    pub fn failing(point: Failpoint, hits: u32) -> Self {
        Self::armed(point, hits, FailpointAction::Fail)
    }

    fn armed(point: Failpoint, hits: u32, action: FailpointAction) -> Self {
        Self(Some(Arc::new(ArmedFailpoint {
            point,
            remaining_hits: AtomicU32::new(hits),
            action,
        })))
    }

    /// True if the failpoint was hit often enough to stop the store.
    pub(crate) fn fired(&self) -> bool {
        self.0
            .as_ref()
            .is_some_and(|armed| armed.remaining_hits.load(Ordering::SeqCst) == 0)
    }

    /// Call this when execution reaches a failpoint.
    pub(crate) fn hit(&self, point: Failpoint) -> Result<(), StorageError> {
        let Some(armed) = self.0.as_ref().filter(|armed| armed.point == point) else {
            return Ok(());
        };
        let remaining_hits = armed
            .remaining_hits
            .fetch_update(Ordering::SeqCst, Ordering::SeqCst, |n| Some(n.saturating_sub(1)));
        match (remaining_hits, armed.action) {
            (Ok(2..), _) => Ok(()),
            (_, FailpointAction::Abort) => std::process::abort(),
            (_, FailpointAction::Fail) => Err(StorageError::Failpoint(point.name())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failpoint_fails_from_its_nth_hit_on() {
        let points = FailpointConfig::failing(Failpoint::FlushSealed, 2);
        assert!(points.hit(Failpoint::FlushChunks).is_ok());
        assert!(points.hit(Failpoint::FlushSealed).is_ok());
        assert!(points.hit(Failpoint::FlushSealed).is_err());
        assert!(points.hit(Failpoint::FlushSealed).is_err());
        assert!(FailpointConfig::default().hit(Failpoint::FlushSealed).is_ok());
    }

    #[test]
    fn failpoint_names_are_parsed() {
        for point in Failpoint::KNOWN {
            assert_eq!(
                FailpointConfig::aborting(&format!("{}:3", point.name()))
                    .unwrap()
                    .0
                    .unwrap()
                    .point,
                *point
            );
        }
        assert!(
            FailpointConfig::aborting("nowhere")
                .unwrap_err()
                .to_string()
                .contains("flush.sealed")
        );
        assert!(FailpointConfig::aborting("flush.sealed:x").is_err());
    }
}
