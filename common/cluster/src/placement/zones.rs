//! Spreads the owners of a slot over zones, and derives each zone's share of the slots.

/// The most even distribution of a slot's owners over zones of given sizes. Each zone gets `max_per_zone` owners, or
/// one fewer, or all of its nodes.
#[derive(Debug)]
pub(super) struct ZoneSpread {
    /// Number of nodes in each zone.
    sizes: Vec<usize>,
    owners_per_slot: usize,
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
            owners_per_slot,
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

    /// Returns, for each zone, the fraction of the slots that one of its nodes should own. A slot's owners are divided
    /// among the zones in proportion to their sizes, as far as the spread allows.
    pub(super) fn shares(&self) -> Vec<f64> {
        let below = self.max_per_zone.saturating_sub(1);
        let zone_share = |size: usize, per_node: f64| {
            let min = below.min(size) as f64;
            let max = self.max_per_zone.min(size) as f64;
            (per_node * size as f64).clamp(min, max)
        };
        // Bisect on the unconstrained share per node; the sum grows monotonically with it.
        let mut low = 0.0;
        let mut high = 1.0f64;
        for _ in 0..60 {
            let per_node = (low + high) / 2.0;
            let sum: f64 = self.sizes.iter().map(|size| zone_share(*size, per_node)).sum();
            if sum < self.owners_per_slot as f64 {
                low = per_node;
            } else {
                high = per_node;
            }
        }
        self.sizes
            .iter()
            .map(|size| zone_share(*size, high) / (*size).max(1) as f64)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shares(sizes: &[usize], owners_per_slot: usize) -> Vec<f64> {
        let shares = ZoneSpread::new(sizes.to_vec(), owners_per_slot).shares();
        shares.iter().map(|share| (share * 1000.0).round() / 1000.0).collect()
    }

    #[test]
    fn zones_share_by_size_within_the_spread() {
        assert_eq!(shares(&[4], 2), [0.5]);
        assert_eq!(shares(&[2, 2], 2), [0.5, 0.5]);
        // The small zone has one owner of every slot, no matter how few nodes it has.
        assert_eq!(shares(&[1, 5], 2), [1.0, 0.2]);
        assert_eq!(shares(&[1, 5], 3), [1.0, 0.4]);
        assert_eq!(shares(&[2, 2, 4], 2), [0.25, 0.25, 0.25]);
        assert_eq!(shares(&[2, 2], 3), [0.75, 0.75]);
        assert!(shares(&[], 0).is_empty());
    }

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
