//! The edges of a service map: one edge per pair of services, regardless of which addresses were called.

use super::databases::{DATABASE_QUALIFIER, current_system_name, qualified_name};
use super::{CallGroup, ConnectionType};
use crate::query::derived::Outcome;
use crate::query::states::{MergeableState as _, Quantile, State};
use crate::query::{AggregateGroups, GroupKeyValue};
use common_model::span::StatusCode;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of addresses per calling service that get their own edge.
const MAX_ADDRESS_EDGES: usize = 50;

/// The server name of the edge that combines all remaining addresses.
pub const OTHER_ADDRESSES: &str = "*";

/// The calls from one service to another, decoded from the result of
/// [`ServiceGraphQuery::details_with_outcomes`](super::ServiceGraphQuery::details_with_outcomes) or
/// [`ServiceGraphQuery::summary`](super::ServiceGraphQuery::summary).
#[derive(Clone, PartialEq, Debug)]
pub struct ServiceEdge {
    /// Empty if the resource has no service name.
    pub client: String,
    /// Empty if the resource has no service name.
    pub server: String,
    pub connection: ConnectionType,
    pub calls: u64,
    /// Number of calls with an error on either side.
    pub failed: u64,
    /// Number of failed calls that got an HTTP status from 400 to 499, and whose server span did not fail.
    pub client_errors: u64,
    /// Number of calls that only the caller recorded.
    pub client_only: u64,
    /// The target address of client-only calls, if the server records spans for other calls.
    pub address: Option<String>,
    /// True if the two spans of some calls differ in their environment. Needs the result of
    /// [`ServiceGraphQuery::details_with_environments`](super::ServiceGraphQuery::details_with_environments).
    pub crosses_environments: bool,
    durations: Quantile,
    client_durations: Quantile,
    waits: Quantile,
}

/// The derived peer of a client span, and the port that it recorded.
type HostAndPort = (String, String);

impl ServiceEdge {
    /// Returns all edges of a result, sorted by name.
    pub fn all(groups: &AggregateGroups) -> Vec<Self> {
        let mut found: Vec<(Self, HostAndPort)> = CallGroup::all(groups)
            .filter_map(|edge| Self::from_group(groups, edge))
            .collect();
        let services = services_by_address(&found);
        let instrumented = instrumented_services(&found);
        separate_databases(&mut found, &instrumented);
        // If a call timed out or its server span has not arrived yet, attribute it to the service that handles other
        // calls to that address, or else to the service that has the name of the address.
        for (edge, address) in found
            .iter_mut()
            .filter(|(edge, address)| edge.targets_only_address(address))
        {
            let responder = services.get(address).and_then(Option::as_ref);
            if let Some(service) = responder.or(instrumented.get(&edge.server)) {
                edge.address = Some(std::mem::replace(&mut edge.server, service.clone()));
                edge.connection = ConnectionType::Direct;
            }
        }
        let (by_address, named): (Vec<_>, Vec<_>) = found
            .into_iter()
            .partition(|(edge, address)| edge.targets_only_address(address));
        let edges = |found: Vec<(Self, HostAndPort)>| found.into_iter().map(|(edge, _)| edge);
        let mut by_address = merge_edges(edges(by_address));
        by_address
            .chunk_by_mut(|a, b| a.client == b.client)
            .for_each(collapse_excess_addresses);
        merge_edges(edges(named).chain(by_address))
    }

    fn from_group(groups: &AggregateGroups, edge: CallGroup<'_>) -> Option<(Self, HostAndPort)> {
        let mut states = groups.group_states(edge.group).into_iter();
        let (State::Count(calls), State::Count(failed), State::Quantile(durations)) =
            (states.next()?, states.next()?, states.next()?)
        else {
            return None;
        };
        let (waits, client_only, client_durations) = match (states.next(), states.next(), states.next()) {
            (Some(State::Quantile(waits)), Some(State::Count(client_only)), Some(State::Quantile(durations))) => {
                (waits, client_only.get(), durations)
            }
            _ => Default::default(),
        };
        let key_text = |index: usize| match edge.keys.get(index) {
            None | Some(GroupKeyValue::Missing) => String::new(),
            Some(value) => value.text().into_owned(),
        };
        let address = (key_text(0), key_text(1));
        let mut http_statuses = [key_text(2), key_text(3)].into_iter();
        let http_status = http_statuses.find_map(|status| status.parse::<u16>().ok());
        let is_client_error = edge.connection == ConnectionType::Direct
            && matches!(http_status, Some(400..=499))
            && key_text(4) != StatusCode::ERROR.0.to_string();
        let have_all_failed = key_text(5) == Outcome::Failed.name();
        let environment = |first: usize| (first..first + 2).map(key_text).find(|name| !name.is_empty());
        let is_paired = edge.connection.has_client_span() && edge.connection.has_server_span();
        let crosses_environments = is_paired && environment(6) != environment(8);
        let is_qualified = (edge.server.strip_prefix(&address.0)).is_some_and(|rest| rest.starts_with(" ("));
        let keeps_name = is_qualified || address.0.is_empty() || edge.server == current_system_name(&address.0);
        let server = if edge.connection == ConnectionType::Database && !keeps_name {
            address.0.clone()
        } else {
            edge.server.into_owned()
        };
        let edge = Self {
            client: edge.client.into_owned(),
            server,
            connection: edge.connection,
            calls: calls.get(),
            failed: if have_all_failed { calls.get() } else { failed.get() },
            client_errors: if is_client_error { failed.get() } else { 0 },
            client_only,
            address: None,
            crosses_environments,
            durations,
            client_durations,
            waits,
        };
        Some((edge, address))
    }

