//! The block header: the metadata that a query needs before it reads any column. Headers are cached in memory up to a
//! size limit.

use crate::batch::CellKind;
use crate::codec::{FixedStream, IntStream, StreamSegments, StringStream, TextPool, compress_page, decompress_page};
use common_model::ids::{Epoch, TenantId};
use common_model::value::map_keys;
use serde::{Deserialize, Serialize};
use std::ops::Range;
use vtstorage_disk::error::StorageError;

/// The latest version of the block format. It covers the header and everything that the header refers to (layouts,
/// pages).
pub const BLOCK_FORMAT: u32 = 2;

/// The format version of blocks without a text pool.
const BLOCK_FORMAT_WITHOUT_POOL: u32 = 1;

/// Number of equal ranges of the trace hash space for which the header stores row offsets.
pub const HASH_RANGES: usize = 64;

/// The rows and traces of one tenant within a block.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TenantRows {
    pub tenant: u64,
    /// The tenant's first row. Its rows end where the next tenant's rows begin.
    pub first_row: u32,
    pub rows: u32,
    pub first_trace: u32,
    pub traces: u32,
    /// For each 1/64 of the hash space, the number of (rows, traces) of this tenant that precede it.
    pub hash_parts: Vec<(u32, u32)>,
    /// Span counts by start minute of the day, in ascending order. Minutes without spans are omitted.
    pub minutes: Vec<(u16, u32)>,
}

/// The field that a sparse column holds.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ColumnField {
    /// The attribute with this key.
    Attr(String),
    /// Attributes without a dedicated column, encoded as a `KeyValueList`.
    Spill,
    StatusMessage,
    TraceState,
    Flags,
    DroppedAttributes,
    DroppedEvents,
    DroppedLinks,
    /// The 8-byte id of a parent that is not among the trace's rows in this block.
    #[serde(rename = "OuterParent")]
    ExternalParent,
    /// The end (exclusive) of the span's events in the block's event table.
    EventsEnd,
    /// The end (exclusive) of the span's links in the block's link table.
    LinksEnd,
    /// The 16-byte trace id of a link. Omitted if it equals the span's trace id.
    LinkTrace,
    /// The 8-byte span id of a link. Omitted if it equals the span's parent id.
    LinkSpan,
}

/// The encoding and streams of a column.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ColumnData {
    /// All values are empty `AnyValue`s, so nothing is stored.
    Empty,
    /// Integers, bools (0 or 1) or doubles (as bit patterns).
    Numbers(IntStream),
    /// Plain byte strings.
    Texts(StringStream),
    /// Dictionary encoding: the distinct byte strings in ascending order, and a code for each value.
    Dict { dict: StringStream, codes: IntStream },
    /// Fixed-width ids.
    Fixed(FixedStream),
}

/// The metadata of one column of a table.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ColumnMeta {
    pub field: ColumnField,
    /// The type of all values, or `None` if the types are mixed. A value of a mixed column is stored as a byte string:
    /// the kind's discriminant, followed by the value's bit pattern (8 bytes) or its bytes.
    pub kind: Option<CellKind>,
    /// Number of values.
    pub count: u32,
    /// Minimum and maximum of an integer or double column, as bit patterns.
    pub bounds: Option<(u64, u64)>,
    pub data: ColumnData,
    /// The membership filter over the column's strings. For [`ColumnField::Spill`], this holds the list of spilled keys
    /// instead (see `spilled_keys`).
    pub filter: Option<StreamSegments>,
}

/// The metadata of a table with sparse columns: spans, events or links. The ordered list of the columns in which a row
/// has values is called its shape.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TableMeta {
    pub rows: u32,
    /// The shape code of each row.
    pub shapes: IntStream,
    /// The columns of each shape and the per-page ranks. See [`super::layout::TableLayout`].
    pub layout: StreamSegments,
    pub columns: Vec<ColumnMeta>,
}

impl TableMeta {
    /// Returns `rows`, which were read from a column, if they are a range of this table's rows.
    pub(super) fn checked_rows(&self, rows: Range<u32>) -> Result<Range<u32>, StorageError> {
        if rows.start > rows.end || rows.end > self.rows {
            return Err(StorageError::corrupt(
                "block",
                "a reference to rows outside their table",
            ));
        }
        Ok(rows)
    }
}

/// The columns that every span has.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SpanColumns {
    pub span_id: FixedStream,
    /// 1 + the parent's row, relative to the trace's first row. 0 for a root span and for a span with a
    /// [`ColumnField::ExternalParent`].
    pub parent: IntStream,
    /// Start time, relative to the trace's start time.
    pub start: IntStream,
    /// End time minus start time (wrapping), as a signed integer.
    pub duration: IntStream,
    pub kind: IntStream,
    pub status: IntStream,
    pub resource: IntStream,
    pub scope: IntStream,
    pub name: ColumnMeta,
}

/// The columns that every trace has.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TraceColumns {
    pub trace_id: FixedStream,
    /// The end (exclusive) of the trace's rows.
    pub rows_end: IntStream,
    /// Start time of the trace's earliest span, relative to the block's earliest start time.
    pub start: IntStream,
    /// End time of the trace's latest span minus the trace's start time (saturating).
    pub duration: IntStream,
}

/// The columns that every event has.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EventColumns {
    pub name: ColumnMeta,
    /// Event time minus the span's start time (wrapping), as a signed integer.
    pub time: IntStream,
}

