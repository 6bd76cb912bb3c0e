//! Erasure over HTTP. A filter is answered once, and becomes a list of identities (`matching`, `selection`); the storage nodes get
//! that list and an order (`stores`). A count stores nothing: the order finds the spans again, and is given only if they are as many.
//!
//! The filter may be the very text that has to go. So it is read from the body alone, and no log, list of queries or record has it.

mod handlers;
mod matching;
mod request;
mod selection;
mod shown;
mod stores;

pub use stores::Erasers;

use crate::SelectConfig;
use crate::query::{Failure, PlainText, QueryRunner};
use axum::Router;
use axum::routing::{get, post};
use std::sync::Arc;

/// The path below which the calls lie.
pub(crate) const BASE: &str = "/select/erase";

type ApiError = Failure<PlainText>;

/// What all calls share.
pub(crate) struct EraseApi {
    runner: Arc<QueryRunner>,
    erasers: Erasers,
    /// Of all lists in force together
    max_entries: usize,
}

impl EraseApi {
    pub(crate) fn new(config: &SelectConfig, runner: Arc<QueryRunner>, erasers: Erasers) -> Self {
        Self {
            runner,
            erasers,
            max_entries: config.erase_max_entries as usize,
        }
    }

    /// The routes below [`BASE`].
    pub(crate) fn router(self) -> Router {
        Router::new()
            .route("/", get(handlers::all).post(handlers::order))
            .route("/count", post(handlers::count))
            .route("/spans", post(handlers::spans))
            .route("/again", post(handlers::again))
            .route("/{number}", get(handlers::one))
            .route("/{number}/list", get(handlers::list))
            .route("/{number}/withdraw", post(handlers::withdraw))
            .with_state(Arc::new(self))
    }
}
