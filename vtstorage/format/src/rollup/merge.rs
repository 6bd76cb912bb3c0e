//! Merges rollups of different blocks into one, without reading the blocks.

use super::buckets::BucketCounts;
use super::cells::CellsPart;
use super::series::SeriesTable;
use super::writer::{self, LevelCells, LevelSource};
use super::{
    CellDetail, Cells, Projection, RollupContents, RollupCorrection, RollupHeader, RollupScope, SectionReader,
    SeriesKey, interval_start,
};
use vtstorage_disk::error::StorageError;

/// Number of input intervals that are in memory at a time.
const INTERVALS_PER_BATCH: usize = 8;

/// Limits on a merge and its result.
#[derive(Clone, Copy, Debug)]
pub struct MergeLimits {
    pub series: usize,
    /// The approximate size of the contents.
    pub file_bytes: usize,
    /// A level that takes more memory is omitted.
    pub level_memory_bytes: usize,
}

/// Returns the header and the bytes of a rollup with the rows of all `inputs`, after a `correction`. It has only the
/// columns and the lengths of intervals that can be derived from each of them.
pub fn merge_rollups<R: SectionReader>(
    inputs: &[(R, &RollupContents)],
    correction: &RollupCorrection,
    scope: RollupScope,
    limits: MergeLimits,
) -> Result<(RollupHeader, Vec<u8>), StorageError> {
    let mut series = SeriesTable::new(limits.series);
    for (file, contents) in inputs {
        for key in file.read(contents.folded)?.iter() {
            let key = SeriesKey::decode(key)?;
            series.fold_service(key.service);
            // The input may lack the projection that has this series. The result must list it anyway, or queries
            // would not scan its rows.
            series.number(key)?;
        }
    }
    let mut numbers: [Vec<Vec<Option<u32>>>; 2] = Default::default();
    for projection in Projection::ALL {
        for (file, contents) in inputs {
            let stored = contents.projection(projection);
            let keys = stored.map(|stored| file.read(stored.series)).transpose()?;
            let mut of_input = Vec::new();
            for key in keys.unwrap_or_default().iter() {
                of_input.push(Some(series.number(SeriesKey::decode(key)?)?));
            }
            if series.is_overfull() {
                return writer::write_empty(scope);
            }
            numbers[projection as usize].push(of_input);
        }
    }
    let corrected_series = correction.rows().map(|row| series.number(row.series.borrow()));
    let corrected_series: Vec<u32> = corrected_series.collect::<Result<_, _>>()?;
    let mut corrected_numbers: [Vec<Option<u32>>; 2] = Default::default();
    // Only now is it known which services are folded.
    for projection in Projection::ALL {
        let projected = series.project(projection).numbers;
        corrected_numbers[projection as usize] = (corrected_series.iter())
            .map(|number| projected.get(*number as usize).copied().flatten())
            .collect();
        for number in numbers[projection as usize].iter_mut().flatten() {
            *number = number.and_then(|number| projected.get(number as usize).copied().flatten());
        }
    }
    let mut source = MergedLevels {
        inputs,
        numbers,
        correction,
        corrected_numbers,
        max_level_bytes: limits.level_memory_bytes,
        scratch: BucketCounts::new(),
    };
    writer::write(&mut source, &series, scope, limits.file_bytes)
}

struct MergedLevels<'i, R> {
    inputs: &'i [(R, &'i RollupContents)],
    /// By projection and input, the new number of each series.
    numbers: [Vec<Vec<Option<u32>>>; 2],
    correction: &'i RollupCorrection,
    /// By projection, the series of each row of the correction.
    corrected_numbers: [Vec<Option<u32>>; 2],
    max_level_bytes: usize,
    scratch: BucketCounts,
}

impl<R: SectionReader> LevelSource for MergedLevels<'_, R> {
    fn cells(
        &mut self,
        projection: Projection,
        length: usize,
        detail: CellDetail,
    ) -> Result<Option<LevelCells>, StorageError> {
        let mut intervals = Vec::new();
        for ((file, contents), numbers) in self.inputs.iter().zip(&self.numbers[projection as usize]) {
            let Some(level) = contents.levels(projection, detail).find(|level| level.length <= length) else {
                return Ok(None);
            };
            for interval in file.read(level.intervals)? {
                let start = interval_start(interval.starts.start.0, length);
                intervals.push((start, interval, file, numbers.as_slice()));
            }
        }
        intervals.sort_by_key(|(start, ..)| *start);
        let mut level = Vec::new();
        let mut level_bytes = 0;
        for intervals in intervals.chunk_by(|a, b| a.0 == b.0) {
            let mut sum: Option<Cells> = None;
            for batch in intervals.chunks(INTERVALS_PER_BATCH) {
                let mut loaded = Vec::with_capacity(batch.len());
                for (_, interval, file, numbers) in batch {
                    loaded.push((Cells::read(*file, interval, detail)?, *numbers));
                }
                let mut parts: Vec<CellsPart<'_>> = sum.iter().map(|cells| (cells, None)).collect();
                parts.extend(loaded.iter().map(|(cells, numbers)| (cells, Some(*numbers))));
                sum = Cells::combine(&parts, &mut self.scratch);
            }
            level_bytes += sum.as_ref().map_or(0, Cells::memory_bytes);
            if level_bytes > self.max_level_bytes {
                return Ok(None);
            }
            level.extend(sum);
        }
        let numbers = &self.corrected_numbers[projection as usize];
        let columns = (length, detail > CellDetail::Counts);
        Ok(Some(self.correction.apply(
            numbers,
            level,
            columns,
            &mut self.scratch,
        )?))
    }
}
