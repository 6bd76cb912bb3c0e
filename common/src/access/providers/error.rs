//! Errors of token validation and SSO login. No message contains a token or an authorization code.

use std::sync::Arc;

/// Maximum number of characters quoted from an untrusted string.
const MAX_QUOTED_CHARS: usize = 120;

/// The reason why authentication through a provider failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ProviderError {
    /// Validation failed. `reason` is one of a fixed set; `detail` may echo client input, and may be empty.
    #[error("{reason}{}{detail}", if detail.is_empty() { "" } else { ": " })]
    Rejected { reason: &'static str, detail: String },
    /// The provider authenticated the user, but no grant in the users file matches.
    #[error("{reason}")]
    NoGrant { user: Arc<str>, reason: String },
    /// A retry may succeed. The cause is only logged, because it names hosts that unauthenticated clients must not
    /// learn of.
    #[error("the SSO provider is unavailable; see the server log for the cause")]
    Unavailable,
}

impl ProviderError {
    pub(super) fn rejected(reason: &'static str) -> Self {
        Self::Rejected {
            reason,
            detail: String::new(),
        }
    }

    /// Creates a rejection that quotes `detail`, an untrusted string from the client or the provider.
    pub(super) fn rejected_with(reason: &'static str, detail: &str) -> Self {
        Self::Rejected {
            reason,
            detail: quoted(detail),
        }
    }

    /// Returns the message without the parts that a client can vary. The audit log groups similar entries by it.
    pub fn reason(&self) -> String {
        match self {
            Self::Rejected { reason, .. } => (*reason).to_owned(),
            other => other.to_string(),
        }
    }
}

/// Returns the beginning of a string, quoted and escaped.
pub(super) fn quoted(text: &str) -> String {
    format!("{:?}", text.chars().take(MAX_QUOTED_CHARS).collect::<String>())
}
