use super::*;
use crate::access::{Need, Needs, Right};
use crate::config::{EffectiveFlags, Loaded, load};
use crate::rpc_status::{Refused, Spoken};
use crate::telemetry::Metrics;
use axum::Router;
use axum::body::Body;
use axum::http::{Method, Request, StatusCode};
use axum::routing::{get, post};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

fn app(lifecycle: &Lifecycle, prefix: &str, more: Router) -> App {
    let Ok(Loaded::Run(_, flags)) = load::<HttpConfig>(clap::Command::new("test"), [], []) else {
        panic!("the defaults are valid")
    };
    let metrics = Metrics::detached("test", "1.2.3").unwrap();
    let operational = Operational {
        lifecycle: lifecycle.clone(),
        metrics,
        flags: Arc::<EffectiveFlags>::new(flags),
    };
    App::new(operational_router(operational).merge(more), prefix.parse().unwrap())
}

async fn ask(app: &App, method: Method, uri: &str) -> (StatusCode, String) {
    let request = Request::builder().method(method).uri(uri).body(Body::empty()).unwrap();
    let response = app.clone().answer(request).await.unwrap();
    let status = response.status();
    let body = axum::body::to_bytes(response.into_body(), 1 << 20).await.unwrap();
    (status, String::from_utf8(body.to_vec()).unwrap())
}

#[tokio::test]
async fn operational_paths_answer() {
    let lifecycle = Lifecycle::new();
    let app = app(&lifecycle, "", Router::new());
    assert_eq!(
        ask(&app, Method::GET, "/health").await,
        (StatusCode::OK, "OK".to_owned())
    );
    assert_eq!(ask(&app, Method::GET, "//-//ready").await.0, StatusCode::OK);
    assert_eq!(ask(&app, Method::GET, "/ping").await.0, StatusCode::NO_CONTENT);
    assert_eq!(ask(&app, Method::GET, "/ping?verbose=true").await.0, StatusCode::OK);
    let (_, flags) = ask(&app, Method::GET, "/flags").await;
    assert!(flags.contains("-http.shutdownDelay=\"0s\" # default\n"), "{flags}");
    let (_, metrics) = ask(&app, Method::GET, "/metrics").await;
    assert!(
        metrics.contains("vt_app_version{app=\"test\",version=\"1.2.3\"} 1\n"),
        "{metrics}"
    );
}

#[test]
fn probes_of_load_balancers_need_no_more_than_others() {
    let needs = Needs::of(OPERATIONAL_REQUIRED_RIGHTS);
    for probe in ["/health", "/grpc.health.v1.Health/Check", "/AWS.ALB/healthcheck"] {
        assert_eq!(needs.at(probe), Need::Health, "{probe}");
    }
}

#[tokio::test]
async fn health_ends_before_the_server_does() {
    let lifecycle = Lifecycle::new();
    let app = app(&lifecycle, "", Router::new());
    lifecycle.enter(Phase::Leaving);
    assert_eq!(
        ask(&app, Method::GET, "/health").await.0,
        StatusCode::SERVICE_UNAVAILABLE
    );
    assert_eq!(
        ask(&app, Method::GET, "/-/ready").await.0,
        StatusCode::SERVICE_UNAVAILABLE
    );
    assert_eq!(ask(&app, Method::GET, "/-/healthy").await.0, StatusCode::OK);
}

#[tokio::test]
async fn a_process_that_is_held_up_is_healthy_and_not_ready() {
    let lifecycle = Lifecycle::new();
    let app = app(&lifecycle, "", Router::new());
    lifecycle.hold_up(Some("it misses something".to_owned()));
    let (status, text) = ask(&app, Method::GET, "/-/ready").await;
    assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
    assert!(text.contains("it misses something"), "{text}");
    assert_eq!(ask(&app, Method::GET, "/health").await.0, StatusCode::OK);
    lifecycle.hold_up(None);
    assert_eq!(ask(&app, Method::GET, "/-/ready").await.0, StatusCode::OK);
}

