//! A cluster is upgraded node by node from the last release, in the documented order: storage nodes first, then
//! insert and select nodes.

use super::killed_in_transfer::{slow_transfer_layout, wait_for_transfer};
use super::network_partition::with_network;
use super::released_data::federation::{FederationBinaries, check_federation};
use super::released_data::released_dir;
use super::released_data::releases::LAST_RELEASE;
use super::under_load;
use serde_json::json;
use std::path::Path;
use tests::cluster::{Cluster, ClusterLayout, SECRET};
use tests::documents::{ManualPage, OperatorShell};
use tests::process::{Server, ServerOptions};
use tests::release;

#[test]
fn the_deployments_of_a_federation_are_upgraded_from_the_last_release_in_any_order() {
    let Some(bin_dir) = release::binary_dir(LAST_RELEASE) else {
        return;
    };
    let released = Some(bin_dir.as_path());
    for (local, remote) in [(released, None), (None, released)] {
        check_federation(&released_dir().join(LAST_RELEASE), FederationBinaries { local, remote });
    }
}

#[test]
fn a_cluster_of_the_last_release_gets_its_secret_during_the_upgrade() {
    let Some(bin_dir) = release::binary_dir(LAST_RELEASE) else {
        return;
    };
    let _turn = under_load::acquire_cluster_permit();
    // Only nodes beyond loopback need a secret.
    with_network(move |network| {
        let layout = ClusterLayout {
            binary_dir: Some(bin_dir),
            ..ClusterLayout::default().stateless_nodes(2)
        };
        let mut cluster = layout.start_on(network, &[0, 1, 2, 3, 0, 3, 0]);
        let secret = network.folder().join("secret");
        std::fs::write(&secret, SECRET).unwrap();
        let secret_flag = format!("--cluster.secretFile={}", secret.display());
        let load = under_load::load(151);
        under_load::run(&mut cluster, &load, |cluster| {
            // An operator who ignores the changelog is stopped, and can return to the release.
            for node in [&mut cluster.insert[0], &mut cluster.storage[0]] {
                assert!(node.stop().success());
                let refused = node.run_upgraded();
                let names_the_flag = refused.stderr.contains("set --cluster.secretFile");
                assert!(!refused.status.success() && names_the_flag, "{}", refused.stderr);
                node.start_again();
            }
            wait_until_ready(cluster, 0);

            let storage_flags = [secret_flag.clone(), "--cluster.secretOptional".to_owned()];
            for index in 0..cluster.storage.len() {
                assert!(cluster.storage[index].stop().success());
                cluster.storage[index].start_upgraded_with_flags(&storage_flags);
                wait_until_ready(cluster, index);
            }
            let insert_flags = [secret_flag.clone()];
            let select_flags = [secret_flag.clone(), "--auth.anonymousQueries".to_owned()];
            for (nodes, flags) in [
                (&mut cluster.insert, &insert_flags[..]),
                (&mut cluster.select, &select_flags[..]),
            ] {
                for node in nodes {
                    assert!(node.stop().success());
                    node.start_upgraded_with_flags(flags);
                    // Give a client that found this node stopped time to try the next one before that is stopped too.
                    load.wait_for_more(100);
                }
            }
            for index in 0..cluster.storage.len() {
                assert!(cluster.storage[index].stop().success());
                cluster.storage[index].start_again_without_flag("--cluster.secretOptional");
                wait_until_ready(cluster, index);
            }
        });
        load.check(&cluster.select[0]);
        cluster.wait_for_equal_digests();
    });
}

fn wait_until_ready(cluster: &Cluster, storage_node: usize) {
    cluster.wait("the node is ready", || {
        cluster.storage[storage_node].get("/-/ready").0 == 200
    });
    cluster.wait_in_sync();
}

