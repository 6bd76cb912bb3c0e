//! The catalog of one partition: services, span names and span kinds, with the times when they were first and last
//! seen. Only the services are in memory: names with ids in them would take more memory than their spans take disk
//! space. It does not depend on blocks.

use super::catalog_entries::CatalogEntries;
use super::keys;
use super::partition::Partition;
use super::rocks::RocksStore;
use common_model::date::Date;
use common_model::ids::TenantId;
use common_plan::contract::{CaveatReason, QueryCaveats};
use parking_lot::RwLock;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::CatalogEntry;

/// When a span name was first and last seen, in nanoseconds. The times are rounded outward to `SEEN_RESOLUTION`,
/// because exact times would have to be rewritten on every flush.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SeenInterval {
    pub first: u64,
    pub last: u64,
}

/// Longer service and span names are not added to the catalog.
const MAX_NAME_BYTES: usize = 4_096;

/// Ten minutes in nanoseconds.
const SEEN_RESOLUTION: u64 = 600 * 1_000_000_000;

impl SeenInterval {
    fn rounded(first: u64, last: u64) -> Self {
        Self {
            first: first / SEEN_RESOLUTION * SEEN_RESOLUTION,
            last: last.div_ceil(SEEN_RESOLUTION).saturating_mul(SEEN_RESOLUTION),
        }
    }

    fn union(self, other: Self) -> Self {
        Self {
            first: self.first.min(other.first),
            last: self.last.max(other.last),
        }
    }
}

/// A span name with its kind.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct SpanName {
    pub name: Arc<str>,
    pub kind: i32,
}

impl SpanName {
    const OVERFLOW_KIND: i32 = i32::MIN;

    /// The entry that a catalog stores in place of the names of a service that exceed a limit. Being an ordinary entry,
    /// it needs no format of its own, and is deleted with its service.
    pub fn overflow_marker() -> Self {
        Self {
            name: Arc::default(),
            kind: Self::OVERFLOW_KIND,
        }
    }

    /// Returns what a catalog stores for an entry: its name, the overflow marker, or nothing if the service's name is too
    /// long.
    pub fn for_entry(entry: &CatalogEntry) -> Option<Self> {
        if entry.service.len() > MAX_NAME_BYTES {
            return None;
        }
        if entry.name.len() > MAX_NAME_BYTES || entry.kind == Self::OVERFLOW_KIND {
            return Some(Self::overflow_marker());
        }
        Some(Self {
            name: entry.name.as_str().into(),
            kind: entry.kind,
        })
    }
}

/// Reports that a catalog has not stored all span names of a service.
pub fn add_unlisted_names_caveat(caveats: &QueryCaveats) {
    let message = "the list of operations may be incomplete: a service has too many span names \
        (--storage.maxNamesPerService), or names longer than 4 KiB. Searches still find their spans";
    caveats.add(CaveatReason::LimitReached, message);
}

/// Approximate memory of a service with a name of usual length.
const BYTES_PER_SERVICE: usize = 160;

/// The span kinds of a service, each with the number of its names.
type NameCounts = Vec<(i32, usize)>;

/// The catalog entries that a flush adds or updates. They are persisted first, then applied.
#[derive(Debug, Default)]
pub(crate) struct CatalogChange {
    pub(crate) entries: Vec<(TenantId, Arc<str>, SpanName, SeenInterval)>,
    /// The indexes of the `entries` that the catalog does not have yet.
    added: Vec<usize>,
    /// Number of names that were rejected because of a limit.
    pub(crate) rejected: u64,
}

/// Services and span names of the blocks of one partition.
#[derive(Debug)]
pub struct PartitionCatalog {
    tenants: RwLock<HashMap<TenantId, BTreeMap<Arc<str>, NameCounts>>>,
    entries: CatalogEntries,
    max_names: usize,
}

impl PartitionCatalog {
    /// Creates an empty catalog in memory that holds up to `max_names` span names per service.
    pub(crate) fn new(max_names: usize) -> Self {
        Self {
            tenants: RwLock::default(),
            entries: CatalogEntries::Memory(RwLock::default()),
            max_names,
        }
    }

    /// Creates the catalog of a stored partition. Unless that is new, call [`Self::load`] next.
    pub(crate) fn in_index(rocks: Arc<RocksStore>, day: Date, max_names: usize) -> Self {
        let family = Partition::new(day).index;
        Self {
            entries: CatalogEntries::Index { rocks, family },
            ..Self::new(max_names)
        }
    }

    /// Finds the stored services. After an error, the catalog has those that were found.
    pub(crate) fn load(&self) -> Result<(), StorageError> {
        self.entries.scan(&[keys::NAME], |key, value| {
            match (keys::parse_name(key), keys::parse_seen_value(value)) {
                (Some((tenant, service, name)), Some(_)) => self.count_name(tenant, service, name.kind),
                _ => tracing::error!("skipping an unreadable catalog entry"),
            }
        })
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.tenants.read().values().map(BTreeMap::len).sum::<usize>() * BYTES_PER_SERVICE
    }

