//! Lists services and operations. For blocks they come from the store's catalog; heads are scanned. Attribute names
//! come from `attribute_keys`.

use super::attribute_keys;
use super::query::LeafQuery;
use crate::store::add_unlisted_names_caveat;
use common_model::invariant::DebugUnwrap;
use common_model::span::{Resource, SpanKind};
use common_plan::query::{CatalogQuery, QueryResult, ServiceOperation};
use common_plan::schedule::maybe_yield;
use std::collections::BTreeSet;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::batch::{SpanBatch, read_resource};

pub(super) fn query_catalog(query: &Arc<LeafQuery>, request: &CatalogQuery) -> Result<QueryResult, StorageError> {
    Ok(match request {
        CatalogQuery::Services => QueryResult::Services(services(query)?),
        CatalogQuery::Operations { service, kind } => QueryResult::Operations(operations(query, service, *kind)?),
        CatalogQuery::AttributeNames => QueryResult::AttributeNames(attribute_keys::top_level_keys(query)?.by_level()),
    })
}

fn services(query: &LeafQuery) -> Result<BTreeSet<Arc<str>>, StorageError> {
    let mut all = BTreeSet::new();
    for partition in query.view.partitions() {
        all.extend(partition.catalog.services(query.tenant()));
    }
    for head in query.heads() {
        maybe_yield()?;
        for resource in used_resources(query, &head.batch) {
            let resource = read_resource(resource)?;
            let name = resource.service_name();
            if !all.contains(&*name) {
                all.insert((&*name).into());
            }
        }
    }
    Ok(all)
}

fn operations(
    query: &LeafQuery,
    service: &str,
    kind: Option<SpanKind>,
) -> Result<BTreeSet<ServiceOperation>, StorageError> {
    let mut all = BTreeSet::new();
    let matches_kind = |k: i32| kind.is_none_or(|kind| kind.0 == k);
    for partition in query.view.partitions() {
        maybe_yield()?;
        if partition.catalog.may_lack_names(query.tenant(), service) {
            add_unlisted_names_caveat(query.context.caveats());
        }
        let names = partition.catalog.names(query.tenant(), service);
        let names = names.or_else(|error| query.tolerate_unreadable(error).map(|()| Vec::new()))?;
        let names = names.into_iter().filter(|(name, _)| matches_kind(name.kind));
        all.extend(names.map(|(name, _)| ServiceOperation {
            name: name.name,
            kind: SpanKind(name.kind),
        }));
    }
    for head in query.heads() {
        maybe_yield()?;
        let batch = &*head.batch;
        let is_service = |resource: Resource| resource.service_name() == service;
        let resource_matches: Vec<bool> = batch
            .resources
            .iter()
            .map(|r| read_resource(r).map(is_service))
            .collect::<Result<_, _>>()?;
        let mut seen = hashbrown::HashSet::new();
        for row in visible_rows(query, batch) {
            let is_match = resource_matches
                .get(row.resource as usize)
                .copied()
                .debug_unwrap_or_default()
                && matches_kind(row.kind);
            if is_match && seen.insert((batch.bytes(row.name), row.kind)) {
                all.insert(ServiceOperation {
                    name: batch.string(row.name).into(),
                    kind: SpanKind(row.kind),
                });
            }
        }
    }
    Ok(all)
}

/// Returns the rows of a batch, excluding those of partitions in the trash.
fn visible_rows<'a>(
    query: &LeafQuery,
    batch: &'a SpanBatch,
) -> impl Iterator<Item = &'a vtstorage_format::batch::SpanRow> {
    let first_start = query.view.first_start;
    batch.rows.iter().filter(move |row| row.start >= first_start)
}

/// Returns the resources that visible rows refer to.
fn used_resources<'a>(query: &LeafQuery, batch: &'a SpanBatch) -> impl Iterator<Item = &'a [u8]> {
    let mut used = vec![false; batch.resources.len()];
    for row in visible_rows(query, batch) {
        if let Some(used) = used.get_mut(row.resource as usize) {
            *used = true;
        }
    }
    let resources = batch.resources.iter().zip(used);
    resources.filter(|(_, used)| *used).map(|(resource, _)| &resource[..])
}
