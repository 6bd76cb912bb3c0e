//! The part of the service graph around one service.

use common::query::graph::ServiceEdge;
use std::collections::BTreeSet;

/// The calls that lead to `service` or from it in so many steps.
pub fn calls_near(edges: Vec<ServiceEdge>, service: &str, depth: u64) -> Vec<ServiceEdge> {
    let ends: Vec<(&str, &str)> = edges.iter().map(|edge| (&*edge.client, &*edge.server)).collect();
    let near = near(&ends, service, depth);
    let found = edges.into_iter().zip(near).filter(|(_, is_near)| *is_near);
    found.map(|(edge, _)| edge).collect()
}

/// Which calls, each from a service to another, lead to `service` or from it in so many steps.
fn near(calls: &[(&str, &str)], service: &str, depth: u64) -> Vec<bool> {
    let reversed: Vec<(&str, &str)> = calls.iter().map(|(from, to)| (*to, *from)).collect();
    let mut near = vec![false; calls.len()];
    follow(calls, service, depth, &mut near);
    follow(&reversed, service, depth, &mut near);
    near
}

/// Sets the flags of the calls that are on the way from `service` within so many steps.
fn follow(calls: &[(&str, &str)], service: &str, depth: u64, followed: &mut [bool]) {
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
    fn calls_are_followed_both_ways_and_never_back() {
        let calls = [("a", "b"), ("b", "c"), ("c", "d"), ("x", "b"), ("x", "y"), ("c", "b")];
        assert_eq!(near(&calls, "b", 1), [true, true, false, true, false, true]);
        assert_eq!(near(&calls, "b", 2), [true, true, true, true, false, true]);
        assert_eq!(near(&calls, "a", 3), [true, true, true, false, false, true]);
        assert_eq!(near(&calls, "nobody", 3), [false; 6]);
    }
}
