use super::*;
use crate::access::{AccessRequirement, Permission, RoutePermissions};
use axum::Router;
use axum::body::Body;
use axum::http::{Method, Request, StatusCode};
use axum::routing::{get, post};
use common_base::config::{EffectiveFlags, LoadOutcome, load};
use common_base::telemetry::MetricsRegistry;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

fn app(lifecycle: &ServerLifecycle, prefix: &str, more: Router) -> HttpApp {
    let Ok(LoadOutcome::Run(_, flags)) = load::<HttpConfig>(clap::Command::new("test"), [], []) else {
        panic!("the defaults are valid")
    };
    let metrics = MetricsRegistry::detached("test", "1.2.3").unwrap();
    let operational = OperationalState {
        has_users: false,
        lifecycle: lifecycle.clone(),
        metrics,
        flags: Arc::<EffectiveFlags>::new(flags),
    };
    HttpApp::new(operational_router(operational).merge(more), prefix.parse().unwrap())
}

async fn send(app: &HttpApp, method: Method, uri: &str) -> (StatusCode, String) {
    let request = Request::builder().method(method).uri(uri).body(Body::empty()).unwrap();
    let response = app.clone().handle(request).await.unwrap();
    let status = response.status();
    let body = axum::body::to_bytes(response.into_body(), 1 << 20).await.unwrap();
    (status, String::from_utf8(body.to_vec()).unwrap())
}

#[tokio::test]
async fn operational_endpoints_respond() {
    let lifecycle = ServerLifecycle::new();
    let app = app(&lifecycle, "", Router::new());
    assert_eq!(
        send(&app, Method::GET, "/health").await,
        (StatusCode::OK, "OK".to_owned())
    );
    assert_eq!(send(&app, Method::GET, "//-//ready").await.0, StatusCode::OK);
    assert_eq!(send(&app, Method::GET, "/ping").await.0, StatusCode::NO_CONTENT);
    assert_eq!(send(&app, Method::GET, "/ping?verbose=true").await.0, StatusCode::OK);
    let (_, flags) = send(&app, Method::GET, "/flags").await;
    assert!(flags.contains("-http.shutdownDelay=\"0s\" # default\n"), "{flags}");
    let (_, metrics) = send(&app, Method::GET, "/metrics").await;
    assert!(
        metrics.contains("vt_app_version{app=\"test\",version=\"1.2.3\",commit=\"unknown\"} 1\n"),
        "{metrics}"
    );
}

#[test]
fn load_balancer_probes_count_as_health_checks() {
    let permissions = RoutePermissions::new(OPERATIONAL_REQUIRED_PERMISSIONS);
    for probe in ["/health", "/grpc.health.v1.Health/Check", "/AWS.ALB/healthcheck"] {
        assert_eq!(permissions.for_path(probe), AccessRequirement::Health, "{probe}");
    }
}

#[tokio::test]
async fn health_check_fails_before_the_server_stops() {
    let lifecycle = ServerLifecycle::new();
    let app = app(&lifecycle, "", Router::new());
    lifecycle.enter(ServerPhase::Leaving);
    assert_eq!(
        send(&app, Method::GET, "/health").await.0,
        StatusCode::SERVICE_UNAVAILABLE
    );
    assert_eq!(
        send(&app, Method::GET, "/-/ready").await.0,
        StatusCode::SERVICE_UNAVAILABLE
    );
    assert_eq!(send(&app, Method::GET, "/-/healthy").await.0, StatusCode::OK);
}

#[tokio::test]
async fn process_marked_not_ready_is_still_healthy() {
    let lifecycle = ServerLifecycle::new();
    let app = app(&lifecycle, "", Router::new());
    lifecycle.set_not_ready_reason(Some("it misses something".to_owned()));
    let (status, text) = send(&app, Method::GET, "/-/ready").await;
    assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
    assert!(text.contains("it misses something"), "{text}");
    assert_eq!(send(&app, Method::GET, "/health").await.0, StatusCode::OK);
    lifecycle.set_not_ready_reason(None);
    assert_eq!(send(&app, Method::GET, "/-/ready").await.0, StatusCode::OK);
}

#[tokio::test]
async fn errors_name_the_unknown_path_or_method() {
    let app = app(
        &ServerLifecycle::new(),
        "",
        Router::new().route("/post", post(async || "done")),
    );
    assert_eq!(
        send(&app, Method::GET, "/no/such?x=1").await,
        (StatusCode::NOT_FOUND, "unsupported path: /no/such\n".to_owned())
    );
    assert_eq!(
        send(&app, Method::GET, "/post").await,
        (
            StatusCode::METHOD_NOT_ALLOWED,
            "method GET is not allowed for /post\n".to_owned()
        )
    );
    assert_eq!(send(&app, Method::POST, "/post").await.0, StatusCode::OK);
}

