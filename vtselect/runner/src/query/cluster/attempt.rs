//! A single attempt to read one extent from one storage node.

use super::health::NodeHealthTracker;
use super::response_buffer::{NodeResponseBuffer, ResultSender};
use super::sent_rows::DeliveredRows;
use common_cluster::{Extent, NodeId, NodeQuery, NodeResponsePart, NodeResponseStream, Slot, SlotSet, StorageNode};
use common_model::ids::TraceId;
use common_plan::contract::QueryError;
use common_plan::query::parts::PartQuery;
use common_plan::query::{Column, Predicate, QueryPlan, QueryResult, QueryShape, SpanField, SpanFilter, TextMatch};
use common_plan::wire::{WireSchema, decode_result};
use futures::StreamExt as _;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// A node that does not start responding within this time is considered down, unless it is serving other queries.
const RESPONSE_START_TIMEOUT: Duration = Duration::from_secs(1);
/// The same limit for a node that is serving other queries. A single request can still be stuck, e.g. on a hung disk.
const BUSY_RESPONSE_START_TIMEOUT: Duration = Duration::from_secs(5);
/// A node that sends nothing for this long is probed to check that it is still alive.
const IDLE_PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// A request to one node for one extent.
pub(super) struct NodeReadAttempt {
    pub id: NodeId,
    pub node: Option<Arc<dyn StorageNode>>,
    pub extent: Extent,
    /// True only if no other attempt reads spans of the same traces.
    pub has_whole_traces: bool,
    /// Version of the cluster state from which the extent was computed.
    pub version: u64,
    /// True if the response is accepted even though it may be incomplete.
    pub last_resort: bool,
    /// Rows of the extent that earlier attempts have already forwarded.
    pub delivered: DeliveredRows,
}

/// A response whose first item has arrived. Dropping it cancels the query on the node.
pub(super) struct StartedResponse {
    first: NodeResponsePart,
    rest: NodeResponseStream,
}

impl StartedResponse {
    /// True if the node has declined the query. Otherwise, only the end of the response says whether it is in sync.
    pub(super) fn is_out_of_sync(&self) -> bool {
        matches!(self.first, NodeResponsePart::End { in_sync: false })
    }
}

/// The outcome of a read attempt.
#[derive(Debug)]
pub(super) enum NodeReadOutcome {
    /// All of the node's data in the extent was forwarded.
    Complete,
    /// The node is down or cannot read its data, so other replicas should be tried.
    NodeFailed(QueryError),
    /// The node cannot confirm that it has all data, or it has a different cluster state.
    NotInSync,
    /// The node is overloaded. Other replicas may not be.
    Overloaded(QueryError),
    /// The whole query fails.
    QueryFailed(QueryError),
}

/// Why a response was not read to the end.
enum NodeReadError {
    /// The node or its connection failed.
    Node(QueryError),
    /// This process has no memory for the response, or the consumer is gone. Another node would not help.
    Query(QueryError),
}

impl From<QueryError> for NodeReadError {
    fn from(error: QueryError) -> Self {
        Self::Node(error)
    }
}

impl NodeReadAttempt {
    pub(super) async fn run(
        &self,
        plan: &QueryPlan,
        output: ResultSender,
        health: &NodeHealthTracker,
    ) -> NodeReadOutcome {
        let response = self.start(plan, &output, health).await;
        self.finish(response, output, health).await
    }

