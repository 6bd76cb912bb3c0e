//! Federates real processes through a select node that has no storage of its own.

mod failures;
mod long;
mod omitted_members;

use common_model::span::Span;
use std::path::Path;
use tests::contract_suite::encode;
use tests::process::{Client, Server, ServerBinary, ServerOptions};

const SECOND: u64 = 1_000_000_000;

/// Returns the configuration of a member. Further keys can be appended.
fn member_config(name: &str, mirrors: &[&Server]) -> String {
    let urls = Vec::from_iter(mirrors.iter().map(|mirror| mirror.url("")));
    format!("[[member]]\nname = {name:?}\nurls = {urls:?}\n")
}

fn start_federation(file: &Path, members: &[String]) -> Server {
    std::fs::write(file, members.concat()).unwrap();
    ServerOptions::for_binary(ServerBinary::Select)
        .flag(format!("--federation.config={}", file.display()))
        .start()
}

fn send(client: &Client, spans: &[Span]) {
    let (status, body) = client.post_protobuf("/v1/traces", &encode(spans));
    assert_eq!(status, 200, "{body}");
}

/// Returns the values of a header in the response to a request that must succeed.
fn response_header(client: &Client, path: &str, name: &str) -> String {
    let response = tests::http::get_ok(&client.url(path)).unwrap_or_else(|error| panic!("{path}: {error}"));
    let values = response.headers().get_all(name).into_iter();
    let values = Vec::from_iter(values.map(|value| value.to_str().unwrap().to_owned()));
    values.join(", ")
}
