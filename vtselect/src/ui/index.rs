//! Renders `index.html`, the UI's only HTML file, adapted to the URL at which it is requested.

use super::{files, modules};
use std::collections::BTreeMap;

pub(super) const INDEX: &str = "index.html";
/// The directory under which files are served, followed by the version. Its contents never change, so browsers can
/// cache them indefinitely.
pub(super) const VERSIONED_DIR: &str = "v";

/// The variants of `index.html` for one mount point. URLs differ in the modules that they preload, and in their depth.
pub(super) struct IndexTemplates {
    /// By the first segment of the path
    by_page: BTreeMap<&'static str, IndexTemplate>,
    /// For paths that match no page
    fallback: IndexTemplate,
}

/// The HTML before and after the `<base>` element, which points from the requested URL back to the mount point.
struct IndexTemplate {
    before: String,
    after: String,
}

impl IndexTemplates {
    /// Builds the templates for a mount point from which the relative URL `select` leads to the query APIs. `None` if
    /// the binary was built without the web UI.
    pub(super) fn new(select: &str) -> Option<Self> {
        let mut text = String::from_utf8_lossy(&files::find(INDEX)?.plain).replacen(
            "content=\"../select/\"",
            &format!("content=\"{select}\""),
            1,
        );
        for path in files::paths() {
            text = text.replace(&format!("=\"{path}\""), &versioned(path));
        }
        let folders = files::paths().filter_map(|path| path.strip_suffix("/page.js"));
        let named = folders
            .chain([""])
            .map(|name| Some((name, IndexTemplate::new(&text, name)?)));
        Some(Self {
            by_page: named.collect::<Option<_>>()?,
            fallback: IndexTemplate::new(&text, "other")?,
        })
    }

    /// Renders the HTML for `path`, relative to the mount point. Like a browser, it does not count an escaped slash as
    /// a separator. Links in the HTML are relative to the mount point.
    pub(super) fn render(&self, path: &str) -> String {
        let name = path.split('/').next().unwrap_or_default();
        let IndexTemplate { before, after } = self.by_page.get(name).unwrap_or(&self.fallback);
        let base = match path.matches('/').count() {
            0 => "./".to_owned(),
            depth => "../".repeat(depth),
        };
        format!("{before}<base href=\"{base}\">{after}")
    }
}

impl IndexTemplate {
    /// Adds preload links for the modules of the page `name` to `text`, so that the browser requests them all at once.
    fn new(text: &str, name: &str) -> Option<Self> {
        let modules = modules::for_page(name);
        let links = modules
            .iter()
            .map(|module| format!("<link rel=\"modulepreload\" href{}>\n", versioned(module)));
        // The file may already preload some of them.
        let preloads: Vec<String> = links.filter(|link| !text.contains(link.as_str())).collect();
        let text = text.replacen("</head>", &format!("{}</head>", preloads.concat()), 1);
        let (before, after) = text.split_once("<base href=\"/ui/\">")?;
        Some(Self {
            before: before.to_owned(),
            after: after.to_owned(),
        })
    }
}

fn versioned(path: &str) -> String {
    format!("=\"{VERSIONED_DIR}/{}/{path}\"", *files::VERSION)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_page_preloads_its_modules_and_sets_its_base_url() {
        let pages = IndexTemplates::new("../").unwrap();
        for (path, base, expected, unexpected) in [
            ("", "./", "/explore/page.js", "/trace/page.js"),
            ("services", "./", "/services/page.js", "/explore/page.js"),
            ("trace/0af7", "../", "/trace/page.js", "/explore/page.js"),
            ("trace/a%2Fb", "../", "/trace/page.js", "/explore/page.js"),
            ("no/such/page", "../../", "/main.js", "/page.js"),
        ] {
            let page = pages.render(path);
            assert!(page.contains(&format!("<base href=\"{base}\">")), "{path}: {page}");
            assert!(page.contains("name=\"select\" content=\"../\""), "{path}: {page}");
            assert!(page.contains(expected) && !page.contains(unexpected), "{path}: {page}");
        }
    }
}
