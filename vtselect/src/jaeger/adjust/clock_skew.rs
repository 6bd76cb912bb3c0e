//! Clock skew adjustment. If a child span does not fit within its parent and the two ran on different hosts, their
//! clocks disagree. The child is then centered in its parent, or only gets a warning if the shift would exceed the
//! limit.

use super::add_warning;
use common_model::ids::SpanId;
use common_model::span::{Resource, Span};
use common_model::time::UnixNanos;
use common_model::value::{AttrValue, find};
use hashbrown::HashMap;
use std::sync::Arc;
use std::time::Duration;
use vtselect_go_formats::duration;

/// Shifts timestamps by at most `max`; zero only adds warnings. Returns true if every span is reachable from a root.
/// Spans that are their own ancestors are left unchanged.
pub(crate) fn correct(spans: &mut [Span], max: Duration) -> bool {
    let max = i64::try_from(max.as_nanos()).unwrap_or(i64::MAX);
    let tree = ClockSkewTree::from_spans(spans);
    for index in &tree.duplicates {
        add_warning_at(spans, *index, || {
            "duplicate span IDs; skipping clock skew adjustment".to_owned()
        });
    }
    for (index, parent) in &tree.orphans {
        let text = || format!("parent span ID={parent} is not in the trace; skipping clock skew adjustment");
        add_warning_at(spans, *index, text);
    }
    let hosts = span_hosts(spans);
    let host = |index: usize| hosts.get(index).map_or("", |host| host.as_ref());
    let mut reached = 0;
    let mut stack: Vec<PendingSpan> = tree
        .roots
        .iter()
        .map(|root| PendingSpan {
            index: *root,
            parent: None,
            skew: 0,
        })
        .collect();
    while let Some(PendingSpan {
        index,
        parent,
        mut skew,
    }) = stack.pop()
    {
        reached += 1;
        if let Some(parent) = parent
            && (host(index) != host(parent) || host(index).is_empty())
        {
            skew = skew_between(spans, index, parent);
        }
        shift(spans, index, skew, max);
        let children = tree.children.get(index).into_iter().flatten();
        stack.extend(children.map(|child| PendingSpan {
            index: *child,
            parent: Some(index),
            skew,
        }));
    }
    reached == spans.len()
}

/// A span that is still to be visited, with the clock skew of its parent's host in nanoseconds.
struct PendingSpan {
    index: usize,
    parent: Option<usize>,
    skew: i64,
}

/// Parent-child relations, as indexes into the span list. If several spans have the same id, the first one is used.
#[derive(Default)]
struct ClockSkewTree {
    roots: Vec<usize>,
    children: Vec<Vec<usize>>,
    duplicates: Vec<usize>,
    orphans: Vec<(usize, SpanId)>,
}

impl ClockSkewTree {
    fn from_spans(spans: &[Span]) -> Self {
        let mut tree = Self {
            children: vec![Vec::new(); spans.len()],
            ..Self::default()
        };
        let mut index_by_id = HashMap::with_capacity(spans.len());
        for (index, span) in spans.iter().enumerate() {
            match index_by_id.entry(span.span_id) {
                hashbrown::hash_map::Entry::Occupied(_) => tree.duplicates.push(index),
                hashbrown::hash_map::Entry::Vacant(entry) => {
                    entry.insert(index);
                }
            }
        }
        for (index, span) in spans.iter().enumerate() {
            if index_by_id.get(&span.span_id) != Some(&index) {
                continue;
            }
            let Some(parent) = span.parent_span_id else {
                tree.roots.push(index);
                continue;
            };
            match index_by_id
                .get(&parent)
                .and_then(|parent| tree.children.get_mut(*parent))
            {
                Some(siblings) => siblings.push(index),
                None => {
                    tree.orphans.push((index, parent));
                    tree.roots.push(index);
                }
            }
        }
        tree
    }
}

/// Returns the host of each span, or an empty string if its resource does not name one.
fn span_hosts(spans: &[Span]) -> Vec<Arc<str>> {
    let mut cache: Vec<(&Arc<Resource>, Arc<str>)> = Vec::new();
    let mut hosts = Vec::with_capacity(spans.len());
    for span in spans {
        // Spans of the same resource are usually adjacent.
        let seen = cache
            .iter()
            .rev()
            .take(16)
            .find(|(resource, _)| Arc::ptr_eq(resource, &span.resource));
        let host = match seen {
            Some((_, host)) => host.clone(),
            None => {
                let host = resource_host(&span.resource);
                cache.push((&span.resource, host.clone()));
                host
            }
        };
        hosts.push(host);
    }
    hosts
}

fn resource_host(resource: &Resource) -> Arc<str> {
    let text = |value: &AttrValue| match value {
        AttrValue::Str(text) => text.clone(),
        _ => Arc::default(),
    };
    if let Some(id) = find(&resource.attributes, "host.id") {
        return text(id);
    }
    match find(&resource.attributes, "host.ip") {
        Some(AttrValue::Str(address)) => return address.clone(),
        Some(AttrValue::Array(addresses)) => {
            if let Some(first) = addresses.first() {
                return first.to_text().into();
            }
        }
        _ => {}
    }
    find(&resource.attributes, "host.name").map(text).unwrap_or_default()
}

/// Returns the offset to add to the child's timestamps, in nanoseconds.
fn skew_between(spans: &[Span], child: usize, parent: usize) -> i64 {
    let (Some(child), Some(parent)) = (spans.get(child), spans.get(parent)) else {
        return 0;
    };
    let nanos = |time: UnixNanos| i128::from(time.0);
    let child_start = nanos(child.start);
    let child_end = nanos(child.end);
    let parent_start = nanos(parent.start);
    let parent_end = nanos(parent.end);
    let slack = (parent_end - parent_start) - (child_end - child_start);
    let skew = if slack < 0 {
        // The child ran longer than its parent, so we only know that it did not start earlier.
        (parent_start - child_start).max(0)
    } else if child_start >= parent_start && child_end <= parent_end {
        0
    } else {
        parent_start + slack / 2 - child_start
    };
    i64::try_from(skew).unwrap_or(0)
}

fn shift(spans: &mut [Span], index: usize, skew: i64, max: i64) {
    let Some(span) = spans.get_mut(index).filter(|_| skew != 0) else {
        return;
    };
    let delta = duration::format(skew);
    if max == 0 {
        add_warning(
            span,
            format!("clock skew adjustment disabled; not applying calculated delta of {delta}"),
        );
    } else if skew.unsigned_abs() > max.unsigned_abs() {
        let max = duration::format(max);
        add_warning(
            span,
            format!("max clock skew adjustment delta of {max} exceeded; not applying calculated delta of {delta}"),
        );
    } else {
        span.start.0 = span.start.0.saturating_add_signed(skew);
        span.end.0 = span.end.0.saturating_add_signed(skew);
        for event in &mut span.events {
            event.time.0 = event.time.0.saturating_add_signed(skew);
        }
        add_warning(span, format!("This span's timestamps were adjusted by {delta}"));
    }
}

fn add_warning_at(spans: &mut [Span], index: usize, text: impl FnOnce() -> String) {
    if let Some(span) = spans.get_mut(index) {
        add_warning(span, text());
    }
}
