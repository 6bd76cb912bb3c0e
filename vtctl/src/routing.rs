//! Finds nodes that serve a command, starting from whichever component `--addr` names.
//!
//! A node that lacks the command's API lists other nodes in `/flags`: insert and select nodes in `--storageNode`, and
//! storage nodes in `--selectNode`. Any node that is not known to be the wrong component gets the command, and reports
//! its own errors.

use super::connection::NodeHttpClient;
use super::federation::fetch_members;
use super::requests::{self, NodeRequestError};
use futures::stream::{FuturesUnordered, StreamExt as _};
use hyper::{Method, Uri};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// Short, because nodes serve probes from memory.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// The part of the HTTP API that a command uses. A vtsingle serves all of them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NodeApi {
    Storage,
    Select,
    Insert,
    /// Served by both storage and select nodes.
    RunningQueries,
}

impl NodeApi {
    /// A cheap path of the API that needs no more permissions than its commands do. It is probed before `/flags`,
    /// because a reverse proxy may send the two paths to different components.
    fn probe_path(self) -> &'static str {
        match self {
            Self::Storage => "/cluster/settings",
            Self::Select => "/select/ui/session",
            Self::Insert => "/insert/ready",
            Self::RunningQueries => "/internal/queries",
        }
    }

    fn component(self) -> &'static str {
        match self {
            Self::Storage => "storage node",
            Self::Select => "select node",
            Self::Insert => "vtinsert or vtsingle",
            Self::RunningQueries => "select or storage node",
        }
    }

    fn advice(self) -> &'static str {
        match self {
            Self::Storage | Self::RunningQueries => {
                "Add the address of a running vtstorage (default port 10491) to --addr"
            }
            Self::Insert => "Add the address of a running vtinsert (default port 10481) to --addr",
            Self::Select => {
                "Add the address of a running vtselect (default port 10471) to --addr, or start the storage nodes with \
                 --selectNode=HOST:PORT"
            }
        }
    }
}

/// Where to send a command.
#[derive(Debug)]
pub(crate) struct NodeRoute {
    /// Addresses to try, in order.
    pub(crate) addrs: Vec<String>,
    /// The node that responded, if it was discovered and not named by `--addr`.
    pub(crate) discovered: Option<String>,
    /// The node that responded, if it is known to be a vtsingle.
    pub(crate) standalone: Option<String>,
}

/// The reason why no node can be given the command.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RoutingError {
    /// `--addr` names only other components, and none of them leads to a node that serves the command.
    #[error(
        "this command needs a {}, and none was found through {}{}. {}",
        .api.component(),
        .others.join(", "),
        describe_failures(.failures),
        .api.advice()
    )]
    NotFound {
        api: NodeApi,
        others: Vec<String>,
        failures: Vec<NodeRequestError>,
    },
    #[error(
        "{storage} lists {select} in --selectNode, but does not belong to that node's cluster. Correct the flag, or set \
         --addr to a select node of the intended cluster"
    )]
    OtherCluster { storage: String, select: String },
}

fn describe_failures(failures: &[NodeRequestError]) -> String {
    let failures: Vec<String> = failures.iter().map(|error| format!(" ({error})")).collect();
    failures.concat()
}

enum ProbeResult {
    /// The node serves the API, or may do so.
    Usable {
        is_standalone: bool,
    },
    /// The node is another component. Holds the addresses of the nodes in its flags.
    OtherComponent(Vec<String>),
    /// The node denies a request that the right component allows, so it gets the command only if no other node can.
    Denied(NodeRequestError),
    NoResponse(NodeRequestError),
}

