//! The targets of one request. Chooses their mirrors, and turns their failures into caveats or errors.

use super::buffer::read_ahead;
use super::members::{Federation, Member, MemberCall, MemberEndpoint};
use crate::http::UsedMirrors;
use common_model::ids::TenantId;
use common_model::time::TimeRange;
use common_plan::contract::{CaveatReason, QueryContext, QueryError, QueryResultStream};
use common_plan::query::traces::SearchRange;
use common_plan::query::{QueryPlan, QueryShape};
use common_server::tenancy::{MemberSelection, QueryScope};
use futures::future::{join_all, ready};
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// One tenant of one member, for the duration of a request.
#[derive(Clone)]
pub(super) struct Target {
    pub member: Arc<Member>,
    /// As the member knows it.
    pub tenant: TenantId,
    /// As the request names it.
    pub requested_tenant: TenantId,
    /// The reason for each mirror that has failed. It stays excluded, so that the plans of a request agree.
    failures: Arc<Mutex<HashMap<usize, String>>>,
    /// The result is complete without this target.
    is_optional: bool,
    shared: Arc<SharedState>,
}

/// The members that have responded for a deployment id and tenant.
type DeploymentClaims = HashMap<(String, TenantId), Vec<Arc<Member>>>;

#[derive(Default)]
struct SharedState {
    claims: Mutex<DeploymentClaims>,
    used_mirrors: UsedMirrors,
    is_only_local: bool,
}

/// Returns the targets of a request.
pub(super) fn select(
    federation: &Federation,
    tenant: TenantId,
    scope: &QueryScope,
) -> Result<Vec<Arc<Target>>, QueryError> {
    let mut members = federation.members.clone();
    match &scope.members {
        MemberSelection::All => {}
        MemberSelection::Local => members.retain(|member| member.is_local()),
        MemberSelection::Named(names) => {
            let known = federation.member_names();
            if let Some(name) = names.iter().find(|name| !known.contains(&name.as_str())) {
                let known = known.join(", ");
                return Err(QueryError::Invalid(format!(
                    "unknown member {name:?}; the members are: {known}"
                )));
            }
            members.retain(|member| names.contains(&member.name));
        }
    }
    let shared = Arc::new(SharedState {
        claims: Mutex::default(),
        used_mirrors: UsedMirrors::of_request(),
        is_only_local: members.iter().all(|member| member.is_local()),
    });
    let mut targets = Vec::new();
    for member in members {
        let requested = std::iter::once(&tenant).chain(&scope.other_tenants);
        // Several tenants may map to the same one.
        let tenants: BTreeMap<TenantId, TenantId> = requested
            .filter_map(|tenant| Some((member.map_tenant(*tenant)?, *tenant)))
            .collect();
        for (tenant, requested_tenant) in tenants {
            targets.push(Arc::new(Target {
                member: member.clone(),
                tenant,
                requested_tenant,
                failures: Arc::default(),
                is_optional: false,
                shared: shared.clone(),
            }));
        }
    }
    Ok(targets)
}

/// Returns the same targets without the state of their request.
pub(super) fn detached(targets: &[Arc<Target>]) -> Vec<Arc<Target>> {
    let shared = Arc::<SharedState>::default();
    let detach = |target: &Arc<Target>| Target {
        member: target.member.clone(),
        tenant: target.tenant,
        requested_tenant: target.requested_tenant,
        failures: Arc::default(),
        is_optional: false,
        shared: shared.clone(),
    };
    targets.iter().map(detach).map(Arc::new).collect()
}

/// True if the caller removes duplicate spans from the result, which may then come from all mirrors and times.
pub(super) fn reads_all_copies(plan: &QueryPlan, call: &MemberCall) -> bool {
    call.is_lookup && matches!(plan.shape, QueryShape::TracesById(_) | QueryShape::Rows(_))
}

impl Target {
    /// Returns the same target, whose failure is ignored.
    pub(super) fn to_optional(&self) -> Self {
        Self {
            is_optional: true,
            ..self.clone()
        }
    }

    /// Returns `plan` for the member's window, or `None` if the member has nothing to contribute.
    pub(super) fn clip(&self, plan: &QueryPlan, context: &QueryContext) -> Option<QueryPlan> {
        let start = plan.range.start;
        let range = if start > self.member.window.end && SearchRange::for_plan(plan, context).matches_overlap {
            // Spans that started in the window may still have been running.
            TimeRange::new(start, start)
        } else {
            self.member.clip(plan.range)?
        };
        Some(QueryPlan { range, ..plan.clone() })
    }

