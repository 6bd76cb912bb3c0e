//! Copies a trace to the archive, and verifies that the archive has all its spans.
//!
//! Only the spans of this deployment are copied: an erasure in another member would not report a copy in this archive.
//! No session is held while another one waits for admission, which could deadlock.

use super::members::{FragmentReader, into_spans};
use super::{Archive, ArchiveApiError, ArchiveCaller};
use axum::http::StatusCode;
use common_model::ids::{TenantId, TraceId};
use common_model::span::Span;
use common_plan::contract::QueryError;
use common_plan::query::QueryPlan;
use common_server::api::archive::ArchivedTrace;
use futures::future::try_join_all;
use std::collections::HashSet;
use std::sync::{Arc, OnceLock};
use vtselect_runner::query::QueryRunner;

/// The archive operations of all APIs.
pub(crate) struct Archiver {
    runner: Arc<QueryRunner>,
    archive: OnceLock<Arc<Archive>>,
}

impl Archiver {
    pub(crate) fn new(runner: Arc<QueryRunner>) -> Self {
        Self {
            runner,
            archive: OnceLock::new(),
        }
    }

    /// Only the first call has an effect.
    pub(crate) fn set_archive(&self, archive: Arc<Archive>) {
        self.archive.get_or_init(|| archive);
    }

    pub(crate) fn archive(&self) -> Option<&Arc<Archive>> {
        self.archive.get()
    }

    /// Copies a trace, if the caller may do so, and records the outcome in the audit log.
    pub(crate) async fn add(&self, caller: &ArchiveCaller, id: TraceId) -> Result<ArchivedTrace, ArchiveApiError> {
        let operation = self.operation(caller, id)?;
        caller.audit.add_detail("tenant", caller.tenant.to_string());
        caller.audit.add_detail("trace_id", id.to_string());
        caller.authorize_copy()?;
        caller.audit.record_archiving();
        let outcome = operation.add().await;
        match &outcome {
            Ok(archived) => caller.audit.add_detail("spans", archived.spans),
            Err(error) => caller.audit.record_failure(&error.message),
        }
        outcome
    }

    /// Like [`Self::add`], for APIs whose successful response cannot name the members with further spans.
    pub(crate) async fn add_whole(&self, caller: &ArchiveCaller, id: TraceId) -> Result<(), ArchiveApiError> {
        match self.add(caller, id).await?.uncovered_members.as_slice() {
            [] => Ok(()),
            members => Err(uncovered_error(members)),
        }
    }

    pub(super) async fn show(&self, caller: &ArchiveCaller, id: TraceId) -> Result<ArchivedTrace, ArchiveApiError> {
        self.operation(caller, id)?.show().await
    }

    fn operation<'a>(
        &'a self,
        caller: &'a ArchiveCaller,
        id: TraceId,
    ) -> Result<ArchiveOperation<'a>, ArchiveApiError> {
        let Some(archive) = self.archive() else {
            return Err(ArchiveApiError::not_found(
                "no archive is configured: add [archive] to the file of --federation.config",
            ));
        };
        let Some(tenant) = self.runner.federation().local_tenant(caller.tenant) else {
            return Err(ArchiveApiError::not_found(
                "this deployment does not store the tenant: use the archive of the member that does",
            ));
        };
        Ok(ArchiveOperation {
            runner: &self.runner,
            archive,
            caller,
            tenant,
            id,
        })
    }
}

/// One request for one trace.
struct ArchiveOperation<'a> {
    runner: &'a QueryRunner,
    archive: &'a Arc<Archive>,
    caller: &'a ArchiveCaller,
    /// As the local storage and the archive know it.
    tenant: TenantId,
    id: TraceId,
}

