//! Finds the calls between services in one trace whose spans are in memory. Stores compute the same from columns.

use super::{
    CallMatcher, CallMeasurement, CallSide, ConnectionType, DATABASE_KEYS, DATABASE_SYSTEM_KEYS, DB_NAMESPACE_KEY,
    GraphSpan, OLD_HOST_KEYS, PEER_ADDRESS_KEY, PEER_PORT_KEY, PEER_SERVICE_KEYS, PORT_KEYS, PairedCall,
    SERVER_ADDRESS_KEY, ServiceGraphQuery, UNKNOWN_CALLER, message_links, message_wait_nanos, stored_database_name,
};
use crate::contract::{QueryContext, QueryError};
use crate::query::derived::DerivedField;
use crate::query::eval::first_value;
use crate::query::{AggregateGroups, Column, GroupKey, GroupKeyValue};
use common_model::span::parents::{ParentRef, ParentResolver};
use common_model::span::{Span, SpanKind, StatusCode, Trace};
use hashbrown::HashMap;

/// Adds each call in `trace` whose representative span satisfies `is_match`. Each call counts as many times as that
/// span's weight.
pub fn add_trace_calls(
    query: &ServiceGraphQuery,
    trace: &Trace,
    is_match: &dyn Fn(&Span) -> bool,
    groups: &mut AggregateGroups,
    context: &QueryContext,
) -> Result<(), QueryError> {
    context.check()?;
    let mut names = ServiceNameInterner::new();
    let mut resolver = ParentResolver::default();
    let parents = resolver.resolve(trace.spans.iter().map(Into::into));
    let spans = trace.spans.iter().zip(parents);
    let nodes: Vec<GraphSpan> = spans
        .map(|(span, parent)| node(query, span, *parent, &mut names))
        .collect();
    CallMatcher::default().for_each_call(&nodes, |call| {
        if let Some(span) = trace
            .spans
            .get(call.span_index() as usize)
            .filter(|span| is_match(span))
        {
            add_call(query, &call, context.weigh(span).into(), trace, &nodes, &names, groups);
        }
    });
    Ok(())
}

/// Interns encoded service and peer names as numbers. Number 0 means no name.
struct ServiceNameInterner {
    names: Vec<Vec<u8>>,
    numbers: HashMap<Vec<u8>, u32>,
}

impl ServiceNameInterner {
    fn new() -> Self {
        let mut interner = Self {
            names: Vec::new(),
            numbers: HashMap::new(),
        };
        interner.intern(Vec::new());
        interner
    }

    fn intern(&mut self, key: Vec<u8>) -> u32 {
        if let Some(number) = self.numbers.get(&key) {
            return *number;
        }
        let number = self.names.len() as u32;
        self.names.push(key.clone());
        self.numbers.insert(key, number);
        number
    }
}

fn node(query: &ServiceGraphQuery, span: &Span, parent: ParentRef, names: &mut ServiceNameInterner) -> GraphSpan {
    let service = GroupKey::from(Column::service());
    let mut key = Vec::new();
    service.write_for_span(span, &mut key);
    let (peer, is_database) = peer(span);
    let may_have_address = query.includes_address_peers() && span.kind == SpanKind::CLIENT && peer.is_none();
    let address = if may_have_address {
        non_empty_value(&DerivedField::Peer.column(), span)
    } else {
        None
    };
    let is_by_address = address.is_some();
    let peer = peer.or(address.map(|(key, _)| key));
    GraphSpan {
        parent,
        kind: span.kind,
        service: names.intern(key),
        peer: peer.map_or(0, |peer| names.intern(peer)),
        is_database,
        peer_is_address: is_by_address,
        links: u16::try_from(message_links(span).count()).unwrap_or(u16::MAX),
    }
}

/// Returns the value of a column as an encoded key part and as a string, unless it is missing or empty.
fn non_empty_value(column: &Column, span: &Span) -> Option<(Vec<u8>, String)> {
    let value = first_value(column, span)?.to_value();
    let mut text = String::new();
    let value = GroupKeyValue::from_value(column, &value, &mut text);
    let mut key = Vec::new();
    value.write(&mut key);
    (!matches!(value, GroupKeyValue::Missing | GroupKeyValue::Text(""))).then_some((key, value.text().into_owned()))
}

