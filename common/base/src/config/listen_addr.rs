//! A listen address: `:10428`, `127.0.0.1:10428`, `[::1]:4317`, or an empty string to disable the listener.

use std::fmt;
use std::io;
use std::str::FromStr;

/// Prefix of the error message for an address that cannot be bound.
pub(super) const BIND_ERROR_PREFIX: &str = "cannot listen on ";

/// An address to listen on. `:port` means all IPv6 and IPv4 interfaces, port 0 lets the system choose, and an empty
/// string disables the listener. Host names are resolved when the socket is bound.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, serde::Serialize, serde::Deserialize)]
#[serde(into = "String", try_from = "String")]
pub enum ListenAddr {
    #[default]
    Off,
    AllInterfaces {
        port: u16,
    },
    Host {
        /// A host name or an IP address. IPv6 addresses have no brackets.
        host: String,
        port: u16,
    },
}

/// The string is not a valid listen address.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected an address such as :10428, 127.0.0.1:10428 or [::1]:10428, got {0:?}")]
pub struct ListenAddrError(String);

impl ListenAddr {
    /// Returns the error for a failure to bind this address. [`EffectiveFlags::annotate_error`] adds the flag name.
    ///
    /// [`EffectiveFlags::annotate_error`]: super::EffectiveFlags::annotate_error
    pub fn bind_error(&self, error: &io::Error) -> io::Error {
        io::Error::new(error.kind(), format!("{BIND_ERROR_PREFIX}{self}: {error}"))
    }

    /// True if other hosts may be able to connect.
    pub fn is_exposed(&self) -> bool {
        match self {
            Self::Off => false,
            Self::AllInterfaces { .. } => true,
            Self::Host { host, .. } => !crate::dns::is_loopback(host),
        }
    }

    /// Returns the hosts and ports to try in order until one can be bound. Empty if the listener is disabled.
    pub fn candidates(&self) -> Vec<(String, u16)> {
        match self {
            Self::Off => Vec::new(),
            // On Linux, a socket on [::] also accepts IPv4. If IPv6 is disabled, only 0.0.0.0 is available.
            Self::AllInterfaces { port } => vec![("::".to_owned(), *port), ("0.0.0.0".to_owned(), *port)],
            Self::Host { host, port } => vec![(host.clone(), *port)],
        }
    }
}

impl FromStr for ListenAddr {
    type Err = ListenAddrError;

    fn from_str(text: &str) -> Result<Self, ListenAddrError> {
        parse(text.trim()).ok_or_else(|| ListenAddrError(text.chars().take(200).collect()))
    }
}

fn parse(text: &str) -> Option<ListenAddr> {
    if text.is_empty() {
        return Some(ListenAddr::Off);
    }
    let (host, port) = text.rsplit_once(':')?;
    let port = port
        .bytes()
        .all(|b| b.is_ascii_digit())
        .then(|| port.parse().ok())
        .flatten()?;
    if host.is_empty() {
        return Some(ListenAddr::AllInterfaces { port });
    }
    let host = match host.strip_prefix('[') {
        Some(inner) => inner.strip_suffix(']')?,
        None if host.contains(':') => return None,
        None => host,
    };
    let valid = !host.is_empty() && !host.contains(|c: char| c.is_whitespace() || "[]/".contains(c));
    valid.then(|| ListenAddr::Host {
        host: host.to_owned(),
        port,
    })
}

impl fmt::Display for ListenAddr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Off => Ok(()),
            Self::AllInterfaces { port } => write!(f, ":{port}"),
            Self::Host { host, port } if host.contains(':') => write!(f, "[{host}]:{port}"),
            Self::Host { host, port } => write!(f, "{host}:{port}"),
        }
    }
}

impl From<ListenAddr> for String {
    fn from(addr: ListenAddr) -> Self {
        addr.to_string()
    }
}

impl TryFrom<String> for ListenAddr {
    type Error = ListenAddrError;

    fn try_from(text: String) -> Result<Self, ListenAddrError> {
        text.parse()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_round_trip_through_display() {
        for text in ["", ":10428", "127.0.0.1:0", "[::1]:4317", "localhost:80"] {
            assert_eq!(text.parse::<ListenAddr>().unwrap().to_string(), text);
        }
    }

    #[test]
    fn bare_port_means_all_interfaces() {
        let addr: ListenAddr = ":4317".parse().unwrap();
        assert_eq!(
            addr.candidates(),
            [("::".to_owned(), 4317), ("0.0.0.0".to_owned(), 4317)]
        );
        assert!(ListenAddr::Off.candidates().is_empty());
    }

    #[test]
    fn only_loopback_is_not_exposed() {
        let is_exposed = |text: &str| text.parse::<ListenAddr>().unwrap().is_exposed();
        for text in [
            "",
            "127.0.0.1:1",
            "127.8.0.2:1",
            "[::1]:1",
            "[::ffff:127.0.0.1]:1",
            "localhost:1",
        ] {
            assert!(!is_exposed(text), "{text}");
        }
        for text in [
            ":1",
            "0.0.0.0:1",
            "[::]:1",
            "10.0.0.1:1",
            "s1:1",
            "localhost.example:1",
            "0:1",
        ] {
            assert!(is_exposed(text), "{text}");
        }
    }

    #[test]
    fn invalid_addresses_are_rejected() {
        for text in [
            "4317",
            "host",
            "host:",
            "host:x",
            "host:70000",
            "::1:80",
            "[]:80",
            "[::1:80",
            "a b:1",
            ":+80",
        ] {
            assert!(text.parse::<ListenAddr>().is_err(), "{text:?}");
        }
    }
}
