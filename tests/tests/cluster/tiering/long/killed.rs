//! `vtsingle` is killed while it writes to a mock S3 server that has stopped responding.

use crate::tiering::mock_s3::{S3, assert_only_cold_queries_fail};
use crate::tiering::server::MockBucketFault;
use crate::tiering::*;
use tests::process::ServerOptions;

const KILLS: usize = 100;

fn options(data: &Path) -> ServerOptions {
    ServerOptions::default().data_dir(data).flag("--retentionPeriod=40d")
}

#[test]
fn a_hundred_kills_leave_no_orphaned_objects() {
    let fixture = TieringFixture::new();
    let data = tempfile::tempdir().unwrap();
    let s3 = S3::start(&fixture);
    let mut server = options(data.path()).start();
    fixture.send(&server, &AGES);
    let baseline = fixture.baseline_responses(&server);
    // Enough partitions that one is still waiting to be moved at the last kill.
    fixture.send(&server, &Vec::from_iter(12..38));
    let spans = count_spans(&server).unwrap();
    let with_bucket = || s3.flags().into_iter().fold(options(data.path()), ServerOptions::flag);
    // A partition takes two PUTs, an object and a manifest. After a third PUT, one partition is moved and the next one
    // has begun.
    for puts in [1, 2, 1, 2, 3].into_iter().cycle().take(KILLS) {
        server.kill();
        s3.set_fault(MockBucketFault::UnresponsiveAfter(puts));
        server.start_again_with(with_bucket());
        eventually(|| ensure(s3.is_hanging(), "no upload has started"));
    }
    server.kill();
    s3.set_fault(MockBucketFault::None);
    server.start_again_with(with_bucket());
    eventually(|| fixture.check_tiered(&[&server]));
    eventually(|| fixture.check_garbage_collected(&server));
    assert_eq!(count_spans(&server), Ok(spans));
    let ignores_time_range = |(path, _): &(String, Vec<String>)| path.contains("/operations");
    let found = fixture.query_all(&server, 10).unwrap();
    assert!(
        found
            .iter()
            .zip(&baseline)
            .all(|(found, first)| found == first || ignores_time_range(first))
    );

    assert_only_cold_queries_fail(&fixture, &s3, &server);
}
