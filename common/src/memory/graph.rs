//! Calls between services by definition, trace by trace.

use crate::contract::{QueryContext, QueryError};
use crate::ids::SpanId;
use crate::query::eval::first_value;
use crate::query::graph::{
    ADDRESS, Call, Connection, DATABASE, GraphQuery, Measured, NAMESPACE, Node, PEERS, PORT, Pairing, Parent, SERVER,
    Side, USER, links_of_messages, separate_sides, waited,
};
use crate::query::{Column, GroupKey, Groups, KeyValue};
use crate::span::{Span, SpanKind, StatusCode, Trace};

/// Adds the calls of a trace for which `counts` holds, each as often as the weight of the span that stands for it says.
pub(super) fn add_calls(
    query: &GraphQuery,
    trace: &Trace,
    counts: &dyn Fn(&Span) -> bool,
    groups: &mut Groups,
    context: &QueryContext,
) -> Result<(), QueryError> {
    context.check()?;
    let mut names = Names(vec![Vec::new()]);
    let mut nodes: Vec<Node> = trace
        .spans
        .iter()
        .map(|span| node(query, span, trace, &mut names))
        .collect();
    let ids: Vec<SpanId> = trace.spans.iter().map(|span| span.span_id).collect();
    separate_sides(&mut nodes, &ids);
    Pairing::default().each_call(&nodes, |call| {
        if let Some(span) = trace.spans.get(call.place() as usize).filter(|span| counts(span)) {
            context.thinned().set_if(span.weight() > 1);
            (0..span.weight()).for_each(|_| add(query, &call, trace, &nodes, &names, groups));
        }
    });
    Ok(())
}

/// Parts of keys by number; the first is nothing.
struct Names(Vec<Vec<u8>>);

impl Names {
    fn number(&mut self, key: Vec<u8>) -> u32 {
        let known = self.0.iter().position(|known| *known == key);
        let number = known.unwrap_or_else(|| {
            self.0.push(key);
            self.0.len() - 1
        });
        number as u32
    }
}

fn node(query: &GraphQuery, span: &Span, trace: &Trace, names: &mut Names) -> Node {
    let service = GroupKey {
        column: Column::service(),
        bucket: None,
    };
    let mut key = Vec::new();
    service.write_of(span, &mut key);
    let (peer, is_database) = peer(span);
    let may_have_address = query.names_by_address() && span.kind == SpanKind::CLIENT && peer.is_none();
    let address = named(&Column::span(SERVER), span).filter(|_| may_have_address);
    let is_by_address = address.is_some();
    let peer = peer.or(address.map(|(key, _)| key));
    let parent = span
        .parent_span_id
        .map(|id| trace.spans.iter().position(|s| s.span_id == id));
    Node {
        parent: match parent {
            None => Parent::None,
            Some(None) => Parent::Missing,
            Some(Some(place)) => Parent::At(place as u32),
        },
        kind: span.kind,
        service: names.number(key),
        peer: peer.map_or(0, |peer| names.number(peer)),
        is_database,
        is_by_address,
        links: u16::try_from(links_of_messages(span).count()).unwrap_or(u16::MAX),
    }
}

/// The value of a column as a part of a key, and as a text, if it names somebody.
fn named(column: &Column, span: &Span) -> Option<(Vec<u8>, String)> {
    let value = first_value(column, span)?.to_value();
    let mut text = String::new();
    let value = KeyValue::of(column, &value, &mut text);
    let mut key = Vec::new();
    value.write(&mut key);
    (!matches!(value, KeyValue::Nothing | KeyValue::Text(""))).then_some((key, value.text().into_owned()))
}

/// The name of what a span calls, or of what calls it, as a part of a key; and whether that is a database.
fn peer(span: &Span) -> (Option<Vec<u8>>, bool) {
    let own = |key: &str| named(&Column::span(key), span);
    let database = |keys: &[&str]| {
        let mut keys = keys.iter();
        keys.find_map(|key| named(&Column::resource(*key), span).or_else(|| own(key)))
    };
    let address = || {
        let (key, address) = own(ADDRESS)?;
        let Some((_, port)) = own(PORT) else {
            return Some(key);
        };
        let mut key = Vec::new();
        KeyValue::Text(&format!("{address}:{port}")).write(&mut key);
        Some(key)
    };
    let key = |(key, _): (Vec<u8>, String)| key;
    let peer = PEERS.into_iter().find_map(own).map(key);
    match span.kind {
        SpanKind::CLIENT | SpanKind::PRODUCER => match database(&DATABASE) {
            Some(database) => {
                let name = peer.or_else(|| own(SERVER).map(key)).or_else(address);
                (name.or(Some(database.0)), true)
            }
            None => (peer, false),
        },
        SpanKind::SERVER | SpanKind::CONSUMER if span.parent_span_id.is_none() => {
            let others: Vec<&str> = DATABASE.into_iter().filter(|key| *key != NAMESPACE).collect();
            (peer.or_else(|| database(&others).map(key)), false)
        }
        _ => (None, false),
    }
}

fn add(query: &GraphQuery, call: &Call, trace: &Trace, nodes: &[Node], names: &Names, groups: &mut Groups) {
    let span = |place: Option<u32>| place.and_then(|place| trace.spans.get(place as usize));
    let node = |place: Option<u32>| place.and_then(|place| nodes.get(place as usize));
    let (client, server) = (span(call.client), span(call.server));
    let name = |number: u32| names.0.get(number as usize).map_or(&[][..], Vec::as_slice);
    let mut key = Vec::new();
    match (node(call.client), node(call.server)) {
        (Some(client), _) => key.extend_from_slice(name(client.service)),
        (None, Some(Node { peer: 0, .. })) => KeyValue::Text(USER).write(&mut key),
        (None, server) => key.extend_from_slice(name(server.map_or(0, |server| server.peer))),
    }
    match (node(call.server), node(call.client)) {
        (Some(server), _) => key.extend_from_slice(name(server.service)),
        (None, client) => key.extend_from_slice(name(client.map_or(0, |client| client.peer))),
    }
    call.connection.key().write(&mut key);
    for by in &query.by {
        let of = match by.of {
            Side::Client => client,
            Side::Server => server,
            Side::Call => server.or(client),
        };
        match of {
            Some(span) => by.key.write_of(span, &mut key),
            None => by.key.write(KeyValue::Nothing, &mut key),
        }
    }
    let group = groups.place(&key, &query.new_states());
    query.add_call(groups, group, measured(call, client, server), 1);
}

fn measured(call: &Call, client: Option<&Span>, server: Option<&Span>) -> Measured {
    let duration = |span: &Span| i64::try_from(span.duration_nanos()).unwrap_or(i64::MAX);
    let server_time = server.or(client).map(duration).unwrap_or_default();
    let timed = client.filter(|_| call.is_timed);
    let message = client.zip(server).filter(|_| call.connection == Connection::Messaging);
    let mut spans = [timed, server].into_iter().flatten();
    Measured {
        failed: spans.any(|span| span.status_code == StatusCode::ERROR),
        client_time: timed.map_or(server_time, duration),
        server_time,
        wait: message.map(|(sender, consumer)| waited(sender.start, duration(sender), consumer.start)),
        is_answered: server.is_some(),
    }
}
