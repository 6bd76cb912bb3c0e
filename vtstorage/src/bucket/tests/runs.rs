//! Runs are written, read back, damaged, and written anew.

use super::*;
use crate::bucket::format::{Manifest, day_from_bytes, day_to_bytes};
use crate::bucket::write::Upload;
use crate::engine::batch::{DecodeLimits, SpanBatch};
use crate::engine::block::{BlockOptions, encode};
use crate::engine::store::testing::flip;
use crate::golden;
use crate::leaf::Leaf;
use common::cluster::{NodePart, Slot, SlotSet};
use common::erasure::{ErasureList, Holder, ListedSpan, Target};
use common::query::{AttrLevel, CatalogueQuery};
use std::collections::BTreeMap;

async fn spans_by_tenant(bucket: &Bucket, run: &Run) -> BTreeMap<TenantId, u64> {
    let tenants = bucket.tenants(run).await.unwrap().into_iter();
    tenants.map(|(tenant, stock)| (tenant, stock.spans)).collect()
}

#[tokio::test]
async fn runs_have_the_digests_of_their_slots_and_a_node_reads_its_own() {
    let world = World::new();
    world.store(TenantId(0), "shop", spans_on(TODAY, 0, 300)).await;
    world.engine.force_flush().await.unwrap();
    // These are still in a head.
    world.store(TenantId(5), "cart", spans_on(TODAY, 0, 100)).await;
    let (bucket, mut runs) = (world.folder(), Vec::new());
    for half in [0..8, 8..16] {
        let extent = Extent::of(SLOTS, half.map(Slot).collect());
        let local = Leaf(&world.engine).digest(extent.clone()).await.unwrap();
        let run = bucket.write(&world.engine, TODAY, extent, &writer(1)).await.unwrap();
        assert_eq!(bucket.digest(&run, Arc::default(), |_| true).await.unwrap(), local);
        runs.push(run);
    }
    assert_eq!(runs.iter().map(|run| run.spans).sum::<u64>(), 400);

    let slots: SlotSet = (6..9).map(Slot).collect();
    let is_asked = |trace: &u64| slots.contains(Slot::of(trace_id(*trace), SLOTS));
    let expected = (0..300 / PER_TRACE).filter(is_asked).count() * PER_TRACE as usize;
    let question = Question {
        runs,
        first_local_day: TODAY + 1,
        plan: all_spans(),
        context: QueryContext::unlimited(),
    };
    let answers = bucket.query_within(&world.engine, question, Extent::of(SLOTS, slots));
    let mut parts: Vec<NodePart> = answers.unwrap().map(Result::unwrap).collect().await;
    assert_eq!(parts.pop(), Some(NodePart::End { in_sync: true }));
    let rows = parts.iter().map(|part| match part {
        NodePart::Part(Answer::Rows { parts, .. }) => parts.iter().map(|part| part.len()).sum::<usize>(),
        other => panic!("{other:?}"),
    });
    assert_eq!(rows.sum::<usize>(), expected);
}

#[tokio::test]
async fn a_flipped_bit_is_an_error_and_never_another_answer() {
    let world = World::new();
    world.store(TenantId(0), "shop", spans_on(TODAY, 0, 40)).await;
    let bucket = world.folder();
    let runs = [world.write(&bucket, TODAY, 1).await];
    let found = async || match world.ask(&bucket, &runs, by_id(3)).await? {
        Answer::Traces { found, .. } => Ok::<_, QueryError>(found),
        other => panic!("{other:?}"),
    };
    let (right, mut refused) = (found().await.unwrap(), 0);
    for file in world.files("bucket") {
        let length = file.metadata().unwrap().len();
        for at in (0..length).step_by(length as usize / 40).chain([length - 1]) {
            flip(&file, at, at % 8);
            bucket.forget_all_but(&[]).await.unwrap();
            let digest = bucket.digest(&runs[0], Arc::default(), |_| true).await;
            assert!(matches!(digest, Err(BucketError::Damaged { .. })), "{file:?} at {at}");
            match found().await {
                // Bytes that the query does not need.
                Ok(answer) => assert_eq!(answer, right),
                Err(QueryError::Storage(why)) if why.contains("is damaged") => refused += 1,
                Err(other) => panic!("{other}"),
            }
            flip(&file, at, at % 8);
        }
    }
    assert!(refused > 70, "{refused}");
    assert_eq!(found().await.unwrap(), right);
}

