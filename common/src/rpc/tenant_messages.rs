//! What nodes tell each other of tenants, as messages and back: their days, and what they store.

use super::proto;
use crate::cluster::{AtLimit, Bin, DayStock, ListedTenants, NodeStock, QuotaVerdict, TenantDays, TenantPolicy};
use crate::ids::TenantId;

pub(super) fn listed_to(tenants: &ListedTenants) -> Vec<proto::TenantDays> {
    let message = |(tenant, days): (TenantId, &TenantDays)| proto::TenantDays {
        tenant: tenant.0,
        retention_days: days.policy.retention_days,
        max_bytes: days.policy.max_bytes,
        drops_oldest_day: days.policy.at_limit == AtLimit::DropOldestDay,
        first_day: days.first_day,
        first_day_in_quota: days.verdict.first_day,
        is_full: days.verdict.is_full,
    };
    tenants.iter().map(message).collect()
}

pub(super) fn listed_of(messages: &[proto::TenantDays]) -> ListedTenants {
    let days = |message: &proto::TenantDays| TenantDays {
        policy: TenantPolicy {
            retention_days: message.retention_days,
            max_bytes: message.max_bytes,
            at_limit: match message.drops_oldest_day {
                true => AtLimit::DropOldestDay,
                false => AtLimit::Refuse,
            },
        },
        verdict: QuotaVerdict {
            first_day: message.first_day_in_quota,
            is_full: message.is_full,
        },
        first_day: message.first_day,
        bin: Bin::default(),
    };
    let listed = messages.iter().map(|message| (TenantId(message.tenant), days(message)));
    listed.collect()
}

/// What a node stores of some tenants, as a message.
pub fn stock_to(stock: &NodeStock) -> proto::StoredResponse {
    let tenants = stock.tenants.iter().map(|(tenant, days)| proto::TenantStock {
        tenant: tenant.0,
        days: days.keys().copied().collect(),
        spans: days.values().map(|day| day.spans).collect(),
        bytes: days.values().map(|day| day.bytes).collect(),
    });
    proto::StoredResponse {
        tenants: tenants.collect(),
        is_settled: stock.is_settled,
    }
}

/// Reads [`stock_to`].
pub(super) fn stock_of(message: proto::StoredResponse) -> NodeStock {
    let tenant = |of: proto::TenantStock| {
        let stocks = of.spans.into_iter().zip(of.bytes);
        let stocks = stocks.map(|(spans, bytes)| DayStock { spans, bytes });
        (TenantId(of.tenant), of.days.into_iter().zip(stocks).collect())
    };
    NodeStock {
        tenants: message.tenants.into_iter().map(tenant).collect(),
        is_settled: message.is_settled,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn days_and_stocks_survive() {
        let days = TenantDays {
            policy: TenantPolicy {
                retention_days: Some(3),
                max_bytes: Some(1 << 40),
                at_limit: AtLimit::DropOldestDay,
            },
            verdict: QuotaVerdict {
                first_day: 7,
                is_full: true,
            },
            first_day: 9,
            bin: Bin::default(),
        };
        let listed = [(TenantId(u64::MAX), days), (TenantId(0), TenantDays::default())];
        let listed: ListedTenants = listed.into_iter().collect();
        assert_eq!(listed_of(&listed_to(&listed)), listed);
        let stocks = [
            (4, DayStock { spans: 1, bytes: 2 }),
            (6, DayStock { spans: 3, bytes: 5 }),
        ];
        let stock = NodeStock {
            tenants: [(TenantId(8), stocks.into())].into(),
            is_settled: true,
        };
        assert_eq!(stock_of(stock_to(&stock)), stock);
    }
}
