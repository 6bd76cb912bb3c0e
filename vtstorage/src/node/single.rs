//! `/cluster/settings` of a store that is alone, in the form that the nodes of a cluster have: for how long it keeps spans, what
//! its flags would delete and waits for an operator, and what is in its bin.

use super::answers::error;
use super::bin::{self, BinOrder};
use super::effect::{Stock, of_retention, sentences};
use super::lifecycle;
use super::settings::{NOT_ASKED, day_of, not_kept_from, retention_seconds};
use super::tenants::TenantKeeper;
use super::waiting::{Item, ToldWaiting, keeps_all};
use crate::engine::error::StorageError;
use crate::engine::store::{Engine, KEEPS_ALL};
use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use axum::http::StatusCode;
use axum::middleware::from_fn;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use common::audit::Trail;
use common::cluster::{DiskLimit, Waiting};
use common::config::ByteSize;
use common::date::Date;
use common::http::count_requests;
use serde::Deserialize;
use serde_json::{Value, json};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// Between two looks at what waits.
const LOOK: Duration = Duration::from_secs(10);

/// The store, and where operators reach it.
#[derive(Clone)]
pub struct SingleSettings {
    engine: Arc<Engine>,
    /// The flag of vtctl, after a blank
    at: String,
}

impl SingleSettings {
    /// Of the process that listens on `addr`.
    pub fn new(engine: Arc<Engine>, addr: Option<SocketAddr>) -> Self {
        let addr = addr.map(|addr| match addr.ip().is_unspecified() {
            true => SocketAddr::from((Ipv4Addr::LOCALHOST, addr.port())),
            false => addr,
        });
        Self {
            engine,
            at: addr.map_or_else(String::new, |addr| format!(" --addr {addr}")),
        }
    }

    /// What the same store keeps of single tenants.
    pub fn tenants(&self) -> TenantKeeper {
        TenantKeeper::alone(self.engine.clone(), self.at.clone())
    }

    /// The path.
    pub fn router(&self) -> Router {
        Router::new()
            .route("/cluster/settings", get(settings).post(change))
            .layer(from_fn(count_requests))
            .with_state(self.clone())
    }

    /// Has the log and the metrics say what waits, for as long as it is awaited.
    pub async fn tell_of_waiting(self) {
        let mut told = ToldWaiting::default();
        loop {
            told.tell(&waiting(&self));
            sleep(LOOK).await;
        }
    }
}

fn settings_json(single: &SingleSettings) -> Value {
    let engine = &single.engine;
    let mut bin = bin::of_single(engine);
    bin.iter_mut().for_each(|days| days.undo.push_str(&single.at));
    let mut answer = json!({
        "retention_seconds": engine.retention().now,
        "trash_period_seconds": engine.bin_period().as_duration().as_secs(),
        "today": engine.today().map(|day| Date(day).to_string()),
        "kept_from": Date(engine.first_day_kept()).to_string(),
        "waiting": waiting(single),
        "bin": bin,
    });
    lifecycle::add_closing(&mut answer, &engine.keeping(), engine.today());
    answer
}

fn waiting(single: &SingleSettings) -> Vec<Item> {
    let engine = &*single.engine;
    let retention = engine.retention();
    let shorter = retention.asked.map(|seconds| Item {
        effect: effect_of(engine, seconds),
        ..Item::of(Waiting::Retention { seconds })
    });
    let limit = engine.asked_limit().filter(|asked| !asked.is_accepted).map(|asked| {
        let (limit, first_day_kept) = (asked.limit, asked.first_day_kept);
        Item {
            effect: Stock::of_single(engine).of_limit(first_day_kept),
            ..Item::of(Waiting::DiskLimit { limit, first_day_kept })
        }
    });
    let all = (retention.now == KEEPS_ALL).then(keeps_all);
    let mut items: Vec<Item> = all.into_iter().chain(shorter).chain(limit).collect();
    items.iter_mut().for_each(|item| item.accept.push_str(&single.at));
    items
}

/// What another retention does.
fn effect_of(engine: &Engine, seconds: u64) -> String {
    let now = engine.retention().now;
    let period = match now == seconds {
        true => "The retention does not change.".to_owned(),
        false => of_retention(now, seconds),
    };
    let stock = Stock::of_single(engine);
    let days = stock.of_first_day(engine.first_day_kept_for(seconds));
    sentences([Some(period), days, stock.of_exempt()])
}

