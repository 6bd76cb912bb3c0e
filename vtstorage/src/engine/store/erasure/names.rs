//! Takes out of a day's catalogue the services and span names that no span has any more: a name may be the very text that has to go.
//! Nothing counts the spans of a name, so the blocks are read, until each name was seen.

use crate::engine::block::{BlockId, Caching, StoredBlock};
use crate::engine::error::StorageError;
use crate::engine::rows::{LoadedRows, RowSet, RowSource as _};
use crate::engine::store::disk::catalogue::SpanName;
use crate::engine::store::disk::keys;
use crate::engine::store::inner::StoreInner;
use crate::engine::store::memory::view::PartitionView;
use common::ids::TenantId;
use common::query::{AttrLevel, Column, SpanField};
use common::span::Resource;
use hashbrown::HashSet;
use rocksdb::WriteBatch;
use std::ops::Range;
use std::sync::Arc;

/// Span names with their services.
type Names = HashSet<(Arc<str>, SpanName)>;

impl StoreInner {
    pub(crate) fn forget_unused_names(&self, day: u32, tenant: TenantId) -> Result<(), StorageError> {
        let of_day = || self.heads.partitions().get(&day).cloned();
        let Some(view) = of_day() else { return Ok(()) };
        let names_of = |service: Arc<str>| {
            let names = view.catalogue.names(tenant, &service).into_iter();
            names.map(move |(name, _)| (service.clone(), name))
        };
        let mut unused: Names = view.catalogue.services(tenant).into_iter().flat_map(names_of).collect();
        let mut read = HashSet::new();
        self.strike_used(&view, tenant, &mut unused, &mut read)?;
        if unused.is_empty() {
            return Ok(());
        }
        // A flush stores only names that the catalogue lacks: none may come between the last look at the blocks and the deletion.
        let _commit = self.commit.lock();
        let Some(view) = of_day() else { return Ok(()) };
        self.strike_used(&view, tenant, &mut unused, &mut read)?;
        let (index, mut batch) = (self.rocks.family(&view.partition.index)?, WriteBatch::default());
        for (service, name) in &unused {
            batch.delete_cf(&index, keys::name(tenant, service, name));
        }
        // RocksDB's manifest keeps the first and the last key of each file. Neither is to be one of these names.
        keys::AROUND_NAMES.iter().for_each(|key| batch.delete_cf(&index, key));
        self.rocks.write(batch)?;
        for (service, name) in &unused {
            view.catalogue.remove(tenant, service, name);
        }
        Ok(())
    }

    /// Strikes the names of those blocks that are not `read` yet.
    fn strike_used(
        &self,
        view: &PartitionView,
        tenant: TenantId,
        unused: &mut Names,
        read: &mut HashSet<BlockId>,
    ) -> Result<(), StorageError> {
        for block in &view.blocks {
            self.ensure_open()?;
            if !unused.is_empty() && block.summary.tenants.contains(&tenant) && read.insert(block.id) {
                for used in names_in(block, tenant).inspect_err(|e| self.damages.unreadable(block, e))? {
                    unused.remove(&used);
                }
            }
        }
        Ok(())
    }
}

fn names_in(block: &StoredBlock, tenant: TenantId) -> Result<Names, StorageError> {
    let open = block.open()?;
    let mut source = open.rows(Caching::Skip);
    let rows = source.tenant_rows(tenant);
    let wanted = RowSet::of_range(block.summary.rows, rows.clone());
    let mut load = |field| source.load(&Column::Field(field), &wanted)?.ok_or_else(lacking);
    let (names, kinds) = (load(SpanField::Name)?, load(SpanField::Kind)?);
    let origins = source.origins(AttrLevel::Resource, &wanted)?;
    let of_rows = places(&origins.rows, origins.numbers.len(), &rows)
        .zip(places(&names.rows, names.values.len(), &rows))
        .zip(places(&kinds.rows, kinds.values.len(), &rows));
    let (mut distinct, mut count) = (HashSet::new(), 0);
    for ((origin, name), kind) in of_rows {
        let origin = origins.numbers.get(origin).ok_or_else(lacking)?;
        let (name, kind) = (names.values.text(name), kinds.values.int(kind));
        distinct.insert((origin, name.ok_or_else(lacking)?, kind.ok_or_else(lacking)? as i32));
        count += 1;
    }
    if count != rows.len() {
        return Err(lacking());
    }
    let service = |attributes| {
        let resource = Resource {
            attributes,
            ..Resource::default()
        };
        Arc::<str>::from(resource.service_name())
    };
    let services: Vec<Arc<str>> = origins.attributes.into_iter().map(service).collect();
    let named = |(origin, name, kind): (u64, &[u8], i32)| {
        let name = String::from_utf8_lossy(name).into();
        Ok((
            services.get(origin as usize).ok_or_else(lacking)?.clone(),
            SpanName { name, kind },
        ))
    };
    distinct.into_iter().map(named).collect()
}

/// Where the values of some rows stand among so many that were loaded.
fn places<'a>(loaded: &'a LoadedRows, values: usize, rows: &'a Range<u32>) -> impl Iterator<Item = usize> + 'a {
    let all = loaded.row_numbers(values).enumerate();
    all.filter(|(_, row)| rows.contains(row)).map(|(place, _)| place)
}

fn lacking() -> StorageError {
    StorageError::corrupt("column", "a span lacks a required value")
}
