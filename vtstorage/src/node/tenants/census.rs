//! What one copy of each tenant's spans takes, by what the nodes say they store. Pure.
//!
//! Days are dropped and spans refused by it, so it is never too much: where it is in doubt, it is too little.

use common::cluster::{DayStock, DayStocks, NodeStock};
use common::ids::TenantId;
use std::collections::BTreeMap;

/// What tenants store.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Census {
    tenants: BTreeMap<TenantId, DayStocks>,
    /// Why there may be more than it says
    pub(super) doubt: Option<String>,
}

static NOTHING: DayStocks = DayStocks::new();

impl Census {
    /// Of a store that is alone.
    pub(super) fn exact(tenants: BTreeMap<TenantId, DayStocks>) -> Self {
        Self { tenants, doubt: None }
    }

    /// Of a cluster with so many `copies` of each span; `silent` are the addresses of members that have not answered.
    pub(super) fn of_nodes(nodes: &[NodeStock], silent: &[String], copies: u64) -> Self {
        // While spans move, more nodes have them than there are copies. But no node has one twice.
        let is_settled = nodes.iter().all(|node| node.is_settled);
        let one_copy = |of_nodes: &[DayStock], figure: fn(&DayStock) -> u64| {
            let most = of_nodes.iter().map(figure).max().unwrap_or_default();
            let all = of_nodes.iter().map(figure).fold(0, u64::saturating_add);
            if is_settled {
                most.max(all / copies.max(1))
            } else {
                most
            }
        };
        let mut told: BTreeMap<(TenantId, u32), Vec<DayStock>> = BTreeMap::new();
        for (tenant, days) in nodes.iter().flat_map(|node| &node.tenants) {
            for (day, stock) in days {
                told.entry((*tenant, *day)).or_default().push(*stock);
            }
        }
        let mut tenants: BTreeMap<TenantId, DayStocks> = BTreeMap::new();
        for ((tenant, day), of_nodes) in told {
            let stock = DayStock {
                spans: one_copy(&of_nodes, |stock| stock.spans),
                bytes: one_copy(&of_nodes, |stock| stock.bytes),
            };
            tenants.entry(tenant).or_default().insert(day, stock);
        }
        let why = match silent {
            [] => (!is_settled).then(|| "spans are moving between nodes".to_owned()),
            silent => Some(format!("{} did not respond", silent.join(", "))),
        };
        let doubt = why.map(|why| format!("There may be more spans and bytes than shown here: {why}."));
        Self { tenants, doubt }
    }

    /// A day that the disks still have, too, counts once.
    pub(super) fn add_bucket(&mut self, tenant: TenantId, days: &DayStocks) {
        self.tenants.entry(tenant).or_default().extend(days);
    }

    pub(super) fn of(&self, tenant: TenantId) -> &DayStocks {
        self.tenants.get(&tenant).unwrap_or(&NOTHING)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Of nodes that have so many bytes of one tenant and day, with two copies of each span.
    fn counted(bytes: &[u64], silent: &[String], is_settled: bool) -> (u64, bool) {
        let node = |bytes: &u64| NodeStock {
            tenants: [(
                TenantId(1),
                [(
                    5,
                    DayStock {
                        spans: 1,
                        bytes: *bytes,
                    },
                )]
                .into(),
            )]
            .into(),
            is_settled,
        };
        let census = Census::of_nodes(&bytes.iter().map(node).collect::<Vec<_>>(), silent, 2);
        (census.of(TenantId(1))[&5].bytes, census.doubt.is_some())
    }

    #[test]
    fn one_copy_counts_and_never_more() {
        assert_eq!(counted(&[200, 200, 200], &[], true), (300, false));
        assert_eq!(counted(&[200, 200], &["c:1".to_owned()], true), (200, true));
        // A fourth node has got its share, and the others have not dropped it yet.
        assert_eq!(counted(&[200, 200, 200, 150], &[], false), (200, true));
    }
}
