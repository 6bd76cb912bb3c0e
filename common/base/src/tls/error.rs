//! Errors in setting up TLS.

use std::io;
use std::path::PathBuf;
use tokio_rustls::rustls;

/// A problem with the TLS flags or the files that they name.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("cannot read {path:?}: {error}")]
    Unreadable { path: PathBuf, error: io::Error },
    #[error("{path:?} is not a valid PEM file: {reason}")]
    NotPem { path: PathBuf, reason: String },
    #[error("no certificate found in {path:?}{hint}")]
    NoCertificate { path: PathBuf, hint: &'static str },
    #[error("no private key found in {path:?}{hint}")]
    NoKey { path: PathBuf, hint: &'static str },
    #[error("a certificate in {path:?} cannot be used: {reason}")]
    BadCertificate { path: PathBuf, reason: String },
    #[error("the certificate in {certificate:?} and the key in {key:?} cannot be used: {error}")]
    BadPair {
        certificate: PathBuf,
        key: PathBuf,
        error: rustls::Error,
    },
    #[error("the system has no readable CA certificates: provide a CA file with {0}")]
    NoSystemCas(&'static str),
    #[error("TLS 1.0 and 1.1 are insecure and not supported: use TLS12 or TLS13")]
    InsecureVersion,
    #[error("expected TLS12 or TLS13")]
    UnknownVersion,
    #[error("expected one or more of {}", .known.join(", "))]
    UnknownCipherSuite { known: Vec<String> },
    /// The flags are invalid or inconsistent.
    #[error("{0}")]
    Flags(String),
    #[error("TLS: {0}")]
    Rustls(#[from] rustls::Error),
}
