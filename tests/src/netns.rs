//! An isolated network for network partition tests. Each host is a network namespace, connected by a veth pair to a
//! bridge in another namespace. Requires root and `ip` (Debian package iproute2).

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::fs::File;
use std::net::{IpAddr, Ipv4Addr};
use std::os::fd::AsFd;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

/// A bridge and its hosts. All namespaces are removed on drop.
#[derive(Debug)]
pub struct IsolatedNetwork {
    name: String,
    hosts: u8,
    folder: tempfile::TempDir,
}

impl IsolatedNetwork {
    /// Creates the network and moves the current thread into the bridge's namespace, so that it and the threads it
    /// spawns can reach the hosts. Returns `None` and reports the test as skipped if namespaces cannot be created.
    ///
    /// # Panics
    /// If a namespace can be created but its links cannot.
    pub fn new(hosts: u8) -> Option<Self> {
        static NEXT_ID: AtomicU32 = AtomicU32::new(0);
        let number = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        let network = Self {
            name: format!("vt{}x{number}", std::process::id()),
            hosts,
            folder: tempfile::tempdir().expect("temporary directory"),
        };
        let hub = network.hub();
        if !ip(&["netns", "add", &hub]) {
            common_testing::skip::skip_test("needs root and iproute2 for network namespaces");
            return None;
        }
        let run_ip = |args: &[&str]| assert!(ip(args), "ip {}", args.join(" "));
        run_ip(&["-n", &hub, "link", "set", "lo", "up"]);
        run_ip(&["-n", &hub, "link", "add", "bridge", "type", "bridge"]);
        run_ip(&["-n", &hub, "addr", "add", "10.77.0.254/24", "dev", "bridge"]);
        run_ip(&["-n", &hub, "link", "set", "bridge", "up"]);
        for host in 0..hosts {
            let namespace = network.host(host);
            let veth = veth_name(host);
            let addr = format!("{}/24", network.addr(host));
            run_ip(&["netns", "add", &namespace]);
            run_ip(&["-n", &namespace, "link", "set", "lo", "up"]);
            run_ip(&[
                "link", "add", &veth, "netns", &hub, "type", "veth", "peer", "name", "eth0", "netns", &namespace,
            ]);
            run_ip(&["-n", &namespace, "addr", "add", &addr, "dev", "eth0"]);
            run_ip(&["-n", &namespace, "link", "set", "eth0", "up"]);
            run_ip(&["-n", &hub, "link", "set", &veth, "master", "bridge", "up"]);
        }
        enter(&hub);
        Some(network)
    }

    /// A folder for files that the hosts share.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// The address of a host.
    pub fn addr(&self, host: u8) -> IpAddr {
        Ipv4Addr::new(10, 77, 0, host + 1).into()
    }

    /// Returns the command prefix that runs a process on a host.
    pub fn command_prefix(&self, host: u8) -> [String; 4] {
        ["ip", "netns", "exec", &self.host(host)].map(str::to_owned)
    }

    /// Runs `action` in the namespace of a host.
    pub fn run_on<T: Send>(&self, host: u8, action: impl FnOnce() -> T + Send) -> T {
        let namespace = self.host(host);
        std::thread::scope(|scope| {
            let handle = scope.spawn(move || {
                enter(&namespace);
                action()
            });
            handle.join().expect("the host's thread does not panic")
        })
    }

    /// Disconnects a host from the bridge.
    ///
    /// # Panics
    /// If `ip` fails.
    pub fn disconnect(&self, host: u8) {
        assert!(ip(&["-n", &self.hub(), "link", "set", &veth_name(host), "down"]));
    }

    /// Reconnects a host to the bridge.
    ///
    /// # Panics
    /// If `ip` fails.
    pub fn reconnect(&self, host: u8) {
        assert!(ip(&["-n", &self.hub(), "link", "set", &veth_name(host), "up"]));
    }

    /// Drops all packets from one host to another. Both can still reach all other hosts.
    ///
    /// # Panics
    /// If `ip` fails.
    pub fn block_traffic(&self, from: u8, to: u8) {
        // No interface has this MAC address.
        let to = self.addr(to).to_string();
        let unused_mac = "02:00:00:00:00:01";
        let args = [
            "neigh",
            "replace",
            &to,
            "lladdr",
            unused_mac,
            "dev",
            "eth0",
            "nud",
            "permanent",
        ];
        assert!(ip(&[&["-n", &self.host(from)], &args[..]].concat()));
    }

    /// Reverts [`Self::block_traffic`].
    ///
    /// # Panics
    /// If `ip` fails.
    pub fn unblock_traffic(&self, from: u8, to: u8) {
        let to = self.addr(to).to_string();
        assert!(ip(&["-n", &self.host(from), "neigh", "del", &to, "dev", "eth0"]));
    }

    fn hub(&self) -> String {
        format!("{}hub", self.name)
    }

    fn host(&self, host: u8) -> String {
        format!("{}h{host}", self.name)
    }
}

impl Drop for IsolatedNetwork {
    fn drop(&mut self) {
        for host in 0..self.hosts {
            ip(&["netns", "del", &self.host(host)]);
        }
        ip(&["netns", "del", &self.hub()]);
    }
}

fn veth_name(host: u8) -> String {
    format!("cable{host}")
}

fn ip(args: &[&str]) -> bool {
    let output = Command::new("ip").args(args).output();
    output.is_ok_and(|output| output.status.success())
}

/// Moves this thread into a namespace.
fn enter(namespace: &str) {
    let file = File::open(format!("/run/netns/{namespace}")).expect("a namespace");
    move_into_link_name_space(file.as_fd(), Some(LinkNameSpaceType::Network)).expect("enter a namespace");
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};
    use std::time::Duration;

    #[test]
    fn disconnected_host_is_unreachable_until_reconnected() {
        std::thread::spawn(|| {
            let Some(network) = IsolatedNetwork::new(2) else { return };
            let listener = network.run_on(0, || TcpListener::bind((network.addr(0), 0)).expect("listen"));
            let addr = listener.local_addr().expect("address");
            let is_reachable = || TcpStream::connect_timeout(&addr, Duration::from_millis(500)).is_ok();
            let wait = || {
                let deadline = std::time::Instant::now() + Duration::from_secs(30);
                while !is_reachable() {
                    assert!(std::time::Instant::now() < deadline, "the host is still unreachable");
                }
            };
            wait();
            network.run_on(1, wait);
            network.disconnect(0);
            assert!(!is_reachable() && !network.run_on(1, is_reachable));
            network.reconnect(0);
            wait();
            network.block_traffic(1, 0);
            assert!(is_reachable() && !network.run_on(1, is_reachable));
            network.unblock_traffic(1, 0);
            network.run_on(1, wait);
        })
        .join()
        .expect("the test");
    }
}
