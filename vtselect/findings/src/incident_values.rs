//! Reads the values that are only worth their cost for reported incidents: exact durations, correlated values, and the
//! numbers of the one statement, peer or route that is affected.

use super::concurrent_reads::{BackgroundRead, read_each};
use super::correlations::{ComparedFields, find_correlations, find_trace_correlations};
use super::detector::{AnomalyCandidate, MAX_EXAMPLES, affected_quantile};
use super::reader::{AnalysisReader, median_duration};
use super::span_sample::SpanSample;
use super::{AnomalySymptom, FieldValuePair};
use common_plan::contract::QueryError;
use common_plan::query::derived::DerivedField;
use common_plan::query::states::State;
use common_plan::query::{AggregateGroups, SpanFilter};

/// The sample is used if it has this many affected spans, and otherwise all spans are.
const MIN_SAMPLED_AFFECTED_SPANS: f64 = 50.0;
/// A derived operation with more than this fraction of the spans is as good as the whole operation.
const MAX_PART_FRACTION: f64 = 0.9;

pub(super) struct IncidentMeasurer<'a> {
    pub(super) reader: &'a AnalysisReader<'a>,
    pub(super) sample: &'a SpanSample,
}

/// Reads the durations during an incident and before it. Reads nothing unless the incident is a slowdown.
type DurationsRead<'a> = BackgroundRead<'a, Vec<AggregateGroups>>;

impl<'a> IncidentMeasurer<'a> {
    /// Comparing all fields needs much memory, so this handles one incident at a time.
    pub(super) fn correlate(&self, incident: &mut AnomalyCandidate, fields: ComparedFields) -> Result<(), QueryError> {
        let Some((reader, _)) = self.reader_for(incident) else {
            return Ok(());
        };
        incident.finding.correlations = find_correlations(&reader, incident, MAX_EXAMPLES, fields)?;
        if fields == ComparedFields::WholeTraces && incident.finding.correlations.is_empty() {
            incident.finding.correlations = find_trace_correlations(&reader, incident)?;
        }
        Ok(())
    }

    /// Returns the incidents with their exact numbers.
    pub(super) fn measure_all(&self, incidents: &[AnomalyCandidate]) -> Result<Vec<AnomalyCandidate>, QueryError> {
        let sample = self.sample;
        read_each(self.reader, incidents, |reader, incident| {
            let measurer = IncidentMeasurer { reader, sample };
            measurer.measure(incident.clone())
        })
    }

    fn measure(&self, mut incident: AnomalyCandidate) -> Result<AnomalyCandidate, QueryError> {
        let Some((reader, weight)) = self.reader_for(&incident) else {
            return Ok(incident);
        };
        let sampled = self.sample.restrict(self.reader);
        // Rollups know only whole operations.
        let is_whole = incident.finding.subgroup.is_none();
        let durations_reader = if is_whole { self.reader } else { &sampled };
        let durations = read_durations(durations_reader, &incident, incident.population.clone());
        let narrowed = narrow_to_label(&durations.alongside(&reader), &sampled, weight, &mut incident);
        let part_durations = match narrowed {
            Err(QueryError::OverBucketLimit(_)) => {
                incident.label = None;
                None
            }
            narrowed => narrowed?,
        };
        let measured = part_durations.unwrap_or(durations).finish()?;
        apply_durations(&measured, &mut incident);
        Ok(incident)
    }

