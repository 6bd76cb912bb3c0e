//! Services, operations and keys of attributes, so that no block is read to list them: `postcard`, then zstd.

use crate::engine::block::{Block, Caching, CatalogueEntry};
use crate::engine::codec::Unpacker;
use crate::engine::error::StorageError;
use common::ids::TenantId;
use common::query::{Answer, AttrLevel, CatalogueQuery, Operation};
use common::span::SpanKind;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Longer services and names are not listed, as on a disk.
const MAX_NAME: usize = 4_096;
/// Of a service.
const MAX_OPERATIONS: usize = 10_000;
/// No list is larger when it is decompressed.
const MAX_BYTES: usize = 1 << 30;
/// About what a name takes beside its text.
const ENTRY: usize = 48;

#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(in crate::bucket) struct Names(BTreeMap<TenantId, OfTenant>);

#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
struct OfTenant {
    /// With the names and kinds of their spans
    services: BTreeMap<Arc<str>, BTreeSet<(Arc<str>, i32)>>,
    keys: BTreeSet<(AttrLevel, Arc<str>)>,
}

impl OfTenant {
    fn add(&mut self, service: Arc<str>, operations: impl IntoIterator<Item = (Arc<str>, i32)>) {
        let known = self.services.entry(service).or_default();
        for operation in operations {
            if known.len() < MAX_OPERATIONS {
                known.insert(operation);
            }
        }
    }
}

impl Names {
    pub(super) fn of_block(block: &Block, catalogue: &[CatalogueEntry]) -> Result<Self, StorageError> {
        let (mut names, mut rows) = (Self::default(), block.rows(Caching::Skip));
        for tenant in block.header.tenants.iter().map(|of| TenantId(of.tenant)) {
            rows.attribute_names(tenant, &mut names.0.entry(tenant).or_default().keys)?;
        }
        let is_listed = |entry: &&CatalogueEntry| entry.service.len().max(entry.name.len()) <= MAX_NAME;
        for entry in catalogue.iter().filter(is_listed) {
            let own = names.0.entry(entry.tenant).or_default();
            own.add(
                entry.service.as_str().into(),
                [(entry.name.as_str().into(), entry.kind)],
            );
        }
        Ok(names)
    }

    /// Adds the names of some tenants.
    pub(in crate::bucket) fn add(&mut self, others: Self, is_wanted: impl Fn(TenantId) -> bool) {
        for (tenant, more) in others.0.into_iter().filter(|(tenant, _)| is_wanted(*tenant)) {
            let own = self.0.entry(tenant).or_default();
            own.keys.extend(more.keys);
            for (service, operations) in more.services {
                own.add(service, operations);
            }
        }
    }

    pub(in crate::bucket) fn answer(&self, tenant: TenantId, question: &CatalogueQuery) -> Answer {
        let none = OfTenant::default();
        let own = self.0.get(&tenant).unwrap_or(&none);
        match question {
            CatalogueQuery::Services => Answer::Services(own.services.keys().cloned().collect()),
            CatalogueQuery::AttributeNames => Answer::AttributeNames(own.keys.clone()),
            CatalogueQuery::Operations { service, kind } => {
                let all = own.services.get(&**service).into_iter().flatten();
                let of_kind = all.filter(|(_, own)| kind.is_none_or(|kind| kind.0 == *own));
                let operation = |(name, kind): &(Arc<str>, i32)| Operation {
                    name: name.clone(),
                    kind: SpanKind(*kind),
                };
                Answer::Operations(of_kind.map(operation).collect())
            }
        }
    }

    /// About how much memory it takes.
    pub(in crate::bucket) fn size(&self) -> usize {
        let of_tenant = |own: &OfTenant| {
            let operations = own.services.values().flatten().map(|(name, _)| name);
            let all = own.services.keys().chain(operations);
            let all = all.chain(own.keys.iter().map(|(_, key)| key));
            all.map(|name| name.len() + ENTRY).sum::<usize>()
        };
        self.0.values().map(of_tenant).sum()
    }

    pub(super) fn to_bytes(&self) -> Result<Vec<u8>, StorageError> {
        let fields = postcard::to_stdvec(self).map_err(corrupt)?;
        zstd::bulk::compress(&fields, 1).map_err(corrupt)
    }

    pub(in crate::bucket) fn from_bytes(bytes: &[u8]) -> Result<Self, StorageError> {
        postcard::from_bytes(&Unpacker::default().unpack(bytes, MAX_BYTES)?).map_err(corrupt)
    }
}

fn corrupt(why: impl std::error::Error) -> StorageError {
    StorageError::corrupt("list of names", why.to_string())
}