#[tokio::test]
async fn damaged_copies_on_the_disk_are_fetched_anew() {
    let world = World::new();
    world.store(TenantId(0), "shop", spans_on(TODAY, 0, 40)).await;
    let runs = [world.write(&world.folder(), TODAY, 1).await];
    world.folder().keep(&runs, &runs).await.unwrap();
    let read = || -> Vec<Vec<u8>> {
        world
            .files("indexes")
            .iter()
            .map(|file| std::fs::read(file).unwrap())
            .collect()
    };
    let sound = read();
    assert_eq!(sound.len(), 2, "a manifest and an index");
    world.files("indexes").iter().for_each(|file| flip(file, 20, 1));
    let bucket = world.folder();
    assert_eq!(world.count(&bucket, &runs, by_id(3)).await.unwrap(), 4);
    bucket.keep(&runs, &runs).await.unwrap();
    assert_eq!(read(), sound);
    bucket.keep(&runs, &[]).await.unwrap();
    assert_eq!(read().len(), 1, "the manifest stays");
}

#[tokio::test]
async fn what_is_erased_leaves_objects_names_and_copies() {
    let world = World::new();
    world.store(TenantId(0), "shop", spans_on(TODAY, 0, 40)).await;
    world.store(TenantId(0), "secret", spans_on(TODAY, 40, 4)).await;
    world.store(TenantId(5), "cart", spans_on(TODAY, 40, 8)).await;
    let bucket = world.folder();
    let old = [world.write(&bucket, TODAY, 1).await];
    bucket.keep(&old, &old).await.unwrap();
    let services = Plan::catalogue(TenantId(0), CatalogueQuery::Services);
    let named = |names: &[&str]| Answer::Services(names.iter().map(|name| (*name).into()).collect());
    let before = world.ask(&bucket, &old, services.clone()).await.unwrap();
    assert_eq!(before, named(&["secret", "shop"]));
    let erasing = |trace| Removal {
        lists: vec![ErasureList::of_traces(TenantId(0), [trace_id(trace)]).into()],
        ..Removal::default()
    };
    for absent in [11, 999] {
        assert_eq!(
            bucket.rewrite(&old[0], &erasing(absent), &writer(2)).await.unwrap(),
            None
        );
    }

    let new = [bucket
        .rewrite(&old[0], &erasing(10), &writer(2))
        .await
        .unwrap()
        .unwrap()];
    bucket.settle(&writer(2), TODAY, &new, &[]).await.unwrap();
    bucket.forget_all_but(&new).await.unwrap();
    assert!(world.files("indexes").is_empty());
    assert_eq!(world.count(&bucket, &new, by_id(10)).await.unwrap(), 0);
    assert_eq!(
        world.ask(&bucket, &new, services.clone()).await.unwrap(),
        named(&["shop"])
    );
    let spans = BTreeMap::from([(TenantId(0), 40), (TenantId(5), 8)]);
    assert_eq!(
        spans_by_tenant(&bucket, &new[0]).await,
        spans,
        "the other tenant's trace stays"
    );
    assert!(
        world.ask(&bucket, &old, services).await.is_err(),
        "no cache has the old run"
    );

    let without_tenant = Removal {
        tenants: vec![TenantId(0)],
        ..Removal::default()
    };
    let rest = bucket
        .rewrite(&new[0], &without_tenant, &writer(3))
        .await
        .unwrap()
        .unwrap();
    assert_eq!(
        spans_by_tenant(&bucket, &rest).await,
        BTreeMap::from([(TenantId(5), 8)])
    );
    let of_rest = bucket.digest(&rest, Arc::default(), |_| true).await.unwrap();
    let of_other = bucket.digest(&old[0], Arc::default(), |_| true).await;
    assert!(matches!(of_other, Err(BucketError::Missing(_))));
    let of_kept = bucket.digest(&new[0], Arc::default(), |tenant| tenant == TenantId(5));
    assert_eq!(of_kept.await.unwrap(), of_rest);
}

