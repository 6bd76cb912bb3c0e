//! The requests of one query, and what it reads of indexes. It blocks, but leaves its thread's place to other queries while it waits for
//! the network.

use super::bill::Bill;
use super::caches::{Caches, OpenObject, OpenRun};
use super::failures::FailedReads;
use crate::bucket::client::{AT_ONCE, Client};
use crate::bucket::config::Sizes;
use crate::bucket::error::BucketError;
use crate::bucket::format::Piece;
use crate::engine::error::StorageError;
use bytes::Bytes;
use common::contract::QueryContext;
use common::schedule::{give_way, idle};
use futures::future::{BoxFuture, FutureExt as _, Shared};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// How often a query that waits looks whether it was cancelled.
const LOOK: Duration = Duration::from_millis(50);

/// What is here or under way.
pub(super) type Download<T> = Shared<BoxFuture<'static, Result<T, BucketError>>>;

pub(super) struct Requests {
    pub(super) runs: Vec<Arc<OpenRun>>,
    pub(super) failed_reads: Arc<FailedReads>,
    pub(super) client: Arc<Client>,
    pub(super) caches: Arc<Caches>,
    pub(super) bill: Arc<Bill>,
    pub(super) context: QueryContext,
    pub(super) sizes: Sizes,
}

/// Pieces of an index that are under way, as parts of a `stretch` of it.
struct AskedPieces<'o> {
    object: &'o OpenObject,
    pieces: Vec<Piece>,
    stretch: Piece,
    download: Download<Bytes>,
}

impl Requests {
    /// Begins a request that has been charged. It goes on also if nobody waits for it any more, so that it ends in the cache.
    pub(super) fn begin<T: Clone + Send + Sync + 'static>(
        &self,
        request: impl Future<Output = Result<T, BucketError>> + Send + 'static,
    ) -> Download<T> {
        let running = self.client.threads().spawn(request);
        let outcome = running.map(|outcome| outcome.unwrap_or_else(|_| Err(StorageError::Closed.into())));
        outcome.boxed().shared()
    }

    pub(super) fn wait<T: Clone>(&self, mut download: Download<T>) -> Result<T, StorageError> {
        let outcome = download.clone().now_or_never().unwrap_or_else(|| {
            let look = async {
                loop {
                    match tokio::time::timeout(LOOK, &mut download).await {
                        Ok(outcome) => return outcome,
                        Err(_) => self.context.check()?,
                    }
                }
            };
            idle(|| self.client.threads().block_on(look))
        });
        outcome.map_err(|error| self.failed(error))
    }

    /// Never damage of the store's, which an answer may leave out.
    fn failed(&self, error: BucketError) -> StorageError {
        if let Some(name) = error.object()
            && let Some(run) = self.runs.iter().find(|run| run.entry(name).is_some())
        {
            self.failed_reads.record(&run.name, &error);
        }
        self.bill.failed(error).into()
    }

    /// A piece of an object's index, if it takes no request.
    pub(super) fn at_hand(&self, object: &OpenObject, piece: Piece) -> Option<Bytes> {
        if let Some(bytes) = self.caches.pieces.get(&object.key_of(piece)) {
            return Some(bytes);
        }
        let bytes = object.copied(piece).or_else(|| {
            let index = object.entry.index;
            let whole = self.caches.downloads.get(&object.key_of(index))?;
            piece.cut(&object.entry.name, &whole, index.offset).ok()
        })?;
        Some(self.keep(object, piece, &bytes))
    }

    /// Keeps a copy: what it was cut from may be large.
    fn keep(&self, object: &OpenObject, piece: Piece, bytes: &[u8]) -> Bytes {
        let own = Bytes::copy_from_slice(bytes);
        self.caches.pieces.insert(object.key_of(piece), own.clone(), own.len());
        own
    }

    /// A piece of an object's index. Where it takes a request, all of the index is read: other pieces will follow.
    pub(super) fn of_index(&self, object: &OpenObject, piece: Piece) -> Result<Bytes, StorageError> {
        if let Some(bytes) = self.at_hand(object, piece) {
            return Ok(bytes);
        }
        let whole = self.wait(self.ask(object, object.entry.index)?)?;
        let bytes = piece.cut(&object.entry.name, &whole, object.entry.index.offset);
        bytes.map_err(|error| self.failed(error))
    }

    /// Calls `each` with some pieces of the index of each of some objects, in any order of these. Many requests are under way at a time.
    pub(super) fn each_index<'o>(
        &self,
        wanted: impl Iterator<Item = (&'o OpenObject, Vec<Piece>)>,
        mut each: impl FnMut(&OpenObject, &[(Piece, Bytes)]) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let mut under_way = VecDeque::new();
        for (object, pieces) in wanted {
            give_way()?;
            let at_hand = |piece: &Piece| Some((*piece, self.at_hand(object, *piece)?));
            match pieces.iter().map(at_hand).collect::<Option<Vec<_>>>() {
                Some(read) => each(object, &read)?,
                None => under_way.push_back(self.ask_for_pieces(object, pieces)?),
            }
            if under_way.len() >= AT_ONCE
                && let Some(asked) = under_way.pop_front()
            {
                each(asked.object, &self.wait_for_pieces(asked)?)?;
            }
        }
        let mut rest = under_way.into_iter();
        rest.try_for_each(|asked| each(asked.object, &self.wait_for_pieces(asked)?))
    }

    fn ask_for_pieces<'o>(&self, object: &'o OpenObject, pieces: Vec<Piece>) -> Result<AskedPieces<'o>, StorageError> {
        let stretch = match pieces[..] {
            [only] if object.entry.index.bytes > self.sizes.gap => only,
            _ => object.entry.index,
        };
        Ok(AskedPieces {
            object,
            pieces,
            stretch,
            download: self.ask(object, stretch)?,
        })
    }

    fn wait_for_pieces(&self, asked: AskedPieces<'_>) -> Result<Vec<(Piece, Bytes)>, StorageError> {
        let (object, read) = (asked.object, self.wait(asked.download)?);
        let cut = |piece: Piece| match piece.cut(&object.entry.name, &read, asked.stretch.offset) {
            Ok(bytes) => Ok((piece, self.keep(object, piece, &bytes))),
            Err(error) => Err(self.failed(error)),
        };
        asked.pieces.into_iter().map(cut).collect()
    }

    fn ask(&self, object: &OpenObject, piece: Piece) -> Result<Download<Bytes>, StorageError> {
        self.bill.charge(piece.bytes)?;
        let (client, caches) = (self.client.clone(), self.caches.clone());
        let (name, key) = (object.entry.name.clone(), object.key_of(piece));
        Ok(self.begin(async move {
            let bytes = client.piece(&name, piece).await?;
            // The buffer of a connection may be much larger than what was read into it.
            let bytes = Bytes::copy_from_slice(&bytes);
            caches.downloads.insert(key, bytes.clone(), bytes.len());
            Ok(bytes)
        }))
    }
}
