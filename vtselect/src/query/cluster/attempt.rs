//! One node's answer to one extent.

use super::answer_buffer::{AnswerBuffer, Out};
use super::health::Health;
use super::sent_rows::Delivered;
use common::cluster::{Extent, NodeAnswers, NodeId, NodePart, NodeQuery, Slot, StorageNode};
use common::contract::QueryError;
use common::query::{Answer, Plan, Shape};
use common::wire::{Schema, decode_answer};
use futures::StreamExt as _;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// A node that does not begin to answer within this time is given up.
const FIRST_SIGN: Duration = Duration::from_secs(1);
/// A node that sends nothing for so long is asked whether it is there.
const SILENCE: Duration = Duration::from_secs(1);

/// What a node is asked for.
pub(super) struct Attempt {
    pub id: NodeId,
    pub node: Option<Arc<dyn StorageNode>>,
    pub extent: Extent,
    /// Of the state that the extent was made from
    pub version: u64,
    /// Its answer counts although it may lack something
    pub last_resort: bool,
    /// Rows of the extent that were handed on before
    pub delivered: Delivered,
}

/// What became of it.
#[derive(Debug)]
pub(super) enum Outcome {
    /// All that the node has in the extent was handed on.
    Complete,
    /// The node is away or broken: others shall answer.
    Lost(QueryError),
    /// The node does not know whether it has everything, or holds another state of the cluster.
    NotInSync,
    /// The node has too much to do: others may have less.
    Overloaded(QueryError),
    /// The query fails as a whole.
    Failed(QueryError),
}

/// Why an answer was not taken to its end.
enum Failure {
    /// The node or its connection failed
    OfNode(QueryError),
    /// There is no memory for the answer here, or nobody who wants it: no other node would help
    OfQuery(QueryError),
}

impl From<QueryError> for Failure {
    fn from(error: QueryError) -> Self {
        Self::OfNode(error)
    }
}

impl Attempt {
    pub(super) async fn run(&self, plan: &Plan, out: Out, health: &Health) -> Outcome {
        let Some(node) = &self.node else {
            return Outcome::Lost(QueryError::Unavailable(format!("node {} is unknown", self.id)));
        };
        let query = NodeQuery {
            plan: within(plan, &self.extent),
            version: self.version,
            extent: self.extent.clone(),
            last_resort: self.last_resort,
        };
        let mut held = AnswerBuffer::new(out.clone(), self.delivered.clone());
        let end = match timeout(FIRST_SIGN, node.query(query, out.context.part())).await {
            Ok(Ok(mut answers)) => self.take(&mut answers, &mut held, health).await,
            Ok(Err(error)) => Err(error.into()),
            Err(_) => Err(self.silent().into()),
        };
        let error = match end {
            Ok(in_sync) if in_sync || self.last_resort => {
                return held
                    .complete()
                    .await
                    .map_or_else(Outcome::Failed, |()| Outcome::Complete);
            }
            Ok(_) => None,
            Err(Failure::OfQuery(error)) => return Outcome::Failed(error),
            Err(Failure::OfNode(error)) => Some(error),
        };
        let replaceable = held.give_up();
        match error {
            None if replaceable => Outcome::NotInSync,
            None => Outcome::Failed(too_many_rows(self.id)),
            Some(QueryError::Unavailable(_) | QueryError::Storage(_) | QueryError::Overloaded(_)) if !replaceable => {
                Outcome::Failed(too_many_rows(self.id))
            }
            Some(error) => outcome_of(error, &out),
        }
    }

    /// Takes the parts until the end; whether the node is in sync.
    async fn take(&self, answers: &mut NodeAnswers, held: &mut AnswerBuffer, health: &Health) -> Result<bool, Failure> {
        loop {
            let part = match timeout(SILENCE, answers.next()).await {
                Ok(Some(part)) => part?,
                Ok(None) => {
                    return Err(
                        QueryError::Unavailable(format!("the response of node {} was interrupted", self.id)).into(),
                    );
                }
                Err(_) if health.answers(self.id).await => continue,
                Err(_) => return Err(self.silent().into()),
            };
            let answer = match part {
                NodePart::Part(answer) => answer,
                // Of a node in this process: connections decode.
                NodePart::Encoded(part) => decoded(&part)?,
                NodePart::End { in_sync } => return Ok(in_sync),
            };
            held.add(answer).await.map_err(Failure::OfQuery)?;
        }
    }

    fn silent(&self) -> QueryError {
        QueryError::Unavailable(format!("node {} is not responding", self.id))
    }
}

fn decoded(part: &[u8]) -> Result<Answer, QueryError> {
    decode_answer(part, Schema::V1)
        .map_err(|error| QueryError::Unavailable(format!("invalid response from a storage node: {error}")))
}

fn too_many_rows(id: NodeId) -> QueryError {
    QueryError::Unavailable(format!(
        "node {id} failed in the middle of a response that is too large to retry automatically: retry the query"
    ))
}

/// Errors of the node itself are other nodes' chance; all others would be theirs too.
fn outcome_of(error: QueryError, out: &Out) -> Outcome {
    match (out.context.check(), error) {
        (Err(ended), _) => Outcome::Failed(ended),
        // The node was told to stop, and not by this query.
        (Ok(()), QueryError::Cancelled) => Outcome::Lost(QueryError::Unavailable("a node stopped the query".into())),
        (Ok(()), error @ (QueryError::Unavailable(_) | QueryError::Storage(_))) => Outcome::Lost(error),
        (Ok(()), error @ QueryError::Overloaded(_)) => Outcome::Overloaded(error),
        (Ok(()), error) => Outcome::Failed(error),
    }
}

/// The plan, without ids that are in no slot of the extent.
fn within(plan: &Plan, extent: &Extent) -> Plan {
    let mut plan = plan.clone();
    if let Shape::TracesById(ids) = &mut plan.shape {
        let slots = extent.slot_set();
        ids.retain(|id| slots.contains(Slot::of(*id, extent.slots)));
    }
    plan
}
