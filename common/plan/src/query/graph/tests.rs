//! Checks call matching against a naive implementation on random traces, and against the tables in the guides.

use super::*;
use common_model::ids::SpanId;
use common_model::span::SpanKind;
use common_model::span::parents::{ParentRef, separate_shared_ids};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use std::collections::BTreeMap;

const KINDS: [SpanKind; 6] = [
    SpanKind::UNSPECIFIED,
    SpanKind::INTERNAL,
    SpanKind::SERVER,
    SpanKind::CLIENT,
    SpanKind::PRODUCER,
    SpanKind::CONSUMER,
];

fn nodes() -> impl Strategy<Value = Vec<GraphSpan>> {
    let parent = prop_oneof![
        1 => Just(ParentRef::None),
        1 => Just(ParentRef::Missing),
        6 => (0..12u32).prop_map(ParentRef::At),
    ];
    let links = prop_oneof![9 => Just(0), 1 => 1..3u16];
    let node = (parent, select(&KINDS[..]), 1..4u32, 0..3u32, any::<bool>(), links);
    let node = node.prop_map(|(parent, kind, service, peer, is_database, links)| GraphSpan {
        links,
        parent,
        kind,
        service,
        peer,
        peer_is_address: false,
        is_database: is_database && peer != 0 && [SpanKind::CLIENT, SpanKind::PRODUCER].contains(&kind),
    });
    vec(node, 12)
}

/// Call counts by client index, server index and connection type.
type CallCounts = BTreeMap<(Option<u32>, Option<u32>, ConnectionType), u32>;

/// Reference implementation: walks up from each span and collects all its ancestors.
fn naive_calls(trace: &[GraphSpan]) -> CallCounts {
    let mut calls = CallCounts::new();
    let is_outgoing = |node: &GraphSpan| [SpanKind::CLIENT, SpanKind::PRODUCER].contains(&node.kind);
    let is_incoming = |node: &GraphSpan| [SpanKind::SERVER, SpanKind::CONSUMER].contains(&node.kind);
    let parent = |node: &GraphSpan| match node.parent {
        ParentRef::At(index) => Some((index, trace[index as usize])),
        _ => None,
    };
    let crosses_services = |node: &GraphSpan| parent(node).is_some_and(|(_, parent)| parent.service != node.service);
    let mut has_called = Vec::new();
    for (index, node) in (0..).zip(trace) {
        if node.is_database {
            *calls.entry((Some(index), None, ConnectionType::Database)).or_default() += 1;
        }
        if node.links > 0 {
            calls.insert((None, Some(index), ConnectionType::Linked), node.links.into());
        }
        let links = |other: &GraphSpan| other.links > 0 && other.service == node.service;
        let has_senders = node.kind == SpanKind::CONSUMER && trace.iter().any(links);
        if is_incoming(node) && node.parent == ParentRef::None && !has_senders {
            *calls
                .entry((None, Some(index), ConnectionType::FromOutside))
                .or_default() += 1;
        }
        let is_incoming_sibling =
            |other: &GraphSpan| is_incoming(other) && other.parent == node.parent && other.service == node.service;
        let has_no_incoming_sibling = || !trace.iter().any(is_incoming_sibling);
        let Some((_, first)) =
            parent(node).filter(|_| is_incoming(node) || crosses_services(node) && has_no_incoming_sibling())
        else {
            continue;
        };
        let above: Vec<(u32, GraphSpan)> = std::iter::successors(parent(node), |(_, node)| parent(node))
            .take(trace.len())
            .take_while(|(_, above)| above.service == first.service)
            .collect();
        let client = above.iter().position(|(_, above)| is_outgoing(above));
        let end = above
            .iter()
            .position(|(_, above)| is_incoming(above) || !crosses_services(node) && crosses_services(above));
        let caller = match client.filter(|client| end.is_none_or(|end| *client <= end)) {
            Some(client) if above[client].1.is_database => continue,
            Some(client) if !crosses_services(node) && above[..=client].iter().any(|(_, above)| above.links > 0) => {
                continue;
            }
            Some(client) => {
                has_called.push(above[client].0);
                above[client]
            }
            None if crosses_services(node) => above[0],
            None => continue,
        };
        let queued = node.kind == SpanKind::CONSUMER || caller.1.kind == SpanKind::PRODUCER;
        let connection = if queued {
            ConnectionType::Messaging
        } else {
            ConnectionType::Direct
        };
        *calls.entry((Some(caller.0), Some(index), connection)).or_default() += 1;
    }
    for (index, node) in (0..).zip(trace) {
        if is_outgoing(node) && !node.is_database && node.peer != 0 && !has_called.contains(&index) {
            *calls.entry((Some(index), None, ConnectionType::ToOutside)).or_default() += 1;
        }
    }
    calls
}

fn matched_calls(trace: &[GraphSpan]) -> CallCounts {
    let mut calls = CallCounts::new();
    CallMatcher::default().for_each_call(trace, |call| {
        *calls.entry((call.client, call.server, call.connection)).or_default() += 1;
    });
    calls
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn calls_match_the_naive_implementation(trace in nodes()) {
        prop_assert_eq!(matched_calls(&trace), naive_calls(&trace));
    }
}

const A: u32 = 1;
const B: u32 = 2;

fn node(service: u32, kind: SpanKind, parent: ParentRef) -> GraphSpan {
    GraphSpan {
        parent,
        kind,
        service,
        ..GraphSpan::default()
    }
}

