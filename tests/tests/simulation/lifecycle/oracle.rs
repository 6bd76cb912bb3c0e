//! The oracle that predicts what a complete query result must contain for each trace. It follows the documented
//! behavior and shares no code with the servers, except for the hash that selects the sample.

use super::plan::INITIAL_DAYS;
use super::traces::{SPANS, Trace};
use common_model::date::Date;
use common_model::span::weight::is_in_sample;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

/// The spans in a query result, by trace id.
pub type FoundTraces = BTreeMap<u128, Vec<FoundSpan>>;

#[derive(Clone, Copy, Debug)]
pub struct FoundSpan {
    pub id: u64,
    pub weight: u32,
}

/// The known outcome of the export of a trace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WriteOutcome {
    Stored,
    /// Stored on all replicas or on none
    Uncertain,
    /// The export failed, so some replicas may have the trace. An erasure may not find it
    Unacknowledged,
    Rejected,
}

/// The state of an operation that removes spans.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub enum RemovalProgress {
    #[default]
    NotRequested,
    /// It may or may not take effect
    Possible,
    /// It must take effect eventually
    Pending,
    Done,
}

#[derive(Clone, Debug)]
pub struct TraceState {
    pub trace: Trace,
    pub write: WriteOutcome,
    pub erasure: RemovalProgress,
    pub downsampling: RemovalProgress,
    /// For each of [`SPANS`]: retention removes a trace that crosses midnight in two steps
    pub expiry: [RemovalProgress; SPANS.len()],
    /// The cluster that was lost may have expired the trace's first partition, and then sampled the rest as a trace of
    /// its own
    pub may_be_sampled_in_bucket: bool,
}

/// The lifecycle settings that the cluster has been given.
#[derive(Clone, Debug)]
pub struct LifecyclePolicy {
    /// `rest.full` of the retention rules
    pub full_days: Option<u32>,
    pub after_days: Option<u32>,
    /// Retention in days by tenant. The key `None` holds the default retention.
    pub retention: BTreeMap<Option<u32>, u32>,
}

#[derive(Clone, Debug)]
pub struct Oracle {
    pub policy: LifecyclePolicy,
    pub traces: BTreeMap<u128, TraceState>,
    /// Partitions of which a restore may have merged the backup's full copy with the bucket's downsampled one
    pub merged_days: BTreeSet<Date>,
    one_in: u32,
    /// The day on which the run began, and today. A run may cross midnight, and the cluster may count ages from either
    /// day
    today: RangeInclusive<Date>,
}

impl LifecyclePolicy {
    /// Returns the ages up to which a tenant's spans must be visible and may be visible. A cluster may keep one day
    /// more than the default retention.
    fn visible_ages(&self, tenant: u32) -> (u32, u32) {
        match self.retention.get(&Some(tenant)) {
            Some(days) => (*days, *days),
            None => (self.retention[&None], self.retention[&None] + 1),
        }
    }
}

impl Oracle {
    pub fn new(today: Date, one_in: u32, after_days: Option<u32>) -> Self {
        Self {
            policy: LifecyclePolicy {
                full_days: None,
                after_days,
                retention: BTreeMap::from([(None, INITIAL_DAYS)]),
            },
            traces: BTreeMap::new(),
            merged_days: BTreeSet::new(),
            one_in,
            today: today..=today,
        }
    }

    pub fn first_day_of_run(&self) -> Date {
        *self.today.start()
    }

    pub fn add(&mut self, trace: Trace, write: WriteOutcome) {
        let state = TraceState {
            trace,
            write,
            erasure: RemovalProgress::default(),
            downsampling: RemovalProgress::default(),
            expiry: Default::default(),
            may_be_sampled_in_bucket: false,
        };
        self.traces.insert(state.trace.id, state);
    }

    /// True if the partition may be read-only or expired. Its spans may then be rejected, and for some seconds also
    /// dropped silently.
    pub fn may_reject(&self, tenant: u32, day: Date) -> bool {
        let age = self.today.end().days_since(day);
        self.policy.full_days.is_some_and(|full_days| age >= full_days)
            || self.policy.after_days.is_some_and(|after_days| age > after_days)
            || age > self.policy.visible_ages(tenant).0
            // The default retention rejects spans by their exact age, so the cutoff falls inside its oldest day.
            || (!self.policy.retention.contains_key(&Some(tenant)) && age == self.policy.retention[&None])
    }

