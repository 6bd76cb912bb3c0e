//! `status`: whether the store is well, for those who look after it. It changes nothing: orders are given with `vtctl`.

use super::UiApi;
use super::call::Call;
use super::counters::Counters;
use super::edges::edges;
use super::growth::Sizes;
use super::stores::{Node, Stores, days};
use crate::query::KeeperReport;
use axum::extract::State;
use axum::{Extension, Json};
use common::access::{Right, Visitor};
use common::cluster::{BinFigures, Copies};
use common::date::Date;
use common::telemetry::Metrics;
use common::time::UnixNanos;
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A rate is measured over at least so long, and over no longer than the greatest.
const LEAST: Duration = Duration::from_secs(1);
const GREATEST: Duration = Duration::from_secs(60);

#[derive(Serialize)]
pub(super) struct Status {
    version: &'static str,
    /// New spans; `null` while no store tells them from those that it fetches from others
    spans_per_second: Option<f64>,
    #[serde(flatten)]
    counters: Counters,
    retention_days: Option<f64>,
    times: Times,
    /// `null` where no node has a span in it
    bin: Option<Bin>,
    nodes: Vec<Node>,
    /// Copies of parts of the spans that are still to be made because there are too few, or to change places
    copies_to_make: usize,
    copies_to_move: usize,
    warnings: Vec<Warning>,
}

/// How far back the tenant's spans go, in nanoseconds since 1970. Both are `null` where there is no span.
#[derive(Serialize, Default)]
struct Times {
    earliest: Option<String>,
    latest: Option<String>,
    /// Why this cannot be said now
    error: Option<String>,
}

/// Days that are out of sight and not deleted yet, of all tenants and nodes: each copy counts.
#[derive(Serialize)]
struct Bin {
    first_day: String,
    last_day: String,
    spans: u64,
    bytes: u64,
    /// When the first of them are deleted, in nanoseconds since 1970
    until: String,
}

impl Bin {
    fn of(nodes: &[Node]) -> Option<Self> {
        let all = nodes
            .iter()
            .filter_map(|node| node.store?.bin)
            .reduce(BinFigures::and)?;
        Some(Self {
            first_day: Date(all.first_day).to_string(),
            last_day: Date(all.last_day).to_string(),
            spans: all.spans,
            bytes: all.bytes,
            until: UnixNanos::from_secs(all.until).0.to_string(),
        })
    }
}

/// Something to look after, with the heading of `docs/runbooks.md` that says how.
#[derive(Serialize)]
struct Warning {
    text: String,
    runbook: &'static str,
}

/// `GET /select/ui/status`.
pub(super) async fn status(
    State(api): State<Arc<UiApi>>,
    visitor: Option<Extension<Visitor>>,
    call: Call,
) -> Json<Status> {
    let (times, (stores, spans_per_second), reports) = tokio::join!(times(&api, &call), measured(&api), reports(&api));
    let is_admin = visitor.is_none_or(|visitor| visitor.may(Right::Admin));
    let counters = api.program.metrics.as_ref().map(Metrics::render).unwrap_or_default();
    Json(Status {
        version: env!("CARGO_PKG_VERSION"),
        spans_per_second,
        counters: Counters::read(&counters),
        retention_days: api.program.retention(None).map(days),
        times,
        bin: Bin::of(&stores.nodes),
        copies_to_make: stores.copies.to_copy,
        copies_to_move: stores.copies.to_move,
        warnings: of_copies(&stores.copies)
            .into_iter()
            .chain(stores.nodes.iter().flat_map(of_node))
            .chain(bucket_warnings(&reports, is_admin))
            .collect(),
        nodes: stores.nodes,
    })
}

/// That they cannot be had now takes nothing else away.
async fn times(api: &UiApi, call: &Call) -> Times {
    match edges(api, call).await {
        Ok(edges) => Times {
            earliest: edges.map(|edges| edges.earliest.to_string()),
            latest: edges.map(|edges| edges.latest.to_string()),
            error: None,
        },
        Err(error) => Times {
            error: Some(error.message),
            ..Times::default()
        },
    }
}

/// The stores, and how many new spans they took a second.
async fn measured(api: &UiApi) -> (Stores, Option<f64>) {
    let earlier = api.earlier.lock().clone().filter(|sizes| sizes.age() < GREATEST);
    let earlier = match earlier {
        Some(sizes) => sizes,
        None => Sizes::of(&Stores::look(&api.program).await),
    };
    tokio::time::sleep(LEAST.saturating_sub(earlier.age())).await;
    let stores = Stores::look(&api.program).await;
    let now = Sizes::of(&stores);
    let rate = now.rate_since(&earlier);
    *api.earlier.lock() = Some(now);
    (stores, rate)
}

