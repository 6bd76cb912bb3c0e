//! Keep rules over HTTP, for the page and `vtctl downsampling`. `file` reads the rules, and `search` makes plans of them. `trial` says what
//! they would keep of a day, by the traces that `sample` reads and what `rewritten` says of their bytes; `doubts` and `texts` look for
//! mistakes. `days` tells what is whole, thinned and in the bucket, and `effect` what an order would do to that.
//!
//! Rules hold for all tenants, so all of this is for operators.

mod days;
mod doubts;
mod effect;
mod file;
mod handlers;
mod rewritten;
mod sample;
mod search;
mod texts;
mod trial;

use crate::SelectConfig;
use crate::query::{Failure, Keepers, PlainText, QueryRunner};
use axum::Router;
use axum::routing::{get, post};
use days::Prices;
use std::sync::Arc;

/// The path below which the calls lie.
pub(crate) const BASE: &str = "/select/retention";

type ApiError = Failure<PlainText>;

/// What all calls share.
pub(crate) struct RetentionApi {
    runner: Arc<QueryRunner>,
    keepers: Arc<Keepers>,
    prices: Prices,
    /// About so many spans of a day are read for a trial
    trial_spans: u64,
}

impl RetentionApi {
    pub(crate) fn new(config: &SelectConfig, runner: Arc<QueryRunner>, keepers: Arc<Keepers>) -> Self {
        Self {
            runner,
            keepers,
            prices: Prices::of(config),
            trial_spans: config.retention_trial_spans,
        }
    }

    /// The routes below [`BASE`].
    pub(crate) fn router(self) -> Router {
        Router::new()
            .route("/", get(handlers::show))
            .route("/try", post(handlers::try_rules))
            .route("/set", post(handlers::set))
            .route("/off", post(handlers::off))
            .route("/undo", post(handlers::undo))
            .route("/redo", post(handlers::redo))
            .route("/confirm", post(handlers::confirm))
            .with_state(Arc::new(self))
    }
}
