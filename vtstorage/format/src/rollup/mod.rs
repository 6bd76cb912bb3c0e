//! The format of rollups: counts and duration distributions of the spans, or of the calls, in a set of blocks.
//!
//! A rollup has two *projections* of its *series*, with and without their details. Each has *levels* that divide the
//! same rows into *intervals*, from a day down to 15 seconds. An interval has one *cell* per series that occurs in it.
//!
//! | Module | Contents |
//! |---|---|
//! | `block_sets` | The blocks that a rollup depends on |
//! | `buckets` | The buckets of the duration histograms |
//! | `series`, `cells` | The series and the cells in memory |
//! | `builder`, `merge` | Compute the cells from rows, or from other rollups |
//! | `correction` | Adds and removes single rows during a merge |
//! | `writer` | Chooses what to store |
//! | `section` | The parts of a file, which are read and verified separately |
//!
//! Rollups are derived data. A file of another format version is deleted and rebuilt, so it needs no migration.

mod block_sets;
pub mod buckets;
mod builder;
mod built_levels;
mod cells;
mod correction;
mod merge;
mod section;
mod series;
#[cfg(test)]
mod tests;
mod writer;

pub use block_sets::{BlockBitmap, BlockKey, VersionSet};
pub use builder::RollupBuilder;
pub use cells::{Cells, Measure};
pub use correction::{OwnedSeriesKey, RollupCorrection, RollupRow};
pub use merge::{MergeLimits, merge_rollups};
pub use section::{ByteList, Section, SectionReader, TRAILER_BYTES, encode_header, has_current_format, header_section};
pub use series::SeriesKey;
pub use writer::write_empty;

use crate::block::{BlockId, BlockLocation, StoredBlock};
use common_cluster::SlotSet;
use common_model::date::Date;
use common_model::ids::{Epoch, TenantId, TraceId};
use common_model::span::sampling::SamplingSettings;
use common_model::time::TimeRange;
use common_plan::query::Column;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3Default;

/// Lengths of the intervals at each level, in nanoseconds, shortest first. Each divides the next.
pub const INTERVAL_NANOS: [u64; 6] = [
    MINUTE / 4,
    MINUTE,
    5 * MINUTE,
    60 * MINUTE,
    6 * 60 * MINUTE,
    24 * 60 * MINUTE,
];
const MINUTE: u64 = 60_000_000_000;

/// Identifies the interval of a time by the first time that it can contain. `length` is an index into
/// [`INTERVAL_NANOS`]. See [`RollupInterval`].
fn interval_start(time: u64, length: usize) -> u64 {
    let offset = time % INTERVAL_NANOS[length];
    time - offset + u64::from(offset > 0)
}

/// A rollup of a higher tier is a shortcut for those of lower tiers that have its blocks.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum RollupTier {
    /// Up to about 64 blocks. Only this tier has intervals below an hour.
    Base,
    /// Several rollups of the base tier.
    Group,
    /// A partition that no longer grows.
    Day,
}

/// A way to divide the rows of a rollup into series.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Projection {
    /// All rows, in series without [details](SeriesKey::details).
    Services,
    /// The rows of the services that are not [folded](RollupContents::folded), in series with details.
    Operations,
}

impl Projection {
    pub const ALL: [Self; 2] = [Self::Services, Self::Operations];
}

/// The columns of a level. Each variant includes those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum CellDetail {
    Counts,
    /// Summaries and histograms.
    Durations,
    Exemplars,
}

impl CellDetail {
    fn previous(self) -> Option<Self> {
        match self {
            Self::Counts => None,
            Self::Durations => Some(Self::Counts),
            Self::Exemplars => Some(Self::Durations),
        }
    }
}

/// What a rollup counts.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum RollupKind {
    Spans,
    /// The calls of the service graph.
    Calls,
    /// The failed spans, by the pattern of their error.
    Errors,
}

impl RollupKind {
    pub const ALL: [Self; 3] = [Self::Spans, Self::Calls, Self::Errors];
}

/// Identifies the visible rows of a block, also after a restart.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct BlockVersion {
    pub day: Date,
    pub location: BlockLocation,
    /// A hash of the block's size, time range and superseded rows.
    pub fingerprint: u64,
}

impl BlockVersion {
    pub fn key(self) -> BlockKey {
        (self.day, self.location)
    }

    /// `visible_rows` is the bitmap of the rows that are not superseded, or empty if none is.
    pub fn new(block: &StoredBlock, visible_rows: &[u64]) -> Self {
        let summary = &block.summary;
        let properties = [summary.rows.into(), summary.bytes, summary.min_start, summary.max_start];
        let mut hasher = Xxh3Default::new();
        for word in properties.iter().chain(visible_rows) {
            hasher.update(&word.to_le_bytes());
        }
        Self {
            day: block.day,
            location: block.location,
            fingerprint: hasher.digest(),
        }
    }
}

