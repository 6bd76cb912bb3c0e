//! The system under test: the query APIs over a store, served on a local port.

use bytes::Bytes;
use common_base::config::ByteSize;
use common_memory_store::MemoryStore;
use common_model::ids::{RequestId, TenantId};
use common_plan::contract::{BatchWrite, SpanSink, SpanSource};
use common_plan::schedule::QueryThreadPool;
use opentelemetry_proto::tonic::trace::v1::TracesData;
use prost::Message;
use serde_json::Value;
use std::any::Any;
use std::sync::Arc;
use tests::cluster::{Cluster, ClusterLayout};
use tests::http::with_query;
use tests::process::Server;
use tokio::runtime::Runtime;
use vtselect::SelectConfig;
use vtstorage_engine::store::Engine;

/// A per-query memory budget in KiB that is enough only for small queries.
const SMALL_BUDGET_KIB: u64 = 96;

/// A running LogsQL API with its store.
pub struct LogsqlTarget {
    base: String,
    /// The base URL of a second server over the same store, with a small per-query memory budget.
    low_memory_base: String,
    store: Box<dyn TargetBackend>,
    client: reqwest::blocking::Client,
}

/// The write side of the system under test.
trait TargetBackend {
    fn write(&self, account: u32, otlp: Bytes);

    /// Flushes all spans to blocks, if the store has blocks.
    fn flush(&self);
}

/// A store in this process.
struct InProcessBackend {
    sink: Arc<dyn SpanSink>,
    engine: Option<Arc<Engine>>,
    runtime: Runtime,
    _keep: Box<dyn Any>,
}

impl TargetBackend for InProcessBackend {
    fn write(&self, account: u32, otlp: Bytes) {
        let tenant = TenantId::new(account, 0);
        let request_id = RequestId::from_body(tenant, &otlp);
        let batch = BatchWrite {
            tenant,
            request_id,
            otlp,
        };
        let written = self.runtime.block_on(self.sink.write(batch));
        written.expect("the store accepts it");
    }

    fn flush(&self) {
        if let Some(engine) = &self.engine {
            self.runtime.block_on(engine.force_flush()).expect("a flush");
        }
    }
}

/// A cluster of processes.
struct ClusterBackend {
    cluster: Cluster,
    _low_memory_select: Server,
}

impl TargetBackend for ClusterBackend {
    fn write(&self, account: u32, otlp: Bytes) {
        let url = self.cluster.insert[0].url("/insert/opentelemetry/v1/traces");
        let request = tests::http::client().post(url).header("AccountID", account.to_string());
        let response = request
            .header("Content-Type", "application/x-protobuf")
            .body(otlp)
            .send();
        assert_eq!(response.expect("a response").status(), 200);
    }

    fn flush(&self) {
        for node in &self.cluster.storage {
            let (status, body) = node.post("/internal/force_flush", "", b"");
            assert_eq!(status, 200, "{body}");
        }
    }
}

/// An HTTP response.
#[derive(Debug)]
pub struct LogsqlReply {
    pub status: u16,
    pub content_type: String,
    pub body: String,
}

impl LogsqlReply {
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|e| panic!("{e}: {}", self.body))
    }

    /// Returns the lines of a successful response.
    pub fn lines(&self) -> Vec<&str> {
        assert_eq!(self.status, 200, "{}", self.body);
        self.body.lines().collect()
    }
}

impl LogsqlTarget {
    pub fn memory() -> Self {
        let store = Arc::new(MemoryStore::new());
        Self::serve_store(Runtime::new().expect("a runtime"), store, None, Box::new(()))
    }