    /// Runs a plan. If the member fails, the result is partial where that is allowed, and otherwise an error.
    pub(super) async fn query(
        self: Arc<Self>,
        mut plan: QueryPlan,
        context: QueryContext,
        call: MemberCall,
    ) -> Result<QueryResultStream, QueryError> {
        plan.tenant = self.tenant;
        let mut options = context.options();
        if let Some((rules, by_tenant)) = options.sampling.as_mut().zip(options.sampling_by_tenant.take())
            && let Some(own) = by_tenant.get(&self.requested_tenant)
        {
            rules.clone_from(own);
        }
        let context = context.with_options(options);
        if let (true, [storage]) = (self.shared.is_only_local, self.member.mirrors.as_slice()) {
            // Local storage applies the policy for partial results itself.
            return storage.query(plan, context.child(), call).await;
        }
        let responses = self.query_mirrors(&plan, &context, &call).await?;
        if responses.is_empty() {
            self.report_failure(&self.describe_failures(), &context)?;
        }
        // Once rows were forwarded, no mirror can take over.
        let parts = stream::select_all(responses).filter_map(move |part| {
            ready(match part {
                Err(QueryError::Unavailable(reason)) => self.report_failure(&reason, &context).err().map(Err),
                part => Some(part),
            })
        });
        Ok(parts.boxed())
    }

    /// Returns no response if all mirrors have failed.
    async fn query_mirrors(
        &self,
        plan: &QueryPlan,
        context: &QueryContext,
        call: &MemberCall,
    ) -> Result<Vec<QueryResultStream>, QueryError> {
        let mut attempts = Vec::new();
        for (index, mirror) in self.member.mirrors.iter().enumerate() {
            attempts.push(self.query_mirror(index, mirror.as_ref(), plan, context, call));
        }
        if reads_all_copies(plan, call) {
            return join_all(attempts)
                .await
                .into_iter()
                .filter_map(Result::transpose)
                .collect();
        }
        for attempt in attempts {
            if let Some(parts) = attempt.await? {
                return Ok(vec![parts]);
            }
        }
        Ok(Vec::new())
    }

    /// Returns `None` if the mirror fails, or has failed earlier in this request.
    async fn query_mirror(
        &self,
        index: usize,
        mirror: &dyn MemberEndpoint,
        plan: &QueryPlan,
        context: &QueryContext,
        call: &MemberCall,
    ) -> Result<Option<QueryResultStream>, QueryError> {
        if self.failures.lock().contains_key(&index) {
            return Ok(None);
        }
        let attempt = async {
            let parts = mirror
                .query(plan.clone(), context.scoped().child(), call.clone())
                .await?;
            self.claim_deployment(mirror)?;
            read_ahead(parts, context).await
        };
        match attempt.await {
            Ok(parts) => {
                if self.member.mirrors.len() > 1 {
                    self.shared.used_mirrors.record(&self.member.name, index + 1);
                }
                Ok(Some(parts))
            }
            Err(QueryError::Unavailable(reason)) => {
                self.failures.lock().insert(index, reason);
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Fails if another member reads the same spans, which would then count twice.
    fn claim_deployment(&self, mirror: &dyn MemberEndpoint) -> Result<(), QueryError> {
        let Some(id) = mirror.deployment_id() else {
            return Ok(());
        };
        let mut claims = self.shared.claims.lock();
        let owners = claims.entry((id, self.tenant)).or_default();
        match owners.iter().find(|owner| owner.clip(self.member.window).is_some()) {
            None => owners.push(self.member.clone()),
            Some(owner) if owner.name == self.member.name => {}
            Some(owner) => {
                let reason = format!(
                    "it is the same deployment as member {}; remove one of them from the configuration",
                    owner.name
                );
                // Its other mirrors have the same spans too.
                let mirrors = 0..self.member.mirrors.len();
                self.failures
                    .lock()
                    .extend(mirrors.map(|index| (index, reason.clone())));
                return Err(QueryError::Unavailable(reason));
            }
        }
        Ok(())
    }

    fn describe_failures(&self) -> String {
        let reasons: BTreeSet<String> = self.failures.lock().values().cloned().collect();
        Vec::from_iter(reasons).join(", and ")
    }

    fn report_failure(&self, reason: &str, context: &QueryContext) -> Result<(), QueryError> {
        if self.is_optional {
            return Ok(());
        }
        let cause = format!("member {} cannot be read: {reason}", self.member.name);
        if !context.is_partial_allowed() {
            return Err(QueryError::Unavailable(cause));
        }
        let caveats = context.caveats();
        caveats.mark_partial_with_cause(&cause);
        // Only the first few causes are kept, but every missing member must be named.
        if !caveats.recorded_causes().contains(&cause) {
            caveats.add(CaveatReason::OmittedData, &cause);
        }
        Ok(())
    }
}
