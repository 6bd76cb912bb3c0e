//! `POST /cluster/reopen`: makes read-only partitions writable again, and pauses the closing of partitions.

use super::NodeBucket;
use super::ledger::Agreed;
use crate::node::answers::error;
use crate::node::settings::day_of;
use axum::Json;
use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use common::audit::Trail;
use common::cluster::{ReopenError, Reopening};
use common::date::Date;
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;

/// Closing resumes when tomorrow ends, which leaves at least 24 hours.
const DEFAULT_PAUSE_DAYS: u32 = 2;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ReopenRequest {
    /// The first partition that is to be writable. Default: the earliest possible one
    from: Option<String>,
    /// The day on which closing resumes
    until: Option<String>,
    #[serde(default)]
    dry_run: bool,
}

impl ReopenRequest {
    fn reopening(&self, now: &Agreed) -> Result<Reopening, String> {
        let from = self.from.as_deref().map(day_of).transpose()?;
        let until = self.until.as_deref().map(day_of).transpose()?;
        let earliest = ReopenError::find(&now.facts.keeping, &now.days).map_or(0, ReopenError::first_reopenable);
        Ok(Reopening {
            from: from.unwrap_or(earliest),
            pause_until: until.unwrap_or(now.facts.today.saturating_add(DEFAULT_PAUSE_DAYS)),
        })
    }
}

pub(super) async fn reopen(
    State(node): State<Arc<NodeBucket>>,
    trail: Trail,
    request: Result<Json<ReopenRequest>, JsonRejection>,
) -> Response {
    let Json(request) = match request {
        Ok(request) => request,
        Err(rejection) => return error(StatusCode::BAD_REQUEST, rejection.body_text()),
    };
    if request.dry_run {
        trail.changes_nothing();
    }
    let now = match node.ledger.newest().await {
        Ok(now) => now,
        Err(why) => return error(StatusCode::SERVICE_UNAVAILABLE, why),
    };
    let reopening = match request.reopening(&now) {
        Ok(reopening) => reopening,
        Err(why) => return error(StatusCode::BAD_REQUEST, why),
    };
    if let Err(refusal) = reopening.check(&now.facts.keeping, &now.days) {
        let why = format!("{refusal}. Without a date, `vtctl reopen` reopens all later partitions");
        return error(StatusCode::CONFLICT, why);
    }
    let effect = describe(reopening, &now);
    trail.detail("effect", &effect);
    if !request.dry_run
        && let Err(why) = node.ledger.reopen(reopening).await
    {
        return error(StatusCode::SERVICE_UNAVAILABLE, why);
    }
    Json(json!({ "effect": effect })).into_response()
}

fn describe(reopening: Reopening, now: &Agreed) -> String {
    let keeping = &now.facts.keeping;
    let closed_before = keeping.closed_before();
    let mut sentences = vec![match reopening.from {
        from if from >= closed_before => "No partition is reopened.".to_owned(),
        0 => "All partitions within the retention accept spans again.".to_owned(),
        from => format!("Partitions from {} on accept spans again.", Date(from)),
    }];
    sentences.extend(ReopenError::find(keeping, &now.days).map(|limit| format!("{limit}.")));
    if reopening.from < closed_before && keeping.days.range(reopening.from..).next().is_some() {
        sentences.push(
            "Reopened partitions whose downsampling was undone are downsampled again when they become read-only."
                .to_owned(),
        );
    }
    sentences.push(if reopening.pause_until > now.facts.today {
        format!(
            "No partition becomes read-only before {} 00:00 UTC. Until then, writable partitions are neither \
             downsampled nor moved to the bucket, and keep their disk space.",
            Date(reopening.pause_until)
        )
    } else {
        "Partitions that are due become read-only immediately.".to_owned()
    });
    sentences.join(" ")
}
