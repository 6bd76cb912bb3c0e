//! Calls of random traces against a naive pairing, and those of the tables in guides.

use super::*;
use crate::ids::SpanId;
use crate::span::SpanKind;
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

fn nodes() -> impl Strategy<Value = Vec<Node>> {
    let parent = prop_oneof![
        1 => Just(Parent::None),
        1 => Just(Parent::Missing),
        6 => (0..12u32).prop_map(Parent::At),
    ];
    let links = prop_oneof![9 => Just(0), 1 => 1..3u16];
    let node = (parent, select(&KINDS[..]), 1..4u32, 0..3u32, any::<bool>(), links);
    let node = node.prop_map(|(parent, kind, service, peer, is_database, links)| Node {
        links,
        parent,
        kind,
        service,
        peer,
        is_by_address: false,
        is_database: is_database && peer != 0 && [SpanKind::CLIENT, SpanKind::PRODUCER].contains(&kind),
    });
    vec(node, 12)
}

/// Numbers of calls by the places of their spans.
type Calls = BTreeMap<(Option<u32>, Option<u32>, Connection), u32>;

/// Goes from each span up, with lists of all spans on the way.
fn naive(trace: &[Node]) -> Calls {
    let mut calls = Calls::new();
    let calling = |node: &Node| [SpanKind::CLIENT, SpanKind::PRODUCER].contains(&node.kind);
    let taking = |node: &Node| [SpanKind::SERVER, SpanKind::CONSUMER].contains(&node.kind);
    let parent = |node: &Node| match node.parent {
        Parent::At(place) => Some((place, trace[place as usize])),
        _ => None,
    };
    let crossing = |node: &Node| parent(node).is_some_and(|(_, parent)| parent.service != node.service);
    let mut has_called = Vec::new();
    for (place, node) in (0..).zip(trace) {
        if node.is_database {
            *calls.entry((Some(place), None, Connection::Database)).or_default() += 1;
        }
        if node.links > 0 {
            calls.insert((None, Some(place), Connection::Linked), node.links.into());
        }
        let links = |other: &Node| other.links > 0 && other.service == node.service;
        let has_senders = node.kind == SpanKind::CONSUMER && trace.iter().any(links);
        if taking(node) && node.parent == Parent::None && !has_senders {
            *calls.entry((None, Some(place), Connection::FromOutside)).or_default() += 1;
        }
        let beside = |other: &Node| taking(other) && other.parent == node.parent && other.service == node.service;
        let is_alone = || !trace.iter().any(beside);
        let Some((_, first)) = parent(node).filter(|_| taking(node) || crossing(node) && is_alone()) else {
            continue;
        };
        let above: Vec<(u32, Node)> = std::iter::successors(parent(node), |(_, node)| parent(node))
            .take(64)
            .take_while(|(_, above)| above.service == first.service)
            .collect();
        let client = above.iter().position(|(_, above)| calling(above));
        let end = above
            .iter()
            .position(|(_, above)| taking(above) || !crossing(node) && crossing(above));
        let caller = match client.filter(|client| end.is_none_or(|end| *client <= end)) {
            Some(client) if above[client].1.is_database => continue,
            Some(client) if !crossing(node) && above[..=client].iter().any(|(_, above)| above.links > 0) => continue,
            Some(client) => {
                has_called.push(above[client].0);
                above[client]
            }
            None if crossing(node) => above[0],
            None => continue,
        };
        let queued = node.kind == SpanKind::CONSUMER || caller.1.kind == SpanKind::PRODUCER;
        let connection = if queued {
            Connection::Messaging
        } else {
            Connection::Direct
        };
        *calls.entry((Some(caller.0), Some(place), connection)).or_default() += 1;
    }
    for (place, node) in (0..).zip(trace) {
        if calling(node) && !node.is_database && node.peer != 0 && !has_called.contains(&place) {
            *calls.entry((Some(place), None, Connection::ToOutside)).or_default() += 1;
        }
    }
    calls
}

