//! The registry of running queries. It shows operators each query, its caller and its resource usage, and lets them
//! cancel it.

mod caller;
mod routes;

pub use caller::QueryCaller;
pub use routes::{queries_openapi, queries_router};

use crate::api::queries::RunningQueryInfo;
use common_model::ids::TenantId;
use common_plan::contract::{QueryContext, QueryError, QueryWaitReason};
use metrics::{describe_histogram, histogram};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Maximum displayed length of a query, in characters.
const MAX_QUERY_TEXT_CHARS: usize = 2_000;

/// All running queries, including those that wait for a concurrency slot.
#[derive(Default)]
pub struct RunningQueries(Mutex<RunningQueryTable>);

#[derive(Default)]
struct RunningQueryTable {
    by_id: BTreeMap<u64, Arc<RunningQuery>>,
    last_id: u64,
}

/// Produces the text of a query on demand.
pub type LazyQueryText = Box<dyn Fn() -> String + Send + Sync>;

struct RunningQuery {
    tenant: TenantId,
    caller: QueryCaller,
    text: LazyQueryText,
    context: QueryContext,
}

impl RunningQueries {
    pub fn new() -> Arc<Self> {
        describe_histogram!(
            "vt_query_wait_seconds",
            "time that queries spent waiting, by resource: a concurrency slot, a thread, memory, or the client"
        );
        describe_histogram!(
            "vt_query_cpu_seconds",
            "CPU time used by queries on the shared query threads"
        );
        Arc::default()
    }

    /// Registers a query until the returned guard is dropped.
    pub fn register(
        self: &Arc<Self>,
        tenant: TenantId,
        caller: QueryCaller,
        text: LazyQueryText,
        context: &QueryContext,
    ) -> RunningQueryGuard {
        let query = Arc::new(RunningQuery {
            tenant,
            caller,
            text,
            context: context.clone(),
        });
        let mut table = self.0.lock();
        table.last_id += 1;
        let id = table.last_id;
        table.by_id.insert(id, query.clone());
        RunningQueryGuard {
            queries: self.clone(),
            id,
            query,
        }
    }

    /// Returns the running queries, the oldest first.
    pub fn list(&self) -> Vec<RunningQueryInfo> {
        self.list_in(|_| true)
    }

    /// Like `list`, for the tenants that `is_visible` accepts.
    fn list_in(&self, is_visible: impl Fn(TenantId) -> bool) -> Vec<RunningQueryInfo> {
        // Build the query texts outside the lock, so that starting and finishing queries are not blocked.
        let all: Vec<(u64, Arc<RunningQuery>)> = {
            let table = self.0.lock();
            table.by_id.iter().map(|(id, query)| (*id, query.clone())).collect()
        };
        let visible = all.iter().filter(|(_, query)| query.is_within(&is_visible));
        visible.map(|(id, query)| query.info(*id)).collect()
    }

    fn is_running_in(&self, id: u64, is_visible: impl Fn(TenantId) -> bool) -> bool {
        self.0
            .lock()
            .by_id
            .get(&id)
            .is_some_and(|query| query.is_within(is_visible))
    }

    /// Cancels a query. Returns false if no query has this id.
    pub fn cancel(&self, id: u64) -> bool {
        let query = self.0.lock().by_id.get(&id).cloned();
        if let Some(query) = &query {
            tracing::info!(
                id,
                query = query.truncated_text(),
                "query cancelled by an admin request"
            );
            query.context.cancel();
        }
        query.is_some()
    }
}

/// Keeps a query registered until it is dropped.
pub struct RunningQueryGuard {
    queries: Arc<RunningQueries>,
    id: u64,
    query: Arc<RunningQuery>,
}

impl RunningQueryGuard {
    /// Logs the query and its error, if the error needs an operator's attention.
    pub fn log_failure(&self, error: &QueryError) {
        if !matches!(error, QueryError::Storage(_) | QueryError::Unavailable(_)) {
            return;
        }
        let RunningQueryInfo {
            id,
            tenant,
            user,
            client,
            query,
            ..
        } = self.query.info(self.id);
        tracing::error!(id, tenant, user = user.as_deref(), client, %error, query, "query failed");
    }

    /// Logs the query as slow, with its resource usage.
    pub fn log_as_slow(&self, failed: bool) {
        let RunningQueryInfo {
            id,
            tenant,
            user,
            client,
            seconds,
            cpu_seconds,
            waited_for_place_seconds,
            waited_for_thread_seconds,
            waited_for_client_seconds,
            waited_for_memory_seconds,
            query,
            ..
        } = self.query.info(self.id);
        tracing::warn!(
            id,
            tenant,
            user = user.as_deref(),
            client,
            seconds,
            cpu_seconds,
            waited_for_place_seconds,
            waited_for_thread_seconds,
            waited_for_client_seconds,
            waited_for_memory_seconds,
            failed,
            query,
            "slow query"
        );
    }
}