/// The location and encoding of all columns of a block.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BlockColumns {
    pub trace: TraceColumns,
    pub span: SpanColumns,
    pub spans: TableMeta,
    pub event: EventColumns,
    pub events: TableMeta,
    pub links: TableMeta,
    /// The distinct resources and scopes, each as a [`crate::batch::EncodedOrigin`].
    pub resources: StringStream,
    pub scopes: StringStream,
}

/// All metadata of a block: everything except the column values.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BlockHeader {
    pub rows: u32,
    pub traces: u32,
    #[serde(with = "epoch")]
    pub epoch: Epoch,
    /// Earliest and latest span start time, in nanoseconds.
    pub min_start: u64,
    pub max_start: u64,
    /// Latest span end time, in nanoseconds.
    pub max_end: u64,
    pub tenants: Vec<TenantRows>,
    /// Longest span duration (end minus start), in nanoseconds.
    pub max_duration: u64,
    /// The service names in ascending order. The empty name represents resources without a service name.
    pub services: Vec<String>,
    /// For each resource, the index of its service in `services`.
    pub resource_services: Vec<u32>,
    /// True if every resource's `service.name` is a string or is missing, so that `services` describes it completely.
    #[serde(rename = "services_are_texts")]
    pub services_are_strings: bool,
    /// The attribute keys of the resources in ascending order, or `None` if there are too many to list.
    pub resource_keys: Option<Vec<String>>,
    /// Like `resource_keys`, for scopes.
    pub scope_keys: Option<Vec<String>>,
    pub columns: BlockColumns,
    /// Total size of all chunks in bytes.
    pub bytes: u64,
    /// The pool that holds the contents of long strings. It is serialized after the other fields.
    #[serde(skip)]
    pub pool: Option<TextPool>,
}

mod epoch {
    use super::Epoch;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(epoch: &Epoch, s: S) -> Result<S::Ok, S::Error> {
        s.serialize_u32(epoch.0)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(d: D) -> Result<Epoch, D::Error> {
        u32::deserialize(d).map(Epoch)
    }
}

impl BlockHeader {
    /// Serializes the header as the format version followed by the compressed fields.
    pub fn to_bytes(&self) -> Result<Vec<u8>, StorageError> {
        let (version, fields) = match &self.pool {
            None => (BLOCK_FORMAT_WITHOUT_POOL, postcard::to_stdvec(self)),
            Some(pool) => (BLOCK_FORMAT, postcard::to_stdvec(&(self, pool))),
        };
        let fields = fields.map_err(|e| StorageError::corrupt("block header", e.to_string()))?;
        let mut out = version.to_le_bytes().to_vec();
        compress_page(&fields, &mut out)?;
        Ok(out)
    }

    pub fn from_bytes(bytes: &[u8]) -> Result<Self, StorageError> {
        let corrupt = |reason: &str| StorageError::corrupt("block header", reason);
        let (version, fields) = bytes.split_first_chunk::<4>().ok_or_else(|| corrupt("too short"))?;
        let fields = || decompress_page(fields, MAX_HEADER_BYTES);
        let header: Self = match u32::from_le_bytes(*version) {
            // When the fields change, keep this version's fields as a separate type and convert it into a header.
            BLOCK_FORMAT_WITHOUT_POOL => postcard::from_bytes(&fields()?).map_err(|e| corrupt(&e.to_string()))?,
            BLOCK_FORMAT => {
                let (header, pool) = postcard::from_bytes(&fields()?).map_err(|e| corrupt(&e.to_string()))?;
                let pool = Some(pool);
                Self { pool, ..header }
            }
            0 => return Err(corrupt("version")),
            found => return Err(StorageError::newer_format("a block", found, BLOCK_FORMAT)),
        };
        if !header.has_consistent_counts() {
            return Err(corrupt("its counts contradict each other"));
        }
        Ok(header)
    }

    /// Approximate memory usage in bytes.
    pub fn memory_bytes(&self) -> usize {
        let tables = [&self.columns.spans, &self.columns.events, &self.columns.links];
        let columns = tables.iter().map(|table| table.columns.len()).sum::<usize>();
        let tenants = self.tenants.iter();
        let tenants = tenants.map(|tenant| 8 * (tenant.hash_parts.len() + tenant.minutes.len()));
        let services = self.services.iter();
        let services = services.map(|service| service.len() + size_of::<String>());
        size_of::<Self>()
            + columns * (size_of::<ColumnMeta>() + COLUMN_HEAP_BYTES)
            + tenants.sum::<usize>()
            + services.sum::<usize>()
            + 4 * self.resource_services.len()
    }

    /// Returns the row range of `tenant`, which is empty if the tenant has no rows.
    pub fn tenant_rows(&self, tenant: TenantId) -> Range<u32> {
        let found = self.tenants.iter().find(|t| t.tenant == tenant.0);
        found.map_or(0..0, |t| t.first_row..t.first_row + t.rows)
    }
}

/// True if `key` may be present: `keys` is `None`, lists the key, or lists a prefix of it that may be a map containing
/// it.
pub fn may_have_key(keys: &Option<Vec<String>>, key: &str) -> bool {
    keys.as_ref().is_none_or(|keys| {
        let listed = |key: &str| keys.binary_search_by(|candidate| candidate.as_str().cmp(key)).is_ok();
        listed(key) || map_keys(key).any(|(map, _)| listed(map))
    })
}

/// Approximate heap size of a column's key and segment list.
const COLUMN_HEAP_BYTES: usize = 100;

/// Maximum decompressed size of a header. Headers contain full service names, and one name can be as large as a
/// request.
const MAX_HEADER_BYTES: usize = 1 << 30;
