//! What is deleted, and what never is.

use super::*;

#[tokio::test]
async fn settling_deletes_earlier_attempts_and_nothing_else() {
    let world = World::new();
    world.store(TenantId(0), "shop", spans_on(TODAY, 0, 8)).await;
    let bucket = world.folder();
    let failed = world.write(&bucket, TODAY, 1).await;
    let (settled, later) = (
        [world.write(&bucket, TODAY, 2).await],
        [world.write(&bucket, TODAY, 3).await],
    );
    let killed = world.path("bucket").join(format!("{}#1", failed.manifest));
    let foreign = killed.with_file_name("1-notes.txt");
    for file in [&killed, &foreign] {
        std::fs::write(file, "text").unwrap();
    }
    let recorded = async || bucket.recorded_runs(OWNER, TODAY).await.unwrap();
    assert_eq!(recorded().await, None, "attempts are no day");

    assert_eq!(bucket.settle(&writer(2), TODAY, &settled, &[]).await.unwrap(), 2);
    assert_eq!(bucket.settle(&writer(2), TODAY, &settled, &[]).await.unwrap(), 0);
    assert!(!killed.exists() && foreign.exists());
    assert_eq!(recorded().await.unwrap(), settled);

    assert_eq!(bucket.settle(&writer(3), TODAY, &later, &[]).await.unwrap(), 3);
    // Who has not heard of that finds its run gone, and deletes nothing.
    let stale = bucket.settle(&writer(3), TODAY, &settled, &[]).await;
    assert!(matches!(stale, Err(BucketError::Missing(_))));
    assert_eq!(recorded().await.unwrap(), later);
    // Nor does who takes the day for gone by an older state.
    bucket.delete_day(&writer(2), TODAY).await.unwrap();
    assert_eq!(bucket.days(OWNER).await.unwrap(), [TODAY]);
    assert!(bucket.is_sound(&later[0]).await.unwrap());
    assert_eq!(world.count(&bucket, &later, all_spans()).await.unwrap(), 8);

    bucket.delete_day(&writer(9), TODAY).await.unwrap();
    assert_eq!(world.files("bucket"), [foreign]);
}

#[tokio::test]
async fn only_the_day_of_the_owner_is_deleted() {
    let world = World::new();
    let (bucket, mut runs) = (world.folder(), Vec::new());
    let other = Writer {
        owner: format!("{OWNER}2"),
        generation: 1,
    };
    for day in [TODAY - 1, TODAY] {
        world.store(TenantId(0), "shop", spans_on(day, 0, 8)).await;
        world.write(&bucket, day, 1).await;
        runs.push(
            bucket
                .write(&world.engine, day, Extent::all(SLOTS), &other)
                .await
                .unwrap(),
        );
    }
    for no_owner in ["", "..", "cluster/.."] {
        let (owner, generation) = (no_owner.into(), 9);
        assert!(matches!(
            bucket.delete_day(&Writer { owner, generation }, TODAY).await,
            Err(BucketError::Config(_))
        ));
    }
    bucket.delete_day(&writer(9), TODAY - 1).await.unwrap();
    assert_eq!(bucket.days(OWNER).await.unwrap(), [TODAY]);
    assert_eq!(bucket.owners().await.unwrap(), [OWNER, &other.owner]);
    // An owner with a longer name has lost nothing, and its runs can be a day of this one.
    bucket.settle(&writer(1), TODAY, &runs[1..], &[]).await.unwrap();
    bucket.delete_day(&writer(9), TODAY).await.unwrap();
    assert_eq!(world.count(&bucket, &runs, all_spans()).await.unwrap(), 16);
}
