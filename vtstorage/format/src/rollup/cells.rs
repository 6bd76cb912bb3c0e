//! The cells of one interval in memory, and how those of several intervals or rollups are added up.

use super::buckets::{self, BucketCounts};
use super::{ByteList, CellDetail, DurationSummary, Exemplar, RollupInterval, SectionReader};
use common_model::time::TimeRange;
use vtstorage_disk::error::StorageError;

/// The cells of one interval, by column. Columns that were not read are empty.
#[derive(Debug)]
pub struct Cells {
    /// The earliest and latest start of the rows.
    pub starts: TimeRange,
    /// The series number of each cell, in ascending order.
    pub series: Vec<u32>,
    pub counts: Vec<u64>,
    /// One entry for each of the durations that a row has.
    pub measures: Vec<Measure>,
    pub exemplars: Vec<Exemplar>,
}

/// The distribution of one duration in each cell.
#[derive(Debug, Default)]
pub struct Measure {
    pub summaries: Vec<DurationSummary>,
    /// Read an item with [`buckets::decode_histogram`].
    pub histograms: ByteList,
}

/// Cells to add up, and the new number of each of their series. Without numbers, the series keep theirs.
pub(super) type CellsPart<'c> = (&'c Cells, Option<&'c [Option<u32>]>);

/// A cell of a part.
struct InputCell<'c> {
    series: u32,
    cells: &'c Cells,
    index: usize,
}

impl InputCell<'_> {
    fn summary(&self, measure: usize) -> Option<DurationSummary> {
        self.cells.measures.get(measure)?.summaries.get(self.index).copied()
    }

    fn histogram(&self, measure: usize) -> &[u8] {
        let measure = self.cells.measures.get(measure);
        measure.map_or(&[], |measure| measure.histograms.get(self.index))
    }
}

impl Cells {
    pub(super) fn empty(starts: TimeRange, measure_count: usize) -> Self {
        Self {
            starts,
            series: Vec::new(),
            counts: Vec::new(),
            measures: (0..measure_count).map(|_| Measure::default()).collect(),
            exemplars: Vec::new(),
        }
    }

    /// Reads the columns up to `detail`.
    pub fn read(
        file: &impl SectionReader,
        interval: &RollupInterval,
        detail: CellDetail,
    ) -> Result<Self, StorageError> {
        let stored = file.read(interval.counts)?;
        let mut cells = Self::empty(interval.starts, 0);
        cells.series = stored.series;
        cells.counts = stored.counts;
        for measure in interval.measures.iter().filter(|_| detail >= CellDetail::Durations) {
            cells.measures.push(Measure {
                summaries: file.read(measure.summaries)?,
                histograms: file.read(measure.histograms)?,
            });
        }
        if let Some(exemplars) = interval.exemplars.filter(|_| detail == CellDetail::Exemplars) {
            cells.exemplars = file.read(exemplars)?;
        }
        Ok(cells)
    }

    /// Returns the approximate memory of the columns.
    pub fn memory_bytes(&self) -> usize {
        let measure_bytes = |measure: &Measure| {
            let histograms = &measure.histograms;
            size_of_val(measure.summaries.as_slice()) + histograms.bytes.len() + size_of_val(histograms.ends.as_slice())
        };
        size_of_val(self.series.as_slice())
            + size_of_val(self.counts.as_slice())
            + size_of_val(self.exemplars.as_slice())
            + self.measures.iter().map(measure_bytes).sum::<usize>()
    }

    /// Adds up the cells of each series. All parts must have the same columns. Returns `None` if there are no parts.
    pub(super) fn combine(parts: &[CellsPart<'_>], scratch: &mut BucketCounts) -> Option<Self> {
        let first = parts.iter().map(|(cells, _)| cells.starts.start).min()?;
        let last = parts.iter().map(|(cells, _)| cells.starts.end).max()?;
        let measure_count = parts.iter().map(|(cells, _)| cells.measures.len()).max()?;
        let mut inputs = Vec::new();
        for &(cells, numbers) in parts {
            for (index, &series) in cells.series.iter().enumerate() {
                let series = match numbers {
                    Some(numbers) => numbers.get(series as usize).copied().flatten(),
                    None => Some(series),
                };
                inputs.extend(series.map(|series| InputCell { series, cells, index }));
            }
        }
        inputs.sort_unstable_by_key(|cell| cell.series);
        let mut combined = Self::empty(TimeRange::new(first, last), measure_count);
        for inputs in inputs.chunk_by(|a, b| a.series == b.series) {
            combined.push_sum(inputs, scratch);
        }
        Some(combined)
    }

    /// Appends the sum of some cells of one series.
    fn push_sum(&mut self, inputs: &[InputCell<'_>], scratch: &mut BucketCounts) {
        self.series.extend(inputs.first().map(|cell| cell.series));
        let counts = inputs.iter().filter_map(|cell| cell.cells.counts.get(cell.index));
        self.counts.push(counts.sum());
        for (index, measure) in self.measures.iter_mut().enumerate() {
            let summaries = inputs.iter().filter_map(|cell| cell.summary(index));
            let summary = summaries.fold(DurationSummary::EMPTY, DurationSummary::merged);
            measure.summaries.push(summary);
            if let [only] = inputs {
                measure.histograms.push(only.histogram(index));
                continue;
            }
            for cell in inputs {
                scratch.add(buckets::decode_histogram(cell.histogram(index)));
            }
            scratch.drain_into(&mut measure.histograms);
        }
        let slowest = (inputs.iter()).max_by_key(|cell| cell.summary(0).map(|summary| summary.max));
        if let Some(cell) = slowest
            && let Some(exemplar) = cell.cells.exemplars.get(cell.index)
        {
            self.exemplars.push(Exemplar {
                trace: exemplar.trace,
                start_offset: exemplar.start_offset + (cell.cells.starts.start.0 - self.starts.start.0),
            });
        }
    }
}
