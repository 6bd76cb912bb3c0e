//! Detects listeners that are on loopback only because that is the default.

use super::SetupError;
use common_base::config::{EffectiveFlag, EffectiveFlags, FlagSource};
use common_base::dns;

/// Returns the listen addresses that other hosts cannot reach, unless the operator has chosen them.
pub(super) fn loopback_defaults(flags: &EffectiveFlags) -> impl Iterator<Item = &EffectiveFlag> {
    flags
        .iter()
        .filter(|flag| flag.name.ends_with("istenAddr") && flag.source == FlagSource::Default && is_local(&flag.value))
}

/// Keeps a node from starting on loopback by default if its cluster is on other hosts. It would look healthy while no
/// sender or peer can connect. `nodes` returns the addresses of the cluster's storage nodes.
///
/// # Errors
/// Fails if the main listener has the default address, and one of the nodes is not on loopback.
pub fn check_reachable(flags: &EffectiveFlags, nodes: impl FnOnce() -> Vec<String>) -> Result<(), SetupError> {
    let Some(listener) = loopback_defaults(flags).find(|flag| flag.name == "httpListenAddr") else {
        return Ok(());
    };
    match nodes().into_iter().find(|addr| !is_local(addr)) {
        Some(node) => Err(SetupError::UnreachableNode {
            listen_addr: listener.value.clone(),
            node,
        }),
        None => Ok(()),
    }
}

fn is_local(addr: &str) -> bool {
    dns::split_address(addr).is_some_and(|(host, _)| dns::is_loopback(host))
}