#[tokio::test]
async fn root_redirects_to_the_web_ui_and_still_accepts_spans() {
    let routes = Router::new().route("/", post(async || "taken"));
    let app = HttpApp::new(routes, "/vt".parse().unwrap()).with_home(Some("ui/"));
    for path in ["/vt", "/vt/"] {
        assert_eq!(send(&app, Method::GET, path).await.0, StatusCode::TEMPORARY_REDIRECT);
        assert_eq!(
            send(&app, Method::POST, path).await,
            (StatusCode::OK, "taken".to_owned())
        );
    }
}

#[tokio::test]
async fn path_prefix_is_required() {
    let app = app(&ServerLifecycle::new(), "/vt", Router::new());
    assert_eq!(send(&app, Method::GET, "/vt/health").await.0, StatusCode::OK);
    assert_eq!(
        send(&app, Method::GET, "/health").await.1,
        "unsupported path: /health. Paths must start with /vt (--http.pathPrefix)\n"
    );
}

const LIMITS: ConnectionLimits = ConnectionLimits {
    max_connections: 1_000,
    ..ConnectionLimits::DEFAULT
};

/// Starts a server. The join handle completes when the server has drained.
async fn start(
    app: HttpApp,
    lifecycle: &ServerLifecycle,
    drain: Duration,
) -> (SocketAddr, tokio::task::JoinHandle<()>) {
    let drain_timeout = drain;
    start_with_limits(
        app,
        lifecycle,
        ConnectionLimits {
            drain_timeout,
            ..LIMITS
        },
    )
    .await
}

async fn start_with_limits(
    app: HttpApp,
    lifecycle: &ServerLifecycle,
    limits: ConnectionLimits,
) -> (SocketAddr, tokio::task::JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    (
        addr,
        tokio::spawn(serve("test", listener, app, lifecycle.clone(), limits)),
    )
}

async fn request(addr: SocketAddr, path: &str) -> TcpStream {
    let mut stream = TcpStream::connect(addr).await.unwrap();
    stream
        .write_all(format!("GET {path} HTTP/1.1\r\nHost: test\r\n\r\n").as_bytes())
        .await
        .unwrap();
    stream
}

#[tokio::test]
async fn a_stream_that_a_shutdown_cuts_does_not_end_regularly_over_http_1_0() {
    use futures::{StreamExt as _, stream};
    let endless = get(async || {
        let first = stream::iter([Ok::<_, std::io::Error>("first\n")]);
        Body::from_stream(first.chain(stream::pending()))
    });
    let routes = Router::new().route("/endless", endless);
    let routes = routes.layer(axum::middleware::map_response(append_stream_errors));
    let lifecycle = ServerLifecycle::new();
    let (addr, server) = start(app(&lifecycle, "", routes), &lifecycle, Duration::ZERO).await;
    let mut client = TcpStream::connect(addr).await.unwrap();
    client.write_all(b"GET /endless HTTP/1.0\r\n\r\n").await.unwrap();
    client.read_u8().await.unwrap();
    lifecycle.enter(ServerPhase::Draining);
    server.await.unwrap();
    let error = client.read_to_end(&mut Vec::new()).await.unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset);
}

#[tokio::test]
async fn requests_in_flight_finish_during_drain() {
    let started = Arc::new(Notify::new());
    let finish = Arc::new(Notify::new());
    let slow = get({
        let started = started.clone();
        let finish = finish.clone();
        async move || {
            started.notify_one();
            finish.notified().await;
            "finished"
        }
    });
    let lifecycle = ServerLifecycle::new();
    let app = app(&lifecycle, "", Router::new().route("/slow", slow));
    let (addr, server) = start(app, &lifecycle, Duration::from_secs(60)).await;
    let idle = TcpStream::connect(addr).await.unwrap();
    let mut stream = request(addr, "/slow").await;
    started.notified().await;
    lifecycle.enter(ServerPhase::Draining);
    while TcpStream::connect(addr).await.is_ok() {
        tokio::task::yield_now().await;
    }
    finish.notify_one();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    assert!(
        response.starts_with("HTTP/1.1 200 OK") && response.ends_with("finished"),
        "{response}"
    );
    drop(idle);
    server.await.unwrap();
}