    /// Returns a reader for the period of an incident, and the number of spans that each of its spans represents.
    /// Returns `None` if the incident is a lack of spans.
    fn reader_for(&self, incident: &AnomalyCandidate) -> Option<(AnalysisReader<'a>, f64)> {
        let weight = self.sample.weight_in(incident.during);
        let is_in_sample = incident.finding.affected.hits / weight >= MIN_SAMPLED_AFFECTED_SPANS;
        Some(match incident.finding.symptom {
            AnomalySymptom::Failing | AnomalySymptom::Refused | AnomalySymptom::Slower if is_in_sample => {
                (self.sample.restrict(self.reader), weight)
            }
            AnomalySymptom::Failing | AnomalySymptom::Refused | AnomalySymptom::Slower | AnomalySymptom::Waiting => {
                (self.reader.clone(), 1.0)
            }
            AnomalySymptom::Unconsumed | AnomalySymptom::Unreported | AnomalySymptom::NoSpans => return None,
            // Neither a caller that repeats calls nor an anomaly of the call graph need match the query's filter.
            _ => (self.reader.unfiltered(), 1.0),
        })
    }
}

/// The summary names the statement, peer or route of the examples. If others share their span name, this restricts the
/// finding to it, so that the numbers are true of what is named. The readers are for the period of the incident, in which
/// a span represents `weight` spans, and for the time before. Returns the durations of a restricted finding.
fn narrow_to_label<'a>(
    reader: &AnalysisReader<'_>,
    sampled: &'a AnalysisReader<'a>,
    weight: f64,
    incident: &mut AnomalyCandidate,
) -> Result<Option<DurationsRead<'a>>, QueryError> {
    let finding = &incident.finding;
    let label = incident
        .label
        .as_deref()
        .filter(|label| finding.operation.name.as_deref() != Some(label));
    let (Some(label), Some(affected)) = (label, incident.affected_filter()) else {
        return Ok(None);
    };
    let part = FieldValuePair {
        column: DerivedField::Operation.column(),
        value: label.into(),
    };
    let population = incident.population.clone().and(part.filter());
    let during = reader.proportion(incident.during, population.clone(), affected.clone())?;
    let during = during.unweighted(weight.recip());
    if during.hits <= 0.0 || during.total > MAX_PART_FRACTION * finding.affected.total {
        return Ok(None);
    }
    // A finding has only one subgroup.
    if finding
        .subgroup
        .as_ref()
        .is_some_and(|subgroup| subgroup.column != DerivedField::Peer.column())
    {
        incident.label = None;
        return Ok(None);
    }
    let durations = read_durations(sampled, incident, population.clone());
    let earlier = durations.alongside(sampled);
    let before = earlier.proportion(incident.before, population.clone(), affected)?;
    let finding = &mut incident.finding;
    if finding.symptom.is_rejection() {
        (finding.current, finding.baseline) = (during.fraction(), before.fraction());
    }
    finding.affected = during;
    finding.subgroup = Some(part);
    incident.population = population;
    (incident.change.during, incident.change.baseline) = (during, before);
    Ok(Some(durations))
}

fn read_durations<'a>(
    reader: &'a AnalysisReader<'a>,
    incident: &AnomalyCandidate,
    population: SpanFilter,
) -> DurationsRead<'a> {
    // Each range has its own query, because rollups cannot answer functions with a condition on time.
    let ranges = match incident.finding.symptom {
        AnomalySymptom::Slower => vec![incident.during, incident.before],
        _ => Vec::new(),
    };
    BackgroundRead::new(reader, move |reader| {
        read_each(reader, &ranges, |reader, range| {
            reader.aggregate(*range, population.clone(), Vec::new(), vec![median_duration()])
        })
    })
}

/// Replaces the durations estimated from histogram buckets with measured ones.
fn apply_durations(measured: &[AggregateGroups], cause: &mut AnomalyCandidate) {
    let [during, before] = measured else {
        return;
    };
    let rank = affected_quantile(&cause.change);
    let quantile_of = |groups: &AggregateGroups| match groups.group_states(0).as_slice() {
        [State::Quantile(durations)] => durations.text(rank).parse::<f64>().ok(),
        _ => None,
    };
    if let (Some(current), Some(baseline)) = (quantile_of(during), quantile_of(before))
        // An earlier incident is part of the preceding time range, but was excluded from the estimate.
        && baseline < 2.0 * cause.finding.baseline
    {
        (cause.finding.current, cause.finding.baseline) = (current, baseline);
    }
}
