//! Tests the bytes that a client receives on a socket if a stream fails after its first rows.

use crate::SelectConfig;
use crate::router::http_router;
use axum::body::Body;
use common_base::tls::client_config;
use common_macros::boxed_async;
use common_model::ids::{SpanId, TraceId};
use common_model::span::Span;
use common_model::time::UnixNanos;
use common_plan::contract::{QueryContext, QueryError, QueryResultStream, SpanSource};
use common_plan::query::QueryPlan;
use common_plan::schedule::QueryThreadPool;
use common_server::http::{ConnectionLimits, HttpApp, PathPrefix, ServerLifecycle, serve};
use common_server::http_client;
use flate2::read::GzDecoder;
use futures::{StreamExt as _, stream};
use std::io::Read as _;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket};

const ROWS: usize = 64;
/// Each row fills a chunk of the response, so all are sent before the failure.
const ROW_BYTES: usize = 64 << 10;
const CAUSE: &str = "the node is down";
const QUERY: &str = "/select/logsql/query?query=*%7Cfields+name";

/// Dropping a pool waits for its jobs, and a streaming one waits for the test to read the response.
static POOL: LazyLock<Arc<QueryThreadPool>> = LazyLock::new(|| QueryThreadPool::new("test", 2).unwrap().into());

/// A source that returns its spans, and then fails if `fails` is set.
struct BreakingSource {
    fails: bool,
}

#[boxed_async]
impl SpanSource for BreakingSource {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        let span = |id: u8| Span {
            trace_id: TraceId([id; 16]),
            span_id: SpanId([id; 8]),
            start: UnixNanos::from_secs(1_700_000_000),
            name: "x".repeat(ROW_BYTES).into(),
            ..Span::default()
        };
        let spans = Vec::from_iter((1..=ROWS as u8).map(span));
        let rows = common_memory_store::evaluate_plan(&plan, &spans, &context);
        let failure = self.fails.then(|| Err(QueryError::Unavailable(CAUSE.to_owned())));
        Ok(stream::iter([rows].into_iter().chain(failure)).boxed())
    }
}

async fn start_server(source: BreakingSource) -> SocketAddr {
    let router = http_router(&SelectConfig::default(), Arc::new(source), POOL.clone(), None);
    let app = HttpApp::new(router, PathPrefix::default());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    let lifecycle = ServerLifecycle::new();
    tokio::spawn(serve("test", listener, app, lifecycle, ConnectionLimits::DEFAULT));
    addr
}

/// The decoded body of a response.
struct ReceivedBody {
    text: String,
    /// False if the protocol has signaled a failure.
    ends_regularly: bool,
}

impl ReceivedBody {
    fn assert_failed_after(&self, lines: usize, error_line_start: &str, case: &str) {
        let last = self.text.lines().last().unwrap_or_default();
        let is_error = last.starts_with(error_line_start) && last.ends_with(CAUSE);
        assert!(is_error, "{case}: {last:.200}");
        assert_eq!(self.text.lines().count(), lines + 1, "{case}");
    }
}

async fn get_http1(addr: SocketAddr, path: &str, version: &str, encoding: &str) -> ReceivedBody {
    let socket = TcpSocket::new_v4().unwrap();
    // The server must still have unsent rows when the query fails.
    socket.set_recv_buffer_size(64 << 10).unwrap();
    let mut client = socket.connect(addr).await.unwrap();
    let headers = format!("Host: test\r\nConnection: close\r\nAccept-Encoding: {encoding}\r\n");
    let request = format!("GET {path} HTTP/{version}\r\n{headers}\r\n");
    client.write_all(request.as_bytes()).await.unwrap();
    let mut response = Vec::new();
    client.read_to_end(&mut response).await.unwrap();

    let (head, body) = split_at_separator(&response, b"\r\n\r\n").unwrap();
    let head = String::from_utf8_lossy(head);
    assert!(head.starts_with(&format!("HTTP/{version} 200")), "{head}");
    let (body, ends_regularly) = if head.contains("transfer-encoding: chunked") {
        join_chunks(body)
    } else {
        (body.to_vec(), true)
    };
    let mut text = String::new();
    if head.contains("content-encoding: gzip") {
        GzDecoder::new(body.as_slice()).read_to_string(&mut text).unwrap();
    } else {
        text = String::from_utf8(body).unwrap();
    }
    ReceivedBody { text, ends_regularly }
}

fn split_at_separator<'b>(bytes: &'b [u8], separator: &[u8]) -> Option<(&'b [u8], &'b [u8])> {
    let index = bytes.windows(separator.len()).position(|window| window == separator)?;
    Some((&bytes[..index], &bytes[index + separator.len()..]))
}

/// Returns the content of a chunked body, and whether it has the final chunk.
fn join_chunks(mut body: &[u8]) -> (Vec<u8>, bool) {
    let mut content = Vec::new();
    while let Some((size, rest)) = split_at_separator(body, b"\r\n") {
        let size = usize::from_str_radix(str::from_utf8(size).unwrap(), 16).unwrap();
        if size == 0 {
            return (content, true);
        }
        content.extend_from_slice(&rest[..size]);
        body = &rest[size + 2..];
    }
    (content, false)
}

async fn get_http2(addr: SocketAddr, path: &str) -> ReceivedBody {
    let builder = http_client::builder(client_config(None).unwrap()).http2_prior_knowledge();
    // Flow control must hold rows back when the query fails.
    let client = builder.http2_initial_stream_window_size(16 << 10).build().unwrap();
    let response = client.get(format!("http://{addr}{path}")).send().await.unwrap();
    let mut chunks = Body::new(reqwest::Body::from(response)).into_data_stream();
    let mut received = ReceivedBody {
        text: String::new(),
        ends_regularly: true,
    };
    while received.ends_regularly
        && let Some(chunk) = chunks.next().await
    {
        match chunk {
            Ok(chunk) => received.text.push_str(str::from_utf8(&chunk).unwrap()),
            Err(_) => received.ends_regularly = false,
        }
    }
    received
}

#[tokio::test]
async fn a_failed_stream_ends_with_an_error_line_and_is_aborted_where_the_protocol_can() {
    let addr = start_server(BreakingSource { fails: true }).await;
    for (path, lines, error_line_start) in [
        (QUERY, ROWS, "ERROR: the response is incomplete: "),
        (&format!("{QUERY}&format=csv"), ROWS + 1, "\"ERROR: the response"),
        ("/select/logsql/tail?query=*", 0, "ERROR: the response"),
    ] {
        for (version, encoding) in [
            ("1.0", "identity"),
            ("1.0", "gzip"),
            ("1.1", "identity"),
            ("1.1", "gzip"),
        ] {
            let case = format!("{path} over HTTP/{version} as {encoding}");
            let body = get_http1(addr, path, version, encoding).await;
            body.assert_failed_after(lines, error_line_start, &case);
            assert_eq!(body.ends_regularly, version == "1.0", "{case}");
        }
        let body = get_http2(addr, path).await;
        body.assert_failed_after(lines, error_line_start, path);
        assert!(!body.ends_regularly, "{path}");
    }
}

#[tokio::test]
async fn a_complete_stream_ends_regularly() {
    let addr = start_server(BreakingSource { fails: false }).await;
    for body in [
        get_http1(addr, QUERY, "1.0", "identity").await,
        get_http1(addr, QUERY, "1.1", "gzip").await,
        get_http2(addr, QUERY).await,
    ] {
        assert_eq!((body.text.lines().count(), body.ends_regularly), (ROWS, true));
    }
}
