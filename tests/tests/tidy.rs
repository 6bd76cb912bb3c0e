//! Checks repository conventions: direction of imports between crates and modules, comments, metric descriptions.
//! The checks read rustfmt-formatted source text and `cargo metadata`. `deny.toml` covers licenses and banned crates.

use regex::Regex;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

/// The top-level folders whose crates may depend on any role. All others depend only on `common` and their own folder.
const COMBINING_FOLDERS: &str = "vtsingle tests";

/// No binary may link these crates.
const TEST_ONLY_CRATES: &str = "common-memory-store common-testing tests";

/// Only the crates in `vtstorage` may depend on these, so that the storage engine and Raft stay private to them.
const STORAGE_ONLY_CRATES: &str = "rocksdb openraft";

/// The layers of the modules within a crate, by folder, lowest first. In `a b < c|d`, `a` and `b` may import each
/// other but neither `c` nor `d`. Those two may import `a` and `b`, but not each other. Unlisted modules are
/// unrestricted.
const LAYERS: &[(&str, &str)] = &[
    ("common/base/src", "backoff reload < config telemetry tls"),
    ("common/model/src", "calendar ids text < erasure otlp span time value"),
    ("common/plan/src", "contract query wire < schedule"),
    (
        "common/server/src",
        "audit|tenancy < access < http rpc < process|running_queries",
    ),
    (
        "common/cluster/src",
        "ids lease slots < state < node_api < apply|placement|plan",
    ),
    (
        "common/cluster/src/apply",
        "retention remote_write_lease stale_markers transfers < data_loss settings",
    ),
    (
        "common/plan/src/query",
        "chars|regexp|scalar < natural_order|text_filter < states < groups",
    ),
    (
        "vtinsert/src",
        "error < admission < body|cluster|decompress < jaeger|sampling|zipkin < listeners < node",
    ),
    (
        "vtstorage/src",
        "job < hints < server < admin_response|transfer < snapshots < lifecycle < backups < admin|local_node < node",
    ),
    ("vtstorage/engine/src", "store < leaf < replicas"),
    (
        "vtstorage/format/src",
        "compact_ints < rows < batch < block codec < rollup",
    ),
    (
        "vtstorage/format/src/block",
        "header|layout|membership|slot_rows < pages < read|write",
    ),
    (
        "vtstorage/engine/src/store",
        "setup < policy < disk < wal < memory < rollups < control < blocks|disk_monitor|span_codec|step_filter|wal_sync < \
         reclaim < corruption|dedup|digest_records|filter_builder|flush|rewrite|usage < expiry|merge|write < hints < \
         erasure < inner < receive|reinstate|standalone < maintenance < recovery < engine",
    ),
    (
        "vtselect/src",
        "http_client < jaeger|logsql|prometheus|tempo|ui|usage|zipkin < erase|export|mcp|notifier|retention < \
         openapi|router < node",
    ),
    ("vtselect/src/logsql", "run < api"),
    ("vtselect/runner/src", "http < query"),
    (
        "vtselect/logsql/src",
        "chars value pattern < ast exec fields parse quote < rewrite < plan",
    ),
    // Grammar rules may import each other, because the grammar is recursive.
    (
        "vtselect/logsql/src/parse",
        "lexer row_kind < operators typo < cursor < fields typos unknown_fields < \
         filter filters pipes query stats stream time_filter",
    ),
];

/// The code that defines and executes plans must not mention a query language, not even in comments.
const LANGUAGE_NEUTRAL_FOLDERS: [&str; 2] = ["common/plan/src/query/", "vtstorage/"];
const LANGUAGES: &str = r"(?i)logsql|traceql|promql|jaeger|\btempo\b";

/// Files that may allow unsafe code. Each gives the reason in its module comment.
const UNSAFE_FILES: [&str; 5] = [
    "common/allocator/src/lib.rs",
    "common/base/src/cpu_check.rs",
    "common/base/src/exit.rs",
    "tests/tests/simulation/entropy.rs",
    "vtstorage/options-file/src/lib.rs",
];

/// Dependencies that only generated code uses.
const GENERATED_CODE_CRATES: &str = "tonic-prost";

/// This package has dependencies only to enable their features.
const FEATURES_PACKAGE: &str = "tests-features";

