//! A network partition separates one storage node from the other two. The majority side keeps working. The minority
//! side knows that it is behind, and catches up by itself when the partition heals.

use super::under_load;
use tests::cluster::{Cluster, ClusterLayout};
use tests::netns::IsolatedNetwork;

const HOSTS: u8 = 4;
/// The host of the third storage node and of the second select node.
const ISOLATED_HOST: u8 = 2;
/// The host of each process: three storage nodes, an insert node and two select nodes.
const NODE_HOSTS: [u8; 6] = [0, 1, ISOLATED_HOST, 3, 3, ISOLATED_HOST];

fn start(network: &IsolatedNetwork) -> Cluster {
    let layout = ClusterLayout {
        select: 2,
        ..ClusterLayout::default()
    };
    layout.start_on(network, &NODE_HOSTS)
}

/// Runs `test` in its own thread, which switches to another network namespace.
pub fn with_network(test: impl FnOnce(&IsolatedNetwork) + Send + 'static) {
    let thread = std::thread::spawn(|| {
        if let Some(network) = IsolatedNetwork::new(HOSTS) {
            test(&network);
        }
    });
    thread.join().expect("the test");
}

#[test]
fn the_majority_side_continues_and_the_minority_side_catches_up() {
    let _turn = under_load::acquire_cluster_permit();
    with_network(|network| {
        let mut cluster = start(network);
        let load = under_load::load(6);
        under_load::run(&mut cluster, &load, |_| {
            network.disconnect(ISOLATED_HOST);
            load.wait_for_more(200);
        });
        load.check(&cluster.select[0]);
        network.reconnect(ISOLATED_HOST);
        cluster.wait_in_sync();
        cluster.wait_for_equal_digests();
        load.check(&cluster.select[1]);
    });
}

#[test]
fn a_select_node_on_the_minority_side_never_reports_partial_results_as_complete() {
    let _turn = under_load::acquire_cluster_permit();
    with_network(|network| {
        let mut cluster = start(network);
        let load = under_load::load(7);
        under_load::run(&mut cluster, &load, |_| {});
        network.disconnect(ISOLATED_HOST);
        let path = format!("/select/jaeger/api/traces?service={}&limit=10", load.service());
        let query = |path: &str| network.run_on(ISOLATED_HOST, || cluster.select[1].get(path));
        cluster.wait("the isolated node's responses are marked as partial", || {
            network.run_on(ISOLATED_HOST, || cluster.select[1].is_partial(&path))
        });
        let (status, body) = query(&load.count_path("stats_query"));
        assert_eq!(status, 502, "an aggregate must not be partial: {body}");
        assert!(body.contains("this vtselect is cut off"), "{body}");
        cluster.wait("the isolated node reports that it has no quorum", || {
            let (status, body) = network.run_on(ISOLATED_HOST, || cluster.storage[2].get("/-/ready"));
            status == 503 && body.contains("cannot reach a quorum")
        });
        let reasons = cluster.status("/cluster/status")["reasons"].to_string();
        let addr = cluster.storage[2].http_addr();
        assert!(
            reasons.contains(&format!("{addr} is unreachable: start it, or fix the network")),
            "{reasons}"
        );
    });
}
