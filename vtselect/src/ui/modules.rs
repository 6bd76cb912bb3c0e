//! Resolves the import graph of the UI's JavaScript modules for preloading. On its own, a browser only discovers an
//! import after loading the importing module. Given the full list, it requests all modules in parallel.

use super::files;
use std::collections::BTreeSet;

/// Returns the entry modules of the page at `path`, and everything they import transitively.
pub(super) fn for_page(path: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    // Each page is in a directory named after the first segment of its path.
    let page = match path.split('/').next() {
        None | Some("") => "explore",
        Some(name) => name,
    };
    let mut pending = vec!["main.js".to_owned(), format!("{page}/page.js")];
    while let Some(module) = pending.pop() {
        let Some(file) = files::find(&module).filter(|_| !found.contains(&module)) else {
            continue;
        };
        let text = String::from_utf8_lossy(&file.plain);
        pending.extend(imports(&text).filter_map(|import| resolve_import(&module, import)));
        found.insert(module);
    }
    found
}

/// Returns the import paths that follow `from` in a module.
fn imports(text: &str) -> impl Iterator<Item = &str> {
    text.split("from '").skip(1).filter_map(|rest| rest.split('\'').next())
}

/// Resolves `import`, such as `../shared/dom.js`, relative to `module`.
fn resolve_import(module: &str, import: &str) -> Option<String> {
    let mut parts: Vec<&str> = module.split('/').collect();
    parts.pop();
    for part in import.split('/') {
        match part {
            "." => {}
            ".." => drop(parts.pop()?),
            part => parts.push(part),
        }
    }
    Some(parts.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_imports_of_a_page_are_found() {
        let text = "import { a } from './a.js';\nimport {\n  b,\n} from '../shared/b.js';\nexport * from './c/d.js';\n";
        let found: Vec<_> = imports(text)
            .filter_map(|import| resolve_import("trace/page.js", import))
            .collect();
        assert_eq!(found, ["trace/a.js", "shared/b.js", "trace/c/d.js"]);
        let trace_modules = for_page("trace/0af7");
        for module in ["main.js", "shared/dom.js", "trace/page.js"] {
            assert!(trace_modules.contains(module), "{module}");
        }
        assert!(!trace_modules.contains("explore/page.js") && for_page("").contains("explore/page.js"));
        assert!(!for_page("no such page").is_empty());
    }
}
