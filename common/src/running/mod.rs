//! The queries that a process works on, as operators see them: who asks what, what it takes, and a way to end one.

mod caller;
mod routes;

pub use caller::Caller;
pub use routes::queries_router;

use crate::contract::{QueryContext, QueryError, WaitFor};
use crate::ids::TenantId;
use metrics::{describe_histogram, histogram};
use parking_lot::Mutex;
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Longer queries are cut after so many characters.
const SHOWN: usize = 2_000;

/// All queries at work, those that wait for their place included.
#[derive(Default)]
pub struct Queries(Mutex<Listed>);

#[derive(Default)]
struct Listed {
    by_id: BTreeMap<u64, Arc<Query>>,
    last: u64,
}

/// A query's text, made when somebody wants to see it.
pub type Text = Box<dyn Fn() -> String + Send + Sync>;

struct Query {
    tenant: TenantId,
    by: Caller,
    text: Text,
    context: QueryContext,
}

/// A query as operators see it.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct Shown {
    pub id: u64,
    /// Account and project
    pub tenant: String,
    pub user: Option<Arc<str>>,
    pub client: Option<String>,
    /// Since it came
    pub seconds: f64,
    pub cpu_seconds: f64,
    pub memory_bytes: usize,
    pub waited_for_place_seconds: f64,
    pub waited_for_thread_seconds: f64,
    pub waited_for_client_seconds: f64,
    pub waited_for_memory_seconds: f64,
    pub query: String,
}

impl Queries {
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

    /// Lists a query until the answer is dropped.
    pub fn begin(self: &Arc<Self>, tenant: TenantId, by: Caller, text: Text, context: &QueryContext) -> AtWork {
        let query = Arc::new(Query {
            tenant,
            by,
            text,
            context: context.clone(),
        });
        let mut listed = self.0.lock();
        listed.last += 1;
        let id = listed.last;
        listed.by_id.insert(id, query.clone());
        AtWork {
            queries: self.clone(),
            id,
            query,
        }
    }

    /// What is at work, the oldest first.
    pub fn list(&self) -> Vec<Shown> {
        // Texts are made without holding up queries that begin or end.
        let all: Vec<(u64, Arc<Query>)> = {
            let listed = self.0.lock();
            listed.by_id.iter().map(|(id, query)| (*id, query.clone())).collect()
        };
        all.iter().map(|(id, query)| query.shown(*id)).collect()
    }

    /// Cancels a query; false if there is none of this id.
    pub fn end(&self, id: u64) -> bool {
        let query = self.0.lock().by_id.get(&id).cloned();
        if let Some(query) = &query {
            tracing::info!(id, query = query.shown_text(), "query cancelled by an admin request");
            query.context.cancel();
        }
        query.is_some()
    }
}

/// A query on the list.
pub struct AtWork {
    queries: Arc<Queries>,
    id: u64,
    query: Arc<Query>,
}

impl AtWork {
    /// Writes a line to the log that says which query failed and why, if that is for operators to mend.
    pub fn log_failure(&self, error: &QueryError) {
        if !matches!(error, QueryError::Storage(_) | QueryError::Unavailable(_)) {
            return;
        }
        let Shown {
            id,
            tenant,
            user,
            client,
            query,
            ..
        } = self.query.shown(self.id);
        tracing::error!(id, tenant, user = user.as_deref(), client, %error, query, "query failed");
    }

    /// Writes a line to the log that says what the query took.
    pub fn log_as_slow(&self, failed: bool) {
        let Shown {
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
        } = self.query.shown(self.id);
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

impl Drop for AtWork {
    fn drop(&mut self) {
        self.queries.0.lock().by_id.remove(&self.id);
        let usage = self.query.context.usage();
        for what in WaitFor::ALL {
            histogram!("vt_query_wait_seconds", "for" => what.name()).record(usage.waited(what));
        }
        histogram!("vt_query_cpu_seconds").record(usage.cpu());
    }
}

impl Query {
    fn shown(&self, id: u64) -> Shown {
        let usage = self.context.usage();
        let waited = |what| seconds(usage.waited(what));
        Shown {
            id,
            tenant: format!("{}:{}", self.tenant.account(), self.tenant.project()),
            user: self.by.user.clone(),
            client: self.by.client.map(|client| client.to_string()),
            seconds: seconds(self.context.elapsed()),
            cpu_seconds: seconds(usage.cpu()),
            memory_bytes: self.context.memory_used(),
            waited_for_place_seconds: waited(WaitFor::Place),
            waited_for_thread_seconds: waited(WaitFor::Thread),
            waited_for_client_seconds: waited(WaitFor::Client),
            waited_for_memory_seconds: waited(WaitFor::Memory),
            query: self.shown_text(),
        }
    }

    fn shown_text(&self) -> String {
        (self.text)().chars().take(SHOWN).collect()
    }
}

/// In whole milliseconds.
fn seconds(time: Duration) -> f64 {
    time.as_millis() as f64 / 1e3
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_are_listed_while_they_are_at_work_and_can_be_ended() {
        let text = |text: &'static str| -> Text { Box::new(|| text.to_owned()) };
        let queries = Queries::new();
        let context = QueryContext::new(Duration::from_secs(60), 1 << 20);
        let by = Caller {
            user: Some("ann".into()),
            client: Some(([10, 0, 0, 1], 5_000).into()),
            ..Caller::default()
        };
        let first = queries.begin(TenantId::new(3, 4), by, text("a"), &context);
        let other = QueryContext::new(Duration::from_secs(60), 1 << 20);
        let _second = queries.begin(TenantId::default(), Caller::default(), text("b"), &other);
        context.part().reserve(700, "test").unwrap();
        context.usage().add_cpu(Duration::from_micros(2_500));
        context.usage().add_wait(WaitFor::Thread, Duration::from_secs(7));
        let listed = queries.list();
        let shown = &listed[0];
        assert_eq!((listed.len(), &*shown.query, &*shown.tenant), (2, "a", "3:4"));
        assert_eq!(
            (shown.user.as_deref(), shown.client.as_deref()),
            (Some("ann"), Some("10.0.0.1:5000"))
        );
        assert_eq!((shown.cpu_seconds, shown.memory_bytes), (0.002, 700));
        assert_eq!(
            (shown.waited_for_thread_seconds, shown.waited_for_place_seconds),
            (7.0, 0.0)
        );
        assert!(queries.end(shown.id) && !queries.end(99));
        assert!(context.check().is_err() && other.check().is_ok());
        drop(first);
        assert_eq!(queries.list().len(), 1);
    }
}
