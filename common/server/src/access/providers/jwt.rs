//! Parses a JSON Web Token (RFC 7519). The result is not verified yet. The parser of `jsonwebtoken` would reject the
//! tokens of AWS load balancers.

use super::claims::JwtClaims;
use super::error::ProviderError;
use base64::Engine as _;
use base64::alphabet::URL_SAFE;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

/// Also accepts padding, which AWS load balancers add in violation of the standard.
pub(super) const BASE64: GeneralPurpose = GeneralPurpose::new(
    &URL_SAFE,
    GeneralPurposeConfig::new()
        .with_encode_padding(false)
        .with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// Maximum token size in bytes. It is sufficient even for hundreds of groups.
const MAX_TOKEN_BYTES: usize = 64 << 10;
/// Tolerated clock skew between a provider and this host, in seconds.
pub(super) const MAX_CLOCK_SKEW_SECS: f64 = 30.0;

/// The explicit types (RFC 8725, 3.11) of access tokens and ID tokens.
const CREDENTIAL_TYPES: [&str; 3] = ["at+jwt", "id+jwt", "id_token+jwt"];

pub(super) struct ParsedJwt<'t> {
    pub(super) header: JwtHeader,
    pub(super) claims: JwtClaims,
    /// The encoded header and payload, exactly as received.
    pub(super) signing_input: &'t [u8],
    /// In Base64, without padding.
    pub(super) signature: &'t str,
}

/// The token header. Embedded keys and key URLs (`jwk`, `jku`, `x5u`) are ignored, because anyone could have created
/// them.
#[derive(Deserialize)]
pub(super) struct JwtHeader {
    pub(super) alg: String,
    pub(super) kid: Option<String>,
    crit: Option<Value>,
    /// The AWS load balancer that signed the token. The next three fields are also specific to its tokens.
    pub(super) signer: Option<String>,
    client: Option<Value>,
    iss: Option<Value>,
    exp: Option<Value>,
    #[serde(default)]
    typ: Option<Value>,
}

impl<'t> ParsedJwt<'t> {
    /// Returns `None` if `token` is not a JWT.
    pub(super) fn parse(token: &'t [u8]) -> Option<Self> {
        let token = std::str::from_utf8(token)
            .ok()
            .filter(|token| token.len() <= MAX_TOKEN_BYTES)?;
        let (signed, signature) = token.rsplit_once('.')?;
        let (header, claims) = signed.split_once('.')?;
        let header: JwtHeader = decode_part(header)?;
        let mut claims: Map<String, Value> = decode_part(claims)?;
        if header.signer.is_some() {
            for (name, value) in [("aud", &header.client), ("iss", &header.iss), ("exp", &header.exp)] {
                claims.extend(value.clone().map(|value| (name.to_owned(), value)));
            }
        }
        Some(Self {
            header,
            claims: JwtClaims::new(claims),
            signing_input: signed.as_bytes(),
            signature: signature.trim_end_matches('='),
        })
    }

    /// Rejects tokens that a provider signs for other purposes, such as logout tokens. They may have the same issuer,
    /// audience and subject as an ID token.
    pub(super) fn check_type(&self) -> Result<(), ProviderError> {
        let declared = self.header.typ.as_ref().and_then(Value::as_str).unwrap_or_default();
        let media_type = declared.to_ascii_lowercase();
        let subtype = media_type.trim_start_matches("application/");
        let reason = "the token is neither an access token nor an ID token";
        if subtype.ends_with("+jwt") && !CREDENTIAL_TYPES.contains(&subtype) {
            return Err(ProviderError::rejected_with(reason, declared));
        }
        // Logout tokens and other security event tokens (RFC 8417) need not declare their type.
        if self.claims.has_object("events") {
            return Err(ProviderError::rejected(reason));
        }
        Ok(())
    }

    /// Returns the token's remaining lifetime in seconds. `now` is in seconds since the Unix epoch.
    pub(super) fn seconds_left(&self, now: f64) -> Result<f64, ProviderError> {
        if self.header.crit.is_some() {
            return Err(ProviderError::rejected("the token requires an unsupported extension"));
        }
        let expires_at = self.claims.time("exp");
        let remaining = expires_at.ok_or(ProviderError::rejected("the token has no expiration time (exp)"))?
            + MAX_CLOCK_SKEW_SECS
            - now;
        if remaining <= 0.0 {
            return Err(ProviderError::rejected("the token has expired"));
        }
        let is_in_future = |name| {
            self.claims
                .time(name)
                .is_some_and(|time| time > now + MAX_CLOCK_SKEW_SECS)
        };
        if is_in_future("nbf") || is_in_future("iat") {
            return Err(ProviderError::rejected(
                "the token is not valid yet; check the clocks of this server and the provider",
            ));
        }
        Ok(remaining)
    }
}

fn decode_part<T: DeserializeOwned>(encoded: &str) -> Option<T> {
    serde_json::from_slice(&BASE64.decode(encoded).ok()?).ok()
}