#[test]
fn dependencies_are_allowed_and_used() {
    let files: Vec<(String, String)> = tracked_files().collect();
    let mut violations = Vec::new();
    let mut used_somewhere = BTreeSet::new();
    let packages = packages();
    let folders: Vec<String> = packages.iter().map(package_folder).collect();
    for package in &packages {
        let name = as_str(&package["name"]);
        let folder = package_folder(package);
        let own = files
            .iter()
            .filter(|(path, _)| owner(path, &folders) == Some(folder.as_str()));
        let code: String = own.map(|file| file.1.as_str()).collect();
        for dependency in package["dependencies"].as_array().expect("dependencies") {
            let used = as_str(&dependency["name"]);
            let is_allowed = is_allowed_dependency(name, dependency);
            let library = match used {
                "rustls-webpki" => "webpki".to_owned(),
                _ => used.replace('-', "_"),
            };
            let naming = regex(&format!(r"\b{library}(::|;| as )"));
            let is_needed =
                name == FEATURES_PACKAGE || contains_word(GENERATED_CODE_CRATES, used) || naming.is_match(&code);
            violations.extend((!is_allowed).then(|| format!("{name} must not use {used}")));
            violations.extend((!is_needed).then(|| format!("{name} does not need {used}")));
            used_somewhere.insert(used.to_owned());
        }
    }
    let manifest = read("Cargo.toml").expect("a manifest");
    let shared = manifest
        .lines()
        .skip_while(|line| *line != "[workspace.dependencies]")
        .skip(1);
    let shared = shared.take_while(|line| !line.starts_with('['));
    for (name, _) in shared.filter_map(|line| line.split_once(" = ")) {
        violations.extend((!used_somewhere.contains(name)).then(|| format!("no package needs {name}")));
    }
    assert_no_violations(violations);
}

/// Otherwise, `make test CRATE=…` would compile dependencies again.
#[test]
fn the_features_package_enables_all_features_of_the_workspace() {
    let enabled = crates_with_features(&["--package", FEATURES_PACKAGE]);
    let mut missing = crates_with_features(&["--workspace"]);
    // Nothing can depend on vtctl, which has no library.
    missing.retain(|line| !enabled.contains(line) && !line.starts_with("vtctl "));
    let violation = |line| format!("tests/features/Cargo.toml needs a dependency that leads to {line}");
    assert_no_violations(missing.iter().map(violation));
}

#[test]
fn modules_import_only_lower_layers() {
    assert_no_violations(production_files().flat_map(|(path, code)| layer_violations(&path, &code)));
    // A list whose folder has moved would check nothing.
    for (folder, _) in LAYERS {
        assert!(root().join(folder).is_dir(), "there is no {folder}");
    }
    for (path, code) in [
        ("vtstorage/src/hints/a.rs", "use crate::{job::node, node};"),
        ("vtselect/src/ui/mod.rs", "super::config::run(super::tempo::X);"),
    ] {
        assert_eq!(layer_violations(path, code).len(), 1, "{code}");
    }
}

#[test]
fn the_query_core_and_storage_mention_no_query_language() {
    let languages = regex(LANGUAGES);
    let neutral =
        tracked_files().filter(|(path, _)| LANGUAGE_NEUTRAL_FOLDERS.iter().any(|folder| path.starts_with(folder)));
    assert_no_violations(neutral.filter_map(|(path, text)| {
        let found = languages.find(&path).or_else(|| languages.find(&text))?;
        Some(format!("{path} names {}", found.as_str()))
    }));
}

#[test]
fn production_files_start_with_a_module_comment() {
    let module_comment = regex(r"\A\s*//! *\S");
    let mut violations = Vec::new();
    for (path, code) in production_files().filter(|(path, _)| !path.contains("/gen/")) {
        if !module_comment.is_match(&code) {
            violations.push(format!("{path} does not start with a `//!` comment"));
        }
    }
    assert_no_violations(violations);
    let tested = "//! x\n#[cfg(test)]\nmod tests {\n    fn a() {\n    }\n}\nfn b() {}\n";
    assert_eq!(without_tests(tested), "//! x\nfn b() {}\n");
}

