//! Named views: links into the web UI, defined in the `--ui.config` file.

use super::files;
use common_model::ids::TenantId;
use common_server::tenancy::TenantPattern;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use url::Url;

/// Relative links are resolved against this URL. Its host is never used.
const BASE_URL: &str = "http://localhost/ui/";
const MOUNT_POINTS: [&str; 2] = ["/ui/", "/select/vmui/"];

/// A `[[view]]` table of the file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ViewEntry {
    pub(super) name: String,
    url: String,
    tenants: Option<Vec<String>>,
}

/// A view has no scheme and no host, so it cannot lead out of the web UI.
#[derive(Serialize, PartialEq, Debug)]
pub(super) struct NamedView {
    name: String,
    /// The path below the mount point. Empty for Explore
    page: String,
    params: BTreeMap<String, String>,
    #[serde(skip)]
    tenants: Vec<TenantPattern>,
}

impl NamedView {
    /// # Errors
    /// Returns the reason why the entry is invalid.
    pub(super) fn new(entry: &ViewEntry) -> Result<Self, String> {
        if entry.name.trim().is_empty() {
            return Err("name must not be empty".to_owned());
        }
        let url = Url::parse(BASE_URL)
            .and_then(|base| base.join(&entry.url))
            .map_err(|error| format!("url is invalid: {error}"))?;
        // In `localhost:10428/ui/map`, the host is parsed as a scheme.
        if url.cannot_be_a_base() && url.path().starts_with(|c: char| c.is_ascii_digit()) {
            return Err("url has no scheme: put http:// or https:// before the host".to_owned());
        }
        let page = page_of(&url)
            .ok_or("url must be a link to a page of the web UI, such as https://HOST/ui/services or ?tab=errors")?;
        let mut params: BTreeMap<String, String> = url.query_pairs().into_owned().collect();
        // A copied link names its tenant. A view always opens in the current one, so that it can serve several.
        let link_tenant = params.remove("tenant").unwrap_or_else(|| "*".to_owned());
        let patterns = entry
            .tenants
            .clone()
            .unwrap_or_else(|| link_tenant.split(',').map(str::to_owned).collect());
        if patterns.is_empty() {
            return Err("tenants must not be empty".to_owned());
        }
        let tenants = patterns
            .iter()
            .map(|pattern| pattern.parse::<TenantPattern>().map_err(|error| error.to_string()))
            .collect::<Result<Vec<_>, String>>()?;
        Ok(Self {
            name: entry.name.clone(),
            page,
            params,
            tenants,
        })
    }

    pub(super) fn is_shown_to(&self, tenant: TenantId) -> bool {
        self.tenants.iter().any(|pattern| pattern.matches(tenant))
    }

    /// True if some tenant would see both views under one name.
    pub(super) fn conflicts_with(&self, other: &Self) -> bool {
        let is_shared = |own: &TenantPattern| other.tenants.iter().any(|pattern| patterns_overlap(*own, *pattern));
        self.name == other.name && self.tenants.iter().any(is_shared)
    }
}

fn patterns_overlap(a: TenantPattern, b: TenantPattern) -> bool {
    match (a, b) {
        (TenantPattern::All, _) | (_, TenantPattern::All) => true,
        (TenantPattern::One(tenant), other) | (other, TenantPattern::One(tenant)) => other.matches(tenant),
        (TenantPattern::Account(a), TenantPattern::Account(b)) => a == b,
    }
}

/// Returns the path below the mount point. `None` if the URL is not that of a page.
fn page_of(url: &Url) -> Option<String> {
    let path = format!("{}/", url.path());
    let (_, below) = MOUNT_POINTS.into_iter().find_map(|mount| path.split_once(mount))?;
    let page = below.trim_end_matches('/');
    let folder = page.split('/').next().unwrap_or_default();
    // Explore is served at the mount point, not under the name of its folder.
    let has_module = folder != "explore" && files::paths().any(|file| file.strip_suffix("/page.js") == Some(folder));
    (matches!(url.scheme(), "http" | "https") && (page.is_empty() || has_module)).then(|| page.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn view(url: &str, more: &str) -> Result<NamedView, String> {
        let entry: ViewEntry = toml::from_str(&format!("name = 'Orders'\nurl = '{url}'\n{more}")).unwrap();
        NamedView::new(&entry)
    }

    #[test]
    fn a_view_keeps_only_the_page_and_the_parameters_of_its_link() {
        for (url, page) in [
            ("https://vt.example/prefix/ui/?q=a+%22b%22&tenant=1:2", ""),
            ("https://vt.example/ui?q=a+%22b%22", ""),
            ("/select/vmui/map?q=a+%22b%22", "map"),
            ("trace/1f?q=a+%22b%22", "trace/1f"),
            ("?q=a \"b\"", ""),
        ] {
            let expected = json!({"name": "Orders", "page": page, "params": {"q": "a \"b\""}});
            assert_eq!(json!(view(url, "").unwrap()), expected, "{url}");
        }
        for bad in [
            "https://logs.example/search",
            "javascript:/ui/",
            "//logs.example",
            "/ui//logs.example",
            "../metrics",
            "servics",
            "explore",
        ] {
            assert!(view(bad, "").unwrap_err().starts_with("url must be"), "{bad}");
        }
        assert!(view("localhost:10428/ui/map", "").unwrap_err().contains("no scheme"));
    }

    #[test]
    fn a_view_is_shown_to_its_tenants_or_else_to_that_of_its_link() {
        for (url, more, expected) in [
            ("map", "", [true, true]),
            ("map?tenant=1:2", "", [true, false]),
            ("map?tenant=1:2", "tenants = ['3:*']", [false, true]),
        ] {
            let found = view(url, more).unwrap();
            let shown = [TenantId::new(1, 2), TenantId::new(3, 4)].map(|tenant| found.is_shown_to(tenant));
            assert_eq!(shown, expected, "{url} {more}");
        }
        assert!(view("map", "tenants = ['a']").unwrap_err().contains("invalid tenant"));
        assert!(view("map", "tenants = []").unwrap_err().contains("must not be empty"));
    }
}
