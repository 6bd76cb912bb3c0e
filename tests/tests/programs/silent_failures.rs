//! Mistakes that could otherwise fail silently are reported to operators and senders, at startup or in the log.

use crate::path_flag;
use std::fs;
use std::net::TcpListener;
use tests::process::ServerOptions;

#[test]
fn rejected_exports_are_logged_once_and_counted() {
    let dir = tempfile::tempdir().unwrap();
    let users = dir.path().join("users.toml");
    // The digest of "let me in".
    let digest = "992db5e2595725ef68eb5066e014da8c7f6baca0afa96f1021b56b66782133f2";
    let user = format!(
        "open = [\"metrics\"]\n[[user]]\nname = \"shop\"\ntoken_sha256 = \"{digest}\"\npermissions = [\"insert\"]\ntenants = [\"*\"]\n"
    );
    fs::write(&users, user).unwrap();
    let server = ServerOptions::default().flag(path_flag("auth.config", &users)).start();
    for _ in 0..3 {
        assert_eq!(server.post("/v1/traces", "application/json", b"{}").0, 401);
    }
    let line = server.wait_for_log("request rejected");
    for part in ["127.0.0.1", "/v1/traces", "credentials are required"] {
        assert!(line.contains(part), "{line}");
    }
    assert_eq!(server.log().matches("request rejected").count(), 1);
    let metrics = server.get("/metrics").1;
    assert!(
        metrics.contains("vt_http_errors_total{path=\"/v1/traces\"} 3"),
        "{metrics}"
    );
}

#[test]
fn spans_for_a_wrong_path_are_logged_and_counted() {
    let server = ServerOptions::default().start();
    for _ in 0..2 {
        assert_eq!(server.post("/v1/trace", "application/json", b"{}").0, 404);
    }
    let line = server.wait_for_log("request rejected, its spans are lost");
    assert!(line.contains("unsupported path: /v1/trace"), "{line}");
    assert_eq!(server.log().matches("request rejected").count(), 1);
    let metrics = server.get("/metrics").1;
    assert!(
        metrics.contains("vt_http_errors_total{path=\"/v1/traces\"} 2"),
        "{metrics}"
    );
    // Spans sent to a path of another protocol are logged too.
    assert_eq!(server.post("/api/v3/spans", "application/json", b"{}").0, 404);
    server.wait_for_log("unsupported path: /api/v3/spans");
}

#[test]
fn an_unusable_configuration_fails_startup() {
    let dir = tempfile::tempdir().unwrap();
    let series = dir.path().join("series.toml");
    fs::write(&series, "[[serie]]\nname = \"a\"\n").unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let used_addr = listener.local_addr().unwrap();
    for (flags, parts) in [
        (
            vec![
                "--remoteWrite.url=http://127.0.0.1:9/write".to_owned(),
                format!("--remoteWrite.config={}", series.display()),
            ],
            ["--remoteWrite.config", "serie"],
        ),
        (
            vec!["--remoteWrite.url=prometheus".to_owned()],
            ["--remoteWrite.url", "URL"],
        ),
        (
            vec!["--notifier.url=alertmanager:9093".to_owned()],
            ["--notifier.url", "expected http or https"],
        ),
        (
            vec![format!("--zipkin.listenAddr={used_addr}")],
            ["(--zipkin.listenAddr)", "in use"],
        ),
        (
            vec!["--httpAuth.username=ann".to_owned()],
            ["unknown flag", "--auth.config"],
        ),
    ] {
        let options = flags
            .iter()
            .fold(ServerOptions::default(), |options, flag| options.flag(flag));
        let finished = options.run();
        assert!(!finished.status.success(), "{flags:?}");
        let output = finished.stdout + &finished.stderr;
        for part in parts {
            assert!(output.contains(part), "{flags:?}: {output}");
        }
    }
    drop(listener);
}

#[test]
fn flags_without_effect_are_reported_at_startup() {
    let server = ServerOptions::default()
        .flag("--tlsCertFile=/etc/vt/tls.crt")
        .flag("--notifier.tenants=1")
        .start();
    server.wait_for_log("--notifier.tenants has no effect without --notifier.url");
    server.wait_for_log("--tlsCertFile has no effect without --tls");
}
