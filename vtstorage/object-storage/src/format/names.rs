//! Services, operations and attribute keys, stored so that listing them reads no block. Encoded with `postcard` and
//! compressed with zstd.

use common_model::ids::TenantId;
use common_model::span::SpanKind;
use common_plan::contract::QueryCaveats;
use common_plan::query::{AttrLevel, CatalogQuery, QueryResult, ServiceOperation};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_engine::store::{SpanName, add_unlisted_names_caveat};
use vtstorage_format::block::{Block, CachePolicy, CatalogEntry};
use vtstorage_format::codec::decompress_page;

/// Maximum number of operations per service.
const MAX_OPERATIONS: usize = 10_000;
/// Maximum decompressed size of a list.
const MAX_DECOMPRESSED_BYTES: usize = 1 << 30;
/// Approximate memory overhead per name, in bytes.
const ENTRY_OVERHEAD: usize = 48;

#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct NameCatalog(BTreeMap<TenantId, TenantNameCatalog>);

#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
struct TenantNameCatalog {
    /// The services, each with the names and kinds of its spans.
    services: BTreeMap<Arc<str>, BTreeSet<(Arc<str>, i32)>>,
    keys: BTreeSet<(AttrLevel, Arc<str>)>,
}

impl TenantNameCatalog {
    fn add(&mut self, service: Arc<str>, operations: impl IntoIterator<Item = (Arc<str>, i32)>) {
        let known = self.services.entry(service).or_default();
        for operation in operations {
            if known.len() < MAX_OPERATIONS {
                known.insert(operation);
            }
        }
    }
}

impl NameCatalog {
    pub(super) fn from_block(block: &Block, catalog: &[CatalogEntry]) -> Result<Self, StorageError> {
        let mut names = Self::default();
        let mut rows = block.rows(CachePolicy::NoFill);
        for tenant in block
            .header
            .tenants
            .iter()
            .map(|tenant_entry| TenantId(tenant_entry.tenant))
        {
            rows.attribute_names(tenant, &mut names.0.entry(tenant).or_default().keys)?;
        }
        for entry in catalog {
            if let Some(SpanName { name, kind }) = SpanName::for_entry(entry) {
                let tenant_names = names.0.entry(entry.tenant).or_default();
                tenant_names.add(entry.service.as_str().into(), [(name, kind)]);
            }
        }
        Ok(names)
    }

    /// Merges in the names of the tenants that `is_wanted` accepts.
    pub(crate) fn merge(&mut self, others: Self, is_wanted: impl Fn(TenantId) -> bool) {
        for (tenant, other_names) in others.0.into_iter().filter(|(tenant, _)| is_wanted(*tenant)) {
            let tenant_names = self.0.entry(tenant).or_default();
            tenant_names.keys.extend(other_names.keys);
            for (service, operations) in other_names.services {
                tenant_names.add(service, operations);
            }
        }
    }

    pub(crate) fn query(&self, tenant: TenantId, query: &CatalogQuery, caveats: &QueryCaveats) -> QueryResult {
        let empty = TenantNameCatalog::default();
        let tenant_names = self.0.get(&tenant).unwrap_or(&empty);
        match query {
            CatalogQuery::Services => QueryResult::Services(tenant_names.services.keys().cloned().collect()),
            CatalogQuery::AttributeNames => QueryResult::AttributeNames(tenant_names.keys.clone()),
            CatalogQuery::Operations { service, kind } => {
                let stored = tenant_names.services.get(&**service);
                let marker = SpanName::overflow_marker();
                let marker = (marker.name, marker.kind);
                if stored.is_some_and(|names| names.len() >= MAX_OPERATIONS || names.contains(&marker)) {
                    add_unlisted_names_caveat(caveats);
                }
                let all = stored.into_iter().flatten().filter(|name| **name != marker);
                let matching = all.filter(|(_, span_kind)| kind.is_none_or(|kind| kind.0 == *span_kind));
                let operation = |(name, kind): &(Arc<str>, i32)| ServiceOperation {
                    name: name.clone(),
                    kind: SpanKind(*kind),
                };
                QueryResult::Operations(matching.map(operation).collect())
            }
        }
    }

    /// Returns the approximate memory size in bytes.
    pub(crate) fn size(&self) -> usize {
        let tenant_size = |tenant_names: &TenantNameCatalog| {
            let operations = tenant_names.services.values().flatten().map(|(name, _)| name);
            let all = tenant_names.services.keys().chain(operations);
            let all = all.chain(tenant_names.keys.iter().map(|(_, key)| key));
            all.map(|name| name.len() + ENTRY_OVERHEAD).sum::<usize>()
        };
        self.0.values().map(tenant_size).sum()
    }

    pub(super) fn to_bytes(&self) -> Result<Vec<u8>, StorageError> {
        let fields = postcard::to_stdvec(self).map_err(corrupt)?;
        zstd::bulk::compress(&fields, 1).map_err(corrupt)
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Result<Self, StorageError> {
        postcard::from_bytes(&decompress_page(bytes, MAX_DECOMPRESSED_BYTES)?).map_err(corrupt)
    }
}

fn corrupt(error: impl std::error::Error) -> StorageError {
    StorageError::corrupt("list of names", error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incomplete_list_of_operations_has_a_caveat() {
        let numbered = |count: usize| (0..count).map(|number| (number.to_string().into(), 2));
        let marker = SpanName::overflow_marker();
        let mut names = TenantNameCatalog::default();
        names.add("few".into(), numbered(3));
        names.add("many".into(), numbered(MAX_OPERATIONS + 1));
        names.add("long".into(), numbered(3).chain([(marker.name, marker.kind)]));
        let stored = NameCatalog([(TenantId(0), names)].into()).to_bytes().unwrap();
        let catalog = NameCatalog::from_bytes(&stored).unwrap();
        for (service, listed, caveat_count) in [("few", 3, 0), ("many", MAX_OPERATIONS, 1), ("long", 3, 1)] {
            let query = CatalogQuery::Operations {
                service: service.into(),
                kind: None,
            };
            let caveats = QueryCaveats::default();
            let result = catalog.query(TenantId(0), &query, &caveats);
            assert!(matches!(result, QueryResult::Operations(found) if found.len() == listed));
            assert_eq!(caveats.list().len(), caveat_count, "{service}");
        }
    }
}
