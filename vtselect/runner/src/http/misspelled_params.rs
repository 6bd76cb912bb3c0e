//! Finds ignored parameters that a request has misspelled, or that are meant to filter. Other unknown ones are no mistake,
//! because clients routinely send parameters that only tune another backend.

use common_base::similar_names::similarity;
use common_plan::contract::{CaveatReason, QueryCaveats};
use std::cell::RefCell;
use std::collections::BTreeSet;

/// An unread name that is at least this similar to a missing one is taken for a typo.
const MIN_SIMILARITY: f64 = 0.8;
/// These bound the time for comparing names.
const MAX_NAMES: usize = 64;
const MAX_NAME_BYTES: usize = 64;

/// Each list has the names that the APIs for traces give to one filter. A name with a dot is that of an attribute.
const FILTER_NAMES: [&[&str]; 9] = [
    &["service", "serviceName", "service_name"],
    &["operation", "operationName", "spanName", "name"],
    &["tags", "tag", "annotationQuery"],
    &["start", "since"],
    &["minDuration"],
    &["maxDuration"],
    &["error"],
    &["kind"],
    &["status"],
];
/// Grafana sends this to endpoints that have no time range.
const ROUTINELY_IGNORED: &str = "start";

#[derive(Default)]
struct ParamNames {
    sent: BTreeSet<String>,
    read: BTreeSet<String>,
}

tokio::task_local! {
    static NAMES: RefCell<ParamNames>;
}

pub(super) fn record_sent(name: &str) {
    _ = NAMES.try_with(|names| insert(&mut names.borrow_mut().sent, name));
}

pub(super) fn record_read(name: &str) {
    _ = NAMES.try_with(|names| insert(&mut names.borrow_mut().read, name));
}

fn insert(names: &mut BTreeSet<String>, name: &str) {
    if names.len() < MAX_NAMES && name.len() <= MAX_NAME_BYTES {
        names.insert(name.to_owned());
    }
}

/// Runs the handler of a request. Also returns a caveat for each parameter that it has ignored, if that is a filter, or if
/// the handler looked in vain for a similar one.
pub(super) async fn watch_params<T>(handler: impl Future<Output = T>) -> (T, QueryCaveats) {
    let watched = async { (handler.await, NAMES.with(RefCell::take)) };
    let (output, ParamNames { sent, read }) = NAMES.scope(RefCell::default(), watched).await;
    let caveats = QueryCaveats::default();
    for ignored in sent.difference(&read) {
        let Some(advice) = advise(ignored, &sent, &read) else {
            continue;
        };
        let message = format!("the parameter {ignored:?} is ignored: {advice}");
        caveats.add(CaveatReason::NoEffect, &message);
    }
    (output, caveats)
}

/// Returns `None` unless the ignored parameter is probably a mistake.
fn advise(ignored: &str, sent: &BTreeSet<String>, read: &BTreeSet<String>) -> Option<String> {
    let synonyms = FILTER_NAMES.into_iter().find(|names| names.contains(&ignored));
    let score = |missing: &str| match synonyms {
        Some(names) if names.contains(&missing) => 1.0,
        // Tempo's API is the only one that abbreviates this name.
        _ if (ignored, missing) == ("query", "q") => 1.0,
        _ => similarity(ignored, missing),
    };
    let scored = read.difference(sent).map(|missing| (score(missing), missing));
    let best = scored.max_by(|a, b| a.0.total_cmp(&b.0));
    if let Some((_, missing)) = best.filter(|(score, _)| *score >= MIN_SIMILARITY) {
        return Some(format!("did you mean {missing}?"));
    }
    if ignored == ROUTINELY_IGNORED || synonyms.is_none() && !ignored.contains('.') {
        return None;
    }
    let mut languages = Vec::from(["tags", "q", "query", "annotationQuery"]);
    languages.retain(|name| read.contains(*name));
    // Some of these exclude each other.
    let language = languages
        .iter()
        .find(|name| sent.contains(**name))
        .or(languages.first());
    Some(match language {
        Some(name) => format!("put the condition into the parameter {name}"),
        None => "this endpoint has no such filter".to_owned(),
    })
}
