//! Public keys of providers (RFC 7517), and signatures by them. There are no shared keys here: `HS256` and `none` cannot be named.

use super::error::ProviderError;
use super::jwt::{BASE64, Jwt};
use base64::Engine as _;
use ring::signature::{self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde::Deserialize;
use serde_json::Value;
use tokio_rustls::rustls::pki_types::SubjectPublicKeyInfoDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;

/// A token that names no key is tried with all of a set.
const MOST_KEYS: usize = 100;
/// What stands before the point of a key on P-256 in DER: the algorithm, the curve and lengths.
const P256_PREFIX: &[u8] =
    b"\x30\x59\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07\x03\x42\x00";

/// How a token is signed.
#[derive(Clone, Copy)]
pub(super) enum Algorithm {
    Rsa(&'static RsaParameters),
    /// With the name of its curve
    Curve(&'static str, &'static dyn VerificationAlgorithm),
}

impl Algorithm {
    pub(super) fn of(token: &Jwt<'_>) -> Result<Self, ProviderError> {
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
                return Err(ProviderError::refused_for(
                    "the token's algorithm is not accepted",
                    other,
                ));
            }
        })
    }
}

/// What a set of keys says to a token.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    Signed,
    Forged,
    /// The provider may have a newer key
    UnknownKey,
}

pub(super) struct KeySet(Vec<Key>);

struct Key {
    id: Option<String>,
    /// The only one that it is for, if it says so
    algorithm: Option<String>,
    public: Public,
}

enum Public {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    Point { curve: String, bytes: Vec<u8> },
}

impl KeySet {
    /// Reads a JWK Set. Keys for encryption and of other kinds are passed over.
    pub(super) fn parse(json: &str) -> Result<Self, String> {
        #[derive(Deserialize)]
        struct KeySetForm {
            keys: Vec<Value>,
        }
        let form: KeySetForm =
            serde_json::from_str(json).map_err(|error| format!("invalid key set (JWKS): {error}"))?;
        let keys: Vec<Key> = form.keys.iter().filter_map(Key::of).collect();
        match keys.len() {
            0 => Err("the key set has no public signing key".to_owned()),
            1..=MOST_KEYS => Ok(Self(keys)),
            _ => Err(format!("the key set has more than {MOST_KEYS} keys")),
        }
    }

    /// Reads one key on P-256 in PEM, as AWS has them for its load balancers.
    pub(super) fn from_pem(id: &str, pem: &str) -> Result<Self, String> {
        let der = SubjectPublicKeyInfoDer::from_pem_slice(pem.as_bytes()).map_err(|_| "not a PEM public key")?;
        let point = der.strip_prefix(P256_PREFIX).ok_or("not a P-256 key")?;
        Ok(Self(vec![Key {
            id: Some(id.to_owned()),
            algorithm: None,
            public: Public::Point {
                curve: "P-256".to_owned(),
                bytes: point.to_vec(),
            },
        }]))
    }

    pub(super) fn judge(&self, token: &Jwt<'_>, algorithm: Algorithm) -> Verdict {
        let named = token.header.kid.as_ref();
        let is_named = |key: &Key| named.is_some() && key.id.as_ref() == named;
        let mut tried = self
            .0
            .iter()
            .filter(|key| named.is_none() || key.id.is_none() || is_named(key));
        if tried.any(|key| key.has_signed(token, algorithm)) {
            Verdict::Signed
        } else if self.0.iter().any(is_named) {
            Verdict::Forged
        } else {
            Verdict::UnknownKey
        }
    }
}

impl Key {
    fn of(jwk: &Value) -> Option<Self> {
        let text = |name: &str| jwk.get(name)?.as_str();
        let bytes = |name: &str| BASE64.decode(text(name)?).ok();
        // Some write a zero before a number, as Java does for its sign.
        let number = |name| Some(bytes(name)?.into_iter().skip_while(|byte| *byte == 0).collect());
        if text("use").is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        let public = match text("kty")? {
            "RSA" => Public::Rsa(RsaPublicKeyComponents {
                n: number("n")?,
                e: number("e")?,
            }),
            "EC" => Public::Point {
                curve: text("crv")?.to_owned(),
                bytes: [vec![4], bytes("x")?, bytes("y")?].concat(),
            },
            "OKP" => Public::Point {
                curve: text("crv")?.to_owned(),
                bytes: bytes("x")?,
            },
            _ => return None,
        };
        Some(Self {
            id: text("kid").map(str::to_owned),
            algorithm: text("alg").map(str::to_owned),
            public,
        })
    }

    fn has_signed(&self, token: &Jwt<'_>, algorithm: Algorithm) -> bool {
        if self.algorithm.as_ref().is_some_and(|own| *own != token.header.alg) {
            return false;
        }
        let (message, signature) = (token.signed, &token.signature);
        match (&self.public, algorithm) {
            (Public::Rsa(key), Algorithm::Rsa(padding)) => key.verify(padding, message, signature).is_ok(),
            (Public::Point { curve, bytes }, Algorithm::Curve(name, check)) if curve == name => {
                UnparsedPublicKey::new(check, bytes).verify(message, signature).is_ok()
            }
            _ => false,
        }
    }
}