async fn settings(State(single): State<SingleSettings>) -> Response {
    Json(settings_json(&single)).into_response()
}

/// What is asked for: one setting at a time, as of a cluster's node.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Change {
    retention: Option<String>,
    kept_from: Option<String>,
    bin: Option<BinOrder>,
    max_disk_usage_percent: Option<u8>,
    max_disk_space_usage_bytes: Option<ByteSize>,
    /// Only say what would come of it
    dry_run: bool,
}

/// What it comes to.
#[derive(Clone, Copy)]
enum Order {
    Keep { seconds: u64 },
    KeepAgainFrom(u32),
    EmptyBin { before: u32 },
    Accept(DiskLimit),
}

impl Change {
    fn order(&self, engine: &Engine) -> Result<Order, String> {
        let (first_day, before) = (engine.first_day_kept(), engine.first_day_of_all());
        let keep = |retention| retention_seconds(retention).map(|seconds| Order::Keep { seconds });
        let again = |from| match day_of(from)? {
            day if day > first_day => Err(not_kept_from(day, first_day)),
            day => Ok(Order::KeepAgainFrom(day)),
        };
        let mut asked = [
            self.retention.as_deref().map(keep),
            self.kept_from.as_deref().map(again),
            self.bin.map(|BinOrder::Empty| Ok(Order::EmptyBin { before })),
            self.max_disk_usage_percent
                .map(|percent| Ok(Order::Accept(DiskLimit::Percent(percent)))),
            self.max_disk_space_usage_bytes
                .map(|bytes| Ok(Order::Accept(DiskLimit::Bytes(bytes.bytes())))),
        ]
        .into_iter()
        .flatten();
        match (asked.next(), asked.next()) {
            (Some(order), None) => order,
            _ => Err(
                "specify one of retention, kept_from, bin, max_disk_usage_percent and max_disk_space_usage_bytes"
                    .into(),
            ),
        }
    }
}

impl Order {
    /// What it does, or why it cannot be meant.
    fn effect(self, engine: &Engine) -> Result<String, &'static str> {
        let stock = Stock::of_single(engine);
        Ok(match self {
            Self::Keep { seconds } => effect_of(engine, seconds),
            Self::KeepAgainFrom(day) => {
                let first_day = day.max(engine.first_day_by_age());
                let unchanged =
                    || "Nothing changes: no such partition was moved to the trash by a disk limit.".to_owned();
                let general = stock.of_first_day(first_day.min(stock.first_day));
                let effect = sentences([general, stock.of_listed_return(day)]);
                if effect.is_empty() { unchanged() } else { effect }
            }
            Self::EmptyBin { before } => stock.of_emptying(before),
            Self::Accept(limit) => {
                let asked = engine.asked_limit().filter(|asked| asked.limit == limit);
                stock.of_limit(asked.ok_or(NOT_ASKED)?.first_day_kept)
            }
        })
    }

    async fn carry_out(self, engine: &Engine) -> Result<(), StorageError> {
        match self {
            Self::Keep { seconds } => engine.decide_retention(seconds).await,
            Self::KeepAgainFrom(day) => engine.keep_again_from(day).await,
            Self::EmptyBin { before } => engine.empty_bin(before).await,
            Self::Accept(_) => {
                engine.accept_limits().await?;
                engine.maintain().await
            }
        }
    }
}