    /// Returns the tenants that have entries.
    pub(crate) fn tenants(&self) -> Vec<TenantId> {
        let tenants = self.tenants.read();
        let named = tenants.iter().filter(|(_, services)| !services.is_empty());
        named.map(|(tenant, _)| *tenant).collect()
    }

    /// All service names of a tenant, ascending.
    pub fn services(&self, tenant: TenantId) -> Vec<Arc<str>> {
        self.tenants
            .read()
            .get(&tenant)
            .map(|services| services.keys().cloned().collect())
            .unwrap_or_default()
    }

    /// Reads the span names of a service, with when they were seen.
    pub fn names(&self, tenant: TenantId, service: &str) -> Result<Vec<(SpanName, SeenInterval)>, StorageError> {
        let mut names = self.names_with_marker(tenant, service)?;
        names.retain(|(name, _)| name.kind != SpanName::OVERFLOW_KIND);
        Ok(names)
    }

    /// True if the service may have spans whose names are not listed.
    pub(crate) fn may_lack_names(&self, tenant: TenantId, service: &str) -> bool {
        // Earlier releases stored no marker when a list was full.
        self.has_overflow_marker(tenant, service) || self.listed_count(tenant, service) == self.max_names.max(1)
    }

    fn has_overflow_marker(&self, tenant: TenantId, service: &str) -> bool {
        let counts = self.name_counts(tenant, service);
        counts.iter().any(|(kind, _)| *kind == SpanName::OVERFLOW_KIND)
    }

    fn listed_count(&self, tenant: TenantId, service: &str) -> usize {
        let counts = self.name_counts(tenant, service).into_iter();
        let listed = counts.filter(|(kind, _)| *kind != SpanName::OVERFLOW_KIND);
        listed.map(|(_, count)| count).sum()
    }

    /// Like [`Self::names`], but includes the overflow marker if the service has one.
    pub(crate) fn names_with_marker(
        &self,
        tenant: TenantId,
        service: &str,
    ) -> Result<Vec<(SpanName, SeenInterval)>, StorageError> {
        let mut names = Vec::new();
        for (kind, _) in self.name_counts(tenant, service) {
            let name = Arc::default();
            let prefix = keys::name(tenant, service, &SpanName { name, kind });
            self.entries.scan(&prefix, |key, value| {
                let name = keys::parse_name(key).map(|(_, _, name)| name);
                names.extend(name.zip(keys::parse_seen_value(value)));
            })?;
        }
        Ok(names)
    }

    fn name_counts(&self, tenant: TenantId, service: &str) -> NameCounts {
        let tenants = self.tenants.read();
        let counts = tenants.get(&tenant).and_then(|services| services.get(service));
        counts.cloned().unwrap_or_default()
    }

