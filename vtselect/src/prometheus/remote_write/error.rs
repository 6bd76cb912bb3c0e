//! Errors of remote write.

use super::rules::RemoteWriteRulesError;
use crate::http_client::HttpUrlError;
use crate::prometheus::error::PromApiError;
use common_plan::contract::WriteError;
use common_server::http_client::HttpClientError;
use std::io;
use std::num::ParseIntError;
use std::path::PathBuf;

/// The reason why remote write cannot start, or cannot compute and queue an interval.
#[derive(Debug, thiserror::Error)]
pub(super) enum RemoteWriteError {
    #[error("--remoteWrite.url: {0}")]
    InvalidUrl(#[from] HttpUrlError),
    #[error("--remoteWrite.url: {0}")]
    HttpClient(#[from] HttpClientError),
    #[error("--remoteWrite.config: {}: {error}", .path.display())]
    RulesFile {
        path: PathBuf,
        error: RemoteWriteRulesError,
    },
    #[error("--remoteWrite.queuePath: {}: {error}", .path.display())]
    OpenQueue { path: PathBuf, error: io::Error },
    #[error("--remoteWrite.interval must be at least 1s")]
    ShortInterval,
    #[error(transparent)]
    Compression(#[from] snap::Error),
    #[error("{}: {error}", .path.display())]
    Io { path: PathBuf, error: io::Error },
    #[error("the checkpoint of the counters: {0}")]
    Checkpoint(WriteError),
    #[error("cannot encode the checkpoint of the counters: {0}")]
    CheckpointEncoding(io::Error),
    #[error("{rule}: {error}")]
    Query { rule: String, error: PromApiError },
    #[error("{rule}: a rule must return an instant vector, not a scalar")]
    ScalarResult { rule: String },
    #[error("{}: {error}", .path.display())]
    InvalidPosition { path: PathBuf, error: ParseIntError },
}
