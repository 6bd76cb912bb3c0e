//! Spreads the owners of a slot over zones.

/// The most even distribution of a slot's owners over zones of given sizes. Each zone gets `max_per_zone` owners, or
/// one fewer, or all of its nodes.
#[derive(Debug)]
pub(super) struct ZoneSpread {
    /// Number of nodes in each zone.
    sizes: Vec<usize>,
    /// Maximum number of owners in one zone.
    max_per_zone: usize,
    /// Number of zones that have `max_per_zone` owners.
    full_zones: usize,
}

impl ZoneSpread {
    /// `owners_per_slot` must not exceed the total number of nodes.
    pub(super) fn new(sizes: Vec<usize>, owners_per_slot: usize) -> Self {
        let capacity = |max_per_zone: usize| sizes.iter().map(|size| max_per_zone.min(*size)).sum::<usize>();
        let max_per_zone = (0..=owners_per_slot)
            .find(|max_per_zone| capacity(*max_per_zone) >= owners_per_slot)
            .unwrap_or(owners_per_slot);
        let full_zones = owners_per_slot.saturating_sub(capacity(max_per_zone.saturating_sub(1)));
        Self {
            sizes,
            max_per_zone,
            full_zones,
        }
    }

    /// True if a slot whose owners are in `owner_zones` may get another owner in `zone`. Any set of owners that is
    /// built this way can be completed.
    pub(super) fn allows(&self, owner_zones: impl Iterator<Item = usize> + Clone, zone: usize) -> bool {
        let in_zone = |zone| owner_zones.clone().filter(|other| *other == zone).count();
        let size = self.sizes.get(zone).copied().unwrap_or_default();
        let count = in_zone(zone);
        let below = self.max_per_zone.saturating_sub(1);
        if count < below.min(size) {
            return true;
        }
        let zones_at_max = (0..self.sizes.len()).filter(|zone| in_zone(*zone) > below).count();
        count == below && size >= self.max_per_zone && zones_at_max < self.full_zones
    }

    /// Returns the minimum and maximum number of a slot's owners in a zone of `size` nodes.
    pub(super) fn owner_limits(&self, size: usize) -> (usize, usize) {
        (
            self.max_per_zone.saturating_sub(1).min(size),
            self.max_per_zone.min(size),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_zone_has_a_second_owner_only_when_each_has_one() {
        let spread = ZoneSpread::new(vec![2, 2], 3);
        let allows = |owner_zones: &[usize], zone| spread.allows(owner_zones.iter().copied(), zone);
        assert!(allows(&[], 0) && allows(&[0], 0) && allows(&[0, 0], 1));
        assert!(!allows(&[0, 0, 1], 1) && !allows(&[0, 0], 0));
        let spread = ZoneSpread::new(vec![3, 1, 1], 3);
        assert!(!spread.allows([0].into_iter(), 0));
        assert!(spread.allows([0].into_iter(), 2));
    }
}