#[test]
fn the_architecture_document_matches_the_source_tree() {
    let map = read("ARCHITECTURE.md").expect("a map");
    let files: Vec<String> = tracked_files().map(|file| file.0).collect();
    let exists = |path: &str| {
        let below = |file: &String| {
            file.strip_prefix(path)
                .is_some_and(|rest| matches!(rest, "" | ".rs") || rest.starts_with('/'))
        };
        files.iter().any(below)
    };
    let named = regex(r"`([^`\s]+)[^`]*`");
    let module = regex(r"(?m)^(pub )?mod (\w+);");
    let mut violations = Vec::new();
    for (page, text) in tracked_files().filter(|(path, _)| is_developer_page(path)) {
        for path in named.captures_iter(&text).map(|found| found[1].to_owned()) {
            // Only paths from the repository root can be checked, and only without wildcards.
            let is_from_root = path
                .split_once('/')
                .is_some_and(|(top, _)| !top.is_empty() && exists(top));
            if is_from_root && !path.contains('*') && !exists(&path) {
                violations.push(format!("{page}: there is no {path}"));
            }
        }
    }
    // The first cell of a table row names crates by their folders, or modules of the crate that heads the table.
    let first_cells = |table: &str| -> Vec<String> {
        let cells = table.lines().skip(2).filter_map(|row| row.split('|').nth(1));
        let names = cells.flat_map(|cell| named.captures_iter(cell));
        names.map(|found| found[1].to_owned()).collect()
    };
    let table = |head: &str| map.split("\n\n").find(|part| part.starts_with(head)).expect("a table");
    let listed_crates = first_cells(table("| Crate |"));
    for folder in packages().iter().map(package_folder) {
        if !listed_crates.contains(&folder) {
            violations.push(format!("the crate map lacks {folder}"));
        }
    }
    for package in ["vtinsert", "vtstorage", "vtselect"] {
        let listed = first_cells(table(&format!("| `{package}` |")));
        for name in &listed {
            violations.extend((!exists(&format!("{package}/src/{name}"))).then(|| format!("{package} has no {name}")));
        }
        let root = read(&format!("{package}/src/lib.rs")).expect("the root of a package");
        for found in module.captures_iter(&without_tests(&root)) {
            let name = &found[2];
            let is_listed = contains_word("config node", name) || listed.iter().any(|item| item == name);
            violations.extend((!is_listed).then(|| format!("{package} has {name}, which its table lacks")));
        }
    }
    assert_no_violations(violations);
}

/// Manifests disable tests and doctests for targets that have none, to save building them. This must stay true.
#[test]
fn targets_with_disabled_tests_have_none() {
    let files: Vec<(String, String)> = tracked_files().collect();
    let test = regex(r"(?m)\btest\b|^mod ");
    let mut violations = Vec::new();
    for package in packages() {
        let folder = package_folder(&package);
        for target in package["targets"].as_array().expect("targets") {
            let path = as_str(&target["src_path"]);
            if target["kind"][0] == "bin" && target["test"] == false {
                let may_have_some = test.is_match(&std::fs::read_to_string(path).expect("a binary"));
                violations.extend(may_have_some.then(|| format!("{path} may have tests, which are not run")));
            }
            if target["kind"][0] == "lib" && target["doctest"] == false {
                let own = files.iter().filter(|(path, _)| child_of(path, &folder) == Some("src"));
                let with_examples = own.filter(|(_, code)| has_example(code));
                violations.extend(with_examples.map(|(path, _)| format!("{path} has an example, which is not run")));
            }
        }
    }
    assert_no_violations(violations);
    assert!(has_example("/// ```text\n/// ```\n/// ```\n/// x();\n/// ```\n"));
    assert!(!has_example("/// ```text\n/// x\n/// ```\n"));
}

#[test]
fn unsafe_code_is_only_in_listed_files() {
    let switch = regex(r"(allow|expect)\(unsafe_code");
    let switched = tracked_files().filter(|(path, text)| path.ends_with(".rs") && switch.is_match(text));
    assert_no_violations(
        switched
            .map(|file| file.0)
            .filter(|path| !UNSAFE_FILES.contains(&path.as_str())),
    );
}

