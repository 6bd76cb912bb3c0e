//! Keeps what a node has sent until its answer is complete, so that a node that fails in the middle can be replaced by another one.
//! Only rows are handed on earlier, once they are too many to keep. They are remembered by their hashes: the node that takes over
//! sends them again, and they are left out then.

use super::sent_rows::{Delivered, SentRows};
use super::weight;
use common::contract::{QueryContext, QueryError};
use common::query::{Answer, RowPart};
use tokio::sync::mpsc;

/// Parts that wait to be taken.
pub(super) const WAITING: usize = 16;
/// Rows of one node are handed on before its answer is complete when they take more bytes than this.
pub(super) const KEEP_ROWS: usize = 4 << 20;

/// Memory of the query, until it is dropped.
pub(super) struct Reserved {
    context: QueryContext,
    bytes: usize,
}

impl Reserved {
    /// # Errors
    /// [`QueryError::OverBudget`].
    pub(super) fn new(context: &QueryContext, bytes: usize, what: &'static str) -> Result<Self, QueryError> {
        // From here on it is given back, also what was too much.
        let reserved = Self {
            context: context.clone(),
            bytes,
        };
        context.reserve(bytes, what).map(|()| reserved)
    }
}

impl Drop for Reserved {
    fn drop(&mut self) {
        self.context.release(self.bytes);
    }
}

/// A part on its way to whoever asked, with the memory that is reserved for it.
pub(super) struct Piece {
    pub answer: Result<Answer, QueryError>,
    pub reserved: Option<Reserved>,
}

/// Takes the parts that count.
#[derive(Clone)]
pub(super) struct Out {
    pub sender: mpsc::Sender<Piece>,
    pub context: QueryContext,
    /// [`KEEP_ROWS`], or less in tests
    pub keep_rows: usize,
}

impl Out {
    /// Hands on a part, or that there is none; nobody need listen any more in the latter case.
    ///
    /// # Errors
    /// [`QueryError::Cancelled`] where nobody listens.
    pub(super) async fn send(
        &self,
        answer: Result<Answer, QueryError>,
        reserved: Option<Reserved>,
    ) -> Result<(), QueryError> {
        self.hand_on(Piece { answer, reserved }).await
    }

    /// As [`Self::send`].
    pub(super) async fn hand_on(&self, piece: Piece) -> Result<(), QueryError> {
        self.sender.send(piece).await.map_err(|_| QueryError::Cancelled)
    }
}

/// The answer of one node, as far as it came.
pub(super) struct AnswerBuffer {
    out: Out,
    delivered: Delivered,
    parts: Vec<(Answer, Option<Reserved>)>,
    /// Of rows that are kept
    bytes: usize,
    handed_on: HandedOn,
}

/// What of an answer was handed on before it was complete.
enum HandedOn {
    Nothing,
    /// These rows. All further ones are handed on at once
    Rows(SentRows),
    /// More rows than could be remembered
    TooMany,
}

impl AnswerBuffer {
    /// `delivered` are the rows of the same extent that nodes handed on before they failed.
    pub(super) fn new(out: Out, delivered: Delivered) -> Self {
        Self {
            out,
            delivered,
            parts: Vec::new(),
            bytes: 0,
            handed_on: HandedOn::Nothing,
        }
    }

    /// Takes the next part.
    ///
    /// # Errors
    /// [`QueryError::OverBudget`] where it must be kept and is too large.
    pub(super) async fn add(&mut self, mut part: Answer) -> Result<(), QueryError> {
        // Each node keeps to its own limit, but their answers are buffered here at the same time.
        part.compact_if_needed(&self.out.context);
        let bytes = weight::of_answer(&part);
        let room = Reserved::new(&self.out.context, bytes, "buffering the response of a storage node");
        if !matches!(part, Answer::Rows { .. }) {
            self.parts.push((part, Some(room?)));
            return Ok(());
        }
        let room = room.ok();
        if !matches!(self.handed_on, HandedOn::Nothing) {
            return self.hand_on(part, room).await;
        }
        let full = room.is_none();
        self.bytes += bytes;
        self.parts.push((part, room));
        if full || self.bytes > self.out.keep_rows {
            self.handed_on = HandedOn::Rows(SentRows::new(&self.out.context));
            self.hand_on_all().await?;
        }
        Ok(())
    }

    /// Hands on what is kept: the answer is complete, or counts although it is not.
    pub(super) async fn complete(mut self) -> Result<(), QueryError> {
        self.hand_on_all().await
    }

    /// Drops what is kept, since the node has failed. `false` if no other node can take over: nobody knows which rows were handed on.
    pub(super) fn give_up(mut self) -> bool {
        match std::mem::replace(&mut self.handed_on, HandedOn::Nothing) {
            HandedOn::Nothing => true,
            HandedOn::Rows(sent) => {
                self.delivered.add(&sent);
                true
            }
            HandedOn::TooMany => false,
        }
    }

    async fn hand_on_all(&mut self) -> Result<(), QueryError> {
        for (part, reserved) in std::mem::take(&mut self.parts) {
            self.hand_on(part, reserved).await?;
        }
        Ok(())
    }

    async fn hand_on(&mut self, mut part: Answer, reserved: Option<Reserved>) -> Result<(), QueryError> {
        if let Answer::Rows { parts, .. } = &mut part {
            for rows in parts {
                self.remember(rows);
            }
        }
        self.out.send(Ok(part), reserved).await
    }

    /// Remembers rows, and takes out those that were handed on before.
    fn remember(&mut self, rows: &mut RowPart) {
        if let HandedOn::Rows(sent) = &mut self.handed_on
            && !sent.add(rows)
        {
            self.handed_on = HandedOn::TooMany;
        }
        self.delivered.leave_out(rows);
    }
}
