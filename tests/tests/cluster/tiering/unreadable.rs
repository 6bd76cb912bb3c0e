//! The objects of one partition are missing: queries and every status report name the bucket, and other partitions are
//! still read.

use super::*;
use crate::{node_join, under_load};

const CAUSE: &str = "the bucket has no object";

#[test]
fn a_missing_object_is_named_by_queries_and_by_the_status_of_every_node() {
    let _turn = under_load::acquire_cluster_permit();
    let fixture = TieringFixture::new();
    let mut layout = node_join::fast_rebalancing_layout();
    layout.storage_flags.push("--retentionPeriod=30d".to_owned());
    let mut cluster = layout.start();
    fixture.send(&cluster.insert[0], &AGES);
    for node in &mut cluster.storage {
        assert!(node.stop().success());
        node.start_again_with_flags(&fixture.bucket_flags());
    }
    // No query reads the bucket before the objects are gone, so none of them is cached.
    eventually(|| fixture.check_tiered(&Vec::from_iter(&cluster.storage)));
    eventually(|| fixture.check_garbage_collected(&cluster.storage[0]));
    let (_, mut objects) = fixture.objects(&cluster.storage[0]).swap_remove(0);
    objects.retain(|path| path.extension().unwrap() == "spans");
    let contents = Vec::from_iter(objects.iter().map(|path| std::fs::read(path).unwrap()));
    objects.iter().try_for_each(std::fs::remove_file).unwrap();

    let select = &cluster.select[0];
    let by_id = format!("/select/jaeger/api/traces/{:032x}", LEAKY_TRACE + 1);
    for path in [format!("{by_id}?{NO_PARTIAL_RESPONSE}"), by_id.clone()] {
        eventually(|| {
            let (status, body) = select.get(&path);
            ensure(status == 502 && body.contains(&format!("unavailable: {CAUSE}")), &body)
        });
    }
    // Only one or two nodes have tried to read that trace, but all report the error.
    for node in &cluster.storage {
        eventually(|| {
            let warnings = node.get_json("/cluster/status")["warnings"].to_string();
            ensure(warnings.contains(CAUSE), &warnings)
        });
    }
    let warnings = select.get_json("/select/ui/status")["warnings"].to_string();
    assert!(warnings.contains(CAUSE), "{warnings}");
    let is_failing = |node: &Server| node.metric("vt_bucket_failing") == Some(1.0);
    eventually(|| ensure(cluster.storage.iter().any(is_failing), "no node is failing"));

    let (start, end) = fixture.range_since(10);
    let search = format!("/select/jaeger/api/traces?service=front&limit=500&start={start}000000&end={end}000000");
    let (status, body) = select.get(&search);
    assert!(status == 502 && body.contains(CAUSE), "{status}: {body}");
    let (status, body) = select.get(&format!("{search}&allow_partial_response=1"));
    assert_eq!(status, 200, "{body}");
    let result: Value = serde_json::from_str(&body).unwrap();
    // The index on the disk may hold all of a very small run, so some traces of the oldest partition may be found too.
    let found = result["data"].as_array().unwrap().iter();
    let ids = found.map(|trace| u32::from_str_radix(trace["traceID"].as_str().unwrap(), 16).unwrap());
    let traces_in_other_partitions = ids.filter(|id| (id - 1) / TRACES_PER_DAY != AGES[0]).count();
    assert_eq!(traces_in_other_partitions, (AGES.len() - 1) * TRACES_PER_DAY as usize);
    assert!(
        result["errors"][0]["msg"].as_str().unwrap().starts_with(CAUSE),
        "{}",
        result["errors"]
    );

    for (path, content) in objects.iter().zip(contents) {
        // Write atomically: a node would treat a partly written object as corrupt.
        let unfinished = fixture.bucket.path().join("unfinished");
        std::fs::write(&unfinished, content).unwrap();
        std::fs::rename(&unfinished, path).unwrap();
    }
    eventually(|| {
        let warnings = cluster.storage[0].get_json("/cluster/status")["warnings"].to_string();
        ensure(!warnings.contains(CAUSE), &warnings)
    });
}
