//! The catalog of one partition: services, span names and span kinds, with the times when they were first and last
//! seen. It is held entirely in memory and persisted incrementally. It does not depend on blocks.

use common_model::ids::TenantId;
use parking_lot::RwLock;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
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

/// Span names and kinds, borrowed from the incoming entries.
type IncomingNames<'a> = BTreeMap<(&'a str, i32), SeenInterval>;

type NamesByService = BTreeMap<Arc<str>, BTreeMap<SpanName, SeenInterval>>;

/// The catalog entries that a flush adds or updates. They are persisted first, then applied.
#[derive(Debug, Default)]
pub(crate) struct CatalogChange {
    pub(crate) entries: Vec<(TenantId, Arc<str>, SpanName, SeenInterval)>,
    /// Number of names that were rejected because of a limit.
    pub(crate) rejected: u64,
}

/// Services and span names of the blocks of one partition.
#[derive(Debug)]
pub struct PartitionCatalog {
    tenants: RwLock<HashMap<TenantId, NamesByService>>,
    max_names: usize,
}

impl PartitionCatalog {
    /// Creates an empty catalog that holds up to `max_names` span names per service.
    pub(crate) fn new(max_names: usize) -> Self {
        Self {
            tenants: RwLock::default(),
            max_names,
        }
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

    /// The span names of a service, ascending, with when they were seen.
    pub fn names(&self, tenant: TenantId, service: &str) -> Vec<(SpanName, SeenInterval)> {
        let tenants = self.tenants.read();
        let names = tenants.get(&tenant).and_then(|services| services.get(service));
        names
            .map(|names| names.iter().map(|(name, seen)| (name.clone(), *seen)).collect())
            .unwrap_or_default()
    }

    /// Computes the change that `entries` would make to this catalog.
    pub(crate) fn compute_change<'a>(&self, entries: impl Iterator<Item = &'a CatalogEntry>) -> CatalogChange {
        let tenants = self.tenants.read();
        let mut change = CatalogChange::default();
        let mut added: HashMap<(TenantId, &str), IncomingNames<'_>> = HashMap::new();
        for entry in entries {
            if entry.service.len().max(entry.name.len()) > MAX_NAME_BYTES {
                change.rejected += 1;
                continue;
            }
            let seen = SeenInterval::rounded(entry.first_seen, entry.last_seen);
            let names = added.entry((entry.tenant, &entry.service)).or_default();
            names
                .entry((&entry.name, entry.kind))
                .and_modify(|s| *s = s.union(seen))
                .or_insert(seen);
        }
        for ((tenant, service), names) in added {
            let known = tenants
                .get(&tenant)
                .and_then(|services| services.get_key_value(service));
            let service: Arc<str> = known.map_or_else(|| service.into(), |(service, _)| service.clone());
            let mut remaining_capacity = self.max_names.saturating_sub(known.map_or(0, |(_, names)| names.len()));
            for ((name, kind), seen) in names {
                let name = SpanName {
                    name: name.into(),
                    kind,
                };
                match known.and_then(|(_, names)| names.get(&name)) {
                    Some(before) if before.union(seen) == *before => {}
                    Some(before) => change.entries.push((tenant, service.clone(), name, before.union(seen))),
                    None if remaining_capacity > 0 => {
                        remaining_capacity -= 1;
                        change.entries.push((tenant, service.clone(), name, seen));
                    }
                    None => change.rejected += 1,
                }
            }
        }
        change
    }

    /// Restores a persisted entry.
    pub(crate) fn restore(&self, tenant: TenantId, service: Arc<str>, name: SpanName, seen: SeenInterval) {
        self.apply(CatalogChange {
            entries: vec![(tenant, service, name, seen)],
            rejected: 0,
        });
    }

    /// Removes a deleted name, and also its service if it was the last name.
    pub(crate) fn remove(&self, tenant: TenantId, service: &str, name: &SpanName) {
        let mut tenants = self.tenants.write();
        let Some(services) = tenants.get_mut(&tenant) else {
            return;
        };
        if let Some(names) = services.get_mut(service) {
            names.remove(name);
            if names.is_empty() {
                services.remove(service);
            }
        }
    }

    /// Applies a change that has been persisted.
    pub(crate) fn apply(&self, change: CatalogChange) {
        let mut tenants = self.tenants.write();
        for (tenant, service, name, seen) in change.entries {
            let services = tenants.entry(tenant).or_default();
            services.entry(service).or_default().insert(name, seen);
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
            catalog.names(TenantId(1), "a"),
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
            (2, 1)
        );
        assert_eq!(add(&catalog, &[entry("a", "w", 1), entry("b", "w", 1)]), (1, 1));
        assert_eq!(catalog.names(TenantId(1), "a").len(), 2);
        assert_eq!(add(&catalog, &[entry(&"x".repeat(5_000), "w", 1)]), (0, 1));
    }
}
