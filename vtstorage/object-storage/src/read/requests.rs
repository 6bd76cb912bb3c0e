//! The bucket requests of one query, and its reads of indexes. The calls block, but release the thread's concurrency
//! slot to other queries while they wait for the network.

use super::budget::BucketRequestBudget;
use super::caches::{BucketCaches, OpenObject, OpenRun};
use super::failures::FailedReads;
use crate::client::{BucketClient, MAX_CONCURRENT_REQUESTS};
use crate::config::BucketSizeLimits;
use crate::error::BucketError;
use crate::format::ObjectPiece;
use bytes::Bytes;
use common_plan::contract::QueryContext;
use common_plan::schedule::{maybe_yield, while_blocked};
use futures::future::{BoxFuture, FutureExt as _, Shared};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use vtstorage_disk::error::StorageError;

/// Interval at which a waiting query checks whether it was canceled.
const CANCEL_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// A download that is in flight or finished.
pub(super) type SharedDownload<T> = Shared<BoxFuture<'static, Result<T, BucketError>>>;

pub(super) struct QueryDownloader {
    pub(super) runs: Vec<Arc<OpenRun>>,
    pub(super) failed_reads: Arc<FailedReads>,
    pub(super) client: Arc<BucketClient>,
    pub(super) caches: Arc<BucketCaches>,
    pub(super) budget: Arc<BucketRequestBudget>,
    pub(super) context: QueryContext,
    pub(super) sizes: BucketSizeLimits,
}

/// Pieces of an index that are being downloaded as parts of one `enclosing` piece.
struct PendingPieces<'o> {
    object: &'o OpenObject,
    pieces: Vec<ObjectPiece>,
    enclosing: ObjectPiece,
    download: SharedDownload<Bytes>,
}

