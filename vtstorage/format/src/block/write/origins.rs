//! Deduplicates the resources and scopes of a block, so that each is stored once regardless of how many batches contain
//! it.

use crate::batch::{EncodedOrigin, SpanBatch, read_resource, read_scope};
use common_model::span::SERVICE_NAME;
use common_model::value::{Attribute, find, find_path};
use hashbrown::HashMap;
use std::collections::BTreeSet;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

/// The distinct resources or scopes of a block, and the mapping from each batch's indexes to the block's.
pub(super) struct OriginDictionary<'a> {
    pub(super) distinct: Vec<&'a EncodedOrigin>,
    indexes: HashMap<&'a [u8], u32>,
    batch_indexes: Vec<Vec<Option<u32>>>,
}

impl<'a> OriginDictionary<'a> {
    pub(super) fn new(batches: &'a [Arc<SpanBatch>], list: impl Fn(&'a SpanBatch) -> &'a [EncodedOrigin]) -> Self {
        let batch_indexes = batches.iter().map(|b| vec![None; list(b).len()]).collect();
        Self {
            distinct: Vec::new(),
            indexes: HashMap::new(),
            batch_indexes,
        }
    }

    /// Returns the block's index for entry `origin` of `list`, which holds the resources or scopes of `batch`.
    #[inline]
    pub(super) fn intern(&mut self, batch: u32, origin: u32, list: &'a [EncodedOrigin]) -> u64 {
        let cached = self
            .batch_indexes
            .get_mut(batch as usize)
            .and_then(|b| b.get_mut(origin as usize));
        let Some(cached) = cached else { return 0 };
        if let Some(number) = cached {
            return u64::from(*number);
        }
        let Some(bytes) = list.get(origin as usize) else {
            return 0;
        };
        let distinct = &mut self.distinct;
        let number = *self.indexes.entry(bytes).or_insert_with(|| {
            distinct.push(bytes);
            distinct.len() as u32 - 1
        });
        *cached = Some(number);
        u64::from(number)
    }
}

/// Returns the service name of each resource.
pub(super) fn services(resources: &[&EncodedOrigin]) -> Result<Vec<String>, StorageError> {
    let name = |origin: &&EncodedOrigin| Ok(read_resource(origin)?.service_name().into_owned());
    resources.iter().map(name).collect()
}

/// Maximum number of resource keys or scope keys that a header lists.
const MAX_LISTED_KEYS: usize = 256;

fn keys(
    origins: &[&EncodedOrigin],
    attributes: impl Fn(&[u8]) -> Result<Vec<Attribute>, StorageError>,
) -> Result<Option<Vec<String>>, StorageError> {
    let mut keys = BTreeSet::new();
    for origin in origins {
        keys.extend(attributes(origin)?.into_iter().map(|attribute| attribute.key));
        if keys.len() > MAX_LISTED_KEYS {
            return Ok(None);
        }
    }
    Ok(Some(keys.into_iter().map(|key| key.to_string()).collect()))
}

/// Returns the attribute keys of the resources in ascending order, or `None` if there are too many to list.
pub(super) fn resource_keys(resources: &[&EncodedOrigin]) -> Result<Option<Vec<String>>, StorageError> {
    keys(resources, |origin| Ok(read_resource(origin)?.attributes))
}

/// Like [`resource_keys`], for scopes.
pub(super) fn scope_keys(scopes: &[&EncodedOrigin]) -> Result<Option<Vec<String>>, StorageError> {
    keys(scopes, |origin| Ok(read_scope(origin)?.attributes))
}

/// True if every resource's service name is a string or is missing.
pub(super) fn services_are_strings(resources: &[&EncodedOrigin]) -> bool {
    resources.iter().all(|origin| has_plain_service(origin))
}

/// True if the resource's `service.name` is a non-empty string, or is missing even from nested maps.
fn has_plain_service(origin: &EncodedOrigin) -> bool {
    let Ok(resource) = read_resource(origin) else {
        return true;
    };
    match find(&resource.attributes, SERVICE_NAME) {
        Some(name) => name.as_str().is_some_and(|name| !name.is_empty()),
        None => find_path(&resource.attributes, SERVICE_NAME).is_none(),
    }
}
