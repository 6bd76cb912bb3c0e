//! By which name a browser reaches a program that asks nobody who he is. A page can have its own host's name lead to this program
//! (DNS rebinding), and the browser takes both for one site, whose answers the page may read. Only the name tells that.
//!
//! Programs are not asked for it: it is their user who chooses where they ask. Nor is who comes by TLS, or by a proxy, which
//! forwards only names that it knows.

use super::needs::{Need, Needs, Right};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::{ACCEPT_LANGUAGE, CONNECTION, HOST, HeaderMap};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::str::FromStr;

/// Ends of names that nobody can register: those of private networks, and of services in Kubernetes.
const PRIVATE: [&str; 9] = [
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

/// A host's name such as `traces.example.com`, or `*.example.com` for all below.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostName(String);

/// A text that is no name of a host.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected a host name such as traces.example.com or *.example.com, got {0:?}")]
pub struct HostNameError(String);

impl FromStr for HostName {
    type Err = HostNameError;

    fn from_str(text: &str) -> Result<Self, HostNameError> {
        let name = text.trim().trim_end_matches('.').to_ascii_lowercase();
        let is_label =
            |label: &str| !label.is_empty() && label.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b));
        match name.strip_prefix("*.").unwrap_or(&name).split('.').all(is_label) {
            true => Ok(Self(name)),
            false => Err(HostNameError(text.chars().take(200).collect())),
        }
    }
}

impl HostName {
    /// Whether it is the name, in small letters.
    fn is(&self, name: &str) -> bool {
        match self.0.strip_prefix("*.") {
            Some(end) => is_below(name, end),
            None => self.0 == name,
        }
    }
}

/// The names by which browsers may reach a program.
#[derive(Clone, Debug, Default)]
pub struct Hosts {
    named: Vec<HostName>,
    /// Names of this host and its neighbours, as its system has them
    own: BTreeSet<String>,
    /// Below these names the system looks for hosts that have no dot: nobody else gives names there
    searched: Vec<String>,
}

impl Hosts {
    /// Those that an operator has named, and those that this host's system knows. Blocks.
    pub fn known(named: &[HostName]) -> Self {
        // Without these files nothing is known.
        let read = |path| std::fs::read_to_string(path).unwrap_or_default();
        Self::of(named, &read("/etc/hosts"), &read("/etc/resolv.conf"))
    }

    fn of(named: &[HostName], hosts: &str, resolv_conf: &str) -> Self {
        let without_comment = |line: &str| line.split('#').next().unwrap_or_default().to_ascii_lowercase();
        let names = |line: &str| -> Vec<String> {
            let line = without_comment(line);
            line.split_whitespace().skip(1).map(str::to_owned).collect()
        };
        let searches = |line: &&str| line.starts_with("search") || line.starts_with("domain");
        let searched = resolv_conf.lines().filter(searches).flat_map(names);
        Self {
            named: named.to_vec(),
            own: hosts.lines().flat_map(names).collect(),
            // `com` would be everybody.
            searched: searched.filter(|name| name.trim_matches('.').contains('.')).collect(),
        }
    }

    /// Refuses what a browser asks by a name that may be anybody's.
    ///
    /// # Errors
    /// The answer to such a request.
    pub fn check(&self, needs: &Needs, request: &Request) -> Result<(), (StatusCode, String)> {
        let headers = request.headers();
        let host = headers
            .get(HOST)
            .and_then(|host| host.to_str().ok())
            .unwrap_or_default();
        let name = name_of(host);
        if !shows_something(needs.at(request.uri().path())) || !is_browser(headers) || self.knows(&name) {
            return Ok(());
        }
        metrics::counter!("vt_requests_refused_total", "reason" => "unknown host").increment(1);
        tracing::warn!(
            host,
            "rejected a browser request for an unknown host name; see --http.hostNames"
        );
        let text = format!(
            "This server does not know the host name {name:?}, so the request may come from another site (DNS \
             rebinding). If the name is correct, start the server with --http.hostNames={name}, or open it by its IP \
             address.\n"
        );
        Err((StatusCode::MISDIRECTED_REQUEST, text))
    }

