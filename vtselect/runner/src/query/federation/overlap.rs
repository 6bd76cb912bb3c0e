//! Detects spans that several targets store although the configuration does not declare it. Aggregates cannot be
//! deduplicated, so such spans count more than once. Only a sample is compared, in the background.

use super::fanout::Fanout;
use super::members::MemberCall;
use super::targets::{self, Target};
use common_model::ids::TenantId;
use common_model::time::TimeRange;
use common_plan::contract::{CaveatReason, PlanOptions, QueryContext, QueryError, TraceSizeLimit};
use common_plan::query::{QueryPlan, QueryResult, QueryShape, SpanFilter, TraceOrder};
use parking_lot::Mutex;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::Instant;

const CHECK_INTERVAL: Duration = Duration::from_secs(300);
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);
const TRACES_PER_TARGET: usize = 20;
/// Only one check runs at a time, so this bounds all of them.
const MAX_CHECK_BYTES: usize = 16 << 20;
const TRACE_SIZE_LIMIT: TraceSizeLimit = TraceSizeLimit {
    spans: 100,
    bytes: 64 << 10,
};
const MAX_TARGET_SETS: usize = 1 << 10;

/// The names and tenants of the targets of a request.
type TargetSet = Vec<(String, TenantId)>;

/// The latest check of each set of targets.
pub(super) struct OverlapChecks {
    checks: Mutex<HashMap<TargetSet, Check>>,
    running: Arc<Semaphore>,
}

#[derive(Default)]
struct Check {
    started: Option<Instant>,
    warning: Arc<Mutex<Option<String>>>,
}

impl Default for OverlapChecks {
    fn default() -> Self {
        Self {
            checks: Mutex::default(),
            running: Arc::new(Semaphore::new(1)),
        }
    }
}

impl OverlapChecks {
    /// Adds the warning of the latest check, if any, and starts the next check if it is due.
    pub(super) fn add_caveat(&self, fanout: &Fanout) {
        let targets = fanout.targets.iter();
        let key: TargetSet = targets
            .map(|target| (target.member.name.clone(), target.tenant))
            .collect();
        let mut checks = self.checks.lock();
        if checks.len() >= MAX_TARGET_SETS && !checks.contains_key(&key) {
            checks.clear();
        }
        let check = checks.entry(key).or_default();
        if let Some(warning) = check.warning.lock().as_deref() {
            fanout.context.caveats().add(CaveatReason::DoubleCounting, warning);
        }
        if check.started.is_some_and(|started| started.elapsed() < CHECK_INTERVAL) {
            return;
        }
        let Ok(permit) = self.running.clone().try_acquire_owned() else {
            return;
        };
        check.started = Some(Instant::now());
        let warning = check.warning.clone();
        let fanout = detach(fanout);
        tokio::spawn(async move {
            let _permit = permit;
            // A failed check proves nothing, so the previous warning stays.
            if let Ok(Ok(found)) = tokio::time::timeout(CHECK_TIMEOUT, find_shared_span(&fanout)).await {
                *warning.lock() = found;
            }
        });
    }
}

/// Returns a fan-out to the same targets that neither affects the request nor ends with it.
fn detach(fanout: &Fanout) -> Fanout {
    let options = PlanOptions {
        trace_limit: Some(TRACE_SIZE_LIMIT),
        ..PlanOptions::default()
    };
    Fanout {
        targets: targets::detached(&fanout.targets),
        context: QueryContext::new(CHECK_TIMEOUT, MAX_CHECK_BYTES).with_options(options),
        call: MemberCall::default(),
        times: Arc::default(),
        ..*fanout
    }
}

/// Returns a warning if a span of the newest traces counts in two targets.
async fn find_shared_span(fanout: &Fanout) -> Result<Option<String>, QueryError> {
    let newest = QueryPlan {
        tenant: TenantId::default(),
        range: TimeRange::ALL,
        filter: SpanFilter::All,
        shape: QueryShape::Ranking {
            limit: TRACES_PER_TARGET,
            order: TraceOrder::Newest,
        },
    };
    let mut ids = BTreeSet::new();
    for result in fanout.collect_each(fanout.clipped(&newest)).await? {
        if let Some(QueryResult::Traces { found, .. }) = result {
            ids.extend(found.iter().map(|found| found.trace.trace_id));
        }
    }
    let fetch = QueryPlan::traces_by_id(newest.tenant, Vec::from_iter(ids));
    let results = fanout.collect_each(fanout.unclipped(&fetch)).await?;
    let mut owners = HashMap::new();
    for (target, result) in fanout.targets.iter().zip(results) {
        let Some(QueryResult::Traces { found, .. }) = result else {
            continue;
        };
        let spans = found.iter().flat_map(|found| &found.trace.spans);
        for span in spans.filter(|span| target.member.window.contains(span.start)) {
            // The client and server spans of a call may share an id.
            let identity = (span.trace_id, span.span_id, span.start, span.kind, span.name.clone());
            let owner = *owners.entry(identity).or_insert(target);
            if !Arc::ptr_eq(owner, target) {
                return Ok(Some(describe_overlap(owner, target)));
            }
        }
    }
    Ok(None)
}

fn describe_overlap(first: &Target, second: &Target) -> String {
    if first.member.name == second.member.name {
        return "some spans are stored in several of the queried tenants, and count once for each".to_owned();
    }
    format!(
        "members {} and {} store some of the same spans, which count twice; configure them as mirrors, or with from and until",
        first.member.name, second.member.name
    )
}
