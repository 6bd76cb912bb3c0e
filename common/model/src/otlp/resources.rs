//! A cache of recently decoded resources. Most queried spans come from the same few senders, so a resource decoded for
//! one result is reused by later ones.

use super::decode::resource_from_bytes;
use super::wire::ProtobufError;
use crate::span::Resource;
use bytes::Bytes;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use std::sync::Arc;

/// A cache of decoded resources, keyed by their encoded bytes. Share one instance among all readers of a store or
/// cluster.
#[derive(Debug)]
pub struct ResourceCache(Cache<Bytes, Arc<Resource>, ResourceWeighter>);

/// Capacity of the cache, in estimated bytes.
const CACHE_CAPACITY_BYTES: u64 = 8 << 20;
/// Expected number of entries, which sets the initial size of the table.
const EXPECTED_ENTRIES: usize = 1_024;

#[derive(Clone, Debug)]
struct ResourceWeighter;

impl Weighter<Bytes, Arc<Resource>> for ResourceWeighter {
    /// A decoded resource is several times larger than its encoding.
    fn weight(&self, message: &Bytes, _: &Arc<Resource>) -> u64 {
        4 * message.len() as u64 + 256
    }
}

impl Default for ResourceCache {
    fn default() -> Self {
        Self(Cache::with_weighter(
            EXPECTED_ENTRIES,
            CACHE_CAPACITY_BYTES,
            ResourceWeighter,
        ))
    }
}

impl ResourceCache {
    /// Returns the resource of a `ResourceSpans` message without spans, decoding it on a cache miss.
    ///
    /// # Errors
    /// Fails if the bytes are not such a message.
    pub fn get_or_decode(&self, message: &[u8]) -> Result<Arc<Resource>, ProtobufError> {
        if let Some(cached) = self.0.get(message) {
            return Ok(cached);
        }
        let resource = Arc::new(resource_from_bytes(message)?);
        self.0.insert(Bytes::copy_from_slice(message), resource.clone());
        Ok(resource)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::span::SERVICE_NAME;
    use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue, any_value::Value};
    use opentelemetry_proto::tonic::trace::v1::ResourceSpans;
    use prost::Message;

    #[test]
    fn equal_bytes_return_the_same_resource() {
        let service = KeyValue {
            key: SERVICE_NAME.to_owned(),
            value: Some(AnyValue {
                value: Some(Value::StringValue("shop".to_owned())),
            }),
            ..KeyValue::default()
        };
        let mut group = ResourceSpans::default();
        group.resource.get_or_insert_default().attributes.push(service);
        let message = group.encode_to_vec();
        let resources = ResourceCache::default();
        let first = resources.get_or_decode(&message).unwrap();
        assert_eq!(first.service_name(), "shop");
        assert!(Arc::ptr_eq(&first, &resources.get_or_decode(&message.clone()).unwrap()));
        assert!(resources.get_or_decode(&message[..message.len() - 1]).is_err());
    }
}