    fn knows(&self, name: &str) -> bool {
        let is_address = name.parse::<IpAddr>().is_ok();
        is_address
            || !name.contains('.')
            || PRIVATE.iter().any(|end| is_below(name, end))
            || self.own.contains(name)
            || self.searched.iter().any(|end| is_below(name, end.trim_matches('.')))
            || self.named.iter().any(|named| named.is(name))
    }
}

fn is_below(name: &str, end: &str) -> bool {
    name.strip_suffix(end).is_some_and(|rest| rest.ends_with('.'))
}

/// The name or the address in a header `Host`, in small letters and without the port.
fn name_of(host: &str) -> String {
    let name = match host.strip_prefix('[') {
        Some(rest) => rest.split(']').next().unwrap_or_default(),
        None => host.split(':').next().unwrap_or_default(),
    };
    name.trim_end_matches('.').to_ascii_lowercase()
}

fn shows_something(need: Need) -> bool {
    match need {
        Need::Right(Right::Select | Right::Metrics | Right::Admin | Right::Erase)
        | Need::SelectTogether
        | Need::Upkeep
        | Need::OrderToAll => true,
        Need::Right(Right::Insert) | Need::Health | Need::Nothing | Need::Nodes => false,
    }
}

/// Whether a browser is at the other end of the connection, without TLS before it. Browsers always say which languages they want and
/// that they keep the connection, and scripts can take neither back. Proxies say the latter for themselves, if at all. Where
/// somebody has a secure connection, his browser has checked the name, and says so by headers that no script can set.
fn is_browser(headers: &HeaderMap) -> bool {
    let keeps = headers
        .get(CONNECTION)
        .is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"keep-alive"));
    let is_secure = headers.keys().any(|name| name.as_str().starts_with("sec-fetch-"));
    keeps && headers.contains_key(ACCEPT_LANGUAGE) && !is_secure
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::body::Body;

    const BROWSER: [(&str, &str); 2] = [("connection", "keep-alive"), ("accept-language", "en")];

    fn is_let_in(host: &str, path: &str, headers: &[(&str, &str)]) -> bool {
        let named = ["traces.example.com", "*.ops.example.com"].map(|name| name.parse().unwrap());
        let hosts = "127.0.0.1 localhost\n10.0.0.7\tbox.example.net box # other.example.net\n";
        let resolv_conf = "nameserver 10.0.0.1\nsearch corp.example.org com\n";
        let needs = Needs::of(&[
            ("/select", Need::Right(Right::Select)),
            ("/v1", Need::Right(Right::Insert)),
        ]);
        let request = headers.iter().fold(Request::builder(), |request, (name, value)| {
            request.header(*name, *value)
        });
        let request = request.uri(path).header("host", host).body(Body::empty()).unwrap();
        Hosts::of(&named, hosts, resolv_conf).check(&needs, &request).is_ok()
    }

    #[test]
    fn browsers_come_by_names_that_cannot_be_anybodys() {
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
            assert!(is_let_in(host, "/select/x", &BROWSER), "{host}");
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
            assert!(!is_let_in(host, "/select/x", &BROWSER), "{host}");
            assert!(!is_let_in(host, "/flags", &BROWSER), "{host}");
            assert!(is_let_in(host, "/v1/traces", &BROWSER), "{host}");
        }
    }

    #[test]
    fn programs_and_proxies_come_by_any_name() {
        // As curl asks, Grafana's proxy, nginx before a browser, Python's requests, and a browser over TLS.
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
                is_let_in("traces.elsewhere.example", "/select/x", headers),
                "{headers:?}"
            );
        }
    }

    #[test]
    fn names_are_checked_when_they_are_given() {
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
