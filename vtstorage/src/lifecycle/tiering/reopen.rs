//! `POST /cluster/reopen`: makes read-only partitions writable again, and pauses the closing of partitions.

use super::metadata::TieringSnapshot;
use super::{TieringError, TieringService};
use crate::admin_response::{AdminError, AdminResult, effect_response};
use axum::Json;
use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use common_cluster::{PartitionReopening, ReopenError};
use common_model::date::{Date, DateError};
use common_server::api::admin::{AdminEffectResponse, AdminErrorResponse};
use common_server::api::tiering::ReopenRequest;
use common_server::audit::AuditContext;
use std::sync::Arc;

/// Closing resumes when tomorrow ends, which leaves at least 24 hours.
const DEFAULT_PAUSE_DAYS: u32 = 2;

fn to_reopening(request: &ReopenRequest, snapshot: &TieringSnapshot) -> Result<PartitionReopening, DateError> {
    let from = request.from.as_deref().map(str::parse::<Date>).transpose()?;
    let until = request.until.as_deref().map(str::parse::<Date>).transpose()?;
    let earliest = ReopenError::find(&snapshot.context.downsampling, &snapshot.tiering)
        .map_or(Date::MIN, ReopenError::first_reopenable);
    Ok(PartitionReopening {
        from: from.unwrap_or(earliest),
        pause_until: until.unwrap_or(snapshot.context.today.saturating_add(DEFAULT_PAUSE_DAYS)),
    })
}

/// Makes read-only partitions writable again.
#[utoipa::path(
    post,
    path = "/cluster/reopen",
    request_body = ReopenRequest,
    responses(
        (status = 200, description = "The effect", body = AdminEffectResponse),
        (status = 400, description = "The request is invalid", body = AdminErrorResponse),
        (status = 409, description = "A partition from this date on cannot be reopened", body = AdminErrorResponse),
        (status = 503, description = "The change could not be committed", body = AdminErrorResponse),
    )
)]
pub(super) async fn reopen_partitions(
    State(service): State<Arc<TieringService>>,
    audit: AuditContext,
    request: Result<Json<ReopenRequest>, JsonRejection>,
) -> AdminResult {
    let Json(request) = request?;
    if request.dry_run {
        audit.mark_read_only();
    }
    let snapshot = service.metadata.latest_snapshot().await;
    let snapshot = snapshot.map_err(AdminError::unavailable)?;
    let reopening = to_reopening(&request, &snapshot).map_err(AdminError::bad_request)?;
    if let Err(rejection) = reopening.check_final(&snapshot.context.downsampling, &snapshot.tiering) {
        let message = format!("{rejection}. Without a date, `vtctl reopen` reopens all later partitions");
        return Err(AdminError::conflict(message));
    }
    let effect = describe(reopening, &snapshot);
    audit.add_detail("effect", &effect);
    if !request.dry_run {
        let reopened = service.reopen(reopening, &snapshot).await;
        reopened.map_err(AdminError::unavailable)?;
    }
    Ok(effect_response(effect))
}

impl TieringService {
    pub(super) async fn reopen(
        &self,
        reopening: PartitionReopening,
        snapshot: &TieringSnapshot,
    ) -> Result<(), TieringError> {
        if reopening
            .check(&snapshot.context.downsampling, &snapshot.tiering)
            .is_ok()
        {
            return self.metadata.reopen(reopening).await;
        }
        // A standalone store has one epoch, so it could not tell the new spans from the rest of a full variant.
        while snapshot.state.is_standalone()
            && let Some(obsolete) = self.engine.obsolete_blocks()
        {
            self.engine.delete_obsolete(obsolete).await?;
        }
        self.metadata.reopen_final(reopening).await
    }
}

pub(super) fn unmerged_spans_warning(reopened_before: Date) -> String {
    format!(
        "partitions in the bucket before {reopened_before} were reopened, and queries and erasures do not find their new \
         spans until these are merged. The merge starts when `vtctl import` finishes, or when you run `vtctl reopen \
         --until DAY --yes` with today's date"
    )
}

fn describe(reopening: PartitionReopening, snapshot: &TieringSnapshot) -> String {
    let downsampling = &snapshot.context.downsampling;
    let closed_before = downsampling.closed_before();
    let mut sentences = vec![match reopening.from {
        from if from >= closed_before => "No partition is reopened.".to_owned(),
        Date::MIN => "All partitions within the retention accept spans again.".to_owned(),
        from => format!("Partitions from {from} on accept spans again."),
    }];
    let newest_final = ReopenError::find(downsampling, &snapshot.tiering);
    let final_end = newest_final.map_or(Date::MIN, ReopenError::first_reopenable);
    if newest_final.is_some() && reopening.from == final_end && final_end <= closed_before {
        sentences.push(format!(
            "To reopen partitions before {final_end}, which are downsampled or in the bucket, name the first day."
        ));
    }
    if snapshot.tiering.days.range(reopening.from..).next().is_some() {
        sentences.push(
            "Partitions in the bucket stay there, and accept spans only from `vtctl import`. Queries see these after a \
             merge, which starts when the import finishes or the pause ends. Until then, erasures by filter fail for \
             these days."
                .to_owned(),
        );
    }
    if downsampling
        .days
        .range(reopening.from..)
        .any(|(_, record)| record.is_downsampled())
    {
        sentences.push("Downsampled partitions keep all their new spans.".to_owned());
    }
    if reopening.from < closed_before
        && downsampling
            .days
            .range(reopening.from.max(final_end)..)
            .next()
            .is_some()
    {
        sentences.push(
            "Reopened partitions whose downsampling was undone are downsampled again when they become read-only."
                .to_owned(),
        );
    }
    sentences.push(if reopening.pause_until > snapshot.context.today {
        format!(
            "No partition becomes read-only before {} 00:00 UTC. Until then, writable partitions are neither \
             downsampled nor moved to the bucket, and keep their disk space.",
            reopening.pause_until
        )
    } else {
        "Partitions that are due become read-only immediately.".to_owned()
    });
    sentences.join(" ")
}
