//! The list of caveats of one query. Storage and the query runner fill it, and each API reports it in its own format.

use super::{Caveat, CaveatReason, Estimate, QueryError};
use common_model::ids::TraceId;
use common_model::span::sampling::{SamplingSigns, SamplingWeight, TraceStateWeights};
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

/// Causes and messages end up in headers and warnings, so only the first few are kept.
const MAX_CAUSES: usize = 3;
const MAX_MESSAGES_PER_REASON: usize = 20;

const UNKNOWN_CAUSE: &str = "some of the stored spans cannot be read";

/// Shared by all work on one query. Cheap to clone, and does not keep the query's memory reserved. Add a caveat before
/// the part of the result that it affects is sent.
#[derive(Clone, Debug, Default)]
pub struct QueryCaveats(Arc<CaveatState>);

#[derive(Debug, Default)]
struct CaveatState {
    is_partial: AtomicBool,
    is_partial_requested: AtomicBool,
    causes: Mutex<Vec<String>>,
    estimates: AtomicU32,
    sampling_signs: AtomicU32,
    trace_state_weights: RwLock<TraceStateWeights>,
    /// The number of stored spans of each truncated trace.
    truncated_traces: Mutex<BTreeMap<TraceId, u64>>,
    added: Mutex<Vec<Caveat>>,
    out_of_scope: Mutex<BTreeSet<String>>,
}

fn truncation_cause(trace: TraceId, spans: u64) -> String {
    format!("trace {trace} is too large to process in full ({spans} spans)")
}

fn incomplete_warning(cause: &str) -> String {
    format!("{cause}: the result may be incomplete")
}

/// Threads call this for every span, so it only writes the first time.
fn set_bits(target: &AtomicU32, bits: u32) {
    if target.load(Ordering::Acquire) & bits != bits {
        target.fetch_or(bits, Ordering::Release);
    }
}

impl QueryCaveats {
    /// Returns all caveats so far, most serious first.
    pub fn list(&self) -> Vec<Caveat> {
        let cause = self.first_truncation_cause();
        let truncation = cause.map(|cause| format!("{cause}: results for this trace may be incomplete"));
        let mut caveats = self.added();
        caveats.extend(self.out_of_scope().into_iter().map(|message| Caveat {
            reason: CaveatReason::OmittedData,
            message,
        }));
        for (reason, message) in [
            (CaveatReason::Partial, self.partial_warning()),
            (CaveatReason::TruncatedTrace, truncation),
            (CaveatReason::SamplingWeights, self.sampling_signs().warning()),
        ] {
            caveats.extend(message.map(|message| Caveat { reason, message }));
        }
        let estimates = Estimate::ALL
            .into_iter()
            .filter(|estimate| self.has_estimate(*estimate));
        caveats.extend(estimates.map(Estimate::to_caveat));
        caveats.sort_by_key(|caveat| caveat.reason);
        caveats
    }

    /// Returns the messages of [`Self::list`].
    pub fn messages(&self) -> Vec<String> {
        self.list().into_iter().map(|caveat| caveat.message).collect()
    }

    /// Adds a caveat, unless the list has it. Partial results, truncated traces and estimates have their own methods.
    pub fn add(&self, reason: CaveatReason, message: &str) {
        let mut added = self.0.added.lock();
        let mut similar = added.iter().filter(|caveat| caveat.reason == reason);
        if similar.clone().count() < MAX_MESSAGES_PER_REASON && similar.all(|caveat| caveat.message != message) {
            let message = message.to_owned();
            added.push(Caveat { reason, message });
        }
    }

    /// Returns the caveats from [`Self::add`].
    pub fn added(&self) -> Vec<Caveat> {
        self.0.added.lock().clone()
    }

    /// Adds a [`CaveatReason::OmittedData`] for data that the result is not meant to cover. Unlike other omissions, it
    /// is no [missing data](Self::missing_data_cause), so it never fails a count.
    pub fn add_out_of_scope(&self, message: &str) {
        let mut messages = self.0.out_of_scope.lock();
        if messages.len() < MAX_MESSAGES_PER_REASON {
            messages.insert(message.to_owned());
        }
    }

    /// Returns the messages from [`Self::add_out_of_scope`].
    pub fn out_of_scope(&self) -> BTreeSet<String> {
        self.0.out_of_scope.lock().clone()
    }

