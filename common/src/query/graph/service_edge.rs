//! The calls from one service to another as a map shows them: one line for each pair, whichever addresses were called.

use super::{Connection, Edge};
use crate::query::states::{Partial as _, Quantile, State};
use crate::query::{Groups, KeyValue};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// So many addresses that one service calls have an edge each.
const MOST_ADDRESSES: usize = 50;

/// The name of all further ones.
pub const OTHER_ADDRESSES: &str = "*";

/// The calls from one service to another, as [`GraphQuery::details`](super::GraphQuery::details) or
/// [`GraphQuery::summary`](super::GraphQuery::summary) asks for them.
#[derive(Clone, PartialEq, Debug)]
pub struct ServiceEdge {
    /// Empty where its resource names no service
    pub client: String,
    /// Empty where its resource names no service
    pub server: String,
    pub connection: Connection,
    pub calls: u64,
    /// Calls with an error on either side
    pub failed: u64,
    /// Calls that only the caller recorded
    pub unanswered: u64,
    /// Where such calls went, if the server records spans of other calls
    pub address: Option<String>,
    times: Quantile,
    waits: Quantile,
}

/// A host and its port, as a client names them.
type Address = (String, String);

impl ServiceEdge {
    /// All edges of an answer, by their names.
    pub fn all(groups: &Groups) -> Vec<Self> {
        let mut found: Vec<(Self, Address)> = Edge::all(groups).filter_map(|edge| Self::of(groups, edge)).collect();
        let services = services_by_address(&found);
        // A call that timed out, or whose other span is still on its way, is one of the service that answers there at other times.
        for (edge, address) in found.iter_mut().filter(|(edge, address)| edge.is_named_by(address)) {
            if let Some(Some(service)) = services.get(address) {
                edge.address = Some(std::mem::replace(&mut edge.server, service.clone()));
                edge.connection = Connection::Direct;
            }
        }
        let (by_address, named): (Vec<_>, Vec<_>) = found.into_iter().partition(|(edge, at)| edge.is_named_by(at));
        let edges = |found: Vec<(Self, Address)>| found.into_iter().map(|(edge, _)| edge);
        let mut by_address = joined(edges(by_address));
        by_address
            .chunk_by_mut(|a, b| a.client == b.client)
            .for_each(name_the_first);
        joined(edges(named).chain(by_address))
    }

    fn of(groups: &Groups, edge: Edge<'_>) -> Option<(Self, Address)> {
        let mut states = groups.states_of(edge.group).into_iter();
        let (State::Count(calls), State::Count(failed), State::Quantile(times)) =
            (states.next()?, states.next()?, states.next()?)
        else {
            return None;
        };
        let (waits, unanswered) = match (states.next(), states.next()) {
            (Some(State::Quantile(waits)), Some(State::Count(unanswered))) => (waits, unanswered.get()),
            _ => Default::default(),
        };
        let part = |at: usize| match edge.keys.get(at) {
            None | Some(KeyValue::Nothing) => String::new(),
            Some(value) => value.text().into_owned(),
        };
        let address = (part(0), part(1));
        let edge = Self {
            client: edge.client.into_owned(),
            server: edge.server.into_owned(),
            connection: edge.connection,
            calls: calls.get(),
            failed: failed.get(),
            unanswered,
            address: None,
            times,
            waits,
        };
        Some((edge, address))
    }

    fn is_named_by(&self, (host, _): &Address) -> bool {
        self.connection == Connection::ToOutside && self.server == *host
    }

    fn ends(&self) -> (&str, &str, Connection) {
        (&self.client, &self.server, self.connection)
    }

    /// Takes the calls of another edge.
    fn add(&mut self, other: &mut Self) {
        self.calls += other.calls;
        self.failed += other.failed;
        self.unanswered += other.unanswered;
        self.address = self.address.take().or(other.address.take());
        self.times.merge(std::mem::take(&mut other.times));
        self.waits.merge(std::mem::take(&mut other.waits));
    }

    /// The time in nanoseconds that this share of the calls did not exceed, as the called service took it.
    pub fn time_at(&self, share: f64) -> f64 {
        self.times.text(share).parse().unwrap_or_default()
    }

    /// The same of the time that messages waited; `None` of other calls.
    pub fn wait_at(&self, share: f64) -> Option<f64> {
        self.waits.text(share).parse().ok()
    }
}

/// Which service answers at an address; `None` where several do, as behind a proxy.
fn services_by_address(found: &[(ServiceEdge, Address)]) -> BTreeMap<Address, Option<String>> {
    let mut services = BTreeMap::new();
    for (edge, address) in found.iter().filter(|(edge, _)| edge.connection == Connection::Direct) {
        let service = services
            .entry(address.clone())
            .or_insert_with(|| Some(edge.server.clone()));
        service.take_if(|service| *service != edge.server);
    }
    services
}

/// One edge for all that have the same ends, in the order of these.
fn joined(edges: impl Iterator<Item = ServiceEdge>) -> Vec<ServiceEdge> {
    let mut edges: Vec<ServiceEdge> = edges.collect();
    edges.sort_by(|a, b| (a.ends(), Reverse(a.calls), &a.address).cmp(&(b.ends(), Reverse(b.calls), &b.address)));
    edges.dedup_by(|next, edge| {
        let is_same = next.ends() == edge.ends();
        if is_same {
            edge.add(next);
        }
        is_same
    });
    edges
}

/// Leaves their names to the addresses with the most failures, and then calls.
fn name_the_first(addresses: &mut [ServiceEdge]) {
    addresses.sort_by_key(|edge| Reverse((edge.failed, edge.calls)));
    for edge in addresses.iter_mut().skip(MOST_ADDRESSES) {
        OTHER_ADDRESSES.clone_into(&mut edge.server);
    }
}
