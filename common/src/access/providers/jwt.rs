//! A JSON Web Token (RFC 7519) taken apart. Nothing in it is believed yet.

use super::claims::Claims;
use super::error::ProviderError;
use base64::Engine as _;
use base64::alphabet::URL_SAFE;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

/// AWS's load balancers pad, against the standard.
pub(super) const BASE64: GeneralPurpose = GeneralPurpose::new(
    &URL_SAFE,
    GeneralPurposeConfig::new()
        .with_encode_padding(false)
        .with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// No token is longer, even with hundreds of groups.
const LONGEST: usize = 64 << 10;
/// Seconds by which the clocks of a provider and of this host may differ.
const SKEW: f64 = 30.0;

pub(super) struct Jwt<'t> {
    pub(super) header: Header,
    pub(super) claims: Claims,
    /// The first two parts as they came
    pub(super) signed: &'t [u8],
    pub(super) signature: Vec<u8>,
}

/// Keys and addresses of keys that a token brings along (`jwk`, `jku`, `x5u`) are not read: anybody could have made them.
#[derive(Deserialize)]
pub(super) struct Header {
    pub(super) alg: String,
    pub(super) kid: Option<String>,
    crit: Option<Value>,
    /// The load balancer of AWS that signed. The next three are of its tokens, too
    pub(super) signer: Option<String>,
    client: Option<Value>,
    iss: Option<Value>,
    exp: Option<Value>,
}

impl<'t> Jwt<'t> {
    /// `None` for what is no JWT.
    pub(super) fn parse(token: &'t [u8]) -> Option<Self> {
        let token = std::str::from_utf8(token).ok().filter(|token| token.len() <= LONGEST)?;
        let (signed, signature) = token.rsplit_once('.')?;
        let (header, claims) = signed.split_once('.')?;
        let (header, mut claims): (Header, Map<String, Value>) = (part(header)?, part(claims)?);
        if header.signer.is_some() {
            for (name, value) in [("aud", &header.client), ("iss", &header.iss), ("exp", &header.exp)] {
                claims.extend(value.clone().map(|value| (name.to_owned(), value)));
            }
        }
        Some(Self {
            header,
            claims: Claims::new(claims),
            signed: signed.as_bytes(),
            signature: BASE64.decode(signature).ok()?,
        })
    }

    /// For how many more seconds the token counts at the time `now`, in seconds since 1970.
    pub(super) fn seconds_left(&self, now: f64) -> Result<f64, ProviderError> {
        if self.header.crit.is_some() {
            return Err(ProviderError::refused("the token requires an unsupported extension"));
        }
        let end = self.claims.time("exp");
        let left = end.ok_or(ProviderError::refused("the token has no expiration time (exp)"))? + SKEW - now;
        if left <= 0.0 {
            return Err(ProviderError::refused("the token has expired"));
        }
        let is_ahead = |name| self.claims.time(name).is_some_and(|time| time > now + SKEW);
        if is_ahead("nbf") || is_ahead("iat") {
            return Err(ProviderError::refused(
                "the token is not valid yet; check the clocks of this server and the provider",
            ));
        }
        Ok(left)
    }
}

fn part<T: DeserializeOwned>(encoded: &str) -> Option<T> {
    serde_json::from_slice(&BASE64.decode(encoded).ok()?).ok()
}
