//! Reads the parts of a rollup that a query can use: the longest intervals that are entirely within the times that it
//! still needs, and within one of its time buckets.

use super::coverage::{FoldedRows, RemainingRows, covers, overlapping};
use super::plan::{CellFunction, RollupPlan};
use common_model::time::TimeRange;
use vtstorage_disk::error::StorageError;
use vtstorage_format::rollup::{
    ByteList, CellDetail, Cells, Measure, Projection, RollupContents, RollupInterval, RollupKind, RollupTier,
    SectionReader, SeriesKey,
};

pub(super) struct LoadedRollup {
    /// The key of each series.
    pub(super) series: ByteList,
    /// The usable intervals in time order, with only the columns that the plan needs.
    pub(super) intervals: Vec<Cells>,
    pub(super) remaining: RemainingRows,
}

/// Reads the rows that start in the `wanted` ranges, which are in ascending order. Returns `None` if the rollup has
/// nothing that the plan can use.
pub(super) fn load(
    file: &impl SectionReader,
    contents: &RollupContents,
    tier: RollupTier,
    plan: &RollupPlan,
    wanted: &[TimeRange],
) -> Result<Option<LoadedRollup>, StorageError> {
    let Some(projection) = contents.projection(plan.projection) else {
        return Ok(None);
    };
    let services = missing_services(file, contents, plan)?;
    // Only a scan of spans can select rows by their service, and only the base tier is followed by a scan.
    let can_scan_by_service = plan.kind != RollupKind::Calls && tier == RollupTier::Base;
    if !services.is_empty() && !can_scan_by_service {
        return Ok(None);
    }
    let mut intervals = Vec::new();
    let mut remaining = wanted.to_vec();
    for level in contents.levels(plan.projection, plan.detail()) {
        if remaining.is_empty() {
            break;
        }
        let mut unanswered = Vec::new();
        for interval in file.read(level.intervals)? {
            let starts = interval.starts;
            if covers(&remaining, starts) && plan.is_in_one_time_bucket(starts) && !plan.hidden_starts.overlaps(starts)
            {
                intervals.push(read_cells(file, &interval, plan)?);
            } else {
                let clip = |range: &TimeRange| TimeRange::new(range.start.max(starts.start), range.end.min(starts.end));
                unanswered.extend(overlapping(&remaining, starts).map(clip));
            }
        }
        remaining = unanswered;
    }
    // Without an interval, a rollup is still of use if it proves that there are no rows.
    if intervals.is_empty() && !(remaining.is_empty() && services.is_empty()) {
        return Ok(None);
    }
    intervals.sort_by_key(|cells| cells.starts.start);
    let folded = (!services.is_empty()).then(|| FoldedRows {
        services,
        starts: wanted.to_vec(),
    });
    Ok(Some(LoadedRollup {
        series: file.read(projection.series)?,
        intervals,
        remaining: RemainingRows {
            starts: remaining,
            folded,
        },
    }))
}

/// Returns the services that the plan's filter may match, but whose rows are not in its projection.
fn missing_services(
    file: &impl SectionReader,
    contents: &RollupContents,
    plan: &RollupPlan,
) -> Result<Vec<Vec<u8>>, StorageError> {
    let mut services = Vec::new();
    if plan.projection == Projection::Operations {
        for key in file.read(contents.folded)?.iter() {
            let key = SeriesKey::decode(key)?;
            if (plan.may_match_folded)(key) {
                services.push(key.service.to_vec());
            }
        }
    }
    Ok(services)
}

fn read_cells(file: &impl SectionReader, interval: &RollupInterval, plan: &RollupPlan) -> Result<Cells, StorageError> {
    let mut cells = Cells::read(file, interval, CellDetail::Counts)?;
    for (index, sections) in interval.measures.iter().enumerate() {
        let mut measure = Measure::default();
        if plan.needs_summaries(index) {
            measure.summaries = file.read(sections.summaries)?;
        }
        if plan.needs_histograms(index) {
            measure.histograms = file.read(sections.histograms)?;
        }
        cells.measures.push(measure);
    }
    if let Some(section) = interval.exemplars
        && plan.functions.contains(&CellFunction::Exemplar)
    {
        cells.exemplars = file.read(section)?;
    }
    Ok(cells)
}
