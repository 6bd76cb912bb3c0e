//! Tests the auth middleware with tokens like those that providers issue. The keys are in a file; end-to-end tests
//! cover fetching them.

mod config_errors;
mod fixtures;
mod fuzz_corpus;
mod key_rotation;
mod oauth_clients;

use super::jwt::BASE64;
use crate::access::{
    AccessConfig, AccessControl, AccessRequirement, ClusterSecrets, Permission, Principal, RoutePermissions, sessions,
};
use crate::tenancy::tenant_from_headers;
use axum::body::Body;
use axum::extract::Request;
use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;
use base64::Engine as _;
use common_base::rpc_status::RequestRejection;
use ring::hmac;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair, KeyPair as _};
use serde_json::{Value, json};
use tempfile::TempDir;

const ISSUER: &str = "https://login.invalid";

/// An access control configuration, and the signing key of all its providers.
struct ProviderFixture {
    key: EcdsaKeyPair,
    access: AccessControl,
    _folder: TempDir,
}

fn new_key() -> EcdsaKeyPair {
    let random = SystemRandom::new();
    let secret = EcdsaKeyPair::generate_pkcs8(&ES256, &random).unwrap();
    EcdsaKeyPair::from_pkcs8(&ES256, secret.as_ref(), &random).unwrap()
}

fn jwk(key: &EcdsaKeyPair, id: &str) -> Value {
    let (x, y) = key.public_key().as_ref()[1..].split_at(32);
    json!({"kty": "EC", "crv": "P-256", "kid": id, "x": BASE64.encode(x), "y": BASE64.encode(y)})
}

fn unsigned(header: &Value, claims: &Value) -> String {
    format!(
        "{}.{}",
        BASE64.encode(header.to_string()),
        BASE64.encode(claims.to_string())
    )
}

fn signed(key: &EcdsaKeyPair, header: &Value, claims: &Value) -> String {
    let text = unsigned(header, claims);
    let signature = key.sign(&SystemRandom::new(), text.as_bytes()).unwrap();
    format!("{text}.{}", BASE64.encode(signature))
}

/// Returns valid claims with `changes` applied. A `null` value removes the claim.
fn claims(changes: &Value) -> Value {
    let now = sessions::now();
    let mut all = json!({"iss": ISSUER, "aud": "vt", "sub": "u1", "iat": now, "exp": now + 3600});
    let object = all.as_object_mut().unwrap();
    object.extend(changes.as_object().unwrap().clone());
    object.retain(|_, value| !value.is_null());
    all
}

/// Returns the TOML for provider `p`, with the additional settings in `more`.
fn provider(issuer: &str, more: &str) -> String {
    format!("[[provider]]\nname = \"p\"\nissuer = \"{issuer}\"\naudiences = [\"vt\"]\njwks_file = 'KEYS'\n{more}\n")
}

fn grant(claim: &str, value: &str, permission: &str, tenant: &str) -> String {
    format!(
        "[[grant]]\nprovider = \"p\"\nclaim = \"{claim}\"\nvalue = \"{value}\"\npermissions = [\"{permission}\"]\ntenants = [\"{tenant}\"]\n"
    )
}

impl ProviderFixture {
    fn from_users_file(file: &str) -> Result<Self, String> {
        let key = new_key();
        let folder = tempfile::tempdir().unwrap();
        let set = json!({"keys": [{"kty": "oct", "kid": "shared", "k": "c2hhcmVk"}, jwk(&key, "k1")]});
        let keys = folder.path().join("keys.json");
        let users = folder.path().join("users.toml");
        std::fs::write(&keys, set.to_string()).unwrap();
        std::fs::write(&users, file.replace("KEYS", keys.to_str().unwrap())).unwrap();
        let config = AccessConfig {
            auth_config: Some(users),
            ..AccessConfig::default()
        };
        Ok(Self {
            access: config
                .load(ClusterSecrets::default())
                .map_err(|error| error.to_string())?,
            key,
            _folder: folder,
        })
    }

    /// Creates a fixture whose provider lets user `u1` query tenant 1:0.
    fn plain(more: &str) -> Self {
        Self::from_users_file(&(provider(ISSUER, more) + &grant("sub", "u1", "select", "1:0"))).unwrap()
    }

