//! Reads the parts of a rollup that a query can use: the longest intervals that are entirely within its time range and
//! within one of its time buckets.

use super::plan::{CellFunction, RollupPlan};
use crate::store::RollupFile;
use common_model::time::TimeRange;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::ops::Range;
use vtstorage_disk::error::StorageError;
use vtstorage_format::rollup::{ByteList, DurationSummary, Exemplar, RollupContents, RollupTable, Section};

/// Approximate memory of a decoded section, as a multiple of its size in the file.
const DECODED_SIZE_FACTOR: usize = 3;

#[derive(Default)]
pub(super) struct LoadedRollup {
    /// The key of each series.
    pub(super) series: ByteList,
    pub(super) tables: Vec<LoadedTable>,
    /// The start times in the query's range that no usable interval covers, in ascending order.
    pub(super) remaining: Vec<TimeRange>,
    pub(super) memory_bytes: usize,
}

/// The columns of a table, indexed by cell. Those that the plan does not need are empty.
pub(super) struct LoadedTable {
    /// The usable intervals, each with its cells.
    pub(super) intervals: Vec<(TimeRange, Range<usize>)>,
    pub(super) series: Vec<u32>,
    pub(super) counts: Vec<u32>,
    pub(super) measures: Vec<LoadedMeasure>,
    pub(super) exemplars: Vec<Exemplar>,
}

pub(super) struct LoadedMeasure {
    pub(super) summaries: Vec<DurationSummary>,
    pub(super) histograms: ByteList,
}

pub(super) fn load(
    file: &RollupFile,
    contents: &RollupContents,
    plan: &RollupPlan,
    range: TimeRange,
) -> Result<LoadedRollup, StorageError> {
    let mut reader = RollupReader {
        file,
        plan,
        range,
        loaded: LoadedRollup::default(),
    };
    reader.read_table(contents.root)?;
    reader.loaded.series = reader.read_if(!reader.loaded.tables.is_empty(), contents.series)?;
    Ok(reader.loaded)
}

struct RollupReader<'a> {
    file: &'a RollupFile,
    plan: &'a RollupPlan,
    range: TimeRange,
    loaded: LoadedRollup,
}

impl RollupReader<'_> {
    fn read_table(&mut self, section: Section<RollupTable>) -> Result<(), StorageError> {
        let table = self.file.read(section)?;
        let mut intervals = Vec::new();
        let mut next_cell = 0;
        for interval in &table.intervals {
            let starts = interval.starts;
            let cells = next_cell..next_cell + interval.cell_count as usize;
            next_cell = cells.end;
            if !self.range.overlaps(starts.start, starts.end) {
                continue;
            }
            let is_in_range = self.range.contains(starts.start) && self.range.contains(starts.end);
            if is_in_range && self.plan.is_in_one_time_bucket(starts) && !self.plan.hidden_starts.overlaps(starts) {
                intervals.push((starts, cells));
            } else if let Some(details) = interval.details {
                self.read_table(details)?;
            } else {
                let within_range = TimeRange::new(starts.start.max(self.range.start), starts.end.min(self.range.end));
                self.loaded.remaining.push(within_range);
            }
        }
        if intervals.is_empty() {
            return Ok(());
        }
        self.loaded.memory_bytes += section.length as usize * DECODED_SIZE_FACTOR;
        let mut measures = Vec::new();
        for (index, measure) in table.measures.iter().enumerate() {
            measures.push(LoadedMeasure {
                summaries: self.read_if(self.plan.needs_summaries(index), measure.summaries)?,
                histograms: self.read_if(self.plan.needs_histograms(index), measure.histograms)?,
            });
        }
        let exemplars = match table.exemplars {
            Some(section) => self.read_if(self.plan.functions.contains(&CellFunction::Exemplar), section)?,
            None => Vec::new(),
        };
        self.loaded.tables.push(LoadedTable {
            intervals,
            series: table.series,
            counts: table.counts,
            measures,
            exemplars,
        });
        Ok(())
    }

    fn read_if<T>(&mut self, is_needed: bool, section: Section<T>) -> Result<T, StorageError>
    where
        T: Serialize + DeserializeOwned + Default,
    {
        if !is_needed {
            return Ok(T::default());
        }
        self.loaded.memory_bytes += section.length as usize * DECODED_SIZE_FACTOR;
        self.file.read(section)
    }
}
