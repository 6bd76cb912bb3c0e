//! HTTP API for erasure. A filter is evaluated once and turned into a list of trace and span identities (`matching`,
//! `selection`). The storage nodes receive that list and an erasure request (`stores`). Counting stores nothing: the
//! request finds the spans again, and is submitted only if their number is unchanged. The count also lists the values
//! that matched (`values`).
//!
//! The filter reads the archive and the federation's members too (`scope`, `deployment`), but only this deployment's
//! storage is modified. The response has the commands for the others (`uncovered`, `commands`).
//!
//! The filter may itself contain the text that must be erased. It is therefore read only from the request body, and
//! never appears in a log, the list of running queries or a record.

mod commands;
mod deployment;
mod handlers;
mod matching;
mod request;
mod response;
mod scope;
mod selection;
mod stores;
mod trace_batches;
mod uncovered;
mod values;

pub use stores::ErasureClient;

use crate::SelectConfig;
use crate::api_error::{PlainTextFormat, QueryApiError};
use crate::archive::Archiver;
use axum::Router;
use axum::routing::{get, post};
use std::sync::Arc;
use utoipa::OpenApi;
use vtselect_runner::query::QueryRunner;

/// Base path of the erasure API.
pub(crate) const BASE: &str = "/select/erase";

type ErasureApiError = QueryApiError<PlainTextFormat>;

#[derive(OpenApi)]
#[openapi(
    paths(
        handlers::list_erasures,
        handlers::submit_erasure,
        handlers::estimate_erasure,
        handlers::get_spans_to_erase,
        handlers::resubmit_erasure_list,
        handlers::get_erasure,
        handlers::export_erasure_list,
        handlers::get_uncovered_copies,
        handlers::withdraw_erasure,
    ),
    tags((
        name = "erasure",
        description = "Erases data of one tenant, for example under the GDPR. Requires the `erase` permission. If no \
                       users are configured, `POST` requires the admin token."
    ))
)]
pub(crate) struct ErasureOpenApi;

/// State shared by all erasure handlers.
pub(crate) struct EraseApi {
    runner: Arc<QueryRunner>,
    client: ErasureClient,
    archiver: Arc<Archiver>,
    /// Maximum number of entries in all active erasure lists combined.
    max_entries: usize,
}

impl EraseApi {
    pub(crate) fn new(
        config: &SelectConfig,
        runner: Arc<QueryRunner>,
        client: ErasureClient,
        archiver: Arc<Archiver>,
    ) -> Self {
        Self {
            runner,
            client,
            archiver,
            max_entries: config.erase_max_entries as usize,
        }
    }

    /// Returns the routes under [`BASE`].
    pub(crate) fn router(self) -> Router {
        Router::new()
            .route("/", get(handlers::list_erasures).post(handlers::submit_erasure))
            .route("/count", post(handlers::estimate_erasure))
            .route("/spans", post(handlers::get_spans_to_erase))
            .route("/again", post(handlers::resubmit_erasure_list))
            .route("/{number}", get(handlers::get_erasure))
            .route("/{number}/list", get(handlers::export_erasure_list))
            .route("/{number}/uncovered", get(handlers::get_uncovered_copies))
            .route("/{number}/withdraw", post(handlers::withdraw_erasure))
            .with_state(Arc::new(self))
    }
}
