//! The rules of this repository that a program can check: what may know what, how long a file may be, what it opens with. They go
//! by the text that rustfmt leaves, and by `cargo metadata`. Licences and crates that are not wanted are a matter of `deny.toml`.

use regex::Regex;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Package → the packages of this workspace that it may use.
const PACKAGES: &[(&str, &str)] = &[
    ("common", ""),
    ("vtinsert", "common"),
    ("vtstorage", "common"),
    ("vtselect", "common"),
    ("vtctl", "common"),
    ("vtsingle", "common vtinsert vtstorage vtselect"),
    ("tests", "common vtinsert vtstorage vtselect vtsingle"),
];

/// Crates that only `vtstorage` may use: nothing else knows how spans are stored, or how nodes agree.
const OF_STORAGE: &str = "rocksdb openraft";

/// Folders and the rooms in them. `a b < c|d` says that `a` and `b` may name each other and nothing of what follows, while `c` and
/// `d` may name them, but not each other. A room that stands nowhere here is free.
const ROOMS: &[(&str, &str)] = &[
    (
        "common/src",
        "ids text reload calendar < contract erasure otlp query span time value wire < cluster|mask|memory|schedule < \
         config telemetry tls < audit|tenancy < access < http rpc < process|running",
    ),
    (
        "common/src/cluster",
        "ids lease slots < state < calls < apply|place|plan",
    ),
    ("common/src/cluster/apply", "days duty marks transfers < lost settings"),
    (
        "common/src/query",
        "chars|regexp|scalar < natural_order|text_filter < states < groups",
    ),
    (
        "vtinsert/src",
        "error < admission < body|cluster|decompress < jaeger|sampling|zipkin < ports < node",
    ),
    (
        "vtstorage/src",
        "engine < cluster|hints|leaf < bucket < replicas|server < transfer < node",
    ),
    (
        "vtstorage/src/engine",
        "error|numbers < rows < batch < block codec < store",
    ),
    (
        "vtstorage/src/engine/block",
        "header|layout|membership|slot_rows < pages < read|write",
    ),
    (
        "vtstorage/src/engine/store",
        "setup < policy < disk < log < memory < control < inner < damage|trace_index|usage < repeats < write < upkeep < recovery < hints < erasure < editions|expiry < engine",
    ),
    // What front APIs share stands below them.
    (
        "vtselect/src",
        "genai go http < query < findings < jaeger|logsql|prometheus|tempo|ui|usage|zipkin < erase|export|mcp|retention < router < node",
    ),
    (
        "vtselect/src/logsql",
        "chars value pattern < ast exec fields parse quote < rewrite < plan < run < api",
    ),
    // Rules may name each other: the language nests.
    (
        "vtselect/src/logsql/parse",
        "lexer row_kind < signs typo < cursor < fields typos unknown < \
         filter filters pipes query stats stream time_filter",
    ),
];

/// Where plans are defined and executed, and what must not be named there, not even in comments.
const NEUTRAL: [&str; 2] = ["common/src/query/", "vtstorage/"];
const LANGUAGES: &str = r"(?i)logsql|traceql|promql|jaeger|\btempo\b";

/// Words that say nothing as the whole name of a type, and how many types are still called so. The numbers only go down.
const VAGUE_NAMES: [(&str, usize); 7] = [
    ("Asked", 7),
    ("Call", 8),
    ("Form", 8),
    ("Kind", 10),
    ("Place", 8),
    ("Shown", 6),
    ("Wanted", 7),
];

const PRODUCTION_LINES: usize = 500;

/// Files that may switch the ban on unsafe code off; each says why at its head.
const UNSAFE: [&str; 3] = [
    "common/src/process/at_once.rs",
    "common/src/process/memory.rs",
    "tests/tests/simulation/entropy.rs",
];

/// Used only by code that is generated during the build.
const OF_GENERATED_CODE: &str = "tonic-prost";