#[tokio::test]
async fn what_is_no_route_is_named() {
    let app = app(
        &Lifecycle::new(),
        "",
        Router::new().route("/post", post(async || "done")),
    );
    assert_eq!(
        ask(&app, Method::GET, "/no/such?x=1").await,
        (StatusCode::NOT_FOUND, "unsupported path: /no/such\n".to_owned())
    );
    assert_eq!(
        ask(&app, Method::GET, "/post").await,
        (
            StatusCode::METHOD_NOT_ALLOWED,
            "method GET is not allowed for /post\n".to_owned()
        )
    );
    assert_eq!(ask(&app, Method::POST, "/post").await.0, StatusCode::OK);
}

#[tokio::test]
async fn people_are_led_to_the_page_and_spans_are_taken_all_the_same() {
    let routes = Router::new().route("/", post(async || "taken"));
    let app = App::new(routes, "/vt".parse().unwrap()).leading_to(Some("ui/"));
    for path in ["/vt", "/vt/"] {
        assert_eq!(ask(&app, Method::GET, path).await.0, StatusCode::TEMPORARY_REDIRECT);
        assert_eq!(
            ask(&app, Method::POST, path).await,
            (StatusCode::OK, "taken".to_owned())
        );
    }
}

#[tokio::test]
async fn a_prefix_is_asked_for() {
    let app = app(&Lifecycle::new(), "/vt", Router::new());
    assert_eq!(ask(&app, Method::GET, "/vt/health").await.0, StatusCode::OK);
    assert_eq!(ask(&app, Method::GET, "/health").await.1, "unsupported path: /health\n");
}

const LIMITS: ConnectionLimits = ConnectionLimits {
    connections: 1_000,
    ..ConnectionLimits::DEFAULT
};

/// Starts serving; the join handle ends when the server has drained.
async fn start(app: App, lifecycle: &Lifecycle, drain: Duration) -> (SocketAddr, tokio::task::JoinHandle<()>) {
    let drain_timeout = drain;
    start_within(
        app,
        lifecycle,
        ConnectionLimits {
            drain_timeout,
            ..LIMITS
        },
    )
    .await
}

