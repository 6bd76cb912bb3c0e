//! Generates random traces, and distributes their spans over members and tenants.

use super::fixture::SECOND;
use common_model::ids::{SpanId, TraceId};
use common_model::span::Span;
use common_model::time::{TimeRange, UnixNanos};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tests::contract_suite::{Random, SpanGenerator};

const SPANS: u64 = 160;

/// Traces last about a minute and have at most one root. Irregular ones last for hours and may have several roots,
/// which a union only handles while it can list all candidates of a plan.
pub fn random_traces(random: &mut Random, are_irregular: bool) -> Vec<Span> {
    let max_seconds = if are_irregular { 20 * 3_600 } else { 60 };
    let mut spans = SpanGenerator::new(random.next_u64()).spans(SPANS);
    spans.dedup_by_key(|span| span.span_id);
    let mut traces: BTreeMap<TraceId, Vec<Span>> = BTreeMap::new();
    for mut span in spans {
        let trace = traces.entry(span.trace_id).or_default();
        span.parent_span_id = None;
        if !trace.is_empty() {
            span.start = UnixNanos(trace[0].start.0 + random.below(max_seconds) * SECOND);
            let is_root = are_irregular && random.chance(20);
            span.parent_span_id = (!is_root).then_some(random.pick(trace.as_slice()).span_id);
        }
        if random.chance(5) {
            span.parent_span_id = Some(SpanId([0xff; 8]));
        }
        // Whole seconds make traces tie in both sort orders.
        span.end = UnixNanos(span.start.0 + (1 + random.below(10)) * SECOND);
        trace.push(span);
    }
    traces.into_values().flatten().collect()
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SpanDistribution {
    ByTrace,
    ByService,
    Random,
    /// Only a few traces cross.
    MostlyByTrace,
    /// Each member succeeds the previous one, after a period of dual writes or at once.
    DualWrites,
}

impl SpanDistribution {
    pub const ALL: [Self; 5] = [
        Self::ByTrace,
        Self::ByService,
        Self::Random,
        Self::MostlyByTrace,
        Self::DualWrites,
    ];

    /// Returns a number that selects the member and the tenant of a span.
    fn key(self, span: &Span, random: &mut Random) -> usize {
        match self {
            Self::ByService => span.service_name().bytes().map(usize::from).sum(),
            Self::Random => random.next_u64() as usize,
            Self::MostlyByTrace if random.chance(10) => random.next_u64() as usize,
            Self::ByTrace | Self::MostlyByTrace | Self::DualWrites => span.trace_id.hash() as usize,
        }
    }
}

/// The data of one member.
#[derive(Clone)]
pub struct MemberLayout {
    pub window: TimeRange,
    pub spans_by_tenant: Vec<Vec<Span>>,
}

/// Distributes `spans` over one to four members.
pub fn distribute(
    spans: &[Span],
    distribution: SpanDistribution,
    tenants: usize,
    random: &mut Random,
) -> Vec<MemberLayout> {
    let count = 1 + random.below(4) as usize;
    let empty = MemberLayout {
        window: TimeRange::ALL,
        spans_by_tenant: vec![Vec::new(); tenants],
    };
    let mut members = vec![empty; count];
    if distribution == SpanDistribution::DualWrites {
        let mut cutovers = Vec::from_iter((1..count).map(|_| random.pick(spans).start));
        cutovers.sort();
        for (index, cutover) in cutovers.into_iter().enumerate() {
            members[index].window.end = UnixNanos(cutover.0 - 1);
            members[index + 1].window.start = cutover;
        }
    }
    let overlap = Duration::from_secs(*random.pick(&[0, 6 * 3_600]));
    for span in spans {
        let key = distribution.key(span, random);
        for (index, member) in members.iter_mut().enumerate() {
            let is_stored = if distribution == SpanDistribution::DualWrites {
                let TimeRange { start, end } = member.window;
                TimeRange::new(start.saturating_sub(overlap), end.saturating_add(overlap)).contains(span.start)
            } else {
                key % count == index
            };
            if is_stored {
                member.spans_by_tenant[key / count % tenants].push(span.clone());
            }
        }
    }
    members
}

pub fn count_crossing_traces(members: &[MemberLayout]) -> usize {
    let mut fragments: BTreeMap<TraceId, usize> = BTreeMap::new();
    for spans in members.iter().flat_map(|member| &member.spans_by_tenant) {
        for trace in BTreeSet::from_iter(spans.iter().map(|span| span.trace_id)) {
            *fragments.entry(trace).or_default() += 1;
        }
    }
    fragments.values().filter(|count| **count > 1).count()
}