    pub fn engine() -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let runtime = Runtime::new().expect("a runtime");
        let entered = runtime.enter();
        let engine = crate::open_engine(directory.path(), &["--retentionPeriod=100y"]);
        drop(entered);
        Self::serve_store(runtime, engine.clone(), Some(engine), Box::new(directory))
    }

    fn serve_store<S: SpanSink + SpanSource>(
        runtime: Runtime,
        store: Arc<S>,
        engine: Option<Arc<Engine>>,
        keep: Box<dyn Any>,
    ) -> Self {
        let pool = Arc::new(QueryThreadPool::new("test", 2).expect("threads"));
        let serve = |config: &SelectConfig| {
            let listener = runtime
                .block_on(tokio::net::TcpListener::bind("127.0.0.1:0"))
                .expect("a free port");
            let address = listener.local_addr().expect("its address");
            let router = vtselect::http_router(config, store.clone(), pool.clone(), None);
            runtime.spawn(async move { axum::serve(listener, router).await });
            format!("http://{address}/select/logsql")
        };
        let small = SelectConfig {
            search_max_memory_per_query: ByteSize::kib(SMALL_BUDGET_KIB),
            ..SelectConfig::default()
        };
        Self {
            base: serve(&SelectConfig::default()),
            low_memory_base: serve(&small),
            store: Box::new(InProcessBackend {
                sink: store.clone(),
                engine,
                runtime,
                _keep: keep,
            }),
            client: tests::http::client(),
        }
    }

    /// Runs the storage, insert and select nodes as separate processes.
    pub fn cluster(replication_factor: u8) -> Self {
        let mut layout = ClusterLayout::default().replication_factor(replication_factor);
        layout.storage_flags = vec!["--retentionPeriod=100y".to_owned()];
        let cluster = layout.start();
        let small = cluster.start_extra_select(&[format!("--search.maxMemoryPerQuery={SMALL_BUDGET_KIB}KiB")]);
        Self {
            base: cluster.select[0].url("/select/logsql"),
            low_memory_base: small.url("/select/logsql"),
            store: Box::new(ClusterBackend {
                cluster,
                _low_memory_select: small,
            }),
            client: tests::http::client(),
        }
    }

    /// Flushes all spans to blocks, if the store has blocks.
    pub fn flush(&self) {
        self.store.flush();
    }

    /// Writes OTLP/JSON.
    pub fn write(&self, account: u32, otlp: &Value) {
        let data: TracesData = serde_json::from_value(otlp.clone()).expect("OTLP/JSON");
        self.write_bytes(account, data.encode_to_vec().into());
    }

    /// Writes OTLP protobuf.
    pub fn write_bytes(&self, account: u32, otlp: Bytes) {
        self.store.write(account, otlp);
    }

    pub fn url(&self, path: &str) -> String {
        format!("{}/{path}", self.base)
    }

    pub fn client(&self) -> &reqwest::blocking::Client {
        &self.client
    }

    /// Sends a `GET` request, and URL-encodes the parameters.
    pub fn get(&self, path: &str, params: &[(&str, &str)]) -> LogsqlReply {
        self.get_as(0, path, params)
    }

    pub fn get_as(&self, account: u32, path: &str, params: &[(&str, &str)]) -> LogsqlReply {
        let request = self.client.get(with_query(&self.url(path), params.iter().copied()));
        let request = request.header("AccountID", account.to_string());
        reply(request.send().unwrap_or_else(|e| panic!("{path}: {e}")))
    }

    /// Like [`Self::get_as`], but with a small memory budget for the query.
    pub fn get_with_small_budget(&self, account: u32, path: &str, params: &[(&str, &str)]) -> LogsqlReply {
        let url = with_query(&format!("{}/{path}", self.low_memory_base), params.iter().copied());
        let request = self.client.get(url).header("AccountID", account.to_string());
        reply(request.send().unwrap_or_else(|e| panic!("{path}: {e}")))
    }

    /// Sends a `POST` request, with the parameters encoded into the URL.
    pub fn post(&self, path: &str, params: &[(&str, &str)], content_type: &str, body: &str) -> LogsqlReply {
        let request = self.client.post(with_query(&self.url(path), params.iter().copied()));
        reply(
            request
                .header("Content-Type", content_type)
                .body(body.to_owned())
                .send()
                .expect("a response"),
        )
    }

    /// Runs a query without a time range and returns its lines, sorted.
    pub fn lines(&self, query: &str) -> Vec<String> {
        let reply = self.get("query", &[("query", query)]);
        assert_eq!(reply.status, 200, "{query}: {}", reply.body);
        let mut lines: Vec<String> = reply.body.lines().map(str::to_owned).collect();
        lines.sort();
        lines
    }
}

pub fn reply(response: reqwest::blocking::Response) -> LogsqlReply {
    let content_type = response.headers().get("content-type");
    let content_type = content_type.and_then(|value| value.to_str().ok()).unwrap_or_default();
    let content_type = content_type.to_owned();
    let status = response.status().as_u16();
    let body = response.text().expect("a body");
    LogsqlReply {
        status,
        content_type,
        body,
    }
}
