//! The flags of the audit log.

use super::log::AuditLog;
use super::output::AuditOutput;
use super::proxies::parse_network;
use ipnet::IpNet;
use std::io;
use std::path::PathBuf;

/// Audit log flags.
#[derive(clap::Args, Clone, Debug, Default)]
pub struct AuditConfig {
    /// Audit log file. Sign-ins, rejected requests and admin requests that change or delete something are appended as
    /// JSON lines with Elastic Common Schema field names. Use stdout for standard output. The file is recreated if it
    /// is renamed or deleted
    #[arg(long = "audit.log", value_name = "FILE")]
    pub audit_log: Option<PathBuf>,
    /// Addresses or networks of trusted proxies in front of this server, such as 10.0.0.0/8. For their requests, the
    /// audit log also records the client address from X-Forwarded-For
    #[arg(long = "audit.trustedProxies", value_delimiter = ',', value_name = "NETWORKS")]
    #[arg(value_parser = parse_network)]
    pub audit_trusted_proxies: Vec<IpNet>,
}

/// The audit log is enabled but cannot be opened.
#[derive(Debug, thiserror::Error)]
#[error("cannot write the audit log {path:?} (--audit.log): {error}")]
pub struct AuditError {
    path: PathBuf,
    error: io::Error,
}

impl AuditConfig {
    /// Opens the audit log, if it is enabled.
    ///
    /// # Errors
    /// Fails if the file cannot be opened.
    pub fn start(&self) -> Result<Option<AuditLog>, AuditError> {
        let Some(path) = &self.audit_log else {
            return Ok(None);
        };
        let started =
            AuditOutput::open(path).and_then(|output| AuditLog::start(output, self.audit_trusted_proxies.clone()));
        started.map(Some).map_err(|error| AuditError {
            path: path.clone(),
            error,
        })
    }
}