#[test]
fn a_caller_is_found_at_any_depth_and_a_cycle_ends_the_search() {
    const DEPTH: u32 = 200;
    for top in [
        node(A, SpanKind::CLIENT, ParentRef::None),
        node(A, SpanKind::INTERNAL, ParentRef::At(DEPTH)),
    ] {
        let mut trace = vec![top];
        trace.extend((0..DEPTH).map(|parent| node(A, SpanKind::INTERNAL, ParentRef::At(parent))));
        trace.extend((0..DEPTH).map(|parent| node(B, SpanKind::SERVER, ParentRef::At(parent))));
        let expected = (0..DEPTH).map(|parent| {
            let caller = if top.is_outgoing() { 0 } else { parent };
            ((Some(caller), Some(DEPTH + 1 + parent), ConnectionType::Direct), 1)
        });
        assert_eq!(matched_calls(&trace), expected.collect::<CallCounts>());
    }
}

#[test]
fn calls_match_the_documented_examples() {
    use ConnectionType::{Database, Direct, FromOutside, Messaging, ToOutside};
    let child = |kind| node(B, kind, ParentRef::At(0));
    let root = |kind| node(A, kind, ParentRef::None);
    let peer = |node: GraphSpan, is_database| GraphSpan {
        peer: 7,
        is_database,
        ..node
    };
    let inner = node(A, SpanKind::INTERNAL, ParentRef::At(0));
    for (trace, expected) in [
        (
            vec![root(SpanKind::CLIENT), child(SpanKind::SERVER)],
            vec![(Some(0), Some(1), Direct)],
        ),
        (
            vec![root(SpanKind::PRODUCER), child(SpanKind::CONSUMER)],
            vec![(Some(0), Some(1), Messaging)],
        ),
        (
            vec![peer(root(SpanKind::CLIENT), true)],
            vec![(Some(0), None, Database)],
        ),
        (vec![root(SpanKind::SERVER)], vec![(None, Some(0), FromOutside)]),
        (
            vec![peer(root(SpanKind::CLIENT), false)],
            vec![(Some(0), None, ToOutside)],
        ),
        (vec![root(SpanKind::CLIENT)], vec![]),
        (vec![node(B, SpanKind::SERVER, ParentRef::Missing)], vec![]),
        // An internal span between them, and a second server.
        (
            vec![
                root(SpanKind::CLIENT),
                inner,
                node(B, SpanKind::SERVER, ParentRef::At(1)),
                child(SpanKind::SERVER),
            ],
            vec![(Some(0), Some(2), Direct), (Some(0), Some(3), Direct)],
        ),
        // A child span of the server that is attached to the client span.
        (
            vec![root(SpanKind::CLIENT), child(SpanKind::CLIENT), child(SpanKind::SERVER)],
            vec![(Some(0), Some(2), Direct)],
        ),
        // Spans without kinds.
        (
            vec![root(SpanKind::UNSPECIFIED), child(SpanKind::UNSPECIFIED)],
            vec![(Some(0), Some(1), Direct)],
        ),
    ] {
        let calls: Vec<_> = matched_calls(&trace).into_keys().collect();
        assert_eq!(calls, expected, "{trace:?}");
    }
}

#[test]
fn client_and_server_spans_with_a_shared_id_form_one_call() {
    use ConnectionType::{Direct, FromOutside, ToOutside};
    let client_span = |service, parent| GraphSpan {
        peer: 7,
        ..node(service, SpanKind::CLIENT, parent)
    };
    // Each trace comes with its span ids. A parent reference points to the first span with that id.
    for (trace, ids, expected) in [
        (
            vec![
                node(A, SpanKind::SERVER, ParentRef::None),
                client_span(A, ParentRef::At(0)),
                node(B, SpanKind::SERVER, ParentRef::At(0)),
                client_span(B, ParentRef::At(1)),
            ],
            vec![1, 2, 2, 3],
            vec![
                (None, Some(0), FromOutside),
                (Some(1), Some(2), Direct),
                (Some(3), None, ToOutside),
            ],
        ),
        // The server received the span id, but not the parent id.
        (
            vec![
                node(A, SpanKind::SERVER, ParentRef::None),
                client_span(A, ParentRef::At(0)),
                node(B, SpanKind::SERVER, ParentRef::None),
            ],
            vec![1, 2, 2],
            vec![(None, Some(0), FromOutside), (Some(1), Some(2), Direct)],
        ),
        (
            vec![
                node(B, SpanKind::SERVER, ParentRef::None),
                client_span(A, ParentRef::None),
            ],
            vec![1, 1],
            vec![(Some(1), Some(0), Direct)],
        ),
        // Their parent was not recorded.
        (
            vec![
                client_span(A, ParentRef::Missing),
                node(B, SpanKind::SERVER, ParentRef::Missing),
            ],
            vec![1, 1],
            vec![(Some(0), Some(1), Direct)],
        ),
    ] {
        assert!(SharedIdDetector::default().may_have_shared_ids(&trace), "{trace:?}");
        let ids: Vec<SpanId> = ids.into_iter().map(|id| SpanId([id; 8])).collect();
        let mut separated = trace.clone();
        let (mut parents, kinds): (Vec<_>, Vec<_>) = trace.iter().map(|node| (node.parent, node.kind)).unzip();
        separate_shared_ids(&mut parents, &ids, &kinds);
        (separated.iter_mut().zip(parents)).for_each(|(node, parent)| node.parent = parent);
        let calls: Vec<_> = matched_calls(&separated).into_iter().collect();
        let expected: Vec<_> = expected.into_iter().map(|call| (call, 1)).collect();
        assert_eq!(calls, expected, "{trace:?}");
    }
    let ordinary = [
        node(A, SpanKind::SERVER, ParentRef::None),
        client_span(A, ParentRef::At(0)),
        node(B, SpanKind::SERVER, ParentRef::At(1)),
    ];
    assert!(!SharedIdDetector::default().may_have_shared_ids(&ordinary));
}
