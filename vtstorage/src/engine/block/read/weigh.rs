//! Divides the bytes of a block among groups of its rows. Each item is paid by the rows that have a value in it: in equal parts, or by
//! the sizes of their texts where it is large. So the groups of all rows add up to the block.

use super::{BlockRows, nested};
use crate::engine::batch::read_resource;
use crate::engine::block::header::Field;
use crate::engine::block::items::{Item, Owners, Purpose, Sizes, Table, items};
use crate::engine::block::weights::{BlockWeights, ResourceHour, Spending};
use crate::engine::error::StorageError;
use crate::engine::rows::RowSet;
use common::schedule::give_way;
use common::span::Resource;
use common::time::NANOS_PER_DAY;
use hashbrown::HashMap;

const NANOS_PER_HOUR: u64 = NANOS_PER_DAY / 24;

/// Texts are looked at where their item is at least this part of the block. The others are not worth decoding.
const LARGE: u64 = 100;

/// Takes what an item is for, and what each group pays for it, in bytes.
type Visit<'v> = dyn FnMut(Purpose, &[f64]) -> Result<(), StorageError> + 'v;

/// The rows of a table by group. One more group, the last, has those that are in none.
struct TableGroups {
    of_row: Vec<u32>,
    rows: Vec<f64>,
    /// Shape, group, and the number of such rows
    shapes: Vec<(u32, u32, f64)>,
}

/// A block's rows by group.
struct BlockGroups {
    spans: TableGroups,
    events: TableGroups,
    links: TableGroups,
    traces: Vec<f64>,
}

impl BlockGroups {
    fn table(&self, table: Table) -> &TableGroups {
        match table {
            Table::Spans => &self.spans,
            Table::Events => &self.events,
            Table::Links => &self.links,
        }
    }
}

/// Adds up amounts by their groups, of which there are so many.
fn sums(groups: usize, amounts: impl Iterator<Item = (u32, f64)>) -> Vec<f64> {
    let mut sums = vec![0.0; groups];
    for (group, amount) in amounts {
        if let Some(sum) = sums.get_mut(group as usize) {
            *sum += amount;
        }
    }
    sums
}

