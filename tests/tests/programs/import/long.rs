//! Imports from a real Jaeger, and into a cluster.

use super::{assert_counts, assert_fails_with, assert_same_spans, history, history_start, run_import, stored_spans};
use common_model::span::{Span, SpanKind, StatusCode};
use serde_json::{Value, json};
use std::io::ErrorKind;
use std::net::TcpListener;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tests::cluster::ClusterLayout;
use tests::contract_suite::encode;
use tests::process::{ServerOptions, TEST_TIMEOUT};

/// Jaeger with in-memory storage, on free loopback ports. It is killed on drop.
struct JaegerProcess {
    child: Child,
    query_url: String,
    zipkin_url: String,
}

impl JaegerProcess {
    /// Returns `None` and reports the test as skipped if Jaeger is not installed.
    fn start() -> Option<Self> {
        let listeners = [(); 6].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let [query, query_grpc, zipkin, collector, admin, sampling] =
            listeners.map(|listener| listener.local_addr().unwrap());
        let mut command = Command::new("jaeger-all-in-one");
        command
            .env_clear()
            .envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        // Otherwise Jaeger traces its own queries.
        command.env("JAEGER_DISABLED", "true");
        command.args([
            format!("--query.http-server.host-port={query}"),
            format!("--query.grpc-server.host-port={query_grpc}"),
            format!("--collector.zipkin.host-port={zipkin}"),
            format!("--collector.grpc-server.host-port={collector}"),
            format!("--reporter.grpc.host-port={collector}"),
            format!("--admin.http.host-port={admin}"),
            format!("--http-server.host-port={sampling}"),
        ]);
        command.args([
            "--collector.http-server.host-port=127.0.0.1:0",
            "--processor.jaeger-binary.server-host-port=127.0.0.1:0",
            "--processor.jaeger-compact.server-host-port=127.0.0.1:0",
            "--processor.zipkin-compact.server-host-port=127.0.0.1:0",
            "--collector.queue-size=100000",
            "--log-level=error",
        ]);
        match command.stdin(Stdio::null()).spawn() {
            Ok(child) => Some(Self {
                child,
                query_url: format!("http://{query}"),
                zipkin_url: format!("http://{zipkin}/api/v2/spans"),
            }),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                common_testing::skip::skip_test("needs jaeger-all-in-one");
                None
            }
            Err(error) => panic!("cannot start Jaeger: {error}"),
        }
    }

    /// Sends the spans, and returns Jaeger's download of them once it has stored them all.
    fn store(&self, spans: &[Span]) -> String {
        let body = Value::from_iter(spans.iter().map(to_zipkin)).to_string();
        wait_for(|| {
            tests::http::client()
                .post(&self.zipkin_url)
                .header("Content-Type", "application/json")
                .body(body.clone())
                .send()
                .ok()?
                .error_for_status()
                .ok()
        });
        let search = format!("{}/api/traces?service=shop&limit=100000&start=1", self.query_url);
        wait_for(|| {
            let download = tests::http::get_ok(&search).ok()?.text().ok()?;
            (download.matches("operationName").count() == spans.len()).then_some(download)
        })
    }
}

impl Drop for JaegerProcess {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn wait_for<T>(mut poll: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + TEST_TIMEOUT;
    loop {
        if let Some(value) = poll() {
            return value;
        }
        assert!(Instant::now() < deadline, "Jaeger does not respond as expected");
        std::thread::sleep(Duration::from_millis(100));
    }
}

fn to_zipkin(span: &Span) -> Value {
    json!({
        "traceId": span.trace_id.to_string(),
        "id": span.span_id.to_string(),
        "parentId": span.parent_span_id.map(|id| id.to_string()),
        "name": &*span.name,
        "kind": "SERVER",
        "timestamp": span.start.0 / 1_000,
        "duration": span.duration_nanos() / 1_000,
        "localEndpoint": {"serviceName": span.service_name()},
        "tags": {"order": span.attributes[0].value.to_text(), "error": "true"},
    })
}

#[test]
fn a_real_jaeger_and_its_download_yield_every_span() {
    let Some(jaeger) = JaegerProcess::start() else {
        return;
    };
    let start = history_start();
    let mut spans = history(start, 3_000, 500);
    let folder = tempfile::tempdir().unwrap();
    let download = folder.path().join("traces.json");
    std::fs::write(&download, jaeger.store(&spans)).unwrap();
    for span in &mut spans {
        span.kind = SpanKind::SERVER;
        span.status_code = StatusCode::ERROR;
    }
    let day = start.day().to_string();
    let from_api = ["--jaeger", &jaeger.query_url, "--start", &day, "--searchLimit", "100"];
    for arguments in [&from_api[..], &[download.to_str().unwrap()]] {
        let target = ServerOptions::default().start();
        assert_counts(&run_import(&target, arguments), [spans.len(), 0, 0]);
        let mut stored = stored_spans(&target);
        for span in &mut stored {
            // Jaeger adds this tag to every span that it receives.
            span.attributes
                .retain(|attribute| &*attribute.key != "internal.span.format");
        }
        assert_same_spans(&stored, &spans);
    }
}

#[test]
fn a_cluster_imports_through_an_insert_node() {
    let cluster = ClusterLayout::default().start();
    cluster.wait_in_sync();
    let mut spans = history(history_start(), 1_500, 0);
    spans.iter_mut().for_each(|span| span.set_weight(20));
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("spans.pb");
    std::fs::write(&path, encode(&spans)).unwrap();
    let file = [path.to_str().unwrap()];
    assert_fails_with(&run_import(&cluster.select[0], &file), "needs a vtinsert");
    for _ in 0..2 {
        assert_counts(&run_import(&cluster.insert[0], &file), [spans.len(), 0, 0]);
        assert_same_spans(&stored_spans(&cluster.select[0]), &spans);
    }
}
