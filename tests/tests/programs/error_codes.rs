//! The `X-Error-Code` header, by which `vtctl` tells apart errors with the same status.

use crate::{path_flag, sha256};
use tests::process::{Server, ServerOptions};

/// Returns the error code of the response to an empty `POST`.
fn error_code(server: &Server, path: &str, token: &str) -> Option<String> {
    let client = tests::http::client();
    let request = client
        .post(server.url(path))
        .header("authorization", format!("Bearer {token}"));
    let response = request.send().unwrap();
    let code = response.headers().get("x-error-code")?;
    Some(code.to_str().unwrap().to_owned())
}

#[test]
fn a_missing_admin_token_and_an_unknown_path_have_codes() {
    let server = ServerOptions::default().start();
    for (path, code) in [
        ("/cluster/settings", "admin_token_required"),
        ("/cluster/drain", "unknown_path"),
    ] {
        assert_eq!(error_code(&server, path, "wrong").as_deref(), Some(code));
    }
}

#[test]
fn missing_permissions_have_codes() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("auth.toml");
    let user = format!(
        "name = \"monitor\"\ntoken_sha256 = \"{}\"\npermissions = [\"metrics\"]",
        sha256("token")
    );
    std::fs::write(&file, format!("open = [\"health\"]\n[[user]]\n{user}")).unwrap();
    let server = ServerOptions::default().flag(path_flag("auth.config", &file)).start();
    for (path, code) in [
        ("/cluster/settings", "admin_permission_required"),
        ("/select/logsql/query", "permission_denied"),
        ("/select/plan", "federate_permission_required"),
    ] {
        assert_eq!(error_code(&server, path, "token").as_deref(), Some(code));
        assert_eq!(error_code(&server, path, "wrong"), None);
    }
}
