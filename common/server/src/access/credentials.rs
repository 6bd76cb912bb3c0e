//! Parses a client's credentials from the request headers.

use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use common_base::rpc_status::BodyFormat;

/// The header in which Jaeger forwards its caller's token, without a scheme, when it queries its storage over gRPC.
/// Browsers never set it automatically, so a cross-site page would have to know a token.
const FORWARDED_TOKEN_HEADER: &str = "bearer.token";

/// The credentials that a client presents. They are never printed.
pub(super) enum ClientCredentials {
    Missing,
    /// A username and password, and the raw header value.
    Basic {
        name: String,
        password: Vec<u8>,
        raw: Vec<u8>,
    },
    Bearer(Vec<u8>),
    /// A header that cannot be parsed.
    Malformed,
}

/// Parses the `authorization` header, or else the token forwarded by Jaeger. A repeated header counts as malformed.
pub(super) fn parse_credentials(headers: &HeaderMap) -> ClientCredentials {
    let mut values = headers.get_all(AUTHORIZATION).iter();
    let value = match (values.next(), values.next()) {
        (None, _) => return parse_forwarded_token(headers),
        (Some(value), None) => value.as_bytes(),
        _ => return ClientCredentials::Malformed,
    };
    let Some(space) = value.iter().position(|byte| *byte == b' ') else {
        return ClientCredentials::Malformed;
    };
    let (scheme, rest) = value.split_at(space);
    let rest = rest.trim_ascii();
    match scheme.to_ascii_lowercase().as_slice() {
        b"bearer" if !rest.is_empty() => ClientCredentials::Bearer(rest.to_vec()),
        b"basic" => parse_basic(value, rest).unwrap_or(ClientCredentials::Malformed),
        _ => ClientCredentials::Malformed,
    }
}

fn parse_forwarded_token(headers: &HeaderMap) -> ClientCredentials {
    if BodyFormat::from_headers(headers) != BodyFormat::Grpc {
        return ClientCredentials::Missing;
    }
    let mut tokens = headers.get_all(FORWARDED_TOKEN_HEADER).iter();
    match (tokens.next(), tokens.next()) {
        (None, _) => ClientCredentials::Missing,
        (Some(token), None) if !token.is_empty() => ClientCredentials::Bearer(token.as_bytes().to_vec()),
        _ => ClientCredentials::Malformed,
    }
}

fn parse_basic(raw: &[u8], encoded: &[u8]) -> Option<ClientCredentials> {
    let decoded = STANDARD.decode(encoded).ok()?;
    let colon = decoded.iter().position(|byte| *byte == b':')?;
    let (name, password) = decoded.split_at(colon);
    Some(ClientCredentials::Basic {
        name: String::from_utf8(name.to_vec()).ok()?,
        password: password.get(1..)?.to_vec(),
        raw: raw.to_vec(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::{HeaderName, HeaderValue};

    fn parse(value: &'static str) -> ClientCredentials {
        parse_credentials(&HeaderMap::from_iter([(
            AUTHORIZATION,
            HeaderValue::from_static(value),
        )]))
    }

    #[test]
    fn schemes_are_case_insensitive() {
        assert!(matches!(parse("bearer  t0ken"), ClientCredentials::Bearer(token) if token == b"t0ken"));
        let ClientCredentials::Basic { name, password, .. } = parse("BASIC YTpiOmM=") else {
            panic!("a name and a password")
        };
        assert_eq!((name.as_str(), password.as_slice()), ("a", &b"b:c"[..]));
        assert!(matches!(
            parse_credentials(&HeaderMap::new()),
            ClientCredentials::Missing
        ));
    }

    #[test]
    fn malformed_headers_do_not_count_as_missing() {
        for bad in ["Basic", "Basic !", "Basic YQ==", "Bearer ", "Digest x", ""] {
            assert!(matches!(parse(bad), ClientCredentials::Malformed), "{bad:?}");
        }
        let mut twice = HeaderMap::new();
        twice.append(AUTHORIZATION, HeaderValue::from_static("Bearer a"));
        twice.append(AUTHORIZATION, HeaderValue::from_static("Bearer b"));
        assert!(matches!(parse_credentials(&twice), ClientCredentials::Malformed));
    }

    #[test]
    fn token_forwarded_by_jaeger_is_accepted_over_grpc_only() {
        let read = |headers: &[(&'static str, &'static str)]| {
            let headers = headers.iter().map(|(name, value)| {
                let name = HeaderName::from_static(name);
                (name, HeaderValue::from_static(value))
            });
            let mut all = HeaderMap::new();
            headers.for_each(|(name, value)| _ = all.append(name, value));
            parse_credentials(&all)
        };
        let grpc = ("content-type", "application/grpc");
        let token = (FORWARDED_TOKEN_HEADER, "t0ken");
        assert!(matches!(read(&[grpc, token]), ClientCredentials::Bearer(token) if token == b"t0ken"));
        for other in ["application/json", "application/x-protobuf", "text/plain"] {
            assert!(
                matches!(read(&[("content-type", other), token]), ClientCredentials::Missing),
                "{other}"
            );
        }
        // Jaeger's own credentials take precedence over a forwarded token.
        let authorization = ("authorization", "Bearer own");
        assert!(matches!(read(&[grpc, token, authorization]), ClientCredentials::Bearer(token) if token == b"own"));
        for bad in [&[grpc, token, token][..], &[grpc, (FORWARDED_TOKEN_HEADER, "")]] {
            assert!(matches!(read(bad), ClientCredentials::Malformed), "{bad:?}");
        }
    }
}
