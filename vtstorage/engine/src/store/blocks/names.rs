//! Removes services and span names that no span uses anymore from a partition's catalog, because a name may be the very
//! string that must be erased. Names have no reference counts, so blocks are read until every name has been seen.

use super::BlockSet;
use crate::store::disk::catalog::SpanName;
use crate::store::disk::keys;
use crate::store::memory::view::PartitionView;
use common_model::date::Date;
use common_model::ids::TenantId;
use common_model::span::Resource;
use common_plan::query::{AttrLevel, Column, SpanField};
use hashbrown::HashSet;
use rocksdb::WriteBatch;
use std::ops::Range;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockId, CachePolicy, StoredBlock};
use vtstorage_format::rows::{LoadedRows, RowSet, RowSource as _};

/// Span names with their services.
type ServiceSpanNames = HashSet<(Arc<str>, SpanName)>;

impl BlockSet {
    pub(crate) fn remove_unused_names(&self, day: Date, tenant: TenantId) -> Result<(), StorageError> {
        self.remove_names_before_deletion(day, tenant, &[])
    }

    /// Also removes the names that only the `obsolete` blocks use, which queries no longer read.
    pub(crate) fn remove_names_before_deletion(
        &self,
        day: Date,
        tenant: TenantId,
        obsolete: &[BlockId],
    ) -> Result<(), StorageError> {
        let current_partition = || self.heads.partitions().get(&day).cloned();
        let Some(view) = current_partition() else { return Ok(()) };
        let mut unused = ServiceSpanNames::new();
        for service in view.catalog.services(tenant) {
            match view.catalog.names_with_marker(tenant, &service) {
                // Queries cannot read these names either, and the other work of the caller must go on.
                Err(error) if error.is_damage() => self.record_index_corruption(day, &error),
                names => unused.extend(names?.into_iter().map(|(name, _)| (service.clone(), name))),
            }
        }
        let mut visited: HashSet<BlockId> = obsolete.iter().copied().collect();
        self.exclude_used_names(&view, tenant, &mut unused, &mut visited)?;
        if unused.is_empty() {
            return Ok(());
        }
        // A flush stores only names that the catalog lacks, so none may run between the final check of the blocks and
        // the deletion.
        let _commit = self.commit.lock();
        let Some(view) = current_partition() else { return Ok(()) };
        self.exclude_used_names(&view, tenant, &mut unused, &mut visited)?;
        let index = self.context.rocks.family(&view.partition.index)?;
        let mut batch = WriteBatch::default();
        for (service, name) in &unused {
            batch.delete_cf(&index, keys::name(tenant, service, name));
        }
        // RocksDB's manifest stores the first and last key of each file. The sentinels ensure that neither is one of
        // these names.
        keys::INDEX_SENTINELS
            .iter()
            .for_each(|key| batch.delete_cf(&index, key));
        self.context.rocks.write(batch)?;
        let services: HashSet<&str> = unused.iter().map(|(service, _)| &**service).collect();
        services
            .into_iter()
            .try_for_each(|service| view.catalog.recount(tenant, service))
    }

    /// True if the catalog lacks names of a block, because they were removed while the block was hidden.
    pub(crate) fn lacks_names_of(view: &PartitionView, block: &StoredBlock) -> Result<bool, StorageError> {
        for tenant in block.summary.tenants.iter().copied() {
            let mut missing = read_block_names(block, tenant)?;
            let services: HashSet<Arc<str>> = missing.iter().map(|(service, _)| service.clone()).collect();
            for service in services {
                for (name, _) in view.catalog.names(tenant, &service)? {
                    missing.remove(&(service.clone(), name));
                }
            }
            let is_expected = |service: &str| view.catalog.may_lack_names(tenant, service);
            if missing.iter().any(|(service, _)| !is_expected(service)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Removes from `unused` the names that occur in blocks not yet `visited`.
    fn exclude_used_names(
        &self,
        view: &PartitionView,
        tenant: TenantId,
        unused: &mut ServiceSpanNames,
        visited: &mut HashSet<BlockId>,
    ) -> Result<(), StorageError> {
        for block in &view.blocks {
            self.context.ensure_open()?;
            if !unused.is_empty() && block.summary.tenants.contains(&tenant) && visited.insert(block.id) {
                for used in
                    read_block_names(block, tenant).inspect_err(|e| self.corruption.report_unreadable(block, e))?
                {
                    unused.remove(&used);
                    // The marker's key contains the service's name, so it stays only while the service has spans.
                    let (service, _) = used;
                    unused.remove(&(service, SpanName::overflow_marker()));
                }
            }
        }
        Ok(())
    }
}

fn read_block_names(block: &StoredBlock, tenant: TenantId) -> Result<ServiceSpanNames, StorageError> {
    let open = block.open()?;
    let mut source = open.rows(CachePolicy::NoFill);
    let rows = source.tenant_rows(tenant);
    let tenant_rows = RowSet::from_range(block.summary.rows, rows.clone());
    let mut load = |field| {
        source
            .load(&Column::Field(field), &tenant_rows)?
            .ok_or_else(missing_value_error)
    };
    let names = load(SpanField::Name)?;
    let kinds = load(SpanField::Kind)?;
    let origins = source.origins(AttrLevel::Resource, &tenant_rows)?;
    let row_values = value_indexes(&origins.rows, origins.indexes.len(), &rows)
        .zip(value_indexes(&names.rows, names.values.len(), &rows))
        .zip(value_indexes(&kinds.rows, kinds.values.len(), &rows));
    let mut distinct = HashSet::new();
    let mut count = 0;
    for ((origin, name), kind) in row_values {
        let origin = origins.indexes.get(origin).ok_or_else(missing_value_error)?;
        let name = names.values.string(name);
        let kind = kinds.values.int(kind);
        distinct.insert((
            origin,
            name.ok_or_else(missing_value_error)?,
            kind.ok_or_else(missing_value_error)? as i32,
        ));
        count += 1;
    }
    if count != rows.len() {
        return Err(missing_value_error());
    }
    let service = |attributes| {
        let resource = Resource {
            attributes,
            ..Resource::default()
        };
        Arc::<str>::from(resource.service_name())
    };
    let services: Vec<Arc<str>> = origins.attributes.into_iter().map(service).collect();
    let resolve_name = |(origin, name, kind): (u64, &[u8], i32)| {
        let name = String::from_utf8_lossy(name).into();
        Ok((
            services.get(origin as usize).ok_or_else(missing_value_error)?.clone(),
            SpanName { name, kind },
        ))
    };
    distinct.into_iter().map(resolve_name).collect()
}

/// Returns the indexes, among `values` loaded values, of those that belong to `rows`.
fn value_indexes<'a>(loaded: &'a LoadedRows, values: usize, rows: &'a Range<u32>) -> impl Iterator<Item = usize> + 'a {
    let all = loaded.row_numbers(values).enumerate();
    all.filter(|(_, row)| rows.contains(row)).map(|(index, _)| index)
}

fn missing_value_error() -> StorageError {
    StorageError::corrupt("column", "a span lacks a required value")
}