    fn token(&self, changes: &Value) -> String {
        signed(&self.key, &json!({"alg": "ES256", "kid": "k1"}), &claims(changes))
    }

    /// Returns the request as modified by the auth middleware, or the status and message of its rejection.
    async fn admit(&self, requirement: AccessRequirement, headers: &[(&str, &str)]) -> Result<Request, String> {
        self.admit_at("/x", requirement, headers).await
    }

    async fn admit_at(
        &self,
        path: &'static str,
        requirement: AccessRequirement,
        headers: &[(&str, &str)],
    ) -> Result<Request, String> {
        let request = headers.iter().fold(Request::get(path), |request, (name, value)| {
            request.header(*name, *value)
        });
        let mut request = request.body(Body::empty()).unwrap();
        let gate = self.access.gate(RoutePermissions::new(&[(path, requirement)]), None);
        match gate.admit(&mut request, None).await {
            Ok(()) => Ok(request),
            Err(response) => {
                let rejection = response.extensions().get::<RequestRejection>().unwrap();
                Err(format!("{} {}", response.status().as_u16(), rejection.message))
            }
        }
    }

    /// Returns the user and tenant of a request, or the reason for its rejection.
    async fn outcome(&self, permission: Permission, headers: &[(&str, &str)]) -> String {
        self.admit(AccessRequirement::Permission(permission), headers)
            .await
            .map_or_else(
                |rejection| rejection,
                |request| {
                    let principal = request.extensions().get::<Principal>().unwrap();
                    format!(
                        "{} in {}",
                        principal.name(),
                        tenant_from_headers(request.headers()).unwrap()
                    )
                },
            )
    }

    async fn select_outcome(&self, token: &str) -> String {
        self.outcome(Permission::Select, &[("authorization", &format!("Bearer {token}"))])
            .await
    }
}

#[tokio::test]
async fn each_claim_check_has_its_own_error_message() {
    let fixture = ProviderFixture::plain("");
    let now = sessions::now();
    for (changes, expected) in [
        (json!({}), "p:u1 in 1:0"),
        (json!({"aud": ["other", "vt"], "azp": "other"}), "p:u1 in 1:0"),
        (json!({"nbf": now + 10}), "p:u1 in 1:0"),
        (
            json!({"aud": "vt2"}),
            "401 the token is for a different audience: \"vt2\"",
        ),
        (json!({"aud": null}), "401 the token is for a different audience"),
        (
            json!({"iss": format!("{ISSUER}/")}),
            "401 the token is from a different issuer",
        ),
        (json!({"iss": null}), "401 the token is from a different issuer"),
        (json!({"exp": now - 60}), "401 the token has expired"),
        (json!({"exp": null}), "401 the token has no expiration time"),
        (json!({"exp": "never"}), "401 the token has no expiration time"),
        (json!({"exp": 1e300}), "p:u1 in 1:0"),
        (json!({"nbf": now + 600}), "401 the token is not valid yet"),
        (json!({"iat": now + 600}), "401 the token is not valid yet"),
        (
            json!({"events": {"http://schemas.openid.net/event/backchannel-logout": {}}}),
            "401 the token is neither an access token nor an ID token",
        ),
        (json!({"cnf": {"jkt": "0ZcOCORZ"}}), "401 the token is bound to a key"),
        (
            json!({"iss": "https://sts.windows.net/0/"}),
            "401 the token is from a different issuer; for Entra ID",
        ),
        (json!({"sub": "u2"}), "403 no grant matches p:u2: sub has \"u2\""),
        (json!({"preferred_username": "a\nb"}), "p:ab in 1:0"),
    ] {
        let outcome = fixture.select_outcome(&fixture.token(&changes)).await;
        assert!(outcome.starts_with(expected), "{changes}: {outcome}");
    }
}

