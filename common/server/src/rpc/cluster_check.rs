//! Checks that all configured storage nodes belong to the same cluster. Nodes that were started without knowing each
//! other form separate clusters, and a process configured with all of them would otherwise silently use only one.

use super::channel::IdleKeepalive;
use super::credentials::NodeCredentials;
use super::node::StorageNodeClient;
use common_cluster::ClusterId;
use futures::future::join_all;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Timeout for one node to report its cluster.
const HELLO_TIMEOUT: Duration = Duration::from_secs(1);
/// Delay between checks until all nodes report the same cluster.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// Delay between repeated warnings about the same problem.
const WARNING_INTERVAL: Duration = Duration::from_secs(600);

/// The warning in the status of a cluster.
pub const SEVERAL_CLUSTERS_WARNING: &str = "the storage nodes in --storageNode of an insert or select node form several clusters, and it uses only one. Its log \
     lists them. Remove the wrong addresses, or start the surplus nodes with empty directories and the same --cluster.peers";
/// The gauge from which `vtctl status` learns the same.
pub const UNUSED_CLUSTERS_METRIC: &str = "vt_unused_clusters";

/// Groups the given addresses by the cluster of their node. Nodes that do not respond or have no cluster yet are
/// omitted.
pub async fn group_by_cluster(addresses: &[String], credentials: &NodeCredentials) -> BTreeMap<ClusterId, Vec<String>> {
    // Send no cluster id, because nodes of other clusters would reject the call.
    let probe_credentials = credentials.without_membership();
    let probe = |addr: &String| {
        let addr = addr.clone();
        let probe_credentials = probe_credentials.clone();
        async move {
            let node = StorageNodeClient::connect(&addr, probe_credentials, IdleKeepalive::Disabled).ok()?;
            let handshake = timeout(HELLO_TIMEOUT, node.hello()).await.ok()?.ok()?;
            Some((handshake.cluster?, addr))
        }
    };
    let mut clusters: BTreeMap<ClusterId, Vec<String>> = BTreeMap::new();
    for (cluster, addr) in join_all(addresses.iter().map(probe)).await.into_iter().flatten() {
        clusters.entry(cluster).or_default().push(addr);
    }
    clusters
}

/// Replaces each name that resolves to several addresses with these, because a call to the name reaches only one.
async fn expand_names(addresses: &[String], credentials: &NodeCredentials) -> Vec<String> {
    let lookups = join_all(addresses.iter().map(|addr| credentials.resolve(addr))).await;
    let expanded = addresses.iter().zip(lookups).flat_map(|(addr, found)| match found {
        Ok(found) if found.len() > 1 => found,
        _ => vec![addr.clone()],
    });
    expanded.collect()
}

/// Warns, tells the nodes, and sets `has_several`, as long as the nodes belong to several clusters. Returns once all of them report the
/// same cluster.
pub(super) async fn warn_until_single_cluster(
    addresses: &[String],
    credentials: &NodeCredentials,
    has_several: &AtomicBool,
) {
    metrics::describe_gauge!(
        "vt_unused_clusters",
        "Clusters that have nodes in --storageNode, but are not used"
    );
    let mut warned_at: Option<Instant> = None;
    loop {
        let addresses = expand_names(addresses, credentials).await;
        let clusters = group_by_cluster(&addresses, credentials).await;
        let unused = clusters.len().saturating_sub(1);
        has_several.store(unused > 0, Ordering::Relaxed);
        metrics::gauge!("vt_unused_clusters").set(unused as f64);
        if unused == 0 && clusters.values().map(Vec::len).sum::<usize>() == addresses.len() {
            return;
        }
        if unused > 0 && warned_at.is_none_or(|time| time.elapsed() >= WARNING_INTERVAL) {
            warned_at = Some(Instant::now());
            let used = credentials.cluster().map(|cluster| cluster.to_string());
            tracing::warn!(
                ?clusters,
                used,
                "the addresses in --storageNode belong to several clusters, and only one is used; to form one cluster, \
                 start all storage nodes with the same --cluster.peers"
            );
        }
        if unused > 0 {
            // The nodes do not know each other, so only their callers can tell them.
            group_by_cluster(&addresses, &credentials.reporting_several_clusters()).await;
        }
        sleep(RETRY_INTERVAL).await;
    }
}