    fn targets_only_address(&self, (host, _): &HostAndPort) -> bool {
        self.connection == ConnectionType::ToOutside && self.server == *host
    }

    fn endpoints(&self) -> (&str, &str, ConnectionType) {
        (&self.client, &self.server, self.connection)
    }

    /// Moves the calls of another edge into this one.
    fn merge(&mut self, other: &mut Self) {
        self.calls += other.calls;
        self.failed += other.failed;
        self.client_errors += other.client_errors;
        self.client_only += other.client_only;
        self.address = self.address.take().or(other.address.take());
        self.crosses_environments |= other.crosses_environments;
        self.durations.merge(std::mem::take(&mut other.durations));
        self.client_durations.merge(std::mem::take(&mut other.client_durations));
        self.waits.merge(std::mem::take(&mut other.waits));
    }

    /// Returns a quantile of the call duration in nanoseconds, as measured by the server.
    pub fn duration_quantile(&self, quantile: f64) -> f64 {
        self.durations.text(quantile).parse().unwrap_or_default()
    }

    /// Returns a quantile of the time that the caller waited, in nanoseconds, including the network and queues in front
    /// of the server. Returns `None` unless the calls are direct: a producer does not wait for its consumer, and the
    /// other calls are measured on one side only.
    pub fn client_duration_quantile(&self, quantile: f64) -> Option<f64> {
        if self.connection != ConnectionType::Direct {
            return None;
        }
        self.client_durations.text(quantile).parse().ok()
    }

    /// Returns a quantile of the time that messages waited, in nanoseconds. Returns `None` for calls that are not
    /// messages.
    pub fn wait_quantile(&self, quantile: f64) -> Option<f64> {
        self.waits.text(quantile).parse().ok()
    }
}

/// Maps each address to the service that handles its calls, or to `None` if several do, as behind a proxy.
fn services_by_address(found: &[(ServiceEdge, HostAndPort)]) -> BTreeMap<HostAndPort, Option<String>> {
    let mut services = BTreeMap::new();
    for (edge, address) in found
        .iter()
        .filter(|(edge, _)| edge.connection == ConnectionType::Direct)
    {
        let service = services
            .entry(address.clone())
            .or_insert_with(|| Some(edge.server.clone()));
        service.take_if(|service| *service != edge.server);
    }
    services
}

/// Returns the services that recorded a span of any of these calls.
fn instrumented_services(found: &[(ServiceEdge, HostAndPort)]) -> BTreeSet<String> {
    let mut services = BTreeSet::new();
    for (edge, _) in found {
        if edge.connection.has_client_span() {
            services.insert(&edge.client);
        }
        if edge.connection.has_server_span() {
            services.insert(&edge.server);
        }
    }
    services.into_iter().cloned().collect()
}

/// Qualifies the names of databases that share their host with another one, or their derived peer with a service.
fn separate_databases(found: &mut [(ServiceEdge, HostAndPort)], services: &BTreeSet<String>) {
    let is_database = |edge: &ServiceEdge| edge.connection == ConnectionType::Database;
    let mut ports: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (edge, (_, port)) in found
        .iter()
        .filter(|(edge, (_, port))| is_database(edge) && !port.is_empty())
    {
        ports.entry(edge.server.clone()).or_default().insert(port.clone());
    }
    for (edge, (_, port)) in found.iter_mut().filter(|(edge, _)| is_database(edge)) {
        if !port.is_empty() && ports.get(&edge.server).is_some_and(|ports| ports.len() > 1) {
            edge.server = qualified_name(&edge.server, port);
        } else if services.contains(&edge.server) {
            edge.server = qualified_name(&edge.server, DATABASE_QUALIFIER);
        }
    }
}

/// Merges edges with the same endpoints. The result is sorted by endpoints.
fn merge_edges(edges: impl Iterator<Item = ServiceEdge>) -> Vec<ServiceEdge> {
    let mut edges: Vec<ServiceEdge> = edges.collect();
    edges.sort_by(|a, b| {
        (a.endpoints(), Reverse(a.calls), &a.address).cmp(&(b.endpoints(), Reverse(b.calls), &b.address))
    });
    edges.dedup_by(|next, edge| {
        let is_same = next.endpoints() == edge.endpoints();
        if is_same {
            edge.merge(next);
        }
        is_same
    });
    edges
}

/// Keeps the names of the addresses with the most failures, then the most calls. Renames the rest to `OTHER_ADDRESSES`.
fn collapse_excess_addresses(addresses: &mut [ServiceEdge]) {
    addresses.sort_by_key(|edge| Reverse((edge.failed, edge.calls)));
    for edge in addresses.iter_mut().skip(MAX_ADDRESS_EDGES) {
        OTHER_ADDRESSES.clone_into(&mut edge.server);
    }
}
