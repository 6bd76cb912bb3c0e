//! Derives each node's share of the slots from the weights, the zones and the replication factor.

use super::zones::ZoneSpread;
use crate::{ClusterMember, ClusterSettings, NodeId};
use std::collections::BTreeMap;

/// Returns the number of slots that each member should own, leaving out those that cannot own any.
///
/// Shares are proportional to the weights, with three limits: a node has at most one replica of each slot, a zone has
/// as many as an even spread over the zones allows, and each node has at least one slot if there are enough.
pub fn target_shares<'m>(
    members: impl IntoIterator<Item = &'m ClusterMember>,
    settings: &ClusterSettings,
) -> BTreeMap<NodeId, f64> {
    let mut zones: BTreeMap<&str, Vec<&ClusterMember>> = BTreeMap::new();
    for member in members.into_iter().filter(|member| member.can_own_slots()) {
        zones.entry(&member.zone).or_default().push(member);
    }
    let node_count: usize = zones.values().map(Vec::len).sum();
    let owners_per_slot = usize::from(settings.replication_factor).min(node_count);
    let spread = ZoneSpread::new(zones.values().map(Vec::len).collect(), owners_per_slot);

    // These are fractions of all slots. `scale` is the fraction for a weight of 1.
    let min_fraction = 1.0 / node_count.max(settings.slots.into()).max(1) as f64;
    let node_fraction = |node: &ClusterMember, scale: f64| (node.weight.as_f64() * scale).clamp(min_fraction, 1.0);
    let sum = |nodes: &[&ClusterMember], scale: f64| nodes.iter().map(|node| node_fraction(node, scale)).sum::<f64>();
    let zone_fraction = |nodes: &[&ClusterMember], scale: f64| {
        let (min, max) = spread.owner_limits(nodes.len());
        sum(nodes, scale).clamp(min as f64, max as f64)
    };

    let cluster_scale = find_scale(owners_per_slot as f64, |scale| {
        zones.values().map(|nodes| zone_fraction(nodes, scale)).sum()
    });
    let mut shares = BTreeMap::new();
    for nodes in zones.values() {
        let zone_scale = find_scale(zone_fraction(nodes, cluster_scale), |scale| sum(nodes, scale));
        for node in nodes {
            shares.insert(node.id, node_fraction(node, zone_scale) * f64::from(settings.slots));
        }
    }
    shares
}

/// At this scale, even the smallest weight gets all slots.
const MAX_SCALE: f64 = 128.0;
/// Enough to reach the precision of `f64` with the largest weights.
const BISECTION_STEPS: usize = 90;

/// Returns the smallest scale at which the monotonic function `total` reaches `target`.
fn find_scale(target: f64, total: impl Fn(f64) -> f64) -> f64 {
    let mut low = 0.0;
    let mut high = MAX_SCALE;
    for _ in 0..BISECTION_STEPS {
        let middle = (low + high) / 2.0;
        if total(middle) < target {
            low = middle;
        } else {
            high = middle;
        }
    }
    high
}
