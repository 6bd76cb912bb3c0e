//! `POST /cluster/bucket`: an operator gets past objects of a day that are missing or damaged. Until then, queries that need them fail, and
//! no erasure ends.

use super::{NodeBucket, Trouble, runs_seen};
use crate::node::answers::error;
use axum::Json;
use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use common::audit::Trail;
use common::cluster::BucketChange;
use common::date::Date;
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RepairOrder {
    /// The day
    repair: String,
    /// Only say what would come of it
    #[serde(default)]
    dry_run: bool,
}

pub(super) async fn order(
    State(node): State<Arc<NodeBucket>>,
    trail: Trail,
    asked: Result<Json<RepairOrder>, JsonRejection>,
) -> Response {
    let Json(order) = match asked {
        Ok(order) => order,
        Err(why) => return error(StatusCode::BAD_REQUEST, why.body_text()),
    };
    let Ok(Date(day)) = order.repair.parse() else {
        let why = format!("repair: give a day such as 2026-03-14, got {:?}", order.repair);
        return error(StatusCode::BAD_REQUEST, why);
    };
    trail.detail("day", Date(day).to_string());
    if order.dry_run {
        trail.changes_nothing();
    }
    match node.repair(day, order.dry_run).await {
        Ok(Some(effect)) => Json(json!({ "effect": effect })).into_response(),
        Ok(None) => error(StatusCode::NOT_FOUND, format!("{} is not in the bucket", Date(day))),
        Err(why) => error(StatusCode::SERVICE_UNAVAILABLE, why),
    }
}

impl NodeBucket {
    /// Says what comes of it; `None` where the bucket has no such day.
    pub(super) async fn repair(&self, day: u32, is_dry_run: bool) -> Result<Option<String>, Trouble> {
        let no_flag = || Trouble::Other("this node has no --bucket.url".to_owned());
        let bucket = self.bucket.as_ref().ok_or_else(no_flag)?;
        // At a wrong address all seems to be missing.
        let days = self.at_home(bucket).await?.now.days;
        let (Some(moved), date) = (days.days.get(&day), Date(day)) else {
            return Ok(None);
        };
        let (change, effect) = if days.is_on_disks(day) {
            let why = "an operator has it moved once more".to_owned();
            let effect =
                format!("The disks still have {date}. It is read from them and moved once more: no span is lost.");
            (BucketChange::MoveAgain { day, why }, effect)
        } else {
            let mut missing = 0;
            for run in runs_seen(&days, None, |of| of == day, None) {
                missing += bucket.missing_spans(&run).await?;
            }
            let effect = format!(
                "{missing} of the {} spans of {date} are in objects that are missing. The leader reads all of the day, and gives up these and \
                 the objects that it finds damaged, for good: answers without their spans count as complete, and traces may lack spans. If \
                 the objects can be restored, as from a version that the bucket keeps, do that instead.",
                moved.spans()
            );
            (BucketChange::Repair { day }, effect)
        };
        if !is_dry_run {
            self.ledger.change(change).await?;
        }
        Ok(Some(effect))
    }
}