#[tokio::test]
async fn only_signatures_by_provider_keys_are_accepted() {
    let fixture = ProviderFixture::plain("");
    let good = claims(&json!({}));
    let header = |alg: &str, kid: Option<&str>| json!({"alg": alg, "kid": kid});
    let with_shared_key = |kid, key: &[u8]| {
        let text = unsigned(&header("HS256", Some(kid)), &good);
        let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes());
        format!("{text}.{}", BASE64.encode(signature))
    };
    let other_token = fixture.token(&json!({"sub": "u2"}));
    let swapped = format!(
        "{}.{}",
        unsigned(&header("ES256", Some("k1")), &good),
        other_token.rsplit('.').next().unwrap()
    );
    let algorithm = "401 the token's algorithm is not accepted";
    let wrong = "401 the token's signature is invalid";
    for (token, expected) in [
        (signed(&fixture.key, &header("ES256", None), &good), "p:u1 in 1:0"),
        (format!("{}.", unsigned(&header("none", None), &good)), algorithm),
        (with_shared_key("k1", fixture.key.public_key().as_ref()), algorithm),
        (with_shared_key("shared", b"shared"), algorithm),
        (signed(&fixture.key, &header("ES384", Some("k1")), &good), wrong),
        (signed(&fixture.key, &header("RS256", Some("k1")), &good), wrong),
        (signed(&new_key(), &header("ES256", Some("k1")), &good), wrong),
        (swapped, wrong),
        (
            signed(&new_key(), &header("ES256", None), &good),
            "401 the token is not signed by any of the provider's keys",
        ),
        (
            signed(&fixture.key, &header("ES256", Some("k2")), &good),
            "401 the token is not signed by any of the provider's keys",
        ),
        (
            signed(&fixture.key, &json!({"alg": "ES256", "crit": ["b64"]}), &good),
            "401 the token requires an unsupported extension",
        ),
        ("a.b.c".to_owned(), "401 invalid credentials"),
        ("..".to_owned(), "401 invalid credentials"),
    ] {
        let outcome = fixture.select_outcome(&token).await;
        assert!(outcome.starts_with(expected), "{token}: {outcome}");
    }
}

#[test]
fn a_key_is_used_only_with_the_algorithms_of_its_type_and_its_alg() {
    let key = new_key();
    let token = signed(&key, &json!({"alg": "ES256", "kid": "k"}), &json!({}));
    let token = super::jwt::ParsedJwt::parse(token.as_bytes()).unwrap();
    let is_valid = |jwk: &Value, name: &str| {
        let keys = super::keys::JwkSet::parse(&json!({"keys": [jwk]}).to_string()).unwrap();
        keys.verify(&token, name.parse().unwrap()) == super::keys::SignatureCheck::Valid
    };
    let mut curve = jwk(&key, "k");
    assert!(is_valid(&curve, "ES256"));
    curve["alg"] = json!("ES384");
    let rsa = json!({"kty": "RSA", "n": "AQAB", "e": "AQAB"});
    let short = json!({"kty": "OKP", "crv": "Ed25519", "x": "AQAB"});
    for jwk in [curve, rsa, short] {
        for name in ["ES256", "ES384", "EdDSA", "RS256", "HS256"] {
            assert!(!is_valid(&jwk, name), "{name} with {jwk}");
        }
    }
}

#[tokio::test]
async fn grants_do_not_add_up_across_tenants() {
    let grants = [("w", "insert", "1:0"), ("r", "select", "2:*"), ("e", "erase", "3:0")];
    let grants = grants.map(|(group, permission, tenant)| grant("groups", group, permission, tenant));
    let fixture = ProviderFixture::from_users_file(&(provider(ISSUER, "") + &grants.concat())).unwrap();
    let token = format!("Bearer {}", fixture.token(&json!({"groups": ["e", "r", "w"]})));
    let bearer = ("authorization", token.as_str());
    for (permission, granted_account) in [
        (Permission::Insert, "1"),
        (Permission::Select, "2"),
        (Permission::Erase, "3"),
    ] {
        for account in ["0", "1", "2", "3"] {
            let outcome = fixture.outcome(permission, &[bearer, ("accountid", account)]).await;
            assert_eq!(
                outcome.starts_with("403"),
                account != granted_account,
                "{permission:?} {account}: {outcome}"
            );
        }
    }
    assert_eq!(fixture.outcome(Permission::Insert, &[bearer]).await, "p:u1 in 1:0");
    assert_eq!(fixture.outcome(Permission::Select, &[bearer]).await, "p:u1 in 2:0");
    // Without an explicit tenant, this user queries 2:0, so an erasure must not default to a different tenant.
    assert!(fixture.outcome(Permission::Erase, &[bearer]).await.starts_with("403"));
    assert!(fixture.outcome(Permission::Admin, &[bearer]).await.starts_with("403"));
    // Erasure routes also return spans to users with the select permission.
    let erase_request = fixture
        .admit(
            AccessRequirement::Permission(Permission::Erase),
            &[bearer, ("accountid", "3")],
        )
        .await
        .unwrap();
    let principal = erase_request.extensions().get::<Principal>().unwrap();
    assert!(principal.has_permission(Permission::Erase) && !principal.has_permission(Permission::Select));
}

