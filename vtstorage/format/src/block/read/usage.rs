//! Attributes the bytes of a block to groups of rows. Each item is charged to the rows that have a value in it:
//! equally, or by string size if the item is large. The groups therefore add up to the size of the block.

use super::{BlockRows, relations};
use crate::batch::read_resource;
use crate::block::header::ColumnField;
use crate::block::usage::{BlockUsage, CategoryUsage, ResourceHourUsage};
use crate::block::usage_items::{BlockTable, ItemOwners, UsageCategory, UsageItem, ValueSizes, usage_items};
use crate::rows::RowSet;
use common_model::span::Resource;
use common_model::time::NANOS_PER_DAY;
use common_plan::schedule::maybe_yield;
use hashbrown::HashMap;
use vtstorage_disk::error::StorageError;

const NANOS_PER_HOUR: u64 = NANOS_PER_DAY / 24;

/// String sizes are measured only for items that take at least 1/N of the block. Smaller items are not worth decoding.
const LARGE_ITEM_DIVISOR: u64 = 100;

/// Receives the category of an item and the bytes charged to each group.
type UsageVisitor<'v> = dyn FnMut(UsageCategory, &[f64]) -> Result<(), StorageError> + 'v;

/// The rows of a table by group. An extra last group holds the rows that belong to no group.
struct TableGroups {
    row_groups: Vec<u32>,
    rows: Vec<f64>,
    /// (shape, group, number of rows) for each combination that occurs.
    shapes: Vec<(u32, u32, f64)>,
}

/// The rows and traces of a block by group.
struct BlockGroups {
    spans: TableGroups,
    events: TableGroups,
    links: TableGroups,
    traces: Vec<f64>,
}

impl BlockGroups {
    fn table(&self, table: BlockTable) -> &TableGroups {
        match table {
            BlockTable::Spans => &self.spans,
            BlockTable::Events => &self.events,
            BlockTable::Links => &self.links,
        }
    }
}

/// Sums amounts into `groups` groups.
fn sum_by_group(groups: usize, amounts: impl Iterator<Item = (u32, f64)>) -> Vec<f64> {
    let mut sums = vec![0.0; groups];
    for (group, amount) in amounts {
        if let Some(sum) = sums.get_mut(group as usize) {
            *sum += amount;
        }
    }
    sums
}