#[test]
fn no_file_contains_a_machine_specific_path() {
    // Matches only at the start of an absolute path, so not `/network/x` or `../x`.
    let machine = regex(concat!(r"(^|[^\w.})-])/(wo", r"rk/|tmp/vt)"));
    assert_no_violations(
        tracked_files()
            .filter(|(_, text)| machine.is_match(text))
            .map(|file| file.0),
    );
}

#[test]
fn paths_to_distant_modules_are_absolute() {
    let relative = concat!("super::", "super");
    assert_no_violations(
        tracked_files()
            .filter(|(path, text)| path.ends_with(".rs") && text.contains(relative))
            .map(|file| file.0),
    );
}

#[test]
fn every_metric_has_a_description() {
    let name = regex(r#""(vt_[a-z0-9_]+)""#);
    let mut named = BTreeMap::new();
    for (path, code) in production_files() {
        for found in name.captures_iter(&code) {
            named.insert(found[1].to_owned(), path.clone());
        }
    }
    let described = described_metrics();
    let cookies = ["vt_session", "vt_prompt_login"];
    named.retain(|name, _| !described.contains_key(name) && !cookies.contains(&name.as_str()));
    let violation = |(name, path)| format!("{path}: {name} is described nowhere, see metrics::describe_counter!");
    assert_no_violations(named.into_iter().map(violation));
}

#[test]
fn the_metrics_reference_lists_every_metric() {
    const PATH: &str = "docs/reference/metrics.md";
    const TABLE_HEAD: &str = "| Metric | Type | Description |\n|---|---|---|\n";
    let page = read(PATH).expect("the metrics reference");
    let (introduction, _) = page.split_once(TABLE_HEAD).expect("the table of metrics");
    let metrics = described_metrics();
    let rows: Vec<String> = metrics.iter().map(|(name, metric)| metric.table_row(name)).collect();
    let expected = format!("{introduction}{TABLE_HEAD}{}", rows.concat());
    if std::env::var_os("UPDATE_METRICS").is_some() {
        std::fs::write(root().join(PATH), expected).expect("a writable page");
    } else {
        assert_eq!(
            page, expected,
            "run: UPDATE_METRICS=1 cargo test --workspace --test tidy"
        );
    }
}

struct MetricDescription {
    kind: String,
    /// The content of a string literal, with its escapes.
    help: String,
}

impl MetricDescription {
    fn table_row(&self, name: &str) -> String {
        let lines: Vec<&str> = self.help.split("\\\n").map(str::trim_start).collect();
        let mut help = lines.concat().replace("\\\"", "\"");
        for markup in ['|', '*', '<'] {
            help = help.replace(markup, &format!("\\{markup}"));
        }
        format!("| `{name}` | {} | {help} |\n", self.kind)
    }
}

/// Returns the metrics by name. It reads the sources, because a process exports only those of the features in use.
fn described_metrics() -> BTreeMap<String, MetricDescription> {
    // A string after the name is its description, unless `=>` follows, which makes it a label name.
    let in_arguments = regex(concat!(
        r#"(?:describe_(?P<kind>[a-z]+)!\(\s*)?"(?P<name>(?:vt|process)_[a-z0-9_]+)"\s*[,:]\s*"#,
        r#"(?:Unit::\w+,\s*)?"(?P<help>[^" ]* (?s:[^"\\]|\\.)*)"(?P<label>\s*=>)?"#,
    ));
    let with_type = regex(r#""(?P<name>process_\w+)",\s*"(?P<kind>counter|gauge)",\s*"(?P<help>[^"]+)""#);
    let in_text_format = regex(r"# HELP (?P<name>\w+) (?P<help>[^\\]+)\\n\\\s*# TYPE \w+ (?P<kind>\w+)");
    let patterns = [in_arguments, with_type, in_text_format];
    let mut metrics = BTreeMap::new();
    for (_, code) in production_files() {
        let candidates = patterns.iter().flat_map(|pattern| pattern.captures_iter(&code));
        for found in candidates.filter(|found| found.name("label").is_none()) {
            let name = found["name"].to_owned();
            // Metrics that are described in a table follow the naming convention of Prometheus.
            let kind = match found.name("kind") {
                Some(kind) => kind.as_str(),
                None if name.ends_with("_total") => "counter",
                None => "gauge",
            };
            let description = MetricDescription {
                kind: kind.to_owned(),
                help: found["help"].to_owned(),
            };
            metrics.insert(name, description);
        }
    }
    metrics
}

/// True if the package called `name` may have this dependency. A package's name starts with its top-level folder.
fn is_allowed_dependency(name: &str, dependency: &Value) -> bool {
    let used = as_str(&dependency["name"]);
    let own_folder = top_folder(name);
    if dependency["path"].is_null() {
        return own_folder == "vtstorage" || !contains_word(STORAGE_ONLY_CRATES, used);
    }
    let features = dependency["features"].as_array().expect("features");
    let is_test_code = contains_word(TEST_ONLY_CRATES, used) || features.iter().any(|feature| feature == "testing");
    // An optional dependency on test code belongs to a `testing` feature.
    let is_for_tests = name == "tests" || dependency["kind"] == "dev" || dependency["optional"] == true;
    if is_test_code && !is_for_tests {
        return false;
    }
    let used_folder = top_folder(used);
    used_folder == "common" || used_folder == own_folder || contains_word(COMBINING_FOLDERS, own_folder)
}

fn top_folder(package_name: &str) -> &str {
    package_name.split('-').next().unwrap_or_default()
}

/// Returns the folder of a package, from the repository root: `vtstorage-object-storage` is in
/// `vtstorage/object-storage`.
fn package_folder(package: &Value) -> String {
    let folder = as_str(&package["name"]).replacen('-', "/", 1);
    let manifest = as_str(&package["manifest_path"]);
    assert!(
        manifest.ends_with(&format!("/{folder}/Cargo.toml")),
        "{manifest} is not in {folder}"
    );
    folder
}

/// Returns the innermost of the packages' folders that contains a file.
fn owner<'f>(path: &str, folders: &'f [String]) -> Option<&'f str> {
    let containing = folders.iter().filter(|folder| child_of(path, folder).is_some());
    containing.max_by_key(|folder| folder.len()).map(String::as_str)
}

