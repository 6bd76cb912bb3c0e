//! The calls below `/select/erase`.

use super::request::{self, Asker, EraseRequest, OF_ORDER};
use super::selection::{Keep, ListText, Selection};
use super::shown::{Counted, Record};
use super::stores::{Node, unavailable};
use super::{ApiError, EraseApi};
use crate::http::read_body;
use axum::Json;
use axum::extract::{Path, Request, State};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use axum::response::IntoResponse;
use common::access::{Right, Visitor};
use common::audit::Trail;
use common::cluster::{Erasure, ErasureId, ErasureOrder};
use common::erasure::ErasureList;
use common::time::UnixNanos;
use serde::Serialize;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

type Api = State<Arc<EraseApi>>;

/// No line of a list is longer, and no header.
const MAX_LINE: usize = 128;
const MAX_HEADER: usize = 4 << 10;
/// How long nodes may take to open their doors.
const OPENING: Duration = Duration::from_secs(15);

/// `POST /count`: what an order would erase.
pub(super) async fn count(State(api): Api, request: Request) -> Result<Json<Counted>, ApiError> {
    Trail::of(request.extensions()).changes_nothing();
    let (asker, wanted, _) = request::read(request, &[]).await?;
    let stores = api.erasers.look().await?;
    let (selection, list) = api.counted(&asker, &wanted).await?;
    Ok(Json(Counted::new(&selection, list, &stores)))
}

/// `POST /spans`: the spans that an order would erase or change, as they are now.
pub(super) async fn spans(State(api): Api, request: Request) -> Result<impl IntoResponse, ApiError> {
    Trail::of(request.extensions()).changes_nothing();
    let visitor = request.extensions().get::<Visitor>();
    if visitor.is_some_and(|visitor| !visitor.may(Right::Select)) {
        return Err(ApiError::new(
            StatusCode::FORBIDDEN,
            "the user has no permission to select",
        ));
    }
    let (asker, wanted, _) = request::read(request, &[]).await?;
    let named = Arc::new(api.matching(&asker, &wanted).await?);
    let (_, json) = api.select(&asker, named, Keep::Spans, Selection::to_json).await?;
    Ok(([(CONTENT_TYPE, "application/json")], json))
}

/// `POST /`: the order, if it finds what was counted.
pub(super) async fn order(State(api): Api, request: Request) -> Result<Json<Record>, ApiError> {
    let (asker, wanted, params) = request::read(request, &OF_ORDER).await?;
    let count = params.get("count").and_then(|count| count.parse::<usize>().ok());
    let count = count.filter(|count| *count > 0).ok_or_else(|| {
        ApiError::bad_request(
            "count must be greater than 0 and equal to the count returned by POST /select/erase/count",
        )
    })?;
    let (selection, list) = api.counted(&asker, &wanted).await?;
    let conflict = |why: String| {
        Err(ApiError::new(
            StatusCode::CONFLICT,
            format!("nothing was erased: {why}"),
        ))
    };
    if list.entries != count {
        return conflict(format!(
            "the count is now {}, not {count}. Count again; if matching spans are still arriving, set an end time",
            list.entries
        ));
    }
    if params.get("list").is_some_and(|counted| counted != list.sha256) {
        return conflict(
            "the count is the same, but the filter now matches different traces or spans. Count again".to_owned(),
        );
    }
    api.give(&asker, &selection, list, (wanted.reason, wanted.filter_sha256))
        .await
}

/// `POST /again`: orders a list that was exported. All of it holds, also what is not stored now.
pub(super) async fn again(State(api): Api, request: Request) -> Result<Json<Record>, ApiError> {
    let (head, body) = request.into_parts();
    let asker = Asker::of(&head)?;
    let text = read_body(body, api.max_entries * MAX_LINE + MAX_HEADER, "list").await?;
    let named = tokio::task::spawn_blocking(move || ErasureList::parse(&text)).await;
    let named = named.map_err(|error| ApiError::internal(error.to_string()))?;
    let named = Arc::new(named.map_err(|error| ApiError::bad_request(error.to_string()))?);
    if named.tenant() != asker.tenant {
        let why = format!(
            "the list belongs to tenant {}, not to tenant {}",
            named.tenant(),
            asker.tenant
        );
        return Err(ApiError::bad_request(why));
    }
    if named.is_empty() {
        return Err(ApiError::bad_request("the list is empty"));
    }
    request::check(named.target()).map_err(ApiError::bad_request)?;
    let whole = named.clone();
    let selected = api.select(&asker, named, Keep::Numbers, move |_| Ok(ListText::of(&whole)));
    let (selection, list) = selected.await?;
    let about = ("an exported list, ordered again".to_owned(), list.sha256.clone());
    api.give(&asker, &selection, list, about).await
}

impl EraseApi {
    async fn counted(&self, asker: &Asker, wanted: &EraseRequest) -> Result<(Selection, ListText), ApiError> {
        let named = Arc::new(self.matching(asker, wanted).await?);
        let text = |selection: &Selection| Ok(ListText::of(&selection.list));
        self.select(asker, named, Keep::Numbers, text).await
    }

