//! Behavior that operators rely on: `vtctl` against a storage node, including one that requires TLS and authentication,
//! and the allocator settings of the binaries.

use ring::digest::{SHA256, digest};
use std::fs;
use std::path::Path;
use tests::certificates::{CertificateValidity, TestAuthority};
use tests::process::{ProcessOutput, ServerBinary, ServerOptions};
use tests::vtctl::vtctl;

/// Returns a users file with an admin who has a token, an admin who has a password, and a user with a different
/// permission.
fn users_toml() -> String {
    let hash = bcrypt::hash("open sesame", 4).unwrap();
    let [token, other] = ["operator-token", "metrics-token"].map(|token| sha256_hex(token.as_bytes()));
    format!(
        r#"
        [[user]]
        name = "by-token"
        token_sha256 = "{token}"
        permissions = ["admin"]
        tenants = ["*"]
        [[user]]
        name = "by-password"
        password_hash = "{hash}"
        permissions = ["admin"]
        tenants = ["*"]
        [[user]]
        name = "other"
        token_sha256 = "{other}"
        permissions = ["metrics"]
        tenants = ["*"]
        "#
    )
}

fn sha256_hex(text: &[u8]) -> String {
    let bytes = digest(&SHA256, text);
    bytes.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

fn write(dir: &Path, name: &str, text: &str) -> String {
    let path = dir.join(name);
    fs::write(&path, text).unwrap();
    path.display().to_string()
}

/// Asserts that neither stdout nor stderr contains a secret.
fn assert_no_secret_in_output(finished: &ProcessOutput) {
    for secret in ["sesame", "-token\n", "operator-token", "Basic ", "Bearer "] {
        assert!(
            !finished.stdout.contains(secret) && !finished.stderr.contains(secret),
            "{finished:?}"
        );
    }
}

#[test]
fn vtctl_authenticates_to_a_tls_node_and_verifies_its_certificate() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let authority = TestAuthority::new();
    let ca = authority.write(dir, "ca.crt").display().to_string();
    let wrong_ca = TestAuthority::new().write(dir, "other.crt").display().to_string();
    let node_files = authority.issue(dir, "node", CertificateValidity::Valid);
    let client = authority.issue(dir, "client", CertificateValidity::Valid);
    let client = [&client.certificate, &client.key].map(|path| path.display().to_string());
    let users = write(dir, "users.toml", &users_toml());
    let secret = write(dir, "secret", "of the cluster");
    let [token, other_token, password, wrong_password] = [
        ("token", "operator-token\n"),
        ("other-token", "metrics-token"),
        ("password", "open sesame\n"),
        ("wrong", "shut"),
    ]
    .map(|(name, text)| write(dir, name, text));
    let [windows_ca, windows_token] = [
        ("windows.crt", authority.pem()),
        ("windows-token", "operator-token\r\n"),
    ]
    .map(|(name, text)| {
        let units = format!("\u{feff}{text}");
        let bytes: Vec<u8> = units.encode_utf16().flat_map(u16::to_le_bytes).collect();
        fs::write(dir.join(name), bytes).unwrap();
        dir.join(name).display().to_string()
    });
    let node = ServerOptions::for_binary(ServerBinary::Storage)
        .trust_ca(authority.pem())
        .flag("--tls")
        .flag(format!("--tlsCertFile={}", node_files.certificate.display()))
        .flag(format!("--tlsKeyFile={}", node_files.key.display()))
        .flag(format!("--internal.tlsCAFile={ca}"))
        .flag(format!("--cluster.secretFile={secret}"))
        .flag(format!("--auth.config={users}"))
        .start();
    let addr = node.http_addr().to_string();
    let https = format!("https://{addr}");
    let list_members = |flags: &[&str]| {
        let arguments: Vec<&str> = ["members", "--addr", &addr].iter().chain(flags).copied().collect();
        let finished = vtctl(&arguments, &[]);
        assert_no_secret_in_output(&finished);
        finished
    };

    let ca_flag: &[&str] = &["--tlsCAFile", &ca];
    let by_token: &[&str] = &["--bearerTokenFile", &token];
    let by_password: &[&str] = &["--username", "by-password", "--passwordFile", &password];
    let client_cert_flags: &[&str] = &["--tlsCertFile", &client[0], "--tlsKeyFile", &client[1]];
    for good in [
        [ca_flag, by_token].concat(),
        [ca_flag, by_password].concat(),
        [ca_flag, by_token, client_cert_flags].concat(),
        [ca_flag, by_token, &["--tlsServerName", "localhost"]].concat(),
        [&["--tlsInsecureSkipVerify"], by_token].concat(),
        vec!["--tlsCAFile", &windows_ca, "--bearerTokenFile", &windows_token],
        [&["-tls", "-tlsCAFile", &ca, "-addr", &https], by_token].concat(),
    ] {
        let finished = list_members(&good);
        assert!(
            finished.status.success() && finished.stdout.contains(&addr),
            "{good:?}: {finished:?}"
        );
    }
    for (bad, expected_message) in [
        ([ca_flag].concat(), "status 401"),
        (
            [ca_flag, by_token, &["--tlsServerName", "elsewhere"]].concat(),
            "elsewhere",
        ),
        ([&["--tlsCAFile", &wrong_ca], by_token].concat(), "UnknownIssuer"),
        ([&["--tls"], by_token].concat(), "certificate"),
        (by_token.to_vec(), "use --tlsCAFile"),
        ([ca_flag, &["--bearerTokenFile", &other_token]].concat(), "status 403"),
        ([ca_flag, &["--bearerTokenFile", &password]].concat(), "status 401"),
        ([ca_flag, &["--bearerTokenFile", "/missing"]].concat(), "/missing"),
        ([&["--tlsCAFile", "/missing"], by_token].concat(), "/missing"),
        (
            [ca_flag, by_token, &["--tlsCertFile", &client[0]]].concat(),
            "--tlsKeyFile",
        ),
        (
            [
                ca_flag,
                &["--username", "by-password", "--passwordFile", &wrong_password],
            ]
            .concat(),
            "status 401",
        ),
    ] {
        let finished = list_members(&bad);
        assert_eq!(finished.status.code(), Some(1), "{bad:?}: {finished:?}");
        assert!(
            finished.stderr.contains(expected_message) && finished.stdout.is_empty(),
            "{bad:?}: {finished:?}"
        );
    }
    // A password on the command line is rejected, and so is a password without a user name or the reverse.
    for wrong in [
        &["--password", "x"][..],
        &["--passwordFile", &password],
        &["--username", "x"],
    ] {
        assert_eq!(list_members(wrong).status.code(), Some(2), "{wrong:?}");
    }

    let variables = [
        ("VTCTL_TLSCAFILE", ca.as_str()),
        ("VT_bearerTokenFile", &token),
        ("VT_ADDR", &addr),
    ];
    let finished = vtctl(&["snapshot", "create", "monday"], &variables);
    assert!(
        finished.status.success() && finished.stdout.contains("monday"),
        "{finished:?}"
    );
    assert_no_secret_in_output(&finished);
    let unconfirmed = vtctl(
        &["snapshot", "delete", "monday"],
        &[&variables[..], &[("VT_yes", "true")]].concat(),
    );
    assert!(unconfirmed.stderr.contains("with --yes"), "{unconfirmed:?}");
    let log = node.log();
    assert!(!log.contains("sesame") && !log.contains("operator-token"), "{log}");
}

