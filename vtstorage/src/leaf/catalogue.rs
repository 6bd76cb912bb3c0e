//! Services and operations: of blocks from the catalogue that the store keeps, of heads from their rows. Attribute names come from
//! `attribute_keys`.

use super::attribute_keys;
use super::query::Query;
use crate::engine::batch::{SpanBatch, read_resource};
use crate::engine::error::StorageError;
use common::query::{Answer, CatalogueQuery, Operation};
use common::schedule::give_way;
use common::span::{Resource, SpanKind};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) fn answer(query: &Arc<Query>, question: &CatalogueQuery) -> Result<Answer, StorageError> {
    Ok(match question {
        CatalogueQuery::Services => Answer::Services(services(query)?),
        CatalogueQuery::Operations { service, kind } => Answer::Operations(operations(query, service, *kind)?),
        CatalogueQuery::AttributeNames => Answer::AttributeNames(attribute_keys::top_level(query)?.by_level()),
    })
}

fn services(query: &Query) -> Result<BTreeSet<Arc<str>>, StorageError> {
    let mut all = BTreeSet::new();
    for partition in query.view.partitions() {
        all.extend(partition.catalogue.services(query.tenant()));
    }
    for head in query.heads() {
        give_way()?;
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

fn operations(query: &Query, service: &str, kind: Option<SpanKind>) -> Result<BTreeSet<Operation>, StorageError> {
    let mut all = BTreeSet::new();
    let is_of_kind = |k: i32| kind.is_none_or(|kind| kind.0 == k);
    for partition in query.view.partitions() {
        let names = partition.catalogue.names(query.tenant(), service).into_iter();
        let names = names.filter(|(name, _)| is_of_kind(name.kind));
        all.extend(names.map(|(name, _)| Operation {
            name: name.name,
            kind: SpanKind(name.kind),
        }));
    }
    for head in query.heads() {
        give_way()?;
        let batch = &*head.batch;
        let is_service = |resource: Resource| resource.service_name() == service;
        let of_service: Vec<bool> = batch
            .resources
            .iter()
            .map(|r| read_resource(r).map(is_service))
            .collect::<Result<_, _>>()?;
        let mut seen = hashbrown::HashSet::new();
        for row in shown(query, batch) {
            let wanted = of_service.get(row.resource as usize).copied().unwrap_or_default() && is_of_kind(row.kind);
            if wanted && seen.insert((batch.bytes(row.name), row.kind)) {
                all.insert(Operation {
                    name: batch.text(row.name).into(),
                    kind: SpanKind(row.kind),
                });
            }
        }
    }
    Ok(all)
}

/// The rows of a batch, without those of days in the bin.
fn shown<'a>(query: &Query, batch: &'a SpanBatch) -> impl Iterator<Item = &'a crate::engine::batch::SpanRow> {
    let first_start = query.view.first_start;
    batch.rows.iter().filter(move |row| row.start >= first_start)
}

/// The resources that rows refer to.
fn used_resources<'a>(query: &Query, batch: &'a SpanBatch) -> impl Iterator<Item = &'a [u8]> {
    let mut used = vec![false; batch.resources.len()];
    for row in shown(query, batch) {
        if let Some(used) = used.get_mut(row.resource as usize) {
            *used = true;
        }
    }
    let resources = batch.resources.iter().zip(used);
    resources.filter(|(_, used)| *used).map(|(resource, _)| &resource[..])
}
