//! Machine-readable causes of failed HTTP requests, for statuses that have several causes. The code is sent in a header,
//! because the format of an error body depends on the client's protocol.

use axum::http::{HeaderMap, HeaderValue};

const HEADER: &str = "x-error-code";

/// The cause of a failed request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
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
    const ALL: [Self; 10] = [
        Self::TlsRequired,
        Self::AdminTokenRequired,
        Self::AdminPermissionRequired,
        Self::PermissionDenied,
        Self::UnknownPath,
        Self::FederatePermissionRequired,
        Self::ErasurePlanDenied,
        Self::BackupNotConfigured,
        Self::BackupConflict,
        Self::UnknownPredecessor,
    ];

    /// The name by which the code is sent.
    pub fn name(self) -> &'static str {
        match self {
            Self::TlsRequired => "tls_required",
            Self::AdminTokenRequired => "admin_token_required",
            Self::AdminPermissionRequired => "admin_permission_required",
            Self::PermissionDenied => "permission_denied",
            Self::UnknownPath => "unknown_path",
            Self::FederatePermissionRequired => "federate_permission_required",
            Self::ErasurePlanDenied => "erasure_plan_denied",
            Self::BackupNotConfigured => "backup_not_configured",
            Self::BackupConflict => "backup_conflict",
            Self::UnknownPredecessor => "unknown_predecessor",
        }
    }

    /// Adds the code to the headers of a response.
    pub fn add_to(self, headers: &mut HeaderMap) {
        headers.insert(HEADER, HeaderValue::from_static(self.name()));
    }

    /// Returns the code of a response, or `None` if it has none that this release knows.
    pub fn from_headers(headers: &HeaderMap) -> Option<Self> {
        Self::from_name(headers.get(HEADER)?.to_str().ok()?)
    }

    /// The inverse of [`Self::name`].
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|code| code.name() == name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_round_trip_and_unknown_codes_are_ignored() {
        let mut headers = HeaderMap::new();
        for code in ErrorCode::ALL {
            code.add_to(&mut headers);
            assert_eq!(ErrorCode::from_headers(&headers), Some(code));
        }
        headers.insert(HEADER, HeaderValue::from_static("from_a_later_release"));
        assert_eq!(ErrorCode::from_headers(&headers), None);
    }
}