    /// Applies the policy to all traces. Call it after a response has arrived and before it is checked: midnight may
    /// have passed.
    pub fn advance(&mut self, today: Date) {
        self.today = *self.today.start()..=today;
        let first_today = *self.today.start();
        for state in self.traces.values_mut() {
            let (must_be_visible, may_be_visible) = self.policy.visible_ages(state.trace.tenant);
            for (span, expiry) in SPANS.into_iter().zip(&mut state.expiry) {
                let day = state.trace.day_of_span(span);
                if first_today.days_since(day) > may_be_visible {
                    expiry.raise(RemovalProgress::Pending);
                } else if today.days_since(day) > must_be_visible {
                    expiry.raise(RemovalProgress::Possible);
                }
            }
            let Some(full_days) = self.policy.full_days else {
                continue;
            };
            let ages = first_today.days_since(state.trace.day)..=today.days_since(state.trace.day);
            // If the newest partition in the bucket has moved there in full, it is downsampled only after the next one
            // has moved.
            let is_newest_in_bucket = self.policy.after_days.is_some_and(|days| ages.contains(&(days + 1)));
            if *ages.start() > full_days && !is_newest_in_bucket {
                state.downsampling.raise(RemovalProgress::Pending);
            } else if *ages.end() > full_days {
                state.downsampling.raise(RemovalProgress::Possible);
            }
        }
    }

    /// The expectations once all pending downsampling and retention have taken effect.
    pub fn settled(&self) -> Self {
        let mut settled = self.clone();
        for state in settled.traces.values_mut() {
            for progress in state.expiry.iter_mut().chain([&mut state.downsampling]) {
                if *progress == RemovalProgress::Pending {
                    *progress = RemovalProgress::Done;
                }
            }
        }
        settled
    }

    pub fn raise_erasure(&mut self, tenant: u32, user: u32, progress: RemovalProgress) {
        for state in self.traces.values_mut() {
            if state.trace.tenant == tenant && state.trace.user == user {
                state.erasure.raise(progress);
            }
        }
    }

    /// An uncertain trace that a query has returned must not disappear again.
    pub fn record_found(&mut self, found: &FoundTraces) {
        for state in self.traces.values_mut() {
            if state.write == WriteOutcome::Uncertain && found.contains_key(&state.trace.id) {
                state.write = WriteOutcome::Stored;
            }
        }
    }

    pub fn tenant_traces(&self, tenant: u32) -> impl Iterator<Item = &TraceState> {
        self.traces.values().filter(move |state| state.trace.tenant == tenant)
    }

    /// The weights that a span may have in a complete result. The weight 0 means that it is absent.
    pub fn allowed_weights(&self, state: &TraceState, span: usize) -> BTreeSet<u32> {
        let is_erased = state.erasure == RemovalProgress::Done && state.write != WriteOutcome::Unacknowledged;
        if state.write == WriteOutcome::Rejected || is_erased || state.expiry[span] == RemovalProgress::Done {
            return BTreeSet::from([0]);
        }
        let trace = &state.trace;
        let is_sampled = is_in_sample(&trace.trace_id(), self.one_in);
        let downsampled_weight = if is_sampled { self.one_in } else { 0 };
        // A trace that crosses midnight is kept in full, unless its first partition expires before the second one is
        // downsampled.
        let is_kept = trace.failed || trace.crosses_midnight;
        let may_be_cut = trace.crosses_midnight && state.expiry[0] != RemovalProgress::NotRequested;

        let mut weights = BTreeSet::new();
        if is_kept || state.downsampling != RemovalProgress::Done {
            weights.insert(1);
        }
        if (!is_kept || may_be_cut) && state.downsampling != RemovalProgress::NotRequested {
            weights.insert(downsampled_weight);
        }
        // The merge after a restore keeps one of the two weights. It never drops the span.
        if state.may_be_sampled_in_bucket && is_sampled && trace.day_of_span(SPANS[span]) > trace.day {
            weights.insert(self.one_in);
        }
        let may_be_removed = state.erasure.max(state.expiry[span]) != RemovalProgress::NotRequested;
        if state.write != WriteOutcome::Stored || may_be_removed {
            weights.insert(0);
        }
        weights
    }

