//! The stores that thin days and move them to a bucket: the one in this process, or those of a cluster's nodes.

use common::cluster::{ClusterView, KeepOrder, KeepReport, Keeper, Keeping};
use common::contract::WriteError;
use common::date::Date;
use common::ids::TraceId;
use common::span::weight::is_in_sample;
use futures::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

/// A node that does not report within this time is away.
const REPORT: Duration = Duration::from_secs(5);
/// How long a node may take to have the others agree.
const ORDER: Duration = Duration::from_secs(30);
/// For so long a trace that is not found waits for an explanation, and for so long that is taken to hold.
const GLANCE: Duration = Duration::from_secs(1);

/// See the module.
pub struct Keepers {
    nodes: Nodes,
    /// Which days were thinned a moment ago. Held while it is asked for, so that many missing traces make one call
    known: Mutex<Option<(Instant, Arc<Keeping>)>>,
}

enum Nodes {
    Here(Arc<dyn Keeper>),
    Cluster(Arc<dyn ClusterView>),
}

/// What a store says, or why it says nothing.
pub(crate) struct KeeperReport {
    /// Its address; empty where it is in this process
    pub(crate) name: String,
    pub(crate) report: Result<KeepReport, WriteError>,
}

async fn within<T>(time: Duration, call: impl Future<Output = Result<T, WriteError>>) -> Result<T, WriteError> {
    let silent = |_| Err(WriteError::Unavailable(format!("no response within {time:?}")));
    timeout(time, call).await.unwrap_or_else(silent)
}

impl Keepers {
    pub fn here(keeper: Arc<dyn Keeper>) -> Self {
        Self::of(Nodes::Here(keeper))
    }

    pub fn of_cluster(view: Arc<dyn ClusterView>) -> Self {
        Self::of(Nodes::Cluster(view))
    }

    fn of(nodes: Nodes) -> Self {
        let known = Mutex::default();
        Self { nodes, known }
    }

    fn members(&self) -> Vec<(String, Option<Arc<dyn Keeper>>)> {
        match &self.nodes {
            Nodes::Here(keeper) => vec![(String::new(), Some(keeper.clone()))],
            Nodes::Cluster(view) => {
                let state = view.state();
                let members = state.iter().flat_map(|state| state.members.values());
                let keeper = |id| view.node(id)?.keeper();
                members.map(|of| (of.addr.clone(), keeper(of.id))).collect()
            }
        }
    }

    /// Asks all stores.
    pub(crate) async fn reports(&self) -> Vec<KeeperReport> {
        self.reports_within(REPORT).await
    }

    /// As [`Self::reports`], with a shorter time limit.
    pub(crate) async fn reports_within(&self, limit: Duration) -> Vec<KeeperReport> {
        let ask = |(name, keeper): (String, Option<Arc<dyn Keeper>>)| async move {
            let report = match keeper {
                Some(keeper) => within(limit, keeper.report()).await,
                None => Err(WriteError::Unavailable("the node's address is unknown".to_owned())),
            };
            KeeperReport { name, report }
        };
        join_all(self.members().into_iter().map(ask)).await
    }

    /// Gives the order to the first of the named stores that takes it. One that refuses speaks for all; what one may have done another
    /// may do again.
    pub(crate) async fn order(&self, order: &KeepOrder, names: &[&str]) -> Result<(), WriteError> {
        let mut reasons = Vec::new();
        for (name, keeper) in self.members() {
            let Some(keeper) = keeper.filter(|_| names.contains(&name.as_str())) else {
                continue;
            };
            match within(ORDER, keeper.order(order.clone())).await {
                done @ (Ok(()) | Err(WriteError::Invalid(_))) => return done,
                Err(why) => reasons.push(why.to_string()),
            }
        }
        // All of them: an earlier one may say that it is not known what came of it.
        reasons.dedup();
        Err(WriteError::Unavailable(reasons.join("; ")))
    }

    /// A clause for whoever looks for this trace in vain, if thinning may have taken it.
    pub async fn why_missing(&self, trace: TraceId) -> Option<String> {
        let keeping = timeout(GLANCE, self.keeping()).await.ok()??;
        thinned_away(&keeping, trace)
    }

    async fn keeping(&self) -> Option<Arc<Keeping>> {
        // Only closed days are thinned, and which are closed is known here.
        if let Nodes::Cluster(view) = &self.nodes
            && view.state()?.keeping.closed_before() == 0
        {
            return None;
        }
        let mut known = self.known.lock().await;
        if let Some((_, keeping)) = known.as_ref().filter(|(at, _)| at.elapsed() < GLANCE) {
            return Some(keeping.clone());
        }
        let keepers: Vec<_> = self.members().into_iter().filter_map(|(_, keeper)| keeper).collect();
        for keeper in keepers {
            if let Ok(report) = within(GLANCE / 3, keeper.report()).await {
                *known = Some((Instant::now(), report.keeping.clone()));
                return Some(report.keeping);
            }
        }
        None
    }
}

/// A trace of the sample was not taken by thinning, whatever the rules are.
fn thinned_away(keeping: &Keeping, trace: TraceId) -> Option<String> {
    let mut days = keeping.days.iter();
    let (day, thinned) = days.rfind(|(_, of)| of.is_shown() && !is_in_sample(&trace, of.one_in))?;
    let rest = match thinned.one_in {
        0 => String::new(),
        one_in => format!(" and a sample of 1 in {one_in}, which does not include this id"),
    };
    Some(format!(
        "if the trace is from {} or earlier, downsampling may have deleted it: those partitions keep only traces that match a retention \
         rule{rest}",
        Date(*day)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::cluster::{ThinStage, ThinnedDay};
    use common::ids::Epoch;

    #[test]
    fn thinning_is_named_only_where_it_may_have_taken_the_trace() {
        let day = |stage| ThinnedDay {
            stage,
            one_in: 4,
            spans_before: 8,
            spans_after: 2,
            epoch: Epoch(0),
        };
        let mut ids = (1..100u128).map(|number| TraceId(number.to_be_bytes()));
        let sampled = ids.find(|id| is_in_sample(id, 4)).unwrap();
        let other = ids.find(|id| !is_in_sample(id, 4)).unwrap();
        let mut keeping = Keeping::default();
        keeping.days.insert(20_808, day(ThinStage::Undone));
        assert_eq!(thinned_away(&keeping, other), None);
        keeping.days.insert(20_807, day(ThinStage::Final));
        assert!(thinned_away(&keeping, other).unwrap().contains("2026-12-20 or earlier"));
        assert_eq!(thinned_away(&keeping, sampled), None);
    }
}