#[test]
fn packages_use_only_lower_ones_and_nothing_in_vain() {
    let files: Vec<(String, String)> = files().collect();
    let (mut faults, mut used_somewhere) = (Vec::new(), BTreeSet::new());
    for package in packages() {
        let name = text(&package["name"]);
        let lower = PACKAGES
            .iter()
            .find(|line| line.0 == name)
            .expect("a line in PACKAGES")
            .1;
        let own = files.iter().filter(|(path, _)| room(path, name).is_some());
        let code: String = own.map(|file| file.1.as_str()).collect();
        for dependency in package["dependencies"].as_array().expect("dependencies") {
            let used = text(&dependency["name"]);
            let is_allowed = match dependency["path"].is_null() {
                true => name == "vtstorage" || !has(OF_STORAGE, used),
                false => has(lower, used),
            };
            let naming = regex(&format!(r"\b{}(::|;| as )", used.replace('-', "_")));
            let is_needed = has(OF_GENERATED_CODE, used) || naming.is_match(&code);
            faults.extend((!is_allowed).then(|| format!("{name} must not use {used}")));
            faults.extend((!is_needed).then(|| format!("{name} does not need {used}")));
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
        faults.extend((!used_somewhere.contains(name)).then(|| format!("no package needs {name}")));
    }
    none(faults);
}

#[test]
fn rooms_name_only_lower_ones() {
    none(production().flat_map(|(path, code)| faults_of_rooms(&path, &code)));
    for (path, code) in [
        ("vtstorage/src/leaf/a.rs", "use crate::{engine::node, node};"),
        ("vtselect/src/ui/mod.rs", "super::query::run(super::tempo::X);"),
    ] {
        assert_eq!(faults_of_rooms(path, code).len(), 1, "{code}");
    }
}

#[test]
fn the_query_core_and_storage_know_no_language() {
    let languages = regex(LANGUAGES);
    let neutral = files().filter(|(path, _)| NEUTRAL.iter().any(|folder| path.starts_with(folder)));
    none(neutral.filter_map(|(path, text)| {
        let found = languages.find(&path).or_else(|| languages.find(&text))?;
        Some(format!("{path} names {}", found.as_str()))
    }));
}

#[test]
fn files_are_short_and_say_what_they_are_for() {
    let says = regex(r"\A\s*//! *\S");
    let mut faults = Vec::new();
    for (path, code) in production().filter(|(path, _)| !path.contains("/gen/")) {
        let lines = code.lines().count();
        if lines > PRODUCTION_LINES {
            faults.push(format!("{path}: {lines} lines, {PRODUCTION_LINES} are allowed"));
        }
        if !says.is_match(&code) {
            faults.push(format!("{path} does not open with `//!` and what it is for"));
        }
    }
    none(faults);
    let tested = "//! x\n#[cfg(test)]\nmod tests {\n    fn a() {\n    }\n}\nfn b() {}\n";
    assert_eq!(without_tests(tested), "//! x\nfn b() {}\n");
}

#[test]
fn new_types_say_what_they_are() {
    let declared = regex(r"(?m)^\s*(?:pub\S* )?(?:struct|enum|type|trait) (\w+)");
    let mut paths_by_name: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (path, code) in production() {
        for found in declared.captures_iter(&code) {
            paths_by_name.entry(found[1].to_owned()).or_default().push(path.clone());
        }
    }
    none(VAGUE_NAMES.iter().filter_map(|(name, most)| {
        let paths = paths_by_name.get(*name).filter(|paths| paths.len() > *most)?;
        Some(format!(
            "a new type `{name}` needs another word in its name; it is in one of {paths:#?}"
        ))
    }));
}

#[test]
fn the_map_for_newcomers_is_of_this_house() {
    let map = read("ARCHITECTURE.md").expect("a map");
    let files: Vec<String> = files().map(|file| file.0).collect();
    let exists = |path: &str| {
        let below = |file: &String| {
            file.strip_prefix(path)
                .is_some_and(|rest| matches!(rest, "" | ".rs") || rest.starts_with('/'))
        };
        files.iter().any(below)
    };
    let (named, module) = (regex(r"`([^`\s]+)[^`]*`"), regex(r"(?m)^(pub )?mod (\w+);"));
    let mut faults = Vec::new();
    for path in named.captures_iter(&map).map(|found| found[1].to_owned()) {
        // Others are below what was named before, or no files.
        let is_whole = path
            .split_once('/')
            .is_some_and(|(top, _)| !top.is_empty() && exists(top));
        faults.extend((is_whole && !exists(&path)).then(|| format!("there is no {path}")));
    }
    for package in ["common", "vtinsert", "vtstorage", "vtselect"] {
        let head = format!("| `{package}` |");
        let table = map.split("\n\n").find(|part| part.starts_with(&head)).expect("a table");
        let rows = table.lines().skip(2).filter_map(|row| row.split('|').nth(1));
        let listed = rows.flat_map(|cell| named.captures_iter(cell));
        for name in listed.map(|found| found[1].replace("::", "/")) {
            faults.extend((!exists(&format!("{package}/src/{name}"))).then(|| format!("{package} has no {name}")));
        }
        let root = read(&format!("{package}/src/lib.rs")).expect("the root of a package");
        for found in module.captures_iter(&without_tests(&root)) {
            let name = &found[2];
            let is_listed = has("config node", name) || regex(&format!(r"`{name}\b")).is_match(table);
            faults.extend((!is_listed).then(|| format!("{package} has {name}, which its table lacks")));
        }
    }
    none(faults);
}

/// Manifests say where there are none, because cargo would build something to find that.
#[test]
fn tests_stand_where_cargo_looks_for_them() {
    let files: Vec<(String, String)> = files().collect();
    let test = regex(r"(?m)\btest\b|^mod ");
    let mut faults = Vec::new();
    for package in packages() {
        let name = text(&package["name"]);
        for target in package["targets"].as_array().expect("targets") {
            let path = text(&target["src_path"]);
            if target["kind"][0] == "bin" && target["test"] == false {
                let may_have_some = test.is_match(&std::fs::read_to_string(path).expect("a program"));
                faults.extend(may_have_some.then(|| format!("{path} may have tests, which are not run")));
            }
            if target["kind"][0] == "lib" && target["doctest"] == false {
                let own = files.iter().filter(|(path, _)| room(path, name) == Some("src"));
                let with_examples = own.filter(|(_, code)| has_example(code));
                faults.extend(with_examples.map(|(path, _)| format!("{path} has an example, which is not run")));
            }
        }
    }
    none(faults);
    assert!(has_example("/// ```text\n/// ```\n/// ```\n/// x();\n/// ```\n"));
    assert!(!has_example("/// ```text\n/// x\n/// ```\n"));
}

#[test]
fn unsafe_code_stands_only_where_allowed() {
    let switch = regex(r"(allow|expect)\(unsafe_code");
    let switched = files().filter(|(path, text)| path.ends_with(".rs") && switch.is_match(text));
    none(
        switched
            .map(|file| file.0)
            .filter(|path| !UNSAFE.contains(&path.as_str())),
    );
}

#[test]
fn no_file_names_a_path_of_one_machine() {
    // `/network/x` and `../x` are not meant: the path must begin there.
    let machine = regex(concat!(r"(^|[^\w.})-])/(wo", r"rk/|tmp/vt)"));
    none(files().filter(|(_, text)| machine.is_match(text)).map(|file| file.0));
}

#[test]
fn every_metric_says_what_it_means() {
    let name = regex(r#""(vt_[a-z0-9_]+)"(?:\s*[,:]\s*(?:Unit::\w+,\s*)?"[^"]* [^"]*"(\s*=>)?)?"#);
    let (mut named, mut explained) = (BTreeMap::new(), BTreeSet::new());
    for (path, code) in production() {
        for found in name.captures_iter(&code) {
            // A text behind the name explains it, unless it is the name of a label.
            let explains = found[0].matches('"').count() > 2 && found.get(2).is_none();
            explained.extend(explains.then(|| found[1].to_owned()));
            named.insert(found[1].to_owned(), path.clone());
        }
    }
    // The cookie of a session is called as metrics are.
    named.retain(|name, _| !explained.contains(name) && name != "vt_session");
    let fault = |(name, path)| format!("{path}: {name} is described nowhere, see metrics::describe_counter!");
    none(named.into_iter().map(fault));
}

/// Whether comments show code that rustdoc would run.
fn has_example(code: &str) -> bool {
    // Every other one closes a block.
    let fences = regex(r"(?m)^\s*//[/!]\s*```(.*)$");
    let mut openings = fences.captures_iter(code).step_by(2);
    openings.any(|opening| !has("text ignore", &opening[1]))
}

/// Rooms that a file names although [`ROOMS`] does not let it. Names that a folder re-exports are not traced to their room.
fn faults_of_rooms(path: &str, code: &str) -> Vec<String> {
    let module = path.trim_end_matches(".rs");
    let module = module.trim_end_matches("/mod").trim_end_matches("/lib");
    let mut faults = BTreeSet::new();
    for named in paths(module, code) {
        for (folder, rooms) in ROOMS {
            let (Some(own), Some(other)) = (room(module, folder), room(&named, folder)) else {
                continue;
            };
            let in_list = |list: &str, room: &str| list.split([' ', '|']).any(|item| item == room);
            let level = |room: &str| rooms.split(" < ").position(|level| in_list(level, room));
            let is_above = level(other).zip(level(own)).is_some_and(|(other, own)| other > own);
            let are_strangers = |list: &str| list.contains('|') && in_list(list, own) && in_list(list, other);
            if own != other && (is_above || rooms.split(' ').any(are_strangers)) {
                faults.insert(format!("{path}: {own} must not name {other}"));
            }
        }
    }
    faults.into_iter().collect()
}

/// The folder or file that a path goes through below `folder`.
fn room<'p>(path: &'p str, folder: &str) -> Option<&'p str> {
    path.strip_prefix(folder)?.strip_prefix('/')?.split('/').next()
}

