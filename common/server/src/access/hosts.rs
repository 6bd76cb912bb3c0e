//! DNS rebinding protection for requests that need no credentials. A web page can make its own host name resolve to
//! this server. The browser then treats both as one site and lets the page read the responses. Only the `Host`
//! header reveals the attack.
//!
//! Clients other than browsers are not checked, because their user chooses the address. Neither are requests that
//! arrive over TLS or through a proxy, which forwards only the names that it knows.

use super::cross_site::AllowedOrigin;
use super::permissions::{AccessRequirement, Permission};
use super::rejection::AuthRejection;
use axum::extract::Request;
use axum::http::header::{ACCEPT_LANGUAGE, CONNECTION, HOST, HeaderMap, ORIGIN};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::str::FromStr;

/// Domain suffixes that nobody can register: those of private networks and of Kubernetes services.
const PRIVATE_SUFFIXES: [&str; 9] = [
    "localhost",
    "local",
    "internal",
    "svc",
    "lan",
    "home",
    "corp",
    "intranet",
    "home.arpa",
];

/// A host name such as `traces.example.com`, or `*.example.com` for all subdomains.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostName(String);

/// The string is not a valid host name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected a host name such as traces.example.com or *.example.com, got {0:?}")]
pub struct HostNameError(String);

impl FromStr for HostName {
    type Err = HostNameError;

    fn from_str(text: &str) -> Result<Self, HostNameError> {
        let name = text.trim().trim_end_matches('.').to_ascii_lowercase();
        let is_label =
            |label: &str| !label.is_empty() && label.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b));
        if name.strip_prefix("*.").unwrap_or(&name).split('.').all(is_label) {
            Ok(Self(name))
        } else {
            Err(HostNameError(text.chars().take(200).collect()))
        }
    }
}

impl HostName {
    /// True if this pattern matches `name`, which must be in lowercase.
    fn matches(&self, name: &str) -> bool {
        match self.0.strip_prefix("*.") {
            Some(suffix) => is_subdomain(name, suffix),
            None => self.0 == name,
        }
    }
}

/// The host names that browsers may use to reach this server.
#[derive(Clone, Debug, Default)]
pub struct AllowedHosts {
    configured: Vec<HostName>,
    /// Names of this host and its neighbors, from `/etc/hosts`.
    local_names: BTreeSet<String>,
    /// DNS search domains, in which the system looks up names without a dot. Outsiders cannot create names in them.
    search_domains: Vec<String>,
}

impl AllowedHosts {
    /// Combines the configured names with those known to this host's system. Does blocking I/O.
    pub fn load(configured: &[HostName]) -> Self {
        // A missing file contributes no names.
        let read = |path| std::fs::read_to_string(path).unwrap_or_default();
        Self::parse(configured, &read("/etc/hosts"), &read("/etc/resolv.conf"))
    }

    fn parse(configured: &[HostName], hosts: &str, resolv_conf: &str) -> Self {
        let without_comment = |line: &str| line.split('#').next().unwrap_or_default().to_ascii_lowercase();
        let names = |line: &str| -> Vec<String> {
            let line = without_comment(line);
            line.split_whitespace().skip(1).map(str::to_owned).collect()
        };
        let is_search_line = |line: &&str| line.starts_with("search") || line.starts_with("domain");
        let search_domains = resolv_conf.lines().filter(is_search_line).flat_map(names);
        Self {
            configured: configured.to_vec(),
            local_names: hosts.lines().flat_map(names).collect(),
            // A top-level domain such as `com` would allow anyone's name.
            search_domains: search_domains
                .filter(|name| name.trim_matches('.').contains('.'))
                .collect(),
        }
    }

    /// Rejects a browser request for a host name that anyone could control.
    pub(super) fn check(&self, requirement: AccessRequirement, request: &Request) -> Result<(), AuthRejection> {
        let headers = request.headers();
        // A page always posts with its origin. Native apps do not, although their other headers may be a browser's.
        let is_allowed_sender = requirement == AccessRequirement::Permission(Permission::Insert)
            && (!headers.contains_key(ORIGIN) || request.extensions().get::<AllowedOrigin>().is_some());
        if is_allowed_sender || !is_browser(headers) {
            return Ok(());
        }
        let host = headers.get(HOST).and_then(|host| host.to_str().ok());
        let name = parse_host_header(host.unwrap_or_default());
        if self.is_allowed(&name) {
            return Ok(());
        }
        tracing::warn!(
            host,
            "rejected a browser request for an unknown host name; see --http.hostNames"
        );
        Err(AuthRejection::UnknownHost(format!(
            "This server does not know the host name {name:?}, so the request may come from another site (DNS \
             rebinding). If the name is correct, start the server with --http.hostNames={name}, or open it by its IP \
             address."
        )))
    }

