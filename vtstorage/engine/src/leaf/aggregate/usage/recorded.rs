//! Computes the usage of a block from its usage record. This works if all spans of one resource and one hour are in the
//! same group. A dummy span that has only the resource then represents them.

use super::{INDEX_PART_NAME, PreparedUsageQuery, add_part};
use common_model::span::{Resource, SERVICE_NAME, Span};
use common_model::time::{NANOS_PER_DAY, UnixNanos};
use common_model::value::{Attribute, map_keys};
use common_plan::query::{AttrLevel, Column, eval};
use std::collections::BTreeMap;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::header::{BlockHeader, ColumnField, may_have_key};
use vtstorage_format::block::{Block, BlockRows, BlockUsage, GroupedUsage, SpanUsage, UsageCategory};
use vtstorage_format::rows::RowSource as _;

const NANOS_PER_HOUR: u64 = NANOS_PER_DAY / 24;

/// The detail needed to determine the group of a span in a block.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum RequiredDetail {
    Service,
    Resource,
    Row,
}

impl RequiredDetail {
    /// Returns the detail that a column requires. A column that no span of the block has requires the least.
    fn for_column(column: &Column, header: &BlockHeader) -> Self {
        let Column::Attr { level, key } = column else {
            return Self::Row;
        };
        let may_hold = |field: &ColumnField| match field {
            ColumnField::Attr(stored_key) => **stored_key == **key || map_keys(key).any(|(map, _)| map == stored_key),
            other => *other == ColumnField::Spill,
        };
        match level {
            AttrLevel::Resource if **key == *SERVICE_NAME && header.services_are_strings => Self::Service,
            AttrLevel::Resource if may_have_key(&header.resource_keys, key) => Self::Resource,
            AttrLevel::Scope if may_have_key(&header.scope_keys, key) => Self::Row,
            AttrLevel::Span if header.columns.spans.columns.iter().any(|meta| may_hold(&meta.field)) => Self::Row,
            _ => Self::Service,
        }
    }
}

/// Usage by time bucket (the number of bounds passed) and by service or resource index.
type UsageByOrigin = BTreeMap<(usize, u32), SpanUsage>;

impl PreparedUsageQuery {
    /// Returns `None` if the record is not detailed enough, so that the rows must be read.
    pub(super) fn usage_from_record(
        &self,
        block: &Block,
        record: &BlockUsage,
        rows: &mut BlockRows<'_>,
    ) -> Result<Option<GroupedUsage>, StorageError> {
        if self.query.plan.filter.searches_fields() {
            return Ok(None);
        }
        let header = &*block.header;
        let detail = self
            .columns
            .iter()
            .map(|column| RequiredDetail::for_column(column, header))
            .max();
        let by_service = match detail.unwrap_or(RequiredDetail::Service) {
            // The record includes superseded rows.
            _ if rows.visible_rows().is_some() => return Ok(None),
            RequiredDetail::Service => true,
            // The breakdown by part is recorded only per service.
            RequiredDetail::Resource if !self.usage_query.by_part => false,
            RequiredDetail::Resource | RequiredDetail::Row => return Ok(None),
        };
        let mut tenants = (0..).zip(&header.tenants);
        let tenant = tenants.find_map(|(index, entry)| (entry.tenant == self.query.tenant().0).then_some(index));
        let Some((tenant, origins)) =
            tenant.and_then(|index| Some((index, self.usage_by_origin(block, record, index, by_service)?)))
        else {
            return Ok(None);
        };
        let resources = if by_service {
            header.services.iter().map(|name| service_resource(name)).collect()
        } else {
            rows.resources()?
        };
        let keys = self.resource_keys(resources);
        let mut found = GroupedUsage::default();
        let mut bytes_by_category = BTreeMap::new();
        for ((time_bucket, origin), usage) in origins {
            let Some(Some(key)) = keys.get(origin as usize) else {
                continue;
            };
            let key = [key.as_slice(), &self.usage_query.time_key(time_bucket).to_bytes()].concat();
            if !self.usage_query.by_part {
                found.add(&key, usage);
                continue;
            }
            add_part(&mut found, (None, INDEX_PART_NAME), &key, 0.0, usage.traces);
            distribute_bytes(
                record,
                (tenant, origin),
                usage.bytes,
                bytes_by_category.entry(key).or_default(),
            );
        }
        for (key, categories) in bytes_by_category {
            for (category, bytes) in categories {
                add_part(&mut found, category.name(header), &key, bytes, 0.0);
            }
        }
        Ok(Some(found))
    }

    /// Returns a tenant's usage in the time range, or `None` if the range or a bucket bound splits the spans of an
    /// hour.
    fn usage_by_origin(
        &self,
        block: &Block,
        record: &BlockUsage,
        tenant: u32,
        by_service: bool,
    ) -> Option<UsageByOrigin> {
        let header = &block.header;
        let range = self.query.plan.range;
        let mut found = UsageByOrigin::new();
        for hour in record.hours.iter().filter(|hour| hour.tenant == tenant) {
            let start = block.day.start().0 + u64::from(hour.hour) * NANOS_PER_HOUR;
            let first = UnixNanos(start.max(header.min_start));
            let last = UnixNanos(start.saturating_add(NANOS_PER_HOUR - 1).min(header.max_start));
            if !range.overlaps(first, last) {
                continue;
            }
            let time_bucket = self.usage_query.interval_index(first.0);
            if !range.contains(first) || !range.contains(last) || time_bucket != self.usage_query.interval_index(last.0)
            {
                return None;
            }
            let origin = if by_service {
                *header.resource_services.get(hour.resource as usize)?
            } else {
                hour.resource
            };
            found.entry((time_bucket, origin)).or_default().add(hour.usage());
        }
        Some(found)
    }

    /// Returns for each resource the group key of its spans, without the time, or `None` if they do not match the
    /// filter.
    fn resource_keys(&self, resources: Vec<Resource>) -> Vec<Option<Vec<u8>>> {
        let mut span = Span::default();
        let key_for = |resource| {
            span.resource = Arc::new(resource);
            eval::matches(&self.filter, &span).then(|| {
                let mut key = Vec::new();
                self.keys
                    .query
                    .by
                    .iter()
                    .for_each(|by| by.write_for_span(&span, &mut key));
                key
            })
        };
        resources.into_iter().map(key_for).collect()
    }
}

/// Returns a resource that has only a service name.
fn service_resource(name: &str) -> Resource {
    let attribute = (!name.is_empty()).then(|| Attribute::new(SERVICE_NAME, name));
    Resource {
        attributes: attribute.into_iter().collect(),
        ..Resource::default()
    }
}

/// Distributes `bytes` of a tenant's service over the usage categories, in the same proportions as all of that
/// service's bytes in the block.
fn distribute_bytes(
    record: &BlockUsage,
    (tenant, service): (u32, u32),
    bytes: f64,
    bytes_by_category: &mut BTreeMap<UsageCategory, f64>,
) {
    let shares = record.service_categories(tenant, service);
    let total: f64 = shares.iter().map(|share| f64::from(share.bytes)).sum();
    for share in shares.iter().filter(|_| total > 0.0) {
        *bytes_by_category.entry(share.category).or_default() += bytes * f64::from(share.bytes) / total;
    }
}