    /// Checks the spans of one trace in a complete result.
    pub fn check_trace(&self, state: &TraceState, found: &[FoundSpan]) -> Result<(), String> {
        let violation =
            |description: String| Err(format!("{description}\n  found: {found:?}\n  {}", self.describe(state)));
        let ids: BTreeSet<u64> = found.iter().map(|span| span.id).collect();
        if ids.len() < found.len() || ids.iter().any(|id| !SPANS.contains(id)) {
            return violation("a span is duplicated or unknown".to_owned());
        }
        let mut weight_by_day = BTreeMap::new();
        for (index, id) in SPANS.into_iter().enumerate() {
            let weight = found.iter().find(|span| span.id == id).map_or(0, |span| span.weight);
            let allowed = self.allowed_weights(state, index);
            if !allowed.contains(&weight) {
                return violation(format!(
                    "span {id} has weight {weight}, expected {allowed:?} (0: absent)"
                ));
            }
            if *weight_by_day.entry(state.trace.day_of_span(id)).or_insert(weight) != weight {
                return violation("the spans of one partition differ".to_owned());
            }
        }
        Ok(())
    }

    /// Checks a complete result with all spans of a tenant.
    pub fn check_tenant(&self, tenant: u32, found: &FoundTraces) -> Result<(), String> {
        let was_sent = |id: &u128| self.traces.get(id).is_some_and(|state| state.trace.tenant == tenant);
        if let Some(id) = found.keys().find(|id| !was_sent(id)) {
            return Err(format!("tenant {tenant} never sent trace {id:032x}"));
        }
        let check = |state: &TraceState| self.check_trace(state, found.get(&state.trace.id).map_or(&[], Vec::as_slice));
        let violations: Vec<String> = self
            .tenant_traces(tenant)
            .filter_map(|state| check(state).err())
            .collect();
        match violations.first() {
            Some(first) => Err(format!("{} traces are wrong, first: {first}", violations.len())),
            None => Ok(()),
        }
    }

    /// Checks that no partition mixes its full copy with its downsampled copy, which would inflate counts.
    pub fn check_one_copy_per_partition(&self, found: &FoundTraces) -> Result<(), String> {
        let mut has_weights_by_day = BTreeMap::new();
        for (id, spans) in found {
            let state = &self.traces[id];
            if state.trace.failed || state.trace.crosses_midnight || self.merged_days.contains(&state.trace.day) {
                continue;
            }
            let has_weight = spans.iter().any(|span| span.weight > 1);
            if *has_weights_by_day.entry(state.trace.day).or_insert(has_weight) != has_weight {
                return Err(format!("a partition is partly downsampled: {}", self.describe(state)));
            }
        }
        Ok(())
    }

    /// The possible results of a weighted count of a tenant's spans.
    pub fn count_range(&self, tenant: u32) -> RangeInclusive<u32> {
        let mut min = 0;
        let mut max = 0;
        for state in self.tenant_traces(tenant) {
            for span in 0..SPANS.len() {
                let weights = self.allowed_weights(state, span);
                min += weights.first().unwrap();
                max += weights.last().unwrap();
            }
        }
        min..=max
    }

    pub fn describe(&self, state: &TraceState) -> String {
        let age = self.today.start().days_since(state.trace.day);
        format!("trace {}, age {age}: {state:?}", state.trace.trace_id())
    }
}

impl RemovalProgress {
    pub fn raise(&mut self, at_least: Self) {
        *self = at_least.max(*self);
    }
}

#[test]
fn the_oracle_rejects_lost_duplicated_and_resurrected_spans() {
    let today = Date(20_000);
    let mut oracle = Oracle::new(today, 2, None);
    let mut trace = Trace::random(&mut crate::rng::SimRng::new(1, 0), 1, 7, today - 4);
    trace.failed = false;
    oracle.add(trace.clone(), WriteOutcome::Stored);
    let accepts = |oracle: &Oracle, spans: &[u64]| {
        let spans = spans.iter().map(|id| FoundSpan { id: *id, weight: 1 });
        let found = FoundTraces::from([(trace.id, spans.collect())]);
        oracle.check_tenant(1, &found).is_ok()
    };
    assert!(accepts(&oracle, &SPANS));
    assert!(!accepts(&oracle, &[]));
    assert!(!accepts(&oracle, &[1, 2, 3, 3]));

    let mut erased = oracle.clone();
    erased.raise_erasure(1, 7, RemovalProgress::Pending);
    assert!(accepts(&erased, &SPANS) && accepts(&erased, &[]));
    assert!(!accepts(&erased, &[1, 2]));
    erased.raise_erasure(1, 7, RemovalProgress::Done);
    assert!(!accepts(&erased, &SPANS));

    let mut expired = oracle.clone();
    expired.policy.retention.insert(Some(1), 3);
    let mut downsampled = oracle.clone();
    downsampled.policy.full_days = Some(3);
    for mut changed in [expired, downsampled] {
        changed.advance(today);
        assert!(accepts(&changed, &SPANS));
        assert!(!accepts(&changed.settled(), &SPANS));
    }
}
