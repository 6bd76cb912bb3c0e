//! Tiered storage on a real S3 server. `on_s3` has the tests that need a mock, which can be made to fail.

use super::*;
use tests::process::Options;
use tests::seaweedfs::SeaweedFs;

const PREFIX: &str = "prod";

/// Without a cache, so that each query of cold partitions reads from the server.
fn flags(s3: &SeaweedFs) -> Vec<String> {
    let mut flags = s3.flags(PREFIX);
    flags.extend(["after=2d", "localCopyPeriod=0s", "cacheSize=0"].map(|flag| format!("--bucket.{flag}")));
    flags
}

/// A server with all partitions on its disk and no bucket yet, and its responses.
fn filled_server(days: &Days) -> (Server, Answers) {
    let server = Options::default().flag("--retentionPeriod=30d").start();
    days.send(&server, &AGES);
    let answers = days.first_answers(&server);
    (server, answers)
}

/// Waits until the bucket has exactly the objects that the store knows. Afterwards the folder of `days` has a copy of them.
fn wait_until_swept(s3: &SeaweedFs, days: &Days, node: &Server) {
    wait(|| {
        s3.download(PREFIX, days.bucket.path());
        days.is_swept(node)
    });
}

/// For a store that was just given the flags of the bucket.
fn move_query_erase_and_expire(s3: &SeaweedFs, days: &Days, answers: &Answers, storage: &[Server], select: &Server) {
    wait(|| days.are_moved(&Vec::from_iter(storage)));
    wait(|| days.check(select, answers));
    wait_until_swept(s3, days, &storage[0]);
    assert!(!days.secret.files_in(days.bucket.path()).is_empty());

    let spans = wait(|| count(select));
    order(select, &erasure());
    wait(|| is_erased(select));
    assert_eq!(wait(|| count(select)), spans - 3);
    s3.download(PREFIX, days.bucket.path());
    assert_eq!(days.secret.files_in(days.bucket.path()), [] as [PathBuf; 0]);

    let oldest = format!("/{}/", Date(days.today - AGES[0]));
    let has_oldest = || s3.keys().iter().any(|key| key.contains(&oldest));
    assert!(has_oldest());
    order(&storage[0], "settings retention=6d");
    wait(|| {
        order(&storage[0], "settings bin=empty");
        ensure(!has_oldest(), s3.keys())
    });
    wait_until_swept(s3, days, &storage[0]);
    // The erased trace was one of the oldest day.
    let left = spans - u64::from(3 * TRACES_A_DAY);
    wait(|| ensure(count(select) == Ok(left), count(select)));
}

#[test]
fn a_single_node_moves_queries_erases_and_expires() {
    let Some(s3) = SeaweedFs::start() else { return };
    let days = Days::new();
    let (mut server, answers) = filled_server(&days);
    server.kill();
    server.start_again_with_flags(&flags(&s3));
    move_query_erase_and_expire(&s3, &days, &answers, std::slice::from_ref(&server), &server);
}

mod long {
    use super::*;
    use crate::{joined, under_load};

    #[test]
    fn a_cluster_moves_queries_erases_and_expires() {
        let _turn = under_load::turn();
        let Some(s3) = SeaweedFs::start() else { return };
        let days = Days::new();
        let folder = tempfile::tempdir().unwrap();
        let mut layout = joined::layout().with_secret(folder.path());
        layout.storage_flags.push("--retentionPeriod=30d".to_owned());
        let mut cluster = layout.start();
        days.send(&cluster.insert[0], &AGES);
        let answers = days.first_answers(&cluster.select[0]);
        for node in &mut cluster.storage {
            assert!(node.stop().success());
            node.start_again_with_flags(&flags(&s3));
        }
        move_query_erase_and_expire(&s3, &days, &answers, &cluster.storage, &cluster.select[0]);
    }

    #[test]
    fn a_wrong_secret_is_reported_and_nothing_moves_until_it_is_corrected() {
        let Some(s3) = SeaweedFs::start() else { return };
        let days = Days::new();
        let (mut server, answers) = filled_server(&days);
        let file = s3.secrets_dir().join("AWS_SECRET_ACCESS_KEY");
        let secret = std::fs::read(&file).unwrap();
        std::fs::write(&file, "mistyped").unwrap();
        server.kill();
        server.start_again_with_flags(&flags(&s3));
        wait(|| ensure(server.metric("vt_bucket_failing") == Some(1.0), "not failing"));
        assert_eq!(s3.keys(), [] as [String; 0]);
        days.check(&server, &answers).unwrap();

        std::fs::write(&file, secret).unwrap();
        server.kill();
        server.start_again();
        wait(|| days.are_moved(&[&server]));
        days.check(&server, &answers).unwrap();
    }

    #[test]
    fn a_clone_leaves_the_folder_to_its_original_until_it_takes_over() {
        let Some(s3) = SeaweedFs::start() else { return };
        let days = Days::new();
        let (mut original, answers) = filled_server(&days);
        let mut flags = flags(&s3);
        flags.push("--bucket.leasePeriod=6s".to_owned());
        original.kill();
        original.start_again_with_flags(&flags);
        wait(|| days.are_moved(&[&original]));
        wait_until_swept(&s3, &days, &original);
        assert!(original.stop().success());
        let volume = tempfile::tempdir().unwrap();
        tests::backup::copy(original.data_dir(), volume.path());
        original.start_again();

        let folder = folder_of(&original);
        let options = Options::default().data_dir(volume.path());
        let clone = flags.into_iter().fold(options, Options::flag).start();
        wait(|| ensure(folder_of(&clone) != folder, "it waits for the lease"));
        wait(|| days.check(&clone, &answers));
        assert_eq!(folder_of(&original), folder);

        drop(original);
        order(&clone, "bucket take-over");
        order(&clone, &erasure());
        s3.download(PREFIX, days.bucket.path());
        assert_eq!(days.secret.files_in(days.bucket.path()), [] as [PathBuf; 0]);
    }

    /// Tests of conditional writes prove nothing on a server that ignores the conditions.
    #[test]
    fn the_server_honours_conditional_writes() {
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
