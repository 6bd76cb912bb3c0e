//! Reads and validates a member's response to a plan.

use super::client::TransportError;
use super::failure::MemberFailure;
use super::health::EndpointHealth;
use super::protocol::{KEEPALIVE_INTERVAL, PlanFrame};
use axum::body::{Body, BodyDataStream};
use bytes::BytesMut;
use common_base::config::redact_secrets;
use common_plan::contract::{QueryContext, QueryError, QueryResultStream};
use common_plan::query::{AggregateGroups, QueryPlan, QueryResult, QueryShape, ResultRowBatch, RowProjection};
use common_server::http_client::root_cause;
use common_server::rpc::result_frames::{ReceivedResultItem, ResultAssembler};
use futures::{StreamExt as _, stream};
use std::mem::discriminant;
use std::sync::Arc;
use tokio::time::{Instant, timeout};

pub(super) struct FrameReader {
    body: BodyDataStream,
    buffer: BytesMut,
    health: Arc<EndpointHealth>,
    deadline: Instant,
}

impl FrameReader {
    pub(super) fn new(body: Body, health: Arc<EndpointHealth>, deadline: Instant) -> Self {
        Self {
            body: body.into_data_stream(),
            buffer: BytesMut::new(),
            health,
            deadline,
        }
    }

    /// The end of the body is an error, because callers stop at the last frame.
    pub(super) async fn next_frame(&mut self) -> Result<PlanFrame, MemberFailure> {
        loop {
            if let Some(frame) = PlanFrame::take_from(&mut self.buffer).map_err(|_| MemberFailure::Malformed)? {
                return Ok(frame);
            }
            match self.health.wait_for(self.body.next(), self.deadline).await? {
                Some(Ok(chunk)) => self.buffer.extend_from_slice(&chunk),
                Some(Err(error)) => return Err(TransportError::Interrupted(root_cause(&error)).into()),
                None => return Err(TransportError::Interrupted("no end frame".to_owned()).into()),
            }
        }
    }

    /// An HTTP/1 connection returns to the pool only if its body was read to the end.
    async fn finish(&mut self) {
        let _ = timeout(KEEPALIVE_INTERVAL, self.body.next()).await;
    }
}

pub(super) struct ResultReader {
    pub member: String,
    pub frames: FrameReader,
    pub assembler: ResultAssembler,
    pub plan: QueryPlan,
    pub context: QueryContext,
}

impl ResultReader {
    pub(super) fn into_stream(self) -> QueryResultStream {
        let parts = stream::try_unfold(self, |mut reader| async move {
            let part = reader.next_part().await?;
            Ok::<_, QueryError>(part.map(|part| (part, reader)))
        });
        parts.boxed()
    }

    async fn next_part(&mut self) -> Result<Option<QueryResult>, QueryError> {
        loop {
            self.context.check()?;
            let frame = self.frames.next_frame().await?;
            if let Some(error) = frame.to_error() {
                return Err(member_error(&self.member, error));
            }
            if let Some(cause) = &frame.partial_cause {
                let cause = format!("member {}: {}", self.member, redact_secrets(cause));
                self.context.caveats().mark_partial_with_cause(&cause);
            }
            let Some(result) = frame.result else { continue };
            match self.assembler.add(result)? {
                None => {}
                Some(ReceivedResultItem::Part(part)) => {
                    let part = part.decode().await?;
                    if !fits_plan(&part, &self.plan) {
                        return Err(MemberFailure::Malformed.into());
                    }
                    return Ok(Some(part));
                }
                Some(ReceivedResultItem::End { .. }) => {
                    self.frames.finish().await;
                    return Ok(None);
                }
            }
        }
    }
}

/// An error that the query has caused fails the request. Any other makes only this member unavailable.
fn member_error(member: &str, error: QueryError) -> QueryError {
    match error {
        QueryError::Invalid(reason) => QueryError::Invalid(format!("member {member}: {reason}")),
        QueryError::Unsupported(reason) => QueryError::Unsupported(format!("member {member}: {reason}")),
        QueryError::OverBucketLimit(reason) => QueryError::OverBucketLimit(format!("member {member}: {reason}")),
        QueryError::OverBudget { limit_bytes, what } => QueryError::OverBudget {
            limit_bytes,
            what: format!("{what} on member {member}").into(),
        },
        QueryError::DeadlineExceeded(_) => MemberFailure::Late.into(),
        QueryError::Unavailable(reason) => QueryError::Unavailable(redact_secrets(&reason)),
        QueryError::Cancelled | QueryError::Overloaded(_) | QueryError::Storage(_) => {
            QueryError::Unavailable(redact_secrets(&error.to_string()))
        }
    }
}

/// Merging would silently drop a part of another shape.
fn fits_plan(part: &QueryResult, plan: &QueryPlan) -> bool {
    if let (QueryResult::Rows { parts, .. }, QueryShape::Rows(query)) = (part, &plan.shape) {
        return parts.iter().all(|batch| fits_projection(batch, &query.projection));
    }
    match (part, &QueryResult::empty_for(plan)) {
        (QueryResult::Groups { groups, .. }, QueryResult::Groups { groups: expected, .. }) => {
            groups.is_empty() || has_same_layout(groups, expected)
        }
        (part, expected) => discriminant(part) == discriminant(expected),
    }
}

fn fits_projection(batch: &ResultRowBatch, projection: &RowProjection) -> bool {
    match (batch, projection) {
        (ResultRowBatch::Spans(_), RowProjection::Spans) => true,
        (ResultRowBatch::Columns(rows), RowProjection::Columns(columns)) if rows.columns.len() == columns.len() => true,
        _ => batch.is_empty(),
    }
}

/// Merging compares key widths and functions, but only if each side has a group. `groups` must not be empty.
fn has_same_layout(groups: &AggregateGroups, expected: &AggregateGroups) -> bool {
    let mut function = 0;
    while groups.states(function).is_some() || expected.states(function).is_some() {
        if groups.states(function).map(discriminant) != expected.states(function).map(discriminant) {
            return false;
        }
        function += 1;
    }
    let mut sample = expected.clone();
    sample.get_or_insert(&[], &groups.group_states(0));
    sample.merge(groups.select(&[0])).is_ok()
}
