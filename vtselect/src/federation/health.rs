//! The last known state of one URL of a member.

use super::failure::MemberFailure;
use super::protocol::{KEEPALIVE_INTERVAL, MemberInfo, SILENCE_TIMEOUT};
use common_plan::wire::WireSchema;
use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

pub(super) struct EndpointHealth(Mutex<HealthState>);

struct HealthState {
    info: MemberInfo,
    failure: Option<MemberFailure>,
    is_slow_to_fail: bool,
}

impl Default for EndpointHealth {
    /// Assumes a member of this release, so that queries need not wait for the first probe.
    fn default() -> Self {
        Self(Mutex::new(HealthState {
            info: MemberInfo {
                deployment_id: None,
                schemas: WireSchema::offered(),
                members: Vec::new(),
            },
            failure: Some(MemberFailure::NotProbed),
            is_slow_to_fail: false,
        }))
    }
}

impl EndpointHealth {
    /// Fails if trying the endpoint would delay a query. One that fails promptly is tried, as it may have recovered.
    pub(super) fn check(&self) -> Result<(), MemberFailure> {
        let state = self.0.lock();
        match &state.failure {
            Some(failure) if state.is_slow_to_fail => Err(failure.clone()),
            _ => Ok(()),
        }
    }

    pub(super) fn failure(&self) -> Option<MemberFailure> {
        self.0.lock().failure.clone()
    }

    pub(super) fn deployment_id(&self) -> Option<String> {
        self.0.lock().info.deployment_id.clone()
    }

    pub(super) fn schemas(&self) -> Vec<u32> {
        self.0.lock().info.schemas.clone()
    }

    pub(super) fn record_info(&self, info: MemberInfo) -> Result<(), MemberFailure> {
        if info.deployment_id.is_none() {
            return Err(MemberFailure::NoStorage);
        }
        self.0.lock().info = info;
        Ok(())
    }

    /// Only for outcomes that apply to all tenants and plans.
    pub(super) fn record_outcome(&self, failure: Option<MemberFailure>, waited: Duration) {
        let mut state = self.0.lock();
        state.failure = failure;
        state.is_slow_to_fail = waited > KEEPALIVE_INTERVAL;
    }

    /// Waits for the next bytes from the endpoint, and marks it as down if it is silent.
    pub(super) async fn wait_for<F: Future>(&self, read: F, deadline: Instant) -> Result<F::Output, MemberFailure> {
        let silent_at = Instant::now() + SILENCE_TIMEOUT;
        match timeout_at(deadline.min(silent_at), read).await {
            Ok(output) => Ok(output),
            Err(_) if deadline < silent_at => Err(MemberFailure::Late),
            Err(_) => {
                self.record_outcome(Some(MemberFailure::Silent), SILENCE_TIMEOUT);
                Err(MemberFailure::Silent)
            }
        }
    }
}
