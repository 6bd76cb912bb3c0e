//! A node is drained under load: all that it holds goes to the others, and then it is no member any more. Started again with
//! its old disk, it joins as any other node.

use super::joined::{is_even, layout};
use super::under_load;
use serde_json::json;
use tests::cluster::Layout;

#[test]
fn the_others_take_all_and_the_node_leaves() {
    let _turn = under_load::turn();
    let layout = Layout { storage: 4, ..layout() };
    let mut cluster = layout.start();
    // Few spans would be uneven by chance.
    let load = under_load::heavy_load(40);
    under_load::store(&cluster, &load, 400);
    under_load::run(&mut cluster, &load, |cluster| {
        load.expect_moves();
        let addr = cluster.storage[3].http_addr().to_string();
        cluster.order("/cluster/drain", &json!({ "node": addr }));
        cluster.wait("the node has left", || {
            let members = cluster.status("/cluster/members");
            members["members"].as_array().is_some_and(|members| members.len() == 3)
        });
        let mut drained = cluster.storage.remove(3);
        cluster.wait("who operates it is told to stop it", || {
            let (left, own) = (
                &cluster.status("/cluster/status")["left"],
                drained.get("/cluster/status").1,
            );
            let advice = "you can stop and disable its service";
            *left == json!([addr]) && own.contains(advice) && drained.log().contains(advice)
        });
        drained.kill();
        cluster.wait_until_moved();
        // Spans go on coming while one node after the other counts them.
        cluster.wait("the others hold about as much", || is_even(&cluster.spans()));
        drained.start_again();
        cluster.storage.push(drained);
        cluster.wait_in_sync();
        cluster.wait_until_moved();
    });
    load.check(&cluster.select[0]);
    cluster.wait_for_equal_digests();
    let spans = cluster.spans();
    assert!(is_even(&spans), "{spans:?}");
    assert_eq!(cluster.status("/cluster/status")["left"], json!([]), "it is back");
}