/// Describes the data that a rollup was computed from. The rollup is valid as long as that data is unchanged.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct RollupScope {
    pub kind: RollupKind,
    pub tier: RollupTier,
    pub tenant: TenantId,
    /// The epoch of all `blocks`.
    pub epoch: Epoch,
    /// The slots whose rows were counted; `None` if all were.
    pub slots: Option<SlotSet>,
    /// The earliest and latest span start in `blocks`.
    pub starts: TimeRange,
    /// The attributes that were configured as additional dimensions.
    pub dimensions: Vec<Column>,
    /// The settings from which the sampling weights of the series were computed.
    pub sampling: SamplingSettings,
    /// The blocks whose rows were counted. All are in one partition.
    pub blocks: VersionSet,
    /// Calls also depend on the other spans of their traces. `None` for the other kinds.
    pub context: Option<TraceContext>,
}

impl RollupScope {
    /// See [`TraceContext::has_endless_trace`].
    pub fn has_endless_trace(&self) -> bool {
        self.context.as_ref().is_some_and(|context| context.has_endless_trace)
    }
}

/// The state of the other blocks at the time when the calls of some blocks were found.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct TraceContext {
    /// The blocks that hold other spans of the same traces, including those in epochs that were not visible.
    pub partners: VersionSet,
    /// The spans of local blocks from this id on are not reflected in the rollup.
    pub first_unseen_block: BlockId,
    /// A hash of the counted slots that were not visible in the epochs of `partners`, and of the adjacent runs in object
    /// storage.
    pub surroundings: u64,
    /// True if a trace has so many blocks that only its calls between nearby spans were counted.
    pub has_endless_trace: bool,
}

/// The entry point of a file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RollupHeader {
    pub scope: RollupScope,
    /// `None` if the data has too many series for a rollup. The file then only prevents another attempt.
    pub contents: Option<RollupContents>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RollupContents {
    /// By [`Projection`]. `None` if none of its levels fitted.
    projections: [Option<StoredProjection>; 2],
    /// The keys in [`Projection::Services`] of the services that had too many series to keep their details.
    pub folded: Section<ByteList>,
}

impl RollupContents {
    pub fn projection(&self, projection: Projection) -> Option<&StoredProjection> {
        self.projections[projection as usize].as_ref()
    }

    /// Returns the levels that have the columns of `detail`, longest intervals first.
    pub fn levels(&self, projection: Projection, detail: CellDetail) -> impl Iterator<Item = &RollupLevel> {
        let stored = self.projection(projection).into_iter();
        let levels = stored.flat_map(|stored| &stored.levels);
        levels.filter(move |level| level.detail >= detail)
    }

    /// Returns the shortest intervals with counts and with durations, in each projection.
    pub fn resolution(&self) -> RollupResolution {
        let shortest = |projection, detail| self.levels(projection, detail).map(|level| level.length).min();
        RollupResolution {
            counts: Projection::ALL.map(|projection| shortest(projection, CellDetail::Counts)),
            durations: Projection::ALL.map(|projection| shortest(projection, CellDetail::Durations)),
        }
    }
}

/// By [`Projection`], an index into [`INTERVAL_NANOS`]. A merge has the lowest resolution of its inputs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct RollupResolution {
    pub counts: [Option<usize>; 2],
    pub durations: [Option<usize>; 2],
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StoredProjection {
    /// The encoded [`SeriesKey`] of each series, indexed by series number.
    pub series: Section<ByteList>,
    levels: Vec<RollupLevel>,
}

/// All rows of a projection, in intervals of one length.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RollupLevel {
    /// An index into [`INTERVAL_NANOS`].
    length: usize,
    detail: CellDetail,
    /// In time order.
    pub intervals: Section<Vec<RollupInterval>>,
}

/// The rows that start within one period of [`INTERVAL_NANOS`]. Rows that start in the first nanosecond of that
/// period have an interval of their own, because the time buckets of some APIs exclude their start.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RollupInterval {
    /// No row starts outside this range, which is usually that of the earliest and the latest one.
    pub starts: TimeRange,
    counts: Section<CellCounts>,
    /// One entry for each of the durations that a row has, if the level has them.
    pub measures: Vec<MeasureSections>,
    /// For each cell, the row with the longest first duration.
    pub exemplars: Option<Section<Vec<Exemplar>>>,
}

/// The series number and the number of rows of each cell of an interval.
#[derive(Debug, Serialize, Deserialize)]
struct CellCounts {
    #[serde(with = "section::deltas")]
    series: Vec<u32>,
    counts: Vec<u64>,
}

/// The distribution of one duration, for each cell of an interval.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MeasureSections {
    pub summaries: Section<Vec<DurationSummary>>,
    /// Read an item with [`buckets::decode_histogram`].
    pub histograms: Section<ByteList>,
}

/// Statistics of the durations in a cell, in nanoseconds. They are exact, except that a [`RollupCorrection`] that removes
/// the shortest or the longest row leaves the bound of a histogram bucket in its place.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DurationSummary {
    pub sum: u128,
    pub min: u64,
    pub max: u64,
}

impl DurationSummary {
    const EMPTY: Self = Self {
        sum: 0,
        min: u64::MAX,
        max: 0,
    };

    #[must_use]
    pub fn merged(self, other: Self) -> Self {
        Self {
            sum: self.sum + other.sum,
            min: self.min.min(other.min),
            max: self.max.max(other.max),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Exemplar {
    pub trace: TraceId,
    /// Nanoseconds from the earliest start in the interval to the start of the span.
    pub start_offset: u64,
}
