//! Buffers a node's response until it is complete, so that another node can take over if this one fails mid-response.
//! Only rows are forwarded earlier, once there are too many to buffer. Their hashes are recorded, so that they can be
//! dropped when the replacement node sends them again.

use super::sent_rows::{DeliveredRows, SentRows};
use super::turns::{ResponseTurn, ResponseTurns};
use crate::query::memory_size;
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::{QueryResult, ResultRowBatch, ScanStats};
use tokio::sync::mpsc;

/// Capacity of the channel that carries result parts.
pub(super) const RESULT_CHANNEL_CAPACITY: usize = 16;
/// Once a node's buffered rows exceed this size, they are forwarded before its response is complete.
pub(super) const MAX_BUFFERED_ROW_BYTES: usize = 4 << 20;

/// A reservation of query memory, released on drop.
pub(super) struct ResultReservation {
    context: QueryContext,
    bytes: usize,
}

impl ResultReservation {
    /// Reserves `bytes` of the query's memory. `purpose` appears in the error message.
    ///
    /// # Errors
    /// [`QueryError::OverBudget`] if the query exceeds its memory limit.
    pub(super) fn new(context: &QueryContext, bytes: usize, purpose: &'static str) -> Result<Self, QueryError> {
        // Create the guard first: a failed reservation is counted too, and must be released.
        let reservation = Self {
            context: context.clone(),
            bytes,
        };
        context.reserve(bytes, purpose).map(|()| reservation)
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Drop for ResultReservation {
    fn drop(&mut self) {
        self.context.release(self.bytes);
    }
}

/// A result part in transit to the consumer, with the memory reserved for it.
pub(super) struct ResultChunk {
    pub result: Result<QueryResult, QueryError>,
    pub reservation: Option<ResultReservation>,
    /// The turn of the response lasts until the consumer has taken all its parts.
    _turn: ResponseTurn,
}

/// Sends accepted result parts to the consumer of a query.
#[derive(Clone)]
pub(super) struct ResultSender {
    pub sender: mpsc::Sender<ResultChunk>,
    pub context: QueryContext,
    /// [`MAX_BUFFERED_ROW_BYTES`], or less in tests.
    pub max_buffered_row_bytes: usize,
    pub turns: ResponseTurns,
}

impl ResultSender {
    /// Sends a result part or an error. After an error, the receiver may already be gone.
    ///
    /// # Errors
    /// [`QueryError::Cancelled`] if the receiver was dropped.
    pub(super) async fn send(
        &self,
        result: Result<QueryResult, QueryError>,
        reservation: Option<ResultReservation>,
    ) -> Result<(), QueryError> {
        let chunk = ResultChunk {
            result,
            reservation,
            _turn: ResponseTurn::default(),
        };
        self.send_chunk(chunk).await
    }

    /// Like [`Self::send`], for an existing chunk.
    pub(super) async fn send_chunk(&self, chunk: ResultChunk) -> Result<(), QueryError> {
        self.sender.send(chunk).await.map_err(|_| QueryError::Cancelled)
    }
}

/// The part of one node's response that has been received so far.
pub(super) struct NodeResponseBuffer {
    output: ResultSender,
    delivered: DeliveredRows,
    parts: Vec<(QueryResult, Option<ResultReservation>)>,
    /// Size of the buffered rows.
    bytes: usize,
    forwarded: ForwardingState,
    pub turn: ResponseTurn,
}

/// Which rows were forwarded before the response was complete.
enum ForwardingState {
    Nothing,
    /// These rows were forwarded. All further rows are forwarded immediately.
    Rows(SentRows),
    /// More rows were forwarded than could be tracked.
    TooMany,
}

impl NodeResponseBuffer {
    /// `delivered` holds the rows of the same extent that other nodes forwarded before they failed.
    pub(super) fn new(output: ResultSender, delivered: DeliveredRows) -> Self {
        Self {
            output,
            delivered,
            parts: Vec::new(),
            bytes: 0,
            forwarded: ForwardingState::Nothing,
            turn: ResponseTurn::default(),
        }
    }

    /// Adds the next part of the response.
    ///
    /// # Errors
    /// [`QueryError::OverBudget`] if the part must be buffered and does not fit in the query's memory.
    pub(super) async fn add(&mut self, mut part: QueryResult) -> Result<(), QueryError> {
        // The part that announced this one would only cost the consumer a merge.
        self.parts.pop_if(|(last, _)| is_announcement(last));
        // Each node respects its own limit, but the responses of several nodes are buffered here at the same time.
        part.compact_if_needed(&self.output.context);
        let bytes = memory_size::result_bytes(&part);
        let reservation =
            ResultReservation::new(&self.output.context, bytes, "buffering the response of a storage node");
        if !matches!(part, QueryResult::Rows { .. }) {
            self.parts.push((part, Some(reservation?)));
            return Ok(());
        }
        let reservation = reservation.ok();
        if !matches!(self.forwarded, ForwardingState::Nothing) {
            return self.forward(part, reservation).await;
        }
        let is_out_of_memory = reservation.is_none();
        self.bytes += bytes;
        self.parts.push((part, reservation));
        // A buffer that filled the query's memory would leave no room to receive the next part.
        let share_of_memory = self.output.context.memory_limit() / 8;
        if is_out_of_memory || self.bytes > self.output.max_buffered_row_bytes.min(share_of_memory) {
            self.forwarded = ForwardingState::Rows(SentRows::new(&self.output.context));
            self.forward_all().await?;
        }
        Ok(())
    }

    /// Forwards the buffered parts, because the response is complete or is accepted as a last resort.
    pub(super) async fn complete(mut self) -> Result<(), QueryError> {
        self.forward_all().await
    }

    /// Discards the buffered parts after the node has failed. Returns false if no other node can take over because the
    /// forwarded rows are unknown.
    pub(super) fn abandon(mut self) -> bool {
        match std::mem::replace(&mut self.forwarded, ForwardingState::Nothing) {
            ForwardingState::Nothing => true,
            ForwardingState::Rows(sent) => {
                self.delivered.add(&sent);
                true
            }
            ForwardingState::TooMany => false,
        }
    }

    async fn forward_all(&mut self) -> Result<(), QueryError> {
        for (part, reservation) in std::mem::take(&mut self.parts) {
            self.forward(part, reservation).await?;
        }
        Ok(())
    }

    async fn forward(
        &mut self,
        mut part: QueryResult,
        reservation: Option<ResultReservation>,
    ) -> Result<(), QueryError> {
        if let QueryResult::Rows { parts, .. } = &mut part {
            for rows in parts {
                self.track_and_dedup(rows);
            }
        }
        let chunk = ResultChunk {
            result: Ok(part),
            reservation,
            _turn: self.turn.clone(),
        };
        self.output.send_chunk(chunk).await
    }

    /// Records the rows, and removes those that a failed node has already forwarded.
    fn track_and_dedup(&mut self, rows: &mut ResultRowBatch) {
        if let ForwardingState::Rows(sent) = &mut self.forwarded
            && !sent.add(rows)
        {
            self.forwarded = ForwardingState::TooMany;
        }
        self.delivered.remove_duplicates(rows);
    }
}

/// True for the empty part with which a [response](common_cluster::NodeResponseStream) says that groups are ready.
fn is_announcement(part: &QueryResult) -> bool {
    matches!(part, QueryResult::Groups { groups, stats } if groups.is_empty() && *stats == ScanStats::default())
}