async fn change(
    State(single): State<SingleSettings>,
    trail: Trail,
    change: Result<Json<Change>, JsonRejection>,
) -> Response {
    let engine = &*single.engine;
    let (change, order) = match change {
        Ok(Json(change)) => match change.order(engine) {
            Ok(order) => (change, order),
            Err(why) => return error(StatusCode::BAD_REQUEST, why),
        },
        Err(why) => {
            let why = format!(
                "{}. vtsingle has no other settings: the others apply only to a cluster",
                why.body_text()
            );
            return error(StatusCode::BAD_REQUEST, why);
        }
    };
    let effect = match order.effect(engine) {
        Ok(effect) => effect,
        Err(why) => return error(StatusCode::BAD_REQUEST, why),
    };
    if change.dry_run {
        trail.changes_nothing();
        return Json(json!({ "settings": settings_json(&single), "effect": effect })).into_response();
    }
    trail.detail("effect", &effect);
    tracing::warn!("an operator is changing the settings. {effect}");
    match order.carry_out(engine).await {
        Ok(()) => Json(settings_json(&single)).into_response(),
        Err(why) => error(StatusCode::SERVICE_UNAVAILABLE, why),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::store::testing::{TODAY, config, environment, message, spans, write};
    use common::time::{NANOS_PER_DAY, UnixNanos};

    const DAY: u64 = 86_400;

    fn single(engine: &Arc<Engine>) -> SingleSettings {
        SingleSettings::new(engine.clone(), Some(SocketAddr::from(([0; 4], 10_428))))
    }

    async fn asked(engine: &Arc<Engine>, body: &str) -> (StatusCode, Value) {
        let change = serde_json::from_str(body).unwrap();
        let answer = super::change(State(single(engine)), Trail::default(), Ok(Json(change))).await;
        let status = answer.status();
        let bytes = axum::body::to_bytes(answer.into_body(), 1 << 20).await.unwrap();
        (status, serde_json::from_slice(&bytes).unwrap())
    }

    #[tokio::test]
    async fn a_shorter_flag_is_shown_and_accepted() {
        let dir = tempfile::tempdir().unwrap();
        let open = |flag: &str| Engine::open_in(config(dir.path(), &[flag]), environment()).unwrap();
        let engine = open("--retentionPeriod=30d");
        let old = spans(0, 10, 2).map(|mut span| {
            span.start = UnixNanos(span.start.0 - 20 * NANOS_PER_DAY);
            span
        });
        write(&engine, message("shop", old)).await.unwrap();
        engine.force_flush().await.unwrap();
        drop(engine);
        let engine = open("--retentionPeriod=3d");
        let waiting = waiting(&single(&engine));
        assert_eq!(waiting.len(), 1);
        assert_eq!(
            waiting[0].accept,
            "vtctl settings retention=3d --yes --addr 127.0.0.1:10428"
        );
        let deleted = format!("Spans that started before {} will be deleted: 10 of", Date(TODAY - 3));
        assert!(waiting[0].effect.contains(&deleted), "{waiting:?}");
        let (status, answer) = asked(&engine, r#"{"retention":"3d","dry_run":true}"#).await;
        assert_eq!((status, &answer["effect"]), (StatusCode::OK, &json!(waiting[0].effect)));
        assert_eq!(engine.retention().now, 30 * DAY);
        let (status, answer) = asked(&engine, r#"{"retention":"3d"}"#).await;
        assert_eq!((status, &answer["waiting"]), (StatusCode::OK, &json!([])));
        assert_eq!((engine.retention().now, engine.view().blocks().count()), (3 * DAY, 0));
        let binned = &answer["bin"][0];
        assert_eq!(binned["first_day"], Date(TODAY - 20).to_string());
        assert_eq!(
            binned["until"],
            format!("{}T00:00:00Z", Date(TODAY + 1)),
            "12 hours after noon"
        );
        assert_eq!(
            binned["undo"],
            "vtctl settings retention=20d --yes --addr 127.0.0.1:10428"
        );
        let (_, answer) = asked(&engine, r#"{"retention":"20d","dry_run":true}"#).await;
        assert!(
            answer["effect"]
                .to_string()
                .contains("Spans in the trash will be restored: 10."),
            "{answer}"
        );
        let (_, answer) = asked(&engine, r#"{"bin":"empty"}"#).await;
        assert_eq!((&answer["bin"], engine.stats().partitions), (&json!([]), 0));
    }

    #[tokio::test]
    async fn what_a_single_node_does_not_have_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let engine = Engine::open_in(config(dir.path(), &[]), environment()).unwrap();
        for wrong in [
            "{}",
            r#"{"retention":"5h"}"#,
            r#"{"kept_from":"2100-01-01"}"#,
            r#"{"max_disk_usage_percent":90}"#,
            r#"{"retention":"3d","max_disk_usage_percent":90}"#,
        ] {
            let (status, answer) = asked(&engine, wrong).await;
            assert_eq!(status, StatusCode::BAD_REQUEST, "{wrong}: {answer}");
        }
        assert!(serde_json::from_str::<Change>(r#"{"replication_factor":2}"#).is_err());
    }
}
