//! A cache of recently decoded resources and scopes. Senders repeat them in every request, so each one is validated
//! once and its bytes are shared by all batches.

use super::EncodedOrigin;
use common_model::otlp::view::{GroupView, MAX_VALUE_DEPTH, OriginView};
use common_model::otlp::wire::ProtobufError;
use quick_cache::Weighter;
use quick_cache::sync::Cache;

/// Capacity in bytes of the resource cache, and of the scope cache.
const CACHE_CAPACITY_BYTES: u64 = 4 << 20;
/// Estimated number of entries, used for the initial size of each cache.
const ESTIMATED_ENTRIES: usize = 1_024;
/// Approximate memory overhead of an entry.
const ENTRY_OVERHEAD_BYTES: u64 = 128;

/// Whether an origin is a resource or a scope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OriginKind {
    Resource,
    Scope,
}

/// Caches validated resources and scopes. One instance should be shared by all decoders of a store.
#[derive(Debug)]
pub struct OriginCache {
    resources: Cache<EncodedOrigin, EncodedOrigin, OriginWeighter>,
    scopes: Cache<EncodedOrigin, EncodedOrigin, OriginWeighter>,
}

#[derive(Clone, Debug)]
struct OriginWeighter;

impl Weighter<EncodedOrigin, EncodedOrigin> for OriginWeighter {
    fn weight(&self, origin: &EncodedOrigin, _: &EncodedOrigin) -> u64 {
        origin.len() as u64 + ENTRY_OVERHEAD_BYTES
    }
}

impl Default for OriginCache {
    fn default() -> Self {
        let cache = || Cache::with_weighter(ESTIMATED_ENTRIES, CACHE_CAPACITY_BYTES, OriginWeighter);
        Self {
            resources: cache(),
            scopes: cache(),
        }
    }
}

impl OriginCache {
    /// Returns the validated origin of a group: its resource or scope and its schema URL, without the items. `scratch`
    /// is a reusable buffer.
    pub(super) fn intern(
        &self,
        group: &GroupView<'_>,
        kind: OriginKind,
        scratch: &mut Vec<u8>,
    ) -> Result<EncodedOrigin, ProtobufError> {
        let cache = match kind {
            OriginKind::Resource => &self.resources,
            OriginKind::Scope => &self.scopes,
        };
        encode_origin(group, scratch);
        if let Some(origin) = cache.get(scratch.as_slice()) {
            return Ok(origin);
        }
        validate_origin(group, kind)?;
        let origin = EncodedOrigin::copy_from_slice(scratch);
        cache.insert(origin.clone(), origin.clone());
        Ok(origin)
    }
}

fn encode_origin(group: &GroupView<'_>, message: &mut Vec<u8>) {
    message.clear();
    for part in &group.origin {
        super::spans::write_bytes(1, part, message);
    }
    if !group.schema_url.is_empty() {
        super::spans::write_bytes(3, group.schema_url.as_bytes(), message);
    }
}

/// Parses the whole origin, so that reading it cannot fail later.
fn validate_origin(group: &GroupView<'_>, kind: OriginKind) -> Result<(), ProtobufError> {
    let mut view = OriginView::default();
    for part in &group.origin {
        match kind {
            OriginKind::Resource => view.read_resource(part)?,
            OriginKind::Scope => view.read_scope(part)?,
        }
    }
    let mut values = view.attributes.iter().map(|attribute| attribute.value);
    values.try_for_each(|value| value.check(MAX_VALUE_DEPTH))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Encodes a group whose scope has this name. Parsed as a resource, it has one attribute whose encoded message is
    /// the name.
    fn group(name: &[u8]) -> Vec<u8> {
        let mut scope = Vec::new();
        crate::batch::spans::write_bytes(1, name, &mut scope);
        let mut group = Vec::new();
        crate::batch::spans::write_bytes(1, &scope, &mut group);
        group
    }

    #[test]
    fn repeated_origins_share_memory() {
        let cache = OriginCache::default();
        let mut scratch = Vec::new();
        let message = group(b"tracer");
        let mut read = || {
            let group = GroupView::read(&message).unwrap();
            cache.intern(&group, OriginKind::Scope, &mut scratch).unwrap()
        };
        let first = read();
        let second = read();
        assert_eq!(first, message);
        assert_eq!(first.as_ptr(), second.as_ptr());
    }

    #[test]
    fn cached_scope_is_not_accepted_as_resource() {
        let cache = OriginCache::default();
        let mut scratch = Vec::new();
        let message = group(b"tracer");
        let group = GroupView::read(&message).unwrap();
        for _ in 0..2 {
            assert!(cache.intern(&group, OriginKind::Scope, &mut scratch).is_ok());
            assert!(cache.intern(&group, OriginKind::Resource, &mut scratch).is_err());
        }
    }
}
