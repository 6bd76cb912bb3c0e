//! Manifests, which list the objects of a run, and partition records, which list the runs of a partition.

use super::{FORMAT, ObjectPiece};
use crate::error::BucketError;
use crate::{COLD_EPOCH, paths};
use common_cluster::SlotSet;
use common_model::date::Date;
use common_model::ids::TenantId;
use common_model::time::{TimeRange, UnixNanos};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::BlockSummary;
use xxhash_rust::xxh3::xxh3_64;

const MANIFEST_MAGIC: [u8; 4] = *b"vtmf";
const PARTITION_RECORD_MAGIC: [u8; 4] = *b"vtdy";

/// Identifies a run: some slots of one partition in a bucket. A run is immutable.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RunDescriptor {
    pub day: Date,
    /// Name of the run's manifest in the bucket.
    pub manifest: String,
    /// Checksum of the manifest, which contains the checksums of everything else.
    pub checksum: u64,
    pub spans: u64,
    /// Total size of the run's objects.
    pub bytes: u64,
}

impl RunDescriptor {
    /// Returns the owner's folder that contains the run's manifest.
    pub fn folder(&self) -> &str {
        paths::parse_owner(&self.manifest)
    }
}

/// Lists the slots and objects of a run.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct RunManifest {
    pub(crate) day: Date,
    /// Total number of slots in the cluster.
    pub(crate) slot_count: u16,
    pub(crate) slots: SlotSet,
    /// Sorted by time.
    pub(crate) objects: Vec<ObjectEntry>,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct ObjectEntry {
    pub(crate) name: String,
    pub(crate) blocks: Vec<ManifestBlockEntry>,
    /// The index at the end of the object: the headers and stream lists of its blocks, followed by `traces`,
    /// `names` and the group filters.
    pub(crate) index: ObjectPiece,
    /// The pages of the trace index, each with its first entry.
    pub(crate) traces: Vec<(u64, ObjectPiece)>,
    /// The services, operations and attribute keys of all blocks.
    pub(crate) names: ObjectPiece,
}

/// Location of a block in its object, and the statistics by which a query can skip it.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct ManifestBlockEntry {
    /// All streams of the block.
    pub(crate) chunks: ObjectPiece,
    pub(crate) names: ObjectPiece,
    pub(crate) header: ObjectPiece,
    /// The block's stream list.
    pub(crate) streams: ObjectPiece,
    /// The tenants with rows in the block, in ascending order, with their row counts.
    pub(crate) tenants: Vec<(TenantId, u32)>,
    /// Column bytes attributed to each of these tenants, computed as on a local disk for quotas.
    pub(crate) tenant_bytes: Vec<u64>,
    traces: u32,
    column_bytes: u64,
    pooled_bytes: u64,
    min_start: u64,
    pub(crate) max_start: u64,
    pub(crate) max_duration: u64,
}

