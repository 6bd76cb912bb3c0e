//! Binds the sockets.

use common_base::config::ListenAddr;
use std::io;
use tokio::net::TcpListener;

/// Binds `addr`, or returns `None` if the listener is disabled. For all interfaces, falls back to IPv4 if IPv6 is
/// unavailable.
///
/// # Errors
/// Fails if no socket can be bound. The error names the address.
pub async fn bind(addr: &ListenAddr) -> io::Result<Option<TcpListener>> {
    let mut last_error = None;
    for (host, port) in addr.candidates() {
        match TcpListener::bind((host.as_str(), port)).await {
            Ok(listener) => return Ok(Some(listener)),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => return Err(addr.bind_error(&error)),
            Err(error) => last_error = Some(addr.bind_error(&error)),
        }
    }
    last_error.map_or(Ok(None), Err)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn bind_error_names_the_address() {
        let first = bind(&"127.0.0.1:0".parse().unwrap()).await.unwrap().unwrap();
        let taken = first.local_addr().unwrap().to_string();
        let error = bind(&taken.parse().unwrap()).await.unwrap_err();
        assert!(
            error.to_string().starts_with(&format!("cannot listen on {taken}: ")),
            "{error}"
        );
    }

    #[tokio::test]
    async fn bare_port_accepts_ipv4() {
        let listener = bind(&":0".parse().unwrap()).await.unwrap().unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::net::TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    }

    #[tokio::test]
    async fn nothing_is_bound_when_switched_off() {
        assert!(bind(&ListenAddr::Off).await.unwrap().is_none());
    }
}
