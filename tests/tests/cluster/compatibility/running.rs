//! Compatibility of the parts that only running processes show: routes, request parameters, JSON fields, the output of
//! `vtctl` and exported metrics. The processes run on the recorded lifecycle state of the release, so that the lists in
//! their responses are not empty.
//!
//! A heading is the name of a binary, followed by `routes`, `metrics`, `openapi` or a request.

use super::corpus::{self, TenantProfile};
use super::responses::{self, FieldDetail};
use super::routes::{ALL_SOCKETS, LOG_ROUTES, sockets};
use super::{InterfaceItems, PublicInterface, last_release_dir, metrics, openapi, probes, text_output};
use crate::released_data::startup::{StartOptions, open_release};
use crate::released_data::{RecordedRelease, released_dir};
use crate::under_load;
use regex::Regex;
use std::path::{Path, PathBuf};
use tests::deployment::{Deployment, Topology};
use tests::process::Server;
use tests::wait::{ensure, eventually};

/// Number of runs per recording. Only items common to all runs are kept, because the rest depend on timing.
const RECORDED_RUNS: usize = 3;

fn file_name(topology: Topology) -> String {
    format!("{}-interface.txt", topology.name())
}

fn start(release: &Path, topology: Topology, bin_dir: Option<PathBuf>) -> Deployment {
    let mut flags = vec![LOG_ROUTES.to_owned()];
    if topology == Topology::Single {
        flags.extend(ALL_SOCKETS.map(str::to_owned));
    }
    let options = StartOptions {
        bin_dir,
        flags,
        restore: None,
    };
    let deployment = open_release(release, topology, &options);
    let profile = TenantProfile {
        marker: "sample",
        service: "vault",
        millis: 70,
    };
    let traces = corpus::traces(&profile, 0..corpus::TRACES);
    deployment.insert().send_otlp_json(&traces);
    for node in deployment.storage() {
        assert_eq!(node.post("/internal/force_flush", "text/plain", b"").0, 200);
    }
    deployment
}

/// Returns each route as `SOCKET METHOD PATH`. The method is `*` if the handler accepts all methods and dispatches on
/// them itself.
fn routes(node: &Server) -> InterfaceItems {
    let parameter = Regex::new(r"\{(\*?)[^}]*\}").unwrap();
    let client = tests::http::client();
    let mut items = InterfaceItems::new();
    for socket in sockets(node) {
        for route in socket.routes.iter().filter(|route| !route.contains("__private__")) {
            // No route supports `TRACE`, so nothing is executed and the response lists the allowed methods.
            let url = format!("http://{}{}", socket.addr, parameter.replace_all(route, "1"));
            let response = client.request(reqwest::Method::TRACE, &url).send().expect("a response");
            let allowed = response.headers().get("allow").and_then(|value| value.to_str().ok());
            // The names of path parameters are not part of the public interface.
            let path = parameter.replace_all(route, "{$1}");
            let methods = allowed.unwrap_or("*").split(',');
            items.extend(methods.map(|method| format!("{} {} {path}", socket.name, method.trim())));
        }
    }
    items
}

/// Collects the items of a heading from all nodes that run its binary, because only the leader has some fields and
/// metrics.
fn observe(deployment: &Deployment, heading: &str, detail: FieldDetail) -> InterfaceItems {
    let (binary, subject) = heading.split_once(' ').expect("a program");
    let nodes = match binary {
        "vtsingle" | "vtstorage" => deployment.storage(),
        "vtinsert" => std::slice::from_ref(deployment.insert()),
        "vtselect" => std::slice::from_ref(deployment.select()),
        _ => panic!("unknown program in {heading}"),
    };
    let observe_node = |node| match subject {
        "routes" => routes(node),
        "metrics" => metrics::exported(node),
        "openapi" => openapi::parameters(node),
        request => match request.split_once(' ') {
            Some(("PROBE", line)) => probes::effects(node, line),
            Some(("VTCTL_TEXT", command)) => text_output::layout(node, command, detail),
            _ => responses::fields(node, request, detail),
        },
    };
    nodes.iter().flat_map(observe_node).collect()
}

/// Returns the headings in the order in which the test visits them.
fn headings(topology: Topology) -> InterfaceItems {
    let binaries: &[&str] = match topology {
        Topology::Single => &["vtsingle"],
        Topology::Cluster => &["vtinsert", "vtselect", "vtstorage"],
    };
    let requests = PublicInterface::read(&released_dir().join("requests.txt"));
    let mut headings = InterfaceItems::new();
    for binary in binaries {
        let sections = requests.0.iter().filter(|(names, _)| names.contains(binary));
        let requests = sections.flat_map(|(_, requests)| requests).map(String::as_str);
        let subjects = requests.chain(["metrics", "openapi", "routes"]);
        headings.extend(subjects.map(|subject| format!("{binary} {subject}")));
    }
    headings
}

pub(super) fn record(release: &RecordedRelease, topology: Topology) {
    let run = || {
        let deployment = start(&release.folder, topology, Some(release.bin_dir.clone()));
        // The warning about the killed leader's lease lasts only a moment, so a test could miss it.
        for node in deployment.storage() {
            eventually(|| {
                let report = node.get_json("/cluster/bucket");
                ensure(report["warnings"].as_array().is_none_or(Vec::is_empty), &report)
            });
        }
        let mut interface = PublicInterface::default();
        // Gauges and reports are filled in the background, so a second pass finds those that were not ready in the
        // first.
        for _ in 0..2 {
            for heading in headings(topology) {
                interface.add(&heading, observe(&deployment, &heading, FieldDetail::Leaves));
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
    assert!(failed.is_empty(), "nothing was recorded for: {failed:#?}");
    interface.0.retain(|heading, effects| {
        let probe_line = heading.split_once(" PROBE ");
        probe_line.is_some_and(|(_, line)| effects.len() < probes::parse(line).1.len())
    });
    assert!(interface.0.is_empty(), "some probes have no effect:\n{interface}");
}

fn remove_existing(deployment: &Deployment, missing: &mut PublicInterface) {
    missing.0.retain(|heading, items| {
        let found = observe(deployment, heading, FieldDetail::All);
        items.retain(|item| !found.contains(item) && !openapi::requires_no_more(item, &found));
        !items.is_empty()
    });
}

fn check(topology: Topology) {
    let mut missing = PublicInterface::read_required(&file_name(topology));
    let deployment = start(&last_release_dir(), topology, None);
    // Some fields appear only after a later request, so a slow first pass must not use up the time for a second one.
    remove_existing(&deployment, &mut missing);
    eventually(|| {
        remove_existing(&deployment, &mut missing);
        missing.ensure_nothing_is_missing()
    });
}

#[test]
fn a_single_node_has_the_released_routes_fields_and_metrics() {
    check(Topology::Single);
}

#[test]
fn a_cluster_has_the_released_routes_fields_and_metrics() {
    let _turn = under_load::acquire_cluster_permit();
    check(Topology::Cluster);
}
