//! Writes and reads the traces of a deployment.

use common_model::time::UnixNanos;
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message as _;
use serde_json::Value;
use tests::deployment::Deployment;
use tests::load::request_for_service;
use tests::process::Client;
use tests::wait::wait_until;

/// Sends a trace of one span, which starts at the beginning of the day of this age.
pub fn send_trace(deployment: &Deployment, tenant: u32, age: u32, trace_id: u128) -> Result<(), String> {
    let start = (UnixNanos::now().day() - age).start().0;
    let span = Span {
        trace_id: trace_id.to_be_bytes().into(),
        span_id: 1_u64.to_be_bytes().into(),
        name: "checkout".to_owned(),
        start_time_unix_nano: start,
        end_time_unix_nano: start + 1_000,
        ..Span::default()
    };
    let body = request_for_service("shop", vec![span]).encode_to_vec();
    let insert = for_tenant(deployment.insert(), tenant);
    insert.get_ok("/-/ready")?;
    match insert.try_post("/v1/traces", "application/x-protobuf", &body) {
        Some(200) => Ok(()),
        status => Err(format!("status {status:?}")),
    }
}

/// Returns the trace id of each span, in order. Waits for a complete response.
pub fn stored_trace_ids(deployment: &Deployment, tenant: u32) -> Vec<u128> {
    let path = "/select/logsql/query?query=*%7Cfields%20trace_id&allow_partial_response=0";
    let body = wait_until("a complete response", || {
        for_tenant(deployment.select(), tenant).get_ok(path)
    });
    let parse = |line: &str| {
        let row: Value = serde_json::from_str(line).unwrap();
        u128::from_str_radix(row["trace_id"].as_str().unwrap(), 16).unwrap()
    };
    let mut ids: Vec<u128> = body.lines().map(parse).collect();
    ids.sort_unstable();
    ids
}

fn for_tenant(client: &Client, tenant: u32) -> Client {
    client.with_headers(&[("AccountID", &tenant.to_string()), ("X-Accept-Caveats", "true")])
}
