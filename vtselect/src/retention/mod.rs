//! HTTP API for retention rules, used by the web UI and `vtctl downsampling`. `rules_file` parses the rules, and
//! `search` compiles them to plans. `dry_run` estimates what they would keep of one day, from the traces that
//! `sample` reads and the sizes that `size_estimate` predicts for them. `lints` and `literals` look for mistakes.
//! `overview` reports which partitions are full, downsampled or in object storage, and `effect` describes how an admin
//! request would change that.
//!
//! Rules apply to all tenants, so the whole API is for operators.

mod dry_run;
mod effect;
mod handlers;
mod lints;
mod literals;
mod overview;
mod rules_file;
mod sample;
mod search;
mod size_estimate;

use crate::SelectConfig;
use crate::api_error::{PlainTextFormat, QueryApiError};
use axum::Router;
use axum::routing::{get, post};
use overview::StoragePrices;
use std::sync::Arc;
use utoipa::OpenApi;
use vtselect_runner::query::{DownsamplingClient, QueryRunner};

/// Base path of the retention API.
pub(crate) const BASE: &str = "/select/retention";

type RetentionApiError = QueryApiError<PlainTextFormat>;

#[derive(OpenApi)]
#[openapi(
    paths(
        handlers::get_retention_overview,
        handlers::try_retention_rules,
        handlers::set_retention_rules,
        handlers::disable_downsampling,
        handlers::undo_downsampling,
        handlers::redo_downsampling,
        handlers::confirm_downsampling,
    ),
    tags((
        name = "retention rules",
        description = "Downsampling of older partitions, for all tenants. Requires the `admin` permission. If no users \
                       are configured, `POST` requires the admin token."
    ))
)]
pub(crate) struct RetentionOpenApi;

/// State shared by all retention handlers.
pub(crate) struct RetentionApi {
    runner: Arc<QueryRunner>,
    downsampling: Arc<DownsamplingClient>,
    prices: StoragePrices,
    /// Approximate number of spans of a day that a dry run reads.
    trial_spans: u64,
}

impl RetentionApi {
    pub(crate) fn new(config: &SelectConfig, runner: Arc<QueryRunner>, downsampling: Arc<DownsamplingClient>) -> Self {
        Self {
            runner,
            downsampling,
            prices: StoragePrices::from_config(config),
            trial_spans: config.retention_trial_spans,
        }
    }

    /// Returns the routes under [`BASE`].
    pub(crate) fn router(self) -> Router {
        Router::new()
            .route("/", get(handlers::get_retention_overview))
            .route("/try", post(handlers::try_retention_rules))
            .route("/set", post(handlers::set_retention_rules))
            .route("/off", post(handlers::disable_downsampling))
            .route("/undo", post(handlers::undo_downsampling))
            .route("/redo", post(handlers::redo_downsampling))
            .route("/confirm", post(handlers::confirm_downsampling))
            .with_state(Arc::new(self))
    }
}