impl Drop for RunningQueryGuard {
    fn drop(&mut self) {
        self.queries.0.lock().by_id.remove(&self.id);
        let usage = self.query.context.usage();
        for resource in QueryWaitReason::ALL {
            histogram!("vt_query_wait_seconds", "for" => resource.name()).record(usage.waited(resource));
        }
        histogram!("vt_query_cpu_seconds").record(usage.cpu());
    }
}

impl RunningQuery {
    /// True if all its tenants are visible. The query string may contain values of any of them.
    fn is_within(&self, is_visible: impl Fn(TenantId) -> bool) -> bool {
        self.caller.scope.tenants(self.tenant).all(is_visible)
    }

    fn info(&self, id: u64) -> RunningQueryInfo {
        let usage = self.context.usage();
        let waited = |resource| seconds(usage.waited(resource));
        RunningQueryInfo {
            id,
            tenant: self.caller.scope.format_tenants(self.tenant),
            user: self.caller.user.clone(),
            client: self.caller.client.map(|client| client.to_string()),
            seconds: seconds(self.context.elapsed()),
            cpu_seconds: seconds(usage.cpu()),
            memory_bytes: self.context.memory_used(),
            waited_for_place_seconds: waited(QueryWaitReason::Admission),
            waited_for_thread_seconds: waited(QueryWaitReason::Thread),
            waited_for_client_seconds: waited(QueryWaitReason::Client),
            waited_for_memory_seconds: waited(QueryWaitReason::Memory),
            query: self.truncated_text(),
        }
    }

    fn truncated_text(&self) -> String {
        (self.text)().chars().take(MAX_QUERY_TEXT_CHARS).collect()
    }
}

/// Converts a duration to seconds, truncated to whole milliseconds.
fn seconds(time: Duration) -> f64 {
    time.as_millis() as f64 / 1e3
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_of_several_tenants_is_visible_only_to_admins_of_all() {
        let queries = RunningQueries::new();
        let tenants = [TenantId::new(1, 0), TenantId::new(2, 0)];
        let mut caller = QueryCaller::default();
        caller.scope.other_tenants.push(tenants[1]);
        let context = QueryContext::new(Duration::from_secs(60), 0);
        let guard = queries.register(tenants[0], caller, Box::new(String::new), &context);
        assert_eq!(queries.list()[0].tenant, "1:0|2:0");
        for own in tenants {
            assert!(queries.list_in(|tenant| tenant == own).is_empty());
            assert!(!queries.is_running_in(guard.id, |tenant| tenant == own));
        }
    }

    #[test]
    fn running_queries_are_listed_and_can_be_canceled() {
        let text = |text: &'static str| -> LazyQueryText { Box::new(|| text.to_owned()) };
        let queries = RunningQueries::new();
        let context = QueryContext::new(Duration::from_secs(60), 1 << 20);
        let caller = QueryCaller {
            user: Some("ann".into()),
            client: Some(([10, 0, 0, 1], 5_000).into()),
            ..QueryCaller::default()
        };
        let first = queries.register(TenantId::new(3, 4), caller, text("a"), &context);
        let other = QueryContext::new(Duration::from_secs(60), 1 << 20);
        let _second = queries.register(TenantId::default(), QueryCaller::default(), text("b"), &other);
        context.child().reserve(700, "test").unwrap();
        context.usage().add_cpu(Duration::from_micros(2_500));
        context
            .usage()
            .add_wait(QueryWaitReason::Thread, Duration::from_secs(7));
        let running = queries.list();
        let info = &running[0];
        assert_eq!((running.len(), &*info.query, &*info.tenant), (2, "a", "3:4"));
        assert_eq!(
            (info.user.as_deref(), info.client.as_deref()),
            (Some("ann"), Some("10.0.0.1:5000"))
        );
        assert_eq!((info.cpu_seconds, info.memory_bytes), (0.002, 700));
        assert_eq!(
            (info.waited_for_thread_seconds, info.waited_for_place_seconds),
            (7.0, 0.0)
        );
        assert!(queries.cancel(info.id) && !queries.cancel(99));
        assert!(context.check().is_err() && other.check().is_ok());
        drop(first);
        assert_eq!(queries.list().len(), 1);
    }
}
