//! The load generator verifies stored spans and detects missing ones.

use common_base::config::Period;
use tests::process::{self, Server};
use tests::vtgen::{GeneratorOptions, Protocol, TrafficOptions, run};

fn options(insert: &Server, select: &Server) -> GeneratorOptions {
    GeneratorOptions {
        insert: vec![insert.url("")],
        protocol: Protocol::Otlp,
        select: select.url(""),
        rate: 4_000,
        seconds: 2,
        connections: 2,
        history: None,
        spans: 1,
        sample: 10,
        traffic: TrafficOptions {
            batch: 200,
            flush_delay: Period::from_secs(1),
            attribute_keys: 0,
            seed: Some(3),
        },
    }
}

#[test]
fn nothing_is_lost_on_a_healthy_server() {
    let server = Server::new();
    let mut progress = Vec::new();
    let report = run(&options(&server, &server), &mut progress);
    assert!(report.is_success() && report.checked > 0, "{report:?}");
    assert!(
        report.checked < report.acknowledged,
        "only a sample must be checked: {report:?}"
    );
    let progress = String::from_utf8(progress).expect("text");
    assert!(
        progress.contains("sending") && progress.contains("0 lost"),
        "{progress}"
    );
}

#[test]
fn a_history_is_stored_with_its_times() {
    let server = Server::new();
    let history = GeneratorOptions {
        history: Some(Period::from_secs(7_200)),
        spans: 1_000,
        ..options(&server, &server)
    };
    let report = run(&history, &mut std::io::sink());
    assert!(report.is_success() && report.checked > 0, "{report:?}");
    assert!((1_000..1_100).contains(&report.acknowledged), "{report:?}");
    let (status, last_hour) = server.get("/select/logsql/query?query=_time:1h");
    assert_eq!(status, 200);
    assert!((400..600).contains(&last_hour.lines().count()));
}

#[test]
fn missing_spans_are_counted_as_lost() {
    let server = Server::new();
    let empty = Server::new();
    // Send few spans, because an incomplete trace is queried several times.
    let few = GeneratorOptions {
        rate: 100,
        seconds: 1,
        sample: 5,
        ..options(&server, &empty)
    };
    let report = run(&few, &mut std::io::sink());
    assert!(report.acknowledged > 0 && report.failed == 0, "{report:?}");
    assert!(
        report.checked > 0 && report.lost == report.checked && !report.is_success(),
        "{report:?}"
    );
}

#[test]
fn spans_sent_over_jaeger_and_zipkin_are_stored_completely() {
    let server = process::ServerOptions::default()
        .flag("--jaeger.grpcListenAddr=127.0.0.1:0")
        .flag("--zipkin.listenAddr=127.0.0.1:0")
        .start();
    for (protocol, listener) in [(Protocol::Jaeger, "jaeger-grpc"), (Protocol::Zipkin, "zipkin")] {
        let options = GeneratorOptions {
            insert: vec![format!("http://{}", server.listener(listener))],
            protocol,
            seconds: 1,
            ..options(&server, &server)
        };
        let report = run(&options, &mut std::io::sink());
        assert!(report.is_success() && report.checked > 0, "{protocol:?}: {report:?}");
    }
}
