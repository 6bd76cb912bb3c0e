//! Conversion of tenant retention state and tenant storage usage to and from protobuf messages.

use super::proto;
use common_cluster::{
    DailyUsage, NodeTenantUsage, QuotaAction, QuotaVerdict, TenantOverrides, TenantPolicy, TenantRetention, TrashState,
};
use common_model::date::Date;
use common_model::ids::TenantId;

pub(super) fn tenants_to_proto(tenants: &TenantOverrides) -> Vec<proto::TenantDays> {
    let message = |(tenant, days): (TenantId, &TenantRetention)| proto::TenantDays {
        tenant: tenant.0,
        retention_days: days.policy.retention_days,
        max_bytes: days.policy.max_bytes,
        drops_oldest_day: days.policy.at_limit == QuotaAction::DropOldestDay,
        first_day: days.first_day.0,
        first_day_in_quota: days.verdict.first_day.0,
        is_full: days.verdict.is_full,
    };
    tenants.iter().map(message).collect()
}

pub(super) fn tenants_from_proto(messages: &[proto::TenantDays]) -> TenantOverrides {
    let days = |message: &proto::TenantDays| TenantRetention {
        policy: TenantPolicy {
            retention_days: message.retention_days,
            max_bytes: message.max_bytes,
            at_limit: if message.drops_oldest_day {
                QuotaAction::DropOldestDay
            } else {
                QuotaAction::Refuse
            },
        },
        verdict: QuotaVerdict {
            first_day: Date(message.first_day_in_quota),
            is_full: message.is_full,
        },
        first_day: Date(message.first_day),
        trash: TrashState::default(),
    };
    let tenants = messages.iter().map(|message| (TenantId(message.tenant), days(message)));
    tenants.collect()
}

/// Converts a node's storage usage per tenant to its message.
pub fn tenant_usage_to_proto(usage: &NodeTenantUsage) -> proto::StoredResponse {
    let tenants = usage.tenants.iter().map(|(tenant, days)| proto::TenantStock {
        tenant: tenant.0,
        days: days.keys().map(|day| day.0).collect(),
        spans: days.values().map(|day| day.spans).collect(),
        bytes: days.values().map(|day| day.bytes).collect(),
    });
    proto::StoredResponse {
        tenants: tenants.collect(),
        is_settled: usage.is_settled,
    }
}

/// The inverse of [`tenant_usage_to_proto`].
pub(super) fn tenant_usage_from_proto(message: proto::StoredResponse) -> NodeTenantUsage {
    let tenant = |entry: proto::TenantStock| {
        let day_usage = entry.spans.into_iter().zip(entry.bytes);
        let day_usage = day_usage.map(|(spans, bytes)| DailyUsage { spans, bytes });
        (
            TenantId(entry.tenant),
            entry.days.into_iter().map(Date).zip(day_usage).collect(),
        )
    };
    NodeTenantUsage {
        tenants: message.tenants.into_iter().map(tenant).collect(),
        is_settled: message.is_settled,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tenant_state_and_usage_round_trip() {
        let days = TenantRetention {
            policy: TenantPolicy {
                retention_days: Some(3),
                max_bytes: Some(1 << 40),
                at_limit: QuotaAction::DropOldestDay,
            },
            verdict: QuotaVerdict {
                first_day: Date(7),
                is_full: true,
            },
            first_day: Date(9),
            trash: TrashState::default(),
        };
        let tenants = [(TenantId(u64::MAX), days), (TenantId(0), TenantRetention::default())];
        let tenants: TenantOverrides = tenants.into_iter().collect();
        assert_eq!(tenants_from_proto(&tenants_to_proto(&tenants)), tenants);
        let day_usage = [
            (Date(4), DailyUsage { spans: 1, bytes: 2 }),
            (Date(6), DailyUsage { spans: 3, bytes: 5 }),
        ];
        let usage = NodeTenantUsage {
            tenants: [(TenantId(8), day_usage.into())].into(),
            is_settled: true,
        };
        assert_eq!(tenant_usage_from_proto(tenant_usage_to_proto(&usage)), usage);
    }
}
