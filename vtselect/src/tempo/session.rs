//! The session of a call that may be for several tenants: each plan is asked of all of them, and their answers are merged.

use crate::query::QuerySession;
use common::contract::{QueryContext, QueryError};
use common::ids::TraceId;
use common::query::traces::TraceSummary;
use common::query::{Answer, Groups, Plan, Shape};
use common::schedule::give_way;
use common::tenancy::OtherTenants;
use futures::StreamExt as _;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

/// A call at work. Dropping it ends its plans.
pub(super) struct TempoSession {
    session: Arc<QuerySession>,
    others: OtherTenants,
}

/// Parts of an answer with more groups are merged on the threads of queries.
const INLINE_GROUPS: usize = 1 << 10;

impl TempoSession {
    /// For the tenants of its plans, and others together with them.
    pub(super) fn new(session: impl Into<Arc<QuerySession>>, others: OtherTenants) -> Self {
        let session = session.into();
        Self { session, others }
    }

    /// The limits that all of the call's work has.
    pub(super) fn context(&self) -> &QueryContext {
        self.session.context()
    }

    /// The whole answer to a plan.
    pub(super) async fn ask(&self, plan: Plan) -> Result<Answer, QueryError> {
        let collected = async {
            let mut whole = Answer::empty_for(&plan);
            for tenant in [plan.tenant].iter().chain(&self.others.0) {
                let of_tenant = Plan {
                    tenant: *tenant,
                    ..plan.clone()
                };
                let mut parts = self.session.parts(of_tenant).await?;
                while let Some(part) = parts.next().await {
                    whole = self.merged(whole, part?).await?;
                    whole.compact_if_needed(self.context());
                }
            }
            if !self.others.0.is_empty() {
                join_summaries(&mut whole, &plan);
            }
            whole.finish(&plan);
            Ok(whole)
        };
        tokio::select! {
            answer = collected => answer,
            ended = self.context().ended() => Err(ended),
        }
    }

    async fn merged(&self, whole: Answer, part: Answer) -> Result<Answer, QueryError> {
        match (whole, part) {
            (Answer::Groups { mut groups, mut stats }, Answer::Groups { groups: more, stats: s })
                if groups.len().min(more.len()) > INLINE_GROUPS =>
            {
                stats.add(&s);
                let merge = move || {
                    groups.merge_by_turns::<QueryError>(more, &mut give_way)?;
                    Ok::<Groups, QueryError>(groups)
                };
                let groups = self.work(merge).await?;
                Ok(Answer::Groups { groups, stats })
            }
            (mut whole, part) => {
                whole.merge(part);
                Ok(whole)
            }
        }
    }

    /// Does what may take long on the threads of queries. It is to call [`give_way`].
    pub(super) async fn work<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, QueryError> + Send + 'static,
    ) -> Result<T, QueryError> {
        self.session.work(move |_| work()).await
    }

    /// Has memory counted that the call holds until its end.
    pub(super) fn hold(&self, bytes: usize, what: &'static str) -> Result<(), QueryError> {
        self.context().reserve(bytes, what)
    }

    /// Whether what was answered so far leaves out what could not be reached.
    pub(super) fn is_partial(&self) -> bool {
        self.session.is_partial()
    }

    /// To be called when all is answered, and written.
    pub(super) fn end(self) {
        self.session.answered();
    }
}

/// Makes one summary of those that several tenants have of a trace.
fn join_summaries(answer: &mut Answer, plan: &Plan) {
    if let (Answer::Summaries { found, .. }, Shape::Summaries(query)) = (answer, &plan.shape) {
        let mut known: BTreeMap<TraceId, TraceSummary> = BTreeMap::new();
        for summary in std::mem::take(found) {
            match known.entry(summary.trace_id) {
                Entry::Vacant(entry) => _ = entry.insert(summary),
                Entry::Occupied(mut entry) => entry.get_mut().join(summary, query.spans_per_set),
            }
        }
        found.extend(known.into_values());
    }
}