/// What a module names of its own package, as paths of files; groups in braces are taken apart.
fn paths(module: &str, code: &str) -> Vec<String> {
    let root = module.split_inclusive("/src").next().unwrap_or_default();
    let (mut found, mut groups, mut path, mut joined) = (Vec::new(), Vec::new(), String::new(), false);
    for token in regex(r"//.*|\w+|::|[{}]|\S").find_iter(code) {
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

/// A file without what only tests have. After `#[cfg(test)]` an item ends with the first line that is indented as it is, and
/// closes it.
fn without_tests(text: &str) -> String {
    let (mut kept, mut lines) = (String::new(), text.lines());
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

/// The text files of the checkout.
fn files() -> impl Iterator<Item = (String, String)> {
    let listed = output(Command::new("git").args(["ls-files", "-z"]));
    let paths: Vec<String> = listed.split_terminator('\0').map(str::to_owned).collect();
    assert!(
        paths.iter().any(|path| path == "Cargo.toml"),
        "this is not a checkout of the repository"
    );
    paths.into_iter().filter_map(|path| Some((path.clone(), read(&path)?)))
}

/// The Rust files that are no tests, without the tests in them.
fn production() -> impl Iterator<Item = (String, String)> {
    let tests = regex(r"(^|/)(tests|benches|testing)(/|\.rs$)|_tests\.rs$");
    let code = files().filter(move |(path, _)| path.ends_with(".rs") && !tests.is_match(path));
    code.map(|(path, text)| (path, without_tests(&text)))
}

/// Those of this workspace.
fn packages() -> Vec<Value> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["metadata", "--format-version=1", "--locked", "--offline", "--no-deps"]);
    let metadata: Value = serde_json::from_str(&output(&mut cargo)).expect("JSON of cargo metadata");
    metadata["packages"].as_array().expect("packages").clone()
}

fn output(command: &mut Command) -> String {
    let output = command.current_dir(root()).output().expect("the program starts");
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

/// `None` for what is no text, or deleted but still tracked.
fn read(path: &str) -> Option<String> {
    std::fs::read_to_string(root().join(path)).ok()
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a text")
}

fn has(list: &str, word: &str) -> bool {
    list.split(' ').any(|item| item == word)
}

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("a regular expression")
}

#[track_caller]
fn none(faults: impl IntoIterator<Item = String>) {
    let faults: Vec<String> = faults.into_iter().collect();
    assert!(faults.is_empty(), "{} found:\n{}", faults.len(), faults.join("\n"));
}