    /// Sends the query and waits for the first item of the response. Forwards nothing, so it can be canceled.
    pub(super) async fn start(
        &self,
        plan: &QueryPlan,
        output: &ResultSender,
        health: &NodeHealthTracker,
    ) -> Result<StartedResponse, QueryError> {
        let Some(node) = &self.node else {
            return Err(QueryError::Unavailable(format!("node {} is unknown", self.id)));
        };
        let query = NodeQuery {
            plan: restrict_to_extent(plan, &self.extent),
            version: self.version,
            extent: self.extent.clone(),
            last_resort: self.last_resort,
        };
        let mut hints = output.context.options().hints;
        hints.has_exclusive_traces &= self.has_whole_traces;
        let context = output.context.child().with_hints(hints);
        let mut request = node.query(query, context);
        let sent = Instant::now();
        let mut rest = loop {
            match timeout(RESPONSE_START_TIMEOUT, &mut request).await {
                Ok(response) => break response?,
                Err(_) if health.is_serving_queries(self.id) && sent.elapsed() < BUSY_RESPONSE_START_TIMEOUT => {}
                Err(_) => return Err(self.not_responding_error()),
            }
        };
        let first = self.next_part(&mut rest, health).await?;
        Ok(StartedResponse { first, rest })
    }

    /// Reads and forwards the response that [`Self::start`] returned.
    pub(super) async fn finish(
        &self,
        response: Result<StartedResponse, QueryError>,
        output: ResultSender,
        health: &NodeHealthTracker,
    ) -> NodeReadOutcome {
        let mut buffer = NodeResponseBuffer::new(output.clone(), self.delivered.clone());
        let end = match response {
            Ok(response) => {
                if matches!(response.first, NodeResponsePart::Part(QueryResult::Groups { .. })) {
                    buffer.turn = output.turns.wait().await;
                }
                self.receive_response(response, &mut buffer, health).await
            }
            Err(error) => Err(error.into()),
        };
        let error = match end {
            Ok(in_sync) if in_sync || self.last_resort => {
                return buffer
                    .complete()
                    .await
                    .map_or_else(NodeReadOutcome::QueryFailed, |()| NodeReadOutcome::Complete);
            }
            Ok(_) => None,
            Err(NodeReadError::Query(error)) => return NodeReadOutcome::QueryFailed(error),
            Err(NodeReadError::Node(error)) => Some(error),
        };
        let can_fail_over = buffer.abandon();
        match error {
            None if can_fail_over => NodeReadOutcome::NotInSync,
            None => NodeReadOutcome::QueryFailed(too_many_rows_error(self.id)),
            Some(QueryError::Unavailable(_) | QueryError::Storage(_) | QueryError::Overloaded(_)) if !can_fail_over => {
                NodeReadOutcome::QueryFailed(too_many_rows_error(self.id))
            }
            Some(error) => classify_error(error, &output),
        }
    }

    /// Reads the response to its end. Returns true if the node is in sync.
    async fn receive_response(
        &self,
        response: StartedResponse,
        buffer: &mut NodeResponseBuffer,
        health: &NodeHealthTracker,
    ) -> Result<bool, NodeReadError> {
        let StartedResponse {
            first: mut part,
            mut rest,
        } = response;
        loop {
            let result = match part {
                NodeResponsePart::Part(result) => result,
                // Only an in-process node yields encoded parts here; network connections decode them.
                NodeResponsePart::Encoded(part) => decode_part(&part)?,
                NodeResponsePart::End { in_sync } => return Ok(in_sync),
            };
            buffer.add(result).await.map_err(NodeReadError::Query)?;
            part = buffer.turn.receive(self.next_part(&mut rest, health)).await?;
        }
    }

    /// Waits for the next item for as long as the node responds to probes or to other queries.
    async fn next_part(
        &self,
        responses: &mut NodeResponseStream,
        health: &NodeHealthTracker,
    ) -> Result<NodeResponsePart, QueryError> {
        loop {
            match timeout(IDLE_PROBE_INTERVAL, responses.next()).await {
                Ok(Some(part)) => return part.inspect(|part| health.record_response(self.id, part)),
                Ok(None) => {
                    return Err(QueryError::Unavailable(format!(
                        "the response of node {} was interrupted",
                        self.id
                    )));
                }
                Err(_) if health.was_recently_responsive(self.id).await || health.is_serving_queries(self.id) => {}
                Err(_) => return Err(self.not_responding_error()),
            }
        }
    }

    fn not_responding_error(&self) -> QueryError {
        QueryError::Unavailable(format!("node {} is not responding", self.id))
    }
}

