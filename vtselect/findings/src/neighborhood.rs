//! The part of the service graph around one service.

use common_plan::query::graph::ServiceEdge;
use std::collections::BTreeSet;

/// Returns the edges on paths to or from `service` that are at most `depth` hops long.
pub fn service_graph_neighborhood(edges: Vec<ServiceEdge>, service: &str, depth: u64) -> Vec<ServiceEdge> {
    let ends: Vec<(&str, &str)> = edges.iter().map(|edge| (&*edge.client, &*edge.server)).collect();
    let is_nearby = mark_nearby_calls(&ends, service, depth);
    let found = edges.into_iter().zip(is_nearby).filter(|(_, is_near)| *is_near);
    found.map(|(edge, _)| edge).collect()
}

/// Returns for each `(caller, callee)` pair whether it is on a path to or from `service` within `depth` hops.
fn mark_nearby_calls(calls: &[(&str, &str)], service: &str, depth: u64) -> Vec<bool> {
    let reversed: Vec<(&str, &str)> = calls.iter().map(|(from, to)| (*to, *from)).collect();
    let mut is_nearby = vec![false; calls.len()];
    mark_reachable(calls, service, depth, &mut is_nearby);
    mark_reachable(&reversed, service, depth, &mut is_nearby);
    is_nearby
}

/// Sets the flags of the calls that are reachable from `service` within `depth` hops.
fn mark_reachable(calls: &[(&str, &str)], service: &str, depth: u64, followed: &mut [bool]) {
    let mut reached = BTreeSet::from([service]);
    for _ in 0..depth {
        let before = reached.clone();
        for ((from, to), followed) in calls.iter().zip(followed.iter_mut()) {
            if before.contains(from) {
                *followed = true;
                reached.insert(*to);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_are_followed_upstream_and_downstream_without_changing_direction() {
        let calls = [("a", "b"), ("b", "c"), ("c", "d"), ("x", "b"), ("x", "y"), ("c", "b")];
        assert_eq!(
            mark_nearby_calls(&calls, "b", 1),
            [true, true, false, true, false, true]
        );
        assert_eq!(mark_nearby_calls(&calls, "b", 2), [true, true, true, true, false, true]);
        assert_eq!(
            mark_nearby_calls(&calls, "a", 3),
            [true, true, true, false, false, true]
        );
        assert_eq!(mark_nearby_calls(&calls, "nobody", 3), [false; 6]);
    }
}
