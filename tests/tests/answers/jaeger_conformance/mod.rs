//! Runs Jaeger's own integration cases (`$CONFORMANCE_DIR/jaeger`) over real HTTP: 27 searches, whole traces,
//! services and operations, translations, and the cases that Jaeger builds in code. It also tests edge cases of the API
//! that no data set covers. API v3 and the gRPC services run the same cases ([`api`]). Every target runs all cases; the
//! differences between targets are in [`target`].

mod api;
mod data;
mod envelope;
mod manifest;
mod programmatic;
mod searches;
mod target;
mod translate;
mod version3;
mod wire;

use crate::open_engine;
use common_memory_store::MemoryStore;
use data::ConformanceData;
use std::sync::Arc;
use target::JaegerTarget;
use tests::cluster::{self, ClusterLayout};
use tests::process::Server;

/// Runs all cases against a target.
fn run_all_cases(target: &JaegerTarget) {
    envelope::run(target);
    version3::empty_responses(target);
    programmatic::built_in_code(target);
    let Some(data) = ConformanceData::find() else { return };
    programmatic::built_from_fixtures(target, &data);
    searches::run(target, &data);
    manifest::run(target, &data);
    version3::run(target, &data);
    translate::run(target, &data);
}

#[test]
fn over_the_memory_store() {
    run_all_cases(&JaegerTarget::in_process(|| Arc::new(MemoryStore::new())));
}

#[test]
fn over_the_engine() {
    let directory = tempfile::tempdir().expect("a directory");
    run_all_cases(&JaegerTarget::in_process(|| open_engine(directory.path(), &[])));
}

#[test]
fn over_a_process() {
    run_all_cases(&JaegerTarget::process(Server::new()));
}

#[test]
fn over_a_cluster() {
    let _turn = cluster::acquire_cluster_permit();
    run_all_cases(&JaegerTarget::cluster(
        ClusterLayout::default().replication_factor(1).start(),
    ));
}

#[test]
fn over_a_cluster_with_replicas() {
    let _turn = cluster::acquire_cluster_permit();
    run_all_cases(&JaegerTarget::cluster(ClusterLayout::default().start()));
}
