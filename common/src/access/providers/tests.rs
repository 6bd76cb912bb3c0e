//! Tokens as providers make them, shown to the gate. The keys are in a file; tests of whole programs fetch them.

mod fixtures;
mod mistakes;

use super::jwt::BASE64;
use crate::access::{Access, AccessConfig, ClusterSecrets, Need, Needs, Right, Visitor, sessions};
use crate::rpc_status::Refused;
use crate::tenancy::tenant_of;
use axum::body::Body;
use axum::extract::Request;
use base64::Engine as _;
use ring::hmac;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair, KeyPair as _};
use serde_json::{Value, json};
use tempfile::TempDir;

const ISSUER: &str = "https://login.invalid";

/// A gate, and the key of all its providers.
struct World {
    key: EcdsaKeyPair,
    access: Access,
    _folder: TempDir,
}

fn new_key() -> EcdsaKeyPair {
    let random = SystemRandom::new();
    let secret = EcdsaKeyPair::generate_pkcs8(&ES256, &random).unwrap();
    EcdsaKeyPair::from_pkcs8(&ES256, secret.as_ref(), &random).unwrap()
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

/// Good claims with these changes; `null` takes one out.
fn claims(changes: &Value) -> Value {
    let now = sessions::now();
    let mut all = json!({"iss": ISSUER, "aud": "vt", "sub": "u1", "iat": now, "exp": now + 3600});
    let object = all.as_object_mut().unwrap();
    object.extend(changes.as_object().unwrap().clone());
    object.retain(|_, value| !value.is_null());
    all
}

/// The provider `p`, with `more` settings.
fn provider(issuer: &str, more: &str) -> String {
    format!("[[provider]]\nname = \"p\"\nissuer = \"{issuer}\"\naudiences = [\"vt\"]\njwks_file = 'KEYS'\n{more}\n")
}

fn grant(claim: &str, value: &str, right: &str, tenant: &str) -> String {
    format!(
        "[[grant]]\nprovider = \"p\"\nclaim = \"{claim}\"\nvalue = \"{value}\"\nrights = [\"{right}\"]\ntenants = [\"{tenant}\"]\n"
    )
}

impl World {
    fn of(file: &str) -> Result<Self, String> {
        let (key, folder) = (new_key(), tempfile::tempdir().unwrap());
        let (x, y) = key.public_key().as_ref()[1..].split_at(32);
        let own = json!({"kty": "EC", "crv": "P-256", "kid": "k1", "x": BASE64.encode(x), "y": BASE64.encode(y)});
        let set = json!({"keys": [{"kty": "oct", "kid": "shared", "k": "c2hhcmVk"}, own]});
        let (keys, users) = (folder.path().join("keys.json"), folder.path().join("users.toml"));
        std::fs::write(&keys, set.to_string()).unwrap();
        std::fs::write(&users, file.replace("KEYS", keys.to_str().unwrap())).unwrap();
        let config = AccessConfig {
            auth_config: Some(users),
            ..AccessConfig::default()
        };
        Ok(Self {
            access: config
                .access(ClusterSecrets::default())
                .map_err(|error| error.to_string())?,
            key,
            _folder: folder,
        })
    }

    /// One whose provider lets the user `u1` select in 1:0.
    fn plain(more: &str) -> Self {
        Self::of(&(provider(ISSUER, more) + &grant("sub", "u1", "select", "1:0"))).unwrap()
    }

    fn token(&self, changes: &Value) -> String {
        signed(&self.key, &json!({"alg": "ES256", "kid": "k1"}), &claims(changes))
    }

    /// The request as it is behind the gate, or the status and the text of its refusal.
    async fn admit(&self, need: Need, headers: &[(&str, &str)]) -> Result<Request, String> {
        let request = headers.iter().fold(Request::get("/x"), |request, (name, value)| {
            request.header(*name, *value)
        });
        let mut request = request.body(Body::empty()).unwrap();
        let gate = self.access.gate(Needs::of(&[("/x", need)]), None).unwrap();
        match gate.admit(&mut request, None).await {
            Ok(()) => Ok(request),
            Err(answer) => {
                let told = answer.extensions().get::<Refused>().unwrap();
                Err(format!("{} {}", answer.status().as_u16(), told.message))
            }
        }
    }

    /// The user and the tenant of a request, or why it is refused.
    async fn outcome(&self, right: Right, headers: &[(&str, &str)]) -> String {
        self.admit(Need::Right(right), headers).await.map_or_else(
            |refusal| refusal,
            |request| {
                let visitor = request.extensions().get::<Visitor>().unwrap();
                format!("{} in {}", visitor.name(), tenant_of(request.headers()).unwrap())
            },
        )
    }

    async fn selects(&self, token: &str) -> String {
        self.outcome(Right::Select, &[("authorization", &format!("Bearer {token}"))])
            .await
    }
}

#[tokio::test]
async fn each_check_of_the_claims_refuses_by_its_own_text() {
    let (world, now) = (World::plain(""), sessions::now());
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
        (json!({"sub": "u2"}), "403 no grant matches p:u2: sub has \"u2\""),
        (json!({"preferred_username": "a\nb"}), "p:ab in 1:0"),
    ] {
        let outcome = world.selects(&world.token(&changes)).await;
        assert!(outcome.starts_with(expected), "{changes}: {outcome}");
    }
}