#[tokio::test]
async fn requests_are_aborted_after_the_drain_timeout() {
    let started = Arc::new(Notify::new());
    let stuck = get({
        let started = started.clone();
        async move || {
            started.notify_one();
            std::future::pending::<()>().await;
        }
    });
    let lifecycle = ServerLifecycle::new();
    let app = app(&lifecycle, "", Router::new().route("/stuck", stuck));
    let (addr, server) = start(app, &lifecycle, Duration::ZERO).await;
    let mut stream = request(addr, "/stuck").await;
    started.notified().await;
    lifecycle.enter(ServerPhase::Draining);
    server.await.unwrap();
    let mut response = Vec::new();
    // A connection reset is as acceptable as a clean close.
    let _ = stream.read_to_end(&mut response).await;
    assert!(response.is_empty());
}

#[tokio::test]
async fn connection_survives_an_unread_request_body() {
    let started = Arc::new(Notify::new());
    let ignore_body = post({
        let started = started.clone();
        async move || {
            started.notify_one();
            "heard"
        }
    });
    let lifecycle = ServerLifecycle::new();
    let app = app(&lifecycle, "", Router::new().route("/deaf", ignore_body));
    let (addr, _server) = start(app, &lifecycle, Duration::ZERO).await;
    let mut stream = TcpStream::connect(addr).await.unwrap();
    let head = b"POST /deaf HTTP/1.1\r\nHost: test\r\nContent-Length: 4\r\n\r\n";
    stream.write_all(head).await.unwrap();
    started.notified().await;
    let rest = b"bodyGET /ping HTTP/1.1\r\nHost: test\r\nConnection: close\r\n\r\n";
    stream.write_all(rest).await.unwrap();
    let mut responses = String::new();
    stream.read_to_string(&mut responses).await.unwrap();
    assert!(
        responses.contains("heard") && responses.contains("HTTP/1.1 204"),
        "{responses}"
    );
}

#[tokio::test]
async fn urls_may_contain_unencoded_quotes() {
    let echo = get(async |uri: axum::http::Uri| uri.query().unwrap_or_default().to_owned());
    let lifecycle = ServerLifecycle::new();
    let app = app(&lifecycle, "", Router::new().route("/echo", echo));
    let (addr, _server) = start(app, &lifecycle, Duration::ZERO).await;
    let mut stream = request(addr, "/echo?{a=\"b\"}").await;
    let mut response = [0; 1_000];
    let length = stream.read(&mut response).await.unwrap();
    let first = String::from_utf8_lossy(&response[..length]).into_owned();
    assert!(first.ends_with("{a=%22b%22}"), "{first}");
    let again = b"GET /echo?<c> HTTP/1.1\r\nHost: test\r\nConnection: close\r\n\r\n";
    stream.write_all(again).await.unwrap();
    let mut second = String::new();
    stream.read_to_string(&mut second).await.unwrap();
    assert!(second.ends_with("%3Cc%3E"), "{second}");
}

#[test]
fn rejections_are_counted_by_known_path() {
    let permissions = RoutePermissions::new(&[("/v1/traces", AccessRequirement::Permission(Permission::Insert))]);
    let recorder = metrics_exporter_prometheus::PrometheusBuilder::new().build_recorder();
    metrics::with_local_recorder(&recorder, || {
        for path in ["/v1/traces", "/v1/traces", "/other"] {
            let request = Request::post(path).body(Body::empty()).unwrap();
            let request = known_apis::RequestSummary::new(&request);
            rejections::count_rejection(&request, Some(&permissions), StatusCode::UNAUTHORIZED);
        }
    });
    let rendered = recorder.handle().render();
    assert!(
        rendered.contains("vt_http_errors_total{path=\"/v1/traces\"} 2"),
        "{rendered}"
    );
    assert!(rendered.contains("vt_http_errors_total{path=\"*\"} 1"), "{rendered}");
}

#[tokio::test]
async fn http2_with_prior_knowledge_is_supported() {
    let lifecycle = ServerLifecycle::new();
    let (addr, _server) = start(app(&lifecycle, "", Router::new()), &lifecycle, Duration::ZERO).await;
    let mut stream = TcpStream::connect(addr).await.unwrap();
    stream
        .write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0")
        .await
        .unwrap();
    let mut frame = [0; 9];
    stream.read_exact(&mut frame).await.unwrap();
    assert_eq!(frame[3], 4, "the server's first frame is its SETTINGS");
}