/// A run of some objects with as many blocks each. Each trace is one span, numbered from 0.
pub(super) async fn run_of_objects(bucket: &Bucket, objects: u64, blocks: u64, rows: u64) -> Run {
    let run = bucket.work(move |work| {
        let mut upload = Upload::new(work, writer(1), TODAY);
        for object in 0..objects {
            for block in object * blocks..(object + 1) * blocks {
                let otlp = message("shop", spans(block * rows, rows, 1));
                let batch = SpanBatch::decode(TenantId(0), EPOCH, otlp, DecodeLimits::default())?;
                let mut encoded = encode(&[batch.into()], &BlockOptions::default())?.into_iter();
                encoded.try_for_each(|block| upload.object.add(block))?;
            }
            upload.end_object()?;
        }
        upload.finish(SLOTS, SlotSet::all(SLOTS))
    });
    run.await.unwrap()
}

#[tokio::test]
async fn a_day_is_cut_into_objects_and_traces_across_them_are_whole() {
    let world = World::new();
    for first in (0..6).map(|block| block * 30) {
        world.store(TenantId(0), "shop", spans_on(TODAY, first, 30)).await;
        world.engine.force_flush().await.unwrap();
    }
    let sizes = Sizes {
        object: 4 << 10,
        block_rows: 30,
        ..Sizes::default()
    };
    let bucket = Bucket {
        sizes,
        ..world.folder()
    };
    let runs = [world.write(&bucket, TODAY, 1).await];
    let objects = bucket.client.manifest(&runs[0]).await.unwrap().objects;
    assert!(objects.len() > 1, "{objects:?}");
    let local = Leaf(&world.engine).digest(Extent::all(SLOTS)).await.unwrap();
    assert_eq!(bucket.digest(&runs[0], Arc::default(), |_| true).await.unwrap(), local);
    for trace in 0..180 / PER_TRACE {
        assert_eq!(world.count(&bucket, &runs, by_id(trace)).await.unwrap(), 4, "{trace}");
    }
    assert_eq!(bucket.settle(&writer(1), TODAY, &runs, &[]).await.unwrap(), 0);
    assert_eq!(world.count(&bucket, &runs, all_spans()).await.unwrap(), 180);
}

#[tokio::test]
async fn only_the_objects_that_an_erasure_touches_are_replaced() {
    let world = World::new();
    let bucket = world.folder();
    let old = run_of_objects(&bucket, 2, 3, 400).await;
    let removal = Removal {
        lists: vec![ErasureList::of_traces(TenantId(0), [trace_id(2_000)]).into()],
        ..Removal::default()
    };
    let new = [bucket.rewrite(&old, &removal, &writer(2)).await.unwrap().unwrap()];
    let before = bucket.client.manifest(&old).await.unwrap().objects;
    let after = bucket.client.manifest(&new[0]).await.unwrap().objects;
    assert_eq!(before[0], after[0]);
    assert_eq!((after[1].blocks.len(), after[1].traces.len()), (3, 2));
    assert_eq!(bucket.settle(&writer(2), TODAY, &new, &[]).await.unwrap(), 2);

    let all = Plan::traces_by_id(TenantId(0), (0..2_400).map(trace_id).collect());
    assert_eq!(world.count(&bucket, &new, all).await.unwrap(), 2_399);
    assert_eq!(world.count(&bucket, &new, by_id(2_000)).await.unwrap(), 0);
    let digests = bucket.digest(&new[0], Arc::default(), |_| true).await.unwrap();
    assert_eq!(digests.values().map(|digest| digest.spans).sum::<u64>(), 2_399);
}