#[tokio::test]
async fn grants_do_not_apply_across_providers() {
    let other = provider("https://other.invalid", "").replace("\"p\"", "\"q\"")
        + &grant("sub", "u2", "select", "2:0").replace("\"p\"", "\"q\"");
    let fixture =
        ProviderFixture::from_users_file(&(provider(ISSUER, "") + &grant("sub", "u1", "select", "1:0") + &other))
            .unwrap();
    let other_token = |sub: &str| fixture.token(&json!({"iss": "https://other.invalid", "sub": sub}));
    assert_eq!(fixture.select_outcome(&other_token("u2")).await, "q:u2 in 2:0");
    assert!(
        fixture
            .select_outcome(&other_token("u1"))
            .await
            .starts_with("403 no grant matches q:u1")
    );
    let stranger = format!("Bearer {}", other_token("u1"));
    assert!(
        fixture
            .admit(AccessRequirement::Health, &[("authorization", &stranger)])
            .await
            .is_err()
    );
}

#[tokio::test]
async fn provider_header_overrides_other_credentials() {
    let digest = hex::encode(crate::access::user::token_digest(b"fixed"));
    let grafana = format!(
        "[[user]]\nname = \"grafana\"\ntoken_sha256 = \"{digest}\"\npermissions = [\"select\"]\ntenants = [\"*\"]"
    );
    let fixture = ProviderFixture::plain(&format!("header = \"X-Id-Token\"\n{grafana}"));
    let good = fixture.token(&json!({}));
    let old = fixture.token(&json!({"exp": 1}));
    let id = ("x-id-token", good.as_str());
    let fixed = ("authorization", "Bearer fixed");
    let with_scheme = format!("Bearer {good}");
    for (headers, expected) in [
        (
            &[id, ("authorization", "Bearer opaque-access-token")][..],
            "p:u1 in 1:0",
        ),
        (&[id, fixed], "p:u1 in 1:0"),
        (&[("x-id-token", &with_scheme)], "p:u1 in 1:0"),
        (&[("authorization", &with_scheme)], "p:u1 in 1:0"),
        (&[fixed], "grafana in 0:0"),
        (&[fixed, ("x-id-token", "")], "grafana in 0:0"),
        (&[fixed, ("x-id-token", &old)], "401 the token has expired"),
        (
            &[fixed, ("x-id-token", "ann")],
            "401 the token header does not contain a JWT",
        ),
        (&[id, id], "401 the request has a duplicate token header"),
        (
            &[("x-forwarded-user", "u1"), ("x-other", &good)],
            "401 credentials are required",
        ),
    ] {
        let outcome = fixture.outcome(Permission::Select, headers).await;
        assert!(outcome.starts_with(expected), "{headers:?}: {outcome}");
    }
    let streams = fixture
        .admit_at(
            "/tempopb.StreamingQuerier/Search",
            AccessRequirement::MultiTenantSelect,
            &[("content-type", "application/grpc")],
        )
        .await;
    assert!(
        streams
            .unwrap_err()
            .contains("Grafana does not forward the user's token when streaming")
    );
}

#[tokio::test]
async fn denied_users_are_matched_by_subject_or_name() {
    for (entry, expected) in [
        ("u1", "403 p:Ann is locked out by denied_users"),
        ("ann", "403 p:Ann is locked out by denied_users"),
        ("p:Ann", "403 p:Ann is locked out by denied_users"),
        ("q:Ann", "p:Ann in 1:0"),
        ("u11", "p:Ann in 1:0"),
    ] {
        let fixture = ProviderFixture::plain(&format!("denied_users = ['{entry}']"));
        let token = fixture.token(&json!({"preferred_username": "Ann"}));
        assert_eq!(fixture.select_outcome(&token).await, expected, "{entry}");
    }
}