    /// Adds the caveats of a result that was merged into this one.
    pub fn include(&self, other: &Self) {
        if other.is_partial() {
            // A copy, because `other` may be this list.
            let causes = other.0.causes.lock().clone();
            causes.iter().for_each(|cause| self.add_cause(cause));
            self.mark_partial();
        }
        for (trace, spans) in other.truncated_traces() {
            self.add_truncated_trace(trace, spans);
        }
        for caveat in other.added() {
            self.add(caveat.reason, &caveat.message);
        }
        for message in other.out_of_scope() {
            self.add_out_of_scope(&message);
        }
        set_bits(&self.0.estimates, other.0.estimates.load(Ordering::Acquire));
        self.add_sampling_signs(other.sampling_signs());
        self.add_trace_state_weights(other.trace_state_weights());
    }

    pub fn add_estimate_if(&self, estimate: Estimate, applies: bool) {
        if applies {
            set_bits(&self.0.estimates, estimate.bit());
        }
    }

    pub fn has_estimate(&self, estimate: Estimate) -> bool {
        self.0.estimates.load(Ordering::Acquire) & estimate.bit() != 0
    }

    /// Records the signs of counted spans. Only those of the whole result show whether it needs a caveat.
    pub fn add_sampling_signs(&self, signs: SamplingSigns) {
        set_bits(&self.0.sampling_signs, signs.0);
    }

    /// Removes the signs and the estimate of sampling that `all_spans` lacks. That must cover every counted span.
    pub fn limit_sampling_to(&self, all_spans: &Self) {
        let signs = all_spans.sampling_signs();
        self.0.sampling_signs.fetch_and(signs.0, Ordering::Release);
        if !all_spans.has_estimate(Estimate::Sampled) {
            self.0.estimates.fetch_and(!Estimate::Sampled.bit(), Ordering::Release);
        }
    }

    pub fn sampling_signs(&self) -> SamplingSigns {
        SamplingSigns(self.0.sampling_signs.load(Ordering::Acquire))
    }

    /// Records the weight of a span if it comes from the trace state. Its signs must include that of its position.
    pub fn record_weight(&self, SamplingWeight { weight, signs }: SamplingWeight) {
        if !signs.has_trace_state_weight() {
            return;
        }
        // Threads call this for every span, so it only writes the first time.
        let weights = &self.0.trace_state_weights;
        if signs.has_inherited_weight() {
            if !weights.read().inherited.contains(&weight) {
                weights.write().inherited.insert(weight);
            }
        } else if !weights.read().roots.contains(&weight) {
            weights.write().roots.insert(weight);
        }
    }

    pub fn add_trace_state_weights(&self, weights: TraceStateWeights) {
        self.0.trace_state_weights.write().merge(weights);
    }

    /// Returns the weights of the counted spans, and of some other spans in the same partitions.
    pub fn trace_state_weights(&self) -> TraceStateWeights {
        self.0.trace_state_weights.read().clone()
    }

    /// Records that a trace with so many stored spans was cut short, or evaluated inexactly. This does not make the
    /// result partial: it is complete for all other traces, and an empty one is still reliable for them.
    pub fn add_truncated_trace(&self, trace: TraceId, spans: u64) {
        let mut traces = self.0.truncated_traces.lock();
        // The nodes of a cluster may each hold a part of the trace.
        let known = traces.entry(trace).or_default();
        *known = spans.max(*known);
    }

    /// Returns the truncated traces, each with its number of stored spans.
    pub fn truncated_traces(&self) -> BTreeMap<TraceId, u64> {
        self.0.truncated_traces.lock().clone()
    }

    /// Names one of the truncated traces; `None` if there are none.
    pub fn first_truncation_cause(&self) -> Option<String> {
        let traces = self.0.truncated_traces.lock();
        let (trace, spans) = traces.first_key_value()?;
        Some(truncation_cause(*trace, *spans))
    }

    /// The warning to return with a trace; `None` if it was not truncated.
    pub fn truncation_warning(&self, trace: TraceId) -> Option<String> {
        let cause = truncation_cause(trace, *self.0.truncated_traces.lock().get(&trace)?);
        Some(format!(
            "{cause}: only its upper levels, errors and slowest spans are returned. LogsQL and export return all spans"
        ))
    }

    /// Marks the result as partial if a trace was truncated. For responses that contain the spans of that trace.
    pub fn mark_partial_if_truncated(&self) {
        for (trace, spans) in self.truncated_traces() {
            self.mark_partial_with_cause(&truncation_cause(trace, spans));
        }
    }

    pub fn mark_partial(&self) {
        self.0.is_partial.store(true, Ordering::Release);
    }

    /// Like [`Self::mark_partial`], with a cause that is safe to show to any client.
    pub fn mark_partial_with_cause(&self, cause: &str) {
        self.add_cause(cause);
        self.mark_partial();
    }

    pub fn is_partial(&self) -> bool {
        self.0.is_partial.load(Ordering::Acquire)
    }

