//! Chooses the sampling rules with which rollups are built. They follow the queries, so storage nodes have no flag that
//! could disagree with the select nodes. A wrong choice costs only time: a query ignores rollups with other rules.

use common_model::span::sampling::{SamplingRules, SamplingSettings};
use parking_lot::Mutex;
use std::time::{Duration, Instant};

/// Rules are replaced only after no query has used them for this long. Otherwise select nodes with different flags, as
/// in a rolling restart, would keep discarding each other's rollups.
const MIN_IDLE_TIME: Duration = Duration::from_secs(120);

#[derive(Debug)]
pub(crate) struct RollupSampling(Mutex<ChosenRules>);

#[derive(Debug)]
struct ChosenRules {
    rules: SamplingRules,
    last_query: Option<Instant>,
}

impl RollupSampling {
    pub(super) fn new(settings: SamplingSettings) -> Self {
        Self(Mutex::new(ChosenRules {
            rules: SamplingRules::new(settings),
            last_query: None,
        }))
    }

    pub(crate) fn rules(&self) -> SamplingRules {
        self.0.lock().rules.clone()
    }

    /// Records a query that could use rollups with these rules.
    pub(crate) fn record_query(&self, rules: &SamplingRules, now: Instant) {
        let mut chosen = self.0.lock();
        if chosen.rules.settings() != rules.settings() {
            if chosen
                .last_query
                .is_some_and(|last| now.duration_since(last) < MIN_IDLE_TIME)
            {
                return;
            }
            tracing::info!(
                settings = ?rules.settings(),
                "rebuilding the rollups: queries have changed --search.samplingSources or --search.maxSamplingWeight"
            );
            // Without the confirmed weights of this query.
            chosen.rules = SamplingRules::new(rules.settings().clone());
        }
        chosen.last_query = Some(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_change_only_when_queries_have_stopped_using_them() {
        let old = SamplingRules::new(SamplingSettings::new(Vec::new(), 1));
        let new = SamplingRules::default();
        let sampling = RollupSampling::new(SamplingSettings::default());
        let start = Instant::now();
        for (seconds, queried, expected) in [(0, &old, &old), (100, &old, &old), (200, &new, &old), (220, &new, &new)] {
            sampling.record_query(queried, start + Duration::from_secs(seconds));
            assert_eq!(sampling.rules().settings(), expected.settings(), "{seconds}");
        }
    }
}
