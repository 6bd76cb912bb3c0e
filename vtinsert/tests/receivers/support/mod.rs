//! Shared test fixtures: a node with real sockets, a recording sink, and request builders.
#![allow(dead_code, unreachable_pub, reason = "each test file uses a part of it")]

pub mod arbitrary;
pub mod client;

use common_model::time::UnixNanos;
use common_plan::contract::{BatchWrite, SpanSink, WriteError};
use common_server::http::{ConnectionLimits, HttpApp, PathPrefix, ServerLifecycle, serve};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue};
pub use opentelemetry_proto::tonic::trace::v1::Span;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans};
use prost::Message;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;
use vtinsert::{InsertConfig, RetentionWindow, SpanReceiver};

pub const WINDOW: RetentionWindow = RetentionWindow {
    past: Duration::from_secs(7 * 86_400),
    future: Duration::from_secs(2 * 86_400),
};

const LIMITS: ConnectionLimits = ConnectionLimits {
    idle_timeout: Duration::from_secs(60),
    drain_timeout: Duration::ZERO,
    max_connections: 1_000,
    ..ConnectionLimits::DEFAULT
};

/// A sink that records batches, and can be made to fail or block.
pub struct RecordingSink {
    batches: Mutex<Vec<BatchWrite>>,
    error: Mutex<Option<WriteError>>,
    gate: Semaphore,
    started: watch::Sender<usize>,
}

impl RecordingSink {
    /// Waits until `writes` writes have started, whether or not they have completed.
    pub async fn wait_for_started(&self, writes: usize) {
        self.started
            .subscribe()
            .wait_for(|started| *started >= writes)
            .await
            .unwrap();
    }

    pub fn batches(&self) -> Vec<BatchWrite> {
        self.batches.lock().unwrap().clone()
    }

    /// Makes all subsequent writes fail.
    pub fn fail(&self, error: WriteError) {
        *self.error.lock().unwrap() = Some(error);
    }

    /// Blocks all writes until [`Self::release`] is called.
    pub async fn hold(&self) {
        self.gate.acquire_many(1000).await.unwrap().forget();
    }

    pub fn release(&self) {
        self.gate.add_permits(1000);
    }

    /// Returns the spans of all batches, in order.
    pub fn spans(&self) -> Vec<Span> {
        self.batches()
            .iter()
            .flat_map(|batch| decode_spans(&batch.otlp))
            .collect()
    }
}

#[common_macros::boxed_async]
impl SpanSink for RecordingSink {
    async fn write(&self, batch: BatchWrite) -> Result<(), WriteError> {
        self.started.send_modify(|started| *started += 1);
        let _permit = self.gate.acquire().await.unwrap();
        if let Some(error) = self.error.lock().unwrap().clone() {
            return Err(error);
        }
        self.batches.lock().unwrap().push(batch);
        Ok(())
    }
}

/// Receivers listening on free loopback ports. Stopped on drop.
pub struct TestReceiverNode {
    pub http: SocketAddr,
    pub grpc: SocketAddr,
    pub sink: Arc<RecordingSink>,
    tasks: Vec<JoinHandle<()>>,
}

impl TestReceiverNode {
    pub async fn start() -> Self {
        Self::with_config(InsertConfig::default()).await
    }

    pub async fn with_config(config: InsertConfig) -> Self {
        Self::with_window(config, WINDOW).await
    }

    pub async fn with_window(config: InsertConfig, window: RetentionWindow) -> Self {
        let sink = Arc::new(RecordingSink {
            batches: Mutex::default(),
            error: Mutex::default(),
            gate: Semaphore::new(1000),
            started: watch::Sender::new(0),
        });
        let mut limits = LIMITS;
        config.raise_connection_limits(&mut limits);
        let receiver = SpanReceiver::new(config, window, sink.clone());
        let http = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let grpc = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let http_addr = http.local_addr().unwrap();
        let grpc_addr = grpc.local_addr().unwrap();
        let lifecycle = ServerLifecycle::new();
        let app = HttpApp::new(receiver.routes(&lifecycle).await, PathPrefix::default());
        let tasks = vec![
            tokio::spawn(serve("http", http, app.clone(), lifecycle.clone(), limits)),
            tokio::spawn(serve("grpc", grpc, app, lifecycle, limits)),
        ];
        Self {
            http: http_addr,
            grpc: grpc_addr,
            sink,
            tasks,
        }
    }
}

impl Drop for TestReceiverNode {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

pub fn now() -> u64 {
    UnixNanos::now().0
}

/// Returns a valid span that starts now.
pub fn span(id: u64) -> Span {
    Span {
        trace_id: u128::from(id).to_be_bytes().to_vec(),
        span_id: id.to_be_bytes().to_vec(),
        name: format!("span {id}"),
        kind: 2,
        start_time_unix_nano: now(),
        end_time_unix_nano: now() + 1_000_000,
        attributes: vec![
            attribute("http.request.method", Value::StringValue("GET".into())),
            attribute("http.response.status_code", Value::IntValue(200)),
        ],
        ..Span::default()
    }
}

pub fn attribute(key: &str, value: Value) -> KeyValue {
    KeyValue {
        key: key.into(),
        value: Some(AnyValue { value: Some(value) }),
        ..KeyValue::default()
    }
}

pub fn request(spans: Vec<Span>) -> ExportTraceServiceRequest {
    ExportTraceServiceRequest {
        resource_spans: vec![ResourceSpans {
            scope_spans: vec![ScopeSpans {
                spans,
                ..ScopeSpans::default()
            }],
            ..ResourceSpans::default()
        }],
    }
}

/// Encodes a protobuf request with `count` valid spans.
pub fn body(count: u64) -> Vec<u8> {
    request((1..=count).map(span).collect()).encode_to_vec()
}

pub fn decode_spans(otlp: &[u8]) -> Vec<Span> {
    let request = ExportTraceServiceRequest::decode(otlp).unwrap();
    request
        .resource_spans
        .into_iter()
        .flat_map(|r| r.scope_spans)
        .flat_map(|s| s.spans)
        .collect()
}
