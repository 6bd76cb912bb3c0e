//! Tests which objects garbage collection deletes, and which it never deletes.

use super::*;

#[tokio::test]
async fn commit_deletes_earlier_attempts_and_nothing_else() {
    let fixture = BucketFixture::new();
    fixture.store(TenantId(0), "shop", spans_on(TODAY, 0, 8)).await;
    let bucket = fixture.open_directory_bucket();
    let failed = fixture.write(&bucket, TODAY, 1).await;
    let committed = [fixture.write(&bucket, TODAY, 2).await];
    let later = [fixture.write(&bucket, TODAY, 3).await];
    let killed = fixture.path("bucket").join(format!("{}#1", failed.manifest));
    let foreign = killed.with_file_name("1-notes.txt");
    let concurrent_record = killed.with_file_name("2-0000000000000000.day#1");
    for file in [&killed, &foreign, &concurrent_record] {
        std::fs::write(file, "text").unwrap();
    }
    let recorded = async || bucket.recorded_runs(OWNER, TODAY).await.unwrap();
    assert_eq!(recorded().await, None, "uncommitted uploads are not recorded");

    assert_eq!(
        bucket
            .commit_partition(&writer(2), TODAY, &committed, &[])
            .await
            .unwrap(),
        2
    );
    assert_eq!(
        bucket
            .commit_partition(&writer(2), TODAY, &committed, &[])
            .await
            .unwrap(),
        0
    );
    assert!(!killed.exists() && foreign.exists());
    assert!(concurrent_record.exists(), "another node is about to rename it");
    assert_eq!(recorded().await.unwrap(), committed);

    assert_eq!(
        bucket.commit_partition(&writer(3), TODAY, &later, &[]).await.unwrap(),
        3
    );
    // A node with outdated state finds its run missing, and deletes nothing.
    let stale = bucket.commit_partition(&writer(3), TODAY, &committed, &[]).await;
    assert!(matches!(stale, Err(BucketError::Missing(_))));
    assert_eq!(recorded().await.unwrap(), later);
    // Neither does a node whose outdated state says that the partition was deleted.
    bucket.delete_partition(&writer(2), TODAY).await.unwrap();
    assert_eq!(bucket.list_days(OWNER).await.unwrap(), [TODAY]);
    assert!(bucket.is_intact(&later[0]).await.unwrap());
    assert_eq!(fixture.count(&bucket, &later, all_spans_query()).await.unwrap(), 8);

    bucket.delete_partition(&writer(9), TODAY).await.unwrap();
    assert_eq!(fixture.files("bucket"), [foreign]);
}

#[tokio::test]
async fn only_the_owners_partition_is_deleted() {
    let fixture = BucketFixture::new();
    let bucket = fixture.open_directory_bucket();
    let mut runs = Vec::new();
    let other = WriterIdentity {
        owner: format!("{OWNER}2"),
        generation: 1,
    };
    for day in [TODAY - 1, TODAY] {
        fixture.store(TenantId(0), "shop", spans_on(day, 0, 8)).await;
        fixture.write(&bucket, day, 1).await;
        runs.push(
            bucket
                .write(&fixture.engine, day, Extent::all(SLOTS), &other)
                .await
                .unwrap(),
        );
    }
    for invalid_owner in ["", "..", "cluster/.."] {
        let owner = invalid_owner.into();
        let generation = 9;
        assert!(matches!(
            bucket
                .delete_partition(&WriterIdentity { owner, generation }, TODAY)
                .await,
            Err(BucketError::Config(_))
        ));
    }
    bucket.delete_partition(&writer(9), TODAY - 1).await.unwrap();
    assert_eq!(bucket.list_days(OWNER).await.unwrap(), [TODAY]);
    assert_eq!(bucket.list_owners().await.unwrap(), [OWNER, &other.owner]);
    // The owner whose name has this one as a prefix has lost nothing, and its runs can be recorded as a partition of
    // this owner.
    bucket
        .commit_partition(&writer(1), TODAY, &runs[1..], &[])
        .await
        .unwrap();
    bucket.delete_partition(&writer(9), TODAY).await.unwrap();
    assert_eq!(fixture.count(&bucket, &runs, all_spans_query()).await.unwrap(), 16);
}
