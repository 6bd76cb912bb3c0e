//! The supported TLS versions and cipher suites, named as in VictoriaMetrics and the IANA registry.

use super::TlsError;
use std::str::FromStr;
use std::sync::Arc;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::version::{TLS12, TLS13};
use tokio_rustls::rustls::{SupportedCipherSuite, SupportedProtocolVersion};

/// The oldest TLS version that a listener accepts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, strum::Display)]
#[strum(serialize_all = "UPPERCASE")]
pub enum MinTlsVersion {
    #[default]
    Tls12,
    Tls13,
}

impl FromStr for MinTlsVersion {
    type Err = TlsError;

    fn from_str(text: &str) -> Result<Self, TlsError> {
        match text.to_ascii_uppercase().as_str() {
            "TLS12" => Ok(Self::Tls12),
            "TLS13" => Ok(Self::Tls13),
            "TLS10" | "TLS11" => Err(TlsError::InsecureVersion),
            _ => Err(TlsError::UnknownVersion),
        }
    }
}

impl MinTlsVersion {
    pub(super) fn versions(self) -> &'static [&'static SupportedProtocolVersion] {
        match self {
            Self::Tls12 => TLS12_AND_TLS13,
            Self::Tls13 => TLS13_ONLY,
        }
    }
}

static TLS13_ONLY: &[&SupportedProtocolVersion] = &[&TLS13];
static TLS12_AND_TLS13: &[&SupportedProtocolVersion] = &[&TLS13, &TLS12];

/// A TLS 1.2 cipher suite, identified by its IANA name.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct CipherSuite(SupportedCipherSuite);

impl FromStr for CipherSuite {
    type Err = TlsError;

    fn from_str(text: &str) -> Result<Self, TlsError> {
        let is_tls12 = |suite: &&SupportedCipherSuite| suite.tls13().is_none();
        let known = || ring::ALL_CIPHER_SUITES.iter().filter(is_tls12);
        let found = known().find(|suite| name(suite).eq_ignore_ascii_case(text.trim()));
        found
            .map(|suite| Self(*suite))
            .ok_or_else(|| TlsError::UnknownCipherSuite {
                known: known().map(name).collect(),
            })
    }
}

fn name(suite: &SupportedCipherSuite) -> String {
    format!("{:?}", suite.suite())
}

/// Returns a crypto provider with these TLS 1.2 suites in this order, or with all suites if the list is empty. The TLS
/// 1.3 suites are always enabled.
pub(super) fn crypto_provider(suites: &[CipherSuite]) -> Arc<CryptoProvider> {
    let mut provider = ring::default_provider();
    if !suites.is_empty() {
        provider.cipher_suites.retain(|suite| suite.tls13().is_some());
        provider.cipher_suites.extend(suites.iter().map(|suite| suite.0));
    }
    Arc::new(provider)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_use_victoriametrics_names() {
        assert_eq!("tls13".parse::<MinTlsVersion>().unwrap(), MinTlsVersion::Tls13);
        assert_eq!("TLS12".parse::<MinTlsVersion>().unwrap(), MinTlsVersion::Tls12);
        assert!(
            "TLS10"
                .parse::<MinTlsVersion>()
                .unwrap_err()
                .to_string()
                .contains("insecure")
        );
        assert!("1.3".parse::<MinTlsVersion>().is_err());
    }

    #[test]
    fn cipher_suites_use_iana_names() {
        let suite: CipherSuite = "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256".parse().unwrap();
        let suites = crypto_provider(&[suite]).cipher_suites.clone();
        assert_eq!(suites.iter().filter(|suite| suite.tls13().is_none()).count(), 1);
        assert!(suites.iter().any(|suite| suite.tls13().is_some()));
        let error = "TLS_RSA_WITH_RC4_128_SHA"
            .parse::<CipherSuite>()
            .unwrap_err()
            .to_string();
        assert!(error.contains("TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"), "{error}");
    }
}
