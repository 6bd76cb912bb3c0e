//! Command-line flags for cluster membership.

use super::join::{PeerDiscovery, SystemPeerResolver};
use clap::Args;
use common_cluster::NodeWeight;
use common_server::rpc::node_address;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

/// Maximum number of replicas of each span.
pub const MAX_REPLICATION_FACTOR: u8 = 16;

/// Flags that control how a storage node finds its cluster and what it advertises about itself.
#[derive(Args, Clone, PartialEq, Debug, Default)]
pub struct ClusterConfig {
    /// Addresses of the storage nodes, as host:port, separated by commas; the flag can be repeated. Use the same list
    /// on all storage nodes. One host name can resolve to several nodes. Without this flag, the node bootstraps its own
    /// cluster. Once the node is a member of a cluster, the flag is ignored, except that the node refuses to start if
    /// the peers belong to a different cluster
    #[arg(long = "cluster.peers", value_name = "ADDR", value_delimiter = ',', value_parser = node_address)]
    pub cluster_peers: Vec<String>,

    /// Addresses of select nodes, as host:port, separated by commas. This node never connects to them: vtctl reads them
    /// from /flags, so that commands such as `vtctl usage` also work with the address of a storage or insert node
    #[arg(long = "selectNode", value_name = "ADDR", value_delimiter = ',', value_parser = node_address)]
    pub select_node: Vec<String>,

    /// Number of empty nodes that bootstrap a new cluster together, including this one. 0: the number of addresses in
    /// --cluster.peers. Set it if --cluster.peers is one host name that resolves to all nodes
    #[arg(long = "cluster.bootstrapExpect", default_value_t = 0, value_name = "NODES")]
    pub cluster_bootstrap_expect: usize,

    /// Address at which other nodes reach this node, as host:port. Default: the host name and the port of
    /// --httpListenAddr. It must not be a proxy's address: other nodes treat a refused connection as proof that this
    /// process has exited
    #[arg(long = "cluster.advertiseAddr", value_name = "ADDR", value_parser = node_address)]
    pub cluster_advertise_addr: Option<String>,

    /// Also accept requests from nodes that present no cluster secret. Use it only while you roll out
    /// --cluster.secretFile to a running cluster
    #[arg(long = "cluster.secretOptional")]
    pub cluster_secret_optional: bool,

    /// Failure domain of this node, such as a rack or a data centre. Replicas of a span are placed in different zones
    /// if there are enough zones
    #[arg(long = "cluster.zone", default_value = "", value_name = "NAME")]
    pub cluster_zone: String,

    /// Capacity of this node relative to the other storage nodes, from 0.01 to 100000. A node with weight 2 stores
    /// twice as many spans as a node with weight 1, as far as the zones and the replication factor allow. A restart
    /// with another weight starts rebalancing
    #[arg(
        long = "cluster.weight",
        default_value = "1",
        value_name = "NUMBER",
        allow_negative_numbers = true
    )]
    pub cluster_weight: NodeWeight,

    /// Weights by host, as host=weight, separated by commas, for nodes that share their flags. The entry with the host
    /// of this node's advertised address, or with the first label of that host name, overrides --cluster.weight
    #[arg(long = "cluster.weightByHost", value_name = "HOST=WEIGHT", value_delimiter = ',', value_parser = host_weight)]
    pub cluster_weight_by_host: Vec<(String, NodeWeight)>,

    /// Number of storage nodes that store each span. A higher value takes effect for the whole cluster when the first
    /// storage node starts with it. A lower value takes effect only after you confirm it with `vtctl settings`, which
    /// can also change the value without a restart. Without this flag, an existing cluster keeps its replication factor
    #[arg(long = "replicationFactor", default_value_t = 2, value_name = "COPIES", value_parser = clap::value_parser!(u8).range(1..=i64::from(MAX_REPLICATION_FACTOR)))]
    pub replication_factor: u8,
}

fn host_weight(input: &str) -> Result<(String, NodeWeight), String> {
    let is_host = |host: &str| !host.is_empty() && (!host.contains(':') || host.ends_with(']'));
    let Some((host, weight)) = input.trim().split_once('=').filter(|(host, _)| is_host(host)) else {
        return Err("expected a host without a port, and its weight, such as s4=2".to_owned());
    };
    let weight = weight.parse::<NodeWeight>().map_err(|error| error.to_string())?;
    Ok((host.to_owned(), weight))
}

/// The only peer is a host name, so the number of nodes that bootstrap the cluster cannot be determined.
#[derive(PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "--cluster.peers={0} may resolve to several nodes: set --cluster.bootstrapExpect to the initial number of nodes"
)]
pub struct UnknownClusterSize(String);

