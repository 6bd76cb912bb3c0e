//! Lists all routes that a process serves, from its own log, for tests that must cover every route.

use regex::Regex;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use tests::process::Server;

/// The flag that makes a process log its routes.
pub(crate) const LOG_ROUTES: &str = "--loggerLevel=INFO,common_server::process::service=TRACE";

/// The flags that enable the sockets of `vtsingle` that are off by default.
pub(crate) const ALL_SOCKETS: [&str; 5] = [
    "--jaeger.grpcListenAddr=127.0.0.1:0",
    "--jaeger.httpListenAddr=127.0.0.1:0",
    "--zipkin.listenAddr=127.0.0.1:0",
    "--sampling.listenAddr=127.0.0.1:0",
    "--jaeger.listenAddr=127.0.0.1:0",
];

/// A listening socket and its routes.
pub(crate) struct ServedSocket {
    pub(crate) name: String,
    pub(crate) addr: SocketAddr,
    pub(crate) routes: Vec<String>,
}

/// Returns the sockets of a process that was started with [`LOG_ROUTES`].
pub(crate) fn sockets(server: &Server) -> Vec<ServedSocket> {
    let name = Regex::new("socket=\"([^\"]+)\"").unwrap();
    let route = Regex::new("RouteId\\(\\d+\\): \"([^\"]+)\"").unwrap();
    let log = server.log();
    let parse_line = |line: &str| {
        let name = name.captures(line)?[1].to_owned();
        // Disabled sockets do not listen, and are skipped.
        let addr = log
            .lines()
            .find_map(|line| tests::process::parse_listen_addr(line, &name))?;
        let routes = route.captures_iter(line).map(|route| route[1].to_owned()).collect();
        Some(ServedSocket { name, addr, routes })
    };
    log.lines().filter_map(parse_line).collect()
}

/// Returns the routes of a socket, with gRPC services expanded to their methods, and without the fallback routes for
/// unknown paths.
pub(crate) fn expanded_routes(socket: &ServedSocket) -> BTreeSet<String> {
    let calls = [grpc_methods("vtselect/proto"), grpc_methods("common/proto/vt/v1")].concat();
    let expand_route = |route: &String| {
        let service = route.strip_suffix("{*rest}").filter(|service| service.contains('.'));
        let is_in_service = |call: &&String| service.is_some_and(|service| call.starts_with(service));
        let methods: Vec<String> = calls.iter().filter(is_in_service).cloned().collect();
        if methods.is_empty() {
            vec![route.clone()]
        } else {
            methods
        }
    };
    let routes = socket.routes.iter().filter(|route| !route.contains("__private__axum"));
    routes.flat_map(expand_route).collect()
}

/// Returns the paths of the gRPC methods defined by the proto files in a folder of the repository. A router only lists
/// their services.
pub(crate) fn grpc_methods(folder: &str) -> Vec<String> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(folder);
    let declaration = Regex::new("(?m)^(package|service|  rpc) ([\\w.]+)").unwrap();
    let mut methods = Vec::new();
    for file in std::fs::read_dir(folder).unwrap() {
        let text = std::fs::read_to_string(file.unwrap().path()).unwrap();
        let mut package = "";
        let mut service = "";
        for (_, [keyword, name]) in declaration.captures_iter(&text).map(|found| found.extract()) {
            match keyword {
                "package" => package = name,
                "service" => service = name,
                _ => methods.push(format!("/{package}.{service}/{name}")),
            }
        }
    }
    methods
}
