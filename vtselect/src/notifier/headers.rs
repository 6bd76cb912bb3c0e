//! The headers of requests to Alertmanager. They hold secrets, so no error repeats them.

use super::config::NotifierConfig;
use axum::http::{HeaderName, HeaderValue};
use std::io;
use std::path::PathBuf;

const AUTHORIZATION: &str = "Authorization";
/// As in vmalert. Header values may contain commas.
const HEADER_SEPARATOR: &str = "^^";

/// The reason why the headers cannot be built.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotifierHeaderError {
    #[error("--notifier.headers: expected NAME:VALUE in ASCII, with ^^ between headers")]
    InvalidHeader,
    #[error("{0}: the token must be one word of ASCII characters")]
    InvalidToken(&'static str),
    #[error("--notifier.bearerTokenFile: {0}")]
    TokenFile(io::Error),
    #[error("--notifier.bearerToken, --notifier.bearerTokenFile and an Authorization header exclude each other")]
    SeveralCredentials,
}

/// The validated flags for headers and tokens.
#[derive(Clone)]
pub(super) struct NotifierHeaders {
    fixed: Vec<(String, String)>,
    token_file: Option<PathBuf>,
}

impl NotifierHeaders {
    pub(super) fn from_config(config: &NotifierConfig) -> Result<Self, NotifierHeaderError> {
        let mut fixed = vec![("Content-Type".to_owned(), "application/json".to_owned())];
        let list = config.notifier_headers.as_deref().unwrap_or_default();
        for text in list.split(HEADER_SEPARATOR).filter(|text| !text.is_empty()) {
            fixed.push(parse_header(text).ok_or(NotifierHeaderError::InvalidHeader)?);
        }
        if let Some(token) = config
            .notifier_bearer_token
            .as_deref()
            .filter(|token| !token.is_empty())
        {
            fixed.push(bearer_header(token, "--notifier.bearerToken")?);
        }
        let headers = Self {
            fixed,
            token_file: config.notifier_bearer_token_file.clone(),
        };
        let all = headers.read()?;
        let credentials = all.iter().filter(|(name, _)| name.eq_ignore_ascii_case(AUTHORIZATION));
        if credentials.count() > 1 {
            return Err(NotifierHeaderError::SeveralCredentials);
        }
        Ok(headers)
    }

    /// Returns the headers of one request. It reads the token file, so that a rotated token needs no restart.
    pub(super) fn read(&self) -> Result<Vec<(String, String)>, NotifierHeaderError> {
        let mut headers = self.fixed.clone();
        if let Some(path) = &self.token_file {
            let token = common_model::text::read(path).map_err(NotifierHeaderError::TokenFile)?;
            headers.push(bearer_header(&token, "--notifier.bearerTokenFile")?);
        }
        Ok(headers)
    }
}

fn parse_header(text: &str) -> Option<(String, String)> {
    let (name, value) = text.split_once(':')?;
    let name = HeaderName::from_bytes(name.trim().as_bytes()).ok()?;
    let value = HeaderValue::from_str(value.trim()).ok()?;
    Some((name.as_str().to_owned(), value.to_str().ok()?.to_owned()))
}

fn bearer_header(token: &str, flag: &'static str) -> Result<(String, String), NotifierHeaderError> {
    let token = token.trim();
    if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(NotifierHeaderError::InvalidToken(flag));
    }
    Ok((AUTHORIZATION.to_owned(), format!("Bearer {token}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_file_may_have_a_byte_order_mark() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let headers = NotifierHeaders {
            fixed: Vec::new(),
            token_file: Some(file.path().to_owned()),
        };
        for content in [&b"\xef\xbb\xbfab\r\n"[..], b"\xff\xfea\0b\0\r\0\n\0"] {
            std::fs::write(file.path(), content).unwrap();
            assert_eq!(headers.read().unwrap()[0].1, "Bearer ab");
        }
    }
}
