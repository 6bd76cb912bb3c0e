//! The server side of TLS connections.

use super::TlsError;
use super::pem::CertKeyPaths;
use super::trust::ClientVerifier;
use super::versions::{CipherSuite, MinTlsVersion, crypto_provider};
use crate::reload::HotReloaded;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::server::NoClientAuth;
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::sign::SingleCertAndKey;
use tokio_rustls::server::TlsStream;

/// Maximum duration of a client's handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The first byte of a TLS connection: the record type of a handshake.
const HANDSHAKE_RECORD: u8 = 22;
/// The first bytes of a plaintext HTTP/2 connection. An HTTP/1 connection starts with a method name.
const HTTP2_PREFIX: &[u8] = b"PRI";
const PLAIN_HTTP_RESPONSE: &[u8] =
    b"HTTP/1.0 400 Bad Request\r\ncontent-type: text/plain; charset=utf-8\r\nconnection: close\r\n\
    x-error-code: tls_required\r\n\r\n\
    this port speaks HTTPS only\n";

/// A request extension which indicates that the client presented a certificate from the required CA.
#[derive(Clone, Copy, Debug)]
pub struct VerifiedClient;

/// The certificate that a listener presents, and its requirements for clients.
#[derive(Clone, Debug)]
pub(super) struct ServerTlsSettings {
    pub(super) identity: CertKeyPaths,
    pub(super) min_version: MinTlsVersion,
    pub(super) suites: Vec<CipherSuite>,
    /// The CA certificates for verifying clients. Clients may still connect without a certificate; their access is
    /// decided elsewhere.
    pub(super) client_ca_file: Option<PathBuf>,
}

/// Encrypts the connections of one listener. Cheap to clone.
#[derive(Clone)]
pub struct ServerTls(HotReloaded<ServerConfig>);

impl ServerTls {
    pub(super) fn load(settings: ServerTlsSettings) -> Result<Self, TlsError> {
        let mut paths = vec![settings.identity.certificate.clone(), settings.identity.key.clone()];
        paths.extend(settings.client_ca_file.clone());
        HotReloaded::watch("listener's certificate", paths, move || settings.read()).map(Self)
    }

    /// Performs the handshake on a new connection.
    ///
    /// # Errors
    /// Fails if the client does not use TLS (an HTTP/1 client gets a response that says so), is too slow, or fails the
    /// negotiation.
    pub async fn accept(&self, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        let config = Arc::clone(&self.0.load());
        tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake(config, stream))
            .await
            .unwrap_or_else(|_| Err(io::Error::new(io::ErrorKind::TimedOut, "the TLS handshake timed out")))
    }
}

async fn handshake(config: Arc<ServerConfig>, mut stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
    let mut first = [0; 3];
    let seen = stream.peek(&mut first).await?;
    match first.get(..seen) {
        Some([HANDSHAKE_RECORD, ..]) => TlsAcceptor::from(config).accept(stream).await,
        Some([]) => Err(io::ErrorKind::UnexpectedEof.into()),
        Some(start) => {
            if !HTTP2_PREFIX.starts_with(start) {
                stream.write_all(PLAIN_HTTP_RESPONSE).await?;
                stream.shutdown().await?;
            }
            Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the client does not use TLS",
            ))
        }
        None => Err(io::ErrorKind::InvalidData.into()),
    }
}

impl ServerTlsSettings {
    fn read(&self) -> Result<ServerConfig, TlsError> {
        let provider = crypto_provider(&self.suites);
        let pair = self.identity.read(&provider)?;
        let client_verifier: Arc<dyn ClientCertVerifier> = match &self.client_ca_file {
            None => Arc::new(NoClientAuth),
            Some(path) => Arc::new(ClientVerifier::from_file(path)?),
        };
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(self.min_version.versions())?
            .with_client_cert_verifier(client_verifier)
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(pair)));
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(config)
    }
}