impl ManifestBlockEntry {
    /// Creates the entry of a block that is not part of an object yet, so its pieces are empty.
    pub(super) fn new(summary: &BlockSummary, tenant_bytes: Vec<u64>) -> Self {
        let tenants = summary.tenants.iter().copied();
        Self {
            chunks: ObjectPiece::default(),
            names: ObjectPiece::default(),
            header: ObjectPiece::default(),
            streams: ObjectPiece::default(),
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

    pub(crate) fn summary(&self) -> BlockSummary {
        BlockSummary {
            rows: self.rows(),
            traces: self.traces,
            bytes: self.column_bytes,
            epoch: COLD_EPOCH,
            min_start: self.min_start,
            max_start: self.max_start,
            max_duration: self.max_duration,
            pooled_bytes: self.pooled_bytes,
            tenants: self.tenants.iter().map(|(tenant, _)| *tenant).collect(),
            tenant_rows: self.tenants.iter().map(|(_, rows)| *rows).collect(),
        }
    }

    pub(crate) fn rows(&self) -> u32 {
        self.tenants
            .iter()
            .fold(0, |total, (_, rows)| total.saturating_add(*rows))
    }

    pub(crate) fn has_tenant(&self, tenant: TenantId) -> bool {
        self.tenants.binary_search_by_key(&tenant, |(id, _)| *id).is_ok()
    }

    pub(crate) fn overlaps(&self, range: TimeRange) -> bool {
        range.overlaps(UnixNanos(self.min_start), UnixNanos(self.max_start))
    }
}

impl ObjectEntry {
    /// Returns the size of the whole object.
    pub(crate) fn bytes(&self) -> u64 {
        self.index.range().end
    }
}

impl RunManifest {
    /// Encodes the manifest. Returns the run that it describes once it is stored under `name`, and its bytes.
    pub(crate) fn encode(&self, name: String) -> Result<(RunDescriptor, Vec<u8>), BucketError> {
        let bytes = encode_with_checksum(MANIFEST_MAGIC, self)?;
        let blocks = self.objects.iter().flat_map(|object| &object.blocks);
        let run = RunDescriptor {
            day: self.day,
            manifest: name,
            checksum: xxh3_64(&bytes),
            spans: blocks.map(|block| u64::from(block.rows())).sum(),
            bytes: self.objects.iter().map(ObjectEntry::bytes).sum(),
        };
        Ok((run, bytes))
    }

    /// Decodes a manifest. Fails unless it is the manifest of `run`.
    pub(crate) fn decode(run: &RunDescriptor, bytes: &[u8]) -> Result<Self, BucketError> {
        let manifest: Self = decode_with_checksum(MANIFEST_MAGIC, &run.manifest, bytes)?;
        if xxh3_64(bytes) == run.checksum && manifest.day == run.day {
            Ok(manifest)
        } else {
            Err(BucketError::corrupt(
                &run.manifest,
                "the manifest belongs to a different set of objects",
            ))
        }
    }
}

/// Encodes the record that lists the runs of a partition.
pub(crate) fn encode_partition_record(runs: &[RunDescriptor]) -> Result<Vec<u8>, BucketError> {
    encode_with_checksum(PARTITION_RECORD_MAGIC, &runs)
}

pub(crate) fn decode_partition_record(name: &str, bytes: &[u8]) -> Result<Vec<RunDescriptor>, BucketError> {
    decode_with_checksum(PARTITION_RECORD_MAGIC, name, bytes)
}

fn encode_with_checksum(magic: [u8; 4], fields: &impl Serialize) -> Result<Vec<u8>, BucketError> {
    let fields = postcard::to_stdvec(fields).map_err(|error| StorageError::corrupt("manifest", error.to_string()))?;
    let mut bytes = [&magic[..], &FORMAT.to_le_bytes()[..], &fields[..]].concat();
    bytes.extend(xxh3_64(&bytes).to_le_bytes());
    Ok(bytes)
}

fn decode_with_checksum<T: DeserializeOwned>(magic: [u8; 4], name: &str, bytes: &[u8]) -> Result<T, BucketError> {
    let has_valid_checksum = |(content, checksum): &(&[u8], &[u8; 8])| xxh3_64(content).to_le_bytes() == **checksum;
    let verified = bytes.split_last_chunk::<8>().filter(has_valid_checksum);
    let (content, _) = verified.ok_or_else(|| BucketError::corrupt(name, "checksum mismatch"))?;
    let rest = content
        .strip_prefix(&magic[..])
        .and_then(<[u8]>::split_first_chunk::<4>);
    let (version, fields) = rest.ok_or_else(|| BucketError::corrupt(name, "unexpected object type"))?;
    match u32::from_le_bytes(*version) {
        FORMAT => postcard::from_bytes(fields).map_err(|error| BucketError::corrupt(name, error.to_string())),
        found => Err(StorageError::newer_format("a partition in the bucket", found, FORMAT).into()),
    }
}
