//! Decides whether a partial result may be returned when some storage nodes or object storage cannot be read.

use super::ParamError;
use crate::http::UrlParams;
use clap::ValueEnum;

/// The request parameter that overrides the flag.
const ALLOW_PARTIAL_PARAM: &str = "allow_partial_response";

/// The kind of result that a query returns, which determines whether it may be partial by default.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ResultKind {
    /// Traces for a user to inspect, and the names to search them by, where some are better than none.
    Traces,
    /// Rows, counts, rates and graphs, which users expect to be complete.
    Numbers,
}

/// Which queries may return partial results (`--search.allowPartialResponse`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ValueEnum)]
pub enum AllowPartial {
    #[value(alias = "false")]
    None,
    #[default]
    Traces,
    #[value(alias = "true")]
    All,
}

impl AllowPartial {
    /// True if a query may return a partial result. `requested` is the request's override, if any.
    pub fn allows(self, kind: ResultKind, requested: Option<bool>) -> bool {
        requested.unwrap_or(match self {
            Self::None => false,
            Self::Traces => kind == ResultKind::Traces,
            Self::All => true,
        })
    }
}

/// Parses `allow_partial_response=1|0`.
///
/// # Errors
/// Fails if the value is invalid.
pub(super) fn parse_allow_partial(params: &UrlParams) -> Result<Option<bool>, ParamError> {
    match params.get(ALLOW_PARTIAL_PARAM) {
        None => Ok(None),
        Some("1" | "true") => Ok(Some(true)),
        Some("0" | "false") => Ok(Some(false)),
        Some(other) => Err(ParamError::unexpected(ALLOW_PARTIAL_PARAM, "1 or 0", other)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_parameter_overrides_the_flag() {
        use ResultKind::{Numbers, Traces};
        for (flag, traces, numbers) in [
            (AllowPartial::None, false, false),
            (AllowPartial::Traces, true, false),
            (AllowPartial::All, true, true),
        ] {
            assert_eq!(
                (flag.allows(Traces, None), flag.allows(Numbers, None)),
                (traces, numbers)
            );
            assert!(flag.allows(Numbers, Some(true)) && !flag.allows(Traces, Some(false)));
        }
        let parse = |query| parse_allow_partial(&UrlParams::parse(Some(query)));
        assert_eq!(parse("x=1"), Ok(None));
        assert_eq!(parse("allow_partial_response=1"), Ok(Some(true)));
        assert_eq!(parse("allow_partial_response=0"), Ok(Some(false)));
        assert!(parse("allow_partial_response=maybe").is_err());
        assert_eq!(AllowPartial::from_str("true", false), Ok(AllowPartial::All));
        assert_eq!(AllowPartial::from_str("false", false), Ok(AllowPartial::None));
    }
}