#[tokio::test]
async fn only_a_key_of_the_provider_signs() {
    let (world, good) = (World::plain(""), claims(&json!({})));
    let header = |alg: &str, kid: Option<&str>| json!({"alg": alg, "kid": kid});
    let with_shared_key = |kid, key: &[u8]| {
        let text = unsigned(&header("HS256", Some(kid)), &good);
        let mark = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes());
        format!("{text}.{}", BASE64.encode(mark))
    };
    let of_other = world.token(&json!({"sub": "u2"}));
    let swapped = format!(
        "{}.{}",
        unsigned(&header("ES256", Some("k1")), &good),
        of_other.rsplit('.').next().unwrap()
    );
    let (algorithm, wrong) = (
        "401 the token's algorithm is not accepted",
        "401 the token's signature is invalid",
    );
    for (token, expected) in [
        (signed(&world.key, &header("ES256", None), &good), "p:u1 in 1:0"),
        (format!("{}.", unsigned(&header("none", None), &good)), algorithm),
        (with_shared_key("k1", world.key.public_key().as_ref()), algorithm),
        (with_shared_key("shared", b"shared"), algorithm),
        (signed(&world.key, &header("ES384", Some("k1")), &good), wrong),
        (signed(&world.key, &header("RS256", Some("k1")), &good), wrong),
        (signed(&new_key(), &header("ES256", Some("k1")), &good), wrong),
        (swapped, wrong),
        (
            signed(&new_key(), &header("ES256", None), &good),
            "401 the token is not signed by any of the provider's keys",
        ),
        (
            signed(&world.key, &header("ES256", Some("k2")), &good),
            "401 the token is not signed by any of the provider's keys",
        ),
        (
            signed(&world.key, &json!({"alg": "ES256", "crit": ["b64"]}), &good),
            "401 the token requires an unsupported extension",
        ),
        ("a.b.c".to_owned(), "401 invalid credentials"),
        ("..".to_owned(), "401 invalid credentials"),
    ] {
        let outcome = world.selects(&token).await;
        assert!(outcome.starts_with(expected), "{token}: {outcome}");
    }
}

#[tokio::test]
async fn grants_do_not_add_up_across_tenants() {
    let grants = [("w", "insert", "1:0"), ("r", "select", "2:*"), ("e", "erase", "3:0")];
    let grants = grants.map(|(group, right, tenant)| grant("groups", group, right, tenant));
    let world = World::of(&(provider(ISSUER, "") + &grants.concat())).unwrap();
    let token = format!("Bearer {}", world.token(&json!({"groups": ["e", "r", "w"]})));
    let bearer = ("authorization", token.as_str());
    for (right, own) in [(Right::Insert, "1"), (Right::Select, "2"), (Right::Erase, "3")] {
        for account in ["0", "1", "2", "3"] {
            let outcome = world.outcome(right, &[bearer, ("accountid", account)]).await;
            assert_eq!(
                outcome.starts_with("403"),
                account != own,
                "{right:?} {account}: {outcome}"
            );
        }
    }
    assert_eq!(world.outcome(Right::Insert, &[bearer]).await, "p:u1 in 1:0");
    assert_eq!(world.outcome(Right::Select, &[bearer]).await, "p:u1 in 2:0");
    // He looks at 2:0 when he names no tenant, so he must not erase in another one.
    assert!(world.outcome(Right::Erase, &[bearer]).await.starts_with("403"));
    assert!(world.outcome(Right::Admin, &[bearer]).await.starts_with("403"));
    // Routes that erase also show spans to those who may select.
    let erases = world
        .admit(Need::Right(Right::Erase), &[bearer, ("accountid", "3")])
        .await
        .unwrap();
    let visitor = erases.extensions().get::<Visitor>().unwrap();
    assert!(visitor.may(Right::Erase) && !visitor.may(Right::Select));
}

#[tokio::test]
async fn the_grants_of_one_provider_are_not_those_of_another() {
    let other = provider("https://other.invalid", "").replace("\"p\"", "\"q\"")
        + &grant("sub", "u2", "select", "2:0").replace("\"p\"", "\"q\"");
    let world = World::of(&(provider(ISSUER, "") + &grant("sub", "u1", "select", "1:0") + &other)).unwrap();
    let of_other = |sub: &str| world.token(&json!({"iss": "https://other.invalid", "sub": sub}));
    assert_eq!(world.selects(&of_other("u2")).await, "q:u2 in 2:0");
    assert!(
        world
            .selects(&of_other("u1"))
            .await
            .starts_with("403 no grant matches q:u1")
    );
    let stranger = format!("Bearer {}", of_other("u1"));
    assert!(
        world
            .admit(Need::Health, &[("authorization", &stranger)])
            .await
            .is_err()
    );
}

#[tokio::test]
async fn the_header_of_a_provider_counts_first_and_alone() {
    let digest = hex::encode(crate::access::user::digest_of(b"fixed"));
    let grafana =
        format!("[[user]]\nname = \"grafana\"\ntoken_sha256 = \"{digest}\"\nrights = [\"select\"]\ntenants = [\"*\"]");
    let world = World::plain(&format!("header = \"X-Id-Token\"\n{grafana}"));
    let (good, old) = (world.token(&json!({})), world.token(&json!({"exp": 1})));
    let (id, fixed) = (("x-id-token", good.as_str()), ("authorization", "Bearer fixed"));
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
        let outcome = world.outcome(Right::Select, headers).await;
        assert!(outcome.starts_with(expected), "{headers:?}: {outcome}");
    }
    let streams = world
        .admit(Need::SelectTogether, &[("content-type", "application/grpc")])
        .await;
    assert!(
        streams
            .unwrap_err()
            .contains("Grafana does not forward the user's token when streaming")
    );
}
