//! Status warnings about node weights that cannot take effect.

use common_cluster::{ClusterMember, ClusterState, target_shares};

/// A share may deviate from its weight by this fraction without a warning.
const SHARE_TOLERANCE: f64 = 0.05;

pub(super) fn weight_warning(state: &ClusterState) -> Option<String> {
    let members: Vec<&ClusterMember> = state.members.values().filter(|member| member.can_own_slots()).collect();
    if members.windows(2).all(|pair| pair[0].weight == pair[1].weight) {
        return None;
    }
    let shares = target_shares(members.iter().copied(), &state.settings);
    let total_weight: f64 = members.iter().map(|member| member.weight.as_f64()).sum();
    let slots_per_weight = shares.values().sum::<f64>() / total_weight;
    let describe_deviation = |member: &ClusterMember| {
        let share = *shares.get(&member.id)?;
        let proportional = slots_per_weight * member.weight.as_f64();
        let deviates = (share - proportional).abs() > SHARE_TOLERANCE * proportional + 1.0;
        deviates.then(|| {
            format!(
                "{} (weight {}) gets {share:.0} slots instead of {proportional:.0}",
                member.addr, member.weight
            )
        })
    };
    let deviations: Vec<String> = members.iter().copied().filter_map(describe_deviation).collect();
    (!deviations.is_empty()).then(|| {
        format!(
            "the weights cannot take full effect, because the replicas of a slot need different nodes and zones: {}. \
             Add more large nodes, give each zone the same total weight, or lower the highest weight",
            deviations.join(", ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_cluster::{NodeId, NodeWeight};
    use vtstorage_raft::testing::state_with_zones;

    /// Returns the warning if node 1 has this weight.
    fn warning(zones: &[&str], weight: &str) -> Option<String> {
        let weight: NodeWeight = weight.parse().unwrap();
        let mut state = state_with_zones(zones);
        state.settings.slots = 1024;
        state.members.get_mut(&NodeId(1)).unwrap().weight = weight;
        weight_warning(&state)
    }

    #[test]
    fn only_weights_without_full_effect_are_reported() {
        assert_eq!(warning(&[""; 3], "2"), None);
        assert_eq!(warning(&["a", "b", "b"], "1"), None);
        let too_large = warning(&[""; 3], "6").unwrap();
        assert!(
            too_large.contains("n1:1 (weight 6) gets 1024 slots instead of 1536"),
            "{too_large}"
        );
        assert!(warning(&["a", "a", "b", "b"], "2").is_some());
    }
}
