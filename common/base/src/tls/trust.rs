//! Decides which certificates a peer may present. All TLS clients and listeners share this rule.
//!
//! By default, `openssl req -x509` marks a self-signed certificate as a CA, and rustls rejects a CA as the certificate of
//! a peer. Like OpenSSL and Go, this module accepts it if that very certificate is trusted.

use super::versions::crypto_provider;
use super::{TlsError, pem};
use std::path::Path;
use std::sync::Arc;
use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::client::{WantsClientCert, verify_server_cert_signed_by_trust_anchor, verify_server_name};
use tokio_rustls::rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use tokio_rustls::rustls::{
    CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};

/// CA certificates, and self-signed certificates of peers. The default trusts nobody.
#[derive(Clone, Debug)]
pub struct TrustedCertificates {
    roots: RootCertStore,
    certificates: Vec<CertificateDer<'static>>,
}

impl Default for TrustedCertificates {
    fn default() -> Self {
        Self {
            roots: RootCertStore::empty(),
            certificates: Vec::new(),
        }
    }
}

impl TrustedCertificates {
    /// Loads the certificates that the system trusts, or those in `SSL_CERT_FILE` and `SSL_CERT_DIR`. There may be none.
    pub fn from_system() -> Self {
        let found = rustls_native_certs::load_native_certs();
        for error in &found.errors {
            tracing::warn!(%error, "cannot read some of the system's certificates");
        }
        Self::from_parsable(found.certs)
    }

    /// Skips the certificates that cannot be used.
    pub fn from_parsable(certificates: Vec<CertificateDer<'static>>) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates.iter().cloned());
        Self { roots, certificates }
    }

    /// # Errors
    /// Fails if the file is unreadable, or has a certificate that cannot be used, or none.
    pub fn from_file(path: &Path) -> Result<Self, TlsError> {
        let mut trusted = Self::default();
        for certificate in pem::read_certificates(path)? {
            trusted.add(certificate).map_err(|error| TlsError::BadCertificate {
                path: path.to_owned(),
                reason: error.to_string(),
            })?;
        }
        Ok(trusted)
    }

    /// Adds the first certificate of a PEM text.
    ///
    /// # Errors
    /// Fails if there is none, or it cannot be used.
    pub fn add_pem(&mut self, text: &str) -> Result<(), TlsError> {
        let certificate = CertificateDer::from_pem_slice(text.as_bytes());
        Ok(self.add(certificate.map_err(|_| Error::from(CertificateError::BadEncoding))?)?)
    }

    fn add(&mut self, certificate: CertificateDer<'static>) -> Result<(), Error> {
        self.roots.add(certificate.clone())?;
        self.certificates.push(certificate);
        Ok(())
    }

    pub fn is_empty(&self) -> bool {
        self.roots.is_empty()
    }

    /// Corrects the verdict of rustls on a certificate that is marked as a CA. rustls reports that only after it has
    /// checked the validity period.
    fn allow_self_signed(&self, verdict: Result<(), Error>, certificate: &CertificateDer<'_>) -> Result<(), Error> {
        match &verdict {
            Err(Error::InvalidCertificate(CertificateError::Other(error)))
                if matches!(error.0.downcast_ref(), Some(webpki::Error::CaUsedAsEndEntity)) => {}
            _ => return verdict,
        }
        if self.certificates.iter().any(|trusted| trusted == certificate) {
            Ok(())
        } else {
            Err(CertificateError::UnknownIssuer.into())
        }
    }
}

/// Returns the configuration of an HTTP client that has no certificate of its own. With `None`, it accepts any server.
///
/// # Errors
/// Fails if the crypto provider supports no TLS version.
pub fn client_config(trusted: Option<TrustedCertificates>) -> Result<ClientConfig, TlsError> {
    let mut config = client_builder(trusted, None)?.with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(config)
}

pub(super) fn client_builder(
    trusted: Option<TrustedCertificates>,
    server_name: Option<ServerName<'static>>,
) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, TlsError> {
    let provider = crypto_provider(&[]);
    let verifier = ServerVerifier {
        trusted,
        server_name,
        algorithms: provider.signature_verification_algorithms,
    };
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    Ok(builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier)))
}

#[derive(Debug)]
struct ServerVerifier {
    /// `None` accepts any certificate, as long as the server has its private key.
    trusted: Option<TrustedCertificates>,
    /// The name that the certificate must have instead of the one in the address.
    server_name: Option<ServerName<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if let Some(trusted) = &self.trusted {
            let parsed = ParsedCertificate::try_from(certificate)?;
            let algorithms = self.algorithms.all;
            let verdict =
                verify_server_cert_signed_by_trust_anchor(&parsed, &trusted.roots, intermediates, now, algorithms);
            trusted.allow_self_signed(verdict, certificate)?;
            verify_server_name(&parsed, self.server_name.as_ref().unwrap_or(name))?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Verifies the certificates of clients. A client may also connect without one.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    trusted: TrustedCertificates,
    standard: Arc<dyn ClientCertVerifier>,
}

impl ClientVerifier {
    pub(super) fn from_file(path: &Path) -> Result<Self, TlsError> {
        let trusted = TrustedCertificates::from_file(path)?;
        let builder = WebPkiClientVerifier::builder_with_provider(trusted.roots.clone().into(), crypto_provider(&[]));
        let standard = builder.build().map_err(|error| TlsError::BadCertificate {
            path: path.to_owned(),
            reason: error.to_string(),
        })?;
        Ok(Self { trusted, standard })
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.standard.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verdict = self.standard.verify_client_cert(certificate, intermediates, now);
        self.trusted.allow_self_signed(verdict.map(drop), certificate)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.standard.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.standard.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.standard.supported_verify_schemes()
    }
}
