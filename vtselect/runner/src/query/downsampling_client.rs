//! Client for the stores that downsample partitions and move them to object storage: the store in this process, or the
//! storage nodes of a cluster.

use common_cluster::{ClusterView, DownsamplingAdmin, DownsamplingReport, DownsamplingRequest, DownsamplingState};
use common_model::date::Date;
use common_model::ids::TraceId;
use common_model::span::weight::is_in_sample;
use common_plan::contract::WriteError;
use futures::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

/// A node that does not report within this time is considered down.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum time for a node to commit an admin request through Raft.
const ADMIN_REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum time that a failed trace lookup waits for an explanation. It is also how long the downsampling state is
/// cached.
const EXPLANATION_TIMEOUT: Duration = Duration::from_secs(1);

/// Fetches downsampling and tiering reports from all stores, and sends admin requests to them.
pub struct DownsamplingClient {
    stores: DownsamplingStores,
    /// Recently fetched downsampling state. The lock is held during the fetch, so that concurrent lookups of missing
    /// traces make only one call.
    cache: Mutex<Option<(Instant, Arc<DownsamplingState>)>>,
}

enum DownsamplingStores {
    Local(Arc<dyn DownsamplingAdmin>),
    Cluster(Arc<dyn ClusterView>),
}

/// The report of one store, or the error that prevented it.
pub struct StoreDownsamplingReport {
    /// Address of the node; empty for the store in this process.
    pub name: String,
    pub report: Result<DownsamplingReport, WriteError>,
}

async fn with_timeout<T>(limit: Duration, call: impl Future<Output = Result<T, WriteError>>) -> Result<T, WriteError> {
    let timed_out = |_| Err(WriteError::Unavailable(format!("no response within {limit:?}")));
    timeout(limit, call).await.unwrap_or_else(timed_out)
}

impl DownsamplingClient {
    pub fn local(store: Arc<dyn DownsamplingAdmin>) -> Self {
        Self::new(DownsamplingStores::Local(store))
    }

    pub fn for_cluster(view: Arc<dyn ClusterView>) -> Self {
        Self::new(DownsamplingStores::Cluster(view))
    }

    fn new(stores: DownsamplingStores) -> Self {
        let cache = Mutex::default();
        Self { stores, cache }
    }

    fn members(&self) -> Vec<(String, Option<Arc<dyn DownsamplingAdmin>>)> {
        match &self.stores {
            DownsamplingStores::Local(store) => vec![(String::new(), Some(store.clone()))],
            DownsamplingStores::Cluster(view) => {
                let state = view.state();
                let members = state.iter().flat_map(|state| state.members.values());
                let store = |id| view.node(id)?.downsampling_admin();
                members.map(|member| (member.addr.clone(), store(member.id))).collect()
            }
        }
    }

    /// Fetches a report from every store.
    pub async fn reports(&self) -> Vec<StoreDownsamplingReport> {
        self.reports_with_timeout(REPORT_TIMEOUT).await
    }

    /// Like [`Self::reports`], but with a custom timeout.
    pub async fn reports_with_timeout(&self, limit: Duration) -> Vec<StoreDownsamplingReport> {
        let fetch_report = |(name, store): (String, Option<Arc<dyn DownsamplingAdmin>>)| async move {
            let report = match store {
                Some(store) => with_timeout(limit, store.report()).await,
                None => Err(WriteError::Unavailable("the node's address is unknown".to_owned())),
            };
            StoreDownsamplingReport { name, report }
        };
        join_all(self.members().into_iter().map(fetch_report)).await
    }

    /// Sends an admin request to the named stores in turn until one accepts it. A rejection as invalid is final. Trying
    /// the next store is safe even if the previous one may have applied the request.
    pub async fn submit(&self, request: &DownsamplingRequest, names: &[&str]) -> Result<(), WriteError> {
        let mut reasons = Vec::new();
        for (name, store) in self.members() {
            let Some(store) = store.filter(|_| names.contains(&name.as_str())) else {
                continue;
            };
            match with_timeout(ADMIN_REQUEST_TIMEOUT, store.submit(request.clone())).await {
                result @ (Ok(()) | Err(WriteError::Invalid(_))) => return result,
                Err(error) => reasons.push(error.to_string()),
            }
        }
        // Report all errors, because an earlier one may say that the outcome is unknown.
        reasons.dedup();
        Err(WriteError::Unavailable(reasons.join("; ")))
    }

    /// Returns an explanation for a "trace not found" message if downsampling may have deleted the trace.
    pub async fn explain_missing_trace(&self, trace: TraceId) -> Option<String> {
        let state = timeout(EXPLANATION_TIMEOUT, self.downsampling_state()).await.ok()??;
        explain_downsampling(&state, trace)
    }

    async fn downsampling_state(&self) -> Option<Arc<DownsamplingState>> {
        // Only read-only partitions are downsampled, and the local cluster state shows whether there are any.
        if let DownsamplingStores::Cluster(view) = &self.stores
            && view.state()?.downsampling.closed_before() == Date::MIN
        {
            return None;
        }
        let mut cache = self.cache.lock().await;
        if let Some((_, state)) = cache
            .as_ref()
            .filter(|(fetched_at, _)| fetched_at.elapsed() < EXPLANATION_TIMEOUT)
        {
            return Some(state.clone());
        }
        let stores: Vec<_> = self.members().into_iter().filter_map(|(_, store)| store).collect();
        for store in stores {
            if let Ok(report) = with_timeout(EXPLANATION_TIMEOUT / 3, store.report()).await {
                *cache = Some((Instant::now(), report.downsampling.clone()));
                return Some(report.downsampling);
            }
        }
        None
    }
}

/// Returns an explanation if downsampling may have deleted the trace. A trace in the sample is never deleted, whatever
/// the retention rules are.
fn explain_downsampling(state: &DownsamplingState, trace: TraceId) -> Option<String> {
    let mut days = state.days.iter();
    let (day, partition) =
        days.rfind(|(_, partition)| partition.is_downsampled() && !is_in_sample(&trace, partition.one_in))?;
    let sample_clause = match partition.one_in {
        0 => String::new(),
        one_in => format!(" and a sample of 1 in {one_in}, which does not include this id"),
    };
    Some(format!(
        "if the trace is from {day} or earlier, downsampling may have deleted it: those partitions keep only traces that match a retention \
         rule{sample_clause}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_cluster::{DownsamplingRecord, DownsamplingStage};
    use common_model::ids::Epoch;

    #[test]
    fn downsampling_is_mentioned_only_if_it_may_have_deleted_the_trace() {
        let day = |stage| DownsamplingRecord {
            stage,
            one_in: 4,
            spans_before: 8,
            spans_after: 2,
            epoch: Epoch(0),
        };
        let mut ids = (1..100u128).map(|number| TraceId(number.to_be_bytes()));
        let sampled = ids.find(|id| is_in_sample(id, 4)).unwrap();
        let other = ids.find(|id| !is_in_sample(id, 4)).unwrap();
        let mut state = DownsamplingState::default();
        state.days.insert(Date(20_808), day(DownsamplingStage::Undone));
        assert_eq!(explain_downsampling(&state, other), None);
        state.days.insert(Date(20_807), day(DownsamplingStage::Final));
        assert!(
            explain_downsampling(&state, other)
                .unwrap()
                .contains("2026-12-20 or earlier")
        );
        assert_eq!(explain_downsampling(&state, sampled), None);
    }
}
