//! Flags of a node's membership.

use super::join::{Search, SystemNames};
use clap::Args;
use common::rpc::node_address;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

/// So many copies of each span at most.
pub(crate) const MOST_COPIES: u8 = 16;

/// How a storage node finds its cluster, and what it says of itself.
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

    /// Number of storage nodes that store each span. A higher value takes effect for the whole cluster when the first
    /// storage node starts with it. A lower value takes effect only after you confirm it with `vtctl settings`, which
    /// can also change the value without a restart. Without this flag, an existing cluster keeps its replication factor
    #[arg(long = "replicationFactor", default_value_t = 2, value_name = "COPIES", value_parser = clap::value_parser!(u8).range(1..=i64::from(MOST_COPIES)))]
    pub replication_factor: u8,
}

impl ClusterConfig {
    /// Where to look for others.
    ///
    /// # Errors
    /// When it cannot be told how many nodes make a cluster.
    pub fn search(&self) -> Result<Search, String> {
        let expect = match (self.cluster_bootstrap_expect, self.cluster_peers.as_slice()) {
            (0, []) => 1,
            (0, [one]) if one.parse::<SocketAddr>().is_err() => {
                return Err(format!(
                    "--cluster.peers={one} may resolve to several nodes: set --cluster.bootstrapExpect to the initial \
                     number of nodes"
                ));
            }
            (0, several) => several.len(),
            (given, _) => given,
        };
        Ok(Search {
            peers: self.cluster_peers.clone(),
            expect,
            names: Arc::new(SystemNames::default()),
        })
    }

    /// Where other nodes reach this one, if it listens on `bound`.
    ///
    /// # Errors
    /// When it listens everywhere, and the system has no name for it.
    pub fn advertised(&self, bound: SocketAddr) -> io::Result<String> {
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
    struct Flags {
        #[command(flatten)]
        cluster: ClusterConfig,
    }

    fn parse(flags: &[&str]) -> ClusterConfig {
        Flags::parse_from(std::iter::once(&"x").chain(flags)).cluster
    }

    #[test]
    fn as_many_nodes_as_addresses_are_expected() {
        let expected = |flags: &[&str]| parse(flags).search().map(|search| search.expect);
        assert_eq!(expected(&[]), Ok(1));
        assert_eq!(expected(&["--cluster.peers=a:1,b:2", "--cluster.peers=c:3"]), Ok(3));
        assert_eq!(expected(&["--cluster.peers=127.0.0.1:1"]), Ok(1));
        assert_eq!(expected(&["--cluster.peers=a:1", "--cluster.bootstrapExpect=5"]), Ok(5));
        assert!(expected(&["--cluster.peers=a:1"]).is_err());
        assert!(Flags::try_parse_from(["x", "--cluster.peers=a"]).is_err());
        assert!(Flags::try_parse_from(["x", "--replicationFactor=0"]).is_err());
    }

    #[test]
    fn a_node_is_reached_where_it_says_or_where_it_listens() {
        let given = parse(&["--cluster.advertiseAddr=n1:9"]);
        let bound = |text: &str| text.parse::<SocketAddr>().unwrap();
        assert_eq!(given.advertised(bound("127.0.0.1:1")).unwrap(), "n1:9");
        let config = parse(&[]);
        assert_eq!(config.advertised(bound("127.0.0.1:1")).unwrap(), "127.0.0.1:1");
        let everywhere = config.advertised(bound("[::]:7")).unwrap();
        assert!(everywhere.ends_with(":7") && !everywhere.contains("::"), "{everywhere}");
    }
}
