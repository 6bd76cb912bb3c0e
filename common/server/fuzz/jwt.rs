//! Invariants of JWT authentication that must hold for arbitrary input. Shared by the fuzz target and by the test that
//! runs its corpus. In both, `crate::access` is the module of `common_server`.
//!
//! A fuzzer cannot produce a signature, so an input has the JSON header in its first line and the JSON claims after it,
//! and the check encodes and signs them. The provider's key is in a file, so nothing is fetched.

use crate::access::{AccessConfig, AccessRequirement, AuthGate, ClusterSecrets, Permission, RoutePermissions};
use axum::body::Body;
use axum::http::Request;
use axum::http::header::AUTHORIZATION;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::{Value, json};
use std::time::{SystemTime, UNIX_EPOCH};
use tempfile::TempDir;
use tokio::runtime::Runtime;

const USERS_FILE: &str = r#"
[[provider]]
name = "p"
issuer = "https://login.invalid"
audiences = ["vt"]
jwks_file = 'KEYS'

[[grant]]
provider = "p"
claim = "realm.roles"
value = "reader"
permissions = ["select"]
tenants = ["1:0"]
"#;

/// More than the tolerated clock skew plus the duration of a check.
const TIME_MARGIN_SECS: f64 = 300.0;

pub(crate) struct JwtChecker {
    gate: AuthGate,
    /// Ed25519 signatures are deterministic, so every failure can be reproduced.
    provider_key: Ed25519KeyPair,
    other_key: Ed25519KeyPair,
    runtime: Runtime,
    _folder: TempDir,
}

impl JwtChecker {
    pub(crate) fn new() -> Self {
        let provider_key = Ed25519KeyPair::from_seed_unchecked(&[1; 32]).unwrap();
        let jwk = json!({"kty": "OKP", "crv": "Ed25519", "kid": "k1", "x": BASE64.encode(provider_key.public_key())});
        let folder = tempfile::tempdir().unwrap();
        let keys = folder.path().join("keys.json");
        let users = folder.path().join("users.toml");
        std::fs::write(&keys, json!({"keys": [jwk]}).to_string()).unwrap();
        std::fs::write(&users, USERS_FILE.replace("KEYS", keys.to_str().unwrap())).unwrap();
        let config = AccessConfig {
            auth_config: Some(users),
            ..AccessConfig::default()
        };
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build()
            .unwrap();
        let access = runtime.block_on(async { config.load(ClusterSecrets::default()).unwrap() });
        let permissions = RoutePermissions::new(&[("/x", AccessRequirement::Permission(Permission::Select))]);
        Self {
            gate: access.gate(permissions, None),
            provider_key,
            other_key: Ed25519KeyPair::from_seed_unchecked(&[2; 32]).unwrap(),
            runtime,
            _folder: folder,
        }
    }

    /// Checks that a token is accepted only with the provider's signature and with valid content. Returns whether the
    /// correctly signed token is accepted.
    pub(crate) fn check(&self, data: &[u8]) -> bool {
        assert!(!self.accepts(data), "the raw input is accepted");
        let mut parts = data.splitn(2, |byte| *byte == b'\n');
        let header = parts.next().unwrap_or_default();
        let claims = parts.next().unwrap_or_default();
        let message = signing_input(header, claims);
        let signature = self.provider_key.sign(message.as_bytes());
        let signature = signature.as_ref();

        // The genuine token comes first, so that it is in the token cache when the forged ones arrive.
        let is_accepted = self.accepts_signed(&message, signature);
        if is_accepted {
            assert_valid_header(header);
            assert_valid_claims(claims);
        }

        assert!(!self.accepts_signed(&message, &[]), "no signature is needed");
        let other_signature = self.other_key.sign(message.as_bytes());
        assert!(
            !self.accepts_signed(&message, other_signature.as_ref()),
            "any key can sign"
        );
        let mut damaged = signature.to_vec();
        damaged[data.len() % signature.len()] ^= 1;
        assert!(
            !self.accepts_signed(&message, &damaged),
            "a damaged signature is accepted"
        );
        // A trailing space changes the bytes of a part, but not its meaning.
        let other_header = signing_input(&[header, b" ".as_slice()].concat(), claims);
        assert!(
            !self.accepts_signed(&other_header, signature),
            "the header can be changed"
        );
        let other_claims = signing_input(header, &[claims, b" ".as_slice()].concat());
        assert!(
            !self.accepts_signed(&other_claims, signature),
            "the claims can be changed"
        );
        is_accepted
    }

    fn accepts_signed(&self, message: &str, signature: &[u8]) -> bool {
        self.accepts(format!("{message}.{}", BASE64.encode(signature)).as_bytes())
    }

    fn accepts(&self, token: &[u8]) -> bool {
        let credentials = [b"Bearer ".as_slice(), token].concat();
        let request = Request::get("/x").header(AUTHORIZATION, credentials);
        // A token with control characters cannot be sent in a header.
        let Ok(mut request) = request.body(Body::empty()) else {
            return false;
        };
        self.runtime.block_on(self.gate.admit(&mut request, None)).is_ok()
    }
}

fn signing_input(header: &[u8], claims: &[u8]) -> String {
    format!("{}.{}", BASE64.encode(header), BASE64.encode(claims))
}

fn assert_valid_header(header: &[u8]) {
    // serde accepts more than this as a struct: an array of its fields, and unknown fields with unrepresentable values.
    let Ok(header @ Value::Object(_)) = serde_json::from_slice::<Value>(header) else {
        return;
    };
    assert!(header["alg"] == "EdDSA" || header["alg"] == "Ed25519", "{header}");
    assert!(header["kid"].is_null() || header["kid"] == "k1", "{header}");
    assert!(header["crit"].is_null() && header["signer"].is_null(), "{header}");
}

fn assert_valid_claims(claims: &[u8]) {
    let claims: Value = serde_json::from_slice(claims).expect("accepted claims are JSON");
    assert_eq!(claims["iss"], "https://login.invalid");
    assert!(has_value(&claims["aud"], "vt"), "{claims}");
    let roles = claims.get("realm.roles").unwrap_or(&claims["realm"]["roles"]);
    assert!(has_value(roles, "reader"), "{claims}");

    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs_f64();
    let expires_at = claims["exp"].as_f64().expect("an accepted token expires");
    assert!(expires_at > now - TIME_MARGIN_SECS, "{claims}");
    for name in ["nbf", "iat"] {
        let time = claims[name].as_f64().unwrap_or_default();
        assert!(time < now + TIME_MARGIN_SECS, "{claims}");
    }
}

/// True if a claim is `expected`, or has it as an element or a key.
fn has_value(claim: &Value, expected: &str) -> bool {
    match claim {
        Value::Array(items) => items.iter().any(|item| has_value(item, expected)),
        Value::Object(object) => object.contains_key(expected),
        other => other.as_str() == Some(expected),
    }
}
