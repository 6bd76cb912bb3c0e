//! Insert and select nodes are killed. They hold no state, and clients fail over to the others.

use super::under_load;
use tests::cluster::ClusterLayout;

#[test]
fn clients_fail_over_to_the_other_nodes() {
    let _turn = under_load::acquire_cluster_permit();
    let mut cluster = ClusterLayout::default().stateless_nodes(2).start();
    let load = under_load::load(4);
    under_load::run(&mut cluster, &load, |cluster| {
        for node in 0..2 {
            cluster.insert[node].kill();
            cluster.select[node].kill();
            load.wait_for_more(100);
            cluster.insert[node].start_again();
            cluster.select[node].start_again();
            // Give exporters that are in retry backoff time to find the restarted node.
            load.wait_for_more(100);
        }
    });
    for select in &cluster.select {
        load.check(select);
    }
}
