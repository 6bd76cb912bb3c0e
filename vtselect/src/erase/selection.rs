//! Determines which stored spans an erasure list affects. The traces are read and checked in the same way as on the
//! storage nodes, so the counts reflect what will be erased, regardless of the query language that found it.

use super::matching::FilterMatches;
use super::request::{ErasureCaller, ErasureParams};
use super::scope::ErasureScope;
use super::stores::unavailable;
use super::trace_batches::TraceBatches;
use super::{EraseApi, ErasureApiError};
use bytes::Bytes;
use common_model::date::Date;
use common_model::erasure::{ErasureList, ErasureTarget, ErasureVerdict, ListedSpan, sha256};
use common_model::ids::TraceId;
use common_model::otlp::encode::{OtlpJsonStyle, group_by_origin, protobuf, resource_spans_json};
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::RankedTrace;
use common_plan::schedule::maybe_yield;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Whether to collect the affected spans or only count them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SelectionMode {
    CountOnly,
    CollectSpans,
}

/// The stored traces and spans that an erasure list would delete or modify.
pub(super) struct ErasureSelection {
    /// Only the entries that are stored and would change.
    pub(super) list: ErasureList,
    pub(super) traces: u64,
    pub(super) spans: u64,
    pub(super) days: BTreeSet<Date>,
    /// The current contents of the spans as a `TracesData` message, if they are being collected.
    otlp: Option<Vec<u8>>,
}

/// An erasure list in the text format that nodes store.
pub(super) struct SerializedErasureList {
    pub(super) text: Bytes,
    pub(super) sha256: String,
    pub(super) entries: usize,
}

impl SerializedErasureList {
    pub(super) fn from_list(list: &ErasureList) -> Self {
        let text = Bytes::from(list.to_text());
        Self {
            sha256: sha256(&text),
            text,
            entries: list.len(),
        }
    }
}

/// Everything that a filter selects.
pub(super) struct FilterSelection {
    /// The matches that this deployment stores. The user counts, saves and confirms these.
    pub(super) stored: ErasureSelection,
    pub(super) stored_sha256: String,
    /// The list to submit. It has the matches of all deployments, so their ids outlive the request. It also has named
    /// traces that were not found: they may wait in a hint or on a node that is down, and need a tombstone.
    pub(super) list: Arc<ErasureList>,
    pub(super) warnings: Vec<String>,
}

impl EraseApi {
    pub(super) async fn build_list(
        &self,
        caller: &ErasureCaller,
        scope: &ErasureScope,
        params: &ErasureParams,
        matches: &FilterMatches,
    ) -> Result<FilterSelection, ErasureApiError> {
        let stored_matches = if scope.has_own_storage() {
            matches.list.clone()
        } else {
            Arc::new(ErasureList::new(caller.tenant, params.target.clone()))
        };
        let hash = |selection: &ErasureSelection| Ok(SerializedErasureList::from_list(&selection.list).sha256);
        let (stored, stored_sha256) = self
            .select(caller, stored_matches, SelectionMode::CountOnly, hash)
            .await?;

        let mut warnings = matches.warnings.clone();
        warnings.extend(cut_off_warning(&params.short_ids, &stored.list));

        let mut list = stored.list.clone();
        if params.target == ErasureTarget::Traces {
            list.extend(&matches.list);
        } else if scope.has_others() {
            // Includes this deployment, and omits the matching spans that do not have the attribute.
            let everywhere = scope.widen(caller);
            let selected = self.select(&everywhere, matches.list.clone(), SelectionMode::CountOnly, |_| Ok(()));
            list = selected.await?.0.list;
            if let Some(failure) = scope.first_failure() {
                return Err(unavailable(format!("nothing was erased: {failure}")));
            }
        }
        Ok(FilterSelection {
            stored,
            stored_sha256,
            list: Arc::new(list),
            warnings,
        })
    }

    /// Finds the stored spans that `candidates` affects, then runs `finish` on the selection in the query thread pool.
    /// Returns both results.
    pub(super) async fn select<T: Send + 'static>(
        &self,
        caller: &ErasureCaller,
        candidates: Arc<ErasureList>,
        mode: SelectionMode,
        finish: impl FnOnce(&ErasureSelection) -> Result<T, QueryError> + Send + 'static,
    ) -> Result<(ErasureSelection, T), ErasureApiError> {
        let session = self.begin_session(caller).await?;
        let mut selection = ErasureSelection {
            list: ErasureList::new(candidates.tenant(), candidates.target().clone()),
            traces: 0,
            spans: 0,
            days: BTreeSet::new(),
            otlp: (mode == SelectionMode::CollectSpans).then(Vec::new),
        };
        let mut batches = TraceBatches::new(caller.tenant, &candidates);
        while let Some(found) = batches.read_next(&session).await? {
            let candidates = candidates.clone();
            let add = move |limits: &QueryContext| selection.add_traces(&candidates, found, limits).map(|()| selection);
            selection = session.run_on_pool(add).await?;
        }
        let finished = session.run_on_pool(move |_| finish(&selection).map(|output| (selection, output)));
        let finished = finished.await?;
        session.mark_completed();
        Ok(finished)
    }
}

/// An id that was cut off matches nothing, which must not look like data that is already erased.
fn cut_off_warning(short_ids: &[(TraceId, String)], stored: &ErasureList) -> Option<String> {
    let found: BTreeSet<TraceId> = stored.traces().into_iter().collect();
    let mut missing = short_ids.iter().filter(|(id, _)| !found.contains(id));
    let (_, first) = missing.next()?;
    let others = match missing.count() {
        0 => String::new(),
        count => format!(". This also applies to {count} more of the ids"),
    };
    Some(format!(
        "the trace id {first:?} may be cut off: it has neither 16 nor 32 digits, and matches nothing in this \
         deployment{others}"
    ))
}

impl ErasureSelection {
    fn add_traces(
        &mut self,
        candidates: &ErasureList,
        found: Vec<RankedTrace>,
        limits: &QueryContext,
    ) -> Result<(), QueryError> {
        for RankedTrace { trace, .. } in found {
            maybe_yield()?;
            let identities = ListedSpan::for_trace(&trace.spans);
            let mut spans = Vec::new();
            for (span, identity) in trace.spans.into_iter().zip(identities) {
                if candidates.apply(candidates.tenant(), &mut span.clone()) != ErasureVerdict::Unchanged {
                    self.list.add(span.trace_id, identity);
                    self.days.insert(span.start.day());
                    spans.push(span);
                }
            }
            self.traces += u64::from(!spans.is_empty());
            self.spans += spans.len() as u64;
            if let Some(otlp) = &mut self.otlp {
                let encoded = protobuf(group_by_origin(&spans));
                // Also reserve memory for the JSON that is generated from it.
                limits.reserve(encoded.len() * 4, "exporting the spans to be erased")?;
                otlp.extend(encoded);
            }
        }
        Ok(())
    }

    /// Returns the collected spans as an OTLP/JSON request.
    pub(super) fn to_json(&self) -> Result<String, QueryError> {
        let list = resource_spans_json(self.otlp.as_deref().unwrap_or_default(), OtlpJsonStyle::Otlp);
        let list = list.map_err(|error| QueryError::Storage(error.to_string()))?;
        Ok(format!("{{\"resourceSpans\":{list}}}"))
    }
}