/// Probes the `given` addresses, and then the addresses in their flags, until a usable node is found.
pub(crate) async fn locate(client: &NodeHttpClient, given: &[String], api: NodeApi) -> Result<NodeRoute, RoutingError> {
    let mut addrs = given.to_vec();
    let mut others: Vec<String> = Vec::new();
    let mut denying: Vec<String> = Vec::new();
    let mut failures = Vec::new();
    let mut named_by: BTreeMap<String, String> = BTreeMap::new();
    let mut index = 0;
    while let Some(addr) = addrs.get(index).cloned() {
        index += 1;
        match probe(client, &addr, api).await {
            ProbeResult::Usable { is_standalone } => {
                if api == NodeApi::Select
                    && let Some(storage) = named_by.remove(&addr)
                    && serves_other_cluster(client, &addr, &storage).await
                {
                    return Err(RoutingError::OtherCluster { storage, select: addr });
                }
                addrs.retain(|candidate| !others.contains(candidate) && !denying.contains(candidate));
                let standalone = is_standalone.then(|| addr.clone());
                let discovered = (!given.contains(&addr)).then_some(addr);
                return Ok(NodeRoute {
                    addrs,
                    discovered,
                    standalone,
                });
            }
            ProbeResult::OtherComponent(named) => {
                others.push(addr.clone());
                for candidate in named {
                    if !addrs.contains(&candidate) {
                        named_by.insert(candidate.clone(), addr.clone());
                        addrs.push(candidate);
                    }
                }
            }
            ProbeResult::Denied(error) => {
                denying.push(addr);
                failures.push(error);
            }
            ProbeResult::NoResponse(error) => failures.push(error),
        }
    }
    if others.is_empty() {
        // The command waits longer than a probe, and some commands need no node until they are confirmed.
        return Ok(NodeRoute {
            addrs,
            discovered: None,
            standalone: None,
        });
    }
    Err(RoutingError::NotFound { api, others, failures })
}

async fn probe(client: &NodeHttpClient, addr: &str, api: NodeApi) -> ProbeResult {
    match requests::send(client, addr, Method::GET, api.probe_path(), "", PROBE_TIMEOUT).await {
        Err(NodeRequestError::Rejected { status: 404, .. }) => {}
        Ok(body) => {
            let is_standalone = is_standalone_settings(&body);
            return ProbeResult::Usable { is_standalone };
        }
        // An insert node answers its probe without credentials, but a select node requires them for unknown paths.
        Err(error @ NodeRequestError::Rejected { status: 401 | 403, .. }) if api == NodeApi::Insert => {
            return ProbeResult::Denied(error);
        }
        Err(NodeRequestError::Rejected { .. }) => return ProbeResult::Usable { is_standalone: false },
        Err(error) => return ProbeResult::NoResponse(error),
    }
    match requests::send(client, addr, Method::GET, "/flags", "", PROBE_TIMEOUT).await {
        Ok(flags) if is_other_component(&flags, api) => {
            let mut named: Vec<&str> = named_nodes(&flags).collect();
            if !is_other_component(&flags, NodeApi::Select) {
                // `--storageNode` may list other deployments, which must not get the commands for this one.
                let members = fetch_members(client, &[addr.to_owned()]).await;
                named.retain(|node| members.iter().all(|member| member.name != *node));
            }
            // Once TLS is in use, credentials are never sent without it.
            let named = named
                .into_iter()
                .map(|node| client.member_addr(&resolve_loopback(node, addr)));
            ProbeResult::OtherComponent(named.collect())
        }
        _ => ProbeResult::Usable { is_standalone: false },
    }
}

/// True if `select` is known to serve a cluster that `storage` does not belong to. A restored node often keeps the
/// `--selectNode` of the original, whose spans a command such as `vtctl erase` would then delete.
async fn serves_other_cluster(client: &NodeHttpClient, select: &str, storage: &str) -> bool {
    let Ok(flags) = requests::send(client, select, Method::GET, "/flags", "", PROBE_TIMEOUT).await else {
        return false;
    };
    let nodes: Vec<String> = named_nodes(&flags)
        .map(|node| client.member_addr(&resolve_loopback(node, select)))
        .collect();
    let own_cluster = match fetch_cluster_id(client, storage).await {
        Ok(cluster) => cluster,
        // The node has no cluster yet.
        Err(NodeRequestError::Rejected { status: 503, .. }) => None,
        Err(_) => return false,
    };
    let mut responses: FuturesUnordered<_> = nodes.iter().map(|node| fetch_cluster_id(client, node)).collect();
    while let Some(response) = responses.next().await {
        if let Ok(Some(cluster)) = response {
            return own_cluster != Some(cluster);
        }
    }
    false
}

async fn fetch_cluster_id(client: &NodeHttpClient, storage: &str) -> Result<Option<String>, NodeRequestError> {
    let body = requests::send(client, storage, Method::GET, "/cluster/status", "", PROBE_TIMEOUT).await?;
    let status = serde_json::from_str::<serde_json::Value>(&body).unwrap_or_default();
    Ok(status.get("cluster").and_then(|id| id.as_str()).map(str::to_owned))
}

/// True if `body` holds the settings of a vtsingle, which has no replicas.
fn is_standalone_settings(body: &str) -> bool {
    let settings = serde_json::from_str::<serde_json::Value>(body).unwrap_or_default();
    settings.get("retention_seconds").is_some() && settings.get("replication_factor").is_none()
}

