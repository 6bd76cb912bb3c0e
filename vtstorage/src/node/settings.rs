//! `/cluster/settings`: what holds for the whole cluster, and changing it.

use super::answers::{Status, error, from_state, not_done};
use super::bin::{self, BinOrder};
use super::effect::{self, Stock};
use super::lifecycle;
use super::waiting::{self, Item, ToldWaiting};
use crate::cluster::{ClusterNode, MOST_COPIES, ProposeError};
use crate::engine::store::Engine;
use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use common::audit::Trail;
use common::cluster::{ClusterState, Command, DiskLimit, GivenFlags, NodeId, Refused, Settings, Waiting, apply};
use common::config::{ByteSize, Period};
use common::date::Date;
use common::time::UnixNanos;
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a cluster that has just been made, or upgraded, may take to find out that all its nodes know a command.
const UNDERSTANDING: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(100);

/// The path.
pub(super) fn settings_router() -> Router<Status> {
    Router::new().route("/cluster/settings", get(settings).post(change_settings))
}

pub(super) fn settings_json(state: &ClusterState) -> Value {
    let settings = &state.settings;
    let mut answer = json!({
        "replication_factor": settings.replication_factor,
        "slots": settings.slots,
        "retention_seconds": settings.retention_seconds,
        "today": state.today.map(|day| Date(day).to_string()),
        "kept_from": Date(state.oldest_day).to_string(),
    });
    lifecycle::add_effective_values(&mut answer, state);
    lifecycle::add_closing(&mut answer, &state.keeping, state.today);
    answer
}

/// Flags that have no effect: the retention and replication flags of this node, and the lifecycle flags of any member.
pub(super) fn differing(flags: GivenFlags, state: &ClusterState) -> Vec<String> {
    let mut all = differing_own(flags, &state.settings);
    all.extend(lifecycle::differing_flags(state));
    all
}

/// Flags of this node that differ from the cluster's settings.
fn differing_own(flags: GivenFlags, settings: &Settings) -> Vec<String> {
    let copies = flags
        .replication_factor
        .filter(|copies| *copies != settings.replication_factor);
    let copies = copies.map(|copies| {
        format!(
            "--replicationFactor={copies}, but the cluster's is {}",
            settings.replication_factor
        )
    });
    let retention = flags
        .retention_seconds
        .filter(|seconds| *seconds != settings.retention_seconds);
    let retention = retention.map(|seconds| {
        format!(
            "--retentionPeriod={}, but the cluster's is {}",
            Period::from_secs(seconds),
            Period::from_secs(settings.retention_seconds)
        )
    });
    copies.into_iter().chain(retention).collect()
}

/// What waits for an operator, with what it would do to the spans of this node.
pub(super) fn all_waiting(status: &Status, state: &ClusterState) -> Vec<Item> {
    waiting::of_cluster(state, &Stock::of_node(&status.engine, state))
}

/// What the log has of the settings.
#[derive(Default)]
pub(super) struct Told {
    settings: Option<Settings>,
    differing: Vec<String>,
    waiting: ToldWaiting,
}

impl Told {
    /// Logs settings that have changed, flags of this node that differ from them, and what waits for an operator.
    pub(super) fn tell(&mut self, state: &ClusterState, node: NodeId, flags: GivenFlags, engine: &Engine) {
        self.waiting
            .tell(&waiting::of_cluster(state, &Stock::of_node(engine, state)));
        let settings = &state.settings;
        if self.settings.as_ref().is_some_and(|before| before != settings) {
            let (copies, retention) = (
                settings.replication_factor,
                Period::from_secs(settings.retention_seconds),
            );
            tracing::info!(copies, %retention, "the settings of the cluster have changed");
        }
        self.settings = Some(settings.clone());
        // Until the cluster knows the flags that this node was started with, it may yet take them over.
        let own = state.member(node).filter(|member| member.given == Some(flags));
        // What waits was said already, with its way out.
        let differing = match own {
            Some(own) if own.asked.waiting().next().is_none() => differing_own(flags, settings),
            _ => Vec::new(),
        };
        if differing != self.differing {
            for flag in &differing {
                tracing::warn!("a flag of this node differs from the cluster settings, which take precedence: {flag}");
            }
            self.differing = differing;
        }
    }
}

async fn settings(State(status): State<Status>) -> Response {
    from_state(&status, |state| with_waiting(&status, state))
}

