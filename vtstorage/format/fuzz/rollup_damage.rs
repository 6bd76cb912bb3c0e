//! Reads a rollup file with arbitrary damage. Shared by the fuzz target and by the test that runs its corpus. In both,
//! `crate::rollup` is the module of `vtstorage_format`.
//!
//! Random bytes never have a valid checksum, so an input replaces a part of one uncompressed section of a valid file,
//! whose checksum is then computed again:
//!
//! | Bytes | Meaning |
//! |---|---|
//! | 0 | The section, in the order of reading. The header is 0 |
//! | 1 | The offset in that section |
//! | 2 | The number of bytes to remove there |
//! | The rest | The bytes to insert there |

use crate::rollup::{
    CellDetail, Cells, INTERVAL_NANOS, Projection, RollupBuilder, RollupKind, RollupScope, RollupTier, Section,
    SectionReader, SeriesKey, VersionSet, buckets, header_section,
};
use common_model::ids::{Epoch, TenantId, TraceId};
use common_model::span::sampling::SamplingSettings;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::Column;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::cell::Cell;
use std::hint::black_box;
use vtstorage_disk::error::StorageError;
use xxhash_rust::xxh3::xxh3_64;

/// The first byte of an uncompressed section.
const PLAIN: u8 = 0;

pub(crate) struct RollupChecker {
    file: Vec<u8>,
}

impl RollupChecker {
    pub(crate) fn new() -> Self {
        let mut builder = RollupBuilder::<1>::new(10);
        for row in 0..240_u8 {
            let key = SeriesKey {
                service: &[row % 2],
                common: &[],
                details: &[row % 4],
            };
            let series = builder.series_number(key).unwrap();
            let start = UnixNanos(u64::from(row % 3) * INTERVAL_NANOS[1] + 1);
            builder.add(series, start, [u64::from(row).pow(4)], Some(TraceId([row; 16])));
        }
        let scope = RollupScope {
            kind: RollupKind::Spans,
            tier: RollupTier::Base,
            tenant: TenantId(0),
            epoch: Epoch(0),
            slots: None,
            starts: TimeRange::ALL,
            dimensions: vec![Column::span("http.route")],
            sampling: SamplingSettings::default(),
            blocks: VersionSet::default(),
            context: None,
        };
        let (_, file) = builder.finish(scope, usize::MAX).unwrap();
        Self { file }
    }

    /// Reading may fail, but must not panic. Returns whether it succeeds and finds cells.
    pub(crate) fn check(&self, data: &[u8]) -> bool {
        let [section, offset, removed, inserted @ ..] = data else {
            return false;
        };
        let file = DamagedFile {
            intact: &self.file,
            damaged_section: usize::from(*section),
            offset: usize::from(*offset),
            removed: usize::from(*removed),
            inserted,
            sections_read: Cell::new(0),
        };
        count_cells(&file).is_ok_and(|count| count > 0)
    }
}

struct DamagedFile<'a> {
    intact: &'a [u8],
    damaged_section: usize,
    offset: usize,
    removed: usize,
    inserted: &'a [u8],
    sections_read: Cell<usize>,
}

impl SectionReader for DamagedFile<'_> {
    fn read<T: Serialize + DeserializeOwned>(&self, section: Section<T>) -> Result<T, StorageError> {
        let rest = self.intact.get(section.offset as usize..).unwrap_or_default();
        let value = section.decode(rest.get(..section.length as usize).unwrap_or_default())?;
        let number = self.sections_read.get();
        self.sections_read.set(number + 1);
        if number != self.damaged_section {
            return Ok(value);
        }
        let plain = postcard::to_stdvec(&value).unwrap();
        let (before, rest) = plain.split_at(self.offset.min(plain.len()));
        let after = rest.get(self.removed..).unwrap_or_default();
        let mut damaged = [&[PLAIN][..], before, self.inserted, after].concat();
        let checksum = xxh3_64(&damaged);
        damaged.extend(checksum.to_le_bytes());
        section.decode(&damaged)
    }
}

/// Decodes every section.
fn count_cells(file: &DamagedFile<'_>) -> Result<usize, StorageError> {
    let (body, trailer) = file.intact.split_last_chunk().unwrap();
    let header = file.read(header_section(*trailer, body.len() as u64).unwrap())?;
    let Some(contents) = header.contents else { return Ok(0) };
    black_box(file.read(contents.folded)?);
    let mut count = 0;
    for projection in Projection::ALL {
        let Some(stored) = contents.projection(projection) else {
            continue;
        };
        for key in file.read(stored.series)?.iter() {
            SeriesKey::decode(key)?;
        }
        for level in contents.levels(projection, CellDetail::Counts) {
            for interval in file.read(level.intervals)? {
                let cells = Cells::read(file, &interval, CellDetail::Exemplars)?;
                let histograms = cells.measures.iter().flat_map(|measure| measure.histograms.iter());
                black_box(histograms.flat_map(buckets::decode_histogram).count());
                count += cells.series.len();
            }
        }
    }
    Ok(count)
}
