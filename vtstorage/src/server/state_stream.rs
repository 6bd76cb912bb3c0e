//! Streams the cluster state and its changes.

use common_cluster::ClusterState;
use common_server::rpc::proto::StateFrame;
use common_server::rpc::state_frame;
use futures::stream::{self, BoxStream, StreamExt as _};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tonic::Status;

/// Interval at which a frame is sent even if nothing has changed.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2);

pub(super) type StateStream = BoxStream<'static, Result<StateFrame, Status>>;

/// Sends one frame immediately, then one for each state newer than `known_version`, and keepalives in between. States
/// that follow each other quickly may be skipped. The stream ends with `end`, or when the state channel closes.
pub(super) fn frames(
    states: watch::Receiver<Option<Arc<ClusterState>>>,
    known_version: u64,
    end: impl Future<Output = ()> + Send + 'static,
) -> StateStream {
    let frames = stream::unfold(
        (states, known_version, true),
        |(mut states, known_version, first)| async move {
            if !first && !wait_for_change(&mut states).await {
                return None;
            }
            let state = states.borrow_and_update().clone();
            let frame = state_frame(state.as_deref(), known_version);
            let known_version = known_version.max(frame.version);
            Some((Ok(frame), (states, known_version, false)))
        },
    );
    frames.take_until(Box::pin(end)).boxed()
}

/// Waits for a new state, or until a keepalive is due. Returns false if the state channel has closed.
async fn wait_for_change(states: &mut watch::Receiver<Option<Arc<ClusterState>>>) -> bool {
    !matches!(
        tokio::time::timeout(KEEPALIVE_INTERVAL, states.changed()).await,
        Ok(Err(_))
    )
}