/// True for the documents that refer to the source tree.
fn is_developer_page(path: &str) -> bool {
    matches!(path, "ARCHITECTURE.md" | "CONTRIBUTING.md") || path.starts_with("docs/internals/")
}

/// True if a doc comment contains a code block that rustdoc would run.
fn has_example(code: &str) -> bool {
    static FENCES: LazyLock<Regex> = LazyLock::new(|| regex(r"(?m)^\s*//[/!]\s*```(.*)$"));
    // Every second fence closes a block.
    let mut openings = FENCES.captures_iter(code).step_by(2);
    openings.any(|opening| !contains_word("text ignore", &opening[1]))
}

/// Returns a file's imports that violate [`LAYERS`]. Re-exported names are not traced to their defining module.
fn layer_violations(path: &str, code: &str) -> Vec<String> {
    let module = path.trim_end_matches(".rs");
    let module = module.trim_end_matches("/mod").trim_end_matches("/lib");
    let mut violations = BTreeSet::new();
    for named in mentioned_paths(module, code) {
        for (folder, layers) in LAYERS {
            let (Some(own), Some(other)) = (child_of(module, folder), child_of(&named, folder)) else {
                continue;
            };
            let in_list = |list: &str, child: &str| list.split([' ', '|']).any(|item| item == child);
            let level = |child: &str| layers.split(" < ").position(|level| in_list(level, child));
            let is_above = level(other).zip(level(own)).is_some_and(|(other, own)| other > own);
            let are_isolated = |list: &str| list.contains('|') && in_list(list, own) && in_list(list, other);
            if own != other && (is_above || layers.split(' ').any(are_isolated)) {
                violations.insert(format!("{path}: {own} must not import {other}"));
            }
        }
    }
    violations.into_iter().collect()
}

/// Returns the first component of `path` below `folder`.
fn child_of<'p>(path: &'p str, folder: &str) -> Option<&'p str> {
    path.strip_prefix(folder)?.strip_prefix('/')?.split('/').next()
}