fn decode_part(part: &[u8]) -> Result<QueryResult, QueryError> {
    decode_result(part, WireSchema::V5)
        .map_err(|error| QueryError::Unavailable(format!("invalid response from a storage node: {error}")))
}

fn too_many_rows_error(id: NodeId) -> QueryError {
    QueryError::Unavailable(format!(
        "node {id} failed in the middle of a response that is too large to retry automatically: retry the query"
    ))
}

/// Classifies an error. Errors specific to the node allow failover; any other error would recur on other nodes.
fn classify_error(error: QueryError, output: &ResultSender) -> NodeReadOutcome {
    match (output.context.check(), error) {
        (Err(query_error), _) => NodeReadOutcome::QueryFailed(query_error),
        // The node canceled the query, although it is still running here.
        (Ok(()), QueryError::Cancelled) => {
            NodeReadOutcome::NodeFailed(QueryError::Unavailable("a node stopped the query".into()))
        }
        (Ok(()), error @ (QueryError::Unavailable(_) | QueryError::Storage(_))) => NodeReadOutcome::NodeFailed(error),
        (Ok(()), error @ QueryError::Overloaded(_)) => NodeReadOutcome::Overloaded(error),
        (Ok(()), error) => NodeReadOutcome::QueryFailed(error),
    }
}

/// Returns the plan without the trace ids that are outside the slots of the extent.
fn restrict_to_extent(plan: &QueryPlan, extent: &Extent) -> QueryPlan {
    let mut plan = plan.clone();
    let is_in_extent = |slots: &SlotSet, id: TraceId| slots.contains(Slot::for_trace(id, extent.slots));
    match &mut plan.shape {
        QueryShape::TracesById(ids) | QueryShape::Part(PartQuery::Stored(ids)) => {
            let slots = extent.slot_set();
            ids.retain(|id| is_in_extent(&slots, *id));
        }
        QueryShape::Aggregate(_) | QueryShape::Rows(_) => {
            if let Some(ids) = required_trace_ids(&mut plan.filter) {
                let slots = extent.slot_set();
                ids.retain(|id| id.parse().is_ok_and(|id| is_in_extent(&slots, id)));
            }
        }
        _ => {}
    }
    plan
}

/// Returns the list of trace ids of which a matching span must have one.
fn required_trace_ids(filter: &mut SpanFilter) -> Option<&mut Vec<Arc<str>>> {
    match filter {
        SpanFilter::Test(Column::Field(SpanField::TraceId), Predicate::Text(TextMatch::In(ids))) => Some(ids),
        SpanFilter::And(filters) => filters.iter_mut().find_map(required_trace_ids),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_model::ids::TenantId;
    use common_plan::query::AggregateQuery;

    #[test]
    fn a_node_receives_only_the_trace_ids_of_its_slots() {
        let ids: Vec<TraceId> = (1..=40u128).map(|number| TraceId(number.to_be_bytes())).collect();
        let id_filter = |ids: &[TraceId]| {
            let texts = ids.iter().map(|id| id.to_string().into()).collect();
            SpanFilter::Test(Column::Field(SpanField::TraceId), Predicate::Text(TextMatch::In(texts)))
        };
        let extent = Extent::for_slots(4, [Slot(1)].into_iter().collect());
        let restricted = |filter: SpanFilter| {
            let shape = QueryShape::Aggregate(AggregateQuery {
                by: Vec::new(),
                functions: Vec::new(),
            });
            let plan = QueryPlan {
                filter,
                shape,
                ..QueryPlan::traces_by_id(TenantId(0), Vec::new())
            };
            restrict_to_extent(&plan, &extent).filter
        };
        let mut own = ids.clone();
        own.retain(|id| Slot::for_trace(*id, 4) == Slot(1));
        assert!(!own.is_empty() && own.len() < ids.len());
        let roots = SpanFilter::without_parent;
        assert_eq!(restricted(roots().and(id_filter(&ids))), roots().and(id_filter(&own)));
        assert_eq!(restricted(!id_filter(&ids)), !id_filter(&ids));
    }
}