#[tokio::test(start_paused = true)]
async fn silent_clients_are_disconnected() {
    let lifecycle = ServerLifecycle::new();
    let (addr, _server) = start(app(&lifecycle, "", Router::new()), &lifecycle, Duration::ZERO).await;
    for sent in ["", "PRI * HTTP/2.0"] {
        let mut stream = TcpStream::connect(addr).await.unwrap();
        stream.write_all(sent.as_bytes()).await.unwrap();
        let end = stream.read_u8();
        let end = tokio::time::timeout(Duration::from_secs(3_600), end).await;
        assert!(
            end.is_ok_and(|byte| byte.is_err()),
            "{sent:?}: the connection stays open"
        );
    }
}

#[tokio::test]
async fn request_may_arrive_in_pieces() {
    let lifecycle = ServerLifecycle::new();
    let (addr, _server) = start(app(&lifecycle, "", Router::new()), &lifecycle, Duration::ZERO).await;
    let mut stream = TcpStream::connect(addr).await.unwrap();
    stream.set_nodelay(true).unwrap();
    for piece in ["P", "OST ", "/ping HTTP/1.1\r\nHost: test\r\nConnection: close\r\n\r\n"] {
        stream.write_all(piece.as_bytes()).await.unwrap();
        tokio::task::yield_now().await;
    }
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    assert!(response.starts_with("HTTP/1.1 "), "{response}");
}

#[tokio::test(start_paused = true)]
async fn incomplete_bodies_time_out() {
    let lifecycle = ServerLifecycle::new();
    let echo_body = post(async |body: String| body);
    let app = app(&lifecycle, "", Router::new().route("/patient", echo_body));
    let (addr, _server) = start(app, &lifecycle, Duration::ZERO).await;
    let mut stream = TcpStream::connect(addr).await.unwrap();
    let head = b"POST /patient HTTP/1.1\r\nHost: test\r\nContent-Length: 4\r\n\r\nbo";
    stream.write_all(head).await.unwrap();
    let mut response = String::new();
    let end = tokio::time::timeout(Duration::from_secs(100), stream.read_to_string(&mut response)).await;
    assert!(end.is_ok(), "the connection stays open: {response}");
    assert!(response.starts_with("HTTP/1.1 400 "), "{response}");
    assert!(response.contains("was not received within 1m"), "{response}");
}

#[tokio::test(start_paused = true)]
async fn oversized_bodies_are_rejected_before_they_are_sent() {
    let lifecycle = ServerLifecycle::new();
    let read_unlimited = post(async |body: axum::body::Body| {
        axum::body::to_bytes(body, usize::MAX)
            .await
            .map_err(|error| error.to_string())
    });
    let app = app(&lifecycle, "", Router::new().route("/greedy", read_unlimited));
    let (addr, _server) = start(app, &lifecycle, Duration::ZERO).await;
    let mut stream = TcpStream::connect(addr).await.unwrap();
    let head = b"POST /greedy HTTP/1.1\r\nHost: test\r\nContent-Length: 67108865\r\nExpect: 100-continue\r\n\r\n";
    stream.write_all(head).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    assert!(response.ends_with("the body is larger than 64MiB"), "{response}");
}

#[tokio::test(start_paused = true)]
async fn connections_close_after_their_maximum_age() {
    const AGE: Duration = Duration::from_secs(10);
    let lifecycle = ServerLifecycle::new();
    let limits = ConnectionLimits {
        max_age: AGE,
        idle_timeout: 10 * AGE,
        ..LIMITS
    };
    let (addr, _server) = start_with_limits(app(&lifecycle, "", Router::new()), &lifecycle, limits).await;

    let mut http1 = request(addr, "/ping").await;
    let mut response = [0; 1_024];
    let len = http1.read(&mut response).await.unwrap();
    assert!(!String::from_utf8_lossy(&response[..len]).contains("connection: close"));
    tokio::time::sleep(2 * AGE).await;
    http1
        .write_all(b"GET /ping HTTP/1.1\r\nHost: test\r\n\r\n")
        .await
        .unwrap();
    let mut response = String::new();
    http1.read_to_string(&mut response).await.unwrap();
    assert!(response.contains("connection: close"), "{response}");

    let mut http2 = TcpStream::connect(addr).await.unwrap();
    let opened_at = tokio::time::Instant::now();
    http2
        .write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0")
        .await
        .unwrap();
    const GOAWAY: u8 = 7;
    loop {
        let mut head = [0; 9];
        http2.read_exact(&mut head).await.unwrap();
        let len = u32::from_be_bytes([0, head[0], head[1], head[2]]);
        http2.read_exact(&mut vec![0; len as usize]).await.unwrap();
        if head[3] == GOAWAY {
            break;
        }
    }
    let age = opened_at.elapsed();
    assert!(age >= AGE * 9 / 10 && age <= AGE * 12 / 10, "{age:?}");
}