/// True if the flags show a vt component that does not serve `api`. False for the right component, to which a
/// reverse proxy may not forward the probed path.
fn is_other_component(flags: &str, api: NodeApi) -> bool {
    let stores = flag_value(flags, "storageDataPath").is_some();
    let selects = flag_value(flags, "search.maxTraces").is_some();
    let is_vt = stores || flag_value(flags, "storageNode").is_some();
    let serves = match api {
        NodeApi::Storage => stores,
        NodeApi::Select => selects,
        NodeApi::Insert => flag_value(flags, "insert.maxAttributesPerSpan").is_some(),
        NodeApi::RunningQueries => stores || selects,
    };
    is_vt && !serves
}

/// `/flags` has one line per flag: `-name="value" # source`.
fn flag_value<'a>(flags: &'a str, name: &str) -> Option<&'a str> {
    let prefix = format!("-{name}=\"");
    let rest = flags.lines().find_map(|line| line.strip_prefix(prefix.as_str()))?;
    rest.split('"').next()
}

/// Returns the other nodes that a node's flags list, as `host:port`.
fn named_nodes(flags: &str) -> impl Iterator<Item = &str> {
    let list = flag_value(flags, "storageNode").or_else(|| flag_value(flags, "selectNode"));
    let addrs = list.unwrap_or_default().split(',');
    addrs
        .map(|addr| addr.trim().trim_start_matches("http://").trim_end_matches('/'))
        .filter(|addr| !addr.is_empty())
}

/// Resolves a loopback address in the flags of the node at `source` to that node's host. On the local host, the same
/// port could belong to another cluster.
fn resolve_loopback(addr: &str, source: &str) -> String {
    match (addr.rsplit_once(':'), parse_host(source)) {
        (Some((host, port)), Some(source_host)) if is_loopback(host) && !is_loopback(&source_host) => {
            format!("{source_host}:{port}")
        }
        _ => addr.to_owned(),
    }
}

fn parse_host(addr: &str) -> Option<String> {
    let without_scheme = addr.split_once("://").map_or(addr, |(_, rest)| rest);
    let authority: Uri = without_scheme.split('/').next()?.parse().ok()?;
    authority.host().map(str::to_owned)
}

fn is_loopback(host: &str) -> bool {
    let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host.eq_ignore_ascii_case("localhost") || ip.is_ok_and(|ip| ip.is_loopback() || ip.is_unspecified())
}

#[cfg(test)]
mod tests {
    use super::*;

    const INSERT: &str = "-storageNode.tls=\"false\" # default\n-storageNode=\"s1:1, http://s2:1/\" # command line\n";
    const SELECT: &str = "-search.maxTraces=\"9\" # default\n-storageNode=\"s1:1\" # command line\n";
    const STORAGE: &str = "-selectNode=\"\" # default\n-storageDataPath=\"data\" # default\n";
    const SINGLE: &str = "-search.maxTraces=\"9\" # default\n-storageDataPath=\"data\" # default\n";

    #[test]
    fn flags_identify_the_component() {
        let apis = [NodeApi::Storage, NodeApi::Select, NodeApi::RunningQueries];
        for (flags, expected) in [
            (INSERT, [true, true, true]),
            (SELECT, [true, false, false]),
            (STORAGE, [false, true, false]),
            (SINGLE, [false, false, false]),
            ("<html>", [false, false, false]),
        ] {
            assert_eq!(apis.map(|api| is_other_component(flags, api)), expected, "{flags}");
        }
    }

    #[test]
    fn flags_name_other_nodes() {
        assert_eq!(named_nodes(INSERT).collect::<Vec<_>>(), ["s1:1", "s2:1"]);
        assert_eq!(named_nodes(STORAGE).count(), 0);
    }

    #[test]
    fn a_loopback_address_of_a_remote_node_is_not_called_on_this_host() {
        for (addr, source, expected) in [
            ("localhost:1", "select:2", "select:1"),
            ("127.0.0.1:1", "https://select/prefix", "select:1"),
            ("[::1]:1", "[fd00::7]:2", "[fd00::7]:1"),
            ("127.0.0.2:1", "localhost:2", "127.0.0.2:1"),
            ("storage:1", "select:2", "storage:1"),
        ] {
            assert_eq!(resolve_loopback(addr, source), expected);
        }
    }
}