fn found(trace: &[Node]) -> Calls {
    let mut calls = Calls::new();
    Pairing::default().each_call(trace, |call| {
        *calls.entry((call.client, call.server, call.connection)).or_default() += 1;
    });
    calls
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn calls_are_those_of_a_naive_pairing(trace in nodes()) {
        prop_assert_eq!(found(&trace), naive(&trace));
    }
}

const A: u32 = 1;
const B: u32 = 2;

fn node(service: u32, kind: SpanKind, parent: Parent) -> Node {
    Node {
        parent,
        kind,
        service,
        ..Node::default()
    }
}

#[test]
fn calls_are_those_that_guides_name() {
    use Connection::{Database, Direct, FromOutside, Messaging, ToOutside};
    let child = |kind| node(B, kind, Parent::At(0));
    let root = |kind| node(A, kind, Parent::None);
    let peer = |node: Node, is_database| Node {
        peer: 7,
        is_database,
        ..node
    };
    let inner = node(A, SpanKind::INTERNAL, Parent::At(0));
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
        (vec![node(B, SpanKind::SERVER, Parent::Missing)], vec![]),
        // An internal span between them, and a second server.
        (
            vec![
                root(SpanKind::CLIENT),
                inner,
                node(B, SpanKind::SERVER, Parent::At(1)),
                child(SpanKind::SERVER),
            ],
            vec![(Some(0), Some(2), Direct), (Some(0), Some(3), Direct)],
        ),
        // What the server did, below the client.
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
        let calls: Vec<_> = found(&trace).into_keys().collect();
        assert_eq!(calls, expected, "{trace:?}");
    }
}

#[test]
fn sides_with_one_id_are_one_call() {
    use Connection::{Direct, FromOutside, ToOutside};
    let calling = |service, parent| Node {
        peer: 7,
        ..node(service, SpanKind::CLIENT, parent)
    };
    // Each trace with the ids of its spans: a parent is the first one of its id.
    for (trace, ids, expected) in [
        (
            vec![
                node(A, SpanKind::SERVER, Parent::None),
                calling(A, Parent::At(0)),
                node(B, SpanKind::SERVER, Parent::At(0)),
                calling(B, Parent::At(1)),
            ],
            vec![1, 2, 2, 3],
            vec![
                (None, Some(0), FromOutside),
                (Some(1), Some(2), Direct),
                (Some(3), None, ToOutside),
            ],
        ),
        // The server was told its id, but not its parent's.
        (
            vec![
                node(A, SpanKind::SERVER, Parent::None),
                calling(A, Parent::At(0)),
                node(B, SpanKind::SERVER, Parent::None),
            ],
            vec![1, 2, 2],
            vec![(None, Some(0), FromOutside), (Some(1), Some(2), Direct)],
        ),
        (
            vec![node(B, SpanKind::SERVER, Parent::None), calling(A, Parent::None)],
            vec![1, 1],
            vec![(Some(1), Some(0), Direct)],
        ),
        // Nobody recorded what is above them.
        (
            vec![calling(A, Parent::Missing), node(B, SpanKind::SERVER, Parent::Missing)],
            vec![1, 1],
            vec![(Some(0), Some(1), Direct)],
        ),
    ] {
        assert!(SharedIds::default().may_be_in(&trace), "{trace:?}");
        let ids: Vec<SpanId> = ids.into_iter().map(|id| SpanId([id; 8])).collect();
        let mut separated = trace.clone();
        separate_sides(&mut separated, &ids);
        let calls: Vec<_> = found(&separated).into_iter().collect();
        let expected: Vec<_> = expected.into_iter().map(|call| (call, 1)).collect();
        assert_eq!(calls, expected, "{trace:?}");
    }
    let ordinary = [
        node(A, SpanKind::SERVER, Parent::None),
        calling(A, Parent::At(0)),
        node(B, SpanKind::SERVER, Parent::At(1)),
    ];
    assert!(!SharedIds::default().may_be_in(&ordinary));
}
