//! Public keys of providers (RFC 7517) and signature verification. Symmetric keys are not supported: the algorithms
//! `HS256` and `none` are rejected.

use super::error::{ProviderDataError, ProviderError};
use super::jwt::{BASE64, ParsedJwt};
use base64::Engine as _;
use ring::signature::{self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde::Deserialize;
use serde_json::Value;
use tokio_rustls::rustls::pki_types::SubjectPublicKeyInfoDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;

/// Maximum size of a key set. A token without a key id is tried against every key.
const MAX_KEYS: usize = 100;
/// The DER bytes that precede the point of a P-256 key: the algorithm, the curve and the lengths.
const P256_PREFIX: &[u8] =
    b"\x30\x59\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07\x03\x42\x00";

/// The signature algorithm of a token.
#[derive(Clone, Copy)]
pub(super) enum SignatureAlgorithm {
    Rsa(&'static RsaParameters),
    /// An elliptic curve algorithm, with the name of its curve.
    Curve(&'static str, &'static dyn VerificationAlgorithm),
}

impl SignatureAlgorithm {
    pub(super) fn from_token(token: &ParsedJwt<'_>) -> Result<Self, ProviderError> {
        Ok(match token.header.alg.as_str() {
            "RS256" => Self::Rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
            "RS384" => Self::Rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
            "RS512" => Self::Rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
            "PS256" => Self::Rsa(&signature::RSA_PSS_2048_8192_SHA256),
            "PS384" => Self::Rsa(&signature::RSA_PSS_2048_8192_SHA384),
            "PS512" => Self::Rsa(&signature::RSA_PSS_2048_8192_SHA512),
            "ES256" => Self::Curve("P-256", &signature::ECDSA_P256_SHA256_FIXED),
            "ES384" => Self::Curve("P-384", &signature::ECDSA_P384_SHA384_FIXED),
            "EdDSA" | "Ed25519" => Self::Curve("Ed25519", &signature::ED25519),
            other => {
                return Err(ProviderError::rejected_with(
                    "the token's algorithm is not accepted",
                    other,
                ));
            }
        })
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
    /// The only algorithm that the key may be used with, if it specifies one.
    algorithm: Option<String>,
    material: KeyMaterial,
}

enum KeyMaterial {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    Point { curve: String, bytes: Vec<u8> },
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
            algorithm: None,
            material: KeyMaterial::Point {
                curve: "P-256".to_owned(),
                bytes: point.to_vec(),
            },
        }]))
    }

    pub(super) fn verify(&self, token: &ParsedJwt<'_>, algorithm: SignatureAlgorithm) -> SignatureCheck {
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
        let number = |name| Some(bytes(name)?.into_iter().skip_while(|byte| *byte == 0).collect());
        if text("use").is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        let material = match text("kty")? {
            "RSA" => KeyMaterial::Rsa(RsaPublicKeyComponents {
                n: number("n")?,
                e: number("e")?,
            }),
            "EC" => KeyMaterial::Point {
                curve: text("crv")?.to_owned(),
                bytes: [vec![4], bytes("x")?, bytes("y")?].concat(),
            },
            "OKP" => KeyMaterial::Point {
                curve: text("crv")?.to_owned(),
                bytes: bytes("x")?,
            },
            _ => return None,
        };
        Some(Self {
            id: text("kid").map(str::to_owned),
            algorithm: text("alg").map(str::to_owned),
            material,
        })
    }

    fn has_signed(&self, token: &ParsedJwt<'_>, algorithm: SignatureAlgorithm) -> bool {
        if self
            .algorithm
            .as_ref()
            .is_some_and(|allowed| *allowed != token.header.alg)
        {
            return false;
        }
        let message = token.signing_input;
        let signature = &token.signature;
        match (&self.material, algorithm) {
            (KeyMaterial::Rsa(key), SignatureAlgorithm::Rsa(padding)) => {
                key.verify(padding, message, signature).is_ok()
            }
            (KeyMaterial::Point { curve, bytes }, SignatureAlgorithm::Curve(name, check)) if curve == name => {
                UnparsedPublicKey::new(check, bytes).verify(message, signature).is_ok()
            }
            _ => false,
        }
    }
}
