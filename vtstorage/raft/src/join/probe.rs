//! Probes addresses to learn which nodes are running there.

use super::PeerDiscovery;
use crate::core::ClusterCore;
use crate::peer::{NodeIntroduction, PeerError};
use futures::future::join_all;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::timeout;

/// Timeout of a probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The results of one round of probes.
#[derive(Default)]
pub(super) struct PeerProbeResults {
    /// Responses by address.
    pub(super) responses: BTreeMap<String, NodeIntroduction>,
    /// The peers that did not respond, as configured, with the reason.
    unresponsive: Vec<String>,
}

impl PeerProbeResults {
    /// Returns the number of peers that did not respond.
    pub(super) fn unresponsive_count(&self) -> usize {
        self.unresponsive.len()
    }

    /// Returns a suffix for log messages that lists the unresponsive peers, or an empty string.
    pub(super) fn describe_unresponsive(&self) -> String {
        match self.unresponsive.as_slice() {
            [] => String::new(),
            peers => format!("; no response from {}", peers.join(", ")),
        }
    }
}

/// Resolves and probes all configured peers.
pub(super) async fn probe_peers(core: &ClusterCore, discovery: &PeerDiscovery) -> PeerProbeResults {
    let resolved = join_all(discovery.peers.iter().map(|peer| discovery.resolver.resolve(peer))).await;
    let unresolved = discovery
        .peers
        .iter()
        .zip(&resolved)
        .filter(|(_, addrs)| addrs.is_empty());
    let unresolved: Vec<String> = unresolved
        .map(|(peer, _)| format!("{peer} (cannot resolve the name)"))
        .collect();
    let by_addr = discovery.peers.iter().zip(resolved);
    let by_addr = by_addr.flat_map(|(peer, addrs)| addrs.into_iter().map(|addr| (addr, peer.clone())));
    let mut results = probe_addrs(core, by_addr.collect()).await;
    results.unresponsive.extend(unresolved);
    results
}

/// Probes each address. `addrs` maps each address to the name under which it was configured.
pub(super) async fn probe_addrs(core: &ClusterCore, addrs: BTreeMap<String, String>) -> PeerProbeResults {
    let probe = |(addr, name): (String, String)| async move {
        let response = timeout(PROBE_TIMEOUT, core.router.direct_peer(&addr).introduce()).await;
        (addr, name, response)
    };
    let mut results = PeerProbeResults::default();
    for (addr, name, response) in join_all(addrs.into_iter().map(probe)).await {
        let is_own = core.info.addr == name || core.info.addr == addr;
        let label = if name == addr {
            name
        } else {
            format!("{name} at {addr}")
        };
        match response {
            Ok(Ok(introduction)) => drop(results.responses.insert(addr, introduction)),
            // This node's own listener may not have started yet.
            _ if is_own => {}
            Ok(Err(PeerError::Rejected(reason))) => results
                .unresponsive
                .push(format!("{label} (request rejected: {reason})")),
            Ok(Err(PeerError::Unreachable(error))) => results.unresponsive.push(format!("{label} ({error})")),
            Err(_) => results.unresponsive.push(label),
        }
    }
    results
}
