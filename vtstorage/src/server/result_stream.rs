//! Encodes query results as a stream of response frames.

use common_cluster::{NodeResponsePart, NodeResponseStream};
use common_plan::contract::{CostMeter, QueryCaveats, QueryContext, QueryError, RollupRowCounter};
use common_plan::query::{QueryResult, ResultRowBatch};
use common_plan::wire::WireSchema;
use common_server::rpc::proto::AnswerFrame;
use common_server::rpc::{result_frames, status};
use futures::stream::{self, BoxStream, StreamExt as _};
use std::pin::Pin;
use std::time::Duration;
use tokio::sync::oneshot;
use tonic::Status;

/// Number of parts that are encoded ahead while one is being sent.
const ENCODE_AHEAD_PARTS: usize = 2;

/// Parts with at least this many spans, rows or groups are encoded on a blocking thread.
const BLOCKING_ENCODE_THRESHOLD: usize = 512;

pub(super) type QueryFrameStream = BoxStream<'static, Result<AnswerFrame, Status>>;

/// Shared handles that a query updates while it runs. The end frame reports their final values.
pub(super) struct ResultMetadata {
    cost: CostMeter,
    rollup_rows: RollupRowCounter,
    caveats: QueryCaveats,
}

impl ResultMetadata {
    pub(super) fn from_context(context: &QueryContext) -> Self {
        Self {
            cost: context.cost().clone(),
            rollup_rows: context.rollup_rows().clone(),
            caveats: context.caveats().clone(),
        }
    }
}

/// Encodes a query result in the wire schema of the request, up to its end or its first error. `guards` is dropped
/// together with the stream.
pub(super) fn frames(
    parts: NodeResponseStream,
    adapt: fn(QueryResult) -> QueryResult,
    schema: WireSchema,
    metadata: ResultMetadata,
    guards: impl Send + 'static,
) -> QueryFrameStream {
    let parts = parts.map(move |part| match part {
        Ok(NodeResponsePart::Part(result)) => Ok(NodeResponsePart::Part(adapt(result))),
        other => other,
    });
    let encoded = parts.map(move |part| encode(part, schema)).buffered(ENCODE_AHEAD_PARTS);
    let frames = encoded.flat_map(|frames| match frames {
        Ok(frames) => stream::iter(frames).map(Ok).left_stream(),
        Err(error) => stream::iter([Err(status::from_query_error(&error))]).right_stream(),
    });
    let frames = frames.map(move |mut frame| {
        // Moves the guards into the closure.
        let _ = &guards;
        if let Ok(AnswerFrame { end: Some(end), .. }) = &mut frame {
            let cost = metadata.cost.read();
            result_frames::write_caveats(&metadata.caveats, end);
            end.bucket_requests = cost.requests;
            end.bucket_price = cost.price;
            end.rollup_rows = metadata.rollup_rows.read();
        }
        frame
    });
    frames.boxed()
}

/// How long the response headers wait for the first frame, so that a short result is sent in one piece. The caller
/// treats the headers as a sign that this node is alive.
const FIRST_FRAME_WAIT: Duration = Duration::from_millis(50);

/// Waits briefly for the first frame, then returns the unchanged stream.
pub(super) async fn wait_for_first_frame(frames: QueryFrameStream) -> QueryFrameStream {
    let mut frames = frames.peekable();
    // Peeking is cancel-safe, so a timeout loses no frame.
    let _ = tokio::time::timeout(FIRST_FRAME_WAIT, Pin::new(&mut frames).peek()).await;
    frames.boxed()
}

async fn encode(
    part: Result<NodeResponsePart, QueryError>,
    schema: WireSchema,
) -> Result<Vec<AnswerFrame>, QueryError> {
    let part = part?;
    if is_small(&part) {
        return result_frames::frames(part, schema);
    }
    let (sender, encoded) = oneshot::channel();
    // Freeing a large part is slow, so it also happens on this thread. Nothing waits for that, and the receiver may be
    // gone.
    tokio::task::spawn_blocking(move || drop(sender.send(result_frames::frames(part, schema))));
    let encode_error = |_| QueryError::Storage("cannot encode part of the response".to_owned());
    encoded.await.map_err(encode_error)?
}

fn is_small(part: &NodeResponsePart) -> bool {
    match part {
        NodeResponsePart::Part(result) => item_count(result) < BLOCKING_ENCODE_THRESHOLD,
        NodeResponsePart::Encoded(part) => !result_frames::is_slow_to_frame(part.len()),
        NodeResponsePart::End { .. } => true,
    }
}

fn item_count(result: &QueryResult) -> usize {
    match result {
        QueryResult::Traces { found, .. } => found.iter().map(|found| found.trace.spans.len()).sum(),
        QueryResult::Inventory(inventory) => inventory.days.len(),
        QueryResult::TraceIds(traces) => traces.len(),
        QueryResult::Services(names) => names.len(),
        QueryResult::Operations(operations) => operations.len(),
        QueryResult::AttributeNames(names) => names.len(),
        QueryResult::Reserved(reserved) => match *reserved {},
        QueryResult::Rows { parts, .. } => parts.iter().map(ResultRowBatch::len).sum(),
        QueryResult::Groups { groups, .. } => groups.len(),
        QueryResult::Columns { spans, .. } => spans.len(),
        QueryResult::Summaries { found, .. } => {
            let sets = found.iter().flat_map(|found| &found.sets);
            found.len() + sets.map(|set| set.spans.len()).sum::<usize>()
        }
    }
}