/// The settings, and beside them what flags ask for instead, and what is in the bin.
fn with_waiting(status: &Status, state: &ClusterState) -> Value {
    let mut answer = settings_json(state);
    answer["waiting"] = json!(all_waiting(status, state));
    answer["bin"] = json!(bin::of_cluster(state, &status.engine));
    answer
}

/// What is asked for: one setting at a time.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Change {
    replication_factor: Option<u8>,
    /// As `--retentionPeriod` takes it
    retention: Option<String>,
    /// The day that age is counted from, where the clocks have jumped and nothing else confirms it
    today: Option<String>,
    /// The first day that is kept, where a disk had no room for it
    kept_from: Option<String>,
    /// Deletes the days in the bin before their time
    bin: Option<BinOrder>,
    /// Accepts what a flag asks for: days are deleted until so much of the disk is in use
    max_disk_usage_percent: Option<u8>,
    /// The same of the space that spans take
    max_disk_space_usage_bytes: Option<ByteSize>,
    /// Only say what would come of it
    dry_run: bool,
}

impl Change {
    /// What it comes to; `clock` is the day that it is by this node's.
    fn command(&self, now: &ClusterState, clock: u32) -> Result<Command, String> {
        let mut asked = [
            self.replication_factor.map(|copies| of_copies(copies, now)),
            self.retention.as_deref().map(of_retention),
            self.today.as_deref().map(|today| of_today(today, now, clock)),
            self.kept_from.as_deref().map(|from| of_kept_from(from, now)),
            self.bin.map(|BinOrder::Empty| {
                Ok(Command::EmptyBin {
                    before: now.first_day_of_all(),
                })
            }),
            self.max_disk_usage_percent
                .map(|percent| of_limit(DiskLimit::Percent(percent), now)),
            self.max_disk_space_usage_bytes
                .map(|bytes| of_limit(DiskLimit::Bytes(bytes.bytes()), now)),
        ]
        .into_iter()
        .flatten();
        match (asked.next(), asked.next()) {
            (Some(command), None) => command,
            _ => Err(
                "specify one of replication_factor, retention, today, kept_from, bin, max_disk_usage_percent and \
                 max_disk_space_usage_bytes"
                    .into(),
            ),
        }
    }
}

fn of_copies(copies: u8, now: &ClusterState) -> Result<Command, String> {
    if copies > MOST_COPIES {
        return Err(format!("a replication factor of {copies} is more than {MOST_COPIES}"));
    }
    // Also nodes of the first release know it.
    Ok(Command::SetSettings(Settings {
        replication_factor: copies,
        ..now.settings.clone()
    }))
}

fn of_retention(retention: &str) -> Result<Command, String> {
    let seconds = retention_seconds(retention)?;
    Ok(Command::SetRetention { seconds })
}

/// Reads a retention as `--retentionPeriod` takes it.
pub(super) fn retention_seconds(text: &str) -> Result<u64, String> {
    let retention = Period::parse_months(text).map_err(|error| error.to_string())?;
    match retention < Period::from_days(1) {
        true => Err(format!("a retention of {retention} is less than a day")),
        false => Ok(retention.as_duration().as_secs()),
    }
}

pub(super) fn day_of(text: &str) -> Result<u32, String> {
    let date = text.parse::<Date>();
    date.map(|date| date.0).map_err(|error| error.to_string())
}

fn of_today(today: &str, now: &ClusterState, clock: u32) -> Result<Command, String> {
    let (day, known) = (day_of(today)?, now.today.unwrap_or(0).max(clock));
    match day > known.saturating_add(1) {
        // All spans would be deleted. The leader refuses it when it comes from another node.
        true => Err(wrong_day(day, known)),
        false => Ok(Command::SetToday { day, is_jump: true }),
    }
}

fn of_kept_from(from: &str, now: &ClusterState) -> Result<Command, String> {
    let from = day_of(from)?;
    match from > now.oldest_day {
        true => Err(not_kept_from(from, now.oldest_day)),
        false => Ok(Command::KeepAgainFrom(from)),
    }
}

/// Limits are set by flags: here one is accepted that a node asks for.
fn of_limit(limit: DiskLimit, now: &ClusterState) -> Result<Command, String> {
    let is_asked = |waiting: &Waiting| matches!(waiting, Waiting::DiskLimit { limit: asked, .. } if *asked == limit);
    match now.waiting().keys().any(is_asked) {
        true => Ok(Command::AcceptLimit(limit)),
        false => Err(NOT_ASKED.into()),
    }
}