#[tokio::test]
async fn tokens_of_other_types_are_rejected() {
    let fixture = ProviderFixture::plain("");
    let other_type = "401 the token is neither an access token nor an ID token";
    for (typ, expected) in [
        ("JWT", "p:u1"),
        ("at+jwt", "p:u1"),
        ("application/at+JWT", "p:u1"),
        ("logout+jwt", other_type),
        ("application/Logout+JWT", other_type),
        ("secevent+jwt", other_type),
        ("dpop+jwt", other_type),
    ] {
        let token = signed(
            &fixture.key,
            &json!({"alg": "ES256", "kid": "k1", "typ": typ}),
            &claims(&json!({})),
        );
        let outcome = fixture.select_outcome(&token).await;
        assert!(outcome.starts_with(expected), "{typ}: {outcome}");
    }
}

#[tokio::test]
async fn email_matches_in_any_case_but_only_if_it_is_verified() {
    let lenient = "assume_email_verified = true";
    for (setting, mut claims, expected) in [
        ("", json!({"email_verified": true}), "in 1:0"),
        ("", json!({"email_verified": "true"}), "in 1:0"),
        ("", json!({"xms_edov": true}), "in 1:0"),
        ("", json!({}), "set assume_email_verified = true"),
        ("", json!({"email_verified": null}), "set assume_email_verified = true"),
        (lenient, json!({}), "in 1:0"),
        (lenient, json!({"email_verified": false}), "email is not verified"),
    ] {
        let file = provider(ISSUER, setting) + &grant("email", "Ann@example.com", "select", "1:0");
        let fixture = ProviderFixture::from_users_file(&file).unwrap();
        claims["email"] = json!("ann@EXAMPLE.com");
        let outcome = fixture.select_outcome(&fixture.token(&claims)).await;
        assert!(outcome.ends_with(expected), "{setting} {claims}: {outcome}");
    }
}

#[tokio::test]
async fn subgroups_match_only_if_the_grant_says_so() {
    for (setting, group, is_accepted) in [
        ("", "/teams/shop/backend", false),
        ("subgroups = true", "/teams/shop", true),
        ("subgroups = true", "/teams/shop/backend/eu", true),
        ("subgroups = true", "/teams/shopping", false),
        ("subgroups = true", "/teams", false),
    ] {
        let file = provider(ISSUER, "") + &grant("groups", "/teams/shop", "select", "1:0") + setting;
        let fixture = ProviderFixture::from_users_file(&file).unwrap();
        let outcome = fixture
            .select_outcome(&fixture.token(&json!({"groups": [group]})))
            .await;
        assert_eq!(outcome == "p:u1 in 1:0", is_accepted, "{setting} {group}: {outcome}");
    }
}

#[tokio::test]
async fn misleading_grants_cause_warnings() {
    let grants = [
        grant("groups", "/sre", "admin", "*"),
        grant("groups", "/leads", "admin", "1:0"),
        grant("groups", "/teams/*", "select", "1:0"),
    ];
    let fixture = ProviderFixture::from_users_file(&(provider(ISSUER, "") + &grants.concat())).unwrap();
    let [admin, wildcard] = <[String; 2]>::try_from(fixture.access.config_warnings()).unwrap();
    assert!(admin.contains("/leads") && admin.contains("tenant_admin"), "{admin}");
    assert!(
        wildcard.contains("/teams/*") && wildcard.contains("subgroups = true"),
        "{wildcard}"
    );
}

#[tokio::test]
async fn logout_behind_a_proxy_leads_to_its_sign_out_url() {
    let fixture = ProviderFixture::plain("sign_out_url = '/oauth2/sign_out'");
    for (changes, expected) in [
        (json!({}), Some("/oauth2/sign_out")),
        (json!({"exp": 1}), Some("/oauth2/sign_out")),
        (json!({"aud": "other"}), None),
    ] {
        let token = format!("Bearer {}", fixture.token(&changes));
        let headers = HeaderMap::from_iter([(AUTHORIZATION, token.parse().unwrap())]);
        let outcome = fixture.access.logout(&headers, true, "/").await;
        assert_eq!(outcome.provider_logout_url.as_deref(), expected, "{changes}");
    }
}