/// What is wrong with the copies of spans, the worst only: one follows from the other.
fn of_copies(copies: &Copies) -> Option<Warning> {
    let (lost, unreadable, short) = (copies.lost.len(), copies.unreadable.len(), copies.short_slots().len());
    let (runbook, parts, what) = match (lost, unreadable, short) {
        (0, 0, 0) => return None,
        (0, 0, parts) => ("VtUnderReplicated", parts, "are under-replicated"),
        (0, parts, _) => ("VtPartialAnswers", parts, "cannot be read: no replica is in sync"),
        (parts, _, _) => ("VtSpansLost", parts, "have lost all their replicas"),
    };
    let text = match parts {
        1 => format!("spans in 1 slot {what}"),
        _ => format!("spans in {parts} slots {what}"),
    };
    Some(Warning { text, runbook })
}

async fn reports(api: &UiApi) -> Vec<KeeperReport> {
    match api.runner.keepers() {
        Some(keepers) => keepers.reports_within(LEAST).await,
        None => Vec::new(),
    }
}

/// One warning for each distinct message about the bucket. Only admins get its text, which may name hosts and access keys.
fn bucket_warnings(reports: &[KeeperReport], is_admin: bool) -> Vec<Warning> {
    let mut nodes_by_message: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for node in reports {
        let Some(bucket) = node.report.as_ref().ok().and_then(|report| report.bucket.as_ref()) else {
            continue;
        };
        let error = bucket.trouble.as_ref().map(|error| {
            if is_admin {
                format!("bucket {}: {error}", bucket.url)
            } else {
                "object storage has a problem, and queries of older data may fail; an admin can see the cause here"
                    .to_owned()
            }
        });
        let warnings = bucket.warnings.iter().filter(|_| is_admin).cloned();
        for message in error.into_iter().chain(warnings) {
            nodes_by_message.entry(message).or_default().push(&node.name);
        }
    }
    let warning = |(message, nodes): (String, Vec<&str>)| Warning {
        text: match nodes.join(", ").as_str() {
            "" => message,
            nodes => format!("{message} (reported by {nodes})"),
        },
        runbook: "VtBucketFailing",
    };
    nodes_by_message.into_iter().map(warning).collect()
}

/// The disk is full within so many days.
const SOON: f64 = 3.0;

fn of_node(node: &Node) -> Vec<Warning> {
    let of = |what: String| match node.name.as_str() {
        "" => what,
        name => format!("{name}: {what}"),
    };
    let mut found = Vec::new();
    let mut warn = |runbook, what: String| {
        found.push(Warning {
            text: of(what),
            runbook,
        })
    };
    if !node.is_live {
        warn("VtStorageNodeAway", "the node is not responding".to_owned());
    } else if !node.is_in_sync {
        warn(
            "VtOutOfSync",
            "the node has stale replicas and is catching up".to_owned(),
        );
    }
    let Some(store) = node.store else { return found };
    if store.is_read_only {
        warn(
            "VtReadOnly",
            "the disk is nearly full: new spans are rejected".to_owned(),
        );
    } else if let Some(days) = node.days_until_full.filter(|days| *days < SOON) {
        warn("VtDiskFullSoon", format!("the disk will be full in {days:.1} days"));
    }
    if store.damaged > 0 {
        warn(
            "VtDataDamaged",
            format!("{} parts of the store cannot be read", store.damaged),
        );
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::cluster::{Slot, SlotSet, StoreFigures};

    fn assert_runbooks(warnings: &[Warning]) {
        let runbooks = include_str!("../../../docs/runbooks.md");
        for Warning { runbook, .. } in warnings {
            assert!(runbooks.contains(&format!("\n## {runbook}\n")), "{runbook}");
        }
    }

    #[test]
    fn each_warning_names_a_runbook_that_there_is() {
        let store = StoreFigures {
            damaged: 1,
            ..StoreFigures::default()
        };
        let away = Node {
            name: "a:1".to_owned(),
            store: Some(StoreFigures {
                is_read_only: true,
                ..store
            }),
            ..Node::default()
        };
        let behind = Node {
            is_live: true,
            store: Some(store),
            days_until_full: Some(1.0),
            ..away.clone()
        };
        let well = Node {
            is_live: true,
            is_in_sync: true,
            ..Node::default()
        };
        let found: Vec<Warning> = [away, behind, well].iter().flat_map(of_node).collect();
        assert_eq!(found.len(), 6);
        assert!(found.iter().all(|warning| warning.text.starts_with("a:1: ")));
        assert_runbooks(&found);
    }

    #[test]
    fn of_copies_that_are_missing_the_worst_is_said() {
        let mut copies = Copies::default();
        assert!(of_copies(&copies).is_none());
        let mut slots = SlotSet::new();
        slots.insert(Slot(3));
        copies.short.insert(Default::default(), slots.clone());
        let short = of_copies(&copies).unwrap();
        copies.unreadable = slots.clone();
        let unreadable = of_copies(&copies).unwrap();
        copies.lost = slots;
        let found = [short, unreadable, of_copies(&copies).unwrap()];
        let texts = found.each_ref().map(|warning| warning.text.as_str());
        assert_eq!(texts[0], "spans in 1 slot are under-replicated");
        assert!(texts[1].contains("cannot be read") && texts[2].contains("lost all their replicas"));
        assert_runbooks(&found);
    }
}
