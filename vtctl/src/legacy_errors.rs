//! Recognizes the errors of servers before 0.5.0, which send no error codes. No other module may depend on the text of a
//! server's error.

use common_base::error_code::ErrorCode;

/// Returns the code that a current server sends with such an error.
pub(crate) fn infer_code(status: u16, message: &str) -> Option<ErrorCode> {
    match status {
        400 if message.contains("HTTPS") => Some(ErrorCode::TlsRequired),
        401 if message.contains("admin token") || message.contains("operator's token") => {
            Some(ErrorCode::AdminTokenRequired)
        }
        403 if message.contains("administer") => Some(ErrorCode::AdminPermissionRequired),
        403 if message.starts_with("the user has no") => Some(ErrorCode::PermissionDenied),
        404 if message.starts_with("unsupported path") => Some(ErrorCode::UnknownPath),
        _ => None,
    }
}

/// True if the server has rejected a dry run because its release has none for this request.
pub(crate) fn lacks_dry_run(status: u16, message: &str) -> bool {
    status == 400 && message.contains("unknown field `dry_run`")
}

#[cfg(test)]
mod tests {
    use super::*;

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
        ] {
            assert_eq!(infer_code(status, message), Some(code));
            assert_eq!(infer_code(status, "another error"), None);
            assert_eq!(infer_code(500, message), None);
        }
    }
}
