"""The commands and configuration files of docs/security work as written. The Rust tests load the files with SSO providers."""

import hashlib
import json

from manual import Page
from manual_shell import runs
from sample_data import sample_traces, send

PASSWORD_HASH = "$2y$10$mmp1Zh4ZxrwOSVTqVLgsyuwOWTdWLyaRhPtqPLMHQ1gvm0GfNpm5u"


def write_users(shell, admin_token_hash):
    users = Page("security/users-rbac.md").example("toml")
    users = users.replace("SHA-256 OF THE ADMIN TOKEN", admin_token_hash).replace("SHA-256 OF THE COLLECTOR TOKEN", "1" * 64)
    for placeholder in ("HASH OF THE PASSWORD", "HASH OF THE ADMIN PASSWORD"):
        users = users.replace(placeholder, PASSWORD_HASH)
    shell.write("/etc/vt/auth.toml", users)


@runs("security/multi-tenancy.md")
def test_multi_tenancy(shell):
    shell.write("/etc/vt/tenants.toml", shell.page.example("toml"))
    server = shell.start_with_inline_flags("--tenant.config=")
    send(server, sample_traces(renamed={"cart": "first"}), tenant=1)
    send(server, sample_traces(renamed={"cart": "second"}), tenant=2)
    assert {"first", "second"} & set(json.loads(shell.run_inline("curl "))["data"]) == {"first"}
    assert {"first", "second"} <= set(json.loads(shell.run("AccountID: 1|2"))["data"])


@runs("security/sso-clients.md")
def test_sso_clients(shell):
    """With the token of a local user. tests/e2e/keycloak sends those of a provider."""
    shell.environment["TOKEN"] = "a token"
    write_users(shell, hashlib.sha256(b"a token").hexdigest())
    shell.redirect("https://traces.example", shell.start("--auth.config=/etc/vt/auth.toml").url)
    assert '"erase"' in shell.run("curl")


@runs("security/users-rbac.md")
def test_users(shell):
    # First without users.
    shell.replacements["/var/lib/vt/single"] = str(shell.start().directory / "data")
    shell.run("# vtsingle", omit="# cluster")
    shell.run("operator.token", omit="kubectl")
    shell.run("export VT_bearerTokenFile")
    shell.execute('vtctl settings retention=30d --yes --addr "$NODE"')

    write_users(shell, shell.run("openssl rand", omit="htpasswd").removesuffix("  -\n"))
    shell.start_with_inline_flags("--auth.config=")
    without_token, with_token = shell.run("curl -i", allow_http_errors=True).split("{", 1)
    assert without_token.startswith("HTTP/1.1 401") and '"erase"' in with_token
    shell.execute('vtctl settings retention=60d --yes --addr "$NODE"')
