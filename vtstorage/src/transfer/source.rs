//! The source's side of a pull. It keeps no state between pulls.

use common_cluster::{PullItem, PullItemStream, PullScope, SpanPullRequest};
use common_plan::contract::WriteError;
use futures::{StreamExt as _, stream};
use std::sync::Arc;
use vtstorage_engine::replicas::ReplicaStore;

/// Returns the response to a pull. The caller has checked that the store is as complete as the pull requires.
pub(crate) fn serve_pull(replicas: Arc<dyn ReplicaStore>, pull: SpanPullRequest) -> Result<PullItemStream, WriteError> {
    let SpanPullRequest { extent, scope, .. } = pull;
    let spans = match scope {
        PullScope::NextStep { from, max_bytes } => {
            let step = async move {
                let step = replicas.plan_step(extent, from, max_bytes).await;
                step.map(PullItem::Step).map_err(WriteError::from)
            };
            return Ok(stream::once(step).boxed());
        }
        PullScope::Digests(kind, starts) => {
            let step = async move {
                let step = replicas.comparison_digests(kind, extent, starts).await;
                step.map(PullItem::Step).map_err(WriteError::from)
            };
            return Ok(stream::once(step).boxed());
        }
        PullScope::Step(starts) => replicas.export_step(extent, starts)?,
        PullScope::Day(_) | PullScope::ReceivedWithin(_) => {
            let writes = replicas.export(extent, scope);
            writes
                .map(|write| write.map(PullItem::Write).map_err(WriteError::from))
                .boxed()
        }
    };
    Ok(spans.chain(stream::iter([Ok(PullItem::End)])).boxed())
}
