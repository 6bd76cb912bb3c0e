//! Machine-readable causes of failed HTTP requests, for statuses that have several causes. The code is sent in a header,
//! because the format of an error body depends on the client's protocol.

use axum::http::{HeaderMap, HeaderValue};
use strum::{EnumString, IntoStaticStr, VariantArray};

const HEADER: &str = "x-error-code";

/// The cause of a failed request. The names of the variants are sent, so they must not change.
#[derive(Clone, Copy, PartialEq, Eq, Debug, EnumString, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "snake_case")]
pub enum ErrorCode {
    /// A TLS port received a plaintext request.
    TlsRequired,
    AdminTokenRequired,
    /// The user lacks the `admin` or `tenant_admin` permission.
    AdminPermissionRequired,
    /// The user lacks a permission that has no code of its own, or has no access to the tenant.
    PermissionDenied,
    UnknownPath,
    /// The user lacks the `federate` permission, in all tenants or in the requested one.
    FederatePermissionRequired,
    /// A forwarded plan belongs to an erasure, and the user lacks the `erase` permission.
    ErasurePlanDenied,
    /// The node has no `--backup.url`.
    BackupNotConfigured,
    /// Another process has created or changed the backup of this name.
    BackupConflict,
    /// No backups belong to a known predecessor of this deployment.
    UnknownPredecessor,
}

impl ErrorCode {
    /// The name by which the code is sent.
    pub fn name(self) -> &'static str {
        self.into()
    }

    /// Adds the code to the headers of a response.
    pub fn add_to(self, headers: &mut HeaderMap) {
        headers.insert(HEADER, HeaderValue::from_static(self.name()));
    }

    /// Returns the code of a response, or `None` if it has none that this release knows.
    pub fn from_headers(headers: &HeaderMap) -> Option<Self> {
        headers.get(HEADER)?.to_str().ok()?.parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_round_trip_and_unknown_codes_are_ignored() {
        let mut headers = HeaderMap::new();
        assert_eq!(ErrorCode::TlsRequired.name(), "tls_required");
        for &code in ErrorCode::VARIANTS {
            code.add_to(&mut headers);
            assert_eq!(ErrorCode::from_headers(&headers), Some(code));
        }
        headers.insert(HEADER, HeaderValue::from_static("from_a_later_release"));
        assert_eq!(ErrorCode::from_headers(&headers), None);
    }
}
