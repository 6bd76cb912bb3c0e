//! A member reads only its own storage, although its users also see its members. It therefore names them in each
//! response, and the federating node warns of those that it does not query itself.

use super::protocol::NestedMember;
use super::settings::ARCHIVE_NAME;
use super::status::{FederationMonitor, MonitoredUrl};
use common_plan::contract::QueryCaveats;
use common_plan::query::{QueryPlan, QueryShape};
use futures::future::join_all;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::timeout;
use vtselect_runner::query::federation::MemberEndpoint as _;

/// The federating node waits for the first frame meanwhile, so this is well below its timeout.
const PROBE_TIMEOUT: Duration = Duration::from_millis(250);

impl FederationMonitor {
    /// Returns the other members that this deployment would read if one of its own users ran `plan`.
    pub(super) async fn members_for(&self, plan: &QueryPlan, is_lookup: bool) -> Vec<NestedMember> {
        // Such plans follow others, whose time ranges have decided whether a member matters.
        if matches!(plan.shape, QueryShape::Part(_) | QueryShape::TracesById(_)) && !is_lookup {
            return Vec::new();
        }
        let is_read = |url: &&MonitoredUrl| {
            let tenants = url.coverage.tenants.as_ref();
            let has_tenant = tenants.is_none_or(|tenants| tenants.contains_key(&plan.tenant));
            has_tenant && (is_lookup || url.coverage.window.overlaps(plan.range.start, plan.range.end))
        };
        let urls = Vec::from_iter(self.member_urls().filter(is_read));
        // The federating node may be one of them, and have started since the last probe.
        let unconfirmed = urls.iter().filter(|url| url.endpoint.may_have_restarted());
        _ = timeout(PROBE_TIMEOUT, join_all(unconfirmed.map(|url| url.endpoint.probe()))).await;

        let mut members: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for url in urls {
            let ids = members.entry(&url.endpoint.member).or_default();
            ids.extend(url.endpoint.deployment_id());
        }
        let to_member = |(name, deployment_ids): (&str, _)| NestedMember {
            name: name.to_owned(),
            deployment_ids,
        };
        members.into_iter().map(to_member).collect()
    }

    /// Adds a caveat for each of the members of `member` that is not a member here.
    pub(super) fn report_omitted_members(&self, member: &str, nested: &[NestedMember], caveats: &QueryCaveats) {
        for NestedMember { name, .. } in nested.iter().filter(|nested| !self.has_member(nested)) {
            let message = format!(
                "member {member} also queries its own member {name}, whose spans are not included: add {name} to \
                 --federation.config"
            );
            // Failing would break the rules of a federation that leaves that member out on purpose.
            caveats.add_out_of_scope(&message);
        }
    }

    fn has_member(&self, nested: &NestedMember) -> bool {
        let is_same = |id: Option<String>| id.is_some_and(|id| nested.deployment_ids.contains(&id));
        let matches = |url: &MonitoredUrl| match url.endpoint.deployment_id() {
            id @ Some(_) if !nested.deployment_ids.is_empty() => is_same(id),
            // One of the two nodes has never reached it.
            _ => url.endpoint.member == nested.name,
        };
        is_same(self.local.deployment_id()) || self.member_urls().any(matches)
    }

    fn member_urls(&self) -> impl Iterator<Item = &MonitoredUrl> {
        self.urls.iter().filter(|url| url.endpoint.member != ARCHIVE_NAME)
    }
}
