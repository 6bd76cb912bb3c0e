//! Probes whether a host reports that nothing listens on an address. If so, the process that listened there has exited:
//! a process that is partitioned away or too busy to respond does not cause refused connections.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::{TcpSocket, lookup_host};
use tokio::time::timeout;

/// Timeout for the DNS lookup, and for each connection attempt.
const PROBE_TIMEOUT: Duration = Duration::from_millis(200);

/// True if every address that `host:port` resolves to refuses connections. Returns false if that is uncertain.
pub(super) async fn is_connection_refused(addr: &str) -> bool {
    // A kept address must not be used: the process may be running at a newer one.
    let Ok(Ok(addrs)) = timeout(PROBE_TIMEOUT, lookup_host(addr)).await else {
        return false;
    };
    let mut refused = false;
    for addr in addrs {
        refused = true;
        if !matches!(timeout(PROBE_TIMEOUT, is_refused_by_host(addr)).await, Ok(Ok(true))) {
            return false;
        }
    }
    refused
}

/// True if the host itself refuses the connection. A firewall can refuse on its behalf, usually with ICMP. That says
/// nothing about the process, and is detected by the entry it leaves in the socket's error queue.
#[cfg(target_os = "linux")]
async fn is_refused_by_host(addr: SocketAddr) -> io::Result<bool> {
    use nix::errno::Errno;
    use nix::sys::socket::{MsgFlags, recv, setsockopt, sockopt};
    use std::os::fd::{AsFd as _, AsRawFd as _};

    let socket = match addr {
        SocketAddr::V4(_) => TcpSocket::new_v4(),
        SocketAddr::V6(_) => TcpSocket::new_v6(),
    }?;
    let errors = socket.as_fd().try_clone_to_owned()?;
    match addr {
        SocketAddr::V4(_) => setsockopt(&errors, sockopt::Ipv4RecvErr, &true),
        SocketAddr::V6(_) => setsockopt(&errors, sockopt::Ipv6RecvErr, &true),
    }?;
    let refused = match socket.connect(addr).await {
        Ok(_) => false,
        Err(error) => error.kind() == io::ErrorKind::ConnectionRefused,
    };
    let flags = MsgFlags::MSG_ERRQUEUE | MsgFlags::MSG_DONTWAIT;
    Ok(refused && recv(errors.as_raw_fd(), &mut [0; 64], flags) == Err(Errno::EAGAIN))
}

/// On other systems, a refusal by the host cannot be distinguished from one by a firewall.
#[cfg(not(target_os = "linux"))]
async fn is_refused_by_host(_: SocketAddr) -> io::Result<bool> {
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn connection_is_refused_only_if_nothing_listens() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let addr = socket.local_addr().unwrap().to_string();
        assert_eq!(is_connection_refused(&addr).await, cfg!(target_os = "linux"));
        let _listener = socket.listen(1).unwrap();
        assert!(!is_connection_refused(&addr).await);
        assert!(!is_connection_refused("no address").await);
    }
}
