//! Invariants of the decoders of plans and results that must hold for arbitrary input. Shared by the fuzz targets and
//! by the test that runs their corpora. In both, `crate` has the modules of `common_plan`.
//!
//! The first byte of an input is the number of its wire schema.

use crate::query::QueryResult;
use crate::wire::{WireSchema, decode_plan, decode_result, decode_result_with_cache, encode_plan, encode_result};
use common_model::otlp::ResourceCache;
use std::hint::black_box;
use std::sync::LazyLock;

static RESOURCES: LazyLock<ResourceCache> = LazyLock::new(ResourceCache::default);

/// A node must be able to validate a decoded plan, and to forward it. Returns whether the input is a plan.
pub(crate) fn check_plan(data: &[u8]) -> bool {
    let Some((schema, bytes)) = split_schema(data) else {
        return false;
    };
    let Ok(plan) = decode_plan(bytes, schema) else {
        return false;
    };
    if plan.check().is_ok() {
        black_box(QueryResult::empty_for(&plan));
        let encoded = encode_plan(&plan, schema).expect("a valid plan can be encoded");
        decode_plan(&encoded, schema).expect("an encoded plan can be decoded");
    }
    true
}

/// A node must be able to read a decoded result, and to forward it. Returns whether the input is a result.
pub(crate) fn check_result(data: &[u8]) -> bool {
    let Some((schema, bytes)) = split_schema(data) else {
        return false;
    };
    let _ = decode_result_with_cache(bytes, &RESOURCES, schema);
    let Ok(result) = decode_result(bytes, schema) else {
        return false;
    };
    if let QueryResult::Groups { groups, .. } = &result {
        for group in 0..groups.len() {
            black_box(groups.key(group).count());
            black_box(groups.group_states(group));
        }
    }
    if let Ok(encoded) = encode_result(&result, schema) {
        decode_result(&encoded, schema).expect("an encoded result can be decoded");
    }
    true
}

fn split_schema(data: &[u8]) -> Option<(WireSchema, &[u8])> {
    let (number, bytes) = data.split_first()?;
    Some((WireSchema::from_number(u32::from(*number))?, bytes))
}
