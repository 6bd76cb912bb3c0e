//! What was accepted and then did nothing: operators and senders are told, at the start or in the log.

use crate::flag;
use std::fs;
use std::net::TcpListener;
use tests::process::Options;

#[test]
fn refused_exports_are_logged_once_and_counted() {
    let dir = tempfile::tempdir().unwrap();
    let users = dir.path().join("users.toml");
    // The digest of "let me in".
    let digest = "992db5e2595725ef68eb5066e014da8c7f6baca0afa96f1021b56b66782133f2";
    let user = format!(
        "open = [\"metrics\"]\n[[user]]\nname = \"shop\"\ntoken_sha256 = \"{digest}\"\nrights = [\"insert\"]\ntenants = [\"*\"]\n"
    );
    fs::write(&users, user).unwrap();
    let server = Options::default().flag(flag("auth.config", &users)).start();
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
    let server = Options::default().start();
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
    // Somebody else's path is no place for spans either.
    assert_eq!(server.post("/api/v3/spans", "application/json", b"{}").0, 404);
    server.wait_for_log("unsupported path: /api/v3/spans");
}

#[test]
fn a_start_that_would_do_nothing_useful_is_none() {
    let dir = tempfile::tempdir().unwrap();
    let series = dir.path().join("series.toml");
    fs::write(&series, "[[serie]]\nname = \"a\"\n").unwrap();
    let holder = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = holder.local_addr().unwrap();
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
            vec![format!("--zipkin.listenAddr={taken}")],
            ["(--zipkin.listenAddr)", "in use"],
        ),
        (
            vec!["--httpAuth.username=ann".to_owned()],
            ["unknown flag", "--auth.config"],
        ),
    ] {
        let options = flags
            .iter()
            .fold(Options::default(), |options, flag| options.flag(flag));
        let ended = options.run();
        assert!(!ended.status.success(), "{flags:?}");
        let said = ended.stdout + &ended.stderr;
        for part in parts {
            assert!(said.contains(part), "{flags:?}: {said}");
        }
    }
    drop(holder);
}

#[test]
fn flags_that_do_nothing_alone_are_named_at_the_start() {
    let server = Options::default().flag("--tlsCertFile=/etc/vt/tls.crt").start();
    server.wait_for_log("--tlsCertFile has no effect without --tls");
}
