//! The names by which the manual and the changelog refer to a recorded item.

use super::metrics;
use super::openapi::REQUIRES;
use regex::Regex;
use std::sync::LazyLock;

static WORD: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\w[\w-]*").unwrap());

/// Returns the names that an item depends on: its own, and those of the command, route or object that it belongs to.
pub(super) fn item_names(heading: &str, item: &str) -> Vec<String> {
    if heading == metrics::HEADING {
        return metric_names(item);
    }
    let heading: Vec<&str> = heading.split(' ').collect();
    match heading[..] {
        ["vtctl", ref command @ ..] => [command_names(command), argument_names(item)].concat(),
        [_server] => argument_names(item),
        [_, "metrics"] => metric_names(item),
        [_, "routes"] => item.split(' ').skip(2).map(str::to_owned).collect(),
        [_, "openapi"] => parameter_names(item),
        [_, "VTCTL", ref command @ ..] => [command_names(command), field_names(item)].concat(),
        [_, "VTCTL_TEXT", ref command @ ..] => [command_names(command), layout_names(item)].concat(),
        [_, "PROBE", target, ..] => vec![before(target, "?").to_owned(), before(item, "=:").to_owned()],
        [_, _method, target, ..] => [vec![before(target, "?").to_owned()], field_names(item)].concat(),
        _ => panic!("unknown heading {heading:?}"),
    }
}

/// Returns `text` up to the first of the `delimiters`.
fn before<'a>(text: &'a str, delimiters: &str) -> &'a str {
    let end = text.find(|character| delimiters.contains(character));
    &text[..end.unwrap_or(text.len())]
}

fn words(text: &str) -> Vec<String> {
    WORD.find_iter(text).map(|word| word.as_str().to_owned()).collect()
}

/// Commands have at most two levels. Arguments may follow them.
fn command_names(command: &[&str]) -> Vec<String> {
    let levels = command.iter().take(2).take_while(|word| !word.starts_with('-')).count();
    let name = |level: usize| format!("vtctl {}", command[..level].join(" "));
    (1..=levels).map(name).collect()
}

/// Returns the flags of a command line, and the keys of its `KEY=VALUE` arguments.
fn argument_names(arguments: &str) -> Vec<String> {
    let is_setting =
        |word: &str| word.contains('=') && WORD.find(word).is_some_and(|key| key.as_str() == before(word, "="));
    let named = arguments
        .split(' ')
        .filter(|word| word.starts_with("--") || is_setting(word));
    named.map(|word| before(word, "=").to_owned()).collect()
}

/// The item is `NAME`, `NAME: TYPE` or `NAME{LABEL}`. The manual names a histogram without the suffix of its series.
fn metric_names(item: &str) -> Vec<String> {
    words(&before(item, ":").replace("_bucket{", "{"))
}

/// The item is `METHOD PATH`, followed by `LOCATION.NAME: TYPE`, `LOCATION.NAME = VALUE` or a property of the route.
fn parameter_names(item: &str) -> Vec<String> {
    let parts: Vec<&str> = item.splitn(3, ' ').collect();
    let mut names = vec![parts[1].to_owned()];
    if !item.contains(REQUIRES) && !parts[2].starts_with("body as ") {
        names.extend(words(before(parts[2], ":")).into_iter().skip(1));
    }
    names
}

/// The item is `PATH: TYPE`.
fn field_names(item: &str) -> Vec<String> {
    words(item.rsplit_once(": ").expect("a path and a type").0)
}

/// The item is `label NAME`, `label NAME precedes NAME`, `table NAME, column NUMBER: NAME` or `table NAME, row NAME`.
fn layout_names(item: &str) -> Vec<String> {
    static SYNTAX: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"^label |^table | precedes |, column \d+: |, row ").unwrap());
    words(&SYNTAX.replace_all(item, " "))
}

#[test]
fn each_kind_of_item_has_names() {
    let cases = [
        ("vtsingle", "--storage.walSync=VALUE", "--storage.walSync"),
        ("vtctl", "--addr=127.0.0.1:10491", "--addr"),
        (
            "vtctl backup verify",
            "[NAME]=latest",
            "vtctl backup|vtctl backup verify",
        ),
        (
            "vtctl tenants",
            "5:0 retention=90d --yes",
            "vtctl tenants|retention|--yes",
        ),
        ("vtctl verdict", "orders --logsql name:=pay", "vtctl verdict|--logsql"),
        (metrics::HEADING, "vt_jobs{name}", "vt_jobs|name"),
        ("vtselect metrics", "vt_wait: histogram", "vt_wait"),
        ("vtselect metrics", "vt_wait_bucket{le}", "vt_wait|le"),
        ("vtselect routes", "http GET /select/erase/{}", "/select/erase/{}"),
        ("vtselect openapi", "GET /usage query.by: string", "/usage|by"),
        (
            "vtselect openapi",
            r#"POST /a body.days[].kept = "full""#,
            "/a|days|kept|full",
        ),
        ("vtselect openapi", "GET /usage requires: query.by", "/usage"),
        (
            "vtselect GET /usage?by=key",
            "$.days[].*.bytes: number",
            "/usage|days|bytes",
        ),
        (
            "vtsingle PROBE /hits?a=b WITH field=name",
            "field=name: rejected",
            "/hits|field",
        ),
        (
            "vtstorage VTCTL backup create monday",
            "$.bytes: number",
            "vtctl backup|vtctl backup create|bytes",
        ),
        (
            "vtstorage VTCTL_TEXT raft",
            "label term precedes leader",
            "vtctl raft|term|leader",
        ),
        (
            "vtstorage VTCTL_TEXT raft",
            "table nodes, column 02: state",
            "vtctl raft|nodes|state",
        ),
    ];
    for (heading, item, names) in cases {
        assert_eq!(item_names(heading, item).join("|"), names, "{heading}: {item}");
    }
}
