//! Tiered storage on a real S3 server. The tests that inject faults use a mock and are in `mock_s3`.

use super::*;
use tests::process::ServerOptions;
use tests::seaweedfs::SeaweedFs;

const PREFIX: &str = "prod";

/// Returns the bucket flags. The cache is off, so that every query of cold partitions reads from the server.
fn flags(s3: &SeaweedFs) -> Vec<String> {
    let mut flags = s3.flags(PREFIX);
    flags.extend(["after=2d", "localCopyPeriod=0s", "cacheSize=0"].map(|flag| format!("--bucket.{flag}")));
    flags
}

/// Starts a server with all partitions on disk and no bucket yet. Returns it with its baseline responses.
fn start_server_with_spans(fixture: &TieringFixture) -> (Server, ApiResponses) {
    let server = ServerOptions::default().flag("--retentionPeriod=30d").start();
    fixture.send(&server, &AGES);
    let baseline = fixture.baseline_responses(&server);
    (server, baseline)
}

/// Waits until the bucket has exactly the objects that the store knows. Afterwards the bucket directory of `fixture`
/// holds a copy of them.
fn wait_until_garbage_collected(s3: &SeaweedFs, fixture: &TieringFixture, node: &Server) {
    eventually(|| {
        s3.download(PREFIX, fixture.bucket.path());
        fixture.check_garbage_collected(node)
    });
}

/// Runs the whole life cycle on a store that was just restarted with the bucket flags.
fn move_query_erase_and_expire(
    s3: &SeaweedFs,
    fixture: &TieringFixture,
    baseline: &ApiResponses,
    storage: &[Server],
    select: &Server,
) {
    eventually(|| fixture.check_tiered(&Vec::from_iter(storage)));
    eventually(|| fixture.check(select, baseline));
    wait_until_garbage_collected(s3, fixture, &storage[0]);
    assert!(!fixture.secret.files_in(fixture.bucket.path()).is_empty());

    let spans = eventually(|| count_spans(select));
    run_admin_command(select, &erase_command());
    eventually(|| check_erasure_done(select));
    assert_eq!(eventually(|| count_spans(select)), spans - 3);
    s3.download(PREFIX, fixture.bucket.path());
    assert_eq!(fixture.secret.files_in(fixture.bucket.path()), [] as [PathBuf; 0]);

    let oldest = format!("/{}/", fixture.today - AGES[0]);
    let has_oldest = || s3.keys().iter().any(|key| key.contains(&oldest));
    assert!(has_oldest());
    run_admin_command(&storage[0], "settings retention=6d");
    eventually(|| {
        run_admin_command(&storage[0], "discard-trash");
        ensure(!has_oldest(), s3.keys())
    });
    wait_until_garbage_collected(s3, fixture, &storage[0]);
    // The erased trace was in the oldest partition.
    let left = spans - u64::from(3 * TRACES_PER_DAY);
    eventually(|| ensure(count_spans(select) == Ok(left), count_spans(select)));
}

#[test]
fn a_single_node_moves_queries_erases_and_expires() {
    let Some(s3) = SeaweedFs::start() else { return };
    let fixture = TieringFixture::new();
    let (mut server, baseline) = start_server_with_spans(&fixture);
    server.kill();
    server.start_again_with_flags(&flags(&s3));
    move_query_erase_and_expire(&s3, &fixture, &baseline, std::slice::from_ref(&server), &server);
}

mod long {
    use super::*;
    use crate::{node_join, under_load};

    #[test]
    fn a_cluster_moves_queries_erases_and_expires() {
        let _turn = under_load::acquire_cluster_permit();
        let Some(s3) = SeaweedFs::start() else { return };
        let fixture = TieringFixture::new();
        let folder = tempfile::tempdir().unwrap();
        let mut layout = node_join::fast_rebalancing_layout().with_secret(folder.path());
        layout.storage_flags.push("--retentionPeriod=30d".to_owned());
        let mut cluster = layout.start();
        fixture.send(&cluster.insert[0], &AGES);
        let baseline = fixture.baseline_responses(&cluster.select[0]);
        for node in &mut cluster.storage {
            assert!(node.stop().success());
            node.start_again_with_flags(&flags(&s3));
        }
        move_query_erase_and_expire(&s3, &fixture, &baseline, &cluster.storage, &cluster.select[0]);
    }

    #[test]
    fn a_wrong_secret_is_reported_and_nothing_moves_until_it_is_corrected() {
        let Some(s3) = SeaweedFs::start() else { return };
        let fixture = TieringFixture::new();
        let (mut server, baseline) = start_server_with_spans(&fixture);
        let file = s3.secrets_dir().join("AWS_SECRET_ACCESS_KEY");
        let secret = std::fs::read(&file).unwrap();
        std::fs::write(&file, "mistyped").unwrap();
        server.kill();
        server.start_again_with_flags(&flags(&s3));
        eventually(|| ensure(server.metric("vt_bucket_failing") == Some(1.0), "not failing"));
        assert_eq!(s3.keys(), [] as [String; 0]);
        fixture.check(&server, &baseline).unwrap();

        std::fs::write(&file, secret).unwrap();
        server.kill();
        server.start_again();
        eventually(|| fixture.check_tiered(&[&server]));
        fixture.check(&server, &baseline).unwrap();
    }

    #[test]
    fn a_clone_leaves_the_folder_to_its_original_until_it_takes_over() {
        let Some(s3) = SeaweedFs::start() else { return };
        let fixture = TieringFixture::new();
        let (mut original, baseline) = start_server_with_spans(&fixture);
        let mut flags = flags(&s3);
        flags.push("--bucket.leasePeriod=6s".to_owned());
        original.kill();
        original.start_again_with_flags(&flags);
        eventually(|| fixture.check_tiered(&[&original]));
        wait_until_garbage_collected(&s3, &fixture, &original);
        assert!(original.stop().success());
        let volume = tempfile::tempdir().unwrap();
        tests::backup::copy_dir(original.data_dir(), volume.path());
        original.start_again();

        let folder = bucket_folder(&original);
        let options = ServerOptions::default().data_dir(volume.path());
        let clone = flags.into_iter().fold(options, ServerOptions::flag).start();
        eventually(|| {
            ensure(
                bucket_folder(&clone) != folder,
                "the clone is still waiting for the lease",
            )
        });
        eventually(|| fixture.check(&clone, &baseline));
        assert_eq!(bucket_folder(&original), folder);

        drop(original);
        run_admin_command(&clone, "bucket take-over");
        run_admin_command(&clone, &erase_command());
        s3.download(PREFIX, fixture.bucket.path());
        assert_eq!(fixture.secret.files_in(fixture.bucket.path()), [] as [PathBuf; 0]);
    }

    /// Tests of conditional writes prove nothing on a server that ignores the conditions.
    #[test]
    fn the_server_honors_conditional_writes() {
        let Some(s3) = SeaweedFs::start() else { return };
        let put = |condition: &str, body: &[u8]| s3.request("PUT", "lease", &[condition], body);
        let created = put("If-None-Match: *", b"first");
        assert_eq!(created.status, 200);
        assert_eq!(put("If-None-Match: *", b"second").status, 412);
        let unchanged = format!("If-Match: {}", created.etag);
        assert_eq!(put(&unchanged, b"third").status, 200);
        assert_eq!(put(&unchanged, b"fourth").status, 412);
        assert_eq!(s3.request("GET", "lease", &[], b"").body, b"third");
    }
}
