//! Imports from running backends.

use super::tempo_stand_in::{TENANT_HEADER, TempoStandIn, TempoState};
use super::{
    SECOND, assert_counts, assert_fails_with, assert_same_spans, history, history_start, run_import, send, stored_spans,
};
use common_model::span::{SpanEvent, SpanKind, SpanLink, StatusCode};
use common_model::time::UnixNanos;
use common_model::value::Attribute;
use tests::process::{ProcessOutput, Server, ServerOptions};

/// vt serves the query APIs of Jaeger and VictoriaTraces, so it can stand in for both.
#[test]
fn jaeger_and_victoriatraces_yield_every_span_despite_the_search_limit() {
    let start = history_start();
    let mut spans = history(start, 150, 50);
    let rich = &mut spans[201];
    rich.kind = SpanKind::CLIENT;
    rich.status_code = StatusCode::ERROR;
    rich.status_message = "declined".into();
    rich.events.push(SpanEvent {
        time: rich.start,
        name: "retry".into(),
        attributes: vec![Attribute::new("cause:first", "timeout")],
        ..SpanEvent::default()
    });
    rich.links.push(SpanLink {
        trace_id: "7".parse().unwrap(),
        span_id: "1".parse().unwrap(),
        ..SpanLink::default()
    });
    let source = ServerOptions::default().start();
    send(&source, &spans);
    let day = start.day().to_string();
    for (flag, path) in [("--jaeger", "/select/jaeger/"), ("--victoriatraces", "")] {
        let target = ServerOptions::default().start();
        let url = source.url(path);
        let output = run_import(&target, &[flag, &url, "--start", &day, "--searchLimit", "20"]);
        assert_counts(&output, [spans.len(), 0, 0]);
        assert_same_spans(&stored_spans(&target), &spans);
        let too_early = run_import(&target, &[flag, &url, "--start", "2020-01-01"]);
        assert_fails_with(&too_early, "vtctl settings retention=");
    }
}

fn import_from_tempo(target: &Server, tempo: &TempoStandIn, arguments: &[&str]) -> ProcessOutput {
    let day = tempo.state.lock().spans[0].start.day().to_string();
    let common = [
        "--tempo",
        &tempo.url,
        "--start",
        &day,
        "--searchLimit",
        "20",
        "--sourceHeader",
        TENANT_HEADER,
    ];
    let names_tenant = arguments.contains(&"--tenant");
    let tenant: &[&str] = if names_tenant { &[] } else { &["--tenant", "0:0"] };
    run_import(target, &[&common, tenant, arguments].concat())
}

#[test]
fn an_interrupted_import_from_tempo_resumes() {
    for is_old_release in [false, true] {
        let spans = history(history_start(), 200, 50);
        let tempo = TempoStandIn::start(TempoState {
            spans: spans.clone(),
            is_old_release,
            max_fetches: Some(150),
            ..TempoState::default()
        });
        let target = ServerOptions::default().start();
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("checkpoint");
        let checkpoint = ["--checkpoint", path.to_str().unwrap()];
        let interrupted = import_from_tempo(&target, &tempo, &checkpoint);
        assert_fails_with(&interrupted, "token expired");
        assert_fails_with(&interrupted, "again to resume");
        let other_tenant = import_from_tempo(&target, &tempo, &[&checkpoint[..], &["--tenant", "5:0"]].concat());
        assert_fails_with(&other_tenant, "belongs to an import with");

        // Enough to finish, but not to start again.
        tempo.state.lock().max_fetches = Some(250);
        let resumed = import_from_tempo(&target, &tempo, &checkpoint);
        assert!(resumed.status.success() && !path.exists(), "{resumed:?}");
        assert_same_spans(&stored_spans(&target), &spans);
    }
}

#[test]
fn spans_that_tempo_withholds_are_reported() {
    let start = history_start();
    let spans = history(start, 120, 110);
    let partial_trace = spans.last().unwrap().trace_id;
    let tempo = TempoStandIn::start(TempoState {
        spans,
        partial_trace: Some(partial_trace),
        ..TempoState::default()
    });
    let target = ServerOptions::default().start();
    let output = import_from_tempo(&target, &tempo, &[]);
    assert_counts(&output, [2 * (80 + 10), 0, 2]);
    let second = format!("{0}T00:00:01Z to {0}T00:00:02Z", start.day());
    assert_fails_with(
        &output,
        &format!("{second}: spans may be missing: the search stopped at 80 results"),
    );
    assert_fails_with(
        &output,
        &format!("trace {partial_trace}: partial: trace exceeds maximum size"),
    );
}

#[test]
fn an_import_from_tempo_includes_the_spans_after_its_end_cutoff() {
    let target = ServerOptions::default().start();
    let tempo = TempoStandIn::start(TempoState {
        spans: history(UnixNanos(UnixNanos::now().0 - SECOND), 1, 1),
        end_cutoff_millis: 700,
        ..TempoState::default()
    });
    assert_counts(&import_from_tempo(&target, &tempo, &[]), [2, 0, 0]);
}
