//! TLS for listeners and for connections to storage nodes, based on rustls. Certificates are reloaded when their files
//! change. This module knows nothing about the application protocols.

mod client;
mod config;
mod error;
mod pem;
mod server;
mod trust;
mod versions;

pub use client::{ClientTls, describe_tls_error};
pub use config::{CallerTlsConfig, InternalTlsConfig, OtlpGrpcTlsConfig, StorageNodeTlsConfig, TlsConfig};
pub use error::TlsError;
pub use server::{ServerTls, VerifiedClient};
pub use trust::{TrustedCertificates, client_config};