#[tokio::test]
async fn an_attribute_is_erased_and_its_spans_stay() {
    let world = World::new();
    world.store(TenantId(0), "shop", spans_on(TODAY, 0, 8)).await;
    let bucket = world.folder();
    let old = [world.write(&bucket, TODAY, 1).await];
    let (level, key) = (Holder::Span, "noise".to_owned());
    let mut list = ErasureList::new(TenantId(0), Target::Attribute { level, key });
    let both = Plan::traces_by_id(TenantId(0), vec![trace_id(0), trace_id(1)]);
    let Answer::Traces { found, .. } = world.ask(&bucket, &old, both).await.unwrap() else {
        panic!("no traces")
    };
    for span in found.iter().flat_map(|found| &found.trace.spans) {
        list.add(span.trace_id, ListedSpan::of(span));
    }
    let removal = Removal {
        lists: vec![list.into()],
        ..Removal::default()
    };
    let new = [bucket.rewrite(&old[0], &removal, &writer(2)).await.unwrap().unwrap()];
    assert_eq!(world.count(&bucket, &new, all_spans()).await.unwrap(), 8);
    let keys = Plan::catalogue(TenantId(0), CatalogueQuery::AttributeNames);
    let left = [
        (AttrLevel::Resource, "service.name".into()),
        (AttrLevel::Span, "number".into()),
    ];
    let names = world.ask(&bucket, &new, keys).await.unwrap();
    assert_eq!(names, Answer::AttributeNames(left.into()));
    assert_eq!(bucket.rewrite(&new[0], &removal, &writer(3)).await.unwrap(), None);
}

#[tokio::test]
async fn a_day_of_format_1_is_read_and_its_records_are_written_the_same() {
    let world = World::new();
    world.store(TenantId(0), "shop", spans_on(TODAY, 0, 12)).await;
    world.store(TenantId(5), "cart", spans_on(TODAY, 0, 2)).await;
    let bucket = world.folder();
    let run = world.write(&bucket, TODAY, 7).await;
    bucket.settle(&writer(7), TODAY, &[run], &[]).await.unwrap();
    // In the place of each file the one of its kind that was released.
    for file in world.files("bucket") {
        let kind = format!("{} 1", file.extension().unwrap().display());
        let line = golden::text("bucket.txt", &kind, || {
            let bytes = std::fs::read(&file).unwrap().into_iter();
            let digits: String = bytes.map(|byte| format!("{byte:02x}")).collect();
            format!("{} {digits}", file.file_name().unwrap().display())
        });
        let (name, digits) = line.split_once(' ').unwrap();
        let byte = |at: usize| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
        let bytes: Vec<u8> = (0..digits.len()).step_by(2).map(byte).collect();
        std::fs::remove_file(&file).unwrap();
        std::fs::write(file.with_file_name(name), &bytes).unwrap();
        if kind.starts_with("day") {
            assert_eq!(day_to_bytes(&day_from_bytes(name, &bytes).unwrap()).unwrap(), bytes);
        }
    }
    let runs = bucket.recorded_runs(OWNER, TODAY).await.unwrap().unwrap();
    let stored = std::fs::read(world.path("bucket").join(&runs[0].manifest)).unwrap();
    let written = Manifest::of_run(&runs[0], &stored)
        .unwrap()
        .to_run(runs[0].manifest.clone());
    assert_eq!(written.unwrap(), (runs[0].clone(), stored));
    let local = Leaf(&world.engine).digest(Extent::all(SLOTS)).await.unwrap();
    assert_eq!(bucket.digest(&runs[0], Arc::default(), |_| true).await.unwrap(), local);
    assert_eq!(world.count(&bucket, &runs, by_id(2)).await.unwrap(), 4);
    let services = Plan::catalogue(TenantId(5), CatalogueQuery::Services);
    let services = world.ask(&bucket, &runs, services).await.unwrap();
    assert_eq!(services, Answer::Services(["cart".into()].into()));
}

#[test]
fn a_later_format_asks_for_a_later_program() {
    let mut bytes = b"vtdy\x02\0\0\0anything".to_vec();
    bytes.extend(xxhash_rust::xxh3::xxh3_64(&bytes).to_le_bytes());
    let error = day_from_bytes("record", &bytes).unwrap_err().to_string();
    assert!(error.contains("format version 2") && error.contains("run a newer release"));
}

#[tokio::test]
async fn salvage_keeps_the_sound_blocks_of_a_damaged_object() {
    let world = World::new();
    let bucket = world.folder();
    let run = run_of_objects(&bucket, 1, 3, 400).await;
    let object = bucket.client.manifest(&run).await.unwrap().objects.remove(0);
    let damaged = object.blocks[1].chunks.offset;
    flip(&world.path("bucket").join(&object.name), damaged, 1);
    let left = bucket.salvage(&run, &writer(2)).await.unwrap().unwrap();
    assert_eq!(left.spans, run.spans / 3 * 2);
    assert!(bucket.is_sound(&left).await.unwrap());
}
