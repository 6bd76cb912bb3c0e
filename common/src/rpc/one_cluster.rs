//! Whether the storage nodes that a program was given belong to one cluster. Nodes that were started without knowing each other
//! make a cluster each; a program that was given all of them would use one, and never say so.

use super::channel::WhileIdle;
use super::credentials::Credentials;
use super::node::RemoteNode;
use crate::cluster::ClusterId;
use futures::future::join_all;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long one node may take to say where it belongs.
const PATIENCE: Duration = Duration::from_secs(1);
/// Between two looks while some nodes have not said it.
const PAUSE: Duration = Duration::from_secs(5);
/// Between two lines in the log about the same fault.
const REMINDER: Duration = Duration::from_secs(600);

/// The clusters of the nodes at these addresses, with the addresses that belong to each. Nodes that do not answer, or have
/// no cluster yet, are left out.
pub async fn clusters_of(addresses: &[String], credentials: &Credentials) -> BTreeMap<ClusterId, Vec<String>> {
    // Who says where it belongs is refused by nodes of other clusters.
    let stranger = credentials.stranger();
    let ask = |addr: &String| {
        let (addr, stranger) = (addr.clone(), stranger.clone());
        async move {
            let node = RemoteNode::connect(&addr, stranger, WhileIdle::Rest).ok()?;
            let greeting = timeout(PATIENCE, node.hello()).await.ok()?.ok()?;
            Some((greeting.cluster?, addr))
        }
    };
    let mut clusters: BTreeMap<ClusterId, Vec<String>> = BTreeMap::new();
    for (cluster, addr) in join_all(addresses.iter().map(ask)).await.into_iter().flatten() {
        clusters.entry(cluster).or_default().push(addr);
    }
    clusters
}

/// Warns as long as the nodes belong to several clusters. Returns once all have said that they belong to the same.
pub(super) async fn compare(addresses: &[String], credentials: &Credentials) {
    loop {
        let clusters = clusters_of(addresses, credentials).await;
        let pause = match clusters.len() {
            0 | 1 if clusters.values().map(Vec::len).sum::<usize>() == addresses.len() => return,
            0 | 1 => PAUSE,
            _ => {
                let used = credentials.cluster().map(|cluster| cluster.to_string());
                tracing::warn!(
                    ?clusters,
                    used,
                    "the addresses in --storageNode belong to several clusters, and only one is used; to form one \
                     cluster, start all storage nodes with the same --cluster.peers"
                );
                REMINDER
            }
        };
        sleep(pause).await;
    }
}