/// For whoever takes a limit of the disk for a setting.
pub(super) const NOT_ASKED: &str = "no storage node is waiting for confirmation of this limit. Set disk limits with the flags \
     --retention.maxDiskUsagePercent and --retention.maxDiskSpaceUsageBytes; they need confirmation here only if they \
     would delete spans immediately";

fn wrong_day(day: u32, today: u32) -> String {
    let (day, today) = (Date(day).to_string(), Date(today).to_string());
    Refused::WrongDay { day, today }.to_string()
}

pub(super) fn not_kept_from(day: u32, oldest: u32) -> String {
    let (day, oldest) = (Date(day), Date(oldest));
    format!(
        "spans from {oldest} on are kept, and kept_from={day} would not delete any. It applies to partitions before \
         {oldest} that were dropped because a disk was full: it restores them from the trash and accepts late spans \
         for them again. To delete spans, shorten the retention"
    )
}

async fn change_settings(
    State(status): State<Status>,
    trail: Trail,
    change: Result<Json<Change>, JsonRejection>,
) -> Response {
    let change = match change {
        Ok(Json(change)) => change,
        Err(why) => return error(StatusCode::BAD_REQUEST, why.body_text()),
    };
    if status.cluster.state().is_none() {
        return error(
            StatusCode::SERVICE_UNAVAILABLE,
            "this node has not joined a cluster yet",
        );
    }
    // Some commands carry all settings: from a node that is behind, they would undo what others have changed.
    let state = match status.cluster.newest_state().await {
        Ok(state) => state,
        Err(why) => return error(StatusCode::SERVICE_UNAVAILABLE, why),
    };
    let command = match change.command(&state, UnixNanos::now().day()) {
        Ok(command) => command,
        Err(why) => return error(StatusCode::BAD_REQUEST, why),
    };
    let mut next = Some(ClusterState::clone(&state));
    if let Err(refused) = apply(&mut next, &command) {
        return error(StatusCode::BAD_REQUEST, refused);
    }
    let next = next.unwrap_or_else(|| ClusterState::clone(&state));
    let effect = effect_of(&command, &state, &next, &Stock::of_node(&status.engine, &state));
    trail.detail("effect", &effect);
    if change.dry_run {
        trail.changes_nothing();
        return Json(json!({ "settings": settings_json(&next), "effect": effect })).into_response();
    }
    match propose(&status.cluster, command).await {
        Ok(_) => Json(with_waiting(&status, &next)).into_response(),
        Err(ProposeError::Refused(why)) => error(StatusCode::BAD_REQUEST, why),
        Err(why) => not_done(why, "`vtctl settings` shows the current settings"),
    }
}

/// Has a command carried out, also in a cluster that was made a moment ago. Gives the version of the state that has it.
pub(super) async fn propose(cluster: &ClusterNode, command: Command) -> Result<u64, ProposeError> {
    let deadline = Instant::now() + UNDERSTANDING;
    loop {
        match cluster.propose(command.clone()).await {
            Err(ProposeError::Refused(Refused::NotAllKnow(_))) if Instant::now() < deadline => sleep(PAUSE).await,
            outcome => return outcome.map(|done| done.applied.version),
        }
    }
}