/// The settings must not depend on how a binary was built: `cargo install` ignores `.cargo/config.toml`.
#[test]
fn every_binary_embeds_its_allocator_settings() {
    for binary in [
        ServerBinary::Single,
        ServerBinary::Insert,
        ServerBinary::Storage,
        ServerBinary::Select,
    ] {
        let finished = ServerOptions::for_binary(binary)
            .flag("--version")
            .env("MALLOC_CONF", "stats_print:true")
            .run();
        let settings = "Global variable malloc_conf: \"percpu_arena:percpu,dirty_decay_ms:10000,muzzy_decay_ms:60000\"";
        assert!(
            finished.status.success() && finished.stderr.contains(settings),
            "{finished:?}"
        );
    }
}

/// Runs in an environment in which the operator has exported a `vtctl` flag for all later commands.
#[test]
fn without_yes_an_admin_command_shows_its_effect_or_why_it_is_rejected() {
    let node = ServerOptions::for_binary(ServerBinary::Storage)
        .env("VT_addr", "127.0.0.1:1")
        .start();
    let addr = node.http_addr().to_string();
    let variables = [("VT_addr", addr.as_str())];
    for (command, expected_message) in [
        (["drain", "1"], "1 is neither the id nor the address of a member"),
        (["remove", "127.0.0.1:9"], "127.0.0.1:9 is neither"),
        (["repair", "1"], "1 is neither"),
        (["repair", &addr], "is not down: drain it instead"),
        (["discard-lost-spans", "--json"], "No spans are lost"),
        (["settings", "replication_factor=1"], "The replication factor will be 1"),
    ] {
        let finished = vtctl(&command, &variables);
        assert!(
            finished.stderr.contains(expected_message) && finished.stdout.is_empty(),
            "{command:?}: {finished:?}"
        );
    }
    let drain_only_node = vtctl(&["drain", &addr], &variables);
    assert!(
        !drain_only_node.stderr.contains("with --yes"),
        "no node could take over the spans: {drain_only_node:?}"
    );
    let members = vtctl(&["members"], &variables).stdout;
    assert!(members.contains("active"), "{members}");
}