/// Returns the encoded name of the peer that the span calls or is called by, and whether that peer is a database.
fn peer(span: &Span) -> (Option<Vec<u8>>, bool) {
    let span_attribute = |key: &str| non_empty_value(&Column::span(key), span);
    let database = |keys: &[&str]| {
        let mut keys = keys.iter();
        keys.find_map(|key| non_empty_value(&Column::resource(*key), span).or_else(|| span_attribute(key)))
    };
    let text = |value: Option<(Vec<u8>, String)>| value.map(|(_, text)| text);
    let first_text = |keys: &[&str]| text(keys.iter().find_map(|key| span_attribute(key)));
    let address = || {
        let address = first_text(&[PEER_ADDRESS_KEY])?;
        Some(match first_text(&[PEER_PORT_KEY]) {
            Some(port) => format!("{address}:{port}"),
            None => address,
        })
    };
    let key = |(key, _): (Vec<u8>, String)| key;
    let peer = PEER_SERVICE_KEYS.into_iter().find_map(span_attribute).map(key);
    match span.kind {
        SpanKind::CLIENT | SpanKind::PRODUCER => match database(&DATABASE_KEYS) {
            Some((_, name)) => {
                let host = first_text(&[SERVER_ADDRESS_KEY])
                    .or_else(address)
                    .or_else(|| first_text(&OLD_HOST_KEYS));
                let parts = [text(database(&DATABASE_SYSTEM_KEYS)), host, first_text(&PORT_KEYS)];
                let [system, host, port] = parts.map(Option::unwrap_or_default);
                let name = stored_database_name(&name, &system, &host, &port);
                (peer.or_else(|| Some(GroupKeyValue::Text(&name).to_bytes())), true)
            }
            None => (peer, false),
        },
        SpanKind::SERVER | SpanKind::CONSUMER if span.parent_span_id.is_none() => {
            let others: Vec<&str> = DATABASE_KEYS
                .into_iter()
                .filter(|key| *key != DB_NAMESPACE_KEY)
                .collect();
            (peer.or_else(|| database(&others).map(key)), false)
        }
        _ => (None, false),
    }
}

fn add_call(
    query: &ServiceGraphQuery,
    call: &PairedCall,
    weight: u64,
    trace: &Trace,
    nodes: &[GraphSpan],
    names: &ServiceNameInterner,
    groups: &mut AggregateGroups,
) {
    let span = |index: Option<u32>| index.and_then(|index| trace.spans.get(index as usize));
    let node = |index: Option<u32>| index.and_then(|index| nodes.get(index as usize));
    let client = span(call.client);
    let server = span(call.server);
    let name = |number: u32| names.names.get(number as usize).map_or(&[][..], Vec::as_slice);
    let mut key = Vec::new();
    match (node(call.client), node(call.server)) {
        (Some(client), _) => key.extend_from_slice(name(client.service)),
        (None, Some(GraphSpan { peer: 0, .. })) => GroupKeyValue::Text(UNKNOWN_CALLER).write(&mut key),
        (None, server) => key.extend_from_slice(name(server.map_or(0, |server| server.peer))),
    }
    match (node(call.server), node(call.client)) {
        (Some(server), _) => key.extend_from_slice(name(server.service)),
        (None, client) => key.extend_from_slice(name(client.map_or(0, |client| client.peer))),
    }
    call.connection.key().write(&mut key);
    for by in &query.by {
        let side_span = match by.side {
            CallSide::Client => client,
            CallSide::Server => server,
            CallSide::Call => server.or(client),
        };
        match side_span {
            Some(span) => by.key.write_for_span(span, &mut key),
            None => by.key.write(GroupKeyValue::Missing, &mut key),
        }
    }
    let group = groups.get_or_insert(&key, &query.new_states());
    query.add_call(groups, group, measure_call(call, client, server), weight);
}

fn measure_call(call: &PairedCall, client: Option<&Span>, server: Option<&Span>) -> CallMeasurement {
    let duration = |span: &Span| i64::try_from(span.duration_nanos()).unwrap_or(i64::MAX);
    let server_time = server.or(client).map(duration).unwrap_or_default();
    let timed = client.filter(|_| call.has_client_timing);
    let message = client
        .zip(server)
        .filter(|_| call.connection == ConnectionType::Messaging);
    let mut spans = [timed, server].into_iter().flatten();
    CallMeasurement {
        failed: spans.any(|span| span.status_code == StatusCode::ERROR),
        client_time: timed.map_or(server_time, duration),
        server_time,
        wait: message.map(|(sender, consumer)| message_wait_nanos(sender.start, duration(sender), consumer.start)),
        has_server_span: server.is_some(),
    }
}