/// What a command does to the spans, and to those of this node.
fn effect_of(command: &Command, now: &ClusterState, next: &ClusterState, stock: &Stock<'_>) -> String {
    let accepted = match command {
        Command::AcceptLimit(accepted) => accepted,
        Command::EmptyBin { before } => return stock.of_emptying(*before),
        _ => return effect::of_change(now, next, stock),
    };
    let first_day = now.waiting().into_keys().filter_map(|waiting| match waiting {
        Waiting::DiskLimit { limit, first_day_kept } if limit == *accepted => Some(first_day_kept),
        _ => None,
    });
    stock.of_limit(first_day.max().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::state_of;

    const TODAY: u32 = 20_807;
    /// A month later: the cluster was off.
    const CLOCK: u32 = TODAY + 31;

    /// Two nodes that keep spans for a week.
    fn state() -> ClusterState {
        let mut state = Some(state_of(1..=2));
        for command in [
            Command::SetRetention { seconds: 7 * 86_400 },
            Command::SetToday {
                day: TODAY,
                is_jump: true,
            },
            Command::SetOldestDay(TODAY - 3),
        ] {
            apply(&mut state, &command).unwrap();
        }
        state.unwrap()
    }

    /// What a body does.
    fn asked(body: &str) -> Result<String, String> {
        asked_of(state(), Period::from_secs(0), body)
    }

    fn asked_of(before: ClusterState, bin_period: Period, body: &str) -> Result<String, String> {
        let change: Change = serde_json::from_str(body).map_err(|error| error.to_string())?;
        let stock = Stock {
            first_day: before.oldest_day,
            bin: before.bin.clone(),
            bin_period,
            is_cluster: true,
            has_bucket: false,
            tenants: before.tenants.clone(),
            spans_of: Box::new(|days| 17 * days.len() as u64),
        };
        let command = change.command(&before, CLOCK)?;
        let mut after = Some(before.clone());
        apply(&mut after, &command).map_err(|refused| refused.to_string())?;
        Ok(effect_of(&command, &before, &after.unwrap(), &stock))
    }

    #[test]
    fn what_a_change_deletes_is_said_before() {
        for (body, effect) in [
            (
                r#"{"replication_factor":1}"#,
                "The replication factor will be 1 instead of 2. With fewer replicas, fewer failures are enough to \
                 lose spans.",
            ),
            (
                r#"{"replication_factor":3}"#,
                "The replication factor will be 3 instead of 2. More replicas need more disk space and take time to \
                 create. Until there are 3 storage nodes (2 now), each node has one replica.",
            ),
            (r#"{"retention":"30d"}"#, "Spans will be kept for 30d instead of 7d."),
            (
                r#"{"retention":"1d"}"#,
                "Spans will be kept for 1d instead of 7d. Spans that started before 2026-12-18 will be deleted on all \
                 storage nodes immediately, 17 of them on this one. After that, only a backup can restore them.",
            ),
            (
                r#"{"kept_from":"2026-12-13"}"#,
                "Spans from 2026-12-13 on will be accepted again. Permanently deleted spans are not restored.",
            ),
            (
                r#"{"today":"2026-12-20"}"#,
                "Nothing changes: spans are kept for 7d, and 2026-12-17 is the first day that is kept.",
            ),
        ] {
            assert_eq!(asked(body).as_deref(), Ok(effect), "{body}");
        }
        let jump = asked(r#"{"today":"2027-01-20"}"#).unwrap();
        assert!(jump.starts_with(
            "The reference date for retention will be 2027-01-20. Spans that started before 2027-01-12 will"
        ));
    }

    #[test]
    fn what_becomes_of_the_bin_is_said_before() {
        let mut before = state();
        before.bin.follow(TODAY - 6, TODAY - 3, true);
        for (body, effect) in [
            (
                r#"{"retention":"1d"}"#,
                "Spans will be kept for 1d instead of 7d. Spans that started before 2026-12-18 will be deleted on all \
                 storage nodes, 17 of them on this one. They disappear from queries immediately, and stay in the \
                 trash for 12h unless their disk space is needed: until then, you can restore them by reverting the \
                 setting. After that, only a backup can restore them.",
            ),
            (
                r#"{"kept_from":"2026-12-13"}"#,
                "Spans from 2026-12-13 on will be accepted again. Spans in the trash will be restored, 51 of them on \
                 this node. Permanently deleted spans are not restored.",
            ),
            (
                r#"{"bin":"empty"}"#,
                "Spans in the trash that started before 2026-12-17 will be deleted on all storage nodes immediately, \
                 51 of them on this one. After that, only a backup can restore them.",
            ),
        ] {
            let said = asked_of(before.clone(), Period::from_secs(12 * 3_600), body);
            assert_eq!(said.as_deref(), Ok(effect), "{body}");
        }
        assert_eq!(
            asked(r#"{"bin":"empty"}"#).as_deref(),
            Ok("Nothing changes: the trash is empty.")
        );
        assert!(asked(r#"{"bin":"full"}"#).is_err());
    }

    #[test]
    fn what_cannot_be_meant_is_refused_with_the_reason() {
        for (body, part) in [
            (r#"{"replication_factor":17}"#, "more than 16"),
            (r#"{"replication_factor":0}"#, "at least 1"),
            (r#"{"today":"2027-01-22"}"#, "agree that today is 2027-01-20"),
            (r#"{"kept_from":"2026-12-18"}"#, "because a disk was full"),
        ] {
            let refused = asked(body).unwrap_err();
            assert!(refused.contains(part), "{body}: {refused}");
        }
    }

    #[test]
    fn one_setting_is_changed_at_a_time() {
        for wrong in [
            "{}",
            r#"{"slots":5}"#,
            r#"{"retention":"5h"}"#,
            r#"{"retention":"long"}"#,
            r#"{"today":"tomorrow"}"#,
            r#"{"retention":"3d","replication_factor":3}"#,
        ] {
            assert!(asked(wrong).is_err(), "{wrong}");
        }
    }
}
