//! Two tenants and their users, and all the ways in which a user of the first tenant can name the second.

use crate::{path_flag, sha256};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use common_model::time::UnixNanos;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::json;
use std::fmt::Write as _;
use tempfile::TempDir;

pub(super) type Headers = Vec<(&'static str, String)>;

const ISSUER: &str = "https://login.invalid";
const TENANTS: &str = r#"
[[tenant]]
id = "1:0"
names = ["own-team"]
[[tenant]]
id = "2:0"
names = ["hidden-team"]
"#;

/// Each user's name, which is also the token, with the permissions and the tenant.
const USERS: [(&str, &str, &str); 7] = [
    ("reader", r#"["select", "erase"]"#, "1:0"),
    ("sender", r#"["insert"]"#, "1:0"),
    (
        "hidden-owner",
        r#"["insert", "select", "erase", "metrics", "admin"]"#,
        "2:0",
    ),
    ("auditor", r#"["select", "erase"]"#, "*"),
    ("outsider", r#"["select"]"#, "3:0"),
    ("all-federator", r#"["federate"]"#, "*"),
    ("own-federator", r#"["federate"]"#, "1:0"),
];

/// The grants of an SSO user who may read in the first tenant and write in the second. They must not combine into
/// reading in the second.
const GRANTS: [(&str, &str); 2] = [(r#"["select", "erase"]"#, "1:0"), (r#"["insert"]"#, "2:0")];

/// The auth and tenant config files, and the key that signs the SSO user's token.
pub(super) struct TestUsers {
    dir: TempDir,
    key: Ed25519KeyPair,
}

pub(super) fn bearer(token: &str) -> Headers {
    vec![("authorization", format!("Bearer {token}"))]
}

/// Returns the credentials of a user who reads and erases in the first tenant.
pub(super) fn reader() -> Headers {
    bearer(USERS[0].0)
}

/// Returns the credentials of a user who sends spans to the first tenant.
pub(super) fn sender() -> Headers {
    bearer(USERS[1].0)
}

/// Returns the credentials of a user with all permissions in the second tenant.
pub(super) fn owner() -> Headers {
    bearer(USERS[2].0)
}

/// Returns the user's headers combined with each way of naming the second tenant in headers.
pub(super) fn with_other_tenant_headers(user: &Headers) -> Vec<Headers> {
    let variants: [&[(&'static str, &str)]; 9] = [
        &[("accountid", "2")],
        &[("accountid", "1|2")],
        &[("accountid", "2|1")],
        &[("x-scope-orgid", "hidden-team")],
        &[("x-scope-orgid", "own-team|hidden-team")],
        &[("x-tenant", "2:0|1:0")],
        &[("x-scope-orgid", "1:0|2:0"), ("accountid", "1")],
        &[("x-tenant", "own-team"), ("accountid", "2")],
        &[("accountid", "1"), ("accountid", "2")],
    ];
    let with = |variant: &[(&'static str, &str)]| -> Headers {
        let named = variant.iter().map(|(name, value)| (*name, (*value).to_owned()));
        user.iter().cloned().chain(named).collect()
    };
    variants.map(with).into()
}

impl TestUsers {
    pub(super) fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let key = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap();
        let public = json!({ "kty": "OKP", "crv": "Ed25519", "x": BASE64.encode(key.public_key()) });
        let keys = dir.path().join("keys.json");
        let mut users = format!(
            "open = [\"health\", \"metrics\"]\n[[provider]]\nname = \"company\"\nissuer = \"{ISSUER}\"\naudiences = [\"vt\"]\njwks_file = {keys:?}\n"
        );
        for (permissions, tenant) in GRANTS {
            let claim = "provider = \"company\"\nclaim = \"sub\"\nvalue = \"guest\"";
            writeln!(
                users,
                "[[grant]]\n{claim}\npermissions = {permissions}\ntenants = [\"{tenant}\"]"
            )
            .unwrap();
        }
        for (name, permissions, tenant) in USERS {
            let token = format!("name = \"{name}\"\ntoken_sha256 = \"{}\"", sha256(name));
            writeln!(
                users,
                "[[user]]\n{token}\npermissions = {permissions}\ntenants = [\"{tenant}\"]"
            )
            .unwrap();
        }
        let write = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).unwrap();
        write("keys.json", &json!({ "keys": [public] }).to_string());
        write("users.toml", &users);
        write("tenants.toml", TENANTS);
        write("secret", "of all nodes");
        Self { dir, key }
    }

    pub(super) fn users_flag(&self) -> String {
        path_flag("auth.config", &self.dir.path().join("users.toml"))
    }

    pub(super) fn tenants_flag(&self) -> String {
        path_flag("tenant.config", &self.dir.path().join("tenants.toml"))
    }

    /// Returns the flag for a federation with one member, to which the process authenticates as `user`.
    pub(super) fn federation_flag(&self, name: &str, url: &str, user: &str) -> String {
        let token = self.dir.path().join(user);
        let config = token.with_extension("toml");
        std::fs::write(&token, user).unwrap();
        let member = format!("[[member]]\nname = {name:?}\nurls = [{url:?}]\ntoken_file = {token:?}\n");
        std::fs::write(&config, member).unwrap();
        path_flag("federation.config", &config)
    }

    pub(super) fn secret_flag(&self) -> String {
        path_flag("cluster.secretFile", &self.dir.path().join("secret"))
    }

    /// Returns the credentials of the SSO user that [`GRANTS`] apply to.
    pub(super) fn guest(&self) -> Headers {
        let now = UnixNanos::now().0 / 1_000_000_000;
        let claims = json!({ "iss": ISSUER, "aud": "vt", "sub": "guest", "iat": now, "exp": now + 3_600 });
        let signed = [json!({ "alg": "EdDSA" }), claims].map(|part| BASE64.encode(part.to_string()));
        let signed = signed.join(".");
        bearer(&format!("{signed}.{}", BASE64.encode(self.key.sign(signed.as_bytes()))))
    }
}
