//! All that a program serves, as it names it itself: for tests that must not forget a route.

use regex::Regex;
use std::net::SocketAddr;
use std::path::Path;
use tests::process::Server;

/// Has a program log its routes.
pub(crate) const LOG_ROUTES: &str = "--loggerLevel=INFO,common::process::service=TRACE";

/// Switch on the sockets of `vtsingle` that are off by default.
pub(crate) const ALL_SOCKETS: [&str; 5] = [
    "--jaeger.grpcListenAddr=127.0.0.1:0",
    "--jaeger.httpListenAddr=127.0.0.1:0",
    "--zipkin.listenAddr=127.0.0.1:0",
    "--sampling.listenAddr=127.0.0.1:0",
    "--jaeger.listenAddr=127.0.0.1:0",
];

/// A socket that is served, with its routes.
pub(crate) struct Socket {
    pub(crate) name: String,
    pub(crate) addr: SocketAddr,
    pub(crate) routes: Vec<String>,
}

/// Those of a program that was started with [`LOG_ROUTES`].
pub(crate) fn sockets(server: &Server) -> Vec<Socket> {
    let (name, route) = (
        Regex::new("socket=\"([^\"]+)\"").unwrap(),
        Regex::new("RouteId\\(\\d+\\): \"([^\"]+)\"").unwrap(),
    );
    let log = server.log();
    let of_line = |line: &str| {
        let name = name.captures(line)?[1].to_owned();
        // Those that are switched off do not listen.
        let addr = log.lines().find_map(|line| tests::process::listening(line, &name))?;
        let routes = route.captures_iter(line).map(|route| route[1].to_owned()).collect();
        Some(Socket { name, addr, routes })
    };
    log.lines().filter_map(of_line).collect()
}

/// The paths of the gRPC calls that the files of a folder of the repository define. A router knows only their services.
pub(crate) fn calls(folder: &str) -> Vec<String> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(folder);
    let word = Regex::new("(?m)^(package|service|  rpc) ([\\w.]+)").unwrap();
    let mut calls = Vec::new();
    for file in std::fs::read_dir(folder).unwrap() {
        let text = std::fs::read_to_string(file.unwrap().path()).unwrap();
        let (mut package, mut service) = ("", "");
        for (_, [keyword, name]) in word.captures_iter(&text).map(|found| found.extract()) {
            match keyword {
                "package" => package = name,
                "service" => service = name,
                _ => calls.push(format!("/{package}.{service}/{name}")),
            }
        }
    }
    calls
}
