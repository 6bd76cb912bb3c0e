//! Configuration of the real binary: flags, environment variables, the config file, and the error messages for
//! mistakes.

use std::process::Command;
use tests::process::{Server, ServerBinary, ServerOptions, binary_path};

fn flag_value<'a>(flags: &'a str, name: &str) -> &'a str {
    let start = format!("-{name}=");
    flags
        .lines()
        .find_map(|line| line.strip_prefix(&start))
        .unwrap_or_else(|| panic!("no {name} in:\n{flags}"))
}

#[test]
fn each_layer_overrides_the_one_below() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("vt.toml");
    std::fs::write(
        &file,
        "retentionPeriod = \"3d\"\nfutureRetention = \"1d\"\n[search]\nmaxTraces = 5\n",
    )
    .unwrap();
    let server = ServerOptions::default()
        .flag(format!("-config={}", file.display()))
        .flag("-search.maxTraces=7")
        .env("VT_RETENTIONPERIOD", "4d")
        .env("VT_search_maxTraces", "6")
        .start();
    let (status, flags) = server.get("/flags");
    assert_eq!(status, 200);
    assert_eq!(
        flag_value(&flags, "futureRetention"),
        format!("\"1d\" # file {}", file.display())
    );
    assert_eq!(
        flag_value(&flags, "retentionPeriod"),
        "\"4d\" # environment variable VT_RETENTIONPERIOD"
    );
    assert_eq!(flag_value(&flags, "search.maxTraces"), "\"7\" # command line");
    assert_eq!(flag_value(&flags, "loggerFormat"), "\"default\" # default");
    server.wait_for_log("VT_RETENTIONPERIOD");
}

#[test]
fn no_health_check_is_served_before_all_receivers_have_started() {
    let dir = tempfile::tempdir().unwrap();
    let strategies = dir.path().join("sampling.json");
    std::fs::write(&strategies, "not JSON").unwrap();
    let insert = ServerOptions::for_binary(ServerBinary::Insert).flag("--storageNode=127.0.0.1:0");
    for options in [ServerOptions::default(), insert] {
        let finished = options
            .flag(format!("--sampling.strategiesFile={}", strategies.display()))
            .run();
        assert!(finished.stderr.contains("sampling.json"), "{}", finished.stderr);
        assert_eq!(finished.status.code(), Some(1), "{}", finished.stderr);
        assert!(!finished.stderr.contains("listening"), "{}", finished.stderr);
    }
}

#[test]
fn a_stack_size_that_would_abort_the_process_is_rejected() {
    for size in ["1", "1000000000000000"] {
        let finished = ServerOptions::default().env("RUST_MIN_STACK", size).run();
        assert_eq!(finished.status.code(), Some(1), "{}", finished.stderr);
        assert!(finished.stderr.contains("RUST_MIN_STACK"), "{}", finished.stderr);
    }
}

#[test]
fn unknown_names_get_a_did_you_mean_suggestion() {
    let finished = ServerOptions::default().flag("--retentionPerod=3d").run();
    assert_eq!(finished.status.code(), Some(2));
    assert_eq!(
        finished.stderr.trim(),
        "vtsingle: unknown flag --retentionPerod; did you mean --retentionPeriod?"
    );

    let finished = ServerOptions::default().env("VT_LOGGER_FORMAT", "json").run();
    assert_eq!(finished.status.code(), Some(2));
    assert_eq!(
        finished.stderr.trim(),
        "vtsingle: unknown environment variable VT_LOGGER_FORMAT; did you mean VT_loggerFormat?"
    );

    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("vt.toml");
    std::fs::write(&file, "[search]\nmaxTrace = 5\n").unwrap();
    let finished = ServerOptions::default()
        .flag(format!("--config={}", file.display()))
        .run();
    assert_eq!(finished.status.code(), Some(2));
    assert!(
        finished.stderr.contains("did you mean search.maxTraces?"),
        "{}",
        finished.stderr
    );
}

#[test]
fn invalid_values_are_rejected() {
    for (bad, expected) in [
        (
            "--retentionPeriod=soon",
            "invalid value \"soon\" for --retentionPeriod, set by command line",
        ),
        (
            "--httpListenAddr=here",
            "invalid value \"here\" for --httpListenAddr, set by command line",
        ),
        (
            "--loggerLevel=LOUD",
            "invalid value \"LOUD\" for --loggerLevel, set by command line",
        ),
    ] {
        let finished = ServerOptions::default().flag(bad).run();
        assert_eq!(finished.status.code(), Some(2), "{bad}");
        assert!(finished.stderr.contains(expected), "{bad}: {}", finished.stderr);
    }
}

#[test]
fn a_retention_under_a_day_fails_startup() {
    let finished = ServerOptions::default().flag("--retentionPeriod=5h").run();
    assert_eq!(finished.status.code(), Some(1));
    assert!(
        finished.stderr.contains("less than the minimum of one day"),
        "{}",
        finished.stderr
    );
}

#[test]
fn help_and_version_are_printed() {
    let help = ServerOptions::default().flag("--help").run();
    assert!(help.status.success());
    for part in [
        "--httpListenAddr",
        "VT_httpListenAddr",
        "[default: 127.0.0.1:10428]",
        "--storageDataPath",
        "--search.maxTraces",
    ] {
        assert!(help.stdout.contains(part), "{part} is missing in:\n{}", help.stdout);
    }
    let version = ServerOptions::default().flag("-version").run();
    assert!(version.status.success());
    assert!(
        version
            .stdout
            .starts_with(concat!("vtsingle ", env!("CARGO_PKG_VERSION"), " ("))
    );
}

#[test]
fn all_binaries_the_metric_and_the_status_report_the_commit() {
    let stdout = |command: &mut Command| String::from_utf8(command.output().unwrap().stdout).unwrap();
    let head = stdout(Command::new("git").args(["rev-parse", "--short=8", "HEAD"]));
    let commit = option_env!("VT_COMMIT").unwrap_or(head.trim());
    let version = env!("CARGO_PKG_VERSION");
    for name in ["vtsingle", "vtstorage", "vtinsert", "vtselect", "vtctl"] {
        let printed = stdout(Command::new(binary_path(name)).env_clear().arg("--version"));
        assert_eq!(printed, format!("{name} {version} ({commit})\n"));
    }

    let server = ServerOptions::default().start();
    let series = format!(r#"vt_app_version{{app="vtsingle",version="{version}",commit="{commit}"}} 1"#);
    assert!(server.get("/metrics").1.contains(&series));
    let status = server.get_json("/select/ui/status");
    assert_eq!(status["commit"], commit);
    assert_eq!(status["nodes"][0]["commit"], commit);
}

#[test]
fn a_port_in_use_fails_startup_and_is_named_in_the_error() {
    let server = Server::new();
    let addr = server.http_addr();
    let finished = ServerOptions::default().flag(format!("--httpListenAddr={addr}")).run();
    assert_eq!(finished.status.code(), Some(1));
    assert!(
        finished.stderr.contains(&format!("cannot listen on {addr}")),
        "{}",
        finished.stderr
    );
}

#[test]
fn the_grpc_receiver_can_be_switched_off() {
    let server = ServerOptions::default().flag("--otlpGRPCListenAddr=").start();
    assert!(!server.log().contains("otlp-grpc"), "{}", server.log());
}