/// Returns the paths within its own package that a module mentions, as file paths. Expands groups in braces.
fn mentioned_paths(module: &str, code: &str) -> Vec<String> {
    static TOKEN: LazyLock<Regex> = LazyLock::new(|| regex(r"//.*|\w+|::|[{}]|\S"));
    let root = module.split_inclusive("/src").next().unwrap_or_default();
    let mut found = Vec::new();
    let mut groups = Vec::new();
    let mut path = String::new();
    let mut joined = false;
    for token in TOKEN.find_iter(code) {
        match token.as_str() {
            "::" => {}
            "{" if joined => groups.push(path.clone()),
            "}" if !groups.is_empty() => {
                found.push(std::mem::replace(&mut path, groups.pop().unwrap_or_default()));
            }
            word => {
                if !joined {
                    found.push(std::mem::replace(&mut path, groups.last().cloned().unwrap_or_default()));
                }
                path = match (word, path.as_str()) {
                    ("crate", _) => root.to_owned(),
                    ("super", "") => parent(module),
                    ("super", path) => parent(path),
                    (_, "") if !joined => String::new(),
                    (word, path) => format!("{path}/{word}"),
                };
            }
        }
        joined = token.as_str() == "::";
    }
    found.retain(|path| !path.is_empty());
    found
}

fn parent(path: &str) -> String {
    path.rsplit_once('/').map_or(path, |(parent, _)| parent).to_owned()
}

/// Removes the `#[cfg(test)]` items from a file. An item ends at the first line that has the attribute's indentation
/// and ends in `}`, `;` or `,`.
fn without_tests(text: &str) -> String {
    let mut kept = String::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        if line.trim_start() != "#[cfg(test)]" {
            kept.extend([line, "\n"]);
            continue;
        }
        let indent = line.len() - line.trim_start().len();
        lines.find(|line| line.len() - line.trim_start().len() == indent && line.ends_with(['}', ';', ',']));
    }
    kept
}

/// Returns the path and content of each tracked text file.
fn tracked_files() -> impl Iterator<Item = (String, String)> {
    let listed = output(Command::new("git").args(["ls-files", "-z"]));
    let paths: Vec<String> = listed.split_terminator('\0').map(str::to_owned).collect();
    assert!(
        paths.iter().any(|path| path == "Cargo.toml"),
        "this is not a checkout of the repository"
    );
    paths.into_iter().filter_map(|path| Some((path.clone(), read(&path)?)))
}

/// Returns the Rust files other than tests, without their `#[cfg(test)]` items.
fn production_files() -> impl Iterator<Item = (String, String)> {
    let tests = regex(r"(^|/)(tests|benches|testing)(/|\.rs$)|_tests\.rs$");
    let code = tracked_files().filter(move |(path, _)| path.ends_with(".rs") && !tests.is_match(path));
    code.map(|(path, text)| (path, without_tests(&text)))
}

/// Returns the metadata of the workspace's packages.
fn packages() -> Vec<Value> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["metadata", "--format-version=1", "--locked", "--offline", "--no-deps"]);
    let metadata: Value = serde_json::from_str(&output(&mut cargo)).expect("JSON of cargo metadata");
    metadata["packages"].as_array().expect("packages").clone()
}

/// Returns a line with the name, version and features of each crate that the tests of the selected packages need.
fn crates_with_features(selection: &[&str]) -> BTreeSet<String> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args([
        "tree",
        "--locked",
        "--offline",
        "--color=never",
        "--prefix=none",
        "--format={p} {f}",
    ]);
    let tree = output(cargo.args(selection));
    let lines = tree.lines().filter(|line| !line.is_empty());
    lines.map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

fn output(command: &mut Command) -> String {
    let output = command.current_dir(root()).output().expect("the process starts");
    assert!(
        output.status.success(),
        "{command:?}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8(output.stdout).expect("UTF-8")
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Returns `None` for a binary file, and for a file that is deleted but still tracked.
fn read(path: &str) -> Option<String> {
    std::fs::read_to_string(root().join(path)).ok()
}

fn as_str(value: &Value) -> &str {
    value.as_str().expect("a string")
}

fn contains_word(list: &str, word: &str) -> bool {
    list.split(' ').any(|item| item == word)
}

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("a regular expression")
}

#[track_caller]
fn assert_no_violations(violations: impl IntoIterator<Item = String>) {
    let violations: Vec<String> = violations.into_iter().collect();
    assert!(
        violations.is_empty(),
        "{} found:\n{}",
        violations.len(),
        violations.join("\n")
    );
}
