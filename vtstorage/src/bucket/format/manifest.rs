//! Manifests, which say what a run consists of, and records, which say that of a day.

use super::{FORMAT, Piece};
use crate::bucket::error::BucketError;
use crate::bucket::{EPOCH, paths};
use crate::engine::block::BlockSummary;
use crate::engine::error::StorageError;
use common::cluster::SlotSet;
use common::ids::TenantId;
use common::time::{TimeRange, UnixNanos};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

const MANIFEST: [u8; 4] = *b"vtmf";
const DAY: [u8; 4] = *b"vtdy";

/// Some slots of one day in a bucket. It never changes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Run {
    /// Days since 1970-01-01
    pub day: u32,
    /// The name of its manifest in the bucket
    pub manifest: String,
    /// Of the manifest, which has those of everything else
    pub checksum: u64,
    pub spans: u64,
    /// Of its objects
    pub bytes: u64,
}

impl Run {
    /// The store's folder in which its manifest lies.
    pub fn folder(&self) -> &str {
        paths::owner_of(&self.manifest)
    }
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(in crate::bucket) struct Manifest {
    pub(in crate::bucket) day: u32,
    /// How many slots there are in all
    pub(in crate::bucket) slot_count: u16,
    pub(in crate::bucket) slots: SlotSet,
    /// By time
    pub(in crate::bucket) objects: Vec<ObjectEntry>,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(in crate::bucket) struct ObjectEntry {
    pub(in crate::bucket) name: String,
    pub(in crate::bucket) blocks: Vec<BlockEntry>,
    /// The end of the object: the headers and lists of streams of its blocks, and the pieces that follow here
    pub(in crate::bucket) index: Piece,
    /// The pages of its traces, each with its first entry
    pub(in crate::bucket) traces: Vec<(u64, Piece)>,
    /// Those of all its blocks
    pub(in crate::bucket) names: Piece,
}

/// Where a block lies, and what rules it out for a query.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(in crate::bucket) struct BlockEntry {
    /// All its streams
    pub(in crate::bucket) chunks: Piece,
    pub(in crate::bucket) names: Piece,
    pub(in crate::bucket) header: Piece,
    /// The list of its streams
    pub(in crate::bucket) streams: Piece,
    /// Those with rows in it, ascending, and how many each has
    pub(in crate::bucket) tenants: Vec<(TenantId, u32)>,
    /// What each of them takes of its columns, as a disk weighs that for quotas
    pub(in crate::bucket) tenant_bytes: Vec<u64>,
    traces: u32,
    column_bytes: u64,
    pooled_bytes: u64,
    min_start: u64,
    pub(in crate::bucket) max_start: u64,
    max_duration: u64,
}

impl BlockEntry {
    /// Of a block that lies nowhere yet.
    pub(super) fn new(summary: &BlockSummary, tenant_bytes: Vec<u64>) -> Self {
        let tenants = summary.tenants.iter().copied();
        Self {
            chunks: Piece::default(),
            names: Piece::default(),
            header: Piece::default(),
            streams: Piece::default(),
            tenants: tenants.zip(summary.tenant_rows.iter().copied()).collect(),
            tenant_bytes,
            traces: summary.traces,
            column_bytes: summary.bytes,
            pooled_bytes: summary.pooled_bytes,
            min_start: summary.min_start,
            max_start: summary.max_start,
            max_duration: summary.max_duration,
        }
    }

    pub(in crate::bucket) fn summary(&self) -> BlockSummary {
        BlockSummary {
            rows: self.rows(),
            traces: self.traces,
            bytes: self.column_bytes,
            epoch: EPOCH,
            min_start: self.min_start,
            max_start: self.max_start,
            max_duration: self.max_duration,
            pooled_bytes: self.pooled_bytes,
            tenants: self.tenants.iter().map(|(tenant, _)| *tenant).collect(),
            tenant_rows: self.tenants.iter().map(|(_, rows)| *rows).collect(),
        }
    }

    pub(in crate::bucket) fn rows(&self) -> u32 {
        self.tenants.iter().fold(0, |all, (_, rows)| all.saturating_add(*rows))
    }

    pub(in crate::bucket) fn has(&self, tenant: TenantId) -> bool {
        self.tenants.binary_search_by_key(&tenant, |(own, _)| *own).is_ok()
    }

    pub(in crate::bucket) fn overlaps(&self, range: TimeRange) -> bool {
        range.overlaps(UnixNanos(self.min_start), UnixNanos(self.max_start))
    }
}

impl ObjectEntry {
    /// Of the whole object.
    pub(in crate::bucket) fn bytes(&self) -> u64 {
        self.index.range().end
    }
}

impl Manifest {
    /// Its bytes, and the run that it is once they are stored under this name.
    pub(in crate::bucket) fn to_run(&self, name: String) -> Result<(Run, Vec<u8>), BucketError> {
        let bytes = seal(MANIFEST, self)?;
        let blocks = self.objects.iter().flat_map(|object| &object.blocks);
        let run = Run {
            day: self.day,
            manifest: name,
            checksum: xxh3_64(&bytes),
            spans: blocks.map(|block| u64::from(block.rows())).sum(),
            bytes: self.objects.iter().map(ObjectEntry::bytes).sum(),
        };
        Ok((run, bytes))
    }

    /// Fails unless the bytes are those of this run.
    pub(in crate::bucket) fn of_run(run: &Run, bytes: &[u8]) -> Result<Self, BucketError> {
        let manifest: Self = unseal(MANIFEST, &run.manifest, bytes)?;
        match xxh3_64(bytes) == run.checksum && manifest.day == run.day {
            true => Ok(manifest),
            false => Err(BucketError::damaged(
                &run.manifest,
                "the manifest belongs to a different set of objects",
            )),
        }
    }
}

/// The record of the runs that a day consists of.
pub(in crate::bucket) fn day_to_bytes(runs: &[Run]) -> Result<Vec<u8>, BucketError> {
    seal(DAY, &runs)
}

pub(in crate::bucket) fn day_from_bytes(name: &str, bytes: &[u8]) -> Result<Vec<Run>, BucketError> {
    unseal(DAY, name, bytes)
}

fn seal(kind: [u8; 4], fields: &impl Serialize) -> Result<Vec<u8>, BucketError> {
    let fields = postcard::to_stdvec(fields).map_err(|e| StorageError::corrupt("manifest", e.to_string()))?;
    let mut bytes = [&kind[..], &FORMAT.to_le_bytes()[..], &fields[..]].concat();
    bytes.extend(xxh3_64(&bytes).to_le_bytes());
    Ok(bytes)
}

fn unseal<T: DeserializeOwned>(kind: [u8; 4], name: &str, bytes: &[u8]) -> Result<T, BucketError> {
    let is_sound = |(sealed, checksum): &(&[u8], &[u8; 8])| xxh3_64(sealed).to_le_bytes() == **checksum;
    let sound = bytes.split_last_chunk::<8>().filter(is_sound);
    let (sealed, _) = sound.ok_or_else(|| BucketError::damaged(name, "checksum mismatch"))?;
    let rest = sealed.strip_prefix(&kind[..]).and_then(<[u8]>::split_first_chunk::<4>);
    let (version, fields) = rest.ok_or_else(|| BucketError::damaged(name, "unexpected object type"))?;
    match u32::from_le_bytes(*version) {
        FORMAT => postcard::from_bytes(fields).map_err(|e| BucketError::damaged(name, e.to_string())),
        found => Err(StorageError::newer("a partition in the bucket", found, FORMAT).into()),
    }
}
