//! Chooses the forward proxy of an outgoing request from the environment, by the rules of curl. Each HTTP library has
//! rules of its own, so every client that uses a proxy asks this module instead.
//!
//! Unlike curl, it also accepts `HTTP_PROXY` in uppercase and `*.example.com` in `NO_PROXY`, because released versions do.

use axum::http::Uri;
use hyper_util::client::proxy::matcher::Matcher;
use std::fmt;
use std::sync::LazyLock;
use ureq::ProxyProtocol;

/// The exclusion list that matches every host. The matcher applies `*` only to names.
const ALL_HOSTS: &str = "*,0.0.0.0/0,::/0";

/// An HTTP or HTTPS proxy. It is displayed without its credentials.
#[derive(Clone, PartialEq, Eq)]
pub struct ForwardProxy {
    proxy: ureq::Proxy,
    /// The environment variable that sets it.
    variable: &'static str,
}

/// The proxy for each URL scheme, and the hosts that are reached directly.
#[derive(Debug)]
pub struct ProxyRules {
    http: Option<ForwardProxy>,
    https: Option<ForwardProxy>,
    matcher: Matcher,
}

impl ForwardProxy {
    /// Returns `None` for an invalid URL, and for a SOCKS proxy, which no client supports.
    fn parse(variable: &'static str, value: &str) -> Option<Self> {
        let proxy = ureq::Proxy::new(value.trim()).ok()?;
        let is_supported = matches!(proxy.protocol(), ProxyProtocol::Http | ProxyProtocol::Https);
        // After an unescaped `/` in a password, the credentials would be taken for the address.
        let has_misplaced_credentials = value.contains('@') && proxy.username().is_none();
        (is_supported && !has_misplaced_credentials).then_some(Self { proxy, variable })
    }

    /// Returns the URL, including the credentials.
    pub fn secret_url(&self) -> String {
        self.proxy.uri().to_string()
    }

    /// Returns the proxy for the configuration of a `ureq` agent.
    pub fn to_ureq(&self) -> ureq::Proxy {
        self.proxy.clone()
    }

    /// True if the connection to the proxy itself uses TLS.
    pub fn uses_tls(&self) -> bool {
        self.proxy.protocol() == ProxyProtocol::Https
    }

    fn address(&self) -> String {
        let scheme = if self.uses_tls() { "https" } else { "http" };
        format!("{scheme}://{}:{}", self.proxy.host(), self.proxy.port())
    }
}

impl fmt::Display for ForwardProxy {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "the proxy {} from {}", self.address(), self.variable)
    }
}

impl fmt::Debug for ForwardProxy {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}

impl ProxyRules {
    /// Returns the rules of this process.
    pub fn from_environment() -> &'static Self {
        static RULES: LazyLock<ProxyRules> =
            LazyLock::new(|| ProxyRules::from_variables(|name| std::env::var(name).ok()));
        &RULES
    }

    /// Reads the rules from the variables that `lookup` returns.
    pub fn from_variables(lookup: impl Fn(&str) -> Option<String>) -> Self {
        let first_set = |names: &[&'static str]| {
            names.iter().find_map(|name| {
                let value = lookup(name).filter(|value| !value.trim().is_empty())?;
                Some((*name, value))
            })
        };
        let read_proxy = |names: &[&'static str]| {
            let (variable, value) = first_set(names)?;
            let proxy = ForwardProxy::parse(variable, &value);
            if proxy.is_none() {
                tracing::warn!(variable, "ignoring a proxy that is not a valid http:// or https:// URL");
            }
            proxy
        };
        let http = read_proxy(&["http_proxy", "HTTP_PROXY", "all_proxy", "ALL_PROXY"]);
        let https = read_proxy(&["https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"]);
        let (_, exclusions) = first_set(&["no_proxy", "NO_PROXY"]).unwrap_or_default();
        let matcher = Matcher::builder()
            .http(http.as_ref().map(ForwardProxy::address).unwrap_or_default())
            .https(https.as_ref().map(ForwardProxy::address).unwrap_or_default())
            .no(normalize_exclusions(&exclusions))
            .build();
        Self { http, https, matcher }
    }

    /// Returns the proxy for a request to `url`, or `None` if the request is sent directly.
    pub fn proxy_for(&self, url: &str) -> Option<&ForwardProxy> {
        let url = url::Url::parse(url).ok()?;
        let host = url.host_str()?.trim_end_matches('.');
        let origin: Uri = format!("{}://{host}", url.scheme()).parse().ok()?;
        self.matcher.intercept(&origin)?;
        match url.scheme() {
            "https" => self.https.as_ref(),
            _ => self.http.as_ref(),
        }
    }

    /// Returns every proxy that [`Self::proxy_for`] can return.
    pub fn proxies(&self) -> impl Iterator<Item = &ForwardProxy> {
        self.http.iter().chain(&self.https)
    }
}

