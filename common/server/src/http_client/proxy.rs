//! Chooses the forward proxy of an outgoing request from the environment, by the rules of curl. The library's own rules
//! prefer uppercase variables, apply `NO_PROXY=*` only to names, and do not reveal which proxy a request used.

use hyper_util::client::proxy::matcher::Matcher;
use reqwest::Proxy;
use std::sync::LazyLock;
use url::Url;

static RULES: LazyLock<ProxyRules> = LazyLock::new(|| ProxyRules::from_variables(|name| std::env::var(name).ok()));

/// Returns the proxy setting that follows the environment.
pub fn environment_proxy() -> Proxy {
    Proxy::custom(|url| RULES.proxy_for(url).map(|proxy| proxy.url.clone()))
}

/// Returns the suffix for the error message of a request to `url`. It is empty for a direct request.
pub fn proxy_note(url: &str) -> String {
    let proxy = Url::parse(url).ok().and_then(|url| RULES.proxy_for(&url));
    proxy.map(ForwardProxy::note).unwrap_or_default()
}

/// True if `url` has a proxy that is reached over TLS.
pub(super) fn uses_tls(url: &Url) -> bool {
    RULES.proxy_for(url).is_some_and(|proxy| proxy.url.scheme() == "https")
}

struct ForwardProxy {
    /// May include credentials.
    url: Url,
    /// The environment variable that sets it.
    variable: &'static str,
}

impl ForwardProxy {
    /// Returns `None` for an invalid URL, and for a SOCKS proxy.
    fn parse(variable: &'static str, value: &str) -> Option<Self> {
        let scheme = if value.contains("://") { "" } else { "http://" };
        let url = Url::parse(&format!("{scheme}{}", value.trim())).ok().filter(|url| {
            // After an unescaped `/` in a password, the credentials would be taken for the address.
            matches!(url.scheme(), "http" | "https") && value.contains('@') == url.authority().contains('@')
        });
        if url.is_none() {
            tracing::warn!(variable, "ignoring a proxy that is not a valid http:// or https:// URL");
        }
        Some(Self { url: url?, variable })
    }

    fn note(&self) -> String {
        let address = self.url.origin().ascii_serialization();
        format!(" (through the proxy {address} from {})", self.variable)
    }
}

struct ProxyRules {
    http: Option<ForwardProxy>,
    https: Option<ForwardProxy>,
    /// Intercepts the hosts that `NO_PROXY` does not list.
    matcher: Matcher,
}

impl ProxyRules {
    fn from_variables(lookup: impl Fn(&str) -> Option<String>) -> Self {
        let read = |name: &'static str| Some((name, lookup(name).filter(|value| !value.trim().is_empty())?));
        let read_proxy = |lowercase, uppercase| {
            let names = [lowercase, uppercase, "all_proxy", "ALL_PROXY"];
            let (variable, value) = names.into_iter().find_map(read)?;
            ForwardProxy::parse(variable, &value)
        };
        let (_, exclusions) = read("no_proxy").or_else(|| read("NO_PROXY")).unwrap_or_default();
        let exclusions = exclusions.split([',', ' ', '\t', '\n']).map(|entry| match entry {
            "*" => "*,0.0.0.0/0,::/0",
            _ => entry.trim_start_matches("*.").trim_matches(['.', '[', ']']),
        });
        let matcher = Matcher::builder().all("http://unused.invalid");
        Self {
            http: read_proxy("http_proxy", "HTTP_PROXY"),
            https: read_proxy("https_proxy", "HTTPS_PROXY"),
            matcher: matcher.no(Vec::from_iter(exclusions).join(",")).build(),
        }
    }

    /// Returns `None` if a request to `url` is sent directly.
    fn proxy_for(&self, url: &Url) -> Option<&ForwardProxy> {
        let proxy = match url.scheme() {
            "https" => self.https.as_ref()?,
            _ => self.http.as_ref()?,
        };
        let origin = format!("http://{}", url.host_str()?.trim_end_matches('.'));
        self.matcher.intercept(&origin.parse().ok()?).map(|_| proxy)
    }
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

    fn url(text: &str) -> Url {
        text.parse().unwrap()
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
            let variable = |text| rules.proxy_for(&url(text)).map(|proxy| proxy.variable);
            assert_eq!(variable("http://ann:secret@host.example/path"), for_http, "{names:?}");
            assert_eq!(variable("https://host.example"), for_https, "{names:?}");
        }
    }

    #[test]
    fn an_empty_variable_counts_as_unset() {
        let rules = rules(&[("https_proxy", ""), ("HTTPS_PROXY", PROXY)]);
        assert!(rules.proxy_for(&url("https://host.example")).is_some());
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
            let proxy = rules.proxy_for(&url(&format!("http://{host}/")));
            assert_eq!(proxy.is_none(), is_direct, "{host} with {list:?}");
        }
    }

    #[test]
    fn messages_name_the_proxy_without_its_credentials() {
        for value in ["http://ann:secret@proxy.example:3128", "ann:sec@ret@proxy.example:3128"] {
            let rules = rules(&[("HTTPS_PROXY", value)]);
            assert_eq!(
                rules.proxy_for(&url("https://host.example")).unwrap().note(),
                " (through the proxy http://proxy.example:3128 from HTTPS_PROXY)"
            );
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
            let rules = rules(&[("ALL_PROXY", value)]);
            assert!(rules.proxy_for(&url("https://host.example")).is_none(), "{value}");
        }
    }
}