impl QueryDownloader {
    /// Starts a request that has already been charged to the budget. It continues even if nothing waits for it any
    /// more, so that its result reaches the cache.
    pub(super) fn spawn<T: Clone + Send + Sync + 'static>(
        &self,
        request: impl Future<Output = Result<T, BucketError>> + Send + 'static,
    ) -> SharedDownload<T> {
        let running = self.client.runtime().spawn(request);
        let outcome = running.map(|outcome| outcome.unwrap_or_else(|_| Err(StorageError::Closed.into())));
        outcome.boxed().shared()
    }

    pub(super) fn wait<T: Clone>(&self, mut download: SharedDownload<T>) -> Result<T, StorageError> {
        let outcome = download.clone().now_or_never().unwrap_or_else(|| {
            let wait_or_cancel = async {
                loop {
                    match tokio::time::timeout(CANCEL_CHECK_INTERVAL, &mut download).await {
                        Ok(outcome) => return outcome,
                        Err(_) => self.context.check()?,
                    }
                }
            };
            while_blocked(|| self.client.runtime().block_on(wait_or_cancel))
        });
        outcome.map_err(|error| self.report_error(error))
    }

    /// Records a failed read and converts the error. It is never reported as local corruption, which a query may skip.
    fn report_error(&self, error: BucketError) -> StorageError {
        if let Some(name) = error.object()
            && let Some(run) = self.runs.iter().find(|run| run.entry(name).is_some())
        {
            self.failed_reads.record(&run.name, &error);
        }
        self.budget.report_error(error).into()
    }

    /// Returns a piece of an object's index if it is available without a request.
    pub(super) fn cached_piece(&self, object: &OpenObject, piece: ObjectPiece) -> Option<Bytes> {
        if let Some(bytes) = self.caches.pieces.get(&object.cache_key(piece)) {
            return Some(bytes);
        }
        let bytes = object.read_local_piece(piece).or_else(|| {
            let index = object.entry.index;
            let whole = self.caches.downloads.get(&object.cache_key(index))?;
            piece.extract(&object.entry.name, &whole, index.offset).ok()
        })?;
        Some(self.cache_piece(object, piece, &bytes))
    }

    /// Like [`Self::cached_piece`], for a short range without a checksum.
    pub(super) fn cached_index_range(&self, object: &OpenObject, range: Range<u64>) -> Option<Vec<u8>> {
        let index = object.entry.index;
        let start = range.start.checked_sub(index.offset)?;
        let length = (range.end - range.start) as usize;
        object.read_local_range(start, length).or_else(|| {
            let whole = self.caches.downloads.get(&object.cache_key(index))?;
            Some(whole.get(start as usize..)?.get(..length)?.to_vec())
        })
    }

    /// Caches a copy of the bytes, because they may be a slice of a large buffer.
    fn cache_piece(&self, object: &OpenObject, piece: ObjectPiece, bytes: &[u8]) -> Bytes {
        let copy = Bytes::copy_from_slice(bytes);
        self.caches
            .pieces
            .insert(object.cache_key(piece), copy.clone(), copy.len());
        copy
    }

    /// Returns a piece of an object's index. If that needs a request, the whole index is read, because other pieces
    /// will be needed next.
    pub(super) fn index_piece(&self, object: &OpenObject, piece: ObjectPiece) -> Result<Bytes, StorageError> {
        if let Some(bytes) = self.cached_piece(object, piece) {
            return Ok(bytes);
        }
        let whole = self.wait(self.start_download(object, object.entry.index)?)?;
        let bytes = piece.extract(&object.entry.name, &whole, object.entry.index.offset);
        bytes.map_err(|error| self.report_error(error))
    }

    /// Calls `visit` with the wanted index pieces of each object, in no particular order of objects. Many requests run
    /// concurrently.
    pub(super) fn for_each_index<'o>(
        &self,
        pieces_by_object: impl Iterator<Item = (&'o OpenObject, Vec<ObjectPiece>)>,
        mut visit: impl FnMut(&OpenObject, &[(ObjectPiece, Bytes)]) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let mut in_flight = VecDeque::new();
        for (object, pieces) in pieces_by_object {
            maybe_yield()?;
            let from_cache = |piece: &ObjectPiece| Some((*piece, self.cached_piece(object, *piece)?));
            match pieces.iter().map(from_cache).collect::<Option<Vec<_>>>() {
                Some(read) => visit(object, &read)?,
                None => in_flight.push_back(self.request_pieces(object, pieces)?),
            }
            if in_flight.len() >= MAX_CONCURRENT_REQUESTS
                && let Some(pending) = in_flight.pop_front()
            {
                visit(pending.object, &self.wait_for_pieces(pending)?)?;
            }
        }
        let mut rest = in_flight.into_iter();
        rest.try_for_each(|pending| visit(pending.object, &self.wait_for_pieces(pending)?))
    }

    fn request_pieces<'o>(
        &self,
        object: &'o OpenObject,
        pieces: Vec<ObjectPiece>,
    ) -> Result<PendingPieces<'o>, StorageError> {
        let enclosing = match pieces[..] {
            [only] if object.entry.index.bytes > self.sizes.max_gap => only,
            _ => object.entry.index,
        };
        Ok(PendingPieces {
            object,
            pieces,
            enclosing,
            download: self.start_download(object, enclosing)?,
        })
    }

    fn wait_for_pieces(&self, pending: PendingPieces<'_>) -> Result<Vec<(ObjectPiece, Bytes)>, StorageError> {
        let object = pending.object;
        let read = self.wait(pending.download)?;
        let extract = |piece: ObjectPiece| match piece.extract(&object.entry.name, &read, pending.enclosing.offset) {
            Ok(bytes) => Ok((piece, self.cache_piece(object, piece, &bytes))),
            Err(error) => Err(self.report_error(error)),
        };
        pending.pieces.into_iter().map(extract).collect()
    }

    fn start_download(&self, object: &OpenObject, piece: ObjectPiece) -> Result<SharedDownload<Bytes>, StorageError> {
        self.budget.charge(piece.bytes)?;
        let client = self.client.clone();
        let caches = self.caches.clone();
        let name = object.entry.name.clone();
        let key = object.cache_key(piece);
        Ok(self.spawn(async move {
            let bytes = client.get_piece(&name, piece).await?;
            // Copy the bytes, because a connection's buffer may be much larger than its content.
            let bytes = Bytes::copy_from_slice(&bytes);
            caches.downloads.insert(key, bytes.clone(), bytes.len());
            Ok(bytes)
        }))
    }
}