    async fn give(
        &self,
        asker: &Asker,
        selection: &Selection,
        list: ListText,
        (reason, filter_sha256): (String, String),
    ) -> Result<Json<Record>, ApiError> {
        let stores = self.erasers.look().await?;
        let in_force = stores.erasures().iter().filter(|erasure| erasure.is_in_force());
        let held: u64 = in_force.map(|erasure| erasure.order.entries).sum();
        if held + list.entries as u64 > self.max_entries as u64 {
            let why = format!(
                "active erasure requests already list {held} traces and spans, and the total limit is {} (--erase.maxEntries): withdraw \
                 some completed requests",
                self.max_entries
            );
            return Err(ApiError::new(StatusCode::UNPROCESSABLE_ENTITY, why));
        }
        let now = UnixNanos::now();
        let order = ErasureOrder {
            id: ErasureId(RandomState::new().hash_one(now.0)),
            tenant: asker.tenant,
            target: selection.list.target().clone(),
            user: asker.by.user.as_deref().map(str::to_owned),
            ordered_at: now.0 / 1_000_000_000,
            reason,
            filter_sha256,
            list_sha256: list.sha256,
            entries: list.entries as u64,
            traces: selection.traces,
            spans: selection.spans,
            days: selection.days.clone(),
        };
        note(&asker.trail, &order);
        stores.order(&order, &list.text).await?;
        let stores = self.erasers.look().await?;
        let given = stores.erasures().iter().find(|erasure| erasure.order.id == order.id);
        let given = given.ok_or_else(|| {
            unavailable("the erasure request was submitted, but no storage node has reported its id yet")
        })?;
        log(given, asker, "erasure request submitted");
        Ok(Json(Record::new(given, &stores)))
    }
}

/// For the audit log, before the order is given: its client may not wait. That log outlives what is erased, so it gets neither the
/// reason, which may name a person, nor the filter's hash, by which a guess can be checked.
fn note(trail: &Trail, order: &ErasureOrder) {
    trail.detail("target", &order.target);
    trail.detail("traces", order.traces);
    trail.detail("spans", order.spans);
    trail.detail("list_sha256", &order.list_sha256);
}

/// The record for those who keep logs for longer than the cluster keeps orders.
fn log(Erasure { number, order, .. }: &Erasure, asker: &Asker, what: &str) {
    asker.trail.detail("erasure", number);
    tracing::warn!(
        number,
        user = asker.by.user.as_deref(),
        client = asker.by.client.map(tracing::field::display),
        tenant = %order.tenant,
        what = ?order.target,
        traces = order.traces,
        spans = order.spans,
        reason = order.reason,
        filter_sha256 = order.filter_sha256,
        "{what}"
    );
}

#[derive(Serialize)]
pub(super) struct Orders {
    /// There are no users, so that orders need the operator's token
    needs_token: bool,
    orders: Vec<Record>,
}

/// `GET /`: the tenant's orders, newest first.
pub(super) async fn all(State(api): Api, head: Parts) -> Result<Json<Orders>, ApiError> {
    let (asker, stores) = (Asker::of(&head)?, api.erasers.look().await?);
    let own = stores
        .erasures()
        .iter()
        .rev()
        .filter(|of| of.order.tenant == asker.tenant);
    Ok(Json(Orders {
        needs_token: asker.by.user.is_none(),
        orders: own.map(|erasure| Record::new(erasure, &stores)).collect(),
    }))
}

/// `GET /N`.
pub(super) async fn one(State(api): Api, Path(number): Path<String>, head: Parts) -> Result<Json<Record>, ApiError> {
    let (asker, stores) = (Asker::of(&head)?, api.erasers.look().await?);
    Ok(Json(Record::new(stores.numbered(asker.tenant, &number)?, &stores)))
}

/// `GET /N/list`.
pub(super) async fn list(
    State(api): Api,
    Path(number): Path<String>,
    head: Parts,
) -> Result<impl IntoResponse, ApiError> {
    let (asker, stores) = (Asker::of(&head)?, api.erasers.look().await?);
    let erasure = stores.numbered(asker.tenant, &number)?;
    if !erasure.is_in_force() {
        return Err(ApiError::not_found(
            "the erasure request is no longer active, and its list has been deleted",
        ));
    }
    let text = stores.list(erasure.order.id).await?;
    Ok(([(CONTENT_TYPE, "text/plain; charset=utf-8")], text))
}

/// `POST /N/withdraw`. It answers when all doors are open: of what is sent before that, one replica would keep what another drops.
pub(super) async fn withdraw(
    State(api): Api,
    Path(number): Path<String>,
    head: Parts,
) -> Result<Json<Record>, ApiError> {
    let (asker, stores) = (Asker::of(&head)?, api.erasers.look().await?);
    let erasure = stores.numbered(asker.tenant, &number)?;
    if let Some(away) = stores.0.iter().find(|node| node.report().is_none()) {
        let why = format!(
            "{} is down and would keep dropping the spans: start the node or remove it",
            away.name
        );
        return Err(ApiError::new(StatusCode::CONFLICT, why));
    }
    let (id, deadline) = (erasure.order.id, Instant::now() + OPENING);
    note(&asker.trail, &erasure.order);
    stores.withdraw(id).await?;
    log(erasure, &asker, "erasure request withdrawn");
    loop {
        let stores = api.erasers.look().await?;
        let is_closed = |node: &&Node| node.report().is_none_or(|report| report.progress.contains_key(&id));
        match stores.0.iter().find(is_closed) {
            None => return Ok(Json(Record::new(stores.numbered(asker.tenant, &number)?, &stores))),
            Some(node) if Instant::now() >= deadline => {
                let why = format!(
                    "the erasure request is withdrawn, but {} still drops the spans: repeat this request before you resend them",
                    node.name
                );
                return Err(unavailable(why));
            }
            Some(_) => sleep(Duration::from_millis(100)).await,
        }
    }
}