/// Returns the suffix for the error message of a request. It is empty for a direct request.
pub fn proxy_note(proxy: Option<&ForwardProxy>) -> String {
    proxy.map(|proxy| format!(" (through {proxy})")).unwrap_or_default()
}

/// Rewrites the forms of `NO_PROXY` that the matcher does not understand.
fn normalize_exclusions(list: &str) -> String {
    let mut entries = Vec::new();
    for entry in list.split(|character: char| character == ',' || character.is_whitespace()) {
        entries.push(match entry {
            "*" => ALL_HOSTS,
            _ => entry.trim_start_matches("*.").trim_matches(['.', '[', ']']),
        });
    }
    entries.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROXY: &str = "http://proxy.example:3128";

    fn rules(variables: &[(&str, &str)]) -> ProxyRules {
        ProxyRules::from_variables(|name| {
            let found = variables.iter().find(|(variable, _)| *variable == name);
            found.map(|(_, value)| (*value).to_owned())
        })
    }

    #[test]
    fn the_scheme_selects_the_variable() {
        for (names, for_http, for_https) in [
            (&[][..], None, None),
            (&["HTTPS_PROXY"], None, Some("HTTPS_PROXY")),
            (&["HTTP_PROXY"], Some("HTTP_PROXY"), None),
            (&["ALL_PROXY", "HTTPS_PROXY"], Some("ALL_PROXY"), Some("HTTPS_PROXY")),
            (&["HTTPS_PROXY", "https_proxy"], None, Some("https_proxy")),
        ] {
            let rules = rules(&Vec::from_iter(names.iter().map(|name| (*name, PROXY))));
            let variable = |url| rules.proxy_for(url).map(|proxy| proxy.variable);
            assert_eq!(variable("http://ann:secret@host.example/path"), for_http, "{names:?}");
            assert_eq!(variable("https://host.example"), for_https, "{names:?}");
        }
    }

    #[test]
    fn an_empty_variable_counts_as_unset() {
        let rules = rules(&[("https_proxy", ""), ("HTTPS_PROXY", PROXY)]);
        assert!(rules.proxy_for("https://host.example").is_some());
    }

    #[test]
    fn no_proxy_lists_domains_addresses_and_ranges() {
        for (list, host, is_direct) in [
            ("", "localhost", false),
            ("*", "host.example", true),
            ("*", "192.0.2.1", true),
            ("*", "[2001:db8::1]", true),
            ("localhost, 192.0.2.1", "192.0.2.1:9093", true),
            ("localhost 192.0.2.1", "192.0.2.1", true),
            ("192.0.2.0/24", "192.0.2.1", true),
            ("192.0.2.0/24", "198.51.100.1", false),
            ("2001:db8::/32", "[2001:db8::1]:9093", true),
            ("CORP.example", "a.corp.example", true),
            (".corp.example", "corp.example", true),
            ("*.corp.example", "a.corp.example", true),
            ("corp.example.", "corp.example", true),
            ("corp.example", "corp.example.", true),
            ("corp.example", "othercorp.example", false),
        ] {
            let rules = rules(&[("ALL_PROXY", PROXY), ("NO_PROXY", list)]);
            let proxy = rules.proxy_for(&format!("http://{host}/"));
            assert_eq!(proxy.is_none(), is_direct, "{host} with {list:?}");
        }
    }

    #[test]
    fn messages_name_the_proxy_without_its_credentials() {
        for value in ["http://ann:secret@proxy.example:3128", "ann:sec@ret@proxy.example:3128"] {
            let rules = rules(&[("HTTPS_PROXY", value)]);
            assert_eq!(
                proxy_note(rules.proxy_for("https://host.example")),
                " (through the proxy http://proxy.example:3128 from HTTPS_PROXY)"
            );
            assert!(!format!("{rules:?}").contains("ann"));
        }
    }

    #[test]
    fn unusable_proxies_are_ignored() {
        for value in [
            "socks5://proxy.example",
            "http://",
            "a b",
            "http://ann:12/34@proxy.example",
        ] {
            assert_eq!(rules(&[("ALL_PROXY", value)]).proxies().count(), 0, "{value}");
        }
    }
}