impl BlockRows<'_> {
    /// Calls `visit` for each item, and gives the traces of each of `count` groups. `of_row` has the group of each row, and `count` for
    /// rows that are in none.
    pub fn weigh(
        &mut self,
        weights: &BlockWeights,
        of_row: Vec<u32>,
        count: usize,
        visit: &mut Visit<'_>,
    ) -> Result<Vec<f64>, StorageError> {
        let (items, all) = (items(self.header()), self.header().bytes);
        if items.len() != weights.item_bytes.len() {
            return Err(StorageError::Directory(
                "the recorded size breakdown does not match the block".into(),
            ));
        }
        let mut groups = self.block_groups(of_row, count + 1)?;
        for (item, bytes) in items.iter().zip(&weights.item_bytes).filter(|(_, bytes)| **bytes > 0) {
            give_way()?;
            let mut shares = self.shares(
                item,
                Some(*bytes).filter(|bytes| u64::from(*bytes) * LARGE >= all),
                &groups,
            )?;
            let total: f64 = shares.iter().sum();
            if total > 0.0 {
                shares.truncate(count);
                let each = f64::from(*bytes) / total;
                shares.iter_mut().for_each(|share| *share *= each);
                visit(item.purpose, &shares)?;
            }
        }
        groups.traces.truncate(count);
        Ok(groups.traces)
    }

    fn block_groups(&mut self, of_row: Vec<u32>, count: usize) -> Result<BlockGroups, StorageError> {
        let columns = &self.header().columns;
        let mut first = 0;
        let ends = self.pages.whole_numbers(&columns.trace.rows_end)?;
        let parts = ends.iter().flat_map(|end| {
            let start = std::mem::replace(&mut first, end as usize);
            let rows = of_row.get(start..end as usize).unwrap_or_default();
            rows.iter().map(move |group| (*group, 1.0 / rows.len() as f64))
        });
        let traces = sums(count, parts);
        let mut of_children = |ends: Field| -> Result<Vec<u32>, StorageError> {
            let owners = nested::owners(&mut self.pages, &columns.spans, &ends)?.into_iter();
            Ok(owners
                .filter_map(|(row, _)| of_row.get(row as usize).copied())
                .collect())
        };
        let (of_event, of_link) = (of_children(Field::EventsEnd)?, of_children(Field::LinksEnd)?);
        Ok(BlockGroups {
            spans: self.table_groups(Table::Spans, of_row, count)?,
            events: self.table_groups(Table::Events, of_event, count)?,
            links: self.table_groups(Table::Links, of_link, count)?,
            traces,
        })
    }

    fn table_groups(&mut self, table: Table, of_row: Vec<u32>, count: usize) -> Result<TableGroups, StorageError> {
        let mut rows: HashMap<u64, u32> = HashMap::new();
        let shapes = self.pages.whole_numbers(&table.of(self.header()).shapes)?;
        for (shape, group) in shapes.iter().zip(&of_row) {
            *rows.entry(shape << 32 | u64::from(*group)).or_default() += 1;
        }
        let apart = |(both, rows): (u64, u32)| ((both >> 32) as u32, both as u32, f64::from(rows));
        let shapes: Vec<_> = rows.into_iter().map(apart).collect();
        Ok(TableGroups {
            of_row,
            rows: sums(count, shapes.iter().map(|(_, group, rows)| (*group, *rows))),
            shapes,
        })
    }

    /// In which proportion the groups pay for an item. `large` are its bytes, if its texts are worth looking at.
    fn shares(&mut self, item: &Item<'_>, large: Option<u32>, groups: &BlockGroups) -> Result<Vec<f64>, StorageError> {
        let sizes = match (item.sizes, large) {
            (Sizes::Texts(texts), Some(bytes)) => Some(self.pages.text_sizes(texts, bytes)?),
            (Sizes::Dict(dict, codes), Some(bytes)) => {
                let (entries, codes) = (self.pages.text_sizes(dict, bytes)?, self.pages.whole_numbers(codes)?);
                let uses = sums(entries.len(), codes.iter().map(|code| (code as u32, 1.0)));
                let each: Vec<f64> = entries
                    .iter()
                    .zip(uses)
                    .map(|(size, uses)| size / uses.max(1.0))
                    .collect();
                let size = |code: u64| each.get(code as usize).copied().unwrap_or_default();
                Some(codes.iter().map(size).collect::<Vec<f64>>())
            }
            _ => None,
        };
        let (header, count) = (self.header(), groups.traces.len());
        Ok(match (item.owners, sizes) {
            (Owners::Traces, _) => groups.traces.clone(),
            (Owners::Rows(table), None) => groups.table(table).rows.clone(),
            (Owners::Rows(table), Some(sizes)) => sums(count, groups.table(table).of_row.iter().copied().zip(sizes)),
            (Owners::Column(table, column), None) => {
                let having = self.pages.layout(table.of(header))?.having(column);
                let shapes = groups.table(table).shapes.iter();
                let shapes = shapes.filter(|(shape, ..)| having.get(*shape as usize) == Some(&true));
                sums(count, shapes.map(|(_, group, rows)| (*group, *rows)))
            }
            (Owners::Column(table, column), Some(sizes)) => {
                let (rows, of_row) = (
                    self.pages.rows_having(table.of(header), column)?,
                    &groups.table(table).of_row,
                );
                let of_value = rows.rows().iter().filter_map(|row| of_row.get(row as usize).copied());
                sums(count, of_value.zip(sizes))
            }
        })
    }

    /// Weighs the block by tenant, hour and resource, and each service's bytes by what they hold. Reads all of its chunks.
    pub fn weights(&mut self) -> Result<BlockWeights, StorageError> {
        let header = self.header();
        let (mut hours, of_row) = self.resource_hours()?;
        let mut weights = BlockWeights {
            item_bytes: self.item_bytes()?,
            hours: Vec::new(),
            spendings: Vec::new(),
        };
        let mut spent: HashMap<(u32, u32, Purpose), f64> = HashMap::new();
        let traces = self.weigh(&weights, of_row, hours.len(), &mut |purpose, bytes| {
            for (hour, bytes) in hours.iter_mut().zip(bytes).filter(|(_, bytes)| **bytes > 0.0) {
                hour.bytes += *bytes as f32;
                let service = header.resource_services.get(hour.resource as usize);
                let key = (hour.tenant, service.copied().unwrap_or_default(), purpose);
                *spent.entry(key).or_default() += bytes;
            }
            Ok(())
        })?;
        hours
            .iter_mut()
            .zip(traces)
            .for_each(|(hour, traces)| hour.traces = traces as f32);
        let spending = |((tenant, service, purpose), bytes): ((u32, u32, Purpose), f64)| Spending {
            tenant,
            service,
            purpose,
            bytes: bytes as f32,
        };
        weights.spendings = spent.into_iter().map(spending).collect();
        weights
            .spendings
            .sort_unstable_by_key(|of| (of.tenant, of.service, of.purpose));
        Ok(BlockWeights { hours, ..weights })
    }

    fn item_bytes(&self) -> Result<Vec<u32>, StorageError> {
        let pool = self.header().pool.as_ref();
        let of_pool = match pool.map(|pool| &pool.pieces.segments) {
            Some(pieces) => (self.pages.chunk_bytes(pieces)? + pieces.header_bytes()) as u64,
            None => 0,
        };
        let of_item = |item: &Item<'_>| {
            let in_chunks = item.streams.iter().map(|stream| self.pages.chunk_bytes(stream));
            let bytes = in_chunks.sum::<Result<usize, StorageError>>()? + item.header_bytes();
            let pooled = pool
                .zip(item.pooling)
                .map_or(0, |(pool, stream)| pool.share_of(stream, of_pool));
            Ok(u32::try_from(bytes as u64 + pooled).unwrap_or(u32::MAX))
        };
        items(self.header()).iter().map(of_item).collect()
    }

    /// The hours of each resource, with their spans counted, and which of them each row is of.
    fn resource_hours(&mut self) -> Result<(Vec<ResourceHour>, Vec<u32>), StorageError> {
        let header = self.header();
        let hour_of = |start: u64| (start % NANOS_PER_DAY / NANOS_PER_HOUR) as u8;
        let hour_of_row: Vec<u8> = match hour_of(header.min_start) {
            only if only == hour_of(header.max_start) => vec![only; header.rows as usize],
            _ => {
                let (_, starts) = self.starts(&RowSet::of_range(header.rows, 0..header.rows))?;
                starts.iter().map(hour_of).collect()
            }
        };
        let resources = self.pages.whole_numbers(&header.columns.span.resource)?;
        let mut rows = resources.iter().zip(hour_of_row);
        let (mut hours, mut of_row) = (Vec::new(), Vec::with_capacity(header.rows as usize));
        for (tenant, of_tenant) in (0..).zip(&header.tenants) {
            let mut places: HashMap<u64, u32> = HashMap::new();
            for (resource, hour) in rows.by_ref().take(of_tenant.rows as usize) {
                let place = *places.entry(resource << 8 | u64::from(hour)).or_insert_with(|| {
                    hours.push(ResourceHour {
                        tenant,
                        hour,
                        resource: resource as u32,
                        spans: 0,
                        bytes: 0.0,
                        traces: 0.0,
                    });
                    hours.len() as u32 - 1
                });
                if let Some(hour) = hours.get_mut(place as usize) {
                    hour.spans += 1;
                }
                of_row.push(place);
            }
        }
        Ok((hours, of_row))
    }

    /// The block's resources, by their numbers.
    pub fn resources(&mut self) -> Result<Vec<Resource>, StorageError> {
        let origins = self.pages.whole_texts(&self.header().columns.resources)?;
        origins.iter().map(|origin| Ok(read_resource(origin)?)).collect()
    }
}
