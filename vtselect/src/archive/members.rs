//! Checks which members of a federation have archived their spans of a trace.
//!
//! Only a member can read its own archive. It does so for a lookup, and then returns the live and the archived records
//! without merging them. So a span is archived if a lookup returns it more often than an ordinary plan does. This needs
//! no permission beyond `federate`.

use common_model::ids::{TenantId, TraceId};
use common_model::span::{Span, Trace};
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::{QueryPlan, QueryResult};
use futures::TryStreamExt as _;
use futures::future::join_all;
use std::collections::HashMap;
use std::sync::Arc;
use vtselect_runner::query::federation::{Member, MemberCall, MemberEndpoint};

/// The spans of one trace in one member.
#[derive(Default)]
pub(super) struct MemberFragment {
    pub(super) live: Vec<Span>,
    pub(super) archived: Vec<Span>,
}

/// Reads the fragments of a trace from other members.
pub(super) struct FragmentReader<'a> {
    pub(super) context: &'a QueryContext,
    pub(super) user: Option<Arc<str>>,
    /// The tenant of the request.
    pub(super) tenant: TenantId,
    pub(super) id: TraceId,
}

impl FragmentReader<'_> {
    /// As in a lookup, one mirror that responds is enough.
    pub(super) async fn read(&self, member: &Member) -> Result<MemberFragment, QueryError> {
        let mut fragment = MemberFragment::default();
        let Some(tenant) = member.map_tenant(self.tenant) else {
            return Ok(fragment);
        };
        let mut reads = Vec::new();
        for mirror in &member.mirrors {
            reads.push(self.read_mirror(mirror.as_ref(), tenant));
        }
        let mut failures = Vec::new();
        for outcome in join_all(reads).await {
            match outcome {
                Ok(found) => {
                    fragment.live.extend(found.live);
                    fragment.archived.extend(found.archived);
                }
                Err(QueryError::Unavailable(reason)) => failures.push(reason),
                Err(error) => return Err(error),
            }
        }
        if failures.len() == member.mirrors.len() {
            let message = format!("member {} cannot be read: {}", member.name, failures.join(", and "));
            return Err(QueryError::Unavailable(message));
        }
        // The archive has the merged records.
        fragment.live = Trace::new(self.id, fragment.live).spans;
        Ok(fragment)
    }

    async fn read_mirror(&self, mirror: &dyn MemberEndpoint, tenant: TenantId) -> Result<MemberFragment, QueryError> {
        // In this order, a span that arrives in between does not count as archived.
        let mut archived = self.read_records(mirror, tenant, true).await?;
        let live = self.read_records(mirror, tenant, false).await?;
        let mut live_records = HashMap::new();
        for span in &live {
            *live_records.entry(span.identity()).or_insert(0_i64) += 1;
        }
        let mut is_archived = Vec::new();
        for span in &archived {
            let unmatched = live_records.entry(span.identity()).or_default();
            *unmatched -= 1;
            is_archived.push(*unmatched < 0);
        }
        let mut is_archived = is_archived.into_iter();
        archived.retain(|_| is_archived.next() == Some(true));
        Ok(MemberFragment { live, archived })
    }

    async fn read_records(
        &self,
        mirror: &dyn MemberEndpoint,
        tenant: TenantId,
        is_lookup: bool,
    ) -> Result<Vec<Span>, QueryError> {
        let call = MemberCall {
            user: self.user.clone(),
            is_lookup,
        };
        let plan = QueryPlan::traces_by_id(tenant, vec![self.id]);
        let mut parts = mirror.query(plan, self.context.child(), call).await?;
        let mut records = Vec::new();
        while let Some(part) = parts.try_next().await? {
            records.extend(into_spans(part)?);
        }
        Ok(records)
    }
}

pub(super) fn into_spans(result: QueryResult) -> Result<Vec<Span>, QueryError> {
    let found = result.into_traces()?;
    Ok(found.into_iter().flat_map(|found| found.trace.spans).collect())
}
