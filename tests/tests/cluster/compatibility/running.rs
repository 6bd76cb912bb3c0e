//! What only running programs show: routes, JSON fields and exported metrics. They run on the lifecycle state of the release, so that
//! the lists in their responses have items.
//!
//! A heading is the name of a program, and then `routes`, `metrics` or a request.

use super::corpus::{self, Words};
use super::responses::{self, Detail};
use super::routes::{ALL_SOCKETS, LOG_ROUTES, sockets};
use super::{Interface, Items, metrics};
use crate::stored_by_releases::deployment::{Deployment, StartOptions, Topology, eventually};
use crate::stored_by_releases::{RecordedRelease, released, releases_with};
use crate::under_load;
use regex::Regex;
use std::path::{Path, PathBuf};
use tests::process::Server;

/// Only what all runs of a recording have in common is kept: the rest depends on timing.
const RECORDED_RUNS: usize = 3;

fn file_name(topology: Topology) -> String {
    format!("{}-interface.txt", topology.name())
}

fn start(release: &Path, topology: Topology, programs: Option<PathBuf>) -> Deployment {
    let mut flags = vec![LOG_ROUTES.to_owned(), "--auth.operatorTokenOptional".to_owned()];
    if topology == Topology::Single {
        flags.extend(ALL_SOCKETS.map(str::to_owned));
    }
    let options = StartOptions {
        programs,
        flags,
        restore: false,
    };
    let deployment = Deployment::open(release, topology, &options);
    let words = Words {
        mark: "sample",
        service: "vault",
        millis: 70,
    };
    let traces = corpus::traces(&words, 0..corpus::TRACES);
    deployment.insert().send_otlp_json(&traces);
    for node in deployment.storage() {
        assert_eq!(node.post("/internal/force_flush", "text/plain", b"").0, 200);
    }
    deployment
}

/// `SOCKET METHOD PATH`. The method is `*` where the handler takes all methods, and decides by itself.
fn routes(node: &Server) -> Items {
    let parameter = Regex::new(r"\{(\*?)[^}]*\}").unwrap();
    let config = ureq::Agent::config_builder().http_status_as_error(false);
    let agent = config.build().new_agent();
    let mut items = Items::new();
    for socket in sockets(node) {
        for route in socket.routes.iter().filter(|route| !route.contains("__private__")) {
            // No route has this method, so nothing is carried out, and the response lists the methods that there are.
            let url = format!("http://{}{}", socket.addr, parameter.replace_all(route, "1"));
            let response = agent.trace(&url).call().expect("a response");
            let allowed = response.headers().get("allow").and_then(|value| value.to_str().ok());
            // The names of parameters are not public.
            let path = parameter.replace_all(route, "{$1}");
            let methods = allowed.unwrap_or("*").split(',');
            items.extend(methods.map(|method| format!("{} {} {path}", socket.name, method.trim())));
        }
    }
    items
}

/// Of all nodes that run the program: only the leader has some fields and metrics.
fn observe(deployment: &Deployment, heading: &str, detail: Detail) -> Items {
    let (program, subject) = heading.split_once(' ').expect("a program");
    let nodes = match program {
        "vtsingle" | "vtstorage" => deployment.storage(),
        "vtinsert" => std::slice::from_ref(deployment.insert()),
        "vtselect" => std::slice::from_ref(deployment.select()),
        _ => panic!("unknown program in {heading}"),
    };
    let observe_node = |node| match subject {
        "routes" => routes(node),
        "metrics" => metrics::exported(node),
        request => responses::fields(node, request, detail),
    };
    nodes.iter().flat_map(observe_node).collect()
}

/// In the order in which the test visits them.
fn headings(topology: Topology) -> Items {
    let programs: &[&str] = match topology {
        Topology::Single => &["vtsingle"],
        Topology::Cluster => &["vtinsert", "vtselect", "vtstorage"],
    };
    let requests = Interface::read(&released().join("requests.txt"));
    let mut headings = Items::new();
    for program in programs {
        let sections = requests.0.iter().filter(|(names, _)| names.contains(program));
        let requests = sections.flat_map(|(_, requests)| requests).map(String::as_str);
        let subjects = requests.chain(["metrics", "routes"]);
        headings.extend(subjects.map(|subject| format!("{program} {subject}")));
    }
    headings
}

pub(super) fn record(release: &RecordedRelease, topology: Topology) {
    let run = || {
        let deployment = start(&release.folder, topology, Some(release.programs.clone()));
        let mut interface = Interface::default();
        // Gauges and reports are filled in the background: the second pass finds those that the first one was too early for.
        for _ in 0..2 {
            for heading in headings(topology) {
                interface.add(&heading, observe(&deployment, &heading, Detail::Leaves));
            }
        }
        interface
    };
    let mut interface = run();
    for _ in 1..RECORDED_RUNS {
        let other = run();
        interface.retain(|heading, item| other.contains(heading, item));
    }
    interface.write(&release.folder.join(file_name(topology)));
    let mut failed = headings(topology);
    failed.retain(|heading| !interface.0.contains_key(heading));
    assert!(failed.is_empty(), "no response in JSON: {failed:#?}");
}

fn check(topology: Topology) {
    for release in releases_with(&file_name(topology)) {
        let mut missing = Interface::read(&release.join(file_name(topology)));
        let deployment = start(&release, topology, None);
        eventually(|| {
            let mut found = Interface::default();
            for heading in missing.0.keys() {
                found.add(heading, observe(&deployment, heading, Detail::All));
            }
            missing.retain(|heading, item| !found.contains(heading, item));
            if missing.0.is_empty() {
                return Ok(());
            }
            Err(format!("{} had this, and it is gone:\n{missing}", release.display()))
        });
    }
}

#[test]
fn a_single_node_has_the_released_routes_fields_and_metrics() {
    check(Topology::Single);
}

#[test]
fn a_cluster_has_the_released_routes_fields_and_metrics() {
    let _turn = under_load::turn();
    check(Topology::Cluster);
}