impl BlockRows<'_> {
    /// Calls `visit` for each item, and returns the number of traces in each of `count` groups. `row_groups` holds the
    /// group of each row, or `count` for a row that belongs to no group.
    pub fn attribute_usage(
        &mut self,
        usage: &BlockUsage,
        row_groups: Vec<u32>,
        count: usize,
        visit: &mut UsageVisitor<'_>,
    ) -> Result<Vec<f64>, StorageError> {
        let items = usage_items(self.header());
        let block_bytes = self.header().bytes;
        if items.len() != usage.item_bytes.len() {
            return Err(StorageError::UsageRecordMismatch);
        }
        let mut groups = self.block_groups(row_groups, count + 1)?;
        for (item, bytes) in items.iter().zip(&usage.item_bytes).filter(|(_, bytes)| **bytes > 0) {
            maybe_yield()?;
            let mut shares = self.shares(
                item,
                Some(*bytes).filter(|bytes| u64::from(*bytes) * LARGE_ITEM_DIVISOR >= block_bytes),
                &groups,
            )?;
            let total: f64 = shares.iter().sum();
            if total > 0.0 {
                shares.truncate(count);
                let bytes_per_share = f64::from(*bytes) / total;
                shares.iter_mut().for_each(|share| *share *= bytes_per_share);
                visit(item.category, &shares)?;
            }
        }
        groups.traces.truncate(count);
        Ok(groups.traces)
    }

    fn block_groups(&mut self, row_groups: Vec<u32>, count: usize) -> Result<BlockGroups, StorageError> {
        let columns = &self.header().columns;
        let mut first = 0;
        let ends = self.pages.whole_ints(&columns.trace.rows_end)?;
        let parts = ends.iter().flat_map(|end| {
            let start = std::mem::replace(&mut first, end as usize);
            let rows = row_groups.get(start..end as usize).unwrap_or_default();
            rows.iter().map(move |group| (*group, 1.0 / rows.len() as f64))
        });
        let traces = sum_by_group(count, parts);
        let mut child_groups = |ends: ColumnField| -> Result<Vec<u32>, StorageError> {
            let owners = relations::child_owners(&mut self.pages, columns, &ends)?.into_iter();
            Ok(owners
                .filter_map(|(row, _)| row_groups.get(row as usize).copied())
                .collect())
        };
        let event_groups = child_groups(ColumnField::EventsEnd)?;
        let link_groups = child_groups(ColumnField::LinksEnd)?;
        Ok(BlockGroups {
            spans: self.table_groups(BlockTable::Spans, row_groups, count)?,
            events: self.table_groups(BlockTable::Events, event_groups, count)?,
            links: self.table_groups(BlockTable::Links, link_groups, count)?,
            traces,
        })
    }

    fn table_groups(
        &mut self,
        table: BlockTable,
        row_groups: Vec<u32>,
        count: usize,
    ) -> Result<TableGroups, StorageError> {
        let mut rows: HashMap<u64, u32> = HashMap::new();
        let shapes = self.pages.whole_ints(&table.meta(self.header()).shapes)?;
        for (shape, group) in shapes.iter().zip(&row_groups) {
            *rows.entry(shape << 32 | u64::from(*group)).or_default() += 1;
        }
        let unpack = |(key, rows): (u64, u32)| ((key >> 32) as u32, key as u32, f64::from(rows));
        let shapes: Vec<_> = rows.into_iter().map(unpack).collect();
        Ok(TableGroups {
            row_groups,
            rows: sum_by_group(count, shapes.iter().map(|(_, group, rows)| (*group, *rows))),
            shapes,
        })
    }

    /// Returns the relative share of each group in an item. `large_item_bytes` is the item's size if its string sizes
    /// should be measured.
    fn shares(
        &mut self,
        item: &UsageItem<'_>,
        large_item_bytes: Option<u32>,
        groups: &BlockGroups,
    ) -> Result<Vec<f64>, StorageError> {
        let sizes = match (item.sizes, large_item_bytes) {
            (ValueSizes::Strings(texts), Some(bytes)) => Some(self.pages.string_sizes(texts, bytes)?),
            (ValueSizes::Dict(dict, codes), Some(bytes)) => {
                let entries = self.pages.string_sizes(dict, bytes)?;
                let codes = self.pages.whole_ints(codes)?;
                let uses = sum_by_group(entries.len(), codes.iter().map(|code| (code as u32, 1.0)));
                let size_per_use: Vec<f64> = entries
                    .iter()
                    .zip(uses)
                    .map(|(size, uses)| size / uses.max(1.0))
                    .collect();
                let size = |code: u64| size_per_use.get(code as usize).copied().unwrap_or_default();
                Some(codes.iter().map(size).collect::<Vec<f64>>())
            }
            _ => None,
        };
        let header = self.header();
        let count = groups.traces.len();
        Ok(match (item.owners, sizes) {
            (ItemOwners::Traces, _) => groups.traces.clone(),
            (ItemOwners::Rows(table), None) => groups.table(table).rows.clone(),
            (ItemOwners::Rows(table), Some(sizes)) => {
                sum_by_group(count, groups.table(table).row_groups.iter().copied().zip(sizes))
            }
            (ItemOwners::Column(table, column), None) => {
                let shape_has_column = self.pages.layout(table.meta(header))?.shapes_containing(column);
                let shapes = groups.table(table).shapes.iter();
                let shapes = shapes.filter(|(shape, ..)| shape_has_column.get(*shape as usize) == Some(&true));
                sum_by_group(count, shapes.map(|(_, group, rows)| (*group, *rows)))
            }
            (ItemOwners::Column(table, column), Some(sizes)) => {
                let rows = self.pages.rows_with_column(table.meta(header), column)?;
                let row_groups = &groups.table(table).row_groups;
                let value_groups = rows
                    .rows()
                    .iter()
                    .filter_map(|row| row_groups.get(row as usize).copied());
                sum_by_group(count, value_groups.zip(sizes))
            }
        })
    }

    /// Computes the block's usage by tenant, hour and resource, and each service's bytes by category. Reads all chunks
    /// of the block.
    pub fn compute_usage(&mut self) -> Result<BlockUsage, StorageError> {
        let header = self.header();
        let (mut hours, row_groups) = self.resource_hours()?;
        let mut usage = BlockUsage {
            item_bytes: self.item_bytes()?,
            hours: Vec::new(),
            categories: Vec::new(),
        };
        let mut category_bytes: HashMap<(u32, u32, UsageCategory), f64> = HashMap::new();
        let traces = self.attribute_usage(&usage, row_groups, hours.len(), &mut |category, bytes| {
            for (hour, bytes) in hours.iter_mut().zip(bytes).filter(|(_, bytes)| **bytes > 0.0) {
                hour.bytes += *bytes as f32;
                let service = header.resource_services.get(hour.resource as usize);
                let key = (hour.tenant, service.copied().unwrap_or_default(), category);
                *category_bytes.entry(key).or_default() += bytes;
            }
            Ok(())
        })?;
        hours
            .iter_mut()
            .zip(traces)
            .for_each(|(hour, traces)| hour.traces = traces as f32);
        let to_category_usage =
            |((tenant, service, category), bytes): ((u32, u32, UsageCategory), f64)| CategoryUsage {
                tenant,
                service,
                category,
                bytes: bytes as f32,
            };
        usage.categories = category_bytes.into_iter().map(to_category_usage).collect();
        usage
            .categories
            .sort_unstable_by_key(|entry| (entry.tenant, entry.service, entry.category));
        Ok(BlockUsage { hours, ..usage })
    }

    fn item_bytes(&self) -> Result<Vec<u32>, StorageError> {
        let pool = self.header().pool.as_ref();
        let pool_bytes = match pool.map(|pool| &pool.pieces.segments) {
            Some(pieces) => (self.pages.chunk_bytes(pieces)? + pieces.header_bytes()) as u64,
            None => 0,
        };
        let item_size = |item: &UsageItem<'_>| {
            let in_chunks = item.streams.iter().map(|stream| self.pages.chunk_bytes(stream));
            let bytes = in_chunks.sum::<Result<usize, StorageError>>()? + item.header_bytes();
            let pooled = pool
                .zip(item.pooled_stream)
                .map_or(0, |(pool, stream)| pool.stream_share(stream, pool_bytes));
            Ok(u32::try_from(bytes as u64 + pooled).unwrap_or(u32::MAX))
        };
        usage_items(self.header()).iter().map(item_size).collect()
    }

    /// Groups the rows by tenant, resource and hour. Returns the groups with their span counts, and the group of each
    /// row.
    fn resource_hours(&mut self) -> Result<(Vec<ResourceHourUsage>, Vec<u32>), StorageError> {
        let header = self.header();
        let hour_of_day = |start: u64| (start % NANOS_PER_DAY / NANOS_PER_HOUR) as u8;
        let row_hours: Vec<u8> = match hour_of_day(header.min_start) {
            only if only == hour_of_day(header.max_start) => vec![only; header.rows as usize],
            _ => {
                let (_, starts) = self.load_start_times(&RowSet::from_range(header.rows, 0..header.rows))?;
                starts.iter().map(hour_of_day).collect()
            }
        };
        let resources = self.pages.whole_ints(&header.columns.span.resource)?;
        let mut rows = resources.iter().zip(row_hours);
        let mut hours = Vec::new();
        let mut row_groups = Vec::with_capacity(header.rows as usize);
        for (tenant, tenant_rows) in (0..).zip(&header.tenants) {
            let mut group_indexes: HashMap<u64, u32> = HashMap::new();
            for (resource, hour) in rows.by_ref().take(tenant_rows.rows as usize) {
                let group = *group_indexes.entry(resource << 8 | u64::from(hour)).or_insert_with(|| {
                    hours.push(ResourceHourUsage {
                        tenant,
                        hour,
                        resource: resource as u32,
                        spans: 0,
                        bytes: 0.0,
                        traces: 0.0,
                    });
                    hours.len() as u32 - 1
                });
                if let Some(hour) = hours.get_mut(group as usize) {
                    hour.spans += 1;
                }
                row_groups.push(group);
            }
        }
        Ok((hours, row_groups))
    }

    /// Decodes the block's resources, in index order.
    pub fn resources(&mut self) -> Result<Vec<Resource>, StorageError> {
        let origins = self.pages.whole_strings(&self.header().columns.resources)?;
        origins.iter().map(|origin| Ok(read_resource(origin)?)).collect()
    }
}
