//! `GET /cluster/in_sync`: whether a storage node may be taken away now. Health says that a node serves; this says that every
//! span has all its copies, which is what a rolling upgrade waits for before it goes on.

use super::copies::{copies_json, ids};
use crate::cluster::{ClusterNode, ConsensusView};
use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::middleware::from_fn;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use common::cluster::{Copies, NodeId};
use common::config::Period;
use common::http::count_requests;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Between two looks while somebody waits.
const LOOK: Duration = Duration::from_millis(200);
/// Whoever waits is told only when it has been so for this long: what a node missed in a restart of less than a second is
/// known when the writes that failed have marked it.
const SETTLED: Duration = Duration::from_secs(2);
/// How long asking all members may take.
const CONFIRMATION: Duration = Duration::from_secs(3);
/// The longest that anybody may wait.
const LONGEST: Duration = Duration::from_secs(3600);

const TOO_FEW_VOTERS: &str = "the cluster loses its quorum if one more node goes down: start the nodes that are down, \
    or wait until other nodes become voters (`vtctl members` shows the voters)";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Wait {
    /// How long to wait for it, such as `30s`
    wait: Option<String>,
}

/// 200 when every span has all its copies, where they belong, and the cluster can go on without one of its nodes; else 503
/// and what is missing. `?wait=30s` waits for it.
pub(super) fn in_sync_router(cluster: Arc<ClusterNode>) -> Router {
    Router::new()
        .route("/cluster/in_sync", get(in_sync))
        .layer(from_fn(count_requests))
        .with_state(cluster)
}

async fn in_sync(State(cluster): State<Arc<ClusterNode>>, Query(wait): Query<Wait>) -> Response {
    let wait = match wait.wait.map(|text| text.parse::<Period>()).transpose() {
        Ok(wait) => wait.map_or(Duration::ZERO, Duration::from).min(LONGEST),
        Err(why) => return (StatusCode::BAD_REQUEST, Json(json!({ "error": why.to_string() }))).into_response(),
    };
    let until = Instant::now() + wait;
    let settled = SETTLED.min(wait / 2);
    let mut since = None;
    loop {
        let mut look = Look::of(&cluster, cluster.copies());
        if look.is_good() && since.get_or_insert_with(Instant::now).elapsed() >= settled {
            // What the leader has said is up to some seconds old. Somebody may take a node away upon this answer: so it is
            // given only if every member says by itself that it is there.
            let copies = timeout(CONFIRMATION, cluster.confirmed_copies()).await;
            look = Look::of(&cluster, copies.ok().flatten());
            if look.is_good() {
                return Json(look.told(&cluster)).into_response();
            }
        }
        if !look.is_good() {
            since = None;
        }
        if Instant::now() >= until {
            return (StatusCode::SERVICE_UNAVAILABLE, Json(look.told(&cluster))).into_response();
        }
        sleep(LOOK).await;
    }
}

/// Why no node may be taken away although every span may have all its copies, if that is so.
pub(super) fn lacks_voters(cluster: &ClusterNode) -> Option<&'static str> {
    (!has_voters(&cluster.consensus(), &cluster.live())).then_some(TOO_FEW_VOTERS)
}

/// How things stand at a moment.
struct Look {
    /// `None` where nobody can say
    copies: Option<Copies>,
    has_voters: bool,
}

impl Look {
    fn of(cluster: &ClusterNode, copies: Option<Copies>) -> Self {
        Self {
            copies,
            has_voters: lacks_voters(cluster).is_none(),
        }
    }

    fn is_good(&self) -> bool {
        self.has_voters && self.copies.as_ref().is_some_and(Copies::are_complete)
    }

    fn told(&self, cluster: &ClusterNode) -> Value {
        let copies = self.copies.as_ref();
        let state = cluster.state();
        let mut told = state.map(|state| copies_json(&state, copies)).unwrap_or_default();
        // As yes or no: whoever asks is to wait while nobody can say.
        told.insert("in_sync".to_owned(), json!(self.is_good()));
        told.insert("missing".to_owned(), json!(copies.map(|copies| ids(&copies.missing))));
        told.insert("has_voters".to_owned(), json!(self.has_voters));
        if let Some(Value::Array(reasons)) = told.get_mut("reasons").filter(|_| !self.has_voters) {
            reasons.push(json!(TOO_FEW_VOTERS));
        }
        told.insert("has_majority".to_owned(), json!(cluster.has_majority()));
        Value::Object(told)
    }
}

/// Whether the consensus goes on without any one of the nodes that live. Soon after it has grown out of one node only
/// that one votes; and one of two nodes does so for good, as two cannot outvote each other.
fn has_voters(view: &ConsensusView, live: &[NodeId]) -> bool {
    let voters = view.voters.len();
    let living = view.voters.iter().filter(|voter| live.contains(voter)).count();
    let survives = living.saturating_sub(1) * 2 > voters;
    view.leader.is_some() && !view.changing && (survives || (voters == 1 && live.len() < 3))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_of_three_vote_and_the_only_one_of_two() {
        let view = |voters: u64| ConsensusView {
            leader: Some(NodeId(1)),
            voters: (1..=voters).map(NodeId).collect(),
            ..ConsensusView::default()
        };
        let nodes = |count: u64| (1..=count).map(NodeId).collect::<Vec<_>>();
        for (voters, live, enough) in [
            (1, 1, true),
            (1, 2, true),
            (1, 3, false),
            (3, 3, true),
            (3, 5, true),
            (3, 2, false),
            (5, 5, true),
            (5, 4, true),
            (5, 3, false),
        ] {
            assert_eq!(has_voters(&view(voters), &nodes(live)), enough, "{voters} of {live}");
        }
        let changing = ConsensusView {
            changing: true,
            ..view(3)
        };
        assert!(!has_voters(&changing, &nodes(3)) && !has_voters(&ConsensusView::default(), &[]));
    }
}
