//! The usage of a block by what is written down of it. All spans of one resource and one hour are in the same group then: a span that
//! has nothing but the resource stands for them.

use super::{INDEX, Weighing, add_part};
use crate::engine::block::header::{BlockHeader, Field, may_have_key};
use crate::engine::block::{Block, BlockRows, BlockWeights, GroupWeights, Purpose, Weight};
use crate::engine::error::StorageError;
use crate::engine::rows::RowSource as _;
use common::query::{AttrLevel, Column, eval};
use common::span::{Resource, SERVICE_NAME, Span};
use common::time::{NANOS_PER_DAY, UnixNanos};
use common::value::{Attribute, map_keys};
use std::collections::BTreeMap;
use std::sync::Arc;

const NANOS_PER_HOUR: u64 = NANOS_PER_DAY / 24;

/// What has to be known of a span of a block to tell its group.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Needed {
    Service,
    Resource,
    Row,
}

impl Needed {
    /// For a column. One that no span of the block has needs nothing.
    fn of(column: &Column, header: &BlockHeader) -> Self {
        let Column::Attr { level, key } = column else {
            return Self::Row;
        };
        let may_hold = |field: &Field| match field {
            Field::Attr(known) => **known == **key || map_keys(key).any(|(map, _)| map == known),
            other => *other == Field::Spill,
        };
        match level {
            AttrLevel::Resource if **key == *SERVICE_NAME && header.services_are_texts => Self::Service,
            AttrLevel::Resource if may_have_key(&header.resource_keys, key) => Self::Resource,
            AttrLevel::Scope if may_have_key(&header.scope_keys, key) => Self::Row,
            AttrLevel::Span if header.columns.spans.columns.iter().any(|meta| may_hold(&meta.field)) => Self::Row,
            _ => Self::Service,
        }
    }
}

/// Weights by how many bounds the spans have passed, and by the number of their service or resource.
type ByOrigin = BTreeMap<(usize, u32), Weight>;

impl Weighing {
    /// `None` where only the rows tell.
    pub(super) fn of_record(
        &self,
        block: &Block,
        weights: &BlockWeights,
        rows: &mut BlockRows<'_>,
    ) -> Result<Option<GroupWeights>, StorageError> {
        let header = &*block.header;
        let needed = self.columns.iter().map(|column| Needed::of(column, header)).max();
        let by_service = match needed.unwrap_or(Needed::Service) {
            // Superseded rows are in the record.
            _ if rows.within().is_some() => return Ok(None),
            Needed::Service => true,
            // Parts are written down by service.
            Needed::Resource if !self.what.by_part => false,
            Needed::Resource | Needed::Row => return Ok(None),
        };
        let mut tenants = (0..).zip(&header.tenants);
        let tenant = tenants.find_map(|(place, of)| (of.tenant == self.query.tenant().0).then_some(place));
        let Some((tenant, origins)) = tenant.and_then(|at| Some((at, self.by_origin(block, weights, at, by_service)?)))
        else {
            return Ok(None);
        };
        let resources = match by_service {
            true => header.services.iter().map(|name| of_service(name)).collect(),
            false => rows.resources()?,
        };
        let keys = self.keys_of(resources);
        let (mut found, mut spent) = (GroupWeights::default(), BTreeMap::new());
        for ((passed, origin), weight) in origins {
            let Some(Some(key)) = keys.get(origin as usize) else {
                continue;
            };
            let key = [key.as_slice(), &self.what.time_key(passed).to_bytes()].concat();
            if !self.what.by_part {
                found.add(&key, weight);
                continue;
            }
            add_part(&mut found, (None, INDEX), &key, 0.0, weight.traces);
            spend(weights, (tenant, origin), weight.bytes, spent.entry(key).or_default());
        }
        for (key, purposes) in spent {
            for (purpose, bytes) in purposes {
                add_part(&mut found, purpose.name(header), &key, bytes, 0.0);
            }
        }
        Ok(Some(found))
    }

    /// What a tenant has in the time range; `None` where that or a bound cuts through the spans of an hour.
    fn by_origin(&self, block: &Block, weights: &BlockWeights, tenant: u32, by_service: bool) -> Option<ByOrigin> {
        let (header, range, mut found) = (&block.header, self.query.plan.range, ByOrigin::new());
        for hour in weights.hours.iter().filter(|hour| hour.tenant == tenant) {
            let start = u64::from(block.day) * NANOS_PER_DAY + u64::from(hour.hour) * NANOS_PER_HOUR;
            let first = UnixNanos(start.max(header.min_start));
            let last = UnixNanos(start.saturating_add(NANOS_PER_HOUR - 1).min(header.max_start));
            if !range.overlaps(first, last) {
                continue;
            }
            let passed = self.what.passed(first.0);
            if !range.contains(first) || !range.contains(last) || passed != self.what.passed(last.0) {
                return None;
            }
            let origin = match by_service {
                true => *header.resource_services.get(hour.resource as usize)?,
                false => hour.resource,
            };
            found.entry((passed, origin)).or_default().add(hour.weight());
        }
        Some(found)
    }

    /// For each resource the key of its spans without their time; `None` where they do not match the filter.
    fn keys_of(&self, resources: Vec<Resource>) -> Vec<Option<Vec<u8>>> {
        let mut span = Span::default();
        let key_of = |resource| {
            span.resource = Arc::new(resource);
            eval::matches(&self.filter, &span).then(|| {
                let mut key = Vec::new();
                self.keys.query.by.iter().for_each(|by| by.write_of(&span, &mut key));
                key
            })
        };
        resources.into_iter().map(key_of).collect()
    }
}

/// A resource that is known by the name of its service alone.
fn of_service(name: &str) -> Resource {
    let named = (!name.is_empty()).then(|| Attribute::new(SERVICE_NAME, name));
    Resource {
        attributes: named.into_iter().collect(),
        ..Resource::default()
    }
}

/// Divides some of the bytes of a tenant's service as all of its bytes in the block are divided.
fn spend(weights: &BlockWeights, (tenant, service): (u32, u32), bytes: f64, spent: &mut BTreeMap<Purpose, f64>) {
    let spendings = weights.spendings_of(tenant, service);
    let all: f64 = spendings.iter().map(|spending| f64::from(spending.bytes)).sum();
    for spending in spendings.iter().filter(|_| all > 0.0) {
        *spent.entry(spending.purpose).or_default() += bytes * f64::from(spending.bytes) / all;
    }
}
