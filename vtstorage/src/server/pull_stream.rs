//! Encodes the data that other nodes pull for transfers and repairs as a stream of frames.

use common_cluster::PullItemStream;
use common_server::rpc::proto::PullFrame;
use common_server::rpc::{pull_frames, status};
use futures::stream::{self, BoxStream, StreamExt as _};
use tonic::Status;

pub(super) type PullStream = BoxStream<'static, Result<PullFrame, Status>>;

/// Encodes the data of a pull, up to its end or its first error.
pub(super) fn frames(items: PullItemStream) -> PullStream {
    let framed = items.map(|item| item.and_then(pull_frames::frames));
    let frames = framed.flat_map(|frames| match frames {
        Ok(frames) => stream::iter(frames).map(Ok).left_stream(),
        Err(error) => stream::iter([Err(status::from_write_error(&error))]).right_stream(),
    });
    frames.boxed()
}
