//! The shell loop in the export manual, which sends exported spans to a store, fails when spans are rejected.

use tests::documents::{ManualPage, OperatorShell};
use tests::process::ServerOptions;
use tests::sample;

#[test]
fn the_import_loop_reports_rejected_spans() {
    let server = ServerOptions::default().start();
    let import = ManualPage::open("query/export.md").commands("OTLP").concat();
    let import = import.replace("localhost:10428", "$NODE");
    let exit_status = |request: &serde_json::Value| {
        let commands = format!("echo '{request}' >spans-2026-12-20.jsonl\nset +e\n{import}echo \"status $?\"");
        let output = OperatorShell::for_node(server.http_addr()).run(&commands);
        output.trim().to_owned()
    };
    let mut request = sample::trace("0123456789abcdef0123456789abcdef", "shop", 2);
    assert_eq!(exit_status(&request), "status 0");
    // A start time in 2001, far outside the retention.
    request["resourceSpans"][0]["scopeSpans"][0]["spans"][1]["startTimeUnixNano"] = "1000000000000000000".into();
    assert_eq!(exit_status(&request), "status 1");
}
