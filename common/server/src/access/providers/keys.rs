//! Public keys of providers (RFC 7517) and signature verification. Symmetric keys are not supported: the algorithms
//! `HS256` and `none` are rejected.

use super::error::{ProviderDataError, ProviderError};
use super::jwt::{BASE64, ParsedJwt};
use base64::Engine as _;
use jsonwebtoken::Algorithm::{self, ES256, ES384, EdDSA, PS256, PS384, PS512, RS256, RS384, RS512};
use jsonwebtoken::{DecodingKey, crypto};
use serde::Deserialize;
use serde_json::Value;
use tokio_rustls::rustls::pki_types::SubjectPublicKeyInfoDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;

/// Maximum size of a key set. A token without a key id is tried against every key.
const MAX_KEYS: usize = 100;
/// The DER bytes that precede the point of a P-256 key: the algorithm, the curve and the lengths.
const P256_PREFIX: &[u8] =
    b"\x30\x59\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07\x03\x42\x00";

/// Returns the algorithm with this name, if it is accepted.
pub(super) fn parse_algorithm(name: &str) -> Result<Algorithm, ProviderError> {
    match name.parse() {
        _ if name == "Ed25519" => Ok(EdDSA),
        Ok(Algorithm::HS256 | Algorithm::HS384 | Algorithm::HS512) | Err(_) => Err(ProviderError::rejected_with(
            "the token's algorithm is not accepted",
            name,
        )),
        Ok(algorithm) => Ok(algorithm),
    }
}

/// The result of verifying a token against a key set.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SignatureCheck {
    Valid,
    Invalid,
    /// The provider may have a newer key.
    UnknownKey,
}

pub(super) struct JwkSet(Vec<JsonWebKey>);

struct JsonWebKey {
    id: Option<String>,
    /// The algorithms that the key may be used with. The library does not check that they fit its type.
    algorithms: Vec<Algorithm>,
    key: DecodingKey,
}

impl JwkSet {
    /// Parses a JWK Set. Encryption keys and keys of unsupported types are skipped.
    pub(super) fn parse(json: &str) -> Result<Self, ProviderDataError> {
        #[derive(Deserialize)]
        struct JwksDocument {
            keys: Vec<Value>,
        }
        let document: JwksDocument = serde_json::from_str(json).map_err(ProviderDataError::InvalidKeySet)?;
        let keys: Vec<JsonWebKey> = document.keys.iter().filter_map(JsonWebKey::from_json).collect();
        match keys.len() {
            0 => Err(ProviderDataError::NoSigningKey),
            1..=MAX_KEYS => Ok(Self(keys)),
            _ => Err(ProviderDataError::TooManyKeys { max: MAX_KEYS }),
        }
    }

    /// Parses a single P-256 key in PEM format, as AWS publishes them for its load balancers.
    pub(super) fn from_pem(id: &str, pem: &str) -> Result<Self, ProviderDataError> {
        let der = SubjectPublicKeyInfoDer::from_pem_slice(pem.as_bytes()).map_err(|_| ProviderDataError::NotPem)?;
        let point = der.strip_prefix(P256_PREFIX).ok_or(ProviderDataError::NotP256)?;
        Ok(Self(vec![JsonWebKey {
            id: Some(id.to_owned()),
            algorithms: vec![ES256],
            key: DecodingKey::from_ec_der(point),
        }]))
    }

    pub(super) fn verify(&self, token: &ParsedJwt<'_>, algorithm: Algorithm) -> SignatureCheck {
        let key_id = token.header.kid.as_ref();
        let has_key_id = |key: &JsonWebKey| key_id.is_some() && key.id.as_ref() == key_id;
        let mut candidates = self
            .0
            .iter()
            .filter(|key| key_id.is_none() || key.id.is_none() || has_key_id(key));
        if candidates.any(|key| key.has_signed(token, algorithm)) {
            SignatureCheck::Valid
        } else if self.0.iter().any(has_key_id) {
            SignatureCheck::Invalid
        } else {
            SignatureCheck::UnknownKey
        }
    }
}

impl JsonWebKey {
    fn from_json(jwk: &Value) -> Option<Self> {
        let text = |name: &str| jwk.get(name)?.as_str();
        let bytes = |name: &str| BASE64.decode(text(name)?).ok();
        // Some providers prepend a zero byte to a number, as Java does for the sign.
        let number = |name| Some(Vec::from_iter(bytes(name)?.into_iter().skip_while(|byte| *byte == 0)));
        if text("use").is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        let point = || Some(DecodingKey::from_ec_der(&[vec![4], bytes("x")?, bytes("y")?].concat()));
        let (key, mut algorithms) = match (text("kty")?, text("crv")) {
            ("RSA", _) => (
                DecodingKey::from_rsa_raw_components(&number("n")?, &number("e")?),
                vec![RS256, RS384, RS512, PS256, PS384, PS512],
            ),
            ("EC", Some("P-256")) => (point()?, vec![ES256]),
            ("EC", Some("P-384")) => (point()?, vec![ES384]),
            ("OKP", Some("Ed25519")) => (DecodingKey::from_ed_der(&bytes("x")?), vec![EdDSA]),
            _ => return None,
        };
        if let Some(name) = text("alg") {
            algorithms.retain(|algorithm| parse_algorithm(name).is_ok_and(|allowed| allowed == *algorithm));
        }
        let id = text("kid").map(str::to_owned);
        Some(Self { id, algorithms, key })
    }

    fn has_signed(&self, token: &ParsedJwt<'_>, algorithm: Algorithm) -> bool {
        self.algorithms.contains(&algorithm)
            && crypto::verify(token.signature, token.signing_input, &self.key, algorithm).unwrap_or(false)
    }
}
