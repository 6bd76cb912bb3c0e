//! Makes the provider ask for an account. It would otherwise reuse its own session, so a user who logs out, or whose
//! account has no grant, could never switch to another account. A short-lived cookie carries this to the next login.

use crate::access::sessions::find_cookie;
use axum::http::HeaderMap;

const COOKIE_NAME: &str = "vt_prompt_login";
const COOKIE_TTL_SECS: u64 = 3600;

/// Returns the `set-cookie` header that makes the next login ask for an account.
pub fn account_prompt_cookie() -> String {
    format_cookie("1", COOKIE_TTL_SECS)
}

pub(super) fn removal_cookie() -> String {
    format_cookie("", 0)
}

pub(super) fn is_requested(headers: &HeaderMap) -> bool {
    find_cookie(headers, COOKIE_NAME) == Some("1")
}

fn format_cookie(value: &str, seconds: u64) -> String {
    format!("{COOKIE_NAME}={value}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Lax")
}