#[test]
fn rebalancing_that_the_last_release_began_continues_during_the_upgrade() {
    const TARGET: usize = 3;
    let Some(bin_dir) = release::binary_dir(LAST_RELEASE) else {
        return;
    };
    let _turn = under_load::acquire_cluster_permit();
    let mut layout = slow_transfer_layout();
    layout.binary_dir = Some(bin_dir);
    // Enough transfers for every stage of the upgrade.
    layout.storage_flags.push("--cluster.transferSlots=16".to_owned());
    let mut cluster = layout.clone().start();
    let load = under_load::load(149);
    under_load::preload(&cluster, &load, 200);
    under_load::run(&mut cluster, &load, |cluster| {
        load.expect_rebalancing();
        cluster.join(&layout);
        // In this order, the target has sources of the other release both before and after its own upgrade.
        for node in [0, TARGET, 1, 2] {
            wait_for_transfer(cluster);
            // Otherwise rebalancing could end during a slow restart. Running transfers stay in the cluster state.
            cluster.admin_request("/cluster/transfers/pause", &json!({}));
            assert!(cluster.storage[node].stop().success());
            cluster.storage[node].start_upgraded();
            wait_until_ready(cluster, node);
            let completed = || {
                let count = cluster.storage[TARGET].metric("vt_transfers_completed_total");
                count.unwrap_or_default()
            };
            let completed_before = completed();
            cluster.admin_request("/cluster/transfers/resume", &json!({}));
            cluster.wait("another transfer is complete", || completed() > completed_before);
            load.check_one(&cluster.select[0]);
        }
        cluster.wait_until_rebalanced();
    });
    load.check(&cluster.select[0]);
    cluster.wait_for_equal_digests();
}

/// Runs the manual's command for a storage host. A restart with the current build replaces the package installation.
fn upgrade_as_documented(node: &mut Server) {
    let commands = ManualPage::open("operate/upgrading.md").commands("Upgrade with packages");
    let (precondition, _) = commands[0]
        .split_once("&& apt install")
        .expect("an installation command");
    OperatorShell::for_node(node.http_addr()).run(precondition);
    assert!(node.stop().success());
    node.start_upgraded();
}

#[test]
fn nodes_of_the_last_release_serve_with_current_nodes() {
    let Some(bin_dir) = release::binary_dir(LAST_RELEASE) else {
        return;
    };
    let _turn = under_load::acquire_cluster_permit();
    let layout = ClusterLayout {
        binary_dir: Some(bin_dir.clone()),
        ..ClusterLayout::default().stateless_nodes(2)
    };
    let mut cluster = layout.clone().start();
    // Start a current select node first, against the documented order, so that it queries storage nodes of the old
    // release.
    let early_select = cluster.start_extra_select(&layout.select_flags);
    let load = under_load::load(49);
    under_load::run(&mut cluster, &load, |cluster| {
        let check = |select: &Server| {
            assert!(load.check_count(select), "a select node does not answer");
            load.check_one(select);
        };
        check(&early_select);
        for node in &mut cluster.storage {
            upgrade_as_documented(node);
            check(&early_select);
            check(&cluster.select[0]);
        }
        // From here on, a client may find its insert node stopped, and must send the request to the other one.
        assert_eq!(load.failed_exports(), 0);
        for node in cluster.insert.iter_mut().chain(&mut cluster.select) {
            assert!(node.stop().success());
            node.start_upgraded();
            // Give a client that found this node stopped time to try the next one before that is stopped too.
            load.wait_for_more(100);
        }
        cluster.wait_in_sync();
        check(&early_select);
        check(&cluster.select[0]);
    });
    load.check(&cluster.select[0]);
    cluster.wait_for_equal_digests();

    assert!(cluster.storage[0].stop().success());
    assert_refused_by(&bin_dir, &cluster.storage[0]);
}

#[test]
fn the_last_release_refuses_the_directory_of_an_upgraded_single_node() {
    let Some(bin_dir) = release::binary_dir(LAST_RELEASE) else {
        return;
    };
    let mut server = ServerOptions::default().binary_dir(&bin_dir).start();
    assert!(server.stop().success());
    server.start_upgraded();
    assert!(server.stop().success());
    assert_refused_by(&bin_dir, &server);
}

fn assert_refused_by(bin_dir: &Path, stopped: &Server) {
    let refused = stopped.run_release(bin_dir);
    let names_the_format = refused.stderr.contains("the data directory has format version");
    assert!(!refused.status.success() && names_the_format, "{}", refused.stderr);
}