async fn start_within(
    app: App,
    lifecycle: &Lifecycle,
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
async fn requests_under_way_are_finished() {
    let (began, finish) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
    let slow = get({
        let (began, finish) = (began.clone(), finish.clone());
        async move || {
            began.notify_one();
            finish.notified().await;
            "finished"
        }
    });
    let lifecycle = Lifecycle::new();
    let app = app(&lifecycle, "", Router::new().route("/slow", slow));
    let (addr, server) = start(app, &lifecycle, Duration::from_secs(60)).await;
    let idle = TcpStream::connect(addr).await.unwrap();
    let mut stream = request(addr, "/slow").await;
    began.notified().await;
    lifecycle.enter(Phase::Draining);
    while TcpStream::connect(addr).await.is_ok() {
        tokio::task::yield_now().await;
    }
    finish.notify_one();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    assert!(
        answer.starts_with("HTTP/1.1 200 OK") && answer.ends_with("finished"),
        "{answer}"
    );
    drop(idle);
    server.await.unwrap();
}

#[tokio::test]
async fn requests_that_do_not_finish_are_cut_off() {
    let began = Arc::new(Notify::new());
    let stuck = get({
        let began = began.clone();
        async move || {
            began.notify_one();
            std::future::pending::<()>().await;
        }
    });
    let lifecycle = Lifecycle::new();
    let app = app(&lifecycle, "", Router::new().route("/stuck", stuck));
    let (addr, server) = start(app, &lifecycle, Duration::ZERO).await;
    let mut stream = request(addr, "/stuck").await;
    began.notified().await;
    lifecycle.enter(Phase::Draining);
    server.await.unwrap();
    let mut answer = Vec::new();
    // A reset is as good an end as a close.
    let _ = stream.read_to_end(&mut answer).await;
    assert!(answer.is_empty());
}

#[tokio::test]
async fn a_connection_outlives_a_request_whose_body_nobody_reads() {
    let began = Arc::new(Notify::new());
    let deaf = post({
        let began = began.clone();
        async move || {
            began.notify_one();
            "heard"
        }
    });
    let lifecycle = Lifecycle::new();
    let app = app(&lifecycle, "", Router::new().route("/deaf", deaf));
    let (addr, _server) = start(app, &lifecycle, Duration::ZERO).await;
    let mut stream = TcpStream::connect(addr).await.unwrap();
    let head = b"POST /deaf HTTP/1.1\r\nHost: test\r\nContent-Length: 4\r\n\r\n";
    stream.write_all(head).await.unwrap();
    began.notified().await;
    let rest = b"bodyGET /ping HTTP/1.1\r\nHost: test\r\nConnection: close\r\n\r\n";
    stream.write_all(rest).await.unwrap();
    let mut answers = String::new();
    stream.read_to_string(&mut answers).await.unwrap();
    assert!(
        answers.contains("heard") && answers.contains("HTTP/1.1 204"),
        "{answers}"
    );
}

#[tokio::test]
async fn addresses_may_have_quotes_as_they_are() {
    let echo = get(async |uri: axum::http::Uri| uri.query().unwrap_or_default().to_owned());
    let lifecycle = Lifecycle::new();
    let app = app(&lifecycle, "", Router::new().route("/echo", echo));
    let (addr, _server) = start(app, &lifecycle, Duration::ZERO).await;
    let mut stream = request(addr, "/echo?{a=\"b\"}").await;
    let mut answer = [0; 1_000];
    let length = stream.read(&mut answer).await.unwrap();
    let first = String::from_utf8_lossy(&answer[..length]).into_owned();
    assert!(first.ends_with("{a=%22b%22}"), "{first}");
    let again = b"GET /echo?<c> HTTP/1.1\r\nHost: test\r\nConnection: close\r\n\r\n";
    stream.write_all(again).await.unwrap();
    let mut second = String::new();
    stream.read_to_string(&mut second).await.unwrap();
    assert!(second.ends_with("%3Cc%3E"), "{second}");
}

#[test]
fn refusals_are_counted_by_the_path_that_is_known() {
    let refused = Refused::new(StatusCode::UNAUTHORIZED, tonic::Code::Unauthenticated, "no");
    let needs = Needs::of(&[("/v1/traces", Need::Right(Right::Insert))]);
    let recorder = metrics_exporter_prometheus::PrometheusBuilder::new().build_recorder();
    let refusals = refusals::Refusals::default();
    metrics::with_local_recorder(&recorder, || {
        for path in ["/v1/traces", "/v1/traces", "/other"] {
            let request = Request::post(path).body(Body::empty()).unwrap();
            refusals.refused(&request, Some(&needs), &refused.answer(Spoken::Json));
        }
    });
    let shown = recorder.handle().render();
    assert!(shown.contains("vt_http_errors_total{path=\"/v1/traces\"} 2"), "{shown}");
    assert!(shown.contains("vt_http_errors_total{path=\"*\"} 1"), "{shown}");
}

#[tokio::test]
async fn http2_with_prior_knowledge_is_spoken() {
    let lifecycle = Lifecycle::new();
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
async fn clients_that_say_nothing_are_shown_out() {
    let lifecycle = Lifecycle::new();
    let (addr, _server) = start(app(&lifecycle, "", Router::new()), &lifecycle, Duration::ZERO).await;
    for words in ["", "PRI * HTTP/2.0"] {
        let mut stream = TcpStream::connect(addr).await.unwrap();
        stream.write_all(words.as_bytes()).await.unwrap();
        let end = stream.read_u8();
        let end = tokio::time::timeout(Duration::from_secs(3_600), end).await;
        assert!(
            end.is_ok_and(|byte| byte.is_err()),
            "{words:?}: the connection stays open"
        );
    }
}

#[tokio::test]
async fn a_request_may_come_in_pieces() {
    let lifecycle = Lifecycle::new();
    let (addr, _server) = start(app(&lifecycle, "", Router::new()), &lifecycle, Duration::ZERO).await;
    let mut stream = TcpStream::connect(addr).await.unwrap();
    stream.set_nodelay(true).unwrap();
    for piece in ["P", "OST ", "/ping HTTP/1.1\r\nHost: test\r\nConnection: close\r\n\r\n"] {
        stream.write_all(piece.as_bytes()).await.unwrap();
        tokio::task::yield_now().await;
    }
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 "), "{answer}");
}

#[tokio::test(start_paused = true)]
async fn bodies_that_do_not_arrive_are_not_waited_for() {
    let lifecycle = Lifecycle::new();
    let patient = post(async |body: String| body);
    let app = app(&lifecycle, "", Router::new().route("/patient", patient));
    let (addr, _server) = start(app, &lifecycle, Duration::ZERO).await;
    let mut stream = TcpStream::connect(addr).await.unwrap();
    let head = b"POST /patient HTTP/1.1\r\nHost: test\r\nContent-Length: 4\r\n\r\nbo";
    stream.write_all(head).await.unwrap();
    let mut answer = String::new();
    let end = tokio::time::timeout(Duration::from_secs(100), stream.read_to_string(&mut answer)).await;
    assert!(end.is_ok(), "the connection stays open: {answer}");
    assert!(answer.starts_with("HTTP/1.1 400 "), "{answer}");
    assert!(answer.contains("was not received within 1m"), "{answer}");
}

#[tokio::test(start_paused = true)]
async fn larger_bodies_than_any_are_refused_before_they_come() {
    let lifecycle = Lifecycle::new();
    let greedy = post(async |body: axum::body::Body| {
        axum::body::to_bytes(body, usize::MAX)
            .await
            .map_err(|error| error.to_string())
    });
    let app = app(&lifecycle, "", Router::new().route("/greedy", greedy));
    let (addr, _server) = start(app, &lifecycle, Duration::ZERO).await;
    let mut stream = TcpStream::connect(addr).await.unwrap();
    let head = b"POST /greedy HTTP/1.1\r\nHost: test\r\nContent-Length: 67108865\r\nExpect: 100-continue\r\n\r\n";
    stream.write_all(head).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    assert!(answer.ends_with("the body is larger than 64MiB"), "{answer}");
}

#[tokio::test(start_paused = true)]
async fn old_connections_take_no_more_requests() {
    const AGE: Duration = Duration::from_secs(10);
    let lifecycle = Lifecycle::new();
    let limits = ConnectionLimits {
        age: AGE,
        idle_timeout: 10 * AGE,
        ..LIMITS
    };
    let (addr, _server) = start_within(app(&lifecycle, "", Router::new()), &lifecycle, limits).await;

    let mut http1 = request(addr, "/ping").await;
    let mut answer = [0; 1_024];
    let len = http1.read(&mut answer).await.unwrap();
    assert!(!String::from_utf8_lossy(&answer[..len]).contains("connection: close"));
    tokio::time::sleep(2 * AGE).await;
    http1
        .write_all(b"GET /ping HTTP/1.1\r\nHost: test\r\n\r\n")
        .await
        .unwrap();
    let mut answer = String::new();
    http1.read_to_string(&mut answer).await.unwrap();
    assert!(answer.contains("connection: close"), "{answer}");

    let mut http2 = TcpStream::connect(addr).await.unwrap();
    let since = tokio::time::Instant::now();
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
    let age = since.elapsed();
    assert!(age >= AGE * 9 / 10 && age <= AGE * 12 / 10, "{age:?}");
}
