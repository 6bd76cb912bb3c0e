//! Stores the checkpoint of the counters beside the spans: in the data directory, or in a cluster on the storage nodes,
//! where the next lease holder finds it. The queue directory would not outlive a container.

use super::counters::CounterCheckpoint;
use super::error::RemoteWriteError;
use bytes::Bytes;
use common_cluster::{ClusterView, StorageNode};
use common_plan::contract::WriteError;
use common_server::checkpoint_file::CheckpointFile;
use futures::stream::{FuturesUnordered, StreamExt as _};
use std::io::{self, Read as _};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Timeout of a request to a storage node, which may have to transfer a large checkpoint.
const RPC_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the other nodes may take once enough have stored a checkpoint. Every interval waits this long for a node that
/// hangs, so the full timeout would make the writer fall behind.
const STORE_GRACE_PERIOD: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub(crate) enum CheckpointStore {
    File(CheckpointFile),
    /// Every storage node has a copy.
    Cluster(Arc<dyn ClusterView>),
}

impl CheckpointStore {
    pub(crate) fn in_directory(directory: &Path) -> Self {
        Self::File(CheckpointFile::new(directory))
    }

    /// Returns the latest checkpoint, if there is an intact one.
    pub(super) async fn load(&self) -> Result<Option<CounterCheckpoint>, RemoteWriteError> {
        let copies = match self {
            Self::File(file) => vec![file.load().await.map_err(RemoteWriteError::Checkpoint)?],
            // The slowest node may have the latest copy.
            Self::Cluster(view) => {
                call_all(view, RPC_TIMEOUT, |node| async move { node.load_checkpoint().await }).await?
            }
        };
        let checkpoints = copies.iter().filter(|copy| !copy.is_empty()).filter_map(|copy| {
            let warn = |error: &io::Error| tracing::warn!(%error, "ignoring a corrupt remote write checkpoint");
            decode(copy).inspect_err(warn).ok()
        });
        Ok(checkpoints.max_by_key(|checkpoint| checkpoint.until))
    }

    pub(super) async fn store(&self, checkpoint: &CounterCheckpoint) -> Result<(), RemoteWriteError> {
        let bytes = encode(checkpoint).map_err(RemoteWriteError::CheckpointEncoding)?;
        match self {
            Self::File(file) => file.store(bytes).await.map_err(RemoteWriteError::Checkpoint),
            Self::Cluster(view) => {
                let store = |node: Arc<dyn StorageNode>| {
                    let bytes = bytes.clone();
                    async move { node.store_checkpoint(bytes).await }
                };
                call_all(view, STORE_GRACE_PERIOD, store).await.map(drop)
            }
        }
    }
}

/// Calls all storage nodes, and returns their responses if at least half of them succeeded. A majority
/// would stop remote write in clusters that still answer queries.
async fn call_all<T, F: Future<Output = Result<T, WriteError>>>(
    view: &Arc<dyn ClusterView>,
    grace_period: Duration,
    call: impl Fn(Arc<dyn StorageNode>) -> F,
) -> Result<Vec<T>, RemoteWriteError> {
    let state = view.state();
    let members = state.as_ref().map_or(0, |state| state.members.len());
    let calls = FuturesUnordered::new();
    for id in state.iter().flat_map(|state| state.members.keys()) {
        if let Some(node) = view.node(*id) {
            calls.push(call(node));
        }
    }
    collect_responses(calls, members.div_ceil(2).max(1), grace_period).await
}

/// Fails unless `required` calls succeed. From then on, the others get only the grace period.
async fn collect_responses<T, F: Future<Output = Result<T, WriteError>>>(
    mut calls: FuturesUnordered<F>,
    required: usize,
    grace_period: Duration,
) -> Result<Vec<T>, RemoteWriteError> {
    let mut deadline = Instant::now() + RPC_TIMEOUT;
    let mut responses = Vec::new();
    let mut last_error = WriteError::Unavailable("storage nodes are not responding".to_owned());
    while let Ok(Some(outcome)) = timeout_at(deadline, calls.next()).await {
        match outcome {
            Ok(response) => responses.push(response),
            Err(error) => last_error = error,
        }
        if responses.len() >= required {
            deadline = deadline.min(Instant::now() + grace_period);
        }
    }
    if responses.len() >= required {
        Ok(responses)
    } else {
        Err(RemoteWriteError::Checkpoint(last_error))
    }
}

/// Snappy's frame format adds checksums.
fn encode(checkpoint: &CounterCheckpoint) -> io::Result<Bytes> {
    let plain = postcard::to_stdvec(checkpoint).map_err(io::Error::other)?;
    let mut bytes = Vec::new();
    snap::read::FrameEncoder::new(plain.as_slice()).read_to_end(&mut bytes)?;
    Ok(bytes.into())
}

fn decode(bytes: &[u8]) -> io::Result<CounterCheckpoint> {
    let mut plain = Vec::new();
    snap::read::FrameDecoder::new(bytes).read_to_end(&mut plain)?;
    postcard::from_bytes(&plain).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns which nodes of three a store waits for, given the seconds after which each responds.
    async fn awaited_nodes(delays: [u64; 3]) -> Option<Vec<u64>> {
        let respond = |seconds: u64| async move {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            Ok::<_, WriteError>(seconds)
        };
        let calls = FuturesUnordered::from_iter(delays.map(respond));
        collect_responses(calls, 2, STORE_GRACE_PERIOD).await.ok()
    }

    #[tokio::test(start_paused = true)]
    async fn a_store_waits_long_only_for_the_nodes_that_it_needs() {
        assert_eq!(awaited_nodes([1, 2, 20]).await, Some(vec![1, 2]));
        assert_eq!(awaited_nodes([1, 20, 22]).await, Some(vec![1, 20, 22]));
        assert_eq!(awaited_nodes([1, 40, 41]).await, None);
    }
}
