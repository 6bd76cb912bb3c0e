//! Recognizes the errors of earlier releases: error codes exist since 0.5.0, and those of backups since 0.6.0. No other
//! module may depend on the text of a server's response.

use common_base::error_code::ErrorCode;

/// Returns the code that a current server sends with such an error.
pub fn infer_code(status: u16, message: &str) -> Option<ErrorCode> {
    match status {
        400 if message.contains("HTTPS") => Some(ErrorCode::TlsRequired),
        401 if message.contains("admin token") || message.contains("operator's token") => {
            Some(ErrorCode::AdminTokenRequired)
        }
        403 if message.contains("administer") => Some(ErrorCode::AdminPermissionRequired),
        403 if message.contains("the user has no") => Some(ErrorCode::PermissionDenied),
        404 if message.starts_with("unsupported path") => Some(ErrorCode::UnknownPath),
        409 if message.contains("no --backup.url") => Some(ErrorCode::BackupNotConfigured),
        _ => None,
    }
}

/// Like [`infer_code`], for the error of a backup task.
pub fn infer_backup_task_code(message: &str) -> Option<ErrorCode> {
    let exists = message.starts_with("backup ") && message.ends_with(" already exists");
    if exists || message.starts_with("another process has changed backup ") {
        Some(ErrorCode::BackupConflict)
    } else if message.starts_with("found no backups of a predecessor") {
        Some(ErrorCode::UnknownPredecessor)
    } else {
        None
    }
}

/// True if a takeover of backups with this effect changes nothing.
pub fn take_over_changes_nothing(effect: &str) -> bool {
    effect.ends_with("nothing to take over.")
}

/// True if the server has rejected a dry run because its release has none for this request.
pub fn lacks_dry_run(status: u16, message: &str) -> bool {
    status == 400 && message.contains("unknown field `dry_run`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_backup_task_errors_have_codes() {
        for (message, code) in [
            ("backup daily already exists", Some(ErrorCode::BackupConflict)),
            (
                "another process has changed backup daily at the same time",
                Some(ErrorCode::BackupConflict),
            ),
            (
                "found no backups of a predecessor. The other",
                Some(ErrorCode::UnknownPredecessor),
            ),
            ("object daily is missing", None),
        ] {
            assert_eq!(infer_backup_task_code(message), code, "{message}");
        }
    }

    #[test]
    fn released_messages_have_codes() {
        for (status, message, code) in [
            (400, "this port speaks HTTPS only", ErrorCode::TlsRequired),
            (401, "the operator's token is needed", ErrorCode::AdminTokenRequired),
            (
                403,
                "the user has no permission to administer",
                ErrorCode::AdminPermissionRequired,
            ),
            (
                403,
                "the user has no access to this tenant",
                ErrorCode::PermissionDenied,
            ),
            (404, "unsupported path: /cluster/raft", ErrorCode::UnknownPath),
            (
                409,
                "this node has no --backup.url: set it",
                ErrorCode::BackupNotConfigured,
            ),
        ] {
            assert_eq!(infer_code(status, message), Some(code));
            assert_eq!(infer_code(status, "another error"), None);
            assert_eq!(infer_code(500, message), None);
        }
    }
}