    fn is_allowed(&self, name: &str) -> bool {
        let is_address = name.parse::<IpAddr>().is_ok();
        is_address
            || !name.contains('.')
            || PRIVATE_SUFFIXES.iter().any(|suffix| is_subdomain(name, suffix))
            || self.local_names.contains(name)
            || self
                .search_domains
                .iter()
                .any(|suffix| is_subdomain(name, suffix.trim_matches('.')))
            || self.configured.iter().any(|configured| configured.matches(name))
    }
}

fn is_subdomain(name: &str, suffix: &str) -> bool {
    name.strip_suffix(suffix).is_some_and(|rest| rest.ends_with('.'))
}

/// Returns the name or address in a `Host` header, in lowercase and without the port.
fn parse_host_header(host: &str) -> String {
    let name = match host.strip_prefix('[') {
        Some(rest) => rest.split(']').next().unwrap_or_default(),
        None => host.split(':').next().unwrap_or_default(),
    };
    name.trim_end_matches('.').to_ascii_lowercase()
}

/// True if the peer is a browser that connects directly and without TLS. Browsers always send `Accept-Language` and
/// `Connection: keep-alive`, and scripts cannot remove either. Proxies set their own `Connection` header, if any. Over
/// a secure connection, the browser has already verified the name, and sends `Sec-Fetch-*` headers, which scripts
/// cannot set.
fn is_browser(headers: &HeaderMap) -> bool {
    let is_keep_alive = headers
        .get(CONNECTION)
        .is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"keep-alive"));
    let is_secure = headers.keys().any(|name| name.as_str().starts_with("sec-fetch-"));
    is_keep_alive && headers.contains_key(ACCEPT_LANGUAGE) && !is_secure
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::body::Body;

    const BROWSER: [(&str, &str); 2] = [("connection", "keep-alive"), ("accept-language", "en")];

    fn is_accepted(host: &str, path: &str, headers: &[(&str, &str)]) -> bool {
        let configured = ["traces.example.com", "*.ops.example.com"].map(|name| name.parse().unwrap());
        let hosts = "127.0.0.1 localhost\n10.0.0.7\tbox.example.net box # other.example.net\n";
        let resolv_conf = "nameserver 10.0.0.1\nsearch corp.example.org com\n";
        let requirement = match path {
            "/v1/traces" => AccessRequirement::Permission(Permission::Insert),
            _ => AccessRequirement::MultiTenantSelect,
        };
        let request = headers.iter().fold(Request::builder(), |request, (name, value)| {
            request.header(*name, *value)
        });
        let request = request.uri(path).header("host", host).body(Body::empty()).unwrap();
        AllowedHosts::parse(&configured, hosts, resolv_conf)
            .check(requirement, &request)
            .is_ok()
    }

    #[test]
    fn browsers_must_use_trusted_host_names() {
        for host in [
            "127.0.0.1:10428",
            "[::1]:10428",
            "192.0.2.7",
            "localhost:8080",
            "vtselect:10471",
            "traces-vt-single.tracing.svc:10428",
            "traces.tracing.svc.cluster.local:10428",
            "box.example.net",
            "TRACES.example.com.",
            "a.ops.example.com",
            "any.corp.example.org:10428",
        ] {
            assert!(is_accepted(host, "/select/x", &BROWSER), "{host}");
        }
        for host in [
            "evil.example:10428",
            "127.0.0.1.evil.example",
            "localhost.evil.example",
            "other.example.net",
            "xtraces.example.com",
            "ops.example.com",
            "evil.com",
        ] {
            assert!(!is_accepted(host, "/select/x", &BROWSER), "{host}");
            let origin = format!("http://{host}");
            let from_page = [BROWSER[0], BROWSER[1], ("origin", &origin)];
            assert!(!is_accepted(host, "/v1/traces", &from_page), "{host}");
            assert!(is_accepted(host, "/v1/traces", &BROWSER), "{host}");
        }
    }

    #[test]
    fn other_clients_and_proxies_may_use_any_host_name() {
        // The headers of curl, Grafana's proxy, nginx in front of a browser, Python's requests, and a browser over TLS.
        for headers in [
            &[("user-agent", "curl/8")][..],
            &[
                ("user-agent", "Grafana/12"),
                ("accept-encoding", "gzip"),
                ("accept-language", "en"),
            ],
            &[
                ("connection", "close"),
                ("accept-language", "en"),
                ("x-forwarded-for", "192.0.2.1"),
            ],
            &[("connection", "keep-alive"), ("accept-encoding", "gzip, deflate")],
            &[BROWSER[0], BROWSER[1], ("sec-fetch-site", "same-origin")],
        ] {
            assert!(
                is_accepted("traces.elsewhere.example", "/select/x", headers),
                "{headers:?}"
            );
        }
    }

    #[test]
    fn invalid_host_names_fail_to_parse() {
        for bad in [
            "",
            "https://traces.example.com",
            "traces.example.com:80",
            "a/b",
            "*",
            "a..b",
        ] {
            assert!(bad.parse::<HostName>().is_err(), "{bad:?}");
        }
    }
}
