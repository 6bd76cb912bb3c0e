//! Why a token or a sign-in at a provider lets nobody in. No text has a token or a code in it.

use std::sync::Arc;

/// How much is repeated of a text that somebody else wrote.
const QUOTED: usize = 120;

/// Why nobody is let in by a provider's word.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ProviderError {
    /// A check failed. `reason` is one of a few; `detail` may repeat what the client sent, and may be empty
    #[error("{reason}{}{detail}", if detail.is_empty() { "" } else { ": " })]
    Refused { reason: &'static str, detail: String },
    /// The provider knows the user, but the file gives him nothing
    #[error("{reason}")]
    NoGrant { user: Arc<str>, reason: String },
    /// It may work later. What went wrong is in the log, as it names hosts that are no business of strangers
    #[error("the SSO provider is unavailable; see the server log for the cause")]
    Away,
}

impl ProviderError {
    pub(super) fn refused(reason: &'static str) -> Self {
        Self::Refused {
            reason,
            detail: String::new(),
        }
    }

    /// A refusal because of `said`, which the client or the provider wrote.
    pub(super) fn refused_for(reason: &'static str, said: &str) -> Self {
        Self::Refused {
            reason,
            detail: quoted(said),
        }
    }

    /// The text without what a client can vary: the audit log counts like lines by it.
    pub fn reason(&self) -> String {
        match self {
            Self::Refused { reason, .. } => (*reason).to_owned(),
            other => other.to_string(),
        }
    }
}

/// The beginning of a text, in quotes and with escapes.
pub(super) fn quoted(text: &str) -> String {
    format!("{:?}", text.chars().take(QUOTED).collect::<String>())
}