    /// Records why some data could not be read, without marking the result: another replica may still provide that
    /// data.
    pub fn add_cause(&self, cause: &str) {
        let mut causes = self.0.causes.lock();
        if !cause.is_empty() && causes.len() < MAX_CAUSES && !causes.iter().any(|known| known == cause) {
            causes.push(cause.to_owned());
        }
    }

    /// The recorded causes in one line; empty if there is none.
    pub fn recorded_causes(&self) -> String {
        self.0.causes.lock().join("; ")
    }

    /// Why the result is partial; `None` if it is complete.
    pub fn partial_cause(&self) -> Option<String> {
        if !self.is_partial() {
            return None;
        }
        let recorded = Some(self.recorded_causes()).filter(|causes| !causes.is_empty());
        Some(recorded.unwrap_or_else(|| UNKNOWN_CAUSE.to_owned()))
    }

    /// The warning for a partial result; `None` if it is complete.
    pub fn partial_warning(&self) -> Option<String> {
        self.partial_cause().map(|cause| incomplete_warning(&cause))
    }

    /// Why the result may lack data: it is partial, or omits stored spans that a retry would not return either.
    pub fn missing_data_cause(&self) -> Option<String> {
        let omissions = self.added().into_iter();
        let omissions = omissions.filter(|caveat| caveat.reason == CaveatReason::OmittedData);
        let causes = self
            .partial_cause()
            .into_iter()
            .chain(omissions.map(|caveat| caveat.message));
        causes.reduce(|joined, cause| format!("{joined}; {cause}"))
    }

    /// The warning for [`Self::missing_data_cause`].
    pub fn missing_data_warning(&self) -> Option<String> {
        self.missing_data_cause().map(|cause| incomplete_warning(&cause))
    }

    /// Records that the request explicitly allowed a partial result, so its client is known to check for one.
    pub fn set_partial_requested(&self) {
        self.0.is_partial_requested.store(true, Ordering::Relaxed);
    }

    /// Call this before reporting that something does not exist.
    ///
    /// # Errors
    /// [`QueryError::Unavailable`] if the result is partial: it may exist in the data that could not be read.
    pub fn check_not_found(&self) -> Result<(), QueryError> {
        match self.partial_cause() {
            None => Ok(()),
            Some(cause) => Err(QueryError::Unavailable(format!(
                "{cause}. Matching traces may be in the data that could not be read"
            ))),
        }
    }

    /// Call this before returning an empty list, which most clients show as "no traces found" regardless of the
    /// response headers.
    ///
    /// # Errors
    /// Same as [`Self::check_not_found`], unless the request explicitly allowed a partial result.
    pub fn check_empty_result(&self) -> Result<(), QueryError> {
        if self.0.is_partial_requested.load(Ordering::Relaxed) {
            return Ok(());
        }
        self.check_not_found()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_is_reported_once_and_only_for_a_partial_result() {
        let caveats = QueryCaveats::default();
        caveats.add_cause("the bucket is down");
        assert!(caveats.list().is_empty() && caveats.check_not_found().is_ok());
        for cause in ["the bucket is down", "", "b", "c", "d"] {
            caveats.mark_partial_with_cause(cause);
        }
        assert_eq!(caveats.partial_cause().unwrap(), "the bucket is down; b; c");
    }

    #[test]
    fn data_is_missing_if_it_is_unreadable_or_omitted_but_not_if_it_is_out_of_scope() {
        let part = QueryCaveats::default();
        part.add_out_of_scope("other deployments");
        part.add(CaveatReason::TraceSample, "an estimate");
        let caveats = QueryCaveats::default();
        caveats.include(&part);
        assert_eq!(caveats.messages(), ["other deployments", "an estimate"]);
        assert_eq!(caveats.missing_data_cause(), None);
        caveats.add(CaveatReason::OmittedData, "b");
        caveats.mark_partial_with_cause("a");
        assert_eq!(caveats.missing_data_cause().unwrap(), "a; b");
    }

    #[test]
    fn a_merged_list_has_each_caveat_once_and_the_most_serious_first() {
        let caveats = QueryCaveats::default();
        caveats.add_estimate_if(Estimate::Sampled, true);
        caveats.add(CaveatReason::NoEffect, "a");
        caveats.add(CaveatReason::NoEffect, "b");
        caveats.add_truncated_trace(TraceId([1; 16]), 7);
        caveats.mark_partial();
        let merged = QueryCaveats::default();
        merged.include(&caveats);
        merged.include(&merged);
        let reasons = Vec::from_iter(merged.list().iter().map(|caveat| caveat.reason.name()));
        assert_eq!(
            reasons,
            ["partial", "truncated_trace", "no_effect", "no_effect", "sampled"]
        );
    }
}