impl ClusterConfig {
    /// Returns the settings for peer discovery.
    ///
    /// # Errors
    /// Fails if the number of nodes that bootstrap the cluster cannot be determined.
    pub fn discovery(&self) -> Result<PeerDiscovery, UnknownClusterSize> {
        let expected_nodes = match (self.cluster_bootstrap_expect, self.cluster_peers.as_slice()) {
            (0, []) => 1,
            (0, [one]) if one.parse::<SocketAddr>().is_err() => return Err(UnknownClusterSize(one.clone())),
            (0, several) => several.len(),
            (configured, _) => configured,
        };
        Ok(PeerDiscovery {
            peers: self.cluster_peers.clone(),
            expected_nodes,
            resolver: Arc::new(SystemPeerResolver::default()),
        })
    }

    /// Returns the weight of the node that advertises `addr`.
    pub fn weight(&self, addr: &str) -> NodeWeight {
        let host = addr.rsplit_once(':').map_or(addr, |(host, _)| host);
        let first_label = host.split_once('.').map_or(host, |(label, _)| label);
        let mut entries = self.cluster_weight_by_host.iter();
        let entry = entries.rfind(|(name, _)| name == host || name == first_label);
        entry.map_or(self.cluster_weight, |(_, weight)| *weight)
    }

    /// Returns the address at which other nodes reach this node, given that it listens on `bound`.
    ///
    /// # Errors
    /// Fails if the node listens on all interfaces and the host name cannot be read.
    pub fn advertised_addr(&self, bound: SocketAddr) -> io::Result<String> {
        if let Some(addr) = &self.cluster_advertise_addr {
            return Ok(addr.clone());
        }
        if !bound.ip().is_unspecified() {
            return Ok(bound.to_string());
        }
        let name = std::fs::read_to_string("/proc/sys/kernel/hostname")?;
        Ok(format!("{}:{}", name.trim(), bound.port()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct TestFlags {
        #[command(flatten)]
        cluster: ClusterConfig,
    }

    fn parse(flags: &[&str]) -> ClusterConfig {
        TestFlags::parse_from(std::iter::once(&"x").chain(flags)).cluster
    }

    #[test]
    fn expected_node_count_defaults_to_the_number_of_peers() {
        let expected = |flags: &[&str]| parse(flags).discovery().map(|discovery| discovery.expected_nodes);
        assert_eq!(expected(&[]), Ok(1));
        assert_eq!(expected(&["--cluster.peers=a:1,b:2", "--cluster.peers=c:3"]), Ok(3));
        assert_eq!(expected(&["--cluster.peers=127.0.0.1:1"]), Ok(1));
        assert_eq!(expected(&["--cluster.peers=a:1", "--cluster.bootstrapExpect=5"]), Ok(5));
        assert_eq!(
            expected(&["--cluster.peers=a:1"]),
            Err(UnknownClusterSize("a:1".to_owned()))
        );
        assert!(TestFlags::try_parse_from(["x", "--cluster.peers=a"]).is_err());
        assert!(TestFlags::try_parse_from(["x", "--replicationFactor=0"]).is_err());
    }

    #[test]
    fn weight_of_the_host_overrides_the_common_one() {
        assert!(parse(&[]).weight("s1:1").is_default());
        let config = parse(&["--cluster.weight=3", "--cluster.weightByHost=s1=1.5,10.0.0.2=2"]);
        let weights = ["s1:1", "s1.example:1", "10.0.0.2:1", "s10:1"].map(|addr| config.weight(addr).as_f64());
        assert_eq!(weights, [1.5, 1.5, 2.0, 3.0]);
        for invalid in ["2", "=2", "s1=0", "s1:1=2"] {
            assert!(TestFlags::try_parse_from(["x", "--cluster.weightByHost", invalid]).is_err());
        }
    }

    #[test]
    fn advertised_address_defaults_to_the_listen_address() {
        let explicit = parse(&["--cluster.advertiseAddr=n1:9"]);
        let bound = |text: &str| text.parse::<SocketAddr>().unwrap();
        assert_eq!(explicit.advertised_addr(bound("127.0.0.1:1")).unwrap(), "n1:9");
        let config = parse(&[]);
        assert_eq!(config.advertised_addr(bound("127.0.0.1:1")).unwrap(), "127.0.0.1:1");
        let wildcard = config.advertised_addr(bound("[::]:7")).unwrap();
        assert!(wildcard.ends_with(":7") && !wildcard.contains("::"), "{wildcard}");
    }
}