impl ArchiveOperation<'_> {
    async fn add(&self) -> Result<ArchivedTrace, ArchiveApiError> {
        let (spans, mut summary) = self.synchronize(&self.read_live().await?).await?;
        self.add_members(&spans, &mut summary).await?;
        match summary.uncovered_members.as_slice() {
            _ if !spans.is_empty() => Ok(summary),
            [] if summary.archived_members.is_empty() => Err(ArchiveApiError::not_found("trace not found")),
            [] => Ok(summary),
            members => Err(uncovered_error(members)),
        }
    }

    async fn show(&self) -> Result<ArchivedTrace, ArchiveApiError> {
        let not_archived = || ArchiveApiError::not_found("the trace is not archived");
        let (spans, mut summary) = self.synchronize(&[]).await?;
        // A trace that only other members store may be archived there.
        let has_members = !self.runner.federation().remote_member_names().is_empty();
        if spans.is_empty() && (!has_members || !self.read_live().await?.is_empty()) {
            return Err(not_archived());
        }
        self.add_members(&spans, &mut summary).await?;
        if spans.is_empty() && summary.archived_members.is_empty() {
            return Err(not_archived());
        }
        Ok(summary)
    }

    async fn read_live(&self) -> Result<Vec<Span>, QueryError> {
        let plan = QueryPlan::traces_by_id(self.tenant, vec![self.id]);
        let output = self.runner.run(plan, self.caller.query_request()).await?;
        into_spans(output.result)
    }

    /// Adds `live` to the archive. Returns all archived spans of the trace, and their summary.
    async fn synchronize(&self, live: &[Span]) -> Result<(Vec<Span>, ArchivedTrace), ArchiveApiError> {
        let request = self.caller.query_request();
        let session = self.runner.begin_on(self.archive.clone(), self.tenant, request).await?;
        let plan = QueryPlan::traces_by_id(self.tenant, vec![self.id]);
        // Reading first ensures that nothing is written to an archive that is this deployment itself.
        let mut spans = into_spans(session.execute(plan.clone()).await?)?;
        if !live.is_empty() {
            let rejection = self.archive.import.write(&session, self.tenant, live.to_vec()).await?;
            spans = into_spans(session.execute(plan).await?)?;
            verify_copy(live, &spans, rejection.as_deref())?;
        }
        let mut summary = ArchivedTrace {
            trace_id: self.id.to_string(),
            spans: spans.len() as u64,
            expires_on: None,
            archived_members: Vec::new(),
            uncovered_members: Vec::new(),
        };
        if let Some(start) = spans.iter().map(|span| span.start).min() {
            // The copy exists even if the limits are unknown, as when the tenant has reached its quota.
            let limits = self.archive.import.limits(&session, self.tenant).await.ok();
            let retention_days = limits.and_then(|limits| limits.retention_days);
            let last_day = retention_days.map(|days| start.day().saturating_add(days));
            summary.expires_on = last_day.map(|day| day.saturating_add(1).to_string());
        }
        session.mark_completed();
        Ok((spans, summary))
    }

    /// Names the other members that have spans of the trace. `archived` are the spans in this deployment's archive.
    async fn add_members(&self, archived: &[Span], summary: &mut ArchivedTrace) -> Result<(), QueryError> {
        let mut members = self.runner.federation().members().to_vec();
        members.retain(|member| !member.is_local());
        if members.is_empty() {
            return Ok(());
        }
        let request = self.caller.query_request();
        let user = request.caller.user.clone();
        let session = self.runner.begin(self.caller.tenant, None, request).await?;
        let reader = FragmentReader {
            context: session.context(),
            user,
            tenant: self.caller.tenant,
            id: self.id,
        };
        let mut reads = Vec::new();
        for member in &members {
            reads.push(reader.read(member));
        }
        let fragments = try_join_all(reads).await?;
        session.mark_completed();

        // During a move, several members store the same spans, and one archived copy is enough.
        let in_members = fragments.iter().flat_map(|fragment| &fragment.archived);
        let all_archived: Vec<Span> = archived.iter().chain(in_members).cloned().collect();
        for (member, fragment) in members.iter().zip(&fragments) {
            if count_missing(&fragment.live, &all_archived) > 0 {
                summary.uncovered_members.push(member.name.clone());
            } else if !fragment.archived.is_empty() {
                summary.archived_members.push(member.name.clone());
            }
        }
        Ok(())
    }
}

fn uncovered_error(members: &[String]) -> ArchiveApiError {
    let message = format!(
        "this deployment archives only its own spans of the trace; archive the others in: {}",
        members.join(", ")
    );
    ArchiveApiError::new(StatusCode::CONFLICT, message)
}

/// A successful write proves nothing, because a tombstone drops spans silently.
fn verify_copy(live: &[Span], archived: &[Span], rejection: Option<&str>) -> Result<(), ArchiveApiError> {
    let missing = count_missing(live, archived);
    if missing == 0 {
        return Ok(());
    }
    let reason = rejection.unwrap_or("check the archive's erasure requests and masking rules");
    let message = format!("the archive did not store {missing} of {} spans: {reason}", live.len());
    Err(ArchiveApiError::new(StatusCode::CONFLICT, message))
}

fn count_missing(expected: &[Span], archived: &[Span]) -> usize {
    let archived: HashSet<_> = archived.iter().map(Span::identity).collect();
    expected
        .iter()
        .filter(|span| !archived.contains(&span.identity()))
        .count()
}
