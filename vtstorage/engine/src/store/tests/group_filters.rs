//! Tests of the life cycle of group filters.

use crate::store::disk::keys;
use crate::store::disk::partition::Partition;
use crate::store::engine::Engine;
use crate::store::testing::*;
use rocksdb::WriteBatch;
use std::path::Path;
use std::sync::Arc;
use vtstorage_format::block::group_filter::{BlockMask, Token};

/// Opens a store whose five blocks have two filters.
async fn open_covered(path: &Path) -> Arc<Engine> {
    let engine = open(path, &[]);
    for block in 0..5 {
        write(&engine, message("shop", spans(block * 10, 10, 2))).await.unwrap();
        engine.force_flush().await.unwrap();
    }
    cover_all_blocks(&engine);
    engine
}

/// Returns the records and shards of all filters.
fn filter_entries(engine: &Engine) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut found = entries(engine, &Partition::new(TODAY).index);
    found.retain(|(key, _)| [keys::GROUP_FILTER, keys::FILTER_SHARD].contains(&key[0]));
    found
}

#[tokio::test]
async fn replacing_blocks_deletes_their_filters() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open_covered(dir.path()).await;
    let before = filter_entries(&engine);
    assert_eq!(before.len(), 4, "two records with one shard each");
    engine.inner.filter_builder.stop();
    engine.force_merge().await.unwrap();
    assert!(filter_entries(&engine).is_empty());
}

#[tokio::test]
async fn unreadable_filters_rule_out_nothing_and_are_rebuilt() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open_covered(dir.path()).await;
    let intact = filter_entries(&engine);
    let ids: Vec<u64> = {
        let filters = engine.inner.blocks.group_filters().partition(TODAY).unwrap();
        filters.filters.iter().map(|stored| stored.id).collect()
    };
    {
        let index = engine.inner.rocks.family(&Partition::new(TODAY).index).unwrap();
        let mut batch = WriteBatch::default();
        batch.put_cf(&index, keys::filter_shard(ids[0], 1, 0), [1, 2]);
        batch.put_cf(&index, keys::group_filter(ids[1]), [u8::MAX]);
        batch.put_cf(&index, keys::filter_shard(ids[1], 16, 9), [1, 2]);
        engine.inner.rocks.write(batch).unwrap();
    }
    drop(engine);

    let engine = open(dir.path(), &[]);
    let store = engine.inner.blocks.group_filters();
    let filters = store.partition(TODAY).unwrap();
    assert_eq!(filters.block_count(), 4);
    let absent = Token::string("number", b"absent");
    assert_eq!(store.lookup(&filters.filters[0], absent), BlockMask::MAX);
    cover_all_blocks(&engine);
    assert_eq!(filter_entries(&engine), intact);
}
