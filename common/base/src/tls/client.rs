//! The client side of TLS connections.

use super::TlsError;
use super::pem::CertKeyPaths;
use super::trust::{TrustedCertificates, client_builder};
use super::versions::crypto_provider;
use crate::dns;
use crate::reload::HotReloaded;
use parking_lot::RwLock;
use std::collections::HashMap;
use std::fmt;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::sign::SingleCertAndKey;
use tokio_rustls::rustls::{ClientConfig, Error, InvalidMessage};

/// The certificates that a client trusts and presents.
#[derive(Clone, Debug)]
pub(super) struct ClientTlsSettings {
    /// The file with the CA certificates. `None` selects the system's.
    pub(super) ca_file: Option<PathBuf>,
    /// The client's own certificate and key.
    pub(super) identity: Option<CertKeyPaths>,
    /// Disables verification of the server's certificate.
    pub(super) skip_verify: bool,
    /// The name of the flag that sets the CA file.
    pub(super) ca_flag: &'static str,
    /// True if the client also speaks HTTP/1.1, the only protocol of some proxies. gRPC needs HTTP/2.
    pub(super) supports_http1: bool,
}

/// Encrypts connections to other nodes. Cheap to clone.
#[derive(Clone)]
pub struct ClientTls {
    config: HotReloaded<ClientConfig>,
    /// The name that server certificates must have, if it differs from the host in the address.
    server_name: Option<ServerName<'static>>,
    /// The host name from which each address was resolved.
    resolved_names: Arc<RwLock<HashMap<IpAddr, ServerName<'static>>>>,
}

impl fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientTls")
            .field("server_name", &self.server_name)
            .finish_non_exhaustive()
    }
}

impl ClientTls {
    /// `server_name` is the name that server certificates must have. `None` selects the host in the address.
    pub(super) fn load(settings: ClientTlsSettings, server_name: Option<&str>) -> Result<Self, TlsError> {
        let server_name = match server_name.map(|name| ServerName::try_from(name.to_owned())) {
            None => None,
            Some(Ok(name)) => Some(name),
            Some(Err(_)) => {
                return Err(TlsError::Flags(
                    "the TLS server name is not a valid host name".to_owned(),
                ));
            }
        };
        let pair = settings
            .identity
            .iter()
            .flat_map(|pair| [pair.certificate.clone(), pair.key.clone()]);
        let paths = settings.ca_file.iter().cloned().chain(pair).collect();
        let name = server_name.clone();
        let read = move || settings.read(name.clone());
        let config = HotReloaded::watch("certificate for other nodes", paths, read)?;
        Ok(Self {
            config,
            server_name,
            resolved_names: Arc::default(),
        })
    }

    /// Returns the configuration, which is replaced whenever its files are reloaded.
    pub fn config(&self) -> Arc<ClientConfig> {
        self.config.load_full()
    }

    /// Returns the configured server name, unless it is an IP address.
    pub fn dns_server_name(&self) -> Option<&str> {
        match &self.server_name {
            Some(ServerName::DnsName(name)) => Some(name.as_ref()),
            _ => None,
        }
    }

    /// Records that `host` resolved to these addresses. A node that is contacted at one of them may present a
    /// certificate for `host`.
    pub fn record_resolved(&self, host: &str, addrs: &[SocketAddr]) {
        // Skip IP addresses, which resolve to themselves.
        let Ok(name @ ServerName::DnsName(_)) = ServerName::try_from(host.to_owned()) else {
            return;
        };
        let mut names = self.resolved_names.write();
        names.retain(|_, known| *known != name);
        names.extend(addrs.iter().map(|addr| (addr.ip(), name.clone())));
    }

    /// Connects to `host` at one of `addrs`. Its certificate must be valid for that name unless another server name is
    /// configured. If `host` is an address that was resolved from a host name, that name is accepted too.
    ///
    /// # Errors
    /// Fails if the host is unreachable or its certificate is invalid. The message says which.
    pub async fn connect_to_any(&self, host: &str, addrs: &[SocketAddr]) -> io::Result<TlsStream<TcpStream>> {
        if let Some(name) = &self.server_name {
            return self.connect_as(name.clone(), host, addrs).await;
        }
        let dialed_name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let Some(name) = self.resolved_name(host) else {
            return self.connect_as(dialed_name, host, addrs).await;
        };
        match self.connect_as(name, host, addrs).await {
            // The certificate may list the address but not the name.
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                let connected = self.connect_as(dialed_name, host, addrs).await;
                connected.map_err(|_| error)
            }
            connected => connected,
        }
    }

    /// Returns the host name from which an address was resolved.
    fn resolved_name(&self, host: &str) -> Option<ServerName<'static>> {
        let addr: IpAddr = host.parse().ok()?;
        self.resolved_names.read().get(&addr).cloned()
    }

    /// Connects to `host`, whose certificate must be valid for `name`.
    async fn connect_as(
        &self,
        name: ServerName<'static>,
        host: &str,
        addrs: &[SocketAddr],
    ) -> io::Result<TlsStream<TcpStream>> {
        let stream = dns::connect_to_any(addrs).await?;
        let port = addrs.first().map_or(0, SocketAddr::port);
        let connected = TlsConnector::from(self.config()).connect(name, stream).await;
        connected.map_err(|error| {
            let reason = describe_tls_error(&error).unwrap_or_else(|| error.to_string());
            io::Error::new(error.kind(), format!("TLS to {host}:{port}: {reason}"))
        })
    }
}

/// If `error` comes from rustls, returns its message, or the usual cause if it is known.
pub fn describe_tls_error(error: &(dyn std::error::Error + 'static)) -> Option<String> {
    if let Some(wrapper) = error.downcast_ref::<io::Error>() {
        return describe_tls_error(wrapper.get_ref()?);
    }
    Some(match error.downcast_ref::<Error>()? {
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => "the peer does not use TLS".to_owned(),
        error => error.to_string(),
    })
}

impl ClientTlsSettings {
    fn read(&self, server_name: Option<ServerName<'static>>) -> Result<ClientConfig, TlsError> {
        let trusted = match &self.ca_file {
            _ if self.skip_verify => None,
            Some(path) => Some(TrustedCertificates::from_file(path)?),
            None => Some(TrustedCertificates::from_system()),
        };
        if trusted.as_ref().is_some_and(TrustedCertificates::is_empty) {
            return Err(TlsError::NoSystemCas(self.ca_flag));
        }
        let builder = client_builder(trusted, server_name)?;
        let mut config = match &self.identity {
            None => builder.with_no_client_auth(),
            Some(pair) => {
                let pair = pair.read(&crypto_provider(&[]))?;
                builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(pair)))
            }
        };
        config.alpn_protocols = vec![b"h2".to_vec()];
        if self.supports_http1 {
            config.alpn_protocols.push(b"http/1.1".to_vec());
        }
        Ok(config)
    }
}
