//! Tests long-running queries: queuing, timeouts, and cancellation when the client disconnects.

use super::target::{LogsqlReply, reply};
use common_base::config::Period;
use common_plan::contract::{QueryContext, QueryError, QueryResultStream, SpanSource};
use common_plan::query::QueryPlan;
use common_plan::schedule::QueryThreadPool;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use serde_json::json;
use std::io::Write as _;
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use vtselect::SelectConfig;

/// Timeout for events that do not depend on a timer.
const EVENT_TIMEOUT: Duration = Duration::from_secs(60);

/// Maximum number of events that the test has not received yet.
const EVENT_CHANNEL_CAPACITY: usize = 16;

/// An event in the lifecycle of a query.
#[derive(Debug, PartialEq)]
enum QueryLifecycleEvent {
    Started,
    Ended,
}

/// Reports the end of a query when dropped.
struct QueryEndGuard(Sender<QueryLifecycleEvent>);

impl Drop for QueryEndGuard {
    fn drop(&mut self) {
        let _ = self.0.try_send(QueryLifecycleEvent::Ended);
    }
}

/// A source whose queries end only when they are canceled.
struct EndlessSource(Sender<QueryLifecycleEvent>);

impl SpanSource for EndlessSource {
    fn query(&self, _: QueryPlan, context: QueryContext) -> BoxFuture<'_, Result<QueryResultStream, QueryError>> {
        self.0.try_send(QueryLifecycleEvent::Started).expect("room");
        let running = QueryEndGuard(self.0.clone());
        let end = async move {
            let _running = running;
            loop {
                context.check()?;
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        };
        Box::pin(async move { Ok(futures::stream::once(end).boxed()) })
    }
}

struct EndlessQueryServer {
    address: SocketAddr,
    events: Receiver<QueryLifecycleEvent>,
    runtime: Runtime,
}

impl EndlessQueryServer {
    /// Starts a server that runs one query at a time. Other queries wait for at most `max_queue_duration`.
    fn new(max_queue_duration: Period) -> Self {
        let runtime = Runtime::new().expect("a runtime");
        let (send, events) = channel(EVENT_CHANNEL_CAPACITY);
        let config = SelectConfig {
            search_max_concurrent_requests: 1,
            search_max_queue_duration: max_queue_duration,
            ..SelectConfig::default()
        };
        let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0"));
        let listener = listener.expect("a free port");
        let address = listener.local_addr().expect("its address");
        let pool = Arc::new(QueryThreadPool::new("test", 2).expect("threads"));
        let entered = runtime.enter();
        let router = vtselect::http_router(&config, Arc::new(EndlessSource(send)), pool, None);
        drop(entered);
        runtime.spawn(async move { axum::serve(listener, router).await });
        Self {
            address,
            events,
            runtime,
        }
    }

    /// Sends a request without reading the response.
    fn start_request(&self, path: &str) -> TcpStream {
        let mut connection = TcpStream::connect(self.address).expect("a connection");
        let request = format!("GET /select/logsql/{path} HTTP/1.1\r\nHost: localhost\r\n\r\n");
        connection.write_all(request.as_bytes()).expect("a request");
        connection
    }

    fn get(&self, path: &str) -> LogsqlReply {
        let client = tests::http::client();
        let url = format!("http://{}/select/logsql/{path}", self.address);
        reply(client.get(url).send().expect("a response"))
    }

    fn next_event(&mut self) -> QueryLifecycleEvent {
        let event = async { tokio::time::timeout(EVENT_TIMEOUT, self.events.recv()).await };
        self.runtime.block_on(event).expect("a step in time").expect("a step")
    }
}

#[test]
fn query_that_times_out_in_the_queue_gets_503() {
    let mut server = EndlessQueryServer::new("1ms".parse().expect("a period"));
    let _running = server.start_request("query?query=*");
    assert_eq!(server.next_event(), QueryLifecycleEvent::Started);
    let rejected = server.get("hits?query=*");
    assert_eq!(
        (rejected.status, rejected.content_type.as_str()),
        (503, "text/plain; charset=utf-8"),
        "{}",
        rejected.body
    );
    assert!(
        rejected
            .body
            .contains("in the queue; see --search.maxConcurrentRequests"),
        "{}",
        rejected.body
    );
    let rejected = server.get("stats_query?query=*|count()");
    let error = rejected.json();
    assert_eq!(
        (rejected.status, &error["status"], &error["errorType"]),
        (503, &json!("error"), &json!("503"))
    );
}

#[test]
fn client_disconnect_cancels_its_query_and_frees_the_slot() {
    let mut server = EndlessQueryServer::new(Period::from_secs(600));
    for path in [
        "query?query=*",
        "stats_query?query=*|count()",
        "facets?query=*",
        "field_names?query=*",
    ] {
        let connection = server.start_request(path);
        assert_eq!(server.next_event(), QueryLifecycleEvent::Started, "{path}");
        drop(connection);
        assert_eq!(server.next_event(), QueryLifecycleEvent::Ended, "{path}");
    }
}

#[test]
fn query_is_canceled_at_its_timeout() {
    let mut server = EndlessQueryServer::new(Period::from_secs(600));
    // The timeout is long enough for the query to start on a busy machine.
    let reply = server.get("query?query=*&timeout=500ms");
    assert_eq!(reply.status, 503, "{}", reply.body);
    assert_eq!(server.next_event(), QueryLifecycleEvent::Started);
    assert_eq!(server.next_event(), QueryLifecycleEvent::Ended);
    let reply = server.get("stats_query?query=*|count()&timeout=0.5");
    assert_eq!((reply.status, &reply.json()["errorType"]), (503, &json!("503")));
}