    /// Computes the change that `entries` would make to this catalog.
    pub(crate) fn compute_change<'a>(&self, entries: impl Iterator<Item = &'a CatalogEntry>) -> CatalogChange {
        let mut change = CatalogChange::default();
        let mut incoming = BTreeMap::new();
        let mut overflowing = BTreeSet::new();
        for entry in entries {
            let Some(name) = SpanName::for_entry(entry) else {
                change.rejected += 1;
                continue;
            };
            if name.kind == SpanName::OVERFLOW_KIND {
                overflowing.insert((entry.tenant, entry.service.as_str()));
                change.rejected += 1;
                continue;
            }
            let seen = SeenInterval::rounded(entry.first_seen, entry.last_seen);
            let key = keys::name(entry.tenant, &entry.service, &name);
            let (_, _, all_seen) = incoming.entry(key).or_insert((entry, name, seen));
            *all_seen = all_seen.union(seen);
        }
        // A damaged index must not stop flushes, and the scrubber reports it. The names are then written again.
        let stored = self
            .entries
            .get_all(incoming.keys().map(Vec::as_slice), keys::parse_seen_value);
        let is_readable = stored.is_ok();
        let stored = stored.unwrap_or_else(|_| vec![None; incoming.len()]);
        let is_first_of_kind = |entry: &CatalogEntry| {
            let counts = self.name_counts(entry.tenant, &entry.service);
            counts.iter().all(|(kind, _)| *kind != entry.kind)
        };
        let mut totals: HashMap<(TenantId, &str), usize> = HashMap::new();
        for ((entry, name, seen), before) in incoming.into_values().zip(stored) {
            let seen = before.map_or(seen, |before| before.union(seen));
            if before.is_none() {
                let total = totals
                    .entry((entry.tenant, &entry.service))
                    .or_insert_with(|| self.listed_count(entry.tenant, &entry.service));
                if *total >= self.max_names {
                    overflowing.insert((entry.tenant, entry.service.as_str()));
                    change.rejected += 1;
                    continue;
                }
                *total += 1;
                if is_readable || is_first_of_kind(entry) {
                    change.added.push(change.entries.len());
                }
            }
            if before != Some(seen) {
                change
                    .entries
                    .push((entry.tenant, entry.service.as_str().into(), name, seen));
            }
        }
        for (tenant, service) in overflowing {
            if !self.has_overflow_marker(tenant, service) {
                let seen = SeenInterval { first: 0, last: 0 };
                change.added.push(change.entries.len());
                change
                    .entries
                    .push((tenant, service.into(), SpanName::overflow_marker(), seen));
            }
        }
        change
    }

    fn count_name(&self, tenant: TenantId, service: Arc<str>, kind: i32) {
        let mut tenants = self.tenants.write();
        let counts = tenants.entry(tenant).or_default().entry(service).or_default();
        match counts.iter_mut().find(|(known, _)| *known == kind) {
            Some((_, count)) => *count += 1,
            None => counts.push((kind, 1)),
        }
    }

    /// Counts the names of a service again after some were deleted, and removes the service if none is left. The caller
    /// must hold the commit lock.
    pub(crate) fn recount(&self, tenant: TenantId, service: &str) -> Result<(), StorageError> {
        let names = self.names_with_marker(tenant, service)?;
        let by_kind = names.chunk_by(|(a, _), (b, _)| a.kind == b.kind);
        let counts: NameCounts = by_kind.map(|names| (names[0].0.kind, names.len())).collect();
        let mut tenants = self.tenants.write();
        let services = tenants.entry(tenant).or_default();
        if counts.is_empty() {
            services.remove(service);
        } else {
            services.insert(service.into(), counts);
        }
        Ok(())
    }

    /// Applies a change that has been persisted.
    pub(crate) fn apply(&self, change: CatalogChange) {
        for (tenant, service, name, _) in change.added.iter().filter_map(|index| change.entries.get(*index)) {
            self.count_name(*tenant, service.clone(), name.kind);
        }
        if let CatalogEntries::Memory(entries) = &self.entries {
            for (tenant, service, name, seen) in change.entries {
                let key = keys::name(tenant, &service, &name);
                entries.write().insert(key, keys::seen_value(seen).into());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(service: &str, name: &str, time: u64) -> CatalogEntry {
        CatalogEntry {
            tenant: TenantId(1),
            service: service.into(),
            name: name.into(),
            kind: 2,
            first_seen: time,
            last_seen: time,
        }
    }

    fn add(catalog: &PartitionCatalog, entries: &[CatalogEntry]) -> (usize, u64) {
        let change = catalog.compute_change(entries.iter());
        let sizes = (change.entries.len(), change.rejected);
        catalog.apply(change);
        sizes
    }

    #[test]
    fn only_changed_entries_are_stored() {
        let catalog = PartitionCatalog::new(10);
        assert_eq!(
            add(&catalog, &[entry("a", "x", 5), entry("a", "x", 9), entry("b", "x", 5)]),
            (2, 0)
        );
        assert_eq!(add(&catalog, &[entry("a", "x", SEEN_RESOLUTION)]), (0, 0));
        assert_eq!(add(&catalog, &[entry("a", "x", SEEN_RESOLUTION + 1)]), (1, 0));
        assert_eq!(catalog.services(TenantId(1)), ["a".into(), "b".into()]);
        assert_eq!(catalog.services(TenantId(2)), []);
        let name = SpanName {
            name: "x".into(),
            kind: 2,
        };
        assert_eq!(
            catalog.names(TenantId(1), "a").unwrap(),
            [(
                name,
                SeenInterval {
                    first: 0,
                    last: 2 * SEEN_RESOLUTION
                }
            )]
        );
    }

    #[test]
    fn names_per_service_are_limited() {
        let catalog = PartitionCatalog::new(2);
        assert_eq!(
            add(&catalog, &[entry("a", "x", 1), entry("a", "y", 1), entry("a", "z", 1)]),
            (3, 1),
            "two names and the marker"
        );
        assert_eq!(add(&catalog, &[entry("a", "w", 1), entry("b", "w", 1)]), (1, 1));
        assert_eq!(catalog.names(TenantId(1), "a").unwrap().len(), 2);
        assert_eq!(add(&catalog, &[entry(&"x".repeat(5_000), "w", 1)]), (0, 1));
        assert!(catalog.may_lack_names(TenantId(1), "a") && !catalog.may_lack_names(TenantId(1), "b"));
    }

    #[test]
    fn service_with_only_a_long_name_is_listed_and_marked() {
        let catalog = PartitionCatalog::new(2);
        add(&catalog, &[entry("a", &"x".repeat(5_000), 1)]);
        catalog.recount(TenantId(1), "a").unwrap();
        assert_eq!(catalog.services(TenantId(1)), ["a".into()]);
        assert_eq!(catalog.names(TenantId(1), "a").unwrap(), []);
        assert!(catalog.may_lack_names(TenantId(1), "a"));
    }
}
